//! The Settings page and its forms. It is personal, so it is neither shared nor live.

use std::sync::Arc;

use axum::Form;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse as _, Response};
use proto::v1;
use serde::Deserialize;
use tonic::Code;
use views::layout::alerting::test_sentence;
use views::page::settings::SettingsPage;

use super::forms::ClusterQuery;
use super::pages::to_rendered_page;
use super::password::{PasswordError, PasswordForm};
use super::server::WebServer;
use super::visitor::{Origin, Visitor};
use crate::access::identity::access_token::SESSION_LIFETIME;

const OTHER_LOGIN: &str = "This form belonged to another login. Try again.";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TestForm {
    token: String,
    receiver: String,
}

pub(super) async fn show_settings(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    Query(query): Query<ClusterQuery>,
) -> Response {
    render_settings(&server, &visitor, &query, StatusCode::OK, "").await
}

/// Handles the form that sends a test alert, and shows the result on the Settings page.
pub(super) async fn test_receiver(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    Query(query): Query<ClusterQuery>,
    Form(form): Form<TestForm>,
) -> Response {
    let show = |code, result| render_settings(&server, &visitor, &query, code, result);
    if form.token != visitor.form_token {
        return show(StatusCode::FORBIDDEN, OTHER_LOGIN).await;
    }

    let request = v1::TestReceiverRequest {
        name: form.receiver,
    };
    let answer = server
        .services
        .for_peer(&visitor.peer)
        .delivery()
        .test_receiver(request)
        .await;
    let (code, result) = match answer.map(tonic::Response::into_inner) {
        Ok(test) if test.is_delivered => (StatusCode::OK, test_sentence(&test)),
        Ok(test) => (StatusCode::FAILED_DEPENDENCY, test_sentence(&test)),
        Err(status) => {
            let code = match status.code() {
                Code::PermissionDenied => StatusCode::FORBIDDEN,
                Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
                _ => StatusCode::BAD_REQUEST,
            };
            (code, format!("No test was sent: {}.", status.message()))
        }
    };
    show(code, &result).await
}

pub(super) async fn change_password(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    origin: Origin,
    Query(query): Query<ClusterQuery>,
    Form(form): Form<PasswordForm>,
) -> Response {
    let show = |code, result| render_settings(&server, &visitor, &query, code, result);
    if form.token != visitor.form_token {
        return show(StatusCode::FORBIDDEN, OTHER_LOGIN).await;
    }

    let session = match server.change_password(&visitor.peer, &form, origin).await {
        Ok(session) => session,
        Err(error) => {
            let why = match error {
                PasswordError::Wrong => "The current password is wrong.".to_owned(),
                _ => error.to_string(),
            };
            return show(error.http_status(), &why).await;
        }
    };

    let cookie = server.session_cookie(&session, SESSION_LIFETIME.as_secs(), origin);
    let visitor = Visitor::new(visitor.peer, &session);
    let result = "Your password is changed, and your other logins have ended.";
    let page = render_settings(&server, &visitor, &query, StatusCode::OK, result).await;
    ([(SET_COOKIE, cookie)], page).into_response()
}

async fn render_settings(
    server: &WebServer,
    visitor: &Visitor,
    query: &ClusterQuery,
    code: StatusCode,
    result: &str,
) -> Response {
    let identity = &visitor.peer.identity;
    let _permit = match server.page_quota.acquire(identity) {
        Ok(permit) => permit,
        Err(status) => {
            return (StatusCode::TOO_MANY_REQUESTS, status.message().to_owned()).into_response();
        }
    };

    let maker = server.page_maker(&visitor.peer, &query.cluster).await;
    let list = maker
        .services
        .delivery()
        .list_receivers(v1::ListReceiversRequest {})
        .await;
    let page = list.map(|list| {
        let mut page = to_rendered_page(&SettingsPage {
            context: maker.context(),
            receivers: &list.get_ref().receivers,
            can_test: maker.can_act && identity.cluster().is_none(),
            account: identity,
            has_password: server.identities.has_password(identity),
            result,
            is_done: code.is_success(),
        });
        page.code = code;
        page
    });
    server.page_response(&maker.finish_page(page), visitor, "")
}

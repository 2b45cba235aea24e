//! Handlers for the operators' forms. Each sends the same request to the same service as the
//! matching CLI command, so the same rules apply.

use std::sync::Arc;

use axum::Form;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use jiff::{SignedDuration, Timestamp};
use proto::v1;
use serde::Deserialize;
use tonic::Status;
use views::form_target::FormTarget;
use views::maintenance::BeginForm;
use views::take_down::TakeDownTarget;

use super::maker::PageMaker;
use super::server::WebServer;
use super::visitor::Visitor;

/// The size limit of a form.
pub(super) const MAX_BODY_BYTES: usize = 16 << 10;

/// The fields of all forms. `token` is the CSRF token from the page's frame.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ActForm {
    token: String,
    target: Option<FormTarget>,
    action: String,
    minutes: String,
    reason: String,
    r#override: String,
    not_rebooted: String,
    hours: String,
    accept: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ClusterQuery {
    pub(super) cluster: String,
}

/// A form submission with a verified CSRF token.
struct Acting<'a> {
    server: &'a WebServer,
    visitor: Visitor,
    maker: PageMaker,
    form: ActForm,
}

impl<'a> Acting<'a> {
    async fn begin(
        server: &'a WebServer,
        visitor: Visitor,
        asked: &ClusterQuery,
        form: ActForm,
    ) -> Result<Self, Response> {
        let maker = server.page_maker(&visitor.peer, &asked.cluster).await;
        let acting = Self {
            server,
            visitor,
            maker,
            form,
        };
        if acting.form.token != acting.visitor.form_token {
            let why = "this form belongs to another login: reload the page and try again";
            return Err(acting.refused(&Status::permission_denied(why)));
        }
        match acting.maker.check_cluster() {
            Ok(()) => Ok(acting),
            Err(status) => Err(acting.refused(&status)),
        }
    }

    fn refused(&self, status: &Status) -> Response {
        let page = self.maker.finished(Err(status.clone()));
        self.server.answer(&page, &self.visitor, "")
    }

    /// Returns the form's target as the `node` and `switch` fields of a gRPC request.
    fn node_and_switch(&self) -> (Option<String>, Option<String>) {
        match self.form.target.clone() {
            Some(FormTarget::Node(node)) => (Some(node), None),
            Some(FormTarget::Switch(switch)) => (None, Some(switch)),
            None => (None, None),
        }
    }

    fn action(&self) -> v1::Action {
        v1::Action::from_str_name(&self.form.action).unwrap_or(v1::Action::Reboot)
    }

    /// Redirects to the live maintenance page on success. After a refusal, shows the form again so
    /// that it can be corrected.
    async fn maintenance(&self, answer: Result<v1::LeaseResponse, Status>) -> Response {
        let answer = match answer {
            Ok(answer) if answer.is_done() => {
                return Redirect::to(&self.maker.links.maintenance()).into_response();
            }
            Ok(answer) => answer,
            Err(status) => return self.refused(&status),
        };
        let wanted = BeginForm {
            target: self.form.target.clone(),
            action: self.action(),
            minutes: self.form.minutes.clone(),
            reason: self.form.reason.clone(),
        };
        let page = self.maker.maintenance(&wanted, Some(&answer)).await;
        let page = self.maker.finished(page);
        self.server.answer(&page, &self.visitor, "")
    }

    /// Redirects to the incident on success, or shows the error.
    fn incident(&self, number: u64, answer: Result<v1::MuteResponse, Status>) -> Response {
        match answer.map(|answer| answer.outcome.unwrap_or_default()) {
            Ok(outcome) if outcome.is_done() => {
                Redirect::to(&self.maker.links.incident(number)).into_response()
            }
            Ok(outcome) => self.refused(&Status::failed_precondition(outcome.to_string())),
            Err(status) => self.refused(&status),
        }
    }
}

pub(super) async fn begin_maintenance(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    Query(asked): Query<ClusterQuery>,
    Form(form): Form<ActForm>,
) -> Response {
    let acting = match Acting::begin(&server, visitor, &asked, form).await {
        Ok(acting) => acting,
        Err(refused) => return refused,
    };
    let (node, switch) = acting.node_and_switch();
    let request = v1::BeginRequest {
        check: Some(v1::CheckRequest {
            cluster: acting.maker.cluster_id(),
            nodes: node.into_iter().collect(),
            switches: switch.clone().into_iter().collect(),
            action: acting.action().into(),
            ..v1::CheckRequest::default()
        }),
        reason: acting.form.reason.clone(),
        planned_s: acting
            .form
            .minutes
            .parse()
            .unwrap_or(0_u32)
            .saturating_mul(60),
        r#override: typed_again(&acting, &switch.unwrap_or_default()),
        ..v1::BeginRequest::default()
    };
    let answer = acting.maker.services.gate().begin(request).await;
    acting
        .maintenance(answer.map(tonic::Response::into_inner))
        .await
}

/// Returns the confirmation that the user typed to force maintenance. If that is the switch's name,
/// returns the switch's id instead, which the service expects.
fn typed_again(acting: &Acting<'_>, switch: &str) -> String {
    let typed = acting.form.r#override.trim();
    let mut things = acting.maker.things().into_iter();
    let is_named = things.any(|thing| match thing {
        TakeDownTarget::Switch { id, name } => id == switch && name == typed,
        TakeDownTarget::Node(_) => false,
    });
    if is_named { switch } else { typed }.to_owned()
}

pub(super) async fn end_maintenance(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    Query(asked): Query<ClusterQuery>,
    Form(form): Form<ActForm>,
) -> Response {
    let acting = match Acting::begin(&server, visitor, &asked, form).await {
        Ok(acting) => acting,
        Err(refused) => return refused,
    };
    let (node, switch) = acting.node_and_switch();
    let request = v1::EndRequest {
        cluster: acting.maker.cluster_id(),
        node: node.unwrap_or_default(),
        switch: switch.unwrap_or_default(),
        not_rebooted: !acting.form.not_rebooted.is_empty(),
    };
    let answer = acting.maker.services.gate().end(request).await;
    acting
        .maintenance(answer.map(tonic::Response::into_inner))
        .await
}

pub(super) async fn unmute(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    Path(incident): Path<u64>,
    Query(asked): Query<ClusterQuery>,
    Form(form): Form<ActForm>,
) -> Response {
    let acting = match Acting::begin(&server, visitor, &asked, form).await {
        Ok(acting) => acting,
        Err(refused) => return refused,
    };
    let request = v1::UnmuteRequest {
        cluster: acting.maker.cluster_id(),
        incident,
    };
    let answer = acting.maker.services.alerts().unmute(request).await;
    acting.incident(incident, answer.map(tonic::Response::into_inner))
}

pub(super) async fn mute(
    State(server): State<Arc<WebServer>>,
    visitor: Visitor,
    Path(incident): Path<u64>,
    Query(asked): Query<ClusterQuery>,
    Form(form): Form<ActForm>,
) -> Response {
    let acting = match Acting::begin(&server, visitor, &asked, form).await {
        Ok(acting) => acting,
        Err(refused) => return refused,
    };
    let hours = acting.form.hours.parse().unwrap_or(0_u32);
    let until = Timestamp::now().saturating_add(SignedDuration::from_hours(hours.into()));
    let request = v1::MuteRequest {
        cluster: acting.maker.cluster_id(),
        incident,
        until_unix_ms: until.map_or(0, Timestamp::as_millisecond),
        reason: acting.form.reason.clone(),
        accept: !matches!(
            acting.form.accept.as_str(),
            "" | "0" | "false" | "no" | "off"
        ),
    };
    let answer = acting.maker.services.alerts().mute(request).await;
    acting.incident(incident, answer.map(tonic::Response::into_inner))
}

//! SVG badges that show whether a node or switch is safe to take down, to embed in other pages.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use jiff::Timestamp;
use proto::v1::Answer;
use views::take_down::TakeDownAnswer;

use super::forms::ClusterQuery;
use super::reader::LOCAL_ADDRESS;
use super::server::WebServer;
use crate::identity::access_token::AccessTokenKind;

/// Handles `/badge/KEY/pve-01.svg`.
pub(super) async fn serve_badge(
    State(server): State<Arc<WebServer>>,
    Path((key, picture)): Path<(String, String)>,
    Query(asked): Query<ClusterQuery>,
) -> Response {
    let Some(peer) = server.key_holder(AccessTokenKind::Badge, &key, LOCAL_ADDRESS) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let Some(name) = picture.strip_suffix(".svg") else {
        return StatusCode::NOT_FOUND.into_response();
    };

    let maker = server.page_maker(&peer, &asked.cluster).await;
    let take_down = maker
        .take_downs()
        .into_iter()
        .find(|take_down| take_down.target.name() == name);
    let answer = match take_down.map(|take_down| take_down.answer) {
        Some(TakeDownAnswer::Verdict(verdict)) => verdict.answer(),
        Some(TakeDownAnswer::Ask | TakeDownAnswer::Unknown) | None => Answer::Unknown,
    };

    let svg = views::badge::svg(name, answer, Timestamp::now());
    // An image cannot load a style sheet, so allow inline styles.
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    let headers = [
        (CONTENT_TYPE, "image/svg+xml"),
        (CONTENT_SECURITY_POLICY, policy),
    ];
    (headers, svg).into_response()
}

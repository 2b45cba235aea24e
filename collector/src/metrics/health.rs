//! Liveness and readiness. They match the status in `grpc.health.v1` ([`crate::api::health`]).

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;

use super::listener::plain_text_response;
use super::render::MetricsHandler;

/// Liveness: any response shows that the collector runs.
pub(super) async fn healthz() -> Response {
    plain_text_response(StatusCode::OK, "alive: the collector answers")
}

/// Readiness: a collector with an unwritable ledger still monitors, but persists nothing.
pub(super) async fn readyz(State(handler): State<Arc<MetricsHandler>>) -> Response {
    if handler.can_write() {
        return plain_text_response(StatusCode::OK, "ready: the ledger can be written");
    }
    plain_text_response(
        StatusCode::SERVICE_UNAVAILABLE,
        "not ready: cannot write the ledger, so events are not saved and maintenance cannot begin; see the collector's log",
    )
}

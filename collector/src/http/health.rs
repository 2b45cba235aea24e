//! Whether the collector lives, and whether it can do its work: the same as `grpc.health.v1` says of it ([`crate::health`]).

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;

use super::listener::line;
use super::metrics::MetricsHandler;

/// Whoever reads this was answered.
pub(super) async fn healthz() -> Response {
    line(StatusCode::OK, "alive: the collector answers")
}

/// A collector that cannot write still watches, and is not ready: nothing that it says is kept.
pub(super) async fn readyz(State(handler): State<Arc<MetricsHandler>>) -> Response {
    if handler.can_write() {
        return line(StatusCode::OK, "ready: the ledger can be written");
    }
    line(
        StatusCode::SERVICE_UNAVAILABLE,
        "not ready: cannot write the ledger, so events are not saved and maintenance cannot begin; see the collector's log",
    )
}

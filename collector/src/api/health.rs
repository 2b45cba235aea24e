//! Sets the status that the standard gRPC health service (`grpc.health.v1`) reports.
//!
//! The Fleet and Query services are always `SERVING`. The Checks service and the collector as a whole
//! are `NOT_SERVING` while the ledger (the event database) is unwritable.

use tokio::sync::watch;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The gRPC services that are healthy only while the ledger database is writable. The empty name
/// stands for the whole collector.
const NEED_THE_LEDGER: [&str; 2] = ["", "quorate.v1.Checks"];

/// Keeps the health status in step with `can_write`, which says whether the ledger is writable.
pub(crate) async fn track_ledger(health: HealthReporter, mut can_write: watch::Receiver<bool>) {
    loop {
        let status = if *can_write.borrow_and_update() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        for name in NEED_THE_LEDGER {
            health.set_service_status(name, status).await;
        }
        if can_write.changed().await.is_err() {
            return;
        }
    }
}

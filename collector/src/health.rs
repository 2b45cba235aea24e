//! The status in `grpc.health.v1`.
//!
//! Fleet and Query serve as long as the collector runs, because reports need no ledger. The gate
//! and the collector as a whole do not serve while the ledger is unwritable.

use tokio::sync::watch;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// The services that need a writable ledger. The empty name is the whole collector.
const PROMISING: [&str; 2] = ["", "quorate.v1.Gate"];

/// Keeps the health status in step with `can_write`, which says whether the ledger is writable.
pub(crate) async fn follow(health: HealthReporter, mut can_write: watch::Receiver<bool>) {
    loop {
        let status = if *can_write.borrow_and_update() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        for name in PROMISING {
            health.set_service_status(name, status).await;
        }
        if can_write.changed().await.is_err() {
            return;
        }
    }
}

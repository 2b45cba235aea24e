//! The receivers of alerts, and whether alerts reach them.

use std::sync::Arc;

use alerts::alert::Alerts;
use proto::v1;

use crate::cluster::keeper::view::ClusterView;

/// The health of one receiver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReceiverHealth {
    /// The name from the configuration.
    pub name: String,
    /// The kind of service, such as `slack` for `[[receiver.slack]]`.
    pub kind: String,
    /// The time since which deliveries fail, or 0 if they succeed.
    pub failing_since_unix_ms: i64,
    /// The error of the last attempt, or empty if it succeeded.
    pub why: String,
    /// When it last accepted a message at its present destination.
    pub last_delivered_unix_ms: Option<i64>,
}

impl ReceiverHealth {
    pub(crate) fn message(&self) -> v1::Receiver {
        v1::Receiver {
            name: self.name.clone(),
            kind: self.kind.clone(),
            pending: None,
            failing_since_unix_ms: Some(self.failing_since_unix_ms).filter(|since| *since != 0),
            error: Some(self.why.clone()).filter(|why| !why.is_empty()),
            last_delivered_unix_ms: self.last_delivered_unix_ms,
        }
    }
}

/// A function that returns the current health of all receivers.
pub type Receivers = Arc<dyn Fn() -> Vec<ReceiverHealth> + Send + Sync>;

/// The receivers, each with the number of this cluster's alerts that wait for it.
pub(crate) fn receiver_messages(
    receivers: &[ReceiverHealth],
    view: &ClusterView,
) -> Vec<v1::Receiver> {
    let mut messages = Vec::new();
    for health in receivers {
        messages.push(v1::Receiver {
            pending: known_alerts(view)
                .map(|alerts| alerts.pending_for(&health.name).count() as u64),
            ..health.message()
        });
    }
    messages
}

/// The number of this cluster's alerts that were given up.
pub(crate) fn undelivered_count(view: &ClusterView) -> Option<u64> {
    known_alerts(view).map(|alerts| alerts.given_up)
}

/// Returns the alerts, or `None` if the ledger could not be read. `view.maintenances` shows that, because
/// both are read together.
fn known_alerts(view: &ClusterView) -> Option<&Alerts> {
    view.maintenances.as_ref().map(|_| &*view.alerts)
}

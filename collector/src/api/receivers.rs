//! The receivers of alerts, and whether alerts reach them.

use std::sync::Arc;

use alerts::alert::Alerts;
use proto::v1;

use crate::cluster::keeper::view::ClusterView;

/// A function that returns the current health of all receivers.
pub type Receivers = Arc<dyn Fn() -> Vec<v1::Receiver> + Send + Sync>;

/// The receivers, each with the number of this cluster's alerts that wait for it.
pub(crate) fn receiver_messages(
    receivers: &[v1::Receiver],
    view: &ClusterView,
) -> Vec<v1::Receiver> {
    let mut messages = Vec::new();
    for health in receivers {
        messages.push(v1::Receiver {
            pending: known_alerts(view)
                .map(|alerts| alerts.pending_for(&health.name).count() as u64),
            ..health.clone()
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

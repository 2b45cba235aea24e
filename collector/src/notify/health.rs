//! The health of each receiver: whether deliveries fail, and since when.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::grpc::receivers::ReceiverHealth;

/// The health of all receivers, shared by the workers and the code that displays it.
#[derive(Debug, Default)]
pub(crate) struct DeliveryHealth {
    receivers: Mutex<BTreeMap<String, ReceiverHealth>>,
}

impl DeliveryHealth {
    /// Sets the list of receivers. Receivers that remain in the list keep their health.
    pub(super) fn are<'a>(&self, receivers: impl IntoIterator<Item = (&'a str, &'static str)>) {
        let mut known = self.lock();
        let mut before = std::mem::take(&mut *known);
        for (name, kind) in receivers {
            let health = ReceiverHealth {
                name: name.to_owned(),
                kind: kind.to_owned(),
                ..before.remove(name).unwrap_or_default()
            };
            known.insert(name.to_owned(), health);
        }
    }

    /// Records a delivery. Returns whether the receiver was failing before.
    pub(super) fn arrived(&self, name: &str) -> bool {
        let mut known = self.lock();
        let Some(health) = known.get_mut(name) else {
            return false;
        };
        health.why.clear();
        std::mem::take(&mut health.failing_since_unix_ms) != 0
    }

    /// Records a failure. Returns whether it is the first one since the last delivery.
    pub(super) fn failed(&self, name: &str, why: &str, now_unix_ms: i64) -> bool {
        let mut known = self.lock();
        let Some(health) = known.get_mut(name) else {
            return false;
        };
        let is_first = health.failing_since_unix_ms == 0;
        if is_first {
            health.failing_since_unix_ms = now_unix_ms;
        }
        why.clone_into(&mut health.why);
        is_first
    }

    pub(crate) fn all(&self) -> Vec<ReceiverHealth> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, ReceiverHealth>> {
        self.receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

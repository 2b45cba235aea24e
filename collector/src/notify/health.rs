//! The health of each receiver, and the faults of the collector itself.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::collector_watch::CollectorWatch;
use crate::grpc::receivers::ReceiverHealth;
use crate::wall_clock;

/// How long a restart of a receiver's service can take.
pub(super) const RECEIVER_RESTART: Duration = Duration::from_secs(60);

/// The state that the workers share with the code that monitors and displays them.
#[derive(Debug, Default)]
pub(crate) struct DeliveryHealth {
    receivers: Mutex<BTreeMap<String, (&'static str, Option<ReceiverFailure>)>>,
    /// Announces each new message about the collector itself.
    pub(super) collector: watch::Sender<CollectorWatch>,
}

/// The failure of a receiver, which lasts until its next delivery.
#[derive(Debug, Clone)]
pub(super) struct ReceiverFailure {
    since: Instant,
    since_unix_ms: i64,
    pub(super) why: String,
    /// The receiver cannot be opened, so nothing is even tried.
    pub(super) is_disabled: bool,
    /// A critical alert did not get through.
    pub(super) is_critical: bool,
    /// No message was left to try, so only a new one can show that the receiver works.
    pub(super) needs_probe: bool,
}

impl ReceiverFailure {
    /// Whether a restart of the receiver's service cannot explain it.
    pub(super) fn is_lasting(&self) -> bool {
        self.is_disabled || self.since.elapsed() >= RECEIVER_RESTART
    }
}

impl DeliveryHealth {
    /// Sets the list of receivers. Receivers that remain in the list keep their health.
    pub(super) fn are<'a>(&self, receivers: impl IntoIterator<Item = (&'a str, &'static str)>) {
        let mut known = self.lock();
        let mut before = std::mem::take(&mut *known);
        for (name, kind) in receivers {
            let failure = before.remove(name).and_then(|(_, failure)| failure);
            known.insert(name.to_owned(), (kind, failure));
        }
    }

    /// Records a delivery. Returns whether the receiver was failing before.
    pub(super) fn arrived(&self, name: &str) -> bool {
        self.change(name, |failure| failure.take().is_some())
    }

    /// Records a failure. Returns whether it is the first one since the last delivery.
    pub(super) fn failed(&self, name: &str, why: &str, is_critical: bool) -> bool {
        self.change(name, |failure| {
            let is_first = failure.is_none();
            renew(failure, why).is_critical |= is_critical;
            is_first
        })
    }

    /// Records that the receiver cannot be opened. Returns whether that is new.
    pub(super) fn disabled(&self, name: &str, why: &str) -> bool {
        self.change(name, |failure| {
            !std::mem::replace(&mut renew(failure, why).is_disabled, true)
        })
    }

    /// Records that the receiver was opened. Returns whether it was disabled before.
    pub(super) fn opened(&self, name: &str) -> bool {
        self.change(name, |failure| {
            failure.take_if(|failure| failure.is_disabled).is_some()
        })
    }

    /// Records that the receiver's worker has nothing to send.
    pub(super) fn idle(&self, name: &str) {
        if let Some((_, Some(failure))) = self.lock().get_mut(name) {
            failure.needs_probe = true;
        }
    }

    pub(super) fn failures(&self) -> Vec<(String, ReceiverFailure)> {
        let known = self.lock();
        known
            .iter()
            .filter_map(|(name, (_, failure))| Some((name.clone(), failure.clone()?)))
            .collect()
    }

    pub(crate) fn all(&self) -> Vec<ReceiverHealth> {
        let known = self.lock();
        let health = known.iter().map(|(name, (kind, failure))| ReceiverHealth {
            name: name.clone(),
            kind: (*kind).to_owned(),
            failing_since_unix_ms: failure.as_ref().map_or(0, |it| it.since_unix_ms),
            why: failure.as_ref().map_or(String::new(), |it| it.why.clone()),
        });
        health.collect()
    }

    fn change(
        &self,
        name: &str,
        change: impl FnOnce(&mut Option<ReceiverFailure>) -> bool,
    ) -> bool {
        let mut known = self.lock();
        known
            .get_mut(name)
            .is_some_and(|(_, failure)| change(failure))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (&'static str, Option<ReceiverFailure>)>> {
        self.receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts a failure, or gives the current one a new reason.
fn renew<'a>(failure: &'a mut Option<ReceiverFailure>, why: &str) -> &'a mut ReceiverFailure {
    let failure = failure.get_or_insert_with(|| ReceiverFailure {
        since: Instant::now(),
        since_unix_ms: wall_clock::unix_ms(),
        why: String::new(),
        is_disabled: false,
        is_critical: false,
        needs_probe: false,
    });
    why.clone_into(&mut failure.why);
    failure
}

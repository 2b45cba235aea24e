//! The health of each receiver, and the faults of the collector itself.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::v1;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Transport;
use super::delivery_record::DeliveryRecord;
use super::own::collector_watch::CollectorWatch;
use super::receivers::OpenReceiver;
use super::test_message::{self, TestError};
use crate::cluster::wall_clock;

/// How long a restart of a receiver's service can take.
pub(super) const RECEIVER_RESTART: Duration = Duration::from_secs(60);

/// The state that the workers share with the code that monitors and displays them.
#[derive(Debug, Default)]
pub(crate) struct DeliveryHealth {
    receivers: Mutex<BTreeMap<String, ReceiverState>>,
    /// Announces each new message about the collector itself.
    pub(super) collector: watch::Sender<CollectorWatch>,
}

#[derive(Debug, Default)]
struct ReceiverState {
    kind: &'static str,
    failure: Option<ReceiverFailure>,
    /// The receiver as its worker uses it, unless it is disabled.
    open: Option<Arc<OpenReceiver>>,
    record: Option<Arc<DeliveryRecord>>,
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
    pub(super) fn set_receivers<'a>(
        &self,
        receivers: impl IntoIterator<Item = (&'a str, &'static str)>,
    ) {
        let mut known = self.lock();
        let mut before = std::mem::take(&mut *known);
        for (name, kind) in receivers {
            let state = before.remove(name).unwrap_or_default();
            known.insert(name.to_owned(), ReceiverState { kind, ..state });
        }
    }

    /// Records which destination a receiver's worker sends to from now on.
    pub(super) fn set_destination(&self, receiver: &Arc<OpenReceiver>, state_dir: Option<&Path>) {
        let mut known = self.lock();
        let Some(state) = known.get_mut(&receiver.name) else {
            return;
        };

        state.open = Some(Arc::clone(receiver));
        let new = DeliveryRecord::new(state_dir, receiver);
        state
            .record
            .take_if(|old| old.destination != new.destination);
        Arc::clone(state.record.get_or_insert(Arc::new(new))).load();
    }

    /// Sends a test message, which counts like an alert.
    pub(crate) async fn send_test(&self, name: &str, transport: &Transport) -> Result<(), String> {
        let receiver = self.enabled_receiver(name)?;
        let result = test_message::send(&receiver, transport).await;

        // A reload may have changed the destination meanwhile.
        let is_replaced = !Arc::ptr_eq(&receiver, &self.enabled_receiver(name)?);
        match &result {
            _ if is_replaced => {}
            Ok(()) => {
                self.record_delivery(name);
            }
            Err(TestError::Unwanted(_)) => {
                self.record_recovery(name);
            }
            // No worker retries a test, so a probe must find out when the receiver works again.
            Err(TestError::Failed(why)) => {
                if self.record_failure(name, why, false) {
                    self.record_idle(name);
                }
            }
        }
        result.map_err(|error| error.to_string())
    }

    fn enabled_receiver(&self, name: &str) -> Result<Arc<OpenReceiver>, String> {
        let known = self.lock();
        let state = known.get(name).ok_or("it was removed")?;
        match (&state.open, &state.failure) {
            (Some(receiver), _) => Ok(Arc::clone(receiver)),
            (None, Some(failure)) => Err(failure.why.clone()),
            (None, None) => Err("it is still starting; try again".to_owned()),
        }
    }

    /// Records a delivery. Returns whether the receiver was failing before.
    pub(super) fn record_delivery(&self, name: &str) -> bool {
        if let Some(record) = self.lock().get(name).and_then(|state| state.record.clone()) {
            record.record_delivery(wall_clock::unix_ms());
        }
        self.record_recovery(name)
    }

    /// Records that the receiver does not fail. Returns whether it did before.
    pub(super) fn record_recovery(&self, name: &str) -> bool {
        self.update_failure(name, |failure| failure.take().is_some())
    }

    /// Records a failure. Returns whether it is the first one since the last delivery.
    pub(super) fn record_failure(&self, name: &str, why: &str, is_critical: bool) -> bool {
        if let Some(record) = self.lock().get(name).and_then(|state| state.record.clone()) {
            record.record_failure();
        }
        self.update_failure(name, |failure| {
            let is_first = failure.is_none();
            start_or_update(failure, why).is_critical |= is_critical;
            is_first
        })
    }

    /// Records that the receiver cannot be opened. Returns whether that is new.
    pub(super) fn record_disabled(&self, name: &str, why: &str) -> bool {
        if let Some(state) = self.lock().get_mut(name) {
            (state.open, state.record) = (None, None);
        }
        self.update_failure(name, |failure| {
            let failure = start_or_update(failure, why);
            let was_disabled = failure.is_disabled;
            failure.is_disabled = true;
            !was_disabled
        })
    }

    /// Records that the receiver was opened. Returns whether it was disabled before.
    pub(super) fn record_opened(&self, name: &str) -> bool {
        self.update_failure(name, |failure| {
            failure.take_if(|failure| failure.is_disabled).is_some()
        })
    }

    /// Records that the receiver's worker has nothing to send.
    pub(super) fn record_idle(&self, name: &str) {
        if let Some(state) = self.lock().get_mut(name)
            && let Some(failure) = &mut state.failure
        {
            failure.needs_probe = true;
        }
    }

    pub(super) fn failures(&self) -> Vec<(String, ReceiverFailure)> {
        let known = self.lock();
        known
            .iter()
            .filter_map(|(name, state)| Some((name.clone(), state.failure.clone()?)))
            .collect()
    }

    /// Returns the health of every configured receiver, for the API and the metrics.
    pub(crate) fn all(&self) -> Vec<v1::Receiver> {
        let mut all = Vec::new();
        for (name, state) in self.lock().iter() {
            let failure = state.failure.as_ref();
            all.push(v1::Receiver {
                name: name.clone(),
                kind: state.kind.to_owned(),
                pending: None,
                failing_since_unix_ms: failure.map(|failure| failure.since_unix_ms),
                error: failure
                    .map(|failure| failure.why.clone())
                    .filter(|why| !why.is_empty()),
                last_delivered_unix_ms: state
                    .record
                    .as_ref()
                    .and_then(|record| record.last_unix_ms()),
            });
        }
        all
    }

    /// Runs `update` on the receiver's failure. Returns `false` for an unknown receiver.
    fn update_failure(
        &self,
        name: &str,
        update: impl FnOnce(&mut Option<ReceiverFailure>) -> bool,
    ) -> bool {
        let mut known = self.lock();
        known
            .get_mut(name)
            .is_some_and(|state| update(&mut state.failure))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, ReceiverState>> {
        self.receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts a failure, or gives the current one a new reason.
fn start_or_update<'a>(
    failure: &'a mut Option<ReceiverFailure>,
    why: &str,
) -> &'a mut ReceiverFailure {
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

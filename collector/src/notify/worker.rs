//! Delivers the messages of one receiver, one at a time and the oldest first, and retries each until it arrives.
//!
//! A failure does not tell whether the receiver is down or only this message is poisoned. So the worker never stops trying, and when
//! the failure persists, the threads take turns ([`Outbox::demote`]). The messages of one thread always stay in order.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use facts::identity::ClusterId;
use jiff::Timestamp;
use model::alert::{AlertStep, GIVEN_UP_AFTER_MS, MessageId, MessageKind};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::backoff::DeliveryBackoff;
use super::health::DeliveryHealth;
use super::outbox::{NextMessage, Outbox};
use super::receivers::OpenReceiver;
use super::{ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, SecretMask, Transport};
use crate::clusters::keepers::Keepers;

use crate::keeper::handle::ClustersWithPendingAlerts;
use crate::keeper::view::ClusterView;

/// With more clusters pending than this, all of them are scanned only once per this many messages.
const BATCH: usize = 32;
/// The number of attempts for a refused message. The refusal may have come from a proxy.
const REFUSALS: u32 = 3;

/// The worker's access to the network: [`Transport`], or a simulation in tests.
pub(super) trait RequestSender: Sync {
    fn send(
        &self,
        request: &ChatRequest,
    ) -> impl Future<Output = Result<ChatAnswer, String>> + Send;
}

impl RequestSender for Transport {
    async fn send(&self, request: &ChatRequest) -> Result<ChatAnswer, String> {
        self.carry(request).await
    }
}

/// Delivers the messages of one receiver.
pub(super) struct Worker<S> {
    pub(super) receiver: OpenReceiver,
    pub(super) keepers: Arc<Keepers>,
    pub(super) transport: S,
    pub(super) health: Arc<DeliveryHealth>,
    /// Changes when the alerts in any view change.
    pub(super) news: watch::Receiver<ClustersWithPendingAlerts>,
    /// Once this is true, the worker starts no new message.
    pub(super) stops: watch::Receiver<bool>,
}

/// The state that a worker carries from one message to the next.
struct WorkerState {
    outbox: Outbox,
    backoff: DeliveryBackoff,
    refusals: BTreeMap<(ClusterId, MessageId), u32>,
    /// The earliest time for the next request.
    free_at: Instant,
}

impl WorkerState {
    fn forget(&mut self, next: &NextMessage) {
        let key = (next.cluster.clone(), next.alert.id);
        self.refusals.remove(&key);
    }
}

impl<S: RequestSender> Worker<S> {
    /// Delivers messages until it is stopped, and finishes the message in flight. Returns the
    /// outbox for the next worker.
    pub(super) async fn run(mut self, outbox: Outbox) -> Outbox {
        let mut state = WorkerState {
            outbox,
            backoff: DeliveryBackoff::default(),
            refusals: BTreeMap::new(),
            free_at: Instant::now(),
        };
        let mut repeat_at = self.next_repeat();
        while !*self.stops.borrow() {
            let owing = self.news.borrow_and_update().0.clone();
            if self.deliver_next(&mut state, &owing).await {
                if owing.len() > BATCH {
                    self.deliver_batch(&mut state, &owing).await;
                }
                // A poisoned message keeps the worker busy indefinitely, and open alerts must not
                // expire meanwhile.
                if state.backoff.is_failing() && repeat_at.is_some_and(|at| at <= Instant::now()) {
                    repeat_at = self.repeat_all().await;
                }
                continue;
            }
            tokio::select! {
                changed = self.news.changed() => if changed.is_err() {
                    break;
                },
                _ = self.stops.changed() => {}
                () = until(repeat_at) => repeat_at = self.repeat_all().await,
            }
        }
        state.outbox
    }

    fn next_repeat(&self) -> Option<Instant> {
        let every = self.receiver.chat.repeats_every();
        every.map(|every| Instant::now() + every)
    }

    /// Returns the time of the next repetition.
    async fn repeat_all(&self) -> Option<Instant> {
        self.repeat(&self.views().await).await;
        self.next_repeat()
    }

    /// Delivers up to `BATCH` messages. Stops at a failure, because the next turn may belong to a
    /// cluster outside the batch.
    async fn deliver_batch(&self, state: &mut WorkerState, owing: &BTreeSet<ClusterId>) {
        let next = state
            .outbox
            .next_clusters(&self.keepers.views_of(owing).await, BATCH);
        for _ in 0..BATCH {
            let is_over = *self.stops.borrow() || state.backoff.is_failing();
            if is_over || !self.deliver_next(state, &next).await {
                break;
            }
        }
    }

    /// Tries to deliver one message. Returns `false` if these clusters have none pending.
    async fn deliver_next(&self, state: &mut WorkerState, clusters: &BTreeSet<ClusterId>) -> bool {
        let clusters = clusters
            .iter()
            .chain(state.outbox.clusters())
            .cloned()
            .collect();
        let views = self.keepers.views_of(&clusters).await;
        for (cluster, alert) in state.outbox.overtaken(&views) {
            state.outbox.settle(&cluster, &alert, None);
            let (id, receiver) = (alert.id, self.receiver.name.clone());
            self.record(&cluster, AlertStep::Overtaken { id, receiver })
                .await;
        }
        let Some(next) = state.outbox.next(&views) else {
            return false;
        };
        self.deliver(state, next).await;
        true
    }

    async fn views(&self) -> Vec<Arc<ClusterView>> {
        let keepers = self.keepers.all().await;
        keepers.iter().map(|(_, keeper)| keeper.view()).collect()
    }

    async fn deliver(&self, state: &mut WorkerState, next: NextMessage) {
        let now_unix_ms = Timestamp::now().as_millisecond();
        let age_ms = now_unix_ms.saturating_sub(next.alert.message.at_unix_ms);
        if age_ms > GIVEN_UP_AFTER_MS {
            let why = "it did not arrive within seven days".to_owned();
            return self.give_up(state, &next, why).await;
        }
        if !self.waits_until(state.free_at).await {
            return;
        }
        let first = next.first.as_deref().and_then(|first| self.of_here(first));
        let started = Instant::now();
        let mut outcome = self.send(&next, first, now_unix_ms).await;
        if outcome == Some(DeliveryOutcome::FirstIsGone) {
            // A change to a deleted message is useless. Any other kind is sent as a new message.
            outcome = match next.alert.message.kind {
                MessageKind::Changed => None,
                _ => self.send(&next, None, now_unix_ms).await,
            };
        }
        state.free_at = Instant::now() + self.receiver.chat.pause();
        match outcome {
            None => self.arrived(state, &next, None).await,
            Some(DeliveryOutcome::Delivered { receipt }) => {
                state.backoff.reset();
                state.outbox.restore_order();
                if self.health.arrived(&self.receiver.name) {
                    tracing::info!(receiver = self.receiver.name, "alert delivery works again");
                }
                self.arrived(state, &next, receipt).await;
            }
            Some(DeliveryOutcome::Later { after, why }) => {
                self.failed(state, &next, started, after, &why).await
            }
            Some(DeliveryOutcome::FirstIsGone) => {
                let why =
                    "the receiver reports a missing earlier message, but this alert refers to none";
                self.failed(state, &next, started, None, why).await;
            }
            Some(DeliveryOutcome::Refused { why }) => {
                let key = (next.cluster.clone(), next.alert.id);
                let refusals = state.refusals.entry(key).or_default();
                *refusals += 1;
                if *refusals >= REFUSALS {
                    let why = format!("it was refused {REFUSALS} times: {why}");
                    return self.give_up(state, &next, why).await;
                }
                self.failed(state, &next, started, None, &why).await;
            }
        }
    }

    /// Sends a message. Returns `None` if the service skips it.
    async fn send(
        &self,
        next: &NextMessage,
        first: Option<&str>,
        now_unix_ms: i64,
    ) -> Option<DeliveryOutcome> {
        let alert = &next.alert;
        let sending = OutgoingMessage {
            message: &alert.message,
            key: &alert.key(&self.receiver.name),
            thread: &alert.thread(),
            first,
            is_recorded: next.is_recorded,
            now_unix_ms,
        };
        self.carry(&sending).await
    }

    async fn carry(&self, sending: &OutgoingMessage<'_>) -> Option<DeliveryOutcome> {
        let chat = &self.receiver.chat;
        let is_for = match sending.message.kind {
            MessageKind::Closed => chat.shows_what_is_open(),
            MessageKind::Weekly => !chat.shows_what_is_open(),
            _ => true,
        };
        if !is_for {
            return None;
        }
        // This processes untrusted text. A message that causes a panic must not stop all others.
        let made = catch_unwind(AssertUnwindSafe(|| chat.request(sending)));
        let Ok(request) = made else {
            return Some(worker_crashed());
        };
        Some(match self.transport.send(&request?).await {
            Ok(answer) => {
                let answer = SecretMask::new(&**chat).answer(answer);
                let read = catch_unwind(AssertUnwindSafe(|| chat.read(sending, &answer)));
                read.unwrap_or_else(|_| worker_crashed())
            }
            Err(why) => DeliveryOutcome::Later { after: None, why },
        })
    }

    async fn arrived(&self, state: &mut WorkerState, next: &NextMessage, receipt: Option<String>) {
        let receipt = receipt.map(|receipt| format!("{} {receipt}", self.receiver.place));
        state
            .outbox
            .settle(&next.cluster, &next.alert, receipt.as_deref());
        state.forget(next);
        let step = AlertStep::Delivered {
            id: next.alert.id,
            receiver: self.receiver.name.clone(),
            receipt,
        };
        self.record(&next.cluster, step).await;
    }

    async fn give_up(&self, state: &mut WorkerState, next: &NextMessage, why: String) {
        tracing::error!(
            receiver = self.receiver.name,
            incident = next.alert.message.incident,
            "giving up on an alert: {}",
            self.masked(&why)
        );
        // A receiver that refuses a message is at least reachable.
        self.health.arrived(&self.receiver.name);
        state.outbox.settle(&next.cluster, &next.alert, None);
        state.forget(next);
        let step = AlertStep::GivenUp {
            id: next.alert.id,
            receiver: self.receiver.name.clone(),
            why: self.masked(&why),
        };
        self.record(&next.cluster, step).await;
    }

    async fn failed(
        &self,
        state: &mut WorkerState,
        next: &NextMessage,
        started: Instant,
        retry_after: Option<Duration>,
        why: &str,
    ) {
        let (now, now_unix_ms) = (Instant::now(), Timestamp::now().as_millisecond());
        let retry_at = state.backoff.failed(started, now, retry_after);
        if state.backoff.is_persistent(now) || state.outbox.was_demoted(next) {
            state.outbox.demote(next);
        }
        let why = self.masked(why);
        if self.health.failed(&self.receiver.name, &why, now_unix_ms) {
            tracing::error!(
                receiver = self.receiver.name,
                "alert delivery fails, retrying: {why}"
            );
        }
        self.waits_until(retry_at).await;
    }

    /// Sleeps until `at`. Returns `false` if the worker is stopped first.
    async fn waits_until(&self, at: Instant) -> bool {
        let mut stops = self.stops.clone();
        tokio::select! {
            () = sleep_until(at) => true,
            _ = stops.wait_for(|stops| *stops) => false,
        }
    }

    /// Resends the open alerts, for services whose alerts expire.
    async fn repeat(&self, views: &[Arc<ClusterView>]) {
        let now_unix_ms = Timestamp::now().as_millisecond();
        for view in views.iter().filter(|view| view.sends_alerts()) {
            for (head, thread) in view.alerts.threads_of(&self.receiver.name) {
                if thread.is_over {
                    continue;
                }
                // New messages have priority.
                if *self.stops.borrow() || self.news.has_changed().unwrap_or(true) {
                    return;
                }
                let key = format!("repeat-{head}-{now_unix_ms}");
                let sending = OutgoingMessage {
                    message: &thread.last,
                    key: &key,
                    thread: &model::alert::thread(&thread.last.cluster_id, head),
                    first: thread
                        .receipt
                        .as_deref()
                        .and_then(|first| self.of_here(first)),
                    is_recorded: view.are_alerts_kept,
                    now_unix_ms,
                };
                match self.carry(&sending).await {
                    None | Some(DeliveryOutcome::Delivered { .. }) => {
                        self.health.arrived(&self.receiver.name);
                    }
                    Some(DeliveryOutcome::Later { why, .. } | DeliveryOutcome::Refused { why }) => {
                        let why = self.masked(&why);
                        self.health.failed(&self.receiver.name, &why, now_unix_ms);
                        return;
                    }
                    Some(DeliveryOutcome::FirstIsGone) => {}
                }
            }
        }
    }

    /// Extracts the service's own id from a stored receipt. Returns `None` if the receipt dates
    /// from when the receiver was another channel or service.
    fn of_here<'a>(&self, receipt: &'a str) -> Option<&'a str> {
        let (place, receipt) = receipt.split_once(' ')?;
        (place == self.receiver.place).then_some(receipt)
    }

    async fn record(&self, cluster: &ClusterId, step: AlertStep) {
        if let Some(keeper) = self.keepers.running(cluster).await {
            keeper.settled(step).await;
        }
    }

    /// Masks secrets, because a service can echo the request.
    fn masked(&self, text: &str) -> String {
        SecretMask::new(&*self.receiver.chat).hide(text)
    }
}

fn worker_crashed() -> DeliveryOutcome {
    DeliveryOutcome::Refused {
        why: "sending it panicked; this is a bug, please report it".to_owned(),
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;

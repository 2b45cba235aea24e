//! Delivers the messages of one receiver, one at a time and the critical ones first, and retries each until it arrives.
//!
//! A failure does not show whether the receiver is down or only this one message is undeliverable
//! ("poisoned"). So the worker never stops trying, and when the failure persists, the problems
//! take turns ([`Outbox::demote`]). The messages about one problem always stay in order.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use alerts::alert::{AlertInput, AlertStep, Message, MessageId, MessageKind, PendingMessage};
use facts::name::identity::ClusterId;
use health::world::votes;
use judge::finding::Severity;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::backoff::DeliveryBackoff;
use super::health::DeliveryHealth;
use super::outbox::{NextMessage, Origin, Outbox};
use super::own::collector_watch::for_delivery;
use super::receivers::OpenReceiver;
use super::{ChatAnswer, ChatRequest, DeliveryOutcome, OutgoingMessage, SecretMask, Transport};
use crate::cluster::registry::keepers::Keepers;
use crate::process::runtime::run_if_some;

use crate::cluster::keeper::handle::ClustersWithPendingAlerts;
use crate::cluster::keeper::view::ClusterView;
use crate::cluster::wall_clock;

/// The most messages delivered between two scans of all clusters with pending alerts.
const BATCH: usize = 32;
/// The longest time between two such scans, which find new critical alerts.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The time after which a mail or a program that has not finished gets a parallel attempt.
const PARALLEL_AFTER: Duration = Duration::from_secs(10);
/// The time that a request in flight gets once the worker is stopped. On a reload, all receivers
/// wait for it.
const STOP_GRACE: Duration = Duration::from_millis(2_500);
/// The number of threads that one problem uses on a service that notifies once per thread.
const MAX_THREADS: u32 = 8;
/// The number of attempts for a refused message. The refusal may have come from a proxy.
const MAX_REFUSALS: u32 = 3;
/// The pause after a failed repeat. Several attempts must fail before the receiver counts as failing.
const REPEAT_RETRY: Duration = Duration::from_secs(10);

/// The worker's access to the network: [`Transport`], or a simulation in tests.
pub(super) trait RequestSender: Sync {
    fn send(
        &self,
        request: &ChatRequest,
    ) -> impl Future<Output = Result<ChatAnswer, String>> + Send;
}

impl RequestSender for Transport {
    async fn send(&self, request: &ChatRequest) -> Result<ChatAnswer, String> {
        Self::send(self, request).await
    }
}

/// Delivers the messages of one receiver.
pub(super) struct Worker<S> {
    pub(super) receiver: Arc<OpenReceiver>,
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
    refusals: BTreeMap<(Origin, MessageId), u32>,
    /// The earliest time for the next request.
    next_request_at: Instant,
}

impl<S: RequestSender> Worker<S> {
    /// Delivers messages until it is stopped, and finishes the message in flight. Returns the
    /// outbox for the next worker.
    pub(super) async fn run(mut self, outbox: Outbox) -> Outbox {
        let mut state = WorkerState {
            outbox,
            backoff: DeliveryBackoff::default(),
            refusals: BTreeMap::new(),
            next_request_at: Instant::now(),
        };
        let mut repeat_at = self.next_repeat_at();
        let mut own = self.health.collector.subscribe();

        // The next message is chosen after the pause, because a critical one can arrive during it.
        while self.sleep_unless_stopped(state.next_request_at).await {
            // A poisoned message keeps the worker busy indefinitely, and open alerts must not
            // expire meanwhile.
            if state.backoff.is_failing() && repeat_at.is_some_and(|at| at <= Instant::now()) {
                repeat_at = self.resend_all_open_alerts().await;
            }

            own.mark_unchanged();
            let pending_clusters = self.news.borrow_and_update().0.clone();
            if self.deliver_next(&mut state, &pending_clusters).await {
                if pending_clusters.len() > BATCH {
                    self.deliver_batch(&mut state, &pending_clusters).await;
                }
                continue;
            }

            self.health.record_idle(&self.receiver.name);
            tokio::select! {
                changed = self.news.changed() => if changed.is_err() {
                    break;
                },
                _ = own.changed() => {}
                _ = self.stops.changed() => {}
                () = run_if_some(repeat_at.map(sleep_until)) => repeat_at = self.resend_all_open_alerts().await,
            }
        }
        state.outbox
    }

    fn next_repeat_at(&self) -> Option<Instant> {
        let every = self.receiver.chat.repeats_every();
        every.map(|every| Instant::now() + every)
    }

    /// Resends the open alerts of all clusters and returns when to do so again.
    async fn resend_all_open_alerts(&self) -> Option<Instant> {
        let pause = self.resend_open_alerts(&self.keepers.views().await).await;
        let retry_at = pause.map(|pause| Instant::now() + pause);
        retry_at.or_else(|| self.next_repeat_at())
    }

    /// Delivers up to `BATCH` messages. Stops at a failure, because the next message to try may
    /// then belong to a cluster outside the batch.
    async fn deliver_batch(&self, state: &mut WorkerState, pending_clusters: &BTreeSet<ClusterId>) {
        let next = state
            .outbox
            .next_clusters(&self.keepers.views_of(pending_clusters).await, BATCH);
        let deadline = Instant::now() + BATCH_TIME;
        for _ in 0..BATCH {
            if state.backoff.is_failing()
                || state.next_request_at > deadline
                || !self.sleep_unless_stopped(state.next_request_at).await
                || !self.deliver_next(state, &next).await
            {
                break;
            }
        }
    }

    /// Tries to deliver one message. Returns `false` if these clusters have none pending.
    async fn deliver_next(&self, state: &mut WorkerState, clusters: &BTreeSet<ClusterId>) -> bool {
        let clusters = clusters
            .iter()
            .chain(state.outbox.tracked_clusters())
            .cloned()
            .collect();
        let views = self.keepers.views_of(&clusters).await;
        let own = self.health.collector.borrow().alerts();
        state.outbox.set_own_alerts(own);

        for (cluster, alert) in state.outbox.superseded(&views) {
            self.skip_superseded(state, &cluster, &alert).await;
        }

        let Some(mut next) = state.outbox.next(&views) else {
            return false;
        };
        self.bring_up_to_date(&mut next).await;
        self.deliver(state, next).await;
        true
    }

    /// Updates a message that had to wait, so that it describes the cluster's current state.
    async fn bring_up_to_date(&self, next: &mut NextMessage) {
        if next.is_over {
            return next.message.mark_as_over();
        }
        let Some(cluster) = &next.cluster else {
            return;
        };
        let Some(keeper) = self.keepers.running(cluster).await else {
            return;
        };

        let (view, now) = (keeper.view(), keeper.now());
        next.message.refresh(&AlertInput {
            problems: &view.problems,
            findings: &view.found,
            cluster_name: &view.name,
            cluster_id: cluster.as_str(),
            votes: &votes::partitions(&view.seen, now),
            rollout: None,
            unix_ms: now.unix_ms,
        });
    }

    /// Sends one message and acts on the outcome: records the delivery, schedules a retry or gives
    /// up.
    async fn deliver(&self, state: &mut WorkerState, next: NextMessage) {
        let first = next
            .first
            .as_deref()
            .and_then(|first| self.message_id_from_receipt(first));
        let started = Instant::now();
        let mut outcome = self.send_to_threads(&next, first).await;
        if outcome == Some(DeliveryOutcome::FirstIsGone) {
            // A change to a deleted message is useless. Any other kind is sent as a new message.
            outcome = match next.message.kind {
                MessageKind::Changed => None,
                _ => self.send_to_threads(&next, None).await,
            };
        }
        if outcome.is_some() {
            state.next_request_at = Instant::now() + self.receiver.chat.min_request_interval();
        }

        match outcome {
            None => self.record_delivery(state, &next, None).await,
            Some(DeliveryOutcome::Delivered { receipt }) => {
                state.backoff.reset();
                state.outbox.restore_order();
                if self.health.record_delivery(&self.receiver.name) {
                    tracing::info!(receiver = self.receiver.name, "alert delivery works again");
                }
                self.record_delivery(state, &next, receipt).await;
            }
            Some(DeliveryOutcome::Unwanted { why }) => {
                tracing::info!(receiver = self.receiver.name, "alert not passed on: {why}");
                state.backoff.reset();
                self.health.record_recovery(&self.receiver.name);
                self.record_delivery(state, &next, None).await;
            }
            Some(DeliveryOutcome::Later { after, why }) => {
                self.schedule_retry(state, &next, started, after, &why);
            }
            Some(DeliveryOutcome::FirstIsGone) => {
                let why =
                    "the receiver reports a missing earlier message, but this alert refers to none";
                self.schedule_retry(state, &next, started, None, why);
            }
            Some(DeliveryOutcome::Refused { why }) => {
                let key = (next.cluster.clone(), next.alert.id);
                let refusals = state.refusals.entry(key).or_default();
                *refusals += 1;
                if *refusals >= MAX_REFUSALS {
                    let why = format!("it was refused {MAX_REFUSALS} times: {why}");
                    return self.give_up(state, &next, why).await;
                }
                self.schedule_retry(state, &next, started, None, &why);
            }
        }
    }

    /// Sends a message. Returns `None` if the service skips it.
    async fn send_to_threads(
        &self,
        next: &NextMessage,
        first: Option<&str>,
    ) -> Option<DeliveryOutcome> {
        let mut outcome = None;
        for thread in self.thread_keys(next) {
            let sending = OutgoingMessage {
                message: &for_delivery(&next.message),
                key: &next.alert.key(&self.receiver.name),
                thread: &thread,
                first,
                is_recorded: next.is_recorded,
                now_unix_ms: wall_clock::unix_ms(),
            };
            outcome = self.attempt_delivery(&sending).await;
            if !matches!(outcome, Some(DeliveryOutcome::Delivered { .. })) {
                break;
            }
        }
        outcome
    }

    /// Returns the keys of the service's threads that a message goes to; see
    /// [`super::Chat::notifies_once_per_thread`].
    fn thread_keys(&self, next: &NextMessage) -> Vec<String> {
        if !self.receiver.chat.notifies_once_per_thread() {
            return vec![next.alert.thread()];
        }
        if next.message.kind.is_end() {
            let last = next.worsenings.min(MAX_THREADS - 1);
            return (0..=last)
                .map(|number| thread_key(&next.alert, number))
                .collect();
        }
        vec![thread_key(&next.alert, next.worsenings % MAX_THREADS)]
    }

    /// Builds a request, sends it and interprets the response. Returns `None` if the service skips
    /// the message.
    async fn attempt_delivery(&self, sending: &OutgoingMessage<'_>) -> Option<DeliveryOutcome> {
        let chat = &self.receiver.chat;
        let is_wanted = match sending.message.kind {
            MessageKind::Closed => chat.lists_open_problems(),
            MessageKind::Weekly | MessageKind::Progress => !chat.lists_open_problems(),
            _ => true,
        };
        if !is_wanted {
            return None;
        }

        // Catch panics: building the request processes untrusted text, and one bad message must not
        // stop all others.
        let built = catch_unwind(AssertUnwindSafe(|| chat.request(sending)));
        let Ok(request) = built else {
            return Some(crash_outcome());
        };

        let answer = match self.send_request(&request?).await {
            Ok(answer) => SecretMask::new(&**chat).answer(answer),
            Err(why) => return Some(DeliveryOutcome::Later { after: None, why }),
        };

        let read = catch_unwind(AssertUnwindSafe(|| chat.read(sending, &answer)));
        let mut outcome = read.unwrap_or_else(|_| crash_outcome());
        // A delay marks a rate limit, so a 429 gets one even if the service names none.
        if answer.status == 429
            && let DeliveryOutcome::Later { after, .. } = &mut outcome
        {
            after.get_or_insert_default();
        }
        Some(outcome)
    }

    /// Sends a request. Abandons it soon after the worker is stopped.
    async fn send_request(&self, request: &ChatRequest) -> Result<ChatAnswer, String> {
        let abandoned = async {
            let mut stops = self.stops.clone();
            drop(stops.wait_for(|stops| *stops).await);
            sleep(STOP_GRACE).await;
        };
        // HTTP times out early enough, and a node that fails is followed by the next one.
        let can_hang = matches!(request, ChatRequest::Mail(_) | ChatRequest::Command(_));
        tokio::select! {
            result = self.transport.send(request) => result,
            answer = self.parallel_attempts(request), if can_hang => Ok(answer),
            () = abandoned => Err("no answer before a reload or shutdown".to_owned()),
        }
    }

    /// Starts another attempt every `PARALLEL_AFTER`, until one succeeds.
    ///
    /// A mail server or a program can be slow and still work, so its timeout is long. If it hangs
    /// instead, these attempts find out sooner that it works again. Their failures are ignored,
    /// because the first attempt can be the cause, for example by holding a lock.
    async fn parallel_attempts(&self, request: &ChatRequest) -> ChatAnswer {
        sleep(PARALLEL_AFTER).await;
        loop {
            let next_at = Instant::now() + PARALLEL_AFTER;
            // The exit code 0, or a positive SMTP reply.
            if let Ok(Ok(answer)) = timeout_at(next_at, self.transport.send(request)).await
                && matches!(answer.status, 0 | 200..300)
            {
                return answer;
            }
            sleep_until(next_at).await;
        }
    }

    /// Removes a delivered message from the outbox, and records that in the ledger with its
    /// receipt.
    async fn record_delivery(
        &self,
        state: &mut WorkerState,
        next: &NextMessage,
        receipt: Option<String>,
    ) {
        let receipt = receipt.map(|receipt| format!("{} {receipt}", self.receiver.config_hash));
        self.remove_from_outbox(state, next, receipt.as_deref())
            .await;
        let step = AlertStep::Delivered {
            id: next.alert.id,
            receiver: self.receiver.name.clone(),
            receipt,
        };
        self.record_step(&next.cluster, step).await;
    }

    /// Removes a message from the outbox, with those that it stands for.
    async fn remove_from_outbox(
        &self,
        state: &mut WorkerState,
        next: &NextMessage,
        receipt: Option<&str>,
    ) {
        for alert in &next.replaced {
            self.skip_superseded(state, &next.cluster, alert).await;
        }
        state.outbox.settle(&next.cluster, &next.alert, receipt);
        state
            .refusals
            .remove(&(next.cluster.clone(), next.alert.id));
    }

    /// Drops a message without sending it, because a newer one replaces it.
    async fn skip_superseded(
        &self,
        state: &mut WorkerState,
        cluster: &Origin,
        alert: &PendingMessage,
    ) {
        state.outbox.settle(cluster, alert, None);
        state.refusals.remove(&(cluster.clone(), alert.id));
        let (id, receiver) = (alert.id, self.receiver.name.clone());
        self.record_step(cluster, AlertStep::Overtaken { id, receiver })
            .await;
    }

    async fn give_up(&self, state: &mut WorkerState, next: &NextMessage, why: String) {
        tracing::error!(
            receiver = self.receiver.name,
            problem = next.alert.message.problem,
            "giving up on an alert: {}",
            self.mask_secrets(&why)
        );
        self.remove_from_outbox(state, next, None).await;
        let step = AlertStep::GivenUp {
            id: next.alert.id,
            receiver: self.receiver.name.clone(),
            why: self.mask_secrets(&why),
        };
        self.record_step(&next.cluster, step).await;
    }

    /// Backs off after a failed attempt, and marks the receiver as failing. If the failure
    /// persists, other threads go first.
    fn schedule_retry(
        &self,
        state: &mut WorkerState,
        next: &NextMessage,
        started: Instant,
        retry_after: Option<Duration>,
        why: &str,
    ) {
        let now = Instant::now();
        let retry_at = state.backoff.record_failure(started, now, retry_after);
        state.next_request_at = state.next_request_at.max(retry_at);
        state.outbox.alternate_order(retry_after.is_some());
        if state.backoff.is_persistent(now) || state.outbox.was_demoted(next) {
            state.outbox.demote(next);
        }
        let why = self.mask_secrets(why);
        if self
            .health
            .record_failure(&self.receiver.name, &why, is_open_critical(&next.message))
        {
            tracing::error!(
                receiver = self.receiver.name,
                "alert delivery fails, retrying: {why}"
            );
        }
    }

    /// Sleeps until `at`. Returns `false` if the worker is stopped first.
    async fn sleep_unless_stopped(&self, at: Instant) -> bool {
        let mut stops = self.stops.clone();
        tokio::select! {
            biased;
            _ = stops.wait_for(|stops| *stops) => false,
            () = sleep_until(at) => true,
        }
    }

    /// Resends the open alerts, for services whose alerts expire. After a failure, returns the pause
    /// before the next attempt.
    async fn resend_open_alerts(&self, views: &[Arc<ClusterView>]) -> Option<Duration> {
        let now_unix_ms = wall_clock::unix_ms();
        let own = self.health.collector.borrow().alerts();
        let mut origins = Vec::new();
        for view in views {
            if view.sends_alerts() {
                origins.push((&view.alerts, view.are_alerts_kept));
            }
        }
        origins.push((&own, true));

        for (alerts, is_recorded) in origins {
            for (head, thread) in alerts.threads_of(&self.receiver.name) {
                if thread.is_over || thread.last.kind == MessageKind::Progress {
                    continue;
                }
                // Stop repeating on shutdown or when alerts have changed, because new messages have
                // priority.
                if *self.stops.borrow() || self.news.has_changed().unwrap_or(true) {
                    return None;
                }

                let key = format!("repeat-{head}-{now_unix_ms}");
                let sending = OutgoingMessage {
                    message: &for_delivery(&thread.last),
                    key: &key,
                    thread: &alerts::alert::thread(&thread.last.cluster_id, head),
                    first: thread
                        .receipt
                        .as_deref()
                        .and_then(|first| self.message_id_from_receipt(first)),
                    is_recorded,
                    now_unix_ms,
                };

                let (after, why) = match self.attempt_delivery(&sending).await {
                    Some(DeliveryOutcome::Delivered { .. }) => {
                        self.health.record_delivery(&self.receiver.name);
                        continue;
                    }
                    None
                    | Some(DeliveryOutcome::FirstIsGone | DeliveryOutcome::Unwanted { .. }) => {
                        continue;
                    }
                    Some(DeliveryOutcome::Later { after, why }) => (after, why),
                    Some(DeliveryOutcome::Refused { why }) => (None, why),
                };
                let why = self.mask_secrets(&why);
                self.health.record_failure(
                    &self.receiver.name,
                    &why,
                    is_open_critical(&thread.last),
                );
                // Open alerts expire, so a long `Retry-After` gets no more than the usual interval.
                let every = self.receiver.chat.repeats_every()?;
                return Some(after.unwrap_or_default().max(REPEAT_RETRY).min(every));
            }
        }
        None
    }

    /// Extracts the service's own message id from a stored receipt. Returns `None` if the receiver
    /// has since been reconfigured to another channel or service.
    fn message_id_from_receipt<'a>(&self, receipt: &'a str) -> Option<&'a str> {
        let (config_hash, receipt) = receipt.split_once(' ')?;
        (config_hash == self.receiver.config_hash).then_some(receipt)
    }

    /// Passes a step to the owner of the alert: the cluster's keeper, or the watch of the collector
    /// itself.
    async fn record_step(&self, cluster: &Origin, step: AlertStep) {
        let Some(cluster) = cluster else {
            let now_unix_ms = wall_clock::unix_ms();
            let own = &self.health.collector;
            return own.send_modify(|own| own.record_step(step, now_unix_ms));
        };
        if let Some(keeper) = self.keepers.running(cluster).await {
            keeper.settled(step).await;
        }
    }

    /// Masks secrets, because a service can echo the request.
    fn mask_secrets(&self, text: &str) -> String {
        SecretMask::new(&*self.receiver.chat).hide(text)
    }
}

/// Returns the key of a problem's first thread, or of a later one that a worsening has started.
fn thread_key(alert: &PendingMessage, number: u32) -> String {
    match number {
        0 => alert.thread(),
        number => format!("{}-worse-{number}", alert.thread()),
    }
}

fn is_open_critical(message: &Message) -> bool {
    message.severity == Severity::Critical && !message.kind.is_end()
}

fn crash_outcome() -> DeliveryOutcome {
    DeliveryOutcome::Refused {
        why: "sending it panicked; this is a bug, please report it".to_owned(),
    }
}

#[cfg(test)]
mod tests;

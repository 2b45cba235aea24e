//! The task that owns a cluster's state.
//!
//! The task passes agents' messages (round-robin), the time and ledger responses to the state
//! machine. It carries out the resulting actions and publishes a read-only view of the state.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alerts::alert::MuteRequest;
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use proto::v1;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use super::decoder::DecodedMessage;
use super::handle::{ActorOptions, CollectorClock, KeeperCommand, ToAgent};
use super::hello::Greeting;
use super::mailbox::{Mailbox, MailboxItem, MailboxSender, mailbox};
use super::recorder::Recorder;
use super::refusal::StreamRefusal;
use super::state::{
    AlertAnswer, Input, KeeperState, LedgerRequest, MaintenanceAnswer, MaintenanceRequest, Output,
    QuestionError,
};
use super::view::ClusterView;
use super::{Now, StreamId};
use crate::cluster::keeper::handle::ClustersWithPendingAlerts;
use crate::store::ledger::decision::{LedgerRecord, Revision};
use crate::store::ledger::{AppendOutcome, Ledger, LedgerError, Snapshot};
use crate::store::recording::Occasion;

// Log lines that tests look for.
pub const LEDGER_FAILS: &str = "the ledger cannot be written";
pub const LEDGER_IS_BACK: &str = "the ledger can be written again";

/// The number of messages handled before commands, timers and the ledger are checked again.
const MESSAGES_PER_ROUND: usize = 64;
/// The timeout for one append to the ledger or one read from it.
const LEDGER_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time that a due timer is postponed while agents' messages are still queued.
const TICK_LATE_MS: u64 = 500;

/// The longest delay before a heartbeat shows in the published view. Heartbeats only refresh the
/// age of data, so many of them share one update.
const HEARTBEATS_WAIT_MS: u64 = 1_000;

enum LedgerAnswer {
    Appended(AppendOutcome),
    Read(Result<(Vec<LedgerRecord>, Snapshot), String>),
}

/// Starts the task. It ends on `Stop`, or when all command senders are dropped.
pub(super) fn begin(
    state: KeeperState,
    options: ActorOptions,
    publish: watch::Sender<Arc<ClusterView>>,
    commands: mpsc::Receiver<KeeperCommand>,
) {
    let (ready, ready_streams) = mpsc::unbounded_channel();
    let (answers, ledger_answers) = mpsc::channel(1);
    let actor = Actor {
        state,
        recorder: options
            .recordings
            .map(|store| Recorder::new(store, options.cluster)),
        clock: options.clock,
        ledger: options.ledger,
        alert_news: options.alert_news,
        tick_queue: TickQueue {
            permits: options.tick_permits,
            waiting: None,
        },
        streams: BTreeMap::new(),
        paused: BTreeSet::new(),
        asked: BTreeMap::new(),
        maintenances_asked: BTreeMap::new(),
        alerts_asked: BTreeMap::new(),
        questions: 0,
        ready,
        answers,
        publish,
        is_ledger_failing: false,
        publish_at_ms: None,
    };
    tokio::spawn(actor.run(commands, ready_streams, ledger_answers));
}

struct StreamHandle {
    mailbox: Mailbox,
    to_agent: mpsc::Sender<ToAgent>,
    /// A reserved channel slot, so that the final gRPC status can be sent even if the channel is
    /// full.
    final_status: mpsc::OwnedPermit<ToAgent>,
}

type Acquire = dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send + Sync;

/// An actor's place in the queue of all clusters whose timers are due.
struct TickQueue {
    permits: Arc<Semaphore>,
    waiting: Option<Pin<Box<Acquire>>>,
}

impl TickQueue {
    /// Returns a permit if one is free, and otherwise joins the queue.
    fn try_acquire_or_queue(&mut self) -> Option<OwnedSemaphorePermit> {
        if self.waiting.is_some() {
            return None;
        }
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok();
        if permit.is_none() {
            self.waiting = Some(Box::pin(Arc::clone(&self.permits).acquire_owned()));
        }
        permit
    }

    /// Waits for the permit, or returns `None` if not in the queue. Cancelling keeps the place.
    async fn permit(&mut self) -> Option<OwnedSemaphorePermit> {
        let permit = self.waiting.as_mut()?.await;
        self.waiting = None;
        permit.ok()
    }
}

struct Actor {
    state: KeeperState,
    recorder: Option<Recorder>,
    clock: CollectorClock,
    ledger: Arc<dyn Ledger>,
    tick_queue: TickQueue,
    streams: BTreeMap<StreamId, StreamHandle>,
    /// Streams with queued messages that must wait for the ledger.
    paused: BTreeSet<StreamId>,
    asked: BTreeMap<u64, oneshot::Sender<Result<String, QuestionError>>>,
    maintenances_asked: BTreeMap<u64, oneshot::Sender<MaintenanceAnswer>>,
    alerts_asked: BTreeMap<u64, oneshot::Sender<AlertAnswer>>,
    questions: u64,
    /// The queue of the streams that have a message.
    ready: mpsc::UnboundedSender<StreamId>,
    answers: mpsc::Sender<LedgerAnswer>,
    publish: watch::Sender<Arc<ClusterView>>,
    alert_news: watch::Sender<ClustersWithPendingAlerts>,
    is_ledger_failing: bool,
    /// When to publish a view with the latest heartbeats.
    publish_at_ms: Option<u64>,
}

/// The next stream id, shared by all clusters.
static STREAMS: AtomicU64 = AtomicU64::new(1);

impl Actor {
    /// Runs the event loop: feeds commands, agent messages, ledger responses and timeouts to the
    /// state machine, and carries out its outputs.
    async fn run(
        mut self,
        mut commands: mpsc::Receiver<KeeperCommand>,
        mut ready: mpsc::UnboundedReceiver<StreamId>,
        mut answers: mpsc::Receiver<LedgerAnswer>,
    ) {
        // Reuse one timer, because moving its deadline later is almost free.
        let mut timer = std::pin::pin!(sleep_until(self.clock.start));
        loop {
            let (mut first_stream, mut permit) = (None, None);
            let wake = self.next_wake_up();
            if let Some(wake) = wake {
                timer.as_mut().reset(wake);
            }
            // The order is fixed, so that a simulation repeats exactly. No queue starves, because
            // each round also serves the ledger and the agents.
            tokio::select! {
                biased;
                Some(granted) = self.tick_queue.permit() => permit = Some(granted),
                command = commands.recv() => match command {
                    Some(KeeperCommand::Stop) | None => break,
                    Some(command) => self.handle_command(command),
                },
                Some(answer) = answers.recv() => self.handle_ledger_answer(answer),
                Some(stream) = ready.recv() => first_stream = Some(stream),
                () = &mut timer, if wake.is_some() => {}
            }

            let mut is_routine = first_stream.is_some();
            if let Ok(answer) = answers.try_recv() {
                self.handle_ledger_answer(answer);
                is_routine = false;
            }

            let mut is_busy = false;
            for handled in 0..MESSAGES_PER_ROUND {
                let Some(stream) = first_stream.take().or_else(|| ready.try_recv().ok()) else {
                    break;
                };
                is_routine &= self.handle_next_message(stream);
                is_busy = handled > 0;
            }

            let now = self.clock.now();
            if self.is_tick_due(now, !ready.is_empty()) {
                permit = permit.or_else(|| self.tick_queue.try_acquire_or_queue());
                if permit.is_some() {
                    self.state.tick(now);
                    (is_busy, is_routine) = (true, false);
                }
            }

            self.carry_out_outputs();
            self.resume_paused_streams();
            self.log_ledger_state();
            self.publish_view_if_due(now, is_routine);
            if let Some(recorder) = &mut self.recorder {
                recorder.write_if_due(now);
            }

            // An agent that never pauses must not starve other tasks. The permit is held until they
            // have had their turn.
            if is_busy {
                tokio::task::yield_now().await;
            }
            drop(permit);
        }

        if let Some(mut recorder) = self.recorder.take() {
            recorder.write_what_is_wanted(self.clock.now());
        }
        let streams: Vec<StreamId> = self.streams.keys().copied().collect();
        for stream in streams {
            self.end_stream(stream, &StreamRefusal::Ends);
        }
    }

    /// Whether the timeouts must run now.
    ///
    /// Queued messages go first, so that their nodes are not mistaken for silent. Under a flood the
    /// queue never empties, so the timeouts wait at most `TICK_LATE_MS`.
    fn is_tick_due(&self, now: Now, has_queued: bool) -> bool {
        let delay_ms = if has_queued { TICK_LATE_MS } else { 0 };
        let deadline_ms = self.state.deadline_ms();
        deadline_ms.is_some_and(|at_ms| at_ms + delay_ms <= now.mono_ms)
    }

    /// Publishes the view. After a routine round, which had only heartbeats, that can wait for
    /// `HEARTBEATS_WAIT_MS`.
    fn publish_view_if_due(&mut self, now: Now, is_routine: bool) {
        let publish_at_ms = *self
            .publish_at_ms
            .get_or_insert(now.mono_ms + HEARTBEATS_WAIT_MS);
        if !is_routine || publish_at_ms <= now.mono_ms {
            self.publish_view();
        }
    }

    /// Returns when to wake up if nothing arrives. Timeouts do not count while the actor waits for
    /// a permit to run them.
    fn next_wake_up(&self) -> Option<Instant> {
        let deadline_ms = if self.tick_queue.waiting.is_some() {
            None
        } else {
            self.state.deadline_ms()
        };
        let wake_ms = deadline_ms.into_iter().chain(self.publish_at_ms).min()?;
        Some(self.clock.instant_at(wake_ms))
    }

    fn handle_command(&mut self, command: KeeperCommand) {
        // Publish the latest heartbeats before anything is decided.
        self.publish_view();
        let now = self.clock.now();
        match command {
            KeeperCommand::Open {
                greeting,
                to_agent,
                opened,
            } => self.open_stream(greeting, to_agent, opened, now),
            KeeperCommand::Ask {
                node,
                question,
                answer,
            } => match self.state.ask(&node, question, now) {
                Ok(id) => drop(self.asked.insert(id, answer)),
                // Sending fails only if the caller has stopped waiting.
                Err(error) => drop(answer.send(Err(error))),
            },
            KeeperCommand::Maintenance { ask, answer } => {
                self.handle_maintenance_request(&ask, answer, now)
            }
            KeeperCommand::Alerts { ask, answer } => self.handle_mute_request(&ask, answer, now),
            KeeperCommand::Settled(step) => self.state.settled(*step, now),
            KeeperCommand::SetPolicy(policy) => self.state.set_policy(policy),
            KeeperCommand::Apply(input) => self.apply(input, now),
            KeeperCommand::SaveRecording(done) => {
                // This also marks the present, in case all nodes are silent.
                self.apply(Input::Refresh, now);
                if let Some(recorder) = &mut self.recorder {
                    recorder.write(Occasion::Export, now);
                }
                let _ = done.send(());
            }
            // Sending fails only if the caller has stopped waiting.
            KeeperCommand::Ping(taken) => drop(taken.send(())),
            KeeperCommand::Refresh(done) => {
                self.apply(Input::Refresh, now);
                self.publish_view();
                let _ = done.send(());
            }
            KeeperCommand::Stop => {}
        }
    }

    fn apply(&mut self, input: Input, now: Now) {
        self.record(input.clone(), now);
        self.state.apply(input, now);
    }

    fn record(&mut self, input: Input, now: Now) {
        if let Some(recorder) = &mut self.recorder {
            recorder.record(input, &mut self.state, now);
        }
    }

    fn handle_maintenance_request(
        &mut self,
        ask: &MaintenanceRequest,
        answer: oneshot::Sender<MaintenanceAnswer>,
        now: Now,
    ) {
        self.questions = self.questions.wrapping_add(1);
        self.record(Input::Maintenance(Box::new(ask.clone())), now);
        match self.state.maintenance(self.questions, ask, now) {
            Ok(()) => drop(self.maintenances_asked.insert(self.questions, answer)),
            // Sending fails only if the caller has stopped waiting.
            Err(rejection) => drop(answer.send(*rejection)),
        }
    }

    fn handle_mute_request(
        &mut self,
        ask: &MuteRequest,
        answer: oneshot::Sender<AlertAnswer>,
        now: Now,
    ) {
        self.questions = self.questions.wrapping_add(1);
        self.record(Input::Mute(Box::new(ask.clone())), now);
        match self.state.request_mute_change(self.questions, ask, now) {
            None => drop(self.alerts_asked.insert(self.questions, answer)),
            // Sending fails only if the caller has stopped waiting.
            Some(answered) => drop(answer.send(answered)),
        }
    }

    fn open_stream(
        &mut self,
        greeting: Box<Greeting>,
        to_agent: mpsc::Sender<ToAgent>,
        opened: oneshot::Sender<MailboxSender>,
        now: Now,
    ) {
        let stream = StreamId(STREAMS.fetch_add(1, Ordering::Relaxed));
        let Ok(final_status) = to_agent.clone().try_reserve_owned() else {
            return;
        };
        let (sender, mailbox) = mailbox(stream, self.ready.clone());
        let handle = StreamHandle {
            mailbox,
            to_agent,
            final_status,
        };
        self.streams.insert(stream, handle);
        tracing::info!(
            node = greeting.node.as_str(),
            version = %greeting.version,
            stream = stream.0,
            "stream opened"
        );
        self.apply(Input::Opened { stream, greeting }, now);
        // If the caller has gone, the sender is dropped here, which closes the stream.
        drop(opened.send(sender));
    }

    /// Handles a stream's next message and returns whether it was a heartbeat.
    fn handle_next_message(&mut self, stream: StreamId) -> bool {
        let now = self.clock.now();
        let Some(handle) = self.streams.get_mut(&stream) else {
            return false;
        };
        if !self.state.wants(stream, now) {
            self.paused.insert(stream);
            return false;
        }

        match handle.mailbox.take() {
            MailboxItem::Message { arrived, has_more } => {
                if has_more && handle.mailbox.mark_ready() {
                    // Sending cannot fail: this actor owns the receiver.
                    let _ = self.ready.send(stream);
                }
                let is_heartbeat = matches!(arrived.decoded, DecodedMessage::Heartbeat(_));
                self.apply(
                    Input::Message {
                        stream,
                        message: arrived,
                    },
                    now,
                );
                self.carry_out_outputs();
                return is_heartbeat;
            }
            MailboxItem::Empty => {}
            MailboxItem::End(why) => {
                if let Some(handle) = self.streams.remove(&stream) {
                    handle.final_status.send(Err(why));
                }
                self.apply(Input::Closed(stream), self.clock.now());
            }
            MailboxItem::Closed => self.close_stream(stream),
        }
        false
    }

    fn close_stream(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
        self.paused.remove(&stream);
        self.apply(Input::Closed(stream), self.clock.now());
    }

    fn handle_ledger_answer(&mut self, answer: LedgerAnswer) {
        let now = self.clock.now();
        match answer {
            LedgerAnswer::Appended(appended) => self.state.appended(appended, now),
            LedgerAnswer::Read(read) => self.state.read(read, now),
        }
    }

    fn carry_out_outputs(&mut self) {
        while let Some(output) = self.state.next_output() {
            match output {
                Output::Send { stream, message } => self.send_to_agent(stream, message),
                Output::End { stream, refusal } => self.end_stream(stream, &refusal),
                Output::Ledger(request) => self.ask_ledger(request),
                Output::Answered { question, answer } => {
                    if let Some(asked) = self.asked.remove(&question) {
                        // Sending fails only if the caller has stopped waiting.
                        let _ = asked.send(answer);
                    }
                }
                Output::Reserved { question, response } => {
                    // Publish first, so that the caller finds the change in the view.
                    self.publish_view();
                    if let Some(asked) = self.maintenances_asked.remove(&question) {
                        let _ = asked.send(*response);
                    }
                }
                Output::Alerted { question, answer } => {
                    self.publish_view();
                    if let Some(asked) = self.alerts_asked.remove(&question) {
                        let _ = asked.send(answer);
                    }
                }
            }
        }
    }

    /// Queues a message for an agent. Ends the stream if the agent has stopped reading.
    fn send_to_agent(&mut self, stream: StreamId, message: v1::CollectorMessage) {
        let Some(handle) = self.streams.get(&stream) else {
            return;
        };
        match handle.to_agent.try_send(Ok(Box::new(message))) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => {
                self.end_stream(stream, &StreamRefusal::DoesNotRead);
            }
            Err(mpsc::error::TrySendError::Closed(_)) => self.close_stream(stream),
        }
    }

    /// Ends a stream, and sends its agent the reason as the final gRPC status.
    fn end_stream(&mut self, stream: StreamId, refusal: &StreamRefusal) {
        self.paused.remove(&stream);
        if let Some(handle) = self.streams.remove(&stream) {
            tracing::warn!(stream = stream.0, "stream ended: {refusal}");
            handle.final_status.send(Err(Status::from(refusal)));
        }
        self.apply(Input::Closed(stream), self.clock.now());
    }

    /// Sends a request to the ledger from a separate task. The response arrives as a message.
    fn ask_ledger(&self, request: LedgerRequest) {
        let ledger = Arc::clone(&self.ledger);
        let answers = self.answers.clone();
        let cluster = self.publish.borrow().cluster.clone();
        tokio::spawn(async move {
            let answer = match request {
                LedgerRequest::Append {
                    expected,
                    epoch,
                    decision,
                } => {
                    let append = ledger.append(&cluster, expected, epoch, decision);
                    let outcome = timeout(LEDGER_TIMEOUT, append).await.unwrap_or_else(|_| {
                        AppendOutcome::Unknown {
                            why: timeout_text(),
                        }
                    });
                    LedgerAnswer::Appended(outcome)
                }
                LedgerRequest::Read { after } => {
                    let read = read_ledger(&*ledger, &cluster, after);
                    LedgerAnswer::Read(match timeout(LEDGER_TIMEOUT, read).await {
                        Ok(read) => read.map_err(|error| error_chain(&error)),
                        Err(_) => Err(timeout_text()),
                    })
                }
            };
            // Sending fails only if the actor has stopped.
            let _ = answers.send(answer).await;
        });
    }

    /// Requeues paused streams that no longer have to wait for the ledger.
    fn resume_paused_streams(&mut self) {
        let now = self.clock.now();
        let ready: Vec<StreamId> = self
            .paused
            .iter()
            .copied()
            .filter(|stream| self.state.wants(*stream, now))
            .collect();
        for stream in ready {
            self.paused.remove(&stream);
            let _ = self.ready.send(stream);
        }
    }

    /// Logs once when the ledger fails and once when it recovers, regardless of retries.
    fn log_ledger_state(&mut self) {
        let error = self.state.ledger_error(self.clock.now());
        if error.is_some() == self.is_ledger_failing {
            return;
        }
        self.is_ledger_failing = error.is_some();
        let cluster = &self.publish.borrow().cluster;
        match error {
            Some(why) => tracing::error!(
                %cluster,
                "{LEDGER_FAILS}: {why}; events are not acknowledged, and reports stay in memory only"
            ),
            None => tracing::info!(%cluster, "{LEDGER_IS_BACK}"),
        }
    }

    /// Publishes the cluster's state if it has changed, and wakes alert delivery if needed.
    fn publish_view(&mut self) {
        self.publish_at_ms = None;
        let Some(view) = self.state.view(self.clock.now()) else {
            return;
        };
        let view = Arc::new(view);
        let before = self.publish.send_replace(Arc::clone(&view));
        if let Some(recorder) = &mut self.recorder
            && !Arc::ptr_eq(&before.problems, &view.problems)
        {
            recorder.watch(&view.problems, self.clock.now());
        }

        // A previous actor for this cluster may have removed it from the list of clusters with
        // pending alerts.
        let is_unlisted = view.alerts.pending().next().is_some()
            && !self.alert_news.borrow().0.contains(&view.cluster);
        if is_unlisted
            || !Arc::ptr_eq(&before.alerts, &view.alerts)
            || before.sends_alerts() != view.sends_alerts()
        {
            self.alert_news.send_modify(|owing| owing.update(&view));
        }
    }
}

/// Reads the records after a revision, and then the snapshot.
async fn read_ledger(
    ledger: &dyn Ledger,
    cluster: &ClusterId,
    after: Revision,
) -> Result<(Vec<LedgerRecord>, Snapshot), LedgerError> {
    let records = match ledger.read(cluster, after).await {
        // The missing records are not needed: the snapshot has the full state, and repeating an
        // append is harmless.
        Err(LedgerError::TooOld { .. }) => Vec::new(),
        read => read?,
    };
    Ok((records, ledger.snapshot(cluster).await?))
}

fn timeout_text() -> String {
    format!("no answer within {} s", LEDGER_TIMEOUT.as_secs())
}

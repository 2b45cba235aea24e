//! The handle to the task that owns a cluster's state (the keeper). The logic is in `state.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alerts::alert::{AlertStep, MuteRequest, Policy};
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use proto::v1;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::actor;
use super::fresh_answers::AnswerCache;
use super::hello::Greeting;
use super::mailbox::MailboxSender;
use super::state::{
    AlertAnswer, Input, KeeperState, MaintenanceAnswer, MaintenanceRequest, QuestionError,
};
use super::view::ClusterView;
use super::{CollectorRole, Now};
use crate::cluster::declarations::Declarations;
use crate::cluster::wall_clock;
use crate::store::ledger::{Ledger, Snapshot};
use crate::store::recording::Recordings;

/// The limit of unsent messages per agent. Exceeding it ends the stream.
const MAX_UNSENT: usize = 64;
/// The capacity of the actor's command queue.
const MAX_COMMANDS: usize = 256;
/// The timeout for a maintenance or alert request. After it, the outcome is unknown.
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(8);
/// A message to an agent, or the status that ends its stream.
pub type ToAgent = Result<Box<v1::CollectorMessage>, Status>;

/// The collector's monotonic and wall clocks. All copies show the same time.
#[derive(Debug, Clone, Copy)]
pub struct CollectorClock {
    pub(super) start: Instant,
}

impl CollectorClock {
    pub fn start() -> Self {
        Self {
            start: Instant::now(),
        }
    }

    pub fn now(&self) -> Now {
        Now {
            mono_ms: u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX),
            unix_ms: wall_clock::unix_ms(),
        }
    }

    pub(super) fn instant_at(&self, mono_ms: u64) -> Instant {
        self.start + Duration::from_millis(mono_ms)
    }
}

pub(super) enum KeeperCommand {
    Open {
        greeting: Box<Greeting>,
        to_agent: mpsc::Sender<ToAgent>,
        opened: oneshot::Sender<MailboxSender>,
    },
    Ask {
        node: NodeName,
        question: v1::probe::Question,
        answer: oneshot::Sender<Result<String, QuestionError>>,
    },
    Maintenance {
        ask: Box<MaintenanceRequest>,
        answer: oneshot::Sender<MaintenanceAnswer>,
    },
    Alerts {
        ask: Box<MuteRequest>,
        answer: oneshot::Sender<AlertAnswer>,
    },
    /// Reports that an alert was delivered or given up.
    Settled(Box<AlertStep>),
    SetPolicy(Arc<Policy>),
    Apply(Input),
    /// Hands the latest inputs to the store of recordings.
    SaveRecording(oneshot::Sender<()>),
    /// A liveness check.
    Ping(oneshot::Sender<()>),
    /// A liveness check that first runs the rules if their findings are outdated.
    Refresh(oneshot::Sender<()>),
    Stop,
}

/// Creates the channel to an agent, for [`Keeper::open`].
pub fn agent_channel() -> (mpsc::Sender<ToAgent>, mpsc::Receiver<ToAgent>) {
    mpsc::channel(MAX_UNSENT + 1)
}

/// The clusters with pending alerts. Delivery workers scan only these, not thousands of quiet ones.
#[derive(Debug, Default)]
pub struct ClustersWithPendingAlerts(pub(crate) std::collections::BTreeSet<ClusterId>);

impl ClustersWithPendingAlerts {
    pub(crate) fn update(&mut self, view: &ClusterView) {
        if view.alerts.pending().next().is_some() {
            self.0.insert(view.cluster.clone());
        } else {
            self.0.remove(&view.cluster);
        }
    }
}

/// The parameters for starting an actor.
#[derive(Debug)]
pub struct ActorOptions {
    pub cluster: ClusterId,
    /// The cluster's name, or empty if it follows with [`Keeper::set_name`].
    pub name: String,
    pub own: CollectorRole,
    /// The collector's version.
    pub version: &'static str,
    pub ledger: Arc<dyn Ledger>,
    pub recordings: Option<Recordings>,
    pub clock: CollectorClock,
    /// The random id of this run of the collector.
    pub writer: u64,
    pub declared: Declarations,
    /// Notifies the delivery workers whenever this cluster's alerts change.
    pub alert_news: watch::Sender<ClustersWithPendingAlerts>,
    /// Limits how many of the clusters run their rules in one round of the scheduler.
    pub tick_permits: Arc<Semaphore>,
    /// The alert routing policy.
    pub policy: Arc<Policy>,
    /// The ledger's current state, or the read error. After an error, the actor retries the read.
    pub snapshot: Result<Snapshot, String>,
}

/// A handle to the task that owns one cluster's state. The task stops when the last clone is
/// dropped.
#[derive(Debug, Clone)]
pub struct Keeper {
    commands: mpsc::Sender<KeeperCommand>,
    view: watch::Receiver<Arc<ClusterView>>,
    clock: CollectorClock,
    answer_cache: Arc<AnswerCache>,
    is_stopped: Arc<AtomicBool>,
}

impl Keeper {
    /// Starts the actor.
    pub fn start(options: ActorOptions) -> Self {
        let clock = options.clock;
        let mut state = KeeperState::new(
            options.cluster.clone(),
            options.own.clone(),
            options.version,
            options.writer,
            options.snapshot.clone().unwrap_or_default(),
        );
        state.set_name(&options.name);
        state.declare(options.declared.clone());
        state.set_policy(Arc::clone(&options.policy));

        if let Err(why) = &options.snapshot {
            state.ledger_is_unread(why, clock.now());
        }

        let (publish, view) = watch::channel(Arc::new(state.current_view(clock.now())));
        let (commands, command_receiver) = mpsc::channel(MAX_COMMANDS);
        actor::begin(state, options, publish, command_receiver);
        Self {
            commands,
            view,
            clock,
            answer_cache: Arc::default(),
            is_stopped: Arc::default(),
        }
    }

    pub fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.view.borrow())
    }

    /// Returns a receiver that gets each newly published view of the cluster.
    pub fn views(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.view.clone()
    }

    pub fn now(&self) -> Now {
        self.clock.now()
    }

    /// Returns the cache of nodes' answers, which all clones share.
    pub(crate) fn answer_cache(&self) -> &AnswerCache {
        &self.answer_cache
    }

    /// Registers an agent's stream whose `Hello` message was validated. Returns `None` during
    /// shutdown.
    pub async fn open(
        &self,
        greeting: Greeting,
        to_agent: mpsc::Sender<ToAgent>,
    ) -> Option<MailboxSender> {
        let open = |opened| KeeperCommand::Open {
            greeting: Box::new(greeting),
            to_agent,
            opened,
        };
        self.request(open).await
    }

    /// Asks a node, and waits for its answer.
    pub async fn ask(
        &self,
        node: &NodeName,
        question: v1::probe::Question,
    ) -> Result<String, QuestionError> {
        let asked = self.request(|answer| KeeperCommand::Ask {
            node: node.clone(),
            question,
            answer,
        });
        asked.await.ok_or(QuestionError::Ends)?
    }

    /// Sends a maintenance request and waits until the result is on disk. `None` means the outcome is
    /// unknown.
    pub async fn maintenance(&self, ask: MaintenanceRequest) -> Option<MaintenanceAnswer> {
        let ask = Box::new(ask);
        let answer = self.request(|answer| KeeperCommand::Maintenance { ask, answer });
        timeout(MAINTENANCE_TIMEOUT, answer).await.ok()?
    }

    /// Requests a mute or its end, and waits until it is on disk. `None` means the
    /// outcome is unknown.
    pub async fn change_mute(&self, ask: MuteRequest) -> Option<AlertAnswer> {
        let ask = Box::new(ask);
        let answer = self.request(|answer| KeeperCommand::Alerts { ask, answer });
        timeout(MAINTENANCE_TIMEOUT, answer).await.ok()?
    }

    /// Reports that an alert was delivered, or never will be.
    pub async fn settled(&self, step: AlertStep) {
        self.send(KeeperCommand::Settled(Box::new(step))).await;
    }

    /// Sets the alert routing policy.
    pub async fn set_policy(&self, policy: Arc<Policy>) {
        self.send(KeeperCommand::SetPolicy(policy)).await;
    }

    /// Sets the cluster's name.
    pub async fn set_name(&self, name: String) {
        self.apply(Input::Named(name)).await;
    }

    /// Reports that a node got a certificate, or had one when the collector started.
    pub async fn enrolled(&self, node: NodeName) {
        self.apply(Input::Enrolled(node)).await;
    }

    /// Passes on an input that needs no answer. A request that the caller answers itself is only
    /// recorded.
    pub(crate) async fn apply(&self, input: Input) {
        self.send(KeeperCommand::Apply(input)).await;
    }

    /// Waits until the store of recordings has been given the latest inputs.
    pub(crate) async fn save_recording(&self) {
        // If the actor has stopped, there is nothing more to save.
        self.request(KeeperCommand::SaveRecording).await;
    }

    /// Waits until the actor responds. Returns `false` if it has stopped.
    pub async fn is_responsive(&self) -> bool {
        self.request(KeeperCommand::Ping).await.is_some()
    }

    /// Waits until the published view of the cluster is recent enough to base a verdict on.
    pub async fn refresh(&self) {
        // If the actor has stopped, the caller gets its last view.
        self.request(KeeperCommand::Refresh).await;
    }

    /// Stops the actor and ends its streams.
    pub async fn stop(self) {
        self.is_stopped.store(true, Ordering::Release);
        self.send(KeeperCommand::Stop).await;
    }

    /// Whether both handles belong to the same actor.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.commands.same_channel(&other.commands)
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    /// Sends a command, and waits for its answer. Returns `None` if the actor has stopped.
    async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> KeeperCommand,
    ) -> Option<T> {
        let (answer, wait) = oneshot::channel();
        self.send(command(answer)).await;
        wait.await.ok()
    }

    async fn send(&self, command: KeeperCommand) {
        // Sending fails only if the actor has stopped, and then the command no longer matters.
        let _ = self.commands.send(command).await;
    }
}

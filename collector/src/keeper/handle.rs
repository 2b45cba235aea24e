//! The keeper of one cluster, for those who speak to it. What it does stands in `state.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use facts::identity::ClusterId;
use facts::name::NodeName;
use jiff::Timestamp;
use model::alert::{AlertStep, Policy, SilenceRequest};
use proto::v1;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::actor;
use super::fresh_answers::AnswerCache;
use super::hello::Greeting;
use super::last_heard::LastHeardFiles;
use super::mailbox::MailboxSender;
use super::state::{AlertAnswer, KeeperState, LeaseAnswer, LeaseRequest, QuestionError};
use super::view::ClusterView;
use super::{CollectorRole, Now};
use crate::declarations::Declarations;
use crate::ledger::{Ledger, Snapshot};

/// Messages to one agent that it has not taken yet. With one more its stream is ended.
const MAX_UNSENT: usize = 64;
/// What others ask of the actor and it has not done yet.
const MAX_COMMANDS: usize = 256;
/// A lease is answered within this time, or not known to be given.
const LEASE_TIMEOUT: Duration = Duration::from_secs(8);
/// What is sent to an agent, and how its stream ends.
pub type ToAgent = Result<Box<v1::CollectorMessage>, Status>;

/// The collector's clocks. Copies of it show the same time.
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
        let unix = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Now {
            mono_ms: u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX),
            unix_ms: i64::try_from(unix.as_millis()).unwrap_or(i64::MAX),
        }
    }

    pub(super) fn instant(&self, mono_ms: u64) -> Instant {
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
    Lease {
        ask: Box<LeaseRequest>,
        answer: oneshot::Sender<LeaseAnswer>,
    },
    Alerts {
        ask: Box<SilenceRequest>,
        answer: oneshot::Sender<AlertAnswer>,
    },
    /// A message arrived, or never will.
    Settled(Box<AlertStep>),
    AlertBy(Arc<Policy>),
    Called(String),
    Enrolled(NodeName),
    Left(NodeName),
    Revoked(NodeName),
    Forgotten(NodeName),
    EndsSoon(Vec<String>),
    NewTrust(Box<v1::NewTrust>),
    /// Somebody wants to know that it still takes its turns.
    Turn(oneshot::Sender<()>),
    /// The same, and the rules run first.
    Refresh(oneshot::Sender<()>),
    Stop,
}

/// The way to an agent, for [`Keeper::open`].
pub fn way_to_agent() -> (mpsc::Sender<ToAgent>, mpsc::Receiver<ToAgent>) {
    mpsc::channel(MAX_UNSENT + 1)
}

/// The clusters that owe a receiver a message. Workers look at these, and not at thousands of quiet ones.
#[derive(Debug, Default)]
pub struct OwingClusters(pub(crate) std::collections::BTreeSet<ClusterId>);

impl OwingClusters {
    pub(crate) fn update(&mut self, view: &ClusterView) {
        if view.alerts.owed().next().is_some() {
            self.0.insert(view.cluster.clone());
        } else {
            self.0.remove(&view.cluster);
        }
    }
}

/// The parts that an actor needs to begin.
pub struct ActorOptions {
    pub cluster: ClusterId,
    pub own: CollectorRole,
    /// The collector's own.
    pub version: &'static str,
    pub ledger: Arc<dyn Ledger>,
    pub last_heard: Option<LastHeardFiles>,
    pub clock: CollectorClock,
    /// Random, of this run of the collector.
    pub writer: u64,
    pub declared: Declarations,
    /// Raised whenever the view shows other alerts.
    pub alert_news: watch::Sender<OwingClusters>,
    /// Who is told what.
    pub policy: Arc<Policy>,
    /// What the ledger adds up to now, or why it cannot be read: then it is read as soon as it can be.
    pub snapshot: Result<Snapshot, String>,
}

impl std::fmt::Debug for ActorOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Beginning")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// The keeper of one cluster. All copies speak to the same one; it ends with the last of them.
#[derive(Debug, Clone)]
pub struct Keeper {
    commands: mpsc::Sender<KeeperCommand>,
    view: watch::Receiver<Arc<ClusterView>>,
    clock: CollectorClock,
    last_said: Arc<AnswerCache>,
    is_stopped: Arc<AtomicBool>,
}

impl std::fmt::Debug for KeeperCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Command")
    }
}

impl Keeper {
    /// Starts the actor. `remembered`: when nodes were heard before this start.
    pub fn start(beginning: ActorOptions, remembered: &[(NodeName, Timestamp)]) -> Option<Self> {
        let clock = beginning.clock;
        let mut state = KeeperState::new(
            beginning.cluster.clone(),
            beginning.own.clone(),
            beginning.version,
            beginning.writer,
            beginning.snapshot.clone().unwrap_or_default(),
        );
        state.declare(beginning.declared.clone());
        state.alert_by(Arc::clone(&beginning.policy));
        if let Err(why) = &beginning.snapshot {
            state.ledger_is_unread(why);
        }
        for (node, before) in remembered {
            state.remembered(node, *before);
        }
        // A new core has something to show.
        let (publish, view) = watch::channel(Arc::new(state.view(clock.now())?));
        let (commands, to_do) = mpsc::channel(MAX_COMMANDS);
        actor::begin(state, beginning, publish, to_do);
        Some(Self {
            commands,
            view,
            clock,
            last_said: Arc::default(),
            is_stopped: Arc::default(),
        })
    }

    pub fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.view.borrow())
    }

    /// For those who wait for the next one.
    pub fn views(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.view.clone()
    }

    pub fn now(&self) -> Now {
        self.clock.now()
    }

    /// Shared by all copies.
    pub(crate) fn last_said(&self) -> &AnswerCache {
        &self.last_said
    }

    /// Opens a stream whose Hello was checked; `None` while the collector ends.
    pub async fn open(
        &self,
        greeting: Greeting,
        to_agent: mpsc::Sender<ToAgent>,
    ) -> Option<MailboxSender> {
        let (opened, wait) = oneshot::channel();
        let command = KeeperCommand::Open {
            greeting: Box::new(greeting),
            to_agent,
            opened,
        };
        self.commands.send(command).await.ok()?;
        wait.await.ok()
    }

    /// Asks a node, and waits for its answer.
    pub async fn ask(
        &self,
        node: &NodeName,
        question: v1::probe::Question,
    ) -> Result<String, QuestionError> {
        let (answer, wait) = oneshot::channel();
        let node = node.clone();
        let command = KeeperCommand::Ask {
            node,
            question,
            answer,
        };
        self.commands
            .send(command)
            .await
            .map_err(|_| QuestionError::Ends)?;
        wait.await.map_err(|_| QuestionError::Ends)?
    }

    /// Asks for something of the lease, and waits until it is on the disk. `None`: nobody knows what became of it.
    pub async fn lease(&self, ask: LeaseRequest) -> Option<LeaseAnswer> {
        let (answer, wait) = oneshot::channel();
        let ask = Box::new(ask);
        self.commands
            .send(KeeperCommand::Lease { ask, answer })
            .await
            .ok()?;
        timeout(LEASE_TIMEOUT, wait).await.ok()?.ok()
    }

    /// Asks for a silence or an acknowledgement, and waits until it is on the disk. `None`: nobody knows what became of it.
    pub async fn alerts(&self, ask: SilenceRequest) -> Option<AlertAnswer> {
        let (answer, wait) = oneshot::channel();
        let ask = Box::new(ask);
        self.commands
            .send(KeeperCommand::Alerts { ask, answer })
            .await
            .ok()?;
        timeout(LEASE_TIMEOUT, wait).await.ok()?.ok()
    }

    /// A message arrived, or never will.
    pub async fn settled(&self, step: AlertStep) {
        self.send(KeeperCommand::Settled(Box::new(step))).await;
    }

    /// Who is told what, from now on.
    pub async fn alert_by(&self, policy: Arc<Policy>) {
        self.send(KeeperCommand::AlertBy(policy)).await;
    }

    /// What the cluster is called.
    pub async fn called(&self, name: String) {
        self.send(KeeperCommand::Called(name)).await;
    }

    /// A node was given a certificate, or had one when the collector started.
    pub async fn enrolled(&self, node: NodeName) {
        self.send(KeeperCommand::Enrolled(node)).await;
    }

    /// The node is not in the cluster's nodelist any more, and may still speak.
    pub async fn left(&self, node: NodeName) {
        self.send(KeeperCommand::Left(node)).await;
    }

    /// A node has no living certificate any more: its stream is ended.
    pub async fn revoked(&self, node: NodeName) {
        self.send(KeeperCommand::Revoked(node)).await;
    }

    /// The node is not part of the cluster any more.
    pub async fn forgotten(&self, node: NodeName) {
        self.send(KeeperCommand::Forgotten(node)).await;
    }

    /// The CAs that agents are to trust from now on, and which of them signs.
    pub async fn new_trust(&self, trust: v1::NewTrust) {
        self.send(KeeperCommand::NewTrust(Box::new(trust))).await;
    }

    /// What ends within a month and does not renew itself, as sentences.
    pub async fn ends_soon(&self, sentences: Vec<String>) {
        self.send(KeeperCommand::EndsSoon(sentences)).await;
    }

    /// Waits until the actor has taken a turn. False: it has ended, and takes none any more.
    pub async fn takes_a_turn(&self) -> bool {
        let (taken, wait) = oneshot::channel();
        self.send(KeeperCommand::Turn(taken)).await;
        wait.await.is_ok()
    }

    /// Waits until the view is fit for a verdict.
    pub async fn refresh(&self) {
        let (done, wait) = oneshot::channel();
        self.send(KeeperCommand::Refresh(done)).await;
        // The view of an actor that has ended only gets older.
        let _ = wait.await;
    }

    /// Ends the actor and its streams.
    pub async fn stop(self) {
        self.is_stopped.store(true, Ordering::Release);
        self.send(KeeperCommand::Stop).await;
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    async fn send(&self, command: KeeperCommand) {
        // An actor that has ended has nobody left who would have to know.
        let _ = self.commands.send(command).await;
    }
}

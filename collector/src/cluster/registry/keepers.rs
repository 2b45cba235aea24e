//! The registry of keepers: one task per cluster that owns its state, started on first use.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use alerts::alert::Policy;
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use health::topology::Site;
use jiff::Timestamp;
use proto::v1;
use tokio::sync::{Mutex, RwLock, Semaphore, watch};
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::placement::{ClusterPlacement, Outage};
use crate::access::identity::member::CollectorMember;
use crate::cluster::declarations::Declarations;
use crate::cluster::keeper::handle::ClustersWithPendingAlerts;
use crate::cluster::keeper::handle::{ActorOptions, CollectorClock, Keeper};
use crate::cluster::keeper::state::Input;
use crate::cluster::keeper::view::ClusterView;
use crate::cluster::keeper::{CollectorRole, LEDGER_SLOW_MS};
use crate::store::ledger::{Ledger, Snapshot};
use crate::store::recording::Recordings;
use crate::store::trends::{FIRST_SAMPLE_AFTER, SAMPLE_EVERY, TrendRecorder};

/// How many clusters run their rules before other tasks get a turn. Without a limit, an overloaded
/// collector reads heartbeats late, takes nodes for silent, and so runs the rules even more often.
const TICKS_PER_ROUND: usize = 8;

#[derive(Debug, thiserror::Error)]
pub enum KeepersError {
    #[error("the member {} ({}) decides for this cluster", .0.name, .0.addresses.join(", "))]
    Elsewhere(CollectorMember),
    #[error("no member decides for this cluster just now; try again in a few seconds")]
    NoDecider,
}

impl From<KeepersError> for Status {
    fn from(error: KeepersError) -> Self {
        match &error {
            KeepersError::Elsewhere(member) => {
                proto::redirect::to(&member.addresses, error.to_string())
            }
            KeepersError::NoDecider => Self::unavailable(error.to_string()),
        }
    }
}

/// How long to wait for a live collector to be in charge of a cluster. Long enough for a takeover
/// from a dead one.
const DECIDER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an agent gets to find the member that was upgraded. That one takes a cluster after 10 s.
const FINDS_UPGRADED_WITHIN: Duration = Duration::from_secs(30);
/// An agent that was sent away and stays away for this long has found another member.
const SENT_AWAY_FOR: Duration = Duration::from_secs(120);
const SPREAD_MS: u64 = 10_000;
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub struct Keepers {
    ledger: Arc<dyn Ledger>,
    version: &'static str,
    own: CollectorRole,
    /// Which collector of the group handles which cluster. `None` for a standalone collector, which
    /// handles all.
    placement: Option<watch::Sender<Arc<ClusterPlacement>>>,
    writer: u64,
    declared: Mutex<Declarations>,
    recordings: Option<Recordings>,
    trends: TrendRecorder,
    policy: Mutex<Arc<Policy>>,
    /// Signals that a cluster's pending alerts changed.
    alert_news: watch::Sender<ClustersWithPendingAlerts>,
    tick_permits: Arc<Semaphore>,
    /// Signals that this collector took over or lost a cluster.
    moves: watch::Sender<()>,
    /// The clusters whose agents were sent to another member.
    redirected: Mutex<BTreeSet<ClusterId>>,
    /// When each agent was first sent away because this member has neither its cluster nor the store.
    sent_away: Mutex<BTreeMap<(ClusterId, NodeName), Instant>>,
    /// Signals that a collector was added to or removed from the group.
    other_members: watch::Sender<()>,
    /// The handle to each running cluster. Not behind a mutex: if thousands of agents connected at
    /// once, each would wait a full scheduler round.
    keepers: RwLock<BTreeMap<ClusterId, Keeper>>,
    /// The time of the collector's newest backup.
    newest_backup: watch::Sender<Option<Timestamp>>,
    /// The open problems of the collector itself, for display.
    collector_problems: watch::Sender<Vec<v1::Problem>>,
}

impl Keepers {
    /// Creates an empty registry. `writer` is a random number, generated at each start of the
    /// collector.
    pub fn new(
        ledger: Arc<dyn Ledger>,
        version: &'static str,
        writer: u64,
        own: CollectorRole,
    ) -> Self {
        Self {
            ledger,
            version,
            own,
            placement: None,
            writer,
            declared: Mutex::default(),
            recordings: None,
            trends: TrendRecorder::default(),
            policy: Mutex::default(),
            alert_news: watch::Sender::default(),
            tick_permits: Arc::new(Semaphore::new(TICKS_PER_ROUND)),
            moves: watch::Sender::default(),
            redirected: Mutex::default(),
            sent_away: Mutex::default(),
            other_members: watch::Sender::default(),
            keepers: RwLock::new(BTreeMap::new()),
            newest_backup: watch::channel(None).0,
            collector_problems: watch::Sender::default(),
        }
    }

    /// Sets what the operator declared in the configuration, such as switches and thresholds.
    #[must_use]
    pub fn declaring(self, declared: Declarations) -> Self {
        let declared = Mutex::new(declared);
        Self { declared, ..self }
    }

    /// Makes the keepers record their inputs.
    #[must_use]
    pub fn with_recordings(self, recordings: Recordings) -> Self {
        Self {
            recordings: Some(recordings),
            ..self
        }
    }

    /// Sets the recorder for trends.
    #[must_use]
    pub(crate) fn with_trend_recorder(self, trends: TrendRecorder) -> Self {
        Self { trends, ..self }
    }

    /// Sets whether this collector is one of a group (a member). A member has no cluster until it
    /// takes one over.
    #[must_use]
    pub fn with_member_mode(self, is_member: bool) -> Self {
        let first = Arc::new(ClusterPlacement {
            outage: Some(Outage::NoAnswerYet),
            ..ClusterPlacement::default()
        });
        Self {
            placement: is_member.then(|| watch::Sender::new(first)),
            ..self
        }
    }

    pub(crate) fn recordings(&self) -> Option<&Recordings> {
        self.recordings.as_ref()
    }

    pub(crate) fn trends(&self) -> &TrendRecorder {
        &self.trends
    }

    /// Samples the published views of all clusters, which costs their tasks nothing. Never returns.
    pub(crate) async fn record_trends(&self) {
        tokio::time::sleep(FIRST_SAMPLE_AFTER).await;
        loop {
            for (cluster, keeper) in self.all().await {
                self.trends
                    .sample(&cluster, &keeper.view().seen, keeper.now());
                tokio::task::yield_now().await;
            }
            let now_unix_ms = Timestamp::now().as_millisecond();
            self.trends.save_due(now_unix_ms).await;
            tokio::time::sleep(SAMPLE_EVERY).await;
        }
    }

    pub fn newest_backup(&self) -> Option<Timestamp> {
        *self.newest_backup.borrow()
    }

    pub fn set_newest_backup(&self, newest: Option<Timestamp>) {
        self.newest_backup.send_replace(newest);
    }

    pub(crate) fn collector_problems(&self) -> Vec<v1::Problem> {
        self.collector_problems.borrow().clone()
    }

    pub(crate) fn set_collector_problems(&self, problems: Vec<v1::Problem>) {
        self.collector_problems.send_replace(problems);
    }

    pub fn version(&self) -> &'static str {
        self.version
    }

    pub fn ledger(&self) -> Arc<dyn Ledger> {
        Arc::clone(&self.ledger)
    }

    pub(crate) async fn running(&self, cluster: &ClusterId) -> Option<Keeper> {
        self.keepers.read().await.get(cluster).cloned()
    }

    /// Returns the handle to an enrolled cluster, and starts its task if necessary.
    pub async fn keeper(&self, cluster: &ClusterId) -> Result<Keeper, KeepersError> {
        if let Some(keeper) = self.running(cluster).await {
            return Ok(keeper);
        }

        let member_epoch = self.member_epoch(cluster)?;
        // Load before locking, so that other clusters do not wait.
        let snapshot = self.read_snapshot(cluster).await;
        let mut keepers = self.keepers.write().await;
        if let Some(keeper) = keepers.get(cluster) {
            return Ok(keeper.clone());
        }
        if self.member_epoch(cluster)? != member_epoch {
            return Err(KeepersError::NoDecider);
        }

        let placement = self.placement().unwrap_or_default();
        let placed = placement.clusters.get(cluster);
        let options = ActorOptions {
            cluster: cluster.clone(),
            name: placed.map(|placed| placed.name.clone()).unwrap_or_default(),
            own: CollectorRole {
                member_epoch,
                ..self.own.clone()
            },
            version: self.version,
            ledger: Arc::clone(&self.ledger),
            recordings: self.recordings.clone(),
            clock: CollectorClock::start(),
            // A cluster that returns to this member restarts its decision counter.
            writer: member_epoch.map_or(self.writer, |_| RandomState::new().hash_one(self.writer)),
            alert_news: self.alert_news.clone(),
            tick_permits: Arc::clone(&self.tick_permits),
            declared: self.declared.lock().await.clone(),
            policy: Arc::clone(&*self.policy.lock().await),
            snapshot,
        };

        let keeper = Keeper::start(options);
        keepers.insert(cluster.clone(), keeper.clone());
        self.alert_news
            .send_modify(|owing| owing.update(&keeper.view()));
        Ok(keeper)
    }

    /// Returns the cluster's keeper for a connecting agent, or an error that redirects the agent to
    /// a member that held the cluster's lock after it connected.
    ///
    /// Without the store, nobody can take a lock. So this member stands in if the agent finds no
    /// owner: an alert twice is better than none.
    pub(crate) async fn keeper_or_live_decider(
        &self,
        cluster: &ClusterId,
        node: &NodeName,
    ) -> Result<Keeper, KeepersError> {
        if let Some(placement) = &self.placement {
            let connected_at = Instant::now();
            let mut placements = placement.subscribe();
            let settled = placements.wait_for(|now| {
                !matches!(now.outage, None | Some(Outage::NoAnswerYet))
                    || now.has_live_decider(cluster, connected_at)
            });
            drop(timeout(DECIDER_TIMEOUT, settled).await);
        }
        if self.must_stand_in(cluster, node).await {
            tracing::warn!(%cluster, "standing in without the store");
            self.place(|placement| placement.stand_in(cluster)).await;
        }

        let keeper = self.keeper(cluster).await;
        if matches!(keeper, Err(KeepersError::Elsewhere(_))) {
            self.redirected.lock().await.insert(cluster.clone());
        }
        keeper
    }

    /// Whether the store is away, and this agent has had its chance to find the cluster's owner.
    async fn must_stand_in(&self, cluster: &ClusterId, node: &NodeName) -> bool {
        let Some(placement) = self
            .placement()
            .filter(|it| it.own_epoch(cluster).is_none())
        else {
            return false;
        };
        let chance = match placement.outage {
            Some(Outage::NoAnswerYet | Outage::Failed(_)) => Duration::ZERO,
            Some(Outage::NewerFormat(_)) => FINDS_UPGRADED_WITHIN,
            None => return false,
        };

        // An agent that is sent away tries all other members before it returns.
        let mut sent_away = self.sent_away.lock().await;
        sent_away.retain(|_, at| at.elapsed() < SENT_AWAY_FOR);
        match sent_away.entry((cluster.clone(), node.clone())) {
            Entry::Occupied(first) => first.get().elapsed() >= chance,
            Entry::Vacant(first) => {
                first.insert(Instant::now());
                false
            }
        }
    }

    /// Returns the clusters whose agents were sent to another member since the last call.
    pub(super) async fn take_redirected(&self) -> BTreeSet<ClusterId> {
        std::mem::take(&mut *self.redirected.lock().await)
    }

    /// Waits until the cached identities have the changes that other members have made so far. It
    /// only waits for the periodic sync, so unauthenticated callers put no load on PostgreSQL.
    pub(crate) async fn caught_up(&self) {
        if let Some(placement) = &self.placement {
            let (asked, mut placements) = (Some(Instant::now()), placement.subscribe());
            let pulse = placements.wait_for(|now| now.outage.is_some() || now.read_at >= asked);
            drop(timeout(CONFIRM_TIMEOUT, pulse).await);
        }
    }

    /// Returns which member is in charge of each cluster, or `None` for a standalone collector.
    pub(crate) fn placement(&self) -> Option<Arc<ClusterPlacement>> {
        Some(Arc::clone(&self.placement.as_ref()?.borrow()))
    }

    /// Returns the epoch at which this member took over a cluster; `None` for a standalone
    /// collector.
    pub(crate) fn member_epoch(&self, cluster: &ClusterId) -> Result<Option<u64>, KeepersError> {
        let Some(placement) = self.placement() else {
            return Ok(None);
        };
        match (placement.own_epoch(cluster), placement.decider(cluster)) {
            (Some(epoch), _) => Ok(Some(epoch)),
            (None, Some(other)) => Err(KeepersError::Elsewhere(other.member.clone())),
            (None, None) => Err(KeepersError::NoDecider),
        }
    }

    /// Updates which collector handles which cluster, and stops the tasks of clusters that this one
    /// has lost.
    pub(crate) async fn place(&self, change: impl FnOnce(&mut ClusterPlacement)) {
        let Some(placement) = &self.placement else {
            return;
        };
        let mut keepers = self.keepers.write().await;
        let before = Arc::clone(&placement.borrow());
        placement.send_modify(|placement| change(Arc::make_mut(placement)));
        let now = Arc::clone(&placement.borrow());

        let has_moved = |id: &ClusterId| now.own_epoch(id) != before.own_epoch(id);
        for (cluster, keeper) in keepers.extract_if(.., |id, _| has_moved(id)) {
            tracing::info!(%cluster, "handed over");
            tokio::spawn(keeper.stop());
        }

        let members_before = before.members.values().map(|state| &state.member);
        let members_now = now.members.values().map(|state| &state.member);
        if !members_before.eq(members_now) {
            self.other_members.send_replace(());
        }
        if now.clusters.keys().any(has_moved) {
            self.moves.send_replace(());
        }
    }

    /// Asks the database whether this collector is still in charge of the cluster. After a stall it
    /// may have missed maintenances that another collector granted.
    pub(crate) async fn confirm_still_decider(
        &self,
        view: &ClusterView,
    ) -> Result<(), &'static str> {
        const AWAY: &str = "the collector's database does not answer";
        let Some(placement) = self.placement() else {
            return Ok(());
        };
        if placement.outage.is_some() {
            return Err(AWAY);
        }
        match timeout(CONFIRM_TIMEOUT, self.ledger.epoch(&view.cluster)).await {
            Ok(Ok(epoch)) if Some(epoch) == view.own.member_epoch => Ok(()),
            Ok(Ok(_)) => Err("another member has just taken over this cluster"),
            _ => Err(AWAY),
        }
    }

    /// Sets the alert policy of all clusters.
    pub async fn set_policy(&self, policy: Arc<Policy>) {
        // Lock in the same order as `keeper()`, so that a cluster task that is starting cannot miss
        // the new policy.
        let keepers = self.keepers.read().await;
        *self.policy.lock().await = Arc::clone(&policy);
        for keeper in keepers.values() {
            keeper.set_policy(Arc::clone(&policy)).await;
        }
    }

    /// Replaces the declared switches and dependencies of all clusters. Locks like `set_policy`.
    pub(crate) async fn set_site(&self, site: Arc<Site>) {
        let keepers = self.keepers.read().await;
        self.declared.lock().await.site = Arc::clone(&site);
        for keeper in keepers.values() {
            keeper.apply(Input::Declared(Arc::clone(&site))).await;
        }
    }

    /// Returns the current view of every running cluster, ordered by cluster id.
    pub(crate) async fn views(&self) -> Vec<Arc<ClusterView>> {
        self.keepers
            .read()
            .await
            .values()
            .map(Keeper::view)
            .collect()
    }

    pub(crate) async fn views_of(&self, clusters: &BTreeSet<ClusterId>) -> Vec<Arc<ClusterView>> {
        let keepers = self.keepers.read().await;
        clusters
            .iter()
            .filter_map(|cluster| keepers.get(cluster))
            .map(Keeper::view)
            .collect()
    }

    /// Subscribes to the set of clusters that have alerts to deliver.
    pub(crate) fn alert_news(&self) -> watch::Receiver<ClustersWithPendingAlerts> {
        self.alert_news.subscribe()
    }

    /// Resolves after the set of collectors changes, with a random delay so that streams do not all
    /// react at once.
    pub(crate) fn wait_for_member_change(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.other_members.subscribe();
        async move {
            // This cannot fail: the sender outlives every stream.
            let _ = changes.changed().await;
            let spread_ms = RandomState::new().hash_one(()) % SPREAD_MS;
            tokio::time::sleep(Duration::from_millis(spread_ms)).await;
        }
    }

    /// Returns a receiver that is notified when this member takes over or loses a cluster.
    pub(crate) fn watch_takeovers(&self) -> watch::Receiver<()> {
        self.moves.subscribe()
    }

    /// Returns the handles to all running clusters, ordered by cluster id.
    pub async fn all(&self) -> Vec<(ClusterId, Keeper)> {
        let keepers = self.keepers.read().await;
        Vec::from_iter(BTreeMap::clone(&keepers))
    }

    /// Like `all`, but returns `None` instead of waiting for the lock. A starting cluster task can
    /// hold it while the disk is slow.
    pub fn try_list(&self) -> Option<Vec<(ClusterId, Keeper)>> {
        let keepers = self.keepers.try_read().ok()?;
        Some(Vec::from_iter(BTreeMap::clone(&keepers)))
    }

    /// Reads a cluster's ledger. A store that hangs must not keep the keeper from starting.
    async fn read_snapshot(&self, cluster: &ClusterId) -> Result<Snapshot, String> {
        let limit = Duration::from_millis(LEDGER_SLOW_MS);
        match timeout(limit, self.ledger.snapshot(cluster)).await {
            Ok(read) => read.map_err(|error| error_chain(&error)),
            Err(_) => Err("it does not answer".to_owned()),
        }
    }
}

//! Sends each cluster's task the enrolment status of its nodes whenever the identities change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use health::cluster::IdentityRecords;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::access::identity::expiry::Expiry;
use crate::access::identity::node::{EnrolmentState, KnownCluster, KnownNode};
use crate::access::identity::{Identities, IdentityError};
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::Input;
use crate::cluster::registry::keepers::Keepers;

/// The refresh interval while the identities are unchanged. Needed because expiry warnings depend on
/// time alone.
const REFRESH_EVERY: Duration = Duration::from_hours(1);
/// The pause after each update, multiplied by the number of clusters. Each update lists all nodes,
/// so the pause batches changes while thousands enrol.
const PAUSE_PER_CLUSTER: Duration = Duration::from_millis(2);

/// The data in the database that the keepers need.
type Known = (Vec<KnownNode>, Vec<Expiry>, Option<Timestamp>, Records);
type Records = BTreeMap<ClusterId, IdentityRecords>;

/// Forwards changes to the identities to the clusters' tasks, and remembers what it last sent.
#[derive(Debug)]
pub struct Roster {
    identities: Arc<Identities>,
    keepers: Arc<Keepers>,
    rosters: BTreeMap<ClusterId, ClusterRoster>,
    moves: watch::Receiver<()>,
}

/// The state last sent to one cluster's task.
#[derive(Debug, Default)]
struct ClusterRoster {
    keeper: Option<Keeper>,
    nodes: BTreeMap<NodeName, EnrolmentState>,
    name: Option<String>,
    reminders: Vec<String>,
    records: IdentityRecords,
}

impl Roster {
    pub fn new(identities: Arc<Identities>, keepers: Arc<Keepers>) -> Self {
        Self {
            identities,
            moves: keepers.watch_takeovers(),
            keepers,
            rosters: BTreeMap::new(),
        }
    }

    /// Updates the clusters' tasks after each change, until `changes` is closed.
    pub async fn run(mut self, mut changes: watch::Receiver<u64>) {
        loop {
            tokio::select! {
                changed = timeout(REFRESH_EVERY, changes.changed()) => if matches!(changed, Ok(Err(_))) { return },
                _ = self.moves.changed() => {}
            }
            if let Err(error) = self.update_keepers().await {
                tracing::error!("{}", error_chain(error.as_ref()));
            }
            tokio::time::sleep(
                PAUSE_PER_CLUSTER * u32::try_from(self.rosters.len()).unwrap_or_default(),
            )
            .await;
        }
    }

    /// Sends the clusters' tasks what has changed. Call this once before serving, so that
    /// revocations are known.
    pub async fn update_keepers(&mut self) -> anyhow::Result<()> {
        let (nodes, reminders, backup, records) = self.read_identities().await?;
        self.keepers.set_newest_backup(backup);

        // Start the clusters side by side, because each one can wait for a ledger that hangs.
        let clusters = BTreeSet::from_iter(nodes.iter().map(|node| node.cluster.id.clone()));
        let mut starting = JoinSet::new();
        for cluster in clusters {
            if !self.rosters.contains_key(&cluster) {
                let keepers = Arc::clone(&self.keepers);
                starting.spawn(async move { keepers.keeper(&cluster).await.is_ok() });
            }
        }
        starting.join_all().await;

        for node in nodes {
            // Skip clusters that another collector is in charge of.
            let Ok(keeper) = self.keepers.keeper(&node.cluster.id).await else {
                self.rosters.remove(&node.cluster.id);
                continue;
            };

            let roster = self.rosters.entry(node.cluster.id.clone()).or_default();
            roster
                .send_name_and_reminders(&keeper, &node.cluster, &reminders)
                .await;
            let records = records.get(&node.cluster.id).cloned().unwrap_or_default();
            if roster.records != records {
                roster.records = records.clone();
                keeper.apply(Input::Identities(records)).await;
            }
            if roster.nodes.insert(node.name.clone(), node.standing) != Some(node.standing) {
                send_enrolment_state(&keeper, &node).await;
            }
        }
        Ok(())
    }

    async fn read_identities(&self) -> anyhow::Result<Known> {
        let identities = Arc::clone(&self.identities);
        let listed = tokio::task::spawn_blocking(move || {
            let now = Timestamp::now();
            Ok((
                identities.nodes()?,
                identities.reminders(now)?,
                identities.newest_backup()?,
                identities.identity_records()?,
            ))
        });
        let listed: Result<Result<_, IdentityError>, _> = listed.await;
        let listed = listed.ok().context("listing the nodes was aborted")?;
        listed.context("cannot list the nodes")
    }
}

impl ClusterRoster {
    /// Sends the keeper its cluster's name and expiry reminders, if they changed or the keeper is
    /// new.
    async fn send_name_and_reminders(
        &mut self,
        keeper: &Keeper,
        cluster: &KnownCluster,
        reminders: &[Expiry],
    ) {
        if !self
            .keeper
            .as_ref()
            .is_some_and(|known| known.is_same(keeper))
        {
            *self = Self {
                keeper: Some(keeper.clone()),
                ..Self::default()
            };
        }
        if self.name.as_ref() != Some(&cluster.name) {
            self.name = Some(cluster.name.clone());
            keeper.set_name(cluster.name.clone()).await;
        }

        let mut sentences = Vec::new();
        for reminder in reminders {
            if reminder.cluster.as_ref().is_none_or(|id| *id == cluster.id) {
                sentences.push(&reminder.sentence);
            }
        }
        if !sentences.iter().copied().eq(&self.reminders) {
            self.reminders = sentences.into_iter().cloned().collect();
            keeper.apply(Input::Reminders(self.reminders.clone())).await;
        }
    }
}

async fn send_enrolment_state(keeper: &Keeper, node: &KnownNode) {
    let name = node.name.clone();
    match node.standing {
        EnrolmentState::Enrolled => {
            keeper.enrolled(name.clone()).await;
            keeper.apply(Input::EnrolledSince(name, node.since)).await;
        }
        EnrolmentState::Left => keeper.apply(Input::Left(name)).await,
        EnrolmentState::Revoked => keeper.apply(Input::Revoked(name)).await,
        EnrolmentState::Removed => keeper.apply(Input::Forgotten(name)).await,
    }
}

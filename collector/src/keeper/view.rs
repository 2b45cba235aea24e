//! What the keeper publishes: a picture of one cluster that nobody changes. Facts in it are shared, not copied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use facts::identity::ClusterId;
use facts::name::NodeName;
use facts::report::Family;
use model::alert::Alerts;
use model::cluster::{Cluster, HeldFact};
use model::finding::Finding;
use model::fleet::{FleetFinding, Hearing};
use model::incident::{Incidents, Number};
use model::lease::Leases;

use proto::v1;

use super::CollectorRole;
use crate::authority::Claim;
use crate::ledger::decision::Revision;

#[derive(Debug, Clone, PartialEq)]
pub struct ClusterView {
    pub cluster: ClusterId,
    /// As it was called when it joined, whatever its agents say.
    pub name: String,
    pub own: CollectorRole,
    pub claim: Claim,
    pub nodes: BTreeMap<NodeName, Arc<NodeView>>,
    pub findings: Vec<FleetFinding>,
    /// All that is known of the nodes, with their past, as the rules saw it last.
    pub seen: Arc<Cluster>,
    /// What the rules find now.
    pub found: Arc<Vec<Finding>>,
    /// As they are on the disk.
    pub incidents: Arc<Incidents>,
    /// The open incidents that fresh data no longer shows.
    pub recovering: BTreeSet<Number>,
    /// As they are on the disk; `None` where that is not known.
    pub leases: Option<Arc<Leases>>,
    /// What is owed to chats, and what they were told.
    pub alerts: Arc<Alerts>,
    /// What of it is on the disk: only what is settled there need not be remembered by who delivers.
    pub alerts_kept: Arc<Alerts>,
    /// False: the ledger cannot be written, and `alerts` is more than is on the disk.
    pub are_alerts_kept: bool,
    /// Since when nothing keeps the lease from its end, on the collector's monotonic clock.
    pub well_since_ms: Option<u64>,
    /// What was decided about incidents and is not on the disk yet.
    pub steps_waiting: usize,
    pub revision: Revision,
    /// The place of the last event that is kept.
    pub last_place: u64,
    pub too_large: TooLarge,
}

impl ClusterView {
    /// Whether this collector gives verdicts and leases.
    pub fn is_authority(&self) -> bool {
        self.claim == Claim::Held
    }

    /// Whether this collector sends the cluster's alerts.
    pub(crate) fn sends_alerts(&self) -> bool {
        self.claim != Claim::Superseded
    }
}

/// The number of things over a limit since the collector started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TooLarge {
    /// Families of facts.
    pub facts: u64,
    pub events: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct NodeView {
    pub hearing: Hearing,
    /// On the collector's monotonic clock.
    pub heard_at_ms: Option<u64>,
    pub agent_version: String,
    pub skew_ms: Option<i64>,
    /// Of the kernel that runs; empty before the agent spoke.
    pub boot_id: String,
    /// When that kernel started, on the collector's monotonic clock.
    pub booted_at_ms: i64,
    pub facts: Arc<BTreeMap<Family, HeldFact>>,
    pub events_kept: u64,
    pub dropped: Option<v1::Dropped>,
    pub findings: Vec<FleetFinding>,
}

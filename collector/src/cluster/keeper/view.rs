//! The immutable snapshot of a cluster's state that other tasks read. Facts are shared, not copied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alerts::alert::Alerts;
use alerts::problem::{Problems, RecordId};
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::report::Family;
use health::cluster::ConnectionState;
use health::cluster::{Cluster, HeldFact};
use judge::finding::Finding;
use judge::maintenance::record::Maintenances;
use judge::scene::Scene;

use proto::v1;

use super::{CollectorRole, Now};
use crate::cluster::declarations::Declarations;
use crate::cluster::rival::Claim;
use crate::store::ledger::decision::Revision;

#[derive(Debug, Clone, PartialEq)]
pub struct ClusterView {
    pub cluster: ClusterId,
    /// The cluster's name from the database, regardless of what agents report.
    pub name: String,
    pub own: CollectorRole,
    pub claim: Claim,
    pub nodes: BTreeMap<NodeName, Arc<NodeView>>,
    /// Why the ledger cannot be written, if so. `problems` then includes pending steps.
    pub ledger_error: Option<String>,
    /// The nodes' facts and history, as the rules last saw them.
    pub seen: Arc<Cluster>,
    pub declared: Declarations,
    /// The current findings of the rules.
    pub found: Arc<Vec<Finding>>,
    /// The persisted problems. While the ledger is unwritable, includes pending steps.
    pub problems: Arc<Problems>,
    /// The faults that are still open although their element works again.
    pub recovering: BTreeSet<RecordId>,
    /// The faults that are not found now and still cannot close, each with the reason.
    pub unconfirmed: BTreeMap<RecordId, String>,
    /// The persisted maintenances; `None` if unknown.
    pub maintenances: Option<Arc<Maintenances>>,
    /// Pending and sent alerts.
    pub alerts: Arc<Alerts>,
    /// The alerts as they are on disk. A delivery worker must remember each result until it appears
    /// here.
    pub alerts_kept: Arc<Alerts>,
    /// Whether `alerts` is persisted. `false` while the ledger is unwritable.
    pub are_alerts_kept: bool,
    /// Since when the conditions for ending the maintenance have held, on the collector's monotonic
    /// clock.
    pub well_since_ms: Option<u64>,
    /// The number of problem changes that are not on disk yet.
    pub steps_waiting: usize,
    pub revision: Revision,
    /// The position of the last persisted event.
    pub last_place: u64,
    pub too_large: TooLarge,
}

impl ClusterView {
    pub(crate) fn scene(&self, now: Now) -> Scene<'_> {
        self.declared.scene(&self.seen, now)
    }

    pub(crate) fn scene_with_maintenances(&self, now: Now) -> Scene<'_> {
        self.scene(now)
            .with_maintenances(self.maintenances.as_deref())
    }

    /// Whether this collector gives verdicts and maintenances.
    pub fn is_authority(&self) -> bool {
        self.claim == Claim::Held
    }

    pub(crate) fn has_connected_agent(&self) -> bool {
        let mut nodes = self.nodes.values();
        nodes.any(|node| node.connection == ConnectionState::Connected)
    }

    /// Whether this collector sends the cluster's alerts.
    pub(crate) fn sends_alerts(&self) -> bool {
        self.claim != Claim::Superseded
    }
}

/// Counts the facts and events that exceeded a size limit since the collector started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TooLarge {
    pub facts: u64,
    pub events: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct NodeView {
    pub connection: ConnectionState,
    /// When the node last reported, on the collector's monotonic clock.
    pub heard_at_ms: Option<u64>,
    pub agent_version: String,
    pub skew_ms: Option<i64>,
    /// The node's kernel boot id; empty until the agent connects.
    pub boot_id: String,
    /// When the node booted, on the collector's monotonic clock.
    pub booted_at_ms: i64,
    pub facts: Arc<BTreeMap<Family, HeldFact>>,
    pub events_kept: u64,
    pub dropped: Option<v1::Dropped>,
}

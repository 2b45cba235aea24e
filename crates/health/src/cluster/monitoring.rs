//! The state of Quorate itself. The collector knows it first-hand; no node reports it.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::report::Family;

/// What the collector knows about the monitoring of one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Monitoring {
    /// The agents that have anything on record.
    pub agents: BTreeMap<NodeName, AgentRecord>,
    /// The nodes that have left the nodelist, but whose agents still try to connect.
    pub departed: BTreeSet<NodeName>,
    /// One sentence for each file, token or backup that needs renewal. They can name people.
    pub reminders: Vec<String>,
    /// Whether this collector only stands in for the cluster's owner. A node that is silent here can be
    /// reporting to another one.
    pub is_stand_in: bool,
    /// The parts that all clusters share. They are judged once, in a cluster without nodes, and are
    /// `None` in every real one.
    pub collector: Option<CollectorRecord>,
}

/// What the collector has noticed about one agent. The default is a faultless one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentRecord {
    /// The number of events that the agent's spool has dropped since the agent started.
    pub lost_events: u64,
    /// Whether the agent's reports arrive, but it receives no answers.
    pub is_unanswered: bool,
    /// The agent's name for the cluster, if it differs from the collector's.
    pub other_cluster_name: Option<String>,
    pub rival: Option<RivalCollector>,
    /// The agent's version, if it is later than the collector's.
    pub newer_version: Option<String>,
    /// The families that come in another format, or that the collector cannot parse fully.
    pub unreadable: BTreeSet<Family>,
    /// The number of families that the collector does not know.
    pub unknown_families: u32,
}

impl AgentRecord {
    pub(crate) fn has_fault(&self) -> bool {
        self.rival.is_some()
            || self.is_unanswered
            || self.other_cluster_name.is_some()
            || !self.unreadable.is_empty()
            || self.unexpected_families() > 0
            || self.lost_events > 0
    }

    /// Counts the unknown families, unless the agent is newer and can be expected to have some.
    pub(crate) fn unexpected_families(&self) -> u32 {
        match self.newer_version {
            Some(_) => 0,
            None => self.unknown_families,
        }
    }
}

/// A collector that an agent takes for the one in charge of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RivalCollector {
    pub id: String,
    pub epoch: u64,
    /// Whether no other node has confirmed it for so long that this collector stays in charge.
    pub is_ignored: bool,
}

/// The faults of the collector. The default is a faultless one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CollectorRecord {
    /// Why the ledger or PostgreSQL cannot be used.
    pub store_error: Option<String>,
    /// The members that are down. Only the store knows them.
    pub members_down: BTreeSet<String>,
    /// The members that wait for their upgrade, because another one has converted the store.
    pub members_outdated: BTreeSet<String>,
    /// Whether the store has just turned out to be older than the cached identities.
    pub was_set_back: bool,
    pub has_reload_failed: bool,
    /// Whether the collector started with keys or names in its configuration that it does not know.
    pub has_ignored_settings: bool,
    /// Whether any cluster is known. Until then no route can match one.
    pub has_clusters: bool,
    /// The patterns in the routes' `clusters` that match no cluster.
    pub unmatched_routes: BTreeSet<String>,
    pub failing_receivers: BTreeMap<String, FailingReceiver>,
}

/// A receiver that alerts do not reach.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailingReceiver {
    pub why: String,
    /// Whether it cannot even be opened.
    pub is_disabled: bool,
    /// Whether it has kept back a critical alert for longer than a restart of its service takes.
    pub blocks_critical_alert: bool,
    /// Whether no message is left to try, so that only a new one can show that it works again.
    pub needs_probe: bool,
}

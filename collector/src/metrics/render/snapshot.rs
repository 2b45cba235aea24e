//! A snapshot of all data that the metrics are computed from.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use health::state::{Measures, State};
use health::world::votes::PartitionVotes;

use crate::access::permission::refusal::RefusalReason;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::rule_engine::votes_of;
use crate::cluster::keeper::view::ClusterView;

pub(super) struct MetricsSnapshot {
    pub(super) version: &'static str,
    pub(super) started_unix_s: i64,
    pub(super) can_write: bool,
    /// The size of the ledger's files, or `None` if unknown.
    pub(super) ledger_bytes: Option<u64>,
    pub(super) connections: usize,
    pub(super) refusals: Vec<(RefusalReason, u64)>,
    pub(super) given: [(&'static str, u64); 4],
    pub(super) receivers: Vec<proto::v1::Receiver>,
    pub(super) collector_problems: Vec<proto::v1::Problem>,
    pub(super) clusters: Vec<ClusterMetrics>,
}

/// The metrics data of one cluster.
pub(super) struct ClusterMetrics {
    pub(super) view: Arc<ClusterView>,
    pub(super) now: Now,
    /// Empty until an `ElementReader` has read them.
    pub(super) elements: ClusterElements,
    partitions: OnceLock<Vec<PartitionVotes>>,
}

impl ClusterMetrics {
    pub(super) fn new(view: Arc<ClusterView>, now: Now) -> Self {
        Self {
            view,
            now,
            elements: ClusterElements::default(),
            partitions: OnceLock::new(),
        }
    }

    /// Returns whether any partition is quorate, or `None` if no connected node reports that.
    pub(super) fn is_quorate(&self) -> Option<bool> {
        let partitions = self.partitions();
        (!partitions.is_empty()).then(|| partitions.iter().any(|partition| partition.quorate))
    }

    /// Returns the votes of the quorate partition, or else of the largest one. If quorate nodes
    /// disagree, the smallest margin wins.
    pub(super) fn votes(&self) -> Option<&PartitionVotes> {
        let partitions = self.partitions();
        let quorate = partitions.iter().filter(|partition| partition.quorate);
        quorate
            .min_by_key(|partition| partition.spare_votes())
            .or(partitions.first())
    }

    /// Returns whether the cluster's state could be read from the ledger.
    pub(super) fn is_ledger_loaded(&self) -> bool {
        self.view.maintenances.is_some()
    }

    /// Returns the votes of each partition. They are expensive, so they are computed on first use.
    fn partitions(&self) -> &[PartitionVotes] {
        self.partitions
            .get_or_init(|| votes_of(&self.view, self.now))
    }
}

/// The elements of one cluster at one scrape.
#[derive(Default)]
pub(super) struct ClusterElements {
    pub(super) samples: Vec<ElementSample>,
    /// The states of each node's running guests. Guests are too many to have a series each.
    pub(super) guests: BTreeMap<String, Vec<State>>,
    /// Whether no limit has left anything out.
    pub(super) is_complete: bool,
}

pub(super) struct ElementSample {
    /// Empty for an element of the whole cluster.
    pub(super) node: String,
    pub(super) labels: Labels,
    pub(super) state: State,
    pub(super) measures: Measures,
}

/// Identifies an element within its node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Labels {
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The far end of a corosync link. Empty for other kinds.
    pub(super) peer: String,
}

//! A cluster overview for the terminal and the web UI: votes, subsystems, links and bonds.
//!
//! Stale facts are shown as unknown. The overview only describes the state; rules judge it.

mod bonds;
mod links;
mod subsystems;
mod votes;

use std::collections::BTreeMap;

pub use bonds::{BondState, NodeBonds};
pub use links::{LinkMatrix, LinkRows, LinkState};
pub use subsystems::{Subsystem, SubsystemState};
pub use votes::PartitionVotes;

use crate::finding::Finding;
use facts::name::NodeName;
use health::cluster::{Cluster, Now};
use health::fleet::Hearing;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glance {
    /// The votes of each partition, the quorate one first. Empty if no node reports its votes.
    pub votes: Vec<PartitionVotes>,
    /// HA, Ceph and the QDevice, as far as the cluster has them.
    pub subsystems: Vec<Subsystem>,
    /// The number of enrolled nodes.
    pub nodes: usize,
    pub links: LinkMatrix,
    pub bonds: BTreeMap<NodeName, NodeBonds>,
}

/// Returns the votes of each partition, the quorate one first. Empty if no node reports them.
pub fn votes(cluster: &Cluster, now: Now) -> Vec<PartitionVotes> {
    votes::partitions(cluster, now)
}

impl Glance {
    /// Builds the overview. `found` holds the current findings of the rules.
    pub fn from_cluster(cluster: &Cluster, found: &[Finding], now: Now) -> Self {
        let enrolled = cluster
            .nodes
            .values()
            .filter(|node| node.seen.hearing != Hearing::Revoked);
        let bonds = cluster.nodes.values().map(|node| {
            (
                node.name.clone(),
                NodeBonds::from_node(cluster, node, found, now),
            )
        });
        Self {
            votes: votes::partitions(cluster, now),
            subsystems: subsystems::all(cluster, now),
            nodes: enrolled.count(),
            links: LinkMatrix::from_cluster(cluster, now),
            bonds: bonds.collect(),
        }
    }
}

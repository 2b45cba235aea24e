//! The cluster at a glance, for terminal and page: votes, links between all nodes, bonds. What is not fresh is unknown
//! here, however good it was.
//!
//! It says how things stand and judges nothing: what is wrong is for the rules.

mod bonds;
mod links;
mod votes;

use std::collections::BTreeMap;

pub use bonds::{BondState, NodeBonds};
pub use links::{LinkMatrix, LinkRows, LinkState};
pub use votes::PartitionVotes;

use crate::cluster::{Cluster, Now};
use crate::finding::Finding;
use crate::fleet::Hearing;
use facts::name::NodeName;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glance {
    /// The quorate part first. Empty: no node tells.
    pub votes: Vec<PartitionVotes>,
    /// How many nodes could tell: all that are enrolled.
    pub nodes: usize,
    pub links: LinkMatrix,
    pub bonds: BTreeMap<NodeName, NodeBonds>,
}

/// What the nodes say of their votes, the quorate part first. Empty: no node tells.
pub fn votes(cluster: &Cluster, now: Now) -> Vec<PartitionVotes> {
    votes::partitions(cluster, now)
}

impl Glance {
    /// `found` is what the rules find now.
    pub fn from_cluster(cluster: &Cluster, found: &[Finding], now: Now) -> Self {
        let enrolled = cluster
            .nodes
            .values()
            .filter(|node| node.seen.hearing != Hearing::Revoked);
        let bonds = cluster
            .nodes
            .values()
            .map(|node| (node.name.clone(), NodeBonds::from_node(node, found, now)));
        Self {
            votes: votes::partitions(cluster, now),
            nodes: enrolled.count(),
            links: LinkMatrix::from_cluster(cluster, now),
            bonds: bonds.collect(),
        }
    }
}

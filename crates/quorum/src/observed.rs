//! The observed state of one partition.

use std::collections::{BTreeMap, BTreeSet};

use crate::node_id::NodeId;

/// The membership that all nodes of one partition report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedMembership {
    /// Every member with its votes.
    pub votes: BTreeMap<NodeId, u32>,
    pub expected: u32,
    /// The votes needed for quorum.
    pub needed: u32,
    pub quorate: bool,
    /// The members that the qdevice votes for.
    pub with_qdevice: BTreeSet<NodeId>,
}

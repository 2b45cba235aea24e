//! The message that nodes exchange: votes, expected votes and flags.

use crate::node_id::NodeId;

/// The flags that a node reports about itself (`NODE_FLAGS_*`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Flags {
    pub(crate) quorate: bool,
    pub(crate) leaving: bool,
    pub(crate) waits_for_all: bool,
    /// The node has been alone since it started.
    pub(crate) first: bool,
    pub(crate) qdevice_votes: bool,
}

/// A node's state, as it announces it and as each node remembers it, also of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerState {
    pub(crate) votes: u32,
    pub(crate) expected_votes: u32,
    pub(crate) flags: Flags,
}

/// A node's message about itself to everybody in its membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeInfo {
    pub(crate) sender: NodeId,
    pub(crate) state: PeerState,
}

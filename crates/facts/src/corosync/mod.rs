//! Corosync's run-time state: membership, votes and links. Several tools contribute to this one
//! fact, because users think of it as one. A value that no tool reported is `None`.

pub mod cmap;
pub mod conf;
pub mod members;

use serde::{Deserialize, Serialize};

use crate::name::LinkNumber;

/// The current state of corosync on one node (`corosync-quorumtool`, `corosync-cmapctl`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Corosync {
    pub cluster_name: Option<String>,
    pub config_version: Option<u64>,
    pub quorate: Option<bool>,
    pub node_id: Option<u32>,
    /// The id of the current membership, as printed: `1.19` (node id and sequence in hex), `1/8272`
    /// before corosync 3, a plain number before 2.4.
    pub ring_id: Option<String>,
    pub expected_votes: Option<u32>,
    pub highest_expected: Option<u32>,
    pub total_votes: Option<u32>,
    /// The votes needed for quorum.
    pub quorum: Option<u32>,
    /// The quorum flags, such as `Quorate`. Empty if the tool printed none, as it does without
    /// quorum.
    pub flags: Option<Vec<String>>,
    pub members: Option<Vec<Member>>,
    /// The nodes that corosync's map lists as having left.
    pub not_members: Option<Vec<Member>>,
    pub qdevice: Option<Qdevice>,
    pub links: Option<Vec<LinkStatus>>,
    /// The process that a running agent is connected to. A new one shows a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pid: Option<u32>,
}

/// One node in corosync's membership table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node_id: u32,
    pub votes: Option<u32>,
    /// The node's name or address, depending on the options that the tool ran with.
    pub name: Option<String>,
    /// The node's addresses, if the output lists any.
    pub addresses: Option<Vec<String>>,
    /// Whether this member is the local node. `None` if the output does not say.
    pub local: Option<bool>,
    /// The qdevice's state for this member, as printed: `A,V,NMW` = alive, voting, not master-wins;
    /// `NR` = not registered; `NA` = not alive.
    pub qdevice_flags: Option<String>,
    /// The version of corosync.conf that this member runs with (corosync's map).
    pub config_version: Option<u64>,
}

/// The quorum device, which the membership table lists as node id 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Qdevice {
    /// The votes currently cast for this node, possibly 0.
    pub votes: Option<u32>,
    /// The votes that the device could cast. Printed only while it casts none: `(votes 1)`.
    pub votes_if_cast: Option<u32>,
    /// The flags that the tool printed in the device's own row, else those in the row of the local
    /// node.
    pub flags: Option<String>,
}

/// A knet link (corosync 3) or a ring (corosync 2) as this node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    pub link: LinkNumber,
    /// This node's address on the link.
    pub address: Option<String>,
    /// The state of each other node on this link. `None` if the output has no per-node data, as for
    /// the rings of corosync 2.
    pub peers: Option<Vec<LinkPeer>>,
}

/// The state of the connection to one node over one corosync link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkPeer {
    pub node_id: u32,
    /// Whether the peer is connected. `None` for this node itself (`localhost`) and if the tool
    /// does not say.
    pub connected: Option<bool>,
    pub address: Option<String>,
    /// The path MTU that knet measured, minus its overhead. This is not the interface's MTU.
    pub mtu_bytes: Option<u32>,
    /// Whether the peer is this node.
    pub local: Option<bool>,
}

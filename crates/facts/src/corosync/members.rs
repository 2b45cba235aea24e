//! The cluster as pmxcfs sees it: `/etc/pve/.members`.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::name::{NodeId, NodeName};

/// The cluster membership according to pmxcfs, Proxmox VE's cluster file system. pmxcfs serves it
/// from memory, so it is current at the time of reading.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// The local node.
    pub node_name: Option<NodeName>,
    /// Counts the changes of this list since pmxcfs started.
    pub version: Option<u64>,
    /// The cluster-wide state. `None` on a standalone node, and until pmxcfs has connected to
    /// corosync.
    pub cluster: Option<MembersCluster>,
    /// The cluster's nodes, sorted by id.
    pub nodes: Vec<MemberNode>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersCluster {
    pub name: Option<String>,
    /// The version of corosync.conf that pmxcfs holds.
    pub config_version: Option<i64>,
    /// How many nodes are configured, not how many are online.
    pub nodes: Option<u32>,
    pub quorate: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberNode {
    pub name: NodeName,
    pub id: Option<NodeId>,
    /// Whether the local node sees this node in the pmxcfs process group.
    pub online: Option<bool>,
    /// The node's address. `None` if its name does not resolve, or if it has never been online.
    pub ip: Option<IpAddr>,
}

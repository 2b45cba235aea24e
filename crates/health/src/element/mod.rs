//! Elements: the parts of a cluster that can fail or be needed.

pub(crate) mod guest;
pub mod pattern;
pub mod purpose;
pub mod vlan_set;

use std::fmt;
use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use crate::element::purpose::Purpose;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};

/// A part of the cluster that can fail or be needed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Element {
    Cluster,
    Node(NodeName),
    /// A network interface of any kind: port, bond, bridge, VLAN.
    Iface(NodeName, IfaceName),
    /// One VLAN on one interface, as a bridge or its port carries it.
    Vlan(NodeName, IfaceName, u16),
    /// A corosync network: link N of all nodes.
    Network(LinkNumber),
    /// The connection from `from` to `to` on one corosync link, as `from` sees it.
    Knet {
        from: NodeName,
        to: NodeName,
        link: LinkNumber,
    },
    /// By its identity: declared name, LLDP chassis or LACP system.
    Switch(String),
    /// All switches that share this LACP system id, such as an MLAG pair.
    LacpSystem(String),
    /// The connection between two switches, each by its id or its label.
    SwitchLink(String, String),
    /// The switches that no node can identify, treated as one.
    UnknownSwitches,
    /// A VLAN on every node and switch.
    SiteVlan(VlanId),
    Qdevice,
    /// The votes that may still be lost.
    Margin,
    /// A service of the HA manager: `vm:100`.
    Service(String),
    /// A guest by its number.
    Guest(u32),
    /// An OSD, monitor or other daemon of Ceph, `osd.3`, or one of its complaints: `OSD_DOWN`.
    Ceph(String),
    /// A storage, by its id in `storage.cfg`.
    Storage(String),
    /// A router that several nodes use, by its address.
    Gateway(String),
    /// One node's path for one purpose.
    Need(NodeName, Purpose),
    /// A node's place in corosync's quorate membership.
    Membership(NodeName),
    /// The cluster file system, `/etc/pve`, on one node.
    Pmxcfs(NodeName),
    /// A node's local resource manager, `pve-ha-lrm`.
    Lrm(NodeName),
    /// The synchronisation of a node's clock.
    Clock(NodeName),
    /// The next start of corosync and pmxcfs on a node.
    NextStart(NodeName),
    /// The replication jobs of a node's guests.
    Replication(NodeName),
    /// The HA manager.
    Ha,
    /// Ceph as a whole.
    CephCluster,
    /// Quorate's agent on a node.
    Agent(NodeName),
    Collector(CollectorPart),
}

/// A part of Quorate's collector.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CollectorPart {
    /// The ledger, on SQLite or on PostgreSQL.
    Store,
    /// The records in the store. Their fault is that the database has gone back to an older state.
    History,
    /// One of the collectors that share a store.
    Member(String),
    Configuration,
    /// The routes with this pattern in their `clusters`.
    Route(String),
    Receiver(String),
    Version,
    /// The files, tokens and backups that a person must renew.
    Renewals,
    /// The code that finds faults.
    Diagnosis,
}

impl fmt::Display for CollectorPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store => f.write_str("the store"),
            Self::History => f.write_str("the store's history"),
            Self::Member(name) => write!(f, "member {name}"),
            Self::Configuration => f.write_str("the configuration"),
            Self::Route(pattern) => write!(f, "route for {pattern}"),
            Self::Receiver(name) => write!(f, "receiver {name}"),
            Self::Version => f.write_str("the collector's version"),
            Self::Renewals => f.write_str("renewals"),
            Self::Diagnosis => f.write_str("the diagnosis"),
        }
    }
}

impl From<&NodeName> for Element {
    fn from(node: &NodeName) -> Self {
        Self::Node(node.clone())
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Node(node) => write!(f, "{node}"),
            Self::Iface(node, iface) => write!(f, "{node}/{iface}"),
            Self::Vlan(node, iface, vlan) => write!(f, "{node}/{iface} VLAN {vlan}"),
            Self::Network(link) => write!(f, "corosync network {link}"),
            Self::Knet { from, to, link } => write!(f, "{from} to {to} over link {link}"),
            Self::Switch(name) => write!(f, "switch {name}"),
            Self::LacpSystem(id) => write!(f, "LACP system {id}"),
            Self::SwitchLink(one, other) => write!(f, "switch link {one}/{other}"),
            Self::UnknownSwitches => f.write_str("the unknown switches"),
            Self::SiteVlan(id) => write!(f, "VLAN {id}"),
            Self::Qdevice => f.write_str("qdevice"),
            Self::Margin => f.write_str("spare votes"),
            Self::Service(service) => f.write_str(service),
            Self::Guest(number) => write!(f, "guest {number}"),
            Self::Ceph(daemon) => f.write_str(daemon),
            Self::Storage(id) => write!(f, "storage {id}"),
            Self::Gateway(address) => write!(f, "gateway {address}"),
            Self::Need(node, purpose) => write!(f, "{purpose} on {node}"),
            Self::Membership(node) => write!(f, "the membership of {node}"),
            Self::Pmxcfs(node) => write!(f, "pmxcfs on {node}"),
            Self::Lrm(node) => write!(f, "pve-ha-lrm on {node}"),
            Self::Clock(node) => write!(f, "the clock of {node}"),
            Self::NextStart(node) => write!(f, "the next start of corosync on {node}"),
            Self::Replication(node) => write!(f, "replication on {node}"),
            Self::Ha => f.write_str("HA"),
            Self::CephCluster => f.write_str("Ceph"),
            Self::Agent(node) => write!(f, "the agent on {node}"),
            Self::Collector(part) => part.fmt(f),
        }
    }
}

impl Element {
    pub fn knet(from: &NodeName, to: &NodeName, link: LinkNumber) -> Self {
        Self::Knet {
            from: from.clone(),
            to: to.clone(),
            link,
        }
    }

    /// The nodes that this element belongs to.
    pub fn nodes(&self) -> Vec<&NodeName> {
        match self {
            Self::Node(node)
            | Self::Iface(node, _)
            | Self::Vlan(node, _, _)
            | Self::Need(node, _)
            | Self::Membership(node)
            | Self::Pmxcfs(node)
            | Self::Lrm(node)
            | Self::Agent(node)
            | Self::NextStart(node)
            | Self::Replication(node)
            | Self::Clock(node) => vec![node],
            Self::Knet { from, to, .. } => vec![from, to],
            Self::Cluster
            | Self::Network(_)
            | Self::Switch(_)
            | Self::LacpSystem(_)
            | Self::SwitchLink(..)
            | Self::UnknownSwitches
            | Self::SiteVlan(_)
            | Self::Qdevice
            | Self::Margin
            | Self::Service(_)
            | Self::Guest(_)
            | Self::Ha
            | Self::CephCluster
            | Self::Collector(_)
            | Self::Ceph(_)
            | Self::Storage(_)
            | Self::Gateway(_) => Vec::new(),
        }
    }

    /// The node that this element belongs to, if there is exactly one.
    pub fn node(&self) -> Option<&NodeName> {
        match self.nodes().as_slice() {
            [node] => Some(*node),
            _ => None,
        }
    }

    /// The node and the name of an interface.
    pub fn interface(&self) -> Option<(&NodeName, &IfaceName)> {
        match self {
            Self::Iface(node, name) => Some((node, name)),
            _ => None,
        }
    }

    /// Whether both are the same part of a node, such as `pve-01/bond0` and `pve-02/bond0`.
    pub fn is_counterpart_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Iface(_, own), Self::Iface(_, other)) => own == other,
            (Self::Vlan(_, own, own_id), Self::Vlan(_, other, id)) => (own, own_id) == (other, id),
            (Self::Need(_, own), Self::Need(_, other)) => own == other,
            _ => self.node().is_some() && discriminant(self) == discriminant(other),
        }
    }

    /// Whether `self` is or contains `other`, so that losing `self` also loses `other`.
    pub fn holds(&self, other: &Self) -> bool {
        if self == other || *self == Self::Cluster {
            return true;
        }
        match (self, other) {
            (
                Self::Node(node),
                Self::Iface(of, _)
                | Self::Vlan(of, _, _)
                | Self::Need(of, _)
                | Self::Membership(of)
                | Self::Pmxcfs(of)
                | Self::Lrm(of)
                | Self::Clock(of),
            ) => node == of,
            (Self::Node(node), Self::Knet { from, to, .. }) => node == from || node == to,
            (Self::CephCluster, Self::Ceph(_)) | (Self::Ha, Self::Service(_) | Self::Lrm(_)) => {
                true
            }
            (Self::Network(network), Self::Knet { link, .. }) => network == link,
            // An OSD without the public network is down, and leaves the cluster network too.
            (Self::Need(node, Purpose::CephPublic), Self::Need(of, Purpose::CephCluster)) => {
                node == of
            }
            (Self::Iface(node, iface), Self::Vlan(of, on, _)) => (node, iface) == (of, on),
            _ => false,
        }
    }
}

//! The parts that can fail, and their names.

use std::fmt;

use serde::{Deserialize, Serialize};

use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};

/// A part of the cluster that can fail.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    Node(NodeName),
    /// A port, bond, bridge or VLAN interface of a node.
    Iface(NodeName, IfaceName),
    /// A switch, by its id or its label.
    Switch(String),
    /// All switches that share this LACP system id, such as an MLAG pair.
    System(String),
    /// The connection between two switches, each by its id or its label.
    SwitchLink(String, String),
    /// All unknown switches, treated as one.
    UnknownSwitches,
    /// A VLAN, on every node and in the network.
    Vlan(VlanId),
    /// A corosync network: link N of all nodes.
    Network(LinkNumber),
    Qdevice,
}

/// The way in which a part fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureMode {
    /// The carrier is lost.
    Dark,
    /// The carrier stays up, but no traffic passes.
    Mute,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Failure {
    pub part: Part,
    pub mode: FailureMode,
}

impl Failure {
    pub fn dark(part: Part) -> Self {
        let mode = FailureMode::Dark;
        Self { part, mode }
    }

    pub fn mute(part: Part) -> Self {
        let mode = FailureMode::Mute;
        Self { part, mode }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.mode {
            FailureMode::Dark => write!(f, "{}", self.part),
            FailureMode::Mute => write!(f, "{}, mute", self.part),
        }
    }
}

/// A set of failures that happen at once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hypothesis {
    pub failures: Vec<Failure>,
}

impl Hypothesis {
    pub fn dark(parts: impl IntoIterator<Item = Part>) -> Self {
        let failures = parts.into_iter().map(Failure::dark).collect();
        Self { failures }
    }
}

impl Part {
    /// Returns the kind and the name: `("node", "pve-03")`. The name is empty for a part that
    /// exists only once.
    pub(super) fn kind_and_name(&self) -> (&'static str, String) {
        match self {
            Self::Node(node) => ("node", node.to_string()),
            Self::Iface(node, iface) => ("interface", format!("{node}/{iface}")),
            Self::Switch(id) => ("switch", id.clone()),
            Self::System(id) => ("LACP system", id.clone()),
            Self::SwitchLink(one, other) => ("switch link", format!("{one}/{other}")),
            Self::UnknownSwitches => ("unknown switch", String::new()),
            Self::Vlan(id) => ("VLAN", id.to_string()),
            Self::Network(link) => ("corosync network", link.to_string()),
            Self::Qdevice => ("qdevice", String::new()),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind_and_name() {
            (kind, name) if name.is_empty() => f.write_str(kind),
            (kind, name) => write!(f, "{kind} {name}"),
        }
    }
}

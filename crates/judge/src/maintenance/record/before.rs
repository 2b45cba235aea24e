//! The health of nodes when a maintenance was taken. The reserved nodes, or the ports on the
//! reserved switch, must return to this state.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::network::bond::BondMode;
use health::element::Element;
use health::state::CephCounts;
use health::topology::PortId;

/// The health of a node when its maintenance was taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthBefore {
    /// The boot id of the running kernel. Empty if the node was not reporting.
    pub boot_id: String,
    /// The elements that did their job.
    pub serving: BTreeSet<Element>,
    pub ceph: CephCounts,
    /// `None` if the node did not report its interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<Inventory>,
}

/// The versions and the cards of a node, which an update can change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The running kernel.
    pub kernel: Option<String>,
    pub versions: BTreeMap<String, String>,
    /// The packages that were installed after the boot.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unbooted: BTreeSet<String>,
    pub cards: Vec<CardState>,
    pub bond_modes: BTreeMap<IfaceName, BondMode>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardState {
    pub name: IfaceName,
    /// The card's own address, not that of its bond.
    pub mac: Option<HardwareAddress>,
    pub driver: Option<String>,
    pub speed_mbps: Option<u32>,
    pub master: Option<IfaceName>,
    pub is_up: bool,
    /// Whether it is in a bond or a bridge, or serves a need.
    pub is_used: bool,
    /// Whether a link file or a udev rule fixes its name.
    pub is_pinned: bool,
    /// The receive and transmit errors since the boot.
    pub errors: u64,
}

impl CardState {
    pub(crate) fn is_in_service(&self) -> bool {
        self.is_used && self.is_up
    }
}

/// One difference between a node before and after its maintenance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub node: NodeName,
    pub sentence: String,
    /// Whether something that worked before does not work now.
    pub is_loss: bool,
}

/// A switch as it was when the maintenance was taken. It is stored because the switch behind a port
/// cannot be detected while the port is down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservedSwitch {
    /// The display name.
    pub name: String,
    /// The unique id. For a declared switch, this is its name.
    pub id: String,
    pub ports: BTreeSet<PortId>,
}

impl ReservedSwitch {
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.id == name
    }

    /// The nodes that are plugged into the switch.
    pub fn nodes(&self) -> BTreeSet<&NodeName> {
        self.ports.iter().map(|(node, _)| node).collect()
    }
}

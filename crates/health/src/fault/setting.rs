//! The faults of a node's network settings.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network_tests::Stop;

use crate::element::purpose::Purpose;
use crate::topology::Defect;
use crate::world::contradiction::Contradiction;
use crate::world::delay::Delay;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingFault {
    /// The configuration brings the interface up at boot, but it does not exist.
    Missing(InterfaceKind),
    LacksPorts(LackedPorts),
    /// A needed path is broken, although its cables are fine.
    Defect(Defect),
    /// A route leads these corosync links over an interface that does not have their address.
    Diverted {
        links: Vec<Purpose>,
        peers: BTreeSet<NodeName>,
    },
    /// LLDP contradicts a `[[switch]]` of collector.toml.
    Contradicted(Vec<Contradiction>),
    /// The switch took the port down while it was tested.
    ShutByTest,
    TestsStopped(Stop),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InterfaceKind {
    Bridge,
    Vlan,
    Other,
}

/// The ports that a bridge should have, and lacks. The usual cause is a renamed card.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LackedPorts {
    pub names: Vec<String>,
    /// Whether the node has one of them outside the bridge.
    pub exist: bool,
    pub has_uplink: bool,
    /// The cards that nothing uses.
    pub spare: Vec<IfaceName>,
}

impl SettingFault {
    pub(super) fn delay(&self) -> Delay {
        match self {
            Self::Defect(_) => Delay::SPREAD,
            _ => Delay::CONFIRM,
        }
    }
}

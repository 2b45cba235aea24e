//! The faults of a node's network settings.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::Stop;

use super::{Effect::*, Properties, Seen::*, VLAN_MISSING};
use crate::element::purpose::Purpose;
use crate::topology::Defect;
use crate::topology::PortFailure;
use crate::world::contradiction::Contradiction;
use crate::world::delay::Delay;

crate::rules! {
    BRIDGE_MISSING: "bridge-missing", Bridge, IfItLasts, Expected, ACCEPTABLE, "the bridge is back";
    BRIDGE_WITHOUT_PORT: "bridge-without-port", Bridge, IfItLasts, Expected, ACCEPTABLE, "the bridge has its ports again";
    PATH_BROKEN: "path-broken", Bridge, IfItLasts, Expected, ACCEPTABLE, "the path works again (or is no longer needed)";
    ROUTE_DIVERTED: "corosync-route-diverted", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "corosync's route is right again";
    SWITCH_CONTRADICTED: "switch-contradicted", Switch, IfItLasts, Expected, BINDING, "the cabling matches collector.toml again";
    FRAME_TESTS_STOPPED: "frame-tests-stopped", Switch, AtOnce, NeverExpected, BINDING, "frame tests are no longer stopped";
}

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
    pub(super) fn properties(&self) -> Properties {
        let read = |rule, effect| Properties::new(rule, Cause, effect, Delay::CONFIRM);
        match self {
            // If a path needs the interface, that path has a defect.
            Self::Missing(InterfaceKind::Other) => {
                Properties::new(None, Cause, Breaks, Delay::CONFIRM)
            }
            Self::Missing(InterfaceKind::Vlan) => read(VLAN_MISSING, Breaks),
            Self::Missing(InterfaceKind::Bridge) => read(BRIDGE_MISSING, Breaks),
            Self::LacksPorts(ports) if ports.has_uplink => read(BRIDGE_WITHOUT_PORT, Impairs),
            Self::LacksPorts(_) => read(BRIDGE_WITHOUT_PORT, Cuts(PortFailure::NoCarrier)),
            Self::Defect(_) => Properties::new(PATH_BROKEN, Cause, Breaks, Delay::SPREAD),
            Self::Diverted { .. } => read(ROUTE_DIVERTED, Impairs),
            Self::Contradicted(_) => read(SWITCH_CONTRADICTED, Impairs),
            Self::ShutByTest => read(FRAME_TESTS_STOPPED, Interrupts),
            Self::TestsStopped(_) => read(FRAME_TESTS_STOPPED, Harmless),
        }
    }
}

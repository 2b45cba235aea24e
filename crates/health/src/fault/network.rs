//! The faults of switches, VLANs, MTUs, addresses and cards that a node can read.

use core::net::IpAddr;
use std::collections::BTreeSet;

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};
use facts::network::bond::BondMode;
use facts::system::agent::WorkingCard;

use super::{Effect::*, Properties, Seen::*, count};
use crate::element::Element;
use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::element::vlan_set::VlanSet;
use crate::topology::PortId;
use crate::world::PortSignal;
use crate::world::delay::Delay;

crate::rules! {
    SWITCH_DOWN: "switch-down", Switch, AtOnce, ExpectedOnTarget, ACCEPTABLE, "the links are back";
    MTU_MISMATCH: "mtu-mismatch", Mtu, IfItLasts, Expected, ACCEPTABLE, "large frames pass again";
    VLAN_MISSING: "vlan-missing", Vlan, IfItLasts, Expected, ACCEPTABLE, "the VLANs in use are complete again";
    ADDRESS_DUPLICATE: "address-duplicate", Address, IfItLasts, NeverExpected, ACCEPTABLE, "only one machine uses the address";
    PORT_CHANGED: "port-changed", Bridge, IfItLasts, Expected, BINDING, "the configuration matches its cards again";
    BOND_LEFT_LACP: "bond-left-lacp", Bond, IfItLasts, Expected, ACCEPTABLE, "the bond carries traffic again";
}

/// The time in which all agents reach a collector that has just started.
const CONNECT_MS: u64 = 10_000;
/// The time in which knet's pings notice that a peer is gone.
const PINGS_MS: u64 = 4_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkFault {
    Switch(SwitchFault),
    Vlans(MissingVlans),
    /// The MTUs that do not fit at one place. The first one decides the headline and the delay.
    Mtu(Vec<MtuMismatch>),
    /// Neighbour entries for `address` alternate between these hardware addresses.
    SharedIp {
        address: IpAddr,
        macs: BTreeSet<HardwareAddress>,
        /// `None` if the faulty guest competes with a machine outside the cluster.
        intruder: Option<Intruder>,
    },
    SharedMac(MacConflict),
    CardsChanged {
        cards: Vec<ChangedCard>,
        /// The bonds, bridges and VLAN interfaces that have no card left, from the lowest.
        stranded: Vec<IfaceName>,
        /// The first of those that still exists, and had only these cards as its ports.
        emptied: Option<IfaceName>,
    },
    /// The bond was changed to this `mode`, and lost its network with that.
    LeftLacp {
        mode: BondMode,
        /// The corosync link that lost its peers. `None` if the agent fell silent instead.
        link: Option<LinkNumber>,
    },
}

impl NetworkFault {
    pub(super) fn properties(&self) -> Properties {
        let impairs = |rule, seen, delay| Properties::new(rule, seen, Impairs, delay);
        match self {
            Self::Switch(switch) => switch.properties(),
            // Interfaces come and go for a moment while guests start and `ifreload` runs.
            Self::Vlans(vlans) if vlans.evidence.is_certain() => {
                impairs(VLAN_MISSING, Cause, Delay::SPREAD)
            }
            Self::Mtu(all) if matches!(all.first(), Some(MtuMismatch::Guest { .. })) => {
                impairs(MTU_MISMATCH, Cause, Delay::SPREAD)
            }
            Self::Vlans(_) => impairs(VLAN_MISSING, Cause, Delay::CONFIRM),
            Self::Mtu(_) => impairs(MTU_MISMATCH, Cause, Delay::CONFIRM),
            Self::SharedIp { .. } | Self::SharedMac(_) => {
                impairs(ADDRESS_DUPLICATE, Cause, Delay::CONFIRM)
            }
            // A card that is gone has also lost its settings.
            Self::CardsChanged { .. } => impairs(PORT_CHANGED, Change, Delay::CONFIRM),
            Self::LeftLacp { .. } => {
                impairs(BOND_LEFT_LACP, Cause, Delay::CONFIRM.after_timer(PINGS_MS))
            }
        }
    }

    pub(super) fn magnitudes(&self) -> Vec<u32> {
        match self {
            Self::Switch(switch) => count(switch.ports.len()),
            Self::Vlans(vlans) => VlanSet::from_iter(vlans.lacked.iter().map(|(_, vlan)| *vlan))
                .bounds()
                .collect(),
            Self::Mtu(mismatches) => {
                let mut sizes = Vec::from_iter(mismatches.iter().flat_map(MtuMismatch::sizes));
                let mut known = BTreeSet::new();
                sizes.retain(|bytes| known.insert(*bytes));
                sizes
            }
            Self::SharedIp { .. }
            | Self::SharedMac(_)
            | Self::CardsChanged { .. }
            | Self::LeftLacp { .. } => Vec::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchFault {
    pub symptom: SwitchSymptom,
    /// The ports that fail with the switch.
    pub ports: Vec<(PortId, PortSignal)>,
    /// Whether no node that reports has quorum.
    pub has_no_quorum: bool,
    /// Whether a node that may still have a link has not reported to this collector yet.
    pub awaits_reports: bool,
}

impl SwitchFault {
    fn properties(&self) -> Properties {
        let (seen, effect, mut delay) = match self.symptom {
            SwitchSymptom::AllLinksLost => (Outage, Breaks, Delay::AT_ONCE),
            SwitchSymptom::MostLinksLost | SwitchSymptom::Unidentified => {
                (Outage, Breaks, Delay::CONFIRM)
            }
            SwitchSymptom::SomeLinksLost { .. } => (Outage, Impairs, Delay::CONFIRM),
            SwitchSymptom::LacpUnanswered | SwitchSymptom::NodesSilent => {
                (Cause, Breaks, Delay::CONFIRM)
            }
            SwitchSymptom::Flaps => (Cause, Impairs, Delay::CONFIRM),
        };
        if self.awaits_reports {
            delay = Delay::timer(CONNECT_MS);
        }
        Properties::new(SWITCH_DOWN, seen, effect, delay)
    }
}

/// The ways in which a switch fails. `of` is the number of all ports that nodes have there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwitchSymptom {
    AllLinksLost,
    /// Too few ports still report a link to rule out that it is down.
    MostLinksLost,
    LacpUnanswered,
    /// Exactly its nodes went silent together.
    NodesSilent,
    Flaps,
    SomeLinksLost {
        of: usize,
    },
    /// Ports whose switch is unknown lost their links together.
    Unidentified,
}

/// The VLANs that one bridge or port lacks, by one kind of evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingVlans {
    /// The interface that the evidence is about: an uplink, the bridge itself, or a port.
    pub interface: IfaceName,
    pub evidence: VlanEvidence,
    /// Each VLAN with the interface that lacks it.
    pub lacked: Vec<(IfaceName, VlanId)>,
}

impl MissingVlans {
    /// Returns an element for each missing VLAN.
    pub(crate) fn elements(&self, node: &NodeName) -> BTreeSet<Element> {
        let mut elements = BTreeSet::new();
        for (interface, vlan) in &self.lacked {
            elements.insert(Element::Vlan(node.clone(), interface.clone(), vlan.get()));
        }
        elements
    }
}

/// How it is known that a VLAN is missing. Only the first two are certain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VlanEvidence {
    NotOnBridge {
        bridge: IfaceName,
        kind: BridgeKind,
    },
    /// A VLAN interface on the uplink receives the frames before the bridge does.
    Taken {
        bridge: IfaceName,
        by: IfaceName,
    },
    /// The switch does not announce it by LLDP, but does to most nodes. It may carry it anyway.
    NotAnnounced {
        announced: usize,
        nodes: usize,
        switch: Option<String>,
        switch_port: Option<String>,
    },
}

impl VlanEvidence {
    pub fn is_certain(&self) -> bool {
        match self {
            Self::NotOnBridge { .. } | Self::Taken { .. } => true,
            Self::NotAnnounced { .. } => false,
        }
    }

    /// Returns a sort key that puts the strongest kind of evidence first.
    pub(crate) fn weakness(&self) -> u8 {
        match self {
            Self::NotOnBridge { .. } => 0,
            Self::Taken { .. } => 1,
            Self::NotAnnounced { .. } => 2,
        }
    }
}

/// The ways in which a bridge can lack a VLAN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BridgeKind {
    /// The uplink of a VLAN-aware bridge is no member.
    VlanAware,
    /// A VLAN-aware bridge is no member itself, so the node's own interface on it gets nothing.
    VlanAwareSelf,
    /// The bridge is not VLAN-aware, and Proxmox VE cannot add a VLAN interface to an uplink.
    Traditional,
    OpenVswitch,
}

/// One reason to think that an MTU is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MtuMismatch {
    /// The bond, bridge or VLAN `upper` on top of the interface has a larger MTU.
    Stacked {
        mtu: InterfaceMtu,
        upper: InterfaceMtu,
    },
    /// A guest's card has a larger MTU than the way out of the node.
    Guest {
        mtu: InterfaceMtu,
        wanted_bytes: u32,
        guest: u32,
        /// Whether the guest runs elsewhere, and HA could move it here.
        is_arriving: bool,
        purpose: Purpose,
    },
    /// Most nodes of a segment have another MTU than `top`, this node's interface in it.
    Odd {
        mtu: InterfaceMtu,
        top: IfaceName,
        usual_bytes: u32,
        segment: Segment,
    },
    /// No MTU has a majority, so nobody is blamed.
    Tie(Segment),
}

impl MtuMismatch {
    /// Returns the interfaces of several nodes that were compared, if any were.
    pub fn segment(&self) -> Option<&Segment> {
        match self {
            Self::Odd { segment, .. } | Self::Tie(segment) => Some(segment),
            Self::Stacked { .. } | Self::Guest { .. } => None,
        }
    }

    /// Returns the present readings that show it.
    pub(crate) fn readings(&self) -> Vec<&InterfaceMtu> {
        let mut readings = match self {
            Self::Stacked { mtu, upper } => vec![mtu, upper],
            Self::Guest { mtu, .. } | Self::Odd { mtu, .. } => vec![mtu],
            Self::Tie(_) => Vec::new(),
        };
        readings.extend(self.segment().iter().flat_map(|segment| &segment.peers));
        readings.retain(|mtu| mtu.is_live);
        readings
    }

    /// Returns the MTUs that do not fit together.
    pub fn sizes(&self) -> Vec<u32> {
        match self {
            Self::Stacked { mtu, upper } => vec![mtu.bytes, upper.bytes],
            Self::Guest {
                mtu,
                wanted_bytes: other,
                ..
            }
            | Self::Odd {
                mtu,
                usual_bytes: other,
                ..
            } => vec![mtu.bytes, *other],
            Self::Tie(segment) => segment.peers.iter().map(|peer| peer.bytes).collect(),
        }
    }
}

/// The MTU of one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceMtu {
    pub node: NodeName,
    pub name: IfaceName,
    pub bytes: u32,
    /// Whether it counts as a present reading. A peer that is silent or has no link keeps its last
    /// known MTU, so that a reboot does not move the blame.
    pub is_live: bool,
}

impl InterfaceMtu {
    pub(crate) fn element(&self) -> Element {
        Element::Iface(self.node.clone(), self.name.clone())
    }
}

/// The interfaces of several nodes that exchange frames without a router.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    pub purpose: Purpose,
    pub peers: Vec<InterfaceMtu>,
}

/// The machine that answers for a node's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intruder {
    /// There is at least one.
    pub macs: Vec<HardwareAddress>,
    pub guest: Option<u32>,
    pub is_node: bool,
}

/// The interfaces and guests that take each other's traffic, because they share hardware addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MacConflict {
    pub macs: Vec<HardwareAddress>,
    pub interfaces: BTreeSet<PortId>,
    pub guests: BTreeSet<Guest>,
}

/// A configured card that once worked, and has another name now or is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedCard {
    pub card: WorkingCard,
    /// `None` if the card is gone.
    pub new_name: Option<IfaceName>,
}

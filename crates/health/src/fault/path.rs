//! The faults that show only on paths, each at the place that the localiser has found.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Family;

use super::{Effect::*, GUEST_CUT_OFF, MTU_MISMATCH, Properties, Rate, Seen::*, VLAN_MISSING};
use crate::element::purpose::Purpose;
use crate::element::vlan_set::VlanSet;
use crate::topology::locate::Figures;
use crate::topology::tested::Detour;
use crate::world::delay::Delay;
use crate::world::knet::NodePair;
use crate::world::place::{FaultyPart, Place};
use crate::world::transfer::Transfer;

crate::rules! {
    BRIDGE_LOOP: "bridge-loop", Switch, IfItLasts, NeverExpected, ACCEPTABLE, "the loop is gone";
    PATH_TEST_FAILED: "path-test-failed", PacketLoss, IfItLasts, Expected, ACCEPTABLE, "no test fails there any more";
    GATEWAY_DOWN: "gateway-down", Address, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "the gateway answers again";
    PORT_UNREACHABLE: "port-unreachable", Port, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "the node is reachable over it again";
    KNET_NETWORK_DOWN: "corosync-network-down", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "the network is up again";
    KNET_LINK_DOWN: "corosync-link-down", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "the corosync link is up again";
    KNET_ONE_WAY_LINK: "corosync-one-way-link", CorosyncLink, IfItLasts, Expected, ACCEPTABLE, "the link works both ways again";
    RETRANSMITS: "corosync-retransmits", PacketLoss, IfItLasts, Expected, BINDING, "corosync's retransmits have stopped";
    KNET_PACKET_LOSS: "corosync-packet-loss", PacketLoss, IfItLasts, Expected, ACCEPTABLE, "corosync loses no packets any more";
    KNET_LINK_FLAPPING: "corosync-link-flapping", CorosyncLink, IfItLasts, Expected, BINDING, "the corosync link is stable again";
    KNET_LATENCY: "corosync-latency", PacketLoss, IfItLasts, Expected, ACCEPTABLE, "corosync's latency is normal again";
}

/// An agent repeats a failed round of echo tests after this time.
const NEXT_ROUND_MS: u64 = 10_000;
const NEXT_LISTING_MS: u64 = Family::GuestTraffic.read_every_s() * 1_000;
/// knet starts with small packets on a new link, and probes larger ones at this interval.
const PMTUD_INTERVAL_MS: u64 = 60_000;

/// A place that loses the nodes' or the guests' traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathFault {
    pub trouble: Trouble,
    pub place: Place,
    pub figures: Figures,
    /// The needs whose traffic passes the place now.
    pub users: BTreeSet<(NodeName, Purpose)>,
    /// Those of them whose guests are known to be cut off.
    pub cut_off: BTreeSet<(NodeName, Purpose)>,
    /// False if the tests fail only in VLANs that just other nodes use.
    pub is_needed: bool,
    /// Whether traffic fills the place, and so explains a light loss.
    pub is_congested: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trouble {
    /// No test packet passes.
    Mute,
    /// Tagged frames of some VLANs are lost, while others pass.
    LacksVlans,
    /// Untagged frames are lost, while some tagged ones pass.
    LacksUntagged,
    Lossy,
    /// A bond that checks only the carrier loses packets.
    BlindBond,
    /// Packets of this size are lost, while small ones pass.
    Narrow(u32),
    Detour(Detour),
    /// VXLAN passes nothing, while the network below it works.
    Tunnels,
    /// Only the traffic of guests shows it.
    GuestsCutOff,
    /// One server of a storage is lost, while another answers.
    ServerLost,
    /// The peers have lost a silent node on its agent's card, and still reach it elsewhere.
    Unreachable,
    /// A cable of a routed mesh has its link, but the routing daemons have stopped using it.
    Unrouted,
    /// The gateway does not answer ARP or neighbour discovery, or has stopped answering one node.
    NoGateway(IpAddr),
}

/// Corosync connections that have the same trouble, and one likely cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnetFault {
    pub trouble: KnetTrouble,
    pub place: Place,
    /// Retransmits have none, because they concern the whole ring.
    pub pairs: BTreeSet<NodePair>,
    /// Whether they are all connections of a network of at least three nodes.
    pub is_whole_network: bool,
    /// The backup or migration that shares a port with them.
    pub transfer: Option<Transfer>,
    /// How long it must last. That depends on corosync's timers, and on how many nodes see it.
    pub delay: Delay,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KnetTrouble {
    /// It has the number of networks that still connect some nodes.
    Down {
        networks_left: usize,
    },
    /// In each pair, the first node does not hear the second, although the second hears it.
    OneWay(Vec<[NodeName; 2]>),
    Flaps(Rate),
    Slow {
        us: u64,
    },
    Lossy {
        permille: u64,
    },
    /// knet has measured a smaller MTU than the interfaces at both ends have.
    Narrow {
        passes: u32,
        allowed: u32,
    },
    /// Each of these nodes has repeated so many messages in the last ten minutes.
    Retransmits(BTreeMap<NodeName, u64>),
}

/// The signs of a network loop. A guest can forge each of them, so only its harm makes it an alarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoopFault {
    pub sign: LoopSign,
    /// The ports that show it.
    pub ports: BTreeMap<NodeName, BTreeSet<IfaceName>>,
    /// The guests whose own frames come back, each with its node and the port at which they arrive.
    pub returned_guests: Vec<(NodeName, u32, IfaceName)>,
    /// Whether packets or members are lost on the looped network.
    pub has_loss: bool,
    /// The nodes whose agents it has silenced.
    pub cut_off: BTreeSet<NodeName>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoopSign {
    Flood {
        frames_per_s: u64,
    },
    /// The kernel's newest line about its own frames, for each node.
    OwnFrames(BTreeMap<NodeName, String>),
    /// The port has lately joined this bridge, which had an uplink already.
    SecondUplink(IfaceName),
    /// The port of this guest sends frames with the node's address.
    FromGuest {
        id: u32,
        line: String,
    },
}

impl PathFault {
    pub(crate) fn new(trouble: Trouble, place: Place) -> Self {
        Self {
            trouble,
            place,
            figures: Figures::default(),
            users: BTreeSet::new(),
            cut_off: BTreeSet::new(),
            is_needed: true,
            is_congested: false,
        }
    }

    pub(super) fn properties(&self) -> Properties {
        let (rule, delay) = match self.trouble {
            // The daemons find each other again after a restart.
            Trouble::Unrouted => (PATH_TEST_FAILED, Delay::LASTING),
            // The links of a node that has lost power go down one after the other.
            Trouble::Unreachable => (PORT_UNREACHABLE, Delay::PINGS_NOTICE),
            // The kernel tries again several times. One node's warning is sent later anyway.
            Trouble::NoGateway(_) if self.place.ports().len() > 1 => (GATEWAY_DOWN, Delay::LASTING),
            Trouble::NoGateway(_) => (GATEWAY_DOWN, Delay::CONFIRM),
            // The nodes list what they hear at different times, and only all lists show the extent.
            Trouble::GuestsCutOff => (GUEST_CUT_OFF, Delay::timer(NEXT_LISTING_MS)),
            Trouble::LacksVlans => (VLAN_MISSING, self.delay_of_tests()),
            Trouble::Narrow(_) => (MTU_MISMATCH, self.delay_of_tests()),
            Trouble::Mute
            | Trouble::LacksUntagged
            | Trouble::Lossy
            | Trouble::BlindBond
            | Trouble::Detour(_)
            | Trouble::Tunnels
            | Trouble::ServerLost => (PATH_TEST_FAILED, self.delay_of_tests()),
        };

        // A node reads a detour, and the traffic that fills a port.
        let seen = if let Trouble::Detour(_) = self.trouble {
            Change
        } else if self.is_congested {
            Cause
        } else {
            Symptom
        };
        // A failed probe shows that a place loses something, not that all of it is broken. The
        // needs that it breaks have their own evidence.
        let effect = if self.is_needed { Drops } else { Harmless };
        Properties::new(rule, seen, effect, delay)
    }

    fn delay_of_tests(&self) -> Delay {
        let is_located = self.place.is_at_ends
            || matches!(
                self.place.part,
                FaultyPart::Servers {
                    storage: Some(_),
                    ..
                }
            );
        if self.is_congested {
            // A transfer overflows queues until it ends.
            Delay::TREND
        } else if !is_located && self.place.ports().len() <= 2 && !self.figures.is_heavy_loss() {
            // The next round of a third node often tells which of two ports it is.
            Delay::LASTING
        } else {
            Delay::CONFIRM.after_timer(NEXT_ROUND_MS)
        }
    }

    pub(super) fn magnitudes(&self) -> Vec<u32> {
        let vlans = VlanSet::from_iter(self.place.ends.keys().filter_map(|end| end.vlan));
        let mut values = Vec::from_iter(vlans.bounds());
        if let Trouble::Narrow(bytes) = self.trouble {
            values.push(bytes);
        }
        values
    }
}

impl Trouble {
    /// Returns the kind of fact that shows it.
    pub(crate) fn family(&self) -> Family {
        match self {
            Self::Unreachable => Family::Links,
            Self::NoGateway(_) | Self::Unrouted => Family::Routes,
            Self::GuestsCutOff => Family::GuestTraffic,
            Self::Mute
            | Self::LacksVlans
            | Self::LacksUntagged
            | Self::Lossy
            | Self::BlindBond
            | Self::Narrow(_)
            | Self::Detour(_)
            | Self::Tunnels
            | Self::ServerLost => Family::Tests,
        }
    }
}

impl KnetTrouble {
    /// Whether corosync cannot use the connection at all.
    pub(crate) fn is_outage(&self) -> bool {
        match self {
            Self::Down { .. } | Self::OneWay(_) => true,
            Self::Flaps(_)
            | Self::Slow { .. }
            | Self::Lossy { .. }
            | Self::Narrow { .. }
            | Self::Retransmits(_) => false,
        }
    }
}

impl KnetFault {
    pub(super) fn properties(&self) -> Properties {
        let (rule, seen) = match self.trouble {
            KnetTrouble::Down { .. } if self.is_whole_network => (KNET_NETWORK_DOWN, Symptom),
            KnetTrouble::Down { .. } => (KNET_LINK_DOWN, Symptom),
            KnetTrouble::OneWay(_) => (KNET_ONE_WAY_LINK, Symptom),
            KnetTrouble::Flaps(_) => (KNET_LINK_FLAPPING, Symptom),
            KnetTrouble::Slow { .. } => (KNET_LATENCY, Spike),
            KnetTrouble::Lossy { .. } => (KNET_PACKET_LOSS, Symptom),
            KnetTrouble::Narrow { .. } => (MTU_MISMATCH, Spike),
            KnetTrouble::Retransmits(_) => (RETRANSMITS, Symptom),
        };
        Properties::new(rule, seen, Drops, self.delay)
    }

    pub(super) fn magnitudes(&self) -> Vec<u32> {
        match self.trouble {
            KnetTrouble::Narrow { passes, allowed } => vec![passes, allowed],
            KnetTrouble::Down { .. }
            | KnetTrouble::OneWay(_)
            | KnetTrouble::Flaps(_)
            | KnetTrouble::Slow { .. }
            | KnetTrouble::Lossy { .. }
            | KnetTrouble::Retransmits(_) => Vec::new(),
        }
    }

    pub(crate) const NARROW_DELAY: Delay = Delay::LASTING.after_timer(PMTUD_INTERVAL_MS);

    /// Returns those nodes of one of its connections at which the fault can be.
    pub(crate) fn suspects_in<'p>(&self, pair: &'p NodePair) -> Vec<&'p NodeName> {
        let mut nodes = vec![&pair.one, &pair.other];
        if let FaultyPart::Node(node) = &self.place.part {
            nodes.retain(|name| node == *name);
        } else if self.place.is_at_ends {
            nodes.retain(|name| self.place.ends.keys().any(|end| end.node == **name));
        }
        nodes
    }

    pub fn links(&self) -> BTreeSet<LinkNumber> {
        self.pairs.iter().map(|pair| pair.link).collect()
    }
}

impl LoopFault {
    pub fn does_harm(&self) -> bool {
        self.has_loss || !self.cut_off.is_empty()
    }

    pub(super) fn properties(&self) -> Properties {
        let (seen, delay) = match self.sign {
            // The other nodes may be about to report the same loop.
            LoopSign::OwnFrames(_) if self.ports.len() == 1 => {
                (Cause, Delay::timer(Self::JOURNAL_REPORTS_MS))
            }
            LoopSign::SecondUplink(_) => (Change, Delay::CONFIRM),
            LoopSign::OwnFrames(_) | LoopSign::Flood { .. } | LoopSign::FromGuest { .. } => {
                (Cause, Delay::CONFIRM)
            }
        };
        let effect = if self.does_harm() { Drops } else { Harmless };
        Properties::new(BRIDGE_LOOP, seen, effect, delay)
    }

    /// The longest time that an agent takes to report a journal line.
    pub(crate) const JOURNAL_REPORTS_MS: u64 = 15_000;
}

//! The VLANs in which a bridge receives nothing, although the same bridge of other nodes does.

use std::collections::{BTreeMap, BTreeSet};

use facts::bridge::{Bridge, BridgePort, LearntAddresses};
use facts::guests::GuestNet;
use facts::link::{BridgePortState, Link};
use facts::name::{IfaceName, VlanId};
use facts::report::Facts as _;
use jiff::SignedDuration;

use super::{MissingVlan, is_carried, uplinks};
use crate::cluster::FreshNode;
use crate::fault::VlanEvidence;
use crate::world::World;
use crate::world::traffic::{carried_at, has_listened_for};

/// The number of other nodes that must have traffic in a VLAN that this node has never used.
const MIN_PEERS: usize = 3;
/// The number of addresses in a quiet VLAN. Its stations can send nothing to a node for a long time.
const QUIET_ADDRESSES: u32 = 2;
/// The time in which a guest that has just started gets its first answer.
const GUEST_BOOTS_MS: u64 = 180_000;
/// The time in which even an idle guest gets an answer. NTP clients ask at least every 35 minutes.
const GUEST_IDLES_MS: u64 = 2_400_000;
/// The time in which a bridge forgets the addresses that a stopped guest has talked to.
const AGEING_MS: u64 = Bridge::AGEING.as_secs().cast_unsigned() * 1_000;
/// A VLAN that a port has carried within this time was not just unused.
const RECENT: SignedDuration = SignedDuration::from_hours(1);

/// A VLAN of a VLAN-aware bridge, or `None` for all traffic of another bridge.
type Segment = Option<VlanId>;

/// The addresses that one node's bridge has learnt on its uplinks.
struct Listener<'a> {
    node: &'a FreshNode<'a>,
    bridge: &'a IfaceName,
    is_aware: bool,
    /// Those that forward. There is at least one.
    uplinks: Vec<(&'a BridgePort, &'a Link)>,
    addresses: BTreeMap<Segment, u32>,
    /// Whether the uplinks have had the time to learn what their peers know.
    has_listened: bool,
}

/// Returns the VLANs in which a node's bridge has learnt no address, although the same bridge
/// on other nodes has.
pub(super) fn silent_vlans(world: &World<'_>) -> Vec<MissingVlan> {
    let mut bridges: BTreeMap<&IfaceName, Vec<Listener<'_>>> = BTreeMap::new();
    for node in &world.nodes {
        let own = node.bridges().into_iter().flatten();
        for listener in own.filter_map(|bridge| Listener::new(node, bridge)) {
            bridges.entry(listener.bridge).or_default().push(listener);
        }
    }

    let mut missing = Vec::new();
    for all in bridges.values() {
        let segments = BTreeSet::from_iter(all.iter().flat_map(|own| own.addresses.keys()));
        for here in all.iter().filter(|listener| listener.has_listened) {
            for &&segment in &segments {
                if here.address_count(segment) == 0 && here.carries(segment) {
                    missing.extend(here.missing_vlan(segment, all));
                }
            }
        }
    }
    missing
}

impl<'a> Listener<'a> {
    /// Counts the addresses that a bridge has learnt on its forwarding uplinks. `None` if it has no
    /// such uplink, or its tables are unknown.
    fn new(node: &'a FreshNode<'a>, bridge: &'a Bridge) -> Option<Self> {
        let mut uplinks = uplinks(node.links()?, bridge);
        uplinks.retain(|(port, link)| {
            link.carrier == Some(true)
                && matches!(port.state, None | Some(BridgePortState::Forwarding))
        });
        if uplinks.is_empty() {
            return None;
        }

        let mut addresses: BTreeMap<Segment, u32> = BTreeMap::new();
        for row in bridge.seen.as_ref()? {
            if uplinks.iter().any(|(port, _)| port.name == row.port) {
                let count = addresses.entry(row.vlan).or_default();
                *count = count.saturating_add(row.addresses);
            }
        }

        let mut ports = uplinks.iter().map(|(port, _)| &port.name);
        Some(Self {
            node,
            bridge: bridge.name.as_ref()?,
            is_aware: bridge.vlan_filtering?,
            has_listened: ports.all(|port| has_listened_for(node, port, Bridge::AGEING)),
            uplinks,
            addresses,
        })
    }

    /// Reports a segment in which this bridge has learnt nothing, if the bridges of the other nodes
    /// show that it should have.
    fn missing_vlan(&self, segment: Segment, all: &[Listener<'_>]) -> Option<MissingVlan> {
        let mut others = Vec::new();
        for other in all
            .iter()
            .filter(|other| other.node.name() != self.node.name())
        {
            let is_busy = other.address_count(segment) >= LearntAddresses::BUSY;
            if other.carries(segment) && (other.has_listened || is_busy) {
                others.push(other);
            }
        }
        let wait_ms = self.required_silence_ms(segment, &others)?;

        others.retain(|other| other.address_count(segment) > 0);
        Some(MissingVlan {
            node: self.node.name().clone(),
            interface: self.uplinks.first()?.0.name.clone(),
            vlan: self.wire_tag(segment),
            evidence: VlanEvidence::Silent {
                bridge: self.bridge.clone(),
                peers: others
                    .iter()
                    .map(|other| other.node.name().clone())
                    .collect(),
                wait_ms,
            },
        })
    }

    /// Returns how long the segment must stay silent to be reported, or `None` if its silence means
    /// nothing.
    fn required_silence_ms(&self, segment: Segment, others: &[&Listener<'_>]) -> Option<u64> {
        let heard = Vec::from_iter(others.iter().map(|other| other.address_count(segment)));
        let (least, most) = (*heard.iter().min()?, *heard.iter().max()?);

        // The uplink of an SDN vnet is judged as a bridge of its own.
        let interface = self.own_interface(segment);
        if most < QUIET_ADDRESSES || interface.is_some_and(|link| link.master.is_some()) {
            return None;
        }

        // The other nodes also hear this node's own stations, which never arrive on its uplink.
        let guests = self.count_guest_cards(segment);
        let own = u32::try_from(guests + usize::from(self.has_address(segment))).ok()?;
        let is_busy = least >= LearntAddresses::BUSY && least > own;
        if is_busy && others.len() >= MIN_PEERS {
            return Some(0);
        }
        if most <= own {
            return None;
        }

        let silent_for = self.silent_for(segment);
        if guests > 0 && is_busy {
            let has_stopped = silent_for.is_some_and(|time| time < RECENT);
            return Some(if has_stopped { 0 } else { GUEST_BOOTS_MS });
        }

        let mut bystanders = others.iter().filter(|other| other.is_bystander(segment));
        if silent_for.is_some()
            && bystanders.any(|other| other.address_count(segment) >= QUIET_ADDRESSES)
        {
            return Some(AGEING_MS);
        }

        (guests > 0).then_some(GUEST_IDLES_MS)
    }

    /// Whether the bridge's uplinks are configured to pass this segment.
    fn carries(&self, segment: Segment) -> bool {
        match segment {
            Some(vlan) => self.is_aware && is_carried(&self.uplinks, vlan) == Some(true),
            None => !self.is_aware,
        }
    }

    /// Returns the number of MAC addresses that the uplinks have learnt in this segment.
    fn address_count(&self, segment: Segment) -> u32 {
        self.addresses.get(&segment).copied().unwrap_or_default()
    }

    /// Returns the tag that the segment's frames have on the cable.
    fn wire_tag(&self, segment: Segment) -> Option<VlanId> {
        let (port, link) = self.uplinks.first()?;
        link.vlan.or(segment.filter(|vlan| port.tags(*vlan)))
    }

    /// Returns the time since the uplink last carried the segment, if the agent remembers that it did.
    fn silent_for(&self, segment: Segment) -> Option<SignedDuration> {
        let graph = self.node.cluster.graph(self.node.now);
        let stack = graph.interface_stack(self.node, &self.uplinks.first()?.0.name)?;
        let ports = stack.ports.iter().filter(|port| !port.is_standby);
        let times =
            ports.filter_map(|port| carried_at(self.node, &port.name, self.wire_tag(segment)));
        Some(SignedDuration::from_millis(self.node.age_ms(times.max()?)))
    }

    /// Whether the node has no station in the segment, so that it hears only what all ports get. A
    /// card without a tag can be a trunk, which is in every VLAN.
    fn is_bystander(&self, segment: Segment) -> bool {
        let is_trunk = |card: &GuestNet| {
            card.vlan.is_none() && card.bridge.as_deref() == Some(self.bridge.as_str())
        };
        segment.is_some_and(|vlan| vlan.get() != 1)
            && self.own_interface(segment).is_none()
            && self.count_guest_cards(segment) == 0
            && !self.running_cards().any(is_trunk)
    }

    /// Returns the plugged-in network cards of the node's running guests.
    fn running_cards(&self) -> impl Iterator<Item = &'a GuestNet> + use<'a> {
        let guests = self.node.known_guests();
        guests
            .filter(|guest| guest.running == Some(true))
            .flat_map(|guest| guest.plugged_cards())
    }

    fn count_guest_cards(&self, segment: Segment) -> usize {
        let cards = self.running_cards();
        cards
            .filter(|card| self.is_card_in_segment(segment, card))
            .count()
    }

    fn is_card_in_segment(&self, segment: Segment, card: &GuestNet) -> bool {
        let (Some(bridge), own) = (&card.bridge, self.bridge.as_str()) else {
            return false;
        };

        match (segment, card.vlan) {
            (Some(vlan), tag) => bridge == own && tag.map_or(1, VlanId::get) == vlan.get(),
            (None, None) => bridge == own,
            // Proxmox VE creates a bridge on demand for a tag on a bridge that is not VLAN-aware.
            (None, Some(tag)) => format!("{bridge}v{tag}") == own,
        }
    }

    /// Returns the node's own interface in the segment: the bridge, or a VLAN interface on it.
    fn own_interface(&self, segment: Segment) -> Option<&'a Link> {
        self.node.links()?.iter().find(|link| match segment {
            Some(_) => link.vlan == segment && link.link.as_ref() == Some(self.bridge),
            None => link.name == *self.bridge,
        })
    }

    fn has_address(&self, segment: Segment) -> bool {
        let interface = self.own_interface(segment).into_iter();
        let mut addresses = interface.flat_map(|link| link.addresses.iter().flatten());
        addresses.any(|address| address.scope.as_deref() != Some("link"))
    }
}

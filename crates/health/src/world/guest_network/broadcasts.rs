//! Compares what the nodes' bridges hear in one guest network, and turns that into probes.
//!
//! Only a frame that goes to everybody can be missed. A bridge also learns from frames for its own
//! guests, so a router that one node hears and another does not may just have nothing to say to the
//! second (trial `habit-own-clients-go-home`). Two kinds of broadcast are known to have been sent:
//!
//! - A guest without answers calls for its peer, and its agent counts the calls. If other nodes go on
//!   hearing it, only the peer is gone. If they used to and no longer do, the network is at fault.
//! - The router calls for servers that are cut off, and guests on other nodes receive that.

use std::collections::BTreeSet;

use facts::name::{NodeName, VlanId};
use facts::network::active_tests::Delivery;
use facts::network::bridge::{Silence, station_of};
use facts::network::guest_traffic::{CardTraffic, GuestFirewall, ROUND_MS, learning_bridge};
use facts::report::{Facts as _, Family};
use jiff::SignedDuration;

use super::{GuestNetworks, Members, TroubledCard};
use crate::cluster::FreshNode;
use crate::element::purpose::Purpose;
use crate::topology::locate::{self, Probe, Split};
use crate::topology::tested::{End, Scope};
use crate::topology::{PathState, guest_need};
use crate::world::World;
use crate::world::traffic::has_listened_for;

/// The time for which a station counts as recent in a listing.
const RECENT_MS: i64 = Silence::SHORT_S.cast_signed() * 1_000;
/// The collector knows only this well when an agent has read something.
const SLACK_MS: i64 = 3_000;
/// Listings are 15 s apart. Two that are further apart than this do not describe the same time.
const COMPARABLE_MS: u64 = 20_000;
/// The rounds that must have a broadcast. A single one can be lost by chance.
const ENOUGH_ROUNDS: usize = 3;

/// An end, or `None` for the machines outside the cluster.
type EndOrOutside = Option<End>;

#[derive(Default)]
pub(super) struct HeardBroadcasts<'a> {
    listeners: Vec<Listener<'a>>,
    /// The stations that are the nodes themselves, and their guests.
    inside: BTreeSet<u32>,
}

/// A node that would hear the network's broadcasts, and has listed all that it hears.
struct Listener<'a> {
    node: &'a FreshNode<'a>,
    end: End,
    recent: BTreeSet<u32>,
    read_ms: i64,
}

impl<'a> Listener<'a> {
    fn new(world: &World<'_>, node: &'a FreshNode<'a>, network: &Purpose) -> Option<Self> {
        let Purpose::Guests { bridge, vlan } = network else {
            return None;
        };
        let tag = vlan.and_then(|id| VlanId::new(id.into()).ok());
        let (bridge, vlan) = learning_bridge(bridge.as_str(), tag, node.links()?)?;
        let mut rows = node.guest_traffic()?.heard.get(&bridge.name)?.iter();
        let heard = rows.find(|heard| heard.vlan == vlan);

        let traced = world.graph.need(node.name(), network).cloned();
        let need = traced.or_else(|| guest_need(node, network))?;
        // A tunnel has tests of its own, and a fault that the node can read needs no probe.
        let stack = need
            .only_stack()
            .filter(|it| it.leaves_node() && it.tunnel.is_none())?;
        let mut ports = stack.ports.iter().filter(|port| port.is_in_use());
        let time = SignedDuration::from_millis(RECENT_MS);
        if world.graph.state(node.name(), &need) != PathState::Up
            || !ports.all(|port| has_listened_for(node, &port.name, time))
        {
            return None;
        }

        Some(Self {
            node,
            end: End::of_stack(node.name(), stack)?.with_scope(Scope::Guests),
            recent: heard.map(|heard| heard.recent.clone()).unwrap_or_default(),
            read_ms: read_ms(node)?,
        })
    }

    fn hears(&self, card: &CardTraffic) -> bool {
        card.station.is_some_and(|it| self.recent.contains(&it))
    }

    /// Whether the card has called at a time that this node's listing covers, and is not in it.
    fn has_missed(&self, own: &Members<'_>, card: &CardTraffic) -> bool {
        let Some(mut end_ms) = read_ms(own.node) else {
            return false;
        };

        let mut calls = 0;
        for round in &card.rounds {
            let start_ms = end_ms - ROUND_MS.cast_signed();
            let is_covered = start_ms >= self.read_ms - RECENT_MS + SLACK_MS
                && end_ms <= self.read_ms - SLACK_MS;
            calls += usize::from(is_covered && round.calls > 0);
            end_ms = start_ms;
        }
        calls >= ENOUGH_ROUNDS && !self.hears(card) && card.firewall != GuestFirewall::Anything
    }

    /// Whether it is known that this node should hear the card. Switches can keep their ports apart on
    /// purpose, and bridges of one name need not be one network.
    fn is_due_to_hear(&self, own: &Members<'_>, card: &TroubledCard) -> bool {
        let past = &self.node.node.past;
        let mut stations = own.counted().filter_map(|card| card.station);
        let came_from_here = card.answered_ms.is_none()
            && past.card_histories.of(&card.port.name).steady_ms.is_some();
        came_from_here || stations.any(|station| past.heard.contains(station))
    }

    fn has_lost(&self, own: &Members<'_>, card: &TroubledCard) -> bool {
        own.traffic(card).is_some_and(|it| self.has_missed(own, it))
            && card.was_steady
            && self.is_due_to_hear(own, card)
    }
}

impl<'a> HeardBroadcasts<'a> {
    pub(super) fn new(world: &'a World<'a>, network: &Purpose) -> Self {
        let mut inside = BTreeSet::new();
        for node in &world.nodes {
            let addresses = node.known_links().iter().flat_map(|link| &link.mac);
            inside.extend(addresses.map(station_of));
            let cards = node
                .guest_traffic()
                .into_iter()
                .flat_map(|all| all.cards.values());
            inside.extend(cards.filter_map(|card| card.station));
        }

        let nodes = world.nodes.iter();
        Self {
            inside,
            listeners: nodes
                .filter_map(|node| Listener::new(world, node, network))
                .collect(),
        }
    }

    fn listener(&self, own: &Members<'_>) -> Option<&Listener<'a>> {
        self.listeners
            .iter()
            .find(|it| it.node.name() == own.node.name())
    }

    fn witnesses(&self, own: &Members<'_>) -> impl Iterator<Item = &Listener<'a>> + Clone {
        self.listeners
            .iter()
            .filter(|it| it.node.name() != own.node.name())
    }

    /// Whether another node hears the card, and nothing suggests that the way back is cut.
    pub(super) fn passes(&self, own: &Members<'_>, card: &CardTraffic) -> bool {
        let stations = BTreeSet::from_iter(own.counted().filter_map(|card| card.station));
        let is_deaf = self.listener(own).is_none_or(|it| it.recent.is_empty());
        let mut witnesses = self.witnesses(own);
        witnesses.clone().any(|witness| witness.hears(card))
            && (!is_deaf || witnesses.all(|witness| witness.recent.is_subset(&stations)))
    }

    /// Whether the node has heard no machine outside the cluster since the card lost its answers, while
    /// another node goes on hearing one of the last. Then the card's peer is probably alive, as behind a
    /// protected port (trial `blind-protected-port`).
    pub(super) fn has_lost_the_outside(&self, own: &Members<'_>, card: &TroubledCard) -> bool {
        let (Some(here), Some(answered_ms)) = (self.listener(own), card.answered_ms) else {
            return false;
        };

        // The switch port's own address, from which LLDP and STP come, is heard by only one node.
        let heard = self.witnesses(own).flat_map(|witness| &witness.recent);
        let mut outside = heard.filter(|station| !self.inside.contains(station));
        let past = &here.node.node.past;
        !outside.clone().any(|station| here.recent.contains(station))
            && outside.any(|station| past.heard.recent_ms(*station) >= Some(answered_ms))
    }

    pub(super) fn is_missed_by_all(&self, own: &Members<'_>, card: &TroubledCard) -> bool {
        let mut witnesses = self.witnesses(own);
        own.traffic(card).is_some_and(|card| {
            !witnesses.clone().any(|witness| witness.hears(card))
                && witnesses.any(|witness| witness.has_missed(own, card))
        })
    }

    pub(super) fn is_unheard(&self, own: &Members<'_>, card: &TroubledCard) -> bool {
        self.listener(own).is_some()
            && self.is_missed_by_all(own, card)
            && self.witnesses(own).any(|it| it.has_lost(own, card))
    }

    /// Adds what the localiser makes of the probes to `found`. Returns the nodes whose guests are cut off.
    pub(super) fn locate(
        &self,
        nodes: &[Members<'_>],
        found: &mut GuestNetworks,
    ) -> BTreeSet<NodeName> {
        let probes = self.probes(nodes);
        let mut located = locate::locate(&probes, |_| false);
        // On a quiet network, the witnesses hear nothing that would clear them.
        located.blame_common_endpoints(&probes);

        let mut failing = BTreeSet::new();
        for (endpoint, loss) in located.drops {
            failing.extend(endpoint.clone());
            found.drops.extend(endpoint.map(|end| (end, loss)));
        }
        found.sound.extend(located.sound.into_iter().flatten());
        for Split { loss, sides } in located.splits {
            let sides = sides.map(|side| BTreeSet::from_iter(side.into_iter().flatten()));
            if sides.iter().all(|side| !side.is_empty()) {
                failing.extend(sides.iter().flatten().cloned());
                found.splits.push(Split { loss, sides });
            }
        }

        let mut cut_off = BTreeSet::new();
        for own in nodes {
            if let Some(listener) = self.listener(own)
                && failing.contains(&listener.end)
                && own.has_lost_everything()
            {
                cut_off.insert(own.node.name().clone());
            }
        }
        cut_off
    }

    fn probes(&self, nodes: &[Members<'_>]) -> Vec<Probe<EndOrOutside>> {
        let endpoint = |listener: &Listener<'_>| Some(listener.end.clone());
        let mut probes = Vec::new();
        for own in nodes {
            let Some(here) = self.listener(own) else {
                continue;
            };
            if own.is_answered {
                probes.push(Probe::new(endpoint(here), None, Delivery::Passed));
                probes.push(Probe::new(None, endpoint(here), Delivery::Passed));
            }

            for there in self.witnesses(own) {
                if own.counted().any(|card| there.hears(card)) {
                    probes.push(Probe::new(
                        endpoint(here),
                        endpoint(there),
                        Delivery::Passed,
                    ));
                } else if own.has_lost_everything()
                    && own.asking().any(|it| there.has_lost(own, it))
                {
                    probes.push(Probe::new(endpoint(here), endpoint(there), Delivery::Lost));
                }
            }

            for other in nodes.iter().filter(|_| own.has_lost_everything()) {
                if let Some(there) = self.listener(other)
                    && misses_broadcasts((own, here), (other, there))
                {
                    probes.push(Probe::new(None, endpoint(here), Delivery::Lost));
                    probes.push(Probe::new(None, endpoint(there), Delivery::Passed));
                }
            }
        }
        probes
    }
}

impl Members<'_> {
    /// Whether steady talkers have lost their answers, and not even ARP gets a reply.
    fn has_lost_everything(&self) -> bool {
        let mut rounds = self.counted().flat_map(CardTraffic::latest);
        !self.is_answered
            && self.troubled.iter().any(|card| card.was_steady)
            && rounds.all(|round| round.replies == 0)
    }
}

/// Whether the first node hears nothing, while the guests of the second keep getting broadcasts.
fn misses_broadcasts(
    (own, here): (&Members<'_>, &Listener<'_>),
    (other, there): (&Members<'_>, &Listener<'_>),
) -> bool {
    let is_called = |card: &CardTraffic| {
        let rounds = card.latest().filter(|round| round.broadcasts > 0);
        // Some of them can be newer than the first node's listing.
        rounds.count() > ENOUGH_ROUNDS
    };
    // The first node's own machines are not among these, and neither are those that it is kept from.
    let was_heard = |station: &u32| here.node.node.past.heard.contains(*station);

    here.recent.is_empty()
        && here.read_ms.abs_diff(there.read_ms) <= COMPARABLE_MS
        && own
            .counted()
            .flat_map(CardTraffic::latest)
            .all(|round| round.broadcasts == 0)
        && other.counted().any(is_called)
        && !there.recent.is_empty()
        && there.recent.iter().all(was_heard)
}

fn read_ms(node: &FreshNode<'_>) -> Option<i64> {
    Some(node.node.held(Family::GuestTraffic)?.read_at_ms)
}

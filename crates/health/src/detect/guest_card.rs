//! Finds the faults that a node can read between its guests and its uplinks, and shows the guests that
//! get no answers. [`super::path`] has the faults beyond the uplinks.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::IfaceName;
use facts::network::filters::FIREWALL_BRIDGE;
use facts::network::guest_ports::{Attachment, GuestPort};
use facts::report::{Facts as _, Family};

use crate::cluster::{FreshNode, RememberedValue};
use crate::element::Element;
use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::fault::{CardFault, CardTrouble, Fault, GuestCard, Kind};
use crate::topology::{Need, network_of};
use crate::world::World;
use crate::world::filter::Filtering;
use crate::world::guest_network::{GuestNetwork, Sign, TroubledCard};
use crate::world::traffic::{card_traffic, network_of_port};

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let mut detached: BTreeMap<_, Vec<&GuestPort>> = BTreeMap::new();
        for port in node.known_guest_ports() {
            if port.attachment != Attachment::Attached {
                detached.entry(&port.bridge).or_default().push(port);
            }
        }
        for (bridge, ports) in detached {
            let at = Element::Iface(node.name().clone(), bridge.clone());
            faults.extend(of_cards(node, at, CardTrouble::Detached, ports));
        }

        filtered(world, node, faults);
        for (purpose, network) in world.guest_networks().of(node.name()) {
            faults.extend(unanswered(node, purpose, network));
            faults.extend(unheard(node, network));
        }
        not_forwarded(world, node, faults);
    }
    missing_tunnel_peers(world, faults);
}

/// Shows the guests that have lost their answers. A single one that has only fallen silent is no news.
fn unanswered(node: &FreshNode<'_>, purpose: &Purpose, network: &GuestNetwork) -> Option<Fault> {
    let is_doubtful = network.sign.is_doubtful();
    let mut cards = Vec::from_iter(&network.troubled);
    cards.retain(|card| is_doubtful || (card.asks && card.was_steady));

    let at = Element::Need(node.name().clone(), purpose.clone());
    let trouble = CardTrouble::Unanswered {
        asks: cards.iter().any(|card| card.asks),
        is_doubtful,
    };
    let mut fault = of_cards(node, at, trouble, cards.iter().map(|card| &card.port))?;
    for card in cards.iter().filter(|card| card.asks && card.was_steady) {
        let card = card.port.name.clone();
        fault = fault.remembering(node.name(), Some(RememberedValue::CutOff { card }));
    }
    Some(fault)
}

/// Finds guests that are cut off although their neighbours are not, as by a limit on the addresses of
/// a switch port.
fn unheard(node: &FreshNode<'_>, network: &GuestNetwork) -> Option<Fault> {
    if network.sign != Sign::Answered {
        return None;
    }

    let cards = network.troubled.iter().filter(|card| card.is_unheard);
    let ports = Vec::from_iter(cards.map(|card| &card.port));
    let at = Element::Iface(node.name().clone(), ports.first()?.bridge.clone());
    of_cards(node, at, CardTrouble::Unheard, ports)
}

/// Finds a filter that is seen to drop the traffic of guests. One that only would is left to the verdicts.
fn filtered(world: &World<'_>, node: &FreshNode<'_>, faults: &mut Vec<Fault>) {
    let mut by_bridge: BTreeMap<_, Vec<&GuestPort>> = BTreeMap::new();
    for (purpose, network) in world.guest_networks().of(node.name()) {
        let Filtering::Drops(filter) = world.filtering(node, purpose) else {
            continue;
        };

        for card in &network.troubled {
            let traffic = card_traffic(node, &card.port);
            let has_firewall_bridge = traffic.is_some_and(|traffic| traffic.has_firewall_bridge);
            if (has_firewall_bridge || filter.bridge != FIREWALL_BRIDGE) && is_dropped(node, card) {
                let ports = by_bridge.entry((&card.port.bridge, filter.tool));
                ports.or_default().push(&card.port);
            }
        }
    }

    for ((bridge, tool), ports) in by_bridge {
        let at = Element::Iface(node.name().clone(), bridge.clone());
        let fault = of_cards(node, at, CardTrouble::Filtered(tool), ports);
        faults.extend(fault.map(|fault| fault.seen_by([node.name()], Family::Filters)));
    }
}

/// Whether packets of or for a card have run into a filter that drops everything. A server sends none,
/// so only the filter's counter shows those of its clients. nftables has no counter for a policy.
fn is_dropped(node: &FreshNode<'_>, card: &TroubledCard) -> bool {
    card.asks || node.node.past.filter_dropped_ms > card.answered_ms
}

/// Finds a bridge that the node should route, and does not.
fn not_forwarded(world: &World<'_>, node: &FreshNode<'_>, faults: &mut Vec<Fault>) {
    let routed = node.filters().into_iter().flat_map(|all| &all.routed);
    for bridge in routed.filter(|bridge| forwards(node, bridge) == Some(false)) {
        // If no node routes it, the NAT rule may be a leftover.
        let is_certain = world.nodes.iter().any(|other| {
            let is_routed = other
                .filters()
                .is_some_and(|all| all.routed.contains(bridge));
            is_routed && forwards(other, bridge) == Some(true)
        });

        let needs = world.graph.needs_through(node.name(), bridge);
        let needs = Vec::from_iter(needs.filter(|need| need.purpose.is_guest_network()));
        if needs.iter().any(|need| need.is_in_use()) {
            let ports = node.known_guest_ports();
            let networks = needs
                .iter()
                .map(|need| (node.name().clone(), need.purpose.clone()));
            let fault = CardFault {
                trouble: CardTrouble::NotForwarded { is_certain },
                cards: cards_of(node, ports.filter(|port| port.bridge == *bridge)),
                networks: networks.collect(),
            };
            let fault =
                Fault::on_iface(node.name(), bridge, Kind::Card(fault), Family::GuestTraffic);
            faults.push(fault.seen_by([node.name()], Family::Filters));
        }
    }
}

fn forwards(node: &FreshNode<'_>, bridge: &IfaceName) -> Option<bool> {
    Some(!node.guest_traffic()?.not_forwarding.contains(bridge))
}

/// Finds the nodes of a VXLAN zone to which others send no broadcasts. The tests do not show that,
/// because they pass over addresses that the tunnels have learnt.
fn missing_tunnel_peers(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut zones: BTreeMap<&IfaceName, Vec<(&FreshNode<'_>, &BTreeSet<IpAddr>)>> = BTreeMap::new();
    for node in &world.nodes {
        for (tunnel, peers) in node
            .guest_traffic()
            .iter()
            .flat_map(|all| &all.tunnel_peers)
        {
            // EVPN lists only the peers that are up, and a multicast group stands for all.
            let mut stacks = world
                .graph
                .needs_through(node.name(), tunnel)
                .flat_map(Need::stacks);
            if !stacks.any(|stack| stack.is_evpn) && !peers.iter().any(IpAddr::is_multicast) {
                zones.entry(tunnel).or_default().push((node, peers));
            }
        }
    }

    for (tunnel, members) in zones {
        let lists = |peers: &BTreeSet<IpAddr>, node: &FreshNode<'_>| {
            let mut links = node.known_links().iter();
            links.any(|link| peers.iter().any(|peer| link.has_address(*peer)))
        };
        for &(omitted, own_peers) in &members {
            // Tunnels of one name need not be one zone, unless somebody has listed one for the other.
            let is_listed = members.iter().any(|(_, peers)| lists(peers, omitted));
            let mut omitting = Vec::new();
            for &(node, peers) in &members {
                let is_one_zone = lists(own_peers, node) || (is_listed && !peers.is_empty());
                if node.name() != omitted.name() && is_one_zone && !lists(peers, omitted) {
                    omitting.push(node);
                }
            }

            let at = match omitting[..] {
                [] => continue,
                [only] => only,
                _ => omitted,
            };
            let mut networks = BTreeSet::new();
            for node in omitting.iter().chain([&omitted]) {
                for need in world.graph.needs_through(node.name(), tunnel) {
                    networks.insert((node.name().clone(), need.purpose.clone()));
                }
            }
            let trouble = CardTrouble::PeerMissing {
                omitted: omitted.name().clone(),
                on: omitting.iter().map(|node| node.name().clone()).collect(),
            };
            if !networks.is_empty() {
                let cards = Vec::new();
                let kind = Kind::Card(CardFault {
                    trouble,
                    cards,
                    networks,
                });
                let fault = Fault::new(Element::Iface(at.name().clone(), tunnel.clone()), kind);
                faults
                    .push(fault.seen_by(omitting.iter().map(|it| it.name()), Family::GuestTraffic));
            }
        }
    }
}

/// Returns the fault of these ports, unless all their guests have just stopped.
fn of_cards<'a>(
    node: &FreshNode<'_>,
    at: Element,
    trouble: CardTrouble,
    ports: impl IntoIterator<Item = &'a GuestPort>,
) -> Option<Fault> {
    let cards = cards_of(node, ports);
    cards.first()?;

    let networks = cards
        .iter()
        .map(|card| (node.name().clone(), network_of_port(&card.port)));
    let fault = CardFault {
        trouble,
        networks: networks.collect(),
        cards,
    };
    let fault = Fault::new(at, Kind::Card(fault)).seen_by([node.name()], Family::GuestPorts);
    Some(fault.seen_by([node.name()], Family::Guests))
}

fn cards_of<'a>(
    node: &FreshNode<'_>,
    ports: impl IntoIterator<Item = &'a GuestPort>,
) -> Vec<GuestCard> {
    let mut cards = Vec::new();
    for port in ports {
        // The two readings differ for a moment when a guest stops, or gets another network.
        let network = Some(network_of_port(port));
        let mut guests = node.known_guests();
        if let Some(guest) = guests.find(|it| it.id == port.guest && it.running == Some(true))
            && guest
                .plugged_cards()
                .any(|card| network_of(card) == network)
        {
            cards.push(GuestCard {
                guest: Guest::new(node.name(), guest),
                port: port.clone(),
            });
        }
    }
    cards
}

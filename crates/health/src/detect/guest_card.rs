//! Finds guests that are off their bridge, or that ask and get no answer from beyond their node.

use std::collections::{BTreeMap, BTreeSet};

use facts::network::guest_ports::{Answers, Attachment, GuestPort};
use facts::proof::Readings;
use facts::report::{Facts as _, Family};

use crate::cluster::{FreshNode, RememberedValue};
use crate::element::Element;
use crate::element::guest::Guest;
use crate::element::purpose::Purpose;
use crate::fault::{CardFault, CardTrouble, Fault, GuestCard, Kind};
use crate::topology::{PortId, Stack, network_of};
use crate::world::World;
use crate::world::traffic::network_of_port;

/// A guest is a steady talker for this long after it was last seen to be one, which covers a reboot.
const STEADY_FOR_MS: u64 = 900_000;

/// The cards of one node that get no answers in one network, and their uplink.
type Outage = (PortId, Vec<GuestCard>);

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut outages: BTreeMap<Purpose, Vec<Outage>> = BTreeMap::new();
    for node in &world.nodes {
        let mut detached: BTreeMap<_, Vec<GuestCard>> = BTreeMap::new();
        let mut unanswered: BTreeMap<_, Vec<GuestCard>> = BTreeMap::new();
        for card in node
            .known_guest_ports()
            .filter_map(|port| troubled_card(world, node, port))
        {
            match card.port.attachment {
                Attachment::Attached => unanswered
                    .entry(network_of_port(&card.port))
                    .or_default()
                    .push(card),
                _ => detached
                    .entry(card.port.bridge.clone())
                    .or_default()
                    .push(card),
            }
        }

        for (bridge, cards) in detached {
            faults.push(fault(
                Element::Iface(node.name().clone(), bridge),
                CardTrouble::Detached,
                cards,
            ));
        }
        for (network, cards) in unanswered {
            if let Some(outage) = judge_network(world, node, &network, cards, faults) {
                outages.entry(network).or_default().push(outage);
            }
        }
    }

    let mut places: BTreeMap<Element, (BTreeSet<PortId>, Vec<GuestCard>)> = BTreeMap::new();
    for outages in outages.into_values() {
        let (all_uplinks, all_cards) = places.entry(place(world, &outages)).or_default();
        for (uplink, cards) in outages {
            all_uplinks.insert(uplink);
            all_cards.extend(cards);
        }
    }
    for (at, (uplinks, cards)) in places {
        let uplinks = uplinks.iter().map(|port| world.plug(port)).collect();
        faults.push(fault(at, CardTrouble::NetworkUnanswered { uplinks }, cards));
    }
}

/// Returns the card of a running guest, if it is detached or unanswered.
fn troubled_card(world: &World<'_>, node: &FreshNode<'_>, port: &GuestPort) -> Option<GuestCard> {
    let since_ms = node.node.past.talks.of(&port.name).unanswered_since_ms;
    let is_unanswered =
        since_ms.is_some() && !port.answers.arrive() && node.guest_ports()?.is_counted;
    if port.attachment == Attachment::Attached && !is_unanswered {
        return None;
    }

    // The two readings differ for a moment when a guest stops, or gets another network.
    let guest = node
        .known_guests()
        .find(|guest| guest.id == port.guest && guest.running == Some(true))?;
    guest
        .plugged_cards()
        .find(|card| network_of(card) == Some(network_of_port(port)))?;

    let was_steady = world.enrolled().any(|former| {
        let steady_ms = former.past.talks.of(&port.name).steady_ms;
        // A node that has died has sent no later fact.
        let mut last = former.seen.known_guest_ports();
        steady_ms.is_some_and(|at_ms| {
            Some(at_ms + STEADY_FOR_MS) >= since_ms
                || last.any(|last| last.name == port.name && last.answers == Answers::Steady)
        })
    });
    Some(GuestCard {
        guest: Guest::new(node.name(), guest),
        port: port.clone(),
        was_steady: is_unanswered && was_steady,
    })
}

/// Returns the outage if these unanswered cards put their network in doubt. Adds a fault if they are
/// alone with their trouble.
fn judge_network(
    world: &World<'_>,
    node: &FreshNode<'_>,
    network: &Purpose,
    mut cards: Vec<GuestCard>,
    faults: &mut Vec<Fault>,
) -> Option<Outage> {
    let need = world.graph.need(node.name(), network)?;
    let stack = need.stacks().find(|stack| stack.leaves_node())?;
    let all = Vec::from_iter(
        node.known_guest_ports()
            .filter(|port| network_of_port(port) == *network),
    );

    if all.iter().any(|port| port.answers.arrive()) {
        cards.retain(|card| card.was_steady);
        faults.push(fault(
            Element::Guest(cards.first()?.guest.id),
            CardTrouble::Unanswered,
            cards,
        ));
        return None;
    }

    // A guest without a record may ask for something that does not exist, so the bridge must agree.
    let is_witnessed = all.iter().all(|port| port.answers.stay_out()) && hears_nothing(node, stack);
    cards.retain(|card| card.was_steady || is_witnessed);
    let uplink = (
        node.name().clone(),
        stack.tunnel.as_ref().or(stack.card())?.clone(),
    );
    (!cards.is_empty()).then_some((uplink, cards))
}

/// Whether the bridges know no machine behind the stack's ports in its VLAN.
fn hears_nothing(node: &FreshNode<'_>, stack: &Stack) -> bool {
    let traffic = Readings::of(node).traffic();
    let is_read = node.is_fully_read(Family::Bridges) || node.is_fully_read(Family::Ovs);
    is_read
        && stack.tunnel.is_none()
        && !stack
            .ports
            .iter()
            .any(|port| traffic.contains_key(&(&port.name, stack.outer_vlan())))
}

/// Returns what the outages of one network have in common. A switch that the nodes use themselves
/// would show its fault in their own tests.
fn place(world: &World<'_>, outages: &[Outage]) -> Element {
    if let [((node, uplink), _)] = outages {
        return Element::Iface(node.clone(), uplink.clone());
    }

    let mut switches = BTreeSet::new();
    for (uplink @ (name, port), _) in outages {
        let is_untested = world
            .node(name)
            .is_some_and(|node| !world.carries_own_traffic(node, port));
        switches.insert(world.switch_name(uplink).filter(|_| is_untested));
    }
    match Vec::from_iter(switches)[..] {
        [Some(switch)] => Element::Switch(switch.to_owned()),
        _ => Element::Cluster,
    }
}

fn fault(at: Element, trouble: CardTrouble, cards: Vec<GuestCard>) -> Fault {
    let nodes = BTreeSet::from_iter(cards.iter().map(|card| card.guest.node.clone()));
    let mut recalls = Vec::new();
    for GuestCard { guest, port, .. } in cards.iter().filter(|card| card.was_steady) {
        recalls.push((
            guest.node.clone(),
            RememberedValue::CutOff {
                card: port.name.clone(),
            },
        ));
    }

    // Guests that have stopped asking say nothing about the time after another fault's repair.
    let is_current = trouble == CardTrouble::Detached
        || cards
            .iter()
            .any(|card| card.port.answers == Answers::Missing);
    let fault = Fault {
        recalls,
        last_event_ms: (!is_current).then_some(0),
        ..Fault::new(at, Kind::Card(CardFault { trouble, cards }))
    };
    fault
        .seen_by(&nodes, Family::GuestPorts)
        .seen_by(&nodes, Family::Guests)
}

//! Turns the places at which echo tests, frame tests or the traffic of guests fail into faults.
//!
//! The localiser blames ends: a port in one VLAN, for one size of packet. One bad cable fails at
//! many of those, and on the way to each server too. This module joins them to one fault for each
//! place, and tells from the pattern what is wrong there: loss, a missing VLAN, a small MTU or a
//! detour.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::report::Family;

use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, Kind, LinkFault, PathFault, Trouble};
use crate::topology::locate::Loss;
use crate::topology::tested::{End, Scope, ServerFault};
use crate::topology::{Graph, Need, PortId, Stack};
use crate::world::guest_network::Sign;
use crate::world::place::{Blame, FaultyPart, Place};
use crate::world::usage::is_idle_storage;
use crate::world::{World, port};
use facts::network::stack::Failover;

/// A server gets so few test packets that its loss still shows this long after a repair. It would
/// be a second problem once the port's own has ended (trial `repair-storage-slight-loss`).
const SERVER_LOSS_LINGERS_MS: u64 = 120_000;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let tested = &world.graph.tested;
    let faulty = faulty_ports(world, faults);
    for is_needed in [true, false] {
        for is_large in [false, true] {
            let is_selected = |loss: Loss| matches!(loss, Loss::Large(_)) == is_large;
            let blame = Blame {
                faulty: faulty.clone(),
                ..select(world, is_selected, is_needed)
            };

            let mut places = Vec::new();
            for (address, server) in &tested.server_faults {
                if is_needed && is_selected(server.loss) {
                    add_server(&world.graph, *address, server, &blame, &mut places);
                }
            }
            places.extend(world.places(blame));
            for place in places {
                faults.push(fault_at(world, place, is_needed));
            }
        }
    }
}

/// Returns the ports that lose frames or their link for a reason that their node can read, and
/// their bonds.
pub(super) fn faulty_ports(world: &World<'_>, faults: &[Fault]) -> BTreeSet<PortId> {
    let mut ports = BTreeSet::new();
    for fault in faults {
        let (Kind::Link(kind), Some((node, port))) = (&fault.kind, fault.at.interface()) else {
            continue;
        };
        let loses_frames = fault.properties().effect.loses_frames();
        if loses_frames || matches!(kind, LinkFault::NoLink { .. }) {
            ports.insert((node.clone(), port.clone()));
        }

        for stack in world.graph.node(node).stacks() {
            if loses_frames && stack.has_port(port) {
                ports.extend(stack.card().map(|bond| (node.clone(), bond.clone())));
            }
        }
    }
    ports
}

/// Returns the failed tests with these losses: those that harm a need if `is_needed`, and else those
/// in VLANs that only other nodes use.
fn select(world: &World<'_>, is_selected: impl Fn(Loss) -> bool, is_needed: bool) -> Blame {
    let (graph, of_guests) = (&*world.graph, world.guest_networks());
    let tested = &graph.tested;
    let harms_a_need = |end: &End, loss: Loss| {
        // A detour is no fault of a port, so it only matters while its storage is used.
        let node = graph.node(&end.node);
        let is_idle = |need: &&Need| end.scope == Scope::Own && is_idle_storage(node, need);
        !graph.needs_at(end, loss).iter().all(is_idle)
    };

    let mut blame = Blame {
        sound: tested.sound.clone(),
        ..Blame::default()
    };
    blame.sound.extend(of_guests.sound.iter().map(End::port_id));
    for (end, &loss) in tested.drops.iter().chain(&of_guests.drops) {
        // A bond that loses the frames stands for its ports.
        let bond = tested.receiver(end);
        let is_bond_blamed = bond != *end && tested.drops.contains_key(&bond);
        if is_bond_blamed || !is_selected(loss) || harms_a_need(end, loss) != is_needed {
            continue;
        }

        // Chance decides in which VLANs a partial loss shows at the bond, or only at its member.
        let mut end = end.clone();
        if loss == Loss::Some && tested.is_lossy(&bond.port_id()) {
            end.port = bond.port;
        }
        if !tested.works(&end.port_id()) {
            blame.mute.insert(end.port_id());
        }
        blame.drops.insert(end, loss);
    }

    for split in tested.splits.iter().chain(&of_guests.splits) {
        // A split harms a need only if both sides use the VLAN.
        let is_used = split
            .sides
            .iter()
            .all(|side| side.iter().any(|end| harms_a_need(end, split.loss)));
        if is_selected(split.loss) && is_used == is_needed {
            blame.splits.push(split.clone());
        }
    }
    blame
}

/// Adds the place of the failed tests with one server, unless nothing needs it now or its storages
/// are down altogether. A suspect bond is one place for all its servers.
fn add_server(
    graph: &Graph,
    address: IpAddr,
    server: &ServerFault,
    blame: &Blame,
    places: &mut Vec<Place>,
) {
    let mut bond = suspect_bond(graph, server);
    if bond.is_some_and(|bond| blame.drops.get(bond) == Some(&server.loss)) {
        return;
    }
    bond.take_if(|bond| {
        blame
            .drops
            .keys()
            .any(|end| end.port_id() == bond.port_id())
    });

    let (mut storage, mut is_gateway) = (None, false);
    for end in &server.ends {
        for need in graph
            .needs_at(end, server.loss)
            .into_iter()
            .filter(|need| need.leads_to(address))
        {
            let has_other_server = need
                .paths
                .iter()
                .any(|path| graph.tested.is_failed_server(&end.node, need, path));
            match &need.purpose {
                Purpose::Storage(id)
                    if need.is_in_use() && (server.loss != Loss::All || has_other_server) =>
                {
                    storage.get_or_insert(id.clone());
                }
                Purpose::Gateway => is_gateway = true,
                _ => {}
            }
        }
    }
    // A router may drop its answers, so only the loss of a single bond counts (test
    // `loss_to_the_gateway_counts_only_on_one_node_with_lacp`).
    if storage.is_none() && !(is_gateway && bond.is_some()) {
        return;
    }

    let ends = BTreeMap::from_iter(server.ends.iter().map(|end| (end.clone(), server.loss)));
    for place in places.iter_mut() {
        if bond.is_some_and(|bond| place.element() == bond.element())
            && let FaultyPart::Servers { addresses, .. } = &mut place.part
        {
            addresses.push(address);
            place.alternatives.extend(storage.map(Element::Storage));
            place.ends.extend(ends);
            return;
        }
    }

    let part = FaultyPart::Servers {
        addresses: vec![address],
        storage: storage.take_if(|_| bond.is_none()),
        is_certain: server.is_certain,
    };
    places.push(Place {
        alternatives: storage.map(Element::Storage).into_iter().collect(),
        ..Place::new(part, ends)
    });
}

/// Returns the only end that loses some packets to a server, if it is an LACP bond. A bad member
/// loses only the partners that are hashed to it.
fn suspect_bond<'a>(graph: &Graph, fault: &'a ServerFault) -> Option<&'a End> {
    if fault.loss != Loss::Some || fault.is_certain || fault.ends.len() > 1 {
        return None;
    }

    let end = fault.ends.first()?;
    let needs = graph.needs_at(end, fault.loss);
    let mut stacks = needs.into_iter().flat_map(Need::stacks);
    stacks.any(Stack::speaks_lacp).then_some(end)
}

fn fault_at(world: &World<'_>, place: Place, is_needed: bool) -> Fault {
    let graph = &*world.graph;
    let servers = match &place.part {
        FaultyPart::Servers { addresses, .. } => addresses.clone(),
        _ => Vec::new(),
    };

    let mut fault = PathFault {
        is_needed,
        ..PathFault::new(Trouble::Mute, place)
    };
    let mut stacks = Vec::new();
    for (end, loss) in &fault.place.ends {
        if servers.is_empty() {
            fault.figures.merge(graph.tested.figures_at(end));
        }
        for need in graph.needs_at(end, *loss) {
            let is_on_way =
                servers.is_empty() || servers.iter().any(|server| need.leads_to(*server));
            if is_on_way && !graph.is_standby_port(&end.port_id()) {
                fault.users.insert((end.node.clone(), need.purpose.clone()));
                stacks.extend(need.stacks());
            }
        }
    }
    for &server in &servers {
        fault.figures.merge(graph.tested.figures_of(server));
    }

    for (node, purpose) in &fault.users {
        if world.guest_sign(node, purpose) == Sign::CutOff {
            fault.cut_off.insert((node.clone(), purpose.clone()));
        }
    }
    let mut ends = fault.place.ends.keys();
    fault.trouble = match ends.all(|end| end.scope == Scope::Guests) {
        true => Trouble::GuestsCutOff,
        false => classify(graph, &fault.place, &stacks),
    };
    fault.is_congested = fault.trouble == Trouble::Lossy
        && fault.figures.stalls == 0
        && !fault.figures.is_heavy_loss()
        && port::has_congestion(world, &fault.place);

    let place = &fault.place;
    let tunnel = stacks.iter().find_map(|stack| stack.tunnel.as_ref());
    let at = match (&fault.trouble, place.element(), tunnel) {
        (Trouble::Detour(detour), Element::Iface(node, _), _) => {
            Element::Iface(node, detour.used.clone())
        }
        // The ports and switches below the tunnels work.
        (Trouble::Tunnels, ..) if !place.is_at_ends => Element::Cluster,
        (Trouble::Tunnels, Element::Iface(node, _), Some(tunnel)) => {
            Element::Iface(node, tunnel.clone())
        }
        (Trouble::Lossy, Element::Cluster, _) => {
            only_connection(&fault).unwrap_or(Element::Cluster)
        }
        (_, element, _) => element,
    };

    let nodes = BTreeSet::from_iter(place.ends.keys().map(|end| end.node.clone()));
    // A need that is unknown would make these look harmless.
    let has_needs = matches!(fault.trouble, Trouble::LacksVlans | Trouble::Narrow(_));
    let is_slow_to_end = fault.trouble == Trouble::Lossy && !servers.is_empty();
    let family = fault.trouble.family();
    let mut fault = Fault::new(at, Kind::Path(fault));
    fault.last_event_ms =
        is_slow_to_end.then(|| world.now.mono_ms.saturating_sub(SERVER_LOSS_LINGERS_MS));
    fault
        .seen_by(&nodes, family)
        .seen_by(nodes.iter().filter(|_| has_needs), Family::Guests)
}

/// Says what is wrong at a place. A cause on the node comes before one in a switch.
fn classify(graph: &Graph, place: &Place, stacks: &[&Stack]) -> Trouble {
    let tested = &graph.tested;
    if let Some(Loss::Large(bytes)) = place.ends.values().min() {
        return Trouble::Narrow(*bytes);
    }

    if let FaultyPart::Port(cabled) = &place.part {
        if let Some(detour) = tested.detours.get(&cabled.id)
            && place.ends.keys().all(|end| end.scope == Scope::Own)
        {
            return Trouble::Detour(detour.clone());
        }

        let mut bonds = stacks.iter().filter_map(|stack| stack.bond());
        if bonds.any(|bond| bond.bond == cabled.id.1 && bond.failover == Failover::Blind) {
            return Trouble::BlindBond;
        }
    }

    let passes_others = !place.is_at_ends || place.ports().iter().any(|port| tested.works(port));
    if place.ends.values().all(|loss| *loss == Loss::Some) {
        Trouble::Lossy
    } else if place.is_in_tunnels() {
        Trouble::Tunnels
    } else if matches!(place.part, FaultyPart::Servers { .. }) {
        Trouble::ServerLost
    } else if passes_others
        && place
            .ends
            .iter()
            .all(|(end, loss)| end.vlan.is_some() && *loss == Loss::All)
    {
        Trouble::LacksVlans
    } else if passes_others && place.is_at_ends {
        Trouble::LacksUntagged
    } else {
        Trouble::Mute
    }
}

/// Returns the corosync connection whose two ends are the only users of a place.
fn only_connection(fault: &PathFault) -> Option<Element> {
    match Vec::from_iter(&fault.users)[..] {
        [
            (from, Purpose::Corosync(link)),
            (to, Purpose::Corosync(other)),
        ] if link == other => Some(Element::knet(from, to, *link)),
        _ => None,
    }
}

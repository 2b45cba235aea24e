//! Finds paths on which an expected answer stays out: that of the gateway, or of a silent node.
//!
//! Silence has harmless causes. A router can ignore pings, and an agent can stop on a healthy node.
//! So each fault here needs a further sign, such as a failed ARP request, or other nodes that still
//! get their answers.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::network::active_tests::Delivery;
use facts::report::{Facts as _, Family};

use super::cable::{relay_node, was_routed};
use crate::cluster::{FreshNode, RememberedValue};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, Kind, PathFault, Trouble};
use crate::topology::locate::Loss;
use crate::topology::tested::End;
use crate::topology::{GraphNode, Need, PathState};
use crate::world::World;
use crate::world::knet;
use crate::world::membership::id_of;
use crate::world::place::{FaultyPart, Place};

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    dead_gateways(world, faults);
    faults.extend(unrouted_cable(world));

    for (name, node) in &world.graph.nodes {
        if world.node(name).is_none() {
            faults.extend(unreachable_card(world, name, node));
        }
    }
}

/// Finds gateways in use that fail ARP or neighbour discovery, or ignore one node. A stale entry says
/// nothing, so no probe passes, and the gateway is what two failed ones have in common.
fn dead_gateways(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut dead: BTreeMap<IpAddr, BTreeMap<End, Loss>> = BTreeMap::new();
    for node in &world.nodes {
        let (Some(need), Some(routes)) = (
            world.graph.need(node.name(), &Purpose::Gateway),
            node.routes(),
        ) else {
            continue;
        };
        for path in need.paths.iter().filter(|path| !path.is_backup) {
            let (Some(gateway), Some(interface)) = (path.gateway, path.stack.top()) else {
                continue;
            };

            let is_unresolved = path.neighbour(routes).is_some_and(|entry| entry.has_failed);
            if is_unresolved || is_ignored_by(world, node, gateway) {
                let end = End::new(node.name(), interface, None);
                dead.entry(gateway).or_default().insert(end, Loss::All);
                break;
            }
        }
    }

    for (gateway, ends) in dead {
        let nodes = Vec::from_iter(ends.keys().map(|end| end.node.clone()));
        let is_certain = nodes.len() > 1;
        let place = Place::new(
            FaultyPart::Servers {
                addresses: vec![gateway],
                storage: None,
                is_certain,
            },
            ends,
        );
        let at = if is_certain {
            Element::Gateway(gateway.to_string())
        } else {
            place.element()
        };

        let mut fault = PathFault::new(Trouble::NoGateway(gateway), place);
        fault
            .users
            .extend(nodes.iter().map(|node| (node.clone(), Purpose::Gateway)));
        let mut fault = Fault::new(at, Kind::Path(fault)).seen_by(&nodes, Family::Routes);
        for node in world
            .nodes
            .iter()
            .filter(|node| is_ignored_by(world, node, gateway))
        {
            let answered = RememberedValue::Answered { gateway };
            fault = fault
                .seen_by([node.name()], Family::Tests)
                .remembering(node.name(), Some(answered));
        }
        faults.push(fault);
    }
}

/// Finds a cable between two nodes that their routing daemons used, and now avoid by a third node. The
/// daemons' hellos are its only probes.
fn unrouted_cable(world: &World<'_>) -> Option<Fault> {
    let mut ends = BTreeMap::new();
    for (name, traced) in &world.graph.nodes {
        let node = world.node(name)?;
        for (port, state) in &traced.ports {
            let is_idle = state.state == PathState::Up
                && was_routed(node, port)
                && traced.needs_on(port).next().is_none();
            if is_idle && relay_node(traced).is_some() {
                ends.insert(End::new(name, port, None), Loss::All);
            }
        }
    }

    let nodes = BTreeSet::from_iter(ends.keys().map(|end| end.node.clone()));
    let part = match nodes.len() {
        0 | 1 => return None,
        2 => FaultyPart::Cable(ends.keys().next()?.port_id()),
        _ => FaultyPart::Between,
    };
    let fault = PathFault::new(Trouble::Unrouted, Place::new(part, ends.clone()));
    let mut fault = Fault::new(fault.place.element(), Kind::Path(fault));
    for End { node, port, .. } in ends.into_keys() {
        fault = fault.remembering(&node, Some(RememberedValue::Routed { port }));
    }
    Some(fault.seen_by(&nodes, Family::Routes))
}

/// Whether a gateway has stopped answering this node's echo tests, while it answers all those of
/// the others. A filter would hit them too, and so would a limit on its answers (test
/// `gateway_that_ignores_one_node_is_lost_for_it`).
fn is_ignored_by(world: &World<'_>, node: &FreshNode<'_>, gateway: IpAddr) -> bool {
    let is_filtered = node
        .known_echoes()
        .any(|echo| echo.destination == gateway && echo.is_filtered);
    if !is_filtered || !node.node.past.answering.contains(&gateway) {
        return false;
    }

    let others = world.nodes.iter().filter(|peer| peer.name() != node.name());
    let mut echoes = Vec::from_iter(others.flat_map(|peer| peer.known_echoes()));
    echoes.retain(|echo| echo.destination == gateway);
    !echoes.is_empty()
        && echoes
            .iter()
            .all(|echo| echo.is_answered() && !echo.has_lossy_round())
}

/// Blames the card of a silent agent if the peers have lost the node on that card, but still reach
/// it on another corosync link.
fn unreachable_card(world: &World<'_>, name: &NodeName, node: &GraphNode) -> Option<Fault> {
    let id = id_of(world.nodelist()?, name)?;
    let agent = node.need(&Purpose::Collector)?.only_stack()?;
    let card = End::new(name, agent.card()?, None);

    let (mut users, mut witnesses, mut is_alive) = (BTreeSet::new(), Vec::new(), false);
    for need in &node.needs {
        let contacts = contacts(world, need, id);
        let is_reached = contacts.iter().any(|(.., is_reached)| *is_reached);
        let is_on_card = need.stacks().next().is_some()
            && need
                .stacks()
                .all(|own| !own.ports.is_empty() && own.ports == agent.ports);
        if !is_on_card {
            is_alive |= is_reached;
            continue;
        }

        // The card works, so the agent is silent for another reason.
        if is_reached {
            return None;
        }
        users.insert((name.clone(), need.purpose.clone()));
        witnesses.extend(
            contacts
                .into_iter()
                .map(|(peer, family, _)| (peer.clone(), family)),
        );
    }
    if !is_alive || witnesses.is_empty() {
        return None;
    }

    let place = Place::new(
        FaultyPart::Port(world.cabled_port(&card.port_id())),
        BTreeMap::from([(card, Loss::All)]),
    );
    let fault = PathFault {
        users,
        ..PathFault::new(Trouble::Unreachable, place)
    };
    let fault = Fault {
        witnesses,
        ..Fault::new(fault.place.element(), Kind::Path(fault))
    };
    // A collector that restarts forgets the last known paths, so the node itself must report again.
    Some(fault.seen_by([name], Family::Links))
}

/// Returns, for each peer that can tell, whether it reaches the node with this corosync id in the
/// network of `need`.
fn contacts<'a>(world: &World<'a>, need: &Need, id: u32) -> Vec<(&'a NodeName, Family, bool)> {
    let mut contacts = Vec::new();
    for peer in &world.nodes {
        if let Purpose::Corosync(link) = need.purpose {
            contacts.extend(
                knet::is_connected(peer, id, link)
                    .map(|is_up| (peer.name(), Family::Corosync, is_up)),
            );
            continue;
        }

        // An echo test is lost only if TCP gets no answer either, so a dead agent does not explain
        // that. Any other result proves nothing, because it can be older than the fault.
        let mut echoes = peer.known_echoes();
        match echoes.find(|echo| Some(echo.destination) == need.address) {
            Some(echo) if echo.delivery == Some(Delivery::Lost) => {
                contacts.push((peer.name(), Family::Tests, false))
            }
            Some(_) => return Vec::new(),
            None => {}
        }
    }
    contacts
}

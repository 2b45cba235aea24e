//! Decides which ports should have a link, and pairs the ends of a cable between two nodes.
//!
//! A bond stands for its ports, unless they lead straight to another node.
//!
//! Most nodes have unused ports, so a missing link alone is no fault. And in a mesh, a port also
//! loses its link when the node at the other end loses power. That must be reported as a dead node,
//! and a cut cable as one fault and not two.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network::link::Link;
use facts::network::signal::Signal;
use facts::report::{Facts as _, Family};

use crate::cluster::{FreshNode, RememberedValue};
use crate::element::Element;
use crate::fault::{Fault, Kind, LinkFault, PortOutage};
use crate::topology::{FarEnd, Graph, GraphNode, PathState, is_between_nodes};
use crate::world::delay::Delay;
use crate::world::membership::regrouping_ms;
use crate::world::{Bond, World, linux_bond_of};

/// The time that a port gets to negotiate after a boot, and in which a node that has lost power is
/// known to be silent.
const SLOW_MS: u64 = 15_000;

/// A port that is down although it is in use.
struct DownPort<'a> {
    node: &'a FreshNode<'a>,
    link: &'a Link,
    peer: Peer<'a>,
    /// A silent node that can be the peer.
    silent_peer: Option<&'a NodeName>,
    is_direct_cable: bool,
}

/// The node at the other end of a port's cable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Peer<'a> {
    /// Nothing suggests that the cable leads straight to a node.
    NotANode,
    /// The cable may lead to any other node.
    Unknown,
    Known(&'a NodeName),
}

impl Peer<'_> {
    fn can_be_node(self, name: &NodeName) -> bool {
        match self {
            Self::NotANode => false,
            Self::Unknown => true,
            Self::Known(peer) => peer == name,
        }
    }
}

impl DownPort<'_> {
    fn element(&self) -> Element {
        Element::Iface(self.node.name().clone(), self.link.name.clone())
    }

    fn can_share_cable_with(&self, other: &DownPort<'_>) -> bool {
        self.node.name() != other.node.name()
            && self.peer.can_be_node(other.node.name())
            && other.peer.can_be_node(self.node.name())
    }

    fn was_seen_losing_link(&self) -> bool {
        let past = self.node.port_past(&self.link.name);
        past.lost_carrier_ms.is_some()
    }
}

/// Adds a [`PortOutage`] to the fault of each port that has no link although it is in use.
pub(super) fn mark_needed_ports(world: &World<'_>, faults: &mut [Fault]) {
    let mut ports = Vec::from_iter(world.nodes.iter().flat_map(|node| down_ports(world, node)));
    while !ports.is_empty() {
        let port = ports.remove(0);
        let index = ports
            .iter()
            .position(|other| port.can_share_cable_with(other))
            .filter(|_| port.silent_peer.is_none());
        let other_end = index.map(|index| ports.remove(index));

        mark(world, &port, other_end.as_ref(), faults);
        if let Some(other_end) = &other_end {
            mark(world, other_end, Some(&port), faults);
        }
    }
}

fn mark(
    world: &World<'_>,
    port: &DownPort<'_>,
    other_end: Option<&DownPort<'_>>,
    faults: &mut [Fault],
) {
    let at = port.element();
    for fault in faults.iter_mut().filter(|fault| fault.at == at) {
        let Kind::Link(LinkFault::NoLink { outage, .. }) = &mut fault.kind else {
            continue;
        };
        *outage = Some(PortOutage {
            other_end: other_end.map(DownPort::element),
            silent_peer: port.silent_peer.cloned(),
            is_direct_cable: port.is_direct_cable,
            has_carrier: Signal::of(port.link).is_up(),
            was_seen_up: port.was_seen_losing_link(),
            delay: delay(world, port, other_end.is_some()),
        });

        if let Some(end) = other_end {
            fault
                .witnesses
                .push((end.node.name().clone(), Family::Links));
        }
        for end in [Some(port), other_end].into_iter().flatten() {
            if was_routed(end.node, &end.link.name) {
                let port = end.link.name.clone();
                fault
                    .remembered
                    .push((end.node.name().clone(), RememberedValue::Routed { port }));
            }
        }
    }
}

/// Returns how long the port must stay down before it counts.
fn delay(world: &World<'_>, port: &DownPort<'_>, has_other_end: bool) -> Delay {
    let slow = Delay::timer(SLOW_MS);
    if port.silent_peer.is_some() {
        return slow.after_timer(regrouping_ms(&world.nodes));
    }

    let lost = world.needs_lost_with(port.node.name(), &port.link.name);
    let carries_corosync = lost.iter().any(|need| need.is_corosync());
    let has_lost_link = port.was_seen_losing_link();
    match port.peer {
        // If the other end reports too, its node has not lost power.
        Peer::Known(_) if has_other_end => Delay::CONFIRM,
        Peer::Known(_) | Peer::Unknown => slow,
        // The cause is certain, so there is no need to wait for corosync.
        Peer::NotANode if has_lost_link && carries_corosync => Delay::AT_ONCE,
        Peer::NotANode if has_lost_link || Signal::of(port.link) == Signal::Disabled => {
            Delay::CONFIRM
        }
        // A port that was never seen up may still be negotiating.
        Peer::NotANode => slow,
    }
}

/// Returns the node's ports that are down although they are in use.
fn down_ports<'a>(world: &'a World<'_>, node: &'a FreshNode<'a>) -> Vec<DownPort<'a>> {
    let graph = &*world.graph;
    let traced = graph.node(node.name());

    let mut ports = Vec::new();
    for name in down_port_names(traced) {
        let Some(link) = node.link(name).filter(|link| node.signal(link).is_down()) else {
            continue;
        };
        let bypassed = bypassed_peer(graph, traced, link);
        let peer = match bypassed {
            Some(peer) => Peer::Known(peer),
            None => cable_peer(traced, node, name),
        };

        let is_in_mesh =
            (was_routed(node, name) || bypassed.is_some()) && link.admin_up != Some(false);
        let is_direct_cable = peer != Peer::NotANode && carries_a_need(traced, name);
        let is_in_bond = linux_bond_of(node.known_links(), link).is_some()
            || Bond::with_port(node, name).is_some();
        if is_in_mesh || is_direct_cable || (world.needs_link(node.name(), name) && !is_in_bond) {
            let mut silent = graph.nodes.keys().filter(|it| !graph.is_current(it));
            ports.push(DownPort {
                node,
                link,
                peer,
                silent_peer: silent.find(|it| peer.can_be_node(it)),
                is_direct_cable,
            });
        }
    }
    ports
}

fn down_port_names(node: &GraphNode) -> impl Iterator<Item = &IfaceName> {
    node.ports
        .iter()
        .filter(|(_, port)| port.state == PathState::Down)
        .map(|(name, _)| name)
}

fn carries_a_need(node: &GraphNode, port: &IfaceName) -> bool {
    node.needs_on(port).next().is_some()
}

/// Returns the node that a routed mesh of three reaches only through the third, if this idle port and
/// one of that node's are all that could join them. This needs no history.
fn bypassed_peer<'a>(graph: &'a Graph, node: &GraphNode, link: &Link) -> Option<&'a NodeName> {
    let is_idle = link.master.is_none() && !carries_a_need(node, &link.name);
    if graph.nodes.len() != 3 || !Signal::of(link).is_down() || !is_idle {
        return None;
    }

    let third = relay_node(node)?;
    for (name, other) in graph.current() {
        let has_idle_port = down_port_names(other).any(|port| !carries_a_need(other, port));
        if !std::ptr::eq(other, node) && relay_node(other) == Some(third) && has_idle_port {
            return Some(name);
        }
    }
    None
}

/// Returns a node that forwards this node's traffic now.
pub(super) fn relay_node(node: &GraphNode) -> Option<&NodeName> {
    node.needs
        .iter()
        .flat_map(|need| &need.paths)
        .filter(|path| !path.is_backup)
        .find_map(|path| path.relays.first())
}

/// Whether a routing daemon has used this port before, as in a routed mesh.
pub(super) fn was_routed(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    node.port_past(port).routed_ms.is_some()
}

/// Returns the node that the port's cable leads to, as observed or as its paths suggest.
fn cable_peer<'a>(traced: &'a GraphNode, node: &FreshNode<'_>, name: &'a IfaceName) -> Peer<'a> {
    let Some(port) = traced.ports.get(name) else {
        return Peer::NotANode;
    };
    if port.far_end != FarEnd::Unknown || !is_between_nodes(traced, name) {
        return port.far_end.node().map_or(Peer::NotANode, Peer::Known);
    }

    let mut reached: BTreeSet<&NodeName> = BTreeSet::new();
    for path in traced.needs_on(name).flat_map(|need| &need.paths) {
        if path.stack.has_port(name) {
            reached.extend(&path.next_nodes);
        }
    }

    match reached.first().copied() {
        Some(peer) if reached.len() == 1 => Peer::Known(peer),
        None if was_routed(node, name) => Peer::Unknown,
        _ => Peer::NotANode,
    }
}

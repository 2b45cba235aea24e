//! Finds the cables that join two nodes without a switch.
//!
//! The evidence is LLDP, routes that name one node per port, and the ports on which a bridge has
//! learnt the other nodes. Three nodes that each bridge or broadcast over two ports are assumed to
//! form a ring.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::graph::{Network, Reporter};
use super::{Basis, Failover, FarEnd, Graph, GraphNode, Need, PathState, PortGrouping, PortId};
use super::{Stack, StackPort};
use crate::element::purpose::Purpose;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::network::lldp::chassis_on;
use facts::network::view::NodeView;
use facts::report::Facts as _;

type Views<'a> = [(Reporter<'a>, Option<NodeView<'a>>)];
type Ends = Vec<(PortId, FarEnd)>;

/// Determines what is at the other end of each port's cable, and marks the networks with
/// node-to-node cables as meshes.
pub(super) fn find(graph: &mut Graph, views: &Views<'_>) {
    let mut ends = Ends::new();
    for (reporter, _) in views {
        let name = reporter.name();
        for port in graph.node(name).ports.keys() {
            let far_end = lldp_far_end(graph, views, reporter, port);
            ends.extend(far_end.map(|far_end| ((name.clone(), port.clone()), far_end)));
        }
    }
    set_unknown_far_ends(graph, ends);

    let mut ends = Ends::new();
    for network in &graph.networks {
        ends.extend(far_ends_from_routes(graph, network));
        ends.extend(far_ends_from_bridges(graph, network, views));
    }
    set_unknown_far_ends(graph, ends);

    let mut ends = Ends::new();
    for network in &graph.networks {
        ends.extend(assumed_ring(graph, network).unwrap_or_default());
    }
    set_unknown_far_ends(graph, ends);

    for node in graph.nodes.values_mut() {
        set_peers(node);
    }

    let cabled = Vec::from_iter(
        graph
            .networks
            .iter()
            .map(|network| has_direct_cables(graph, network)),
    );
    for (network, is_cabled) in graph.networks.iter_mut().zip(cabled) {
        network.is_mesh |= is_cabled;
    }
}

/// Copies the node behind each port into the paths, and notes whether any path needs another node.
fn set_peers(node: &mut GraphNode) {
    for need in &mut node.needs {
        node.depends_on_nodes |= need.basis == Basis::Untraced;
        for path in &mut need.paths {
            node.depends_on_nodes |= !path.hosts.is_empty();
            for port in &mut path.stack.ports {
                let far_end = node.ports.get(&port.name).map(|card| &card.far_end);
                port.peer = far_end.and_then(FarEnd::node).cloned();
                node.depends_on_nodes |= port.peer.is_some();
            }
        }
    }
}

/// Whether any port in the network is cabled straight to another node.
fn has_direct_cables(graph: &Graph, network: &Network) -> bool {
    graph
        .members(network)
        .flat_map(|(_, _, need)| need.ports())
        .any(|port| port.peer.is_some())
}

/// Stores `ends` in the ports whose far end is still unknown.
fn set_unknown_far_ends(graph: &mut Graph, ends: Ends) {
    for ((name, port), far_end) in ends {
        if let Some(node) = graph.nodes.get_mut(&name)
            && let Some(port) = node.ports.get_mut(&port)
            && port.far_end == FarEnd::Unknown
        {
            port.far_end = far_end;
        }
    }
}

/// Returns the switch or node that LLDP shows behind a port, or showed before it lost its carrier.
fn lldp_far_end(
    graph: &Graph,
    views: &Views<'_>,
    reporter: &Reporter<'_>,
    port: &IfaceName,
) -> Option<FarEnd> {
    let neighbours = reporter.lldp().map_or(&[][..], Vec::as_slice);
    let mut seen = BTreeSet::new();
    for neighbour in neighbours {
        if neighbour.interface.as_ref() == Some(port) {
            let chassis = &neighbour.chassis;
            seen.insert((chassis.id.as_deref(), chassis.name.as_deref()));
        }
    }

    let mut remembered = None;
    if seen.is_empty()
        && let Some(past) = reporter.node.past.ports.get(port)
        && past.lost_carrier_ms.is_some()
        && let Some(chassis) = &past.chassis
    {
        seen.insert((Some(chassis.id.as_str()), chassis.name.as_deref()));
        remembered = Some(chassis);
    }

    let peer = seen
        .iter()
        .find_map(|(id, name)| node_with_chassis(views, *id, *name));
    if let Some(peer) = peer {
        let is_cable = seen.len() == 1 && can_be_direct_cable(graph, reporter.name(), port, peer);
        return is_cable.then(|| FarEnd::Node(peer.clone()));
    }

    match chassis_on(neighbours, port) {
        Some((id, _)) => Some(FarEnd::Switch(id)),
        None => remembered.map(|chassis| FarEnd::Switch(chassis.id.clone())),
    }
}

/// Finds a node by its LLDP system name. Without a name, only the chassis id can tell.
fn node_with_chassis<'a>(
    views: &Views<'a>,
    id: Option<&str>,
    name: Option<&str>,
) -> Option<&'a NodeName> {
    if let Some(name) = name {
        let host = name.split('.').next()?;
        let mut names = views.iter().map(|(node, _)| node.name());
        return names.find(|node| node.as_str() == host);
    }

    let mac: HardwareAddress = id?.parse().ok()?;
    for (node, view) in views {
        let mut links = view.iter().flat_map(|view| view.links);
        if links.any(|link| link.mac.as_ref() == Some(&mac)) {
            return Some(node.name());
        }
    }
    None
}

/// Whether `port` can be cabled straight to `peer`, as LLDP suggests. If the port reaches more than
/// `peer` and `peer` does not forward, an unmanaged switch must lie between them.
fn can_be_direct_cable(graph: &Graph, name: &NodeName, port: &IfaceName, peer: &NodeName) -> bool {
    let (Some(node), Some(other)) = (graph.nodes.get(name), graph.nodes.get(peer)) else {
        return false;
    };

    name != peer
        && node
            .needs_on(port)
            .all(|need| can_end_at(need, port, peer) || is_bridging(other, &need.purpose))
}

/// Whether the need can work if this port reaches nothing but `peer`.
fn can_end_at(need: &Need, port: &IfaceName, peer: &NodeName) -> bool {
    if matches!(need.purpose, Purpose::Guests { .. }) {
        return true;
    }

    let mut paths = need.paths.iter().filter(|path| path.stack.has_port(port));
    paths.all(|path| {
        let is_only_peer = path.next_nodes.len() == 1 && path.next_nodes.contains(peer);
        let is_broadcast = path.stack.failover() == Some(Failover::Broadcast);
        let is_hosted = path.hosts.iter().any(|host| host.node == *peer);
        is_only_peer || is_hosted || path.stack.is_bridged() || is_broadcast
    })
}

/// Whether the node bridges this purpose's traffic between several ports.
fn is_bridging(node: &GraphNode, purpose: &Purpose) -> bool {
    node.need(purpose)
        .is_some_and(|need| need.stacks().any(Stack::is_bridged))
}

/// Whether the port carries only traffic between nodes.
pub fn is_between_nodes(node: &GraphNode, port: &IfaceName) -> bool {
    node.needs_on(port)
        .all(|need| need.purpose.is_between_nodes())
}

/// Returns the ports by which two nodes of a routed mesh reach only each other.
fn far_ends_from_routes(graph: &Graph, network: &Network) -> Ends {
    let mut ends = Ends::new();
    if !network.is_mesh {
        return ends;
    }

    let mut exits: BTreeMap<(&NodeName, &NodeName), &Stack> = BTreeMap::new();
    for (name, node, need) in graph.members(network) {
        for path in &need.paths {
            let mut ports = path.stack.ports.iter();
            if let Some(peer) = path.next_nodes.first()
                && path.next_nodes.len() == 1
                && path.gateway.is_none()
                && ports.all(|port| is_between_nodes(node, &port.name))
            {
                exits.insert((name, peer), &path.stack);
            }
        }
    }

    for (&(name, peer), stack) in &exits {
        if !exits.contains_key(&(peer, name)) {
            continue;
        }
        for port in &stack.ports {
            let id = (name.clone(), port.name.clone());
            ends.push((id, FarEnd::Node(peer.clone())));
        }
    }
    ends
}

/// Returns the cables of a node that hangs off another node's bridge: it has one port, and it is
/// the only neighbour that the bridge has learnt on one of its ports.
fn far_ends_from_bridges(graph: &Graph, network: &Network, views: &Views<'_>) -> Ends {
    let mut ends = Ends::new();
    for (name, _, need) in graph.members(network) {
        let Some(stack) = need.only_stack().filter(|stack| stack.is_bridged()) else {
            continue;
        };
        let Some((reporter, _)) = views.iter().find(|(node, _)| node.name() == name) else {
            continue;
        };
        let learnt = learnt_addresses(reporter, stack);
        if learnt.len() < 2 {
            continue;
        }

        for (port, addresses) in learnt {
            let owner = graph.members(network).find(|(_, _, need)| {
                addresses
                    .iter()
                    .all(|address| Some(*address) == need.address)
            });
            if let Some((peer, _, far_need)) = owner
                && let Some(far_stack) = far_need.only_stack()
                && let [far_port] = far_stack.ports.as_slice()
            {
                let far_id = (peer.clone(), far_port.name.clone());
                ends.push(((name.clone(), port.clone()), FarEnd::Node(peer.clone())));
                ends.push((far_id, FarEnd::Node(name.clone())));
            }
        }
    }
    ends
}

/// Returns the addresses of the neighbours behind each port of a bridged stack.
fn learnt_addresses<'r>(
    reporter: &'r Reporter<'_>,
    stack: &Stack,
) -> BTreeMap<&'r IfaceName, Vec<IpAddr>> {
    let mut learnt: BTreeMap<&IfaceName, Vec<IpAddr>> = BTreeMap::new();
    let Some(routes) = reporter.routes() else {
        return learnt;
    };

    for entry in &routes.neighbours {
        if Some(&entry.interface) == stack.top()
            && let Some(port) = &entry.bridge_port
            && stack.has_port(port)
        {
            learnt.entry(port).or_default().push(entry.address);
        }
    }
    learnt
}

/// A node of a ring, with its ports towards the previous node and the next one.
#[derive(Clone, Copy)]
struct RingNode<'a> {
    name: &'a NodeName,
    node: &'a GraphNode,
    ports: [&'a StackPort; 2],
}

impl RingNode<'_> {
    /// Whether the port's far end is `peer`, or still unknown.
    fn can_lead_to(&self, port: &StackPort, peer: &NodeName) -> bool {
        let card = self.node.ports.get(&port.name);
        card.is_some_and(|card| {
            card.far_end == FarEnd::Unknown || card.far_end.node() == Some(peer)
        })
    }

    /// Returns the port paired with `peer` as its assumed far end.
    fn assumed_end(&self, port: &StackPort, peer: &NodeName) -> (PortId, FarEnd) {
        let id = (self.name.clone(), port.name.clone());
        (id, FarEnd::AssumedNode(peer.clone()))
    }
}

/// Returns a ring of three nodes that agrees with the known cables, and in which both ends of each
/// cable have the same state.
fn assumed_ring(graph: &Graph, network: &Network) -> Option<Ends> {
    let mut nodes = Vec::new();
    for (name, node, need) in graph.members(network) {
        let stack = need.only_stack()?;
        let [first, second] = stack.ports.as_slice() else {
            return None;
        };
        let is_ring = stack.grouping == PortGrouping::SpanningTree
            || stack.failover() == Some(Failover::Broadcast);
        if !is_ring || leads_outside(node, &first.name) {
            return None;
        }
        let ports = [first, second];
        nodes.push(RingNode { name, node, ports });
    }
    let nodes: [RingNode<'_>; 3] = nodes.try_into().ok()?;

    // A dead node explains two ports without carrier better than a cut cable does.
    let rings = (0..8).filter_map(|swaps| try_ring_cabling(nodes, swaps));
    let (_, ends) = rings.min_by_key(|(cut_cables, _)| *cut_cables)?;
    Some(ends)
}

/// Whether a need on this port has a server or a router outside the cluster.
fn leads_outside(node: &GraphNode, port: &IfaceName) -> bool {
    let mut paths = node.needs_on(port).flat_map(|need| &need.paths);
    paths.any(|path| path.destination.is_some() && path.hosts.is_empty())
}

/// Cables the nodes in order. Each bit of `swaps` exchanges the ports of one node. Returns the number
/// of cut cables and all ends, or `None` if the facts contradict this ring.
fn try_ring_cabling(mut nodes: [RingNode<'_>; 3], swaps: u8) -> Option<(usize, Ends)> {
    for (index, node) in nodes.iter_mut().enumerate() {
        if (swaps >> index) & 1 == 1 {
            node.ports.reverse();
        }
    }

    let [a, b, c] = nodes;
    let mut ends = Ends::new();
    let mut cut_cables = 0;
    for (from, to) in [(a, b), (b, c), (c, a)] {
        let ([_, out], [into, _]) = (from.ports, to.ports);
        if !from.can_lead_to(out, to.name) || !to.can_lead_to(into, from.name) {
            return None;
        }

        // The ports of a silent node are no longer known to be up.
        if from.node.is_current && to.node.is_current {
            if out.state != into.state {
                return None;
            }
            cut_cables += usize::from(out.state == PathState::Down);
        }

        ends.push(from.assumed_end(out, to.name));
        ends.push(to.assumed_end(into, from.name));
    }
    Some((cut_cables, ends))
}

//! Finds the cables that join two nodes without a switch.
//!
//! The evidence is LLDP, routes that name one node per port, and the ports on which a bridge has
//! learnt the other nodes. Three nodes that each bridge or broadcast over two ports are assumed to
//! form a ring.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::{Network, Reporter};
use super::view::NodeView;
use super::{Failover, FarEnd, Graph, GraphNode, Need, PathState, PortGrouping, PortId, Stack};
use facts::lldp::chassis_on;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;

type Views<'a> = [(Reporter<'a>, Option<NodeView<'a>>)];
type Ends = Vec<(PortId, FarEnd)>;

pub(super) fn find(graph: &mut Graph, views: &Views<'_>) {
    let ends = by_lldp(graph, views);
    connect(graph, ends);
    let mut ends = Ends::new();
    for network in &graph.networks {
        ends.extend(by_routes(graph, network));
        ends.extend(by_bridges(graph, network, views));
    }
    connect(graph, ends);
    let rings = graph
        .networks
        .iter()
        .filter_map(|it| assumed_ring(graph, it));
    let ends = rings.flatten().collect();
    connect(graph, ends);

    for node in graph.nodes.values_mut() {
        for path in node.needs.iter_mut().flat_map(|need| &mut need.paths) {
            for port in &mut path.stack.ports {
                let far_end = node.ports.get(&port.name).map(|it| &it.far_end);
                port.peer = far_end.and_then(FarEnd::node).cloned();
                node.depends_on_nodes |= port.peer.is_some();
            }
            node.depends_on_nodes |= !path.hosts.is_empty();
        }
        node.depends_on_nodes |= node
            .needs
            .iter()
            .any(|it| it.basis == super::Basis::Untraced);
    }
    let has_cables = |network: &Network| {
        let stacks = graph
            .members(network)
            .flat_map(|(_, _, need)| need.stacks());
        stacks
            .flat_map(|it| &it.ports)
            .any(|port| port.peer.is_some())
    };
    let meshes: Vec<bool> = graph.networks.iter().map(has_cables).collect();
    for (network, has_cables) in graph.networks.iter_mut().zip(meshes) {
        network.is_mesh |= has_cables;
    }
}

/// Sets the far ends that are still unknown.
fn connect(graph: &mut Graph, ends: Ends) {
    for ((node, name), far_end) in ends {
        let port = graph
            .nodes
            .get_mut(&node)
            .and_then(|it| it.ports.get_mut(&name));
        if let Some(port) = port.filter(|port| port.far_end == FarEnd::Unknown) {
            port.far_end = far_end;
        }
    }
}

fn by_lldp(graph: &Graph, views: &Views<'_>) -> Ends {
    let node_called = |id: Option<&str>, name: Option<&str>| {
        let host = name.and_then(|name| name.split('.').next());
        let by_name = views
            .iter()
            .find(|(it, _)| Some(it.name().as_str()) == host);
        // Without a name, only the chassis id can tell.
        let mac = id.filter(|_| name.is_none()).and_then(|id| id.parse().ok());
        let has_mac = |(_, view): &&(Reporter<'_>, Option<NodeView<'_>>)| {
            let mut links = view.iter().flat_map(|view| view.links);
            mac.is_some() && links.any(|link| link.mac == mac)
        };
        let by_mac = || views.iter().find(has_mac);
        by_name.or_else(by_mac).map(|(node, _)| node.name())
    };
    let mut ends = Ends::new();
    for (reporter, _) in views {
        let Some(node) = graph.nodes.get(reporter.name()) else {
            continue;
        };
        let all = reporter.lldp().map_or(&[][..], Vec::as_slice);
        for port in node.ports.keys() {
            let here = all.iter().filter(|it| it.interface.as_ref() == Some(port));
            let mut seen: BTreeSet<_> = here
                .map(|it| (it.chassis.id.as_deref(), it.chassis.name.as_deref()))
                .collect();
            let past = reporter.node.past.ports.get(port);
            let past = past.filter(|it| it.lost_carrier_ms.is_some() && seen.is_empty());
            let past = past.and_then(|past| past.chassis.as_ref());
            seen.extend(past.map(|it| (Some(it.id.as_str()), it.name.as_deref())));
            let peers: Vec<_> = seen
                .iter()
                .filter_map(|(id, name)| node_called(*id, *name))
                .collect();
            let switch = chassis_on(all, port).map(|(id, _)| id);
            let far_end = match peers.as_slice() {
                [] => switch.or(past.map(|it| it.id.clone())).map(FarEnd::Switch),
                [peer] if seen.len() == 1 && can_be_cable(graph, reporter.name(), port, peer) => {
                    Some(FarEnd::Node((*peer).clone()))
                }
                _ => None,
            };
            ends.extend(far_end.map(|it| ((reporter.name().clone(), port.clone()), it)));
        }
    }
    ends
}

/// An unmanaged switch passes LLDP on, so that a node behind it looks like a direct neighbour. It
/// must be such a switch if the port reaches more than that node, and that node does not forward.
fn can_be_cable(graph: &Graph, name: &NodeName, port: &IfaceName, peer: &NodeName) -> bool {
    let (Some(node), Some(other)) = (graph.nodes.get(name), graph.nodes.get(peer)) else {
        return false;
    };
    let ends_at_peer = |need: &Need| {
        let mut paths = need.paths.iter().filter(|path| path.stack.has_port(port));
        paths.all(|path| {
            let is_only_peer = path.next_nodes.len() == 1 && path.next_nodes.contains(peer);
            let is_hosted = path.hosts.iter().any(|host| host.node == *peer);
            let is_guests = matches!(need.purpose, crate::purpose::Purpose::Guests { .. });
            is_only_peer
                || is_hosted
                || is_guests
                || path.stack.is_bridged()
                || is_broadcast(&path.stack)
        })
    };
    let forwards = |need: &Need| {
        other
            .need(&need.purpose)
            .is_some_and(|it| it.stacks().any(Stack::is_bridged))
    };
    name != peer
        && node
            .needs_on(port)
            .all(|need| ends_at_peer(need) || forwards(need))
}

fn is_broadcast(stack: &Stack) -> bool {
    stack
        .bond()
        .is_some_and(|bond| bond.failover == Failover::Broadcast)
}

/// Whether the port carries only traffic between nodes.
pub fn is_between_nodes(node: &GraphNode, port: &IfaceName) -> bool {
    node.needs_on(port)
        .all(|need| need.purpose.is_between_nodes())
}

/// Returns the ports by which two nodes of a routed mesh reach only each other.
fn by_routes(graph: &Graph, network: &Network) -> Ends {
    let mut exits: BTreeMap<(&NodeName, &NodeName), &Stack> = BTreeMap::new();
    for (name, node, need) in graph.members(network).filter(|_| network.is_mesh) {
        for path in &need.paths {
            let is_own = path
                .stack
                .ports
                .iter()
                .all(|it| is_between_nodes(node, &it.name));
            if let Some(peer) = path.next_nodes.first()
                && path.next_nodes.len() == 1
                && path.gateway.is_none()
                && is_own
            {
                exits.insert((name, peer), &path.stack);
            }
        }
    }
    let mutual = exits
        .iter()
        .filter(|((one, other), _)| exits.contains_key(&(*other, *one)));
    let ends = mutual.flat_map(|((name, peer), stack)| {
        let end = |port: &super::StackPort| {
            (
                ((*name).clone(), port.name.clone()),
                FarEnd::Node((*peer).clone()),
            )
        };
        stack.ports.iter().map(end)
    });
    ends.collect()
}

/// Returns the cables of a node that hangs off another node's bridge: it has one port, and it is
/// the only neighbour that the bridge has learnt on one of its ports.
fn by_bridges(graph: &Graph, network: &Network, views: &Views<'_>) -> Ends {
    let mut ends = Ends::new();
    for (name, _, need) in graph.members(network) {
        let Some(stack) = need.only_stack().filter(|stack| stack.is_bridged()) else {
            continue;
        };
        let reporter = views.iter().find(|(it, _)| it.name() == name);
        let routes = reporter.and_then(|(it, _)| it.routes());
        let entries = routes.into_iter().flat_map(|routes| &routes.neighbours);
        let mut learnt: BTreeMap<&IfaceName, Vec<_>> = BTreeMap::new();
        for entry in entries.filter(|entry| Some(&entry.interface) == stack.top()) {
            if let Some(port) = entry.bridge_port.as_ref().filter(|it| stack.has_port(it)) {
                learnt.entry(port).or_default().push(entry.address);
            }
        }
        for (port, addresses) in learnt.iter().filter(|_| learnt.len() > 1) {
            let mut members = graph.members(network);
            let is_it = |need: &Need| addresses.iter().all(|it| Some(*it) == need.address);
            let Some((peer, _, theirs)) = members.find(|(_, _, need)| is_it(need)) else {
                continue;
            };
            if let Some([far_port]) = theirs.only_stack().map(|it| it.ports.as_slice()) {
                ends.push(((name.clone(), (*port).clone()), FarEnd::Node(peer.clone())));
                ends.push((
                    (peer.clone(), far_port.name.clone()),
                    FarEnd::Node(name.clone()),
                ));
            }
        }
    }
    ends
}

/// Returns a ring of three nodes that agrees with the known cables, and in which both ends of each
/// cable have the same state.
fn assumed_ring(graph: &Graph, network: &Network) -> Option<Ends> {
    let mut nodes = Vec::new();
    for (name, node, need) in graph.members(network) {
        let stack = need.only_stack()?;
        let [one, other] = stack.ports.as_slice() else {
            return None;
        };
        let is_ring = stack.grouping == PortGrouping::SpanningTree || is_broadcast(stack);
        let leads_outside = |port: &IfaceName| {
            let mut paths = node.needs_on(port).flat_map(|need| &need.paths);
            paths.any(|path| path.destination.is_some() && path.hosts.is_empty())
        };
        if !is_ring || leads_outside(&one.name) {
            return None;
        }
        nodes.push((name, node, [one, other]));
    }
    let nodes: [_; 3] = nodes.try_into().ok()?;
    let rings = (0..8_u8).filter_map(|swaps| {
        let mut turned = nodes;
        for (index, (_, _, ports)) in turned.iter_mut().enumerate() {
            ports.rotate_left(usize::from(swaps >> index & 1));
        }
        let [a, b, c] = turned;
        let (mut ends, mut unexplained) = (Ends::new(), 0);
        for ((name, node, [_, out]), (peer, other, [into, _])) in [(a, b), (b, c), (c, a)] {
            let fits = |node: &GraphNode, port: &IfaceName, peer: &NodeName| {
                let far_end = node.ports.get(port).map(|port| &port.far_end);
                far_end.is_some_and(|it| *it == FarEnd::Unknown || it.node() == Some(peer))
            };
            // The ports of a silent node are no longer known to be up.
            let agree = out.state == into.state || !node.is_current || !other.is_current;
            if !agree || !fits(node, &out.name, peer) || !fits(other, &into.name, name) {
                return None;
            }
            let is_dark = [(node, out), (other, into)]
                .iter()
                .all(|(node, port)| node.is_current && port.state == PathState::Down);
            unexplained += usize::from(is_dark);
            ends.push((
                (name.clone(), out.name.clone()),
                FarEnd::AssumedNode(peer.clone()),
            ));
            ends.push((
                (peer.clone(), into.name.clone()),
                FarEnd::AssumedNode(name.clone()),
            ));
        }
        Some((unexplained, ends))
    });
    // A dead node explains two dark ports better than a cut cable does.
    Some(rings.min_by_key(|(unexplained, _)| *unexplained)?.1)
}

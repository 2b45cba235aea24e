//! The load of ports: floods, and traffic close to a port's speed.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::IfaceName;

use super::World;
use super::place::Place;
use crate::cluster::{FreshNode, Node, Now};
use crate::element::purpose::Purpose;
use crate::topology::{Need, PortId};

pub use facts::network::signal::{Signal, bond_of};

/// Tests remember the packets that a full queue has dropped for about this long.
const CONGESTION_LINGERS_MS: u64 = 120_000;

/// Returns the node's ports that receive a flood, each with its frames per second.
fn flooded_ports(node: &Node, now: Now) -> BTreeMap<&IfaceName, u64> {
    let mut flooded = BTreeMap::new();
    for (port, past) in &node.past.ports {
        flooded.extend(past.surplus.flood(now).map(|rate| (port, rate)));
    }
    flooded
}

/// Returns the frames per second at each port of a flooded network. A broadcast reaches everybody, so
/// a network is flooded only if all its nodes are, and two at least. It must be sudden for half of them:
/// the others may have started during it.
///
/// A flood can cut agents off. A silent node counts if its last report showed the flood, and is left
/// out otherwise. If several are left out, one flooded node is enough.
pub fn floods(world: &World<'_>) -> BTreeMap<PortId, u64> {
    let (cluster, now, graph) = (world.cluster, world.now, &world.graph);
    let mut floods = BTreeMap::new();
    let mut nodes = cluster.nodes.values();
    if nodes.all(|node| flooded_ports(node, now).is_empty()) {
        return floods;
    }

    let mut networks: BTreeMap<&Purpose, FloodWitnesses> = BTreeMap::new();
    for (name, node) in &cluster.nodes {
        let sudden = flooded_ports(node, now);
        for need in graph.needs_of(name) {
            let witnesses = networks.entry(&need.purpose).or_default();
            let mut ports = need.ports();

            if let Some((port, rate)) = ports.find_map(|port| sudden.get_key_value(&port.name)) {
                witnesses
                    .sudden
                    .insert((name.clone(), (*port).clone()), *rate);
            } else if !node.is_reporting(now) {
                witnesses.left_out += 1;
            } else if let Some((port, rate)) = port_with_high_surplus(node, need) {
                witnesses.steady.insert((name.clone(), port.clone()), rate);
            } else {
                witnesses.has_quiet_node = true;
            }
        }
    }

    for witnesses in networks.into_values().filter(FloodWitnesses::agree) {
        floods.extend(witnesses.sudden);
        floods.extend(witnesses.steady);
    }
    floods
}

/// What the nodes of one network see of a flood. The ports have their frames per second.
#[derive(Default)]
struct FloodWitnesses {
    sudden: BTreeMap<PortId, u64>,
    steady: BTreeMap<PortId, u64>,
    left_out: usize,
    has_quiet_node: bool,
}

impl FloodWitnesses {
    fn agree(&self) -> bool {
        let ports = self.sudden.keys().chain(self.steady.keys());
        let nodes = BTreeSet::from_iter(ports.map(|(node, _)| node));

        let is_shared = nodes.len() > 1 || self.left_out > 1;
        is_shared && !self.has_quiet_node && self.sudden.len() >= self.steady.len()
    }
}

fn port_with_high_surplus<'a>(node: &Node, need: &'a Need) -> Option<(&'a IfaceName, u64)> {
    let mut ports = need.ports();
    ports.find_map(|port| Some((&port.name, node.past.port(&port.name).surplus.high?)))
}

/// Whether traffic fills the port or has just done so.
pub fn is_congested(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let congested_ms = node.port_past(port).congested_ms;
    node.now.is_within(congested_ms, CONGESTION_LINGERS_MS)
}

/// Whether traffic fills one of the ports of a place, or a member of one of its bonds.
pub(crate) fn has_congestion(world: &World<'_>, place: &Place) -> bool {
    for (name, interface) in place.ports() {
        let Some(node) = world.node(&name) else {
            continue;
        };

        let mut members = world.graph.node(&name).ports_of(&interface);
        if is_congested(node, &interface) || members.any(|port| is_congested(node, &port.name)) {
            return true;
        }
    }
    false
}

//! The VLANs that a switch announces by LLDP to most nodes, but not to all.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::Facts as _;

use super::{GuestTags, MissingVlan, count_unreported_nodes};
use crate::cluster::FreshNode;
use crate::fault::VlanEvidence;
use crate::world::World;

/// The number of interfaces from a port up to a bridge: the port, a bond and the bridge.
const MAX_STACKED: usize = 3;

/// The VLANs that each node is announced on the port of one name.
type Announcements<'a> = BTreeMap<&'a NodeName, &'a [VlanId]>;

/// Returns the VLANs that a node uses and that LLDP announces to most nodes, but not to this
/// one.
pub(super) fn unannounced_vlans(world: &World<'_>, tags: &GuestTags<'_>) -> Vec<MissingVlan> {
    let mut missing = Vec::new();
    for (port, all) in lldp_vlans_by_port(world) {
        let first = all.values().next();
        if all.values().all(|vlans| Some(vlans) == first) {
            continue;
        }

        for (name, own) in &all {
            let Some(node) = world.node(name).filter(|node| node.lldp().is_some()) else {
                continue;
            };

            let mut neighbours = node.lldp().into_iter().flatten();
            let neighbour = neighbours.find(|neighbour| neighbour.interface.as_ref() == Some(port));

            for vlan in vlans_in_use(node, port, tags) {
                let announced = all.values().filter(|vlans| vlans.contains(&vlan)).count();
                let nodes = all.len();
                if !own.contains(&vlan) && 2 * announced > nodes + count_unreported_nodes(world) {
                    missing.push(MissingVlan {
                        node: node.name().clone(),
                        interface: port.clone(),
                        vlan,
                        evidence: VlanEvidence::NotAnnounced {
                            announced,
                            nodes,
                            switch: neighbour.and_then(|neighbour| neighbour.chassis.name.clone()),
                            switch_port: neighbour.and_then(|neighbour| neighbour.port.clone()),
                        },
                    });
                }
            }
        }
    }
    missing
}

/// Returns the VLANs that switches announce by LLDP, by port name and node.
fn lldp_vlans_by_port<'a>(world: &World<'a>) -> BTreeMap<&'a IfaceName, Announcements<'a>> {
    let mut all: BTreeMap<&IfaceName, Announcements<'_>> = BTreeMap::new();
    for node in world.enrolled() {
        for neighbour in node.seen.lldp().into_iter().flatten() {
            // An empty list means that no VLAN was sent or shown, not that the port has none.
            if let Some(port) = &neighbour.interface
                && !neighbour.vlans.is_empty()
            {
                let nodes = all.entry(port).or_default();
                nodes.entry(&node.name).or_insert(&neighbour.vlans);
            }
        }
    }
    all
}

/// Returns the VLANs of the guests on the port's bridge, and those of the node's own interfaces.
fn vlans_in_use(node: &FreshNode<'_>, port: &IfaceName, tags: &GuestTags<'_>) -> BTreeSet<VlanId> {
    let layers = std::iter::successors(Some(port), |lower| node.link(lower)?.master.as_ref());

    let mut vlans = BTreeSet::new();
    for layer in layers.take(MAX_STACKED) {
        vlans.extend(tags.get(layer.as_str()).into_iter().flatten());
        for link in node.known_links() {
            if link.link.as_ref() == Some(layer) {
                vlans.extend(link.vlan);
            }
        }
    }
    vlans
}

//! The VLANs that a node's own bridge does not pass.

use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::Facts as _;
use std::collections::BTreeSet;

use super::{GuestTags, MissingVlan, count_unreported_nodes, is_carried, uplinks};
use crate::cluster::FreshNode;
use crate::cluster::Node;
use crate::fault::{BridgeKind, VlanEvidence};
use crate::topology::Defect;
use crate::world::World;

/// Returns the VLANs for whose lack a need has no path.
pub(super) fn missing_for_needs(world: &World<'_>) -> Vec<MissingVlan> {
    let mut missing = Vec::new();
    for node in &world.nodes {
        for need in world.graph.needs_of(node.name()) {
            let defect = world.harmful_defect(need);
            missing.extend(defect.and_then(|defect| missing_vlan_of_defect(node, defect)));
        }
    }
    missing
}

/// Returns the VLANs of any guest that a bridge lacks, although at least half of the bridges of that
/// name have them. A VLAN that fewer have is limited to those nodes on purpose.
pub(super) fn missing_on_bridges(world: &World<'_>, tags: &GuestTags<'_>) -> Vec<MissingVlan> {
    let mut missing = Vec::new();
    for (&bridge, vlans) in tags {
        let sides = Vec::from_iter(
            world
                .enrolled()
                .filter_map(|node| missing_on_bridge(node, bridge, vlans)),
        );

        for own in sides.iter().flatten() {
            let others = sides
                .iter()
                .flatten()
                .filter(|other| other.vlan == own.vlan);
            let is_usual = 2 * others.count() + count_unreported_nodes(world) <= sides.len();
            if is_usual && reports_bridges(world, &own.node) {
                missing.push(own.clone());
            }
        }
    }
    missing
}

fn reports_bridges(world: &World<'_>, name: &NodeName) -> bool {
    let node = world.node(name);
    node.is_some_and(|node| node.links().is_some() && node.bridges().is_some())
}

/// Returns those of the `wanted` VLANs that no uplink of the bridge carries. `None` unless the node
/// has this VLAN-aware bridge, with an uplink and a known VLAN table.
fn missing_on_bridge(
    node: &Node,
    name: &str,
    wanted: &BTreeSet<VlanId>,
) -> Option<Vec<MissingVlan>> {
    let bridge = node.seen.bridges()?.iter().find(|bridge| {
        bridge.name.as_ref().map(IfaceName::as_str) == Some(name)
            && bridge.vlan_filtering == Some(true)
    })?;
    let uplinks = uplinks(node.seen.links()?, bridge);

    let (uplink, _) = uplinks.first()?;

    let mut missing = Vec::new();
    for &vlan in wanted {
        if !is_carried(&uplinks, vlan)? {
            missing.push(MissingVlan {
                node: node.name.clone(),
                interface: uplink.name.clone(),
                vlan,
                evidence: VlanEvidence::NotOnBridge {
                    bridge: bridge.name.clone()?,
                    kind: BridgeKind::VlanAware,
                },
            });
        }
    }
    Some(missing)
}

/// Converts a path's defect into a missing VLAN, or returns `None` if it is about something else.
fn missing_vlan_of_defect(node: &FreshNode<'_>, defect: &Defect) -> Option<MissingVlan> {
    let (interface, vlan) = defect.vlan()?;
    let (bridge, kind) = bridge_of(node, interface);
    let evidence = match defect {
        Defect::VlanTaken { by, .. } => VlanEvidence::Taken {
            bridge,
            by: by.clone(),
        },
        _ => VlanEvidence::NotOnBridge { bridge, kind },
    };

    Some(MissingVlan {
        node: node.name().clone(),
        interface: interface.clone(),
        vlan,
        evidence,
    })
}

/// Returns the bridge of an interface that lacks a VLAN. It can be that bridge itself.
fn bridge_of(node: &FreshNode<'_>, interface: &IfaceName) -> (IfaceName, BridgeKind) {
    for bridge in node.ovs().into_iter().flat_map(|ovs| &ovs.bridges) {
        let mut ports = bridge.ports.iter();
        if ports.any(|port| port.name.as_deref() == Some(interface.as_str()))
            && let Some(Ok(name)) = bridge.name.clone().map(IfaceName::new)
        {
            return (name, BridgeKind::OpenVswitch);
        }
    }

    match node.link(interface) {
        Some(link) if link.kind.as_deref() != Some("bridge") => {
            let bridge = link.master.as_ref().unwrap_or(interface);
            (bridge.clone(), BridgeKind::VlanAware)
        }
        Some(link) if link.vlan_filtering == Some(true) => {
            (interface.clone(), BridgeKind::VlanAwareSelf)
        }
        _ => (interface.clone(), BridgeKind::Traditional),
    }
}

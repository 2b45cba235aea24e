//! The VLANs that a node's own bridge does not pass.

use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::Facts;

use super::{GuestTags, MissingVlan, count_unreported_nodes, is_carried, uplinks};
use crate::cluster::FreshNode;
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
        let mut sides = Vec::new();
        for node in world.enrolled() {
            let lacks = vlans_lacking_on_bridge(&node.seen, bridge, vlans.iter().copied());
            sides.extend(lacks.map(|lacks| (&node.name, lacks)));
        }

        for (name, lacks) in &sides {
            for &vlan in &lacks.vlans {
                let others = sides
                    .iter()
                    .filter(|(_, other)| other.vlans.contains(&vlan));
                let is_usual = 2 * others.count() + count_unreported_nodes(world) <= sides.len();
                if is_usual && reports_bridges(world, name) {
                    missing.push(lacks.to_missing_vlan(name, vlan));
                }
            }
        }
    }
    missing
}

fn reports_bridges(world: &World<'_>, name: &NodeName) -> bool {
    let node = world.node(name);
    node.is_some_and(|node| node.links().is_some() && node.bridges().is_some())
}

/// The VLANs that the uplinks of one VLAN-aware bridge lack.
struct Lacking<'a> {
    bridge: &'a IfaceName,
    uplink: &'a IfaceName,
    vlans: Vec<VlanId>,
}

impl Lacking<'_> {
    fn to_missing_vlan(&self, node: &NodeName, vlan: VlanId) -> MissingVlan {
        MissingVlan {
            node: node.clone(),
            interface: self.uplink.clone(),
            vlan: Some(vlan),
            evidence: VlanEvidence::NotOnBridge {
                bridge: self.bridge.clone(),
                kind: BridgeKind::VlanAware,
            },
        }
    }
}

/// Returns those of the `wanted` VLANs that no uplink of the bridge carries. `None` unless the node
/// has this VLAN-aware bridge, with an uplink and a known VLAN table.
fn vlans_lacking_on_bridge<'a>(
    facts: &'a impl Facts,
    name: &str,
    wanted: impl Iterator<Item = VlanId>,
) -> Option<Lacking<'a>> {
    let bridge = facts.bridges()?.iter().find(|bridge| {
        bridge.name.as_ref().map(IfaceName::as_str) == Some(name)
            && bridge.vlan_filtering == Some(true)
    })?;
    let uplinks = uplinks(facts.links()?, bridge);

    let mut vlans = Vec::new();
    for vlan in wanted {
        if !is_carried(&uplinks, vlan)? {
            vlans.push(vlan);
        }
    }
    Some(Lacking {
        bridge: bridge.name.as_ref()?,
        uplink: &uplinks.first()?.0.name,
        vlans,
    })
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
        vlan: Some(vlan),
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

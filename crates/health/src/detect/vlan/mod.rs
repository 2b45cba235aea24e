//! The VLANs that a node needs and lacks, on its bridges or at its switch ports.

mod announced;
mod bridge;

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, NodeName, VlanId};
use facts::network::bridge::BridgePort;
use facts::network::link::Link;
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::fault::{BridgeKind, Fault, Kind, MissingVlans, NetworkFault, VlanEvidence};
use crate::world::{World, uplinks};

/// One VLAN that is missing at one interface.
#[derive(Clone)]
struct MissingVlan {
    node: NodeName,
    /// The bridge's uplink, the bridge itself, or a port.
    interface: IfaceName,
    vlan: VlanId,
    evidence: VlanEvidence,
}

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let tags = guest_tags(world);
    let mut all = bridge::missing_for_needs(world);
    all.extend(bridge::missing_on_bridges(world, &tags));
    all.extend(announced::unannounced_vlans(world, &tags));
    let all = strongest_evidence(all);

    // Each interface gets one fault, which keeps only evidence as strong as its first.
    let mut groups: Vec<(&FreshNode<'_>, IfaceName, MissingVlans)> = Vec::new();
    for missing in &all {
        let Some(node) = world.node(&missing.node) else {
            continue;
        };
        // The bridge that lacks the VLAN is blamed, or else the port. A bond stands for its ports if all
        // lack it.
        let blamed = match &missing.evidence {
            VlanEvidence::NotOnBridge { bridge, .. } | VlanEvidence::Taken { bridge, .. } => {
                bridge.clone()
            }
            VlanEvidence::NotAnnounced { .. } => bond_without_vlan(world, node, missing, &all)
                .unwrap_or_else(|| missing.interface.clone()),
        };
        let lacked = (missing.interface.clone(), missing.vlan);

        match groups
            .iter_mut()
            .find(|(owner, name, _)| owner.name() == node.name() && *name == blamed)
        {
            Some((.., group)) if group.evidence.weakness() == missing.evidence.weakness() => {
                group.lacked.push(lacked);
            }
            Some(_) => {}
            None => {
                let group = MissingVlans {
                    interface: missing.interface.clone(),
                    evidence: missing.evidence.clone(),
                    lacked: vec![lacked],
                };
                groups.push((node, blamed, group));
            }
        }
    }

    for (node, blamed, group) in groups {
        faults.push(fault(node, &blamed, &group));
    }
}

fn fault(node: &FreshNode<'_>, blamed: &IfaceName, vlans: &MissingVlans) -> Fault {
    let name = node.name();

    let family = match &vlans.evidence {
        VlanEvidence::NotOnBridge { kind, .. } => match kind {
            BridgeKind::OpenVswitch => Family::Ovs,
            BridgeKind::VlanAware | BridgeKind::VlanAwareSelf => Family::Bridges,
            BridgeKind::Traditional => Family::Links,
        },
        VlanEvidence::Taken { .. } => Family::Links,
        VlanEvidence::NotAnnounced { .. } => Family::Lldp,
    };
    let kind = Kind::Network(NetworkFault::Vlans(vlans.clone()));
    let fault = Fault::on_iface(name, blamed, kind, family);

    // The guests' configurations say which VLANs matter.
    fault.seen_by(node.guests().map(|_| name), Family::Guests)
}

/// Drops each suspicion for which the same VLAN of the node has stronger evidence. The strongest
/// evidence comes first in the result.
fn strongest_evidence(mut all: Vec<MissingVlan>) -> Vec<MissingVlan> {
    all.sort_by_key(|missing| missing.evidence.weakness());

    let mut kept: Vec<MissingVlan> = Vec::new();
    for missing in all {
        let is_explained = kept.iter().any(|other| {
            (&other.node, other.vlan) == (&missing.node, missing.vlan)
                && other.evidence.weakness() < missing.evidence.weakness()
        });
        if missing.evidence.is_certain() || !is_explained {
            kept.push(missing);
        }
    }
    kept
}

/// Returns the bond of the port that lacks the VLAN, if its other ports lack that VLAN too.
fn bond_without_vlan(
    world: &World<'_>,
    node: &FreshNode<'_>,
    missing: &MissingVlan,
    all: &[MissingVlan],
) -> Option<IfaceName> {
    let master = node.link(&missing.interface)?.master.as_ref()?;
    let stack = world
        .graph
        .interface_stack(node, master)
        .filter(|stack| stack.bond().is_some())?;

    for member in &stack.ports {
        let lacks_vlan = all.iter().any(|other| {
            other.node == missing.node
                && other.vlan == missing.vlan
                && other.interface == member.name
        });
        if !lacks_vlan {
            return None;
        }
    }
    stack.card().cloned()
}

/// Returns the tags of all guests, running or not. A silent node counts with its last report, so that
/// a reboot changes no comparison.
fn guest_tags<'a>(world: &World<'a>) -> GuestTags<'a> {
    let mut tags = GuestTags::new();
    for guest in world.enrolled().flat_map(|node| node.seen.known_guests()) {
        for card in guest.config.iter().flat_map(|config| &config.nets) {
            let Some(bridge) = &card.bridge else {
                continue;
            };
            for tag in card.vlan.into_iter().chain(card.trunk_vlans()) {
                tags.entry(bridge.as_str()).or_default().insert(tag);
            }
        }
    }
    tags
}

/// Counts the nodes whose network is not known yet. They could be on either side of a comparison.
fn count_unreported_nodes(world: &World<'_>) -> usize {
    let nodes = world.enrolled();
    nodes.filter(|node| node.seen.links().is_none()).count()
}

/// The VLANs that guests use, by the name of their bridge.
type GuestTags<'a> = BTreeMap<&'a str, BTreeSet<VlanId>>;

/// Whether an uplink is a member of the VLAN. `None` if that is unknown.
fn is_carried(uplinks: &[(&BridgePort, &Link)], vlan: VlanId) -> Option<bool> {
    let mut is_carried = None;
    for (port, _) in uplinks {
        let is_member = port
            .vlans
            .as_ref()?
            .iter()
            .any(|range| range.contains(vlan));
        is_carried = is_carried.max(Some(is_member));
    }
    is_carried
}

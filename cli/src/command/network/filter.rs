//! Narrows the overview to the networks of one target.

use proto::v1::purpose::Kind;
use proto::v1::{self, ThingKind};

pub(super) const KINDS: [ThingKind; 6] = [
    ThingKind::Switch,
    ThingKind::Port,
    ThingKind::Vlan,
    ThingKind::Storage,
    ThingKind::Link,
    ThingKind::Qdevice,
];

/// Keeps only the networks, VLANs and ports that concern `target`. A network keeps all its nodes,
/// so that they can still be compared.
pub(super) fn narrow_to_target(overview: &mut v1::GetNetworkResponse, target: &v1::Thing) {
    overview.guest_vlans.retain(|vlan| {
        vlan.tag.is_some_and(|id| is_vlan(target, id))
            || vlan.cable_vlan.is_some_and(|id| is_vlan(target, id))
    });

    let bridges = Vec::from_iter(overview.guest_vlans.iter().map(|vlan| &vlan.bridge));
    overview
        .networks
        .retain(|network| network_concerns(network, target, &bridges));

    let kept = &overview.networks;
    overview.measured.retain(|measured| {
        kept.iter()
            .flat_map(|network| &network.purposes)
            .any(|purpose| measured.purposes.contains(purpose))
    });

    for node in &mut overview.nodes {
        node.unused_ports
            .retain(|port| format!("{}/{}", node.node, port.name) == target.id);
    }
}

fn is_vlan(target: &v1::Thing, id: u32) -> bool {
    target.kind() == ThingKind::Vlan && target.id == id.to_string()
}

/// Whether the network serves `target`, or some node reaches it through `target`.
fn network_concerns(network: &v1::Network, target: &v1::Thing, bridges: &[&String]) -> bool {
    let serves_target = network
        .purposes
        .iter()
        .any(|purpose| purpose_matches(purpose, target, bridges));
    let uses_target = network
        .attachments
        .iter()
        .any(|attachment| attachment_uses(attachment, target));

    serves_target || uses_target
}

/// Whether a network with this purpose serves `target`. For a VLAN, `bridges` are the bridges that
/// carry it.
fn purpose_matches(purpose: &v1::Purpose, target: &v1::Thing, bridges: &[&String]) -> bool {
    match (&purpose.kind, target.kind()) {
        (Some(Kind::Storage(id)), ThingKind::Storage) => *id == target.id,
        (Some(Kind::CorosyncLink(link)), ThingKind::Link) => link.to_string() == target.id,
        (Some(Kind::Guests(guests)), ThingKind::Vlan) => bridges.contains(&&guests.bridge),
        (Some(Kind::Qdevice(_)), ThingKind::Qdevice) => true,
        _ => false,
    }
}

/// Whether the node's attachment goes through the switch, port or VLAN `target`.
fn attachment_uses(attachment: &v1::Attachment, target: &v1::Thing) -> bool {
    match target.kind() {
        ThingKind::Switch => attachment
            .ports
            .iter()
            .any(|port| port.switch() == target.name),
        ThingKind::Port => {
            let mut names = Vec::from_iter(attachment.ports.iter().map(|port| &port.name));
            for interface in &attachment.interfaces {
                names.push(&interface.name);
            }
            names.extend(attachment.bond.iter().map(|bond| &bond.name));
            names
                .iter()
                .any(|name| format!("{}/{name}", attachment.node) == target.id)
        }
        _ => attachment.vlans.iter().any(|id| is_vlan(target, *id)),
    }
}

//! Narrows the overview to the networks of one thing.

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

/// Keeps whole networks, so that the nodes can still be compared.
pub(super) fn retain(overview: &mut v1::GetNetworkResponse, thing: &v1::Thing) {
    overview.guest_vlans.retain(|vlan| {
        vlan.tag
            .iter()
            .chain(&vlan.cable_vlan)
            .any(|id| is_vlan(thing, *id))
    });

    let bridges = Vec::from_iter(overview.guest_vlans.iter().map(|vlan| &vlan.bridge));
    overview.networks.retain(|network| {
        network
            .purposes
            .iter()
            .any(|purpose| serves(purpose, thing, &bridges))
            || network
                .attachments
                .iter()
                .any(|attachment| uses(attachment, thing))
    });

    let kept = &overview.networks;
    overview.measured.retain(|measured| {
        kept.iter()
            .flat_map(|network| &network.purposes)
            .any(|purpose| measured.purposes.contains(purpose))
    });

    for node in &mut overview.nodes {
        node.unused_ports
            .retain(|port| format!("{}/{}", node.node, port.name) == thing.id);
    }
}

fn is_vlan(thing: &v1::Thing, id: u32) -> bool {
    thing.kind() == ThingKind::Vlan && thing.id == id.to_string()
}

fn serves(purpose: &v1::Purpose, thing: &v1::Thing, bridges: &[&String]) -> bool {
    match (&purpose.kind, thing.kind()) {
        (Some(Kind::Storage(id)), ThingKind::Storage) => *id == thing.id,
        (Some(Kind::CorosyncLink(link)), ThingKind::Link) => link.to_string() == thing.id,
        (Some(Kind::Guests(guests)), ThingKind::Vlan) => bridges.contains(&&guests.bridge),
        (Some(Kind::Qdevice(_)), ThingKind::Qdevice) => true,
        _ => false,
    }
}

fn uses(attachment: &v1::Attachment, thing: &v1::Thing) -> bool {
    match thing.kind() {
        ThingKind::Switch => attachment
            .ports
            .iter()
            .any(|port| port.switch() == thing.name),
        ThingKind::Port => {
            let mut names = Vec::from_iter(attachment.ports.iter().map(|port| &port.name));
            names.extend(
                attachment
                    .interfaces
                    .iter()
                    .map(|interface| &interface.name),
            );
            names.extend(attachment.bond.iter().map(|bond| &bond.name));
            names
                .iter()
                .any(|name| format!("{}/{name}", attachment.node) == thing.id)
        }
        _ => attachment.vlans.iter().any(|id| is_vlan(thing, *id)),
    }
}

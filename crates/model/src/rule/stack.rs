//! Follows a port up to the bonds, bridges, VLANs and corosync links that depend on it, so that a
//! cause can list what fails with it.

use std::collections::BTreeSet;

use crate::cluster::FreshNode;
use crate::finding::Thing;
use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;

/// The maximum number of stacked interfaces (port, bond, bridge, VLAN) that are followed.
const MAX_DEPTH: usize = 8;

/// Returns whether the link is a NIC or a NIC function: it has no kind and is not the loopback.
pub(super) fn is_nic(link: &Link) -> bool {
    link.kind.is_none() && link.link_type.as_deref() != Some("loopback")
}

/// Returns whether the link leads out of the node rather than to a guest: a NIC, bond or VLAN.
pub(super) fn is_uplink(link: &Link) -> bool {
    is_nic(link) || matches!(link.kind.as_deref(), Some("bond" | "vlan"))
}

/// Returns what fails with this interface: the interface itself, everything that depends only on
/// it, and the corosync paths from and to their addresses.
pub(super) fn taken_with(node: &FreshNode<'_>, iface: &IfaceName) -> BTreeSet<Thing> {
    taken_with_all(node, [iface])
}

/// Like `taken_with`, for several interfaces at once.
pub(super) fn taken_with_all<'a>(
    node: &'a FreshNode<'_>,
    ifaces: impl IntoIterator<Item = &'a IfaceName>,
) -> BTreeSet<Thing> {
    let links = node.links().map_or(&[][..], Vec::as_slice);
    let mut lost: BTreeSet<&IfaceName> = ifaces.into_iter().collect();
    for _ in 0..MAX_DEPTH {
        let above = |link: &&Link| !lost.contains(&link.name) && stands_only_on(link, links, &lost);
        let more: Vec<&IfaceName> = links.iter().filter(above).map(|link| &link.name).collect();
        if more.is_empty() {
            break;
        }
        lost.extend(more);
    }
    let name = node.name();
    let mut things: BTreeSet<Thing> = lost
        .iter()
        .map(|iface| Thing::Iface(name.clone(), (*iface).clone()))
        .collect();
    let is_lost = |link: &&Link| lost.contains(&link.name);
    for link in links.iter().filter(is_lost) {
        for address in link.addresses.iter().flatten() {
            things.extend(knet(node, &address.address.to_string()));
        }
    }
    things
}

fn stands_only_on(link: &Link, links: &[Link], lost: &BTreeSet<&IfaceName>) -> bool {
    if link.kind.as_deref() == Some("vlan") {
        return link.link.as_ref().is_some_and(|below| lost.contains(below));
    }
    let is_lost = |port: &&Link| lost.contains(&port.name);
    let ports = || {
        let on_it = links
            .iter()
            .filter(|port| port.master.as_ref() == Some(&link.name));
        // Every port of a bond is an uplink, whatever its kind. A bridge also has guest ports.
        let is_bond = link.kind.as_deref() == Some("bond");
        on_it.filter(move |port| is_bond || is_uplink(port))
    };
    // A port without carrier carries no traffic, whatever the cause.
    let mut carrying = ports().filter(|port| port.carrier != Some(false));
    ports().any(|port| is_lost(&port)) && carrying.all(|port| is_lost(&port))
}

/// Returns both directions of every corosync path that starts at this address of the node.
fn knet(node: &FreshNode<'_>, address: &str) -> Vec<Thing> {
    let own = node.name();
    let Some(corosync) = node.corosync() else {
        return Vec::new();
    };
    let links = corosync.links.iter().flatten();
    let here = links.filter(|link| link.address.as_deref() == Some(address));
    let mut things = Vec::new();
    for link in here {
        for peer in peers(node).filter(|peer| peer != own) {
            let path = |from: &NodeName, to: &NodeName| Thing::Knet {
                from: from.clone(),
                to: to.clone(),
                link: link.link,
            };
            things.push(path(own, &peer));
            things.push(path(&peer, own));
        }
    }
    things
}

fn peers(node: &FreshNode<'_>) -> impl Iterator<Item = NodeName> {
    let conf = node.corosync_conf().and_then(|conf| conf.local.as_ref());
    let names = conf
        .into_iter()
        .flat_map(|conf| &conf.nodes)
        .filter_map(|entry| entry.name.clone());
    names.filter_map(|name| NodeName::new(name).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{ClusterFixture, iface, name, value};

    fn taken(fixture: &ClusterFixture, port: &str) -> Vec<String> {
        let scene = fixture.scene();
        let node = scene.node(&name("pve-01")).unwrap();
        let things = taken_with(&node, &iface(port));
        things.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn bond_fails_only_with_its_last_working_port() {
        let mut fixture = ClusterFixture::with_nodes(2);
        assert_eq!(taken(&fixture, "eno1"), ["pve-01/eno1"]);
        fixture.edit("pve-01", |report| {
            value(&mut report.links)[1].carrier = Some(false)
        });
        let all = [
            "pve-01/bond0",
            "pve-01/eno1",
            "pve-01/vmbr0",
            "pve-01 to pve-02 over link 0",
            "pve-02 to pve-01 over link 0",
        ];
        assert_eq!(taken(&fixture, "eno1"), all);
    }

    #[test]
    fn corosync_link_fails_with_the_port_that_has_its_address() {
        let fixture = ClusterFixture::with_nodes(2);
        let all = [
            "pve-01/eno3",
            "pve-01 to pve-02 over link 1",
            "pve-02 to pve-01 over link 1",
        ];
        assert_eq!(taken(&fixture, "eno3"), all);
    }
}

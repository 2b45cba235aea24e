//! Compares a node's pending network configuration (`interfaces.new`, written by the Proxmox VE web
//! interface) with the current one. The pending one takes effect on request or at the next boot.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::membership::listed;
use crate::cluster::FreshNode;
use facts::interfaces::{Configuration, Interface};
use facts::link::Link;
use facts::name::LinkNumber;
use facts::report::Facts as _;

/// The differences between the pending and the current network configuration, each as a phrase for
/// the user.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PreparedNetwork {
    pub(crate) changes: Vec<String>,
    /// Whether some, but not all, corosync links lose their address.
    pub(crate) costs_a_link: bool,
    /// The changes that would cut the node off or cannot be applied.
    pub(crate) fatal: Vec<String>,
}

/// Compares the node's pending network configuration with the current one. Returns `None` if
/// nothing is pending, or if the data cannot be read.
pub(crate) fn prepared_network(node: &FreshNode<'_>) -> Option<PreparedNetwork> {
    let interfaces = node.interfaces()?;
    let (old, new) = (interfaces.current.as_ref()?, interfaces.pending.as_ref()?);
    let mut prepared = PreparedNetwork::default();
    let missing = missing_ports(new, node.links()?);
    if !missing.is_empty() {
        let names = listed(missing.iter().map(|(_, port)| port));
        prepared
            .fatal
            .push(format!("it names ports that do not exist ({names})"));
    }
    compare_addresses(node, old, new, &mut prepared);
    compare_gateways(old, new, &mut prepared);
    for interface in &new.interfaces {
        match old.interface(&interface.name) {
            Some(before) => compare(before, interface, &mut prepared.changes),
            None => prepared.changes.push(format!("{} is new", interface.name)),
        }
    }
    let is_gone = |before: &&Interface| new.interface(&before.name).is_none();
    let gone = old.interfaces.iter().filter(is_gone);
    prepared
        .changes
        .extend(gone.map(|before| format!("{} is removed", before.name)));
    Some(prepared)
}

fn addresses(configuration: &Configuration) -> BTreeSet<IpAddr> {
    let all = configuration.interfaces.iter();
    all.flat_map(|interface| &interface.addresses)
        .copied()
        .collect()
}

fn compare_addresses(
    node: &FreshNode<'_>,
    old: &Configuration,
    new: &Configuration,
    prepared: &mut PreparedNetwork,
) {
    let (before, after) = (addresses(old), addresses(new));
    let links = corosync_addresses(node);
    let is_lost = |address: &IpAddr| before.contains(address) && !after.contains(address);
    let lost: Vec<LinkNumber> = links
        .iter()
        .filter(|(_, address)| is_lost(address))
        .map(|(link, _)| *link)
        .collect();
    if !links.is_empty() && lost.len() == links.len() {
        prepared
            .fatal
            .push("corosync loses the addresses of all its links".to_owned());
    } else {
        prepared.costs_a_link = !lost.is_empty();
        let says = |link: LinkNumber| format!("corosync link {link} loses its address");
        prepared.changes.extend(lost.into_iter().map(says));
    }
    let others = before
        .difference(&after)
        .filter(|address| !links.values().any(|it| it == *address));
    prepared
        .changes
        .extend(others.map(|address| format!("address {address} is removed")));
    prepared.changes.extend(
        after
            .difference(&before)
            .map(|address| format!("address {address} is new")),
    );
}

/// Returns the node's IP address for each link in corosync.conf. Links that use a host name are
/// skipped.
fn corosync_addresses(node: &FreshNode<'_>) -> BTreeMap<LinkNumber, IpAddr> {
    let conf = node.corosync_conf().and_then(|conf| conf.local.as_ref());
    let mut nodes = conf.into_iter().flat_map(|conf| &conf.nodes);
    let own = nodes.find(|entry| entry.name.as_deref() == Some(node.name().as_str()));
    let addresses = own.into_iter().flat_map(|entry| &entry.addresses);
    addresses
        .filter_map(|(link, address)| {
            Some((LinkNumber::try_from(*link).ok()?, address.parse().ok()?))
        })
        .collect()
}

fn compare_gateways(old: &Configuration, new: &Configuration, prepared: &mut PreparedNetwork) {
    let of = |configuration: &Configuration| -> BTreeSet<IpAddr> {
        let all = configuration.interfaces.iter();
        all.flat_map(|interface| &interface.gateways)
            .copied()
            .collect()
    };
    let (before, after) = (of(old), of(new));
    if before == after {
        return;
    }
    if after.is_empty() {
        prepared.fatal.push("the node loses its gateway".to_owned());
    } else {
        prepared
            .changes
            .push(format!("the gateway becomes {}", listed(&after)));
    }
}

fn compare(before: &Interface, after: &Interface, changes: &mut Vec<String>) {
    let name = &after.name;
    let (had, has) = (ports(before), ports(after));
    changes.extend(
        had.difference(&has)
            .map(|port| format!("{name} loses port {port}")),
    );
    changes.extend(
        has.difference(&had)
            .map(|port| format!("{name} gets port {port}")),
    );
    let (had, has) = (vlans(before), vlans(after));
    changes.extend(counted_vlans(name, "loses", had.difference(&has)));
    changes.extend(counted_vlans(name, "gets", has.difference(&had)));
    if before.mtu_bytes != after.mtu_bytes {
        let mtu = after
            .mtu_bytes
            .map_or("the usual MTU".to_owned(), |mtu| format!("MTU {mtu}"));
        changes.push(format!("{name} gets {mtu}"));
    }
}

fn ports(interface: &Interface) -> BTreeSet<&String> {
    let bond = interface.bond.iter().flat_map(|bond| &bond.slaves);
    let bridge = interface.bridge.iter().flat_map(|bridge| &bridge.ports);
    bond.chain(bridge)
        .filter(|port| port.as_str() != "none")
        .collect()
}

fn vlans(interface: &Interface) -> BTreeSet<u16> {
    let ranges = interface.vids.iter();
    ranges
        .flat_map(|range| range.first.get()..=range.last.get())
        .collect()
}

fn counted_vlans<'a>(
    name: &str,
    verb: &str,
    vlans: impl Iterator<Item = &'a u16>,
) -> Option<String> {
    let vlans: Vec<&u16> = vlans.collect();
    Some(match vlans.as_slice() {
        [] => return None,
        [one] => format!("{name} {verb} VLAN {one}"),
        [first, .., last] => format!(
            "{name} {verb} {} VLANs between {first} and {last}",
            vlans.len()
        ),
    })
}

/// Returns the (bond or bridge, port) pairs whose port neither exists on the node nor is created by
/// the configuration.
pub(super) fn missing_ports(
    configuration: &Configuration,
    links: &[Link],
) -> Vec<(String, String)> {
    let exists = |port: &&String| {
        links
            .iter()
            .any(|link| link.name.as_str() == *port || link.altnames.contains(port))
            || configuration
                .interfaces
                .iter()
                .any(|own| own.name == **port && own.has_stanza && is_made(own))
    };
    let of_one = |own: &Interface| {
        let missing = ports(own).into_iter().filter(|port| !exists(port));
        let missing: Vec<(String, String)> = missing
            .map(|port| (own.name.clone(), port.clone()))
            .collect();
        missing
    };
    configuration.interfaces.iter().flat_map(of_one).collect()
}

/// Returns whether the configuration itself creates this interface, so that it need not exist yet.
fn is_made(own: &Interface) -> bool {
    own.bond.is_some() || own.bridge.is_some() || own.vlan.is_some() || own.is_ovs
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cluster::testing::{ClusterFixture, known, name};
    use facts::interfaces::{ConfBridge, Interfaces, VlanSpan};
    use facts::name::VlanId;

    fn interface(name: &str, addresses: &[&str], port: &str, last_vlan: u64) -> Interface {
        let vids = vec![VlanSpan {
            first: VlanId::new(2).unwrap(),
            last: VlanId::new(last_vlan).unwrap(),
        }];
        Interface {
            name: name.to_owned(),
            addresses: addresses
                .iter()
                .map(|address| address.parse().unwrap())
                .collect(),
            gateways: vec!["192.168.50.1".parse().unwrap()],
            bridge: Some(ConfBridge {
                ports: vec![port.to_owned()],
            }),
            vids,
            ..Interface::default()
        }
    }

    fn judged(new: Interface) -> PreparedNetwork {
        let old = interface("vmbr0", &["10.0.0.2", "10.1.0.2"], "bond0", 30);
        let configuration = |interface| Configuration {
            interfaces: vec![interface],
            ..Configuration::default()
        };
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            report.interfaces = known(Interfaces {
                current: Some(configuration(old)),
                pending: Some(configuration(new)),
            });
        });
        prepared_network(&fixture.scene().node(&name("pve-02")).unwrap()).unwrap()
    }

    #[test]
    fn only_changes_that_cut_the_node_off_are_fatal() {
        let same = judged(interface("vmbr0", &["10.0.0.2", "10.1.0.2"], "bond0", 30));
        assert_eq!(same, PreparedNetwork::default());
        let less = judged(interface("vmbr0", &["10.0.0.2"], "bond0", 29));
        expect![[r#"
            corosync link 1 loses its address
            vmbr0 loses VLAN 30"#]]
        .assert_eq(&less.changes.join("\n"));
        assert!(less.costs_a_link);
        assert!(less.fatal.is_empty());
        let cut_off = judged(interface("vmbr0", &[], "enp9s0", 30));
        expect![[r#"
            it names ports that do not exist (enp9s0)
            corosync loses the addresses of all its links"#]]
        .assert_eq(&cut_off.fatal.join("\n"));
    }
}

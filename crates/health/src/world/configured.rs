//! Compares a node's network configuration with its running interfaces. The configuration can refer
//! to an interface by an alternative name.

use std::collections::BTreeSet;

use facts::name::IfaceName;
use facts::network::interfaces::{Configuration, Interface};
use facts::network::link::Link;
use facts::report::Facts;

/// Finds an interface by its name or one of its alternative names.
///
/// This ignores whether ifupdown2 resolves alternative names: a port that is in its bond works now.
/// The prediction of the next boot covers the rest.
pub fn find_link<'a>(links: &'a [Link], name: &str) -> Option<&'a Link> {
    links
        .iter()
        .find(|link| link.name.as_str() == name || link.altnames.iter().any(|alt| alt == name))
}

/// Returns the interfaces of the current configuration, or none if it is unknown.
pub fn interfaces(node: &impl Facts) -> &[Interface] {
    let current = node
        .interfaces()
        .and_then(|interfaces| interfaces.current.as_ref());
    current.map_or(&[], |conf| &conf.interfaces)
}

/// Returns the network configuration that the next boot applies.
pub fn next_boot_network_config(node: &impl Facts) -> Option<&Configuration> {
    let files = node.interfaces()?;
    files.pending.as_ref().or(files.current.as_ref())
}

/// Whether the network configuration of the next boot uses a card of this name. A port or the parent
/// of a VLAN needs no stanza of its own.
pub fn is_used_at_boot(node: &impl Facts, card: &str) -> bool {
    let Some(network) = next_boot_network_config(node) else {
        return false;
    };

    let mut names = Vec::new();
    for interface in &network.interfaces {
        names.push(interface.name.as_str());
        names.extend(member_ports(interface));
        if let Some(details) = &interface.details {
            names.extend(details.vlan_raw_device.as_deref());
        }
    }
    names
        .into_iter()
        .any(|name| name == card || is_card_or_its_vlan(name, card))
}

/// Whether pmxcfs would exit at its next start, because it cannot resolve the host name.
pub fn lacks_host_address(node: &impl Facts) -> bool {
    let start = node.corosync_conf().and_then(|files| files.start.as_ref());
    let host = start.and_then(|start| start.host.as_ref());
    host.is_some_and(|host| host.address.is_none())
}

/// Returns the names of the configured `auto` interfaces that do not exist.
pub fn missing_interfaces(
    node: &impl Facts,
    is_wanted: impl Fn(&Interface) -> bool,
) -> Vec<IfaceName> {
    let Some(links) = node.links() else {
        return Vec::new();
    };

    let mut missing = Vec::new();
    for interface in interfaces(node) {
        if interface.auto
            && is_wanted(interface)
            && find_link(links, &interface.name).is_none()
            && let Ok(name) = IfaceName::new(interface.name.clone())
        {
            missing.push(name);
        }
    }
    missing
}

/// Returns the ports that the configuration gives a Linux bond, by their present names. Empty if
/// it is unknown, or has patterns.
pub(crate) fn bond_ports(node: &impl Facts, bond: &IfaceName) -> Vec<IfaceName> {
    let mut names = Vec::new();
    for interface in interfaces(node) {
        match &interface.bond {
            _ if interface.bond_master.as_deref() == Some(bond.as_str()) => {
                names.push(&interface.name)
            }
            _ if interface.name != bond.as_str() => {}
            Some(settings) if settings.has_patterns => return Vec::new(),
            Some(settings) => names.extend(&settings.slaves),
            None => {}
        }
    }

    let mut ports = BTreeSet::new();
    for name in names {
        ports.extend(match node.links().map(|links| find_link(links, name)) {
            Some(Some(link)) => Some(link.name.clone()),
            Some(None) => IfaceName::new(name).ok(),
            // It may be an alternative name.
            None => None,
        });
    }
    Vec::from_iter(ports)
}

/// Whether the configuration depends on an interface of this name.
pub fn has_user(node: &impl Facts, name: &str) -> bool {
    interfaces(node)
        .iter()
        .any(|interface| depends_on_card(interface, name))
}

/// Returns the ports that a bridge or bond lists.
pub fn member_ports(interface: &Interface) -> Vec<&str> {
    let of_bridge = interface.bridge.iter().flat_map(|bridge| &bridge.ports);
    let of_bond = interface.bond.iter().flat_map(|bond| &bond.slaves);
    let of_ovs = interface
        .details
        .iter()
        .flat_map(|details| &details.ovs.members);
    let all = of_bridge.chain(of_bond).chain(of_ovs);
    all.map(String::as_str).collect()
}

/// Whether the interface is a VLAN on one of these `names`, or has only those and their VLANs as ports.
pub(crate) fn rests_only_on(interface: &Interface, names: &BTreeSet<&str>) -> bool {
    let is_among = |name: &str| {
        names
            .iter()
            .any(|own| *own == name || is_card_or_its_vlan(name, own))
    };
    let details = interface.details.as_deref();
    let parent = details.and_then(|details| details.vlan_raw_device.as_deref());
    let ports = member_ports(interface);

    is_among(parent.unwrap_or(&interface.name))
        || (!ports.is_empty() && ports.into_iter().all(is_among))
}

/// Whether the stanza depends on a card of this name. A leftover `iface NAME inet manual` does not.
fn depends_on_card(interface: &Interface, card: &str) -> bool {
    let details = interface.details.as_deref();
    let has_master = interface.bond_master.is_some()
        || details.is_some_and(|details| details.ovs.bridge.is_some());
    let is_needed = has_master || (interface.auto && !interface.addresses.is_empty());

    (is_needed && is_card_or_its_vlan(&interface.name, card))
        || member_ports(interface)
            .into_iter()
            .any(|port| is_card_or_its_vlan(port, card))
        || details.is_some_and(|details| details.vlan_raw_device.as_deref() == Some(card))
}

fn is_card_or_its_vlan(name: &str, card: &str) -> bool {
    name.split('.').next() == Some(card)
}

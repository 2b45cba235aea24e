//! Predicts the addresses of each link.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::Change;
use super::files::Kind;
use super::links::Links;
use crate::network::interfaces::ConfAddress;
use crate::network::link::{Address, Link};

pub(super) fn global_addresses(link: &Link) -> impl Iterator<Item = &Address> {
    link.addresses
        .iter()
        .flatten()
        .filter(|address| is_global(address))
}

fn is_global(address: &Address) -> bool {
    address
        .scope
        .as_deref()
        .is_none_or(|scope| scope == "global")
}

fn max_prefix_len(address: IpAddr) -> u8 {
    IpNet::from(address).prefix_len()
}

/// Sets each link's addresses to those that it has after the change.
pub(super) fn assign(change: &Change<'_>, links: &mut Links<'_>) {
    for (name, link) in &mut links.by_name {
        let addresses = planned_addresses(change, name, link);
        if link.addresses.is_some() || !addresses.is_empty() {
            link.addresses = Some(addresses);
        }
    }
}

/// Returns the addresses that the link has after the change.
fn planned_addresses(change: &Change<'_>, name: &str, link: &Link) -> Vec<Address> {
    let declared = change.next.addresses_of(name);
    let declares_any = !declared.is_empty();

    let master = link.master.as_ref().map(|master| master.as_str());
    let is_port = master.is_some_and(|master| {
        matches!(change.next.up.get(master), Some(Kind::Bond | Kind::Bridge))
    });
    // ifupdown2 flushes a new port, and assigns no address to a port.
    if is_port && master != change.running.master(name) {
        return Vec::new();
    }

    let was_up = change
        .running
        .link(name)
        .is_some_and(|before| before.admin_up != Some(false));
    if was_up && link.admin_up == Some(false) && !declares_any {
        return Vec::new();
    }

    let mut pending: BTreeMap<IpAddr, &ConfAddress> =
        declared.iter().map(|conf| (conf.address, conf)).collect();
    let mut addresses = kept_addresses(change, name, link, &mut pending);
    if is_port {
        return addresses;
    }

    for conf in declared {
        if let Some(new) = pending.remove(&conf.address) {
            addresses.push(new_address(new));
        }
    }
    addresses
}

/// Returns the link's running addresses that stay, and removes them from `pending`, which starts as
/// the declared addresses. ifupdown2 removes the others (`process_addresses` in addons/address.py,
/// ifupdown2 3.9.0).
fn kept_addresses(
    change: &Change<'_>,
    name: &str,
    link: &Link,
    pending: &mut BTreeMap<IpAddr, &ConfAddress>,
) -> Vec<Address> {
    let running = link.addresses.as_deref().unwrap_or_default();
    let was_declared: BTreeSet<IpAddr> = change
        .current
        .addresses_of(name)
        .iter()
        .map(|conf| conf.address)
        .collect();

    let declares_any = !pending.is_empty();
    let present = running
        .iter()
        .filter(|own| pending.contains_key(&own.address))
        .count();
    let is_applied = present >= pending.len();

    let mut addresses = Vec::new();
    for address in running {
        if let Some(declared) = pending.remove(&address.address) {
            addresses.push(updated_address(address, declared));
        } else if !was_declared.contains(&address.address)
            && (is_externally_managed(change, link, address, declares_any)
                || (is_applied && may_be_added_by_script(change, name, address, declares_any)))
        {
            addresses.push(address.clone());
        }
    }
    addresses
}

/// Returns a running address with the prefix and peer that the new configuration declares.
fn updated_address(running: &Address, declared: &ConfAddress) -> Address {
    match (declared.peer, declared.prefix_len) {
        (None, None) => running.clone(),
        (Some(_), _) if declared.peer == running.peer => running.clone(),
        _ => Address {
            scope: running.scope.clone(),
            ..new_address(declared)
        },
    }
}

/// Returns a new address. Without a prefix, it is a host address.
fn new_address(declared: &ConfAddress) -> Address {
    let address = declared.address;
    let host = max_prefix_len(address);
    let prefix_len = declared
        .prefix_len
        .filter(|length| *length <= host && declared.peer.is_none());

    let is_link_local = matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
    let scope = match (address.is_loopback(), is_link_local) {
        (true, _) => "host",
        (_, true) => "link",
        _ => "global",
    };
    Address {
        address,
        prefix_len: Some(prefix_len.unwrap_or(host)),
        peer: declared.peer,
        scope: Some(scope.to_owned()),
    }
}

/// Whether a running address that the files do not have comes from the kernel, DHCP, a routing
/// daemon or other software.
fn is_externally_managed(
    change: &Change<'_>,
    link: &Link,
    address: &Address,
    declares_any: bool,
) -> bool {
    let name = link.name.as_str();
    let is_up = change.next.up.contains_key(name);
    let details = change.next.details(name).filter(|_| is_up);
    let is_dynamic = match address.address {
        IpAddr::V4(_) => details.is_some_and(|details| details.is_dynamic_v4),
        IpAddr::V6(v6) => {
            details.is_some_and(|details| details.is_dynamic_v6) || looks_like_slaac(v6.segments())
        }
    };
    let is_proxmox = match link.kind.as_deref() {
        None => name != "lo",
        Some("bond" | "vlan" | "openvswitch") => true,
        Some("bridge") => is_up || name.starts_with("vmbr"),
        Some("dummy") => false,
        Some(_) => change.next.creates(name),
    };

    !is_global(address)
        || is_dynamic
        || !is_proxmox
        || (!is_up && change.next.hooked.contains(name))
        || (!declares_any && change.running.routed.contains(name))
}

/// Whether a script or a failover daemon may have added the address.
fn may_be_added_by_script(
    change: &Change<'_>,
    name: &str,
    address: &Address,
    declares_any: bool,
) -> bool {
    let is_host = address.prefix_len == Some(max_prefix_len(address.address));
    (change.next.up.contains_key(name) && change.next.runs_script(name))
        || (declares_any && is_host)
}

/// Whether an IPv6 address looks like one from SLAAC, which the kernel runs without any stanza. Its
/// second half is a hardware address or random, whereas people choose small numbers.
fn looks_like_slaac([.., a, b, c, d]: [u16; 8]) -> bool {
    let is_eui64 = b & 0xff == 0xff && c >> 8 == 0xfe;
    let large = [a, b, c, d].into_iter().filter(|segment| *segment > 0xff);
    is_eui64 || large.count() >= 3
}

//! Identifies the collector's machine by values that a node also reports, to detect whether the
//! collector runs on a node or in one of its guests.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use facts::name::hardware_address::HardwareAddress;
use health::topology::CollectorMachine;

/// A node can have an address in hundreds of networks.
const MAX_HOSTS: usize = 8;
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const INTERFACES: &str = "/sys/class/net";

/// Describes this machine. Unreadable values are omitted and then match no node.
pub(crate) fn identify() -> CollectorMachine {
    let boot_id = fs::read_to_string(BOOT_ID).ok();
    let mut hardware_addresses = BTreeSet::new();
    for interface in fs::read_dir(INTERFACES).into_iter().flatten().flatten() {
        if let Some(address) = hardware_address(&interface.path())
            && !address.is_zero()
        {
            hardware_addresses.insert(address);
        }
    }

    CollectorMachine {
        boot_id: boot_id.map(|id| id.trim().to_owned()),
        hardware_addresses,
    }
}

fn hardware_address(interface: &Path) -> Option<HardwareAddress> {
    let text = fs::read_to_string(interface.join("address")).ok()?;
    text.trim().parse().ok()
}

/// Returns this machine's host name. The nodes may know it by another name.
pub(crate) fn host_name() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let name = name.trim();
    crate::access::addresses::HostAddress::parse(name).ok()?;
    Some(name.to_owned())
}

/// Returns the name and the addresses at which others may reach this machine, as written in a URL.
pub(crate) fn hosts() -> Vec<String> {
    let mut hosts = Vec::from_iter(host_name());
    for interface in nix::ifaddrs::getifaddrs().into_iter().flatten() {
        let Some(address) = interface.address else {
            continue;
        };

        if let Some(v4) = address.as_sockaddr_in()
            && !v4.ip().is_loopback()
            && !v4.ip().is_link_local()
        {
            hosts.push(v4.ip().to_string());
        }
        if let Some(v6) = address.as_sockaddr_in6()
            && !v6.ip().is_loopback()
            && !v6.ip().is_unicast_link_local()
        {
            hosts.push(format!("[{}]", v6.ip()));
        }
    }

    hosts.truncate(MAX_HOSTS);
    hosts
}

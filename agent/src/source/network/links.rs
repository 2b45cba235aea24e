//! Network interfaces, from rtnetlink on a live node and from `ip` in a captured tree. Speed,
//! duplex and driver come from `/sys/class/net`.
//!
//! On a live node no process is run. Speed and duplex are read only for NICs and bonds: the values
//! of a veth or a bridge are made up.
//!
//! The interfaces of single guests are left out. There can be thousands, they change with every
//! guest that starts, and the guests' configuration already says where each one is connected.

use std::collections::HashSet;

use facts::name::is_guest_interface;
use facts::network::link::Link;
use facts::parse::{ip, net_class};
use facts::report::reading::Reading;
use facts::text::{Parsed, Unreadable};
use jiff::Timestamp;
use nix::libc::{EINVAL, ENODEV, EOPNOTSUPP};

use crate::host::netlink;
use crate::host::{Host, HostCommand, HostError};
use crate::source::reading_builder::ReadingBuilder;

const SYSFS: &str = "sys/class/net";
pub(crate) const FILES: &[&str] = &[
    "sys/class/net/*/speed",
    "sys/class/net/*/duplex",
    "sys/class/net/*/device/uevent",
];
/// Maximum number of interfaces reported as present in sysfs but missing from the netlink answer.
const MAX_MISSING: usize = 10;

/// The `ip addr` command. With details, it shows everything that `ip link` shows, plus the
/// addresses.
const IP: HostCommand = HostCommand {
    path: "/usr/sbin/ip",
    args: &["-j", "-d", "-s", "addr"],
    words: &["addr"],
};
pub(crate) const COMMANDS: &[HostCommand] = &[IP];

/// Reads all network interfaces. Returns `Absent` for a capture without the output of `ip`.
pub(crate) fn collect(host: &Host) -> Reading<Vec<Link>> {
    let mut builder = ReadingBuilder::default();
    let mut links = list_without_sysfs(host, &mut builder);

    let sysfs_is_ours = host.is_captured() || check_against_sysfs(host, &mut links, &mut builder);
    if sysfs_is_ours {
        for link in links.iter_mut().flatten() {
            add_sysfs(host, link, &mut builder);
        }
    }

    builder.finish(links)
}

/// Returns the links without the data from sysfs.
pub(crate) fn list_without_sysfs(host: &Host, builder: &mut ReadingBuilder) -> Option<Vec<Link>> {
    let mut links = if host.is_captured() {
        read_from_capture(host, builder)
    } else {
        read_from_kernel(host, builder)
    };
    links.iter_mut().flatten().for_each(recognise_container_nic);
    links
}

/// Reports a veth as a NIC if it has a name that Proxmox VE reserves for NICs, such as `nic0`. This
/// is how a node that is itself a container marks its cards.
fn recognise_container_nic(link: &mut Link) {
    let number = link.name.as_str().strip_prefix("nic");
    let has_nic_name = number.is_some_and(|number| number.parse::<u16>().is_ok());
    if has_nic_name && link.kind.as_deref() == Some("veth") {
        (link.kind, link.link) = (None, None);
    }
}

fn read_from_kernel(host: &Host, builder: &mut ReadingBuilder) -> Option<Vec<Link>> {
    if let Some(links) = read_host_links_by_name(host) {
        return builder.accept_value(Timestamp::now(), links);
    }

    let links = builder.kernel_answer(netlink::links())?;
    builder.accept_value(Timestamp::now(), links)
}

/// Reads the node's own interfaces one by one, if it has guests. The kernel's list would describe
/// each of their interfaces too.
fn read_host_links_by_name(host: &Host) -> Option<Vec<Link>> {
    let mut names = host.list(SYSFS).ok()??;
    if !names.iter().any(|name| is_guest_interface(name)) {
        return None;
    }

    names.retain(|name| is_host_interface(name));
    netlink::links_named(&names)
}

/// Returns whether a name in `/sys/class/net` is one of the node's own interfaces.
/// `bonding_masters` is a file of the bonding driver.
fn is_host_interface(name: &str) -> bool {
    name != "bonding_masters" && !is_guest_interface(name)
}

fn read_from_capture(host: &Host, builder: &mut ReadingBuilder) -> Option<Vec<Link>> {
    let mut links = builder.parse_command(host, &IP, ip::parse)?;
    links.retain(|link| !is_guest_interface(link.name.as_str()));
    Some(links)
}

/// Compares the netlink interface list with `/sys/class/net`, and reports interfaces that netlink
/// omits twice in a row. Returns `false` if `/sys` shows a different network namespace.
fn check_against_sysfs(
    host: &Host,
    links: &mut Option<Vec<Link>>,
    builder: &mut ReadingBuilder,
) -> bool {
    let Some(links) = links else {
        return false;
    };
    let names = match names_in_sysfs(host) {
        Ok(names) => names,
        Err(error) => {
            builder.record_error(SYSFS, &error);
            return true;
        }
    };
    if names_missing_from(&names, links).is_empty() {
        return true;
    }

    // Read both lists again: an interface may have been created or renamed between the first two
    // reads.
    let (Ok(again), Ok(names)) = (netlink::links(), names_in_sysfs(host)) else {
        return true;
    };
    *links = again.value;
    links.iter_mut().for_each(recognise_container_nic);

    let missing = names_missing_from(&names, links);
    let sysfs_has_all = links
        .iter()
        .all(|link| names.iter().any(|name| name == link.name.as_str()));
    if !missing.is_empty() && !sysfs_has_all {
        let why = "it shows another network namespace: speed, duplex and driver are unknown";
        builder.record_problem(SYSFS, why);
        return false;
    }

    report_missing(&missing, builder);
    true
}

fn names_in_sysfs(host: &Host) -> Result<Vec<String>, HostError> {
    let mut names = host.list(SYSFS)?.unwrap_or_default();
    names.retain(|name| is_host_interface(name));
    Ok(names)
}

fn report_missing(missing: &[String], builder: &mut ReadingBuilder) {
    for name in missing.iter().take(MAX_MISSING) {
        let why = format!("{name} is there, but the kernel did not list it");
        builder.record_problem(SYSFS, why);
    }

    let more = missing.len().saturating_sub(MAX_MISSING);
    if more > 0 {
        let why = format!("and {more} more that the kernel did not list");
        builder.record_problem(SYSFS, why);
    }
}

/// Returns the names that none of `links` has.
fn names_missing_from(names: &[String], links: &[Link]) -> Vec<String> {
    let listed: HashSet<&str> = links.iter().map(|link| link.name.as_str()).collect();
    let missing = names.iter().filter(|name| !listed.contains(name.as_str()));
    missing.cloned().collect()
}

/// Adds the data from sysfs to a NIC or bond.
fn add_sysfs(host: &Host, link: &mut Link, builder: &mut ReadingBuilder) {
    let is_nic = link.kind.is_none() && link.link_type.as_deref() != Some("loopback");
    if !is_nic && link.kind.as_deref() != Some("bond") {
        return;
    }

    let dir = format!("{SYSFS}/{}", link.name);
    link.speed_mbps = read_attribute(host, builder, &dir, "speed", net_class::speed);
    link.duplex = read_attribute(host, builder, &dir, "duplex", net_class::duplex);
    if is_nic {
        link.driver = read_attribute(host, builder, &dir, "device/uevent", net_class::driver);
    }

    if link.can_hang_with_tso() && !host.is_captured() {
        // A problem would make the whole reading incomplete, and no verdict depends on this value.
        link.tso = link.ifindex.and_then(|index| netlink::has_tso(index).ok()?);
    }
}

/// Reads and parses one file in the interface's sysfs directory. Returns `None` if it has no
/// value.
fn read_attribute<T>(
    host: &Host,
    builder: &mut ReadingBuilder,
    dir: &str,
    attribute: &str,
    parse: impl FnOnce(&str) -> Result<Parsed<Option<T>>, Unreadable>,
) -> Option<T> {
    let path = format!("{dir}/{attribute}");
    let text = match host.read(&path) {
        Err(error) if means_value_unavailable(&error) => return None,
        found => builder.or_record_error(&path, found)?,
    };
    let parsed = parse(&text.text).map_err(|unreadable| builder.record_error(&path, unreadable));
    parsed.ok()?.value
}

/// Matches the kernel's errors for an interface that is down, has just been removed, or whose
/// driver knows no speed.
fn means_value_unavailable(error: &HostError) -> bool {
    let HostError::Read { source, .. } = error else {
        return false;
    };
    matches!(source.raw_os_error(), Some(EINVAL | ENODEV | EOPNOTSUPP))
}

#[cfg(test)]
mod tests {
    use facts::network::bond::Duplex;

    use super::*;

    #[test]
    fn only_a_veth_with_a_nic_name_counts_as_a_nic() {
        for (name, kind, expected) in [
            ("nic0", "veth", None),
            ("nic1", "bond", Some("bond")),
            ("nice0", "veth", Some("veth")),
            ("veth100i0", "veth", Some("veth")),
        ] {
            let mut link = Link::named(facts::name::IfaceName::new(name).unwrap());
            link.kind = Some(kind.to_owned());
            recognise_container_nic(&mut link);
            assert_eq!(link.kind.as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn reads_speed_only_for_nics_and_bonds() {
        let dir = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        let json = r#"[{"ifname":"eno1"},{"ifname":"eno2"},{"ifname":"bond0","linkinfo":{"info_kind":"bond"}},
            {"ifname":"veth0","linkinfo":{"info_kind":"veth"}}]"#;
        write("commands/ip_-j_-d_-s_addr", json);
        for (name, speed) in [
            ("eno1", "25000\n"),
            ("eno2", "-1\n"),
            ("bond0", "50000\n"),
            ("veth0", "10000\n"),
        ] {
            write(&format!("{SYSFS}/{name}/speed"), speed);
        }
        write(&format!("{SYSFS}/eno1/duplex"), "full\n");
        write(&format!("{SYSFS}/eno2/duplex"), "a b\n");
        write(&format!("{SYSFS}/eno1/device/uevent"), "DRIVER=ixgbe\n");
        let reading = collect(&Host::captured(dir.path()).unwrap());
        let links = reading.known().unwrap();
        let speeds: Vec<_> = links.iter().map(|link| link.speed_mbps).collect();
        assert_eq!(speeds, [Some(25_000), None, Some(50_000), None]);
        let first = &links[0];
        assert_eq!(
            (&first.duplex, first.driver.as_deref()),
            (&Some(Duplex::Full), Some("ixgbe"))
        );
        let Reading::Known { problems, .. } = &reading else {
            panic!("{reading:?}");
        };
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].source, "sys/class/net/eno2/duplex");
    }

    #[test]
    fn reading_is_absent_without_ip_output_and_failed_on_ip_error() {
        let dir = tempfile::tempdir().unwrap();
        let host = Host::captured(dir.path()).unwrap();
        assert_eq!(collect(&host), Reading::Absent);
        let commands = dir.path().join("commands");
        std::fs::create_dir(&commands).unwrap();
        let error = "Cannot open netlink socket: Permission denied\n";
        std::fs::write(commands.join("ip_-j_addr"), error).unwrap();
        assert!(matches!(collect(&host), Reading::Failed(_)));
    }
}

//! The options of an `iface` stanza that matter here: bond, bridge, VLAN, Open vSwitch, addresses
//! and MTU. See ifupdown2's addons, interfaces-bond(5), bridge-utils-interfaces(5) and pve-common.

use core::net::IpAddr;

use super::addressing::Addressing;
use super::{details, hooks, unjudged};
use crate::name::VlanId;
use crate::network::interfaces::{Interface, VlanSpan};
use crate::text::{BadLine, BadLines, Line};

/// Applies one option to the interface. `key` must use `-`, not `_`.
pub(super) fn apply_stanza_option(
    interface: &mut Interface,
    addressing: &mut Addressing,
    line: Line<'_>,
    key: &str,
    value: &str,
    bad_lines: &mut BadLines,
) {
    // The values of these options are shell commands, which may contain `#` comments.
    if hooks::UP.contains(&key) {
        apply_hook(interface, key, value);
        return;
    }
    if hooks::DOWN.contains(&key) {
        return;
    }

    let value = match value.split_once(" #") {
        Some((value, _)) => {
            let why = "a comment cannot follow a value: ifupdown reads it as part of the value";
            bad_lines.push(BadLine::new(line, why));
            value.trim_end()
        }
        None => value,
    };
    details::apply_option(interface.details.get_or_insert_default(), key, value);
    unjudged::record_option(interface.details.get_or_insert_default(), key, value);

    let done = match key {
        "mtu" | "ovs-mtu" => set_once(&mut interface.mtu_bytes, line.number(value, "the MTU")),
        "address" | "netmask" | "pointopoint" | "gateway" | "metric" => {
            addressing.read(line, key, value)
        }
        "vxlan-remoteip" => parse_ip(line, value).map(|peer| interface.tunnel_peers.push(peer)),
        "vxlan-local-tunnelip" => set_once(&mut interface.tunnel_source, parse_ip(line, value)),
        "bond-master" => {
            // A port that names its bond may repeat the bond's options (ifenslave), but is not a
            // bond.
            interface.bond = None;
            set_once(&mut interface.bond_master, Ok(value.to_owned()))
        }
        "bridge-vids" | "bridge-trunk" => {
            add_vlan_ranges(&mut interface.vids, line, value, bad_lines);
            Ok(())
        }
        _ if key.starts_with("vlan-") => apply_vlan_option(interface, line, key, value),
        _ => {
            read_kind_option(interface, key, value);
            Ok(())
        }
    };
    bad_lines.keep(done);
}

/// Records the effects of a hook. Unless it only adds one route to the main table, it also counts
/// as an option with unknown effect.
fn apply_hook(interface: &mut Interface, key: &str, text: &str) {
    let details = interface.details.get_or_insert_default();
    let routes = details.hooks.routes.len();
    hooks::record_effects(details, &interface.name, text);

    let is_one_route = details.hooks.routes.len() > routes && !text.contains([';', '&', '|']);
    if !is_one_route {
        unjudged::record_command(details, key, text);
    }
}

/// Applies the options that make the interface a bond, a bridge or an Open vSwitch interface.
fn read_kind_option(interface: &mut Interface, key: &str, value: &str) {
    if key.starts_with("ovs-") {
        interface.is_ovs = true;
        // A dot in the name of an Open vSwitch interface does not indicate a VLAN.
        interface.vlan = None;
    } else if matches!(key, "bridge-ports" | "bridge-vlan-aware") {
        // Other `bridge-` options also appear on ports, such as `bridge-learning` on a VXLAN.
        let bridge = interface.bridge.get_or_insert_default();
        if key == "bridge-ports" && add_ports(value, &mut bridge.ports) {
            interface.details.get_or_insert_default().has_port_patterns = true;
        }
    } else if (key == "slaves" || key.starts_with("bond-")) && interface.bond_master.is_none() {
        let bond = interface.bond.get_or_insert_default();
        if matches!(key, "slaves" | "bond-slaves" | "bond-ports") {
            bond.has_patterns |= add_ports(value, &mut bond.slaves);
        }
    }
}

/// Keeps the first value of a repeated option, as ifupdown2 does.
fn set_once<T>(slot: &mut Option<T>, value: Result<T, BadLine>) -> Result<(), BadLine> {
    let value = value?;
    slot.get_or_insert(value);
    Ok(())
}

pub(super) fn parse_ip(line: Line<'_>, value: &str) -> Result<IpAddr, BadLine> {
    value
        .parse()
        .map_err(|_| BadLine::new(line, "it is not an IP address"))
}

/// Adds the listed ports and returns whether the list has a pattern. `regex` applies to all
/// following words in bridge-utils, but only to the next in ifupdown2 3.9.0 (`parse_port_list` in
/// ifupdownaddons/modulebase.py). So a later word counts as a pattern only if it looks like one.
fn add_ports(list: &str, ports: &mut Vec<String>) -> bool {
    let (mut has_patterns, mut are_patterns, mut next_is_one) = (false, false, false);
    for word in list.split_whitespace() {
        match word {
            "none" => {}
            "all" => has_patterns = true,
            "regex" | "glob" => (are_patterns, next_is_one) = (true, true),
            "noregex" | "noglob" => are_patterns = false,
            _ if are_patterns && (next_is_one || word.contains(PATTERN_SIGNS)) => {
                (has_patterns, next_is_one) = (true, false);
            }
            _ => ports.push(word.to_owned()),
        }
    }
    has_patterns
}

/// Characters that Proxmox VE never uses in interface names.
const PATTERN_SIGNS: [char; 11] = ['*', '?', '+', '[', ']', '(', ')', '|', '^', '$', '\\'];

fn parse_vlan_id(line: Line<'_>, value: &str) -> Result<VlanId, BadLine> {
    let id = value.parse().ok().and_then(|id| VlanId::new(id).ok());
    id.ok_or_else(|| BadLine::new(line, "it is not a VLAN id: 1 to 4094"))
}

/// Parses a VLAN list such as `2-4094`, `2 4 10-20` or `2,4,10-20`. An invalid part is reported,
/// and the others are kept.
fn add_vlan_ranges(
    ranges: &mut Vec<VlanSpan>,
    line: Line<'_>,
    value: &str,
    bad_lines: &mut BadLines,
) {
    let parts = value.split(|sign: char| sign == ',' || sign == ';' || sign.is_whitespace());
    for part in parts.filter(|part| !part.is_empty()) {
        let (from, to) = part.split_once('-').unwrap_or((part, part));
        let ends = bad_lines
            .keep(parse_vlan_id(line, from).and_then(|from| Ok((from, parse_vlan_id(line, to)?))));
        match ends {
            Some((first, last)) if first.get() <= last.get() => {
                ranges.push(VlanSpan { first, last });
            }
            Some(_) => bad_lines.push(BadLine::new(line, "the range ends before it begins")),
            None => {}
        }
    }
}

/// Applies a `vlan-` option. An explicit id overrides the one in the name.
fn apply_vlan_option(
    interface: &mut Interface,
    line: Line<'_>,
    key: &str,
    value: &str,
) -> Result<(), BadLine> {
    match key {
        "vlan-raw-device" => {
            let by_name = interface.name.strip_prefix("vlan");
            let by_name = by_name.and_then(|id| VlanId::new(id.parse().ok()?).ok());
            let vlan = interface.vlan.get_or_insert_default();
            vlan.id = vlan.id.or(by_name);
        }
        "vlan-id" => interface.vlan.get_or_insert_default().id = Some(parse_vlan_id(line, value)?),
        _ => {}
    }
    Ok(())
}

//! Records the options whose effect Quorate does not judge, so that a change to one can be noticed.
//!
//! An option is recorded unless it is listed here. Parsing it is not enough.

use super::addressing::{parse_address, parse_prefix_len};
use super::details::{parse_bond_mode, parse_flag};
use super::hooks;
use crate::network::bond::BondMode;
use crate::network::bridge::fnv1a;
use crate::network::interfaces::{ConfOption, Details, OvsType};

/// The maximum length of a quoted key or value.
const MAX_CHARS: usize = 60;
/// A bond that checks its ports less often fails over too slowly for corosync.
const MAX_MIIMON_MS: u32 = 1_000;

/// Records an option, unless its effect is predicted or harmless. `key` must use `-`, not `_`.
pub(super) fn record_option(details: &mut Details, key: &str, value: &str) {
    if key == "ovs-options" {
        for column in value.split_whitespace() {
            record_ovs_column(details, column);
        }
    } else if !is_judged(key, value) && !is_harmless(key, value) {
        let shown = if is_safe_to_quote(key, value) {
            value
        } else {
            ""
        };
        record(details, key, shown, value);
    }
}

/// Records one `column=value` of `ovs_options`, unless its effect is predicted.
fn record_ovs_column(details: &mut Details, column: &str) {
    if is_judged_ovs_column(column) {
        return;
    }

    // A map such as `other_config:psk` can hold a secret.
    let shown = match column.split_once('=') {
        Some((name, _)) if name.contains(':') => name,
        _ => column,
    };
    record(details, "ovs-options", shown, column);
}

/// Records a hook by its program. Any other word can be a secret.
pub(super) fn record_command(details: &mut Details, key: &str, text: &str) {
    let program = text.split_whitespace().next().unwrap_or_default();
    let is_program = program.starts_with('/') || hooks::is_known_program(program);

    record(details, key, if is_program { program } else { "" }, text);
}

/// Whether the value cannot be a secret: it configures a link, or is a flag or a small number.
fn is_safe_to_quote(key: &str, value: &str) -> bool {
    let topic = key.split('-').next().unwrap_or_default();
    let is_about_links = matches!(
        topic,
        "bond"
            | "bridge"
            | "hwaddress"
            | "inet"
            | "inet6"
            | "link"
            | "mstpctl"
            | "veth"
            | "vlan"
            | "vrf"
            | "vxlan"
    );
    is_about_links || parse_flag(value).is_some() || value.parse::<u16>().is_ok()
}

/// Whether the prediction follows the option, and the verdict compares the result with the running
/// network. Each key here has an edit in the tests of checks that does not get GO.
fn is_judged(key: &str, value: &str) -> bool {
    match key {
        // These accept any name, or report an invalid value as a bad line.
        "address" | "gateway" | "mtu" | "ovs-mtu" | "bridge-ports" | "bridge-vids"
        | "bridge-trunk" | "slaves" | "bond-slaves" | "bond-ports" | "bond-master"
        | "bond-primary" | "vlan-id" | "vlan-raw-device" | "ovs-bridge" | "ovs-bonds" => true,
        "netmask" => parse_prefix_len(value).is_some(),
        "pointopoint" => parse_address(value).is_some(),
        "bridge-stp" | "bridge-vlan-aware" | "link-down" => parse_flag(value).is_some(),
        "bond-mode" => !matches!(parse_bond_mode(value), BondMode::Other(_)),
        "bond-miimon" => value.parse().is_ok_and(|ms: u32| ms <= MAX_MIIMON_MS),
        "ovs-type" => !matches!(OvsType::from_word(value), OvsType::Other(_)),
        _ => false,
    }
}

/// Whether the prediction covers this `column=value` of `ovs_options`.
fn is_judged_ovs_column(column: &str) -> bool {
    match column.split_once('=') {
        Some(("tag", id)) => id.parse::<u16>().is_ok(),
        Some(("trunk" | "trunks", _)) => true,
        Some(("lacp", mode)) => mode == "off",
        // Proxmox VE adds this default when it writes the file.
        Some(("bond_mode", mode)) => mode == "active-backup",
        _ => false,
    }
}

/// Whether the option cannot break a path, or only spells out a default.
fn is_harmless(key: &str, value: &str) -> bool {
    match key {
        "alias" | "broadcast" | "network" | "dns-domain" | "dns-nameserver" | "dns-nameservers"
        | "dns-search" | "bridge-fd" | "bridge-maxwait" | "bridge-waitport" | "ovs-ports"
        | "uplink-id" => true,
        "bond-lacp-rate" => matches!(value, "0" | "1" | "slow" | "fast"),
        "bond-xmit-hash-policy" => matches!(value, "layer2" | "layer2+3" | "layer3+4"),
        "bond-min-links" => matches!(value, "0" | "1"),
        "bridge-pvid" => value == "1",
        "link-type" => value == "dummy",
        "vlan-protocol" | "bridge-vlan-protocol" => value.eq_ignore_ascii_case("802.1q"),
        _ => false,
    }
}

/// Records an option whose value is `whole`, and of which `shown` may be quoted.
fn record(details: &mut Details, key: &str, shown: &str, whole: &str) {
    let shown = Vec::from_iter(shown.split_whitespace()).join(" ");
    let whole = Vec::from_iter(whole.split_whitespace()).join(" ");
    let value = String::from_iter(shown.chars().take(MAX_CHARS));

    details.unjudged.push(ConfOption {
        key: key.chars().take(MAX_CHARS).collect(),
        // The hash shows an edit, and is too short to give the text away.
        checksum: (value != whole).then(|| fnv1a(whole.as_bytes())),
        value,
    });
}

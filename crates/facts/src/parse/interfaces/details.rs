//! The options in [`Details`]. An invalid value is skipped, as if the option were not set.

use super::unjudged;
use crate::name::VlanId;
use crate::network::bond::{BondMode, LacpRate};
use crate::network::interfaces::{Details, OvsType};
use crate::network::ovs::OvsBondMode;

/// Applies the `FAMILY METHOD` of an `iface` line.
pub(super) fn apply_method(details: &mut Details, text: &str) {
    let mut words = text.split_whitespace();
    let (Some(family), Some(method)) = (words.next(), words.next()) else {
        return;
    };

    match method {
        "static" | "manual" | "loopback" => return,
        "tunnel" | "v4tunnel" | "6to4" => details.hooks.has_unknown = true,
        _ if family == "inet6" => details.is_dynamic_v6 = true,
        _ => details.is_dynamic_v4 = true,
    }
    unjudged::record_option(details, family, method);
}

pub(super) fn parse_flag(value: &str) -> Option<bool> {
    match value {
        "yes" | "on" | "1" | "true" => Some(true),
        "no" | "off" | "0" | "false" => Some(false),
        _ => None,
    }
}

/// Applies one option. The first value of a repeated option wins.
pub(super) fn apply_option(details: &mut Details, key: &str, value: &str) {
    let name = || Some(value.to_owned());
    let is_on = parse_flag(value) == Some(true);
    let vlan = || VlanId::new(value.parse().ok()?).ok();
    match key {
        "autoconf" | "accept-ra" => details.is_dynamic_v6 |= value != "0",
        "link-down" => details.stays_down |= is_on,
        "link-type" => set_if_unset(&mut details.link_kind, name()),
        "vxlan-id" | "vxlan-vnifilter" => {
            set_if_unset(&mut details.link_kind, Some("vxlan".to_owned()))
        }
        "vrf-table" => set_if_unset(&mut details.link_kind, Some("vrf".to_owned())),
        "veth-peer-name" => set_if_unset(&mut details.veth_peer, name()),
        "vrf" => set_if_unset(&mut details.vrf, name()),
        "vlan-raw-device" => set_if_unset(&mut details.vlan_raw_device, name()),
        "bond-mode" => set_if_unset(&mut details.bond_mode, Some(parse_bond_mode(value))),
        "bond-primary" => set_if_unset(&mut details.bond_primary, name()),
        "bond-lacp-rate" => {
            let is_fast = matches!(value, "1" | "fast");
            let rate = if is_fast {
                LacpRate::Fast
            } else {
                LacpRate::Slow
            };
            set_if_unset(&mut details.lacp_rate, Some(rate));
        }
        "bond-min-links" => set_if_unset(&mut details.min_links, value.parse().ok()),
        "bond-miimon" => set_if_unset(&mut details.mii_polling_ms, value.parse().ok()),
        "bond-arp-interval" => set_if_unset(&mut details.arp_polling_ms, value.parse().ok()),
        "bridge-vlan-aware" => set_if_unset(&mut details.vlan_aware, Some(is_on)),
        "bridge-stp" => set_if_unset(&mut details.stp, Some(is_on)),
        "bridge-pvid" => set_if_unset(&mut details.pvid, vlan()),
        "bridge-access" => set_if_unset(&mut details.access, vlan()),
        "bridge-allow-untagged" => details.drops_untagged |= !is_on,
        "ovs-type" => set_if_unset(&mut details.ovs.kind, Some(OvsType::from_word(value))),
        "ovs-bridge" => set_if_unset(&mut details.ovs.bridge, name()),
        "ovs-bonds" => {
            let members = value.split_whitespace().map(str::to_owned);
            details.ovs.members.extend(members);
        }
        "ovs-mtu" => set_if_unset(&mut details.ovs.mtu_bytes, value.parse().ok()),
        "ovs-tunnel-type" => set_if_unset(&mut details.ovs.tunnel_type, name()),
        "ovs-options" => {
            for option in value.split_whitespace() {
                apply_ovs_option(details, option);
            }
        }
        "ovs-extra" => {
            details.hooks.has_unknown = true;
            for option in value.split_whitespace() {
                apply_ovs_stp(details, option);
            }
        }
        _ => {}
    }
}

fn set_if_unset<T>(slot: &mut Option<T>, value: Option<T>) {
    if slot.is_none() {
        *slot = value;
    }
}

pub(super) fn parse_bond_mode(value: &str) -> BondMode {
    match value {
        "0" => BondMode::BalanceRr,
        "1" => BondMode::ActiveBackup,
        "2" => BondMode::BalanceXor,
        "3" => BondMode::Broadcast,
        "4" => BondMode::Ieee8023ad,
        "5" => BondMode::BalanceTlb,
        "6" => BondMode::BalanceAlb,
        _ => BondMode::from_word(value),
    }
}

/// Applies a `column=value` of ovs-vsctl(8), which accepts unique prefixes such as `trunk`.
fn apply_ovs_option(details: &mut Details, option: &str) {
    apply_ovs_stp(details, option);
    let Some((column, value)) = option.split_once('=') else {
        return;
    };
    let value = value.trim_matches(['"', '\'', '[', ']']);
    let ovs = &mut details.ovs;
    match column.replace('-', "_").as_str() {
        "tag" => ovs.tag = value.parse().ok(),
        "trunk" | "trunks" => ovs.trunks = parse_trunks(value),
        "vlan_mode" => ovs.is_access = Some(value == "access"),
        "bond_mode" => ovs.bond_mode = Some(OvsBondMode::from_word(value)),
        "lacp" => ovs.has_lacp = value != "off",
        _ => {}
    }
}

/// Records whether spanning tree is on, if the option is `stp_enable=…` or `rstp_enable=…`.
pub(super) fn apply_ovs_stp(details: &mut Details, option: &str) {
    if let Some(("stp_enable" | "rstp_enable", value)) = option.split_once('=') {
        details.stp = Some(details.stp == Some(true) || value == "true");
    }
}

/// Parses `10,20,30-40` into sorted ids.
fn parse_trunks(list: &str) -> Vec<u16> {
    let mut ranges: Vec<(u16, u16)> = Vec::new();
    for part in list.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        if let (Ok(first), Ok(last)) = (first.parse::<u16>(), last.parse::<u16>()) {
            ranges.push((first, last));
        }
    }
    ranges.sort_unstable();

    let mut ids: Vec<u16> = Vec::new();
    for (first, last) in ranges {
        // Ranges can overlap.
        let first_unused = ids.last().map_or(0, |id| id + 1);
        ids.extend(first.max(first_unused)..=last.min(4095));
    }
    ids
}

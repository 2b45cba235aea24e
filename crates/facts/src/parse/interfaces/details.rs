//! The options in [`Details`]. An invalid value is skipped, as if the option were not set.

use super::unjudged;
use crate::bond::{BondMode, LacpRate};
use crate::interfaces::{Details, OvsType};
use crate::name::VlanId;
use crate::ovs::OvsBondMode;

/// Applies the `FAMILY METHOD` of an `iface` line.
pub(super) fn method(details: &mut Details, text: &str) {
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
    unjudged::option(details, family, method);
}

pub(super) fn flag(value: &str) -> Option<bool> {
    match value {
        "yes" | "on" | "1" | "true" => Some(true),
        "no" | "off" | "0" | "false" => Some(false),
        _ => None,
    }
}

/// Applies one option. The first value of a repeated option wins.
pub(super) fn read(details: &mut Details, key: &str, value: &str) {
    let name = || Some(value.to_owned());
    let is_on = flag(value) == Some(true);
    let vlan = || VlanId::new(value.parse().ok()?).ok();
    match key {
        "autoconf" | "accept-ra" => details.is_dynamic_v6 |= value != "0",
        "link-down" => details.stays_down |= is_on,
        "link-type" => set(&mut details.link_kind, name()),
        "vxlan-id" | "vxlan-vnifilter" => set(&mut details.link_kind, Some("vxlan".to_owned())),
        "vrf-table" => set(&mut details.link_kind, Some("vrf".to_owned())),
        "veth-peer-name" => set(&mut details.veth_peer, name()),
        "vrf" => set(&mut details.vrf, name()),
        "vlan-raw-device" => set(&mut details.vlan_raw_device, name()),
        "bond-mode" => set(&mut details.bond_mode, Some(bond_mode(value))),
        "bond-primary" => set(&mut details.bond_primary, name()),
        "bond-lacp-rate" => {
            let is_fast = matches!(value, "1" | "fast");
            let rate = if is_fast {
                LacpRate::Fast
            } else {
                LacpRate::Slow
            };
            set(&mut details.lacp_rate, Some(rate));
        }
        "bond-min-links" => set(&mut details.min_links, value.parse().ok()),
        "bond-miimon" => set(&mut details.mii_polling_ms, value.parse().ok()),
        "bond-arp-interval" => set(&mut details.arp_polling_ms, value.parse().ok()),
        "bridge-vlan-aware" => set(&mut details.vlan_aware, Some(is_on)),
        "bridge-stp" => set(&mut details.stp, Some(is_on)),
        "bridge-pvid" => set(&mut details.pvid, vlan()),
        "bridge-access" => set(&mut details.access, vlan()),
        "bridge-allow-untagged" => details.drops_untagged |= !is_on,
        "ovs-type" => set(&mut details.ovs.kind, Some(OvsType::from_word(value))),
        "ovs-bridge" => set(&mut details.ovs.bridge, name()),
        "ovs-bonds" => {
            let members = value.split_whitespace().map(str::to_owned);
            details.ovs.members.extend(members);
        }
        "ovs-mtu" => set(&mut details.ovs.mtu_bytes, value.parse().ok()),
        "ovs-tunnel-type" => set(&mut details.ovs.tunnel_type, name()),
        "ovs-options" => {
            for option in value.split_whitespace() {
                ovs_option(details, option);
            }
        }
        "ovs-extra" => {
            details.hooks.has_unknown = true;
            for option in value.split_whitespace() {
                ovs_stp(details, option);
            }
        }
        _ => {}
    }
}

fn set<T>(slot: &mut Option<T>, value: Option<T>) {
    if slot.is_none() {
        *slot = value;
    }
}

pub(super) fn bond_mode(value: &str) -> BondMode {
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
fn ovs_option(details: &mut Details, option: &str) {
    ovs_stp(details, option);
    let Some((column, value)) = option.split_once('=') else {
        return;
    };
    let value = value.trim_matches(['"', '\'', '[', ']']);
    let ovs = &mut details.ovs;
    match column.replace('-', "_").as_str() {
        "tag" => ovs.tag = value.parse().ok(),
        "trunk" | "trunks" => ovs.trunks = trunks(value),
        "vlan_mode" => ovs.is_access = Some(value == "access"),
        "bond_mode" => ovs.bond_mode = Some(OvsBondMode::from_word(value)),
        "lacp" => ovs.has_lacp = value != "off",
        _ => {}
    }
}

pub(super) fn ovs_stp(details: &mut Details, option: &str) {
    if let Some(("stp_enable" | "rstp_enable", value)) = option.split_once('=') {
        details.stp = Some(details.stp == Some(true) || value == "true");
    }
}

/// Parses `10,20,30-40` into sorted ids.
fn trunks(list: &str) -> Vec<u16> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some((first.parse::<u16>().ok()?, last.parse::<u16>().ok()?))
    };
    let mut ranges: Vec<_> = list.split(',').filter_map(range).collect();
    ranges.sort_unstable();
    let mut ids: Vec<u16> = Vec::new();
    for (first, last) in ranges {
        let unused = ids.last().map_or(0, |id| id + 1);
        ids.extend(first.max(unused)..=last.min(4095));
    }
    ids
}

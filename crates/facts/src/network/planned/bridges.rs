//! Predicts the Linux bridges and their VLAN tables.

use std::collections::{BTreeMap, BTreeSet};

use super::files::Files;
use super::links::Links;
use super::{Change, in_order};
use crate::name::{IfaceName, VlanId};
use crate::network::bridge::{Bridge, BridgePort, VlanRange};
use crate::network::interfaces::VlanSpan;
use crate::network::link::{BridgePortState, Link};

/// The maximum number of VLAN ranges on all ports. Every port gets a copy of its bridge's list, so
/// a small file could otherwise fill the memory.
const MAX_RANGES: usize = 1 << 20;

/// Returns the bridges and updates their links, or `None` if the tables are too large.
pub(super) fn plan<'a>(
    change: &Change<'a>,
    links: &mut Links<'a>,
) -> Option<BTreeMap<&'a str, Bridge>> {
    for (name, link) in &mut links.by_name {
        update_bridge_attributes(change, name, link);
        update_port_state(change, name, link);
    }

    let before = vlans_by_parent(change.running.links.values().copied());
    let after = vlans_by_parent(links.by_name.values());
    let (mut bridges, mut budget) = (BTreeMap::new(), MAX_RANGES);
    for (&name, link) in &links.by_name {
        let running = change.running.bridges.get(name).copied();
        let is_configured = change.next.is_bridge(name);
        if !is_configured && (running.is_none() || change.next.creates(name)) {
            continue;
        }

        let mut bridge = Bridge {
            name: Some(link.name.clone()),
            operstate: link.operstate.clone(),
            vlan_filtering: link.vlan_filtering,
            vlans: running.map_or_else(default_vlan_table, |before| before.vlans.clone()),
            ports: planned_ports(change, links, link, &mut budget)?,
            seen: running.and_then(|before| before.seen.clone()),
        };

        if let Some(seen) = &mut bridge.seen {
            seen.retain(|row| {
                let port = links.get(row.port.as_str());
                port.is_some_and(|port| port.master.as_ref() == Some(&link.name))
            });
        }

        if is_configured
            && link.vlan_filtering == Some(true)
            && let Some(own) = &mut bridge.vlans
        {
            let none = BTreeSet::new();
            let before = before.get(name).unwrap_or(&none);
            let after = after.get(name).unwrap_or(&none);
            *own = planned_self_vlans(own, before, after);
        }
        bridges.insert(name, bridge);
    }
    Some(bridges)
}

/// Lists the planned bridges in the order of the running ones, followed by the new ones and the
/// nameless placeholder.
pub(super) fn in_running_order(bridges: BTreeMap<&str, Bridge>, running: &[Bridge]) -> Vec<Bridge> {
    let names = running.iter().filter_map(|bridge| bridge.name.as_ref());
    let mut listed = in_order(bridges, names.map(IfaceName::as_str));
    listed.extend(
        running
            .iter()
            .filter(|bridge| bridge.name.is_none())
            .cloned(),
    );
    listed
}

/// Predicts a link's VLAN filtering and STP setting if it is a bridge.
fn update_bridge_attributes(change: &Change<'_>, name: &str, link: &mut Link) {
    if !change.next.is_bridge(name) {
        return;
    }

    let is_aware = change.strict_setting(name, |details| details.vlan_aware, link.vlan_filtering);
    link.vlan_filtering = Some(is_aware.unwrap_or(false));

    let stp = change.setting(name, |details| details.stp, Some(link.stp));
    link.stp = stp.unwrap_or(false);
}

/// Predicts a link's port state if it is a bridge port.
fn update_port_state(change: &Change<'_>, name: &str, link: &mut Link) {
    let Some(master) = link.master.as_ref().map(IfaceName::as_str) else {
        return;
    };
    if !change.next.is_bridge(master) {
        return;
    }

    let is_unchanged = change
        .running
        .link(name)
        .is_some_and(|before| before.master == link.master && before.carrier == link.carrier);
    let ends_stp = change
        .next
        .details(master)
        .is_some_and(|details| details.stp == Some(false))
        && link.bridge_port == Some(BridgePortState::Blocking);
    if !is_unchanged || ends_stp {
        link.bridge_port = match (link.admin_up, link.carrier) {
            (Some(false), _) | (_, Some(false)) => Some(BridgePortState::Disabled),
            (_, Some(true)) => Some(BridgePortState::Forwarding),
            _ => None,
        };
    }
}

/// Predicts a bridge's ports with their VLANs. Returns `None` if their VLAN ranges exceed `budget`,
/// which is reduced by those used.
fn planned_ports(
    change: &Change<'_>,
    links: &Links<'_>,
    bridge: &Link,
    budget: &mut usize,
) -> Option<Vec<BridgePort>> {
    let name = bridge.name.as_str();
    let is_aware = bridge.vlan_filtering == Some(true);
    let running = change.running.bridges.get(name);
    let was_aware = running.is_some_and(|before| before.vlan_filtering == Some(true));
    let inherited = merge_spans(bridge_vids(&change.next, name));

    let mut ports = BTreeMap::new();
    for &port in links.ports(name) {
        let link = links.get(port)?;
        let before = change.running.bridge_ports.get(port).copied();
        let before = before.filter(|_| change.running.master(port) == Some(name));
        let is_listed = change.next.masters.get(port) == Some(&name);
        let is_kept =
            !is_aware || !is_listed || (was_aware && has_scripted_vlan_table(change, name, port));
        let vlans = match before {
            Some(before) if is_kept => before.vlans.clone(),
            _ if is_aware && is_listed => planned_port_vlans(change, name, port, &inherited),
            _ => default_vlan_table(),
        };

        *budget = budget.checked_sub(vlans.as_ref().map_or(0, Vec::len))?;
        let planned = BridgePort {
            name: link.name.clone(),
            state: link.bridge_port.clone(),
            vlans,
        };
        ports.insert(port, planned);
    }

    let order = running.into_iter().flat_map(|before| &before.ports);
    Some(in_order(ports, order.map(|port| port.name.as_str())))
}

/// Whether something other than the known options may have set the port's VLANs.
fn has_scripted_vlan_table(change: &Change<'_>, bridge: &str, port: &str) -> bool {
    let (next, current) = (&change.next, &change.current);
    let has_vids = !bridge_vids(next, bridge).is_empty() || !bridge_vids(next, port).is_empty();
    let is_scripted = (next.runs_script(bridge) || next.runs_script(port)) && !has_vids;
    let keeps_vids = bridge_vids(next, bridge) == bridge_vids(current, bridge)
        && bridge_vids(next, port) == bridge_vids(current, port);
    (next.hooked_tables.contains(port) || is_scripted) && keeps_vids
}

/// Returns the `bridge-vids` of a stanza.
fn bridge_vids<'a>(files: &Files<'a>, name: &str) -> &'a [VlanSpan] {
    files
        .stanza(name)
        .map_or(&[], |stanza| stanza.vids.as_slice())
}

/// The table that the kernel gives to a new bridge or port.
fn default_vlan_table() -> Option<Vec<VlanRange>> {
    Some(vec![native_vlan(VlanId::new(1).ok()?)])
}

fn native_vlan(id: VlanId) -> VlanRange {
    VlanRange {
        first: id,
        last: id,
        pvid: true,
        untagged: true,
    }
}

fn tagged_range(first: VlanId, last: VlanId) -> VlanRange {
    VlanRange {
        first,
        last,
        pvid: false,
        untagged: false,
    }
}

/// Returns the spans as sorted, disjoint ranges.
fn merge_spans(spans: &[VlanSpan]) -> Vec<VlanRange> {
    let mut spans: Vec<&VlanSpan> = spans
        .iter()
        .filter(|span| span.first <= span.last)
        .collect();
    spans.sort_unstable_by_key(|span| span.first);

    let mut ranges: Vec<VlanRange> = Vec::new();
    for span in spans {
        match ranges.last_mut() {
            Some(last) if span.first.get() <= last.last.get() + 1 => {
                last.last = last.last.max(span.last);
            }
            _ => ranges.push(tagged_range(span.first, span.last)),
        }
    }
    ranges
}

/// Predicts the VLANs of a port of a VLAN-aware bridge, like
/// `_apply_bridge_vlan_aware_port_settings_all` in addons/bridge.py of ifupdown2 3.9.0. Without
/// `bridge-vids`, a port has only its untagged VLAN.
fn planned_port_vlans(
    change: &Change<'_>,
    bridge: &str,
    port: &str,
    inherited: &[VlanRange],
) -> Option<Vec<VlanRange>> {
    let details = change.next.details(port);
    if let Some(access) = details.and_then(|details| details.access) {
        return Some(vec![native_vlan(access)]);
    }

    let own = merge_spans(bridge_vids(&change.next, port));
    let ranges = if own.is_empty() {
        inherited
    } else {
        own.as_slice()
    };
    if details.is_some_and(|details| details.drops_untagged) {
        return Some(ranges.to_vec());
    }

    let pvid = [port, bridge]
        .iter()
        .find_map(|name| change.next.details(name)?.pvid);
    let pvid = pvid.or(VlanId::new(1).ok())?;
    let mut table = without_vlans(ranges, &BTreeSet::from([pvid]));
    table.push(native_vlan(pvid));
    table.sort_by_key(|range| range.first);
    Some(table)
}

/// Cuts the VLANs `ids` out of the ranges.
fn without_vlans(ranges: &[VlanRange], ids: &BTreeSet<VlanId>) -> Vec<VlanRange> {
    let mut rest = Vec::new();
    for range in ranges.iter().filter(|range| range.first <= range.last) {
        let mut first = u64::from(range.first);
        for &id in ids.range(range.first..=range.last) {
            rest.extend(subrange(*range, first, u64::from(id) - 1));
            first = u64::from(id) + 1;
        }
        rest.extend(subrange(*range, first, range.last.into()));
    }
    rest
}

/// Returns the VLANs `first..=last` with the flags of `range`, or `None` if there are none.
fn subrange(range: VlanRange, first: u64, last: u64) -> Option<VlanRange> {
    if first > last {
        return None;
    }

    Some(VlanRange {
        first: VlanId::new(first).ok()?,
        last: VlanId::new(last).ok()?,
        ..range
    })
}

/// Groups the ids of the VLAN interfaces by their parent interface.
fn vlans_by_parent<'a>(
    links: impl Iterator<Item = &'a Link>,
) -> BTreeMap<&'a str, BTreeSet<VlanId>> {
    let mut vlans: BTreeMap<&str, BTreeSet<VlanId>> = BTreeMap::new();
    for link in links {
        if let (Some(parent), Some(id)) = (&link.link, link.vlan) {
            vlans.entry(parent.as_str()).or_default().insert(id);
        }
    }
    vlans
}

/// Predicts the VLANs of the bridge itself, which ifupdown2 adds to the VLAN of each of its VLAN
/// interfaces (`_bridge_vid_add_del` in addons/vlan.py). `before` and `after` are the ids of those
/// interfaces.
fn planned_self_vlans(
    own: &[VlanRange],
    before: &BTreeSet<VlanId>,
    after: &BTreeSet<VlanId>,
) -> Vec<VlanRange> {
    let mut gone: BTreeSet<VlanId> = before.difference(after).copied().collect();
    for range in own.iter().filter(|range| range.pvid) {
        gone.remove(&range.first);
    }

    let mut ranges = without_vlans(own, &gone);
    for &id in after {
        let at = own.partition_point(|range| range.last < id);
        let is_new = own.get(at).is_none_or(|range| range.first > id);
        if is_new {
            ranges.push(tagged_range(id, id));
        }
    }

    ranges.sort_by_key(|range| range.first);
    let mut joined = Vec::new();
    for range in ranges {
        range.join(&mut joined);
    }
    joined
}

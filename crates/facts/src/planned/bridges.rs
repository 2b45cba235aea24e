//! Predicts the Linux bridges and their VLAN tables.

use std::collections::{BTreeMap, BTreeSet};

use super::files::Kind;
use super::links::Links;
use super::{Change, in_order};
use crate::bridge::{Bridge, BridgePort, VlanRange};
use crate::interfaces::VlanSpan;
use crate::link::{BridgePortState, Link};
use crate::name::{IfaceName, VlanId};

/// The maximum number of VLAN ranges on all ports. Every port gets a copy of its bridge's list, so
/// a small file could otherwise fill the memory.
const MAX_RANGES: usize = 1 << 20;

/// Returns the bridges and updates their links, or `None` if the tables are too large.
pub(super) fn plan<'a>(
    change: &Change<'a>,
    links: &mut Links<'a>,
) -> Option<BTreeMap<&'a str, Bridge>> {
    for (name, link) in &mut links.by_name {
        update_link(change, name, link);
    }
    let before = vlans_by_parent(change.running.links.values().copied());
    let after = vlans_by_parent(links.by_name.values());
    let (mut bridges, mut budget) = (BTreeMap::new(), MAX_RANGES);
    for (&name, link) in &links.by_name {
        let running = change.running.bridges.get(name).copied();
        let is_configured = change.next.up.get(name) == Some(&Kind::Bridge);
        if !is_configured && (running.is_none() || change.next.creates(name)) {
            continue;
        }
        let mut bridge = Bridge {
            name: Some(link.name.clone()),
            operstate: link.operstate.clone(),
            vlan_filtering: link.vlan_filtering,
            vlans: running.map_or_else(default_table, |it| it.vlans.clone()),
            ports: ports(change, links, link, &mut budget)?,
            seen: running.and_then(|it| it.seen.clone()),
        };
        if let Some(seen) = &mut bridge.seen {
            seen.retain(|row| {
                let port = links.get(row.port.as_str());
                port.is_some_and(|port| port.master.as_ref() == Some(&link.name))
            });
        }
        if is_configured && link.vlan_filtering == Some(true) {
            let none = BTreeSet::new();
            let [before, after] = [&before, &after].map(|it| it.get(name).unwrap_or(&none));
            bridge.vlans = bridge.vlans.map(|own| own_vlans(&own, before, after));
        }
        bridges.insert(name, bridge);
    }
    Some(bridges)
}

pub(super) fn listed(bridges: BTreeMap<&str, Bridge>, running: &[Bridge]) -> Vec<Bridge> {
    let names = running.iter().filter_map(|it| it.name.as_ref());
    let mut listed = in_order(bridges, names.map(IfaceName::as_str));
    listed.extend(running.iter().filter(|it| it.name.is_none()).cloned());
    listed
}

fn update_link(change: &Change<'_>, name: &str, link: &mut Link) {
    let is_bridge = |name: &str| change.next.up.get(name) == Some(&Kind::Bridge);
    if is_bridge(name) {
        let is_aware = change.strict_setting(name, |it| it.vlan_aware, link.vlan_filtering);
        link.vlan_filtering = Some(is_aware.unwrap_or(false));
        link.stp = change
            .setting(name, |it| it.stp, Some(link.stp))
            .unwrap_or(false);
    }
    let Some(master) = link
        .master
        .as_ref()
        .map(IfaceName::as_str)
        .filter(|it| is_bridge(it))
    else {
        return;
    };
    let is_unchanged = change
        .running
        .link(name)
        .is_some_and(|before| before.master == link.master && before.carrier == link.carrier);
    let ends_stp = change
        .next
        .details(master)
        .is_some_and(|it| it.stp == Some(false))
        && link.bridge_port == Some(BridgePortState::Blocking);
    if !is_unchanged || ends_stp {
        link.bridge_port = match (link.admin_up, link.carrier) {
            (Some(false), _) | (_, Some(false)) => Some(BridgePortState::Disabled),
            (_, Some(true)) => Some(BridgePortState::Forwarding),
            _ => None,
        };
    }
}

fn ports(
    change: &Change<'_>,
    links: &Links<'_>,
    bridge: &Link,
    budget: &mut usize,
) -> Option<Vec<BridgePort>> {
    let name = bridge.name.as_str();
    let is_aware = bridge.vlan_filtering == Some(true);
    let running = change.running.bridges.get(name);
    let was_aware = running.is_some_and(|it| it.vlan_filtering == Some(true));
    let inherited = change.next.stanza(name).map(|it| merged(&it.vids));
    let inherited = inherited.unwrap_or_default();
    let mut ports = BTreeMap::new();
    for &port in links.ports(name) {
        let link = links.get(port)?;
        let before = change.running.bridge_ports.get(port).copied();
        let before = before.filter(|_| change.running.master(port) == Some(name));
        let is_listed = change.next.masters.get(port) == Some(&name);
        let is_kept = !is_aware || !is_listed || (was_aware && has_own_table(change, name, port));
        let vlans = match before {
            Some(before) if is_kept => before.vlans.clone(),
            _ if is_aware && is_listed => table(change, name, port, &inherited),
            _ => default_table(),
        };
        *budget = budget.checked_sub(vlans.as_ref().map_or(0, Vec::len))?;
        let planned = BridgePort {
            name: link.name.clone(),
            state: link.bridge_port.clone(),
            vlans,
        };
        ports.insert(port, planned);
    }
    let order = running.into_iter().flat_map(|it| &it.ports);
    Some(in_order(ports, order.map(|port| port.name.as_str())))
}

/// Whether something other than the known options may have set the port's VLANs.
fn has_own_table(change: &Change<'_>, bridge: &str, port: &str) -> bool {
    let (next, current) = (&change.next, &change.current);
    let names = [bridge, port];
    let has_vids = |name: &&str| next.stanza(name).is_some_and(|it| !it.vids.is_empty());
    let is_scripted = names.iter().any(|it| next.is_opaque(it)) && !names.iter().any(has_vids);
    (next.hooked_tables.contains(port) || is_scripted)
        && names.iter().all(|name| {
            let [after, before] = [next, current]
                .map(|files| files.stanza(name).map_or(&[][..], |it| it.vids.as_slice()));
            after == before
        })
}

/// The table that the kernel gives to a new bridge or port.
fn default_table() -> Option<Vec<VlanRange>> {
    Some(vec![native(VlanId::new(1).ok()?)])
}

fn native(id: VlanId) -> VlanRange {
    VlanRange {
        first: id,
        last: id,
        pvid: true,
        untagged: true,
    }
}

fn tagged(first: VlanId, last: VlanId) -> VlanRange {
    VlanRange {
        first,
        last,
        pvid: false,
        untagged: false,
    }
}

/// Returns the spans as sorted, disjoint ranges.
fn merged(spans: &[VlanSpan]) -> Vec<VlanRange> {
    let mut spans: Vec<&VlanSpan> = spans.iter().filter(|it| it.first <= it.last).collect();
    spans.sort_unstable_by_key(|span| span.first);
    let mut ranges: Vec<VlanRange> = Vec::new();
    for span in spans {
        match ranges.last_mut() {
            Some(last) if span.first.get() <= last.last.get() + 1 => {
                last.last = last.last.max(span.last);
            }
            _ => ranges.push(tagged(span.first, span.last)),
        }
    }
    ranges
}

/// Follows `_apply_bridge_vlan_aware_port_settings_all` in ifupdown2's bridge.py. Without
/// `bridge-vids`, a port has only its untagged VLAN.
fn table(
    change: &Change<'_>,
    bridge: &str,
    port: &str,
    inherited: &[VlanRange],
) -> Option<Vec<VlanRange>> {
    let details = change.next.details(port);
    if let Some(access) = details.and_then(|it| it.access) {
        return Some(vec![native(access)]);
    }
    let own = change.next.stanza(port).map(|it| merged(&it.vids));
    let own = own.filter(|own| !own.is_empty());
    let ranges = own.as_deref().unwrap_or(inherited);
    if details.is_some_and(|it| it.drops_untagged) {
        return Some(ranges.to_vec());
    }
    let pvid = [port, bridge]
        .iter()
        .find_map(|it| change.next.details(it)?.pvid);
    let pvid = pvid.or(VlanId::new(1).ok())?;
    let mut table = without(ranges, &BTreeSet::from([pvid]));
    table.push(native(pvid));
    table.sort_by_key(|range| range.first);
    Some(table)
}

fn without(ranges: &[VlanRange], ids: &BTreeSet<VlanId>) -> Vec<VlanRange> {
    let mut rest = Vec::new();
    for range in ranges.iter().filter(|it| it.first <= it.last) {
        let mut keep = |first: u64, last: u64| {
            if let (Ok(first), Ok(last)) = (VlanId::new(first), VlanId::new(last))
                && first <= last
            {
                rest.push(VlanRange {
                    first,
                    last,
                    ..*range
                });
            }
        };
        let mut first = u64::from(range.first);
        for &id in ids.range(range.first..=range.last) {
            keep(first, u64::from(id) - 1);
            first = u64::from(id) + 1;
        }
        keep(first, range.last.into());
    }
    rest
}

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

/// ifupdown2 adds a bridge itself to the VLAN of each of its VLAN interfaces.
fn own_vlans(
    own: &[VlanRange],
    before: &BTreeSet<VlanId>,
    after: &BTreeSet<VlanId>,
) -> Vec<VlanRange> {
    let mut gone: BTreeSet<VlanId> = before.difference(after).copied().collect();
    for range in own.iter().filter(|range| range.pvid) {
        gone.remove(&range.first);
    }
    let mut ranges = without(own, &gone);
    let is_new = |id: &&VlanId| {
        let at = own.partition_point(|range| range.last < **id);
        own.get(at).is_none_or(|range| range.first > **id)
    };
    ranges.extend(after.iter().filter(is_new).map(|id| tagged(*id, *id)));
    ranges.sort_by_key(|range| range.first);
    let mut joined = Vec::new();
    for range in ranges {
        range.join(&mut joined);
    }
    joined
}

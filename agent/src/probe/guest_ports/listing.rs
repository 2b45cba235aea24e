//! Lists what the bridges have learnt: the machines beyond the node, and those inside its guests.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use facts::network::bridge::{Silence, fnv1a};
use facts::network::guest_traffic::{GuestTraffic, Heard};
use facts::network::link::Link;

use super::filter::Mac;
use crate::host::Host;
use crate::host::netlink::PortTable;

/// The further addresses that are known for one card. A guest with more is a bridge, or floods.
const MAX_INNER: usize = 16;
/// The time for listing the guests' ports. A trunk with all VLANs takes milliseconds by itself.
const INNER_TIME: Duration = Duration::from_millis(20);

/// Adds what the node's own bridges know to `traffic`.
pub(super) fn add_bridges(traffic: &mut GuestTraffic, host: &Host, links: &[Link]) {
    for bridge in links.iter().filter(|link| link.is_bridge()) {
        let name = &bridge.name;
        let mut addresses = bridge.global_addresses();
        if addresses.any(|own| own.address.is_ipv4())
            && let Ok(Some(flag)) = host.read(&format!("proc/sys/net/ipv4/conf/{name}/forwarding"))
            && flag.text.trim() == "0"
        {
            traffic.not_forwarding.insert(name.clone());
        }

        let uplinks = links
            .iter()
            .filter(|link| link.master.as_ref() == Some(name));
        if let Some(heard) = list_uplinks(traffic, uplinks) {
            traffic.heard.insert(name.clone(), heard);
        }
    }
}

/// Returns the machines behind the uplinks of one bridge, unless some may be missing.
fn list_uplinks<'a>(
    traffic: &mut GuestTraffic,
    uplinks: impl Iterator<Item = &'a Link>,
) -> Option<Vec<Heard>> {
    let mut by_vlan = BTreeMap::new();
    for uplink in uplinks {
        let table = PortTable::read(uplink.ifindex?).ok()?.value;
        if table.is_cut() {
            traffic.flooded.extend(uplink.master.clone());
            return None;
        }

        if uplink.is_tunnel() {
            let peers = table.tunnel_peers;
            traffic.tunnel_peers.insert(uplink.name.clone(), peers);
        }
        for (place, mac, silence) in table.learnt {
            let heard = by_vlan.entry(place.vlan).or_insert_with(|| Heard {
                vlan: place.vlan,
                ..Heard::default()
            });
            match silence {
                Silence::None => heard.recent.insert(fnv1a(&mac)),
                Silence::Short | Silence::Long => heard.earlier.insert(fnv1a(&mac)),
            };
        }
    }
    Some(by_vlan.into_values().collect())
}

/// Lists the addresses behind these cards, each given by its index and its own address. The cards take
/// turns if there is no time for all. Returns the index at which the next call should go on.
pub(super) fn update_inner(
    inner: &mut BTreeMap<u32, Vec<Mac>>,
    cards: &BTreeMap<u32, Mac>,
    first: u32,
) -> u32 {
    inner.retain(|index, _| cards.contains_key(index));

    let until = Instant::now() + INNER_TIME;
    for (&index, own) in cards.range(first..).chain(cards.range(..first)) {
        if Instant::now() >= until {
            return index;
        }
        let Ok(table) = PortTable::read(index) else {
            continue;
        };

        let mut learnt = Vec::from_iter(table.value.learnt.into_iter().map(|(_, mac, _)| mac));
        learnt.retain(|mac| mac != own);
        learnt.sort_unstable();
        learnt.dedup();
        learnt.truncate(MAX_INNER);
        // An empty entry would count as a change.
        match learnt.is_empty() {
            true => inner.remove(&index),
            false => inner.insert(index, learnt),
        };
    }
    first
}

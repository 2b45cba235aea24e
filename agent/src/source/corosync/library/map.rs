//! Builds the cluster state from corosync's map (see cmap_keys(8)): the configuration from
//! `totem.*` and `nodelist.*`, the runtime state from `runtime.*` and `stats.knet.*`.

use std::collections::{BTreeMap, HashMap};

use facts::corosync::cmap::Cmap;
use facts::corosync::{Corosync, LinkPeer, LinkStatus, Member};
use facts::name::LinkNumber;

/// Maximum number of addresses stored per node. Corosync has eight links (`INTERFACE_MAX`).
const MAX_RINGS: usize = 16;
const MEMBERS: &str = "runtime.members.";

/// One node of the `nodelist` section in corosync's configuration.
#[derive(Debug, Default)]
pub(crate) struct NodelistEntry {
    pub(crate) id: u32,
    name: Option<String>,
    addresses: BTreeMap<LinkNumber, String>,
}

impl NodelistEntry {
    pub(crate) fn links(&self) -> impl Iterator<Item = LinkNumber> {
        self.addresses.keys().copied()
    }
}

/// Builds corosync's state from its key-value map. `node_id` is the local node's id as other tools
/// report it, used as a fallback.
pub(crate) fn corosync(map: &Cmap, node_id: Option<u32>) -> Corosync {
    let text = |key| map.text(key).map(str::to_owned);
    let nodes = nodelist(map);
    let own_id = local_node_id(map).or(node_id);
    let (members, not_members) = current_and_former_members(map, &nodes, own_id);

    Corosync {
        cluster_name: text("totem.cluster_name"),
        config_version: map.count("totem.config_version"),
        node_id: own_id,
        members,
        not_members,
        links: link_statuses(map, &nodes, own_id),
        ..Corosync::default()
    }
}

fn local_node_id(map: &Cmap) -> Option<u32> {
    if let Some(id) = read_node_id(map, "runtime.votequorum.this_node_id") {
        return Some(id);
    }
    let position = map.count("nodelist.local_node_pos")?;
    read_node_id(map, &format!("nodelist.node.{position}.nodeid"))
}

fn read_node_id(map: &Cmap, key: &str) -> Option<u32> {
    u32::try_from(map.count(key)?).ok().filter(|id| *id != 0)
}

/// Returns the configured nodes that have an id, from keys such as `nodelist.node.0.nodeid`.
pub(crate) fn nodelist(map: &Cmap) -> Vec<NodelistEntry> {
    let mut nodes = BTreeMap::<u32, NodelistEntry>::new();
    for (key, value) in map.below("nodelist.node.") {
        let Some((position, field)) = key.split_once('.') else {
            continue;
        };
        let Ok(position) = position.parse() else {
            continue;
        };

        let text = map.text(&format!("nodelist.node.{key}"));
        let node = nodes.entry(position).or_default();
        match (field, text) {
            ("nodeid", _) => {
                let id = value.as_count().and_then(|id| u32::try_from(id).ok());
                node.id = id.unwrap_or_default();
            }
            ("name", Some(name)) => node.name = Some(name.to_owned()),
            (_, Some(address)) => {
                if let Some(link) = ring_number(field) {
                    node.addresses.insert(link, address.to_owned());
                }
            }
            (_, None) => {}
        }
    }
    nodes.into_values().filter(|node| node.id != 0).collect()
}

/// Extracts the link number from a field name: `ring0_addr` gives 0.
fn ring_number(field: &str) -> Option<LinkNumber> {
    let number = field.strip_prefix("ring")?.strip_suffix("_addr")?;
    number.parse().ok()
}

/// Returns the current and former cluster members listed in the map. The map does not hold their
/// votes; those come from votequorum.
fn current_and_former_members(
    map: &Cmap,
    nodes: &[NodelistEntry],
    own_id: Option<u32>,
) -> (Option<Vec<Member>>, Option<Vec<Member>>) {
    let mut members = BTreeMap::<u32, (Option<&str>, Member)>::new();
    for (key, value) in map.below(MEMBERS) {
        let Some((node_id, field)) = key.split_once('.') else {
            continue;
        };
        let Ok(node_id) = node_id.parse() else {
            continue;
        };

        let text = map.text(&format!("{MEMBERS}{key}"));
        let (status, member) = members.entry(node_id).or_default();
        match field {
            "status" => *status = text,
            "ip" => member.addresses = text.and_then(ring_addresses),
            "config_version" => member.config_version = value.as_count(),
            _ => {}
        }
    }

    let mut names: HashMap<u32, String> = nodes
        .iter()
        .filter_map(|node| Some((node.id, node.name.clone()?)))
        .collect();
    let (mut joined, mut left) = (Vec::new(), Vec::new());
    for (node_id, (status, mut member)) in members {
        member.node_id = node_id;
        member.local = own_id.map(|own| own == node_id);
        member.name = names.remove(&node_id);
        match status {
            Some("joined") => joined.push(member),
            Some(_) => left.push(member),
            None => {}
        }
    }
    (none_if_empty(joined), none_if_empty(left))
}

/// Extracts the IP addresses from a text such as `r(0) ip(10.20.0.11) r(1) ip(10.21.0.11) `.
fn ring_addresses(text: &str) -> Option<Vec<String>> {
    let addresses: Vec<String> = text
        .split("ip(")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'))
        .map(|(address, _)| address.to_owned())
        .take(MAX_RINGS)
        .collect();
    none_if_empty(addresses)
}

/// Returns each corosync link with this node's address on it, and the state of each peer.
fn link_statuses(
    map: &Cmap,
    nodes: &[NodelistEntry],
    own_id: Option<u32>,
) -> Option<Vec<LinkStatus>> {
    let mut links = BTreeMap::<LinkNumber, (Option<String>, BTreeMap<u32, LinkPeer>)>::new();
    let new_peer = |node_id: u32| LinkPeer {
        node_id,
        local: own_id.map(|own| own == node_id),
        ..LinkPeer::default()
    };

    for node in nodes {
        for (&link, address) in &node.addresses {
            let (own_address, peers) = links.entry(link).or_default();
            if own_id == Some(node.id) {
                *own_address = Some(address.clone());
            }
            let peer = peers.entry(node.id).or_insert_with(|| new_peer(node.id));
            peer.address = Some(address.clone());
        }
    }

    for (key, value) in map.below("stats.knet.node") {
        let Some((node_id, link, field)) = parse_knet_key(key) else {
            continue;
        };
        // The local node's entry is a loopback on link 0 and says nothing about the network.
        if own_id == Some(node_id) {
            continue;
        }

        let (_, peers) = links.entry(link).or_default();
        let peer = peers.entry(node_id).or_insert_with(|| new_peer(node_id));
        match field {
            "connected" => peer.connected = value.as_count().map(|bit| bit != 0),
            "mtu" => peer.mtu_bytes = value.as_count().and_then(|mtu| u32::try_from(mtu).ok()),
            _ => {}
        }
    }

    let links: Vec<LinkStatus> = links
        .into_iter()
        .map(|(link, (address, peers))| LinkStatus {
            link,
            address,
            peers: Some(peers.into_values().collect()),
        })
        .collect();
    none_if_empty(links)
}

fn none_if_empty<T>(items: Vec<T>) -> Option<Vec<T>> {
    (!items.is_empty()).then_some(items)
}

/// Splits a key such as `2.link1.connected` into node id, link number and field name.
fn parse_knet_key(key: &str) -> Option<(u32, LinkNumber, &str)> {
    let (node_id, rest) = key.split_once(".link")?;
    let (link, field) = rest.split_once('.')?;
    Some((node_id.parse().ok()?, link.parse().ok()?, field))
}

//! What the nodes report about corosync's links between nodes.
//!
//! knet considers a link connected while the other side answers its pings, so both sides usually
//! agree. If they differ, one direction of the network is down, or one side has not noticed yet.

use std::collections::{BTreeMap, BTreeSet};

use facts::corosync::conf::CorosyncConf;
use facts::corosync::{Corosync, LinkPeer};
use facts::name::{LinkNumber, NodeName};
use facts::report::Facts;

use crate::cluster::{FreshNode, TransitionTimes, witness};
use crate::element::Element;
use crate::world::membership::names;

/// The start of the keys of knet's statistics, such as `stats.knet.node2.link0.connected`.
pub(crate) const STATISTICS: &str = "stats.knet.node";

/// One corosync link between two nodes, without direction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodePair {
    pub link: LinkNumber,
    /// The node whose name sorts first.
    pub one: NodeName,
    pub other: NodeName,
}

impl NodePair {
    pub fn new(link: LinkNumber, one: NodeName, other: NodeName) -> Self {
        let (one, other) = if one < other {
            (one, other)
        } else {
            (other, one)
        };
        Self { link, one, other }
    }

    pub fn element(&self) -> Element {
        Element::knet(&self.one, &self.other, self.link)
    }

    /// Returns both directions of the connection.
    pub(crate) fn elements(&self) -> [Element; 2] {
        [
            self.element(),
            Element::knet(&self.other, &self.one, self.link),
        ]
    }

    pub(crate) fn has_end(&self, (node, link): &(&NodeName, LinkNumber)) -> bool {
        self.link == *link && self.has(node)
    }

    pub fn has(&self, node: &NodeName) -> bool {
        self.one == *node || self.other == *node
    }
}

/// Returns the node's links to other nodes.
pub(crate) fn peers(node: &impl Facts) -> impl Iterator<Item = (LinkNumber, &LinkPeer)> {
    node.corosync().into_iter().flat_map(peers_of)
}

fn peers_of(corosync: &Corosync) -> impl Iterator<Item = (LinkNumber, &LinkPeer)> {
    corosync
        .links
        .iter()
        .flatten()
        .flat_map(|link| link.peers.iter().flatten().map(|peer| (link.link, peer)))
        .filter(|(_, peer)| peer.local != Some(true) && Some(peer.node_id) != corosync.node_id)
}

pub fn connected_peers(node: &impl Facts) -> impl Iterator<Item = (LinkNumber, &LinkPeer)> {
    peers(node).filter(|(_, peer)| peer.connected == Some(true))
}

/// Counts, for each link, the peers that are connected and all peers.
pub fn peer_counts(corosync: &Corosync) -> BTreeMap<LinkNumber, (usize, usize)> {
    let mut counts: BTreeMap<LinkNumber, (usize, usize)> = BTreeMap::new();
    for (link, peer) in peers_of(corosync) {
        let (connected, all) = counts.entry(link).or_default();
        *connected += usize::from(peer.connected == Some(true));
        *all += 1;
    }
    counts
}

/// Returns whether the node reports its link to the node with this id as connected.
pub fn is_connected(node: &impl Facts, id: u32, link: LinkNumber) -> Option<bool> {
    let (_, peer) = peers(node).find(|(number, peer)| *number == link && peer.node_id == id)?;
    peer.connected
}

/// Whether any node reports a link as down. If not, the rules can skip grouping.
pub fn is_any_down(nodes: &[FreshNode<'_>]) -> bool {
    nodes
        .iter()
        .flat_map(peers)
        .any(|(_, peer)| peer.connected == Some(false))
}

/// Whether the witnesses report all links to and from the node as disconnected. `false` if corosync
/// reports no links.
pub fn is_cut_off(nodes: &[FreshNode<'_>], id: u32, name: &NodeName) -> bool {
    let (mut reporting, mut isolated, mut denying) = (0, 0, 0);
    for node in nodes {
        let is_itself = node.name() == name;
        let links = Vec::from_iter(peers(node).filter(|(_, peer)| is_itself || peer.node_id == id));
        if links.iter().any(|(_, peer)| peer.connected != Some(false)) {
            denying += 1;
            continue;
        }

        // The last member has nobody to reach.
        let is_last = is_itself && witness::member_ids(node).is_some_and(|ids| ids.len() <= 1);
        if links.is_empty() || is_last {
            continue;
        }

        if is_itself || connected_peers(node).next().is_some() {
            reporting += 1;
        } else {
            isolated += 1;
        }
    }

    // A witness that reaches nobody may be cut off itself, so it counts only if nobody denies.
    witness::is_fault(reporting, denying) || (isolated > 0 && denying == 0)
}

/// Returns both directions of every link between a node in `inside` and a node outside it.
pub fn links_across(conf: &CorosyncConf, inside: &BTreeSet<NodeName>) -> BTreeSet<Element> {
    let (here, there): (Vec<NodeName>, Vec<NodeName>) = names(conf)
        .map(|(_, name)| name)
        .partition(|name| inside.contains(name));

    let mut elements = BTreeSet::new();
    for link in configured_links(conf) {
        for node in &here {
            for peer in &there {
                elements.insert(Element::knet(node, peer, link));
                elements.insert(Element::knet(peer, node, link));
            }
        }
    }
    elements
}

pub(crate) fn configured_links(conf: &CorosyncConf) -> BTreeSet<LinkNumber> {
    conf.nodes
        .iter()
        .flat_map(|entry| entry.addresses.keys().copied())
        .collect()
}

/// Returns one field of knet's statistics for the link to the node with this id.
pub fn statistic(node: &FreshNode<'_>, id: u32, link: LinkNumber, field: &str) -> Option<u64> {
    node.cmap()?
        .count(&format!("{STATISTICS}{id}.link{link}.{field}"))
}

/// Returns one field of knet's statistics for each of the node's links, with the peer's id.
pub fn statistics<'a>(
    node: &'a FreshNode<'_>,
    field: &'a str,
) -> impl Iterator<Item = (u32, LinkNumber, u64)> {
    let entries = node
        .cmap()
        .into_iter()
        .flat_map(|cmap| cmap.below(STATISTICS));
    entries.filter_map(move |(key, value)| {
        let (id, link) = key
            .strip_suffix(field)?
            .strip_suffix('.')?
            .split_once(".link")?;
        Some((id.parse().ok()?, link.parse().ok()?, value.as_count()?))
    })
}

/// Returns the times at which the link to the node with this id went down or came up.
pub fn transitions<'a>(
    node: &FreshNode<'a>,
    id: u32,
    link: LinkNumber,
) -> Option<&'a TransitionTimes> {
    node.node
        .past
        .knet
        .get(&format!("{STATISTICS}{id}.link{link}"))
}

/// Counts a link's changes in the last `window_ms`, without those that are no fault of the link: it
/// goes down and up whenever corosync restarts at one of its ends.
pub fn unexplained_changes(
    node: &FreshNode<'_>,
    peer: &NodeName,
    changes: &TransitionTimes,
    window_ms: u64,
) -> usize {
    let mut restarts = 0;
    for name in [node.name(), peer] {
        let past = node.cluster.past(name);
        restarts += past.boots.within(window_ms, node.now);
        restarts += past.corosync_restarts.within(window_ms, node.now);
    }

    changes
        .within(window_ms, node.now)
        .saturating_sub(2 * restarts)
}

/// Returns the transitions of each of the node's links, with the peer's id.
pub fn all_transitions<'a>(
    node: &FreshNode<'a>,
) -> impl Iterator<Item = (u32, LinkNumber, &'a TransitionTimes)> + use<'a> {
    node.node.past.knet.iter().filter_map(|(key, times)| {
        let (id, link) = key.strip_prefix(STATISTICS)?.split_once(".link")?;
        Some((id.parse().ok()?, link.parse().ok()?, times))
    })
}

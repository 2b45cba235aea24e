//! The health of corosync's links between nodes.
//!
//! knet considers a link connected while the other side answers its pings, so both sides usually
//! agree. If they differ, one direction of the network is down, or one side has not noticed yet.

use std::collections::{BTreeMap, BTreeSet};

use facts::corosync::{Corosync, LinkPeer};
use facts::corosync_conf::CorosyncConf;
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts, Family};

use super::{Health, State, Status};
use crate::cluster::witness::nodelist;
use crate::cluster::{FreshNode, TransitionTimes, witness};
use crate::element::Element;
use crate::purpose::Purpose;
use crate::topology::PathState;
use crate::world::membership::{id_of, name_of, names};

/// The start of the keys of knet's statistics, such as `stats.knet.node2.link0.connected`.
const STATISTICS: &str = "stats.knet.node";
/// The minimum number of faulty node pairs in one network that are reported as one group.
const MANY_PAIRS: usize = 4;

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

    pub fn has(&self, node: &NodeName) -> bool {
        self.one == *node || self.other == *node
    }

    fn peer_of(&self, node: &NodeName) -> &NodeName {
        if self.one == *node {
            &self.other
        } else {
            &self.one
        }
    }
}

/// Returns the node's links to other nodes.
fn peers(node: &impl Facts) -> impl Iterator<Item = (LinkNumber, &LinkPeer)> {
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

/// Returns every pair of nodes with a reported corosync link, and `true` if neither side reports
/// that link as connected.
pub fn pairs(nodes: &[FreshNode<'_>]) -> BTreeMap<NodePair, bool> {
    let mut pairs = BTreeMap::new();
    let Some((_, conf)) = nodelist(nodes) else {
        return pairs;
    };

    for node in nodes {
        for (link, peer) in peers(node) {
            if let Some(connected) = peer.connected
                && let Some(name) = name_of(conf, peer.node_id)
                && name != *node.name()
            {
                let pair = NodePair::new(link, node.name().clone(), name);
                *pairs.entry(pair).or_insert(true) &= !connected;
            }
        }
    }
    pairs
}

/// Returns the pairs whose state is known, and those of them that are down.
pub fn known_and_down_pairs(nodes: &[FreshNode<'_>]) -> (BTreeSet<NodePair>, BTreeSet<NodePair>) {
    let (mut known, mut down) = (BTreeSet::new(), BTreeSet::new());
    for (pair, is_down) in pairs(nodes) {
        if is_down {
            down.insert(pair.clone());
        }
        known.insert(pair);
    }
    (known, down)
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

/// Returns one element for each corosync link between `node` and these peers.
pub fn elements_of(
    node: &NodeName,
    links: &BTreeMap<LinkNumber, BTreeSet<NodeName>>,
) -> BTreeSet<Element> {
    let mut elements = BTreeSet::new();
    for (link, peers) in links {
        for peer in peers {
            elements.insert(NodePair::new(*link, node.clone(), peer.clone()).element());
        }
    }
    elements
}

fn configured_links(conf: &CorosyncConf) -> BTreeSet<LinkNumber> {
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
        let Some(end) = node.cluster.nodes.get(name) else {
            continue;
        };
        restarts += end.past.boots.within(window_ms, node.now);
        restarts += end.past.corosync_restarts.within(window_ms, node.now);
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

/// Returns the values that the two ends of each connected link report in this field of knet's
/// statistics. Empty if no value reaches `limit`, so that a healthy cluster costs little.
pub fn link_measures<'a>(
    nodes: &[FreshNode<'a>],
    field: &str,
    limit: u64,
) -> BTreeMap<NodePair, BTreeMap<&'a NodeName, u64>> {
    let mut by_pair: BTreeMap<NodePair, BTreeMap<&NodeName, u64>> = BTreeMap::new();
    let mut entries = nodes
        .iter()
        .filter_map(|node| node.cmap())
        .flat_map(|cmap| cmap.below(STATISTICS));
    if !entries.any(|(key, value)| value.as_count() >= Some(limit) && key.ends_with(field)) {
        return by_pair;
    }
    let Some((_, conf)) = nodelist(nodes) else {
        return by_pair;
    };

    for node in nodes {
        for (id, link, value) in statistics(node, field) {
            if let Some(peer) = name_of(conf, id)
                && peer != *node.name()
                && statistic(node, id, link, "connected") != Some(0)
            {
                let pair = NodePair::new(link, node.name().clone(), peer);
                by_pair.entry(pair).or_default().insert(node.name(), value);
            }
        }
    }
    by_pair
}

/// A group of faulty corosync links that has one likely cause.
#[derive(Debug)]
pub enum FaultGroup {
    /// All node pairs of a network that has at least three nodes.
    Network(LinkNumber),
    /// All links of one node to its peers, on these networks.
    Node(NodeName, BTreeMap<LinkNumber, BTreeSet<NodeName>>),
    /// Many node pairs of a network, with no node common to all of them.
    Part(LinkNumber, Vec<NodePair>),
    Pair(NodePair),
}

/// Groups the `bad` node pairs by their likely cause: a whole network, one node, part of a network,
/// or a single pair. `known` has all pairs whose state is known.
pub fn groups(bad: &BTreeSet<NodePair>, known: &BTreeSet<NodePair>) -> Vec<FaultGroup> {
    let mut groups = Vec::new();
    let mut blamed: BTreeMap<&NodeName, BTreeMap<LinkNumber, BTreeSet<NodeName>>> = BTreeMap::new();

    for link in BTreeSet::from_iter(bad.iter().map(|pair| pair.link)) {
        let known = Vec::from_iter(known.iter().filter(|pair| pair.link == link));
        let mut rest = Vec::from_iter(bad.iter().filter(|pair| pair.link == link));
        let nodes = BTreeSet::from_iter(rest.iter().flat_map(|pair| [&pair.one, &pair.other]));

        // If all known pairs share one node, the fault counts as that node's, not the network's.
        let has_centre = nodes
            .iter()
            .any(|node| known.iter().all(|pair| pair.has(node)));
        if known.len() >= 3 && !has_centre && rest == known {
            groups.push(FaultGroup::Network(link));
            continue;
        }

        for node in nodes {
            let has_good_pair = known
                .iter()
                .any(|pair| pair.has(node) && !bad.contains(pair));
            let own = rest.iter().filter(|pair| pair.has(node));
            let peers = BTreeSet::from_iter(own.map(|pair| pair.peer_of(node).clone()));
            if !has_good_pair && peers.len() >= 2 {
                blamed.entry(node).or_default().insert(link, peers);
                rest.retain(|pair| !pair.has(node));
            }
        }

        if rest.len() >= MANY_PAIRS {
            groups.push(FaultGroup::Part(link, rest.into_iter().cloned().collect()));
        } else {
            groups.extend(rest.into_iter().cloned().map(FaultGroup::Pair));
        }
    }

    for (node, links) in blamed {
        groups.push(FaultGroup::Node(node.clone(), links));
    }
    groups
}

/// Returns whether the node reaches any peer on this corosync link. `None` if it has no peers
/// there.
pub(super) fn link_reach_status(node: &FreshNode<'_>, link: LinkNumber) -> Option<Status> {
    if node.corosync().is_none() {
        return Some(Status::unread(node, Family::Corosync));
    }

    let on_link = peers(node).filter(|(number, _)| *number == link);
    let (state, words) = match on_link.map(|(_, peer)| peer.connected).max()? {
        Some(true) => (State::Working, "is connected"),
        Some(false) => (State::Broken, "reaches no other node"),
        None => (State::Unknown, "reports no state"),
    };

    let words = format!("corosync {words} over link {link}");
    Some(Status::seen(state, node, Family::Corosync, words))
}

impl Health<'_> {
    /// Returns the numbers of the links that are configured or reported.
    pub fn knet_networks(&self) -> BTreeSet<LinkNumber> {
        let mut links = BTreeSet::from_iter(
            self.world
                .nodes
                .iter()
                .flat_map(peers)
                .map(|(link, _)| link),
        );
        if let Some(conf) = self.world.nodelist() {
            links.extend(configured_links(conf));
        }
        links
    }

    /// Returns the configured links from a node to its peers.
    pub(super) fn knet_links_of(&self, name: &NodeName) -> Vec<Element> {
        let mut elements = Vec::new();
        let Some(conf) = self.world.nodelist() else {
            return elements;
        };

        for link in configured_links(conf) {
            for (_, peer) in names(conf) {
                if peer != *name && has_link(conf, name, link) && has_link(conf, &peer, link) {
                    elements.push(Element::knet(name, &peer, link));
                }
            }
        }
        elements
    }

    /// Returns the id that a node reports for itself, or else its id in the nodelist.
    pub(super) fn corosync_id(&self, name: &NodeName) -> Option<u32> {
        let own_id = self
            .world
            .node(name)
            .and_then(|node| node.corosync()?.node_id);
        own_id.or_else(|| id_of(self.world.nodelist()?, name))
    }

    /// Judges the corosync link from `node` to the node `to`, as `node` sees it.
    pub(super) fn knet_status(
        &self,
        node: &FreshNode<'_>,
        to: &NodeName,
        link: LinkNumber,
    ) -> Status {
        let from = node.name();
        let id = self.corosync_id(to);

        let Some(connected) = id.and_then(|id| is_connected(node, id, link)) else {
            return match self.world.nodelist() {
                Some(conf) if !has_link(conf, from, link) || !has_link(conf, to, link) => {
                    Status::absent()
                }
                _ => Status::unread(node, Family::Corosync),
            };
        };

        // Corosync needs seconds to notice that all ports of a link are down.
        let (state, words) = if connected && !self.has_lost_all_ports(from, link) {
            (State::Working, "connected")
        } else {
            (State::Broken, "disconnected")
        };

        let words = format!("link {link} from {from} to {to} is {words}");
        let since_ms = id.and_then(|id| transitions(node, id, link)?.latest_ms());
        Status::seen(state, node, Family::Corosync, words).since(since_ms)
    }

    /// Whether all ports that carry this corosync link on the node are down.
    fn has_lost_all_ports(&self, name: &NodeName, link: LinkNumber) -> bool {
        let Some(need) = self.world.graph.need(name, &Purpose::Corosync(link)) else {
            return false;
        };

        let ports = need.stacks().flat_map(|stack| &stack.ports);
        ports.map(|port| port.state).max() == Some(PathState::Down)
    }

    /// Judges a corosync network by the links between the nodes whose corosync runs. A node that is
    /// down is no fault of the network.
    pub(super) fn knet_network_status(&self, link: LinkNumber) -> Status {
        if self.world.nodelist().is_some() && !self.knet_networks().contains(&link) {
            return Status::absent();
        }

        let running = Vec::from_iter(
            self.world
                .nodes
                .iter()
                .filter(|node| node.corosync().is_some()),
        );
        let mut links = Vec::new();
        for node in &running {
            for peer in running.iter().filter(|peer| peer.name() != node.name()) {
                links.push(self.knet_status(node, peer.name(), link));
            }
        }

        // A member whose agent says nothing still counts, as far as its peers see it.
        for peer in self.world.enrolled() {
            let is_running = running.iter().any(|node| *node.name() == peer.name);
            if !is_running && self.membership_status(&peer.name).state != State::Broken {
                for node in &running {
                    links.push(self.knet_status(node, &peer.name, link));
                }
            }
        }

        links.retain(|status| !status.is_absent);
        if links.is_empty() {
            return Status::new(State::Unknown, format!("no two nodes report link {link}"));
        }
        Status::redundant(links, 1)
    }
}

fn has_link(conf: &CorosyncConf, name: &NodeName, link: LinkNumber) -> bool {
    conf.nodes.iter().any(|entry| {
        entry.name.as_deref() == Some(name.as_str()) && entry.addresses.contains_key(&link)
    })
}

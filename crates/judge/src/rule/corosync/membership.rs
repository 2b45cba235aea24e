//! Helpers for the corosync rules: the nodelist, the members, and the links that each node reports.

use std::collections::{BTreeMap, BTreeSet};

use facts::corosync_conf::CorosyncConf;
use facts::name::{LinkNumber, NodeName};
pub use facts::name_list::listed;
use facts::report::Facts as _;
pub(crate) use facts::text::counted;
pub use health::cluster::witness::nodelist;
use health::cluster::{FreshNode, witness};
use health::element::Element;

pub fn id_of(conf: &CorosyncConf, name: &NodeName) -> Option<u32> {
    let entry = conf
        .nodes
        .iter()
        .find(|entry| entry.name.as_deref() == Some(name.as_str()))?;
    entry.node_id
}

pub(crate) fn name_of(conf: &CorosyncConf, id: u32) -> Option<NodeName> {
    let entry = conf.nodes.iter().find(|entry| entry.node_id == Some(id))?;
    NodeName::new(entry.name.clone()?).ok()
}

/// Returns the ids and names in the nodelist, in its order.
pub(crate) fn names(conf: &CorosyncConf) -> impl Iterator<Item = (u32, NodeName)> {
    conf.nodes
        .iter()
        .filter_map(|entry| Some((entry.node_id?, NodeName::new(entry.name.clone()?).ok()?)))
}

/// Returns whether `node` reports this id as a member.
pub(crate) fn has_member(node: &FreshNode<'_>, id: u32) -> Option<bool> {
    let members = node.corosync()?.members.as_ref()?;
    Some(members.iter().any(|member| member.node_id == id))
}

/// Returns whether the quorate nodes have this id as a member, or `None` if they disagree or none
/// reports it.
pub fn all_have(nodes: &[FreshNode<'_>], id: u32) -> Option<bool> {
    let quorate = witness::quorate(nodes).into_iter();
    let views: Vec<bool> = quorate.filter_map(|node| has_member(node, id)).collect();
    let first = *views.first()?;
    views.iter().all(|has| *has == first).then_some(first)
}

pub(crate) fn is_quorate(node: &FreshNode<'_>) -> bool {
    node.corosync().and_then(|corosync| corosync.quorate) == Some(true)
}

/// One corosync link between two nodes, without direction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodePair {
    pub(crate) link: LinkNumber,
    /// The node whose name sorts first.
    pub(crate) one: NodeName,
    pub(crate) other: NodeName,
}

impl NodePair {
    pub(crate) fn new(link: LinkNumber, one: NodeName, other: NodeName) -> Self {
        if one < other {
            Self { link, one, other }
        } else {
            Self {
                link,
                one: other,
                other: one,
            }
        }
    }

    pub(crate) fn thing(&self) -> Element {
        Element::Knet {
            from: self.one.clone(),
            to: self.other.clone(),
            link: self.link,
        }
    }

    fn back(&self) -> Element {
        Element::Knet {
            from: self.other.clone(),
            to: self.one.clone(),
            link: self.link,
        }
    }

    pub(crate) fn has(&self, node: &NodeName) -> bool {
        self.one == *node || self.other == *node
    }

    fn without(&self, node: &NodeName) -> NodeName {
        if self.one == *node {
            self.other.clone()
        } else {
            self.one.clone()
        }
    }
}

/// Returns both directions of every link between a node in `inside` and a node outside it.
pub(crate) fn between(conf: &CorosyncConf, inside: &BTreeSet<NodeName>) -> BTreeSet<Element> {
    let links: BTreeSet<LinkNumber> = conf
        .nodes
        .iter()
        .flat_map(|entry| entry.addresses.keys().copied())
        .collect();
    let (here, there): (Vec<NodeName>, Vec<NodeName>) = names(conf)
        .map(|(_, name)| name)
        .partition(|name| inside.contains(name));
    let mut things = BTreeSet::new();
    for link in links {
        for one in &here {
            for other in &there {
                let pair = NodePair::new(link, one.clone(), other.clone());
                things.extend([pair.thing(), pair.back()]);
            }
        }
    }
    things
}

/// Returns every reported link, and whether it is down: neither side reports it as connected.
pub(crate) fn pairs(nodes: &[FreshNode<'_>]) -> BTreeMap<NodePair, bool> {
    let mut pairs = BTreeMap::new();
    let Some((_, conf)) = nodelist(nodes) else {
        return pairs;
    };
    for node in nodes {
        let Some(corosync) = node.corosync() else {
            continue;
        };
        for link in corosync.links.iter().flatten() {
            for peer in link.peers.iter().flatten() {
                let (Some(connected), Some(name)) = (peer.connected, name_of(conf, peer.node_id))
                else {
                    continue;
                };
                if name != *node.name() {
                    let pair = NodePair::new(link.link, node.name().clone(), name);
                    *pairs.entry(pair).or_insert(true) &= !connected;
                }
            }
        }
    }
    pairs
}

/// Returns the values that the two ends of each connected link report in this field of knet's
/// statistics. Empty if no value reaches `limit`, so that a healthy cluster costs little.
pub(crate) fn link_measures<'a>(
    nodes: &[FreshNode<'a>],
    field: &str,
    limit: u64,
) -> BTreeMap<NodePair, BTreeMap<&'a NodeName, u64>> {
    let mut by_pair: BTreeMap<NodePair, BTreeMap<&NodeName, u64>> = BTreeMap::new();
    let maps = || {
        nodes
            .iter()
            .filter_map(|node| Some((node.name(), node.cmap()?)))
    };
    let mut all = maps().flat_map(|(_, cmap)| cmap.below("stats.knet.node"));
    if !all.any(|(key, value)| key.ends_with(field) && value.as_count() >= Some(limit)) {
        return by_pair;
    }
    let Some((_, conf)) = nodelist(nodes) else {
        return by_pair;
    };
    for (name, cmap) in maps() {
        let measures = cmap.below("stats.knet.node").filter_map(|(key, value)| {
            let path = key.strip_suffix(field)?.strip_suffix('.')?;
            let (id, link) = path.split_once(".link")?;
            let peer = name_of(conf, id.parse().ok()?).filter(|peer| peer != name)?;
            let pair = NodePair::new(link.parse().ok()?, name.clone(), peer);
            let is_connected = cmap.count(&format!("stats.knet.node{path}.connected")) != Some(0);
            is_connected.then_some((pair, value.as_count()?))
        });
        for (pair, value) in measures {
            by_pair.entry(pair).or_default().insert(name, value);
        }
    }
    by_pair
}

/// Returns whether any node reports a link as down. If not, the rules can skip grouping.
pub(crate) fn is_any_down(nodes: &[FreshNode<'_>]) -> bool {
    let links = nodes
        .iter()
        .filter_map(|node| node.corosync()?.links.as_ref());
    let mut peers = links.flatten().flat_map(|link| link.peers.iter().flatten());
    peers.any(|peer| peer.connected == Some(false))
}

/// Returns the longest time that corosync needs to drop a failed node from the membership: the sum
/// of the running token and consensus timeouts.
pub(crate) fn reforming_ms(nodes: &[FreshNode<'_>]) -> u64 {
    let times = witness::accounts(nodes, |node| {
        let count = |key| node.cmap()?.count(key);
        Some(
            count("runtime.config.totem.token")?
                .saturating_add(count("runtime.config.totem.consensus")?),
        )
    });
    // A longer time delays alerts, so it needs a second witness.
    let confirmed = times
        .iter()
        .filter(|time| time.witnesses.len() >= witness::NEEDED);
    let shortest = || times.iter().map(|time| time.value).min();
    confirmed
        .map(|time| time.value)
        .max()
        .or_else(shortest)
        .unwrap_or(0)
}

/// A group of faulty corosync links that is reported as one finding.
#[derive(Debug)]
pub(crate) enum FaultGroup {
    /// All node pairs of a network that has at least three nodes.
    Network(LinkNumber),
    /// All links of one node to its peers, on these networks.
    Node(NodeName, BTreeMap<LinkNumber, BTreeSet<NodeName>>),
    /// Many node pairs of a network, with no node common to all of them.
    Part(LinkNumber, Vec<NodePair>),
    Pair(NodePair),
}

/// The minimum number of faulty node pairs in one network that are reported as one group.
const MANY: usize = 4;

pub(crate) fn groups(bad: &BTreeSet<NodePair>, known: &BTreeSet<NodePair>) -> Vec<FaultGroup> {
    let links: BTreeSet<LinkNumber> = bad.iter().map(|pair| pair.link).collect();
    let mut groups = Vec::new();
    let mut of_nodes: BTreeMap<NodeName, BTreeMap<LinkNumber, BTreeSet<NodeName>>> =
        BTreeMap::new();
    for link in links {
        let on = |pairs: &BTreeSet<NodePair>| -> BTreeSet<NodePair> {
            pairs
                .iter()
                .filter(|pair| pair.link == link)
                .cloned()
                .collect()
        };
        let (known, mut rest) = (on(known), on(bad));
        // If all known pairs share one node, the fault counts as that node's, not the network's.
        let has_centre = known.first().is_some_and(|first| {
            let is_in_all = |node: &NodeName| known.iter().all(|pair| pair.has(node));
            is_in_all(&first.one) || is_in_all(&first.other)
        });
        if known.len() >= 3 && !has_centre && rest == known {
            groups.push(FaultGroup::Network(link));
            continue;
        }
        let nodes: BTreeSet<NodeName> = rest
            .iter()
            .flat_map(|pair| [pair.one.clone(), pair.other.clone()])
            .collect();
        for node in nodes {
            let of =
                |pairs: &BTreeSet<NodePair>| pairs.iter().filter(|pair| pair.has(&node)).count();
            // Blame a node only if all of its known pairs are bad.
            let all_bad = known
                .iter()
                .filter(|pair| pair.has(&node))
                .all(|pair| bad.contains(pair));
            if all_bad && of(&rest) >= 2 {
                let peers = rest
                    .iter()
                    .filter(|pair| pair.has(&node))
                    .map(|pair| pair.without(&node));
                of_nodes
                    .entry(node.clone())
                    .or_default()
                    .insert(link, peers.collect());
                rest.retain(|pair| !pair.has(&node));
            }
        }
        if rest.len() >= MANY {
            groups.push(FaultGroup::Part(link, rest.into_iter().collect()));
        } else {
            groups.extend(rest.into_iter().map(FaultGroup::Pair));
        }
    }
    groups.extend(
        of_nodes
            .into_iter()
            .map(|(node, links)| FaultGroup::Node(node, links)),
    );
    groups
}

/// Returns both directions of the links of one node.
pub(crate) fn things_of(
    node: &NodeName,
    links: &BTreeMap<LinkNumber, BTreeSet<NodeName>>,
) -> BTreeSet<Element> {
    let of_link = |(link, peers): (&LinkNumber, &BTreeSet<NodeName>)| -> Vec<Element> {
        let pair = |peer: &NodeName| NodePair::new(*link, node.clone(), peer.clone()).thing();
        peers.iter().map(pair).collect()
    };
    links.iter().flat_map(of_link).collect()
}

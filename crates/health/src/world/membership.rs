//! Corosync's nodelist and membership, as the nodes report them.

use facts::corosync::Member;
use facts::corosync::conf::CorosyncConf;
use facts::name::NodeName;
use facts::report::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};

use crate::cluster::witness::has_quorum;
use crate::cluster::{FreshNode, witness};

/// Returns the corosync id that the nodelist gives this node.
pub fn id_of(conf: &CorosyncConf, name: &NodeName) -> Option<u32> {
    let mut entries = conf.nodes.iter();
    entries
        .find(|entry| entry.name.as_deref() == Some(name.as_str()))?
        .node_id
}

/// Returns the name that the nodelist gives this corosync id.
pub fn name_of(conf: &CorosyncConf, id: u32) -> Option<NodeName> {
    let entry = conf.nodes.iter().find(|entry| entry.node_id == Some(id))?;
    NodeName::new(entry.name.clone()?).ok()
}

/// Returns the ids and names in the nodelist, in its order.
pub fn names(conf: &CorosyncConf) -> impl Iterator<Item = (u32, NodeName)> {
    conf.nodes
        .iter()
        .filter_map(|entry| Some((entry.node_id?, NodeName::new(entry.name.clone()?).ok()?)))
}

/// Returns the node's table of members, or nothing if it is unknown.
pub fn members<'a>(node: &'a FreshNode<'_>) -> impl Iterator<Item = &'a Member> {
    let corosync = node.corosync().into_iter();
    corosync.flat_map(|corosync| corosync.members.iter().flatten())
}

/// Returns the entry of this id in the node's table of members.
pub fn member<'a>(node: &'a FreshNode<'_>, id: u32) -> Option<&'a Member> {
    members(node).find(|member| member.node_id == id)
}

/// Returns whether `node` reports this id as a member.
pub fn has_member(node: &FreshNode<'_>, id: u32) -> Option<bool> {
    let members = node.corosync()?.members.as_ref()?;
    Some(members.iter().any(|member| member.node_id == id))
}

/// Returns whether the quorate nodes have this id as a member, or `None` if they disagree or none
/// reports it.
pub fn agreed_membership(nodes: &[FreshNode<'_>], id: u32) -> Option<bool> {
    let quorate = witness::quorate(nodes);
    let mut views = quorate.iter().filter_map(|node| has_member(node, id));

    let first = views.next()?;
    views.all(|view| view == first).then_some(first)
}

pub fn is_quorate(node: &FreshNode<'_>) -> bool {
    has_quorum(node) == Some(true)
}

pub fn lacks_quorum(node: &FreshNode<'_>) -> bool {
    has_quorum(node) == Some(false)
}

/// Returns why the node's corosync cannot be read, if it cannot.
pub fn corosync_failure(node: &FreshNode<'_>) -> Option<ReadErrorKind> {
    Some(node.read_error(Family::Corosync)?.kind)
}

/// Whether the node is known to have no corosync process.
pub fn has_corosync_ended(node: &FreshNode<'_>) -> bool {
    matches!(
        corosync_failure(node),
        Some(ReadErrorKind::Stopped | ReadErrorKind::Crashed)
    )
}

/// Whether the node is known to run without a corosync process, and not because it shuts down.
pub fn lacks_corosync(node: &FreshNode<'_>) -> bool {
    match corosync_failure(node) {
        Some(ReadErrorKind::Crashed) => true,
        Some(ReadErrorKind::Stopped) => !node.is_shutting_down(),
        _ => false,
    }
}

/// Returns the peers whose membership lacks this node, unless two witnesses have it as a member. If
/// any peer is quorate, only quorate nodes are witnesses.
pub(super) fn peers_that_miss<'a>(
    nodes: &'a [FreshNode<'_>],
    id: u32,
    name: &NodeName,
) -> Option<Vec<&'a NodeName>> {
    if nodes.iter().all(|node| has_member(node, id) != Some(false)) {
        return None;
    }

    let quorate = witness::quorate(nodes);
    let has_quorate_peer = quorate
        .iter()
        .any(|node| node.name() != name && has_member(node, id).is_some());

    let (mut missing, mut having) = (Vec::new(), 0);
    for node in nodes {
        if has_quorate_peer && !witness::is_among(node, &quorate) {
            continue;
        }
        match has_member(node, id) {
            Some(true) => having += 1,
            Some(false) if node.name() != name => missing.push(node.name()),
            _ => {}
        }
    }

    // Of two nodes that miss each other, the one without quorum has left.
    let has_stayed =
        !has_quorate_peer && missing.len() == 1 && quorate.iter().any(|node| node.name() == name);
    if has_stayed {
        return None;
    }
    witness::is_fault(missing.len(), having).then_some(missing)
}

impl FreshNode<'_> {
    /// Returns the sum of corosync's running token and consensus timeouts. Corosync reports both,
    /// so its formulas and defaults are not copied here.
    pub fn regrouping_ms(&self) -> Option<u64> {
        let token_ms = self.cmap()?.count("runtime.config.totem.token")?;
        let consensus_ms = self.cmap()?.count("runtime.config.totem.consensus")?;
        Some(token_ms.saturating_add(consensus_ms))
    }
}

/// Returns the longest time that corosync needs to drop a failed node from the membership: the sum
/// of the running token and consensus timeouts.
pub fn regrouping_ms(nodes: &[FreshNode<'_>]) -> u64 {
    let times = witness::accounts(nodes, FreshNode::regrouping_ms);

    // A longer time delays alerts, so it needs a second witness.
    let mut longest_ms = times.iter().map(|time| time.value).min().unwrap_or(0);
    for time in &times {
        if time.witnesses.len() >= witness::NEEDED {
            longest_ms = longest_ms.max(time.value);
        }
    }
    longest_ms
}

/// The vote counts that one quorate node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoteMargin {
    /// The number of votes that can be lost without losing quorum.
    pub margin: u32,
    pub total: u32,
    pub needed: u32,
    pub expected: u32,
}

impl VoteMargin {
    pub fn from_node(node: &FreshNode<'_>) -> Option<Self> {
        let corosync = node.corosync().filter(|_| is_quorate(node))?;
        let (total, needed) = (corosync.total_votes?, corosync.quorum?);

        Some(Self {
            margin: total.saturating_sub(needed),
            total,
            needed,
            expected: corosync.expected_votes?,
        })
    }

    /// Returns the smallest margin that a witness reports.
    pub fn smallest(nodes: &[FreshNode<'_>]) -> Option<Self> {
        witness::quorate(nodes)
            .into_iter()
            .filter_map(Self::from_node)
            .min()
    }
}

//! The health of corosync's membership: who is in the cluster, and whether it has quorum.

use std::collections::BTreeSet;

use facts::corosync::Member;
use facts::corosync_conf::CorosyncConf;
use facts::name::NodeName;
use facts::name_list::listed;
use facts::read_error::ReadErrorKind;
use facts::report::{Facts as _, Family};
use facts::text::counted;

use super::votes::{PartitionVotes, partitions};
use super::{Health, State, Status, knet};
use crate::cluster::witness::nodelist;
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

/// Returns the entry of this id in the node's table of members.
pub fn member<'a>(node: &'a FreshNode<'_>, id: u32) -> Option<&'a Member> {
    let members = node.corosync()?.members.as_ref()?;
    members.iter().find(|member| member.node_id == id)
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

/// Returns whether the node itself reports quorum.
pub fn has_quorum(node: &FreshNode<'_>) -> Option<bool> {
    node.corosync()?.quorate
}

pub fn is_quorate(node: &FreshNode<'_>) -> bool {
    has_quorum(node) == Some(true)
}

pub fn lacks_quorum(node: &FreshNode<'_>) -> bool {
    has_quorum(node) == Some(false)
}

/// Returns why the node's corosync cannot be read, if it cannot.
pub fn corosync_failure(node: &FreshNode<'_>) -> Option<ReadErrorKind> {
    Some(node.fact(Family::Corosync)?.read_state().failed?.kind)
}

/// Returns the peers whose membership lacks this node, unless two witnesses have it as a member. If
/// any peer is quorate, only quorate nodes are witnesses.
pub fn peers_that_miss<'a>(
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

/// Returns the longest time that corosync needs to drop a failed node from the membership: the sum
/// of the running token and consensus timeouts.
pub fn reforming_ms(nodes: &[FreshNode<'_>]) -> u64 {
    let times = witness::accounts(nodes, |node| {
        let token_ms = node.cmap()?.count("runtime.config.totem.token")?;
        let consensus_ms = node.cmap()?.count("runtime.config.totem.consensus")?;
        Some(token_ms.saturating_add(consensus_ms))
    });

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

impl Health<'_> {
    /// Returns the names of the nodes that are enrolled or in the nodelist.
    pub fn node_names(&self) -> BTreeSet<NodeName> {
        let mut all = BTreeSet::from_iter(self.world.enrolled().map(|node| node.name.clone()));
        if let Some((_, conf)) = nodelist(&self.world.nodes) {
            all.extend(names(conf).map(|(_, name)| name));
        }
        all
    }

    /// Returns the votes of each partition, the quorate one first.
    pub fn partitions(&self) -> Vec<PartitionVotes> {
        partitions(self.world.cluster, self.world.now)
    }

    /// Judges the cluster as a whole by its quorum.
    pub(super) fn quorum_status(&self) -> Status {
        if let Some(votes) = VoteMargin::smallest(&self.world.nodes) {
            let state = if votes.total < votes.expected || self.lacks_a_member() {
                State::Degraded
            } else {
                State::Working
            };
            return Status::new(
                state,
                format!("{} of {} votes", votes.total, votes.expected),
            );
        }
        if self.world.nodes.is_empty() {
            return Status::new(State::Unknown, "no node reports");
        }

        let views = Vec::from_iter(self.world.nodes.iter().map(own_membership_status));
        let without_quorum = views
            .iter()
            .filter(|view| view.state == State::Broken)
            .count();
        let listed = nodelist(&self.world.nodes).map_or(0, |(_, conf)| conf.nodes.len());

        // The nodes that say nothing can have quorum among themselves.
        let mut status = Status::worst(views);
        if !status.is_absent && without_quorum * 2 < listed.max(self.world.nodes.len()) {
            status.add(State::Unknown, "no node confirms quorum");
            status.state = State::Unknown;
        }
        status
    }

    /// Whether a node of the nodelist is missing. After `pvecm expected`, the votes do not show that.
    fn lacks_a_member(&self) -> bool {
        let Some((_, conf)) = nodelist(&self.world.nodes) else {
            return false;
        };
        names(conf).any(|(id, name)| peers_that_miss(&self.world.nodes, id, &name).is_some())
    }

    /// Judges the spare votes. A cluster that has none by design has a weak point, not a fault.
    pub(super) fn margin_status(&self) -> Status {
        let mut status = self.quorum_status();
        match VoteMargin::smallest(&self.world.nodes) {
            Some(votes) if votes.margin == 0 && votes.total < votes.expected => {
                status.add(State::Broken, "no vote to spare");
            }
            Some(votes) => {
                status.add(
                    State::Working,
                    format!("can lose {}", counted(votes.margin, "vote")),
                );
            }
            None => {}
        }
        status
    }

    /// Judges whether a node is in the quorate membership, by its own report and those of its
    /// peers.
    pub(super) fn membership_status(&self, name: &NodeName) -> Status {
        let own = self.on_node(name, own_membership_status);
        let Some((_, conf)) = nodelist(&self.world.nodes) else {
            return own;
        };
        let Some(id) = id_of(conf, name) else {
            // A node that was removed from the cluster often stays off.
            return self.world.node(name).map_or_else(Status::absent, |_| own);
        };

        if let Some(peers) = peers_that_miss(&self.world.nodes, id, name) {
            let words = format!("{name} is not among the members of {}", listed(peers));
            let since_ms = own.since_ms.filter(|_| own.state != State::Working);
            return Status::new(State::Broken, words).since(since_ms);
        }

        // Corosync takes several seconds to remove an unreachable node.
        if own.state != State::Broken && knet::is_cut_off(&self.world.nodes, id, name) {
            return Status::new(State::Broken, format!("no node reaches {name}"));
        }

        match (own.state, agreed_membership(&self.world.nodes, id)) {
            (State::Broken, _) | (State::Working, Some(true)) => own,
            (_, Some(true)) => Status::new(
                State::Working,
                format!("the quorate nodes have {name} as a member"),
            ),
            _ => {
                let words = format!("the nodes do not confirm that {name} is in the cluster");
                Status::new(State::Unknown, words)
            }
        }
    }
}

/// Returns what a node says about its own membership.
fn own_membership_status(node: &FreshNode<'_>) -> Status {
    // Corosync stays stopped on a node that is in no cluster.
    if !is_quorate(node) && node.fact(Family::CorosyncConf) == Some(&Family::CorosyncConf.absent())
    {
        return Status::absent();
    }

    let past = &node.node.past;
    let (state, words, since_ms) = match (has_quorum(node), corosync_failure(node)) {
        (Some(true), _) => (State::Working, "has quorum", past.regained_quorum_ms),
        (Some(false), _) => (State::Broken, "has no quorum", past.lost_quorum_ms),
        (None, Some(ReadErrorKind::Stopped | ReadErrorKind::Crashed)) => {
            (State::Broken, "runs without corosync", past.lost_quorum_ms)
        }
        (None, _) => return Status::unread(node, Family::Corosync),
    };

    let words = format!("{} {words}", node.name());
    Status::seen(state, node, Family::Corosync, words).since(since_ms)
}

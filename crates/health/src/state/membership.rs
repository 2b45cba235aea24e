//! The health of corosync's membership: who is in the cluster, and whether it has quorum.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::name_list::listed;
use facts::read_error::ReadErrorKind;
use facts::report::Family;
use facts::text::counted;

use super::votes::{PartitionVotes, partitions};
use super::{Health, State, Status, knet};
use crate::cluster::FreshNode;
use crate::world::membership::{
    VoteMargin, agreed_membership, corosync_failure, has_quorum, id_of, is_quorate, names,
    peers_that_miss,
};

impl Health<'_> {
    /// Returns the names of the nodes that are enrolled or in the nodelist.
    pub fn node_names(&self) -> BTreeSet<NodeName> {
        let mut all = BTreeSet::from_iter(self.world.enrolled().map(|node| node.name.clone()));
        if let Some(conf) = self.world.nodelist() {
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
        let listed = self.world.nodelist().map_or(0, |conf| conf.nodes.len());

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
        let Some(conf) = self.world.nodelist() else {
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
        let Some(conf) = self.world.nodelist() else {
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
    if !is_quorate(node) && node.is_absent(Family::CorosyncConf) {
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

//! The health of corosync's membership: who is in the cluster, and whether it has quorum.

use facts::name::NodeName;
use facts::report::Family;
use facts::text::counted;

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::world::membership::{
    VoteMargin, agreed_membership, has_corosync_ended, id_of, is_quorate, lacks_quorum,
};

impl Health<'_> {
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

        let mut views = Vec::new();
        for node in &self.world.nodes {
            views.push(match lacks_quorum(node) || has_corosync_ended(node) {
                true => self.status(&Element::Membership(node.name().clone())),
                false => own_membership_status(node),
            });
        }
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
        let mut all = self.world.presences().values();
        all.any(|presence| !presence.missed_by.is_empty())
    }

    /// Judges the spare votes. A cluster that has none by design has a weak point, not a fault.
    pub(super) fn margin_status(&self) -> Status {
        let mut status = self.quorum_status();
        match VoteMargin::smallest(&self.world.nodes) {
            Some(votes) if votes.margin == 0 && votes.total < votes.expected => {
                if self.lacks_a_member() || self.faults_on(&Element::Qdevice).next().is_some() {
                    status.add(State::Broken, "no vote to spare");
                } else {
                    status.add(
                        State::Unknown,
                        "a node counts too few votes, but none is missing",
                    );
                }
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
        let conf = self.world.nodelist();
        let id = conf.and_then(|conf| id_of(conf, name));

        // A node that was removed from the cluster often stays off.
        let is_removed = conf.is_some() && !self.world.presence(name).reports();
        if id.is_none() && (is_removed || own.is_absent) {
            return Status::absent();
        }
        if self.has_breaking_fault(&Element::Membership(name.clone())) {
            return Status::without_evidence();
        }
        let Some(id) = id else {
            return own;
        };

        match (own.state, agreed_membership(&self.world.nodes, id)) {
            (State::Working, Some(true)) => own,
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

/// Returns whether a node itself reports quorum. That it has none is a fault.
fn own_membership_status(node: &FreshNode<'_>) -> Status {
    if is_quorate(node) {
        let words = format!("{} has quorum", node.name());
        return Status::new(State::Working, words);
    }

    // Corosync stays stopped on a node that is in no cluster.
    if node.is_absent(Family::CorosyncConf) {
        return Status::absent();
    }
    Status::unread(node, Family::Corosync)
}

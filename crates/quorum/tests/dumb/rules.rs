//! The rules by which one node decides whether it is quorate, from its history and the current
//! members.

use std::collections::BTreeSet;

use quorum::config::AutoTieBreaker;
use quorum::node_id::NodeId;
use quorum::qnetd::{Algorithm, TieBreaker};

use super::{Chapter, Dumb, Life, Nodes};

/// The inputs from which one node decides whether it is quorate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Question<'a> {
    pub(super) members: &'a Nodes,
    /// All members, including those whose message has not arrived yet.
    pub(super) there: &'a Nodes,
    /// The previous membership.
    pub(super) before: &'a Nodes,
    /// The node's expected votes so far.
    pub(super) expected: u32,
    /// The highest expected votes adopted from other nodes.
    pub(super) others_expect: u32,
    /// The previous needed votes, if they must not decrease.
    pub(super) floor: u32,
    /// Whether `wait_for_all` currently withholds quorum.
    pub(super) waits: bool,
    pub(super) device_votes: bool,
}

fn majority(votes: u32) -> u32 {
    votes / 2 + 1
}

impl Dumb {
    pub(super) fn judge(&self, life: &Life, question: Question<'_>, formed: bool) -> Chapter {
        let Question {
            members, before, ..
        } = question;
        let device = self
            .config
            .qdevice
            .as_ref()
            .map_or(0, |device| device.votes);
        let of_members: u32 = members.iter().map(|node| self.config.votes[node]).sum();
        let expected = question.expected.max(of_members + device);
        let votes = if question.device_votes {
            of_members + device
        } else {
            of_members
        };
        let two = self.config.two_node && members.len() <= 2;
        let expecting = majority(expected.max(question.others_expect));
        let quorum = if two {
            1
        } else {
            expecting.max(question.floor)
        };
        let waits = question.waits && votes != expected;
        let by_votes = !waits && votes >= quorum;
        let half = votes == expected / 2;
        // A tie counts only if the departed nodes are too few to have quorum among themselves.
        let others_too_few = before.len() < question.there.len() + quorum as usize;
        let by_tie = !waits && half && others_too_few && self.wins_tie(life, question);
        Chapter {
            members: members.clone(),
            formed,
            votes,
            expected,
            quorum,
            by_votes,
            quorate: by_votes || by_tie,
            released: false,
        }
    }

    /// The winning half has the lowest (or highest) node of the last quorate membership. With a
    /// list, it has the first listed node, skipping any that "was not in the cluster before the
    /// split".
    fn wins_tie(&self, life: &Life, question: Question<'_>) -> bool {
        let Question {
            members,
            there,
            before,
            ..
        } = question;
        let held = life.last_held_by_votes();
        let preferred = match &self.config.auto_tie_breaker {
            None => None,
            Some(AutoTieBreaker::Lowest) => held.and_then(|held| held.first()).copied(),
            Some(AutoTieBreaker::Highest) => held.and_then(|held| held.last()).copied(),
            Some(AutoTieBreaker::List(list)) => {
                let ids = list.iter().map(|id| NodeId::new(*id).unwrap());
                ids.into_iter()
                    .find(|id| there.contains(id) || before.contains(id))
            }
        };
        // A tie-breaker list considers all members. `lowest` and `highest` consider only those
        // whose message has arrived.
        let listed = matches!(self.config.auto_tie_breaker, Some(AutoTieBreaker::List(_)));
        let here = if listed { there } else { members };
        preferred.is_some_and(|node| here.contains(&node))
    }

    /// last_man_standing: the window starts when a node has left and the number of remaining nodes
    /// is at least the needed votes. With a tie-breaker, it also starts when that number is at most
    /// the needed votes and the lowest node of the last quorate membership stayed. This is always
    /// the lowest node, regardless of auto_tie_breaker_node.
    pub(super) fn window_starts(&self, life: &Life, members: &Nodes, stayed: &Nodes) -> bool {
        // "LMS does not work with asymmetric voting schemes, each node must vote 1". A node knows
        // the votes of all nodes that it has met.
        let met: Nodes = life
            .chapters
            .iter()
            .flat_map(|chapter| &chapter.members)
            .copied()
            .collect();
        if !self.config.last_man_standing || met.iter().any(|node| self.config.votes[node] > 1) {
            return false;
        }
        let somebody_left = stayed.len() < life.now().members.len();
        let (count, needed) = (members.len(), life.now().quorum as usize);
        let lowest = life
            .last_held_by_votes()
            .and_then(|members| members.first());
        let lowest_stayed = lowest.is_some_and(|lowest| stayed.contains(lowest));
        let breaks_ties = self.config.auto_tie_breaker.is_some();
        (somebody_left && count >= needed) || (breaks_ties && lowest_stayed && count <= needed)
    }

    /// ffsplit: the vote goes to more than half of the nodes, or to the only half. Of two halves,
    /// it goes to the one with "members of the previously active partition", or else to the one
    /// that the tie-breaker prefers. lms: the vote goes to the largest partition, and the
    /// tie-breaker decides between equals.
    pub(super) fn device_votes(&self, members: &Nodes, active: &Nodes) -> bool {
        let Some(device) = &self.config.qdevice else {
            return false;
        };
        let all: Nodes = self.config.votes.keys().copied().collect();
        let running: Nodes = self.lives.keys().copied().collect();
        let largest = self.partitions.iter().map(BTreeSet::len).max().unwrap();
        let as_large = self
            .partitions
            .iter()
            .filter(|other| other.len() == members.len())
            .count();
        let preferred = |among: &Nodes| match device.tie_breaker {
            TieBreaker::Lowest => *among.first().unwrap(),
            TieBreaker::Highest => *among.last().unwrap(),
            TieBreaker::Node(id) => NodeId::new(id).unwrap(),
        };
        match device.algorithm {
            Algorithm::Test => true,
            Algorithm::Unknown => false,
            Algorithm::Ffsplit if members.len() * 2 == all.len() && as_large == 2 => {
                let rest = &running - members;
                match (members.is_disjoint(active), rest.is_disjoint(active)) {
                    (had, rest_had) if had != rest_had => rest_had,
                    _ => members.contains(&preferred(&all)),
                }
            }
            Algorithm::Ffsplit if members.len() * 2 == all.len() => true,
            Algorithm::Ffsplit => members.len() * 2 > all.len(),
            Algorithm::Lms if members.len() < largest => false,
            Algorithm::Lms => as_large == 1 || members.contains(&preferred(&running)),
        }
    }
}

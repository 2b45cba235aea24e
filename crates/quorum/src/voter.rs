//! The votequorum state machine of one node.
//!
//! Follows the decisions of exec/votequorum.c, but not its text. Nodes exchange their votes and
//! flags in messages, which trigger a recount. Results persist: the needed votes do not decrease by
//! themselves, `wait_for_all` latches, and the tie-breaker depends on the previous membership.

mod resume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::config::{AutoTieBreaker, QuorumConfig};
use crate::message::{Flags, NodeInfo};
use crate::node_id::NodeId;
use crate::partition::QuorumReason;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    Member,
    Leaving,
}

/// The known state of one node, which may be the local one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PeerState {
    presence: Presence,
    votes: u32,
    expected_votes: u32,
    flags: Flags,
}

/// Whether a recount may lower the votes needed for quorum (corosync's `allow_decrease`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VotesNeeded {
    MayFall,
    NeverFall,
}

/// Which expected votes a recount uses (corosync's `by_current_nodes`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExpectedVotes {
    AsBefore,
    /// As many votes as there are members now.
    Members,
}

/// The simulated state of corosync's votequorum service on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    id: NodeId,
    config: Arc<QuorumConfig>,
    /// The members whose message this node has received, including itself.
    known: BTreeMap<NodeId, PeerState>,
    /// The votes needed for quorum. Corosync stores them in eight bits.
    quorum: u8,
    quorate: bool,
    /// `wait_for_all_status`: no quorum until all nodes have been seen.
    waits_for_all: bool,
    /// Whether `last_man_standing` is in effect. It is disabled at run time if any node has more
    /// than one vote.
    last_man_standing: bool,
    /// Whether the `last_man_standing_window` timer is running.
    window_runs: bool,
    /// The lowest and highest member when quorum was last reached by votes.
    lowest: Option<NodeId>,
    highest: Option<NodeId>,
    members: BTreeSet<NodeId>,
    previous_members: BTreeSet<NodeId>,
    /// The lower limit to which `allow_downscale` can reduce the expected votes.
    expected_barrier: u32,
    tracked_expected: u32,
    reason: QuorumReason,
}

impl Voter {
    /// Creates a node that has just started and is alone.
    pub(crate) fn start(id: NodeId, config: &Arc<QuorumConfig>) -> Self {
        let us = PeerState {
            presence: Presence::Member,
            votes: config.votes.get(&id).copied().unwrap_or(1),
            expected_votes: config.expected_votes,
            flags: Flags {
                first: true,
                waits_for_all: config.wait_for_all,
                ..Flags::default()
            },
        };
        let mut voter = Self {
            id,
            config: Arc::clone(config),
            known: BTreeMap::from([(id, us)]),
            quorum: 0,
            quorate: false,
            waits_for_all: config.wait_for_all,
            last_man_standing: config.last_man_standing,
            window_runs: false,
            lowest: None,
            highest: None,
            members: BTreeSet::new(),
            previous_members: BTreeSet::new(),
            expected_barrier: config.expected_votes,
            tracked_expected: 0,
            reason: QuorumReason::TooFew {
                votes: 0,
                of: config.expected_votes,
                needed: 0,
            },
        };
        voter.count(VotesNeeded::NeverFall, ExpectedVotes::AsBefore);
        voter
    }

    pub fn is_quorate(&self) -> bool {
        self.quorate
    }

    pub fn needed_votes(&self) -> u32 {
        u32::from(self.quorum)
    }

    pub fn expected_votes(&self) -> u32 {
        self.us().expected_votes
    }

    /// The votes of all members, and the qdevice's if it votes for this node.
    pub fn total_votes(&self) -> u32 {
        let members = self
            .present()
            .fold(0u32, |sum, known| sum.saturating_add(known.votes));
        members.saturating_add(self.qdevice_votes_cast())
    }

    pub fn reason(&self) -> &QuorumReason {
        &self.reason
    }

    pub(crate) fn window_runs(&self) -> bool {
        self.window_runs
    }

    /// Handles the start of a new membership (corosync's `votequorum_sync_init`).
    pub(crate) fn sync_init(&mut self, members: &BTreeSet<NodeId>) {
        if members.len() > 1 {
            self.us_mut().flags.first = false;
        }
        let mut somebody_left = false;
        for gone in self.members.difference(members) {
            somebody_left = true;
            // Votequorum marks the node as dead instead. That is equivalent: dead nodes are never
            // read, and a returning node counts as a change either way.
            self.known.remove(gone);
        }
        let quorum = usize::from(self.quorum);
        if self.last_man_standing
            && ((members.len() >= quorum && somebody_left)
                || (members.len() <= quorum
                    && self.config.auto_tie_breaker.is_some()
                    && self.is_member(self.lowest)))
        {
            self.window_runs = true;
        }
        self.previous_members = std::mem::replace(&mut self.members, members.clone());
    }

    /// Returns the message that this node sends when a membership forms.
    pub(crate) fn node_info(&self) -> NodeInfo {
        let PeerState {
            votes,
            expected_votes,
            flags,
            ..
        } = *self.us();
        NodeInfo {
            sender: self.id,
            votes,
            expected_votes,
            flags,
        }
    }

    /// Recounts the votes once the membership is complete (corosync's `votequorum_sync_activate`).
    pub(crate) fn sync_activate(&mut self) {
        self.count(VotesNeeded::NeverFall, ExpectedVotes::AsBefore);
    }

    /// Handles a message from a node, possibly this one
    /// (`message_handler_req_exec_votequorum_nodeinfo`).
    pub(crate) fn receive(&mut self, info: NodeInfo) {
        let old = self.known.get(&info.sender).copied();
        let mut needed = VotesNeeded::NeverFall;
        let mut expect = ExpectedVotes::AsBefore;
        let mut presence = Presence::Member;
        if info.flags.leaving {
            presence = Presence::Leaving;
            needed = VotesNeeded::MayFall;
            expect = ExpectedVotes::Members;
        }
        // An inquorate node adopts the expected votes of a quorate one.
        if !self.quorate && info.flags.quorate {
            needed = VotesNeeded::MayFall;
            self.us_mut().expected_votes = info.expected_votes;
        }
        let believed = info.flags.quorate || self.config.expected_votes_tracking;
        let expected_votes = if believed {
            info.expected_votes
        } else {
            self.us().expected_votes
        };
        let new = PeerState {
            presence,
            votes: info.votes,
            expected_votes,
            flags: info.flags,
        };
        self.known.insert(info.sender, new);
        if self.last_man_standing && info.votes > 1 {
            self.last_man_standing = false;
            self.window_runs = false;
        }
        if old != Some(new) || info.sender == self.id || info.flags.first {
            self.count(needed, expect);
        }
        // Use the stored flags, not the message's: this node's own message may be older than its
        // latest quorum result.
        let held = self
            .known
            .get(&info.sender)
            .map_or(info.flags, |known| known.flags);
        if self.config.wait_for_all && !held.waits_for_all && held.quorate {
            self.set_waits_for_all(false);
        }
    }

    /// Handles the expiry of the last-man-standing timer, which starts when a node is lost
    /// (corosync's `votequorum_last_man_standing_timer_fn`).
    pub(crate) fn window_passes(&mut self) {
        if std::mem::take(&mut self.window_runs) && self.quorate {
            self.count(VotesNeeded::MayFall, ExpectedVotes::Members);
        }
    }

    /// Whether this node accepts `pvecm expected VOTES`
    /// (`message_handler_req_lib_votequorum_setexpected`).
    pub(crate) fn takes_expected(&self, votes: u32) -> bool {
        let total = self.total_votes();
        votes >= total && !(self.quorate && self.needed(votes, total, None) > total)
    }

    /// Applies the expected votes that a member has set.
    pub(crate) fn set_expected(&mut self, votes: u32) {
        self.expect_everywhere(votes);
        self.expected_barrier = votes;
        if self.config.expected_votes_tracking {
            let tracked = self.tracked_expected;
            let us = self.us_mut();
            us.expected_votes = us.expected_votes.max(tracked);
        }
        self.count(VotesNeeded::MayFall, ExpectedVotes::AsBefore);
    }

    /// Handles a member's cancellation of `wait_for_all` (`corosync-cfgtool`,
    /// `quorum.cancel_wait_for_all`).
    pub(crate) fn cancel_wait_for_all(&mut self) {
        self.set_waits_for_all(false);
        self.count(VotesNeeded::NeverFall, ExpectedVotes::AsBefore);
    }

    /// Records whether the qdevice votes for this node. Returns true if that changed and must be
    /// broadcast.
    pub(crate) fn poll_qdevice(&mut self, votes: bool) -> bool {
        let changed = self.us().flags.qdevice_votes != votes;
        self.us_mut().flags.qdevice_votes = votes;
        changed
    }

    pub(crate) fn set_leaving(&mut self) {
        self.us_mut().flags.leaving = true;
    }

    fn us(&self) -> &PeerState {
        const NOBODY: PeerState = PeerState {
            presence: Presence::Member,
            votes: 0,
            expected_votes: 0,
            flags: Flags {
                quorate: false,
                leaving: false,
                waits_for_all: false,
                first: false,
                qdevice_votes: false,
            },
        };
        // `known` always contains this node. The fallback has no votes, so it cannot grant quorum.
        self.known.get(&self.id).unwrap_or(&NOBODY)
    }

    fn us_mut(&mut self) -> &mut PeerState {
        let nobody = *self.us();
        self.known.entry(self.id).or_insert(nobody)
    }

    fn present(&self) -> impl Iterator<Item = &PeerState> {
        self.known
            .values()
            .filter(|known| known.presence == Presence::Member)
    }

    fn is_member(&self, id: Option<NodeId>) -> bool {
        id.and_then(|id| self.known.get(&id))
            .is_some_and(|known| known.presence == Presence::Member)
    }

    fn qdevice_votes(&self) -> u32 {
        self.config
            .qdevice
            .as_ref()
            .map_or(0, |device| device.votes)
    }

    pub fn has_qdevice_votes(&self) -> bool {
        self.us().flags.qdevice_votes
    }

    fn qdevice_votes_cast(&self) -> u32 {
        if self.has_qdevice_votes() {
            self.qdevice_votes()
        } else {
            0
        }
    }

    fn set_waits_for_all(&mut self, waits: bool) {
        self.waits_for_all = waits;
        self.us_mut().flags.waits_for_all = waits;
    }

    fn expect_everywhere(&mut self, votes: u32) {
        if votes > 0 {
            for known in self.known.values_mut() {
                if known.presence == Presence::Member {
                    known.expected_votes = votes;
                }
            }
        }
    }

    /// Recounts the votes and updates whether the node is quorate (corosync's
    /// `recalculate_quorum`).
    fn count(&mut self, needed: VotesNeeded, expect: ExpectedVotes) {
        let device = self.qdevice_votes();
        let possible = self
            .present()
            .fold(device, |sum, known| sum.saturating_add(known.votes));
        if possible > self.us().expected_votes {
            self.us_mut().expected_votes = possible;
        }
        if self.config.expected_votes_tracking {
            self.tracked_expected = self.tracked_expected.max(self.us().expected_votes);
        }
        let members = u32::try_from(self.present().count()).unwrap_or(u32::MAX);
        let by_members = match expect {
            ExpectedVotes::AsBefore => 0,
            ExpectedVotes::Members => members.saturating_add(u32::from(device > 0)),
        };
        let total = self.total_votes();
        let floor = match needed {
            VotesNeeded::NeverFall => Some(self.quorum),
            VotesNeeded::MayFall => None,
        };
        let downscale = self.config.allow_downscale && floor.is_none() && by_members > 0;
        let target = if downscale {
            by_members.max(self.expected_barrier)
        } else {
            by_members
        };
        // Truncate to eight bits like votequorum: 256 needed votes become 0. See
        // `Note::TooManyVotes`.
        #[expect(clippy::cast_possible_truncation)]
        let eight_bits = self.needed(target, total, floor) as u8;
        self.quorum = eight_bits;
        self.expect_everywhere(by_members);
        self.decide(total);
    }

    /// Returns the needed votes (`calculate_quorum`): a majority of both the expected and the
    /// present votes, and at least `floor`. Returns 1 if `two_node` is set and at most two voters
    /// are present. If `expected` is 0, the highest expected votes of any member are used.
    fn needed(&self, expected: u32, total: u32, floor: Option<u8>) -> u32 {
        let present = self.present().count() + usize::from(self.us().flags.qdevice_votes);
        if self.config.two_node && present <= 2 {
            return 1;
        }
        let highest = self
            .present()
            .map(|known| known.expected_votes)
            .max()
            .unwrap_or(0);
        let expected = if expected > 0 { expected } else { highest };
        let majority = |votes: u32| votes.saturating_add(2) / 2;
        majority(expected)
            .max(majority(total))
            .max(u32::from(floor.unwrap_or(0)))
    }

    /// Decides whether this node is quorate (`are_we_quorate`).
    fn decide(&mut self, total: u32) {
        let expected = self.us().expected_votes;
        let needed = u32::from(self.quorum);
        if self.config.wait_for_all && self.waits_for_all {
            if total != expected {
                // The node was inquorate when it began to wait for all nodes, and stays so while it
                // waits.
                self.quorate = false;
                self.reason = QuorumReason::WaitsForAll {
                    votes: total,
                    of: expected,
                    needed,
                };
                return;
            }
            self.set_waits_for_all(false);
        }
        let enough = total >= needed;
        if enough {
            let present = |(id, known): (&NodeId, &PeerState)| {
                (known.presence == Presence::Member).then_some(*id)
            };
            self.lowest = self.known.iter().find_map(present);
            self.highest = self.known.iter().rev().find_map(present);
        }
        self.reason = if enough && self.config.two_node && needed == 1 {
            QuorumReason::TwoNode {
                votes: total,
                of: expected,
            }
        } else if enough {
            QuorumReason::Enough {
                votes: total,
                of: expected,
                needed,
                with_qdevice: self.qdevice_votes_cast(),
            }
        } else {
            QuorumReason::TooFew {
                votes: total,
                of: expected,
                needed,
            }
        };
        let tie = self.is_a_tie(total, expected);
        let broken = tie && self.breaks_tie();
        if !enough && tie {
            self.reason = QuorumReason::Tie {
                votes: total,
                of: expected,
                goes_on: broken,
            };
        }
        self.quorate = enough || broken;
        let quorate = self.quorate;
        self.us_mut().flags.quorate = quorate;
        if self.config.wait_for_all {
            self.set_waits_for_all(!quorate);
        }
    }

    /// Whether this partition has exactly half of the votes and the other half cannot be quorate.
    fn is_a_tie(&self, total: u32, expected: u32) -> bool {
        let gone = self.previous_members.len().checked_sub(self.members.len());
        self.config.auto_tie_breaker.is_some()
            && total == expected / 2
            && gone.is_none_or(|gone| gone < usize::from(self.quorum))
    }

    fn breaks_tie(&self) -> bool {
        match &self.config.auto_tie_breaker {
            None => false,
            Some(AutoTieBreaker::Lowest) => self.is_member(self.lowest),
            Some(AutoTieBreaker::Highest) => self.is_member(self.highest),
            Some(AutoTieBreaker::List(list)) => {
                let is_in =
                    |set: &BTreeSet<NodeId>, id: u32| set.iter().any(|node| node.get() == id);
                match list.iter().position(|id| is_in(&self.members, *id)) {
                    None => false,
                    Some(here) => !list
                        .iter()
                        .take(here)
                        .any(|id| is_in(&self.previous_members, *id)),
                }
            }
        }
    }
}

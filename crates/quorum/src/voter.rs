//! The votequorum state machine of one node.
//!
//! Follows the decisions of exec/votequorum.c in corosync 3.2.0, but not its text. Nodes exchange
//! their votes and flags in messages, which trigger a recount. Results persist: the needed votes do
//! not decrease by themselves, `wait_for_all` latches, and the tie-breaker depends on the previous
//! membership.

mod resume;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::config::{AutoTieBreaker, QuorumConfig};
use crate::message::{Flags, NodeInfo, PeerState};
use crate::node_id::NodeId;
use crate::partition::QuorumReason;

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
    is_lms_timer_running: bool,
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
        let own = PeerState {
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
            known: BTreeMap::from([(id, own)]),
            quorum: 0,
            quorate: false,
            waits_for_all: config.wait_for_all,
            last_man_standing: config.last_man_standing,
            is_lms_timer_running: false,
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
        voter.recount(VotesNeeded::NeverFall, ExpectedVotes::AsBefore);
        voter
    }

    pub fn is_quorate(&self) -> bool {
        self.quorate
    }

    pub fn needed_votes(&self) -> u32 {
        u32::from(self.quorum)
    }

    pub fn expected_votes(&self) -> u32 {
        self.own_state().expected_votes
    }

    /// The votes of all members, and the qdevice's if it votes for this node.
    pub fn total_votes(&self) -> u32 {
        let members = self
            .present_members()
            .fold(0u32, |sum, known| sum.saturating_add(known.votes));
        members.saturating_add(self.qdevice_votes_cast())
    }

    pub fn reason(&self) -> &QuorumReason {
        &self.reason
    }

    pub(crate) fn is_lms_timer_running(&self) -> bool {
        self.is_lms_timer_running
    }

    /// Handles the start of a new membership (corosync's `votequorum_sync_init`).
    pub(crate) fn sync_init(&mut self, members: &BTreeSet<NodeId>) {
        if members.len() > 1 {
            self.own_state_mut().flags.first = false;
        }

        let mut somebody_left = false;
        for gone in self.members.difference(members) {
            somebody_left = true;
            // Votequorum marks the node as dead instead. That is equivalent: dead nodes are never
            // read, and a returning node counts as a change either way.
            self.known.remove(gone);
        }

        let quorum = usize::from(self.quorum);
        let has_shrunk_with_quorum = somebody_left && members.len() >= quorum;
        let may_win_tie = members.len() <= quorum
            && self.config.auto_tie_breaker.is_some()
            && self.is_member(self.lowest);
        if self.last_man_standing && (has_shrunk_with_quorum || may_win_tie) {
            self.is_lms_timer_running = true;
        }

        self.previous_members = std::mem::replace(&mut self.members, members.clone());
    }

    /// Returns the message that this node sends when a membership forms.
    pub(crate) fn node_info(&self) -> NodeInfo {
        NodeInfo {
            sender: self.id,
            state: *self.own_state(),
        }
    }

    /// Recounts the votes once the membership is complete (corosync's `votequorum_sync_activate`).
    pub(crate) fn sync_activate(&mut self) {
        self.recount(VotesNeeded::NeverFall, ExpectedVotes::AsBefore);
    }

    /// Handles a message from a node, possibly this one
    /// (`message_handler_req_exec_votequorum_nodeinfo`).
    pub(crate) fn receive(&mut self, message: NodeInfo) {
        let (sender, info) = (message.sender, message.state);
        let old = self.known.get(&sender).copied();
        let mut needed = VotesNeeded::NeverFall;
        let mut expect = ExpectedVotes::AsBefore;
        if info.flags.leaving {
            needed = VotesNeeded::MayFall;
            expect = ExpectedVotes::Members;
        }

        // An inquorate node adopts the expected votes of a quorate one.
        if !self.quorate && info.flags.quorate {
            needed = VotesNeeded::MayFall;
            self.own_state_mut().expected_votes = info.expected_votes;
        }

        let is_trusted = info.flags.quorate || self.config.expected_votes_tracking;
        let expected_votes = if is_trusted {
            info.expected_votes
        } else {
            self.own_state().expected_votes
        };
        let new = PeerState {
            expected_votes,
            ..info
        };
        self.known.insert(sender, new);

        if self.last_man_standing && info.votes > 1 {
            self.last_man_standing = false;
            self.is_lms_timer_running = false;
        }
        if old != Some(new) || sender == self.id || info.flags.first {
            self.recount(needed, expect);
        }

        // Use the stored flags, not the message's: this node's own message may be older than its
        // latest quorum result.
        let stored = self
            .known
            .get(&sender)
            .map_or(info.flags, |known| known.flags);
        if self.config.wait_for_all && !stored.waits_for_all && stored.quorate {
            self.set_waits_for_all(false);
        }
    }

    /// Handles the expiry of the last-man-standing timer, which starts when a node is lost
    /// (corosync's `votequorum_last_man_standing_timer_fn`).
    pub(crate) fn window_passes(&mut self) {
        if std::mem::take(&mut self.is_lms_timer_running) && self.quorate {
            self.recount(VotesNeeded::MayFall, ExpectedVotes::Members);
        }
    }

    /// Whether this node accepts `pvecm expected VOTES`
    /// (`message_handler_req_lib_votequorum_setexpected`).
    pub(crate) fn accepts_expected(&self, votes: u32) -> bool {
        let total = self.total_votes();
        votes >= total && !(self.quorate && self.calculate_quorum(votes, total, None) > total)
    }

    /// Applies the expected votes that a member has set.
    pub(crate) fn set_expected(&mut self, votes: u32) {
        self.set_expected_of_members(votes);
        self.expected_barrier = votes;
        if self.config.expected_votes_tracking {
            let tracked = self.tracked_expected;
            let own = self.own_state_mut();
            own.expected_votes = own.expected_votes.max(tracked);
        }
        self.recount(VotesNeeded::MayFall, ExpectedVotes::AsBefore);
    }

    /// Handles a member's cancellation of `wait_for_all` (`corosync-cfgtool`,
    /// `quorum.cancel_wait_for_all`).
    pub(crate) fn cancel_wait_for_all(&mut self) {
        self.set_waits_for_all(false);
        self.recount(VotesNeeded::NeverFall, ExpectedVotes::AsBefore);
    }

    /// Records whether the qdevice votes for this node. Returns true if that changed and must be
    /// broadcast.
    pub(crate) fn poll_qdevice(&mut self, votes: bool) -> bool {
        let changed = self.own_state().flags.qdevice_votes != votes;
        self.own_state_mut().flags.qdevice_votes = votes;
        changed
    }

    pub(crate) fn set_leaving(&mut self) {
        self.own_state_mut().flags.leaving = true;
    }

    fn own_state(&self) -> &PeerState {
        const FALLBACK: PeerState = PeerState {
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
        self.known.get(&self.id).unwrap_or(&FALLBACK)
    }

    fn own_state_mut(&mut self) -> &mut PeerState {
        let fallback = *self.own_state();
        self.known.entry(self.id).or_insert(fallback)
    }

    fn present_members(&self) -> impl Iterator<Item = &PeerState> {
        self.known.values().filter(|known| !known.flags.leaving)
    }

    fn present_ids(&self) -> impl DoubleEndedIterator<Item = NodeId> {
        self.known
            .iter()
            .filter(|(_, known)| !known.flags.leaving)
            .map(|(id, _)| *id)
    }

    fn is_member(&self, id: Option<NodeId>) -> bool {
        id.and_then(|id| self.known.get(&id))
            .is_some_and(|known| !known.flags.leaving)
    }

    fn configured_qdevice_votes(&self) -> u32 {
        self.config
            .qdevice
            .as_ref()
            .map_or(0, |device| device.votes)
    }

    pub fn has_qdevice_votes(&self) -> bool {
        self.own_state().flags.qdevice_votes
    }

    /// Returns the qdevice's votes if it votes for this node, and otherwise 0.
    fn qdevice_votes_cast(&self) -> u32 {
        if self.has_qdevice_votes() {
            self.configured_qdevice_votes()
        } else {
            0
        }
    }

    fn set_waits_for_all(&mut self, waits: bool) {
        self.waits_for_all = waits;
        self.own_state_mut().flags.waits_for_all = waits;
    }

    /// Sets the expected votes of all members. A value of 0 changes nothing.
    fn set_expected_of_members(&mut self, votes: u32) {
        if votes > 0 {
            for known in self.known.values_mut() {
                if !known.flags.leaving {
                    known.expected_votes = votes;
                }
            }
        }
    }

    /// Recounts the votes and updates whether the node is quorate (corosync's
    /// `recalculate_quorum`).
    fn recount(&mut self, needed: VotesNeeded, expect: ExpectedVotes) {
        let device = self.configured_qdevice_votes();
        let possible = self
            .present_members()
            .fold(device, |sum, known| sum.saturating_add(known.votes));
        if possible > self.own_state().expected_votes {
            self.own_state_mut().expected_votes = possible;
        }
        if self.config.expected_votes_tracking {
            self.tracked_expected = self.tracked_expected.max(self.own_state().expected_votes);
        }

        let members = u32::try_from(self.present_members().count()).unwrap_or(u32::MAX);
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

        // Truncate to eight bits like votequorum: 256 needed votes become 0.
        #[expect(clippy::cast_possible_truncation)]
        let eight_bits = self.calculate_quorum(target, total, floor) as u8;
        self.quorum = eight_bits;
        self.set_expected_of_members(by_members);
        self.update_quorate(total);
    }

    /// Returns the needed votes, like corosync's function of this name: a majority of both the
    /// expected and the present votes, and at least `floor`. Returns 1 if `two_node` is set and at
    /// most two voters are present. If `expected` is 0, the highest expected votes of any member
    /// are used.
    fn calculate_quorum(&self, expected: u32, total: u32, floor: Option<u8>) -> u32 {
        let present =
            self.present_members().count() + usize::from(self.own_state().flags.qdevice_votes);
        if self.config.two_node && present <= 2 {
            return 1;
        }

        let highest = self
            .present_members()
            .map(|known| known.expected_votes)
            .max()
            .unwrap_or(0);
        let expected = if expected > 0 { expected } else { highest };
        let floor = u32::from(floor.unwrap_or(0));
        majority(expected).max(majority(total)).max(floor)
    }

    /// Decides whether this node is quorate (`are_we_quorate`). The qdevice's `master_wins` is left
    /// out. It can only add quorum.
    fn update_quorate(&mut self, total: u32) {
        let expected = self.own_state().expected_votes;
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
            let lowest = self.present_ids().next();
            let highest = self.present_ids().next_back();
            self.lowest = lowest;
            self.highest = highest;
        }

        let is_tie = self.is_tie(total, expected);
        let wins_tie = is_tie && self.wins_tie();
        self.reason = if enough {
            self.enough_votes_reason(total)
        } else if is_tie {
            QuorumReason::Tie {
                votes: total,
                of: expected,
                wins: wins_tie,
            }
        } else {
            QuorumReason::TooFew {
                votes: total,
                of: expected,
                needed,
            }
        };

        let quorate = enough || wins_tie;
        self.quorate = quorate;
        self.own_state_mut().flags.quorate = quorate;
        if self.config.wait_for_all {
            self.set_waits_for_all(!quorate);
        }
    }

    /// Returns the reason for quorum, given that `votes` are enough.
    fn enough_votes_reason(&self, votes: u32) -> QuorumReason {
        let (of, needed) = (self.expected_votes(), self.needed_votes());
        if self.config.two_node && needed == 1 {
            return QuorumReason::TwoNode { votes, of };
        }

        QuorumReason::Enough {
            votes,
            of,
            needed,
            with_qdevice: self.qdevice_votes_cast(),
        }
    }

    /// Whether this partition has exactly half of the votes and the other half cannot be quorate.
    fn is_tie(&self, total: u32, expected: u32) -> bool {
        let gone = self.previous_members.len().checked_sub(self.members.len());
        self.config.auto_tie_breaker.is_some()
            && total == expected / 2
            && gone.is_none_or(|gone| gone < usize::from(self.quorum))
    }

    /// Whether this partition has the node that `auto_tie_breaker` prefers.
    fn wins_tie(&self) -> bool {
        match &self.config.auto_tie_breaker {
            None => false,
            Some(AutoTieBreaker::Lowest) => self.is_member(self.lowest),
            Some(AutoTieBreaker::Highest) => self.is_member(self.highest),
            Some(AutoTieBreaker::List(list)) => self.has_first_listed(list),
        }
    }

    /// Whether the first node of `list` that is or just was a member is still one.
    fn has_first_listed(&self, list: &[u32]) -> bool {
        for id in list {
            if self.members.iter().any(|node| node.get() == *id) {
                return true;
            }
            if self.previous_members.iter().any(|node| node.get() == *id) {
                return false;
            }
        }
        false
    }
}

fn majority(votes: u32) -> u32 {
    votes.saturating_add(2) / 2
}

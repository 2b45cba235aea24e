//! Builds a voter from the observed state of a running node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Voter;
use crate::config::QuorumConfig;
use crate::message::{Flags, PeerState};
use crate::node_id::NodeId;
use crate::observed::ObservedMembership;
use crate::partition::QuorumReason;

impl Voter {
    /// Creates a node's votequorum state from an observed membership. The hidden state is inferred:
    /// `wait_for_all` blocks exactly while the node is inquorate, and no last-man-standing timer
    /// runs.
    pub(crate) fn resume(
        id: NodeId,
        config: &Arc<QuorumConfig>,
        seen: &ObservedMembership,
    ) -> Self {
        let waits_for_all = config.wait_for_all && !seen.quorate;

        let mut known = BTreeMap::new();
        for (node, votes) in &seen.votes {
            let state = PeerState {
                votes: *votes,
                expected_votes: seen.expected,
                flags: Flags {
                    quorate: seen.quorate,
                    leaving: false,
                    waits_for_all,
                    first: false,
                    qdevice_votes: seen.with_qdevice.contains(node),
                },
            };
            known.insert(*node, state);
        }

        let members: BTreeSet<NodeId> = seen.votes.keys().copied().collect();
        let mut voter = Self {
            id,
            config: Arc::clone(config),
            known,
            // Corosync stores the votes needed for quorum in eight bits.
            quorum: u8::try_from(seen.needed).unwrap_or(u8::MAX),
            quorate: seen.quorate,
            waits_for_all,
            last_man_standing: config.last_man_standing
                && seen.votes.values().all(|votes| *votes <= 1),
            is_lms_timer_running: false,
            lowest: members.first().copied().filter(|_| seen.quorate),
            highest: members.last().copied().filter(|_| seen.quorate),
            previous_members: members.clone(),
            members,
            expected_barrier: seen.expected,
            tracked_expected: seen.expected,
            reason: QuorumReason::TooFew {
                votes: 0,
                of: seen.expected,
                needed: seen.needed,
            },
        };
        voter.reason = voter.observed_reason();
        voter
    }

    /// Infers from the observed votes why the node is quorate or not.
    fn observed_reason(&self) -> QuorumReason {
        let votes = self.total_votes();
        let (of, needed) = (self.expected_votes(), self.needed_votes());
        let enough = votes >= needed;

        if self.quorate && !enough {
            QuorumReason::Tie {
                votes,
                of,
                wins: true,
            }
        } else if self.waits_for_all && enough {
            QuorumReason::WaitsForAll { votes, of, needed }
        } else if !enough {
            QuorumReason::TooFew { votes, of, needed }
        } else {
            self.enough_votes_reason(votes)
        }
    }
}

//! Asks the model of corosync's votequorum whether a subset of a membership has quorum, and caches
//! the answers.

use std::collections::HashMap;
use std::sync::Arc;

use super::Certainty;
use super::mask::NodeMask;
use super::present::{Membership, Present};
use quorum::event::{Event, QdeviceState};
use quorum::forecast::Forecast;
use quorum::partition::QuorumReason;

/// The maximum number of cached answers. Further ones are computed each time.
const MAX_KEPT: usize = 100_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Vote {
    pub(crate) votes: u32,
    pub(crate) expected: u32,
    pub(crate) needed: u32,
    pub(crate) quorate: Certainty,
    /// The explanation for display, without a full stop: `7 of 8 votes, 5 needed`.
    pub(crate) reason: Arc<str>,
    /// The explanation as a typed value, if the quorum model gave one that is certain.
    pub(crate) cause: Option<QuorumReason>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct VoteCache {
    kept: HashMap<(usize, NodeMask, bool), Vote>,
}

impl VoteCache {
    /// Returns the vote count and quorum state if only `members` remain of the membership at index
    /// `membership`.
    pub(crate) fn count_votes(
        &mut self,
        present: &Present,
        membership: usize,
        members: &NodeMask,
        with_qdevice: bool,
    ) -> Vote {
        let Some(together) = present.memberships.get(membership) else {
            return unknown_vote("there is no such membership");
        };

        let asked = if together.is_uniform {
            together.members.lowest(members.len())
        } else {
            *members
        };
        let key = (membership, asked, with_qdevice);
        if let Some(kept) = self.kept.get(&key) {
            return kept.clone();
        }

        let is_as_now =
            *members == together.members && with_qdevice != together.with_qdevice.is_empty();
        let vote = if is_as_now {
            current_vote(together)
        } else {
            simulate_vote(present, together, &asked, with_qdevice)
        };
        if self.kept.len() < MAX_KEPT {
            self.kept.insert(key, vote.clone());
        }
        vote
    }
}

fn unknown_vote(why: &str) -> Vote {
    Vote {
        votes: 0,
        expected: 0,
        needed: 0,
        quorate: Certainty::Unknown,
        reason: why.into(),
        cause: None,
    }
}

/// Returns the votes and the quorum state that a membership has now, without simulating anything.
fn current_vote(together: &Membership) -> Vote {
    let Membership {
        votes,
        expected,
        needed,
        quorate,
        ..
    } = *together;
    let cause = together.voters.as_ref().ok().and_then(|voters| {
        let partition = voters.partitions().into_iter().next()?;
        Some(partition.reason)
    });

    Vote {
        votes,
        expected,
        needed,
        quorate: match quorate {
            Some(true) => Certainty::Yes,
            Some(false) => Certainty::No,
            None => Certainty::Unknown,
        },
        reason: match (&cause, &together.voters) {
            (Some(cause), _) => cause.to_string().into(),
            (None, Err(why)) if quorate.is_none() => why.as_str().into(),
            (None, _) => format!("{votes} of {expected} votes, {needed} needed").into(),
        },
        cause,
    }
}

/// Runs the quorum model for the case that only `members` remain of the membership `together`.
fn simulate_vote(
    present: &Present,
    together: &Membership,
    members: &NodeMask,
    with_qdevice: bool,
) -> Vote {
    let voters = match &together.voters {
        Ok(voters) => voters.clone(),
        Err(why) => return unknown_vote(why),
    };

    let device = if with_qdevice {
        QdeviceState::VotesFor(present.ids_of(members))
    } else {
        QdeviceState::Away
    };
    let event = if *members == together.members {
        Event::Qdevice(device.clone())
    } else {
        Event::Down(present.ids_of(&together.members.minus(members)))
    };

    let after = Forecast::new(voters.with_qdevice(device)).step(&event);
    let forecast = after
        .ok()
        .and_then(|after| after.partitions().into_iter().next());
    let Some(forecast) = forecast else {
        return unknown_vote("this case cannot be simulated");
    };

    let partition = &forecast.partition;
    Vote {
        votes: partition.votes,
        expected: partition.expected,
        needed: partition.quorum,
        quorate: match (forecast.certain, partition.quorate) {
            (false, _) => Certainty::Unknown,
            (true, true) => Certainty::Yes,
            (true, false) => Certainty::No,
        },
        reason: forecast.to_string().into(),
        cause: forecast.certain.then(|| partition.reason.clone()),
    }
}

//! The simulator's interface for ranking risks.

use facts::name::NodeName;

use super::failure::FailureMode;
use super::play::{PlayResult, RawPartition, UnknownReason};
use super::{Certainty, Fencing, NeedLoss, NetworkLoss};
use super::{Rank, WhatIf};
use crate::element::Element;
use crate::purpose::Purpose;
use crate::whatif::Failure;

/// A failure, identified by the index of its part in [`WhatIf::parts`].
pub(crate) type Known = (usize, FailureMode);

/// One failure, or a pair that is worse than each of its failures alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Risk {
    pub failures: Vec<Failure>,
    /// The severity that the consequence has for certain.
    pub rank: Rank,
    /// The severity if everything unknown turns out badly.
    pub worst: Rank,
    /// The failures and their consequence in one sentence.
    pub sentence: String,
    /// The consequences, one clause each.
    pub consequences: Vec<String>,
    pub effect: RiskEffect,
}

/// The consequence of a failure as comparable data. Risks with equal effects can share a table row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RiskEffect {
    networks: Vec<NetworkLoss>,
    needs: Vec<NeedLoss>,
    partitions: Vec<PartitionEffect>,
    fencing: Vec<Fencing>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct PartitionEffect {
    quorate: Certainty,
    votes: u32,
    needed: u32,
    doubt: Option<UnknownReason>,
    /// The partition's nodes. Empty if it keeps quorum, so that failures of different nodes compare
    /// as the same effect.
    nodes: Vec<NodeName>,
}

impl WhatIf {
    pub(crate) fn id_of(&mut self, part: &Element) -> Option<usize> {
        self.catalog.find(part)
    }

    /// Simulates the failures and returns their severity as (worst possible, certain).
    pub(crate) fn rank_of(&mut self, failed: &[Known]) -> (Rank, Rank) {
        let result = self.simulate_failures(failed);
        (result.worst, result.rank)
    }

    pub(crate) fn risk(&mut self, failed: &[Known]) -> Risk {
        let result = self.simulate_failures(failed);
        let failure = |(id, mode): &Known| {
            let part = self.catalog.items.get(*id)?.part.clone();
            Some(Failure { part, mode: *mode })
        };
        let consequences = self.consequences(&result);
        Risk {
            failures: failed.iter().filter_map(failure).collect(),
            rank: result.rank,
            worst: result.worst,
            sentence: self.sentence(&result, &consequences),
            consequences,
            effect: self.effect(&result),
        }
    }

    fn effect(&self, result: &PlayResult) -> RiskEffect {
        let partition = |raw: &RawPartition| PartitionEffect {
            quorate: raw.vote.quorate,
            votes: raw.vote.votes,
            needed: raw.vote.needed,
            doubt: raw.doubt,
            nodes: match raw.vote.quorate {
                Certainty::Yes => Vec::new(),
                Certainty::No | Certainty::Unknown => self.names(&raw.nodes),
            },
        };
        RiskEffect {
            networks: self.networks(result),
            needs: result.affected.needs.clone(),
            partitions: result.camps.iter().map(partition).collect(),
            fencing: self.fencing(result),
        }
    }

    /// Counts the ports below corosync addresses whose switch is unknown.
    pub(crate) fn unknown_ports(&self) -> usize {
        self.unplaced_ports(|purpose| matches!(purpose, Purpose::Corosync(_)))
            .len()
    }

    /// Returns the members of the largest quorate membership, those with the most votes first.
    /// Among equals, the qdevice's host comes first.
    pub(crate) fn nodes_by_votes(&self) -> Vec<Element> {
        let quorate = self.present.memberships.iter();
        let quorate = quorate.filter(|it| it.quorate == Some(true));
        let members = quorate.max_by_key(|it| it.votes).map(|it| it.members);
        let votes = |place: &usize| {
            let id = self.present.ids.get(*place);
            id.and_then(|id| self.present.config.votes.get(id)).copied()
        };
        let is_host = |place: &usize| match &self.qdevice {
            Some(crate::topology::ServicePlace::Node(node)) => self.name(*place) == Some(node),
            _ => false,
        };
        let mut places: Vec<usize> = members.into_iter().flat_map(|it| it.iter()).collect();
        places.sort_by_key(|place| std::cmp::Reverse((votes(place), is_host(place))));
        let part = |place: usize| Some(Element::Node(self.name(place)?.clone()));
        places.into_iter().filter_map(part).collect()
    }
}

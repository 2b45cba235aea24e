//! The outcomes of simulated failures as messages.

use facts::ha::Armed;
use facts::name::NodeName;
use health::risks::FailureMargin;
use health::whatif::{
    Certainty, Fencing, NeedLoss, NetworkLoss, Outcome, Partition, Rank, Reforming,
};

use crate::v1;

impl From<Outcome> for v1::WhatIfResponse {
    fn from(outcome: Outcome) -> Self {
        Self {
            sentence: outcome.sentence(),
            premise: outcome.premise,
            rank: v1::Rank::from(outcome.rank).into(),
            worst: v1::Rank::from(outcome.worst).into(),
            partitions: outcome
                .partitions
                .into_iter()
                .map(partition_to_wire)
                .collect(),
            down_nodes: node_names(&outcome.gone),
            link_losses: outcome.networks.iter().map(link_loss_to_wire).collect(),
            fencing: outcome.fencing.iter().map(fencing_to_wire).collect(),
            regrouping: outcome.reforming.map(regrouping_to_wire),
            explanation: outcome.trace,
            unknowns: outcome
                .unknown
                .into_iter()
                .chain(outcome.unplaced.map(|servers| servers.to_string()))
                .collect(),
            need_losses: outcome.needs.iter().map(need_loss_to_wire).collect(),
            not_checked: outcome.not_checked,
            consequences: outcome.consequences,
            guests: Vec::new(),
        }
    }
}

impl From<&FailureMargin> for v1::FailureMargin {
    fn from(margin: &FailureMargin) -> Self {
        let parts = margin.parts.iter().filter_map(v1::failure::Part::of);
        Self {
            failures: margin.failures.and_then(|count| u32::try_from(count).ok()),
            is_uncertain: margin.at_most,
            example: parts.map(v1::Failure::from).collect(),
            summary: margin.to_string(),
        }
    }
}

impl From<Rank> for v1::Rank {
    fn from(rank: Rank) -> Self {
        match rank {
            Rank::Nothing => Self::Nothing,
            Rank::RedundancyLost => Self::RedundancyLost,
            Rank::NoMargin => Self::NoMargin,
            Rank::GuestsRestart => Self::GuestsRestart,
            Rank::GuestsDown => Self::GuestsDown,
            Rank::NetworkLost => Self::NetworkLost,
            Rank::QuorumLostForSome => Self::QuorumLostForSome,
            Rank::Fencing => Self::Fencing,
            Rank::QuorumLostEverywhere => Self::QuorumLostEverywhere,
        }
    }
}

impl v1::Rank {
    /// Returns the rank as text for display.
    pub fn label(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Nothing => "no known traffic is affected",
            Self::RedundancyLost => "quorum holds, less redundancy",
            Self::NoMargin => "quorum holds, no vote to spare",
            Self::GuestsRestart => "HA restarts guests on other nodes",
            Self::GuestsDown => "guests stay down",
            Self::NetworkLost => "a network or storage is lost",
            Self::QuorumLostForSome => "some nodes lose quorum",
            Self::Fencing => "HA fences nodes",
            Self::QuorumLostEverywhere => "all nodes lose quorum",
        }
    }

    /// Returns this rank's label, and the worst case if that differs. A mere loss of redundancy is
    /// then left out: `might stop the whole cluster`.
    pub fn label_with_worst(self, worst: Self) -> String {
        let risk = match worst {
            _ if worst == self => return self.label().to_owned(),
            Self::Unspecified | Self::Nothing => "the worst case is unknown",
            Self::RedundancyLost => "might cost redundancy",
            Self::NoMargin => "might leave no vote to spare",
            Self::GuestsRestart => "might restart guests",
            Self::GuestsDown => "might leave guests down",
            Self::NetworkLost => "might cost a network or storage",
            Self::QuorumLostForSome => "might cost some nodes their quorum",
            Self::Fencing => "might make HA fence nodes",
            Self::QuorumLostEverywhere => "might stop the whole cluster",
        };

        match self {
            Self::Nothing | Self::RedundancyLost => risk.to_owned(),
            _ => format!("{risk}; at best, {}", self.label()),
        }
    }
}

fn partition_to_wire(partition: Partition) -> v1::Partition {
    v1::Partition {
        nodes: node_names(&partition.nodes),
        votes: partition.votes,
        expected: partition.expected,
        needed: partition.needed,
        quorate: match partition.quorate {
            Certainty::Yes => Some(true),
            Certainty::No => Some(false),
            Certainty::Unknown => None,
        },
        reason: partition.reason,
    }
}

fn need_loss_to_wire(loss: &NeedLoss) -> v1::NeedLoss {
    v1::NeedLoss {
        purpose: Some((&loss.purpose).into()),
        nodes: node_names(&loss.nodes),
        is_certain: loss.is_certain,
        guests: loss.guests.clone(),
    }
}

fn link_loss_to_wire(loss: &NetworkLoss) -> v1::LinkLoss {
    v1::LinkLoss {
        link: loss.link.into(),
        nodes: node_names(&loss.nodes),
        uncertain_nodes: node_names(&loss.perhaps),
    }
}

fn fencing_to_wire(fencing: &Fencing) -> v1::Fencing {
    v1::Fencing {
        node: fencing.node.to_string(),
        is_armed: match fencing.armed {
            Armed::Yes => Some(true),
            Armed::No => Some(false),
            Armed::Unknown => None,
        },
        after_s: fencing.after_s,
        is_certain: fencing.is_certain,
    }
}

fn regrouping_to_wire(reforming: Reforming) -> v1::Regrouping {
    v1::Regrouping {
        duration_ms: reforming.ms,
        is_dangerous: reforming.is_dangerous,
        twice_outlasts_watchdog: reforming.twice_outlasts_the_watchdog,
    }
}

fn node_names(nodes: &[NodeName]) -> Vec<String> {
    nodes.iter().map(NodeName::to_string).collect()
}

//! The outcomes of simulated failures as messages.

use facts::name::NodeName;
use facts::proxmox::ha::Armed;
use health::whatif::risks::FailureMargin;
use health::whatif::{
    Certainty, Fencing, NeedLoss, NetworkLoss, Outcome, Partition, Rank, Regrouping,
};
use proto::v1;

use super::{FromModel, IntoMessage as _, failure_part};

impl FromModel<Outcome> for v1::WhatIfResponse {
    fn from_model(outcome: Outcome) -> Self {
        Self {
            sentence: outcome.sentence(),
            premise: outcome.premise,
            harm: outcome.harm,
            rank: v1::Rank::from_model(outcome.rank).into(),
            worst: v1::Rank::from_model(outcome.worst).into(),
            partitions: outcome
                .partitions
                .into_iter()
                .map(partition_to_wire)
                .collect(),
            down_nodes: node_names(&outcome.gone),
            link_losses: outcome.networks.iter().map(link_loss_to_wire).collect(),
            fencing: outcome.fencing.iter().map(fencing_to_wire).collect(),
            regrouping: outcome.regrouping.map(regrouping_to_wire),
            explanation: outcome.trace,
            unknowns: outcome
                .unknown
                .into_iter()
                .chain(outcome.unplaced.map(|servers| servers.to_string()))
                .collect(),
            need_losses: outcome.needs.iter().map(need_loss_to_wire).collect(),
            not_checked: [outcome.never_checked, outcome.not_checked].concat(),
            consequences: outcome.consequences,
            guests: Vec::new(),
        }
    }
}

impl FromModel<&FailureMargin> for v1::FailureMargin {
    fn from_model(margin: &FailureMargin) -> Self {
        let parts = margin.parts.iter().filter_map(failure_part);
        Self {
            failures: margin.failures.and_then(|count| u32::try_from(count).ok()),
            is_uncertain: margin.at_most,
            example: parts.map(v1::Failure::from).collect(),
            summary: margin.to_string(),
        }
    }
}

impl FromModel<Rank> for v1::Rank {
    fn from_model(rank: Rank) -> Self {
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
        purpose: Some((&loss.purpose).into_message()),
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

fn regrouping_to_wire(regrouping: Regrouping) -> v1::Regrouping {
    v1::Regrouping {
        duration_ms: regrouping.ms,
        is_dangerous: regrouping.is_dangerous,
        twice_outlasts_watchdog: regrouping.twice_outlasts_the_watchdog,
    }
}

fn node_names(nodes: &[NodeName]) -> Vec<String> {
    nodes.iter().map(NodeName::to_string).collect()
}

//! Converts the model's overview of a cluster (`Glance`) to protobuf messages.

use facts::name::NodeName;
use judge::glance::{
    BondState, Glance, LinkMatrix, LinkRows, LinkState, NodeBonds, PartitionVotes, Subsystem,
    SubsystemState,
};
use proto::v1;

use crate::keeper::Now;
use crate::keeper::view::ClusterView;

pub(crate) fn glance(view: &ClusterView, now: Now) -> Glance {
    Glance::from_cluster(&view.seen, &view.found, now)
}

pub(crate) fn votes(glance: &Glance) -> Vec<v1::PartitionVotes> {
    let message = |word: &PartitionVotes| v1::PartitionVotes {
        sentence: word.to_string(),
        quorate: word.quorate,
        votes: word.votes,
        needed: word.needed,
        expected: word.expected,
        spare_votes: word.may_be_lost(),
        nodes: word.nodes.iter().map(ToString::to_string).collect(),
        reported_by: word.whose(glance.nodes),
    };
    glance.votes.iter().map(message).collect()
}

pub(crate) fn subsystems(glance: &Glance) -> Vec<v1::Subsystem> {
    let message = |one: &Subsystem| v1::Subsystem {
        name: one.name.to_owned(),
        state: i32::from(match one.state {
            SubsystemState::Ok => v1::SubsystemState::Ok,
            SubsystemState::Degraded => v1::SubsystemState::Degraded,
            SubsystemState::Failed => v1::SubsystemState::Failed,
            SubsystemState::Unknown => v1::SubsystemState::Unspecified,
        }),
        sentence: one.to_string(),
    };
    glance.subsystems.iter().map(message).collect()
}

pub(crate) fn link_matrix(matrix: &LinkMatrix) -> v1::LinkMatrix {
    let row = |cells: &Vec<Option<LinkState>>| v1::LinkRow {
        states: cells.iter().map(|cell| link_state(*cell).into()).collect(),
    };
    let link = |link: &LinkRows| v1::LinkRows {
        link: link.link.into(),
        rows: link.rows.iter().map(row).collect(),
    };
    v1::LinkMatrix {
        nodes: matrix.nodes.iter().map(ToString::to_string).collect(),
        links: matrix.links.iter().map(link).collect(),
    }
}

fn link_state(state: Option<LinkState>) -> v1::LinkState {
    match state {
        None => v1::LinkState::SameNode,
        Some(LinkState::Connected) => v1::LinkState::Connected,
        Some(LinkState::Disconnected) => v1::LinkState::Disconnected,
        Some(LinkState::Unknown) => v1::LinkState::Unspecified,
        Some(LinkState::NotConfigured) => v1::LinkState::NotConfigured,
    }
}

pub(crate) fn bonds(glance: &Glance, node: &NodeName) -> Option<v1::BondsStatus> {
    let count = |ports: usize| u32::try_from(ports).unwrap_or(u32::MAX);
    let message = |bond: &BondState| v1::BondStatus {
        name: bond.name.clone(),
        mode: bond.mode.clone(),
        ports: count(bond.ports),
        ports_up: count(bond.up),
        ports_unknown: count(bond.unknown),
        problems: bond.wrong.clone(),
        sentence: bond.to_string(),
    };
    Some(match glance.bonds.get(node)? {
        NodeBonds::Unknown { why } => v1::BondsStatus {
            unknown_reason: Some(why.clone()),
            bonds: Vec::new(),
        },
        NodeBonds::Known(bonds) => v1::BondsStatus {
            unknown_reason: None,
            bonds: bonds.iter().map(message).collect(),
        },
    })
}

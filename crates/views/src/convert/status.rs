//! Converts the health of a cluster to the parts of its status that describe it.

use super::FromModel as _;
use super::IntoMessage as _;
use facts::name::{IfaceName, LinkNumber, NodeName};
use health::element::Element;
use health::state::{Health, State};
use health::world::Bond;
use health::world::votes::PartitionVotes;
use health::world::votes::partitions;
use proto::v1;

use super::saturating_u32;

/// Returns a status with the votes, the subsystems and the links. All other fields are empty.
pub fn cluster_health(health: &Health<'_>) -> v1::ClusterStatus {
    let nodes = health.world.enrolled().count();
    let partitions = partitions(health.world.cluster, health.world.now);

    v1::ClusterStatus {
        votes: partitions
            .iter()
            .map(|partition| votes_message(partition, nodes))
            .collect(),
        subsystems: subsystem_messages(health),
        link_matrix: Some(link_matrix(health)),
        ..v1::ClusterStatus::default()
    }
}

/// Returns a status with the node's name, membership and bonds. All other fields are empty.
pub fn node_health(health: &Health<'_>, name: &NodeName) -> v1::NodeStatus {
    let membership = health.status(&Element::Membership(name.clone()));

    v1::NodeStatus {
        node: name.to_string(),
        membership: v1::State::from_model(membership.state_if_present()).into(),
        bonds: Some(bonds_message(health, name)),
        ..v1::NodeStatus::default()
    }
}

fn votes_message(partition: &PartitionVotes, nodes: usize) -> v1::PartitionVotes {
    v1::PartitionVotes {
        sentence: partition.to_string(),
        quorate: partition.quorate,
        votes: partition.votes,
        needed: partition.needed,
        expected: partition.expected,
        spare_votes: partition.spare_votes(),
        nodes: partition.nodes.iter().map(ToString::to_string).collect(),
        reported_by: partition.describe_reporters(nodes),
    }
}

/// Describes the state of HA, Ceph and the QDevice, as far as the cluster has them.
fn subsystem_messages(health: &Health<'_>) -> Vec<v1::Subsystem> {
    let mut subsystems = Vec::new();
    for (name, element) in [
        ("HA", Element::Ha),
        ("Ceph", Element::CephCluster),
        ("QDevice", Element::Qdevice),
    ] {
        let status = health.status(&element);
        if !status.is_absent {
            subsystems.push(v1::Subsystem {
                name: name.to_owned(),
                state: v1::State::from_model(status.state).into(),
                sentence: status.to_string(),
            });
        }
    }
    subsystems
}

fn link_matrix(health: &Health<'_>) -> v1::LinkMatrix {
    let nodes = Vec::from_iter(health.world.node_names());

    let mut links = Vec::new();
    for link in health.knet_networks() {
        let rows = nodes
            .iter()
            .map(|from| link_row(health, link, from, &nodes));
        links.push(v1::LinkRows {
            link: link.into(),
            rows: rows.collect(),
        });
    }

    v1::LinkMatrix {
        nodes: nodes.iter().map(ToString::to_string).collect(),
        links,
    }
}

/// Returns the state of one corosync link from the node `from` to each of `peers`.
fn link_row(
    health: &Health<'_>,
    link: LinkNumber,
    from: &NodeName,
    peers: &[NodeName],
) -> v1::LinkRow {
    let has_agent = health.world.enrolled().any(|node| node.name == *from);

    let mut row = v1::LinkRow::default();
    for to in peers {
        row.push_states(if to == from {
            v1::State::Absent
        } else if has_agent {
            let status = health.status(&Element::knet(from, to, link));
            status.state_if_present().into_message()
        } else {
            State::Unknown.into_message()
        });
    }
    row
}

fn bonds_message(health: &Health<'_>, node: &NodeName) -> v1::BondsStatus {
    match health.bonds_of(node) {
        Ok(bonds) => v1::BondsStatus {
            unknown_reason: None,
            bonds: bonds
                .iter()
                .map(|summary| bond_message(health, node, summary))
                .collect(),
        },
        Err(status) => v1::BondsStatus {
            unknown_reason: Some(status.problems().join(", ")),
            bonds: Vec::new(),
        },
    }
}

fn bond_message(health: &Health<'_>, node: &NodeName, bond: &Bond) -> v1::BondStatus {
    let status = health.status(&interface_element(node, &bond.name));
    let mut message = v1::BondStatus {
        name: bond.name.to_string(),
        mode: bond.mode.clone(),
        ports: saturating_u32(bond.ports.len()),
        problems: status.reasons().into_iter().map(str::to_owned).collect(),
        state: v1::State::from_model(status.state).into(),
        ..v1::BondStatus::default()
    };

    for port in &bond.ports {
        let state = health.state(&interface_element(node, &port.name));
        message.ports_up += u32::from(state.is_usable());
        message.ports_unknown += u32::from(state == State::Unknown);
    }

    message.sentence = bond_sentence(&message, status.state);
    message
}

/// Formats a bond as `bond0 1/2 802.3ad degraded: eno2 is down`.
fn bond_sentence(bond: &v1::BondStatus, state: State) -> String {
    let up = match bond.ports_unknown {
        0 => bond.ports_up.to_string(),
        _ => "?".to_owned(),
    };
    let mode = bond.mode.as_deref().unwrap_or("(mode unknown)");
    let summary = format!("{} {up}/{} {mode}", bond.name, bond.ports);

    if state == State::Working {
        return summary;
    }
    // An untried standby port is normal, and would fill each row of the table.
    if state == State::Assumed || bond.problems.is_empty() {
        return format!("{summary} {state}");
    }
    format!("{summary} {state}: {}", bond.problems.join(", "))
}

fn interface_element(node: &NodeName, name: &IfaceName) -> Element {
    Element::Iface(node.clone(), name.clone())
}

#[cfg(test)]
mod tests;

//! Describes the needs that a network fault breaks, and picks the interface to blame.

use crate::finding::Severity;
use crate::scene::Scene;
use facts::name::{IfaceName, LinkNumber, NodeName};
use health::element::Element;
use health::purpose::{self, Purpose};
use health::topology::{Failures, Graph, GraphNode, Need, PathState, Stack};

/// The needs of one node that a fault breaks.
#[derive(Default)]
pub(crate) struct Damage<'a>(pub(crate) Vec<&'a Need>);

impl<'a> Damage<'a> {
    /// Returns the node's needs that lose their last path, to a server or a peer, if these ports
    /// fail.
    pub(crate) fn of_ports(graph: &'a Graph, name: &NodeName, ports: &[&IfaceName]) -> Self {
        let effects = graph.evaluate(&Failures::down(name, ports.iter().copied()));

        let mut broken = Vec::new();
        for effect in effects {
            let is_down = effect.after == PathState::Down
                || effect
                    .lost_peers
                    .iter()
                    .any(|peer| peer.after == PathState::Down);
            let uses_ports = effect
                .need
                .stacks()
                .any(|stack| ports.iter().any(|port| stack.has_port(port)));
            if effect.node == name && is_down && uses_ports {
                broken.push(effect.need);
            }
        }
        Self(broken)
    }

    pub(crate) fn severity(&self) -> Severity {
        match self.0.iter().any(|need| need.is_vital()) {
            true => Severity::Critical,
            false => Severity::Warning,
        }
    }

    /// Returns `no path to storage nas1, corosync link 1 is down`. Empty if no need is broken.
    pub(crate) fn describe(&self) -> String {
        let purposes = self.0.iter().map(|need| &need.purpose);
        let (links, others): (Vec<&Purpose>, Vec<&Purpose>) =
            purposes.partition(|purpose| matches!(purpose, Purpose::Corosync(_)));

        let mut clauses = Vec::new();
        if !others.is_empty() {
            clauses.push(format!("no path to {}", purpose::listed(others)));
        }
        let has_no_guests = self.0.iter().all(|need| need.guests.is_empty());
        let arriving = self.0.iter().find_map(|need| need.arriving_guest);
        if has_no_guests && let Some(guest) = arriving {
            clauses.push(format!("HA could move guest {guest} there"));
        }
        clauses.extend(links.iter().map(|link| format!("{link} is down")));
        clauses.join(", ")
    }
}

/// Returns the interface to blame if these corosync links of a node are faulty: their card, or their
/// VLAN interface if another link works over the same card. Returns the node if neither is known.
pub(crate) fn blamed_interface_or_node<'a>(
    scene: &Scene<'_>,
    name: &NodeName,
    links: impl IntoIterator<Item = &'a LinkNumber>,
) -> Element {
    let graph = scene.cluster.graph(scene.now);
    let faulty = Vec::from_iter(links.into_iter().map(|link| Purpose::Corosync(*link)));

    match graph
        .nodes
        .get(name)
        .and_then(|node| faulty_interface(node, &faulty))
    {
        Some(interface) => Element::Iface(name.clone(), interface),
        None => Element::Node(name.clone()),
    }
}

/// Returns the NIC or bond that all `faulty` corosync links share, or the top interface of the only
/// one if another link works over the same ports.
fn faulty_interface(node: &GraphNode, faulty: &[Purpose]) -> Option<IfaceName> {
    let mut stacks: Vec<&Stack> = Vec::new();
    for purpose in faulty {
        stacks.push(node.need(purpose)?.only_stack()?);
    }
    let (first, others) = stacks.split_first()?;

    let is_card_working = node
        .needs
        .iter()
        .filter(|need| matches!(need.purpose, Purpose::Corosync(_)))
        .filter(|need| !faulty.contains(&need.purpose))
        .any(|need| need.stacks().any(|stack| stack.shares_a_port_with(first)));
    if is_card_working {
        if !others.is_empty() {
            return None;
        }
        return first.top().cloned();
    }

    let card = first.card()?;
    let is_shared = others.iter().all(|stack| stack.card() == Some(card));
    is_shared.then(|| card.clone())
}

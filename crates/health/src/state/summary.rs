//! The health of a node as a whole.

use facts::name::NodeName;

use super::{Finding, Health, Severity, State, Status};
use crate::element::Element;
use crate::fault::{Fault, Kind, Seen};
use crate::world::input::Input;

impl Health<'_> {
    /// Returns a finding for each of the [`Self::faults`], in their order.
    pub fn findings(&self) -> Vec<Finding> {
        self.faults()
            .iter()
            .map(|fault| self.finding(fault))
            .collect()
    }

    /// Combines the parts that a node cannot do without, its missing inputs, and its share of the
    /// [`Self::findings`].
    pub fn node_summary(&self, name: &NodeName, findings: &[Finding]) -> Status {
        let parts = [Element::Node, Element::Membership, Element::Pmxcfs];
        let mut status = Status::worst(parts.map(|part| self.status(&part(name.clone()))));
        status.is_absent = false;

        if let Some(node) = self.world.node(name) {
            for (family, gap) in node.gaps() {
                let words = format!("cannot read its {}: {gap}", Input::of(family).name);
                status.add(State::Unknown, words);
            }

            // Less redundancy can be intended, so it counts only if it is a problem.
            for need in self.needs_of(name).filter(|need| !need.guests.is_empty()) {
                let part = self.traced_need_status(name, need);
                if !part.is_absent && !part.state.is_usable() {
                    status.include(part);
                }
            }
        } else if self.world.cluster.gone.contains(name) {
            // Its vote says nothing about the rest of a node that has no agent.
            status.include(self.silent_node_status(name));
        }

        for (fault, found) in self.faults().iter().zip(findings) {
            if let Some(state) = state_of(name, fault, found) {
                status.add(state, found.news.headline());
            }
        }
        status
    }
}

/// Returns what a fault makes of a node, if it concerns that node.
fn state_of(node: &NodeName, fault: &Fault, found: &Finding) -> Option<State> {
    if fault.properties().seen == Seen::Hint {
        return None;
    }
    if found.news.hurt.iter().any(|hurt| hurt.guest.node == *node) {
        return Some(State::Broken);
    }

    let is_shared = fault.at == Element::Cluster && found.severity > Severity::Info;
    if is_shared || matches!(fault.kind, Kind::Card(_)) {
        return found.nodes.contains(node).then_some(State::Degraded);
    }

    let is_own = fault.at.node() == Some(node);
    match found.severity {
        Severity::Info => None,
        Severity::Warning => is_own.then_some(State::Degraded),
        Severity::Critical => is_own.then_some(State::Broken),
    }
}

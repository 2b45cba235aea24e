//! The health of a node as a whole, for display. No incident or verdict depends on it.

use std::collections::BTreeMap;

use facts::name::NodeName;
use health::element::Element;
use health::state::{Health, State, Status};
use health::topology::GraphNode;

use crate::cause::Causes;
use crate::finding::{Finding, Severity};
use crate::network::is_fault;
use crate::rule::node::node_unreliable;

#[derive(Debug)]
pub struct NodeHealth {
    pub state: State,
    /// The reasons for the state, each once.
    pub problems: Vec<String>,
}

/// The current faults, by the nodes that they mark.
#[derive(Debug, Default)]
pub struct NodeFaults<'a>(BTreeMap<&'a NodeName, Vec<(State, &'a Finding)>>);

impl<'a> NodeFaults<'a> {
    /// Assigns each current fault to the nodes that it makes degraded or broken.
    pub fn new(found: &'a [Finding]) -> Self {
        let causes = Causes::among(found);

        let mut faults = Self::default();
        for fault in found.iter().filter(|finding| is_fault(finding)) {
            for hurt in &fault.text.hurt {
                faults.add_fault(&hurt.guest.node, State::Broken, fault);
            }

            match fault.subject.node() {
                Some(node) if fault.severity == Severity::Critical => {
                    faults.add_fault(node, State::Broken, fault);
                }
                Some(node) => faults.add_fault(node, State::Degraded, fault),
                // A dead node costs its peers a vote and a link, but nothing is wrong with them.
                None if fault.subject == Element::Margin || causes.cause_of(fault).is_some() => {}
                // Even a dead switch may cost a node only its redundancy.
                None => {
                    for node in &fault.nodes {
                        faults.add_fault(node, State::Degraded, fault);
                    }
                }
            }
        }

        // A bad record sends no alert, but must be seen.
        for finding in found {
            if finding.rule == node_unreliable::RULE
                && let Some(node) = finding.subject.node()
            {
                faults.add_fault(node, State::Degraded, finding);
            }
        }
        faults
    }

    fn add_fault(&mut self, node: &'a NodeName, state: State, fault: &'a Finding) {
        self.0.entry(node).or_default().push((state, fault));
    }

    /// Combines the node's faults with the states of the parts that it cannot do without.
    pub fn health_of(
        &self,
        health: &Health<'_>,
        name: &NodeName,
        traced: Option<&GraphNode>,
    ) -> NodeHealth {
        let mut node = NodeHealth {
            state: State::Working,
            problems: Vec::new(),
        };
        for part in [Element::Node, Element::Membership, Element::Pmxcfs] {
            node.merge_status(&health.status(&part(name.clone())));
        }

        for status in health.unread_for_guests(name) {
            node.merge_status(&status);
        }

        match traced.filter(|traced| traced.is_current) {
            Some(traced) => node.include_guest_needs(health, name, traced),
            None if node.state.is_usable() => {
                node.add_problem(State::Unknown, "its network is unknown")
            }
            None => {}
        }

        for (state, fault) in self.0.get(name).into_iter().flatten() {
            node.add_problem(*state, &fault.text.headline);
        }
        node
    }
}

impl NodeHealth {
    /// Adds the guests' networks and storages that do not work. Less redundancy can be intended, so
    /// it counts only if a rule finds it.
    fn include_guest_needs(&mut self, health: &Health<'_>, name: &NodeName, traced: &GraphNode) {
        for need in traced.needs_and_storages() {
            if need.guests.is_empty() {
                continue;
            }

            let status = health.traced_need_status(name, need);
            if !status.state.is_usable() {
                self.merge_status(&status);
            }
        }
    }

    /// Adopts the state and the problems of a part, unless it is absent or works.
    fn merge_status(&mut self, status: &Status) {
        if status.is_absent || status.state <= State::Assumed {
            return;
        }

        self.state = self.state.max(status.state);
        for problem in status.problems() {
            self.add_problem(status.state, problem);
        }
    }

    fn add_problem(&mut self, state: State, problem: &str) {
        self.state = self.state.max(state);
        if !self.problems.iter().any(|known| known == problem) {
            self.problems.push(problem.to_owned());
        }
    }
}

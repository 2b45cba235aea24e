//! Finds the nodes that an action relies on, among those that findings cast doubt on.

use std::collections::BTreeMap;

use super::case::Case;
use crate::finding::Finding;
use crate::placement::{Fate, Placement};
use crate::rule::{GateEffect, GatePolicy, When};
use crate::text::Text;
use facts::name::NodeName;
use health::cluster::witness;
use health::element::Element;
use health::whatif::{Certainty, Hypothesis, WhatIf};

/// The suspect nodes that the action relies on, each with the reason.
#[derive(Debug, Default)]
pub(super) struct Reliance(BTreeMap<NodeName, &'static str>);

impl Reliance {
    /// Finds out whether the action needs the votes of nodes with warning signs, and to which nodes
    /// it moves guests.
    pub(super) fn on_suspect_nodes(case: &Case<'_>, found: &[Finding]) -> Self {
        let mut suspects: Vec<&NodeName> = found.iter().filter_map(suspect_node).collect();
        suspects.retain(|name| !case.is_target(name));

        let mut reliance = Self::default();
        if suspects.is_empty() {
            return reliance;
        }

        for name in guest_destinations(case) {
            reliance.0.insert(name, "guests move to it");
        }

        let what_if = case.scene.what_if();
        if !what_if.is_ok_and(|mut what_if| keeps_quorum_without(case, &mut what_if, &suspects)) {
            for name in suspects {
                reliance.0.insert(name.clone(), "its vote is needed");
            }
        }
        reliance
    }

    fn why_node_is_needed(&self, finding: &Finding) -> Option<&'static str> {
        self.0.get(suspect_node(finding)?).copied()
    }

    pub(super) fn relies_on_node_of(&self, finding: &Finding) -> bool {
        self.why_node_is_needed(finding).is_some()
    }

    /// Returns the finding's text, with the reason why its node matters.
    pub(super) fn text_with_reliance(&self, finding: &Finding) -> Text {
        let mut text = finding.text.clone();
        if let Some(reason) = self.why_node_is_needed(finding) {
            text.headline = format!("{}, and {reason}", text.headline);
        }
        text
    }
}

/// Returns the finding's node if the finding warns only when an action needs that node.
fn suspect_node(finding: &Finding) -> Option<&NodeName> {
    let GateEffect::Counts { elsewhere, .. } = finding.rule.gate else {
        return None;
    };

    let policy = finding.policy_elsewhere.unwrap_or(elsewhere);
    let node = finding.subject.node();
    node.filter(|_| policy == GatePolicy::Warn(When::NodeIsNeeded))
}

/// Whether quorum survives the action even if the suspect nodes fail too.
pub(super) fn keeps_quorum_without(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    suspects: &[&NodeName],
) -> bool {
    let nodes = suspects.iter().map(|name| Element::Node((*name).clone()));
    let outcome = what_if.simulate(&Hypothesis::down(case.request.parts().chain(nodes)));
    outcome.is_ok_and(|outcome| outcome.is_quorum_kept() == Certainty::Yes)
}

/// Returns the nodes to which HA moves guests. Where its choice is unknown, all candidates count.
pub(super) fn guest_destinations(case: &Case<'_>) -> Vec<NodeName> {
    let mut receivers = Vec::new();
    let witness = witness::quorate(&case.fresh_nodes).into_iter().next();
    let Some(witness) = witness.filter(|_| case.request.action.stops_guests()) else {
        return receivers;
    };

    let mut placement = Placement::new(case.scene, &case.fresh_nodes, witness);
    for outcome in placement.evacuate(case.request, |node| case.is_out(node)) {
        match (outcome.fate, outcome.destination) {
            (Fate::Moves(_), Some(destination)) => receivers.push(destination),
            (Fate::Moves(_), None) => receivers.extend(outcome.candidates),
            _ => {}
        }
    }
    receivers
}

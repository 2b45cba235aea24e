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
use health::whatif::{Certainty, Hypothesis};

/// The doubted nodes that the action relies on, each with the reason.
#[derive(Debug, Default)]
pub(super) struct Reliance(BTreeMap<NodeName, &'static str>);

impl Reliance {
    pub(super) fn on_doubted_nodes(case: &Case<'_>, found: &[Finding]) -> Self {
        let mut doubted: Vec<&NodeName> = found.iter().filter_map(doubted_node).collect();
        doubted.retain(|name| !case.is_target(name));

        let mut reliance = Self::default();
        if doubted.is_empty() {
            return reliance;
        }

        for name in receivers(case) {
            reliance.0.insert(name, "guests move to it");
        }
        if !keeps_quorum_without(case, &doubted) {
            for name in doubted {
                reliance.0.insert(name.clone(), "its vote is needed");
            }
        }
        reliance
    }

    fn reason(&self, finding: &Finding) -> Option<&'static str> {
        self.0.get(doubted_node(finding)?).copied()
    }

    pub(super) fn includes(&self, finding: &Finding) -> bool {
        self.reason(finding).is_some()
    }

    /// Returns the finding's text, with the reason why its node matters.
    pub(super) fn explained(&self, finding: &Finding) -> Text {
        let mut text = finding.text.clone();
        if let Some(reason) = self.reason(finding) {
            text.headline = format!("{}, and {reason}", text.headline);
        }
        text
    }
}

fn doubted_node(finding: &Finding) -> Option<&NodeName> {
    let GateEffect::Counts { elsewhere, .. } = finding.rule.gate else {
        return None;
    };

    let policy = finding.policy_elsewhere.unwrap_or(elsewhere);
    let node = finding.subject.node();
    node.filter(|_| policy == GatePolicy::Warn(When::NodeIsNeeded))
}

/// Whether the sound nodes alone keep quorum during the action.
fn keeps_quorum_without(case: &Case<'_>, doubted: &[&NodeName]) -> bool {
    let Ok(mut what_if) = case.scene.what_if() else {
        return false;
    };

    let nodes = doubted.iter().map(|name| Element::Node((*name).clone()));
    let outcome = what_if.simulate(&Hypothesis::down(case.request.parts().chain(nodes)));
    outcome.is_ok_and(|outcome| outcome.is_quorum_kept() == Certainty::Yes)
}

/// Returns the nodes to which HA moves guests. Where its choice is unknown, all candidates count.
fn receivers(case: &Case<'_>) -> Vec<NodeName> {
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

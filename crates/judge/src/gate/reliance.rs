//! Finds the nodes that an action relies on, among those that are unwell or cannot be checked.

use std::collections::BTreeMap;

use super::case::Case;
use crate::finding::Finding;
use crate::rule::{GateEffect, GatePolicy, When};
use crate::text::Text;
use facts::name::NodeName;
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
        Self::on_nodes(case, &suspects)
    }

    fn on_nodes(case: &Case<'_>, suspects: &[&NodeName]) -> Self {
        let mut reliance = Self::default();
        if suspects.is_empty() {
            return reliance;
        }

        for name in case.guest_destinations() {
            reliance.0.insert(name.clone(), "guests move to it");
        }

        let what_if = case.scene.what_if();
        if !what_if.is_ok_and(|mut what_if| keeps_quorum_without(case, &mut what_if, suspects)) {
            for &name in suspects {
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

/// Returns why the action would not be safe without this node, which stays up.
pub(super) fn why_needed(case: &Case<'_>, name: &NodeName) -> Option<&'static str> {
    Reliance::on_nodes(case, &[name]).0.remove(name)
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

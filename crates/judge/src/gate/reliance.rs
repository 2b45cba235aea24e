//! Finds the nodes that an action relies on, among those that are unwell or cannot be checked.

use std::collections::BTreeMap;

use super::case::Case;
use crate::finding::Finding;
use crate::rule::{GateEffect, GatePolicy, When};
use crate::text::Text;
use facts::name::NodeName;
use health::element::Element;
use health::whatif::{Certainty, Hypothesis, WhatIf};

const VOTE_IS_NEEDED: &str = "its vote is needed";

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

        let why = match case.scene.what_if() {
            Ok(mut what_if) => why_quorum_needs(case, &mut what_if, suspects),
            Err(_) => Some(VOTE_IS_NEEDED),
        };
        if let Some(why) = why {
            for &name in suspects {
                reliance.0.insert(name.clone(), why);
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

/// Returns why a node would lose quorum if the suspect nodes failed during the action.
pub(super) fn why_quorum_needs(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    suspects: &[&NodeName],
) -> Option<&'static str> {
    let without = quorate_nodes_without(case, what_if, suspects);
    if without.is_empty() {
        return Some(VOTE_IS_NEEDED);
    }

    // In a routed ring, a majority can remain while the nodes between the two gaps are cut off.
    for name in quorate_nodes_without(case, what_if, &[]) {
        if !without.contains(&name) && !suspects.contains(&&name) {
            return Some("another node would reach the cluster only through it");
        }
    }
    None
}

/// Returns the nodes that are certain to keep quorum during the action if these nodes fail too.
fn quorate_nodes_without(
    case: &Case<'_>,
    what_if: &mut WhatIf,
    failed: &[&NodeName],
) -> Vec<NodeName> {
    let failed = failed.iter().map(|name| Element::Node((*name).clone()));
    let Ok(outcome) = what_if.simulate(&Hypothesis::down(case.request.parts().chain(failed)))
    else {
        return Vec::new();
    };

    let mut quorate = Vec::new();
    for partition in outcome.partitions {
        if partition.quorate == Certainty::Yes {
            quorate.extend(partition.nodes);
        }
    }
    quorate
}

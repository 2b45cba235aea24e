//! Turns the findings of the rules into faults, so that views read them as states.

use std::collections::BTreeSet;

use super::network::path_test_failed;
use super::node::node_unreliable;
use super::{FUNCTIONS, faults};
use crate::cause::Causes;
use crate::finding::{Finding, Severity};
use crate::scene::Scene;
use health::element::Element;
use health::fault::{Fault, Kind, RuleFault};
use health::purpose::Purpose;

/// Returns the scene with the faults that only rules have `found`. Every view starts from it.
pub fn diagnosed<'a>(scene: &Scene<'a>, found: &[Finding]) -> Scene<'a> {
    let causes = Causes::among(found);
    let mut faults = Vec::new();
    for finding in found {
        let is_of_rule = FUNCTIONS.iter().any(|(rule, _)| *rule == finding.rule)
            || finding.rule == faults::NEED_UNEXPLAINED;
        // A bad record sends no alert, but must be seen.
        let is_shown =
            (finding.is_fault() && !finding.is_settling) || finding.rule == node_unreliable::RULE;
        if !is_of_rule || !is_shown {
            continue;
        }

        // A dead node costs its peers a vote and a link, but nothing is wrong with them.
        let mut touches = touched(scene, finding);
        if finding.subject.node().is_none()
            && finding.subject != Element::Margin
            && causes.cause_of(finding).is_none()
        {
            touches.extend(finding.nodes.iter().cloned().map(Element::Node));
        }

        match finding.subject {
            Element::Service(_) | Element::Lrm(_) => touches.extend([Element::Ha]),
            Element::Ceph(_) => touches.extend([Element::CephCluster]),
            _ => {}
        }

        let kind = Kind::OfRule(RuleFault {
            headline: finding.text.headline.clone(),
            is_critical: finding.severity == Severity::Critical,
            touches,
            hurt: finding.text.hurt.clone(),
        });
        faults.push(Fault::new(finding.subject.clone(), kind));
    }
    scene.with_faults(faults)
}

/// Returns the elements that a finding names, and the needs that suffer with them.
pub fn touched(scene: &Scene<'_>, found: &Finding) -> BTreeSet<Element> {
    let mut elements = BTreeSet::from([found.subject.clone()]);
    elements.extend(found.symptoms.iter().chain(&found.impact).cloned());

    // A failed test or a lost VLAN says nothing about the interface's other networks.
    let names_needs = elements
        .iter()
        .any(|element| matches!(element, Element::Need(..) | Element::Vlan(..)));
    if found.rule != path_test_failed::RULE
        && (!names_needs || found.impact.contains(&found.subject))
    {
        for place in found.suspects.iter().chain([&found.subject]) {
            elements.extend(needs_through(scene, found, place));
        }
    }

    if let Element::Storage(id) = &found.subject {
        for node in &found.nodes {
            elements.insert(Element::Need(node.clone(), Purpose::Storage(id.clone())));
        }
    }

    // Their states are those of the votes.
    elements.retain(|element| !matches!(element, Element::Cluster | Element::Margin));
    elements
}

fn needs_through(scene: &Scene<'_>, found: &Finding, place: &Element) -> Vec<Element> {
    let mut needs = Vec::new();
    match place {
        Element::Iface(node, interface) => {
            for need in scene.world().graph.needs_of(node) {
                if need.stacks().any(|stack| stack.uses(interface)) {
                    needs.push(Element::Need(node.clone(), need.purpose.clone()));
                }
            }
        }
        Element::Network(link) | Element::Knet { link, .. } => {
            for node in &found.nodes {
                needs.push(Element::Need(node.clone(), Purpose::Corosync(*link)));
            }
        }
        _ => {}
    }
    needs
}

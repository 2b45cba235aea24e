//! Presents the faults of the diagnosis as findings, for the incidents and the gate.

mod maintenance;
mod names;

use std::collections::BTreeSet;

use super::corosync::rejoin::rejoin_risks;
use super::link::port_down::is_direct_cable;
use super::network::stack::Damage;
use super::{touched, with_rule_defaults};
use crate::finding::{Finding, Severity};
use crate::rule_spec::GatePolicy;
use crate::scene::Scene;
use crate::text::Text;
use health::fault::{Fault, HostFault, Kind, LinkFault};
use health::panic_guard::PanicGuard;
use health::state::Problem;
use health::words;

pub use names::*;

/// Returns a finding for each fault that has a name. If several show one thing, the first counts.
pub(super) fn evaluate(scene: &Scene<'_>, guard: &mut PanicGuard) -> Vec<Finding> {
    let mut found = guard.run("maintenance", || maintenance::evaluate(scene));
    let mut known = BTreeSet::new();
    for fault in guard.run("faults", || scene.health().faults()) {
        let finding = guard.run("the effects of a fault", || {
            finding_of(scene, fault).filter(|_| !has_better_finding(fault, scene))
        });
        found.extend(finding.filter(|finding| known.insert((finding.rule, &fault.at))));
    }
    found
}

/// Reports what guests have lost, unless something that was `found` is about it.
pub(super) fn unexplained_harm(scene: &Scene<'_>, found: &[Finding]) -> Vec<Finding> {
    let faults = scene.health().unexplained_harm(|need| {
        let mut told = found
            .iter()
            .filter(|finding| finding.is_fault() || finding.is_plan());
        told.any(|finding| {
            touched(scene, finding)
                .iter()
                .any(|element| element.holds(need))
        })
    });
    faults
        .iter()
        .filter_map(|fault| finding_of(scene, fault))
        .collect()
}

pub(super) fn finding_of(scene: &Scene<'_>, fault: &Fault) -> Option<Finding> {
    let problem = scene.health().problem(fault);
    let rule = rule_of(&problem)?;
    Some(with_rule_defaults(rule, finding(problem)))
}

/// Whether a rule tells more about the same fault.
fn has_better_finding(fault: &Fault, scene: &Scene<'_>) -> bool {
    let Some(node) = fault.at.node().and_then(|name| scene.node(name)) else {
        return false;
    };

    match &fault.kind {
        // `port-down` names both ends of a cable that leads straight to another node.
        Kind::Link(kind @ LinkFault::LacksPorts(_)) => {
            let ports = kind.ports();
            !ports.is_empty() && ports.iter().all(|port| is_direct_cable(&node, port))
        }
        // A bad file is the reason why corosync did not reload it.
        Kind::Host(HostFault::Drifted(_)) => {
            let risks = rejoin_risks(scene);
            risks
                .iter()
                .any(|risk| risk.is_certain && risk.node == node.name())
        }
        _ => false,
    }
}

fn finding(problem: Problem<'_>) -> Finding {
    let fault = problem.fault;
    let words = words::describe(fault);
    let mut text = Text::new(words.headline, words.detail);
    if fault.at.node().is_some() {
        let lost = problem.lost_needs.iter().map(|(_, need)| *need);
        text = text.and(&Damage(lost.collect()).describe());
    }
    if problem.is_recovering {
        text = text.and("the node or its network has just come back");
    }
    text.hurt = problem.hurt;

    let mut found = Finding::new(problem.severity, fault.at.clone(), text)
        .with_symptoms(problem.shows_at)
        .impact(problem.explains)
        .affects(problem.nodes)
        .identified_by(extent(&fault.kind))
        .delay(fault.delay())
        .remedy_in_steps(words.fix)
        .undo(words.undo);
    // The nodes take turns to ask Ceph.
    found.is_over_by_any = matches!(fault.kind, Kind::Ceph(_));
    if problem.severity == Severity::Info {
        found = found.counts_elsewhere(GatePolicy::Note);
    }
    if let (Kind::Link(kind), Some((node, name))) = (&fault.kind, fault.at.interface())
        && let Some(value) = kind.remembered_value(name)
    {
        found = found.recalls(node, value);
    }

    // The words describe the first reading of each node. Others are only compared with a port.
    for (node, family) in &fault.witnesses {
        let is_peer = fault.at.interface().is_some_and(|(owner, _)| owner != node);
        if is_peer || found.reporters().contains(node) {
            found.other_inputs.push((node.clone(), *family));
            continue;
        }
        for reading in &words.evidence {
            found = found.with_evidence(node, *family, reading);
        }
    }
    found
}

/// Returns a number that tells two faults of one element apart. An accepted fault warns again when
/// it changes.
fn extent(kind: &Kind) -> Option<u32> {
    match kind {
        Kind::Link(LinkFault::Slow { mbps, .. }) => Some(*mbps),
        Kind::Link(LinkFault::LacksPorts(count)) if count.refused.is_empty() => {
            u32::try_from(count.working).ok()
        }
        Kind::Link(LinkFault::LacpSplit { partners, .. }) => u32::try_from(partners.len()).ok(),
        Kind::Host(HostFault::Fails { first, .. }) => Some(first.kind as u32),
        _ => None,
    }
}

#[cfg(test)]
mod tests;

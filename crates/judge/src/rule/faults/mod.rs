//! Presents the faults of the diagnosis as findings, for the incidents and the gate.

use std::collections::BTreeSet;

use super::link::port_down::is_direct_cable;
use super::network::stack::Damage;
use crate::finding::{Finding, Severity};
use crate::rule_spec::*;
use crate::scene::Scene;
use crate::text::Text;
use health::fault::{Fault, Kind, LacpWait};
use health::state::Problem;
use health::words;

/// Something in use has fewer or worse paths, which matters for work on any other node.
pub(super) const REDUNDANCY: Rule = Rule {
    name: "",
    page: "",
    recovery: "",
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
};
/// The same, counted over some minutes. It cannot be accepted, because it can get worse unnoticed.
const UNSTABLE: Rule = Rule {
    input: RuleInput::Rates,
    acceptable: false,
    ..REDUNDANCY
};
const CAPACITY: Rule = Rule {
    gate: warns_elsewhere(When::TrafficMoves),
    ..REDUNDANCY
};
const FAILOVER: Rule = Rule {
    urgency: Urgency::WeakPoint,
    gate: warns_elsewhere(When::PathGoesDown),
    ..REDUNDANCY
};

const fn warns_elsewhere(when: When) -> GateEffect {
    GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(when),
    }
}

macro_rules! rules {
    ($($id:ident: $name:literal, $class:ident, $recovery:literal;)+) => {
        $(pub const $id: RuleId = RuleId::new(&Rule {
            name: $name,
            page: include_str!(concat!("../../../../../docs/rules/", $name, ".md")),
            recovery: $recovery,
            ..$class
        });)+

        pub(super) const ALL: &[RuleId] = &[$($id,)+];
    };
}

rules! {
    BOND_DOWN: "bond-down", REDUNDANCY, "the bond carries traffic again";
    BOND_FLAPPING: "bond-flapping", UNSTABLE, "the bond is stable again";
    BOND_NO_LACP_PARTNER: "bond-no-lacp-partner", REDUNDANCY, "LACP is answered again";
    BOND_LACP_MISMATCH: "bond-lacp-mismatch", REDUNDANCY, "LACP is in sync again";
    BOND_DEGRADED: "bond-degraded", REDUNDANCY, "all ports are up again";
    BOND_NO_MONITORING: "bond-no-monitoring", FAILOVER, "the bond monitors its ports";
    LINK_HUNG: "link-hung", REDUNDANCY, "the card has stopped hanging";
    LINK_FLAPPING: "link-flapping", UNSTABLE, "the link is stable again";
    LINK_ERRORS: "link-errors", UNSTABLE, "the errors have stopped";
    LINK_SLOW: "link-slow", CAPACITY, "the link runs at its usual speed";
}

/// Returns the name under which a fault is reported. `None` if `port-down` reports it.
fn rule_of(kind: &Kind) -> Option<RuleId> {
    Some(match kind {
        Kind::NoLink { .. } => return None,
        Kind::LacksPorts(count) if count.is_enough() => BOND_DEGRADED,
        Kind::LacksPorts(_) => BOND_DOWN,
        Kind::Hung(_) => LINK_HUNG,
        Kind::Flaps { ports, .. } if ports.is_empty() => LINK_FLAPPING,
        Kind::Flaps { .. } | Kind::FailsOver(_) => BOND_FLAPPING,
        Kind::HalfDuplex | Kind::Errors(_) | Kind::Overflows { .. } => LINK_ERRORS,
        Kind::Slow { .. } => LINK_SLOW,
        Kind::Unmonitored => BOND_NO_MONITORING,
        Kind::PortUnanswered(_) | Kind::BondUnanswered { .. } => BOND_NO_LACP_PARTNER,
        Kind::LacpSplit { .. } | Kind::Churned { .. } => BOND_LACP_MISMATCH,
    })
}

/// Returns the findings with this name. If several comparisons show one fault, the first counts.
pub(super) fn evaluate(rule: RuleId, scene: &Scene<'_>) -> Vec<Finding> {
    let health = scene.health();
    let (mut found, mut subjects) = (Vec::new(), BTreeSet::new());
    for fault in health.faults() {
        if rule_of(&fault.kind) == Some(rule)
            && !lacks_only_direct_cables(fault, scene)
            && subjects.insert(&fault.at)
        {
            found.push(finding(health.problem(fault)));
        }
    }
    found
}

/// Whether all lost ports of a bond lead straight to other nodes. `port-down` then names both ends.
fn lacks_only_direct_cables(fault: &Fault, scene: &Scene<'_>) -> bool {
    let (Kind::LacksPorts(_), Some(node)) = (&fault.kind, scene.node(&fault.at.0)) else {
        return false;
    };

    let ports = fault.ports();
    !ports.is_empty() && ports.iter().all(|port| is_direct_cable(&node, port))
}

fn finding(problem: Problem<'_>) -> Finding {
    let fault = problem.fault;
    let (node, name) = &fault.at;
    let (predicate, detail) = (words::predicate(&fault.kind), words::detail(&fault.kind));
    let text = Text::new(format!("{name} of {node} {predicate}"), detail)
        .and(&Damage(problem.lost_needs).describe());

    let mut found = Finding::new(problem.severity, fault.element(), text)
        .with_symptoms(problem.shows_at)
        .impact(problem.explains)
        .remedy(words::fix(fault))
        .undo(words::undo(fault));
    if problem.severity == Severity::Info {
        found = found.counts_elsewhere(GatePolicy::Note);
    }
    if let Some(value) = fault.remembered_value() {
        found = found.recalls(node, value);
    }
    if let Some(((witness, family), others)) = fault.witnesses.split_first() {
        found = found.with_evidence(witness, *family, words::evidence(fault));
        found.other_inputs = others.to_vec();
    }

    match &fault.kind {
        Kind::PortUnanswered(wait) | Kind::BondUnanswered { wait, .. } => found.delay(match wait {
            LacpWait::Over => Delay::SPREAD,
            _ => Delay::CONFIRM.after_timer(wait.ms()),
        }),
        Kind::LacksPorts(count) if !count.refused.is_empty() => found.delay(Delay::SPREAD),
        // An accepted fault warns again when these change.
        Kind::Slow { mbps, .. } => found.identified_by([*mbps]),
        Kind::LacksPorts(count) => found.identified_by(u32::try_from(count.working)),
        Kind::LacpSplit { partners, .. } => found.identified_by(u32::try_from(partners.len())),
        _ => found,
    }
}

#[cfg(test)]
mod tests;

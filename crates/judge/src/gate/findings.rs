//! The effect of the rules' findings on a verdict.
//!
//! Each finding is weighed alone, by the [`GateEffect`] of its rule, the request and the facts. So one more finding never
//! improves a verdict. Grouping under a cause only shortens the list of reasons.

use super::case::Case;
use super::reliance::Reliance;
use super::verdict::Reason;
use crate::answer::Answer;
use crate::cause::Causes;
use crate::finding::{Finding, Severity};
use crate::kind::ReasonKind;
use crate::lease::accepted::Acceptance;
use crate::request::Action;
use crate::rule::{GateEffect, GatePolicy, When};
use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use health::element::Element;

struct WeighedFinding<'a> {
    finding: &'a Finding,
    kind: ReasonKind,
    answer: Answer,
    acceptance: Option<&'a Acceptance>,
}

pub(super) fn evaluate(case: &Case<'_>, found: &[Finding], reasons: &mut Vec<Reason>) {
    let reliance = Reliance::on_suspect_nodes(case, found);
    let weighed: Vec<_> = found
        .iter()
        .filter_map(|finding| weigh(case, finding, &reliance))
        .collect();
    let causes = Causes::among(weighed.iter().map(|entry| entry.finding));

    for entry in &weighed {
        // Omit a finding if its cause is listed with an answer at least as bad. Blockers are always
        // listed.
        if entry.answer < Answer::NoGo
            && let Some(cause) = causes.cause_of(entry.finding)
            && let Some(cause) = weighed.iter().find(|other| other.finding == cause)
            && cause.answer >= entry.answer
        {
            continue;
        }

        let subject = entry.finding.subject.clone();
        let text = reliance.text_with_reliance(entry.finding);
        let reason = Reason::new(entry.answer, entry.kind, subject, text);
        let mut reason = case.with_finding_details(reason, entry.finding);
        if let Some(acceptance) = entry.acceptance {
            super::accepting::apply(acceptance, &mut reason);
        }
        reasons.push(reason);
    }
}

/// Decides how much the finding counts in the verdict. Returns `None` if the verdict omits it.
fn weigh<'a>(
    case: &Case<'a>,
    finding: &'a Finding,
    reliance: &Reliance,
) -> Option<WeighedFinding<'a>> {
    let (kind, policy) = policy_for(case, finding)?;
    let (kind, answer, when) = match policy {
        GatePolicy::BlockIfCritical(when) if finding.severity < Severity::Critical => {
            (ReasonKind::Fault, Answer::Warn, when)
        }
        GatePolicy::Block(when) | GatePolicy::BlockIfCritical(when) => (kind, Answer::NoGo, when),
        GatePolicy::WarnIfItLasts(_) if finding.is_settling => return None,
        GatePolicy::Warn(when) | GatePolicy::WarnIfItLasts(when) => (kind, Answer::Warn, when),
        GatePolicy::Note => (kind, Answer::Go, When::Always),
    };

    let mut weighed = WeighedFinding {
        finding,
        kind,
        answer: Answer::Go,
        acceptance: None,
    };
    if answer > Answer::Go && policy_applies(case, when, reliance.relies_on_node_of(finding)) {
        if let Some(leases) = case.scene.leases {
            weighed.acceptance = leases
                .accepted()
                .covering_finding(finding, case.scene.now.unix_ms);
        }
        if weighed.acceptance.is_none() {
            weighed.answer = answer;
        }
    }
    Some(weighed)
}

/// Chooses among the rule's policies, by whether the finding is about a target.
fn policy_for(case: &Case<'_>, finding: &Finding) -> Option<(ReasonKind, GatePolicy)> {
    let is_subject = finding
        .subject
        .nodes()
        .into_iter()
        .any(|node| case.is_target(node));

    match finding.rule.gate {
        GateEffect::Ignore => None,
        _ if is_absence_of_nodes(case, finding) => None,
        GateEffect::Note(kind) => Some((kind, GatePolicy::Note)),
        // Nothing in use is affected.
        GateEffect::Counts { kind, .. } if finding.severity == Severity::Info => {
            Some((kind, GatePolicy::Note))
        }
        GateEffect::Counts {
            kind, on_target, ..
        } if is_subject => Some((kind, on_target)),
        GateEffect::Counts {
            kind, elsewhere, ..
        } => Some((kind, finding.policy_elsewhere.unwrap_or(elsewhere))),
        GateEffect::CountsOnAffected { kind, on_target } => {
            if is_subject || finding.nodes.iter().any(|node| case.is_target(node)) {
                Some((kind, on_target))
            } else {
                Some((kind, GatePolicy::Note))
            }
        }
    }
}

/// Whether the request is of the kind for which a finding's policy counts.
fn policy_applies(case: &Case<'_>, when: When, is_node_needed: bool) -> bool {
    let request = case.request;
    let is_done_to_nodes = !request.nodes.is_empty();
    let restarts = is_done_to_nodes && request.action.stops_guests();
    let path_goes_down = !request.elements.is_empty();

    match when {
        When::Always => true,
        When::NodeRestarts => restarts,
        When::NetworkChanges => is_done_to_nodes && request.action == Action::Network,
        When::PathGoesDown => path_goes_down,
        When::NodeIsNeeded => is_node_needed,
        When::TrafficMoves => {
            path_goes_down
                || (restarts && request.nodes.iter().any(|name| may_run_guests(case, name)))
        }
    }
}

fn may_run_guests(case: &Case<'_>, name: &NodeName) -> bool {
    let Some(node) = case.node(name) else {
        return true;
    };
    let Some(guests) = node.guests() else {
        return true;
    };

    guests.here.iter().any(|guest| guest.running != Some(false))
        || !node.is_fully_read(Family::Guests)
}

/// Whether the finding only reports that nodes outside the membership are unreachable.
///
/// The `members` check already judges those nodes, and an operator may have accepted that one is
/// off.
fn is_absence_of_nodes(case: &Case<'_>, finding: &Finding) -> bool {
    !finding.shows_at.is_empty()
        && finding
            .shows_at
            .iter()
            .all(|element| belongs_to_absent_node(case, element))
}

/// Whether the element belongs to a silent node outside the membership, or is a corosync connection
/// of any node outside it.
fn belongs_to_absent_node(case: &Case<'_>, element: &Element) -> bool {
    let is_connection = matches!(element, Element::Knet { .. });
    let mut nodes = element.nodes().into_iter();
    nodes.any(|node| (is_connection || case.node(node).is_none()) && case.is_out(node))
}

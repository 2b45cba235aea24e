//! Grants, revokes and applies acceptances: an operator's decision to tolerate a known problem
//! until a date. See [`crate::lease::accepted`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::case::Case;
use super::ceph::acceptable_checks;
use super::outcome::RequestOutcome;
use super::verdict::Reason;
use crate::answer::Answer;
use crate::cause::Causes;
use crate::finding::Finding;
use crate::kind::ReasonKind;
use crate::lease::accepted::{
    Acceptance, AcceptedFinding, CONDITIONS, MAX_ACCEPTED, MAX_ACCEPTED_S,
};
use crate::lease::{Leases, clock};
use crate::request::{Action, Request};
use crate::rule::{self, RuleId};
use crate::scene::Scene;
use facts::report::Facts as _;
use health::element::Element;
use health::topology::{SharedService, claims};

/// Downgrades the warnings and blockers that an operator has accepted to notes.
pub(super) fn evaluate(case: &Case<'_>, reasons: &mut [Reason]) {
    let mut ceph_warnings: Option<BTreeSet<Element>> = None;
    for reason in reasons {
        if reason.answer != Answer::Warn && reason.answer != Answer::NoGo {
            continue;
        }
        let Some(acceptance) = case.accepted(&reason.key()) else {
            continue;
        };

        // An accepted warning of Ceph can have become an error.
        if reason.kind == ReasonKind::CephHealth {
            let warnings = ceph_warnings.get_or_insert_with(|| acceptable_checks(case));
            if !warnings.contains(&reason.subject) {
                continue;
            }
        }
        apply(acceptance, reason);
    }
}

/// Downgrades a reason to a note, and adds the acceptance's details to its text.
pub(super) fn apply(acceptance: &Acceptance, reason: &mut Reason) {
    reason.answer = Answer::Go;
    reason.text = acceptance.annotate(reason.text.clone());
}

/// A request to accept a problem, as the person typed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptRequest {
    /// The kind of problem to accept, as named in the verdict's JSON.
    pub kind: String,
    /// The node, switch, guest or other part that has the problem, as the verdict names it.
    pub subject: String,
    pub until_unix_ms: i64,
    pub reason: String,
    pub by: String,
}

/// Returns the acceptance to store, or a refusal. Only a current problem can be accepted, so that a
/// typo cannot accept a future one.
pub fn accept(
    scene: &Scene<'_>,
    found: &[Finding],
    leases: &Leases,
    asked: &AcceptRequest,
) -> Result<Acceptance, RequestOutcome> {
    let now_unix_ms = scene.now.unix_ms;
    let kind = parse_acceptable_kind(&asked.kind)?;
    let problems = current_problems(scene, found, kind);
    let named = problems
        .iter()
        .find(|(subject, _)| subject_has_name(subject, &asked.subject));
    let Some((subject, findings)) = named else {
        let problem = format!(
            "nothing to accept: {:?} has no {} now",
            asked.subject,
            kind.name()
        );
        return Err(RequestOutcome::refused(with_suggestions(
            &problem,
            problems.keys(),
        )));
    };

    let longest_ms = now_unix_ms.saturating_add(MAX_ACCEPTED_S * 1_000);
    if asked.until_unix_ms <= now_unix_ms || asked.until_unix_ms > longest_ms {
        return Err(RequestOutcome::refused(format!(
            "cannot accept until {}: the end must be in the future, at most {} days away",
            clock(asked.until_unix_ms),
            MAX_ACCEPTED_S / 86_400
        )));
    }
    if leases.accepted().is_full_for(kind, subject, now_unix_ms) {
        return Err(RequestOutcome::refused(format!(
            "{MAX_ACCEPTED} conditions are accepted already; revoke one first"
        )));
    }
    Ok(Acceptance {
        kind,
        subject: subject.clone(),
        findings: findings.clone(),
        by: asked.by.clone(),
        reason: asked.reason.clone(),
        until_unix_ms: asked.until_unix_ms,
    })
}

/// Returns what to accept so that the findings of one incident become notes, as far as their rules allow.
/// `own` are these findings, the cause first.
pub fn acceptable(
    scene: &Scene<'_>,
    found: &[Finding],
    own: &[&Finding],
) -> BTreeSet<(ReasonKind, Element)> {
    let mut keys = BTreeSet::new();
    let mut covered: Vec<AcceptedFinding> = Vec::new();

    for finding in own {
        let kind = if finding.rule == crate::rule::faults::NODE_LEFT {
            Some(ReasonKind::NodeDown)
        } else {
            acceptable_kind_of_rule(finding.rule)
        };

        if let Some(kind) = kind
            && !covered.iter().any(|accepted| accepted.covers(finding))
            && let Some(findings) = current_problems(scene, found, kind).remove(&finding.subject)
        {
            keys.insert((kind, finding.subject.clone()));
            covered.extend(findings);
        }
    }
    keys
}

/// Returns all findings that accepting these warnings would cover.
pub fn covered_by(
    scene: &Scene<'_>,
    found: &[Finding],
    warnings: &BTreeSet<(ReasonKind, Element)>,
) -> Vec<AcceptedFinding> {
    let mut covered = Vec::new();
    for (kind, subject) in warnings {
        let findings = current_problems(scene, found, *kind).remove(subject);
        covered.extend(findings.unwrap_or_default());
    }
    covered
}

/// Finds the acceptance to revoke.
pub fn revoke_acceptance<'a>(
    leases: &'a Leases,
    kind_named: &str,
    subject: &str,
    now_unix_ms: i64,
) -> Result<&'a Acceptance, RequestOutcome> {
    let kind = parse_acceptable_kind(kind_named)?;
    let mut candidates = Vec::from_iter(leases.accepted().at(now_unix_ms));
    candidates.retain(|acceptance| acceptance.kind == kind);
    if let Some(&acceptance) = candidates
        .iter()
        .find(|acceptance| subject_has_name(&acceptance.subject, subject))
    {
        return Ok(acceptance);
    }

    let problem = format!(
        "nothing to revoke: {} of {subject:?} is not accepted",
        kind.name()
    );
    let subjects = candidates.iter().map(|acceptance| &acceptance.subject);
    Err(RequestOutcome::refused(with_suggestions(
        &problem, subjects,
    )))
}

/// Parses the name of a reason kind, and refuses it unless operators can accept that kind.
fn parse_acceptable_kind(named: &str) -> Result<ReasonKind, RequestOutcome> {
    let of_rules = rule::all().filter_map(acceptable_kind_of_rule);
    let kinds: BTreeSet<ReasonKind> = of_rules.chain(CONDITIONS).collect();
    if let Some(&kind) = kinds.iter().find(|kind| kind.name() == named) {
        return Ok(kind);
    }

    let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
    Err(RequestOutcome::refused(format!(
        "{named:?} cannot be accepted; choose from {}",
        names.join(", ")
    )))
}

/// Returns the reason kind under which an operator can accept this rule's findings, or `None` if
/// they cannot be accepted.
fn acceptable_kind_of_rule(rule: RuleId) -> Option<ReasonKind> {
    rule.gate.counts_as().filter(|_| rule.acceptable)
}

/// Whether `name` names the subject. A guest also matches its bare number.
fn subject_has_name(subject: &Element, name: &str) -> bool {
    let is_number = matches!(subject, Element::Guest(number) if number.to_string() == name);
    is_number || subject.to_string() == name
}

fn with_suggestions<'a>(problem: &str, subjects: impl Iterator<Item = &'a Element>) -> String {
    let subjects: Vec<String> = subjects.map(ToString::to_string).collect();
    match subjects.as_slice() {
        [] => problem.to_owned(),
        some => format!("{problem}. Did you mean {}?", some.join(", ")),
    }
}

/// The subjects that have this kind of problem now, each with the findings that accepting it would cover.
fn current_problems(
    scene: &Scene<'_>,
    found: &[Finding],
    kind: ReasonKind,
) -> BTreeMap<Element, Vec<AcceptedFinding>> {
    let nobody = Request::of_nodes([], Action::Upgrade);
    let case = Case::new(scene, &nobody, false);

    let subjects: Vec<Element> = match kind {
        ReasonKind::NodeDown => case
            .names
            .iter()
            .filter(|(id, _)| case.is_member(*id) == Some(false))
            .map(|(_, name)| Element::Node(name.clone()))
            .collect(),
        ReasonKind::CanaryFailed => scene
            .leases
            .into_iter()
            .flat_map(|leases| leases.regressions())
            .map(|regression| Element::Node(regression.node.clone()))
            .collect(),
        ReasonKind::NoBackupSeen => case
            .fresh_nodes
            .iter()
            .filter_map(|node| node.guests())
            .flat_map(|guests| &guests.here)
            .map(|guest| Element::Guest(guest.id))
            .collect(),
        ReasonKind::CephHealth => acceptable_checks(&case).into_iter().collect(),
        ReasonKind::CollectorHere => {
            let hosts = claims(
                scene.cluster,
                scene.now,
                scene.site,
                SharedService::Collector,
            );
            hosts.into_iter().map(Element::Node).collect()
        }
        _ => return problems_found_by_rules(found, kind),
    };
    subjects
        .into_iter()
        .map(|subject| (subject, Vec::new()))
        .collect()
}

/// Groups the acceptable findings of this kind by subject, each with the findings that it causes.
fn problems_found_by_rules(
    found: &[Finding],
    kind: ReasonKind,
) -> BTreeMap<Element, Vec<AcceptedFinding>> {
    let acceptable = Vec::from_iter(found.iter().filter(|finding| finding.rule.acceptable));
    let causes = Causes::among(acceptable.iter().copied());

    let mut problems: BTreeMap<Element, Vec<AcceptedFinding>> = BTreeMap::new();
    for &finding in &acceptable {
        if acceptable_kind_of_rule(finding.rule) != Some(kind) {
            continue;
        }

        // Accepting a dead switch includes the bonds that it has degraded.
        let covered = problems.entry(finding.subject.clone()).or_default();
        for &other in &acceptable {
            if other == finding
                || finding.explains(other)
                || causes.cause_of(other) == Some(finding)
            {
                covered.push(AcceptedFinding::from(other));
            }
        }
    }
    problems
}

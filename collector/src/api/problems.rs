//! Converts problems to protobuf messages, combining their stored state with the current findings.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use alerts::alert::{Alerts, MessageKind};
use alerts::problem::{CloseReason, FindingRecord, Line, Problem};
use health::cluster::ConnectionState;
use health::state::HurtGuest;
use judge::finding::Finding;
use proto::fact::family_to_wire;
use proto::v1;
use views::convert::FromModel;
use views::convert::IntoMessage as _;

use crate::api::alerts::mute_message;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::view::ClusterView;

/// Returns the open problems, followed by the closed ones (newest first) if requested.
pub(crate) fn problems(view: &ClusterView, with_closed: bool, now: Now) -> Vec<v1::Problem> {
    let mut problems = view.problems.all();
    problems.retain(|problem| with_closed || problem.is_open());
    problems.sort_by_key(|problem| problem.closed_unix_ms().map(Reverse));

    problems
        .iter()
        .map(|problem| problem_message(view, problem, now))
        .collect()
}

/// Returns the node resets (self-fencing) that open problems predict.
pub(crate) fn pending_reset(view: &ClusterView) -> Option<v1::PendingReset> {
    let mut predictions = Vec::new();
    for record in view.problems.open() {
        if let Some(found) = record.finding(&view.found) {
            predictions.extend(found.prediction.as_deref().cloned());
            continue;
        }

        // A node that reports and no longer has the finding is safe. A silent one is not.
        if let Some(mut prediction) = record.details.prediction.as_deref().cloned() {
            prediction.boot_ids.retain(|name, _| {
                let node = view.nodes.get(name);
                node.is_some_and(|node| node.connection != ConnectionState::Connected)
            });
            if !prediction.boot_ids.is_empty() {
                predictions.push(prediction);
            }
        }
    }
    views::convert::pending_reset(&predictions)
}

/// Converts an open finding of the collector itself. No command takes its number, so that is left out.
pub(crate) fn collector_problem(record: &FindingRecord, findings: &[Finding]) -> v1::Problem {
    let (news, found) = (record.news(findings), record.finding(findings));
    v1::Problem {
        rule: record.rule.name.to_owned(),
        subject: Some((&record.subject).into_message()),
        severity: v1::Severity::from_model(record.details.severity).into(),
        headline: news.title(),
        cause: news.cause_line(),
        findings: Vec::from_iter(found.map(|found| v1::ProblemFinding {
            remarks: found.remarks.clone(),
            ..v1::ProblemFinding::default()
        })),
        opened_unix_ms: record.since_unix_ms(),
        is_found: found.is_some(),
        step: found.map(|_| news.step_line()).unwrap_or_default(),
        ..v1::Problem::default()
    }
}

fn problem_message(view: &ClusterView, problem: &Problem<'_>, now: Now) -> v1::Problem {
    let cause = problem.line_of(problem.cause);
    let lead = problem.line_of(problem.lead);
    let found = cause.finding(&view.found);
    let news = problem.describe(problem.lead, &view.found);
    let impact = problem.impact_since(problem.lead, i64::MIN);

    let mut periods = Vec::new();
    for (opened_unix_ms, closed_unix_ms) in problem.periods() {
        periods.push(v1::ProblemPeriod {
            opened_unix_ms,
            closed_unix_ms,
        });
    }
    let history = problem.cause.lines.iter().map(|line| v1::ProblemUpdate {
        at_unix_ms: line.at_unix_ms,
        sentence: line.sentence.clone(),
    });

    let is_found = found.is_some() || lead.finding(&view.found).is_some();
    let (unconfirmed, recovery) = if is_found {
        (None, None)
    } else {
        let mut records = lead.records.iter().chain(&cause.records);
        let unconfirmed = records.find_map(|record| view.unconfirmed.get(&record.id));
        (unconfirmed.cloned(), recovery_text(view, &lead))
    };
    let lines = problem.lines();

    let mut hurt = news.hurt.clone();
    if !problem.is_open() {
        HurtGuest::add_to(&mut hurt, &problem.hurt_guests());
    }

    v1::Problem {
        number: problem.number,
        former_numbers: problem.former_numbers(),
        rule: problem.cause.rule.name.to_owned(),
        nodes: affected_nodes(view, problem),
        subject: Some((&problem.cause.subject).into_message()),
        severity: v1::Severity::from_model(lead.severity(&view.found)).into(),
        people: views::convert::people(&news.people),
        headline: news.title(),
        cause: news.cause_line(),
        guests: views::convert::guests(&hurt),
        findings: lines
            .iter()
            .map(|line| finding_message(view, line))
            .collect(),
        opened_unix_ms: problem.opened_unix_ms(),
        closed_unix_ms: problem.closed_unix_ms(),
        recurrences: u32::try_from(periods.len().saturating_sub(1)).unwrap_or(u32::MAX),
        history: history.collect(),
        is_found,
        unconfirmed,
        recovery,
        evidence: evidence_messages(view, problem, found.as_ref(), now),
        step: if is_found {
            news.step_line()
        } else {
            String::new()
        },
        mute: view
            .alerts
            .mute_of(problem, &view.found, now.unix_ms)
            .map(mute_message),
        deliveries: alert_deliveries(&view.alerts, problem),
        periods,
        lasted_ms: impact.lasted_ms.unsigned_abs(),
        cost: impact.cost.sentences(),
    }
}

/// Converts a finding, together with the same finding on other nodes, to one protobuf message.
fn finding_message(view: &ClusterView, line: &Line<'_>) -> v1::ProblemFinding {
    let news = line.news(&view.found);
    let subjects = line
        .records
        .iter()
        .map(|record| (&record.subject).into_message());
    v1::ProblemFinding {
        rule: line.first.rule.name.to_owned(),
        subjects: subjects.collect(),
        severity: v1::Severity::from_model(line.severity(&view.found)).into(),
        people: views::convert::people(&news.people),
        headline: news.to_string(),
        remarks: line
            .finding(&view.found)
            .map(|it| it.remarks)
            .unwrap_or_default(),
        since_unix_ms: line.first.since_unix_ms(),
        is_over: !line.first.is_open(),
    }
}

/// Returns the nodes that the problem affects. For an open problem, only its open findings count.
fn affected_nodes(view: &ClusterView, problem: &Problem<'_>) -> Vec<String> {
    let mut nodes = BTreeSet::new();
    for record in &problem.records {
        if record.is_open() == problem.is_open() {
            let found = record.finding(&view.found);
            nodes.extend(found.map_or(&record.details.nodes, |found| &found.nodes));
        }
    }
    nodes.iter().map(ToString::to_string).collect()
}

/// Returns the sentence that says what works again, once all findings in `line` have recovered.
fn recovery_text(view: &ClusterView, line: &Line<'_>) -> Option<String> {
    let has_recovered = line.records.iter().all(|record| match record.close_reason {
        Some(why) => why == CloseReason::NotFoundAnyMore,
        None => view.recovering.contains(&record.id),
    });
    (has_recovered && !line.first.details.recovery.is_empty()).then(|| line.recovery())
}

/// The alerts about a problem. Pending ones come last.
fn alert_deliveries(alerts: &Alerts, problem: &Problem<'_>) -> Vec<v1::AlertDelivery> {
    let mut deliveries = Vec::new();
    for record in &problem.records {
        for delivery in alerts.deliveries(record.id) {
            let delivery = v1::AlertDelivery {
                receiver: delivery.receiver.clone(),
                kind: alert_kind(delivery.kind).into(),
                at_unix_ms: Some(delivery.at_unix_ms),
                error: delivery.failure.clone(),
            };
            if !deliveries.contains(&delivery) {
                deliveries.push(delivery);
            }
        }
    }
    deliveries.sort_by_key(|delivery| delivery.at_unix_ms);

    for pending in alerts.pending() {
        let is_about_problem = problem
            .records
            .iter()
            .any(|record| pending.members.contains(&record.id));
        if is_about_problem {
            deliveries.extend(pending.to.iter().map(|receiver| v1::AlertDelivery {
                receiver: receiver.clone(),
                kind: alert_kind(pending.message.kind).into(),
                ..v1::AlertDelivery::default()
            }));
        }
    }
    deliveries
}

fn alert_kind(kind: MessageKind) -> v1::AlertKind {
    match kind {
        MessageKind::Opened => v1::AlertKind::Opened,
        MessageKind::Changed => v1::AlertKind::Changed,
        MessageKind::Located => v1::AlertKind::Located,
        MessageKind::Worse => v1::AlertKind::Worse,
        MessageKind::More => v1::AlertKind::More,
        MessageKind::Again => v1::AlertKind::Again,
        MessageKind::Reminder => v1::AlertKind::Reminder,
        MessageKind::Over => v1::AlertKind::Over,
        MessageKind::Joined => v1::AlertKind::Joined,
        MessageKind::Closed => v1::AlertKind::Closed,
        MessageKind::Weekly => v1::AlertKind::Weekly,
        // It belongs to no problem, so no problem lists it.
        MessageKind::Progress => v1::AlertKind::Unspecified,
    }
}

fn evidence_messages(
    view: &ClusterView,
    problem: &Problem<'_>,
    found: Option<&Finding>,
    now: Now,
) -> Vec<v1::Evidence> {
    let mut messages = Vec::new();
    for (node, change) in problem.changes_before(&view.found) {
        messages.push(v1::Evidence {
            node: node.to_string(),
            family: family_to_wire(facts::report::Family::Links).into(),
            text: change.to_string(),
            age_ms: Some(now.unix_ms.abs_diff(change.at_unix_ms)),
        });
    }

    for seen in found.into_iter().flat_map(|found| &found.evidence) {
        let node = view.nodes.get(&seen.node);
        let held = node.and_then(|node| node.facts.get(&seen.family));
        messages.push(v1::Evidence {
            node: seen.node.to_string(),
            family: family_to_wire(seen.family).into(),
            text: seen.words.clone(),
            age_ms: held.map(|held| held.age_ms(now)),
        });
    }
    messages
}

//! Converts incidents to protobuf messages, combining their stored state with the current findings.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use alerts::alert::{Alerts, MessageKind};
use alerts::incident::{CloseReason, Fault, Incident, Line};
use health::cluster::ConnectionState;
use judge::finding::Finding;
use proto::fact::family_to_wire;
use proto::v1;
use views::convert::FromModel;
use views::convert::IntoMessage as _;

use crate::api::alerts::mute_message;
use crate::cluster::keeper::Now;
use crate::cluster::keeper::view::ClusterView;

/// Returns the open incidents, followed by the closed ones (newest first) if requested.
pub(crate) fn incidents(view: &ClusterView, with_closed: bool, now: Now) -> Vec<v1::Incident> {
    let mut incidents = view.incidents.all();
    incidents.retain(|incident| with_closed || incident.is_open());
    incidents.sort_by_key(|incident| incident.closed_unix_ms().map(Reverse));

    incidents
        .iter()
        .map(|incident| incident_message(view, incident, now))
        .collect()
}

/// Returns the node resets (self-fencing) that open incidents predict.
pub(crate) fn pending_reset(view: &ClusterView) -> Option<v1::PendingReset> {
    let mut predictions = Vec::new();
    for fault in view.incidents.open() {
        if let Some(found) = fault.finding(&view.found) {
            predictions.extend(found.prediction.as_deref().cloned());
            continue;
        }

        // A node that reports and no longer has the fault is safe. A silent one is not.
        if let Some(mut prediction) = fault.said.prediction.as_deref().cloned() {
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

/// Converts an open fault of the collector itself. No command takes its number, so that is left out.
pub(crate) fn collector_incident(fault: &Fault, findings: &[Finding]) -> v1::Incident {
    let (text, found) = (fault.text(findings).clone(), fault.finding(findings));
    v1::Incident {
        rule: fault.rule.name.to_owned(),
        subject: Some((&fault.subject).into_message()),
        severity: v1::Severity::from_model(fault.said.severity).into(),
        headline: text.title(),
        details: text.detail_lines(),
        opened_unix_ms: fault.since_unix_ms(),
        is_found: found.is_some(),
        remedy: found.map(|found| found.remedy.clone()).unwrap_or_default(),
        ..v1::Incident::default()
    }
}

fn incident_message(view: &ClusterView, incident: &Incident<'_>, now: Now) -> v1::Incident {
    let cause = incident.line_of(incident.cause);
    let lead = incident.line_of(incident.lead);
    let found = cause.finding(&view.found);
    let (text, remedy) = incident.describe(incident.lead, &view.found);
    let impact = incident.impact_since(incident.lead, i64::MIN);

    let mut periods = Vec::new();
    for (opened_unix_ms, closed_unix_ms) in incident.periods() {
        periods.push(v1::IncidentPeriod {
            opened_unix_ms,
            closed_unix_ms,
        });
    }
    let history = incident.cause.lines.iter().map(|line| v1::IncidentUpdate {
        at_unix_ms: line.at_unix_ms,
        sentence: line.sentence.clone(),
    });

    let is_found = found.is_some() || lead.finding(&view.found).is_some();
    let (unconfirmed, recovery) = if is_found {
        (None, None)
    } else {
        let mut faults = lead.faults.iter().chain(&cause.faults);
        let unconfirmed = faults.find_map(|fault| view.unconfirmed.get(&fault.id));
        (unconfirmed.cloned(), recovery_text(view, &lead))
    };
    let lines = incident.lines();

    let mut with_guests = text.clone();
    if !incident.is_open() {
        with_guests.add_hurt(&incident.hurt_guests());
    }

    v1::Incident {
        number: incident.number,
        former_numbers: incident.former_numbers(),
        rule: incident.cause.rule.name.to_owned(),
        nodes: affected_nodes(view, incident),
        subject: Some((&incident.cause.subject).into_message()),
        severity: v1::Severity::from_model(lead.severity(&view.found)).into(),
        people: views::convert::people(&text),
        headline: text.title(),
        details: text.detail_lines(),
        guests: views::convert::guests(&with_guests),
        findings: lines
            .iter()
            .map(|line| finding_message(view, line))
            .collect(),
        opened_unix_ms: incident.opened_unix_ms(),
        closed_unix_ms: incident.closed_unix_ms(),
        recurrences: u32::try_from(periods.len().saturating_sub(1)).unwrap_or(u32::MAX),
        history: history.collect(),
        is_found,
        unconfirmed,
        recovery,
        evidence: evidence_messages(view, incident, found.as_ref(), now),
        remedy,
        mute: view
            .alerts
            .mute_of(incident, &view.found, now.unix_ms)
            .map(mute_message),
        deliveries: alert_deliveries(&view.alerts, incident),
        periods,
        lasted_ms: impact.lasted_ms.unsigned_abs(),
        cost: impact.cost.clauses(),
    }
}

/// Converts a fault, together with the same fault on other nodes, to one protobuf message.
fn finding_message(view: &ClusterView, line: &Line<'_>) -> v1::IncidentFinding {
    let text = line.text(&view.found);
    let subjects = line
        .faults
        .iter()
        .map(|fault| (&fault.subject).into_message());
    v1::IncidentFinding {
        rule: line.first.rule.name.to_owned(),
        subjects: subjects.collect(),
        severity: v1::Severity::from_model(line.severity(&view.found)).into(),
        people: views::convert::people(&text),
        headline: text.title(),
        details: text.detail_lines(),
        since_unix_ms: line.first.since_unix_ms(),
        is_over: !line.first.is_open(),
    }
}

/// Returns the nodes that the incident affects. For an open incident, only its open faults count.
fn affected_nodes(view: &ClusterView, incident: &Incident<'_>) -> Vec<String> {
    let mut nodes = BTreeSet::new();
    for fault in &incident.faults {
        if fault.is_open() == incident.is_open() {
            let found = fault.finding(&view.found);
            nodes.extend(found.map_or(&fault.said.nodes, |found| &found.nodes));
        }
    }
    nodes.iter().map(ToString::to_string).collect()
}

/// Returns the sentence that says what works again, once all faults in `line` have recovered.
fn recovery_text(view: &ClusterView, line: &Line<'_>) -> Option<String> {
    let has_recovered = line.faults.iter().all(|fault| match fault.close_reason {
        Some(why) => why == CloseReason::NotFoundAnyMore,
        None => view.recovering.contains(&fault.id),
    });
    (has_recovered && !line.first.said.recovery.is_empty()).then(|| line.recovery())
}

/// The alerts about an incident. Pending ones come last.
fn alert_deliveries(alerts: &Alerts, incident: &Incident<'_>) -> Vec<v1::AlertDelivery> {
    let mut deliveries = Vec::new();
    for fault in &incident.faults {
        for delivery in alerts.deliveries(fault.id) {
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
        let is_about_incident = incident
            .faults
            .iter()
            .any(|fault| pending.members.contains(&fault.id));
        if is_about_incident {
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
        MessageKind::Worse => v1::AlertKind::Worse,
        MessageKind::More => v1::AlertKind::More,
        MessageKind::Again => v1::AlertKind::Again,
        MessageKind::Reminder => v1::AlertKind::Reminder,
        MessageKind::Over => v1::AlertKind::Over,
        MessageKind::Joined => v1::AlertKind::Joined,
        MessageKind::Closed => v1::AlertKind::Closed,
        MessageKind::Weekly => v1::AlertKind::Weekly,
        // It belongs to no incident, so no incident lists it.
        MessageKind::Progress => v1::AlertKind::Unspecified,
    }
}

fn evidence_messages(
    view: &ClusterView,
    incident: &Incident<'_>,
    found: Option<&Finding>,
    now: Now,
) -> Vec<v1::Evidence> {
    let mut messages = Vec::new();
    for (node, change) in incident.changes_before(&view.found) {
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

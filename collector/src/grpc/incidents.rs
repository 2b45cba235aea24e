//! Converts incidents to protobuf messages, combining their stored state with the current findings.

use std::collections::BTreeMap;

use alerts::alert::{Alerts, MessageKind};
use alerts::incident::{Incident, Number};
use judge::finding::Finding;
use proto::fact::family_to_wire;
use proto::v1;
use views::convert::FromModel;

use crate::grpc::silence::{acknowledgement, silence};
use crate::keeper::Now;
use crate::keeper::view::ClusterView;

/// Returns the open incidents, followed by the closed ones (newest first) if requested.
pub(crate) fn incidents(view: &ClusterView, with_closed: bool, now: Now) -> Vec<v1::Incident> {
    let open = view.incidents.open();
    let closed: Vec<&Incident> = view.incidents.closed().collect();
    let closed = closed.into_iter().rev().filter(|_| with_closed);
    let groups = view.incidents.groups(&view.found);
    let escalated = groups
        .iter()
        .filter(|group| group.worst().number != group.cause.number);
    let worst: BTreeMap<Number, &Incident> = escalated
        .map(|group| (group.cause.number, group.worst()))
        .collect();
    let past = view.incidents.worst_past_effects();
    let presented = |incident: &Incident| {
        let (worst, past) = (worst.get(&incident.number), past.get(&incident.number));
        let lead = if incident.is_open() { worst } else { past };
        v1::Incident {
            worst_effect: worst.or(past).map(|effect| effect.number),
            ..message(view, incident, lead.copied(), now)
        }
    };
    open.chain(closed).map(presented).collect()
}

/// Converts an incident to its protobuf message. `worst` is a more severe incident that this one
/// caused, if any; the message then leads with it.
fn message(
    view: &ClusterView,
    incident: &Incident,
    worst: Option<&Incident>,
    now: Now,
) -> v1::Incident {
    let found = incident.finding(&view.found);
    let lines = incident.lines.iter().map(|line| v1::IncidentUpdate {
        at_unix_ms: line.at_unix_ms,
        sentence: line.sentence.clone(),
    });
    let lead = worst.unwrap_or(incident);
    let lead_severity = lead
        .finding(&view.found)
        .map_or(lead.said.severity, |found| found.severity);
    let (text, remedy) = match worst {
        Some(effect) => effect.described_with(incident, &view.found),
        None => (
            incident.text(&view.found).clone(),
            incident.remedy(&view.found).to_vec(),
        ),
    };
    let mut nodes = found
        .map_or(&incident.said.nodes, |found| &found.nodes)
        .clone();
    nodes.extend(lead.said.nodes.iter().cloned());
    let has_recovered = match incident.is_open() {
        true => found.is_none() && view.recovering.contains(&incident.number),
        // An incident also closes when its node is removed from the cluster.
        false => incident.said.nodes.is_disjoint(&view.seen.gone),
    };
    let impact = incident.impact_since(i64::MIN);
    v1::Incident {
        number: incident.number,
        rule: incident.rule.name.to_owned(),
        nodes: nodes.iter().map(ToString::to_string).collect(),
        subject: Some((&incident.subject).into()),
        severity: v1::Severity::from_model(lead_severity).into(),
        people: views::convert::people(&text),
        guests: views::convert::guests(&text),
        headline: text.title(),
        detail: text.details(),
        opened_unix_ms: incident.opened_unix_ms,
        closed_unix_ms: incident.closed_unix_ms,
        cause: incident.under,
        recurrences: u32::try_from(incident.returns_unix_ms.len()).unwrap_or(u32::MAX),
        history: lines.collect(),
        is_found: found.is_some(),
        recovery: Some(incident.said.recovery.clone())
            .filter(|text| has_recovered && !text.is_empty()),
        evidence: found
            .map(|found| evidence(view, found, now))
            .unwrap_or_default(),
        remedy,
        undo: found.map(|found| found.undo.clone()).unwrap_or_default(),
        acknowledgement: [incident, lead]
            .iter()
            .find_map(|one| view.alerts.acknowledged(one.number))
            .map(acknowledgement),
        silence: silence_of(view, incident, now),
        deliveries: deliveries(&view.alerts, lead.number),
        worst_effect: None,
        periods: periods(incident),
        lasted_ms: impact.lasted_ms.unsigned_abs(),
        cost: impact.cost.to_string(),
    }
}

/// Converts an open incident of the collector itself. No command takes its number, so that is left out.
pub(crate) fn collector_incident(incident: &Incident, findings: &[Finding]) -> v1::Incident {
    let text = incident.text(findings).clone();
    v1::Incident {
        rule: incident.rule.name.to_owned(),
        subject: Some((&incident.subject).into()),
        severity: v1::Severity::from_model(incident.said.severity).into(),
        headline: text.headline,
        detail: text.detail,
        opened_unix_ms: incident.since_unix_ms(),
        is_found: incident.finding(findings).is_some(),
        remedy: incident.remedy(findings).to_vec(),
        ..v1::Incident::default()
    }
}

fn periods(incident: &Incident) -> Vec<v1::IncidentPeriod> {
    let over = incident.outages.iter();
    let over = over.map(|over| (over.opened_unix_ms, Some(over.closed_unix_ms)));
    let current = incident.is_open().then(|| (incident.since_unix_ms(), None));
    let period = |(opened_unix_ms, closed_unix_ms)| v1::IncidentPeriod {
        opened_unix_ms,
        closed_unix_ms,
    };
    over.chain(current).map(period).collect()
}

/// The alerts about an incident. Pending ones come last.
fn deliveries(alerts: &Alerts, incident: Number) -> Vec<v1::AlertDelivery> {
    let settled = alerts
        .deliveries(incident)
        .iter()
        .map(|one| v1::AlertDelivery {
            receiver: one.receiver.clone(),
            kind: alert_kind(one.kind).into(),
            at_unix_ms: Some(one.at_unix_ms),
            error: one.failure.clone(),
        });
    let pending = alerts
        .owed()
        .filter(|pending| pending.members.contains(&incident));
    let waiting = pending.flat_map(|pending| {
        pending.to.iter().map(|receiver| v1::AlertDelivery {
            receiver: receiver.clone(),
            kind: alert_kind(pending.message.kind).into(),
            ..v1::AlertDelivery::default()
        })
    });
    settled.chain(waiting).collect()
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

/// Returns the active silence that matches the incident and ends last.
fn silence_of(view: &ClusterView, incident: &Incident, now: Now) -> Option<v1::Silence> {
    let holding = view
        .alerts
        .silences()
        .filter(|one| incident.is_open() && one.holds_at(now.unix_ms) && one.fits(incident));
    let last = holding.max_by_key(|one| one.until_unix_ms)?;
    Some(silence(last, now.unix_ms))
}

fn evidence(view: &ClusterView, found: &Finding, now: Now) -> Vec<v1::Evidence> {
    let message = |seen: &judge::finding::Evidence| {
        let node = view.nodes.get(&seen.node);
        let aged = node.and_then(|node| node.facts.get(&seen.family));
        v1::Evidence {
            node: seen.node.to_string(),
            family: family_to_wire(seen.family).into(),
            text: seen.words.clone(),
            age_ms: aged.map(|aged| aged.age_ms(now)),
        }
    };
    found.evidence.iter().map(message).collect()
}

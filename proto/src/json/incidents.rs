//! Incidents as JSON: what the collector said, field by field; `null` is what it does not know.

use schemars::JsonSchema;
use serde::Serialize;

use super::{severity, to_line};
use crate::v1;

/// The object as a whole.
#[derive(Debug, Serialize, JsonSchema)]
pub struct IncidentsJson<'a> {
    clusters: Vec<ClusterIncidentsJson<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct ClusterIncidentsJson<'a> {
    id: Option<&'a str>,
    name: Option<&'a str>,
    /// Decided, and not on the collector's disk yet.
    steps_waiting: u64,
    incidents: Vec<IncidentJson<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct IncidentJson<'a> {
    number: u64,
    rule: &'a str,
    subject: &'a str,
    severity: &'static str,
    #[serde(flatten)]
    text: model::text::Text,
    opened: Option<jiff::Timestamp>,
    closed: Option<jiff::Timestamp>,
    cause: Option<u64>,
    returns: u32,
    is_found: bool,
    is_recovering: bool,
    evidence: Vec<EvidenceJson<'a>>,
    remedy: &'a [String],
    undo: &'a str,
    /// `null`: nobody said that he knows of it.
    acknowledged: Option<AcknowledgedJson<'a>>,
    /// `null`: no silence keeps it back now.
    silenced: Option<SilencedJson<'a>>,
    /// Who was told of it, the first message first.
    told: Vec<AlertDeliveryJson<'a>>,
    history: Vec<IncidentLineJson<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct AcknowledgedJson<'a> {
    at: Option<jiff::Timestamp>,
    by: &'a str,
    reason: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
struct SilencedJson<'a> {
    id: u64,
    until: Option<jiff::Timestamp>,
    by: &'a str,
    reason: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
struct AlertDeliveryJson<'a> {
    receiver: &'a str,
    kind: &'a str,
    /// `null`: it is on its way.
    at: Option<jiff::Timestamp>,
    /// Why it never arrived.
    failure: Option<&'a str>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct EvidenceJson<'a> {
    node: &'a str,
    words: &'a str,
    age_ms: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct IncidentLineJson<'a> {
    at: Option<jiff::Timestamp>,
    sentence: &'a str,
}

/// The object of `quorate incidents --json`.
pub fn incidents(answer: &v1::GetStatusResponse) -> String {
    let cluster = |status| cluster(status);
    to_line(&IncidentsJson {
        clusters: answer.clusters.iter().map(cluster).collect(),
    })
}

fn cluster(status: &v1::ClusterStatus) -> ClusterIncidentsJson<'_> {
    ClusterIncidentsJson {
        id: status.cluster.as_ref().map(|cluster| cluster.id.as_str()),
        name: status.cluster.as_ref().map(|cluster| cluster.name.as_str()),
        steps_waiting: status.incident_steps_waiting,
        incidents: status.incidents.iter().map(incident).collect(),
    }
}

fn incident(said: &v1::Incident) -> IncidentJson<'_> {
    let evidence = said.evidence.iter().map(|seen| EvidenceJson {
        node: &seen.node,
        words: &seen.words,
        age_ms: seen.age_ms,
    });
    let history = said.lines.iter().map(|line| IncidentLineJson {
        at: time(line.at_unix_ms),
        sentence: &line.sentence,
    });
    IncidentJson {
        number: said.number,
        rule: &said.rule,
        subject: &said.subject,
        severity: severity(said.severity()),
        text: said.text(),
        opened: time(said.opened_unix_ms),
        closed: said.closed_unix_ms.and_then(time),
        cause: said.cause,
        returns: said.returns,
        is_found: said.is_found,
        is_recovering: said.is_recovering(),
        evidence: evidence.collect(),
        remedy: &said.remedy,
        undo: &said.undo,
        acknowledged: said.acknowledgement.as_ref().map(|known| AcknowledgedJson {
            at: time(known.at_unix_ms),
            by: &known.by,
            reason: &known.reason,
        }),
        silenced: said.silence.as_ref().map(|silence| SilencedJson {
            id: silence.id,
            until: time(silence.until_unix_ms),
            by: &silence.by,
            reason: &silence.reason,
        }),
        told: said.told.iter().map(delivery).collect(),
        history: history.collect(),
    }
}

fn delivery(said: &v1::AlertDelivery) -> AlertDeliveryJson<'_> {
    AlertDeliveryJson {
        receiver: &said.receiver,
        kind: &said.kind,
        at: said.at_unix_ms.and_then(time),
        failure: Some(said.failure.as_str()).filter(|why| !why.is_empty()),
    }
}

fn time(unix_ms: i64) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(unix_ms).ok()
}

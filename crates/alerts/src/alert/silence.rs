//! Silences, which pause alerts for a time, and acknowledgements, which stop reminders.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{AlertStep, Alerts, SilenceId};
use crate::incident::{Fault, FaultId, Incident, Incidents, Number};
use facts::identity::short_name;
use health::pattern::Pattern;
use judge::finding::Severity;

/// Pauses alerts for the matching incidents until a given time. An unset filter matches everything,
/// but at least one must be set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    pub id: SilenceId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<Pattern>,
    /// Matches the incident's subject. A node's name matches all subjects on that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Pattern>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<Number>,
    /// The open faults of that incident when the silence began. Those that join it later are not silenced.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub faults: BTreeSet<FaultId>,
    pub from_unix_ms: i64,
    pub until_unix_ms: i64,
    pub by: String,
    pub reason: String,
    /// The person who ended the silence early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_by: Option<String>,
}

/// A note that somebody knows of an incident. It suppresses reminders and the message that the
/// incident came back, but not the message that it became worse.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    pub incident: Number,
    /// The faults that were open in it.
    pub faults: BTreeSet<FaultId>,
    pub severity: Severity,
    pub at_unix_ms: i64,
    pub by: String,
    pub reason: String,
}

/// The reason why a `SilenceRequest` is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SilenceRefusal {
    #[error("cannot silence everything: give --rule, --subject or --incident")]
    OfEverything,
    #[error("--until is in the past")]
    Past,
    #[error("a silence can last one year at most: the latest end is {latest}")]
    TooLong { latest: String },
    #[error("the limit of {count} silences is reached: end some with `quorate silence expire ID`")]
    TooMany { count: usize },
    #[error("there is no open incident #{number}")]
    NoIncident { number: Number },
    #[error("there is no active silence {id}: see `quorate silence list`")]
    NoSilence { id: SilenceId },
}

/// A request to create a silence, to end one, or to acknowledge an incident.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SilenceRequest {
    /// Creates a silence. Its id, faults and start time are assigned when it is accepted.
    Silence(Silence),
    Expire {
        id: SilenceId,
        by: String,
    },
    Acknowledge {
        incident: Number,
        by: String,
        reason: String,
    },
}

impl SilenceRequest {
    /// Validates the request and returns the resulting state change, or why it is refused.
    pub fn step(
        &self,
        alerts: &Alerts,
        incidents: &Incidents,
        now_unix_ms: i64,
    ) -> Result<AlertStep, SilenceRefusal> {
        match self {
            Self::Silence(asked) => {
                let holding = alerts.silences().filter(|old| old.holds_at(now_unix_ms));
                if let Some(refused) = asked.refusal(now_unix_ms, holding.count()) {
                    return Err(refused);
                }
                let incident = asked.incident.map(|number| open(incidents, number));
                let incident = incident.transpose()?;
                Ok(AlertStep::Silenced(Silence {
                    id: alerts.next_silence(),
                    incident: incident.as_ref().map(|incident| incident.number),
                    faults: incident.as_ref().map(open_ids).unwrap_or_default(),
                    from_unix_ms: now_unix_ms,
                    ended_by: None,
                    ..asked.clone()
                }))
            }
            Self::Expire { id, by } => {
                let known = alerts.silence(*id);
                known
                    .filter(|silence| silence.holds_at(now_unix_ms))
                    .ok_or(SilenceRefusal::NoSilence { id: *id })?;
                let (id, by) = (*id, by.clone());
                Ok(AlertStep::SilenceEnded { id, by })
            }
            Self::Acknowledge {
                incident,
                by,
                reason,
            } => {
                let incident = open(incidents, *incident)?;
                Ok(AlertStep::Acknowledged(Acknowledgement {
                    incident: incident.number,
                    faults: open_ids(&incident),
                    severity: incident.lead.said.severity,
                    at_unix_ms: now_unix_ms,
                    by: by.clone(),
                    reason: reason.clone(),
                }))
            }
        }
    }
}

fn open(incidents: &Incidents, number: Number) -> Result<Incident<'_>, SilenceRefusal> {
    let known = incidents.incident(number).filter(Incident::is_open);
    known.ok_or(SilenceRefusal::NoIncident { number })
}

fn open_ids(incident: &Incident<'_>) -> BTreeSet<FaultId> {
    incident.open_faults().map(|fault| fault.id).collect()
}

impl Acknowledgement {
    /// Whether the fault was part of the incident, still is, and has not become worse than it.
    pub fn covers(&self, fault: &Fault) -> bool {
        self.faults.contains(&fault.id)
            && fault.is_part_of(self.incident)
            && fault.said.severity <= self.severity
    }

    /// Describes the acknowledgement: `#12 was acknowledged by anna at 2026-11-22 14:03:22 UTC: the
    /// new switch comes tomorrow`.
    pub fn sentence(&self) -> String {
        format!(
            "#{} was acknowledged by {} at {}: {}",
            self.incident,
            short_name(&self.by),
            super::moment(self.at_unix_ms),
            self.reason
        )
    }
}

/// The maximum duration of a silence.
const MAX_SILENCE_MS: i64 = 366 * 86_400_000;

impl Silence {
    pub fn holds_at(&self, unix_ms: i64) -> bool {
        (self.from_unix_ms..self.until_unix_ms).contains(&unix_ms)
    }

    pub fn fits(&self, fault: &Fault) -> bool {
        let is_incident = self
            .incident
            .is_none_or(|number| fault.is_part_of(number) && self.faults.contains(&fault.id));
        let is_subject = self.subject.as_ref().is_none_or(|subject| {
            let mut nodes = fault.subject.nodes().into_iter();
            subject.fits(&fault.subject.to_string())
                || nodes.any(|node| subject.fits(node.as_str()))
        });

        let rule = self.rule.as_ref();
        is_incident && is_subject && rule.is_none_or(|rule| rule.fits(fault.rule.name))
    }

    /// The reason to refuse this silence, if any. `holding` is the number of active silences.
    pub fn refusal(&self, now_unix_ms: i64, holding: usize) -> Option<SilenceRefusal> {
        let latest = now_unix_ms.saturating_add(MAX_SILENCE_MS);
        if self.rule.is_none() && self.subject.is_none() && self.incident.is_none() {
            return Some(SilenceRefusal::OfEverything);
        }
        if self.until_unix_ms <= now_unix_ms {
            return Some(SilenceRefusal::Past);
        }
        if self.until_unix_ms > latest {
            let latest = super::moment(latest);
            return Some(SilenceRefusal::TooLong { latest });
        }
        (holding >= super::MAX_SILENCES).then_some(SilenceRefusal::TooMany { count: holding })
    }

    /// Describes the silence:
    /// `rule bond-*, subject pve-03: until 2026-11-23 08:00:00 UTC, by anna: new cables`.
    pub fn sentence(&self) -> String {
        let named = [
            self.incident.map(|number| format!("incident #{number}")),
            self.rule.as_ref().map(|rule| format!("rule {rule}")),
            self.subject.as_ref().map(|of| format!("subject {of}")),
        ];
        let named: Vec<String> = named.into_iter().flatten().collect();
        let end = match &self.ended_by {
            Some(by) => format!(
                "ended by {} at {}",
                short_name(by),
                super::moment(self.until_unix_ms)
            ),
            None => format!("until {}", super::moment(self.until_unix_ms)),
        };
        format!(
            "{}: {end}, by {}: {}",
            named.join(", "),
            short_name(&self.by),
            self.reason
        )
    }
}

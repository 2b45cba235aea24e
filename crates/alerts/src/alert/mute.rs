//! Mutes: a person knows of an incident, and wants no messages about it for a time. Verdicts can
//! accept it too.
//!
//! A mute remembers faults by rule and subject, so it follows them into another incident, and when they
//! return under a new number. It also remembers how bad they were, and does not hold while they are worse.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{AlertStep, Alerts};
use crate::incident::{
    Fault, FaultId, Incident, IncidentDetails, IncidentStep, IncidentTransition, Incidents, Number,
    Place,
};
use facts::name::NodeName;
use health::element::Element;
use health::state::Harm;
use judge::finding::{Acceptance, Finding, Severity};
use judge::rule::{RuleId, Urgency};

const MAX_MUTES: usize = 500;
const MAX_MUTE_MS: i64 = 366 * 86_400_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mute {
    /// The number and the headline that the incident had when it was muted.
    pub incident: Number,
    pub headline: String,
    pub until_unix_ms: i64,
    pub by: String,
    pub reason: String,
    /// Whether verdicts accept its faults too.
    #[serde(default)]
    pub accepts: bool,
    faults: Vec<FaultExtent>,
}

/// How bad a fault is, by its stored details and its current finding together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FaultExtent {
    #[serde(deserialize_with = "judge::rule::deserialize")]
    rule: RuleId,
    subject: Element,
    severity: Severity,
    nodes: BTreeSet<NodeName>,
    hurt: BTreeSet<(u32, Harm)>,
    symptoms: BTreeSet<Element>,
    values: Vec<u32>,
    #[serde(default)]
    since_unix_ms: i64,
}

impl FaultExtent {
    /// Measures a fault by the worse of its stored details and its current finding.
    fn of(fault: &Fault, findings: &[Finding]) -> Self {
        let mut extent = Self {
            rule: fault.rule,
            subject: fault.subject.clone(),
            severity: fault.said.severity,
            nodes: fault.said.nodes.clone(),
            hurt: BTreeSet::new(),
            symptoms: BTreeSet::new(),
            values: Vec::new(),
            since_unix_ms: fault.since_unix_ms(),
        };

        if let Some(found) = fault.finding(findings) {
            extent.severity = extent.severity.max(found.severity);
            extent.nodes.extend(found.nodes.iter().cloned());
            extent.symptoms.clone_from(&found.shows_at);
            extent.values.clone_from(&found.values);
        }

        let (stored, current) = (&fault.said.text, fault.text(findings));
        for hurt in stored.hurt.iter().chain(&current.hurt) {
            extent.hurt.insert((hurt.guest.id, hurt.harm));
        }
        extent
    }

    /// A fault that comes back after its repair is news, while a weak point is the same as before.
    fn is_occurrence_of(&self, fault: &Fault) -> bool {
        self.since_unix_ms == fault.since_unix_ms() || fault.rule.urgency == Urgency::WeakPoint
    }

    /// Whether the guest suffers at least this much. The worst harm sorts first.
    fn harms_at_least(&self, guest: u32, harm: Harm) -> bool {
        let as_bad = self.hurt.range(..=(guest, harm)).next_back();
        as_bad.is_some_and(|(id, _)| *id == guest)
    }
}

/// Whether the fault says that a watchdog is about to reset a node.
fn predicts_reset(fault: &Fault, findings: &[Finding]) -> bool {
    let found = fault.finding(findings);
    fault.rule == judge::rule::faults::HA_WATCHDOG_EXPIRING
        || fault.said.prediction.is_some()
        || found.is_some_and(|found| found.prediction.is_some())
}

impl Mute {
    fn extent_of(&self, rule: RuleId, subject: &Element) -> Option<&FaultExtent> {
        let mut faults = self.faults.iter();
        faults.find(|known| known.rule == rule && known.subject == *subject)
    }

    fn has_fault(&self, fault: &Fault) -> bool {
        self.extent_of(fault.rule, &fault.subject).is_some()
    }

    /// Whether a newer mute has the same number or exactly the same faults.
    pub fn is_replaced_by(&self, newer: &Self) -> bool {
        let mut faults = newer.faults.iter();
        let includes_all = faults.all(|fault| self.extent_of(fault.rule, &fault.subject).is_some());
        self.incident == newer.incident || (includes_all && self.faults.len() == newer.faults.len())
    }

    /// Whether this fault of the incident is no worse news than what was muted.
    fn covers(&self, fault: &Fault, incident: &Incident<'_>, findings: &[Finding]) -> bool {
        if predicts_reset(fault, findings) {
            return false;
        }

        let now = FaultExtent::of(fault, findings);
        for (guest, harm) in &now.hurt {
            if !self
                .faults
                .iter()
                .any(|known| known.harms_at_least(*guest, *harm))
            {
                return false;
            }
        }

        let Some(known) = self.extent_of(fault.rule, &fault.subject) else {
            return self.covers_new_fault(fault, &now, incident);
        };

        // A fault that is about to close has no finding, and so no values to compare.
        if fault.finding(findings).is_some() && now.values != known.values {
            return false;
        }
        now.severity <= known.severity
            && now.nodes.is_subset(&known.nodes)
            && now.symptoms.is_subset(&known.symptoms)
    }

    /// Whether verdicts accept this fault.
    fn accepts(&self, fault: &Fault, incident: &Incident<'_>, findings: &[Finding]) -> bool {
        let Some(known) = self.extent_of(fault.rule, &fault.subject) else {
            return false;
        };
        self.accepts && known.is_occurrence_of(fault) && self.covers(fault, incident, findings)
    }

    /// Whether a fault that came later is only a mild effect or cause of a muted one.
    fn covers_new_fault(&self, fault: &Fault, now: &FaultExtent, incident: &Incident<'_>) -> bool {
        if fault.rule.urgency == Urgency::AtOnce {
            return false;
        }

        let root = incident.root_of(fault);
        for other in incident.open_faults() {
            if let Some(known) = self.extent_of(other.rule, &other.subject)
                && incident.root_of(other).id == root.id
                && now.severity <= known.severity
                && fault.rule.urgency <= known.rule.urgency
                && ((other.id == root.id && !root.is_plan()) || now.nodes.is_subset(&known.nodes))
            {
                return true;
            }
        }
        false
    }
}

impl Alerts {
    /// The mutes that have not expired.
    pub fn mutes(&self, now_unix_ms: i64) -> impl Iterator<Item = &Mute> {
        let all = self.mutes.values();
        all.filter(move |mute| now_unix_ms < mute.until_unix_ms)
    }

    /// Returns the mute that holds for an incident. If muted incidents have merged, it is the one that
    /// ends first.
    pub fn mute_of(
        &self,
        incident: &Incident<'_>,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> Option<&Mute> {
        let mut related = Vec::from_iter(self.mutes(now_unix_ms));
        related.retain(|mute| incident.open_faults().any(|fault| mute.has_fault(fault)));

        // Every open fault needs a mute that covers it.
        let mut needed = Vec::new();
        for fault in incident.open_faults() {
            let longest = related
                .iter()
                .filter(|mute| mute.covers(fault, incident, findings))
                .max_by_key(|mute| mute.until_unix_ms)?;
            needed.push(*longest);
        }
        needed.into_iter().min_by_key(|mute| mute.until_unix_ms)
    }

    /// Returns the mutes that a person means by an incident's number, whether they hold or not.
    pub fn mutes_about(
        &self,
        number: Number,
        incidents: &Incidents,
        now_unix_ms: i64,
    ) -> Vec<&Mute> {
        if let Some(exact) = self.mutes(now_unix_ms).find(|mute| mute.incident == number) {
            return vec![exact];
        }

        let Some(incident) = incidents.incident(number) else {
            return Vec::new();
        };
        // An old number does not stand for the larger incident that it has merged into.
        if incident.number != number {
            return Vec::new();
        }

        let mut mutes = Vec::from_iter(self.mutes(now_unix_ms));
        mutes.retain(|mute| incident.faults.iter().any(|fault| mute.has_fault(fault)));
        mutes
    }

    /// Returns the mutes that verdicts depend on, with only the faults that have lasted since.
    pub fn acceptances(&self, incidents: &Incidents, now_unix_ms: i64) -> Vec<Mute> {
        let mut mutes =
            Vec::from_iter(self.mutes(now_unix_ms).filter(|mute| mute.accepts).cloned());
        for mute in &mut mutes {
            mute.faults.retain(|known| {
                let fault = incidents.about(known.rule, &known.subject);
                fault.is_some_and(|fault| fault.is_open() && known.is_occurrence_of(fault))
            });
        }
        mutes
    }

    /// Restores [`Self::acceptances`] in a replay, and opens those of their faults that it has not seen.
    pub fn restore_acceptances(&mut self, mutes: Vec<Mute>, incidents: &mut Incidents) {
        self.mutes.retain(|_, mute| !mute.accepts);
        for mut mute in mutes {
            for known in &mut mute.faults {
                if let Some(fault) = incidents.about(known.rule, &known.subject)
                    && fault.is_open()
                {
                    known.since_unix_ms = fault.since_unix_ms();
                    continue;
                }

                let fault = incidents.faults().map(|fault| fault.id).max().unwrap_or(0) + 1;
                let step = IncidentStep::Opened {
                    rule: known.rule,
                    subject: known.subject.clone(),
                    said: IncidentDetails::new(known.severity, mute.headline.as_str()),
                };
                incidents.apply(&IncidentTransition {
                    fault,
                    place: Place::first(mute.incident),
                    at_unix_ms: known.since_unix_ms,
                    step,
                });
            }
            self.mutes.insert(mute.incident, mute);
        }
    }

    /// Gives each finding the number of its incident, and the acceptance that holds for it.
    pub fn annotate(&self, findings: &mut [Finding], incidents: &Incidents, now_unix_ms: i64) {
        for finding in findings {
            let fault = incidents.about(finding.rule, &finding.subject);
            let Some(fault) = fault.filter(|fault| fault.is_open()) else {
                continue;
            };
            finding.incident = Some(fault.place.incident);

            for mute in self.mutes(now_unix_ms).filter(|mute| mute.has_fault(fault)) {
                if let Some(incident) = incidents.incident(fault.place.incident)
                    && mute.accepts(fault, &incident, std::slice::from_ref(finding))
                {
                    finding.acceptance = Some(Acceptance {
                        by: mute.by.clone(),
                        reason: mute.reason.clone(),
                        until_unix_ms: mute.until_unix_ms,
                    });
                }
            }
        }
    }

    /// Returns the open faults of all muted incidents.
    pub(super) fn muted_faults(
        &self,
        incidents: &Incidents,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> BTreeSet<FaultId> {
        let mut muted = BTreeSet::new();
        if self.mutes.is_empty() {
            return muted;
        }

        for incident in incidents.all() {
            if self.mute_of(&incident, findings, now_unix_ms).is_some() {
                muted.extend(incident.open_faults().map(|fault| fault.id));
            }
        }
        muted
    }
}

/// A request to begin or end a mute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MuteRequest {
    Begin(NewMute),
    End { incident: Number },
}

/// The part of a [`Mute`] that a person chooses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMute {
    pub incident: Number,
    pub until_unix_ms: i64,
    pub by: String,
    pub reason: String,
    #[serde(default)]
    pub accepts: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MuteRefusal {
    #[error("cannot mute until {}: the end must be in the future, at most 366 days away", health::words::exact_time(*.0))]
    BadEnd(i64),
    #[error("{MAX_MUTES} incidents are muted already: end some with `quorate mute NUMBER --end`")]
    TooMany,
    #[error("there is no open problem #{0}: `quorate status` lists them")]
    NoIncident(Number),
    #[error(
        "#{old} is now part of #{current}: see `quorate status {current}` before you mute that"
    )]
    Merged { old: Number, current: Number },
    #[error("cannot mute #{0}: a node is about to reset itself")]
    ResetPending(Number),
    #[error("#{0} has no warning that verdicts can accept: mute it without accepting")]
    NotAcceptable(Number),
    #[error("#{0} is not muted: `quorate mute` lists what is")]
    NotMuted(Number),
}

impl MuteRequest {
    /// Validates the request, and returns the resulting change.
    pub fn step(
        &self,
        alerts: &Alerts,
        incidents: &Incidents,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> Result<AlertStep, MuteRefusal> {
        match self {
            Self::Begin(new) => {
                let incident = NewMute::target(incidents, new.incident)?;
                new.step(alerts, &incident, findings, now_unix_ms)
            }
            Self::End { incident } => {
                let mutes = alerts.mutes_about(*incident, incidents, now_unix_ms);
                if mutes.is_empty() {
                    return Err(MuteRefusal::NotMuted(*incident));
                }
                Ok(AlertStep::Unmuted(
                    mutes.iter().map(|mute| mute.incident).collect(),
                ))
            }
        }
    }
}

impl NewMute {
    /// Returns the open incident with exactly this number.
    pub fn target(incidents: &Incidents, number: Number) -> Result<Incident<'_>, MuteRefusal> {
        let incident = incidents.incident(number).filter(Incident::is_open);
        let incident = incident.ok_or(MuteRefusal::NoIncident(number))?;
        if incident.number != number {
            return Err(MuteRefusal::Merged {
                old: number,
                current: incident.number,
            });
        }
        Ok(incident)
    }

    /// Builds the step that mutes the incident's open faults as they are now, or refuses the
    /// request.
    fn step(
        &self,
        alerts: &Alerts,
        incident: &Incident<'_>,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> Result<AlertStep, MuteRefusal> {
        if !(1..=MAX_MUTE_MS).contains(&self.until_unix_ms.saturating_sub(now_unix_ms)) {
            return Err(MuteRefusal::BadEnd(self.until_unix_ms));
        }

        if self.accepts && incident.open_faults().all(|fault| !fault.rule.acceptable) {
            return Err(MuteRefusal::NotAcceptable(self.incident));
        }

        let mut mute = Mute {
            incident: incident.number,
            headline: incident.line_of(incident.lead).text(findings).title(),
            until_unix_ms: self.until_unix_ms,
            by: self.by.clone(),
            reason: self.reason.clone(),
            accepts: self.accepts,
            faults: Vec::new(),
        };
        for fault in incident.open_faults() {
            if predicts_reset(fault, findings) {
                return Err(MuteRefusal::ResetPending(self.incident));
            }
            mute.faults.push(FaultExtent::of(fault, findings));
        }

        let others = alerts
            .mutes(now_unix_ms)
            .filter(|old| !old.is_replaced_by(&mute));
        if others.count() >= MAX_MUTES {
            return Err(MuteRefusal::TooMany);
        }
        Ok(AlertStep::Muted(Box::new(mute)))
    }
}

//! Mutes: a person knows of a problem, and wants no messages about it for a time. Verdicts can
//! accept it too.
//!
//! A mute remembers findings by rule and subject, so it follows them into another problem, and when they
//! return under a new number. It also remembers how bad they were, and does not hold while they are worse.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{AlertStep, Alerts};
use crate::problem::{
    Assignment, FindingRecord, Number, Problem, ProblemDetails, ProblemStep, ProblemTransition,
    Problems, RecordId,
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
    /// The number and the headline that the problem had when it was muted.
    #[serde(alias = "incident")]
    pub problem: Number,
    pub headline: String,
    pub until_unix_ms: i64,
    pub by: String,
    pub reason: String,
    /// Whether verdicts accept its findings too.
    #[serde(default)]
    pub accepts: bool,
    #[serde(alias = "faults")]
    records: Vec<RecordExtent>,
}

/// How bad a finding is, by its stored details and its current finding together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct RecordExtent {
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

impl RecordExtent {
    /// Measures a finding by the worse of its stored details and its current finding.
    fn of(record: &FindingRecord, findings: &[Finding]) -> Self {
        let mut extent = Self {
            rule: record.rule,
            subject: record.subject.clone(),
            severity: record.details.severity,
            nodes: record.details.nodes.clone(),
            hurt: BTreeSet::new(),
            symptoms: BTreeSet::new(),
            values: Vec::new(),
            since_unix_ms: record.since_unix_ms(),
        };

        if let Some(found) = record.finding(findings) {
            extent.severity = extent.severity.max(found.severity);
            extent.nodes.extend(found.nodes.iter().cloned());
            extent.symptoms.clone_from(found.shows_at());
            extent.values.clone_from(&found.values);
        }

        let (stored, current) = (&record.details.news, record.news(findings));
        for hurt in stored.hurt.iter().chain(&current.hurt) {
            extent.hurt.insert((hurt.guest.id, hurt.harm));
        }
        extent
    }

    /// A finding that comes back after its repair is news, while a weak point is the same as before.
    fn is_occurrence_of(&self, record: &FindingRecord) -> bool {
        self.since_unix_ms == record.since_unix_ms() || record.rule.urgency == Urgency::WeakPoint
    }

    /// Whether the guest suffers at least this much. The worst harm sorts first.
    fn harms_at_least(&self, guest: u32, harm: Harm) -> bool {
        let as_bad = self.hurt.range(..=(guest, harm)).next_back();
        as_bad.is_some_and(|(id, _)| *id == guest)
    }
}

/// Whether the finding says that a watchdog is about to reset a node.
fn predicts_reset(record: &FindingRecord, findings: &[Finding]) -> bool {
    let found = record.finding(findings);
    record.rule == judge::rule::names::HA_WATCHDOG_EXPIRING
        || record.details.prediction.is_some()
        || found.is_some_and(|found| found.prediction.is_some())
}

impl Mute {
    fn extent_of(&self, rule: RuleId, subject: &Element) -> Option<&RecordExtent> {
        let mut records = self.records.iter();
        records.find(|known| known.rule == rule && known.subject == *subject)
    }

    fn has_record(&self, record: &FindingRecord) -> bool {
        self.extent_of(record.rule, &record.subject).is_some()
    }

    /// Whether a newer mute has the same number or exactly the same findings.
    pub fn is_replaced_by(&self, newer: &Self) -> bool {
        let mut records = newer.records.iter();
        let includes_all =
            records.all(|record| self.extent_of(record.rule, &record.subject).is_some());
        self.problem == newer.problem || (includes_all && self.records.len() == newer.records.len())
    }

    /// Whether this finding of the problem is no worse news than what was muted.
    fn covers(&self, record: &FindingRecord, problem: &Problem<'_>, findings: &[Finding]) -> bool {
        if predicts_reset(record, findings) {
            return false;
        }

        let now = RecordExtent::of(record, findings);
        for (guest, harm) in &now.hurt {
            if !self
                .records
                .iter()
                .any(|known| known.harms_at_least(*guest, *harm))
            {
                return false;
            }
        }

        let Some(known) = self.extent_of(record.rule, &record.subject) else {
            return self.covers_new_record(record, &now, problem);
        };

        // A finding that is about to close has no finding, and so no values to compare.
        if record.finding(findings).is_some() && now.values != known.values {
            return false;
        }
        now.severity <= known.severity
            && now.nodes.is_subset(&known.nodes)
            && now.symptoms.is_subset(&known.symptoms)
    }

    /// Whether verdicts accept this finding.
    fn accepts(&self, record: &FindingRecord, problem: &Problem<'_>, findings: &[Finding]) -> bool {
        let Some(known) = self.extent_of(record.rule, &record.subject) else {
            return false;
        };
        self.accepts && known.is_occurrence_of(record) && self.covers(record, problem, findings)
    }

    /// Whether a finding that came later is only a mild effect or cause of a muted one.
    fn covers_new_record(
        &self,
        record: &FindingRecord,
        now: &RecordExtent,
        problem: &Problem<'_>,
    ) -> bool {
        if record.rule.urgency == Urgency::AtOnce {
            return false;
        }

        let root = problem.root_of(record);
        for other in problem.open_records() {
            if let Some(known) = self.extent_of(other.rule, &other.subject)
                && problem.root_of(other).id == root.id
                && now.severity <= known.severity
                && record.rule.urgency <= known.rule.urgency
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

    /// Returns the mute that holds for a problem. If muted problems have merged, it is the one that
    /// ends first.
    pub fn mute_of(
        &self,
        problem: &Problem<'_>,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> Option<&Mute> {
        let mut related = Vec::from_iter(self.mutes(now_unix_ms));
        related.retain(|mute| problem.open_records().any(|record| mute.has_record(record)));

        // Every open finding needs a mute that covers it.
        let mut needed = Vec::new();
        for record in problem.open_records() {
            let longest = related
                .iter()
                .filter(|mute| mute.covers(record, problem, findings))
                .max_by_key(|mute| mute.until_unix_ms)?;
            needed.push(*longest);
        }
        needed.into_iter().min_by_key(|mute| mute.until_unix_ms)
    }

    /// Returns the mutes that a person means by a problem's number, whether they hold or not.
    pub fn mutes_about(&self, number: Number, problems: &Problems, now_unix_ms: i64) -> Vec<&Mute> {
        if let Some(exact) = self.mutes(now_unix_ms).find(|mute| mute.problem == number) {
            return vec![exact];
        }

        let Some(problem) = problems.problem(number) else {
            return Vec::new();
        };
        // An old number does not stand for the larger problem that it has merged into.
        if problem.number != number {
            return Vec::new();
        }

        let mut mutes = Vec::from_iter(self.mutes(now_unix_ms));
        mutes.retain(|mute| problem.records.iter().any(|record| mute.has_record(record)));
        mutes
    }

    /// Returns the mutes that verdicts depend on, with only the findings that have lasted since.
    pub fn acceptances(&self, problems: &Problems, now_unix_ms: i64) -> Vec<Mute> {
        let mut mutes =
            Vec::from_iter(self.mutes(now_unix_ms).filter(|mute| mute.accepts).cloned());
        for mute in &mut mutes {
            mute.records.retain(|known| {
                let record = problems.about(known.rule, &known.subject);
                record.is_some_and(|record| record.is_open() && known.is_occurrence_of(record))
            });
        }
        mutes
    }

    /// Restores [`Self::acceptances`] in a replay, and opens those of their findings that it has not seen.
    pub fn restore_acceptances(&mut self, mutes: Vec<Mute>, problems: &mut Problems) {
        self.mutes.retain(|_, mute| !mute.accepts);
        for mut mute in mutes {
            for known in &mut mute.records {
                if let Some(record) = problems.about(known.rule, &known.subject)
                    && record.is_open()
                {
                    known.since_unix_ms = record.since_unix_ms();
                    continue;
                }

                let record = problems
                    .records()
                    .map(|record| record.id)
                    .max()
                    .unwrap_or(0)
                    + 1;
                let step = ProblemStep::Opened {
                    rule: known.rule,
                    subject: known.subject.clone(),
                    details: ProblemDetails::new(known.severity, mute.headline.as_str()),
                };
                problems.apply(&ProblemTransition {
                    record,
                    assignment: Assignment::first(mute.problem),
                    at_unix_ms: known.since_unix_ms,
                    step,
                });
            }
            self.mutes.insert(mute.problem, mute);
        }
    }

    /// Gives each finding the number of its problem, the change that has probably caused it, and the
    /// acceptance that holds for it.
    pub fn annotate(&self, findings: &mut [Finding], problems: &Problems, now_unix_ms: i64) {
        for finding in findings {
            let record = problems.about(finding.rule, &finding.subject);
            let Some(record) = record.filter(|record| record.is_open()) else {
                continue;
            };
            finding.problem = Some(record.assignment.problem);

            // A verdict must give the same step as the alert.
            if finding.is_symptom
                && !finding.changes.is_empty()
                && let Some(problem) = problems.problem(record.assignment.problem)
            {
                let mut news = finding.news.clone();
                problem.name_change(record, std::slice::from_ref(finding), &mut news);
                if news.step != finding.news.step {
                    finding.news = news;
                }
            }

            for mute in self
                .mutes(now_unix_ms)
                .filter(|mute| mute.has_record(record))
            {
                if let Some(problem) = problems.problem(record.assignment.problem)
                    && mute.accepts(record, &problem, std::slice::from_ref(finding))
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

    /// Returns the open findings of all muted problems.
    pub(super) fn muted_records(
        &self,
        problems: &Problems,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> BTreeSet<RecordId> {
        let mut muted = BTreeSet::new();
        if self.mutes.is_empty() {
            return muted;
        }

        for problem in problems.all() {
            if self.mute_of(&problem, findings, now_unix_ms).is_some() {
                muted.extend(problem.open_records().map(|record| record.id));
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
    End {
        #[serde(alias = "incident")]
        problem: Number,
    },
}

/// The part of a [`Mute`] that a person chooses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMute {
    #[serde(alias = "incident")]
    pub problem: Number,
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
    #[error("{MAX_MUTES} problems are muted already: end some with `quorate mute NUMBER --end`")]
    TooMany,
    #[error("there is no open problem #{0}: `quorate status` lists them")]
    NoProblem(Number),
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
        problems: &Problems,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> Result<AlertStep, MuteRefusal> {
        match self {
            Self::Begin(new) => {
                let problem = NewMute::target(problems, new.problem)?;
                new.step(alerts, &problem, findings, now_unix_ms)
            }
            Self::End { problem } => {
                let mutes = alerts.mutes_about(*problem, problems, now_unix_ms);
                if mutes.is_empty() {
                    return Err(MuteRefusal::NotMuted(*problem));
                }
                Ok(AlertStep::Unmuted(
                    mutes.iter().map(|mute| mute.problem).collect(),
                ))
            }
        }
    }
}

impl NewMute {
    /// Returns the open problem with exactly this number.
    pub fn target(problems: &Problems, number: Number) -> Result<Problem<'_>, MuteRefusal> {
        let problem = problems.problem(number).filter(Problem::is_open);
        let problem = problem.ok_or(MuteRefusal::NoProblem(number))?;
        if problem.number != number {
            return Err(MuteRefusal::Merged {
                old: number,
                current: problem.number,
            });
        }
        Ok(problem)
    }

    /// Builds the step that mutes the problem's open findings as they are now, or refuses the
    /// request.
    fn step(
        &self,
        alerts: &Alerts,
        problem: &Problem<'_>,
        findings: &[Finding],
        now_unix_ms: i64,
    ) -> Result<AlertStep, MuteRefusal> {
        if !(1..=MAX_MUTE_MS).contains(&self.until_unix_ms.saturating_sub(now_unix_ms)) {
            return Err(MuteRefusal::BadEnd(self.until_unix_ms));
        }

        if self.accepts && problem.open_records().all(|record| !record.rule.acceptable) {
            return Err(MuteRefusal::NotAcceptable(self.problem));
        }

        let mut mute = Mute {
            problem: problem.number,
            headline: problem.line_of(problem.lead).news(findings).title(),
            until_unix_ms: self.until_unix_ms,
            by: self.by.clone(),
            reason: self.reason.clone(),
            accepts: self.accepts,
            records: Vec::new(),
        };
        for record in problem.open_records() {
            if predicts_reset(record, findings) {
                return Err(MuteRefusal::ResetPending(self.problem));
            }
            mute.records.push(RecordExtent::of(record, findings));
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

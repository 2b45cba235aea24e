//! Remembers the last finding of each open finding, to link causes and effects after that finding
//! is gone.
//!
//! A rule can report one failure as different findings while it spreads or heals: first for all
//! links of a node, then for some node pairs. A cause can also disappear before all of its effects
//! have recovered.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::wait::has_outlasted_delay;
use super::{FindingRecord, Problems, RETURN_MS, RecordId};
use health::cluster::Now;
use health::element::Element;
use judge::finding::cause::Causes;
use judge::finding::{Finding, Severity};
use judge::rule::RuleId;

/// A repair causes events itself, and their reports can take this long. The number is a judgement.
const REPAIR_SHOWS_MS: u64 = 30_000;

#[derive(Debug, Clone, Default)]
pub(super) struct FindingPast {
    /// The last finding of each open or recently closed finding, and its time.
    last: BTreeMap<RecordId, (Finding, u64)>,
    /// For each rule, the components that it currently reports as lost, in any of its findings, and
    /// since when.
    lost: BTreeMap<RuleId, BTreeMap<Element, u64>>,
    /// For each count of past events, the last time at which its cause was found.
    explained_ms: BTreeMap<(RuleId, Element), u64>,
}

impl FindingPast {
    /// Records until when each count of past events had a cause.
    pub(super) fn record_counts(&mut self, findings: &[Finding], problems: &Problems, now: Now) {
        let mut before = std::mem::take(&mut self.explained_ms);
        for count in findings
            .iter()
            .filter(|found| found.last_event_ms.is_some())
        {
            let key = (count.rule, count.subject.clone());
            let until_ms = before
                .remove(&key)
                .max(self.last_explained_ms(count, problems, now));
            self.explained_ms
                .extend(until_ms.map(|until_ms| (key, until_ms)));
        }
    }

    /// Returns when a cause of the count was last found. A cause that was too short for an alert
    /// does not count: if it keeps coming back, the count is the only news of it (test
    /// `count_is_sent_if_its_cause_was_too_short_for_an_alert`).
    fn last_explained_ms(&self, count: &Finding, problems: &Problems, now: Now) -> Option<u64> {
        let under = problems
            .open_record_for(count)
            .and_then(|record| record.assignment.under);

        let mut latest_ms = None;
        for (id, (last, found_ms)) in &self.last {
            let Some(cause) = problems.get(*id) else {
                continue;
            };
            if under != Some(*id) && !last.explains(count) {
                continue;
            }

            let ago_ms = now.mono_ms.saturating_sub(*found_ms);
            let then = now.unix_ms.saturating_sub_unsigned(ago_ms);
            let was_due =
                last.severity > Severity::Info && has_outlasted_delay(cause, Some(last), then);
            if was_due || cause.is_plan() {
                latest_ms = latest_ms.max(Some(*found_ms));
            }
        }
        latest_ms
    }

    /// Leaves out the counts whose cause has been repaired, if nothing has happened since. Flaps
    /// are counted for ten minutes, and would be a new alert right after the RESOLVED of their
    /// cause (test `count_from_before_a_repair_opens_nothing`).
    pub(super) fn without_outdated<'a>(&self, findings: &'a [Finding]) -> Cow<'a, [Finding]> {
        if self.explained_ms.is_empty() {
            return Cow::Borrowed(findings);
        }

        let causes = Causes::among(findings.iter().filter(|found| !self.is_explained(found)));
        let mut current = findings.to_vec();
        current.retain(|found| !self.is_explained(found) || causes.cause_of(found).is_some());
        Cow::Owned(current)
    }

    /// Whether the finding is a count that has not risen since it last had a cause.
    fn is_explained(&self, finding: &Finding) -> bool {
        let Some(event_ms) = finding.last_event_ms else {
            return false;
        };

        let until_ms = self
            .explained_ms
            .get(&(finding.rule, finding.subject.clone()));
        until_ms.is_some_and(|until_ms| event_ms <= until_ms.saturating_add(REPAIR_SHOWS_MS))
    }

    /// Records the components that `findings` report as lost, and forgets all others.
    pub(super) fn record_losses(&mut self, findings: &[Finding], now_ms: u64) {
        let before = std::mem::take(&mut self.lost);
        for finding in findings {
            let known = before.get(&finding.rule);
            for element in finding.shows_at() {
                let since_ms = known.and_then(|losses| losses.get(element));
                let losses = self.lost.entry(finding.rule).or_default();
                losses.insert(element.clone(), *since_ms.unwrap_or(&now_ms));
            }
        }
    }

    /// Records the current finding of each open finding.
    pub(super) fn record_findings(
        &mut self,
        problems: &Problems,
        findings: &[Finding],
        now_ms: u64,
    ) {
        self.last.retain(|id, (_, at_ms)| {
            problems.open.contains_key(id) || now_ms < at_ms.saturating_add_signed(RETURN_MS)
        });

        for finding in findings {
            let Some(record) = problems.open_record_for(finding) else {
                continue;
            };
            match self.last.get_mut(&record.id) {
                Some((last, at_ms)) if last == finding => *at_ms = now_ms,
                _ => drop(self.last.insert(record.id, (finding.clone(), now_ms))),
            }
        }
    }

    pub(super) fn last_finding(&self, record: &FindingRecord) -> Option<&Finding> {
        self.last.get(&record.id).map(|(finding, _)| finding)
    }

    /// Returns an open finding that is no longer detected, but was the cause of `finding` when the
    /// finding's symptoms began.
    pub(super) fn vanished_cause(
        &self,
        finding: &Finding,
        problems: &Problems,
        found: &BTreeSet<RecordId>,
    ) -> Option<RecordId> {
        let losses = self.lost.get(&finding.rule)?;
        let began_ms = finding
            .shows_at()
            .iter()
            .filter_map(|element| losses.get(element))
            .max()?;

        for (id, (last, last_found_ms)) in self.vanished_roots(problems, found) {
            if began_ms <= last_found_ms && last.explains(finding) {
                return Some(id);
            }
        }
        None
    }

    /// The open findings that are no longer found, and that other findings can have replaced: they were
    /// not located yet, or their rule still reports all of their symptoms.
    pub(super) fn superseded_records<'a>(
        &'a self,
        problems: &'a Problems,
        found: &'a BTreeSet<RecordId>,
    ) -> impl Iterator<Item = (RecordId, &'a Finding)> {
        self.vanished_roots(problems, found)
            .map(|(id, (last, _))| (id, last))
            .filter(move |(_, last)| last.is_provisional() || self.are_symptoms_reported(last))
    }

    /// Whether the finding's rule still reports each of its symptoms, in any finding.
    fn are_symptoms_reported(&self, finding: &Finding) -> bool {
        let Some(losses) = self.lost.get(&finding.rule) else {
            return false;
        };
        finding
            .shows_at()
            .iter()
            .all(|element| losses.contains_key(element))
    }

    /// The open findings that have no cause and no current finding.
    fn vanished_roots<'a>(
        &'a self,
        problems: &'a Problems,
        found: &'a BTreeSet<RecordId>,
    ) -> impl Iterator<Item = (RecordId, &'a (Finding, u64))> {
        self.last.iter().filter_map(move |(id, last)| {
            let is_root = problems.open.get(id)?.assignment.under.is_none();
            (is_root && !found.contains(id)).then_some((*id, last))
        })
    }
}

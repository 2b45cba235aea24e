//! Determines which finding causes which.
//!
//! Within one evaluation, [`Causes`] answers that. But a problem lasts for many, in which a cause
//! can vanish before its effects, or give way to a more exact finding. Neither may turn an effect
//! into a new problem with its own alert.

use std::collections::BTreeSet;

use super::past::FindingPast;
use super::{FindingRecord, Problems, RecordId};
use judge::finding::Finding;
use judge::finding::cause::Causes;

/// The causes among the findings of one evaluation.
pub(super) struct CauseFinder<'a> {
    pub(super) findings: &'a [Finding],
    pub(super) causes: Causes<'a>,
    /// The open findings whose effects follow from the findings alone. Any other open finding keeps its
    /// effects, because its data may only be missing.
    pub(super) judged: BTreeSet<RecordId>,
}

impl CauseFinder<'_> {
    /// Returns the open finding that causes a finding now, or did when its symptoms began.
    pub(super) fn current_or_past_cause(
        &self,
        finding: &Finding,
        problems: &Problems,
        past: &FindingPast,
    ) -> Option<RecordId> {
        self.current_cause(finding, problems)
            .or_else(|| past.vanished_cause(finding, problems, &self.judged))
    }

    /// Returns the open finding whose current finding causes this one.
    fn current_cause(&self, finding: &Finding, problems: &Problems) -> Option<RecordId> {
        let cause = self.causes.cause_of(finding)?;
        problems.open_record_for(cause).map(|record| record.id)
    }

    /// Returns the finding that has replaced the `last` one of a finding.
    pub(super) fn successor(&self, last: &Finding) -> Option<&Finding> {
        self.findings.iter().find(|found| found.continues(last))
    }

    /// Returns the findings that must get another cause, or none.
    pub(super) fn cause_changes(
        &self,
        problems: &Problems,
        past: &FindingPast,
    ) -> Vec<(RecordId, Option<RecordId>)> {
        let mut changes = Vec::new();
        for finding in self.findings {
            let Some(record) = problems.open_record_for(finding) else {
                continue;
            };
            let cause = match record.assignment.under {
                Some(_) => self.current_cause(finding, problems),
                None => self.current_or_past_cause(finding, problems, past),
            };
            if self.must_change_cause(record, cause, problems) {
                changes.push((record.id, cause));
            }
        }

        for (id, last) in past.superseded_records(problems, &self.judged) {
            let successor = self
                .successor(last)
                .and_then(|found| problems.open_record_for(found));
            let successor = successor.map(|record| problems.root_of(record).id);
            if let Some(cause) = self.current_cause(last, problems).or(successor) {
                changes.push((id, Some(cause)));
            }
        }
        changes
    }

    /// Whether the finding's recorded cause must be replaced by `cause`.
    fn must_change_cause(
        &self,
        record: &FindingRecord,
        cause: Option<RecordId>,
        problems: &Problems,
    ) -> bool {
        match (record.assignment.under, cause) {
            (None, cause) => cause.is_some(),
            (Some(was), None) => self.judged.contains(&was) || !problems.open.contains_key(&was),
            (Some(was), Some(cause)) => {
                // Both may already be effects of the same finding.
                let above = problems.get(cause).and_then(|cause| cause.assignment.under);
                cause != was && above != Some(was)
            }
        }
    }

    /// Whether `cause` explains an open finding, or the findings that have replaced it.
    pub(super) fn explains(
        &self,
        cause: &Finding,
        record: &FindingRecord,
        problems: &Problems,
        past: &FindingPast,
    ) -> bool {
        let finding = record.finding(self.findings).or_else(|| {
            past.superseded_records(problems, &self.judged)
                .find(|(id, _)| *id == record.id)
                .map(|(_, last)| last)
        });

        let root = finding.and_then(|finding| {
            self.causes
                .cause_of(finding)
                .or_else(|| self.successor(finding))
        });
        root.is_some_and(|root| root.key() == cause.key())
    }
}

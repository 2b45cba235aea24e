//! Determines which fault causes which.

use std::collections::BTreeSet;

use super::past::FindingPast;
use super::{Fault, FaultId, Incidents};
use judge::finding::Finding;
use judge::finding::cause::Causes;

/// The causes among the findings of one evaluation.
pub(super) struct CauseFinder<'a> {
    pub(super) findings: &'a [Finding],
    pub(super) causes: Causes<'a>,
    /// The open faults whose effects follow from the findings alone. Any other open fault keeps its
    /// effects, because its data may only be missing.
    pub(super) judged: BTreeSet<FaultId>,
}

impl CauseFinder<'_> {
    /// Returns the open fault that causes a finding now, or did when its symptoms began.
    pub(super) fn current_or_past_cause(
        &self,
        finding: &Finding,
        incidents: &Incidents,
        past: &FindingPast,
    ) -> Option<FaultId> {
        self.current_cause(finding, incidents)
            .or_else(|| past.vanished_cause(finding, incidents, &self.judged))
    }

    /// Returns the open fault whose current finding causes this one.
    fn current_cause(&self, finding: &Finding, incidents: &Incidents) -> Option<FaultId> {
        let cause = self.causes.cause_of(finding)?;
        incidents.open_fault_for(cause).map(|fault| fault.id)
    }

    /// Returns the finding that has replaced the `last` one of a fault.
    pub(super) fn successor(&self, last: &Finding) -> Option<&Finding> {
        self.findings.iter().find(|found| found.continues(last))
    }

    /// Returns the faults that must get another cause, or none.
    pub(super) fn cause_changes(
        &self,
        incidents: &Incidents,
        past: &FindingPast,
    ) -> Vec<(FaultId, Option<FaultId>)> {
        let mut changes = Vec::new();
        for finding in self.findings {
            let Some(fault) = incidents.open_fault_for(finding) else {
                continue;
            };
            let cause = match fault.place.under {
                Some(_) => self.current_cause(finding, incidents),
                None => self.current_or_past_cause(finding, incidents, past),
            };
            if self.must_change_cause(fault, cause, incidents) {
                changes.push((fault.id, cause));
            }
        }

        for (id, last) in past.superseded_faults(incidents, &self.judged) {
            let successor = self
                .successor(last)
                .and_then(|found| incidents.open_fault_for(found));
            let successor = successor.map(|fault| incidents.root_of(fault).id);
            if let Some(cause) = self.current_cause(last, incidents).or(successor) {
                changes.push((id, Some(cause)));
            }
        }
        changes
    }

    /// Whether the fault's recorded cause must be replaced by `cause`.
    fn must_change_cause(
        &self,
        fault: &Fault,
        cause: Option<FaultId>,
        incidents: &Incidents,
    ) -> bool {
        match (fault.place.under, cause) {
            (None, cause) => cause.is_some(),
            (Some(was), None) => self.judged.contains(&was) || !incidents.open.contains_key(&was),
            (Some(was), Some(cause)) => {
                // Both may already be effects of the same fault.
                let above = incidents.get(cause).and_then(|cause| cause.place.under);
                cause != was && above != Some(was)
            }
        }
    }

    /// Whether `cause` explains an open fault, or the findings that have replaced it.
    pub(super) fn explains(
        &self,
        cause: &Finding,
        fault: &Fault,
        incidents: &Incidents,
        past: &FindingPast,
    ) -> bool {
        let finding = fault.finding(self.findings).or_else(|| {
            past.superseded_faults(incidents, &self.judged)
                .find(|(id, _)| *id == fault.id)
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

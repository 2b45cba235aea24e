//! Open findings, grouped under their root cause.
//!
//! Grouping only affects presentation. A group is as severe and as urgent as its worst member, not
//! counting the expected effects of maintenance.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{FindingRecord, Problems, RecordId};
use judge::finding::Finding;
use judge::rule::InMaintenance;

/// A root cause with all findings that it causes, directly or indirectly.
#[derive(Debug, Clone)]
pub struct RecordGroup<'a> {
    pub cause: &'a FindingRecord,
    /// The effects that are not expected results of planned maintenance.
    pub effects: Vec<&'a FindingRecord>,
}

impl Problems {
    /// Groups the open findings, oldest cause first.
    pub fn groups(&self, findings: &[Finding]) -> Vec<RecordGroup<'_>> {
        let mut groups: BTreeMap<RecordId, RecordGroup<'_>> = BTreeMap::new();
        for record in self.open() {
            let cause = self.root_of(record);
            let group = groups.entry(cause.id).or_insert_with(|| RecordGroup {
                cause,
                effects: Vec::new(),
            });

            if record.id != cause.id && !is_expected_effect(cause, record, findings) {
                group.effects.push(record);
            }
        }
        groups.into_values().collect()
    }

    /// Returns the root cause of a finding. A finding in a cycle of causes is its own root, so that
    /// nothing hides it.
    pub(crate) fn root_of<'a>(&'a self, record: &'a FindingRecord) -> &'a FindingRecord {
        let last = self.cause_chain(record).last().unwrap_or(record);
        match last.assignment.under.and_then(|cause| self.get(cause)) {
            Some(_) => record,
            None => last,
        }
    }

    /// Returns a finding, its cause, and so on. The length is limited, in case they form a cycle.
    pub(super) fn cause_chain<'a>(
        &'a self,
        record: &'a FindingRecord,
    ) -> impl Iterator<Item = &'a FindingRecord> {
        std::iter::successors(Some(record), |effect| self.get(effect.assignment.under?))
            .take(self.open.len() + self.closed.len())
    }
}

impl<'a> RecordGroup<'a> {
    /// Returns the cause and its effects, except the expected effects of maintenance.
    pub fn members(&self) -> impl Iterator<Item = &'a FindingRecord> {
        std::iter::once(self.cause).chain(self.effects.iter().copied())
    }

    /// Returns the most severe of `members`, then the most urgent. Among equals the cause wins,
    /// then a finding of the whole cluster, then the oldest.
    pub fn worst_of(
        &self,
        members: impl Iterator<Item = &'a FindingRecord>,
    ) -> Option<&'a FindingRecord> {
        members.max_by_key(|record| {
            let is_cause = record.id == self.cause.id;
            (
                record.rank(),
                is_cause,
                record.is_cluster_wide(),
                Reverse(record.id),
            )
        })
    }
}

/// Whether `cause` is planned maintenance that accounts for `effect`.
fn is_expected_effect(cause: &FindingRecord, effect: &FindingRecord, findings: &[Finding]) -> bool {
    if !cause.is_plan() || effect.rule.maintenance == InMaintenance::NeverExpected {
        return false;
    }

    // If either finding has no current finding, keep treating the effect as expected.
    let both = cause.finding(findings).zip(effect.finding(findings));
    both.is_none_or(|(plan, effect)| plan.explains(effect))
}

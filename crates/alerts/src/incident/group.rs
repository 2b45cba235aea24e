//! Open faults, grouped under their root cause.
//!
//! Grouping only affects presentation. A group is as severe and as urgent as its worst member, not
//! counting the expected effects of maintenance.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Fault, FaultId, Incidents};
use judge::finding::Finding;
use judge::rule::InMaintenance;

/// A root cause with all faults that it causes, directly or indirectly.
#[derive(Debug, Clone)]
pub struct FaultGroup<'a> {
    pub cause: &'a Fault,
    /// The effects that are not expected results of planned maintenance.
    pub effects: Vec<&'a Fault>,
}

impl Incidents {
    /// Groups the open faults, oldest cause first.
    pub fn groups(&self, findings: &[Finding]) -> Vec<FaultGroup<'_>> {
        let mut groups: BTreeMap<FaultId, FaultGroup<'_>> = BTreeMap::new();
        for fault in self.open() {
            let cause = self.root_of(fault);
            let group = groups.entry(cause.id).or_insert_with(|| FaultGroup {
                cause,
                effects: Vec::new(),
            });

            if fault.id != cause.id && !is_expected_effect(cause, fault, findings) {
                group.effects.push(fault);
            }
        }
        groups.into_values().collect()
    }

    /// Returns the root cause of a fault. A fault in a cycle of causes is its own root, so that
    /// nothing hides it.
    pub(crate) fn root_of<'a>(&'a self, fault: &'a Fault) -> &'a Fault {
        let last = self.cause_chain(fault).last().unwrap_or(fault);
        match last.place.under.and_then(|cause| self.get(cause)) {
            Some(_) => fault,
            None => last,
        }
    }

    /// Returns a fault, its cause, and so on. The length is limited, in case they form a cycle.
    pub(super) fn cause_chain<'a>(&'a self, fault: &'a Fault) -> impl Iterator<Item = &'a Fault> {
        std::iter::successors(Some(fault), |effect| self.get(effect.place.under?))
            .take(self.open.len() + self.closed.len())
    }
}

impl<'a> FaultGroup<'a> {
    /// Returns the cause and its effects, except the expected effects of maintenance.
    pub fn members(&self) -> impl Iterator<Item = &'a Fault> {
        std::iter::once(self.cause).chain(self.effects.iter().copied())
    }

    /// Returns the most severe of `members`, then the most urgent. Among equals the cause wins,
    /// then a fault of the whole cluster, then the oldest.
    pub fn worst_of(&self, members: impl Iterator<Item = &'a Fault>) -> Option<&'a Fault> {
        members.max_by_key(|fault| {
            let is_cause = fault.id == self.cause.id;
            (
                fault.rank(),
                is_cause,
                fault.is_cluster_wide(),
                Reverse(fault.id),
            )
        })
    }
}

/// Whether `cause` is planned maintenance that accounts for `effect`.
fn is_expected_effect(cause: &Fault, effect: &Fault, findings: &[Finding]) -> bool {
    if !cause.is_plan() || effect.rule.maintenance == InMaintenance::NeverExpected {
        return false;
    }

    // If either fault has no current finding, keep treating the effect as expected.
    let both = cause.finding(findings).zip(effect.finding(findings));
    both.is_none_or(|(plan, effect)| plan.explains(effect))
}

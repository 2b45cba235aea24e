//! Open incidents, grouped under their root cause.
//!
//! Grouping only affects presentation. A group is as severe and as urgent as its worst member, not
//! counting the expected effects of maintenance.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Incident, Incidents, Number};
use judge::finding::{Finding, Severity};
use judge::rule::{InMaintenance, Urgency};
use judge::text::Text;

/// A root cause with all incidents that it causes, directly or indirectly.
#[derive(Debug, Clone)]
pub struct IncidentGroup<'a> {
    pub cause: &'a Incident,
    /// The effects that are not expected results of planned maintenance.
    pub effects: Vec<&'a Incident>,
    /// The expected effects, if the cause is planned maintenance.
    pub planned: Vec<&'a Incident>,
}

impl Incidents {
    /// Groups the open incidents, in the order of the causes' numbers.
    pub fn groups(&self, findings: &[Finding]) -> Vec<IncidentGroup<'_>> {
        let mut groups: BTreeMap<Number, IncidentGroup<'_>> = BTreeMap::new();
        for incident in self.open() {
            let cause = self.root_of(incident);
            let group = groups.entry(cause.number).or_insert_with(|| IncidentGroup {
                cause,
                effects: Vec::new(),
                planned: Vec::new(),
            });
            if incident.number == cause.number {
                continue;
            }
            if is_predicted(cause, incident, findings) {
                group.planned.push(incident);
            } else {
                group.effects.push(incident);
            }
        }
        groups.into_values().collect()
    }

    /// Maps each cause to the worst of its closed direct effects, if that effect was worse than the
    /// cause.
    pub fn worst_past_effects(&self) -> BTreeMap<Number, &Incident> {
        let mut worst: BTreeMap<Number, &Incident> = BTreeMap::new();
        for effect in self
            .closed()
            .filter(|one| one.rule.urgency > Urgency::WeakPoint)
        {
            let cause = effect.under.and_then(|cause| self.get(cause));
            let Some(cause) = cause.filter(|cause| cause.rule.maintenance != InMaintenance::Plan)
            else {
                continue;
            };
            if effect.rank() > worst.get(&cause.number).unwrap_or(&cause).rank() {
                worst.insert(cause.number, effect);
            }
        }
        worst
    }

    /// Returns the root cause of `incident`. An incident in a cycle of causes is its own root, so
    /// that nothing hides it.
    fn root_of<'a>(&'a self, incident: &'a Incident) -> &'a Incident {
        let cause_of = |one: &&Incident| self.open.get(&one.under?);
        let mut chain = std::iter::successors(Some(incident), cause_of).take(self.open.len());
        chain
            .find(|one| cause_of(one).is_none())
            .unwrap_or(incident)
    }
}

impl<'a> IncidentGroup<'a> {
    /// Returns the cause and its effects, except the expected effects of maintenance.
    pub fn members(&self) -> impl Iterator<Item = &'a Incident> {
        std::iter::once(self.cause).chain(self.effects.iter().copied())
    }

    /// Returns the worst incident of the group, which represents it in lists.
    pub fn worst(&self) -> &'a Incident {
        let faults = self
            .members()
            .filter(|one| one.rule.urgency > Urgency::WeakPoint);
        self.worst_of(faults).unwrap_or(self.cause)
    }

    /// Returns the most severe of `members`, then the most urgent. Among equals the cause wins,
    /// then the oldest.
    pub fn worst_of(&self, members: impl Iterator<Item = &'a Incident>) -> Option<&'a Incident> {
        members.max_by_key(|one| {
            (
                one.rank(),
                one.number == self.cause.number,
                Reverse(one.number),
            )
        })
    }
}

impl Incident {
    pub(crate) fn rank(&self) -> (Severity, Urgency) {
        (self.said.severity, self.rule.urgency)
    }

    /// The current finding of an open incident.
    pub fn finding<'a>(&self, findings: &'a [Finding]) -> Option<&'a Finding> {
        let key = (self.rule, &self.subject);
        findings
            .iter()
            .find(|found| self.is_open() && found.key() == key)
    }

    /// The current text, which can be newer than the stored one.
    pub fn text<'a>(&'a self, findings: &'a [Finding]) -> &'a Text {
        self.finding(findings)
            .map_or(&self.said.text, |found| &found.text)
    }

    /// The steps of the current remedy. Empty if the rule does not find the problem now.
    pub fn remedy<'a>(&self, findings: &'a [Finding]) -> &'a [String] {
        self.finding(findings).map_or(&[], |found| &found.remedy)
    }

    /// Returns the text and repair steps for an effect that is worse than its `cause`. The headline
    /// is about the effect, and the first step repairs the cause.
    pub fn described_with(&self, cause: &Self, findings: &[Finding]) -> (Text, Vec<String>) {
        let text = self.text(findings).clone().caused_by(cause.text(findings));
        (
            text,
            [cause.remedy(findings), self.remedy(findings)].concat(),
        )
    }
}

fn is_predicted(cause: &Incident, effect: &Incident, findings: &[Finding]) -> bool {
    if cause.rule.maintenance != InMaintenance::Plan
        || effect.rule.maintenance == InMaintenance::NeverExpected
    {
        return false;
    }
    // If either incident has no current finding, keep treating the effect as expected.
    let both = cause.finding(findings).zip(effect.finding(findings));
    both.is_none_or(|(plan, effect)| plan.explains(effect))
}

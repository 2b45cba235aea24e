//! Remembers the last finding of each open fault, to link causes and effects after that finding
//! is gone.
//!
//! A rule can report one failure as different findings while it spreads or heals: first for all
//! links of a node, then for some node pairs. A cause can also disappear before all of its effects
//! have recovered.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fault, FaultId, Incidents};
use health::element::Element;
use judge::finding::Finding;
use judge::rule::RuleId;

#[derive(Debug, Clone, Default)]
pub(super) struct FindingPast {
    /// The last finding of each open fault, and its time.
    last: BTreeMap<FaultId, (Finding, u64)>,
    /// For each rule, the components that it currently reports as lost, in any of its findings.
    lost: BTreeMap<RuleId, BTreeMap<Element, LossTimes>>,
}

/// The times at which a component was first and last reported as lost.
#[derive(Debug, Clone)]
struct LossTimes {
    since_ms: u64,
    seen_ms: u64,
}

impl FindingPast {
    /// Records the components that `findings` report as lost, and forgets all others.
    pub(super) fn see(&mut self, findings: &[Finding], now_ms: u64) {
        for finding in findings {
            let things = self.lost.entry(finding.rule).or_default();
            for thing in &finding.symptoms {
                if let Some(lost) = things.get_mut(thing) {
                    lost.seen_ms = now_ms;
                } else {
                    let lost = LossTimes {
                        since_ms: now_ms,
                        seen_ms: now_ms,
                    };
                    things.insert(thing.clone(), lost);
                }
            }
        }
        self.lost.retain(|_, things| {
            things.retain(|_, lost| lost.seen_ms == now_ms);
            !things.is_empty()
        });
    }

    /// Records the current finding of each open fault.
    pub(super) fn remember(&mut self, incidents: &Incidents, findings: &[Finding], now_ms: u64) {
        self.last.retain(|id, _| incidents.open.contains_key(id));

        for finding in findings {
            let Some(fault) = incidents.open_for(finding) else {
                continue;
            };
            match self.last.get_mut(&fault.id) {
                Some((last, at_ms)) if last == finding => *at_ms = now_ms,
                _ => drop(self.last.insert(fault.id, (finding.clone(), now_ms))),
            }
        }
    }

    pub(super) fn last_finding(&self, fault: &Fault) -> Option<&Finding> {
        self.last.get(&fault.id).map(|(finding, _)| finding)
    }

    /// Returns an open fault that is no longer detected, but was the cause of `finding` when the
    /// finding's symptoms began.
    pub(super) fn cause(
        &self,
        finding: &Finding,
        incidents: &Incidents,
        found: &BTreeSet<FaultId>,
    ) -> Option<FaultId> {
        let lost = self.lost.get(&finding.rule)?;
        let since_ms = |thing| lost.get(thing).map(|lost| lost.since_ms);
        let began_ms = finding.symptoms.iter().filter_map(since_ms).max()?;
        let mut causes = self.alone(incidents, found);
        let cause = causes.find(|(_, (last, at_ms))| began_ms <= *at_ms && last.explains(finding));
        cause.map(|(id, _)| id)
    }

    /// The open faults that are no longer found because their rule now reports all of their
    /// symptoms in other findings.
    pub(super) fn superseded<'a>(
        &'a self,
        incidents: &'a Incidents,
        found: &'a BTreeSet<FaultId>,
    ) -> impl Iterator<Item = (FaultId, &'a Finding)> {
        let is_lost = |last: &Finding| {
            let lost = self.lost.get(&last.rule);
            lost.is_some_and(|lost| last.symptoms.iter().all(|thing| lost.contains_key(thing)))
        };
        let alone = self.alone(incidents, found);
        alone
            .filter(move |(_, (last, _))| is_lost(last))
            .map(|(id, (last, _))| (id, last))
    }

    /// The open faults that have no cause and no current finding.
    fn alone<'a>(
        &'a self,
        incidents: &'a Incidents,
        found: &'a BTreeSet<FaultId>,
    ) -> impl Iterator<Item = (FaultId, &'a (Finding, u64))> {
        let is_alone = |id| {
            let open = incidents.open.get(id);
            open.is_some_and(|open| open.place.under.is_none())
        };
        let all = self.last.iter();
        all.filter(move |(id, _)| is_alone(id) && !found.contains(id))
            .map(|(id, last)| (*id, last))
    }
}

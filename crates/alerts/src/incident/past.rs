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
    pub(super) fn record_losses(&mut self, findings: &[Finding], now_ms: u64) {
        for finding in findings {
            let losses = self.lost.entry(finding.rule).or_default();
            for element in &finding.symptoms {
                if let Some(times) = losses.get_mut(element) {
                    times.seen_ms = now_ms;
                } else {
                    let times = LossTimes {
                        since_ms: now_ms,
                        seen_ms: now_ms,
                    };
                    losses.insert(element.clone(), times);
                }
            }
        }

        self.lost.retain(|_, losses| {
            losses.retain(|_, times| times.seen_ms == now_ms);
            !losses.is_empty()
        });
    }

    /// Records the current finding of each open fault.
    pub(super) fn record_findings(
        &mut self,
        incidents: &Incidents,
        findings: &[Finding],
        now_ms: u64,
    ) {
        self.last.retain(|id, _| incidents.open.contains_key(id));

        for finding in findings {
            let Some(fault) = incidents.open_fault_for(finding) else {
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
    pub(super) fn vanished_cause(
        &self,
        finding: &Finding,
        incidents: &Incidents,
        found: &BTreeSet<FaultId>,
    ) -> Option<FaultId> {
        let losses = self.lost.get(&finding.rule)?;
        let began_ms = finding
            .symptoms
            .iter()
            .filter_map(|element| losses.get(element))
            .map(|times| times.since_ms)
            .max()?;

        for (id, (last, last_found_ms)) in self.vanished_roots(incidents, found) {
            if began_ms <= *last_found_ms && last.explains(finding) {
                return Some(id);
            }
        }
        None
    }

    /// The open faults that are no longer found because their rule now reports all of their
    /// symptoms in other findings.
    pub(super) fn superseded_faults<'a>(
        &'a self,
        incidents: &'a Incidents,
        found: &'a BTreeSet<FaultId>,
    ) -> impl Iterator<Item = (FaultId, &'a Finding)> {
        self.vanished_roots(incidents, found)
            .map(|(id, (last, _))| (id, last))
            .filter(move |(_, last)| self.are_symptoms_reported(last))
    }

    /// Whether the finding's rule still reports each of its symptoms or one of its suspects, in any
    /// finding.
    fn are_symptoms_reported(&self, finding: &Finding) -> bool {
        let Some(losses) = self.lost.get(&finding.rule) else {
            return false;
        };

        let is_reported = |element| losses.contains_key(element);
        finding.symptoms.iter().all(is_reported) || finding.suspects.iter().any(is_reported)
    }

    /// The open faults that have no cause and no current finding.
    fn vanished_roots<'a>(
        &'a self,
        incidents: &'a Incidents,
        found: &'a BTreeSet<FaultId>,
    ) -> impl Iterator<Item = (FaultId, &'a (Finding, u64))> {
        self.last.iter().filter_map(move |(id, last)| {
            let is_root = incidents.open.get(id)?.place.under.is_none();
            (is_root && !found.contains(id)).then_some((*id, last))
        })
    }
}

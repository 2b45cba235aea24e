//! Acceptances: known problems that an operator has accepted until a given date, so that
//! maintenance verdicts only note them.
//!
//! Only an observed problem can be accepted: one of [`CONDITIONS`], or a finding of a rule that
//! allows it. Missing evidence, missing votes and another person's lease never can.

use std::collections::{BTreeMap, BTreeSet};

use facts::identity::short_name;
use serde::{Deserialize, Serialize};

use super::clock;
use crate::finding::{Finding, Severity};
use crate::kind::ReasonKind;
use crate::rule_spec::RuleId;
use crate::text::{Attribution, PersonAction, Text};
use facts::name::NodeName;
use health::element::Element;

/// The verdict reasons that an operator can accept, apart from the findings of rules.
pub const CONDITIONS: [ReasonKind; 5] = [
    ReasonKind::NodeDown,
    ReasonKind::CanaryFailed,
    ReasonKind::CephHealth,
    ReasonKind::CollectorHere,
    ReasonKind::NoBackupSeen,
];
/// The maximum duration of an acceptance. A lasting problem must be reviewed once a year.
pub const MAX_ACCEPTED_S: i64 = 366 * 86_400;
/// The maximum number of active acceptances.
pub const MAX_ACCEPTED: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acceptance {
    pub kind: ReasonKind,
    pub subject: Element,
    /// The findings about the subject and their effects, as they were when the operator accepted
    /// them. Empty for [`CONDITIONS`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<AcceptedFinding>,
    pub by: String,
    pub reason: String,
    pub until_unix_ms: i64,
}

/// The extent of a finding when it was accepted. A finding that grows beyond it warns again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedFinding {
    pub rule: RuleId,
    pub subject: Element,
    severity: Severity,
    nodes: BTreeSet<NodeName>,
    symptoms: BTreeSet<Element>,
    values: Vec<u32>,
}

impl From<&Finding> for AcceptedFinding {
    fn from(finding: &Finding) -> Self {
        Self {
            rule: finding.rule,
            subject: finding.subject.clone(),
            severity: finding.severity,
            nodes: finding.nodes.clone(),
            symptoms: finding.shows_at.clone(),
            values: finding.values.clone(),
        }
    }
}

impl AcceptedFinding {
    /// Whether `finding` is the accepted one, and has not become worse or spread since.
    pub fn covers(&self, finding: &Finding) -> bool {
        finding.rule.acceptable
            && finding.key() == (self.rule, &self.subject)
            && finding.severity <= self.severity
            && finding.nodes.is_subset(&self.nodes)
            && finding.shows_at.is_subset(&self.symptoms)
            && finding.values == self.values
    }
}

impl Acceptance {
    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        self.findings
            .iter()
            .any(|accepted| accepted.covers(finding))
    }

    /// Extends `text` to say that the problem is accepted, until when and by whom.
    pub fn annotate(&self, text: Text) -> Text {
        let until = format!("accepted until {}", clock(self.until_unix_ms));
        text.and(&until).by([Attribution {
            action: PersonAction::Accepted,
            name: self.by.clone(),
            reason: self.reason.clone(),
        }])
    }

    /// Describes the acceptance: `node-down of pve-08 is accepted until …`.
    pub fn sentence(&self) -> String {
        let Self { kind, subject, .. } = self;
        format!(
            "{} of {subject} is accepted until {} by {}: {}",
            kind.name(),
            clock(self.until_unix_ms),
            short_name(&self.by),
            self.reason
        )
    }
}

/// All acceptances of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Acceptance>", into = "Vec<Acceptance>")]
pub struct Acceptances(BTreeMap<(ReasonKind, Element), Acceptance>);

impl From<Vec<Acceptance>> for Acceptances {
    fn from(all: Vec<Acceptance>) -> Self {
        let keyed =
            |acceptance: Acceptance| ((acceptance.kind, acceptance.subject.clone()), acceptance);
        Self(all.into_iter().map(keyed).collect())
    }
}

impl From<Acceptances> for Vec<Acceptance> {
    fn from(accepted: Acceptances) -> Self {
        accepted.0.into_values().collect()
    }
}

impl Acceptances {
    /// Returns the unexpired acceptance for `key`. Always `None` unless its kind is in
    /// [`CONDITIONS`].
    pub fn covering(&self, key: &(ReasonKind, Element), now_unix_ms: i64) -> Option<&Acceptance> {
        let acceptance = self.0.get(key).filter(|_| CONDITIONS.contains(&key.0));
        acceptance.filter(|acceptance| acceptance.until_unix_ms > now_unix_ms)
    }

    /// The acceptance in force for a finding.
    pub fn covering_finding(&self, finding: &Finding, now_unix_ms: i64) -> Option<&Acceptance> {
        self.at(now_unix_ms)
            .find(|acceptance| acceptance.covers(finding))
    }

    /// The acceptances that have not expired.
    pub fn at(&self, now_unix_ms: i64) -> impl Iterator<Item = &Acceptance> {
        let all = self.0.values();
        all.filter(move |acceptance| acceptance.until_unix_ms > now_unix_ms)
    }

    /// Whether adding an acceptance would exceed [`MAX_ACCEPTED`]. Replacing an existing one never
    /// does.
    pub fn is_full_for(&self, kind: ReasonKind, subject: &Element, now_unix_ms: i64) -> bool {
        let is_there = self.0.contains_key(&(kind, subject.clone()));
        !is_there && self.at(now_unix_ms).count() >= MAX_ACCEPTED
    }

    pub(super) fn insert(&mut self, acceptance: &Acceptance, at_unix_ms: i64) {
        self.0.retain(|_, known| known.until_unix_ms > at_unix_ms);
        let key = (acceptance.kind, acceptance.subject.clone());
        self.0.insert(key, acceptance.clone());
    }

    pub(super) fn revoke(&mut self, kind: ReasonKind, subject: &Element) {
        self.0.remove(&(kind, subject.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node_down(name: &str) -> (ReasonKind, Element) {
        (
            ReasonKind::NodeDown,
            Element::Node(NodeName::new(name).unwrap()),
        )
    }

    fn accepted(key: &(ReasonKind, Element)) -> Acceptances {
        let acceptance = Acceptance {
            kind: key.0,
            subject: key.1.clone(),
            findings: Vec::new(),
            by: "operator anna".to_owned(),
            reason: "the new one comes in May".to_owned(),
            until_unix_ms: 2_000,
        };
        let mut accepted = Acceptances::default();
        accepted.insert(&acceptance, 1_000);
        accepted
    }

    #[test]
    fn acceptance_covers_its_subject_until_it_expires() {
        let key = node_down("pve-08");
        let accepted = accepted(&key);
        assert!(accepted.covering(&key, 1_999).is_some());
        assert!(accepted.covering(&key, 2_000).is_none());
        assert!(accepted.covering(&node_down("pve-07"), 1_500).is_none());
    }

    #[test]
    fn kinds_not_listed_in_conditions_are_never_covered() {
        for kind in ReasonKind::ALL
            .iter()
            .filter(|kind| !CONDITIONS.contains(kind))
        {
            let key = (*kind, Element::Cluster);
            assert!(accepted(&key).covering(&key, 1_500).is_none());
        }
    }

    #[test]
    fn expired_acceptances_are_dropped() {
        let mut accepted = accepted(&node_down("pve-08"));
        assert_eq!(accepted.at(1_500).count(), 1);
        assert_eq!(accepted.at(2_000).count(), 0);
        let (kind, subject) = (ReasonKind::NodeDown, Element::Cluster);
        let next = Acceptance {
            kind,
            subject: subject.clone(),
            until_unix_ms: 9_000,
            ..accepted.0.values().next().unwrap().clone()
        };
        accepted.insert(&next, 3_000);
        assert_eq!(accepted.0.len(), 1);
        accepted.revoke(kind, &subject);
        assert_eq!(accepted, Acceptances::default());
    }
}

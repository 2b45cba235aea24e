//! The test cluster of [`health::cluster::testing`], with what rules and verdicts also need.

#[cfg(test)]
pub(crate) mod boot;
pub mod ceph;
pub mod network;
pub mod recorded;

use std::ops::{Deref, DerefMut};

use crate::check::CephAnswer;
use crate::finding::Acceptance;
use crate::finding::{Finding, Severity};
use crate::maintenance::record::Maintenances;
use crate::rule::RuleId;
use crate::scene::Scene;
use facts::name::NodeName;
use facts::report::{Family, NodeReport};
use health::cluster::ConnectionState;
use health::cluster::testing::ClusterFixture as Base;
pub use health::cluster::testing::*;
use health::element::Element;

#[derive(Debug, Clone)]
pub struct ClusterFixture {
    pub base: Base,
    pub maintenances: Option<Maintenances>,
    /// Ceph's answers to `ok-to-stop` queries, which ask whether daemons are safe to stop.
    pub ceph_answers: Vec<CephAnswer>,
    /// The findings that an operator has accepted.
    pub accepted: Vec<(RuleId, Element)>,
}

impl From<Base> for ClusterFixture {
    fn from(base: Base) -> Self {
        Self {
            base,
            maintenances: Some(Maintenances::default()),
            ceph_answers: Vec::new(),
            accepted: Vec::new(),
        }
    }
}

impl Deref for ClusterFixture {
    type Target = Base;

    fn deref(&self) -> &Base {
        &self.base
    }
}

impl DerefMut for ClusterFixture {
    fn deref_mut(&mut self) -> &mut Base {
        &mut self.base
    }
}

/// These forward to the base, so that a chain of calls keeps this type.
impl ClusterFixture {
    pub fn new(reports: Vec<NodeReport>) -> Self {
        Base::new(reports).into()
    }

    pub fn healthy() -> Self {
        Base::healthy().into()
    }

    pub fn with_nodes(nodes: u32) -> Self {
        Base::with_nodes(nodes).into()
    }

    pub fn of_site(description: &str) -> Self {
        Base::of_site(description).into()
    }

    pub fn edit(&mut self, node: &str, change: impl FnOnce(&mut NodeReport)) -> &mut Self {
        self.base.edit(node, change);
        self
    }

    pub fn edit_all(&mut self, change: impl Fn(&NodeName, &mut NodeReport)) -> &mut Self {
        self.base.edit_all(change);
        self
    }

    pub fn log(&mut self, node: &str, program: &str, message: &str) -> &mut Self {
        self.base.log(node, program, message);
        self
    }

    pub fn connection(&mut self, node: &str, connection: ConnectionState) -> &mut Self {
        self.base.connection(node, connection);
        self
    }

    pub fn leave(&mut self, id: u32) -> &mut Self {
        self.base.leave(id);
        self
    }

    pub fn reboot(&mut self, node: &str) -> &mut Self {
        self.base.reboot(node);
        self
    }

    pub fn advance_s(&mut self, seconds: u64) -> &mut Self {
        self.base.advance_s(seconds);
        self
    }

    pub fn restart_collector(&mut self) -> &mut Self {
        self.base.restart_collector();
        self
    }

    pub fn all_are_members(&mut self) -> &mut Self {
        self.base.all_are_members();
        self
    }
}

impl ClusterFixture {
    pub fn scene(&self) -> Scene<'_> {
        Scene::new(&self.cluster, self.now, &self.thresholds, &self.site)
            .with_maintenances(self.maintenances.as_ref())
            .with_ceph_answers(&self.ceph_answers)
    }

    /// Returns all findings with numbers and acceptances, as if each had a problem of its own.
    pub fn problems(&self) -> Vec<Finding> {
        let mut all = crate::rule::findings(&self.scene());
        for (number, found) in (1..).zip(&mut all) {
            found.problem = Some(number);
            if self.accepted.contains(&(found.rule, found.subject.clone())) {
                found.acceptance = Some(self.acceptance());
            }
        }
        all
    }

    pub fn acceptance(&self) -> Acceptance {
        Acceptance {
            by: "operator anna".to_owned(),
            reason: "it is known".to_owned(),
            until_unix_ms: self.now.unix_ms + 30 * 86_400_000,
        }
    }

    /// Returns the severity and subject of each finding of a rule: `critical pve-03/bond0`.
    pub fn found(&self, rule: RuleId) -> Vec<String> {
        let findings = self.findings(rule).into_iter();
        findings
            .map(|found| format!("{} {}", found.severity, found.subject))
            .collect()
    }

    /// Like `found`, but returns the text of each finding, one per line. Use it only in snapshot
    /// tests of the wording.
    pub fn sentences(&self, rule: RuleId) -> String {
        let findings = self.findings(rule).into_iter();
        let lines = findings.map(|found| {
            format!(
                "{} {}: {}",
                found.severity,
                found.subject,
                all_words(&found)
            )
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    fn findings(&self, rule: RuleId) -> Vec<Finding> {
        let mut findings = crate::rule::findings_of(rule, &self.scene());
        if crate::advice::all().any(|advice| advice == rule) {
            let slow = crate::advice::slow_findings(&self.scene());
            findings.extend(slow.into_iter().filter(|found| found.rule == rule));
        }
        findings
            .iter()
            .for_each(|found| assert_short(found.news.headline()));
        findings
    }
}

/// Fails unless the headline is one short statement, of a third of an alert at most. A name or a number
/// counts as a word.
#[track_caller]
pub fn assert_short(headline: &str) {
    let words = headline.split_whitespace().count();
    assert!(
        (1..=20).contains(&words) && !headline.contains(';'),
        "{headline}"
    );
}

/// Returns all that is said about a finding but its step, for snapshots.
pub fn all_words(found: &Finding) -> String {
    let news = &found.news;
    let (headline, other) = match news.headline() == news.cause {
        true => (&news.cause, &news.harm),
        false => (&news.harm, &news.cause),
    };
    let mut details = [std::slice::from_ref(other), &found.remarks].concat();
    details.retain(|it| !it.is_empty());

    let mut parts = vec![headline.clone()];
    for (index, group) in news
        .hurt
        .chunk_by(|one, next| one.harm == next.harm)
        .enumerate()
    {
        let guests = health::words::describe_guests(group);
        let names = health::state::Guest::name_some(group.iter().map(|hurt| &hurt.guest));
        match (index, group.len()) {
            (0, 1) => parts.insert(0, guests),
            (0, _) => {
                parts.insert(0, guests);
                details.push(format!("affects {names}"));
            }
            (_, 1) => details.push(guests),
            (_, _) => details.push(format!("{guests} ({names})")),
        }
    }

    details.extend(news.people.iter().map(ToString::to_string));
    parts.extend((!details.is_empty()).then(|| details.join("; ")));
    parts.join(": ")
}

/// Builds a finding of any rule, for tests that cover the whole registry. Its evidence is the
/// corosync fact of pve-01.
pub fn finding_of(rule: RuleId, severity: Severity, subject: Element, headline: &str) -> Finding {
    let mut found = Finding::new(severity, subject, headline.to_owned());
    found = found.with_evidence(&node_name(1), Family::Corosync, "evidence");
    found.rule = rule;
    found
}

pub fn disk_errors(fixture: &mut ClusterFixture, node: &str, times: u32) {
    for _ in 0..times {
        fixture.log(node, "kernel", "I/O error, dev sda, sector 2048");
    }
}

//! Presents the diagnosis as findings: its faults under their names, and the advice.
//!
//! A detector reads only fresh facts, and finds nothing when they are unknown. So a missing finding does
//! not prove that a fault is over: `alerts::problem` decides that.

pub mod faults;

use serde::{Deserialize, Deserializer};

use crate::advice;
use crate::finding::Finding;
use crate::scene::Scene;
use health::element::Element;
use health::fault::panic_guard::PanicGuard;

pub use faults::probes::{late_guests_on, no_answer_from, pmxcfs_hangs_on};
pub use health::rule::{HelpPage, InMaintenance, Rule, RuleId, Urgency};

/// The limit of findings that one rule derives from the reports of the same nodes.
pub const MAX_FINDINGS: usize = 128;

/// Returns the names of all faults and of all advice.
pub fn all() -> impl Iterator<Item = RuleId> + Clone {
    faults::all().chain(advice::all())
}

/// Looks a rule up by its name.
pub fn named(name: &str) -> Option<RuleId> {
    all().find(|rule| rule.name == name)
}

/// Looks a page up by its own name, or by the name of a rule that it covers.
pub fn help_page(name: &str) -> Option<HelpPage> {
    let page = HelpPage::all().find(|page| page.name() == name);
    page.or_else(|| named(name).map(|rule| rule.page))
}

/// Returns the Markdown of a page, with a generated last section that lists its rules.
pub fn documentation(page: HelpPage) -> String {
    let rules = all().filter(|rule| rule.page == page);
    let list: String = rules.map(|rule| rule.list_item()).collect();
    format!(
        "{}\n## Names in routes and JSON\n\n{list}\n\
         To accept one that allows it: `quorate mute NUMBER --for 30d --accept`.\n",
        page.markdown()
    )
}

/// Returns the faults of the diagnosis, the records of maintenance, and the advice.
pub fn findings(scene: &Scene<'_>) -> Vec<Finding> {
    let mut guard = PanicGuard::default();
    let mut found = limit_findings(faults::evaluate(scene, &mut guard));
    found.extend(guard.run("harm", || faults::unexplained_harm(scene, &found)));
    found.extend(guard.run("advice", || advice::findings(scene)));

    if let Some(fault) = guard.into_fault() {
        found.extend(faults::finding_of(scene, &fault));
    }
    found
}

/// Returns the findings with one name, and any panic that can have hidden them.
pub fn findings_of(rule: RuleId, scene: &Scene<'_>) -> Vec<Finding> {
    let mut found = findings(scene);
    found.retain(|finding| [rule, faults::COLLECTOR_BUG].contains(&finding.rule));
    found
}

/// Whether a bug has ended a part of the diagnosis, so that a missing finding means nothing.
pub fn has_panicked(found: &[Finding]) -> bool {
    found
        .iter()
        .any(|finding| finding.rule == faults::COLLECTOR_BUG)
}

/// Applies [`MAX_FINDINGS`], and keeps the most severe findings.
fn limit_findings(mut found: Vec<Finding>) -> Vec<Finding> {
    if found.len() > MAX_FINDINGS {
        found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        let mut counts = std::collections::BTreeMap::new();
        found.retain(|finding| {
            let reporters: Vec<_> = finding.reporters().into_iter().cloned().collect();
            let count = counts.entry((finding.rule, reporters)).or_insert(0);
            *count += 1;
            *count <= MAX_FINDINGS
        });
    }
    found
}

/// Sets the rule of a finding, and the fields that were left empty.
fn with_rule_defaults(rule: RuleId, mut finding: Finding) -> Finding {
    finding.rule = rule;
    if finding.recovery.is_empty() {
        finding.recovery = match &finding.subject {
            Element::Cluster | Element::Margin => rule.recovery.to_owned(),
            subject => format!("{subject}: {}", rule.recovery),
        };
    }
    if finding.nodes.is_empty() {
        finding.nodes = finding.implied_nodes();
    }
    finding
}

/// Reads a stored name. Use it with `#[serde(deserialize_with)]`.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RuleId, D::Error> {
    Ok(named(&String::deserialize(deserializer)?).unwrap_or(RuleId::UNKNOWN))
}

#[cfg(test)]
mod tests {
    mod cluster;
    mod guests;
    mod ordinary;
    mod stories;

    use std::collections::BTreeSet;

    use facts::network::active_tests::Delivery;
    use health::cluster::tested_testing::{bad_port, test_frames};

    use super::*;
    use crate::check::{self, Action, Answer, Request};
    use crate::finding::Severity;
    use crate::testing::network::{ACTIVE_BACKUP, trunk};

    #[test]
    fn every_name_leads_to_its_page() {
        let mut names = BTreeSet::new();
        for rule in all() {
            assert!(names.insert(rule.name), "{rule} stands twice");
            assert_eq!(help_page(rule.name), Some(rule.page), "{rule}");
            assert!(documentation(rule.page).contains(&format!("\n- `{rule}`: ")));
        }
    }

    #[test]
    fn every_page_is_used_and_complete() {
        for page in HelpPage::all() {
            let text = page.markdown();
            assert!(all().any(|rule| rule.page == page), "{page:?}: no rule");
            assert!(text.starts_with("# "), "{page:?}: no title");
            for section in ["\n## What it means\n", "\n## What to do\n"] {
                assert!(text.contains(section), "{page:?} lacks {section:?}");
            }

            // The terminal or the web page cannot show tables, code blocks and links.
            for markup in ["\n|", "```", "]("] {
                assert!(!text.contains(markup), "{page:?} has {markup:?}");
            }
            for rest in text.split("`quorate explain ").skip(1) {
                let (name, _) = rest.split_once('`').unwrap();
                assert!(help_page(name).is_some(), "{page:?} refers to {name}");
            }
        }
    }

    #[test]
    fn panic_gives_no_verdict() {
        let healthy = crate::testing::ClusterFixture::healthy();
        let mut guard = PanicGuard::default();
        guard.run::<()>("switches", || panic!("a bug"));
        let bug = faults::finding_of(&healthy.scene(), &guard.into_fault().unwrap()).unwrap();
        assert_eq!(
            (bug.rule, bug.severity),
            (faults::COLLECTOR_BUG, Severity::Critical)
        );
        assert!(bug.text.detail().contains("switches"));

        let request = Request::of_nodes([crate::testing::name("pve-01")], Action::Reboot);
        let answer = |found| check::check(&healthy.scene(), found, &request).answer;
        assert_eq!(answer(&[]), Answer::Go);
        assert_eq!(answer(std::slice::from_ref(&bug)), Answer::Unknown);
    }

    /// Without the finding that names the cause, the harm is still reported.
    #[test]
    fn harm_without_a_cause_is_a_fault() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(
            &mut fixture,
            None,
            bad_port((2, 0), Some(30), Delivery::Lost),
        );
        let is_unexplained = |found: &Finding| found.rule == faults::NEED_UNEXPLAINED;
        assert!(!findings(&fixture.scene()).iter().any(is_unexplained));

        let found = faults::unexplained_harm(&fixture.scene(), &[])
            .into_iter()
            .find(is_unexplained)
            .unwrap();
        expect_test::expect![[r#"VM 102 "web-2" has no network: guest VLAN 30 on vmbr0 on pve-02 is unreachable: the cause is unknown"#]].assert_eq(&found.text.to_string());
        assert_eq!(found.severity, Severity::Critical);
    }

    #[test]
    fn unknown_rule_name_deserializes_to_the_placeholder() {
        let read = |name: &str| deserialize(serde_json::Value::from(name)).unwrap();
        assert_eq!(read("switch-down"), crate::rule::faults::SWITCH_DOWN);
        assert_eq!(read("retired-rule"), RuleId::UNKNOWN);
    }
}

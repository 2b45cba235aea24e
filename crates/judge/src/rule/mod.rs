//! The rules that detect problems in a cluster, one per file. Each file declares its [`Rule`] and
//! the function that evaluates it.
//!
//! A rule reads only fresh facts ([`FreshNode`]) and finds nothing when they are unknown. So a
//! missing finding does not prove that a fault is over: `alerts::incident` decides that.

mod adapter;
pub mod faults;
mod outage;

// The rules, by subject.
pub mod boot;
pub mod corosync;
pub mod ha;
pub mod link;
pub mod network;
pub mod node;
pub mod storage;

use serde::{Deserialize, Deserializer};

use crate::advice;
use crate::finding::Finding;
use crate::scene::{NodeThresholds, Scene};
use health::cluster::FreshNode;
use health::element::Element;
use health::panic_guard::PanicGuard;

pub use crate::rule_spec::{
    GateEffect, GatePolicy, InMaintenance, Rule, RuleId, RuleInput, Urgency, When,
};
pub use adapter::{diagnosed, touched};
pub use corosync::pmxcfs_silent::{late_guests_on, no_answer_from, pmxcfs_hangs_on};

/// The limit of findings that one rule derives from the reports of the same nodes.
pub const MAX_FINDINGS: usize = 128;

/// The function that evaluates a rule.
#[derive(Debug, Clone, Copy)]
enum RuleFn {
    /// Called once for each node that reports.
    Node(fn(&FreshNode<'_>, &NodeThresholds<'_>) -> Vec<Finding>),
    /// Called once for the whole cluster.
    Cluster(fn(&Scene<'_>) -> Vec<Finding>),
}

/// Returns every rule, first those that name the faults of the diagnosis.
pub fn all() -> impl Iterator<Item = RuleId> + Clone {
    let of_rules = FUNCTIONS.iter().map(|(rule, _)| rule);
    faults::ALL
        .iter()
        .chain(of_rules)
        .copied()
        .chain(advice::all())
}

/// Looks a rule up by its name.
pub fn named(name: &str) -> Option<RuleId> {
    all().find(|rule| rule.name == name)
}

/// Returns the faults of the diagnosis, what the rules find, and the advice.
pub fn findings(scene: &Scene<'_>) -> Vec<Finding> {
    findings_with(FUNCTIONS, scene)
}

fn findings_with(rules: &[(RuleId, RuleFn)], scene: &Scene<'_>) -> Vec<Finding> {
    let mut guard = PanicGuard::default();
    let mut found = limit_findings(faults::evaluate(scene, &mut guard));
    for (rule, function) in rules {
        found.extend(guard.run(rule.name, || evaluate(*rule, *function, scene)));
    }

    found.extend(guard.run("harm", || faults::unexplained_harm(scene, &found)));
    found.extend(guard.run("advice", || advice::findings(scene)));
    if let Some(fault) = guard.into_fault() {
        found.extend(faults::finding_of(scene, &fault));
    }
    found
}

/// Returns the findings with one name, and any panic that can have hidden them.
pub fn findings_of(rule: RuleId, scene: &Scene<'_>) -> Vec<Finding> {
    if let Some((_, function)) = FUNCTIONS.iter().find(|(id, _)| *id == rule) {
        return evaluate(rule, *function, scene);
    }

    let mut found = findings_with(&[], scene);
    found.retain(|finding| [rule, faults::COLLECTOR_BUG].contains(&finding.rule));
    found
}

/// Whether a bug has ended a part of the diagnosis, so that a missing finding means nothing.
pub fn has_panicked(found: &[Finding]) -> bool {
    found
        .iter()
        .any(|finding| finding.rule == faults::COLLECTOR_BUG)
}

/// Whether a fault may still be there although the rule no longer finds it in fresh facts, because
/// the rule lacks something to compare them with or reports the fault in another way.
pub fn may_persist(
    rule: RuleId,
    subject: &Element,
    nodes: &std::collections::BTreeSet<facts::name::NodeName>,
    scene: &Scene<'_>,
) -> bool {
    if advice::cannot_tell(rule, scene) {
        return true;
    }
    if rule == ha::ha_maintenance_lasting::RULE {
        return ha::ha_maintenance_lasting::may_persist(scene, subject);
    }
    if rule == ha::ha_cannot_recover::RULE {
        return ha::ha_cannot_recover::may_persist(scene);
    }
    if rule == storage::replication_failing::RULE {
        return storage::replication_failing::may_persist(scene, subject);
    }
    if rule == network::bridge_loop::RULE {
        return network::bridge_loop::may_persist(scene);
    }
    if rule == network::path_test_failed::RULE {
        return network::path_test_failed::may_persist(scene, subject);
    }

    let is_certain = rule == corosync::corosync_would_not_rejoin::RULE;
    (is_certain || rule == corosync::corosync_rejoin_risk::RULE)
        && corosync::rejoin::may_persist(scene, is_certain, subject, nodes)
}

fn evaluate(rule: RuleId, function: RuleFn, scene: &Scene<'_>) -> Vec<Finding> {
    let found = match function {
        RuleFn::Node(evaluate) => scene
            .nodes()
            .flat_map(|node| evaluate(&node, &scene.thresholds_for(node.name())))
            .collect(),
        RuleFn::Cluster(evaluate) => evaluate(scene),
    };

    limit_findings(found)
        .into_iter()
        .map(|finding| with_hurt_guests(with_rule_defaults(rule, finding), scene))
        .collect()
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

/// Names the guests that suffer from the fault now. Most findings can hurt none, and cost nothing.
fn with_hurt_guests(mut finding: Finding, scene: &Scene<'_>) -> Finding {
    let losses = finding.harmful_losses();
    if !losses.is_empty() {
        finding.text.hurt = scene.health().hurt_by(&losses);
    }
    finding
}

impl<'de> Deserialize<'de> for RuleId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(named(&String::deserialize(deserializer)?).unwrap_or(Self::UNKNOWN))
    }
}

macro_rules! registry {
    ($($scope:ident($folder:ident::$file:ident),)+) => {
        const FUNCTIONS: &[(RuleId, RuleFn)] = &[$(($folder::$file::RULE, RuleFn::$scope($folder::$file::evaluate)),)+];

        /// Each rule with its source code.
        #[cfg(test)]
        const FILES: &[(RuleId, &str)] =
            &[$(($folder::$file::RULE, include_str!(concat!(stringify!($folder), "/", stringify!($file), ".rs"))),)+];
    };
}

registry! {
    Cluster(network::switch_down),
    Node(link::port_changed),
    Cluster(link::port_down),
    Cluster(link::port_unreachable),
    Cluster(link::port_hears_nothing),
    Cluster(link::bond_left_lacp),
    Cluster(network::bridge_loop),
    Cluster(network::mtu_mismatch),
    Cluster(network::vlan_missing),
    Cluster(network::path_test_failed),
    Cluster(network::address_duplicate),
    Cluster(network::gateway_down),
    Cluster(storage::ceph_heartbeats_slow),
    Cluster(node::cluster_out_of_sight),
    Cluster(node::late_history),
    Cluster(corosync::corosync_not_running),
    Cluster(corosync::corosync_quorum_lost),
    Cluster(corosync::corosync_node_left),
    Cluster(node::node_silent),
    Cluster(corosync::corosync_two_quorate_parts),
    Cluster(node::node_shutting_down),
    Node(ha::migration_failing),
    Node(node::node_shutdown_hangs),
    Cluster(corosync::corosync_membership_stuck),
    Cluster(corosync::pmxcfs_silent),
    Node(ha::ha_watchdog_expiring),
    Node(ha::ha_lrm_lost_lock),
    Node(ha::ha_lrm_silent),
    Cluster(corosync::corosync_network_down),
    Cluster(corosync::corosync_link_down),
    Cluster(corosync::corosync_one_way_link),
    Cluster(corosync::corosync_expected_lowered),
    Cluster(corosync::corosync_retransmits),
    Cluster(node::node_unreliable),
    Cluster(node::node_overloaded),
    Cluster(node::services_unstable),
    Cluster(node::nodes_disagree),
    Cluster(corosync::corosync_would_not_rejoin),
    Cluster(corosync::corosync_rejoin_risk),
    Cluster(corosync::corosync_packet_loss),
    Cluster(corosync::corosync_link_flapping),
    Cluster(corosync::corosync_latency),
    Cluster(ha::ha_cannot_recover),
    Node(storage::replication_failing),
    Cluster(ha::ha_maintenance_lasting),
    Node(boot::node_would_not_return),
    Node(boot::boot_would_fail),
    Node(boot::boot_at_risk),
    Node(boot::boot_weak_point),
    Cluster(node::node_clock_skew),
}

#[cfg(test)]
mod tests {
    mod cluster;
    mod echoes;
    mod guests;
    mod ordinary;
    mod stories;

    use std::collections::BTreeSet;

    use super::*;
    use crate::finding::Severity;
    use crate::gate::{self, Action, Answer, Request};

    #[test]
    fn every_rule_has_a_complete_doc_page() {
        let mut names = BTreeSet::new();
        for rule in all() {
            assert!(names.insert(rule.name), "{} stands twice", rule.name);
            assert!(rule.page.starts_with("# "), "{}: no title", rule.name);
            for section in ["## Meaning", "## Example", "## What to do"] {
                let found = rule.page.contains(&format!("\n{section}\n"));
                assert!(found, "{}: no section {section}", rule.name);
            }
        }
    }

    #[test]
    fn examples_in_rule_pages_match_test_snapshots() {
        // Some rules are tested outside their own files.
        let other_snapshots = concat!(
            include_str!("faults/tests/bonds.rs"),
            include_str!("faults/tests/ports.rs"),
            include_str!("faults/tests/ceph.rs"),
            include_str!("faults/tests/ha.rs"),
            include_str!("faults/tests/hosts.rs"),
            include_str!("faults/tests/leases.rs"),
            include_str!("faults/tests/own.rs"),
            include_str!("faults/tests/settings.rs"),
            include_str!("faults/tests/storages.rs"),
            include_str!("../advice/table.rs"),
            include_str!("mod.rs"),
            include_str!("../../../health/src/state/tests.rs"),
            include_str!("tests/echoes.rs"),
            include_str!("../../../alerts/src/incident/late.rs"),
            include_str!("../../../../collector/testdata/scenarios/node-loses-power/expect.txt"),
        );
        for rule in all() {
            let file = FILES.iter().find(|(id, ..)| *id == rule);
            let source = file.map_or("", |(_, source)| source);
            let lines = rule.page.lines();
            let examples: Vec<&str> = lines.filter_map(|line| line.strip_prefix("> ")).collect();
            assert!(!examples.is_empty(), "{rule}: no example");
            for example in examples {
                assert!(
                    source.contains(example) || other_snapshots.contains(example),
                    "{rule}: no snapshot contains the example {example:?}"
                );
            }
        }
    }

    #[test]
    fn panic_of_a_rule_is_contained() {
        let mut fixture = crate::network_testing::separate();
        crate::network_testing::pull(&mut fixture, "pve-01", "nic1");
        let broken = (
            network::switch_down::RULE,
            RuleFn::Cluster(|_| panic!("a bug")),
        );
        let next = (
            link::port_down::RULE,
            RuleFn::Cluster(link::port_down::evaluate),
        );

        let found = findings_with(&[broken, next], &fixture.scene());
        let bug = found
            .iter()
            .find(|found| found.rule == faults::COLLECTOR_BUG)
            .unwrap();
        assert!(bug.text.detail.contains("switch-down") && bug.severity == Severity::Critical);
        assert!(found.iter().any(|found| found.rule == next.0));

        let healthy = crate::testing::ClusterFixture::healthy();
        let request = Request::of_nodes([crate::testing::name("pve-01")], Action::Reboot);
        let answer = |found| gate::check(&healthy.scene(), found, &request).answer;
        assert_eq!(answer(&[]), Answer::Go);
        assert_eq!(answer(std::slice::from_ref(bug)), Answer::Unknown);
    }

    /// Without the rule that knows the cause, the harm is still reported.
    #[test]
    fn harm_without_a_cause_is_a_fault() {
        let mut fixture = crate::network_testing::separate();
        crate::network_testing::pull(&mut fixture, "pve-01", "nic2");
        let is_unexplained = |found: &Finding| found.rule == faults::NEED_UNEXPLAINED;
        assert!(!findings(&fixture.scene()).iter().any(is_unexplained));

        let found = findings_with(&[], &fixture.scene())
            .into_iter()
            .find(is_unexplained)
            .unwrap();
        expect_test::expect![[r#"VM 101 "web-1" lost storage: storage nas on pve-01 is unreachable: the cause is unknown"#]].assert_eq(&found.text.to_string());
        assert_eq!(found.severity, Severity::Critical);
    }

    #[test]
    fn unknown_rule_name_deserializes_to_the_placeholder() {
        let read = |name: &str| serde_json::from_value::<RuleId>(name.into()).unwrap();
        assert_eq!(read("switch-down"), network::switch_down::RULE);
        assert_eq!(read("retired-rule"), RuleId::UNKNOWN);
    }
}

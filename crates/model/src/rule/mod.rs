//! The rules that detect problems in a cluster, one per file. Each file declares its [`Rule`] and
//! the function that evaluates it.
//!
//! A rule reads only fresh facts ([`FreshNode`]) and finds nothing when they are unknown. So a
//! missing finding does not prove that a fault is over: [`crate::incident`] decides that.

pub(crate) mod boot_problems;
#[cfg(test)]
pub(crate) mod ceph_testing;
pub(crate) mod ceph_view;
mod configured;
#[cfg(test)]
pub(crate) mod ha_testing;
pub(crate) mod ha_view;
pub(crate) mod lacp;
mod lowered_votes;
pub(crate) mod membership;
mod outage;
mod peers;
mod rejoin;
mod stack;
mod switch_ports;
mod vlans;

// The rules.
pub mod address_duplicate;
pub mod bond_aggregators_differ;
pub mod bond_degraded;
pub mod bond_flapping;
pub mod bond_no_active_port;
pub mod bond_no_lacp_partner;
pub mod bond_no_monitoring;
pub mod bond_partners_differ;
pub mod bond_port_churned;
pub mod bond_ports_missing;
pub mod bond_speed_unknown;
pub mod bond_speeds_differ;
pub mod boot_at_risk;
pub mod boot_weak_point;
pub mod boot_would_fail;
pub mod bridge_loop;
pub mod bridge_missing;
pub mod bridge_without_port;
pub mod ceph_daemons_down;
pub mod ceph_heartbeats_slow;
pub mod ceph_unavailable;
pub mod cluster_out_of_sight;
pub mod corosync_config_drift;
pub mod corosync_even_votes;
pub mod corosync_expected_lowered;
pub mod corosync_latency;
pub mod corosync_link_down;
pub mod corosync_link_flapping;
pub mod corosync_links_together;
pub mod corosync_margin;
pub mod corosync_membership_stuck;
pub mod corosync_network_down;
pub mod corosync_node_left;
pub mod corosync_not_running;
pub mod corosync_one_way_link;
pub mod corosync_over_bond;
pub mod corosync_packet_loss;
pub mod corosync_qdevice_not_voting;
pub mod corosync_quorum_lost;
pub mod corosync_rejoin_risk;
pub mod corosync_retransmits;
pub mod corosync_route_diverted;
pub mod corosync_shared_path;
pub mod corosync_single_link;
pub mod corosync_slow_reforming;
pub mod corosync_tool_disagrees;
pub mod corosync_two_quorate_parts;
pub mod corosync_would_not_rejoin;
pub mod dependency_inside;
pub mod frame_tests_stopped;
pub mod gateway_down;
pub mod ha_disarmed;
pub mod ha_lrm_lost_lock;
pub mod ha_lrm_silent;
pub mod ha_maintenance_lasting;
pub mod ha_no_master;
pub mod ha_service_error;
pub mod ha_watchdog_expiring;
pub mod late_history;
pub mod lease_broken;
pub mod lease_node_revoked;
pub mod lease_overdue;
pub mod lease_overridden;
pub mod lease_withdrawn;
pub mod link_errors;
pub mod link_flapping;
pub mod link_hung;
pub mod link_offload_risky;
pub mod link_slower_than_before;
pub mod link_slower_than_peers;
pub mod mtu_path_smaller;
pub mod mtu_peers_differ;
pub mod mtu_stack_mismatch;
pub mod node_certificate;
pub mod node_clock_skew;
pub mod node_clock_unsynchronised;
pub mod node_in_maintenance;
pub mod node_key_copied;
pub mod node_overloaded;
pub mod node_shutdown_hangs;
pub mod node_shutting_down;
pub mod node_silent;
pub mod node_versions_differ;
pub mod node_would_not_return;
pub mod nodes_disagree;
pub mod path_broken;
pub mod path_test_failed;
pub mod pmxcfs_failed;
pub mod pmxcfs_silent;
pub mod port_changed;
pub mod port_down;
pub mod port_unreachable;
pub mod services_unstable;
pub mod storage_inactive;
pub mod switch_contradicted;
pub mod switch_down;
pub mod switch_in_maintenance;
pub mod vlan_interface_missing;
pub mod vlan_missing_on_bridge;
pub mod vlan_missing_on_switch;
pub mod vlan_not_seen;

use serde::{Deserialize, Deserializer};

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::finding::Finding;
use crate::scene::{NodeThresholds, Scene};

pub use crate::rule_spec::{
    GateEffect, GatePolicy, InMaintenance, Rule, RuleId, RuleInput, Urgency, When,
};
pub(crate) use membership::listed;
pub use pmxcfs_silent::{no_answer_from, pmxcfs_hangs_on};
pub(crate) use switch_ports::ports_at;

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

/// Looks a rule up by its name.
pub fn named(name: &str) -> Option<RuleId> {
    ALL.iter().copied().find(|rule| rule.name == name)
}

/// Evaluates every rule.
pub fn findings(scene: &Scene<'_>) -> Vec<Finding> {
    let rules = FUNCTIONS.iter();
    rules
        .flat_map(|(rule, function)| evaluate(*rule, *function, scene))
        .collect()
}

/// Evaluates one rule.
pub fn findings_of(rule: RuleId, scene: &Scene<'_>) -> Vec<Finding> {
    let function = FUNCTIONS.iter().find(|(id, _)| *id == rule);
    function.map_or_else(Vec::new, |(_, function)| evaluate(rule, *function, scene))
}

/// Whether a fault may still be there although the rule no longer finds it in fresh facts, because
/// the rule lacks something to compare them with or reports the fault in another way.
pub(crate) fn may_persist(
    rule: RuleId,
    subject: &Element,
    nodes: &std::collections::BTreeSet<facts::name::NodeName>,
    scene: &Scene<'_>,
) -> bool {
    if rule == ha_maintenance_lasting::RULE {
        return ha_maintenance_lasting::may_persist(scene, subject);
    }
    let is_certain = rule == corosync_would_not_rejoin::RULE;
    (is_certain || rule == corosync_rejoin_risk::RULE)
        && rejoin::may_persist(scene, is_certain, subject, nodes)
}

fn evaluate(rule: RuleId, function: RuleFn, scene: &Scene<'_>) -> Vec<Finding> {
    let found = match function {
        RuleFn::Node(evaluate) => {
            let of_node = |node: FreshNode<'_>| evaluate(&node, &scene.tuned(node.name()));
            scene.nodes().flat_map(of_node).collect()
        }
        RuleFn::Cluster(evaluate) => evaluate(scene),
    };
    limited(found)
        .into_iter()
        .map(|finding| complete(rule, finding))
        .collect()
}

/// Applies [`MAX_FINDINGS`], and keeps the most severe findings.
fn limited(mut found: Vec<Finding>) -> Vec<Finding> {
    if found.len() > MAX_FINDINGS {
        found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        let mut counts = std::collections::BTreeMap::new();
        found.retain(|finding| {
            let reporters: Vec<_> = finding.reporters().into_iter().cloned().collect();
            let count = counts.entry(reporters).or_insert(0);
            *count += 1;
            *count <= MAX_FINDINGS
        });
    }
    found
}

/// Sets the rule of a finding, and the fields that the rule left empty.
fn complete(rule: RuleId, mut finding: Finding) -> Finding {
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

impl<'de> Deserialize<'de> for RuleId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(named(&String::deserialize(deserializer)?).unwrap_or(Self::UNKNOWN))
    }
}

macro_rules! registry {
    ($($scope:ident($file:ident),)+) => {
        /// Every rule. Among related rules, those that find causes come before those that find
        /// their effects.
        pub const ALL: &[RuleId] = &[$($file::RULE,)+];

        const FUNCTIONS: &[(RuleId, RuleFn)] = &[$(($file::RULE, RuleFn::$scope($file::evaluate)),)+];

        /// Each rule with its module name and its source code.
        #[cfg(test)]
        const FILES: &[(RuleId, &str, &str)] =
            &[$(($file::RULE, stringify!($file), include_str!(concat!(stringify!($file), ".rs"))),)+];
    };
}

registry! {
    Cluster(node_in_maintenance),
    Cluster(switch_in_maintenance),
    Cluster(lease_overdue),
    Cluster(lease_withdrawn),
    Cluster(lease_overridden),
    Cluster(lease_broken),
    Cluster(lease_node_revoked),
    Cluster(node_key_copied),
    Cluster(switch_down),
    Node(port_changed),
    Cluster(port_down),
    Cluster(port_unreachable),
    Node(bond_no_active_port),
    Node(bond_ports_missing),
    Node(bond_flapping),
    Node(bond_no_lacp_partner),
    Node(bond_partners_differ),
    Node(bond_aggregators_differ),
    Node(bond_port_churned),
    Node(bond_speeds_differ),
    Node(bond_speed_unknown),
    Node(bond_degraded),
    Node(bond_no_monitoring),
    Cluster(bridge_loop),
    Node(link_hung),
    Node(link_flapping),
    Node(link_errors),
    Cluster(link_slower_than_peers),
    Node(mtu_stack_mismatch),
    Cluster(mtu_peers_differ),
    Cluster(mtu_path_smaller),
    Node(link_slower_than_before),
    Node(bridge_without_port),
    Node(bridge_missing),
    Cluster(vlan_missing_on_bridge),
    Node(vlan_interface_missing),
    Cluster(vlan_missing_on_switch),
    Cluster(vlan_not_seen),
    Cluster(path_broken),
    Cluster(path_test_failed),
    Node(frame_tests_stopped),
    Cluster(address_duplicate),
    Cluster(gateway_down),
    Cluster(ceph_unavailable),
    Cluster(ceph_daemons_down),
    Cluster(ceph_heartbeats_slow),
    Cluster(storage_inactive),
    Cluster(switch_contradicted),
    Cluster(cluster_out_of_sight),
    Cluster(late_history),
    Cluster(corosync_not_running),
    Cluster(corosync_quorum_lost),
    Cluster(corosync_node_left),
    Cluster(node_silent),
    Cluster(corosync_margin),
    Cluster(corosync_two_quorate_parts),
    Cluster(node_shutting_down),
    Node(node_shutdown_hangs),
    Cluster(corosync_membership_stuck),
    Node(pmxcfs_failed),
    Cluster(pmxcfs_silent),
    Node(ha_watchdog_expiring),
    Node(ha_lrm_lost_lock),
    Node(ha_lrm_silent),
    Cluster(ha_no_master),
    Cluster(ha_service_error),
    Cluster(corosync_network_down),
    Cluster(corosync_link_down),
    Cluster(corosync_one_way_link),
    Cluster(corosync_qdevice_not_voting),
    Cluster(corosync_expected_lowered),
    Node(corosync_tool_disagrees),
    Cluster(corosync_retransmits),
    Cluster(node_overloaded),
    Cluster(services_unstable),
    Cluster(corosync_slow_reforming),
    Cluster(corosync_config_drift),
    Cluster(nodes_disagree),
    Cluster(corosync_would_not_rejoin),
    Cluster(corosync_rejoin_risk),
    Cluster(corosync_packet_loss),
    Cluster(corosync_link_flapping),
    Cluster(corosync_latency),
    Cluster(corosync_route_diverted),
    Cluster(corosync_over_bond),
    Cluster(corosync_single_link),
    Node(link_offload_risky),
    Cluster(corosync_links_together),
    Cluster(corosync_shared_path),
    Cluster(ha_disarmed),
    Cluster(ha_maintenance_lasting),
    Node(node_would_not_return),
    Node(boot_would_fail),
    Node(boot_at_risk),
    Node(boot_weak_point),
    Cluster(node_clock_skew),
    Cluster(node_clock_unsynchronised),
    Cluster(node_certificate),
    Cluster(node_versions_differ),
    Cluster(dependency_inside),
    Cluster(corosync_even_votes),
}

#[cfg(test)]
mod tests {
    mod cluster;
    mod ordinary;
    mod stories;

    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_rule_has_a_complete_doc_page() {
        let mut names = BTreeSet::new();
        for rule in ALL {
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
        // The examples of `late-history` and `corosync-node-left` come from these files.
        let other_snapshots = concat!(
            include_str!("../incident/late.rs"),
            include_str!("../../../../collector/testdata/scenarios/node-loses-power/expect.txt"),
        );
        for (rule, _, source) in FILES {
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
    fn file_and_page_are_named_after_the_rule() {
        for (rule, file, source) in FILES {
            assert_eq!(rule.name.replace('-', "_"), *file);
            assert!(source.contains(&format!("docs/rules/{rule}.md")), "{rule}");
        }
    }

    #[test]
    fn unknown_rule_name_deserializes_to_the_placeholder() {
        let read = |name: &str| serde_json::from_value::<RuleId>(name.into()).unwrap();
        assert_eq!(read("switch-down"), switch_down::RULE);
        assert_eq!(read("retired-rule"), RuleId::UNKNOWN);
    }

    #[test]
    fn every_rule_has_positive_and_negative_tests() {
        // Late events are tested in `incident::late`.
        let has_findings = |rule: &RuleId| rule.input != RuleInput::LateEvents;
        for (name, _, file) in FILES.iter().filter(|(rule, ..)| has_findings(rule)) {
            let tests = file
                .split_once("#[cfg(test)]")
                .map_or("", |(_, tests)| tests);
            let has = |words: &[&str]| words.iter().any(|word| tests.contains(word));
            let fires = ["assert_eq!(", "check(", "expect!["];
            assert!(
                has(&fires),
                "{name}: no test in its file says what it finds"
            );
            assert!(
                has(&["is_empty()", ", &[])", ", [])"]),
                "{name}: no test in its file says where it is silent"
            );
        }
    }
}

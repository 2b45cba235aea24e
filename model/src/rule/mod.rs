//! What is wrong, one rule a file. Each has a row in [`ALL`] and a page in `docs/rules`, which is what
//! `quorate explain` prints.
//!
//! A rule looks at fresh facts alone ([`FreshNode`]), and what is unknown makes it silent: whether a finding that was
//! there is over is for [`crate::incident`] to say, which knows what each rests on.

mod configured;
#[cfg(test)]
mod ha_testing;
pub(crate) mod ha_view;
mod lacp;
pub(crate) mod membership;
mod outage;
mod peers;
pub(crate) mod prepared_network;
mod stack;
mod switch_ports;
mod vlans;

// The rules.
mod bond_aggregators_differ;
mod bond_degraded;
mod bond_flapping;
mod bond_no_active_port;
mod bond_no_lacp_partner;
mod bond_no_monitoring;
mod bond_partners_differ;
mod bond_port_churned;
mod bond_ports_missing;
mod bond_speed_unknown;
mod bond_speeds_differ;
mod bridge_missing;
mod bridge_not_vlan_aware;
mod bridge_without_port;
mod cluster_out_of_sight;
mod collector_silent;
mod corosync_address_differs;
mod corosync_captured_ring;
mod corosync_config_drift;
mod corosync_even_votes;
mod corosync_expected_lowered;
mod corosync_latency;
mod corosync_link_down;
mod corosync_link_flapping;
mod corosync_links_together;
mod corosync_margin;
mod corosync_network_down;
mod corosync_node_left;
mod corosync_one_way_link;
mod corosync_over_bond;
mod corosync_qdevice_not_voting;
mod corosync_quorum_lost;
mod corosync_retransmits;
mod corosync_shared_path;
mod corosync_single_link;
mod corosync_slow_reforming;
mod corosync_tool_disagrees;
mod corosync_two_quorate_parts;
mod dependency_inside;
mod ha_disarmed;
mod ha_lrm_lost_lock;
mod ha_lrm_silent;
mod ha_maintenance_lasting;
mod ha_no_master;
mod ha_service_error;
mod ha_watchdog_expiring;
mod late_history;
mod lease_broken;
mod lease_overdue;
mod lease_overridden;
mod lease_withdrawn;
mod link_errors;
mod link_flapping;
mod link_hung;
mod link_slower_than_before;
mod link_slower_than_peers;
mod mtu_path_smaller;
mod mtu_peers_differ;
mod mtu_stack_mismatch;
mod node_certificate;
mod node_clock_skew;
mod node_clock_unsynchronised;
mod node_in_maintenance;
mod node_shutting_down;
mod node_silent;
mod node_versions_differ;
mod node_would_not_return;
mod pmxcfs_silent;
mod switch_contradicted;
mod switch_down;
mod switch_in_maintenance;
mod vlan_interface_missing;
mod vlan_missing_on_bridge;
mod vlan_missing_on_switch;
mod vlan_not_seen;

use crate::cluster::FreshNode;
use crate::finding::{Finding, Thing};
use crate::scene::{NodeThresholds, Scene};

pub use collector_silent::RULE as COLLECTOR_SILENT;
pub use pmxcfs_silent::{no_answer_from, pmxcfs_hangs_on};

/// The function of a rule.
#[derive(Debug, Clone, Copy)]
enum RuleFn {
    /// At one node by itself: looked again only when that node said something.
    Node(fn(&FreshNode<'_>, &NodeThresholds<'_>) -> Vec<Finding>),
    /// At all nodes together.
    Cluster(fn(&Scene<'_>) -> Vec<Finding>),
}

/// How soon people are told of what a rule finds. docs/alerts.md has the table for them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// Minutes count: quorum is lost, a node is about to reset itself, a switch is gone.
    AtOnce,
    /// Told if it is still there after a while.
    IfItLasts,
    /// How the cluster is built. It wakes nobody.
    WeakPoint,
}

#[derive(Debug)]
pub struct Rule {
    /// In lower case with hyphens, as the page is called.
    pub name: &'static str,
    /// Its first line is `# ` and one sentence.
    pub page: &'static str,
    pub urgency: Urgency,
    /// The words of the RESOLVED message, for findings that bring none of their own.
    recovery: &'static str,
    evaluate: RuleFn,
}

impl Rule {
    /// The page's one sentence.
    pub fn title(&self) -> &'static str {
        let first = self.page.lines().next().unwrap_or_default();
        first.trim_start_matches("# ")
    }

    /// What it finds in all of the cluster.
    pub fn evaluate(&self, scene: &Scene<'_>) -> Vec<Finding> {
        match self.evaluate {
            RuleFn::Node(evaluate) => {
                let of_node = |node: FreshNode<'_>| evaluate(&node, &scene.tuned(node.name()));
                self.named(scene.nodes().flat_map(of_node).collect())
            }
            RuleFn::Cluster(evaluate) => self.named(evaluate(scene)),
        }
    }

    fn named(&self, mut findings: Vec<Finding>) -> Vec<Finding> {
        for finding in &mut findings {
            finding.rule = self.name;
            if finding.recovery.is_empty() {
                finding.recovery = match &finding.subject {
                    Thing::Cluster | Thing::Margin => self.recovery.to_owned(),
                    subject => format!("{subject}: {}", self.recovery),
                };
            }
        }
        findings
    }
}

/// The rule of this name.
pub fn named(name: &str) -> Option<&'static Rule> {
    ALL.iter().find(|rule| rule.name == name)
}

/// All that all rules find.
pub fn findings(scene: &Scene<'_>) -> Vec<Finding> {
    ALL.iter().flat_map(|rule| rule.evaluate(scene)).collect()
}

pub(crate) use membership::listed;
pub(crate) use switch_ports::ports_at;

/// Builds the rows and includes the pages.
macro_rules! rules {
    ($($file:ident: $name:literal, $scope:ident, $urgency:ident, $recovery:literal;)+) => {
        /// Every rule, the causes of each family before their symptoms.
        pub const ALL: &[Rule] = &[
            $(Rule {
                name: $name,
                page: include_str!(concat!("../../../docs/rules/", $name, ".md")),
                urgency: Urgency::$urgency,
                recovery: $recovery,
                evaluate: RuleFn::$scope($file::evaluate),
            },)+
        ];

        /// The file of each rule, for the test that looks for its tests.
        #[cfg(test)]
        const FILES: &[(&str, &str)] = &[$(($name, include_str!(concat!(stringify!($file), ".rs"))),)+];
    };
}

rules! {
    node_in_maintenance: "node-in-maintenance", Cluster, IfItLasts, "the maintenance ended";
    switch_in_maintenance: "switch-in-maintenance", Cluster, IfItLasts, "the maintenance ended";
    lease_overdue: "lease-overdue", Cluster, IfItLasts, "the overdue maintenance ended";
    lease_withdrawn: "lease-withdrawn", Cluster, IfItLasts, "the withdrawn maintenance ended";
    lease_overridden: "lease-overridden", Cluster, IfItLasts, "the forced maintenance ended";
    lease_broken: "lease-broken", Cluster, IfItLasts, "the warning about `maintenance break` expired";
    switch_down: "switch-down", Cluster, AtOnce, "the links are back";
    bond_no_active_port: "bond-no-active-port", Node, IfItLasts, "the bond has an active port again";
    bond_ports_missing: "bond-ports-missing", Node, IfItLasts, "the bond has all its ports again";
    bond_flapping: "bond-flapping", Node, IfItLasts, "the bond is stable again";
    bond_no_lacp_partner: "bond-no-lacp-partner", Node, IfItLasts, "LACP is answered again";
    bond_partners_differ: "bond-partners-differ", Node, IfItLasts, "all ports have one LACP partner again";
    bond_aggregators_differ: "bond-aggregators-differ", Node, IfItLasts, "all ports are in one aggregator again";
    bond_port_churned: "bond-port-churned", Node, IfItLasts, "LACP is in sync again";
    bond_speeds_differ: "bond-speeds-differ", Node, IfItLasts, "all ports have the same speed again";
    bond_speed_unknown: "bond-speed-unknown", Node, WeakPoint, "the port reports its speed again";
    bond_degraded: "bond-degraded", Node, IfItLasts, "all ports are up again";
    bond_no_monitoring: "bond-no-monitoring", Node, WeakPoint, "the bond monitors its ports";
    link_hung: "link-hung", Node, IfItLasts, "the card has stopped hanging";
    link_flapping: "link-flapping", Node, IfItLasts, "the link is stable again";
    link_errors: "link-errors", Node, IfItLasts, "the errors have stopped";
    link_slower_than_peers: "link-slower-than-peers", Cluster, IfItLasts, "the link is as fast as the others again";
    mtu_stack_mismatch: "mtu-stack-mismatch", Node, IfItLasts, "the MTUs match again";
    mtu_peers_differ: "mtu-peers-differ", Cluster, IfItLasts, "the MTUs match again";
    mtu_path_smaller: "mtu-path-smaller", Cluster, IfItLasts, "the path carries the full MTU again";
    link_slower_than_before: "link-slower-than-before", Node, IfItLasts, "the link runs at its usual speed";
    bridge_without_port: "bridge-without-port", Cluster, IfItLasts, "the bridge has its ports again";
    bridge_missing: "bridge-missing", Cluster, IfItLasts, "the bridge is back";
    bridge_not_vlan_aware: "bridge-not-vlan-aware", Cluster, IfItLasts, "the VLAN-aware setting matches the other nodes again";
    vlan_missing_on_bridge: "vlan-missing-on-bridge", Cluster, IfItLasts, "the bridge carries the same VLANs as on other nodes";
    vlan_interface_missing: "vlan-interface-missing", Cluster, IfItLasts, "the VLAN interfaces are complete again";
    vlan_missing_on_switch: "vlan-missing-on-switch", Cluster, IfItLasts, "the switch port announces the same VLANs as the others";
    vlan_not_seen: "vlan-not-seen", Cluster, IfItLasts, "VLAN traffic matches the other nodes again";
    switch_contradicted: "switch-contradicted", Cluster, IfItLasts, "the cabling matches collector.toml again";
    cluster_out_of_sight: "cluster-out-of-sight", Cluster, IfItLasts, "the cluster is watched again";
    collector_silent: "collector-silent", Cluster, IfItLasts, "the collector answers again";
    late_history: "late-history", Cluster, AtOnce, "all late events have arrived";
    corosync_quorum_lost: "corosync-quorum-lost", Cluster, AtOnce, "quorum is back";
    corosync_node_left: "corosync-node-left", Cluster, IfItLasts, "back in the cluster";
    node_silent: "node-silent", Cluster, IfItLasts, "its agent reports again";
    corosync_margin: "corosync-margin", Cluster, WeakPoint, "the cluster has a spare vote";
    corosync_two_quorate_parts: "corosync-two-quorate-parts", Cluster, IfItLasts, "the split brain ended";
    node_shutting_down: "node-shutting-down", Cluster, IfItLasts, "the shutdown is over";
    pmxcfs_silent: "pmxcfs-silent", Cluster, AtOnce, "pmxcfs answers again";
    ha_watchdog_expiring: "ha-watchdog-expiring", Node, AtOnce, "the HA watchdog alarm ended";
    ha_lrm_lost_lock: "ha-lrm-lost-lock", Node, AtOnce, "the HA manager stopped waiting for its lock";
    ha_lrm_silent: "ha-lrm-silent", Node, AtOnce, "the HA manager runs again";
    ha_no_master: "ha-no-master", Cluster, IfItLasts, "HA has a master again";
    ha_service_error: "ha-service-error", Cluster, IfItLasts, "the HA error is gone";
    corosync_network_down: "corosync-network-down", Cluster, IfItLasts, "the network is up again";
    corosync_link_down: "corosync-link-down", Cluster, IfItLasts, "the corosync link is up again";
    corosync_one_way_link: "corosync-one-way-link", Cluster, IfItLasts, "the link works both ways again";
    corosync_qdevice_not_voting: "corosync-qdevice-not-voting", Cluster, IfItLasts, "it votes again";
    corosync_expected_lowered: "corosync-expected-lowered", Cluster, IfItLasts, "expected votes match corosync.conf again";
    corosync_tool_disagrees: "corosync-tool-disagrees", Node, IfItLasts, "pvecm and corosync agree again";
    corosync_retransmits: "corosync-retransmits", Cluster, IfItLasts, "corosync's retransmits have stopped";
    corosync_slow_reforming: "corosync-slow-reforming", Cluster, WeakPoint, "corosync's timeouts are short enough";
    corosync_config_drift: "corosync-config-drift", Cluster, IfItLasts, "corosync.conf is the same as on the others again";
    corosync_address_differs: "corosync-address-differs", Node, IfItLasts, "corosync's address is right again";
    corosync_link_flapping: "corosync-link-flapping", Cluster, IfItLasts, "the corosync link is stable again";
    corosync_latency: "corosync-latency", Cluster, IfItLasts, "corosync's latency is normal again";
    corosync_captured_ring: "corosync-captured-ring", Node, IfItLasts, "corosync's route is right again";
    corosync_over_bond: "corosync-over-bond", Cluster, WeakPoint, "corosync is off the risky bond mode";
    corosync_single_link: "corosync-single-link", Cluster, WeakPoint, "corosync has a second link";
    corosync_links_together: "corosync-links-together", Cluster, WeakPoint, "corosync's links take separate paths";
    corosync_shared_path: "corosync-shared-path", Cluster, WeakPoint, "corosync has dedicated ports";
    ha_disarmed: "ha-disarmed", Cluster, IfItLasts, "HA is armed again";
    ha_maintenance_lasting: "ha-maintenance-lasting", Cluster, IfItLasts, "HA's maintenance mode has ended";
    node_would_not_return: "node-would-not-return", Node, IfItLasts, "the boot problem is fixed";
    node_clock_skew: "node-clock-skew", Cluster, IfItLasts, "the clock is right again";
    node_clock_unsynchronised: "node-clock-unsynchronised", Cluster, IfItLasts, "the clock is synchronised again";
    node_certificate: "node-certificate", Cluster, IfItLasts, "the certificate was renewed";
    node_versions_differ: "node-versions-differ", Cluster, IfItLasts, "the versions match again";
    dependency_inside: "dependency-inside", Cluster, WeakPoint, "the collector or qdevice moved off its node";
    corosync_even_votes: "corosync-even-votes", Cluster, WeakPoint, "the risk of an even split is gone";
}

#[cfg(test)]
mod tests {
    mod cluster;
    mod ordinary;
    mod stories;

    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_rule_has_a_page_with_all_that_a_page_must_say() {
        let mut names = BTreeSet::new();
        for rule in ALL {
            assert!(names.insert(rule.name), "{} stands twice", rule.name);
            assert!(rule.page.starts_with("# "), "{}: no title", rule.name);
            for section in ["## Meaning", "## Evidence", "## What to do", "## To undo"] {
                let found = rule.page.contains(&format!("\n{section}\n"));
                assert!(found, "{}: no section {section}", rule.name);
            }
        }
    }

    #[test]
    fn the_page_of_alerts_names_what_is_told_at_once_and_what_never() {
        let page = include_str!("../../../docs/alerts.md");
        let named = |when: &str| -> BTreeSet<&str> {
            let row = page.lines().find(|line| line.contains(when)).unwrap();
            let names = row.split('`').skip(1).step_by(2);
            names.filter(|name| named(name).is_some()).collect()
        };
        let of = |urgency: Urgency| -> BTreeSet<&str> {
            let rules = ALL.iter().filter(|rule| rule.urgency == urgency);
            rules.map(|rule| rule.name).collect()
        };
        assert_eq!(named("| at once |"), of(Urgency::AtOnce));
        assert_eq!(named("| never, but "), of(Urgency::WeakPoint));
    }

    /// Late history is not found by a look at the nodes, and has its tests where it is built.
    const NEVER_FINDS: &[&str] = &[crate::incident::late::RULE];

    #[test]
    fn every_rule_is_tested_for_what_it_finds_and_for_where_it_is_silent() {
        for (name, file) in FILES.iter().filter(|(name, _)| !NEVER_FINDS.contains(name)) {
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

//! Tests of the corosync, HA and node rules together: a healthy cluster has no findings, and one
//! failure has one root cause.

use crate::rule::*;
use crate::testing::{ClusterFixture, name, value};
use facts::corosync::Qdevice;
use facts::corosync::conf::DeviceSection;
use health::cluster::ConnectionState;
use health::cluster::ha_testing::with_ha;
use health::element::Element;

fn found(fixture: &ClusterFixture) -> Vec<Finding> {
    let mut found = findings(&fixture.scene());
    let mut keys = std::collections::BTreeSet::new();
    for finding in &found {
        assert!(
            keys.insert(finding.key()),
            "{:?} stands twice",
            finding.key()
        );
    }
    let families = ["corosync-", "ha-", "node-", "cluster-"];
    found.retain(|finding| {
        families
            .iter()
            .any(|family| finding.rule.name.starts_with(family))
    });
    found
}

#[track_caller]
fn check(fixture: &ClusterFixture, expect: &[&str]) {
    let actual: Vec<&str> = found(fixture)
        .iter()
        .map(|finding| finding.rule.name)
        .collect();
    assert_eq!(actual, expect);
}

/// Checks the findings that no other finding explains.
#[track_caller]
fn check_roots(fixture: &ClusterFixture, expect: &[(&str, Element)]) {
    let all = found(fixture);
    let roots = all
        .iter()
        .filter(|finding| !all.iter().any(|other| other.explains(finding)));
    let mut roots: Vec<(&str, Element)> = roots
        .map(|finding| (finding.rule.name, finding.subject.clone()))
        .collect();
    roots.retain(|(rule, _)| *rule != "corosync-even-votes");
    assert_eq!(roots, expect);
}

/// Splits the cluster into `part` and the rest, as corosync would report it.
fn cut_off(fixture: &mut ClusterFixture, part: &[u32], all: u32) {
    let needed = all / 2 + 1;
    fixture.edit_all(|own, report| {
        let corosync = value(&mut report.corosync);
        let is_inside = part.contains(&corosync.node_id.unwrap());
        let with = |id: u32| part.contains(&id) == is_inside;
        let members = corosync.members.as_mut().unwrap();
        members.retain(|member| with(member.node_id));
        let votes = u32::try_from(members.len()).unwrap();
        corosync.total_votes = Some(votes);
        corosync.quorate = Some(votes >= needed);
        for link in corosync.links.as_mut().unwrap() {
            for peer in link.peers.as_mut().unwrap() {
                peer.connected = Some(with(peer.node_id));
            }
        }
        assert!(own.as_str().starts_with("pve-"));
    });
}

#[test]
fn eight_healthy_nodes_yield_only_one_info_finding() {
    check(&ClusterFixture::healthy(), &["corosync-even-votes"]);
    let mut fixture = ClusterFixture::healthy();
    with_ha(&mut fixture);
    check(&fixture, &["corosync-even-votes"]);
}

#[test]
fn healthy_clusters_of_other_kinds_yield_nothing() {
    let mut alone = ClusterFixture::with_nodes(1);
    alone.edit_all(|_, report| {
        report.corosync = facts::report::reading::Reading::Absent;
        report.corosync_conf = facts::report::reading::Reading::Absent;
    });
    check(&alone, &[]);

    let mut two = ClusterFixture::with_nodes(2);
    two.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        for conf in [&mut files.cluster, &mut files.local] {
            conf.as_mut().unwrap().quorum.two_node = Some(true);
        }
        value(&mut report.corosync).quorum = Some(1);
    });
    check(&two, &[]);

    let mut qdevice = ClusterFixture::healthy();
    qdevice.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        for conf in [&mut files.cluster, &mut files.local] {
            conf.as_mut().unwrap().quorum.device = Some(DeviceSection::default());
        }
        let corosync = value(&mut report.corosync);
        corosync.qdevice = Some(Qdevice {
            votes: Some(1),
            flags: Some("A,V,NMW".to_owned()),
            ..Qdevice::default()
        });
        corosync.total_votes = Some(9);
        corosync.expected_votes = Some(9);
    });
    check(&qdevice, &[]);
    check(&ClusterFixture::with_nodes(3), &[]);
}

#[test]
fn removed_node_is_not_reported_as_missing() {
    let mut fixture = ClusterFixture::with_nodes(4);
    fixture.connection("pve-04", ConnectionState::Silent);
    fixture.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        for conf in [&mut files.cluster, &mut files.local] {
            conf.as_mut()
                .unwrap()
                .nodes
                .retain(|entry| entry.node_id != Some(4));
        }
        let corosync = value(&mut report.corosync);
        corosync
            .members
            .as_mut()
            .unwrap()
            .retain(|member| member.node_id != 4);
        corosync.total_votes = Some(3);
        corosync.expected_votes = Some(3);
        corosync.quorum = Some(2);
        for link in corosync.links.as_mut().unwrap() {
            link.peers
                .as_mut()
                .unwrap()
                .retain(|peer| peer.node_id != 4);
        }
    });
    check(&fixture, &[]);
}

#[test]
fn dead_node_yields_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    fixture.connection("pve-04", ConnectionState::Silent);
    cut_off(&mut fixture, &[4], 8);
    check_roots(
        &fixture,
        &[("corosync-node-left", Element::Node(name("pve-04")))],
    );
    let all: Vec<&str> = found(&fixture)
        .iter()
        .map(|finding| finding.rule.name)
        .collect();
    assert_eq!(
        all,
        [
            "corosync-link-down",
            "corosync-node-left",
            "corosync-even-votes"
        ]
    );
}

#[test]
fn isolated_node_that_still_reports_yields_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    cut_off(&mut fixture, &[4], 8);
    check_roots(
        &fixture,
        &[("corosync-quorum-lost", Element::Node(name("pve-04")))],
    );
}

#[test]
fn even_split_of_eight_nodes_yields_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    cut_off(&mut fixture, &[5, 6, 7, 8], 8);
    check_roots(&fixture, &[("corosync-quorum-lost", Element::Cluster)]);
    for node in ["pve-05", "pve-06", "pve-07", "pve-08"] {
        fixture.connection(node, ConnectionState::Silent);
    }
    check_roots(&fixture, &[("corosync-quorum-lost", Element::Cluster)]);
}

#[test]
fn all_agents_going_silent_yields_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    for id in 1..=8 {
        fixture.connection(&format!("pve-{id:02}"), ConnectionState::Silent);
    }
    check_roots(&fixture, &[("cluster-out-of-sight", Element::Cluster)]);
}

#[test]
fn failed_network_is_the_root_cause_of_its_failed_links() {
    let mut fixture = ClusterFixture::healthy();
    fixture.edit_all(|_, report| {
        for peer in value(&mut report.corosync).links.as_mut().unwrap()[0]
            .peers
            .as_mut()
            .unwrap()
        {
            peer.connected = Some(false);
        }
    });
    check_roots(&fixture, &[("corosync-network-down", Element::Network(0))]);
}

#[test]
fn isolated_partition_yields_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    cut_off(&mut fixture, &[6, 7, 8], 8);
    let root = [("corosync-quorum-lost", Element::Node(name("pve-06")))];
    check_roots(&fixture, &root);
    fixture.connection("pve-07", ConnectionState::Silent);
    check_roots(&fixture, &root);
}

#[test]
fn isolated_node_with_active_watchdog_yields_one_root_cause() {
    let mut fixture = ClusterFixture::healthy();
    with_ha(&mut fixture);
    cut_off(&mut fixture, &[4], 8);
    check_roots(
        &fixture,
        &[("corosync-quorum-lost", Element::Node(name("pve-04")))],
    );
}

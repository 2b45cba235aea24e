//! Ceph's heartbeats.

use expect_test::expect;
use facts::proxmox::ceph::SlowHeartbeat;

use crate::maintenance::testing::take;
use crate::rule::names::*;
use crate::testing::ceph::{causes, edit_ceph, with_ceph};
use crate::testing::network::{ClusterFixture, alarms, link};

fn slow(pairs: &[[u32; 2]]) -> ClusterFixture {
    let mut fixture = with_ceph(false);
    let slow = pairs.iter().map(|&osds| SlowHeartbeat {
        osds,
        is_back: true,
    });
    edit_ceph(&mut fixture, |ceph| {
        ceph.slow_heartbeats = Some(slow.clone().collect())
    });
    fixture
}

#[test]
fn names_the_node_that_all_slow_pairs_share() {
    assert!(slow(&[]).found(CEPH_HEARTBEATS_SLOW).is_empty());
    expect!["warning the cluster: Ceph's heartbeats with pve-03 are slow"]
        .assert_eq(&alarms(&slow(&[[0, 4], [2, 5]])));
    expect!["warning the cluster: Ceph's heartbeats are slow"]
        .assert_eq(&alarms(&slow(&[[0, 4], [1, 5]])));
}

#[test]
fn slow_card_or_maintenance_explains_them() {
    let mut fixture = slow(&[[0, 4], [2, 5]]);
    take(&mut fixture, "pve-03");
    assert_eq!(
        causes(&fixture, CEPH_HEARTBEATS_SLOW),
        ["node-in-maintenance"]
    );

    let mut fixture = slow(&[[0, 4], [2, 5]]);
    fixture.edit_all(|node, report| {
        let speed = if node.as_str() == "pve-03" {
            100
        } else {
            10_000
        };
        link(report, "nic2").speed_mbps = Some(speed);
    });
    assert_eq!(causes(&fixture, CEPH_HEARTBEATS_SLOW), ["link-slow"]);
}

#[test]
fn averages_after_a_reboot_are_ignored() {
    let mut fixture = slow(&[[0, 4], [2, 5]]);
    assert!(
        fixture
            .reboot("pve-03")
            .advance_s(900)
            .found(CEPH_HEARTBEATS_SLOW)
            .is_empty()
    );
    assert_eq!(
        fixture.advance_s(301).found(CEPH_HEARTBEATS_SLOW),
        ["warning the cluster"]
    );
}

//! Tests of risk rankings and failure margins, on ordinary and unusual clusters.

use super::*;
use crate::cluster::testing::{ClusterFixture, declared, token, value};
use crate::topology::Site;
use crate::whatif::Rank;
use crate::whatif::tests::{corosync_only_over_link_0, switch, what_if, without_ha};
use expect_test::expect;

#[test]
fn worst_risk_comes_first() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let site = declared(&[("core", &["*/*"])]);
    let actual = risks(&mut what_if(&fixture, &site), Depth::Singles);
    assert_eq!(
        actual.risks[0].failures,
        [crate::whatif::Failure::down(switch("core"))]
    );
    assert_eq!(actual.risks[0].rank, Rank::QuorumLostEverywhere);
    assert!(
        actual
            .risks
            .is_sorted_by(|one, next| one.worst >= next.worst)
    );
}

#[test]
fn eight_ordinary_nodes_survive_every_single_failure() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    token(&mut fixture, 7_000, 8_400);
    let mut what_if = what_if(&fixture, &Site::default());
    let actual = risks(&mut what_if, Depth::Singles);
    assert_eq!(actual.risks[0].worst, Rank::RedundancyLost);
    let actual = risks(&mut what_if, Depth::Pairs);
    assert_eq!(actual.risks[0].rank, Rank::QuorumLostEverywhere);
    expect!["If switch sw-a dies and switch sw-b dies, all eight nodes lose corosync links 0 and 1, the management network and the collector; quorum is lost everywhere: every node is isolated; all eight nodes will keep running with a read-only /etc/pve."].assert_eq(&actual.risks[0].sentence());
    expect!["Quorum survives the loss of any one node or switch. Losing switch sw-a and switch sw-b ends it."].assert_eq(&failure_margin(&mut what_if).to_string());
}

#[test]
fn two_failures_are_needed_to_lose_quorum_with_two_networks() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    let site = declared(&[
        ("a", &["*/eno1"]),
        ("b", &["*/eno2"]),
        ("c", &["pve-0[1-4]/eno3"]),
        ("d", &["pve-0[5-8]/eno3"]),
    ]);
    let margin = failure_margin(&mut what_if(&fixture, &site));
    assert_eq!((margin.failures, margin.at_most), (Some(2), false));
    expect!["Quorum survives the loss of any one node or switch. Losing switch c and corosync network 0 ends it."].assert_eq(&margin.to_string());
}

#[test]
fn unknown_switches_make_the_margin_an_upper_bound() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    fixture.edit_all(|_, report| {
        value(&mut report.lldp).clear();
        for port in &mut value(&mut report.bonds)[0].slaves {
            port.partner_mac = None;
        }
        value(&mut report.bonds)[0].partner_mac = None;
    });
    fixture.cluster.nodes.values_mut().for_each(|node| {
        std::sync::Arc::make_mut(&mut std::sync::Arc::make_mut(node).past)
            .ports
            .clear()
    });
    let actual = failure_margin(&mut what_if(&fixture, &Site::default()));
    expect!["Quorum might not survive one failure. The switch is unknown for 24 ports."]
        .assert_eq(&actual.to_string());
}

#[test]
fn one_failure_can_cost_quorum_with_one_network() {
    let mut fixture = ClusterFixture::healthy();
    without_ha(&mut fixture);
    corosync_only_over_link_0(&mut fixture);
    let margin = failure_margin(&mut what_if(&fixture, &Site::default()));
    assert_eq!((margin.failures, margin.at_most), (Some(1), false));
    expect!["Quorum does not survive every single failure. Losing corosync network 0 ends it."]
        .assert_eq(&margin.to_string());
}

//! Failed tests, and answers that stay out.

use expect_test::expect;
use facts::corosync::cmap::{Cmap, CmapValue};
use facts::network::active_tests::Delivery;
use facts::network::active_tests::Delivery::{Lossy, Lost, Passed, SmallOnly};
use facts::report::{Facts as _, Family};
use health::cluster::ConnectionState;
use health::cluster::tested_testing::{bad_end, bad_port, set_echoes, test_echoes, test_frames};
use health::element::Element;

use super::mtus::is_corosync_at_stake;
use crate::finding::{Finding, Severity};
use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::*;

#[test]
fn port_that_loses_more_than_vlans_is_reported_here() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 1), Some(30), Lost));
    assert!(fixture.found(PATH_TEST_FAILED).is_empty());

    test_frames(&mut fixture, None, bad_port((2, 1), Some(0), Lost));
    expect!["warning pve-02/nic1: a failover on pve-02 would cut traffic off: sw-b port Ethernet2 (pve-02 nic1, standby) does not carry untagged traffic"].assert_eq(&alarms(&fixture));
    test_frames(&mut fixture, None, bad_port((2, 1), None, Lost));
    expect!["warning pve-02/nic1: a failover on pve-02 would cut traffic off: sw-b port Ethernet2 (pve-02 nic1, standby) drops all of Quorate's test packets"].assert_eq(&alarms(&fixture));
}

#[test]
fn port_stays_a_suspect_when_its_loss_spreads() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    set_echoes(&mut fixture, "10.40.", bad_end(2, Lossy));
    let port = findings_of(PATH_TEST_FAILED, &fixture.scene())
        .remove(0)
        .subject;

    set_echoes(&mut fixture, "10.40.", |_, _| Lossy);
    let [wider] = findings_of(PATH_TEST_FAILED, &fixture.scene())
        .try_into()
        .unwrap();
    assert!(wider.subject != port && wider.suspects.contains(&port));

    set_echoes(&mut fixture, "10.40.", |_, _| Passed);
    assert!(fixture.found(PATH_TEST_FAILED).is_empty());
}

#[test]
fn hung_switch_explains_only_the_silent_nodes_behind_it() {
    for (card, is_explained) in [(0, true), (1, false)] {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |from, to, _| {
            match [from.1, to.1].contains(&card) {
                true => Lost,
                false => Passed,
            }
        });
        fixture.connection("pve-03", ConnectionState::Silent);
        let node = Element::Node(crate::testing::node_name(3));
        let found = findings_of(PATH_TEST_FAILED, &fixture.scene());
        assert_eq!(found[0].effects.contains(&node), is_explained);
    }
}

#[test]
fn ports_that_all_stop_passing_frames_are_one_fault() {
    let mut fixture = layout(3, STOCK, &["10.10.0"], &["sw-a"]);
    test_frames(&mut fixture, None, |_, _, _| Lost);
    assert!(
        fixture.found(PATH_TEST_FAILED).is_empty(),
        "they have never passed any"
    );
    fixture.edit_all(|_, report| {
        let frames = value(&mut report.tests).frames.as_mut().unwrap();
        frames.ports.truncate(1);
        frames.ports[0].has_received = true;
    });
    assert_eq!(fixture.found(PATH_TEST_FAILED), ["critical switch sw-a"]);

    let mut unnamed = layout(3, STOCK, &["10.10.0"], &[]);
    unnamed.edit_all(|node, report| {
        let scene = fixture.scene();
        report.tests = known(scene.node(node).unwrap().tests().unwrap().clone());
    });
    assert_eq!(unnamed.found(PATH_TEST_FAILED), ["critical pve-01/nic0"]);
}

#[test]
fn mute_port_keeps_its_switch_when_lldp_expires() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 1), None, Lost));
    fixture.edit("pve-02", |report| value(&mut report.lldp).truncate(1));
    let said = fixture.sentences(PATH_TEST_FAILED);
    assert!(
        said.contains("sw-b port Ethernet2 (pve-02 nic1, standby)"),
        "{said}"
    );
}

#[test]
fn port_that_passes_echoes_but_no_frames_only_filters_addresses() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 0), None, Lost));
    assert_eq!(fixture.found(PATH_TEST_FAILED), ["critical pve-02/nic0"]);
    test_echoes(&mut fixture, |_, _| Some(Passed));
    assert!(fixture.found(PATH_TEST_FAILED).is_empty());
}

fn findings(fixture: &ClusterFixture) -> Vec<Finding> {
    findings_of(VLAN_MISSING, &fixture.scene())
}

#[test]
fn names_the_switch_port_of_a_standby_that_lacks_a_vlan() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, |_, _, _| Passed);
    assert!(fixture.found(VLAN_MISSING).is_empty());

    fixture.edit("pve-03", |report| {
        value(&mut report.lldp)[1].port = Some("7".to_owned())
    });
    test_frames(&mut fixture, None, bad_port((3, 1), Some(30), Lost));
    expect!["warning pve-03/nic1: a failover on pve-03 would cut traffic off: VLAN 30 is missing on sw-b port 7 (pve-03 nic1, standby)"].assert_eq(&alarms(&fixture));
    pull(&mut fixture, "pve-03", "nic1");
    assert!(fixture.found(VLAN_MISSING).is_empty());
}

#[test]
fn active_port_without_a_guest_vlan_is_critical() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 0), Some(30), Lost));
    expect![[r#"critical pve-02/nic0: VM 102 "web-2" has no network: VLAN 30 is missing on sw-a port Ethernet2 (pve-02 nic0)"#]].assert_eq(&alarms(&fixture));
    fixture.connection("pve-02", ConnectionState::Silent);
    assert!(fixture.found(VLAN_MISSING).is_empty());
}

#[test]
fn vlan_that_the_node_does_not_need_is_no_problem() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 0), Some(31), Lost));
    assert!(fixture.found(VLAN_MISSING).is_empty());
    assert_eq!(crate::rule::in_unused_vlans(&fixture.scene()).len(), 1);
}

#[test]
fn ha_guest_needs_the_vlans_of_its_trunk_on_other_nodes() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    fixture.edit("pve-01", |report| {
        card(report).trunks = vec![std::ops::RangeInclusive::new(31, 31)]
    });
    test_frames(&mut fixture, None, bad_port((2, 0), Some(31), Lost));
    assert!(fixture.found(VLAN_MISSING).is_empty());

    migrate_by_ha(&mut fixture);
    assert_eq!(fixture.found(VLAN_MISSING), ["warning pve-02/nic0"]);
}

#[test]
fn same_vlan_on_several_ports_is_missing_on_their_switch() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, |from, to, tag| {
        match tag == 40 && from.1 + to.1 > 0 {
            true => Lost,
            false => Passed,
        }
    });
    assert_eq!(fixture.found(VLAN_MISSING), ["warning switch sw-b"]);
}

#[test]
fn names_the_link_between_two_switches() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, |from, to, tag| {
        match tag == 30 && from.1 != to.1 {
            true => Lost,
            false => Passed,
        }
    });
    expect!["warning switch sw-a: guest VLAN 30 on vmbr0 is unreliable for 3 guests on pve-01..03: VLAN 30 is missing on the link between sw-a and sw-b"].assert_eq(&alarms(&fixture));
}

#[test]
fn all_evidence_for_one_vlan_of_a_bond_is_one_finding() {
    let mut fixture = trunk(LACP);
    let evidence = |fixture: &ClusterFixture| {
        let [found] = &findings(fixture)[..] else {
            panic!("{}", fixture.sentences(VLAN_MISSING));
        };
        assert_eq!(found.subject.to_string(), "pve-02/bond0");
        (found.severity, found.evidence[0].family)
    };

    fixture.edit("pve-02", |report| {
        for neighbour in value(&mut report.lldp) {
            neighbour.vlans.retain(|id| *id != vlan(30));
        }
    });
    assert_eq!(evidence(&fixture), (Severity::Warning, Family::Lldp));

    test_frames(&mut fixture, Some("bond0"), |from, to, tag| {
        match tag == 30 && [from.0, to.0].contains(&2) {
            true => Lost,
            false => Passed,
        }
    });
    assert_eq!(evidence(&fixture), (Severity::Critical, Family::Tests));
}

fn set_mtu(fixture: &mut ClusterFixture, node: &str, interfaces: &[&str], mtu: u32) {
    fixture.edit(node, |report| {
        for name in interfaces {
            link(report, name).mtu_bytes = Some(mtu);
        }
    });
}

/// Creates one node for each MTU of eno3.
fn with_mtus(mtus: &[u32]) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(mtus.len().try_into().unwrap());
    for (id, mtu) in (1..).zip(mtus) {
        set_mtu(&mut fixture, &format!("pve-{id:02}"), &["eno3"], *mtu);
    }

    measure(&mut fixture, 0, |from, to| {
        mtus[from as usize - 1].min(mtus[to as usize - 1]) - 115
    });
    fixture
}

/// Sets the path MTU that knet has measured on the last link, by the ids of both nodes.
fn measure(fixture: &mut ClusterFixture, knet_mtu: u32, passes: impl Fn(u32, u32) -> u32) {
    fixture.edit_all(|node, report| {
        let key = "runtime.config.totem.knet_mtu".to_owned();
        report.cmap = known(Cmap::from_iter([(key, CmapValue::U64(knet_mtu.into()))]));

        let links = value(&mut report.corosync).links.as_mut().unwrap();
        for peer in links.last_mut().unwrap().peers.as_mut().unwrap() {
            peer.mtu_bytes = Some(passes(number_of(node), peer.node_id));
        }
    });
}

/// Sends echoes of 9000 bytes over eno3, which are too large between the nodes that `fails` accepts.
fn echo_on_eno3(fixture: &mut ClusterFixture, fails: impl Fn(u32, u32) -> bool) {
    test_echoes(fixture, |from, to| {
        Some(if fails(from, to) { SmallOnly } else { Passed })
    });
    fixture.edit_all(|node, report| {
        for echo in &mut value(&mut report.tests).echoes {
            echo.source = ip(&format!("10.1.0.{}", number_of(node)));
            echo.destination = ip(&format!(
                "10.1.0.{}",
                number_of(echo.peer.as_ref().unwrap())
            ));
        }
    });
}

#[test]
fn corosync_measures_a_narrow_path() {
    let mut fixture = with_mtus(&[9_000; 8]);
    measure(&mut fixture, 0, |_, _| 8_885);
    assert!(fixture.found(MTU_MISMATCH).is_empty());

    measure(&mut fixture, 0, |_, _| 1_397);
    expect!["warning corosync network 1: corosync link 1 drops large frames between all nodes"]
        .assert_eq(&fixture.sentences(MTU_MISMATCH));
    assert!(is_corosync_at_stake(&fixture));
    assert!(findings_of(MTU_MISMATCH, &fixture.scene())[0].can_be_spike);

    measure(&mut fixture, 0, |from, to| {
        if from == 3 || to == 3 { 1_397 } else { 8_885 }
    });
    expect!["warning pve-03/eno3: corosync link 1 of pve-03 drops large frames"]
        .assert_eq(&fixture.sentences(MTU_MISMATCH));
}

#[test]
fn ignores_overhead_manual_limit_and_unmeasured_path() {
    // 469 is knet's initial value with encryption.
    for (mtu, passes, knet_mtu) in [(1_500, 1_397, 0), (9_000, 1_397, 1_397), (9_000, 469, 0)] {
        let mut fixture = with_mtus(&[mtu; 3]);
        measure(&mut fixture, knet_mtu, |_, _| passes);
        assert!(
            fixture.found(MTU_MISMATCH).is_empty(),
            "{mtu} {passes} {knet_mtu}"
        );
    }
}

#[test]
fn measurements_to_a_smaller_peer_add_nothing() {
    let mut fixture = with_mtus(&[9_000, 9_000, 1_500]);
    let before = fixture.sentences(MTU_MISMATCH);

    echo_on_eno3(&mut fixture, |from, to| from == 3 || to == 3);
    assert_eq!(fixture.sentences(MTU_MISMATCH), before);
    assert_eq!(fixture.found(MTU_MISMATCH), ["warning pve-03/eno3"]);

    fixture.connection("pve-03", ConnectionState::Silent);
    assert!(fixture.found(MTU_MISMATCH).is_empty());
}

#[test]
fn echoes_find_the_switch_port() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_echoes(&mut fixture, |_, _| None);
    assert!(fixture.found(MTU_MISMATCH).is_empty());

    test_echoes(&mut fixture, |from, to| {
        Some(if from == 2 || to == 2 {
            SmallOnly
        } else {
            Passed
        })
    });
    expect![[r#"critical pve-02/nic0: VM 102 "web-2" lost storage: sw-a port Ethernet2 (pve-02 nic0) drops jumbo frames"#]].assert_eq(&alarms(&fixture));
    assert!(!is_corosync_at_stake(&fixture));
}

#[test]
fn frames_find_a_standby_port_or_a_switch() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 1), Some(40), SmallOnly));
    expect!["warning pve-02/nic1: a failover on pve-02 would cut traffic off: sw-b port Ethernet2 (pve-02 nic1, standby) drops jumbo frames"].assert_eq(&alarms(&fixture));

    test_frames(&mut fixture, None, |from, to, tag| {
        if tag == 40 && from.1 + to.1 > 0 {
            SmallOnly
        } else {
            Passed
        }
    });
    assert_eq!(fixture.found(MTU_MISMATCH), ["warning switch sw-b"]);

    test_frames(&mut fixture, None, bad_port((2, 0), Some(31), SmallOnly));
    assert!(fixture.found(MTU_MISMATCH).is_empty());
    assert_eq!(crate::rule::in_unused_vlans(&fixture.scene()).len(), 1);
}

#[test]
fn tests_and_corosync_are_one_finding() {
    let mut fixture = with_mtus(&[9_000; 3]);
    echo_on_eno3(&mut fixture, |from, to| from == 3 || to == 3);
    measure(&mut fixture, 0, |from, to| {
        if from == 3 || to == 3 { 1_397 } else { 8_885 }
    });
    expect!["warning pve-03/eno3: sw-b port Ethernet6 (pve-03 eno3) drops jumbo frames: corosync link 1 is unreliable on pve-03"].assert_eq(&fixture.sentences(MTU_MISMATCH));
    assert!(is_corosync_at_stake(&fixture));

    // That port does not explain the path between the other two.
    measure(&mut fixture, 0, |_, _| 1_397);
    assert_eq!(
        fixture.found(MTU_MISMATCH),
        ["warning pve-03/eno3", "warning corosync network 1"]
    );

    echo_on_eno3(&mut fixture, |_, _| true);
    let said = alarms(&fixture);
    assert!(
        said.starts_with("warning switch sw-b") && said.lines().count() == 1,
        "{said}"
    );
}

#[test]
fn gateway_is_dead_only_if_resolution_fails() {
    let mut fixture = stock(3);
    let entry = neighbour(GATEWAY, "vmbr0", OUTSIDE);
    fixture.edit_all(|_, report| value(&mut report.routes).neighbours = vec![entry.clone()]);
    assert!(alarms(&fixture).is_empty());
    let fail = |report: &mut NodeReport| value(&mut report.routes).neighbours[0].has_failed = true;
    fixture.edit("pve-03", fail);
    expect!["warning pve-03/vmbr0: the gateway is unreliable on pve-03: pve-03 does not reach its gateway 10.10.0.254"].assert_eq(&alarms(&fixture));
    fixture.edit_all(|_, report| fail(report));
    expect!["critical gateway 10.10.0.254: pve-01..03 have no way out: gateway 10.10.0.254 does not answer"].assert_eq(&alarms(&fixture));
}

#[test]
fn needs_a_lost_link_on_the_card_and_a_working_one_elsewhere() {
    let mut fixture = separate();
    fixture
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    assert!(fixture.found(PORT_UNREACHABLE).is_empty());
    disconnect(&mut fixture, 1, |one, other| one == 3 || other == 3);
    expect!["critical pve-03/nic0: pve-03 lost storage pbs, the gateway and 1 more: pve-03 is unreachable over nic0"].assert_eq(&alarms(&fixture));
    disconnect(&mut fixture, 0, |one, other| one == 3 || other == 3);
    assert!(fixture.found(PORT_UNREACHABLE).is_empty());
}

#[test]
fn echo_tests_show_a_dead_card_without_corosync() {
    let mut fixture = layout(3, &format!("{STOCK}{SEPARATE}"), &["10.20.0"], &[]);
    fixture
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    assert!(fixture.found(PORT_UNREACHABLE).is_empty());

    set_echoes(&mut fixture, "10.40.0", bad_end(3, Delivery::Lost));
    assert!(
        fixture.found(PORT_UNREACHABLE).is_empty(),
        "that is another card"
    );

    set_echoes(&mut fixture, "10.10.0", bad_end(1, Delivery::Lost));
    assert!(
        fixture.found(PORT_UNREACHABLE).is_empty(),
        "pve-02 still reaches it"
    );

    set_echoes(&mut fixture, "10.10.0", bad_end(3, Delivery::Lost));
    assert_eq!(fixture.found(PORT_UNREACHABLE), ["critical pve-03/nic0"]);
}

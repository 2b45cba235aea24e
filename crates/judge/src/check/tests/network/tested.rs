//! Verdicts on switches after frame tests.

use super::*;
use facts::network::active_tests::Delivery;
use facts::network::bond::HashPolicy;
use health::cluster::tested_testing::{bad_end, bad_port, set_echoes, test_echoes, test_frames};

/// Lowers the loss of all tests to 3 %.
fn lighten_loss(fixture: &mut ClusterFixture) {
    fixture.edit_all(|_, report| {
        let tests = value(&mut report.tests);
        for echo in &mut tests.echoes {
            echo.loss_permille = echo.loss_permille.min(Some(30));
        }
        for arrival in tests
            .frames
            .iter_mut()
            .flat_map(|frames| &mut frames.arrivals)
        {
            arrival.loss_permille = arrival.loss_permille.min(Some(30));
        }
    });
}

/// Returns what a reboot of pve-01 is told by the reasons of one kind.
fn reboot_reasons(fixture: &ClusterFixture, kind: ReasonKind) -> String {
    let mut lines = Vec::new();
    for reason in reboot(fixture, "pve-01").reasons {
        if reason.kind == kind {
            lines.push(format!("{}: {}", reason.answer, reason.news));
        }
    }
    lines.join("\n")
}

#[test]
fn guest_does_not_move_to_a_bond_while_it_keeps_losing_its_link() {
    let flapping = |nodes: &[&str], interface: &str| {
        let mut fixture = trunk(ACTIVE_BACKUP);
        migrate_by_ha(&mut fixture);
        for carrier in [false, true].repeat(4) {
            for node in nodes {
                fixture.edit(node, |report| {
                    link(report, interface).carrier = Some(carrier)
                });
            }
            fixture.advance_s(5);
        }
        fixture
    };
    let answer = |fixture: &ClusterFixture| reboot(fixture, "pve-01").answer;

    let mut fixture = flapping(&["pve-02", "pve-03"], "bond0");
    assert_eq!(answer(&fixture), Answer::NoGo);
    assert_eq!(answer(fixture.advance_s(60)), Answer::Warn);

    // The bond has another port, or the guest loses nothing by moving.
    assert_eq!(
        answer(&flapping(&["pve-02", "pve-03"], "nic1")),
        Answer::Warn
    );
    let everywhere = flapping(&["pve-01", "pve-02", "pve-03"], "bond0");
    assert_eq!(answer(&everywhere), Answer::Warn);
}

#[test]
fn traffic_does_not_fail_over_to_a_port_that_keeps_losing_its_link() {
    let mut fixture = trunk(LACP);
    // The port is back each time before the agent reads it, so only the kernel's counter shows it.
    for count in [2, 10] {
        fixture.advance_s(5).edit("pve-02", |report| {
            let statistics = link(report, "nic1").statistics.get_or_insert_default();
            statistics.carrier_changes = Some(count);
        });
    }

    assert_eq!(take_down(&fixture, "sw-a").answer, Answer::NoGo);
    assert_ne!(take_down(&fixture, "sw-b").answer, Answer::NoGo);
    assert_ne!(
        take_down(fixture.advance_s(61), "sw-a").answer,
        Answer::NoGo
    );
}

#[test]
fn recent_frame_tests_prove_standby_ports() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, |_, _, _| Delivery::Passed);
    let is_untested = |fixture: &ClusterFixture| {
        let reasons = take_down(fixture, "sw-a").reasons;
        reasons
            .iter()
            .any(|it| it.kind == ReasonKind::StandbyUntested)
    };
    assert!(!is_untested(&fixture));
    fixture.edit("pve-02", |report| {
        let frames = value(&mut report.tests).frames.as_mut().unwrap();
        for arrival in &mut frames.arrivals {
            arrival.is_recent = false;
        }
    });
    assert!(is_untested(&fixture));
}

#[test]
fn lacp_port_that_echo_tests_can_miss_needs_frame_tests() {
    let is_untested = |policy: HashPolicy, has_frame_tests: bool| {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-02", |report| {
            value(&mut report.bonds)[0].hash_policy = Some(policy);
        });
        if has_frame_tests {
            test_frames(&mut fixture, Some("bond0"), |_, _, _| Delivery::Passed);
        }

        let mut reasons = take_down(&fixture, "sw-a").reasons.into_iter();
        reasons.any(|reason| reason.kind == ReasonKind::StandbyUntested)
    };

    assert!(is_untested(HashPolicy::Layer2, false));
    assert!(is_untested(HashPolicy::from_word("vlan+srcmac"), false));
    assert!(!is_untested(HashPolicy::Layer2, true));
    assert!(!is_untested(HashPolicy::Layer34, false));
}

#[test]
fn failover_to_a_port_that_failed_its_test_is_refused() {
    let faults = [
        (20, Delivery::Lost),
        (30, Delivery::Lost),
        (40, Delivery::SmallOnly),
    ];
    for (vlan, failure) in faults {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 1), Some(vlan), failure));
        assert_eq!(take_down(&fixture, "sw-a").answer, Answer::NoGo, "{vlan}");
        assert_ne!(take_down(&fixture, "sw-b").answer, Answer::NoGo, "{vlan}");
    }
}

#[test]
fn standby_port_counts_if_the_switch_of_the_active_one_is_unknown() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    fixture.edit("pve-02", |report| {
        value(&mut report.lldp).retain(|it| it.interface != Some(iface("nic0")));
    });
    let reasons = take_down(&fixture, "sw-a").reasons;
    assert!(reasons.iter().any(|reason| {
        reason.kind == ReasonKind::StandbyUntested && reason.subject == port("pve-02", "nic1")
    }));

    let lacks_vlan = bad_port((2, 1), Some(20), Delivery::Lost);
    test_frames(&mut fixture, None, lacks_vlan);
    expect!["UNKNOWN - cannot tell if it is safe to take down switch sw-a: the votes are uncertain: the links that pve-02 would keep are unknown"].assert_eq(&take_down(&fixture, "sw-a").sentence());
}

#[test]
fn lossy_bond_member_is_named_before_it_takes_over() {
    for (mode, aggregate) in [(LACP, Some("bond0")), (ACTIVE_BACKUP, None)] {
        let mut fixture = trunk(mode);
        fixture.edit("pve-02", |report| {
            value(&mut report.bonds)[0].hash_policy = aggregate.and(Some(HashPolicy::Layer2));
        });
        test_frames(
            &mut fixture,
            aggregate,
            bad_port((2, 1), None, Delivery::Lossy),
        );

        let rule = crate::rule::names::PATH_TEST_FAILED;
        let [found] = crate::rule::findings_of(rule, &fixture.scene())
            .try_into()
            .unwrap();
        assert_eq!(found.subject, port("pve-02", aggregate.unwrap_or("nic1")));
        assert!(found.news.to_string().contains("30 %"), "{found:?}");

        let mut reasons = take_down(&fixture, "sw-a").reasons;
        reasons.retain(|reason| reason.kind == ReasonKind::NetworkLost);
        let [reason] = reasons.try_into().unwrap();
        assert_eq!(reason.answer, Answer::NoGo);
        assert_eq!(reason.subject, port("pve-02", "nic1"));

        lighten_loss(&mut fixture);
        expect(
            &take_down(&fixture, "sw-a"),
            Answer::Warn,
            ReasonKind::NetworkLost,
        );
    }
}

#[test]
fn loss_that_shows_differently_in_each_vlan_is_one_fault() {
    let mut fixture = trunk(LACP);
    test_frames(&mut fixture, Some("bond0"), |from, to, vlan| {
        match (from, to, vlan) {
            ((2, 1), _, _) | (_, (2, 1), 40) | ((1, 0), (2, 1), 30) => Delivery::Lossy,
            _ => Delivery::Passed,
        }
    });

    let found = fixture.found(crate::rule::names::PATH_TEST_FAILED);
    assert_eq!(found.len(), 1, "{found:?}");
}

#[test]
fn earlier_loss_of_frames_hides_no_worse_echo_result() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(&mut fixture, None, bad_port((2, 0), None, Delivery::Lossy));
    test_echoes(&mut fixture, |from, to| {
        Some(bad_end(2, Delivery::SmallOnly)(from, to))
    });

    let found = fixture.found(crate::rule::names::MTU_MISMATCH);
    assert_eq!(found.len(), 1, "{found:?}");
}

/// A failed test can be out of date, so the need must not count as lost already.
#[test]
fn failed_test_does_not_make_the_last_port_dispensable() {
    let mut fixture = trunk(ACTIVE_BACKUP);
    test_frames(
        &mut fixture,
        None,
        bad_port((2, 0), Some(30), Delivery::Lost),
    );
    let bond = what_if(&fixture, [port("pve-02", "nic0"), port("pve-02", "nic1")]);
    assert!(bond.needs.iter().any(|loss| {
        matches!(
            loss.purpose,
            health::element::purpose::Purpose::Guests { .. }
        ) && loss.is_certain
    }));
}

#[test]
fn guest_does_not_move_to_a_port_that_failed_its_test() {
    for (vlan, failure) in [(30, Delivery::Lost), (40, Delivery::SmallOnly)] {
        let is_stranded = |card| {
            let mut fixture = trunk(ACTIVE_BACKUP);
            migrate_by_ha(&mut fixture);
            test_frames(&mut fixture, None, bad_port(card, Some(vlan), failure));
            let reasons = reboot(&fixture, "pve-01").reasons;
            reasons
                .iter()
                .any(|it| it.kind == ReasonKind::GuestStranded)
        };
        assert!(is_stranded((2, 0)), "{vlan}");
        assert!(!is_stranded((2, 1)), "{vlan}: a standby port");
        assert!(!is_stranded((1, 0)), "{vlan}: the node that it leaves");
    }
}

#[test]
fn guest_does_not_move_to_a_node_that_loses_packets() {
    for mut fixture in [
        stock(3),
        separate(),
        trunk(ACTIVE_BACKUP),
        trunk(LACP),
        open_vswitch(),
    ] {
        migrate_by_ha(&mut fixture);
        set_echoes(&mut fixture, "", bad_end(2, Delivery::Lossy));
        expect(
            &reboot(&fixture, "pve-01"),
            Answer::NoGo,
            ReasonKind::GuestStranded,
        );

        lighten_loss(&mut fixture);
        expect(
            &reboot(&fixture, "pve-01"),
            Answer::Warn,
            ReasonKind::GuestStranded,
        );
    }
}

#[test]
fn guest_on_ceph_does_not_move_to_a_node_that_loses_ceph_packets() {
    let site = format!(
        "extends = 'simulated/four-cards'\nrings = ['10.20.0.{{n}}']\nceph = '10.40.0.{{n}}'\n\
         files.'/etc/network/interfaces' = '''{STOCK}{SEPARATE}'''\n"
    );
    let mut fixture: ClusterFixture =
        health::cluster::testing::ClusterFixture::of_site(&site).into();
    fixture.edit_all(|_, report| {
        let config = value(&mut report.guests).here[0].config.as_mut().unwrap();
        for disk in &mut config.disks {
            disk.storage = Some("rbd".to_owned());
        }
    });
    migrate_by_ha(&mut fixture);
    assert_eq!(reboot_reasons(&fixture, ReasonKind::GuestStranded), "");

    set_echoes(&mut fixture, "10.40.", bad_end(2, Delivery::Lossy));
    expect![[
        r#"NO-GO: VM 101 "web-1" would fail on pve-02: pve-02 nic2 loses about 30 % of its packets"#
    ]]
    .assert_eq(&reboot_reasons(&fixture, ReasonKind::GuestStranded));
}

#[test]
fn packet_loss_counts_where_a_move_would_meet_it() {
    let with_loss = |cards: &[(u32, u32)]| {
        let mut fixture = trunk(ACTIVE_BACKUP);
        migrate_by_ha(&mut fixture);
        // The guest does not use this VLAN.
        test_frames(&mut fixture, None, |from, to, vlan| {
            match vlan == 20 && (cards.contains(&from) || cards.contains(&to)) {
                true => Delivery::Lossy,
                false => Delivery::Passed,
            }
        });
        reboot_reasons(&fixture, ReasonKind::GuestStranded)
    };
    let (source, destination, second_choice, standby) = ((1, 0), (2, 0), (3, 0), (2, 1));

    expect![[r#"NO-GO: VM 101 "web-1" would fail on pve-02: sw-a port Ethernet2 (pve-02 nic0) loses about 30 % of its packets"#]].assert_eq(&with_loss(&[destination]));
    expect![[r#"WARN: VM 101 "web-1" might not work on pve-03: sw-a port Ethernet3 (pve-03 nic0) loses about 30 % of its packets"#]].assert_eq(&with_loss(&[second_choice]));
    expect![[r#"WARN: VM 101 "web-1" might not work on pve-02: the management network loses about 30 % of its packets to pve-02"#]].assert_eq(&with_loss(&[source]));
    expect![[r#"WARN: VM 101 "web-1" might not work on pve-02: sw-a port Ethernet2 (pve-02 nic0) loses about 30 % of its packets"#]].assert_eq(&with_loss(&[source, destination]));
    assert_eq!(with_loss(&[standby]), "");
}

#[test]
fn vote_of_a_node_that_loses_packets_is_not_relied_on() {
    let with_loss = |mut fixture: ClusterFixture, subnet, node| {
        set_echoes(&mut fixture, subnet, bad_end(node, Delivery::Lossy));
        reboot_reasons(&fixture, ReasonKind::NodeUnwell)
    };

    expect![
        "WARN: pve-02 could drop out of the cluster: pve-02 nic0 loses about 30 % of its packets"
    ]
    .assert_eq(&with_loss(stock(3), "", 2));
    assert_eq!(with_loss(stock(3), "", 1), "", "the target");
    assert_ne!(
        with_loss(stock(5), "", 2),
        "",
        "it holds up the token for all"
    );
    expect!["WARN: one more failure would cost quorum: sw-c port Ethernet2 (pve-02 nic1) loses about 30 % of its packets"].assert_eq(&with_loss(separate(), "10.20.", 2));
}

#[test]
fn clean_corosync_link_does_not_count_if_the_action_takes_it_down() {
    let mut fixture = separate();
    set_echoes(&mut fixture, "10.20.", bad_end(2, Delivery::Lossy));

    let warnings = |switch| {
        let mut reasons = take_down(&fixture, switch).reasons;
        reasons.retain(|reason| {
            matches!(reason.kind, ReasonKind::NodeUnwell | ReasonKind::Redundancy)
        });
        Vec::from_iter(reasons.into_iter().map(|reason| reason.news.title()))
    };

    assert_eq!(warnings("sw-m"), ["pve-02 could lose corosync link 0"]);
    assert!(warnings("sw-c").is_empty(), "the link that loses packets");
    assert!(warnings("sw-g").is_empty(), "no corosync link");
}

#[test]
fn member_without_lacp_cannot_take_over() {
    const PASSING: u32 = 63;
    const DEFAULTED: u32 = 71;
    const OUT_OF_SYNC: u32 = 7;

    for (own, partner) in [(DEFAULTED, 0), (PASSING, DEFAULTED), (PASSING, OUT_OF_SYNC)] {
        let mut fixture = trunk(LACP);
        assert_ne!(take_down(&fixture, "sw-b").answer, Answer::NoGo);

        fixture.edit("pve-02", |report| {
            let member = &mut value(&mut report.bonds)[0].slaves[0];
            (member.actor_port_state, member.partner_port_state) = (Some(own), Some(partner));
        });
        assert_eq!(take_down(&fixture, "sw-b").answer, Answer::NoGo);
        assert_ne!(take_down(&fixture, "sw-a").answer, Answer::NoGo);
    }
}

//! Guests that are detached or get no answers, and the proof that their answers give.

use expect_test::expect;
use facts::network::active_tests::Delivery;
use facts::network::bridge::Stations;
use facts::network::guest_ports::Answers::{GivenUp, Idle, Missing, Occasional, Steady};
use facts::network::guest_ports::{Answers, Attachment};
use health::cluster::tested_testing::{bad_end, set_echoes};

use crate::request::answer::Answer;
use crate::request::{Action, Request};
use crate::rule::faults::GUEST_UNANSWERED;
use crate::testing::network::*;
use crate::testing::*;

/// Three nodes with two talking guests each, on a card of their own.
fn site() -> ClusterFixture {
    ClusterFixture::of_site(
        "extends = 'separate'\nnodes = 3\nguests.test = { stopped = false, busy = true }",
    )
}

fn set(fixture: &mut ClusterFixture, node: &str, answers: [Answers; 2]) {
    fixture.edit(node, |report| {
        for (port, answers) in value(&mut report.guest_ports).ports.iter_mut().zip(answers) {
            port.answers = answers;
        }
    });
}

/// Makes the collector forget that the guests of pve-02 were steady talkers.
fn idle_site() -> ClusterFixture {
    let mut fixture = site();
    set(&mut fixture, "pve-02", [Idle, Idle]);
    fixture.restart_collector();
    fixture
}

/// Asks about pve-01, whose HA guest moves to pve-02.
fn answer(fixture: &ClusterFixture) -> Answer {
    let (scene, request) = (
        fixture.scene(),
        Request::of_nodes([name("pve-01")], Action::Reboot),
    );
    let maintenances = Default::default();
    let scene = scene.with_maintenances(Some(&maintenances));
    crate::check::check(&scene, &crate::rule::findings(&scene), &request).answer
}

#[test]
fn one_guest_is_never_critical() {
    for (answers, found, verdict) in [
        ([Steady, Idle], "", Answer::Go),
        ([Missing, Occasional], "warning guest 102", Answer::Go),
        ([Missing, Idle], "warning pve-02/nic3", Answer::Warn),
        ([Missing, Missing], "critical pve-02/nic3", Answer::NoGo),
    ] {
        let mut fixture = site();
        set(&mut fixture, "pve-02", answers);
        assert_eq!(
            (fixture.found(GUEST_UNANSWERED).join(""), answer(&fixture)),
            (found.into(), verdict)
        );
    }
}

#[test]
fn blames_the_port_or_the_switch() {
    let mut fixture = site();
    set(&mut fixture, "pve-02", [Missing, Idle]);
    expect![[r#"warning pve-02/nic3: CT 102 "web-2" on pve-02 gets no answers in guest network vmbr1: the cause can be a filter on pve-02, sw-g port Ethernet2 (pve-02 nic3), or the network behind it"#]].assert_eq(&alarms(&fixture));
    set(&mut fixture, "pve-03", [Missing, Idle]);
    expect![[r#"critical switch sw-g: 4 guests have no network: guests on pve-02, pve-03 get no answers in guest network vmbr1: the fault is probably at switch sw-g or at the guests' router; affects CT 102 "web-2", CT 103 "web-3", CT 202 "test-2" and 1 more"#]].assert_eq(&alarms(&fixture));
}

#[test]
fn only_an_answer_or_a_stop_ends_it() {
    let mut fixture = site();
    set(&mut fixture, "pve-02", [Missing, Missing]);
    set(&mut fixture, "pve-02", [GivenUp, Idle]);
    fixture.reboot("pve-02").advance_s(3_600);
    assert_eq!(fixture.found(GUEST_UNANSWERED), ["critical pve-02/nic3"]);

    set(&mut fixture, "pve-02", [Occasional, Idle]);
    fixture.edit("pve-02", |report| {
        value(&mut report.guests).here[1].running = Some(false)
    });
    assert!(fixture.found(GUEST_UNANSWERED).is_empty());
}

#[test]
fn guests_without_a_record_count_only_in_a_silent_network() {
    let mut fixture = idle_site();
    set(&mut fixture, "pve-02", [Missing, Missing]);
    assert_eq!(
        (alarms(&fixture), answer(&fixture)),
        (String::new(), Answer::Go)
    );

    fixture.edit("pve-02", |report| {
        value(&mut report.bridges)[1].seen = Some(Vec::new())
    });
    assert_eq!(fixture.found(GUEST_UNANSWERED), ["warning pve-02/nic3"]);
    set(&mut fixture, "pve-02", [Idle, Idle]);
    assert_eq!(alarms(&fixture), "");
}

#[test]
fn record_follows_a_guest_that_moves() {
    let (mut fixture, mut moved) = (idle_site(), None);
    fixture.edit("pve-01", |report| {
        moved = Some((
            value(&mut report.guests).here.remove(1),
            value(&mut report.guest_ports).ports.remove(1),
        ));
    });
    fixture.advance_s(60).edit("pve-02", |report| {
        let (guest, mut port) = moved.unwrap();
        port.answers = Missing;
        value(&mut report.guests).here.push(guest);
        value(&mut report.guest_ports).ports.push(port);
    });
    assert_eq!(fixture.found(GUEST_UNANSWERED), ["warning pve-02/nic3"]);
}

#[test]
fn echoes_between_bridges_are_critical_only_with_a_guest() {
    let mut fixture = super::echoes::with_tests_on("vmbr1", site(), |_, _| false);
    set_echoes(&mut fixture, "fe80", bad_end(2, Delivery::Lost));
    assert!(alarms(&fixture).starts_with("warning pve-02/nic3"));
    set(&mut fixture, "pve-02", [Missing, Idle]);
    assert!(alarms(&fixture).starts_with("critical pve-02/nic3"));
}

#[test]
fn detached_guest_does_not_stop_others_from_arriving() {
    let mut said = String::new();
    for attachment in [Attachment::Loose(iface("fwpr102p0")), Attachment::Gone] {
        let mut fixture = site();
        fixture.edit("pve-02", |report| {
            value(&mut report.guest_ports).ports[0].attachment = attachment
        });
        assert_eq!(answer(&fixture), Answer::Go);
        said += &(alarms(&fixture) + "\n");
    }
    expect![[r#"
        critical pve-02/vmbr1: CT 102 "web-2" has no network: the network card of CT 102 "web-2" is not attached to vmbr1 on pve-02: fwpr102p0 is plugged into no bridge
        warning pve-02/vmbr1: the network card of CT 102 "web-2" is not attached to vmbr1 on pve-02: veth102i0 no longer exists
    "#]].assert_eq(&said);
}

#[test]
fn bridge_needs_a_guest_that_was_answered() {
    let mut fixture = idle_site();
    assert_eq!(answer(&fixture), Answer::Go);
    fixture.edit("pve-02", |report| value(&mut report.agent).proofs.clear());
    assert_eq!(answer(&fixture), Answer::Warn);

    let mut uncounted = fixture.clone();
    uncounted.edit("pve-02", |report| {
        value(&mut report.guest_ports).is_counted = false
    });
    assert_eq!(answer(&uncounted), Answer::Go);
    set(&mut fixture, "pve-02", [Idle, Occasional]);
    assert_eq!(answer(&fixture), Answer::Go);
}

#[test]
fn lively_network_must_be_the_same_one() {
    for (heard, verdict) in [([1, 9], Answer::Go), ([8, 9], Answer::Warn)] {
        let mut fixture = idle_site();
        fixture.edit_all(|node, report| {
            let mut stations = Stations::default();
            for last in if number_of(node) == 2 { heard } else { [1, 2] } {
                stations.add(&[6, 0, 0, 0, 0, last]);
            }
            value(&mut report.bridges)[1].seen.as_mut().unwrap()[0].stations = stations;
        });
        assert_eq!(answer(&fixture), verdict);
    }
}

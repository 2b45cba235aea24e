//! Tests how observations move a maintenance through its states.

use std::collections::BTreeSet;

use expect_test::expect;

use super::*;
use crate::maintenance::record::*;
use crate::maintenance::testing::{granted, step, take, take_switch};
use crate::request::kind::ReasonKind;
use crate::request::{Action, Request};
use crate::rule;
use crate::testing::{ClusterFixture, known, name, value};
use facts::system::power::{Power, PowerState};
use health::element::Element;

fn fixture() -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(5);
    fixture.edit_all(|_, report| {
        report.power = known(Power {
            state: PowerState::Running,
            ..Power::default()
        })
    });
    fixture
}

/// Runs `MaintenanceWatch::update`, applies the resulting transitions, and returns their names.
fn look(fixture: &mut ClusterFixture, watch: &mut MaintenanceWatch) -> Vec<&'static str> {
    let maintenances = fixture.maintenances.clone().unwrap();
    let scene = fixture.scene();
    let found = rule::findings(&scene);
    let steps = watch.update(&maintenances, &found, &scene);
    let names = steps.iter().map(|one| one.step.name()).collect();
    let maintenances = fixture.maintenances.as_mut().unwrap();
    steps.iter().for_each(|step| maintenances.apply(step));
    names
}

#[test]
fn reboot_maintenance_ends_by_itself() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    take(&mut fixture, "pve-02");
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.leave(2);
    assert_eq!(look(&mut fixture, &mut watch), ["departed"]);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.all_are_members();
    fixture.reboot("pve-02");
    assert_eq!(look(&mut fixture, &mut watch), ["back"]);
    fixture.advance_s(29);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.advance_s(1);
    assert_eq!(look(&mut fixture, &mut watch), ["settled", "ended"]);
    let maintenances = fixture.maintenances.unwrap();
    assert!(maintenances.current().is_none());
    expect!["pve-02 is back and healthy"].assert_eq(&maintenances.over().next().unwrap().words);
}

#[test]
fn unused_maintenance_becomes_overdue_and_stays_held() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    take(&mut fixture, "pve-02");
    fixture.advance_s(599);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.advance_s(1);
    assert_eq!(look(&mut fixture, &mut watch), ["overdue"]);
    fixture.advance_s(3_600);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    assert!(fixture.maintenances.unwrap().current().unwrap().is_overdue);
}

#[test]
fn new_blocker_withdraws_an_unused_maintenance() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    take(&mut fixture, "pve-02");
    fixture.leave(4);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.advance_s(6);
    assert_eq!(look(&mut fixture, &mut watch), ["withdrawn"]);
    let maintenance = fixture.maintenances.as_ref().unwrap().current().unwrap();
    expect!["two nodes would be down at once: pve-04 has no quorum: corosync has lost its peers"]
        .assert_eq(&maintenance.words);
    // If the node leaves anyway, the maintenance waits for it.
    fixture.leave(2);
    assert_eq!(look(&mut fixture, &mut watch), ["departed"]);
}

#[test]
fn upgrade_that_restarted_corosync_is_withdrawn_until_its_reboot() {
    for (has_rebooted, wait_s) in [(false, 0), (false, 30), (true, 0)] {
        let (mut fixture, mut watch) = (fixture(), MaintenanceWatch::default());
        let mut begin = granted(&fixture, 1, "pve-02");
        if let MaintenanceStep::Granted(grant) = &mut begin.step {
            grant.action = Action::Upgrade;
        }
        fixture.maintenances.as_mut().unwrap().apply(&begin);
        step(&mut fixture, MaintenanceStep::Departed);
        if has_rebooted {
            fixture.reboot("pve-02");
        }
        assert_eq!(look(&mut fixture, &mut watch), ["back"]);
        look(fixture.advance_s(wait_s), &mut watch);
        look(fixture.leave(4).advance_s(1), &mut watch);
        look(fixture.advance_s(6), &mut watch);
        let state = fixture.maintenances.unwrap().current().unwrap().state;
        assert_eq!(state == MaintenanceState::Withdrawn, !has_rebooted);
    }
}

#[test]
fn only_blockers_that_appear_after_the_grant_withdraw_the_maintenance() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    fixture.leave(4);
    let mut step = granted(&fixture, 1, "pve-02");
    let MaintenanceStep::Granted(grant) = &mut step.step else {
        panic!("it is a grant");
    };
    grant.overrode = crate::maintenance::testing::no_go("NO-GO - do not reboot pve-02");
    grant.known_objections =
        BTreeSet::from([(ReasonKind::NodeDown, Element::Node(name("pve-04")))]);
    fixture.maintenances.as_mut().unwrap().apply(&step);
    for _ in 0..3 {
        assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
        fixture.advance_s(6);
    }
    fixture.leave(5);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.advance_s(6);
    assert_eq!(look(&mut fixture, &mut watch), ["withdrawn"]);
}

#[test]
fn maintenance_ends_by_itself_only_after_all_nodes_rebooted() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    let (first, second) = (
        granted(&fixture, 1, "pve-02"),
        granted(&fixture, 1, "pve-03"),
    );
    let (MaintenanceStep::Granted(mut grant), MaintenanceStep::Granted(other)) =
        (first.step, second.step)
    else {
        panic!("they are grants");
    };
    grant.action = Action::Upgrade;
    grant.nodes.extend(other.nodes);
    grant.before.extend(other.before);
    let step = MaintenanceTransition {
        step: MaintenanceStep::Granted(grant),
        ..granted(&fixture, 1, "pve-02")
    };
    fixture.maintenances.as_mut().unwrap().apply(&step);
    fixture.reboot("pve-02");
    assert_eq!(look(&mut fixture, &mut watch), ["departed"]);
    assert_eq!(look(&mut fixture, &mut watch), ["back"]);
    fixture.advance_s(60);
    assert_eq!(look(&mut fixture, &mut watch), ["settled"]);
    fixture.reboot("pve-03");
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
}

#[test]
fn switch_maintenance_ends_after_a_healthy_minute() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    take_switch(&mut fixture, "sw-b");
    let link = |fixture: &mut ClusterFixture, place: usize, is_up: bool| {
        fixture.edit_all(|_, report| {
            value(&mut report.links)[place].carrier = Some(is_up);
        });
    };
    // The ports go down one after the other.
    link(&mut fixture, 1, false);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    link(&mut fixture, 2, false);
    assert_eq!(look(&mut fixture, &mut watch), ["departed"]);
    link(&mut fixture, 1, true);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    link(&mut fixture, 2, true);
    assert_eq!(look(&mut fixture, &mut watch), ["back"]);
    fixture.advance_s(59);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.advance_s(1);
    assert_eq!(look(&mut fixture, &mut watch), ["settled", "ended"]);
    let maintenances = fixture.maintenances.unwrap();
    let words = &maintenances.over().next().unwrap().words;
    expect!["switch sw-b is back and healthy"].assert_eq(words);
}

#[test]
fn switch_maintenance_waits_for_every_previous_link() {
    let mut fixture = fixture();
    let mut watch = MaintenanceWatch::default();
    take_switch(&mut fixture, "sw-b");
    let connected = |fixture: &mut ClusterFixture, is_connected| {
        fixture.edit("pve-03", |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            links[1].peers.as_mut().unwrap()[0].connected = Some(is_connected);
        });
    };
    connected(&mut fixture, false);
    step(&mut fixture, MaintenanceStep::Departed);
    step(&mut fixture, MaintenanceStep::Back);
    for _ in 0..3 {
        assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
        fixture.advance_s(60);
    }
    connected(&mut fixture, true);
    assert_eq!(look(&mut fixture, &mut watch), [""; 0]);
    fixture.advance_s(60);
    assert_eq!(look(&mut fixture, &mut watch), ["settled", "ended"]);
}

#[test]
fn second_maintenance_is_ignored() {
    let mut fixture = fixture();
    take(&mut fixture, "pve-02");
    let before = fixture.maintenances.clone();
    let second = granted(&fixture, 2, "pve-03");
    fixture.maintenances.as_mut().unwrap().apply(&second);
    assert_eq!(fixture.maintenances, before);
    let broken = MaintenanceTransition {
        number: 1,
        at_unix_ms: 0,
        step: MaintenanceStep::Broken {
            by: "operator anna".to_owned(),
            reason: "power supply died".to_owned(),
        },
    };
    let maintenances = fixture.maintenances.as_mut().unwrap();
    maintenances.apply(&broken);
    // A maintenance number is never reused.
    maintenances.apply(&granted(&ClusterFixture::with_nodes(5), 1, "pve-03"));
    assert!(maintenances.current().is_none());
    maintenances.apply(&second);
    assert_eq!(maintenances.current().unwrap().number, 2);
}

#[test]
fn repeated_request_matches_only_an_unused_maintenance() {
    let mut fixture = fixture();
    take(&mut fixture, "pve-02");
    let awaits = |fixture: &ClusterFixture, owner: &str, node: &str, action| {
        let maintenance = fixture.maintenances.as_ref().unwrap().current().unwrap();
        maintenance.awaits(owner, &Request::of_nodes([name(node)], action))
    };
    let (owner, reboot) = ("root@pve-02", Action::Reboot);
    assert!(awaits(&fixture, owner, "pve-02", reboot));
    assert!(!awaits(&fixture, "anna", "pve-02", reboot));
    assert!(!awaits(&fixture, owner, "pve-01", reboot));
    assert!(!awaits(&fixture, owner, "pve-02", Action::Upgrade));
    let why = "pve-03 is not in the membership".to_owned();
    step(&mut fixture, MaintenanceStep::Withdrawn { why });
    assert!(!awaits(&fixture, owner, "pve-02", reboot));
}

#[test]
fn maintenance_round_trips_through_json() {
    let transition = granted(&fixture(), 1, "pve-02");
    let text = serde_json::to_string(&transition).unwrap();
    let again: MaintenanceTransition = serde_json::from_str(&text).unwrap();
    assert_eq!(again, transition);
    let MaintenanceStep::Granted(grant) = again.step else {
        panic!("not a grant");
    };
    assert_ne!(grant.before[&name("pve-02")], HealthBefore::default());
}

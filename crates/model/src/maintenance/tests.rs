//! Tests how observations move a lease through its states.

use std::collections::BTreeSet;

use expect_test::expect;

use super::*;
use crate::cluster::testing::{World, known, name, value};
use crate::finding::Thing;
use crate::kind::ReasonKind;
use crate::lease::testing::{granted, step, take, take_switch};
use crate::lease::*;
use crate::request::{Action, Request};
use crate::rule;
use facts::power::{Power, PowerState};

fn world() -> World {
    let mut world = World::with_nodes(5);
    world.edit_all(|_, report| {
        report.power = known(Power {
            state: PowerState::Running,
            ..Power::default()
        })
    });
    world
}

/// Updates the watch, folds its transitions, and returns the names of their steps.
fn look(world: &mut World, watch: &mut LeaseWatch) -> Vec<&'static str> {
    let leases = world.leases.clone().unwrap();
    let scene = world.scene();
    let found = rule::findings(&scene);
    let steps = watch.update(&leases, &found, &scene);
    let names = steps.iter().map(|one| one.step.name()).collect();
    let leases = world.leases.as_mut().unwrap();
    steps.iter().for_each(|step| leases.fold(step));
    names
}

#[test]
fn reboot_lease_ends_by_itself() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    take(&mut world, "pve-02");
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.leave(2);
    assert_eq!(look(&mut world, &mut watch), ["departed"]);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.all_are_members();
    world.reboot("pve-02");
    assert_eq!(look(&mut world, &mut watch), ["back"]);
    world.advance_s(29);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.advance_s(1);
    assert_eq!(look(&mut world, &mut watch), ["settled", "ended"]);
    let leases = world.leases.unwrap();
    assert!(leases.current().is_none());
    expect!["pve-02 is back and healthy"].assert_eq(&leases.over().next().unwrap().words);
}

#[test]
fn unused_lease_becomes_overdue_and_stays_held() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    take(&mut world, "pve-02");
    world.advance_s(599);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.advance_s(1);
    assert_eq!(look(&mut world, &mut watch), ["overdue"]);
    world.advance_s(3_600);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    assert!(world.leases.unwrap().current().unwrap().is_overdue);
}

#[test]
fn new_blocker_withdraws_an_unused_lease() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    take(&mut world, "pve-02");
    world.leave(4);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.advance_s(6);
    assert_eq!(look(&mut world, &mut watch), ["withdrawn"]);
    let lease = world.leases.as_ref().unwrap().current().unwrap();
    expect!["pve-04 is already down or cut off: this would be the second node down"]
        .assert_eq(&lease.words);
    // If the node leaves anyway, the lease waits for it.
    world.leave(2);
    assert_eq!(look(&mut world, &mut watch), ["departed"]);
}

#[test]
fn only_blockers_new_since_the_grant_withdraw() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    world.leave(4);
    let mut step = granted(&world, 1, "pve-02");
    let LeaseStep::Granted(grant) = &mut step.step else {
        panic!("it is a grant");
    };
    grant.overrode = crate::lease::testing::no_go("NO-GO - do not reboot pve-02");
    grant.stood_against = BTreeSet::from([(ReasonKind::NodeDown, Thing::Node(name("pve-04")))]);
    world.leases.as_mut().unwrap().fold(&step);
    for _ in 0..3 {
        assert_eq!(look(&mut world, &mut watch), [""; 0]);
        world.advance_s(6);
    }
    world.leave(5);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.advance_s(6);
    assert_eq!(look(&mut world, &mut watch), ["withdrawn"]);
}

#[test]
fn automatic_end_needs_all_nodes_rebooted() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    let (first, second) = (granted(&world, 1, "pve-02"), granted(&world, 1, "pve-03"));
    let (LeaseStep::Granted(mut grant), LeaseStep::Granted(other)) = (first.step, second.step)
    else {
        panic!("they are grants");
    };
    grant.action = Action::Upgrade;
    grant.nodes.extend(other.nodes);
    grant.before.extend(other.before);
    let step = LeaseTransition {
        step: LeaseStep::Granted(grant),
        ..granted(&world, 1, "pve-02")
    };
    world.leases.as_mut().unwrap().fold(&step);
    world.reboot("pve-02");
    assert_eq!(look(&mut world, &mut watch), ["departed"]);
    assert_eq!(look(&mut world, &mut watch), ["back"]);
    world.advance_s(60);
    assert_eq!(look(&mut world, &mut watch), ["settled"]);
    world.reboot("pve-03");
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
}

#[test]
fn switch_lease_ends_after_a_healthy_minute() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    take_switch(&mut world, "sw-b");
    let link = |world: &mut World, place: usize, is_up: bool| {
        world.edit_all(|_, report| {
            value(&mut report.links)[place].carrier = Some(is_up);
        });
    };
    // The ports go down one after the other.
    link(&mut world, 1, false);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    link(&mut world, 2, false);
    assert_eq!(look(&mut world, &mut watch), ["departed"]);
    link(&mut world, 1, true);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    link(&mut world, 2, true);
    assert_eq!(look(&mut world, &mut watch), ["back"]);
    world.advance_s(59);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.advance_s(1);
    assert_eq!(look(&mut world, &mut watch), ["settled", "ended"]);
    let leases = world.leases.unwrap();
    let words = &leases.over().next().unwrap().words;
    expect!["switch sw-b is back and healthy"].assert_eq(words);
}

#[test]
fn switch_lease_waits_for_every_previous_link() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    take_switch(&mut world, "sw-b");
    let connected = |world: &mut World, is_connected| {
        world.edit("pve-03", |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            links[1].peers.as_mut().unwrap()[0].connected = Some(is_connected);
        });
    };
    connected(&mut world, false);
    step(&mut world, LeaseStep::Departed);
    step(&mut world, LeaseStep::Back);
    for _ in 0..3 {
        assert_eq!(look(&mut world, &mut watch), [""; 0]);
        world.advance_s(60);
    }
    connected(&mut world, true);
    assert_eq!(look(&mut world, &mut watch), [""; 0]);
    world.advance_s(60);
    assert_eq!(look(&mut world, &mut watch), ["settled", "ended"]);
}

#[test]
fn second_lease_is_ignored() {
    let mut world = world();
    take(&mut world, "pve-02");
    let before = world.leases.clone();
    let second = granted(&world, 2, "pve-03");
    world.leases.as_mut().unwrap().fold(&second);
    assert_eq!(world.leases, before);
    let broken = LeaseTransition {
        number: 1,
        at_unix_ms: 0,
        step: LeaseStep::Broken {
            by: "operator anna".to_owned(),
            reason: "power supply died".to_owned(),
        },
    };
    let leases = world.leases.as_mut().unwrap();
    leases.fold(&broken);
    // A lease number is never reused.
    leases.fold(&granted(&World::with_nodes(5), 1, "pve-03"));
    assert!(leases.current().is_none());
    leases.fold(&second);
    assert_eq!(leases.current().unwrap().number, 2);
}

#[test]
fn only_an_unused_grant_can_be_repeated() {
    let mut world = world();
    take(&mut world, "pve-02");
    let awaits = |world: &World, owner: &str, node: &str, action| {
        let lease = world.leases.as_ref().unwrap().current().unwrap();
        lease.awaits(owner, &Request::of_nodes([name(node)], action))
    };
    let (owner, reboot) = ("root@pve-02", Action::Reboot);
    assert!(awaits(&world, owner, "pve-02", reboot));
    assert!(!awaits(&world, "anna", "pve-02", reboot));
    assert!(!awaits(&world, owner, "pve-01", reboot));
    assert!(!awaits(&world, owner, "pve-02", Action::Upgrade));
    let why = "pve-03 is not in the membership".to_owned();
    step(&mut world, LeaseStep::Withdrawn { why });
    assert!(!awaits(&world, owner, "pve-02", reboot));
}

#[test]
fn lease_round_trips_through_json() {
    let transition = granted(&world(), 1, "pve-02");
    let text = serde_json::to_string(&transition).unwrap();
    let again: LeaseTransition = serde_json::from_str(&text).unwrap();
    assert_eq!(again, transition);
    let LeaseStep::Granted(grant) = again.step else {
        panic!("not a grant");
    };
    assert_ne!(grant.before[&name("pve-02")], HealthBefore::default());
}

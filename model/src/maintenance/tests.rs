//! What a lease goes through, from what is seen.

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

/// The names of the steps that come of a look, and they are taken in.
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
fn a_reboot_goes_from_granted_to_ended_by_itself() {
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
fn a_node_that_never_leaves_holds_its_lease_and_is_overdue() {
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
fn a_lease_whose_ground_falls_away_before_the_node_has_left_is_withdrawn() {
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
    // It leaves all the same: then it is waited for.
    world.leave(2);
    assert_eq!(look(&mut world, &mut watch), ["departed"]);
}

#[test]
fn what_was_known_when_it_was_taken_withdraws_nothing_and_what_is_news_does() {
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
fn of_a_set_all_must_have_rebooted_before_it_ends_by_itself() {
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
fn a_switch_goes_dark_and_its_lease_ends_when_all_is_back_for_a_minute() {
    let mut world = world();
    let mut watch = LeaseWatch::default();
    take_switch(&mut world, "sw-b");
    let link = |world: &mut World, place: usize, is_up: bool| {
        world.edit_all(|_, report| {
            value(&mut report.links)[place].carrier = Some(is_up);
        });
    };
    // One after the other.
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
fn the_lease_of_a_switch_waits_for_each_link_that_was_there() {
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
fn there_are_never_two() {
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
    // A number is not given again.
    leases.fold(&granted(&World::with_nodes(5), 1, "pve-03"));
    assert!(leases.current().is_none());
    leases.fold(&second);
    assert_eq!(leases.current().unwrap().number, 2);
}

#[test]
fn only_what_was_granted_and_not_used_yet_is_told_again() {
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
fn a_lease_survives_its_json() {
    let transition = granted(&world(), 1, "pve-02");
    let text = serde_json::to_string(&transition).unwrap();
    let again: LeaseTransition = serde_json::from_str(&text).unwrap();
    assert_eq!(again, transition);
    let LeaseStep::Granted(grant) = again.step else {
        panic!("not a grant");
    };
    assert_ne!(grant.before[&name("pve-02")], HealthBefore::default());
}

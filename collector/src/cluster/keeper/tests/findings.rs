//! Tests of findings and problems: persistence and restarts.

use std::collections::BTreeSet;

use expect_test::expect;

use super::*;

const BOND: &str = r#"[{"name":"bond0","slaves":[
    {"name":"eno1","mii_status":"up"},
    {"name":"eno2","mii_status":"down"}]}]"#;
use judge::rule::names::BOND_DEGRADED as RULE;
/// A wait long enough for a finding to open a problem and for the rules to run again.
const SETTLED_MS: u64 = 5_500;
/// A wait long enough for a problem to be sent to the ledger, but not for the ledger to be read
/// again.
const TRANSIT_MS: u64 = 4_000;

/// Builds a fresh reading of a bond with one port up and one down.
fn bond_of(harness: &KeeperHarness) -> v1::Fact {
    known(v1::Family::Bonds, BOND, UP_MS + harness.now.mono_ms)
}

/// Returns the ids of the rule's open faults.
fn open(harness: &mut KeeperHarness) -> Vec<u64> {
    let view = harness.view();
    let open = view.problems.open().filter(|open| open.rule == RULE);
    open.map(|open| open.id).collect()
}

fn is_found(harness: &mut KeeperHarness) -> bool {
    harness.view().found.iter().any(|found| found.rule == RULE)
}

#[test]
fn problem_keeps_its_number_across_restarts() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let bond = bond_of(&harness);
    harness.say(stream, report(vec![bond]));
    harness.advance(SETTLED_MS);
    let numbers = open(&mut harness);
    assert_eq!(numbers.len(), 1);

    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 2);
    assert_eq!(open(&mut again), numbers);
    again.advance(120_000);
    assert_eq!(
        open(&mut again),
        numbers,
        "nobody was heard: nothing is over"
    );
    assert!(again.view().recovering.is_empty());
    let stream = again.open(hello("pve-01"));
    let bond = bond_of(&again);
    again.say(stream, report(vec![bond]));
    again.advance(SETTLED_MS);
    assert_eq!(open(&mut again), numbers);
    assert!(is_found(&mut again));
}

#[test]
fn unwritten_problem_is_shown_once_the_ledger_fails() {
    let mut harness = KeeperHarness::new();
    harness.is_stuck = true;
    let stream = harness.open(hello("pve-01"));
    let bond = bond_of(&harness);
    harness.say(stream, report(vec![bond]));
    harness.advance(SETTLED_MS);
    assert!(is_found(&mut harness));
    assert!(open(&mut harness).is_empty());
    assert!(harness.view().steps_waiting > 0);
    // After this long without an answer, the ledger counts as unwritable. The node keeps reporting.
    harness.say(stream, FromAgent::Heartbeat(heartbeat(1)));
    harness.advance(4_000);
    let unwritten = open(&mut harness);
    assert_eq!(unwritten.len(), 1);
    assert!(!harness.view().are_alerts_kept);
    harness.unstick();
    assert_eq!(open(&mut harness), unwritten);
    assert_eq!(harness.view().steps_waiting, 0);
}

/// Reports a healthy bond, or one with a port down.
fn report_bond(harness: &mut KeeperHarness, stream: StreamId, is_good: bool) {
    let json = if is_good {
        BOND.replace("down", "up")
    } else {
        BOND.to_owned()
    };
    let bond = known(v1::Family::Bonds, &json, UP_MS + harness.now.mono_ms);
    harness.say(stream, report(vec![bond]));
}

/// Checks that fault ids and subjects map one to one.
fn check_numbers(problems: &alerts::problem::Problems, seed: u64) {
    let all = || problems.open().chain(problems.closed());
    let numbers: BTreeSet<u64> = all().map(|one| one.id).collect();
    assert_eq!(numbers.len(), all().count(), "seed {seed}");
    let subjects: BTreeSet<_> = all().map(|one| (one.rule, one.subject.clone())).collect();
    assert_eq!(subjects.len(), all().count(), "seed {seed}");
    assert!(all().all(|one| one.assignment.problem <= problems.last()));
}

#[test]
fn delayed_append_does_not_duplicate_a_problem() {
    let faults = Faults {
        unknown_late: 1_000,
        ..Faults::default()
    };
    let ledger = Arc::new(Memory::nasty(1, faults));
    let mut before = KeeperHarness::with(Arc::clone(&ledger), 1);
    let stream = before.open(hello("pve-01"));
    report_bond(&mut before, stream, false);
    before.advance(TRANSIT_MS);
    assert_eq!(open(&mut before), [1]);
    assert!(
        !before.view().are_alerts_kept,
        "nobody knows what became of it"
    );
    drop(before);

    // The restarted collector sees another node first, and picks the problem number that the
    // delayed append also uses.
    let mut harness = KeeperHarness::with(Arc::clone(&ledger), 2);
    ledger.set_faults(Faults::default());
    let stream = harness.open(hello("pve-02"));
    report_bond(&mut harness, stream, false);
    harness.say(stream, events(1..=3));
    harness.advance(SETTLED_MS);
    assert_eq!(open(&mut harness), [1, 2]);
    let problems = harness.ledger.snapshot_now(&cluster()).unwrap();
    let problems = problems.kept.problems;
    let sentence = |number| problems.get(number).unwrap().details.news.to_string();
    assert!(sentence(1).contains("pve-01"), "{}", sentence(1));
    assert!(sentence(2).contains("pve-02"), "{}", sentence(2));
    assert_eq!(harness.kept_numbers("pve-02"), [1, 2, 3]);
    assert_eq!(harness.acknowledged_events(stream).last(), Some(&3));
}

#[test]
fn problems_stay_unique_despite_faults() {
    const NODES: [&str; 3] = ["pve-01", "pve-02", "pve-03"];
    let seeds = std::env::var_os("QUORATE_LONG").map_or(12, |_| 60);
    for seed in 0..seeds {
        let faults = Faults {
            conflict: 60,
            unknown_done: 100,
            unknown_lost: 100,
            unknown_late: 150,
            unreadable: 100,
            not_leader: 0,
        };
        let ledger = Arc::new(Memory::nasty(seed, faults));
        let mut chance = fastrand::Rng::with_seed(seed);
        for life in 1..=6 {
            let mut harness = KeeperHarness::with(Arc::clone(&ledger), life);
            let streams = NODES.map(|node| harness.open(hello(node)));
            for _ in 0..4 {
                let which = chance.usize(0..streams.len());
                report_bond(&mut harness, streams[which], chance.bool());
                harness.advance(chance.u64(0..9_000));
                check_numbers(&harness.view().problems, seed);
            }
            if chance.bool() {
                ledger.power_cut();
            }
        }
        ledger.set_faults(Faults::default());
        let mut harness = KeeperHarness::with(Arc::clone(&ledger), 99);
        for node in NODES {
            let stream = harness.open(hello(node));
            report_bond(&mut harness, stream, false);
        }
        harness.advance(10_000);
        assert_eq!(open(&mut harness).len(), NODES.len(), "seed {seed}");
        check_numbers(&harness.view().problems, seed);
    }
}

#[test]
fn only_removed_or_revoked_nodes_lose_problems() {
    let mut harness = KeeperHarness::new();
    for node in ["pve-01", "pve-02", "pve-03"] {
        let stream = harness.open(hello(node));
        report_bond(&mut harness, stream, false);
    }
    harness.advance(SETTLED_MS);
    assert_eq!(open(&mut harness), [1, 2, 3]);

    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 2);
    again.state.forgotten(&name("pve-01"));
    again.state.revoked(&name("pve-02"));
    again.state.enrolled(&name("pve-03"));
    again.advance(60_000);
    assert_eq!(open(&mut again), [3]);
    let view = again.view();
    let over: Vec<_> = view.problems.closed().collect();
    for over in over {
        let last = over.lines.back().unwrap();
        expect!["over, because its node is not part of the cluster any more"]
            .assert_eq(&last.sentence);
    }
    // After enrolling again, the node's reports count again.
    again.state.enrolled(&name("pve-02"));
    let stream = again.open(hello("pve-02"));
    report_bond(&mut again, stream, false);
    again.advance(SETTLED_MS);
    assert_eq!(open(&mut again), [2, 3]);
}

#[test]
fn measurements_are_evaluated_at_the_next_rule_run_or_before_a_verdict() {
    for is_asked in [false, true] {
        let mut harness = KeeperHarness::new();
        let stream = harness.open(hello("pve-01"));
        harness.say(stream, report(vec![known(v1::Family::Lldp, "[]", UP_MS)]));
        harness.advance(100);
        let facts = vec![bond_of(&harness)];
        harness.say(
            stream,
            FromAgent::Delta(v1::Delta {
                facts,
                only_measures: true,
            }),
        );
        harness.advance(100);
        assert!(!is_found(&mut harness));
        if is_asked {
            harness.state.refresh(harness.now);
        } else {
            for number in 1..=16 {
                harness.say(stream, FromAgent::Heartbeat(heartbeat(number)));
                harness.view();
                harness.advance(2_000);
            }
        }
        assert!(is_found(&mut harness));
    }
}

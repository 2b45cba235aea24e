//! Tests of the limits against an attacker with an agent's stolen key.

use expect_test::expect;
use facts::report::Fact;
use facts::report::read_error::ReadError;

use super::*;
use crate::cluster::keeper::fact_limits::{MAX_CLUSTER_BYTES, MAX_NODE_BYTES};

const MANY: usize = 60_000;

fn heavy(family: v1::Family, bytes: usize) -> v1::Fact {
    v1::Fact {
        family: family.into(),
        read_at_boottime_ms: UP_MS,
        state: Some(v1::fact::State::Failed(
            ReadError::other("x".repeat(bytes)).into(),
        )),
    }
}

fn failed(node: &NodeView, family: Family) -> String {
    let read_state = node.facts[&family].fact.read_state();
    read_state
        .failed
        .map(ToString::to_string)
        .unwrap_or_default()
}

#[test]
fn huge_facts_do_not_crowd_out_other_nodes() {
    let mut harness = KeeperHarness::new();
    let honest = harness.open(hello("pve-01"));
    for number in 2..12 {
        let stolen = harness.open(hello(&format!("pve-{number:02}")));
        let families = [v1::Family::Links, v1::Family::Lldp, v1::Family::Ovs];
        let facts = families.map(|family| heavy(family, 15_000_000));
        harness.say(stolen, report(facts.to_vec()));
    }
    let good = known(v1::Family::Lldp, &neighbours(&["a"]), UP_MS);
    harness.say(honest, report(vec![good]));
    harness.say(honest, events(1..=3));
    assert!(harness.ended.is_empty(), "{:?}", harness.ended);

    let view = harness.view();
    let facts = view.nodes.values().flat_map(|node| node.facts.values());
    let kept = facts.map(|aged| match &*aged.fact {
        fact if fact.read_state().failed.is_some() => {
            fact.read_state().failed.unwrap().detail.len()
        }
        _ => 0,
    });
    assert!(kept.sum::<usize>() <= MAX_CLUSTER_BYTES + MAX_NODE_BYTES);
    assert!(view.too_large.facts >= 10, "{:?}", view.too_large);
    expect!["dropped: the facts of this node would take 43 MiB of memory, and the limit is 32 MiB"]
        .assert_eq(&failed(&view.nodes[&name("pve-02")], Family::Ovs));
    let own = &view.nodes[&name("pve-01")];
    assert!(matches!(&*own.facts[&Family::Lldp].fact, Fact::Lldp(lldp) if lldp.known().is_some()));
    assert_eq!(harness.kept_numbers("pve-01"), [1, 2, 3]);
}

#[test]
fn short_json_that_needs_much_memory_is_dropped() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let short = vec![r#"{"name":"a","altnames":[]}"#; MANY].join(",");
    let links = known(v1::Family::Links, &format!("[{short}]"), UP_MS);
    let good = known(v1::Family::Lldp, "[]", UP_MS);
    harness.say(stream, report(vec![links, good]));
    let node = harness.node("pve-01");
    expect!["dropped: this family would take 20 MiB of memory, and the limit is 16 MiB"]
        .assert_eq(&failed(&node, Family::Links));
    assert!(node.facts[&Family::Lldp].fact.read_state().known);

    let many = vec![v1::Fact::default(); MANY];
    harness.say(stream, report(many));
    let (_, refusal) = harness.ended.pop().unwrap();
    assert_eq!(refused_field(&refusal), Some("report.facts"));
}

#[test]
fn huge_event_is_stored_as_missing() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let huge = v1::Event {
        number: 2,
        event: Some(v1::event::Event::JournalJson("x".repeat(1 << 20))),
    };
    let FromAgent::Events(mut all) = events(1..=3) else {
        unreachable!()
    };
    all.events[1] = huge;
    harness.say(stream, FromAgent::Events(all));
    assert!(harness.ended.is_empty(), "{:?}", harness.ended);
    assert_eq!(harness.acknowledged_events(stream), [0, 3]);
    assert_eq!(harness.kept_numbers("pve-01"), [1, 2, 3]);
    assert_eq!(harness.node("pve-01").events_kept, 2);
    assert_eq!(harness.view().too_large.events, 1);
}

#[test]
fn unconfirmed_rival_collector_is_ignored_after_ten_minutes() {
    let mut harness = KeeperHarness::new();
    harness.open(hello("pve-01"));
    harness.open(hello_with_authority("pve-02", OTHER, 9));
    assert!(!harness.view().is_authority());
    let is_alone = |harness: &mut KeeperHarness| Some(harness.agent("pve-02").rival?.is_ignored);
    assert_eq!(is_alone(&mut harness), Some(false));
    harness.advance(590_000);
    // Reconnect, because the silent stream has been ended.
    harness.open(hello("pve-01"));
    assert!(!harness.view().is_authority());
    harness.advance(10_000);
    assert!(harness.view().is_authority());
    assert_eq!(is_alone(&mut harness), Some(true));

    for epoch in 10..20 {
        harness.open(hello("pve-02"));
        harness.open(hello_with_authority("pve-02", OTHER, epoch));
        assert!(harness.view().is_authority(), "its next word is no better");
    }
    harness.open(hello_with_authority("pve-03", OTHER, 20));
    harness.advance(700_000);
    harness.open(hello("pve-01"));
    harness.advance(1_000);
    assert!(!harness.view().is_authority(), "two say the same");
}

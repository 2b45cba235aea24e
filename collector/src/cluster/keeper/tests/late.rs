//! Tests of events that arrive late.

use expect_test::expect;
use facts::journal::{Journal, Mishap, RecordEntry};

use super::*;
use crate::cluster::keeper::state::Input;

const HOUR_MS: u64 = 3_600_000;

/// Builds a corosync journal line, written at `unix_ms` on the node's clock.
fn quorum_lost(number: u64, unix_ms: i64) -> FromAgent {
    let at = jiff::Timestamp::from_millisecond(unix_ms).unwrap();
    let json = format!(
        r#"{{"time":"{at}","identifier":"corosync","message":"[QUORUM] no quorum","meaning":"quorum_lost"}}"#
    );
    FromAgent::Events(v1::Events {
        spool_id: SPOOL.to_vec(),
        events: vec![v1::Event {
            number,
            event: Some(v1::event::Event::JournalJson(json)),
        }],
    })
}

/// The node sends its first event, and then disconnects for an hour.
fn away_for_an_hour(harness: &mut KeeperHarness) {
    let stream = harness.open(hello("pve-01"));
    harness.say(stream, events([1]));
    harness.state.closed(stream);
    harness.advance(HOUR_MS);
}

fn beat(harness: &mut KeeperHarness, stream: StreamId, skew_ms: i64) {
    let heartbeat = v1::Heartbeat {
        unix_ms: harness.now.unix_ms + skew_ms,
        ..heartbeat(1)
    };
    harness.say(stream, FromAgent::Heartbeat(heartbeat));
}

/// Returns the texts of all late-history problems, open or closed.
fn late_sentences(harness: &mut KeeperHarness) -> Vec<String> {
    let problems = harness.view().problems;
    let all = problems.open().chain(problems.closed());
    let late = all.filter(|one| one.rule == judge::rule::names::LATE_HISTORY);
    late.map(|one| one.details.news.to_string()).collect()
}

#[test]
fn late_event_is_reported_once_as_history() {
    let mut harness = KeeperHarness::new();
    away_for_an_hour(&mut harness);
    let stream = harness.open(hello("pve-01"));
    beat(&mut harness, stream, 0);
    let at = harness.now.unix_ms - 1_800_000;
    harness.say(stream, quorum_lost(2, at));
    let sentences = late_sentences(&mut harness);
    assert_eq!(sentences.len(), 1);
    expect!["reported late: pve-01 lost quorum at about 2023-11-14 22:43 UTC"]
        .assert_eq(&sentences[0]);

    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 2);
    again.set(2 * HOUR_MS);
    let stream = again.open(hello("pve-01"));
    beat(&mut again, stream, 0);
    again.advance(60_000);
    assert_eq!(
        late_sentences(&mut again),
        sentences,
        "it is in the ledger, once"
    );
    let view = again.view();
    assert!(
        view.problems
            .closed()
            .any(|one| one.details.news.to_string() == sentences[0])
    );
}

#[test]
fn timely_events_and_events_from_a_new_spool_are_not_reported_as_late() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    beat(&mut harness, stream, 0);
    let long_ago = harness.now.unix_ms - 1_800_000;
    harness.say(stream, quorum_lost(1, long_ago));
    harness.state.closed(stream);
    harness.advance(HOUR_MS);
    let stream = harness.open(hello("pve-01"));
    beat(&mut harness, stream, 0);
    let just_now = harness.now.unix_ms - 1_000;
    harness.say(stream, quorum_lost(2, just_now));
    assert!(late_sentences(&mut harness).is_empty());
}

#[test]
fn clock_skew_does_not_make_events_late() {
    let mut harness = KeeperHarness::new();
    away_for_an_hour(&mut harness);
    let stream = harness.open(hello("pve-01"));
    let delay_ms = -1_800_000;
    let at = harness.now.unix_ms + delay_ms;
    harness.say(stream, quorum_lost(2, at));
    beat(&mut harness, stream, delay_ms);
    harness.say(stream, quorum_lost(3, at));
    assert!(late_sentences(&mut harness).is_empty());
}

/// Lets pve-01 report that its journal ended 100 s before its boot.
fn report_boot(harness: &mut KeeperHarness, mishap: Mishap, booted_s_ago: i64, joined_s_ago: i64) {
    let ago = |seconds: i64| {
        jiff::Timestamp::from_millisecond(harness.now.unix_ms - seconds * 1_000).unwrap()
    };
    let mut journal = Journal::default();
    journal.record.entries.push(RecordEntry {
        mishap,
        at: ago(booted_s_ago + 100),
        until: None,
        quote: String::new(),
    });
    let power = facts::system::power::Power {
        booted_at: Some(ago(booted_s_ago)),
        ..Default::default()
    };
    let facts = vec![
        known(
            v1::Family::Journal,
            &serde_json::to_string(&journal).unwrap(),
            0,
        ),
        known(
            v1::Family::Power,
            &serde_json::to_string(&power).unwrap(),
            0,
        ),
    ];

    let joined = Input::EnrolledSince(name("pve-01"), ago(joined_s_ago));
    harness.state.apply(joined, harness.now);
    for _ in 0..2 {
        let stream = harness.open(hello("pve-01"));
        harness.say(stream, report(facts.clone()));
        harness.advance(60_000);
    }
}

#[test]
fn crash_with_the_collector_is_recorded_once() {
    for (mishap, booted_s_ago, joined_s_ago, count) in [
        (Mishap::NoTrace, 30, 86_400, 1),
        (Mishap::Planned, 30, 86_400, 0),
        (Mishap::NoTrace, 3_600, 86_400, 0),
        // A new installation.
        (Mishap::NoTrace, 30, 10, 0),
    ] {
        let mut harness = KeeperHarness::new();
        report_boot(&mut harness, mishap, booted_s_ago, joined_s_ago);
        assert_eq!(late_sentences(&mut harness).len(), count);
    }
}

#[test]
fn crash_that_an_earlier_run_reported_is_not_repeated() {
    // The journal ends when the node falls silent, or in a later crash.
    for (booted_s_ago, count) in [(200, 0), (30, 1)] {
        let ledger = Arc::new(Memory::new());
        let mut earlier = KeeperHarness::with(Arc::clone(&ledger), 1);
        let stream = earlier.open(hello("pve-01"));
        earlier.say(stream, report(Vec::new()));
        earlier.advance(300_000);

        let mut harness = KeeperHarness::with(ledger, 2);
        harness.now.unix_ms = earlier.now.unix_ms;
        report_boot(&mut harness, Mishap::NoTrace, booted_s_ago, 86_400);
        assert_eq!(late_sentences(&mut harness).len(), count, "{booted_s_ago}");
    }
}

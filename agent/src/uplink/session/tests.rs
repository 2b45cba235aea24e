//! Tests which messages a session sends, and when.

mod idle;
mod lossy;

use std::sync::Arc;

use expect_test::expect;
use facts::corosync::members::Members;
use facts::network::lldp::Neighbour;
use facts::report::Fact;
use facts::report::reading::Reading;
use facts::system::host::{HostLoad, Memory};
use jiff::Timestamp;
use serde_json::Value;

use super::*;
use crate::spool::{Record, RecordKind};

const SPOOL: [u8; 16] = [7; 16];

fn at(seconds: f64) -> ClockReading {
    let monotonic = Duration::from_secs_f64(seconds);
    ClockReading {
        monotonic,
        boottime_ms: 1_000_000 + monotonic.as_millis() as u64,
        unix_ms: 1_700_000_000_000 + monotonic.as_millis() as i64,
    }
}

fn hello(next: u64) -> v1::Hello {
    v1::Hello {
        node: "pve-01".to_owned(),
        spool_id: SPOOL.to_vec(),
        spool_first: 1,
        spool_next: next,
        ..v1::Hello::default()
    }
}

fn from_collector(message: FromCollector) -> v1::CollectorMessage {
    v1::CollectorMessage {
        message: Some(message),
    }
}

fn welcome(up_to: u64) -> v1::CollectorMessage {
    from_collector(FromCollector::Welcome(v1::Welcome {
        heartbeat_ms: 2000,
        events_kept_up_to: up_to,
        ..v1::Welcome::default()
    }))
}

fn kept(up_to: u64) -> v1::CollectorMessage {
    from_collector(FromCollector::EventsKept(v1::EventsKept {
        spool_id: SPOOL.to_vec(),
        up_to,
    }))
}

fn known<T>(value: T) -> Reading<T> {
    Reading::Known {
        value,
        at: Timestamp::from_second(1_700_000_000).unwrap(),
        problems: Vec::new(),
    }
}

fn read(fact: Fact, now: ClockReading) -> Arc<ReadFact> {
    Arc::new(ReadFact {
        fact: Arc::new(fact),
        read_at_boottime_ms: now.boottime_ms,
    })
}

/// Builds an LLDP reading with one neighbour whose port is `number`.
fn neighbours(number: u32) -> Fact {
    let mut neighbour = Neighbour {
        port: Some(number.to_string()),
        ..Neighbour::default()
    };
    neighbour.chassis.name = Some("switch-1".to_owned());
    Fact::Lldp(known(vec![neighbour]))
}

fn free_memory(gib: u32) -> Fact {
    let memory = Memory {
        total_bytes: 1 << 40,
        available_bytes: u64::from(gib) << 30,
    };
    Fact::Host(known(HostLoad {
        memory: Some(memory),
        ..HostLoad::default()
    }))
}

/// Returns a session that the collector accepted at time 0.
fn open(next: u64, up_to: u64) -> Session {
    let mut session = Session::new(hello(next), at(0.0));
    assert!(matches!(
        message(&mut session, 0.0),
        Some(Message::Hello(_))
    ));
    assert_eq!(
        message(&mut session, 0.0).map(drop),
        None,
        "waits for Welcome"
    );
    let effect = session.take(welcome(up_to), at(0.0)).unwrap();
    assert!(matches!(effect, Some(Effect::Welcomed(_))));
    session
}

fn message(session: &mut Session, seconds: f64) -> Option<Message> {
    let had = session.has_message(at(seconds));
    let message = session
        .next(at(seconds))
        .and_then(|message| message.message);
    assert!(had || message.is_none(), "it said that it had nothing");
    message
}

#[track_caller]
fn report(session: &mut Session, seconds: f64) -> v1::Report {
    match message(session, seconds) {
        Some(Message::Report(report)) => report,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn delta(session: &mut Session, seconds: f64) -> v1::Delta {
    match message(session, seconds) {
        Some(Message::Delta(delta)) => delta,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn heartbeat(session: &mut Session, seconds: f64) -> v1::Heartbeat {
    match message(session, seconds) {
        Some(Message::Heartbeat(heartbeat)) => heartbeat,
        other => panic!("{other:?}"),
    }
}

fn record(number: u64) -> SpoolItem {
    SpoolItem::Record(Record {
        number,
        kind: RecordKind::Journal,
        cursor: None,
        json: format!("{{\"number\":{number}}}"),
    })
}

fn numbers(message: Option<Message>) -> Vec<u64> {
    match message {
        Some(Message::Events(events)) => events.events.iter().map(|event| event.number).collect(),
        None => Vec::new(),
        other => panic!("{other:?}"),
    }
}

/// Returns the port of the only neighbour.
fn port(delta: &v1::Delta) -> String {
    let Some(v1::fact::State::Known(known)) = &delta.facts[0].state else {
        panic!("{delta:?}");
    };
    let neighbours: Vec<Neighbour> = serde_json::from_str(&known.json).unwrap();
    neighbours[0].port.clone().unwrap()
}

#[test]
fn sends_a_full_report_first_and_then_only_changes() {
    let mut session = open(1, 0);
    session.update_fact(read(neighbours(1), at(0.0)));
    let first = report(&mut session, 0.0);
    assert_eq!(first.facts.len(), 1);
    assert!(message(&mut session, 0.0).is_none());
    // An unchanged reading sends nothing.
    session.update_fact(read(neighbours(1), at(1.0)));
    assert!(message(&mut session, 1.0).is_none());
    session.update_fact(read(neighbours(2), at(1.5)));
    let change = delta(&mut session, 1.5);
    assert_eq!((change.facts.len(), port(&change).as_str()), (1, "2"));
    // Add a new kind of reading, and make an existing one fail.
    session.update_fact(read(Fact::Members(known(Members::default())), at(1.6)));
    let failed = facts::report::Family::Lldp.failed(ReadError::other("gone 1"));
    session.update_fact(read(failed, at(1.6)));
    assert_eq!(delta(&mut session, 1.6).facts.len(), 2);
    let failed = facts::report::Family::Lldp.failed(ReadError::other("gone 2"));
    session.update_fact(read(failed, at(1.7)));
    assert!(message(&mut session, 1.7).is_none(), "the same complaint");
}

#[test]
fn changes_are_coalesced_while_the_transport_is_blocked() {
    let mut session = open(1, 0);
    session.update_fact(read(neighbours(1), at(0.0)));
    report(&mut session, 0.0);
    for number in 2..12 {
        session.update_fact(read(neighbours(number), at(1.0)));
    }
    let change = delta(&mut session, 1.0);
    assert_eq!(port(&change), "11");
    assert!(message(&mut session, 1.0).is_none());
    // A change that is reverted sends nothing.
    session.update_fact(read(neighbours(3), at(1.1)));
    session.update_fact(read(neighbours(11), at(1.2)));
    assert!(message(&mut session, 1.2).is_none());
}

#[test]
fn measurements_are_batched_per_minute() {
    let mut session = open(1, 0);
    session.update_fact(read(free_memory(20), at(0.0)));
    report(&mut session, 0.0);
    session.update_fact(read(free_memory(10), at(1.0)));
    assert!(message(&mut session, 1.0).is_none());
    for beat in 1..30 {
        heartbeat(&mut session, f64::from(beat) * 2.0);
    }
    heartbeat(&mut session, 60.0);
    let sent = delta(&mut session, 60.0);
    assert_eq!((sent.facts.len(), sent.only_measures), (1, true));
    session.update_fact(read(free_memory(5), at(61.0)));
    assert!(message(&mut session, 61.0).is_none());
    assert!(session.wakes_at() <= Duration::from_secs(62));
    session.update_fact(read(neighbours(1), at(61.0)));
    assert!(!delta(&mut session, 61.0).only_measures);
}

#[test]
fn heartbeat_does_not_confirm_a_value_that_has_changed() {
    let mut session = open(1, 0);
    session.update_fact(read(neighbours(1), at(0.0)));
    report(&mut session, 0.0);
    for number in 1..5 {
        heartbeat(&mut session, f64::from(number) * 2.0);
    }

    session.update_fact(read(neighbours(2), at(9.0)));
    assert!(heartbeat(&mut session, 10.0).aged.is_empty());
    assert_eq!(port(&delta(&mut session, 10.0)), "2");
}

#[test]
fn events_resume_after_the_last_acknowledged_with_limited_number_in_flight() {
    let mut session = open(5000, 10);
    report(&mut session, 0.0);
    let (mut sent, mut wanted) = (10, Vec::new());
    while let Some(from) = session.wants_events(at(0.1)) {
        assert_eq!(session.wants_events(at(0.1)), None, "asked for once");
        wanted.push(from);
        session.add_items((from..from + 256).map(record).collect());
        for number in numbers(message(&mut session, 0.1)) {
            assert_eq!(number, sent + 1);
            sent = number;
        }
    }
    assert_eq!(wanted[..2], [11, 267]);
    assert_eq!(sent, 10 + 2048, "the window is full");
    let effect = session.take(kept(300), at(0.2)).unwrap();
    assert_eq!(effect, Some(Effect::Kept { up_to: 300 }));
    assert_eq!(session.wants_events(at(0.2)), Some(sent + 1));
    session.spool_read_failed(at(0.3));
    assert_eq!(session.wants_events(at(0.4)), None);
    assert_eq!(session.wants_events(at(5.3)), Some(sent + 1));
}

#[test]
fn event_batches_are_split_by_size_and_count_lost_events() {
    let mut session = open(100, 3);
    report(&mut session, 0.0);
    assert_eq!(session.wants_events(at(0.1)), Some(4));
    let big = |number| {
        SpoolItem::Record(Record {
            number,
            kind: RecordKind::Change,
            cursor: None,
            json: "x".repeat(60_000),
        })
    };
    let gap = SpoolItem::Missing {
        from: 4,
        to: 10,
        count: 7,
    };
    session.add_items(vec![gap, big(11), big(12), big(13), big(14)]);
    assert_eq!(numbers(message(&mut session, 0.1)), [4, 11, 12, 13]);
    assert_eq!(numbers(message(&mut session, 0.1)), [14]);
    assert_eq!(session.dropped().events, 7);
    let dropped = heartbeat(&mut session, 2.0).dropped.unwrap();
    assert_eq!(dropped.events, 7);
    assert_eq!(heartbeat(&mut session, 4.0).dropped, None, "told once");
}

#[test]
fn regular_heartbeats_carry_reading_ages_and_round_trip_time() {
    let mut session = open(1, 0);
    session.update_fact(read(neighbours(1), at(0.0)));
    report(&mut session, 0.0);
    assert_eq!(session.wakes_at(), Duration::from_secs(2));
    for number in 1..=10_u32 {
        let seconds = f64::from(number) * 2.0;
        assert!(message(&mut session, seconds - 0.01).is_none());
        let beat = heartbeat(&mut session, seconds);
        assert_eq!(beat.number, u64::from(number));
        assert_eq!(beat.unix_ms, at(seconds).unix_ms);
        match number {
            5 => assert_eq!(beat.age_s, [10]),
            10 => assert_eq!(beat.age_s, [20]),
            _ => assert!(beat.age_s.is_empty()),
        }
        match number {
            2 => {
                assert_eq!(beat.unanswered_ms, 4000);
                let answer = v1::HeartbeatAnswer { number: 2 };
                let answer = from_collector(FromCollector::HeartbeatAnswer(answer));
                session.take(answer, at(seconds + 0.25)).unwrap();
            }
            3 => assert_eq!((beat.round_trip_us, beat.unanswered_ms), (250_000, 1750)),
            _ => {}
        }
    }
    // A late heartbeat is not followed by a burst.
    heartbeat(&mut session, 31.0);
    assert!(message(&mut session, 31.9).is_none());
    assert_eq!(session.silent_for(at(34.0)), None);
    assert!(session.silent_for(at(34.25)).is_some());
}

#[test]
fn ages_of_readings_are_rounded_up() {
    let mut session = open(1, 0);
    session.update_fact(read(neighbours(1), at(0.0)));
    report(&mut session, 0.0);
    session.update_fact(read(neighbours(1), at(3.5)));
    for number in 1..5 {
        heartbeat(&mut session, f64::from(number) * 2.0);
    }
    assert_eq!(heartbeat(&mut session, 10.0).age_s, [7]);
}

#[test]
fn unknown_message_is_ignored() {
    let mut session = open(1, 0);
    let unknown = v1::CollectorMessage { message: None };
    assert_eq!(session.take(unknown, at(0.0)), Ok(None));
}

#[test]
fn invalid_messages_give_specific_errors() {
    let early = Session::new(hello(5), at(0.0)).take(kept(1), at(0.0));
    assert_eq!(early, Err(ProtocolError::BeforeWelcome));
    let mut session = open(5, 0);
    let taken = session.take(kept(5), at(0.0));
    assert_eq!(taken, Err(ProtocolError::KeptUnmade { up_to: 5 }));
    assert_eq!(
        session.take(welcome(0), at(0.0)),
        Err(ProtocolError::WelcomeTwice)
    );
    let other = from_collector(FromCollector::EventsKept(v1::EventsKept {
        spool_id: vec![1; 16],
        up_to: 0,
    }));
    assert_eq!(session.take(other, at(0.0)), Err(ProtocolError::OtherSpool));
    let answer = from_collector(FromCollector::HeartbeatAnswer(v1::HeartbeatAnswer {
        number: 1,
    }));
    let taken = session.take(answer, at(0.0));
    assert_eq!(taken, Err(ProtocolError::AnswerUnsent { number: 1 }));
    let mut session = Session::new(hello(5), at(0.0));
    session.next(at(0.0));
    let taken = session.take(welcome(5), at(0.0));
    assert_eq!(taken, Err(ProtocolError::KeptBeyondSpool { up_to: 5 }));
}

#[test]
fn probes_are_answered_up_to_the_limit_and_rejected_beyond_it() {
    let mut session = open(1, 0);
    report(&mut session, 0.0);
    let probe = |id| v1::Probe {
        id,
        question: Some(v1::probe::Question::EtcPve(v1::EtcPve {})),
    };
    for id in 0..8 {
        let effect = session
            .take(from_collector(FromCollector::Probe(probe(id))), at(0.0))
            .unwrap();
        assert_eq!(effect, Some(Effect::Probe(probe(id))));
    }
    for id in 8..1000 {
        let effect = session
            .take(from_collector(FromCollector::Probe(probe(id))), at(0.0))
            .unwrap();
        assert_eq!(effect, None);
    }
    assert_eq!(session.answers.len(), 16);
    session.answer(v1::ProbeAnswer {
        id: 0,
        answer: Some(v1::probe_answer::Answer::Json("{}".to_owned())),
    });
    let mut answered = Vec::new();
    while let Some(Message::ProbeAnswer(answer)) = message(&mut session, 0.1) {
        answered.push(answer.id);
    }
    assert_eq!((answered.len(), answered.last()), (17, Some(&0)));
}

#[test]
fn oversized_fact_is_sent_as_an_error() {
    let mut session = open(1, 0);
    let mut neighbour = Neighbour::default();
    neighbour.chassis.name = Some("x".repeat(4 << 20));
    session.update_fact(read(Fact::Lldp(known(vec![neighbour])), at(0.0)));
    let report = report(&mut session, 0.0);
    let Some(v1::fact::State::Failed(v1::ReadError { detail: why, .. })) = &report.facts[0].state
    else {
        panic!("the fact was sent")
    };
    expect!["too large to send: 4194422 bytes, and the limit is 3145728"].assert_eq(why);
}

//! Tests of the paged history on an in-memory ledger.

use std::collections::BTreeSet;

use alerts::problem::{Assignment, CloseReason, ProblemDetails, ProblemStep, ProblemTransition};
use expect_test::expect;
use facts::report::Family;
use health::element::Element;
use judge::finding::Severity;

use super::*;
use crate::store::ledger::decision::{Decision, DecisionId, Revision, SpoolId, TakenEvent};
use crate::store::ledger::testing::Memory;

fn cluster() -> ClusterId {
    ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap()
}

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// An in-memory ledger that a test fills one append at a time.
struct HistoryFixture {
    ledger: Arc<Memory>,
    revision: u64,
}

impl HistoryFixture {
    fn new() -> Self {
        Self {
            ledger: Arc::new(Memory::new()),
            revision: 0,
        }
    }

    fn append(&mut self, events: Vec<TakenEvent>, transitions: Vec<ProblemTransition>) {
        let id = DecisionId {
            writer: 1,
            number: self.revision,
        };
        let decision = Arc::new(Decision {
            id,
            events,
            transitions,
            maintenances: vec![],
            alerts: vec![],
        });
        let expected = Revision(self.revision);
        self.ledger.append_now(&cluster(), expected, 1, &decision);
        self.revision += 1;
    }

    fn event(&mut self, of: &str, number: u64, kept_unix_ms: i64) {
        let json = format!(r#"{{"family":"links","sentence":"{of} event {number}"}}"#);
        let body = v1::Event {
            number,
            event: Some(Kind::ChangeJson(json)),
        };
        let event = TakenEvent {
            node: node(of),
            spool: SpoolId([1; 16]),
            number,
            last: number,
            kept_unix_ms,
            body: body.encode_to_vec(),
        };
        self.append(vec![event], vec![]);
    }

    fn step(&mut self, number: u64, at_unix_ms: i64, step: ProblemStep) {
        let transition = ProblemTransition {
            record: number,
            assignment: Assignment::first(number),
            at_unix_ms,
            step,
        };
        self.append(vec![], vec![transition]);
    }

    fn open(&mut self, number: u64, of: &str, at_unix_ms: i64) {
        let details = ProblemDetails {
            nodes: BTreeSet::from([node(of)]),
            rests_on: BTreeSet::from([(node(of), Family::Bonds)]),
            ..ProblemDetails::new(Severity::Warning, format!("about {of}"))
        };
        let step = ProblemStep::Opened {
            rule: judge::rule::names::BOND_DEGRADED,
            subject: Element::Node(node(of)),
            details,
        };
        self.step(number, at_unix_ms, step);
    }

    /// Returns the sentences that a reader receives, and its final cursor.
    async fn read(&self, wanted: HistoryRequest) -> (Vec<String>, v1::HistoryCursor) {
        let (parts, mut answered) = mpsc::channel(10_000);
        let reading = HistoryReader {
            ledger: Arc::clone(&self.ledger) as Arc<dyn Ledger>,
            cluster: cluster(),
            wanted,
            parts,
        };
        let Ok(place) = reading.start_cursor().await else {
            panic!("no start");
        };
        let Ok(_) = reading.send_entries(place).await else {
            panic!("not read");
        };
        drop(reading);
        let (mut lines, mut stands) = (Vec::new(), place);
        while let Some(part) = answered.recv().await {
            let part = part.unwrap();
            stands = part.cursor().unwrap();
            lines.push(part.into_entry().unwrap().sentence);
        }
        (lines, stands)
    }
}

fn all() -> HistoryRequest {
    HistoryRequest {
        node: None,
        since_unix_ms: None,
        last: None,
        follow: false,
        after: None,
    }
}

fn two_nodes() -> HistoryFixture {
    let mut fixture = HistoryFixture::new();
    fixture.event("pve-01", 1, 1_000);
    fixture.event("pve-02", 1, 2_000);
    fixture.open(1, "pve-01", 2_000);
    fixture.event("pve-01", 2, 3_000);
    let why = CloseReason::NotFoundAnyMore;
    fixture.step(
        1,
        4_000,
        ProblemStep::Closed {
            why,
            impact: alerts::problem::Impact::default(),
        },
    );
    fixture
}

const EXPECTED: [&str; 5] = [
    "pve-01 event 1",
    "pve-02 event 1",
    "#1 opened, warning: about pve-01",
    "pve-01 event 2",
    "#1 is over: about pve-01",
];

#[tokio::test]
async fn entries_are_ordered_by_storage_time() {
    let (lines, place) = two_nodes().read(all()).await;
    assert_eq!(lines, EXPECTED);
    assert_eq!((place.event, place.step), (3, 2));
}

#[tokio::test]
async fn limit_counts_events_and_problem_changes_together() {
    let fixture = two_nodes();
    for last in 0..=6 {
        let wanted = HistoryRequest {
            last: Some(last),
            ..all()
        };
        let (lines, _) = fixture.read(wanted).await;
        assert_eq!(lines, EXPECTED[5 - last.min(5)..], "{last}");
    }
}

#[tokio::test]
async fn node_filter_selects_its_events_and_problems() {
    let fixture = two_nodes();
    let of = |name: &str| HistoryRequest {
        node: Some(node(name)),
        ..all()
    };
    let (lines, _) = fixture.read(of("pve-02")).await;
    assert_eq!(lines, EXPECTED[1..2]);
    let (lines, _) = fixture.read(of("pve-01")).await;
    assert_eq!(lines, [EXPECTED[0], EXPECTED[2], EXPECTED[3], EXPECTED[4]]);
}

#[tokio::test]
async fn start_time_excludes_older_entries() {
    let fixture = two_nodes();
    let since = |unix_ms| HistoryRequest {
        since_unix_ms: Some(unix_ms),
        ..all()
    };
    assert_eq!(fixture.read(since(2_000)).await.0, EXPECTED[1..]);
    assert_eq!(fixture.read(since(2_001)).await.0, EXPECTED[3..]);
    assert!(fixture.read(since(5_000)).await.0.is_empty());
}

#[tokio::test]
async fn resuming_from_a_cursor_returns_the_rest() {
    let mut fixture = HistoryFixture::new();
    for number in 1..=1_200 {
        fixture.event("pve-01", number, i64::try_from(number).unwrap());
    }
    fixture.open(1, "pve-01", 700);
    let (lines, _) = fixture.read(all()).await;
    assert_eq!(lines.len(), 1_201);
    assert_eq!(lines[700], "#1 opened, warning: about pve-01");
    for stop in [0, 499, 500, 700, 701, 1_200] {
        let wanted = HistoryRequest {
            after: Some(v1::HistoryCursor {
                event: stop,
                step: u64::from(stop > 700),
            }),
            ..all()
        };
        let (rest, _) = fixture.read(wanted).await;
        let from = usize::try_from(stop).unwrap() + usize::from(stop > 700);
        assert_eq!(rest, lines[from..], "{stop}");
    }
}

#[tokio::test]
async fn cursor_beyond_the_ledger_is_refused() {
    let fixture = two_nodes();
    let (parts, _answered) = mpsc::channel(1);
    let reading = HistoryReader {
        ledger: Arc::clone(&fixture.ledger) as Arc<dyn Ledger>,
        cluster: cluster(),
        wanted: HistoryRequest {
            after: Some(v1::HistoryCursor { event: 9, step: 0 }),
            ..all()
        },
        parts,
    };
    let Err(status) = reading.start_cursor().await else {
        panic!("begun");
    };
    assert_eq!(status.code(), tonic::Code::OutOfRange);
    expect!["the ledger was restored or replaced: it has 3 events, but you already read up to 9"]
        .assert_eq(status.message());
}

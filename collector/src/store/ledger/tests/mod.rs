//! Tests of the guarantees of the `Ledger` trait, run on every storage backend.

mod as_root;
mod format;
mod history;
mod retention;
mod trends;
mod unreadable;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use alerts::problem::{CloseReason, ProblemDetails, ProblemStep, ProblemTransition};
use expect_test::expect;
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::report::Family;
use health::element::Element;
use judge::check::Action;
use judge::finding::Severity;
use judge::maintenance::record::{self, Maintenances};
use prost::Message as _;

use super::database::SqlLedger;
use super::decision::{Decision, DecisionId, Revision, SpoolId, TakenEvent};
use super::testing::{Faults, Memory};
use super::{AppendOutcome, EventsWanted, Ledger, LedgerError};
use crate::store::sql::postgres::Postgres;
use crate::store::sql::schema::{MIGRATIONS, migrate};
use crate::store::sql::transaction::{Sql as _, SqlAccess};

const SPOOL: SpoolId = SpoolId([7; 16]);

fn cluster(number: u32) -> ClusterId {
    ClusterId::new(format!("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e{number:04x}")).unwrap()
}

fn event(node: &str, number: u64, kept_unix_ms: i64) -> TakenEvent {
    let body = proto::v1::Event {
        number,
        event: Some(proto::v1::event::Event::ChangeJson(format!("{number}"))),
    };
    TakenEvent {
        node: NodeName::new(node).unwrap(),
        spool: SPOOL,
        number,
        last: number,
        kept_unix_ms,
        body: body.encode_to_vec(),
    }
}

fn decision(number: u64, events: Vec<TakenEvent>) -> Arc<Decision> {
    let id = DecisionId {
        writer: u64::MAX,
        number,
    };
    Arc::new(Decision {
        id,
        events,
        transitions: Vec::new(),
        maintenances: Vec::new(),
        alerts: Vec::new(),
    })
}

fn opened(number: u64) -> ProblemTransition {
    let details = ProblemDetails {
        nodes: BTreeSet::from([NodeName::new("pve-01").unwrap()]),
        rests_on: BTreeSet::from([(NodeName::new("pve-02").unwrap(), Family::Bonds)]),
        ..ProblemDetails::new(Severity::Warning, number.to_string())
    };
    ProblemTransition {
        record: number,
        assignment: alerts::problem::Assignment::first(number),
        at_unix_ms: 5_000,
        step: ProblemStep::Opened {
            rule: judge::rule::names::BOND_DEGRADED,
            subject: Element::Guest(u32::try_from(number).unwrap()),
            details,
        },
    }
}

fn closed(number: u64) -> ProblemTransition {
    let why = CloseReason::NotFoundAnyMore;
    ProblemTransition {
        record: number,
        assignment: alerts::problem::Assignment::first(number),
        at_unix_ms: 6_000,
        step: ProblemStep::Closed {
            why,
            impact: alerts::problem::Impact::default(),
        },
    }
}

fn steps(number: u64, transitions: Vec<ProblemTransition>) -> Arc<Decision> {
    let whole = decision(number, vec![]);
    Arc::new(Decision {
        transitions,
        ..Decision::clone(&whole)
    })
}

fn wanted(after: u64, node: Option<&str>) -> EventsWanted {
    EventsWanted {
        cluster: cluster(1),
        node: node.map(|node| NodeName::new(node).unwrap()),
        after,
        limit: 100,
    }
}

/// The environment variable with the URL of a PostgreSQL server to use instead of SQLite.
const STORE: &str = "QUORATE_TEST_STORE";

fn new_ledger(dir: &Path) -> SqlLedger {
    match std::env::var(STORE) {
        Ok(url) => on_postgres(&url),
        Err(_) => SqlLedger::open(&dir.join("ledger.db")).unwrap(),
    }
}

/// Creates a ledger in a new PostgreSQL schema.
fn on_postgres(url: &str) -> SqlLedger {
    let schema = format!("test_{}", fastrand::u64(..));
    let server = Postgres::new(&format!("{url}&options=-csearch_path%3D{schema}")).unwrap();
    let made = server.transaction(SqlAccess::Write, |sql| {
        sql.script(&format!("CREATE SCHEMA {schema}"))?;
        migrate(sql, MIGRATIONS)
    });
    made.unwrap();
    SqlLedger::on_postgres(Arc::new(server)).unwrap()
}

/// Runs a test on a new in-memory ledger and on a new SQL ledger.
async fn on_each<F: Future<Output = ()>>(run: impl Fn(Arc<dyn Ledger>) -> F) {
    run(Arc::new(Memory::new())).await;
    let dir = tempfile::tempdir().unwrap();
    run(Arc::new(new_ledger(dir.path()))).await;
}

async fn numbers(ledger: &dyn Ledger, wanted: &EventsWanted) -> Vec<(u64, u64)> {
    let events = ledger.events(wanted).await.unwrap();
    events
        .iter()
        .map(|kept| (kept.place, kept.event.number))
        .collect()
}

#[tokio::test]
async fn append_assigns_a_revision_and_event_positions() {
    on_each(async |ledger| {
        let one = decision(1, vec![event("pve-01", 1, 5), event("pve-02", 1, 6)]);
        let two = decision(2, vec![event("pve-01", 2, 7)]);
        let at = ledger.append(&cluster(1), Revision(0), 1, one).await;
        assert_eq!(at, AppendOutcome::Ok(Revision(1)));
        let at = ledger
            .append(&cluster(1), Revision(1), 1, two.clone())
            .await;
        assert_eq!(at, AppendOutcome::Ok(Revision(2)));
        let records = ledger.read(&cluster(1), Revision(1)).await.unwrap();
        assert_eq!(records.len(), 1);
        assert_eq!(records[0].id, two.id);
        assert_eq!(
            numbers(&*ledger, &wanted(0, None)).await,
            [(1, 1), (2, 1), (3, 2)]
        );
        assert_eq!(
            numbers(&*ledger, &wanted(1, Some("pve-01"))).await,
            [(3, 2)]
        );
        let snapshot = ledger.snapshot(&cluster(1)).await.unwrap();
        assert_eq!((snapshot.revision, snapshot.epoch), (Revision(2), 1));
        let row = snapshot
            .kept
            .spool(&NodeName::new("pve-01").unwrap(), SPOOL);
        assert_eq!((row.up_to, row.events), (2, 2));
        // Other clusters are not affected.
        assert_eq!(
            ledger.snapshot(&cluster(2)).await.unwrap().revision,
            Revision(0)
        );
    })
    .await;
}

#[tokio::test]
async fn append_at_wrong_revision_changes_nothing() {
    on_each(async |ledger| {
        let first = decision(1, vec![event("pve-01", 1, 5)]);
        ledger.append(&cluster(1), Revision(0), 1, first).await;
        for expected in [Revision(0), Revision(2)] {
            let late = decision(2, vec![event("pve-01", 2, 5)]);
            let at = ledger.append(&cluster(1), expected, 1, late).await;
            assert_eq!(at, AppendOutcome::Conflict);
        }
        assert_eq!(numbers(&*ledger, &wanted(0, None)).await, [(1, 1)]);
    })
    .await;
}

#[tokio::test]
async fn older_epoch_is_rejected() {
    on_each(async |ledger| {
        ledger
            .append(&cluster(1), Revision(0), 5, decision(1, vec![]))
            .await;
        let at = ledger
            .append(&cluster(1), Revision(1), 4, decision(2, vec![]))
            .await;
        assert_eq!(at, AppendOutcome::NotLeader { epoch: 5 });
        let at = ledger
            .append(&cluster(1), Revision(1), 6, decision(3, vec![]))
            .await;
        assert_eq!(at, AppendOutcome::Ok(Revision(2)));
    })
    .await;
}

#[tokio::test]
async fn duplicate_event_is_stored_once() {
    on_each(async |ledger| {
        let first = decision(1, vec![event("pve-01", 1, 5)]);
        let again = decision(2, vec![event("pve-01", 1, 9), event("pve-01", 2, 9)]);
        ledger.append(&cluster(1), Revision(0), 1, first).await;
        ledger.append(&cluster(1), Revision(1), 1, again).await;
        assert_eq!(numbers(&*ledger, &wanted(0, None)).await, [(1, 1), (2, 2)]);
    })
    .await;
}

#[tokio::test]
async fn concurrent_appends_are_serialized() {
    on_each(async |ledger| {
        let (one, two) = (decision(1, vec![]), decision(2, vec![]));
        let id = cluster(1);
        let (one, two) = tokio::join!(
            ledger.append(&id, Revision(0), 1, one),
            ledger.append(&id, Revision(0), 1, two)
        );
        assert_eq!(
            (one, two),
            (AppendOutcome::Ok(Revision(1)), AppendOutcome::Conflict)
        );
    })
    .await;
}

/// Retries an append until it is stored. Like a real writer, looks for its batch by id after an
/// unknown result.
fn write_until_there(ledger: &Memory, number: u64, acknowledged: &mut BTreeSet<u64>) {
    let made = decision(number, vec![event("pve-01", number, 5)]);
    let mut epoch = 1;
    loop {
        let Ok(head) = ledger.snapshot_now(&cluster(1)) else {
            continue;
        };
        let Ok(all) = ledger.read_now(&cluster(1), Revision(0)) else {
            continue;
        };
        if all.iter().any(|record| record.id == made.id) {
            return;
        }
        match ledger.append_now(&cluster(1), head.revision, epoch, &made) {
            AppendOutcome::Ok(_) => {
                acknowledged.insert(number);
                return;
            }
            AppendOutcome::NotLeader { epoch: higher } => epoch = higher,
            AppendOutcome::Conflict | AppendOutcome::Unknown { .. } => {}
        }
    }
}

#[test]
fn faults_neither_duplicate_nor_lose_events() {
    let seeds = std::env::var_os("QUORATE_LONG").map_or(40, |_| 200);
    for seed in 0..seeds {
        let faults = Faults {
            conflict: 80,
            unknown_done: 80,
            unknown_lost: 80,
            unknown_late: 80,
            not_leader: 40,
            unreadable: 80,
        };
        let ledger = Memory::nasty(seed, faults);
        let mut acknowledged = BTreeSet::new();
        for number in 1..=40 {
            write_until_there(&ledger, number, &mut acknowledged);
        }
        ledger.set_faults(Faults::default());
        let all = ledger.events_now(&wanted(0, None)).unwrap();
        let numbers: Vec<u64> = all.iter().map(|kept| kept.event.number).collect();
        assert_eq!(numbers, (1..=40).collect::<Vec<_>>(), "seed {seed}");
        ledger.power_cut();
        let left = ledger.events_now(&wanted(0, None)).unwrap();
        let left: BTreeSet<u64> = left.iter().map(|kept| kept.event.number).collect();
        assert!(left.is_superset(&acknowledged), "seed {seed}");
    }
}

#[tokio::test]
async fn file_with_newer_schema_is_refused_with_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    let newer = rusqlite::Connection::open(&path).unwrap();
    newer.pragma_update(None, "user_version", 99).unwrap();
    drop(newer);
    let error = SqlLedger::open(&path).unwrap_err();
    assert!(matches!(error, LedgerError::Newer { found: 99, .. }));
    let text = error.to_string();
    expect!["the ledger FILE was written by a newer version of Quorate (format 99; this version reads up to 1). Run the newer version, or restore FILE.form-1, the copy from before the upgrade (see quorate-collector(8) and docs/guide/collector.md)"].assert_eq(&text.replace(path.to_str().unwrap(), "FILE"));
}

#[tokio::test]
async fn damaged_file_is_refused_with_reason() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    std::fs::write(&path, vec![b'x'; 8192]).unwrap();
    let error = SqlLedger::open(&path).unwrap_err();
    let chain = format!("{error}: {:?}", std::error::Error::source(&error));
    assert!(chain.contains("not a database"), "{chain}");
}

#[tokio::test]
async fn append_to_unwritable_disk_returns_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    let ledger = SqlLedger::open(&path).unwrap();
    ledger
        .append(
            &cluster(1),
            Revision(0),
            1,
            decision(1, vec![event("pve-01", 1, 5)]),
        )
        .await;
    // Holding the write lock beyond the busy timeout simulates an unwritable disk.
    let holder = rusqlite::Connection::open(&path).unwrap();
    holder.execute_batch("BEGIN IMMEDIATE").unwrap();
    let at = ledger
        .append(&cluster(1), Revision(1), 1, decision(2, vec![]))
        .await;
    assert!(
        matches!(&at, AppendOutcome::Unknown { why } if why.contains("locked")),
        "{at:?}"
    );
    assert_eq!(numbers(&ledger, &wanted(0, None)).await, [(1, 1)]);
    holder.execute_batch("ROLLBACK").unwrap();
    let at = ledger
        .append(&cluster(1), Revision(1), 1, decision(2, vec![]))
        .await;
    assert_eq!(at, AppendOutcome::Ok(Revision(2)));
}

/// The environment variable that passes the ledger's path to the child process.
const KILLED: &str = "QUORATE_TEST_LEDGER";

/// The child process of the kill test. Appends and prints each acknowledgement until it is killed.
fn append_until_killed(path: &Path) {
    use std::io::Write as _;

    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    runtime.block_on(async {
        let ledger = SqlLedger::open(path).unwrap();
        let start = ledger.snapshot(&cluster(1)).await.unwrap();
        let mut revision = start.revision;
        loop {
            let number = revision.0 + 1;
            let made = decision(number, vec![event("pve-01", number, 5)]);
            match ledger.append(&cluster(1), revision, 1, made).await {
                AppendOutcome::Ok(at) => revision = at,
                other => panic!("{other:?}"),
            }
            let mut out = std::io::stdout().lock();
            writeln!(out, "acknowledged {number}").unwrap();
            out.flush().unwrap();
        }
    });
}

#[test]
fn acknowledged_appends_survive_a_killed_process() {
    use std::io::{BufRead as _, BufReader};

    if let Some(path) = std::env::var_os(KILLED) {
        append_until_killed(Path::new(&path));
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    let name = "store::ledger::tests::acknowledged_appends_survive_a_killed_process";
    let mut last = 0;
    for round in 1..=10_u64 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", name, "--nocapture"])
            .env(KILLED, &path)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut acknowledged = 0;
        for line in lines.map_while(Result::ok) {
            if let Some(number) = line.strip_prefix("acknowledged ") {
                last = number.parse().unwrap();
                acknowledged += 1;
            }
            if acknowledged == round * 7 {
                child.kill().unwrap();
            }
        }
        child.wait().unwrap();
        assert!(acknowledged >= round * 7);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        runtime.block_on(async {
            let ledger = SqlLedger::open(&path).unwrap();
            let kept = ledger.snapshot(&cluster(1)).await.unwrap().kept;
            let row = kept.spool(&NodeName::new("pve-01").unwrap(), SPOOL);
            assert!(row.up_to >= last, "{} of {last}", row.up_to);
            assert_eq!(row.up_to, row.events);
        });
    }
}

#[tokio::test]
async fn snapshot_reflects_appended_problem_changes() {
    on_each(async |ledger| {
        let first = steps(1, vec![opened(1), opened(2)]);
        ledger.append(&cluster(1), Revision(0), 1, first).await;
        let second = steps(2, vec![closed(1)]);
        ledger.append(&cluster(1), Revision(1), 1, second).await;
        let late = steps(3, vec![opened(3)]);
        let refused = ledger.append(&cluster(1), Revision(1), 1, late).await;
        assert_eq!(refused, AppendOutcome::Conflict);
        let problems = ledger.snapshot(&cluster(1)).await.unwrap().kept.problems;
        let open: Vec<u64> = problems.open().map(|open| open.id).collect();
        let closed: Vec<u64> = problems.closed().map(|over| over.id).collect();
        assert_eq!((open, closed, problems.last()), (vec![2], vec![1], 2));
    })
    .await;
}

/// Today's migrations and one more, which fails if it runs twice.
fn newer_migrations() -> Vec<&'static str> {
    [MIGRATIONS, &["ALTER TABLE event ADD COLUMN note TEXT;"]].concat()
}

fn granted() -> record::MaintenanceStep {
    let grant = record::Grant {
        nodes: BTreeSet::from([NodeName::new("pve-01").unwrap()]),
        switch: None,
        action: Action::Reboot,
        owner: "anna".to_owned(),
        reason: "new kernel".to_owned(),
        planned_s: 600,
        overrode: None,
        known_objections: BTreeSet::new(),
        waits_for_end: false,
        request_id: String::new(),
        before: BTreeMap::new(),
    };
    record::MaintenanceStep::Granted(Box::new(grant))
}

fn regressed() -> record::MaintenanceStep {
    record::MaintenanceStep::Regressed(Box::new(record::canary::Regression {
        maintenance: 1,
        node: NodeName::new("pve-01").unwrap(),
        since_unix_ms: 5_000,
        kernel: Some("6.14".to_owned()),
        packages: BTreeMap::new(),
        damage: "storage nas is not active".to_owned(),
        is_back: true,
    }))
}

fn rollout_started() -> record::MaintenanceStep {
    let rollout = record::rollout::Rollout {
        number: 1,
        owner: "anna".to_owned(),
        reason: "updates".to_owned(),
        began_unix_ms: 5_000,
        first_maintenance: 1,
        nodes: Vec::new(),
        cancelled: None,
        news: None,
    };
    record::MaintenanceStep::Rollout(record::rollout::RolloutStep::Started(Box::new(rollout)))
}

fn broken() -> record::MaintenanceStep {
    let (by, reason) = ("ben".to_owned(), "nobody works".to_owned());
    record::MaintenanceStep::Broken { by, reason }
}

#[tokio::test]
async fn snapshot_reflects_appended_maintenance_changes() {
    on_each(async |ledger| {
        let steps = [
            rollout_started(),
            granted(),
            record::MaintenanceStep::Departed,
            regressed(),
            broken(),
            record::MaintenanceStep::Compared(Vec::new()),
        ];
        let mut maintenances = Maintenances::default();
        for (revision, step) in (0..).zip(steps) {
            let step = record::MaintenanceTransition {
                number: 1,
                at_unix_ms: 1_700_000_000_000,
                step,
            };
            maintenances.apply(&step);
            let made = decision(revision + 1, vec![]);
            let made = Arc::new(Decision {
                maintenances: vec![step],
                ..Decision::clone(&made)
            });
            let appended = ledger
                .append(&cluster(1), Revision(revision), 1, made)
                .await;
            assert_eq!(appended, AppendOutcome::Ok(Revision(revision + 1)));
            let kept = ledger.snapshot(&cluster(1)).await.unwrap().kept;
            assert_eq!(*kept.maintenances, maintenances);
        }
        let other = ledger.snapshot(&cluster(2)).await.unwrap().kept;
        assert_eq!(*other.maintenances, Maintenances::default());
    })
    .await;
}

#[tokio::test]
async fn migration_saves_a_copy_and_keeps_data() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ledger.db");
    let first = decision(1, vec![event("pve-01", 1, 5)]);
    let old = SqlLedger::open(&path).unwrap();
    old.append(&cluster(1), Revision(0), 1, first).await;
    // A partial backup left by an earlier attempt must not be mistaken for the finished backup.
    let copy = path.with_added_extension(format!("form-{}", MIGRATIONS.len()));
    let part = copy.with_added_extension("part");
    std::fs::write(&part, "half").unwrap();

    for _ in 0..2 {
        let new = super::sqlite_schema::open_with(&path, &newer_migrations()).unwrap();
        let events = new.count("SELECT count(*) FROM event WHERE note IS NULL", &[]);
        assert_eq!(events.unwrap(), 1);
    }
    assert!(!part.exists());
    let copy = SqlLedger::open(&copy).unwrap();
    assert_eq!(numbers(&copy, &wanted(0, None)).await, [(1, 1)]);
}

use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::text::error_chain;
use prost::Message as _;

use super::restore::{SKIPPED_PROBLEM_NUMBERS, open, restore};
use super::*;
use crate::access::identity::Identities;
use crate::store::ledger::database::SqlLedger;
use crate::store::ledger::decision::{Decision, DecisionId, Revision, SpoolId, TakenEvent};
use crate::store::ledger::{AppendOutcome, EventsWanted, Ledger as _};

fn now() -> Timestamp {
    Timestamp::from_second(1_790_000_000).unwrap()
}

fn cluster() -> ClusterId {
    ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap()
}

fn made(dir: &Path) -> Identities {
    Identities::init(dir, &[], now()).unwrap()
}

fn decision(number: u64) -> Arc<Decision> {
    let body = proto::v1::Event {
        number,
        event: Some(proto::v1::event::Event::ChangeJson("x".repeat(500))),
    };
    Arc::new(Decision {
        id: DecisionId { writer: 1, number },
        events: vec![TakenEvent {
            node: NodeName::new("pve-01").unwrap(),
            spool: SpoolId([1; 16]),
            number,
            last: number,
            kept_unix_ms: 1,
            body: body.encode_to_vec(),
        }],
        transitions: vec![],
        maintenances: vec![],
        alerts: vec![],
    })
}

/// Appends to the ledger until `is_over` is set, and returns the last revision.
async fn append(ledger: &SqlLedger, from: Revision, is_over: &AtomicBool) -> Revision {
    let mut at = from;
    while !is_over.load(Ordering::Relaxed) {
        let next = decision(at.next().0);
        match ledger.append(&cluster(), at, 1, next).await {
            AppendOutcome::Ok(revision) => at = revision,
            other => panic!("{other:?}"),
        }
    }
    at
}

async fn numbers(ledger: &SqlLedger) -> Vec<u64> {
    let mut all = Vec::new();
    loop {
        let wanted = EventsWanted {
            cluster: cluster(),
            node: None,
            after: all.len() as u64,
            limit: 500,
        };
        let more = ledger.events(&wanted).await.unwrap();
        if more.is_empty() {
            return all;
        }
        all.extend(more.iter().map(|kept| kept.event.number));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_during_writes_restores_consistently() {
    let dir = tempfile::tempdir().unwrap();
    let (state, file) = (dir.path().join("state"), dir.path().join("backup.tar"));
    let identities = made(&state);
    let ledger = Arc::new(SqlLedger::open(&state.join(DATABASE)).unwrap());
    let mut before = Revision(0);
    for number in 1..=300 {
        let appended = ledger.append(&cluster(), before, 1, decision(number)).await;
        before = Revision(number);
        assert_eq!(appended, AppendOutcome::Ok(before));
    }
    let is_over = Arc::new(AtomicBool::new(false));
    let writer = {
        let (ledger, is_over) = (Arc::clone(&ledger), Arc::clone(&is_over));
        tokio::spawn(async move { append(&ledger, before, &is_over).await })
    };
    let (from, to) = (state.clone(), file.clone());
    let bytes = tokio::task::spawn_blocking(move || write(&from, &to, None, now(), |_| {}));
    let bytes = bytes.await.unwrap().unwrap();
    is_over.store(true, Ordering::Relaxed);
    let last = writer.await.unwrap();

    assert_eq!(file.metadata().unwrap().len(), bytes);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let left: Vec<_> = fs::read_dir(dir.path()).unwrap().collect();
    assert_eq!(left.len(), 2, "{left:?}");

    let again = dir.path().join("again");
    put_back(&file, &again, now()).unwrap();
    assert_eq!(
        again.metadata().unwrap().permissions().mode() & 0o777,
        0o700
    );
    let key = again.join("ca/key.pem").metadata().unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o600);
    let back = Identities::open(&again).unwrap();
    assert_eq!((back.id(), back.ca()), (identities.id(), identities.ca()));
    assert!(back.epoch() > identities.epoch());
    let ledger = SqlLedger::open(&again.join(DATABASE)).unwrap();
    let snapshot = ledger.snapshot(&cluster()).await.unwrap();
    assert!(before <= snapshot.revision && snapshot.revision <= last);
    assert_eq!(
        snapshot.kept.problems.last(),
        SKIPPED_PROBLEM_NUMBERS,
        "numbers given since are not given again"
    );
    let kept = numbers(&ledger).await;
    assert_eq!(kept, (1..=snapshot.revision.0).collect::<Vec<_>>());
}

fn put_back(from: &Path, state_dir: &Path, now: Timestamp) -> Result<()> {
    restore(open(from, None)?, state_dir, None, now)
}

#[track_caller]
fn check_error(error: &anyhow::Error, expected: &str) {
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn backup_and_restore_do_not_overwrite_existing_data() {
    let dir = tempfile::tempdir().unwrap();
    let (state, file) = (dir.path().join("state"), dir.path().join("backup.tar"));
    let error = write(&state, &file, None, now(), |_| {}).unwrap_err();
    check_error(&error, "is not a collector's state directory");
    made(&state);
    fs::write(&file, "mine").unwrap();
    let error = write(&state, &file, None, now(), |_| {}).unwrap_err();
    check_error(&error, "already exists");
    assert_eq!(fs::read(&file).unwrap(), b"mine");
    fs::remove_file(&file).unwrap();
    write(&state, &file, None, now(), |_| {}).unwrap();
    let error = put_back(&file, &state, now()).unwrap_err();
    check_error(&error, "already contains");
    let again = dir.path().join("again");
    put_back(&file, &again, now()).unwrap();
    Identities::open(&again).unwrap();
}

#[test]
fn invalid_backup_is_rejected_without_leftovers() {
    let dir = tempfile::tempdir().unwrap();
    let (file, into) = (dir.path().join("file"), dir.path().join("state"));
    let check = |what: &str| {
        let error = put_back(&file, &into, now()).unwrap_err();
        let text = error.to_string();
        assert!(
            text.contains("is not a collector backup") || text.contains("cannot use the CA"),
            "{what}: {error}"
        );
        assert_eq!(fs::read_dir(&into).unwrap().count(), 0, "{what}");
    };
    fs::write(&file, vec![b'x'; 2_048]).unwrap();
    check("no archive");
    fs::write(&file, vec![0; 1_024]).unwrap();
    check("an empty one");
    for name in ["collector.db-wal", "ca/deep/key.pem", "etc"] {
        let mut tar = tar::Builder::new(File::create(&file).unwrap());
        let mut header = tar::Header::new_gnu();
        header.set_size(4);
        tar.append_data(&mut header, name, &b"text"[..]).unwrap();
        tar.finish().unwrap();
        check(name);
    }
}

/// If another user owns the backup directory, they could replace temporary database copies in it
/// with a symlink.
#[test]
fn no_temporary_copies_are_written_to_untrusted_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (state, home) = (dir.path().join("state"), dir.path().join("home"));
    made(&state);
    // The test inspects the directory between two steps of the copy, so make the ledger too large
    // for one step.
    let ledger = rusqlite::Connection::open(state.join(DATABASE)).unwrap();
    let fill = "CREATE TABLE filler (bytes BLOB); INSERT INTO filler VALUES (zeroblob(33554432));";
    ledger.execute_batch(fill).unwrap();
    drop(ledger);
    fs::create_dir(&home).unwrap();
    fs::set_permissions(&home, fs::Permissions::from_mode(0o777)).unwrap();
    let mut looks = 0;
    let only_a_file = |_: BackupProgress<'_>| {
        let beside = fs::read_dir(&home).unwrap();
        looks += 1;
        assert!(beside.flatten().all(|entry| entry.path().is_file()));
    };
    write(&state, &home.join("backup.tar"), None, now(), only_a_file).unwrap();
    assert!(looks > 0);
}

#[test]
fn damaged_ledger_fails_the_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (state, file) = (dir.path().join("state"), dir.path().join("backup.tar"));
    made(&state);
    fs::write(state.join(DATABASE), vec![b'x'; 8_192]).unwrap();
    write(&state, &file, None, now(), |_| {}).unwrap_err();
    assert!(!file.exists());
}

#[test]
#[ignore = "needs age"]
fn encrypted_backup_needs_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let key = |name: &str| {
        let file = dir.path().join(name);
        let mut keygen = std::process::Command::new("age-keygen");
        assert!(
            keygen
                .arg("-o")
                .arg(&file)
                .output()
                .unwrap()
                .status
                .success()
        );
        let text = fs::read_to_string(&file).unwrap();
        let (_, public) = text.split_once("public key: ").unwrap();
        (file, public.lines().next().unwrap().to_owned())
    };
    let ((own, recipient), (other, _)) = (key("own"), key("other"));
    let (state, file, again) = (
        dir.path().join("state"),
        dir.path().join("backup"),
        dir.path().join("again"),
    );
    let id = made(&state).id().to_owned();
    write(&state, &file, Some(&recipient), now(), |_| {}).unwrap();
    let error = open(&file, None).unwrap_err();
    assert!(error_chain(error.as_ref()).contains("--identity FILE"));
    let wrong = restore(open(&file, Some(&other)).unwrap(), &again, None, now());
    check_error(&wrong.unwrap_err(), "is not a collector backup");
    restore(open(&file, Some(&own)).unwrap(), &again, None, now()).unwrap();
    assert_eq!(Identities::open(&again).unwrap().id(), id);
}

#[test]
fn lost_ledger_fails_the_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (state, file) = (dir.path().join("state"), dir.path().join("backup.tar"));
    made(&state);

    fs::write(state.join(DATABASE), "").unwrap();
    let emptied = write(&state, &file, None, now(), |_| {});
    check_error(&emptied.unwrap_err(), "no backup was written");

    fs::remove_file(state.join(DATABASE)).unwrap();
    let missing = write(&state, &file, None, now(), |_| {});
    check_error(&missing.unwrap_err(), "no backup was written");
    assert!(!file.exists());
}

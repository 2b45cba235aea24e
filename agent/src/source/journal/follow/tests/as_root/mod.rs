//! Tests of the follower against a real journald. They need root and Debian's `systemd` and
//! `journalctl`, but no running systemd.

mod failing_host;
mod forged;
mod journald;
mod kill;

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};

use expect_test::expect;
use facts::journal::Meaning;

use super::*;
use crate::identity::testing::masked;
use crate::spool::{MIN_MAX_BYTES, SpoolItem};
use crate::testing::wait_for;
use journald::{Journald, send};

/// Size limit of the on-disk queue, the same as in the default configuration.
const MAX_BYTES: u64 = 16 << 20;
const LONG: Duration = Duration::from_secs(120);

/// Not a real test: the entry point of the process that [`Journald::log_lines`] starts.
#[test]
fn child_writes_lines() {
    let (Ok(socket), Ok(name), Ok(lines)) = (
        std::env::var("QUORATE_SPEAKS_TO"),
        std::env::var("QUORATE_SPEAKS_AS"),
        std::env::var("QUORATE_SPEAKS"),
    ) else {
        return;
    };
    let sender = UnixDatagram::unbound().unwrap();
    sender.connect(socket).unwrap();
    for line in lines.lines() {
        send(&sender, &name, line);
    }
}

fn lines(from: u64, to: u64) -> Vec<String> {
    (from..=to).map(|number| format!("line {number}")).collect()
}

fn spool(dir: &Path) -> SharedSpool {
    Arc::new(Mutex::new(Spool::open(dir, MIN_MAX_BYTES).unwrap()))
}

struct Following {
    view: View,
    events: Receiver<JournalEvent>,
    stopper: Stopper,
    thread: JoinHandle<()>,
}

fn follow(settings: JournalSettings, start: Option<SharedSpool>) -> Following {
    let (follower, view, stopper) = Follower::new(settings, start).unwrap();
    let (sender, events) = channel();
    let thread = follower.spawn(move |event| {
        let _ = sender.send(event.clone());
    });
    Following {
        view,
        events,
        stopper,
        thread: thread.unwrap(),
    }
}

impl Following {
    fn messages(&self, count: usize) -> Vec<String> {
        let next = || self.events.recv_timeout(LONG).unwrap().message;
        (0..count).map(|_| next()).collect()
    }

    fn until(&self, condition: impl Fn(&Reading<Journal>) -> bool) -> Reading<Journal> {
        wait_for(|| match self.view.reading() {
            reading if condition(&reading) => Ok(reading),
            reading => Err(format!("{reading:?}")),
        })
    }

    fn stop(self) {
        drop(self.stopper);
        self.thread.join().unwrap();
    }
}

fn is_known(reading: &Reading<Journal>) -> bool {
    reading.known().is_some()
}

/// Returns the kind and text of every record in a spool.
fn kept(spool: &SharedSpool) -> Vec<(RecordKind, String)> {
    let (mut spool, mut from, mut kept) = (locked(spool), 1, Vec::new());
    loop {
        let items = spool.read_from(from, 1000).unwrap();
        for item in &items {
            let SpoolItem::Record(record) = item else {
                panic!("{item:?}")
            };
            let event: Option<JournalEvent> = serde_json::from_str(&record.json).ok();
            let text = event.map_or_else(|| record.json.clone(), |event| event.message);
            kept.push((record.kind, text));
            from = record.number + 1;
        }
        if items.is_empty() {
            return kept;
        }
    }
}

fn as_kept(lines: &[String]) -> Vec<(RecordKind, String)> {
    let kept = lines.iter().map(|line| (RecordKind::Journal, line.clone()));
    kept.collect()
}

#[test]
#[ignore = "needs root"]
fn resumes_without_loss_or_duplicates_after_restart_and_rotation() {
    let journald = Journald::start();
    let dir = tempfile::tempdir().unwrap();
    journald.log_lines("corosync", &lines(1, 20));
    let store = spool(dir.path());
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    assert_eq!(following.messages(20), lines(1, 20));
    journald.log_lines("corosync", &lines(21, 25));
    assert_eq!(following.messages(5), lines(21, 25));
    following.stop();
    drop(store);

    journald.rotate();
    journald.log_lines("corosync", &lines(26, 30));
    journald.rotate();
    let store = spool(dir.path());
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    assert_eq!(following.messages(5), lines(26, 30));
    let reading = following.until(is_known);
    let Reading::Known {
        value, problems, ..
    } = reading
    else {
        panic!("not known")
    };
    assert_eq!(
        value.events.len(),
        30,
        "the newest of the spool, and the new ones"
    );
    assert!(problems.is_empty(), "{problems:?}");
    following.stop();
    assert_eq!(kept(&store), as_kept(&lines(1, 30)));
}

#[test]
#[ignore = "needs root"]
fn ignores_other_programs_and_classifies_known_lines() {
    let journald = Journald::start();
    let dir = tempfile::tempdir().unwrap();
    journald.log_lines("sshd", &lines(1, 3000));
    let down = "[KNET  ] host: host: 2 has no active links".to_owned();
    journald.log_lines("corosync", std::slice::from_ref(&down));
    journald.log_lines("sshd", &lines(1, 10));
    let store = spool(dir.path());
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    let event = following.events.recv_timeout(LONG).unwrap();
    assert_eq!(event.meaning, Some(Meaning::PeerUnreachable));
    let reading = following.until(is_known);
    assert_eq!(reading.known().unwrap().entries_read, 1);
    following.stop();
    assert_eq!(kept(&store), as_kept(&[down]));
}

#[test]
#[ignore = "needs root"]
fn lines_of_other_programs_leave_the_contents_as_they_are() {
    let journald = Journald::start();
    let dirs = journald.settings().dirs();
    let expect_entries = |count| {
        wait_for(
            || match Vec::from_iter(contents::read(&dirs).into_values()) {
                marks if marks == [contents::Mark::Entries(count)] => Ok(()),
                marks => Err(format!("{marks:?}")),
            },
        );
    };

    journald.log_lines("corosync", &lines(1, 3));
    expect_entries(3);
    journald.log_lines("sshd", &lines(1, 100));
    journald.log_lines("pmxcfs", &lines(1, 2));
    expect_entries(5);
}

#[test]
#[ignore = "needs root"]
fn vacuumed_journal_is_reported_as_a_gap() {
    let mut journald = Journald::start();
    let dir = tempfile::tempdir().unwrap();
    journald.log_lines("corosync", &lines(1, 5));
    let store = spool(dir.path());
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    following.messages(5);
    following.until(is_known);
    following.stop();
    drop(store);
    // These lines are deleted before anything reads them.
    journald.log_lines("corosync", &lines(6, 8));
    journald.stop();
    for file in journald.files() {
        std::fs::remove_file(file).unwrap();
    }
    journald.start_again();
    journald.log_lines("corosync", &lines(9, 12));

    let store = spool(dir.path());
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    assert_eq!(following.messages(4), lines(9, 12));
    let Reading::Known { problems, .. } = following.until(is_known) else {
        panic!("not known")
    };
    expect!["the journal from TIME to TIME was deleted before the agent read it"]
        .assert_eq(&masked(&problems[0].why));
    following.stop();
    let kept = kept(&store);
    assert_eq!(kept.len(), 10);
    assert_eq!(kept[5].0, RecordKind::Gap);
    assert!(kept[5].1.contains(r#""count":null"#), "{}", kept[5].1);
    assert_eq!(kept[6..], as_kept(&lines(9, 12)));
}

/// Needs root: a small file system is mounted in a mount namespace of the follower's threads.
#[test]
#[ignore = "needs root"]
fn missed_entries_are_stored_once_the_disk_has_space_again() {
    use nix::mount::{MsFlags, mount};
    const NONE: Option<&str> = None;
    let journald = Journald::start();
    let dir = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        let test = scope.spawn(|| {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
            mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE).unwrap();
            let resize =
                |flags, size| mount(Some("none"), dir.path(), Some("tmpfs"), flags, Some(size));
            resize(MsFlags::empty(), "size=64k").unwrap();
            let store = spool(dir.path());
            let following = follow(journald.settings(), Some(Arc::clone(&store)));
            following.until(is_known);
            journald.log_lines("corosync", &lines(1, 600));
            assert_eq!(following.messages(600), lines(1, 600));
            let is_reported = |reading: &Reading<Journal>| match reading {
                Reading::Known { problems, .. } => problems
                    .iter()
                    .any(|problem| problem.why.contains("No space left")),
                _ => false,
            };
            following.until(is_reported);
            resize(MsFlags::MS_REMOUNT, "size=8m").unwrap();
            journald.log_lines("corosync", &lines(601, 605));
            assert_eq!(following.messages(5), lines(601, 605));
            following.until(|reading| !is_reported(reading) && kept(&store).len() == 605);
            following.stop();
            assert_eq!(kept(&store), as_kept(&lines(1, 605)));
        });
        test.join().unwrap();
    });
}

#[test]
#[ignore = "needs root"]
fn missing_configured_journal_is_reported_as_a_failure() {
    let settings = JournalSettings {
        directory: Some("/no/such/journal".into()),
        ..JournalSettings::default()
    };
    let following = follow(settings, None);
    let reading = following.until(|reading| *reading != Reading::NeverHeard);
    assert!(
        matches!(&reading, Reading::Failed(error) if error.detail.contains("No such file")),
        "{reading:?}"
    );
    following.stop();
}

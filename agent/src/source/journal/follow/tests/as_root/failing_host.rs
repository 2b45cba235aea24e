//! A kernel that floods the journal, and a journal with a past.

use facts::journal::{Mishap, SymptomKind};

use super::*;
use crate::spool::{NewRecord, RecordKind};
use crate::testing::wait_until;

const STORM_LINES: u64 = 30_000;
/// Unlike a disk error, this counts even if the machine has just booted.
const OOPS: &str = "BUG: Bad page state in process kvm  pfn:";

#[test]
#[ignore = "needs root"]
fn storm_is_sampled_and_hides_no_daemon() {
    let (journald, mut kernel) = Journald::start_with_kernel();
    let dir = tempfile::tempdir().unwrap();
    let store = spool(dir.path());
    journald.log_lines("corosync", &lines(1, 1));
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    following.messages(1);
    following.stop();

    for number in 0..STORM_LINES {
        kernel.log(1, &format!("{OOPS}{number}"));
        if number == STORM_LINES / 2 {
            journald.log_lines("corosync", &lines(2, 3));
        }
    }
    wait_until(|| journald.holds("kernel", &format!("{OOPS}{}", STORM_LINES - 1)));

    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    following.until(is_known);
    kernel.log_error("after the storm");
    journald.log_lines("corosync", &lines(4, 4));
    while following.messages(1) != lines(4, 4) {}
    let reading = following.view.reading();
    following.stop();

    let journal = reading.known().unwrap();
    assert!(
        journal.entries_read < STORM_LINES / 5,
        "{}",
        journal.entries_read
    );
    assert_eq!(journal.symptoms[0].kind, SymptomKind::KernelFault);

    let (storm, others): (Vec<_>, Vec<_>) = kept(&store)
        .into_iter()
        .map(|(_, text)| text)
        .partition(|text| text.starts_with(OOPS));
    assert!((10..100).contains(&storm.len()), "{}", storm.len());
    assert_eq!(
        others,
        ["line 1", "line 2", "line 3", "after the storm", "line 4"]
    );
}

#[test]
#[ignore = "needs root"]
fn storm_of_information_is_skipped_and_hides_no_error() {
    let (journald, mut kernel) = Journald::start_with_kernel();
    let dir = tempfile::tempdir().unwrap();
    let store = spool(dir.path());
    journald.log_lines("corosync", &lines(1, 1));
    let following = follow(journald.settings(), Some(Arc::clone(&store)));
    following.messages(1);
    following.stop();

    for number in 1..=STORM_LINES {
        kernel.log(6, &format!("vmbr0: port {number} entered blocking state"));
        if number % (STORM_LINES / 2) == 0 {
            kernel.log_error(&format!("error {number}"));
        }
    }
    wait_until(|| journald.holds("kernel", "error 30000"));
    journald.log_lines("corosync", &lines(2, 2));

    // The machine may have just booted.
    let settings = JournalSettings {
        boot_minutes: 0,
        ..journald.settings()
    };
    let following = follow(settings, Some(Arc::clone(&store)));
    assert_eq!(
        following.messages(3),
        ["error 15000", "error 30000", "line 2"]
    );
    following.until(is_known);
    let entries_read = following.view.reading().known().unwrap().entries_read;
    following.stop();
    assert!(entries_read < STORM_LINES / 5, "{entries_read}");
}

#[test]
#[ignore = "needs root"]
fn past_fills_the_record_without_events() {
    let (journald, mut kernel) = Journald::start_with_kernel();
    kernel.log(1, OOPS);
    wait_until(|| journald.holds("kernel", OOPS));
    let drop_out =
        ["node lost quorum", "node has quorum"].map(|text| format!("[status] notice: {text}"));
    journald.log_lines("pmxcfs", &drop_out);

    // Resume after these lines, from a spool that has none of their events.
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [first, resumed] = dirs.each_ref().map(|dir| spool(dir.path()));
    let following = follow(journald.settings(), Some(Arc::clone(&first)));
    following.until(is_known);
    following.stop();
    let position = NewRecord {
        kind: RecordKind::Change,
        cursor: locked(&first).cursor().map(str::to_owned),
        json: "{}".to_owned(),
    };
    locked(&resumed).append(&[position]).unwrap();

    let following = follow(journald.settings(), Some(resumed));
    let reading = following.until(is_known);
    assert!(following.events.try_recv().is_err());
    following.stop();

    let journal = reading.known().unwrap();
    assert_eq!(journal.symptoms[0].quote, OOPS);
    assert_eq!(journal.record.entries[0].mishap, Mishap::DropOut);
    assert!(journal.record.since.is_some());
}

//! Tests of how single lines affect the reader's position.

use super::*;

fn reader(start: Option<SharedSpool>) -> JournalReader {
    let shown = Arc::new(Mutex::new(JournalMemory::default()));
    JournalReader::new(JournalSettings::default(), start, shown)
}

/// Returns an entry of this boot as journalctl prints it.
fn entry(reader: &JournalReader, number: u64, monotonic_us: u64) -> String {
    let boot = reader.boot_id.replace('-', "");
    format!(
        r#"{{"__CURSOR":"s=a;i={number:x};b={boot};m={monotonic_us:x};t=643f8b3e6c1a0;x=5","_UID":"0","SYSLOG_IDENTIFIER":"corosync","MESSAGE":"line {number}"}}"#
    )
}

fn pass<'a>(from: ReadFrom, on_event: &'a mut dyn FnMut(&JournalEvent)) -> JournalRun<'a> {
    JournalRun {
        from,
        is_gone: false,
        is_first: true,
        is_catching_up: false,
        is_storing: true,
        started_us: 1_000_000,
        on_event,
    }
}

#[test]
fn entry_newer_than_the_run_is_left_for_the_next() {
    let mut reader = reader(None);
    let line = entry(&reader, 7, 1_000_500);
    let mut reported = 0;
    let mut on_event = |_: &JournalEvent| reported += 1;
    let mut all = pass(ReadFrom::Boot, &mut on_event);
    assert!(matches!(
        reader.handle_line(&line, &mut all),
        LineOutcome::LeaveForNextRun
    ));
    assert_eq!(reported, 0);
}

#[test]
fn unreadable_lines_are_recorded_as_a_gap_before_the_next_entry() {
    let mut reader = reader(None);
    let lines = [
        entry(&reader, 1, 500),
        "{".to_owned(),
        entry(&reader, 2, 600),
    ];
    let mut on_event = |_: &JournalEvent| {};
    let mut pass = pass(ReadFrom::Boot, &mut on_event);
    for line in &lines {
        assert!(matches!(
            reader.handle_line(line, &mut pass),
            LineOutcome::Continue
        ));
    }
    reader.handle_line("{", &mut pass);
    let kinds: Vec<RecordKind> = reader.batch.iter().map(|record| record.kind).collect();
    assert_eq!(
        kinds,
        [RecordKind::Journal, RecordKind::Gap, RecordKind::Journal]
    );
    let gap: JournalGap = serde_json::from_str(&reader.batch[1].json).unwrap();
    assert_eq!(gap.count, Some(1));
    locked(&reader.memory).set_known();
    let reading = locked(&reader.memory).reading(Instant::now());
    assert_eq!(reading.known().unwrap().entries_unreadable, 1);
}

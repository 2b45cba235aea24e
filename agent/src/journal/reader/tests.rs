//! Tests of how single lines affect the reader's position.

use super::*;

fn looker(start: Start) -> JournalReader {
    let shown = Arc::new(Mutex::new(JournalMemory::new()));
    JournalReader::new(JournalSettings::default(), start, shown)
}

/// Returns an entry of this boot as journalctl prints it.
fn entry(looker: &JournalReader, number: u64, monotonic_us: u64) -> String {
    let boot = looker.boot_id.replace('-', "");
    format!(
        r#"{{"__CURSOR":"s=a;i={number:x};b={boot};m={monotonic_us:x};t=643f8b3e6c1a0;x=5","SYSLOG_IDENTIFIER":"corosync","MESSAGE":"line {number}"}}"#
    )
}

fn pass<'a>(from: ReadFrom, on_event: &'a mut dyn FnMut(&JournalEvent, Instant)) -> JournalRun<'a> {
    JournalRun {
        from,
        is_gone: false,
        is_first: true,
        is_catching_up: false,
        is_storing: true,
        started_us: 1_000_000,
        noticed: Instant::now(),
        on_event,
    }
}

#[test]
fn newest_entry_is_never_deferred() {
    let mut looker = looker(Start::Now);
    let line = entry(&looker, 7, 1_000_500);
    let mut told = 0;
    let mut on_event = |_: &JournalEvent, _| told += 1;
    let mut newest = pass(ReadFrom::Newest, &mut on_event);
    assert!(matches!(looker.line(&line, &mut newest), LineOutcome::Line));
    assert!(looker.seen.is_some());
    let mut all = pass(ReadFrom::Boot, &mut on_event);
    assert!(matches!(looker.line(&line, &mut all), LineOutcome::Later));
    assert_eq!(told, 0);
}

#[test]
fn unreadable_lines_become_gap_at_next_entry() {
    let mut looker = looker(Start::Boot);
    let lines = [
        entry(&looker, 1, 500),
        "{".to_owned(),
        entry(&looker, 2, 600),
    ];
    let mut on_event = |_: &JournalEvent, _| {};
    let mut pass = pass(ReadFrom::Boot, &mut on_event);
    for line in &lines {
        assert!(matches!(looker.line(line, &mut pass), LineOutcome::Line));
    }
    looker.line("{", &mut pass);
    let kinds: Vec<RecordKind> = looker.batch.iter().map(|record| record.kind).collect();
    assert_eq!(
        kinds,
        [RecordKind::Journal, RecordKind::Gap, RecordKind::Journal]
    );
    let gap: JournalGap = serde_json::from_str(&looker.batch[1].json).unwrap();
    assert_eq!(gap.count, Some(1));
    locked(&looker.shown).known();
    let reading = locked(&looker.shown).reading(Instant::now());
    assert_eq!(reading.known().unwrap().entries_unreadable, 1);
}

//! One read of the journal: runs journalctl from the last cursor, then reports and stores its
//! entries.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::journal::JournalEvent;
use facts::parse::journal::{FIELDS, MAX_LINE_BYTES, OneOrMany, programs};
use facts::text::error_chain;
use jiff::Timestamp;
use nix::time::{ClockId, clock_gettime};

use super::cursor::Cursor;
use super::memory::JournalMemory;
use super::storm::{Skip, Storm};
use super::{JournalSettings, SharedSpool, Start, history, locked, pace, parse_entry};
use crate::host::dir_watcher::listing;
use crate::host::stream::{CommandStream, StuckCommand, read_line_limited};
use crate::source::journal::WARNINGS;
use crate::spool::{JournalGap, NewRecord, RecordKind};

const JOURNALCTL: &str = "/usr/bin/journalctl";
/// Leaves out the lines of other accounts, so that these cannot use up [`FIRST_ENTRIES`].
const ROOT_OR_KERNEL: [&str; 3] = ["_UID=0", "+", "_TRANSPORT=kernel"];
/// Number of entries of this boot to read when there is no cursor to resume from.
const FIRST_ENTRIES: &str = "5000";
/// Maximum records and bytes in one write to the on-disk queue, so that a long backlog is never in
/// memory as a whole.
const MAX_BATCH_RECORDS: usize = 2_000;
const MAX_BATCH_BYTES: usize = 256 << 10;
/// Number of skipped entries after which the journal cursor is stored anyway, so that they are not
/// read again.
const MAX_PASSED: u64 = 5_000;
/// How long journalctl may print nothing before it counts as failed.
const SILENCE: Duration = Duration::from_secs(20);
/// Maximum number of journalctl runs per read, and the pause between them. A run is repeated if the
/// journal files changed or the cursor was not found.
const ATTEMPTS: u32 = 4;
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(100);
/// Entries up to this many microseconds newer than journalctl's start are left for the next run. A
/// larger offset means that the timestamp is wrong, so the entry is read at once.
const MAX_AHEAD_US: u64 = 60_000_000;

/// The starting point of a journalctl run.
#[derive(Debug, Clone)]
enum ReadFrom {
    /// Start at the newest entries of the current boot.
    Boot,
    /// Read only the newest entry, to get its cursor.
    Newest,
    Place(Cursor),
    /// The entry at this cursor was deleted. Read the current boot's newest entries instead, unless
    /// the cursor is from the current boot.
    OtherBoot(Cursor),
    /// Go on after this cursor, without some of the kernel's lines.
    Skipping(Cursor, Skip),
    /// Go on at this time, after the kernel's lines were skipped up to it.
    Since(Timestamp),
}

impl ReadFrom {
    fn skip(&self) -> Option<Skip> {
        match self {
            Self::Skipping(_, skip) => Some(*skip),
            _ => None,
        }
    }
}

/// The result of one journalctl run.
enum RunOutcome {
    /// The run is complete. `again` is set if entries were left for later.
    Done {
        again: bool,
    },
    Absent,
    /// The journal's files changed while they were being opened.
    FilesMoved,
    /// The cursor's entry is missing. `any` is set if later entries exist.
    PlaceGone {
        any: bool,
    },
    /// The kernel logs faster than the agent may read. The cursor is that of the last line read.
    Storm(Cursor, Skip),
}

/// The reader's next action after one line of journalctl's output.
enum LineOutcome {
    Line,
    Later,
    Stop(RunOutcome),
}

/// Reads the journal and tracks the position reached.
#[derive(Debug)]
pub(super) struct JournalReader {
    settings: JournalSettings,
    spool: Option<SharedSpool>,
    shown: Arc<Mutex<JournalMemory>>,
    boot_id: String,
    /// The cursor of the last entry that was reported.
    seen: Option<Cursor>,
    from_now: bool,
    /// Number of consecutive failed writes to the on-disk queue. Until `retry_at`, entries are
    /// reported but not stored.
    failures: u32,
    retry_at: Option<Instant>,
    batch: Vec<NewRecord>,
    batch_bytes: usize,
    passed: u64,
    /// Number of unparsable lines since the last valid entry. They have no cursor, so they are
    /// recorded with the next entry.
    unreadable: u64,
    too_long: u64,
    left_behind: StuckCommand,
    storm: Storm,
    /// The time up to which the kernel's lines were skipped, until a later entry is read.
    skipped_to: Option<Timestamp>,
}

/// The state of one journalctl run.
struct JournalRun<'a> {
    from: ReadFrom,
    /// Whether an earlier journalctl run failed to find the cursor.
    is_gone: bool,
    is_first: bool,
    /// Whether entries that were already reported still have to be written to disk. They are not
    /// reported again.
    is_catching_up: bool,
    is_storing: bool,
    started_us: u64,
    noticed: Instant,
    on_event: &'a mut dyn FnMut(&JournalEvent, Instant),
}

impl JournalReader {
    pub(super) fn new(
        settings: JournalSettings,
        start: Start,
        shown: Arc<Mutex<JournalMemory>>,
    ) -> Self {
        let from_now = matches!(start, Start::Now);
        let spool = match start {
            Start::Spool(spool) => Some(spool),
            Start::Boot | Start::Now => None,
        };
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
        let storm = Storm::new(settings.boot_minutes);
        let mut reader = Self {
            settings,
            spool,
            shown,
            boot_id: boot_id.unwrap_or_default().trim().to_owned(),
            seen: None,
            from_now,
            failures: 0,
            retry_at: None,
            batch: Vec::new(),
            batch_bytes: 0,
            passed: 0,
            unreadable: 0,
            too_long: 0,
            left_behind: StuckCommand::default(),
            storm,
            skipped_to: None,
        };
        reader.seen = reader.stored();
        reader
    }

    pub(super) fn shown(&self) -> Arc<Mutex<JournalMemory>> {
        Arc::clone(&self.shown)
    }

    pub(super) fn has_seen_entries(&self) -> bool {
        self.seen.is_some()
    }

    pub(super) fn dirs(&self) -> Vec<PathBuf> {
        self.settings.dirs()
    }

    /// Returns the time until the next attempt to write to the spool.
    pub(super) fn until_retry(&self) -> Duration {
        let now = Instant::now();
        let left = |at: Instant| at.saturating_duration_since(now);
        self.retry_at.map_or(Duration::MAX, left)
    }

    fn stored(&self) -> Option<Cursor> {
        let spool = self.spool.as_ref()?;
        Cursor::read(locked(spool).cursor()?)
    }

    /// Fills the symptoms and the record from the journal's past. This reports no events.
    pub(super) fn read_history(&self) {
        let (lines, last_entries) = history::read(&self.settings, &self.left_behind);
        locked(&self.shown).recall(lines, &last_entries);
    }

    /// Reads all new entries. Returns whether to read again without waiting for a change.
    pub(super) fn read_new(
        &mut self,
        noticed: Instant,
        on_event: &mut dyn FnMut(&JournalEvent, Instant),
    ) -> Result<bool, String> {
        let is_retry = self.retry_at.is_some_and(|at| at <= Instant::now());
        let mut pass = JournalRun {
            from: self.start(is_retry),
            is_gone: false,
            is_first: true,
            is_catching_up: is_retry,
            is_storing: self.spool.is_some() && (is_retry || self.retry_at.is_none()),
            started_us: 0,
            noticed,
            on_event,
        };
        let (mut done, mut started) = (None, Timestamp::now());
        self.storm.begin_read();
        for _ in 0..ATTEMPTS {
            started = Timestamp::now();
            match self.run(&mut pass)? {
                RunOutcome::Absent => {
                    locked(&self.shown).absent();
                    return Ok(false);
                }
                RunOutcome::Done { again } => {
                    done = Some(again);
                    break;
                }
                RunOutcome::Storm(place, skip) => self.skip_kernel(&mut pass, place, skip),
                RunOutcome::FilesMoved => sleep(BETWEEN_ATTEMPTS),
                RunOutcome::PlaceGone { any } => {
                    self.place_gone(&mut pass, any);
                    sleep(BETWEEN_ATTEMPTS);
                }
            }
        }
        let Some(again) = done else {
            let why = "the journal's files kept changing while the agent opened them";
            locked(&self.shown).remark(why.to_owned());
            return Ok(true);
        };
        if pass.from.skip().is_some() {
            self.skipped_to = Some(started);
        }
        if pass.is_storing {
            self.failures = 0;
            self.retry_at = None;
            locked(&self.shown).not_stored(None);
        }
        self.from_now = false;
        locked(&self.shown).known();
        Ok(again)
    }

    fn start(&self, is_retry: bool) -> ReadFrom {
        let place = if is_retry {
            self.stored()
        } else {
            self.seen.clone()
        };
        // If the clock was set back, new entries are older than the time.
        let skipped_to = self.skipped_to.filter(|time| *time <= Timestamp::now());

        match (place, skipped_to) {
            (Some(_), Some(time)) if !is_retry => ReadFrom::Since(time),
            (Some(place), _) => ReadFrom::Place(place),
            (None, _) if self.from_now => ReadFrom::Newest,
            (None, _) => ReadFrom::Boot,
        }
    }

    /// Lets the rest of this read leave out the storm, so that no line of a daemon is lost or late.
    fn skip_kernel(&mut self, pass: &mut JournalRun<'_>, place: Cursor, skip: Skip) {
        let why = "the kernel logged a storm of lines, of which only samples were read";
        locked(&self.shown).remark(why.to_owned());

        self.write(pass);
        pass.from = ReadFrom::Skipping(place, skip);
    }

    /// Handles a cursor that journalctl did not find. The entry counts as deleted only after the
    /// second miss, because journalctl can overlook a file once.
    fn place_gone(&mut self, pass: &mut JournalRun<'_>, any: bool) {
        if let (true, false, ReadFrom::Place(place)) = (pass.is_gone, any, &pass.from) {
            let why = "the last entry read is gone from the journal, and there is no newer one";
            locked(&self.shown).remark(why.to_owned());
            pass.from = ReadFrom::OtherBoot(place.clone());
        }
        pass.is_gone = true;
    }

    fn args(&self, from: &ReadFrom) -> Vec<String> {
        let mut args = vec!["-o", "json", "--no-pager", "--output-fields", FIELDS];
        let place = match from {
            // Not `--after-cursor`: that skips the first entry whatever it is, which would hide a
            // missing cursor.
            ReadFrom::Place(place) | ReadFrom::Skipping(place, _) => {
                format!("--cursor={}", place.text())
            }
            ReadFrom::Since(time) => format!(
                "--since=@{}.{:06}",
                time.as_second(),
                time.subsec_microsecond()
            ),
            ReadFrom::Boot | ReadFrom::OtherBoot(_) => {
                args.extend(["-n", FIRST_ENTRIES]);
                "-b".to_owned()
            }
            ReadFrom::Newest => {
                args.extend(["-n", "1"]);
                "-b".to_owned()
            }
        };
        let mut args: Vec<String> = args.into_iter().map(str::to_owned).collect();
        args.extend(self.settings.args());
        args.push(place);
        let skips_kernel = from.skip() == Some(Skip::All);
        for program in programs().filter(|name| !skips_kernel || *name != "kernel") {
            args.extend(["-t".to_owned(), program.to_owned()]);
        }
        args.extend(ROOT_OR_KERNEL.map(str::to_owned));
        if from.skip() == Some(Skip::Information) {
            // These limit only the last match, which is that of the kernel.
            args.extend(WARNINGS.map(str::to_owned));
        }
        args
    }

    fn run(&mut self, pass: &mut JournalRun<'_>) -> Result<RunOutcome, String> {
        let failed =
            |error: &dyn std::error::Error| format!("{JOURNALCTL}: {}", error_chain(error));
        let dirs = self.dirs();
        let before = listing(&dirs);
        pass.is_first = true;
        (self.unreadable, self.too_long) = (0, 0);
        locked(&self.shown).comes_on();
        pass.started_us = monotonic_us();
        let started = CommandStream::start(
            JOURNALCTL,
            &self.args(&pass.from),
            SILENCE,
            &self.left_behind,
        );
        let Some(mut stream) = started.map_err(|error| failed(&error))? else {
            return Ok(RunOutcome::Absent);
        };
        let (mut line, mut are_files_checked) = (Vec::new(), false);
        loop {
            let taken = read_line_limited(&mut stream.lines, &mut line, MAX_LINE_BYTES);
            let read = match taken {
                Ok(read) => read,
                Err(error) => {
                    self.write(pass);
                    return Err(failed(&error));
                }
            };
            locked(&self.shown).comes_on();
            if !are_files_checked && listing(&dirs) != before {
                return Ok(RunOutcome::FilesMoved);
            }
            are_files_checked = true;
            if read.is_too_long {
                self.too_long += 1;
            } else if line.starts_with(b"{") {
                match self.line(&String::from_utf8_lossy(&line), pass) {
                    LineOutcome::Line => {}
                    LineOutcome::Later => {
                        self.write(pass);
                        return Ok(RunOutcome::Done { again: true });
                    }
                    LineOutcome::Stop(run) => return Ok(run),
                }
            }
            if read.is_last {
                break;
            }
        }
        self.write(pass);
        locked(&self.shown).comes_on();
        let ended = stream.finish().map_err(|error| failed(&error))?;
        if ended.stderr.contains("No journal files were") && !self.has_journald() {
            return Ok(RunOutcome::Absent);
        }
        if !ended.is_success {
            return Err(format!("{JOURNALCTL}: {} ({})", ended.stderr, ended.status));
        }
        locked(&self.shown).complaint(ended.stderr);
        if pass.is_first && matches!(pass.from, ReadFrom::Place(_)) {
            return Ok(RunOutcome::PlaceGone { any: false });
        }
        Ok(RunOutcome::Done { again: false })
    }

    fn has_journald(&self) -> bool {
        self.settings.directory.is_some() || Path::new("/run/systemd/system").exists()
    }

    fn line(&mut self, line: &str, pass: &mut JournalRun<'_>) -> LineOutcome {
        let entry = match parse_entry(line) {
            Ok(entry) => entry,
            Err(error) => {
                self.unreadable += 1;
                locked(&self.shown).remark(error_chain(&error));
                return LineOutcome::Line;
            }
        };
        let Some(cursor) = entry.cursor.as_deref().and_then(Cursor::read) else {
            let why = "a journal entry has no valid cursor";
            self.unreadable += 1;
            locked(&self.shown).remark(why.to_owned());
            return LineOutcome::Line;
        };
        let ahead_us = cursor.monotonic_us().saturating_sub(pass.started_us);
        // With `ReadFrom::Newest`, never leave the entry for a later run. Its cursor is needed now,
        // or the next read would report this whole boot as new.
        let is_taken = !matches!(pass.from, ReadFrom::Newest);
        let is_ahead = ahead_us > 0 && ahead_us < MAX_AHEAD_US;
        if is_taken && is_ahead && cursor.is_of_boot(&self.boot_id) {
            return LineOutcome::Later;
        }
        let is_first = std::mem::take(&mut pass.is_first);
        match &pass.from {
            ReadFrom::Newest => {
                self.seen = Some(cursor);
                return LineOutcome::Line;
            }
            ReadFrom::Since(_) if self.has_seen(&cursor) => return LineOutcome::Line,
            ReadFrom::Skipping(place, _) if place.names_the_same(&cursor) => {
                return LineOutcome::Line;
            }
            ReadFrom::Place(place) if place.names_the_same(&cursor) => return LineOutcome::Line,
            ReadFrom::Place(_) if is_first && !pass.is_gone => {
                return LineOutcome::Stop(RunOutcome::PlaceGone { any: true });
            }
            ReadFrom::OtherBoot(place) if cursor.is_of_boot(place.boot()) => {
                return LineOutcome::Stop(RunOutcome::Done { again: false });
            }
            ReadFrom::Place(place) | ReadFrom::OtherBoot(place) if is_first => {
                let (from, to) = (place.time(), cursor.time());
                self.gap(&JournalGap {
                    from,
                    to,
                    count: None,
                });
            }
            _ => {}
        }

        if entry.is_from_kernel && entry.event.is_none() {
            self.storm.pass_over(cursor.monotonic_us());
        }
        self.take(entry, &cursor, pass);

        let is_bounded = matches!(pass.from, ReadFrom::Boot | ReadFrom::OtherBoot(_));
        if let Some(skip) = self.storm.skip()
            && Some(skip) > pass.from.skip()
            && !is_bounded
        {
            return LineOutcome::Stop(RunOutcome::Storm(cursor, skip));
        }
        LineOutcome::Line
    }

    fn has_seen(&self, cursor: &Cursor) -> bool {
        self.seen
            .as_ref()
            .is_some_and(|seen| !cursor.is_after(seen))
    }

    fn take(&mut self, mut entry: OneOrMany, cursor: &Cursor, pass: &mut JournalRun<'_>) {
        let is_new = !pass.is_catching_up || !self.has_seen(cursor);
        if self.unreadable + self.too_long > 0 {
            self.passed_over(cursor, is_new, pass.is_storing);
        }
        if is_new {
            if let Some(event) = &entry.event {
                locked(&self.shown).digest(event);
            }
            entry.event = entry.event.filter(|event| self.storm.admits(event));

            // Store the event in memory before calling `on_event`, so that its receivers can find
            // it there.
            locked(&self.shown).entry(entry.time, entry.event.clone());
            if let Some(event) = &entry.event {
                (pass.on_event)(event, pass.noticed);
            }
        }
        if pass.is_storing {
            self.keep(entry.event, cursor);
        }
        if is_new {
            self.seen = Some(cursor.clone());
            self.skipped_to = None;
        }
        if self.batch.len() >= MAX_BATCH_RECORDS || self.batch_bytes >= MAX_BATCH_BYTES {
            self.write(pass);
        }
    }

    /// Counts the unreadable lines before this entry and records them as a gap in the spool.
    fn passed_over(&mut self, next: &Cursor, is_new: bool, is_storing: bool) {
        let (unreadable, too_long) = (self.unreadable, self.too_long);
        (self.unreadable, self.too_long) = (0, 0);
        if is_new {
            locked(&self.shown).passed_over(unreadable, too_long);
        }
        if is_storing {
            let before = self.seen.as_ref().filter(|_| is_new);
            let gap = JournalGap {
                from: before.and_then(Cursor::time),
                to: next.time(),
                count: Some(unreadable + too_long),
            };
            self.push_gap(&gap);
            // Force storing the next entry's cursor, so that the gap is not written twice.
            self.passed = MAX_PASSED;
        }
    }

    fn keep(&mut self, event: Option<JournalEvent>, cursor: &Cursor) {
        let (kind, json) = match event {
            Some(mut event) => {
                // Do not store the cursor twice: the on-disk record has its own field for it.
                event.cursor = None;
                // An event is plain text and numbers, so serialising cannot fail.
                let json = serde_json::to_string(&event).unwrap_or_default();
                (RecordKind::Journal, json)
            }
            None => {
                self.passed += 1;
                if self.passed < MAX_PASSED {
                    return;
                }
                (RecordKind::Passed, String::new())
            }
        };
        self.passed = 0;
        self.push(NewRecord {
            kind,
            cursor: Some(cursor.text().to_owned()),
            json,
        });
    }

    /// Reports a range of deleted entries and queues a gap record before the entries that follow.
    fn gap(&mut self, gap: &JournalGap) {
        let time = |time: Option<Timestamp>| {
            time.map_or_else(|| "an unknown time".to_owned(), |time| time.to_string())
        };
        let why = format!(
            "the journal from {} to {} was deleted before the agent read it",
            time(gap.from),
            time(gap.to)
        );
        locked(&self.shown).remark(why);
        if self.spool.is_some() {
            self.push_gap(gap);
        }
    }

    fn push_gap(&mut self, gap: &JournalGap) {
        self.push(NewRecord {
            kind: RecordKind::Gap,
            cursor: None,
            json: serde_json::to_string(gap).unwrap_or_default(),
        });
    }

    fn push(&mut self, record: NewRecord) {
        self.batch_bytes += record.json.len();
        self.batch.push(record);
    }

    /// Writes the batch to the spool. On failure the stored cursor does not advance, and the retry
    /// rereads everything after it.
    fn write(&mut self, pass: &mut JournalRun<'_>) {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let Some(spool) = self.spool.as_ref().filter(|_| pass.is_storing) else {
            return;
        };
        if batch.is_empty() {
            return;
        }
        let written = locked(spool).append(&batch);
        if let Err(error) = written {
            let why = format!("cannot save journal entries: {}", error_chain(&error));
            locked(&self.shown).not_stored(Some(why));
            pass.is_storing = false;
            self.failures += 1;
            self.retry_at = Some(Instant::now() + pace::backoff(self.failures));
        }
    }
}

/// Reads the clock that journald stamps its entries with.
fn monotonic_us() -> u64 {
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from);
    now.map_or(u64::MAX, |now| {
        u64::try_from(now.as_micros()).unwrap_or(u64::MAX)
    })
}

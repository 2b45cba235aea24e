//! One read of the journal: runs journalctl from the last cursor, then reports and stores its
//! entries.
//!
//! Each line must be stored exactly once, while the journal changes during the read. Files rotate,
//! old entries vanish with the cursor, and the kernel can log faster than the agent may read. So
//! the stored cursor advances only together with the spool, a missing cursor is tried twice, and
//! deleted or unreadable entries are recorded as a gap.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use facts::journal::JournalEvent;
use facts::parse::journal::{FIELDS, JournalEntry, MAX_LINE_BYTES, programs};
use facts::text::error_chain;
use jiff::Timestamp;
use nix::time::{ClockId, clock_gettime};

use super::cursor::Cursor;
use super::memory::JournalMemory;
use super::storm::{Skip, Storm};
use super::{JournalSettings, SharedSpool, history, pace, parse_entry};
use crate::host::dir_watcher::file_names_and_inodes;
use crate::host::stream::{CommandStream, StuckCommand, read_line_limited};
use crate::process::lock::locked;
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
    Cursor(Cursor),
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
    /// The cursor's entry is missing. `has_later` is set if later entries exist.
    CursorGone {
        has_later: bool,
    },
    /// The kernel logs faster than the agent may read. The cursor is that of the last line read.
    Storm(Cursor, Skip),
}

/// The reader's next action after one line of journalctl's output.
enum LineOutcome {
    Continue,
    LeaveForNextRun,
    Stop(RunOutcome),
}

/// Reads the journal and tracks the position reached.
#[derive(Debug, Default)]
pub(super) struct JournalReader {
    settings: JournalSettings,
    spool: Option<SharedSpool>,
    memory: Arc<Mutex<JournalMemory>>,
    boot_id: String,
    /// The cursor of the last entry that was reported.
    seen: Option<Cursor>,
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
    on_event: &'a mut dyn FnMut(&JournalEvent),
}

impl JournalReader {
    pub(super) fn new(
        settings: JournalSettings,
        spool: Option<SharedSpool>,
        memory: Arc<Mutex<JournalMemory>>,
    ) -> Self {
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id");
        let storm = Storm::new(settings.boot_minutes);
        let mut reader = Self {
            settings,
            spool,
            memory,
            boot_id: boot_id.unwrap_or_default().trim().to_owned(),
            storm,
            ..Self::default()
        };
        reader.seen = reader.stored_cursor();
        reader
    }

    pub(super) fn memory(&self) -> Arc<Mutex<JournalMemory>> {
        Arc::clone(&self.memory)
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

    fn stored_cursor(&self) -> Option<Cursor> {
        let spool = self.spool.as_ref()?;
        Cursor::parse(locked(spool).cursor()?)
    }

    /// Fills the symptoms and the record from the journal's past. This reports no events.
    pub(super) fn read_history(&self) {
        let (lines, last_entries) = history::read(&self.settings, &self.left_behind);
        locked(&self.memory).digest_history(lines, &last_entries);
    }

    /// Reads all new entries. Returns whether to read again without waiting for a change.
    pub(super) fn read_new(
        &mut self,
        on_event: &mut dyn FnMut(&JournalEvent),
    ) -> Result<bool, String> {
        let is_retry = self.retry_at.is_some_and(|at| at <= Instant::now());
        let mut pass = JournalRun {
            from: self.starting_point(is_retry),
            is_gone: false,
            is_first: true,
            is_catching_up: is_retry,
            is_storing: self.spool.is_some() && (is_retry || self.retry_at.is_none()),
            started_us: 0,
            on_event,
        };

        let (mut done, mut started) = (None, Timestamp::now());
        self.storm.begin_read();
        for _ in 0..ATTEMPTS {
            started = Timestamp::now();
            match self.run_journalctl(&mut pass)? {
                RunOutcome::Absent => {
                    locked(&self.memory).set_absent();
                    return Ok(false);
                }
                RunOutcome::Done { again } => {
                    done = Some(again);
                    break;
                }
                RunOutcome::Storm(cursor, skip) => self.skip_kernel(&mut pass, cursor, skip),
                RunOutcome::FilesMoved => sleep(BETWEEN_ATTEMPTS),
                RunOutcome::CursorGone { has_later } => {
                    self.handle_missing_cursor(&mut pass, has_later);
                    sleep(BETWEEN_ATTEMPTS);
                }
            }
        }

        let Some(again) = done else {
            let why = "the journal's files kept changing while the agent opened them";
            locked(&self.memory).add_problem(why.to_owned());
            return Ok(true);
        };

        if pass.from.skip().is_some() {
            self.skipped_to = Some(started);
        }
        if pass.is_storing {
            self.failures = 0;
            self.retry_at = None;
            locked(&self.memory).set_storage_error(None);
        }
        locked(&self.memory).set_known();
        Ok(again)
    }

    /// Chooses where the next run of journalctl starts. A retry starts at the spool's cursor.
    fn starting_point(&self, is_retry: bool) -> ReadFrom {
        let cursor = if is_retry {
            self.stored_cursor()
        } else {
            self.seen.clone()
        };
        // If the clock was set back, new entries are older than the time.
        let skipped_to = self.skipped_to.filter(|time| *time <= Timestamp::now());

        match (cursor, skipped_to) {
            (Some(_), Some(time)) if !is_retry => ReadFrom::Since(time),
            (Some(cursor), _) => ReadFrom::Cursor(cursor),
            (None, _) => ReadFrom::Boot,
        }
    }

    /// Makes the rest of this read skip the kernel's flood of lines, so that no line of a daemon is
    /// lost or late.
    fn skip_kernel(&mut self, pass: &mut JournalRun<'_>, cursor: Cursor, skip: Skip) {
        let why = "the kernel logged a storm of lines, of which only samples were read";
        locked(&self.memory).add_problem(why.to_owned());

        self.flush(pass);
        pass.from = ReadFrom::Skipping(cursor, skip);
    }

    /// Handles a cursor that journalctl did not find. The entry counts as deleted only after the
    /// second miss, because journalctl can overlook a file once.
    fn handle_missing_cursor(&mut self, pass: &mut JournalRun<'_>, has_later: bool) {
        if pass.is_gone
            && !has_later
            && let ReadFrom::Cursor(cursor) = &pass.from
        {
            let why = "the last entry read is gone from the journal, and there is no newer one";
            locked(&self.memory).add_problem(why.to_owned());
            pass.from = ReadFrom::OtherBoot(cursor.clone());
        }
        pass.is_gone = true;
    }

    fn journalctl_args(&self, from: &ReadFrom) -> Vec<String> {
        let mut args = vec!["-o", "json", "--no-pager", "--output-fields", FIELDS];
        let position = match from {
            // Not `--after-cursor`: that skips the first entry whatever it is, which would hide a
            // missing cursor.
            ReadFrom::Cursor(position) | ReadFrom::Skipping(position, _) => {
                format!("--cursor={}", position.text())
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
        };

        let mut args: Vec<String> = args.into_iter().map(str::to_owned).collect();
        args.extend(self.settings.args());
        args.push(position);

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

    /// Runs journalctl once, and reports and stores the entries that it prints.
    fn run_journalctl(&mut self, pass: &mut JournalRun<'_>) -> Result<RunOutcome, String> {
        let dirs = self.dirs();
        let before = file_names_and_inodes(&dirs);

        pass.is_first = true;
        (self.unreadable, self.too_long) = (0, 0);
        locked(&self.memory).note_progress();
        pass.started_us = monotonic_us();
        let started = CommandStream::start(
            JOURNALCTL,
            &self.journalctl_args(&pass.from),
            SILENCE,
            &self.left_behind,
        );
        let Some(mut stream) = started.map_err(|error| journalctl_error(&error))? else {
            return Ok(RunOutcome::Absent);
        };

        let (mut line, mut are_files_checked) = (Vec::new(), false);
        loop {
            let taken = read_line_limited(&mut stream.lines, &mut line, MAX_LINE_BYTES);
            let read = match taken {
                Ok(read) => read,
                Err(error) => {
                    self.flush(pass);
                    return Err(journalctl_error(&error));
                }
            };
            locked(&self.memory).note_progress();

            if !are_files_checked && file_names_and_inodes(&dirs) != before {
                return Ok(RunOutcome::FilesMoved);
            }
            are_files_checked = true;

            if read.is_too_long {
                self.too_long += 1;
            } else if line.starts_with(b"{") {
                match self.handle_line(&String::from_utf8_lossy(&line), pass) {
                    LineOutcome::Continue => {}
                    LineOutcome::LeaveForNextRun => {
                        self.flush(pass);
                        return Ok(RunOutcome::Done { again: true });
                    }
                    LineOutcome::Stop(run) => return Ok(run),
                }
            }
            if read.is_last {
                break;
            }
        }

        self.flush(pass);
        self.check_run_outcome(stream, pass)
    }

    /// Judges a run of journalctl whose output was read to the end.
    fn check_run_outcome(
        &self,
        stream: CommandStream,
        pass: &JournalRun<'_>,
    ) -> Result<RunOutcome, String> {
        locked(&self.memory).note_progress();
        let ended = stream.finish().map_err(|error| journalctl_error(&error))?;
        if ended.stderr.contains("No journal files were") && !self.has_journald() {
            return Ok(RunOutcome::Absent);
        }
        if !ended.is_success {
            return Err(format!("{JOURNALCTL}: {} ({})", ended.stderr, ended.status));
        }

        locked(&self.memory).set_warning(ended.stderr);
        if pass.is_first && matches!(pass.from, ReadFrom::Cursor(_)) {
            return Ok(RunOutcome::CursorGone { has_later: false });
        }
        Ok(RunOutcome::Done { again: false })
    }

    fn has_journald(&self) -> bool {
        self.settings.directory.is_some() || Path::new("/run/systemd/system").exists()
    }

    /// Processes one line of journalctl's output, and returns whether the run goes on.
    fn handle_line(&mut self, line: &str, pass: &mut JournalRun<'_>) -> LineOutcome {
        let entry = match parse_entry(line) {
            Ok(entry) => entry,
            Err(error) => {
                self.unreadable += 1;
                locked(&self.memory).add_problem(error_chain(&error));
                return LineOutcome::Continue;
            }
        };
        let Some(cursor) = entry.cursor.as_deref().and_then(Cursor::parse) else {
            let why = "a journal entry has no valid cursor";
            self.unreadable += 1;
            locked(&self.memory).add_problem(why.to_owned());
            return LineOutcome::Continue;
        };

        if self.is_for_next_run(&cursor, pass) {
            return LineOutcome::LeaveForNextRun;
        }

        let is_first = std::mem::take(&mut pass.is_first);
        match &pass.from {
            ReadFrom::Since(_) if self.has_seen(&cursor) => return LineOutcome::Continue,
            ReadFrom::Skipping(last_read, _) if last_read.is_same_entry(&cursor) => {
                return LineOutcome::Continue;
            }
            ReadFrom::Cursor(last_read) if last_read.is_same_entry(&cursor) => {
                return LineOutcome::Continue;
            }
            ReadFrom::Cursor(_) if is_first && !pass.is_gone => {
                return LineOutcome::Stop(RunOutcome::CursorGone { has_later: true });
            }
            ReadFrom::OtherBoot(last_read) if cursor.is_of_boot(last_read.boot()) => {
                return LineOutcome::Stop(RunOutcome::Done { again: false });
            }
            ReadFrom::Cursor(last_read) | ReadFrom::OtherBoot(last_read) if is_first => {
                let (from, to) = (last_read.time(), cursor.time());
                self.report_deleted(&JournalGap {
                    from,
                    to,
                    count: None,
                });
            }
            _ => {}
        }

        if entry.is_from_kernel && entry.event.is_none() {
            self.storm.count_ignored_line(cursor.monotonic_us());
        }
        self.accept_entry(entry, &cursor, pass);

        let is_bounded = matches!(pass.from, ReadFrom::Boot | ReadFrom::OtherBoot(_));
        if let Some(skip) = self.storm.lines_to_skip()
            && Some(skip) > pass.from.skip()
            && !is_bounded
        {
            return LineOutcome::Stop(RunOutcome::Storm(cursor, skip));
        }
        LineOutcome::Continue
    }

    /// Returns whether the entry was written after journalctl started.
    fn is_for_next_run(&self, cursor: &Cursor, pass: &JournalRun<'_>) -> bool {
        let ahead_us = cursor.monotonic_us().saturating_sub(pass.started_us);
        ahead_us > 0 && ahead_us < MAX_AHEAD_US && cursor.is_of_boot(&self.boot_id)
    }

    fn has_seen(&self, cursor: &Cursor) -> bool {
        self.seen
            .as_ref()
            .is_some_and(|seen| !cursor.is_after(seen))
    }

    /// Reports an entry unless it was reported before, queues it for the spool, and advances the
    /// cursor.
    fn accept_entry(
        &mut self,
        mut entry: JournalEntry,
        cursor: &Cursor,
        pass: &mut JournalRun<'_>,
    ) {
        let is_new = !pass.is_catching_up || !self.has_seen(cursor);
        if self.unreadable + self.too_long > 0 {
            self.record_unreadable(cursor, is_new, pass.is_storing);
        }

        if is_new {
            if let Some(event) = &entry.event {
                locked(&self.memory).digest(event);
            }
            entry.event = entry.event.filter(|event| self.storm.admits(event));

            // Store the event in memory before calling `on_event`, so that its receivers can find
            // it there.
            locked(&self.memory).add_entry(entry.time, entry.event.clone());
            if let Some(event) = &entry.event {
                (pass.on_event)(event);
            }
        }

        if pass.is_storing {
            self.queue_entry(entry.event, cursor);
        }
        if is_new {
            self.seen = Some(cursor.clone());
            self.skipped_to = None;
        }
        if self.batch.len() >= MAX_BATCH_RECORDS || self.batch_bytes >= MAX_BATCH_BYTES {
            self.flush(pass);
        }
    }

    /// Counts the unreadable lines before this entry and records them as a gap in the spool.
    fn record_unreadable(&mut self, next: &Cursor, is_new: bool, is_storing: bool) {
        let (unreadable, too_long) = (self.unreadable, self.too_long);
        (self.unreadable, self.too_long) = (0, 0);
        if is_new {
            locked(&self.memory).count_unreadable(unreadable, too_long);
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

    /// Adds an event to the batch for the spool. Of entries without an event, only an occasional
    /// cursor is stored.
    fn queue_entry(&mut self, event: Option<JournalEvent>, cursor: &Cursor) {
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
    fn report_deleted(&mut self, gap: &JournalGap) {
        let why = format!(
            "the journal from {} to {} was deleted before the agent read it",
            time_or_unknown(gap.from),
            time_or_unknown(gap.to)
        );
        locked(&self.memory).add_problem(why);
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
    fn flush(&mut self, pass: &mut JournalRun<'_>) {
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
            locked(&self.memory).set_storage_error(Some(why));
            pass.is_storing = false;
            self.failures += 1;
            self.retry_at = Some(Instant::now() + pace::backoff(self.failures));
        }
    }
}

fn journalctl_error(error: &dyn std::error::Error) -> String {
    format!("{JOURNALCTL}: {}", error_chain(error))
}

fn time_or_unknown(time: Option<Timestamp>) -> String {
    time.map_or_else(|| "an unknown time".to_owned(), |time| time.to_string())
}

/// Reads the clock that journald stamps its entries with.
fn monotonic_us() -> u64 {
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from);
    now.map_or(u64::MAX, |now| {
        u64::try_from(now.as_micros()).unwrap_or(u64::MAX)
    })
}

//! Follows the journal without losing or duplicating entries, even if the agent is restarted or
//! killed.
//!
//! When the journal's [`contents`] change, `journalctl -o json` runs from the cursor of the last record
//! in the spool. The journal library is not linked, because a process that maps a journal file dies of
//! SIGBUS if the file is truncated or its disk fails. journalctl is not kept running, because that
//! would cost several MiB.
//!
//! Reading a journal during writes has two races that lose lines. Both are handled here:
//! - journalctl searches for each program's next entry in turn. If two programs write between two
//!   searches, only the later entry is found. Entries written after journalctl started are
//!   therefore left for the next run.
//! - journalctl can miss a file that journald is rotating. So the files are listed before it starts
//!   and again at its first line. If the lists differ, it runs again.
//!
//! The exception is a storm of kernel lines, whose repeats are only counted: see [`storm`].
//!
//! This module does not send the entries. It stores them in the spool, the agent's on-disk event
//! queue.

mod contents;
mod cursor;
mod history;
mod memory;
mod pace;
mod reader;
mod settings;
mod storm;

use std::io::{self, PipeReader, PipeWriter};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use facts::journal::{Journal, JournalEvent};
use facts::parse::journal::{JournalEntry, attribute_volume, parse_line};
use facts::report::reading::Reading;
use facts::text::Unreadable;

use crate::host::dir_watcher::{DirWatcher, WaitOutcome, pause};
use crate::process::cost;
use crate::process::lock::locked;
use crate::source::journal::volume_name_file;
use crate::spool::{RecordKind, Spool, SpoolItem};

use contents::Contents;
use memory::{JournalMemory, MAX_SHOWN};
use reader::JournalReader;
pub(crate) use settings::JournalSettings;

/// Maximum time between two checks of the journal's files, in case a change notification is missed.
const MAX_WAIT: Duration = Duration::from_secs(60);
const STACK_BYTES: usize = 512 << 10;

/// A shared handle to the spool (the on-disk event queue). Writes wait for the disk, so lock it
/// only on a blocking thread.
pub(crate) type SharedSpool = Arc<Mutex<Spool>>;

/// A shared handle to the recent journal events and the status of the journal reader.
#[derive(Debug, Clone)]
pub(crate) struct View(Arc<Mutex<JournalMemory>>);

impl View {
    /// Returns the newest [`MAX_SHOWN`] events, older signs of distress, and any problems with
    /// reading the journal.
    pub(crate) fn reading(&self) -> Reading<Journal> {
        locked(&self.0).reading(Instant::now())
    }

    /// Returns when the last completed read started.
    pub(crate) fn last_read_at(&self) -> Option<Instant> {
        locked(&self.0).last_read_at()
    }
}

/// A guard that stops the journal-following thread when dropped.
#[derive(Debug)]
pub(crate) struct Stopper {
    _pipe: PipeWriter,
}

/// Follows one journal on its own thread, because it waits for the disk and for journalctl.
#[derive(Debug)]
pub(crate) struct Follower {
    reader: JournalReader,
    changes: DirWatcher,
    stop: PipeReader,
}

impl Follower {
    /// Resumes after the last entry in `spool`, and stores all new events in it. If it is empty or
    /// missing, starts at this boot's newest entries.
    pub(crate) fn new(
        settings: JournalSettings,
        spool: Option<SharedSpool>,
    ) -> io::Result<(Self, View, Stopper)> {
        let memory = Arc::new(Mutex::new(JournalMemory::default()));
        if let Some(spool) = &spool {
            let events = newest_events(&mut locked(spool));
            locked(&memory).preload(events);
        }

        let (stop, pipe) = io::pipe()?;
        let follower = Self {
            reader: JournalReader::new(settings, spool, Arc::clone(&memory)),
            changes: DirWatcher::new()?,
            stop,
        };
        Ok((follower, View(memory), Stopper { _pipe: pipe }))
    }

    /// Starts the thread. `on_event` receives each new event once. It runs on that thread and may
    /// block: new entries wait in the journal.
    pub(crate) fn spawn(
        mut self,
        mut on_event: impl FnMut(&JournalEvent) + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let thread = Builder::new().name("journal".to_owned());
        thread.stack_size(STACK_BYTES).spawn(move || {
            let memory = self.reader.memory();
            let followed = catch_unwind(AssertUnwindSafe(|| self.run(&mut on_event)));
            if followed.is_err() {
                let why = "following the journal panicked; this is a bug in quorate-agent";
                let mut memory = locked(&memory);
                memory.end_read();
                memory.fail(why.to_owned());
            }
        })
    }

    fn run(&mut self, on_event: &mut dyn FnMut(&JournalEvent)) {
        self.reader.read_history();

        let (mut failures, mut contents) = (0, Contents::new());
        let (mut pace, mut last) = (pace::Pace::default(), Instant::now());
        let memory = self.reader.memory();
        loop {
            locked(&memory).note_progress();
            self.changes.watch(&self.reader.dirs());
            // Clear pending notifications before the read. A later write is then either included in
            // this read or triggers the next one.
            self.changes.drain();
            let earlier = std::mem::replace(&mut contents, contents::read(&self.reader.dirs()));

            let (began, cpu_before) = (Instant::now(), cost::cpu_time_spent());
            let (spacing, again) = match self.reader.read_new(on_event) {
                Ok(again) => {
                    failures = 0;
                    let cpu = cost::cpu_time_spent().saturating_sub(cpu_before);
                    (pace.pause_after_read(cpu, began - last), again)
                }
                Err(why) => {
                    failures += 1;
                    locked(&memory).fail(why);
                    (pace::backoff(failures), true)
                }
            };
            locked(&memory).end_read();
            last = began;

            if pause(&self.stop, spacing) == WaitOutcome::Stopped {
                return;
            }
            // journald counts an entry before journalctl can find it by all its fields. So after a
            // new entry, the next write is read too, whoever makes it.
            let is_settled = contents == earlier;
            if !again && self.wait_until_read_is_due(&contents, is_settled) == WaitOutcome::Stopped
            {
                return;
            }
        }
    }

    /// Waits for a reason to run journalctl. `known` is from before the last read.
    fn wait_until_read_is_due(&mut self, known: &Contents, is_settled: bool) -> WaitOutcome {
        // Entries without files mean that journalctl looks in other places than the agent.
        let sees_files = !known.is_empty() || !self.reader.has_seen_entries();
        let (memory, dirs) = (self.reader.memory(), self.reader.dirs());
        loop {
            let max_wait = MAX_WAIT.min(self.reader.until_retry());
            let outcome = self.changes.wait(&self.stop, max_wait);
            let may_skip = match outcome {
                WaitOutcome::Changed => is_settled && !max_wait.is_zero(),
                WaitOutcome::TimeOut => max_wait == MAX_WAIT,
                WaitOutcome::Stopped => false,
            };

            self.changes.drain();
            let checked = Instant::now();
            let is_current = may_skip
                && sees_files
                && *known == contents::read(&dirs)
                && locked(&memory).mark_current_at(checked);
            if !is_current {
                return outcome;
            }
        }
    }
}

/// Returns the newest journal events in the spool, so that the report is not empty after a restart.
fn newest_events(spool: &mut Spool) -> Vec<JournalEvent> {
    let from = spool.next_number().saturating_sub(MAX_SHOWN as u64);
    // Ignore a read error: it loses nothing, because the events stay on disk.
    let items = spool.read_from(from, MAX_SHOWN).unwrap_or_default();

    let mut events = Vec::new();
    for item in items {
        if let SpoolItem::Record(record) = item
            && record.kind == RecordKind::Journal
            && let Ok(mut event) = serde_json::from_str::<JournalEvent>(&record.json)
        {
            event.cursor = record.cursor;
            events.push(event);
        }
    }
    events
}

/// Parses one line of journalctl's output, and looks up the volume that it is about.
fn parse_entry(line: &str) -> Result<JournalEntry, Unreadable> {
    let mut entry = parse_line(line)?;
    if let Some(event) = &mut entry.event {
        attribute_volume(event, |device| {
            std::fs::read_to_string(Path::new("/").join(volume_name_file(device))).ok()
        });
    }
    Ok(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    mod as_root;
}

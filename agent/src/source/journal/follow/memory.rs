//! The journal state that is kept in memory and shown in a report.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use facts::journal::{Digest, Journal, JournalEvent, LastEntries, track_standing};
use facts::report::read_error::ReadError;
use facts::report::reading::{ReadProblem, Reading};
use jiff::Timestamp;

/// Maximum number of journal events kept in memory. Older ones are only in the on-disk queue.
pub(super) const MAX_SHOWN: usize = 500;
/// Maximum number of problems kept. The oldest are dropped.
const MAX_PROBLEMS: usize = 20;
/// Time without progress after which a journal read counts as hung. Waiting for journalctl times
/// out sooner, so the cause is then the disk.
const TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const SOURCE: &str = "journal";

#[derive(Debug, Default)]
enum JournalStatus {
    #[default]
    NeverHeard,
    Absent,
    Failed(ReadError),
    Known(Timestamp),
}

#[derive(Debug, Default)]
pub(super) struct JournalMemory {
    state: JournalStatus,
    /// When the current read last made progress.
    progress_at: Option<Instant>,
    /// When the current read started. `last_read_at` is the same for the last completed read.
    began: Option<Instant>,
    last_read_at: Option<Instant>,
    /// The journal summary, with counts and times only. Its events are kept separately in `events`,
    /// where dropping the oldest is cheap.
    journal: Journal,
    events: VecDeque<JournalEvent>,
    /// The dropped events that are still in effect. A failure often floods the journal.
    older: Vec<JournalEvent>,
    digest: Digest,
    problems: VecDeque<ReadProblem>,
    warning: Option<String>,
    storage_error: Option<String>,
}

impl JournalMemory {
    /// Fills the list with events that an earlier run of the agent has stored.
    pub(super) fn preload(&mut self, events: Vec<JournalEvent>) {
        for event in events {
            self.journal.witness(event.time);
            self.push_event(event);
        }
    }

    /// Rebuilds the node's symptoms and its record of failures from `history` and the events in
    /// memory.
    pub(super) fn digest_history(
        &mut self,
        mut history: Vec<JournalEvent>,
        last_entries: &LastEntries,
    ) {
        history.extend(self.events.iter().cloned());
        self.digest = Digest::of_history(history, last_entries);
    }

    /// Adds a line to the symptoms and the record, whether or not it is stored.
    pub(super) fn digest(&mut self, event: &JournalEvent) {
        self.digest.add(event);
    }

    /// Counts a journal entry from a monitored program, and stores its event if it has one.
    pub(super) fn add_entry(&mut self, time: Option<Timestamp>, event: Option<JournalEvent>) {
        self.journal.count(time, event.is_some());
        if let Some(event) = event {
            self.push_event(event);
        }
    }

    /// Appends an event. If the list is full, the oldest is dropped, unless it is still in effect.
    fn push_event(&mut self, event: JournalEvent) {
        if self.events.len() >= MAX_SHOWN
            && let Some(oldest) = self.events.pop_front()
        {
            track_standing(&mut self.older, oldest);
            self.journal.events_dropped += 1;
        }
        self.events.push_back(event);
    }

    pub(super) fn count_unreadable(&mut self, unreadable: u64, too_long: u64) {
        self.journal.entries_unreadable += unreadable;
        self.journal.lines_too_long += too_long;
    }

    /// Records a problem to show with the events. Consecutive duplicates are stored once.
    pub(super) fn add_problem(&mut self, why: String) {
        if self.problems.back().is_some_and(|last| last.why == why) {
            return;
        }
        if self.problems.len() >= MAX_PROBLEMS {
            self.problems.pop_front();
        }
        self.problems.push_back(ReadProblem::whole(SOURCE, why));
    }

    /// Records that a read has started or made progress.
    pub(super) fn note_progress(&mut self) {
        let now = Instant::now();
        self.progress_at = Some(now);
        self.began.get_or_insert(now);
    }

    /// Records that the read has ended.
    pub(super) fn end_read(&mut self) {
        self.progress_at = None;
        self.began = None;
    }

    pub(super) fn last_read_at(&self) -> Option<Instant> {
        self.last_read_at
    }

    /// Records that the current read has succeeded.
    pub(super) fn set_known(&mut self) {
        self.last_read_at = self.began.or(self.last_read_at);
        self.state = JournalStatus::Known(Timestamp::now());
    }

    /// Records that nothing was written until `at`. Returns `false` unless the last read succeeded.
    pub(super) fn mark_current_at(&mut self, at: Instant) -> bool {
        let is_known = matches!(self.state, JournalStatus::Known(_));
        if is_known {
            self.last_read_at = Some(at);
            self.state = JournalStatus::Known(Timestamp::now());
        }
        is_known
    }

    pub(super) fn set_absent(&mut self) {
        self.state = JournalStatus::Absent;
    }

    pub(super) fn fail(&mut self, why: String) {
        self.state = JournalStatus::Failed(ReadError::other(why));
    }

    /// Records a warning from a journalctl run that succeeded, such as an unreadable journal file.
    pub(super) fn set_warning(&mut self, warning: String) {
        self.warning = Some(warning).filter(|warning| !warning.is_empty());
    }

    /// Records why events cannot be stored on disk. `None` clears the problem.
    pub(super) fn set_storage_error(&mut self, why: Option<String>) {
        self.storage_error = why;
    }

    /// Returns the journal's summary for the report, or a timeout if the current read is stuck.
    pub(super) fn reading(&self, now: Instant) -> Reading<Journal> {
        let hangs_for = self
            .progress_at
            .map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        if hangs_for >= TIMEOUT {
            let why = format!(
                "reading the journal is stuck for {} s: check for a hanging disk",
                hangs_for.as_secs()
            );
            return Reading::Failed(ReadError::timeout(why));
        }

        match &self.state {
            JournalStatus::NeverHeard => Reading::NeverHeard,
            JournalStatus::Absent => Reading::Absent,
            JournalStatus::Failed(error) => Reading::Failed(error.clone()),
            JournalStatus::Known(at) => Reading::Known {
                value: self.summary(),
                at: *at,
                problems: self.all_problems(),
            },
        }
    }

    fn summary(&self) -> Journal {
        let mut journal = self.journal.clone();
        journal.events = self.older.iter().chain(&self.events).cloned().collect();
        self.digest.write_to(&mut journal);
        journal
    }

    fn all_problems(&self) -> Vec<ReadProblem> {
        let mut problems: Vec<ReadProblem> = self.problems.iter().cloned().collect();
        for why in self.warning.iter().chain(&self.storage_error) {
            problems.push(ReadProblem::whole(SOURCE, why.clone()));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_files_renew_only_a_successful_read() {
        let (mut shown, now) = (JournalMemory::default(), Instant::now());
        shown.fail("no journal".to_owned());
        assert!(!shown.mark_current_at(now));
        shown.set_known();
        assert!(shown.mark_current_at(now));
        assert_eq!(shown.last_read_at(), Some(now));
    }

    #[test]
    fn failure_outlasts_the_flood_that_it_causes() {
        use facts::journal::Meaning;
        let mut shown = JournalMemory::default();
        shown.set_known();
        let mut log = |meaning: Option<Meaning>, times| {
            let event = JournalEvent {
                meaning,
                ..JournalEvent::default()
            };
            (0..times).for_each(|_| shown.add_entry(None, Some(event.clone())));
            let reading = shown.reading(Instant::now());
            reading
                .known()
                .unwrap()
                .failure(&Meaning::PmxcfsFailed)
                .is_some()
        };
        assert!(log(Some(Meaning::PmxcfsFailed), 1));
        assert!(log(None, 2 * MAX_SHOWN));
        assert!(!log(Some(Meaning::PmxcfsRestarts), 1));
        assert!(!log(None, 2 * MAX_SHOWN));
    }

    #[test]
    fn stalled_read_is_reported_as_failed() {
        for was_known in [false, true] {
            let mut shown = JournalMemory::default();
            if was_known {
                shown.set_known();
            }
            let before = shown.reading(Instant::now());
            shown.note_progress();
            let now = Instant::now();
            assert_eq!(shown.reading(now), before);
            let late = now + TIMEOUT;
            assert!(
                matches!(shown.reading(late), Reading::Failed(error) if error.detail.contains("hanging"))
            );
            shown.end_read();
            assert_eq!(
                shown.reading(late),
                before,
                "between two looks nothing hangs"
            );
        }
    }

    #[test]
    fn flood_ends_no_alarm() {
        use facts::journal::Meaning::{CardHung, CardIsBack, WatchdogIsFed, WatchdogNear};
        let mut shown = JournalMemory::default();
        shown.set_known();

        for (meaning, card, expected) in [
            (WatchdogNear, "", vec![WatchdogNear]),
            (CardHung, "eno1", vec![WatchdogNear, CardHung]),
            (WatchdogIsFed, "", vec![CardHung]),
            (CardIsBack, "eno1", vec![CardHung, CardIsBack]),
        ] {
            shown.push_event(JournalEvent {
                meaning: Some(meaning),
                card: facts::name::IfaceName::new(card).ok(),
                ..JournalEvent::default()
            });
            for _ in 0..2 * MAX_SHOWN {
                shown.push_event(JournalEvent::default());
            }

            let reading = shown.reading(Instant::now());
            let active_events = reading.known().unwrap().active_events();
            let meanings = active_events.iter().filter_map(|line| line.meaning.clone());
            assert_eq!(Vec::from_iter(meanings), expected);
        }
    }
}

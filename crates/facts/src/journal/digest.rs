//! Condenses a node's journal, line by line, into its symptoms and its record.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::symptom::{Symptom, Symptoms};
use super::{Daemon, Ending, Journal, JournalEvent, Meaning, Mishap, Record, boot_end, boots};

/// The time of the last entry of each boot, by its id.
pub type LastEntries = BTreeMap<String, Timestamp>;

/// The state from which [`Journal::symptoms`] and [`Journal::record`] follow. Its size is bounded.
#[derive(Debug, Default)]
pub struct Digest {
    symptoms: Symptoms,
    record: Record,
    boot_id: Option<String>,
    past_boots: BTreeSet<String>,
    /// The uptimes up to which the history had the kernel's lines, and the others.
    kernel_read_ms: Option<u64>,
    others_read_ms: Option<u64>,
    is_shutting_down: bool,
    /// The daemons that systemd is stopping. Their failures are part of planned work.
    stopping: BTreeSet<Daemon>,
}

impl Digest {
    /// Builds a digest from the lines of several boots, in any order and with duplicates. A boot's
    /// end is classified only if `last_entries` has it, which promises that `lines` hold all signs
    /// of a shutdown.
    pub fn of_history(mut lines: Vec<JournalEvent>, last_entries: &LastEntries) -> Self {
        sort_by_boot_and_uptime(&mut lines);
        lines.dedup_by(|line, before| line.cursor.is_some() && line.cursor == before.cursor);

        let mut digest = Self::default();
        if !last_entries.is_empty() {
            let first = lines.iter().find(|line| !line.is_from_kernel());
            digest.record.since = first.and_then(|line| line.time);
        }

        let mut before: &[JournalEvent] = &[];
        for boot in boots(&lines) {
            digest.record_boot_end(before, boot, last_entries);
            for line in boot {
                digest.process_line(line);
            }
            before = boot;
        }

        for line in before {
            *digest.history_uptime_ms_mut(line) = line.uptime_ms;
        }
        digest
    }

    /// Adds a live journal line, unless it was already processed as part of the history.
    pub fn add(&mut self, line: &JournalEvent) {
        let boot_id = line.boot_id.as_ref();
        let is_of_past_boot = boot_id.is_some_and(|id| self.past_boots.contains(id));
        let was_read = line.boot_id == self.boot_id
            && line.uptime_ms.is_some()
            && line.uptime_ms <= *self.history_uptime_ms_mut(line);

        if !is_of_past_boot && !was_read {
            self.process_line(line);
        }
    }

    /// Copies the symptoms and the record into `journal`.
    pub fn write_to(&self, journal: &mut Journal) {
        journal.symptoms = self.symptoms.list();
        journal.record = self.record.clone();
    }

    /// Returns the symptom that an added line belongs to.
    pub fn symptom_of(&self, line: &JournalEvent) -> Option<Symptom> {
        self.symptoms.find(line)
    }

    /// Whether the node is shutting down, or systemd is stopping the daemon that the line is about.
    pub fn is_planned_work(&self, line: &JournalEvent) -> bool {
        let daemon = line.daemon;
        self.is_shutting_down || daemon.is_some_and(|daemon| self.stopping.contains(&daemon))
    }

    /// Returns the uptime up to which the history covered this line's source: the kernel, or all
    /// other programs.
    fn history_uptime_ms_mut(&mut self, line: &JournalEvent) -> &mut Option<u64> {
        if line.is_from_kernel() {
            &mut self.kernel_read_ms
        } else {
            &mut self.others_read_ms
        }
    }

    /// Updates the boot and shutdown state, the symptoms and the record from one line. A daemon's
    /// failure during a planned stop is ignored.
    fn process_line(&mut self, line: &JournalEvent) {
        let is_banner_without_id = line.boot_id.is_none() && line.means(&Meaning::Started);
        if line.boot_id != self.boot_id || is_banner_without_id {
            self.begin_boot(line);
        }

        match (&line.meaning, line.daemon) {
            (Some(Meaning::ShutdownAsked), _) => self.is_shutting_down = true,
            (Some(Meaning::DaemonStopping), Some(daemon)) => {
                self.stopping.insert(daemon);
            }
            (Some(Meaning::DaemonStopped | Meaning::DaemonStarted), Some(daemon)) => {
                self.stopping.remove(&daemon);
            }
            _ => {}
        }

        if line.is_daemon_failure() && self.is_planned_work(line) {
            return;
        }
        self.symptoms.add(line);
        self.add_to_record(line);
    }

    /// Records a loss of quorum, planned stop, daemon crash or card hang, or ends the node's
    /// absence when it regains quorum.
    fn add_to_record(&mut self, line: &JournalEvent) {
        let Some(time) = line.time else {
            return;
        };

        let mishap = match (&line.meaning, line.daemon, &line.card) {
            (Some(Meaning::QuorumGained), ..) if !self.is_shutting_down => {
                return self.record.end_absence(time);
            }
            (Some(Meaning::ShutdownAsked), ..) => Mishap::Planned,
            (Some(Meaning::DaemonStopping), ..) if line.is_about_quorum_daemon() => Mishap::Planned,
            (Some(Meaning::QuorumLost), ..) => Mishap::DropOut,
            (Some(Meaning::DaemonCrashed), Some(daemon), _) => Mishap::DaemonCrash(daemon),
            (Some(Meaning::CardHung), _, Some(card)) => Mishap::CardHang(card.clone()),
            _ => return,
        };
        if !mishap.is_absence() || self.record.open_absence().is_none() {
            self.record.add(mishap, time, Some(line));
        }
    }

    /// Resets the per-boot state at the first line of a new boot.
    fn begin_boot(&mut self, first: &JournalEvent) {
        if first.boot_id != self.boot_id {
            let before = std::mem::replace(&mut self.boot_id, first.boot_id.clone());
            self.past_boots.extend(before);
        }
        if let Some(time) = first.time {
            self.record.end_absence(time);
        }

        self.symptoms = Symptoms::default();
        (self.kernel_read_ms, self.others_read_ms) = (None, None);
        self.is_shutting_down = false;
        self.stopping.clear();
    }

    /// Adds a record entry if the boot with these `lines` ended without a shutdown. `next` holds
    /// the lines of the following boot.
    fn record_boot_end(
        &mut self,
        lines: &[JournalEvent],
        next: &[JournalEvent],
        known: &LastEntries,
    ) {
        // The kernel's lines can reach further back than those that show a shutdown.
        let of_service = lines.iter().find(|line| !line.is_from_kernel());
        let Some(last_entry) = of_service.and_then(|line| known.get(line.boot_id.as_ref()?)) else {
            return;
        };

        let end = boot_end(lines, Some(*last_entry), next);
        let mishap = match end.ending {
            Ending::ShutDown => return,
            Ending::Fenced(_) | Ending::ProbablyFenced(_) => Mishap::Fenced,
            Ending::Crashed => Mishap::KernelCrash,
            Ending::NoTrace => Mishap::NoTrace,
        };

        // The end of a node that was already out belongs to that absence.
        match self.record.open_absence() {
            Some(absence) if mishap != Mishap::KernelCrash => {
                if absence.mishap == Mishap::DropOut && mishap == Mishap::Fenced {
                    absence.mishap = mishap;
                }
            }
            _ => self.record.add(mishap, *last_entry, end.evidence),
        }
    }
}

/// Sorts by boot and by uptime, because the clock can be wrong early in a boot.
fn sort_by_boot_and_uptime(lines: &mut [JournalEvent]) {
    let mut ends: BTreeMap<Option<String>, Option<Timestamp>> = BTreeMap::new();
    for line in lines.iter() {
        let end = ends.entry(line.boot_id.clone()).or_default();
        *end = line.time.max(*end);
    }

    lines.sort_by_key(|line| (ends.get(&line.boot_id).copied(), line.uptime_ms, line.time));
}

impl Journal {
    /// Computes the journal's symptoms and record from its events and the older lines in `history`.
    pub fn digest(&mut self, mut history: Vec<JournalEvent>, last_entries: &LastEntries) {
        history.extend(self.events.iter().cloned());
        Digest::of_history(history, last_entries).write_to(self);
    }
}

#[cfg(test)]
mod tests;

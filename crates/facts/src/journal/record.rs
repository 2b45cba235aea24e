//! A node's record: its abrupt ends, drop-outs, crashes of daemons and hangs of cards in the last 30
//! days. Only a comparison with its peers' records shows which of them were its own fault.

use std::mem::discriminant;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Daemon, JournalEvent};
use crate::name::IfaceName;

pub const RECORD_DAYS: i64 = 30;
/// The maximum number of entries of one kind. The newest are kept.
const MAX_OF_A_KIND: usize = 30;
/// Lines of one kind that follow each other this closely are one occasion.
const ONE_OCCASION: SignedDuration = SignedDuration::from_mins(10);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mishap {
    /// The HA watchdog reset the node.
    Fenced,
    KernelCrash,
    /// The journal ends without a reason.
    NoTrace,
    /// The node lost quorum while it ran.
    DropOut,
    DaemonCrash(Daemon),
    CardHang(IfaceName),
    /// A shutdown, or a stop of corosync or pmxcfs. It never counts, but explains what the peers saw.
    Planned,
}

impl Mishap {
    /// Whether the node was out of the cluster.
    pub fn is_absence(&self) -> bool {
        !matches!(self, Self::DaemonCrash(_) | Self::CardHang(_))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordEntry {
    pub mishap: Mishap,
    pub at: Timestamp,
    /// When the node was back, or the time of the occasion's last line. `None` while the node is out.
    pub until: Option<Timestamp>,
    /// The first line of the text that shows it. Empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub quote: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The time from which no absence is missing. `None` if the history was not read.
    pub since: Option<Timestamp>,
    /// The oldest come first.
    pub entries: Vec<RecordEntry>,
}

impl Record {
    /// Returns the end of the boot before this one, unless that was a shutdown.
    pub fn abrupt_end_before(&self, booted_at: Timestamp) -> Option<&RecordEntry> {
        self.entries.iter().rfind(|entry| {
            matches!(
                entry.mishap,
                Mishap::Fenced | Mishap::KernelCrash | Mishap::NoTrace
            ) && entry.until.is_none_or(|back| back >= booted_at)
        })
    }

    pub fn is_empty(&self) -> bool {
        self.since.is_none() && self.entries.is_empty()
    }

    /// Returns the entry for the node's current absence from the cluster, if it is still out.
    pub(super) fn open_absence(&mut self) -> Option<&mut RecordEntry> {
        self.entries.iter_mut().rfind(|entry| entry.until.is_none())
    }

    /// Marks every open entry as ended at `time`, because the node is back in the cluster.
    pub(super) fn end_absence(&mut self, time: Timestamp) {
        for entry in &mut self.entries {
            entry.until.get_or_insert(time);
        }
    }

    /// Adds an entry, or extends the last one of its kind. An absence stays open until
    /// [`Self::end_absence`].
    pub(super) fn add(&mut self, mishap: Mishap, at: Timestamp, line: Option<&JournalEvent>) {
        let until = (!mishap.is_absence()).then_some(at);
        // Each end of a boot is an occasion of its own.
        let can_extend = !mishap.is_absence() || mishap == Mishap::DropOut;
        if can_extend
            && let Some(last) = self
                .entries
                .iter_mut()
                .rfind(|entry| entry.mishap == mishap)
            && let Some(ended) = last.until
            && at.duration_since(ended) <= ONE_OCCASION
        {
            last.until = until;
            return;
        }

        self.evict_old_entries(&mishap, at);
        let quote = line.and_then(|line| line.message.lines().next());
        self.entries.push(RecordEntry {
            mishap,
            at,
            until,
            quote: quote.unwrap_or_default().to_owned(),
        });
    }

    /// Drops entries older than [`RECORD_DAYS`], and the oldest one of this kind if the kind is at
    /// its limit.
    fn evict_old_entries(&mut self, mishap: &Mishap, now: Timestamp) {
        let is_alike = |entry: &RecordEntry| discriminant(&entry.mishap) == discriminant(mishap);
        let alike = self.entries.iter().filter(|entry| is_alike(entry)).count();
        if alike >= MAX_OF_A_KIND
            && let Some(oldest) = self.entries.iter().position(is_alike)
        {
            let dropped = self.entries.remove(oldest);
            if dropped.mishap.is_absence() && self.since.is_some() {
                self.since = self.since.max(dropped.until);
            }
        }

        self.entries.retain(|entry| {
            let ended = entry.until.unwrap_or(now);
            now.duration_since(ended).as_hours() < RECORD_DAYS * 24
        });
    }
}

//! Journal entries from the kernel and the services of Proxmox VE, each with its time, its meaning
//! and its text as evidence.

mod daemon;
mod digest;
mod distress;
mod ending;
mod exit;
mod meaning;
pub mod past;
mod record;
mod returned_frame;
mod standing;
mod symptom;
mod tally;
#[cfg(test)]
mod testing;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::IfaceName;

pub use daemon::Daemon;
pub use digest::{Digest, LastEntries};
pub use distress::{DISTRESS_MINUTES, track_distress};
pub use ending::{BootEnd, Ending, FenceCause, boot_end, boots};
pub use meaning::Meaning;
pub use record::{Mishap, RECORD_DAYS, Record, RecordEntry};
pub use returned_frame::ReturnedFrame;
pub use standing::track_standing;
pub use symptom::{Certainty, Symptom, SymptomKind};
pub use tally::{MAX_SHAPES, RECENT_MINUTES, Repeat, Tally};

/// The maximum number of events per journal. The newest are kept.
pub const MAX_EVENTS: usize = 5_000;
/// How many characters of a message are kept as evidence.
pub const MAX_MESSAGE_CHARS: usize = 500;
/// syslog's levels `err` and `warning`.
pub(crate) const ERROR: u8 = 3;
pub(crate) const WARNING: u8 = 4;

/// The relevant part of one node's systemd journal. A missing event proves something only between
/// the times `first` and `last`, and only if no events were dropped.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Journal {
    /// The number of entries from all programs.
    pub entries_read: u64,
    /// Entries unrelated to quorum, which are only counted.
    pub entries_of_others: u64,
    /// Entries, or lines where an entry should be, that could not be read.
    pub entries_unreadable: u64,
    /// Lines skipped because they exceed the length limit.
    pub lines_too_long: u64,
    /// The number of old events dropped to stay within [`MAX_EVENTS`].
    pub events_dropped: u64,
    /// The times of the oldest and newest entry from any program.
    pub first: Option<Timestamp>,
    pub last: Option<Timestamp>,
    /// The relevant entries, oldest first.
    pub events: Vec<JournalEvent>,
    /// The lines of this boot that speak against the node, the most telling first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<Symptom>,
    #[serde(default, skip_serializing_if = "Record::is_empty")]
    pub record: Record,
}

impl Journal {
    /// Counts an entry that was read.
    pub fn count(&mut self, time: Option<Timestamp>, is_event: bool) {
        self.entries_read += 1;
        self.entries_of_others += u64::from(!is_event);
        self.witness(time);
    }

    /// Extends the time span `first` to `last` to an entry with this time.
    pub fn witness(&mut self, time: Option<Timestamp>) {
        self.first = self.first.or(time);
        self.last = time.or(self.last);
    }
}

/// One journal entry that is kept.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct JournalEvent {
    pub time: Option<Timestamp>,
    /// The time since the boot. Unlike `time`, it never jumps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uptime_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot_id: Option<String>,
    /// The journal's unique id for the entry, used to detect duplicates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// The program's syslog identifier, such as `kernel` or `corosync`.
    pub identifier: Option<String>,
    /// syslog's level: 0 emergency … 7 debug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u8>,
    /// The entry's text, truncated to [`MAX_MESSAGE_CHARS`].
    pub message: String,
    /// The entry's classification. `None` if no monitoring rule looks for such an entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub meaning: Option<Meaning>,
    /// The network card that the entry refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub card: Option<IfaceName>,
    /// The disk (`sda`, `nvme0`, `ata3`) or the bus address that a kernel line names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// The daemon whose start, stop or crash the entry reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub daemon: Option<Daemon>,
}

impl JournalEvent {
    /// Whether the entry was classified as `meaning`.
    pub fn means(&self, meaning: &Meaning) -> bool {
        self.meaning.as_ref() == Some(meaning)
    }

    pub fn is_from_kernel(&self) -> bool {
        self.identifier.as_deref() == Some("kernel")
    }

    /// Whether the priority is `err` or worse.
    pub fn is_error(&self) -> bool {
        self.priority.is_some_and(|level| level <= ERROR)
    }

    pub fn is_daemon_failure(&self) -> bool {
        self.means(&Meaning::DaemonCrashed) || self.means(&Meaning::DaemonFailed)
    }

    /// Whether the entry reports a start, stop or crash of corosync or pmxcfs.
    pub fn is_about_quorum_daemon(&self) -> bool {
        matches!(self.daemon, Some(Daemon::Corosync | Daemon::Pmxcfs))
    }

    /// Whether the line reports a fault of the node's hardware, kernel or daemons, and no user can
    /// have forged it.
    pub fn is_fault(&self) -> bool {
        matches!(
            self.meaning,
            Some(
                Meaning::DaemonCrashed
                    | Meaning::DaemonFailed
                    | Meaning::KernelFault
                    | Meaning::MachineCheck
                    | Meaning::StorageError
                    | Meaning::StorageFailure
                    | Meaning::CardHung
                    | Meaning::CardError
                    | Meaning::HungTask
                    | Meaning::OutOfMemory
                    | Meaning::CorrectedError
            )
        )
    }
}

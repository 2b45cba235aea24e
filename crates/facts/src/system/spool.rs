//! The state of the spool, where the agent stores events until a collector has them.

use serde::{Deserialize, Serialize};

/// The size and loss counters of an agent's spool, its on-disk queue of undelivered events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpoolState {
    /// A hexadecimal id generated when the queue is created. Record numbers are comparable only
    /// within one id.
    pub id: String,
    /// The number of the oldest stored record; `last` is that of the newest. `None` while there is
    /// none.
    pub first: Option<u64>,
    pub last: Option<u64>,
    pub bytes: u64,
    pub max_bytes: u64,
    /// The number of records dropped before delivery because the queue was full.
    pub records_dropped: u64,
    /// How often the queue was full and had to drop records.
    pub overflows: u64,
    /// The number of records found damaged when the queue was opened.
    pub records_damaged: u64,
    /// The bytes of an unfinished write, after a kill or a power loss, that were removed when the
    /// queue was opened. They had not been delivered yet, and journal entries are read again.
    pub bytes_cut: u64,
    /// Oversized records that were replaced with a placeholder.
    pub records_left_out: u64,
    /// The reason why the queue's file currently cannot be written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_written: Option<String>,
}

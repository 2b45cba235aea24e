//! The state of the spool, where the agent stores events until a collector has them.

use serde::{Deserialize, Serialize};

/// The state of one agent's spool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpoolState {
    /// A hexadecimal id generated with the spool. Record numbers of different spools are unrelated.
    pub id: String,
    /// The oldest and the newest record kept; `None` while there is none.
    pub first: Option<u64>,
    pub last: Option<u64>,
    pub bytes: u64,
    pub max_bytes: u64,
    /// Records dropped before delivery because the spool was full.
    pub records_dropped: u64,
    /// How often records were dropped.
    pub overflows: u64,
    /// Records found damaged when the spool was opened.
    pub records_damaged: u64,
    /// Bytes of an unfinished write, after a kill or a power loss, that were removed when the spool
    /// was opened. They had not been delivered yet, and journal entries are read again.
    pub bytes_cut: u64,
    /// Oversized records that were replaced with a placeholder.
    pub records_left_out: u64,
    /// The reason why the spool currently cannot be written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_written: Option<String>,
}

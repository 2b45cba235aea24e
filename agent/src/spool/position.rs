//! Stores the number of the last record that the collector has acknowledged, in a small file.
//!
//! The file is written only occasionally. An outdated number is safe: records are sent again and
//! the collector skips them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::hex::to_hex;

const BETWEEN_WRITES: Duration = Duration::from_secs(5);
const FILE: &str = "acknowledged";

#[derive(Debug)]
pub(super) struct AckPosition {
    path: PathBuf,
    /// The id of the queue that the position belongs to. A file with a different id is ignored,
    /// because record numbers are per queue.
    spool: String,
    up_to: u64,
    written: u64,
    written_at: Option<Instant>,
}

impl AckPosition {
    pub(super) fn load(dir: &Path, spool: &[u8; 16]) -> Self {
        let (path, spool) = (dir.join(FILE), to_hex(spool));
        let up_to = read_saved_position(&path, &spool).unwrap_or(0);
        Self {
            path,
            spool,
            up_to,
            written: up_to,
            written_at: None,
        }
    }

    pub(super) fn up_to(&self) -> u64 {
        self.up_to
    }

    /// Raises the acknowledged number, and writes the file unless that was done recently.
    pub(super) fn advance(&mut self, up_to: u64, now: Instant) -> io::Result<()> {
        self.up_to = self.up_to.max(up_to);
        let is_recent = |at: Instant| now.saturating_duration_since(at) < BETWEEN_WRITES;
        if self.written_at.is_some_and(is_recent) {
            return Ok(());
        }
        self.written_at = Some(now);
        self.write()
    }

    /// Writes the position to its file if it has changed. The file is not synced, so after a power
    /// cut it can be outdated or empty.
    pub(super) fn write(&mut self) -> io::Result<()> {
        if self.written == self.up_to {
            return Ok(());
        }
        let new = self.path.with_extension("new");
        fs::write(&new, format!("{} {}\n", self.spool, self.up_to))?;
        fs::rename(&new, &self.path)?;
        self.written = self.up_to;
        Ok(())
    }
}

fn read_saved_position(path: &Path, spool: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let (id, number) = text.trim().split_once(' ')?;
    number.parse().ok().filter(|_| id == spool)
}

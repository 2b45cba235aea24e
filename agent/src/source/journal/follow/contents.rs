//! Tells whether a write to the journal can concern the agent, without starting journalctl.
//!
//! Most writes are lines of other programs, and a run of journalctl that finds nothing costs more than
//! ten seconds of all other sources. A journal file has an index of its values, each with the number of
//! its entries (systemd 257, docs/JOURNAL_FILE_FORMAT.md). Only those numbers are read here. A file that
//! is not understood counts as changed whenever it was written to.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::Hasher as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use facts::parse::journal::programs;

use crate::host::dir_watcher::entries;

/// The offsets of `incompatible_flags`, `file_id` and `data_hash_table_offset` in the file's header.
const FLAGS: u64 = 12;
const FILE_ID: u64 = 24;
const TABLE: u64 = 104;
/// The flags from this one on are newer than this code.
const UNKNOWN_FLAG: u32 = 1 << 5;
/// The offsets of `hash`, which `next_hash_offset` follows, and of `n_entries` in a data object.
const HASH: u64 = 16;
const ENTRIES: u64 = 56;
const BUCKET_BYTES: u64 = 16;
/// journald starts a new file when a bucket has 100 values. A longer chain is a loop.
const MAX_CHAIN: usize = 200;

/// The state of a journal file, which tells whether it has new entries.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mark {
    Entries(u64),
    WrittenAt(SystemTime),
}

pub(super) type Contents = BTreeMap<PathBuf, Mark>;

pub(super) fn read(dirs: &[PathBuf]) -> Contents {
    let mark = |path: &Path| match count_entries(path) {
        Some(count) => Some(Mark::Entries(count)),
        None => Some(Mark::WrittenAt(path.metadata().ok()?.modified().ok()?)),
    };
    entries(dirs)
        .filter_map(|file| Some((file.path(), mark(&file.path())?)))
        .collect()
}

/// Counts the entries of the agent's [`programs`] in the file that journald writes root's lines to.
fn count_entries(path: &Path) -> Option<u64> {
    let file = File::open(path.ends_with("system.journal").then_some(path)?).ok()?;
    let pair = |offset: u64| {
        let mut bytes = [0; 16];
        file.read_exact_at(&mut bytes, offset).ok()?;
        let both = u128::from_le_bytes(bytes);
        Some((both as u64, (both >> 64) as u64))
    };
    if pair(FLAGS)?.0 as u32 >= UNKNOWN_FLAG {
        return None;
    }

    let (key, (table, table_bytes)) = (pair(FILE_ID)?, pair(TABLE)?);
    let count = |name: &str| {
        #[expect(deprecated, reason = "its successor is not SipHash-2-4")]
        let mut hasher = std::hash::SipHasher::new_with_keys(key.0, key.1);
        hasher.write(format!("SYSLOG_IDENTIFIER={name}").as_bytes());
        let bucket = hasher.finish().checked_rem(table_bytes / BUCKET_BYTES)?;

        let mut object = pair(table.checked_add(bucket * BUCKET_BYTES)?)?.0;
        for _ in 0..MAX_CHAIN {
            if object == 0 {
                return Some(0);
            }
            match pair(object.checked_add(HASH)?)? {
                (hash, _) if hash == hasher.finish() => return Some(pair(object + ENTRIES)?.0),
                (_, next) => object = next,
            }
        }
        None
    };

    // With another hash function, nothing is ever found. So zero proves nothing.
    let total = programs().try_fold(0, |total: u64, name| total.checked_add(count(name)?));
    total.filter(|total| *total > 0)
}

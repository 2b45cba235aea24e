//! Opens `identity.db` on a disk that is full, or read-only as after the kernel remounts a failing one.
//!
//! Existing certificates keep working, but enrolment and revocation do not.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use rusqlite::{Connection, OpenFlags};

use super::reserve;

/// The database's modification time and the length of its log. Every write changes one of them.
pub(super) type Stamp = (Option<SystemTime>, u64);

pub(super) fn modification_stamp(path: &Path) -> Stamp {
    let modified = path.metadata().and_then(|file| file.modified());
    (modified.ok(), wal_bytes(path))
}

fn wal_bytes(path: &Path) -> u64 {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    fs::metadata(log).map_or(0, |log| log.len())
}

pub(super) fn is_unwritable(path: &Path) -> bool {
    reserve::is_disk_full(path) || is_on_read_only_disk(path)
}

/// Returns whether `path` is on a read-only file system. This tries to write, because newer kernels
/// do not show a failed disk as mounted read-only.
fn is_on_read_only_disk(path: &Path) -> bool {
    let probe = path.with_extension("probe");
    match File::create(&probe) {
        Ok(_) => {
            // A leftover empty file is harmless.
            let _ = fs::remove_file(&probe);
            false
        }
        Err(error) => error.kind() == ErrorKind::ReadOnlyFilesystem,
    }
}

/// Returns whether the database cannot be written and has nothing in its write-ahead log.
///
/// SQLite opens a WAL database only if it can write, or if the log exists (after a writer was
/// killed). Without a log, the file is complete and can be opened as immutable.
pub(super) fn can_open_immutable(path: &Path) -> bool {
    is_unwritable(path) && wal_bytes(path) == 0
}

pub(super) fn open_immutable(path: &Path) -> Result<Connection, rusqlite::Error> {
    let mut uri = String::from("file:");
    for c in path.to_string_lossy().chars() {
        match c {
            '%' => uri.push_str("%25"),
            '?' => uri.push_str("%3f"),
            '#' => uri.push_str("%23"),
            c => uri.push(c),
        }
    }
    uri.push_str("?immutable=1");
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
    Connection::open_with_flags(uri, flags | OpenFlags::SQLITE_OPEN_NO_MUTEX)
}

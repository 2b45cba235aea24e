//! Opens `identity.db` on a read-only disk, as after the kernel remounts a failing one.
//!
//! Existing certificates keep working, but enrolment and revocation do not.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use rusqlite::{Connection, OpenFlags};

/// Returns whether `path` is on a read-only file system. This tries to write, because newer kernels
/// do not show a failed disk as mounted read-only.
pub(super) fn is_on_read_only_disk(path: &Path) -> bool {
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

/// Returns whether the database is on a read-only disk and has no write-ahead log.
///
/// SQLite opens a WAL database only if it can write, or if the log exists (after a writer was
/// killed). Without a log, the file is complete and can be opened as immutable.
pub(super) fn is_closed(path: &Path) -> bool {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    is_on_read_only_disk(path) && !Path::new(&log).exists()
}

pub(super) fn open(path: &Path) -> Result<Connection, rusqlite::Error> {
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

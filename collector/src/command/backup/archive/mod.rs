//! Writes a backup file with the collector's CA and database. A member's has its cached identities
//! instead.
//!
//! A backup is a tar archive. SQLite's online backup takes a consistent copy of the database while
//! the collector keeps writing. Reports are not included, because nodes send them again. The file
//! contains the CA's key: anyone who reads it can impersonate any node or person.

mod age;
pub mod restore;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use jiff::Timestamp;
use nix::unistd::geteuid;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, OpenFlags};

use self::age::Age;
use crate::access::identity::{CA_DIR, CACHE, Identities};
use crate::store::files;
use crate::store::ledger::sqlite_schema;
use crate::store::sql::DATABASE;

/// The number of SQLite pages copied between two progress reports.
const PAGES_PER_STEP: std::ffi::c_int = 4_096;
/// How long to wait for another process that has locked the database.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(50);
/// The permissions of created files: only the owner has access.
const FILE_MODE: u32 = 0o600;
const OTHERS_WRITE: u32 = 0o022;
const STICKY: u32 = 0o1000;
/// The directory for temporary database copies if another user controls the backup's directory.
const FALLBACK_TEMP_DIR: &str = "/var/tmp";

/// The progress of copying a database.
#[derive(Debug, Clone, Copy)]
pub struct BackupProgress<'a> {
    pub file: &'a str,
    pub percent: u64,
}

/// Backs up `state_dir` to the new file `to` and returns its size.
///
/// With a `recipient`, the backup is encrypted for that key.
pub fn write(
    state_dir: &Path,
    to: &Path,
    recipient: Option<&str>,
    now: Timestamp,
    mut progress: impl FnMut(BackupProgress<'_>),
) -> Result<u64> {
    check_paths(state_dir, to)?;

    let failed = |error: io::Error| failed_to("write", to, error);
    let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
    let target_dir = parent.unwrap_or(Path::new("."));
    // The temporary archive and the temporary directory are private to their owner, and are deleted
    // on failure.
    let mut temporary = tempfile::Builder::new();
    let temporary = temporary.prefix(".quorate-backup-");
    let copies_in = if is_safe_from_other_users(target_dir) {
        target_dir
    } else {
        Path::new(FALLBACK_TEMP_DIR)
    };
    let work = temporary.tempdir_in(copies_in).map_err(failed)?;
    let archive = temporary.tempfile_in(target_dir).map_err(failed)?;

    // With a recipient, pipe the archive through `age`, so that the CA's keys never reach the
    // backup disk unencrypted.
    let (age, mut pipe) = match recipient {
        None => (None, archive.as_file().try_clone().map_err(failed)?),
        Some(recipient) => {
            let (age, pipe) = Age::encrypt(recipient, archive.as_file()).map_err(failed)?;
            (Some(age), pipe)
        }
    };

    let mut tar = tar::Builder::new(&mut pipe);
    let file = if Identities::has_store(state_dir) {
        CACHE
    } else {
        DATABASE
    };
    let copy = work.path().join(file);
    copy_database(&state_dir.join(file), &copy, |percent| {
        progress(BackupProgress { file, percent })
    })?;
    let database = File::open(&copy).map_err(failed)?;
    let mut header = tar_header(database.metadata().map_err(failed)?.len(), now);
    tar.append_data(&mut header, file, database)
        .map_err(failed)?;
    for (name, bytes) in read_ca_files(state_dir)? {
        let mut header = tar_header(bytes.len() as u64, now);
        tar.append_data(&mut header, name, &*bytes)
            .map_err(failed)?;
    }
    tar.finish().map_err(failed)?;
    drop(tar);
    drop(pipe);
    if let Some(age) = age {
        age.wait().map_err(failed)?;
    }

    archive.as_file().sync_all().map_err(failed)?;
    let bytes = archive.as_file().metadata().map_err(failed)?.len();
    archive
        .persist_noclobber(to)
        .map_err(|error| match error.error.kind() {
            io::ErrorKind::AlreadyExists => already_exists(to),
            _ => failed(error.error),
        })?;
    files::sync(target_dir).map_err(failed)?;
    Ok(bytes)
}

/// Checks that `to` is a new file, and that `state_dir` has everything that a backup needs.
fn check_paths(state_dir: &Path, to: &Path) -> Result<()> {
    if to.symlink_metadata().is_ok() {
        return Err(already_exists(to));
    }
    ensure!(
        state_dir.join(CA_DIR).exists(),
        "{} is not a collector's state directory: {CA_DIR} is missing",
        state_dir.display()
    );
    // A backup without the ledger would take the place of a good one. A member's is in PostgreSQL.
    if !Identities::has_store(state_dir) {
        sqlite_schema::existing(&state_dir.join(DATABASE)).context("no backup was written")?;
    }
    Ok(())
}

fn already_exists(path: &Path) -> anyhow::Error {
    anyhow!(
        "{} already exists: choose another file name",
        path.display()
    )
}

fn failed_to(verb: &str, path: &Path, error: impl Into<anyhow::Error>) -> anyhow::Error {
    error
        .into()
        .context(format!("cannot {verb} {}", path.display()))
}

/// Returns whether only root and the current user can replace a directory inside `dir`.
///
/// In another user's home directory, a symlink could redirect root's writes anywhere.
fn is_safe_from_other_users(dir: &Path) -> bool {
    let Ok(dir) = dir.canonicalize() else {
        return false;
    };
    dir.ancestors().all(has_safe_permissions)
}

/// Whether `dir` belongs to root or the current user, and is sticky or writable only by its owner.
fn has_safe_permissions(dir: &Path) -> bool {
    let Ok(metadata) = fs::metadata(dir) else {
        return false;
    };
    let has_trusted_owner = [0, geteuid().as_raw()].contains(&metadata.uid());
    let is_sticky = metadata.mode() & STICKY != 0;
    has_trusted_owner && (metadata.mode() & OTHERS_WRITE == 0 || is_sticky)
}

/// Reads the CA files, keyed by their names in the archive.
fn read_ca_files(state_dir: &Path) -> Result<BTreeMap<String, Vec<u8>>> {
    let dir = state_dir.join(CA_DIR);
    let failed = |error: io::Error| failed_to("read", &dir, error);
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(&dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if !entry.file_type().map_err(failed)?.is_file() {
            continue;
        }
        let name = format!("{CA_DIR}/{}", entry.file_name().to_string_lossy());
        files.insert(name, fs::read(entry.path()).map_err(failed)?);
    }
    Ok(files)
}

fn tar_header(size: u64, now: Timestamp) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(FILE_MODE);
    header.set_mtime(u64::try_from(now.as_second()).unwrap_or_default());
    header
}

/// Copies a consistent snapshot of an SQLite database in one read transaction, without waiting for
/// writers.
fn copy_database(from: &Path, to: &Path, mut progress: impl FnMut(u64)) -> Result<()> {
    let failed = |error: rusqlite::Error| failed_to("copy", from, error);
    let source =
        Connection::open_with_flags(from, OpenFlags::SQLITE_OPEN_READ_ONLY).map_err(failed)?;
    source.busy_timeout(LOCK_TIMEOUT).map_err(failed)?;
    source
        .execute_batch("BEGIN; SELECT COUNT(*) FROM sqlite_schema;")
        .map_err(failed)?;

    let mut copy = Connection::open(to).map_err(failed)?;
    // The copy needs no journal or fsync: the finished archive is synced, and an interrupted backup
    // starts over.
    copy.execute_batch("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;")
        .map_err(failed)?;

    let backup = Backup::new(&source, &mut copy).map_err(failed)?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match backup.step(PAGES_PER_STEP).map_err(failed)? {
            StepResult::Done => break,
            StepResult::More => {}
            _ if Instant::now() < deadline => std::thread::sleep(BETWEEN_ATTEMPTS),
            _ => bail!(
                "{} is locked for longer than {} s by another program",
                from.display(),
                LOCK_TIMEOUT.as_secs()
            ),
        }
        let pages = backup.progress();
        let done = u64::try_from(pages.pagecount - pages.remaining).unwrap_or_default();
        progress(done * 100 / u64::try_from(pages.pagecount).unwrap_or(1).max(1));
    }
    drop(backup);

    // Make the copy a single file, without a write-ahead log.
    copy.query_row("PRAGMA journal_mode = DELETE", [], |_| Ok(()))
        .map_err(failed)?;
    let health: String = copy
        .query_row("PRAGMA quick_check(1)", [], |row| row.get(0))
        .map_err(failed)?;
    ensure!(
        health == "ok",
        "cannot back up {}: it is damaged ({health})",
        from.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests;

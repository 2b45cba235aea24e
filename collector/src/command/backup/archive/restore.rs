//! Restores a backup into an empty state directory.
//!
//! The restored collector does not know what happened after the backup. To avoid reusing numbers,
//! it increments its epoch (the count of restores) and skips a range of problem numbers. If the
//! original collector still runs, it learns from the agents that it has been replaced.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use jiff::Timestamp;

use super::age::{self, Age};
use super::failed_to;
use crate::access::identity::{CA_DIR, CACHE, Identities};
use crate::store::files::{create_private_dir, create_private_file, sync};
use crate::store::ledger::database::skip_problem_numbers;
use crate::store::sql::DATABASE;

/// How many problem numbers a restore skips, to avoid reusing those assigned after the backup.
pub const SKIPPED_PROBLEM_NUMBERS: u64 = 1_000;

/// An opened backup file, not yet validated.
#[derive(Debug)]
pub struct Archive {
    path: PathBuf,
    file: File,
    /// The decrypting process, if the backup is encrypted.
    age: Option<Age>,
}

/// Opens a backup. `identity` is the key file for an encrypted one.
///
/// This is separate from [`restore`], because the file may be readable by root but not by the owner
/// of the state directory.
pub fn open(path: &Path, identity: Option<&Path>) -> Result<Archive> {
    let opened = open_decrypted(path, identity);
    let (age, file) = opened.map_err(|error| failed_to("read", path, error))?;
    let path = path.to_owned();
    Ok(Archive { path, file, age })
}

/// Returns the file, or `age` and its output if the file is encrypted.
fn open_decrypted(path: &Path, identity: Option<&Path>) -> io::Result<(Option<Age>, File)> {
    let mut file = File::open(path)?;
    let mut start = Vec::new();
    (&mut file)
        .take(age::MAGIC.len() as u64)
        .read_to_end(&mut start)?;
    file.rewind()?;
    if start != age::MAGIC {
        return Ok((None, file));
    }

    let Some(identity) = identity else {
        let why = "it is encrypted: pass its key with `--identity FILE`";
        return Err(io::Error::other(why));
    };
    let (age, pipe) = Age::decrypt(identity, file)?;
    Ok((Some(age), pipe))
}

/// Restores a backup into `state_dir`. This machine becomes the `member`, or else replaces the one that
/// made the backup.
///
/// Call this as the directory's owner. Another process of that user can change the directory at any
/// time, and must not be able to redirect root's writes.
pub fn restore(
    from: Archive,
    state_dir: &Path,
    member: Option<&str>,
    now: Timestamp,
) -> Result<()> {
    for what in [DATABASE, CACHE, CA_DIR] {
        ensure!(
            state_dir.join(what).symlink_metadata().is_err(),
            "{} already contains {what}: move its contents away, or set another state_dir in the configuration",
            state_dir.display()
        );
    }

    let failed = |error: io::Error| failed_to("write", state_dir, error);
    create_private_dir(state_dir).map_err(failed)?;
    let work = tempfile::Builder::new()
        .prefix(".quorate-restore-")
        .tempdir_in(state_dir)
        .map_err(failed)?;

    let unpacked = unpack(from.file, work.path());
    let whole = unpacked.and_then(|()| from.age.map_or(Ok(()), Age::wait));
    if let Err(error) = whole {
        bail!(
            "{} is not a collector backup ({error})",
            from.path.display()
        );
    }
    prepare_restored_state(work.path(), member, now)?;

    // Move the CA into place last, because its presence marks the directory as initialised.
    for what in [DATABASE, CACHE, CA_DIR] {
        let unpacked = work.path().join(what);
        if unpacked.exists() {
            fs::rename(&unpacked, state_dir.join(what)).map_err(failed)?;
        }
    }
    sync(state_dir).map_err(failed)
}

/// Checks and upgrades the unpacked backup, and skips the numbers that were given out since it was made.
fn prepare_restored_state(dir: &Path, member: Option<&str>, now: Timestamp) -> Result<()> {
    const UNUSABLE: &str = "cannot use the CA or the identities in the backup";
    let identities = Identities::open(dir).context(UNUSABLE)?;
    // A member's database has not been set back, so it need not skip any numbers.
    if let Some(name) = member {
        return identities.become_member(name).context(UNUSABLE);
    }
    if identities.membership().is_some() {
        return Ok(());
    }
    identities
        .raise_epoch_after_restore(now)
        .context(UNUSABLE)?;
    drop(identities);
    skip_problem_numbers(&dir.join(DATABASE), SKIPPED_PROBLEM_NUMBERS)
        .context("cannot use the ledger in the backup")
}

/// Unpacks the archive, and rejects entries that do not belong in a backup.
fn unpack(archive: File, into: &Path) -> io::Result<()> {
    create_private_dir(&into.join(CA_DIR))?;
    let mut archive = tar::Archive::new(archive);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let is_file = entry.header().entry_type().is_file();
        let Some(relative_path) = allowed_path(&path).filter(|_| is_file) else {
            let why = format!("unexpected entry {}", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        };

        let mut file = create_private_file(&into.join(relative_path))?;
        io::copy(&mut entry, &mut file)?;
        file.sync_all()?;
    }
    // Drain what follows the last file: a pipe must be read to the end.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    sync(&into.join(CA_DIR))
}

/// Returns the path within the state directory, or `None` if a backup has no such entry.
fn allowed_path(path: &Path) -> Option<PathBuf> {
    let mut names = Vec::new();
    for component in path.components() {
        let Component::Normal(name) = component else {
            return None;
        };
        names.push(name.to_str()?);
    }

    match names.as_slice() {
        [name] if [DATABASE, CACHE].contains(name) => Some(PathBuf::from(name)),
        [CA_DIR, name] => Some(Path::new(CA_DIR).join(name)),
        _ => None,
    }
}

//! A collector as it was when a backup was made, put into a state directory that holds none.
//!
//! What happened since is not known to it. So that nothing given since is given a second time, its epoch is a higher one
//! (if the one that it was copied from still runs, agents tell that one that it is not the one that decides any more),
//! and the numbers of incidents begin behind a gap.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Component, Path, PathBuf};

use jiff::Timestamp;

use super::age::{self, Age};
use super::{DIR_MODE, FILE_MODE};
use crate::identity::{CA_DIR, DATABASE as IDENTITY, Identities, IdentityError};
use crate::ledger::sql::leave_a_gap;
use crate::ledger::{LEDGER, LedgerError};

/// More incidents than are opened between two backups.
pub const GAP: u64 = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(
        "{} already contains {what}: move its contents away, or set another state_dir in the configuration", path.display()
    )]
    There { path: PathBuf, what: &'static str },
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} is not a collector backup ({what})", path.display())]
    NoBackup { path: PathBuf, what: String },
    #[error("cannot write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot use the ledger in the backup")]
    Ledger(#[source] LedgerError),
    #[error("cannot use the CA or identity.db in the backup")]
    Identity(#[source] IdentityError),
}

/// A file that may hold a collector.
#[derive(Debug)]
pub struct Archive {
    path: PathBuf,
    file: File,
    /// It is encrypted, and this reads it.
    age: Option<Age>,
    member: Option<String>,
}

impl Archive {
    /// To set up another member than the one that it was copied from.
    #[must_use]
    pub fn for_member(self, member: Option<String>) -> Self {
        Self { member, ..self }
    }
}

/// Apart from [`restore`]: root can read it, and the user that writes the state directory may not.
///
/// `identity`: the file with the key that an encrypted one is for.
pub fn open(path: &Path, identity: Option<&Path>) -> Result<Archive, RestoreError> {
    let opened = File::open(path).and_then(|mut file| {
        let mut first = Vec::new();
        let all = age::MAGIC.len() as u64;
        (&mut file).take(all).read_to_end(&mut first)?;
        file.rewind()?;
        match (first == age::MAGIC, identity) {
            (false, _) => Ok((None, file)),
            (true, Some(identity)) => {
                let (age, pipe) = Age::decrypt(identity, file)?;
                Ok((Some(age), pipe))
            }
            (true, None) => {
                let why = "it is encrypted: pass its key with `--identity FILE`";
                Err(io::Error::other(why))
            }
        }
    });
    let path = path.to_owned();
    match opened {
        Ok((age, file)) => Ok(Archive {
            path,
            file,
            age,
            member: None,
        }),
        Err(source) => Err(RestoreError::Read { path, source }),
    }
}

/// Puts the collector of a backup into `state_dir`, as the user that it is to belong to: another process of that user can change
/// what lies there at any moment, and must not lead root anywhere.
pub fn restore(from: Archive, state_dir: &Path, now: Timestamp) -> Result<(), RestoreError> {
    for what in [IDENTITY, LEDGER, CA_DIR] {
        if state_dir.join(what).symlink_metadata().is_ok() {
            return Err(RestoreError::There {
                path: state_dir.to_owned(),
                what,
            });
        }
    }
    let failed = |source| RestoreError::Write {
        path: state_dir.to_owned(),
        source,
    };
    make_dir(state_dir).map_err(failed)?;
    let work = tempfile::Builder::new()
        .prefix(".quorate-restore-")
        .tempdir_in(state_dir)
        .map_err(failed)?;
    let unpacked = unpack(from.file, work.path());
    let whole = unpacked.and_then(|()| from.age.map_or(Ok(()), Age::end));
    whole.map_err(|error| RestoreError::NoBackup {
        path: from.path,
        what: error.to_string(),
    })?;
    prepare_restored_state(work.path(), from.member.as_deref(), now)?;
    // With identity.db it is a collector's directory: that comes last.
    for what in [CA_DIR, LEDGER, IDENTITY] {
        let place = work.path().join(what);
        if place.exists() {
            fs::rename(&place, state_dir.join(what)).map_err(failed)?;
        }
    }
    File::open(state_dir)
        .and_then(|dir| dir.sync_all())
        .map_err(failed)
}

/// Checks and upgrades the unpacked backup, and skips the numbers that were given out since it was made.
fn prepare_restored_state(
    dir: &Path,
    member: Option<&str>,
    now: Timestamp,
) -> Result<(), RestoreError> {
    let identities = Identities::open(dir).map_err(RestoreError::Identity)?;
    // A member catches up from the store: nothing is given twice.
    if let Some(name) = member {
        return identities
            .become_member(name)
            .map_err(RestoreError::Identity);
    }
    if identities.membership().is_some() {
        return Ok(());
    }
    identities
        .raise_epoch(now)
        .map_err(RestoreError::Identity)?;
    drop(identities);
    let ledger = dir.join(LEDGER);
    if ledger.exists() {
        leave_a_gap(&ledger, GAP).map_err(RestoreError::Ledger)?;
    }
    Ok(())
}

/// Only what a backup holds.
fn unpack(archive: File, into: &Path) -> io::Result<()> {
    make_dir(&into.join(CA_DIR))?;
    let mut archive = tar::Archive::new(archive);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let place = place(&path).filter(|_| entry.header().entry_type().is_file());
        let place = place.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("unexpected entry {}", path.display()),
            )
        })?;
        let mut file = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(FILE_MODE)
            .open(into.join(place))?;
        io::copy(&mut entry, &mut file)?;
        file.sync_all()?;
    }
    // What stands behind the last file: a pipe must be read to its end.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    File::open(into.join(CA_DIR))?.sync_all()
}

fn place(path: &Path) -> Option<PathBuf> {
    let parts: Vec<Component<'_>> = path.components().collect();
    let names: Vec<&str> = parts
        .iter()
        .map(|part| match part {
            Component::Normal(name) => name.to_str(),
            _ => None,
        })
        .collect::<Option<_>>()?;
    match names.as_slice() {
        [name] if [IDENTITY, LEDGER].contains(name) => Some(PathBuf::from(name)),
        [CA_DIR, name] => Some(Path::new(CA_DIR).join(name)),
        _ => None,
    }
}

/// A directory that only its owner reads; one that is there stays as it is.
fn make_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(DIR_MODE)
        .create(path)
}

//! A directory that is replaced atomically: `NAME` is a symbolic link to `.NAME.NUMBER`, which
//! holds all files of one version (a "state") of the contents.
//!
//! A new state is written to a new directory and synced before a rename moves the link to it. So
//! even after a power cut, a key is never paired with the wrong certificate. Directories left by a
//! crash are not linked, and the next change removes them.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};

/// Permissions of the created directories: only the owner, root, has access.
const DIR_MODE: u32 = 0o700;
const LOCK: &str = ".lock";
const NEW_LINK: &str = ".link";
/// Maximum number of directory names tried. Leftovers are removed first, so normally only one is in
/// use.
const MAX_NUMBERS: u32 = 1000;

/// An error from replacing or removing the stored directory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("cannot write {path}")]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot remove {path}")]
    Remove { path: PathBuf, source: io::Error },
    #[error("{path} cannot be read")]
    Inspect { path: PathBuf, source: io::Error },
}

/// One file to store in the directory. It may be a private key, so it must not be printed.
pub(super) struct Content {
    pub(super) name: &'static str,
    pub(super) mode: u32,
    pub(super) bytes: Vec<u8>,
}

/// The parent directory, locked against changes by other processes.
#[derive(Debug)]
pub(super) struct LockedDir<'a> {
    dir: &'a Path,
    _lock: File,
}

/// Returns the directory that the link `name` points to, if any. A plain directory called `name` is
/// accepted too.
pub(super) fn current_version(dir: &Path, name: &str) -> Result<Option<PathBuf>, StoreError> {
    let path = dir.join(name);
    match fs::canonicalize(&path) {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(StoreError::Inspect { path, source }),
    }
}

impl<'a> LockedDir<'a> {
    /// Creates the directory if needed and waits for its lock, which is only held briefly.
    pub(super) fn open(dir: &'a Path) -> Result<Self, StoreError> {
        DirBuilder::new()
            .recursive(true)
            .mode(DIR_MODE)
            .create(dir)
            .map_err(|error| write_error(dir, error))?;

        let path = dir.join(LOCK);
        let lock = lock_file(&path).map_err(|error| write_error(&path, error))?;
        Ok(Self { dir, _lock: lock })
    }

    /// Atomically replaces the contents of the directory `name` with `files`, and syncs them to
    /// disk.
    pub(super) fn store(&self, name: &str, files: &[Content]) -> Result<(), StoreError> {
        self.remove_unlinked()?;

        let version = self.create_version(name)?;
        for file in files {
            let path = version.join(file.name);
            write(&path, file).map_err(|error| write_error(&path, error))?;
        }
        sync_dir(&version)?;

        self.move_link(name, &version)?;
        self.remove_unlinked()
    }

    /// Removes the directory `name` and its files. Returns `false` if it did not exist.
    pub(super) fn remove(&self, name: &str) -> Result<bool, StoreError> {
        let link = self.dir.join(name);
        let removed = match fs::symlink_metadata(&link) {
            Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(&link),
            Ok(_) => fs::remove_file(&link),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(source) => Err(source),
        };
        removed.map_err(|source| StoreError::Remove { path: link, source })?;

        sync_dir(self.dir)?;
        self.remove_unlinked()?;
        Ok(true)
    }

    /// Creates an empty numbered directory for the next version of `name`.
    fn create_version(&self, name: &str) -> Result<PathBuf, StoreError> {
        let mut path = self.dir.to_owned();
        for number in 1..=MAX_NUMBERS {
            path = self.dir.join(format!(".{name}.{number}"));
            match DirBuilder::new().mode(DIR_MODE).create(&path) {
                Ok(()) => return Ok(path),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(source) => return Err(StoreError::Write { path, source }),
            }
        }
        let source = io::ErrorKind::AlreadyExists.into();
        Err(StoreError::Write { path, source })
    }

    /// Atomically points the symbolic link `name` to the directory `to`.
    fn move_link(&self, name: &str, to: &Path) -> Result<(), StoreError> {
        let link = self.dir.join(name);
        let new = self.dir.join(NEW_LINK);
        let target = to.file_name().unwrap_or_default();
        let moved = match fs::remove_file(&new) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => symlink(target, &new).and_then(|()| fs::rename(&new, &link)),
        };
        moved.map_err(|source| StoreError::Write { path: link, source })?;
        sync_dir(self.dir)
    }

    /// Removes the numbered directories that no link points to.
    fn remove_unlinked(&self) -> Result<(), StoreError> {
        for entry in entry_names(self.dir)? {
            let Some((name, number)) = entry
                .strip_prefix('.')
                .and_then(|rest| rest.rsplit_once('.'))
            else {
                continue;
            };

            let is_version = number.bytes().all(|byte| byte.is_ascii_digit());
            let linked = fs::read_link(self.dir.join(name));
            if !is_version || linked.is_ok_and(|target| target == Path::new(&entry)) {
                continue;
            }

            let path = self.dir.join(&entry);
            fs::remove_dir_all(&path).map_err(|source| StoreError::Remove { path, source })?;
        }
        Ok(())
    }
}

fn lock_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(path)?;
    file.lock()?;
    Ok(file)
}

fn entry_names(dir: &Path) -> Result<Vec<String>, StoreError> {
    let failed = |source| StoreError::Inspect {
        path: dir.to_owned(),
        source,
    };
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(failed(source)),
    };

    let mut names = Vec::new();
    for entry in entries {
        let name = entry.map_err(failed)?.file_name();
        // Skip names that are not UTF-8: this module did not create them.
        names.extend(name.into_string());
    }
    Ok(names)
}

fn write(path: &Path, content: &Content) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(content.mode);
    let mut file = options.open(path)?;
    file.write_all(&content.bytes)?;
    file.sync_all()
}

/// Syncs a directory, which makes its new entries durable.
fn sync_dir(dir: &Path) -> Result<(), StoreError> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(|error| write_error(dir, error))
}

fn write_error(path: &Path, source: io::Error) -> StoreError {
    StoreError::Write {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "a";

    fn content(name: &'static str, text: &str) -> Content {
        Content {
            name,
            mode: 0o600,
            bytes: text.as_bytes().to_vec(),
        }
    }

    fn store(dir: &Path, text: &str) {
        let files = [content("key", text), content("chain", text)];
        LockedDir::open(dir).unwrap().store(NAME, &files).unwrap();
    }

    fn texts(dir: &Path) -> (String, String) {
        let state = current_version(dir, NAME).unwrap().unwrap();
        let read = |name| fs::read_to_string(state.join(name)).unwrap();
        (read("key"), read("chain"))
    }

    fn both(text: &str) -> (String, String) {
        (text.to_owned(), text.to_owned())
    }

    #[test]
    fn stored_files_replace_the_previous_ones() {
        let dir = tempfile::tempdir().unwrap();
        let dir = &dir.path().join("enrolment");
        assert_eq!(current_version(dir, NAME).unwrap(), None);
        for text in ["one", "two", "three"] {
            store(dir, text);
            assert_eq!(texts(dir), both(text));
            assert_eq!(entry_names(dir).unwrap().len(), 3, "lock, link, state");
        }
        assert!(LockedDir::open(dir).unwrap().remove(NAME).unwrap());
        assert!(!LockedDir::open(dir).unwrap().remove(NAME).unwrap());
        assert_eq!(entry_names(dir).unwrap(), [LOCK]);
    }

    #[test]
    fn crash_leftovers_are_ignored_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        // Simulate a crash before the first version was completely written.
        fs::create_dir(dir.join(".a.1")).unwrap();
        fs::write(dir.join(".a.1/key"), "half").unwrap();
        assert_eq!(current_version(dir, NAME).unwrap(), None);
        store(dir, "one");
        // Simulate a crash while writing the second version, before the link was renamed.
        fs::create_dir(dir.join(".a.9")).unwrap();
        fs::write(dir.join(".a.9/key"), "two").unwrap();
        symlink(".a.9", dir.join(NEW_LINK)).unwrap();
        // Add a leftover directory for a different name, to which no link points.
        fs::create_dir(dir.join(".b.1")).unwrap();
        assert_eq!(texts(dir), both("one"));
        store(dir, "three");
        assert_eq!(texts(dir), both("three"));
        assert_eq!(entry_names(dir).unwrap().len(), 3, "lock, link, state");
    }
}

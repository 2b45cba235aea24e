//! The output directory of a capture. It must be new, or empty and owned by the current user. Only
//! the owner can access its contents.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use nix::unistd::geteuid;

const DIR_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
const OTHERS_WRITE: u32 = 0o022;

#[derive(Debug, thiserror::Error)]
pub(super) enum TreeError {
    #[error("{path} exists and is not an empty directory; choose another one, or remove it first")]
    Taken { path: PathBuf },
    /// The directory is not private, so another user could read or replace the captured files.
    #[error("{path} belongs to another user or is writable by others; choose a new directory")]
    NotOurs { path: PathBuf },
    #[error("cannot create {path}")]
    Make { path: PathBuf, source: io::Error },
    #[error("cannot write {path}")]
    Write { path: PathBuf, source: io::Error },
}

#[derive(Debug)]
pub(super) struct Tree {
    root: PathBuf,
    /// The open output directory. Files are created through this handle and not by path, because
    /// another user could replace the path with a symlink during the capture.
    dir: File,
}

impl Tree {
    /// Opens the output directory, and creates it if needed. Fails unless it is empty and private.
    pub(super) fn create(root: &Path) -> Result<Self, TreeError> {
        if let Some(parent) = root
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
        {
            create_dirs(parent)?;
        }
        if let Err(source) = DirBuilder::new().mode(DIR_MODE).create(root)
            && source.kind() != io::ErrorKind::AlreadyExists
        {
            let path = root.to_owned();
            return Err(TreeError::Make { path, source });
        }

        let path = root.to_owned();
        let mut options = OpenOptions::new();
        let only_dirs = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW;
        let opened = options.read(true).custom_flags(only_dirs.bits()).open(root);
        let Ok(dir) = opened else {
            return Err(TreeError::Taken { path });
        };

        let tree = Self { root: path, dir };
        let is_empty =
            fs::read_dir(tree.fd_path()).is_ok_and(|mut entries| entries.next().is_none());
        if !is_empty {
            return Err(TreeError::Taken { path: tree.root });
        }
        if !tree
            .dir
            .metadata()
            .is_ok_and(|metadata| is_private_to_current_user(&metadata))
        {
            return Err(TreeError::NotOurs { path: tree.root });
        }
        Ok(tree)
    }

    pub(super) fn write(&self, path: &str, text: &str) -> Result<(), TreeError> {
        let full = self.fd_path().join(path);
        if let Some(dir) = full.parent() {
            create_dirs(dir)?;
        }
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).mode(FILE_MODE);
        options
            .open(&full)
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .map_err(|source| TreeError::Write {
                path: self.root.join(path),
                source,
            })
    }

    /// Returns a path to the open directory that survives a rename.
    fn fd_path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.dir.as_raw_fd()))
    }
}

/// Returns whether the current user owns the directory and nobody else can write to it.
fn is_private_to_current_user(dir: &Metadata) -> bool {
    dir.uid() == geteuid().as_raw() && dir.mode() & OTHERS_WRITE == 0
}

fn create_dirs(dir: &Path) -> Result<(), TreeError> {
    let made = DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir);
    made.map_err(|source| TreeError::Make {
        path: dir.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The owner of a home directory can replace the output directory while root runs a capture.
    #[test]
    fn symlink_replacing_directory_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let tree = Tree::create(&path("capture")).unwrap();
        fs::rename(path("capture"), path("moved")).unwrap();
        fs::create_dir(path("elsewhere")).unwrap();
        std::os::unix::fs::symlink(path("elsewhere"), path("capture")).unwrap();
        tree.write("etc/hostname", "pve-01").unwrap();
        assert!(path("moved/etc/hostname").exists());
        assert_eq!(fs::read_dir(path("elsewhere")).unwrap().count(), 0);
        let refused = Tree::create(&path("capture"));
        assert!(
            matches!(refused, Err(TreeError::Taken { .. })),
            "{refused:?}"
        );
    }
}

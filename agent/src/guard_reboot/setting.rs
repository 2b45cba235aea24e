//! The reboot guard's on/off switch: an empty file in the state directory, polled by the running
//! agent.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const FILE: &str = "guard-reboot";

#[derive(Debug, thiserror::Error)]
pub(super) enum SettingError {
    #[error("cannot write {path}")]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot remove {path}")]
    Remove { path: PathBuf, source: io::Error },
}

/// Returns whether the reboot guard is enabled. Returns `false` if the file cannot be checked, so
/// that an error never blocks a reboot.
pub(crate) fn is_enabled(state_dir: &Path) -> bool {
    state_dir.join(FILE).exists()
}

pub(super) fn enable(state_dir: &Path) -> Result<(), SettingError> {
    let path = state_dir.join(FILE);
    let written = fs::create_dir_all(state_dir).and_then(|()| File::create(&path)?.sync_all());
    written.map_err(|source| SettingError::Write { path, source })
}

/// Disables the reboot guard by removing its file. Returns whether the file existed.
pub(super) fn disable(state_dir: &Path) -> Result<bool, SettingError> {
    let path = state_dir.join(FILE);
    match fs::remove_file(&path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(SettingError::Remove { path, source }),
    }
}

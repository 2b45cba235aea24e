//! Detects an unmounted `/etc/pve`. The directory is empty after each boot until pmxcfs mounts it,
//! and for a second when pve-cluster restarts. During that time, a missing file does not prove that
//! the file does not exist.

use std::fs;
use std::path::Path;

use super::HostError;

/// The pmxcfs executable. If it is installed, an empty `/etc/pve` means that pmxcfs is not mounted.
const SERVER: &str = "usr/bin/pmxcfs";
const MOUNT_POINT: &str = "etc/pve";

pub(super) fn contains_path(root: &Path, path: &Path) -> bool {
    let below = path.strip_prefix(root);
    below.is_ok_and(|below| below.starts_with(MOUNT_POINT))
}

/// Runs `find` on a live node. A file counts as missing only after two attempts, because pmxcfs may
/// mount between the first attempt and the mount check.
pub(super) fn find<T>(
    root: &Path,
    find: impl Fn() -> Result<Option<T>, HostError>,
) -> Result<Option<T>, HostError> {
    for _ in 0..2 {
        let found = find()?;
        if found.is_some() {
            return Ok(found);
        }
        if !is_mounted_or_not_installed(root) {
            return Err(HostError::NotMounted);
        }
    }
    Ok(None)
}

fn is_mounted_or_not_installed(root: &Path) -> bool {
    // The kernel answers the first from its cache. A listing takes several requests to pmxcfs.
    root.join(MOUNT_POINT).join(".version").exists()
        || !root.join(SERVER).exists()
        || fs::read_dir(root.join(MOUNT_POINT)).is_ok_and(|mut names| names.next().is_some())
}

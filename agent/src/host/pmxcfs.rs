//! Detects an unmounted `/etc/pve`. The directory is empty after each boot until pmxcfs mounts it,
//! and for a second when pve-cluster restarts. During that time, a missing file does not prove that
//! the file does not exist.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

use facts::proxmox::pve_version::PveVersion;

use super::HostError;
use crate::process::lock::locked;

/// The pmxcfs executable. If it is installed, an empty `/etc/pve` means that pmxcfs is not mounted.
const SERVER: &str = "usr/bin/pmxcfs";
const MOUNT_POINT: &str = "etc/pve";

/// The start time of pmxcfs, and its count of the writes to one file.
type Version = (i64, u64);

/// The last text of each file whose writes pmxcfs counts. Each reading would be several requests to
/// it. Proxmox VE's own daemons trust the same counters (pve-cluster 9.1.17,
/// `PVE::Cluster::cfs_read_file`).
#[derive(Debug, Default)]
pub(super) struct Texts(Mutex<BTreeMap<String, (Version, Option<String>)>>);

impl Texts {
    pub(super) fn get_or_read(
        &self,
        path: &str,
        version: Version,
        read: impl FnOnce() -> Result<Option<String>, HostError>,
    ) -> Result<Option<String>, HostError> {
        if let Some((_, text)) = locked(&self.0).get(path).filter(|it| it.0 == version) {
            return Ok(text.clone());
        }
        let text = read()?;
        locked(&self.0).insert(path.to_owned(), (version, text.clone()));
        Ok(text)
    }
}

pub(super) fn version_of(all: &PveVersion, path: &str) -> Option<Version> {
    let name = path.strip_prefix("etc/pve/")?;
    Some((all.start_time?, *all.counters.get(name)?))
}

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

//! Tells which paths can hang, without touching them.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::timeouts::Resource;
use super::{file, pmxcfs};

const MOUNTINFO: &str = "/proc/thread-self/mountinfo";
/// The operating system's own directories. Any other can be on a storage.
const SYSTEM: &[&str] = &[
    "boot", "dev", "efi", "etc", "lib", "proc", "run", "sys", "usr", "var",
];
/// The beginnings of the types of file systems that wait for a daemon or a server.
const SERVED: &[&str] = &["autofs", "ceph", "cifs", "fuse", "nfs", "smb"];

/// Returns the resource for all storages that are not among the [`ServedMounts`].
pub(super) fn local_storage() -> Resource {
    Resource::named("local storage")
}

/// The mounts that wait for a daemon or a server, in the kernel's order.
#[derive(Debug, Default)]
pub(super) struct ServedMounts(Vec<Resource>);

impl ServedMounts {
    /// Parses proc_pid_mountinfo(5).
    fn parse(text: &str) -> Self {
        let mut mounts = Vec::new();
        for line in text.lines() {
            let mut fields = line.split(' ');
            let (Some(device), Some(path)) = (fields.nth(2), fields.nth(1)) else {
                continue;
            };
            let Some((_, kind)) = line.split_once(" - ") else {
                continue;
            };

            if path != "/" && SERVED.iter().any(|served| kind.starts_with(served)) {
                // A new mount at the same path has another device, and so does not count as hung.
                mounts.push(Resource {
                    name: path.replace(r"\040", " "),
                    id: device.to_owned(),
                });
            }
        }
        Self(mounts)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Resource> {
        self.0.iter()
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.iter().map(|mount| mount.name.clone()).collect()
    }

    /// Returns the innermost mount above a path. Symbolic links are not followed.
    pub(super) fn mount_containing(&self, path: &Path) -> Option<&Resource> {
        let above = self.iter().filter(|mount| path.starts_with(&mount.name));
        above.max_by_key(|mount| mount.name.len())
    }

    /// Returns the resource that an access to this path waits for.
    pub(super) fn resource_of(&self, root: &Path, path: &Path) -> Resource {
        let mut resource = match self.mount_containing(path) {
            Some(mount) => mount.clone(),
            None if pmxcfs::contains_path(root, path) => Resource::named("/etc/pve"),
            None => local_storage(),
        };

        // The agents' own files are here. A write waits while corosync forms a membership, and with
        // it every access to its directory. That is no hang of pmxcfs, so it has its own lane.
        if path.starts_with(root.join("etc/pve/priv")) {
            resource.id.push_str(" priv");
        }
        resource
    }

    /// Returns where a path leads, if that place can hang. Symbolic links are followed only up to
    /// there. For example, `/etc/ceph/ceph.conf` is a link into `/etc/pve`.
    pub(super) fn hanging_target(&self, root: &Path, path: &Path) -> Option<PathBuf> {
        let walk = file::walk(Path::new("/"), path, |step| self.can_hang(root, step))?;
        walk.has_stopped.then_some(walk.path)
    }

    /// Returns whether an access to the path can block: on `/etc/pve`, on a network or FUSE mount,
    /// or outside the system's directories.
    fn can_hang(&self, root: &Path, path: &Path) -> bool {
        let is_system = match path.strip_prefix(root) {
            Ok(below) => path == root || SYSTEM.iter().any(|dir| below.starts_with(dir)),
            Err(_) => root.starts_with(path),
        };
        !is_system || pmxcfs::contains_path(root, path) || self.mount_containing(path).is_some()
    }
}

/// The mount table, which is read again only after the kernel has announced a change.
#[derive(Debug, Default)]
pub(super) struct MountTable {
    file: Option<File>,
    mounts: Arc<ServedMounts>,
}

impl MountTable {
    pub(super) fn current(&mut self) -> Arc<ServedMounts> {
        if self.has_changed() {
            // Without the table, `/etc/pve` and storages are still known by their paths.
            self.file = self.read().ok();
        }
        Arc::clone(&self.mounts)
    }

    fn has_changed(&self) -> bool {
        let Some(file) = &self.file else {
            return true;
        };
        let mut watched = [PollFd::new(file.as_fd(), PollFlags::POLLPRI)];
        poll(&mut watched, PollTimeout::ZERO) != Ok(0)
    }

    /// Rereads the mount table, and returns the open file, on which the kernel announces changes.
    fn read(&mut self) -> io::Result<File> {
        let mut file = File::open(MOUNTINFO)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;

        self.mounts = Arc::new(ServedMounts::parse(&file::into_text(bytes)));
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn path_waits_for_its_innermost_and_newest_mount() {
        let mounts = ServedMounts::parse(
            "28 1 0:20 / / rw shared:1 - nfs4 10.0.0.1:/root rw\n\
             40 28 0:41 / /mnt rw - autofs systemd-1 rw\n\
             41 40 0:42 / /mnt/my\\040nas rw master:7 - nfs4 10.0.0.9:/x rw\n\
             42 28 0:43 / /etc/pve rw - fuse /dev/fuse rw\n\
             43 42 0:44 / /etc/pve rw - fuse /dev/fuse rw\n\
             44 28 0:45 / /tank rw - zfs tank rw\n",
        );
        for (path, id) in [
            ("/mnt/my nas/a.iso", "0:42"),
            ("/mnt/other", "0:41"),
            ("/etc/pve/.members", "0:44"),
            ("/etc/pve/priv/quorate/x", "0:44 priv"),
            ("/etc/pve2", "local storage"),
            ("/tank/a.iso", "local storage"),
        ] {
            let resource = mounts.resource_of(Path::new("/"), Path::new(path));
            assert_eq!(resource.id, id, "{path}");
        }
    }

    #[test]
    fn links_into_pmxcfs_or_a_storage_can_hang() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path().canonicalize().unwrap();
        fs::create_dir(root.join("etc")).unwrap();
        symlink("pve/shared", root.join("etc/network")).unwrap();
        symlink("../tank/hosts", root.join("etc/hosts")).unwrap();
        symlink("../usr/lib/os-release", root.join("etc/os-release")).unwrap();

        for (path, target) in [
            ("etc/pve", Some("etc/pve")),
            ("etc/network/interfaces", Some("etc/pve/shared/interfaces")),
            ("etc/hosts", Some("tank/hosts")),
            ("etc/os-release", None),
            ("etc/pve2/x", None),
        ] {
            let found = ServedMounts::default().hanging_target(&root, &root.join(path));
            assert_eq!(found, target.map(|target| root.join(target)), "{path}");
        }
    }
}

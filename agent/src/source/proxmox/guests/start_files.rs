//! Finds the disks, ISO images, snippets and host paths that were deleted while their guest runs.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use facts::proxmox::guests::{Guest, StartFile};
use facts::proxmox::storage::{StorageConfig, StorageKind};

use super::devices::Devices;
use crate::host::Host;
use crate::source::proxmox::storage;

/// No further directory is searched after this time. A dead server can have many mounts, and their
/// timeouts must not add up to that of the whole reading.
const MAX_SEARCH: Duration = Duration::from_secs(15);

/// The place of a file on this node.
enum Place {
    /// A path below a directory that exists while its storage is mounted.
    File { dir: String, name: String },
    /// A path below `/dev`.
    Device(String),
}

/// The files to look for, by their directory and their name below it.
type Wanted<'a> = BTreeMap<String, BTreeMap<String, Vec<&'a mut StartFile>>>;

/// Marks the disks and other files that the guests need to start, but that no longer exist. A file
/// that cannot be checked is not a problem of the reading: a dead file server must not make the
/// guests unknown.
pub(super) fn mark_missing(host: &Host, guests: &mut [Guest]) {
    let storages = LazyCell::new(|| storage::read_configs(host).unwrap_or_default());
    let devices = LazyCell::new(|| Devices::read(host));

    let mut wanted = Wanted::new();
    for guest in guests
        .iter_mut()
        .filter(|guest| guest.running != Some(false))
    {
        let Some(config) = &mut guest.config else {
            continue;
        };
        let mut in_use = BTreeSet::new();
        if guest.running == Some(true) {
            let attached = config.files.iter().filter(|file| file.is_attached());
            in_use.extend(attached.map(|file| file.name.clone()));
        }

        let pending = config.pending.iter_mut().flat_map(|next| &mut next.files);
        for file in config.files.iter_mut().chain(pending) {
            match locate_start_file(&storages, file, in_use.contains(&file.name)) {
                Some(Place::File { dir, name }) => {
                    wanted
                        .entry(dir)
                        .or_default()
                        .entry(name)
                        .or_default()
                        .push(file);
                }
                Some(Place::Device(path)) => file.is_missing = devices.is_missing(&path),
                None => {}
            }
        }
    }
    mark_missing_files(host, wanted);
}

/// Looks for the wanted files directory by directory, and marks the missing ones.
fn mark_missing_files(host: &Host, wanted: Wanted<'_>) {
    let began = Instant::now();
    for (dir, mut files) in wanted {
        let names = files.keys().cloned().collect();
        for name in host.missing_below(&dir, names).unwrap_or_default() {
            for file in files.remove(&name).unwrap_or_default() {
                file.is_missing = true;
            }
        }

        if began.elapsed() > MAX_SEARCH {
            return;
        }
    }
}

/// Returns the file or device on this node behind a guest's volume or path, or `None` if it cannot
/// be checked.
fn locate_start_file(
    storages: &[StorageConfig],
    file: &StartFile,
    is_in_use: bool,
) -> Option<Place> {
    if let Some(device) = file.name.strip_prefix("/dev/") {
        return Some(Place::Device(device.to_owned()));
    }
    let Some((id, volume)) = file.volume() else {
        return Some(Place::File {
            dir: "/".to_owned(),
            name: file.name.strip_prefix('/')?.to_owned(),
        });
    };

    let storage = storages.iter().find(|storage| storage.id == id)?;
    let name = volume.rsplit('/').next()?;
    match (&storage.kind, &storage.pool) {
        _ if storage.disabled => None,
        // A logical volume has a device only while it is active.
        (StorageKind::Lvm | StorageKind::LvmThin, Some(group)) if is_in_use => {
            Some(Place::Device(format!("{group}/{name}")))
        }
        (StorageKind::Zfs, Some(pool)) if name.starts_with("vm-") => {
            Some(Place::Device(format!("zvol/{pool}/{name}")))
        }
        // Another vendor's plugin can have its own layout.
        (StorageKind::Other(_), _) => None,
        _ => locate_volume_file(storage, volume),
    }
}

/// Returns where a file-based storage keeps an ISO image, a snippet or a disk image.
fn locate_volume_file(storage: &StorageConfig, volume: &str) -> Option<Place> {
    let (content, default_dir, name) = match volume.split_once('/')? {
        ("iso", name) => ("iso", "template/iso", name.to_owned()),
        ("snippets", name) => ("snippets", "snippets", name.to_owned()),
        _ => ("images", "images", image_path(storage, volume)?),
    };

    let own = storage.content_dirs.iter().find(|(of, _)| of == content);
    let dir = own.map_or(default_dir, |(_, dir)| dir);
    let dir = format!("{}/{dir}", storage.path.as_ref()?);
    Some(Place::File { dir, name })
}

/// Returns a path such as `100/vm-100-disk-0.raw`. A linked clone has its template before that.
fn image_path(storage: &StorageConfig, volume: &str) -> Option<String> {
    let mut parts = volume.rsplit('/');
    let mut name = parts.next()?;
    let owner: u32 = parts.next()?.parse().ok()?;

    // Btrfs keeps each raw image in a subvolume.
    if storage.kind == StorageKind::Btrfs {
        name = name.trim_end_matches(".raw");
    }
    Some(format!("{owner}/{name}"))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::time::Duration;

    use facts::parse;
    use facts::proxmox::guests::GuestKind;

    use super::*;
    use crate::host::Timeouts;

    const STORAGES: &str = "dir: local\n\tpath /vz\n\nnfs: nas\n\tpath /nas\n\n\
        dir: own\n\tpath /vz\n\tcontent-dirs iso=cd\n\nbtrfs: tree\n\tpath /vz\n\n\
        lvmthin: lvm\n\tvgname pve\n\nlvm: unseen\n\tvgname san\n\n\
        zfspool: zfs\n\tpool rpool/data\n\nrbd: ceph\n\tpool pve\n";
    const FILES: &[&str] = &[
        "etc/pve/.version",
        "nas/x",
        "tmp/x",
        "vz/cd/b.iso",
        "vz/images/100/a.raw",
        "vz/images/100/sub/disk.raw",
        "vz/snippets/x",
        "vz/template/iso/a.iso",
        "sys/class/block/sdb",
        "sys/class/drm/card1",
        r"run/udev/links/disk\x2fby-id\x2fata-1/b8:0",
        r"run/udev/links/disk\x2fby-id\x2fata-2/.lock",
        r"run/udev/links/pve\x2fvm-100-disk-0/b252:6",
        r"run/udev/links/zvol\x2frpool\x2fdata\x2fvm-100-disk-0/b230:0",
    ];

    /// Checks for each configuration whether the first file of its next start is missing.
    fn assert_missing(cases: &[(&str, bool)]) {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path().canonicalize().unwrap();
        for path in FILES.iter().map(|path| root.join(path)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "{}").unwrap();
        }
        fs::write(root.join(storage::CONFIG), STORAGES).unwrap();
        symlink("../../../tmp/c.iso", root.join("vz/template/iso/c.iso")).unwrap();

        let host = Host::live_below(&root, &Timeouts::new(Duration::from_secs(60)));
        for (text, expected) in cases {
            let kind = GuestKind::Machine;
            let config = Some(parse::guests::config::parse(&kind, text).value);
            let mut guests = [Guest {
                id: 100,
                kind,
                running: Some(true),
                config,
            }];
            mark_missing(&host, &mut guests);

            let files = &guests[0].config.as_ref().unwrap().next_start().files;
            assert_eq!(files[0].is_missing, *expected, "{text}");
        }
    }

    #[test]
    fn file_is_missing_only_if_its_place_can_be_seen() {
        assert_missing(&[
            ("ide2: local:iso/a.iso", false),
            ("ide2: local:iso/b.iso", true),
            ("ide2: local:iso/c.iso", false),
            ("ide2: own:iso/a.iso", true),
            ("ide2: own:iso/b.iso", false),
            ("ide2: nas:iso/a.iso", false),
            ("hookscript: local:snippets/hook.pl", true),
            ("mp0: /vz/cd,mp=/cd", false),
            ("mp0: /vz/old/cd,mp=/cd", true),
            ("mp0: /tmp/anna,mp=/anna", false),
        ]);
    }

    #[test]
    fn finds_missing_disk_images() {
        assert_missing(&[
            ("scsi0: local:100/a.raw,size=1G", false),
            ("scsi0: local:100/b.raw", true),
            ("scsi0: local:101/a.raw", true),
            ("scsi0: local:9/base-9-disk-0.raw/100/a.raw", false),
            ("scsi0: nas:100/a.raw", false),
            ("scsi0: tree:100/sub.raw", false),
            ("scsi0: tree:100/b.raw", true),
            ("scsi0: local:100/b.raw\n[PENDING]\ncores: 2", true),
            ("[PENDING]\nscsi0: local:100/b.raw", true),
            ("[pve:pending]\nmp0: local:8,mp=/new", false),
        ]);
    }

    #[test]
    fn finds_missing_devices_without_dev() {
        assert_missing(&[
            ("scsi0: lvm:vm-100-disk-0", false),
            ("scsi0: lvm:vm-100-disk-1", true),
            ("unused0: lvm:vm-100-disk-1", false),
            ("[PENDING]\nscsi0: lvm:vm-100-disk-1", false),
            ("scsi0: unseen:vm-100-disk-1", false),
            ("scsi0: ceph:vm-100-disk-1", false),
            ("scsi0: zfs:base-9-disk-0/vm-100-disk-0", false),
            ("scsi0: zfs:vm-100-disk-1", true),
            ("rootfs: zfs:subvol-100-disk-1", false),
            ("scsi0: /dev/disk/by-id/ata-1", false),
            ("scsi0: /dev/disk/by-id/ata-2", true),
            ("scsi0: /dev/sdb", false),
            ("scsi0: /dev/sdc", true),
            ("dev0: /dev/dri/card1,gid=44", false),
            ("dev0: path=/dev/dri/card0", true),
            ("dev0: /dev/nvidia0", false),
            ("lxc.mount.entry: /dev/serial/by-id x none bind", true),
            ("lxc.mount.entry: /dev/disk/by-id/ x none bind", false),
        ]);
    }
}

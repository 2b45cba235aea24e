//! Asks what would mount each directory storage, and each path of the node that a guest uses.

use std::collections::BTreeSet;

use facts::parse::mounts::{self, Mount};
use facts::parse::systemctl::{MOUNT_PROPERTIES, is_mounted_at_boot};
use facts::proxmox::storage::{StorageConfig, StorageKind};
use facts::system::rehearsal::LostMount;

use crate::host::Host;
use crate::source::boot;
use crate::source::proxmox::guests;
use crate::source::proxmox::guests::devices::Devices;
use crate::source::reading_builder::ReadingBuilder;

const FSTAB: &str = "etc/fstab";
const SYSTEMCTL: &str = "/usr/bin/systemctl";
/// Every boot has these.
const SYSTEM_DIRS: [&str; 4] = ["/dev/", "/proc/", "/run/", "/sys/"];
const MAX_PATHS: usize = 256;

pub(super) fn lost_at_boot(
    host: &Host,
    storages: &[StorageConfig],
    builder: &mut ReadingBuilder,
) -> Vec<LostMount> {
    let mut lost = Vec::new();
    if !host.exists(boot::SYSTEMD) {
        return lost;
    }
    let table = builder.or_record_error(boot::SYSTEM_MOUNTS, host.read(boot::SYSTEM_MOUNTS));
    let (Some(table), Ok(fstab)) = (table, builder.or_not_read(FSTAB, host.read(FSTAB))) else {
        return lost;
    };
    let fstab = fstab.map(|file| file.text).unwrap_or_default();

    let mut paths = guests::host_paths();
    paths.retain(|path| !SYSTEM_DIRS.iter().any(|dir| path.starts_with(dir)));
    // Proxmox VE mounts its other kinds of storage itself.
    let mut returning = BTreeSet::from(["/".to_owned()]);
    for storage in storages {
        match storage.kind {
            _ if storage.disabled => {}
            StorageKind::Directory | StorageKind::Btrfs => paths.extend(storage.path.clone()),
            _ => returning.extend(storage.path.clone()),
        }
    }

    for path in paths.into_iter().take(MAX_PATHS) {
        let target = host.follow_links(&path).unwrap_or_else(|| path.clone());
        let Some(mount) = mounts::holder(&table.text, &target) else {
            continue;
        };
        if returning.contains(&mount.place) {
            continue;
        }

        let is_known = lost.iter().any(|other| other.mount_point == mount.place);
        if !is_known && comes_back(host, &mount, &table.text, &fstab, builder) {
            returning.insert(mount.place);
        } else {
            lost.push(LostMount {
                path,
                mount_point: mount.place,
            });
        }
    }
    lost
}

/// Whether something mounts this again at the next boot. It is `true` if that cannot be told.
fn comes_back(
    host: &Host,
    mount: &Mount<'_>,
    table: &str,
    fstab: &str,
    builder: &mut ReadingBuilder,
) -> bool {
    // ZFS and automounters keep their own lists.
    let mut others = mounts::entries(table);
    if mount.kind == "zfs"
        || others.any(|other| other.kind == "autofs" && other.holds(&mount.place))
    {
        return true;
    }

    for entry in mounts::entries(fstab).filter(Mount::is_automatic) {
        if entry.place == mount.place
            || host.follow_links(&entry.place).as_ref() == Some(&mount.place)
        {
            let device = entry.device();
            return !device.is_some_and(|device| Devices::read(host).is_missing(&device));
        }
    }

    let args = [
        "show",
        "-p",
        MOUNT_PROPERTIES,
        "--",
        &mount.place,
        "multi-user.target",
    ];
    let output = builder.or_record_error(SYSTEMCTL, host.run_tool(SYSTEMCTL, &args));
    let answer = output.and_then(|output| is_mounted_at_boot(&output.text()));
    if answer.is_none() {
        builder.record_problem(&mount.place, "systemd does not say what mounts it");
    }
    answer != Some(false)
}

//! Reads what affects the next boot: pending network changes, whether the file systems are
//! writable and have free space, the kernels, and systemd's units.

mod cards;
mod files;
pub(super) mod firewall;
mod kernels;
mod units;

use facts::parse::mounts;
use facts::report::reading::Reading;
use facts::system::boot::{Boot, FileSystem, RequiredMount};
use facts::text::Parsed;
use jiff::Timestamp;

use crate::host::{Host, RawText};
use crate::source::reading_builder::{NotRead, ReadingBuilder};
use crate::source::system::power;
use files::Files;

const ETC_NETWORK: &str = "etc/network";
const PENDING: &str = "interfaces.new";
/// What ifupdown2 runs and reads at the boot, besides the interfaces.
const NETWORK_SCRIPTS: &[&str] = &[
    "etc/default/networking",
    "etc/network/if-pre-up.d/",
    "etc/network/if-up.d/",
    "etc/network/ifupdown2/*.conf",
    "etc/network/ifupdown2/policy.d/",
];
pub(super) const MOUNTS: &str = "proc/mounts";
/// The system's mount table. Under its systemd unit the agent has its own, in which `/` is
/// read-only.
pub(super) const SYSTEM_MOUNTS: &str = "proc/1/mounts";
/// Exists if systemd is the init system.
pub(super) const SYSTEMD: &str = "run/systemd/system";
/// Exists in a container, which does not boot a kernel.
const CONTAINER: &str = "run/systemd/container";
pub(crate) const FILES: &[&str] = &[MOUNTS];
/// File systems that the node needs to boot, log and store the cluster configuration.
const MOUNT_POINTS: &[&str] = &["/", "/boot", "/boot/efi", "/var", "/var/lib", "/var/log"];

/// Reads the conditions for the next boot. Returns `Absent` for a capture that has none of the
/// relevant files.
pub(crate) fn collect(host: &Host) -> Reading<Boot> {
    let mut builder = ReadingBuilder::default();
    let network_pending = has_pending_network_config(host, &mut builder);
    // A captured tree has no process 1, only the mount table of the capturing process.
    let table = match host.read(SYSTEM_MOUNTS) {
        Ok(Some(text)) => Some(text),
        _ => builder.or_record_error(MOUNTS, host.read(MOUNTS)),
    };
    let mut boot = Boot {
        network_pending,
        file_systems: (table.as_ref()).and_then(|table| file_systems(host, table, &mut builder)),
        stopped_firewall: firewall::stopped_unit(host).map(str::to_owned),
        ..Boot::default()
    };

    // The files of a capture have the time at which they were copied.
    if !host.is_captured()
        && let Some(booted_at) = power::booted_at(host, &mut builder)
    {
        boot.edited_network_scripts = edited_network_scripts(host, booted_at, &mut builder);
    }

    if host.is_captured() || host.exists(SYSTEMD) {
        // Looking into an automounted directory would mount it.
        let table = table.map(|table| table.text).unwrap_or_default();
        let is_automatic = |place: &str| table.contains(&format!(" {place} autofs "));
        let has_esp = table.contains(" /boot/efi vfat ") && !is_automatic("/boot/efi");

        let files = &mut Files {
            host,
            builder: &mut builder,
        };
        if !host.exists(CONTAINER) && !is_automatic("/boot") {
            let kernels = kernels::read(files, has_esp || host.is_captured());
            boot.kernels = kernels.ok().flatten().map(Box::new);
        }
        if !host.exists(CONTAINER) {
            boot.deviceless_mounts = deviceless_mounts(files).unwrap_or_default();
        }
        boot.units = units::read(files, &table).ok().flatten();
    }

    if boot.kernels.is_some() || boot.units.is_some() {
        builder.accept_value(Timestamp::now(), ());
    }
    builder.finish(Some(boot))
}

/// Returns the required mounts in `/etc/fstab` whose device is missing. The generated units are not
/// used, because they are as old as the last `daemon-reload`.
fn deviceless_mounts(files: &mut Files<'_>) -> Result<Vec<RequiredMount>, NotRead> {
    let mut found = Vec::new();
    for mount in mounts::required(&files.text("etc/fstab")?.unwrap_or_default()) {
        // `/dev/root` stands for whatever the kernel has mounted.
        if mount.device != "root" && files.has_device(&mount.device)? == Some(false) {
            found.push(mount);
        }
    }
    Ok(found)
}

fn edited_network_scripts(
    host: &Host,
    booted_at: Timestamp,
    builder: &mut ReadingBuilder,
) -> Vec<String> {
    let mut edited = Vec::new();
    for pattern in NETWORK_SCRIPTS {
        let paths = builder.or_record_error(pattern, host.expand_pattern(pattern).map(Some));
        for path in paths.unwrap_or_default() {
            // A package gives its files the whole second of its build, and an upgrade is no edit.
            let is_edit = |at: Timestamp| at > booted_at && at.subsec_nanosecond() != 0;
            if host.written_at(&path).is_some_and(is_edit) {
                edited.push(format!("/{path}"));
            }
        }
    }
    edited
}

fn has_pending_network_config(host: &Host, builder: &mut ReadingBuilder) -> Option<bool> {
    let names = list_dir(builder, host, ETC_NETWORK)?;
    Some(names.iter().any(|name| name == PENDING))
}

/// Lists a directory. On a live node, a successful listing counts as data even if no file is read.
fn list_dir(builder: &mut ReadingBuilder, host: &Host, dir: &str) -> Option<Vec<String>> {
    let names = builder.or_record_error(dir, host.list(dir))?;
    if host.is_captured() {
        return Some(names);
    }
    builder.accept_parsed_at(dir, Timestamp::now(), Ok(Parsed::whole(names)))
}

/// Returns the file systems at [`MOUNT_POINTS`] from the mount table, with their usage.
fn file_systems(
    host: &Host,
    table: &RawText,
    builder: &mut ReadingBuilder,
) -> Option<Vec<FileSystem>> {
    let mut found = builder.accept_parsed(table, mounts::parse(&table.text, MOUNT_POINTS))?;
    for file_system in &mut found {
        let place = file_system.mount_point.trim_start_matches('/');
        let used = host.used_percent(place);
        file_system.used_percent = builder.or_record_error(&file_system.mount_point, used);
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    mod kernels;
    mod units;

    use std::fs;

    use super::*;

    #[track_caller]
    fn captured(files: &[(&str, &str)]) -> Boot {
        let dir = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = dir.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        known(collect(&Host::captured(dir.path()).unwrap()))
    }

    #[test]
    fn only_edits_since_the_boot_count() {
        let dir = tempfile::tempdir().unwrap();
        let hooks = dir.path().join("etc/network/if-up.d");
        fs::create_dir_all(&hooks).unwrap();
        for (name, written_ms) in [("old", 1_500), ("packaged", 9_000), ("new", 9_500)] {
            let at = Timestamp::from_millisecond(written_ms).unwrap();
            let file = fs::File::create(hooks.join(name)).unwrap();
            file.set_modified(at.into()).unwrap();
        }

        let host = Host::captured(dir.path()).unwrap();
        let booted_at = Timestamp::from_second(5).unwrap();
        let edited = edited_network_scripts(&host, booted_at, &mut ReadingBuilder::default());
        assert_eq!(edited, ["/etc/network/if-up.d/new"]);
    }

    #[track_caller]
    fn known(reading: Reading<Boot>) -> Boot {
        match reading {
            Reading::Known {
                value, problems, ..
            } if problems.is_empty() => value,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn reads_usage_of_local_root_file_system() {
        let boot = collect(&Host::here());
        let boot = boot.known().unwrap();
        let file_systems = boot.file_systems.as_ref().unwrap();
        let root = file_systems.iter().find(|mount| mount.mount_point == "/");
        assert!(root.unwrap().used_percent.is_some());
    }

    #[test]
    fn finds_required_mounts_without_a_device() {
        let fstab = "/dev/pve/root / ext4 errors=remount-ro 0 1\n\
            UUID=\"AAAA-0001\" /boot/efi vfat defaults 0 1\n\
            LABEL=my\\040disk /label ext4 defaults\n/dev/sdb1 /name xfs\n\
            proc /proc proc defaults 0 0\n#UUID=gone /comment ext4 defaults\n\
            /dev/pve/swap none swap sw 0 0\n/dev/shm /bind none bind\n\
            UUID=gone /a ext4 rw,nofail\nUUID=gone /b ext4 noauto\nUUID=gone /c ext4 _netdev\n\
            UUID=gone /uuid ext4 defaults 0 2\nPARTUUID=gone /part ext4\n/dev/sdc1 /sdc xfs\n";
        let files = [
            ("proc/mounts", "/dev/vda / ext4 rw 0 0\n"),
            ("etc/fstab", fstab),
            ("sys/class/block/sdb1/dev", "8:17"),
            (r"run/udev/links/pve\x2froot/b252:1", ""),
            (r"run/udev/links/disk\x2fby-uuid\x2fAAAA-0001/b8:2", ""),
            (r"run/udev/links/disk\x2fby-uuid\x2fgone/.lock", ""),
            (r"run/udev/links/disk\x2fby-label\x2fmy\x5cx20disk/b8:3", ""),
        ];
        let places = |files: &[(&str, &str)]| {
            let mounts = captured(files).deviceless_mounts;
            Vec::from_iter(mounts.into_iter().map(|it| it.mount_point))
        };
        assert_eq!(places(&files), ["/uuid", "/part", "/sdc"]);
        assert!(places(&files[..3]).is_empty(), "udev's record is hidden");
    }

    #[test]
    fn empty_capture_is_reported_as_absent() {
        let dir = tempfile::tempdir().unwrap();
        let host = Host::captured(dir.path()).unwrap();
        assert_eq!(collect(&host), Reading::Absent);
    }

    /// Under the agent's systemd unit, its own mount table shows everything as read-only.
    #[test]
    fn read_only_flag_comes_from_system_mounts() {
        let mounts = [
            ("proc/mounts", "/dev/vda / ext4 ro 0 0\n"),
            ("proc/1/mounts", "/dev/vda / ext4 rw 0 0\n"),
        ];
        let is_read_only = |files: &[(&str, &str)]| {
            let boot = captured(files);
            boot.file_systems.unwrap()[0].read_only
        };
        assert!(!is_read_only(&mounts));
        assert!(is_read_only(&mounts[..1]), "a captured tree has no other");
    }
}

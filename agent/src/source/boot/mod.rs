//! Reads what affects the next boot: pending network changes, whether the file systems are
//! writable and have free space, the kernels, systemd's units, and what has changed since the last one.

mod cards;
mod changes;
mod files;
pub(super) mod firewall;
mod initrd;
mod inputs;
mod kernels;
mod units;

use facts::parse::{boot_settings, mounts};
use facts::report::reading::Reading;
use facts::system::boot::{Boot, FileSystem, RequiredMount, SinceBoot};
use facts::system::kernel::LoaderKind;
use facts::text::Parsed;
use jiff::Timestamp;
use nix::libc;

use crate::host::{Host, HostError, RawText};
use crate::source::reading_builder::{NotRead, ReadingBuilder};
use crate::source::system::power;
pub(crate) use changes::open_baseline;
use files::Files;

const ETC_NETWORK: &str = "etc/network";
const PENDING: &str = "interfaces.new";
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

    if has_root_stopped(host) {
        for file_system in boot.file_systems.iter_mut().flatten() {
            file_system.read_only |= file_system.mount_point == "/";
        }
        // Every file is unreadable now, and would look changed.
        return builder.finish(Some(boot));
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
        let mut arguments = Vec::new();
        if !host.exists(CONTAINER)
            && !is_automatic("/boot")
            && let Ok(Some((kernels, next))) = kernels::read(files, has_esp || host.is_captured())
        {
            // Nothing says what another loader would pass.
            if kernels.loader.kind != LoaderKind::Other
                && kernels.next.is_some()
                && let Ok(Some(running)) = files.text("proc/cmdline")
            {
                arguments = boot_settings::changed_arguments(&running, &next);
            }
            boot.kernels = Some(Box::new(kernels));
        }
        if !host.exists(CONTAINER) {
            boot.deviceless_mounts = deviceless_mounts(files).unwrap_or_default();
        }
        boot.units = units::read(files, &table).ok().flatten();

        // The files of a capture have the time at which they were copied.
        if !host.is_captured()
            && let Some(booted_at) = power::booted_at(host, &mut builder)
        {
            let found = changes::read(host, booted_at, boot.kernels.as_deref(), has_esp);
            boot.since_boot = found.map(|found| SinceBoot { arguments, ..found });
        }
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

/// Whether a file system that fills up by itself is full, or the root has stopped. Nothing announces
/// that, so it is polled.
pub(crate) fn has_unwritable_disk(host: &Host) -> bool {
    let has_full_disk = ["", "var", "var/log"].iter().any(|place| {
        let used = host.used_percent(place);
        used.is_ok_and(|used| used >= Some(FileSystem::FULL_PERCENT))
    });
    has_full_disk || has_root_stopped(host)
}

/// Whether the root file system has shut itself down after an error. XFS, and ext4 in Linux 6.12 to
/// 6.14, then stay mounted as writable, but refuse to open any file.
fn has_root_stopped(host: &Host) -> bool {
    match host.read("etc/fstab") {
        Err(HostError::Read { source, .. }) => source.raw_os_error() == Some(libc::EIO),
        _ => false,
    }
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
    mod changes;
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

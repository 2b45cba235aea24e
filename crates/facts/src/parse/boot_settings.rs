//! Splits the files that a boot reads into settings, and says which of them can spoil it.
//!
//! Nothing here tells a right value from a wrong one: no list of mistakes is complete. A setting
//! counts unless it has nothing to do with the root, the mounts, the network, the cluster or ssh,
//! or is listed as harmless.

use super::modules::normal_name;
use super::mounts;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// A script, or a file in which everything counts, even the order.
    Whole,
    Fstab,
    Modprobe,
    /// The modules to load, one in each line.
    ModuleList,
    UdevRules,
    /// systemd.link(5).
    Link,
    Sshd,
    Lvm,
    /// A drop-in or a replacement for a unit that [`is_vital_unit`].
    Override,
    /// Any other unit of the administrator's.
    OwnUnit,
    GrubMenu,
    Sysctl,
}

/// When a setting that differs from those of the last boot can spoil the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Risk {
    Never,
    IfAdded,
    IfRemoved,
    Always,
}

impl Risk {
    fn unless(is_harmless: bool) -> Self {
        match is_harmless {
            true => Self::Never,
            false => Self::Always,
        }
    }
}

/// The units that the root, the mounts, the network, the cluster or ssh need, by the start of their names.
const VITAL_UNITS: &str = "basic. corosync. dbus. frr. ifupdown iscsi local-fs lvm2- multi-user. multipathd. network \
    open-iscsi. openvswitch ovs pve-cluster. service. ssh. sysinit. systemd-fsck systemd-modules-load. \
    systemd-remount-fs. systemd-udev zfs-import zfs-mount.";
/// The prediction of the units covers `After=` and `Wants=`. The others do not decide whether a unit starts.
const HARMLESS_UNIT_KEYS: &str = "[ After= CPU Description= Documentation= Limit LogLevel Nice= OOM Restart StartLimit TimeoutStopSec= Wants=";
/// Debian's defaults, what `pvecm` writes (`setup_sshd_config` in pve-cluster 9.1.17), and the
/// usual hardening. None of them refuses root's key, or the tunnel of a migration.
const HARMLESS_FOR_SSHD: &str = "acceptenv allowagentforwarding banner challengeresponseauthentication clientalive \
    debianbanner include=/etc/ssh/sshd_config.d/ kbdinteractiveauthentication logingracetime loglevel \
    maxauthtries=3 maxauthtries=4 maxauthtries=5 maxauthtries=6 passwordauthentication permitemptypasswords permitrootlogin=prohibit-password permitrootlogin=without-password \
    permitrootlogin=yes printlastlog printmotd pubkeyauthentication=yes subsystem usedns usepam=yes x11";
/// Those in which two command lines differ anyway, and those that touch no disk and no card.
const HARMLESS_ARGUMENTS: &str = "$ BOOT_IMAGE= consoleblank= initrd= loglevel= mitigations= nomodeset quiet splash \
    video= zfs.zfs_arc_";
/// The file systems without which the system itself does not run.
const SYSTEM_PLACES: [&str; 4] = ["/boot", "/usr", "/var", "/var/lib"];

fn starts_with_any(text: &str, starts: &str) -> bool {
    let mut starts = starts.split_whitespace();
    starts.any(|start| text.starts_with(start))
}

pub fn is_vital_unit(name: &str) -> bool {
    starts_with_any(name, VITAL_UNITS)
}

impl Format {
    /// Returns the settings of a file, without comments and with single spaces.
    pub fn settings(self, text: &str) -> Vec<String> {
        let mut settings = Vec::new();
        for line in text.replace("\\\n", " ").lines() {
            let words = line.split_whitespace();
            // A `#` after a value is a part of it in some of these formats.
            let line = Vec::from_iter(words).join(" ");
            if !line.is_empty() && !line.starts_with(['#', ';']) {
                settings.extend(self.essence(line));
            }
        }

        match self {
            Self::Whole if !settings.is_empty() => vec![settings.join("\n")],
            _ => settings,
        }
    }

    /// Returns what counts of a line.
    fn essence(self, line: String) -> Option<String> {
        if self != Self::GrubMenu {
            return Some(line);
        }

        // The entries come and go with the kernels, and the hints change with the order of the
        // disks. What is left says where GRUB looks, and whether it waits for a person.
        if line.starts_with("search --") {
            return line.rsplit(' ').next().map(str::to_owned);
        }
        let waits = line == "set timeout=-1" || line.starts_with("set superusers=");
        (waits || starts_with_any(&line, "cryptomount search.")).then_some(line)
    }

    /// Weighs a setting. `is_vital` tells whether the node's disks or cards use a kernel module.
    pub fn risk(self, setting: &str, is_vital: &dyn Fn(&str) -> bool) -> Risk {
        match self {
            Self::Whole => Risk::Always,
            Self::GrubMenu => Risk::IfAdded,
            // The others tune a system that boots either way. With this one, no card gets its driver
            // (machine `sysctl-hardening-locks-modules`).
            Self::Sysctl => match setting.replace(' ', "").as_str() {
                "kernel.modules_disabled=1" => Risk::IfAdded,
                _ => Risk::Never,
            },
            Self::Fstab => fstab_risk(setting),
            Self::Modprobe => modprobe_risk(setting, is_vital),
            Self::ModuleList => match setting.split(' ').next() {
                Some(module) if is_vital(&normal_name(module)) => Risk::IfRemoved,
                _ => Risk::Never,
            },
            Self::UdevRules => Risk::unless(!touches_card_or_disk(setting)),
            // The prediction of the cards' names covers these.
            Self::Link => Risk::unless(starts_with_any(setting, "[ MACAddress= Name= Type=ether")),
            Self::Sshd => {
                let setting = setting.to_ascii_lowercase().replace(' ', "=");
                Risk::unless(starts_with_any(&setting, HARMLESS_FOR_SSHD))
            }
            Self::Lvm => Risk::unless(is_harmless_for_lvm(&setting.replace(' ', ""))),
            Self::Override => Risk::unless(starts_with_any(setting, HARMLESS_UNIT_KEYS)),
            // If it hangs, so does the boot.
            Self::OwnUnit => match setting.strip_prefix("Before=") {
                Some(units) if units.split(' ').any(is_vital_unit) => Risk::IfAdded,
                _ => Risk::Never,
            },
        }
    }
}

/// That a file system is mounted says nothing about its line, which `mount` may never have read.
fn fstab_risk(line: &str) -> Risk {
    let Some(mount) = mounts::entries(line).next() else {
        return Risk::Never;
    };
    if SYSTEM_PLACES.contains(&mount.place.as_str()) {
        return Risk::Always;
    }
    // The rehearsal finds a removed line that a guest needs.
    match mount.stops_boot() {
        true => Risk::IfAdded,
        false => Risk::Never,
    }
}

fn modprobe_risk(line: &str, is_vital: &dyn Fn(&str) -> bool) -> Risk {
    let words = Vec::from_iter(line.split(' ').map(normal_name));
    Risk::unless(match words.as_slice() {
        [command, module, options @ ..] if command == "options" && module == "zfs" => {
            options.iter().all(|it| it.starts_with("zfs_arc_"))
        }
        // The ids can be those of the disks' controller.
        [command, module, ..] if command == "options" && module == "vfio_pci" => false,
        [_, module, ..] => !is_vital(module),
        _ => true,
    })
}

/// Whether a udev rule names a device, or can hide a card or a disk. Tuning a queue does neither.
fn touches_card_or_disk(rule: &str) -> bool {
    let mut parts = rule.split(',').map(str::trim);
    parts.any(|part| {
        let assigns =
            "NAME= NAME:= ATTR{driver_override} ATTR{remove} ATTR{authorized} ENV{SYSTEMD_READY}";
        starts_with_any(part, assigns) || part.ends_with("==\"net\"")
    })
}

/// `line` has no spaces. The filter and `scan_lvs` are those of the `postinst` of pve-manager
/// 9.3.1.
fn is_harmless_for_lvm(line: &str) -> bool {
    if let Some(list) = line.strip_prefix("global_filter=") {
        let mut patterns = list.trim_matches(['[', ']']).split(',');
        let own = "\"r|/dev/zd.*| \"r|/dev/rbd.*| \"r|/dev/nbd.*|";
        return patterns.all(|pattern| starts_with_any(pattern, own));
    }
    line.ends_with('{') || starts_with_any(line, "} issue_discards= scan_lvs= thin_pool_autoextend")
}

/// Returns the volumes that LVM does not activate by itself, from its backup of a volume group. They
/// are named as below `/dev/mapper`.
pub fn inactive_volumes(backup: &str) -> Vec<String> {
    let (mut sections, mut inactive) = (Vec::new(), Vec::new());
    let mut is_group_inactive = false;
    for line in backup.lines().map(str::trim) {
        if let Some(name) = line.strip_suffix(" {") {
            sections.push(name.replace('-', "--"));
        } else if line == "}" {
            sections.pop();
        } else if line.starts_with("flags = ") {
            let is_off = line.contains("NOAUTOACTIVATE") || line.contains("ACTIVATION_SKIP");
            match sections.as_slice() {
                [_] => is_group_inactive = is_off,
                [group, _, volume] if is_off || is_group_inactive => {
                    inactive.push(format!("{group}-{volume}"));
                }
                _ => {}
            }
        }
    }
    inactive
}

/// Returns the names of the arguments in which the kernel's next command line differs from the
/// running one. Their values can be secret.
pub fn changed_arguments(running: &str, next: &str) -> Vec<String> {
    let [mut running, next] = [running, next].map(arguments);

    // `next` can come from /etc/default/grub, to which grub-mkconfig adds these.
    for generated in ["root=", "rootflags="] {
        if !next.iter().any(|word| word.starts_with(generated)) {
            running.retain(|word| !word.starts_with(generated));
        }
    }

    let added = next.iter().filter(|word| !running.contains(word));
    let removed = running.iter().filter(|word| !next.contains(word));
    let mut names = Vec::new();
    for word in added.chain(removed) {
        let name = word.split('=').next().unwrap_or_default().to_owned();
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

fn arguments(line: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for word in line.replace(['"', '\'', '\\'], "").split_whitespace() {
        // With GRUB on ZFS there are two, and the last one counts.
        if word.starts_with("root=") {
            words.retain(|other| !other.starts_with("root="));
        }
        if word != "ro" && !starts_with_any(word, HARMLESS_ARGUMENTS) {
            words.push(word.to_owned());
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::Format::*;
    use super::Risk::*;
    use super::*;

    #[test]
    fn everyday_settings_are_harmless_and_unknown_ones_are_not() {
        let filter = r#"global_filter=["r|/dev/zd.*|","r|/dev/rbd.*|"]"#;
        let scheduler = r#"KERNEL=="sd*", ATTR{queue/scheduler}="none""#;
        for (format, line, expected) in [
            (Fstab, "/dev/sdb1 /data ext4 default 0 2", IfAdded),
            (Fstab, "/data /srv none bind", IfAdded),
            (Fstab, "/dev/sdb1 /data ext4 default,nofail 0 2", Never),
            (Fstab, "nas:/iso /mnt/iso nfs defaults 0 0", Never),
            (Fstab, "/dev/pve/swap none swap sw 0 0", Never),
            (Fstab, "/dev/pve/var /var ext4 nofail 0 2", Always),
            (Modprobe, "install bonding /bin/false", Always),
            (Modprobe, "install cramfs /bin/true", Never),
            (Modprobe, "options zfs zfs_arc_max=8589934592", Never),
            (Modprobe, "options zfs zfs_arc_max=1 zfs_recover=1", Always),
            (Modprobe, "options vfio-pci ids=1000:0072", Always),
            (ModuleList, "bonding", IfRemoved),
            (UdevRules, r#"SUBSYSTEM=="net", RUN+="/bin/x""#, Always),
            (UdevRules, scheduler, Never),
            (Sysctl, "net.ipv4.ip_forward = 1", Never),
            (Sysctl, "kernel.modules_disabled = 1", IfAdded),
            (Link, "Name=nic0", Never),
            (Link, "NamePolicy=mac", Always),
            (Sshd, "PermitRootLogin no", Always),
            (Sshd, "PermitRootLogin yes", Never),
            (Sshd, "PasswordAuthentication no", Never),
            (Sshd, "AllowUsers anna", Always),
            (Lvm, filter, Never),
            (Lvm, r#"global_filter = [ "r|/dev/sd.*|" ]"#, Always),
            (Override, "Restart=on-failure", Never),
            (Override, "ExecStartPre=/bin/sleep 10", Always),
            (OwnUnit, "ExecStart=/usr/bin/pve_exporter", Never),
            (OwnUnit, "Before=networking.service", IfAdded),
        ] {
            let is_vital = |module: &str| ["bonding", "zfs"].contains(&module);
            assert_eq!(format.risk(line, &is_vital), expected, "{line}");
        }
    }

    #[test]
    fn comments_and_spaces_are_no_settings() {
        assert_eq!(Sshd.settings("# old\n\n Port\t22 \n"), ["Port 22"]);
        assert_eq!(Whole.settings("a\n#b\nc"), ["a\nc"]);
        assert!(Whole.settings("#!/bin/sh\n").is_empty());

        let menu =
            "search --no-floppy --fs-uuid --set=root --hint='lvmid/x' 1234\nlinux /boot/vmlinuz-6";
        assert_eq!(GrubMenu.settings(menu), ["1234"]);
    }

    #[test]
    fn volume_is_inactive_by_its_own_flag_or_by_that_of_its_group() {
        let backup = |group: &str, volume: &str| {
            inactive_volumes(&format!(
                "pve {{\nflags = [{group}]\nlogical_volumes {{\n\
                 root {{\nflags = []\nsegment1 {{\n}}\n}}\n\
                 my-data {{\nflags = [{volume}]\n}}\n}}\n}}"
            ))
        };
        let off = r#""NOAUTOACTIVATE""#;
        assert!(backup("", "").is_empty());
        assert_eq!(backup("", off), ["pve-my--data"]);
        assert_eq!(backup(off, ""), ["pve-root", "pve-my--data"]);
    }

    #[test]
    fn command_lines_of_proxmox_equal_their_settings() {
        let zfs = "root=ZFS=rpool/ROOT/pve-1 boot=zfs";
        let by_grub = format!("BOOT_IMAGE=/vmlinuz-6 root=ZFS=/ROOT/pve-1 ro {zfs} quiet");
        let by_systemd = format!(r"initrd=\EFI\proxmox\6\initrd.img-6 {zfs}");
        let on_lvm = "BOOT_IMAGE=/boot/vmlinuz-6 root=/dev/mapper/pve-root ro quiet";
        for (running, next, expected) in [
            (by_grub.as_str(), zfs, ""),
            (&by_systemd, zfs, ""),
            (&by_systemd, "quiet", "boot"),
            (on_lvm, " quiet", ""),
            (on_lvm, "root=/dev/mapper/pve-root ro $vt_handoff", ""),
            (on_lvm, "root=/dev/mapper/vg-root ro", "root"),
            (on_lvm, "quiet net.ifnames=0", "net.ifnames"),
        ] {
            let names = changed_arguments(running, next);
            assert_eq!(names.join(" "), expected, "{next}");
        }
    }
}

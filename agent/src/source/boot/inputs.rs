//! Lists the files on which the root, the mounts, the network, the cluster and ssh rest at a boot.
//!
//! `/usr` belongs to the packages, and the network's interfaces and corosync's files have models of
//! their own.

use std::cell::LazyCell;

use facts::parse::boot_settings::{Format, Risk, inactive_volumes, is_vital_unit};
use facts::parse::modules;
use facts::system::kernel::{Kernels, LoaderKind};
use jiff::Timestamp;

use super::files::file_name;
use crate::host::Host;

/// The patterns of the files that the initrd has a copy of, or is built by.
const FOR_INITRD: &[(&str, Format)] = &[
    ("etc/crypttab", Format::Whole),
    ("etc/initramfs-tools/conf.d/", Format::Whole),
    ("etc/initramfs-tools/hooks/", Format::Whole),
    ("etc/initramfs-tools/initramfs.conf", Format::Whole),
    ("etc/initramfs-tools/modules", Format::ModuleList),
    ("etc/lvm/*.conf", Format::Lvm),
    ("etc/mdadm/mdadm.conf", Format::Whole),
    ("etc/modprobe.d/*.conf", Format::Modprobe),
    ("etc/multipath.conf", Format::Whole),
];
const FOR_SYSTEM: &[(&str, Format)] = &[
    ("etc/default/corosync", Format::Whole),
    ("etc/default/networking", Format::Whole),
    ("etc/default/pve-cluster", Format::Whole),
    ("etc/default/ssh", Format::Whole),
    ("etc/fstab", Format::Fstab),
    ("etc/hostname", Format::Whole),
    ("etc/modules", Format::ModuleList),
    ("etc/modules-load.d/*.conf", Format::ModuleList),
    ("etc/network/if-pre-up.d/", Format::Whole),
    ("etc/network/if-up.d/", Format::Whole),
    ("etc/network/ifupdown2/*.conf", Format::Whole),
    ("etc/network/ifupdown2/policy.d/", Format::Whole),
    ("etc/ssh/sshd_config", Format::Sshd),
    ("etc/ssh/sshd_config.d/*.conf", Format::Sshd),
    ("etc/sysctl.conf", Format::Sysctl),
    ("etc/sysctl.d/*.conf", Format::Sysctl),
    ("etc/systemd/network/*.link", Format::Link),
    ("etc/udev/rules.d/*.rules", Format::UdevRules),
    ("usr/local/lib/systemd/network/*.link", Format::Link),
];
const UNITS: &str = "etc/systemd/system";
/// Each file of rules, and the link that has it loaded at a boot.
const FIREWALLS: [(&str, &str); 2] = [
    ("etc/nftables.conf", "sysinit.target.wants/nftables.service"),
    (
        "etc/iptables/rules.v4",
        "multi-user.target.wants/netfilter-persistent.service",
    ),
];
/// Removing the package of one of these goes unnoticed until the next boot.
const PROGRAMS: [&str; 6] = ["cryptsetup", "lvm", "mdadm", "multipath", "sshd", "zpool"];
/// What `grub-install` copies to the EFI system partition (ESP).
const LOADER_ORIGINALS: [&str; 3] = [
    "boot/grub/x86_64-efi/core.efi",
    "usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed",
    "usr/lib/shim/shimx64.efi.signed",
];
/// The directories of the kernel's modules for disks, file systems, cards and networks.
const VITAL_MODULES: &str = "fs/ net/ drivers/ata/ drivers/block/ drivers/infiniband/ drivers/md/ drivers/message/ \
    drivers/mmc/ drivers/net/ drivers/nvme/ drivers/scsi/ drivers/thunderbolt/ drivers/usb/ drivers/virtio/";

/// A file that the boot reads.
pub(super) struct Input {
    pub(super) path: String,
    pub(super) settings: Vec<(String, Risk)>,
    pub(super) changed_at: Option<Timestamp>,
    pub(super) is_in_initrd: bool,
    /// Whether it is a package's program, or a copy of one.
    pub(super) is_original: bool,
}

pub(super) fn read(host: &Host, kernels: Option<&Kernels>, has_esp: bool) -> Vec<Input> {
    let text_of = |path: &str| Some(host.read(path).ok()??.text);
    // The index has a megabyte, and most nodes name no loaded module in their files.
    let loaded = LazyCell::new(|| text_of("proc/modules").unwrap_or_default());
    let index = LazyCell::new(|| {
        let path = format!("usr/lib/modules/{}/modules.dep", kernels?.running);
        text_of(&path)
    });
    let is_vital = |module: &str| {
        let mut names = loaded.lines().filter_map(|line| line.split(' ').next());
        names.any(|name| name == module) && is_for_disks_or_cards(index.as_deref(), module)
    };

    let mut inputs = Vec::new();
    for (path, format, is_in_initrd) in text_files(host, kernels, has_esp) {
        let text = match host.read(&path) {
            Ok(Some(file)) => file.text,
            Ok(None) => continue,
            // Such as a directory, or a unit in somebody's home. It must not make verdicts UNKNOWN.
            Err(_) => "unreadable".to_owned(),
        };

        let mut input = Input::new(host, &path);
        input.is_in_initrd = is_in_initrd;
        for setting in format.settings(&text) {
            let risk = format.risk(&setting, &is_vital);
            input.settings.push((setting, risk));
        }
        if hides_packaged_file(host, &path, format) {
            input = input.with("hides", Risk::Always);
        }
        inputs.push(input);
    }

    for program in PROGRAMS.map(|name| format!("usr/sbin/{name}")) {
        if host.exists(&program) {
            inputs.push(Input::new(host, &program).with("exists", Risk::IfRemoved));
        }
    }
    inputs.extend(volume_groups(host));
    if let Some(kernels) = kernels {
        inputs.extend(kernel_image(host, kernels));
        inputs.extend(loader_programs(host, kernels, has_esp));
    }
    inputs
}

impl Input {
    fn new(host: &Host, path: &str) -> Self {
        Self {
            path: path.to_owned(),
            settings: Vec::new(),
            changed_at: changed_at(host, path),
            is_in_initrd: false,
            is_original: false,
        }
    }

    fn with(mut self, setting: impl Into<String>, risk: Risk) -> Self {
        self.settings.push((setting.into(), risk));
        self
    }
}

/// Returns the change time of a file or its link. For a missing file, it is that of its directory.
pub(super) fn changed_at(host: &Host, path: &str) -> Option<Timestamp> {
    // A mask leads to /dev/null, which is new at each start of the agent.
    let target = host.stat(path).ok().flatten().filter(|file| file.bytes > 0);
    let own = host
        .link_changed_at(path)
        .max(target.and_then(|it| it.changed_at));
    own.or_else(|| changed_at(host, path.rsplit_once('/')?.0))
}

fn is_for_disks_or_cards(index: Option<&str>, module: &str) -> bool {
    let path = index.and_then(|dep| modules::find_module_path(dep, module));
    // ZFS and the drivers of DKMS are outside of `kernel`.
    let Some(path) = path.and_then(|path| path.strip_prefix("kernel/")) else {
        return true;
    };
    let mut dirs = VITAL_MODULES.split_whitespace();
    dirs.any(|dir| path.starts_with(dir))
}

/// Returns each path with its format, and whether it goes into the initrd. Some may not exist.
fn text_files(
    host: &Host,
    kernels: Option<&Kernels>,
    has_esp: bool,
) -> Vec<(String, Format, bool)> {
    let mut patterns = Vec::from_iter(
        FOR_SYSTEM
            .iter()
            .map(|(it, format)| ((*it).to_owned(), *format)),
    );
    for (rules, link) in FIREWALLS {
        if host.exists(&format!("{UNITS}/{link}")) {
            patterns.push((rules.to_owned(), Format::Whole));
        }
    }
    if kernels.is_some_and(|kernels| kernels.loader.kind == LoaderKind::Grub) {
        patterns.push(("boot/grub/grub.cfg".to_owned(), Format::GrubMenu));
        if has_esp {
            patterns.push(("boot/efi/EFI/*/grub.cfg".to_owned(), Format::GrubMenu));
        }
    }
    for name in host.list(UNITS).ok().flatten().unwrap_or_default() {
        patterns.extend(unit_pattern(host, &name));
    }

    let for_initrd = FOR_INITRD.iter().map(|(it, format)| (*it, *format, true));
    let for_system = patterns
        .iter()
        .map(|(it, format)| (it.as_str(), *format, false));
    let mut files = Vec::new();
    for (pattern, format, is_in_initrd) in for_initrd.chain(for_system) {
        for path in host.expand_pattern(pattern).unwrap_or_default() {
            files.push((path, format, is_in_initrd));
        }
    }
    files
}

/// Returns the pattern for an entry among the administrator's units, if it can hold up the boot.
fn unit_pattern(host: &Host, name: &str) -> Option<(String, Format)> {
    let path = format!("{UNITS}/{name}");
    let link = host.link_target(&path).ok().flatten();
    match name.rsplit('.').next()? {
        // An alias, which `systemctl enable` makes.
        _ if link.is_some_and(|target| target.contains("lib/systemd/")) => None,
        "d" if is_vital_unit(name) => Some((format!("{path}/*.conf"), Format::Override)),
        // One of these that fails takes the unit with it.
        "requires" if is_vital_unit(name) => Some((format!("{path}/"), Format::Whole)),
        "d" | "requires" | "wants" => None,
        _ if is_vital_unit(name) && host.exists(&format!("usr/lib/systemd/system/{name}")) => {
            Some((path, Format::Override))
        }
        _ => Some((path, Format::OwnUnit)),
    }
}

/// Whether the file replaces a package's file that matters. Even an empty one does.
fn hides_packaged_file(host: &Host, path: &str, format: Format) -> bool {
    let matters = match format {
        Format::Link | Format::Override => true,
        Format::UdevRules => ["net", "storage", "dm", "lvm", "drivers", "systemd"]
            .iter()
            .any(|subject| file_name(path).contains(subject)),
        _ => false,
    };
    matters && host.exists(&path.replacen("etc/", "usr/lib/", 1)) && path.starts_with("etc/")
}

/// Returns LVM's backups, which follow each change of a volume group. Most changes are about guests'
/// disks, so only a mounted volume that would stay inactive counts.
fn volume_groups(host: &Host) -> Vec<Input> {
    let text_of = |path: &str| Some(host.read(path).ok()??.text);
    let mounts = text_of(super::MOUNTS).unwrap_or_default();

    let mut inputs = Vec::new();
    for path in host.expand_pattern("etc/lvm/backup/").unwrap_or_default() {
        let mut input = Input::new(host, &path);
        for volume in inactive_volumes(&text_of(&path).unwrap_or_default()) {
            if mounts.contains(&format!("/dev/mapper/{volume} ")) {
                input = input.with(volume, Risk::IfAdded);
            }
        }
        inputs.push(input);
    }
    inputs
}

fn kernel_image(host: &Host, kernels: &Kernels) -> Option<Input> {
    let path = format!("boot/vmlinuz-{}", kernels.next.as_ref()?.version);
    let file = host.stat(&path).ok()??;
    Some(Input {
        // dpkg gives a file the whole second at which its package was built.
        is_original: file.written_at?.subsec_nanosecond() == 0,
        ..Input::new(host, &path).with(file.bytes.to_string(), Risk::IfAdded)
    })
}

/// Returns GRUB's programs. Their size is enough to tell a lost or cut one from a new version.
fn loader_programs(host: &Host, kernels: &Kernels, has_esp: bool) -> Vec<Input> {
    if kernels.loader.kind != LoaderKind::Grub || !cfg!(target_arch = "x86_64") {
        return Vec::new();
    }
    let size = |path: &str| host.size(path).ok().flatten();
    let program = |path: &str, originals: &[&str]| Input {
        is_original: size(path).is_some() && originals.iter().any(|it| size(it) == size(path)),
        ..Input::new(host, path).with(format!("{:?}", size(path)), Risk::Always)
    };

    let platform = match kernels.loader.is_uefi {
        true => "x86_64-efi",
        false => "i386-pc",
    };
    let mut inputs = Vec::new();
    for module in ["normal", "linux"] {
        let path = format!("grub/{platform}/{module}.mod");
        inputs.push(program(
            &format!("boot/{path}"),
            &[&format!("usr/lib/{path}")],
        ));
    }
    for name in ["BOOTX64.EFI", "grubx64.efi", "shimx64.efi"]
        .iter()
        .filter(|_| has_esp)
    {
        let paths = host.expand_pattern(&format!("boot/efi/EFI/*/{name}"));
        for path in paths
            .unwrap_or_default()
            .iter()
            .filter(|it| size(it).is_some())
        {
            inputs.push(program(path, &LOADER_ORIGINALS));
        }
    }
    inputs
}

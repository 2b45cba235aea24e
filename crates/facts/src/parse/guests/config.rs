//! A guest's file: `/etc/pve/nodes/NODE/qemu-server/ID.conf` (qemu-server 9.2.26,
//! PVE/QemuServer.pm: parse_vm_config) and `…/lxc/ID.conf` (pve-container 6.1.30,
//! PVE/LXC/Config.pm: parse_pct_config).
//!
//! The file has one `key: value` per line. Comments are the guest's description, and `[…]` starts a
//! snapshot or pending changes. Only the keys below are read, because others can contain passwords,
//! keys or private notes.

use core::net::IpAddr;
use core::ops::RangeInclusive;
use std::collections::BTreeSet;
use std::path::Path;

use crate::name::VlanId;
use crate::parse::section_config::{flag, properties, property};
use crate::proxmox::guests::{
    DiskOrigin, GuestConfig, GuestDisk, GuestKind, GuestLock, GuestNet, OptionConflict,
    Passthrough, QemuVersion, StartFile,
};
use crate::text::{BadLine, BadLines, Line, Parsed, excerpt, lines};

/// The maximum number of disks, of network cards and of host devices parsed per guest.
const MAX_DEVICES: usize = 300;

/// The keys with simple values.
const PLAIN: &[&str] = &[
    "name",
    "hostname",
    "memory",
    "lock",
    "template",
    "onboot",
    "cores",
    "sockets",
    "cpu",
    "hookscript",
    "cicustom",
    "delete",
    "affinity",
    "arch",
    "hotplug",
    "hugepages",
    "kvm",
    "machine",
    "numa",
    "vcpus",
    "vga",
];
/// The other keys of qemu-server and pve-container, without their numbers (`$confdesc` in both
/// files). They do not affect a move, or a verdict lists them as not checked.
const UNREAD: &str = "acpi agent allow-ksm args audio autostart balloon bios boot bootdisk cipassword \
    citype ciupgrade ciuser cmode console cpulimit cpuunits debug description entrypoint env features \
    freeze keephugepages keyboard localtime meta migrate_downtime migrate_speed nameserver numa ostype \
    parent protection reboot rng running-nets-host-mtu runningcpu runningmachine scsihw searchdomain \
    shares smbios smp snapstate snaptime spice_enhancements sshkeys startdate startup swap tablet tags \
    tdf timezone tty unprivileged vmgenid vmstate vmstatestorage watchdog";
/// The paths that every node has, with all below them. Binding one ties no container to its node.
const ON_EVERY_NODE: &[&str] = &[
    "/dev/console",
    "/dev/full",
    "/dev/fuse",
    "/dev/kmsg",
    "/dev/kvm",
    "/dev/loop",
    "/dev/loop-control",
    "/dev/mapper/control",
    "/dev/net",
    "/dev/null",
    "/dev/ppp",
    "/dev/random",
    "/dev/shm",
    "/dev/tty",
    "/dev/urandom",
    "/dev/vhost-net",
    "/dev/vhost-vsock",
    "/dev/zero",
    "/etc/localtime",
    "/etc/pve",
    "/lib/modules",
    "/proc",
    "/sys",
    "/usr/lib/modules",
];
/// The prefix of the keys with cloud-init's addresses. `ipconfig0` is for `net0`.
const IP_CONFIG: &str = "ipconfig";
/// The host devices whose keys have no number.
const SINGLE_DEVICES: &[&str] = &["ivshmem", "amd-sev", "intel-tdx"];
const DISKS: &[&str] = &[
    "ide", "sata", "scsi", "virtio", "efidisk", "tpmstate", "unused", "mp",
];
const DEVICES: &[&str] = &["hostpci", "usb", "serial", "parallel", "dev", "virtiofs"];

/// Whether the parser reads this configuration key. All other keys are treated as private.
pub fn is_read(key: &str) -> bool {
    PLAIN.contains(&key)
        || SINGLE_DEVICES.contains(&key)
        || key == "rootfs"
        || key.starts_with(IP_CONFIG)
        || device_key_prefix(key).is_some()
}

/// Whether this is a key of a newer Proxmox VE. Comments and LXC's own keys have other characters.
fn is_unknown(key: &str) -> bool {
    let word = key.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let is_key = word
        .chars()
        .all(|sign| matches!(sign, 'a'..='z' | '0'..='9' | '-' | '_'));
    is_key && !word.is_empty() && !is_read(key) && !UNREAD.split(' ').any(|known| known == word)
}

/// Returns the prefix of a disk, network card or device key: `scsi` for `scsi0`.
fn device_key_prefix(key: &str) -> Option<&str> {
    let word = key.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let known = word == "net" || DISKS.contains(&word) || DEVICES.contains(&word);
    (known && word.len() < key.len()).then_some(word)
}

fn is_disk_key(key: &str) -> bool {
    key == "rootfs" || device_key_prefix(key).is_some_and(|word| DISKS.contains(&word))
}

/// One line of a section.
#[derive(Clone, Copy)]
struct Entry<'a> {
    line: Line<'a>,
    key: &'a str,
    value: &'a str,
}

#[derive(Default)]
struct Sections<'a> {
    current: Vec<Entry<'a>>,
    pending: Vec<Entry<'a>>,
    snapshots: Vec<Entry<'a>>,
}

impl<'a> Sections<'a> {
    /// Sorts the lines of a guest's file into current settings, pending changes and snapshots.
    fn split(text: &'a str) -> Self {
        let mut sections = Self::default();
        let mut section = None;
        for line in lines(text) {
            if let Some(name) = line.text.strip_prefix('[') {
                section = Some(name.trim_end().trim_end_matches(']'));
                continue;
            }
            // LXC's own keys can be followed by `=`.
            let Some((key, value)) = line.text.split_once([':', '=']) else {
                continue;
            };
            let (key, value) = (key.trim(), value.trim());

            let entries = match section {
                None => &mut sections.current,
                Some("pve:pending") => &mut sections.pending,
                Some(name) if name.eq_ignore_ascii_case("pending") => &mut sections.pending,
                // `[special:cloudinit]` is not a snapshot.
                Some(name) if name.contains(':') => continue,
                Some(_) => &mut sections.snapshots,
            };
            entries.push(Entry { line, key, value });
        }
        sections
    }

    /// Returns the current entries with the pending changes applied.
    fn with_pending_applied(&self) -> Vec<Entry<'a>> {
        let deleted = value_of(&self.pending, "delete").unwrap_or_default();
        let mut changed = BTreeSet::from_iter(deleted.split([',', ';', ' ', '!']));
        changed.extend(self.pending.iter().map(|entry| entry.key));

        let mut entries = self.current.clone();
        entries.retain(|entry| !changed.contains(entry.key));
        entries.extend(&self.pending);
        entries
    }
}

fn value_of<'a>(entries: &[Entry<'a>], key: &str) -> Option<&'a str> {
    let entry = entries.iter().rfind(|entry| entry.key == key)?;
    Some(entry.value)
}

/// Reads a guest's file. An empty one is a guest with nothing set.
pub fn parse(kind: &GuestKind, text: &str) -> Parsed<GuestConfig> {
    let sections = Sections::split(text);
    let mut bad_lines = BadLines::default();
    let mut config = build_config(kind, &sections.current, &mut bad_lines);

    if !sections.pending.is_empty() {
        // The changes are also read alone, so that each bad line is reported once.
        build_config(kind, &sections.pending, &mut bad_lines);
        let next = build_config(
            kind,
            &sections.with_pending_applied(),
            &mut BadLines::default(),
        );
        config.pending = (next != config).then(|| Box::new(next));
    }

    // A snapshot's memory is a volume too (`foreach_volid` in PVE/QemuServer.pm, qemu-server 9.2.26).
    for entry in sections
        .snapshots
        .iter()
        .filter(|entry| is_disk_key(entry.key) || entry.key == "vmstate")
    {
        let disk = parse_disk(entry.key, entry.value, kind);
        if !config.snapshot_disks.contains(&disk) {
            push_limited(&mut config.snapshot_disks, disk, entry.line, &mut bad_lines);
        }
    }
    bad_lines.with(config)
}

fn build_config(kind: &GuestKind, entries: &[Entry<'_>], bad_lines: &mut BadLines) -> GuestConfig {
    let mut config = GuestConfig::default();
    for &entry in entries {
        apply_entry(&mut config, kind, entry, bad_lines);
        for file in start_files(entry) {
            push_limited(&mut config.files, file, entry.line, bad_lines);
        }
    }
    if *kind == GuestKind::Machine {
        apply_machine_options(&mut config, entries);
    }

    let mut disks = config.disks.iter();
    if !disks.any(|disk| disk.origin == Some(DiskOrigin::CloudInit)) {
        config.files.retain(|file| !file.is_for_cloud_init());
        return config;
    }
    for net in &mut config.nets {
        if let Some(value) = value_of(entries, &net.slot.replace("net", IP_CONFIG)) {
            net.addresses = static_addresses(value);
        }
    }
    config
}

fn apply_machine_options(config: &mut GuestConfig, entries: &[Entry<'_>]) {
    config.is_emulated = value_of(entries, "kvm").and_then(flag) == Some(false)
        || value_of(entries, "arch").is_some_and(|arch| arch != "x86_64");
    config.conflict = find_option_conflict(config, entries);

    if let Some(machine) = value_of(entries, "machine") {
        let name = property(machine, "type").or(property(machine, ""));
        config.machine_version = name.and_then(QemuVersion::find);
    }
    if let Some(display) = value_of(entries, "vga") {
        config.has_vnc_clipboard = property(display, "clipboard") == Some("vnc");
    }
    if let Some(cpus) = value_of(entries, "affinity") {
        let cpus = cpus.split([',', '-']).map(str::trim);
        config.first_pinned_cpu = cpus.filter_map(|cpu| cpu.parse().ok()).min();
    }
}

/// Returns a combination of options that keeps the VM from starting, if there is one. QEMU itself
/// refuses the first, and `config` in PVE/QemuServer/Memory.pm the others.
fn find_option_conflict(config: &GuestConfig, entries: &[Entry<'_>]) -> Option<OptionConflict> {
    let vcpus: Option<u32> = value_of(entries, "vcpus").and_then(|count| count.parse().ok());
    if vcpus > Some(config.total_cores()) {
        return Some(OptionConflict::MoreVcpusThanCores);
    }

    if value_of(entries, "numa").and_then(flag) == Some(true) {
        return None;
    }
    if value_of(entries, "hugepages").is_some() {
        return Some(OptionConflict::HugepagesWithoutNuma);
    }
    let plugs_memory = value_of(entries, "hotplug")?.contains("memory");
    plugs_memory.then_some(OptionConflict::MemoryHotplugWithoutNuma)
}

/// Returns the volumes and host paths in one configuration line that the guest needs to start or
/// migrate.
fn start_files(Entry { line, key, value }: Entry<'_>) -> Vec<StartFile> {
    let names = match (key, device_key_prefix(key)) {
        (StartFile::MOUNT_ENTRY, _) => return Vec::from_iter(bound_path(line.text)),
        ("hookscript" | "cicustom", _) => Vec::from_iter(properties(value).map(|(_, name)| name)),
        (_, Some("dev" | "serial")) => {
            Vec::from_iter(property(value, "path").or(property(value, "")))
        }
        _ if is_disk_key(key) && !is_cloud_init_volume(volume_or_path(value)) => {
            vec![volume_or_path(value)]
        }
        _ => return Vec::new(),
    };

    let mut files = Vec::new();
    for name in names {
        if name.contains(['/', ':']) && !is_on_every_node(name) {
            files.push(StartFile {
                slot: key.to_owned(),
                name: name.to_owned(),
                ..StartFile::default()
            });
        }
    }
    files
}

/// Returns the node's own path in a line such as `lxc.mount.entry: /dev/dri dev/dri none bind`.
/// Other mounts are private, because their options can hold a password.
pub fn bound_path(line: &str) -> Option<StartFile> {
    let entry = line.strip_prefix(StartFile::MOUNT_ENTRY)?.trim_start();
    let mut fields = entry.strip_prefix([':', '='])?.split_whitespace();
    let source = fields.next()?;
    let options = Vec::from_iter(fields.nth(2)?.split(','));

    let is_bound = options.contains(&"bind") || options.contains(&"rbind");
    if !is_bound || !source.starts_with('/') || is_on_every_node(source) {
        return None;
    }
    Some(StartFile {
        slot: StartFile::MOUNT_ENTRY.to_owned(),
        name: source.replace(r"\040", " "),
        is_optional: options.contains(&"optional"),
        is_missing: false,
    })
}

/// Whether every node has this host path, such as `/dev/null`, so that using it ties no guest to
/// its node.
fn is_on_every_node(path: &str) -> bool {
    let path = Path::new(path.trim_end_matches(|sign: char| sign.is_ascii_digit()));
    ON_EVERY_NODE.iter().any(|common| path.starts_with(common))
}

/// Extracts the volume or host path from a disk's property string.
fn volume_or_path(value: &str) -> &str {
    let named = property(value, "file").or(property(value, "volume"));
    named.or(property(value, "")).unwrap_or_default()
}

fn apply_entry(
    config: &mut GuestConfig,
    kind: &GuestKind,
    Entry { line, key, value }: Entry<'_>,
    bad_lines: &mut BadLines,
) {
    let text = Some(value).filter(|value| !value.is_empty());
    match key {
        "name" | "hostname" => config.name = text.map(str::to_owned),
        // The memory is either a plain number or `current=2048`.
        "memory" => {
            let plain = property(value, "current").unwrap_or(value);
            config.memory_mib = bad_lines.keep(line.number(plain, "the memory"));
        }
        "template" => config.template = parse_bool(line, value, bad_lines) == Some(true),
        "onboot" => config.onboot = parse_bool(line, value, bad_lines) == Some(true),
        "cores" => config.cores = bad_lines.keep(line.number(value, "the number of cores")),
        "sockets" => config.sockets = bad_lines.keep(line.number(value, "the number of sockets")),
        "cpu" => {
            let model = property(value, "cputype").or(property(value, ""));
            config.has_host_cpu = matches!(model, Some("host" | "max"));
        }
        _ if SINGLE_DEVICES.contains(&key) => {
            let device = Passthrough {
                slot: key.to_owned(),
                mapping: None,
                device: None,
            };
            push_limited(&mut config.passthrough, device, line, bad_lines);
        }
        "lock" => config.lock = text.map(GuestLock::from_word),
        _ if is_disk_key(key) => {
            push_limited(
                &mut config.disks,
                parse_disk(key, value, kind),
                line,
                bad_lines,
            );
        }
        _ => match device_key_prefix(key) {
            Some("net") => {
                let net = parse_net(key, value, line, bad_lines);
                push_limited(&mut config.nets, net, line, bad_lines);
            }
            Some(_) => {
                if let Some(device) = parse_passthrough(key, value) {
                    push_limited(&mut config.passthrough, device, line, bad_lines);
                }
            }
            None if is_unknown(key) => config.unknown_key = Some(excerpt(key)),
            None => {}
        },
    }
}

fn push_limited<T>(list: &mut Vec<T>, item: T, line: Line<'_>, bad_lines: &mut BadLines) {
    if list.len() < MAX_DEVICES {
        list.push(item);
    } else {
        let why = format!("only the first {MAX_DEVICES} of a kind are kept");
        bad_lines.push(BadLine::new(line, why));
    }
}

fn parse_bool(line: Line<'_>, value: &str, bad_lines: &mut BadLines) -> Option<bool> {
    let read = flag(value).filter(|_| !value.is_empty());
    if read.is_none() {
        bad_lines.push(BadLine::new(line, "it is neither yes nor no"));
    }
    read
}

fn flag_property(value: &str, key: &str) -> Option<bool> {
    property(value, key).and_then(flag)
}

/// Parses a disk, such as `local-zfs:vm-100-disk-0,size=32G`, `none,media=cdrom` or
/// `/dev/disk/by-id/x,backup=0`.
fn parse_disk(slot: &str, value: &str, kind: &GuestKind) -> GuestDisk {
    let place = volume_or_path(value);
    let is_on_host = place.starts_with('/') || place == "cdrom";
    let origin = if is_on_host {
        Some(DiskOrigin::Host)
    } else if is_cloud_init_volume(place) {
        Some(DiskOrigin::CloudInit)
    } else if is_linked_clone(place) {
        Some(DiskOrigin::LinkedClone)
    } else {
        None
    };

    let storage = place.split_once(':').map(|(storage, _)| storage);
    GuestDisk {
        slot: slot.to_owned(),
        storage: storage.filter(|_| !is_on_host).map(str::to_owned),
        cdrom: *kind == GuestKind::Machine && property(value, "media") == Some("cdrom"),
        shared: flag_property(value, "shared") == Some(true),
        origin,
        skips_replication: flag_property(value, "replicate") == Some(false),
    }
}

fn is_cloud_init_volume(place: &str) -> bool {
    let name = place.rsplit([':', '/']).next().unwrap_or_default();
    let volume = name.split('.').next().unwrap_or_default();
    volume == "cloudinit" || (volume.starts_with("vm-") && volume.ends_with("-cloudinit"))
}

/// Whether the volume is below a template's disk, as in `base-100-disk-0/vm-101-disk-0` or
/// `100/base-100-disk-0.qcow2/101/vm-101-disk-0.qcow2`.
fn is_linked_clone(place: &str) -> bool {
    let mut parents = place.rsplit([':', '/']).skip(1);
    parents.any(|name| name.starts_with("base") && name.contains("-disk-"))
}

/// Parses a network card, such as `virtio=02:00:00:00:00:01,bridge=vmbr0,tag=10` or
/// `name=eth0,bridge=vmbr0,tag=10`.
fn parse_net(slot: &str, value: &str, line: Line<'_>, bad_lines: &mut BadLines) -> GuestNet {
    let tag = property(value, "tag");
    let vlan = tag.and_then(|tag| VlanId::new(tag.parse().ok()?).ok());
    if tag.is_some() && vlan.is_none() {
        bad_lines.push(BadLine::new(line, "the tag is not a VLAN id: 1 to 4094"));
    }

    // A container uses `hwaddr`. A VM has the address in the first property, after the card model:
    // `virtio=02:…`.
    let hardware_address = match property(value, "hwaddr") {
        Some(address) => address.parse().ok(),
        None => properties(value).find_map(|(_, word)| word.parse().ok()),
    };

    GuestNet {
        slot: slot.to_owned(),
        hardware_address,
        bridge: property(value, "bridge").map(str::to_owned),
        vlan,
        trunks: parse_trunks(value, line, bad_lines),
        // For a VM, 1 means the MTU of the bridge.
        mtu_bytes: property(value, "mtu")
            .and_then(|mtu| mtu.parse().ok())
            .filter(|mtu| *mtu > 1),
        is_unplugged: flag_property(value, "link_down") == Some(true),
        addresses: static_addresses(value),
    }
}

/// Parses `trunks=20;30-40`.
fn parse_trunks(card: &str, line: Line<'_>, bad_lines: &mut BadLines) -> Vec<RangeInclusive<u16>> {
    let list = property(card, "trunks").unwrap_or_default();
    let mut ranges = Vec::new();
    for part in list.split_terminator(';').take(MAX_DEVICES) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.parse(), last.parse()) {
            (Ok(first), Ok(last)) => ranges.push(first..=last),
            _ => bad_lines.push(BadLine::new(line, "the trunks are not VLAN ids")),
        }
    }
    ranges
}

/// Returns the addresses in the `ip` and `ip6` properties, without their prefix lengths.
fn static_addresses(value: &str) -> Vec<IpAddr> {
    ["ip", "ip6"]
        .into_iter()
        .filter_map(|key| property(value, key)?.split('/').next()?.parse().ok())
        .collect()
}

/// Parses `mapping=gpu,pcie=1`, `0000:01:00,pcie=1` or `host=1234:5678`. Returns `None` for `spice`
/// and `socket`, which are not host devices.
fn parse_passthrough(slot: &str, value: &str) -> Option<Passthrough> {
    if slot.starts_with("virtiofs") {
        let directory = property(value, "dirid").or(property(value, ""));
        return Some(Passthrough {
            slot: slot.to_owned(),
            mapping: directory.map(str::to_owned),
            device: None,
        });
    }

    let mapping = property(value, "mapping");
    let device = property(value, "host")
        .or(property(value, "path"))
        .or(property(value, ""));

    if mapping.is_none() && device.is_none_or(|device| matches!(device, "spice" | "socket")) {
        return None;
    }
    if slot.starts_with("dev") && device.is_some_and(is_on_every_node) {
        return None;
    }

    // `host=spice` takes precedence over the other properties.
    if properties(value).any(|(key, word)| key == "host" && word == "spice") {
        return None;
    }

    Some(Passthrough {
        slot: slot.to_owned(),
        mapping: mapping.map(str::to_owned),
        device: device.map(str::to_owned),
    })
}

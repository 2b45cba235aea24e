//! A guest's file: `/etc/pve/nodes/NODE/qemu-server/ID.conf` (qemu-server, PVE/QemuServer.pm:
//! parse_vm_config) and `…/lxc/ID.conf` (pve-container, PVE/LXC/Config.pm: parse_pct_config).
//!
//! The file has one `key: value` per line. Comments are the guest's description, and `[…]` starts a
//! snapshot or pending changes. Only the keys below are read, because others can contain passwords,
//! keys or private notes.

use core::net::IpAddr;
use std::collections::BTreeMap;

use crate::guests::{
    DiskOrigin, GuestConfig, GuestDisk, GuestKind, GuestLock, GuestNet, Passthrough, StartFile,
};
use crate::name::VlanId;
use crate::parse::section_config::{flag, properties, property};
use crate::text::{BadLine, BadLines, Line, Parsed, lines};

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
        || numbered(key).is_some()
}

/// Returns the prefix of a disk, network card or device key: `scsi` for `scsi0`.
fn numbered(key: &str) -> Option<&str> {
    let word = key.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let known = word == "net" || DISKS.contains(&word) || DEVICES.contains(&word);
    (known && word.len() < key.len()).then_some(word)
}

/// Reads a guest's file. An empty one is a guest with nothing set.
pub fn parse(kind: &GuestKind, text: &str) -> Parsed<GuestConfig> {
    let mut config = GuestConfig::default();
    let mut bad_lines = BadLines::default();
    let mut section = None;
    let mut ip_configs: BTreeMap<&str, &str> = BTreeMap::new();
    for line in lines(text) {
        if let Some(name) = line.text.strip_prefix('[') {
            section = Some(name.trim_end().trim_end_matches(']'));
            continue;
        }
        let Some((key, value)) = line.key_value().filter(|(key, _)| !key.starts_with('#')) else {
            continue;
        };
        match section {
            None => {
                take(&mut config, kind, line, (key, value), &mut bad_lines);
                ip_configs.extend(key.strip_prefix(IP_CONFIG).map(|number| (number, value)));
                for file in start_files(key, value) {
                    keep(&mut config.files, file, line, &mut bad_lines);
                }
            }
            Some(name) if name == "pve:pending" || name.eq_ignore_ascii_case("pending") => {
                let slots = if key == "delete" { value } else { key };
                for file in &mut config.files {
                    let mut slots = slots.split([',', ';', ' ', '!']);
                    file.is_replaced |= slots.any(|slot| slot == file.slot);
                }
                let drive = disk(key, value, kind);
                if drive.cdrom && numbered(key).is_some_and(|it| DISKS.contains(&it)) {
                    keep(&mut config.pending_drives, drive, line, &mut bad_lines);
                }
            }
            // `[special:cloudinit]` is not a snapshot.
            Some(name) if name.contains(':') => {}
            Some(_) if key == "rootfs" || numbered(key).is_some_and(|it| DISKS.contains(&it)) => {
                let disk = disk(key, value, kind);
                if !config.snapshot_disks.contains(&disk) {
                    keep(&mut config.snapshot_disks, disk, line, &mut bad_lines);
                }
            }
            Some(_) => {}
        }
    }
    let has_cloud_init = config
        .disks
        .iter()
        .any(|it| it.origin == Some(DiskOrigin::CloudInit));
    config
        .files
        .retain(|it| has_cloud_init || !it.is_for_cloud_init());
    for net in config.nets.iter_mut().filter(|_| has_cloud_init) {
        if let Some(value) = ip_configs.get(net.slot.trim_start_matches("net")) {
            net.addresses = addresses(value);
        }
    }
    bad_lines.with(config)
}

fn start_files(key: &str, value: &str) -> Vec<StartFile> {
    let is_file =
        |it: &&str| it.contains(":iso/") || (it.starts_with('/') && !it.starts_with("/dev/"));
    let names = match (key, numbered(key)) {
        ("hookscript" | "cicustom", _) => Vec::from_iter(properties(value).map(|(_, name)| name)),
        (_, Some(word)) if word != "unused" && DISKS.contains(&word) => {
            Vec::from_iter(Some(place(value)).filter(is_file))
        }
        _ => Vec::new(),
    };
    let file = |name: &str| StartFile {
        slot: key.to_owned(),
        name: name.to_owned(),
        ..StartFile::default()
    };
    names.into_iter().map(file).collect()
}

/// Returns the volume or path of a disk.
fn place(value: &str) -> &str {
    let named = property(value, "file").or(property(value, "volume"));
    named.or(property(value, "")).unwrap_or_default()
}

fn take(
    config: &mut GuestConfig,
    kind: &GuestKind,
    line: Line<'_>,
    (key, value): (&str, &str),
    bad_lines: &mut BadLines,
) {
    let kept = || (!value.is_empty()).then(|| value.to_owned());
    match key {
        "name" | "hostname" => config.name = kept(),
        // The memory is either a plain number or `current=2048`.
        "memory" => {
            let plain = property(value, "current").unwrap_or(value);
            config.memory_mib = bad_lines.keep(line.number(plain, "the memory"));
        }
        "template" => config.template = yes_or_no(line, value, bad_lines) == Some(true),
        "onboot" => config.onboot = yes_or_no(line, value, bad_lines) == Some(true),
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
            keep(&mut config.passthrough, device, line, bad_lines);
        }
        "lock" => config.lock = kept().map(GuestLock::from),
        "rootfs" => keep(&mut config.disks, disk(key, value, kind), line, bad_lines),
        _ => match numbered(key) {
            Some("net") => {
                let net = net(key, value, line, bad_lines);
                keep(&mut config.nets, net, line, bad_lines);
            }
            Some(word) if DISKS.contains(&word) => {
                keep(&mut config.disks, disk(key, value, kind), line, bad_lines);
            }
            Some(_) => {
                if let Some(device) = device(key, value) {
                    keep(&mut config.passthrough, device, line, bad_lines);
                }
            }
            None => {}
        },
    }
}

fn keep<T>(list: &mut Vec<T>, item: T, line: Line<'_>, bad_lines: &mut BadLines) {
    if list.len() < MAX_DEVICES {
        list.push(item);
    } else {
        let why = format!("only the first {MAX_DEVICES} of a kind are kept");
        bad_lines.push(BadLine::new(line, why));
    }
}

fn yes_or_no(line: Line<'_>, value: &str, bad_lines: &mut BadLines) -> Option<bool> {
    let read = flag(value).filter(|_| !value.is_empty());
    if read.is_none() {
        bad_lines.push(BadLine::new(line, "it is neither yes nor no"));
    }
    read
}

fn set(value: &str, key: &str) -> Option<bool> {
    property(value, key).and_then(flag)
}

/// Parses a disk, such as `local-zfs:vm-100-disk-0,size=32G`, `none,media=cdrom` or
/// `/dev/disk/by-id/x,backup=0`.
fn disk(slot: &str, value: &str, kind: &GuestKind) -> GuestDisk {
    let place = place(value);
    let of_node = place.starts_with('/') || place == "cdrom";
    let name = place.rsplit([':', '/']).next().unwrap_or_default();
    let origin = if of_node {
        Some(DiskOrigin::Host)
    } else if name.split('.').next().is_some_and(is_cloud_init) {
        Some(DiskOrigin::CloudInit)
    } else {
        // `base-100-disk-0/vm-101-disk-0`, or `100/base-100-disk-0.qcow2/101/vm-101-disk-0.qcow2`.
        let mut parents = place.rsplit([':', '/']).skip(1);
        let is_template = |it: &str| it.starts_with("base") && it.contains("-disk-");
        parents.any(is_template).then_some(DiskOrigin::LinkedClone)
    };
    let storage = place.split_once(':').map(|(storage, _)| storage);
    GuestDisk {
        slot: slot.to_owned(),
        storage: storage.filter(|_| !of_node).map(str::to_owned),
        cdrom: *kind == GuestKind::Machine && property(value, "media") == Some("cdrom"),
        shared: set(value, "shared") == Some(true),
        origin,
        skips_replication: set(value, "replicate") == Some(false),
    }
}

fn is_cloud_init(volume: &str) -> bool {
    volume == "cloudinit" || (volume.starts_with("vm-") && volume.ends_with("-cloudinit"))
}

/// Parses a network card, such as `virtio=02:00:00:00:00:01,bridge=vmbr0,tag=10` or
/// `name=eth0,bridge=vmbr0,tag=10`.
fn net(slot: &str, value: &str, line: Line<'_>, bad_lines: &mut BadLines) -> GuestNet {
    let vlan = property(value, "tag").and_then(|tag| {
        let read = tag.parse().ok().and_then(|id| VlanId::new(id).ok());
        if read.is_none() {
            bad_lines.push(BadLine::new(line, "the tag is not a VLAN id: 1 to 4094"));
        }
        read
    });
    // A container uses `hwaddr`. A VM has the address in the first property, after the card model:
    // `virtio=02:…`.
    let own = property(value, "hwaddr");
    let mut of_card = properties(value).filter_map(|(_, word)| word.parse().ok());
    GuestNet {
        slot: slot.to_owned(),
        hardware_address: own.map_or_else(|| of_card.next(), |own| own.parse().ok()),
        bridge: property(value, "bridge").map(str::to_owned),
        vlan,
        // For a VM, 1 means the MTU of the bridge.
        mtu_bytes: property(value, "mtu")
            .and_then(|mtu| mtu.parse().ok())
            .filter(|mtu| *mtu > 1),
        is_unplugged: set(value, "link_down") == Some(true),
        addresses: addresses(value),
    }
}

fn addresses(value: &str) -> Vec<IpAddr> {
    ["ip", "ip6"]
        .into_iter()
        .filter_map(|key| property(value, key)?.split('/').next()?.parse().ok())
        .collect()
}

/// Parses `mapping=gpu,pcie=1`, `0000:01:00,pcie=1` or `host=1234:5678`. Returns `None` for `spice`
/// and `socket`, which are not host devices.
fn device(slot: &str, value: &str) -> Option<Passthrough> {
    if slot.starts_with("virtiofs") {
        let directory = property(value, "dirid").or(property(value, ""));
        return Some(Passthrough {
            slot: slot.to_owned(),
            mapping: directory.map(str::to_owned),
            device: None,
        });
    }
    let mapping = property(value, "mapping");
    let plain = ["host", "path"]
        .into_iter()
        .find_map(|key| property(value, key));
    let device = plain.or(property(value, ""));
    let virtual_one = ["spice", "socket"];
    if mapping.is_none() && device.is_none_or(|device| virtual_one.contains(&device)) {
        return None;
    }
    // `host=spice` takes precedence over the other properties.
    let spice = properties(value).any(|(key, word)| key == "host" && word == "spice");
    (!spice).then(|| Passthrough {
        slot: slot.to_owned(),
        mapping: mapping.map(str::to_owned),
        device: device.map(str::to_owned),
    })
}

//! A guest's file: `/etc/pve/nodes/NODE/qemu-server/ID.conf` (qemu-server, PVE/QemuServer.pm:
//! parse_vm_config) and `…/lxc/ID.conf` (pve-container, PVE/LXC/Config.pm: parse_pct_config).
//!
//! The file has one `key: value` per line. Comments are the guest's description, and `[…]` starts a
//! snapshot or pending changes. Only the keys below are read, because others can contain passwords,
//! keys or private notes.

use crate::guests::{GuestConfig, GuestDisk, GuestKind, GuestLock, GuestNet, Passthrough};
use crate::name::VlanId;
use crate::parse::section_config::{flag, properties, property};
use crate::text::{BadLine, BadLines, Line, Parsed, lines};

/// The maximum number of disks, of network cards and of host devices parsed per guest.
const MAX_DEVICES: usize = 300;

/// The keys with simple values.
const PLAIN: &[&str] = &["name", "hostname", "memory", "lock", "template"];
const DISKS: &[&str] = &[
    "ide", "sata", "scsi", "virtio", "efidisk", "tpmstate", "unused", "mp",
];
const DEVICES: &[&str] = &["hostpci", "usb", "serial", "parallel", "dev"];

/// Whether the parser reads this configuration key. All other keys are treated as private.
pub fn is_read(key: &str) -> bool {
    PLAIN.contains(&key) || key == "rootfs" || numbered(key).is_some()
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
    for line in lines(text) {
        // Sections like `[snap1]`, `[PENDING]` and `[special:cloudinit]` are not the current
        // configuration.
        if line.text.starts_with('[') {
            break;
        }
        if let Some((key, value)) = line.key_value()
            && !key.starts_with('#')
        {
            take(&mut config, kind, line, (key, value), &mut bad_lines);
        }
    }
    bad_lines.with(config)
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
    let named = property(value, "file").or(property(value, "volume"));
    let place = named.or(property(value, "")).unwrap_or_default();
    let of_node = place.starts_with('/');
    let storage = place.split_once(':').map(|(storage, _)| storage);
    GuestDisk {
        slot: slot.to_owned(),
        storage: storage.filter(|_| !of_node).map(str::to_owned),
        cdrom: *kind == GuestKind::Machine && property(value, "media") == Some("cdrom"),
        shared: set(value, "shared") == Some(true),
    }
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
        addresses: ["ip", "ip6"]
            .into_iter()
            .filter_map(|key| property(value, key)?.split('/').next()?.parse().ok())
            .collect(),
    }
}

/// Parses `mapping=gpu,pcie=1`, `0000:01:00,pcie=1` or `host=1234:5678`. Returns `None` for `spice`
/// and `socket`, which are not host devices.
fn device(slot: &str, value: &str) -> Option<Passthrough> {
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

//! This node's guests: their configuration under `/etc/pve/nodes/NODE`, and whether they run.
//!
//! Includes the settings that decide whether a guest can migrate: disks, bridges, VLANs and host
//! devices. The storage fact says whether a disk's storage is shared.

use core::net::IpAddr;
use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::hardware_address::HardwareAddress;
use crate::name::{NodeName, VlanId};
use crate::text::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guests {
    /// The guests of this node, in the order of their ids.
    pub here: Vec<Guest>,
    /// The number of this node's guests that were omitted to limit the size of the report.
    pub left_out: usize,
    /// The guest of this node that runs the qnetd from corosync.conf. It is found when the
    /// neighbour table maps qnetd's address to one of the guest's network cards. `None` means not
    /// found, which does not prove that qnetd runs elsewhere.
    pub with_qnetd: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guest {
    pub id: u32,
    pub kind: GuestKind,
    /// Whether the guest runs. `None` if unknown, as when reading a saved copy of a node's files.
    pub running: Option<bool>,
    /// The guest's configuration. `None` if its file could not be read.
    pub config: Option<GuestConfig>,
}

impl Guest {
    /// Returns the network cards that are not disconnected.
    pub fn plugged_cards(&self) -> impl Iterator<Item = &GuestNet> {
        let cards = self.config.iter().flat_map(|config| &config.nets);
        cards.filter(|card| !card.is_unplugged)
    }

    /// Returns the name that HA uses for the guest: `vm:100` or `ct:101`.
    pub fn service_id(&self) -> String {
        self.kind.service_id(self.id)
    }

    /// Returns the addresses of the guest's network cards.
    pub fn hardware_addresses(&self) -> impl Iterator<Item = &HardwareAddress> {
        let nets = self.config.iter().flat_map(|config| &config.nets);
        nets.filter_map(|net| net.hardware_address.as_ref())
    }
}

/// The configuration with which a guest runs, or [starts next](Self::next_start).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestConfig {
    /// The `name` of a VM, or the `hostname` of a container.
    pub name: Option<String>,
    pub memory_mib: Option<u64>,
    /// The operation in progress, which blocks all others.
    pub lock: Option<GuestLock>,
    pub template: bool,
    pub disks: Vec<GuestDisk>,
    pub nets: Vec<GuestNet>,
    pub passthrough: Vec<Passthrough>,
    /// Whether the node starts the guest when it boots. HA guests ignore this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub onboot: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sockets: Option<u32>,
    /// Whether the VM sees all features of its node's processor (CPU type `host` or `max`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_host_cpu: bool,
    /// The disks that snapshots refer to, without duplicates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub snapshot_disks: Vec<GuestDisk>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<StartFile>,
    /// Whether the VM runs without KVM.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_emulated: bool,
    /// The QEMU version that the VM's machine type is pinned to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine_version: Option<QemuVersion>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_vnc_clipboard: bool,
    /// The lowest of the host's CPUs that the VM is pinned to (`affinity`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_pinned_cpu: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<OptionConflict>,
    /// The last key that this version does not know. Its value is private.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown_key: Option<String>,
    /// The whole configuration after its pending changes. `None` if they change nothing here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<Box<GuestConfig>>,
}

impl GuestConfig {
    /// Returns the configuration of the next start. A hibernated VM resumes as it was.
    pub fn next_start(&self) -> &Self {
        match &self.pending {
            Some(pending) if self.lock != Some(GuestLock::Suspended) => pending,
            _ => self,
        }
    }

    /// Returns the cores of all sockets of a VM.
    pub fn total_cores(&self) -> u32 {
        let sockets = self.sockets.unwrap_or(1);
        self.cores.unwrap_or(1).saturating_mul(sockets)
    }

    /// Returns the name of a disk within its storage. `None` for a generated image.
    pub fn volume_name(&self, disk: &GuestDisk) -> Option<&str> {
        let file = self.files.iter().find(|file| file.slot == disk.slot)?;
        Some(file.volume()?.1)
    }
}

/// The major and minor version of QEMU, or of one of its machine types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QemuVersion(pub u16, pub u16);

impl QemuVersion {
    /// Finds the version in `9.2.0-5` or `pc-q35-9.2+pve1`.
    pub fn find(text: &str) -> Option<Self> {
        let (before, after) = text.split_once('.')?;
        let major = before.rsplit(['-', ':']).next()?;
        let minor = after.split(['.', '+', '-', '~']).next()?;
        Some(Self(major.parse().ok()?, minor.parse().ok()?))
    }
}

impl core::fmt::Display for QemuVersion {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// Options that Proxmox VE accepts one by one, but with which a VM starts nowhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OptionConflict {
    MoreVcpusThanCores,
    HugepagesWithoutNuma,
    MemoryHotplugWithoutNuma,
}

/// A disk, ISO image, snippet or host path that a guest needs to start or migrate. It can be deleted
/// while the guest runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartFile {
    /// The key in the configuration, such as `ide2`, `mp0`, `hookscript` or `cicustom`.
    pub slot: String,
    /// A volume, such as `local:iso/debian.iso`, or an absolute path.
    pub name: String,
    /// Whether a container starts without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_optional: bool,
    /// Whether the agent saw that it does not exist. `false` if it could not look.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
}

impl StartFile {
    /// The key with which LXC binds a path into a container. Proxmox VE does not look at it.
    pub const MOUNT_ENTRY: &str = "lxc.mount.entry";

    /// Whether the guest opens it when it starts.
    pub fn is_attached(&self) -> bool {
        !self.slot.starts_with("unused")
    }

    /// Returns the storage and the name in it, or `None` for a path.
    pub fn volume(&self) -> Option<(&str, &str)> {
        self.name
            .split_once(':')
            .filter(|_| !self.name.starts_with('/'))
    }

    /// Whether only the generator of the cloud-init image reads it.
    pub fn is_for_cloud_init(&self) -> bool {
        self.slot == "cicustom"
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestDisk {
    /// The disk's key in the configuration, such as `scsi0`, `rootfs`, `mp1`, `efidisk0` or
    /// `unused0`.
    pub slot: String,
    /// The disk's storage. `None` for a device or directory of the node, and for an empty drive.
    pub storage: Option<String>,
    pub cdrom: bool,
    /// Whether the operator marked the device or directory as identical on every node.
    pub shared: bool,
    /// `None` for an ordinary volume, an ISO image or an empty drive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<DiskOrigin>,
    /// Whether replication jobs leave the disk out (`replicate=0`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_replication: bool,
}

impl GuestDisk {
    /// Whether the guest opens the disk when it starts.
    pub fn is_attached(&self) -> bool {
        !self.slot.starts_with("unused")
    }
}

words! {
    pub enum DiskOrigin {
        /// A device, directory or CD drive of the node.
        Host = "host",
        /// An image that Proxmox VE generates at each start.
        CloudInit = "cloud-init",
        /// A volume that needs its template's volume on the same storage.
        LinkedClone = "linked-clone",
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestNet {
    /// The network card's key in the configuration, such as `net0`.
    pub slot: String,
    pub hardware_address: Option<HardwareAddress>,
    /// The bridge that the card is attached to. `None` for QEMU's user-mode network.
    pub bridge: Option<String>,
    pub vlan: Option<VlanId>,
    /// The VLANs that the guest tags itself (`trunks`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trunks: Vec<RangeInclusive<u16>>,
    /// The card's own MTU. `None` if it is not set, or follows the bridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu_bytes: Option<u32>,
    /// Whether the card is unplugged on purpose (`link_down`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unplugged: bool,
    /// The card's static addresses: those of a container, or those that cloud-init gives to a VM.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
}

impl GuestNet {
    /// Returns the VLANs that `trunks` names one by one. A range only says what the guest may use, and a
    /// bridge often carries less.
    pub fn trunk_vlans(&self) -> impl Iterator<Item = VlanId> {
        self.trunks
            .iter()
            .filter(|range| range.start() == range.end())
            .filter_map(|range| VlanId::new((*range.start()).into()).ok())
    }
}

/// A device, directory or processor feature of the host that a guest uses directly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Passthrough {
    /// The device's key in the configuration, such as `hostpci0`, `usb1`, `virtiofs0` or `amd-sev`.
    pub slot: String,
    /// The name of a cluster-wide mapping, which can name a device on each node.
    pub mapping: Option<String>,
    /// A device of this node, instead of a mapping: `0000:01:00.0`, `1234:5678`,
    /// `/dev/dri/renderD128`.
    pub device: Option<String>,
}

impl Passthrough {
    /// Derives the kind of device from the configuration key, such as `hostpci0`.
    pub fn kind(&self) -> DeviceKind {
        DeviceKind::from_word(
            self.slot
                .trim_end_matches(|letter: char| letter.is_ascii_digit()),
        )
    }
}

words! {
    /// The kind of a [`Passthrough`], named by its key in the configuration.
    pub enum DeviceKind {
        Pci = "hostpci",
        Usb = "usb",
        Directory = "virtiofs",
        Port = "serial" | "parallel",
        /// A device node in a container.
        DeviceNode = "dev",
        /// Memory that is shared with the host, or encrypted by its processor.
        Memory = "ivshmem" | "amd-sev" | "intel-tdx",
    }
}

words! {
    pub enum GuestKind {
        Machine = "qemu",
        Container = "lxc",
    }
}

impl GuestKind {
    /// Names a guest of this kind for people: `VM 402 "db"`.
    pub fn label(&self, id: u32, name: Option<&str>) -> String {
        let kind = match self {
            Self::Machine => "VM",
            Self::Container => "CT",
            Self::Other(_) => "guest",
        };
        match name {
            Some(name) => format!("{kind} {id} \"{name}\""),
            None => format!("{kind} {id}"),
        }
    }

    /// Returns the name that HA uses for a guest of this kind.
    pub fn service_id(&self, id: u32) -> String {
        match self {
            Self::Container => format!("ct:{id}"),
            Self::Machine | Self::Other(_) => format!("vm:{id}"),
        }
    }
}

words! {
    /// The operation that has locked a guest.
    pub enum GuestLock {
        Backup = "backup",
        Clone = "clone",
        Create = "create",
        /// The guest is migrating to or from this node. The task runs on the source node.
        Migrate = "migrate",
        Rollback = "rollback",
        Snapshot = "snapshot",
        SnapshotDelete = "snapshot-delete",
        Suspending = "suspending",
        Suspended = "suspended",
        Disk = "disk",
        Mounted = "mounted",
        Destroyed = "destroyed",
        Fstrim = "fstrim",
    }
}

/// `/etc/pve/.vmlist`: which guest is on which node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuestList {
    /// Counts the changes of the list and of every guest's file since pmxcfs started.
    pub version: Option<u64>,
    pub guests: BTreeMap<u32, ListedGuest>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedGuest {
    pub node: NodeName,
    pub kind: GuestKind,
    /// A counter that changes with each write to the guest's file, and never repeats while pmxcfs
    /// runs.
    pub version: Option<u64>,
}

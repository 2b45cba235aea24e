//! The cluster's storage configuration, where each storage is active, and replication between nodes
//! without shared storage.

use core::net::IpAddr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::proxmox::ceph::LocalCeph;
use crate::text::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// The storages in `storage.cfg`. `None` if the file is missing or unreadable. Without the
    /// file, Proxmox VE has only the storage `local`.
    pub configured: Option<Vec<StorageConfig>>,
    /// The storages that nodes reported in the last minutes. `None` if pmxcfs could not be queried.
    pub seen: Option<Vec<StorageSeen>>,
    /// The storages of this node that pvestatd has stopped reporting, while it still reports
    /// others, or whose mount hangs. A storage that was just added or enabled is listed until
    /// pvestatd's next round. `None` if that cannot be told.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inactive: Option<Vec<String>>,
    /// Jobs that copy a guest's disks to another node. `None`: they could not be read.
    pub replication: Option<Vec<ReplicationJob>>,
    /// For each iSCSI target, the portals at which this node has a session. Multipath uses several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub iscsi_portals: Vec<Vec<IpAddr>>,
    /// `None` unless systemd has started a Ceph monitor or OSD on this node since its boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_ceph: Option<Box<LocalCeph>>,
}

impl Storage {
    /// Returns all portals of an iSCSI storage's target, which can have more than the configured one.
    /// `None` for other kinds of storage, and if the target is not connected.
    pub fn portals_of(&self, config: &StorageConfig, configured: IpAddr) -> Option<&[IpAddr]> {
        if config.kind != StorageKind::Iscsi {
            return None;
        }

        let mut targets = self.iscsi_portals.iter();
        let portals = targets.find(|portals| portals.contains(&configured))?;
        Some(portals)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageConfig {
    pub id: String,
    pub kind: StorageKind,
    /// The nodes on which the storage is available. `None` means all nodes.
    pub nodes: Option<Vec<NodeName>>,
    pub disabled: bool,
    /// The `shared` option as written in the file. [`Self::is_shared`] gives the effective value.
    pub shared: Option<bool>,
    /// The server of a remote storage, which can become unreachable. For a directory, it is the
    /// NFS or CIFS server that this node has mounted there.
    pub server: Option<String>,
    pub path: Option<String>,
    /// For a volume group: the storage that it is on, such as an iSCSI target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// The content types that are not in their default directory, each with its own below `path`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub content_dirs: Vec<(String, String)>,
    /// The allowed content types, such as `images`. Empty if the plugin's default applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub content: Vec<String>,
    /// The volume group or pool that holds the volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
}

impl StorageConfig {
    /// Returns the addresses or host names in `server`, without ports. External Ceph has several.
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        let words = self.server.iter();
        let words = words.flat_map(|list| list.split([' ', ',', ';']));
        words.filter(|word| !word.is_empty()).map(without_port)
    }

    /// Whether all nodes with this storage see the same data. `None` for an unknown kind without a
    /// `shared` option.
    pub fn is_shared(&self) -> Option<bool> {
        match &self.kind {
            // LINSTOR's plugin is not part of Proxmox VE, which still treats it as shared.
            StorageKind::Other(kind) if kind == "drbd" => Some(true),
            StorageKind::Other(_) => self.shared,
            kind if kind.is_always_shared() => Some(true),
            _ => Some(self.shared == Some(true)),
        }
    }

    /// Whether the storage lists its content types, and none is known to allow `content`. Without a
    /// list, Proxmox VE takes the plugin's default, and we allow everything.
    pub fn forbids(&self, content: &str) -> bool {
        let mut allowed = self.content.iter().map(|word| content_type(word));
        !self.content.is_empty() && !allowed.any(|known| known == Some(content))
    }

    /// Returns a content type that this version does not know. It might allow anything.
    pub fn unknown_content(&self) -> Option<&String> {
        self.content
            .iter()
            .find(|word| content_type(word).is_none())
    }

    /// Whether the nodes share it from one server or array, unlike Ceph and other replicated storage.
    pub fn is_one_server(&self) -> bool {
        let is_replicated = match &self.kind {
            StorageKind::Rbd | StorageKind::Cephfs | StorageKind::Glusterfs => true,
            StorageKind::Other(kind) => kind == "drbd",
            _ => false,
        };
        self.is_shared() == Some(true) && !is_replicated
    }

    /// Whether the storage is enabled and configured for this node.
    pub fn is_for(&self, node: &NodeName) -> bool {
        !self.disabled && self.nodes.as_ref().is_none_or(|nodes| nodes.contains(node))
    }
}

/// Returns the classic name of a known content type (pve-storage 9.1.26, PVE/Storage/Common.pm:
/// content_allows).
fn content_type(word: &str) -> Option<&str> {
    match word {
        "images" | "vm-vol" => Some("images"),
        "rootdir" | "ct-vol" => Some("rootdir"),
        "vm-state" | "iso" | "vztmpl" | "backup" | "snippets" | "import" | "none" => Some(word),
        _ => None,
    }
}

/// One line of pmxcfs' `.rrd`. A node reports each active storage about every 10 s, and pmxcfs
/// forgets it after five minutes. A missing storage is inactive on that node, or the node could not
/// report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageSeen {
    pub node: NodeName,
    pub storage: String,
    /// When the node reported the storage, by that node's clock.
    pub at: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationJob {
    /// The replication job's id, such as `100-0`.
    pub id: String,
    pub guest: Option<u32>,
    pub target: Option<NodeName>,
    pub source: Option<NodeName>,
    pub disabled: bool,
    /// Whether the job is being removed.
    pub removed: bool,
    /// The longest time between two planned runs. `None` if the schedule is not understood.
    pub interval_minutes: Option<u32>,
    /// Only the guest's own node knows this. It is empty if the job has not run, or if it is unreadable.
    pub state: ReplicationState,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationState {
    /// The start of the last run that succeeded. The replica has the data of that moment.
    pub last_sync: Option<Timestamp>,
    /// The number of runs that have failed since.
    pub failures: u32,
    pub error: Option<String>,
}

impl ReplicationJob {
    pub fn is_enabled(&self) -> bool {
        !self.disabled && !self.removed
    }

    /// Whether a replica of this age has missed two runs. An hour is added for the runs themselves.
    pub fn is_overdue(&self, age_ms: i64) -> bool {
        self.interval_minutes
            .is_some_and(|minutes| age_ms / 60_000 > i64::from(minutes) * 2 + 60)
    }

    /// Whether a retry has failed too. Proxmox VE retries only while the target is online
    /// (`job_status` in PVE/ReplicationState.pm, pve-guest-common 6.0.16), so a reboot causes one
    /// failure.
    pub fn keeps_failing(&self) -> bool {
        self.state.failures > 1 && self.is_enabled()
    }
}

words! {
    pub enum StorageKind {
        Directory = "dir",
        Btrfs = "btrfs",
        Lvm = "lvm",
        LvmThin = "lvmthin",
        Zfs = "zfspool",
        Nfs = "nfs",
        Cifs = "cifs",
        Glusterfs = "glusterfs",
        Cephfs = "cephfs",
        Rbd = "rbd",
        Iscsi = "iscsi",
        IscsiDirect = "iscsidirect",
        NvmeOverFabrics = "nvmeof",
        ZfsOverIscsi = "zfs",
        BackupServer = "pbs",
        Esxi = "esxi",
    }
}

impl StorageKind {
    /// Returns the TCP port on which the server of such a storage usually listens. A directory can be
    /// on any server, and most often is on NFS.
    pub fn port(&self) -> u16 {
        match self {
            Self::Cifs => 445,
            Self::Glusterfs => 24_007,
            Self::Cephfs | Self::Rbd => 3_300,
            Self::Iscsi | Self::IscsiDirect | Self::ZfsOverIscsi => 3_260,
            Self::NvmeOverFabrics => 4_420,
            Self::BackupServer => 8_007,
            Self::Esxi => 443,
            _ => 2_049,
        }
    }

    /// Whether this kind is always shared, regardless of the configuration (`@SHARED_STORAGE` in
    /// PVE/Storage/Plugin.pm, pve-storage 9.1.26). That list no longer has GlusterFS, and lacks
    /// ESXi, which holds no disks of guests.
    fn is_always_shared(&self) -> bool {
        !matches!(
            self,
            Self::Directory | Self::Btrfs | Self::Lvm | Self::LvmThin | Self::Zfs | Self::Other(_)
        )
    }
}

/// Strips the port from `host:3260` or `[fd00::1]:6789`.
pub fn without_port(host: &str) -> &str {
    if let Some(bracketed) = host.strip_prefix('[') {
        return bracketed.split(']').next().unwrap_or(bracketed);
    }
    match host.split_once(':') {
        Some((host, port)) if !port.contains(':') => host,
        _ => host,
    }
}

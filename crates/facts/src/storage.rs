//! The cluster's storage configuration, where each storage is active, and replication between nodes
//! without shared storage.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::NodeName;
use crate::word::words;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// The storages in `storage.cfg`. `None` if the file is missing or unreadable. Without the
    /// file, Proxmox VE has only the storage `local`.
    pub configured: Option<Vec<StorageConfig>>,
    /// The storages that nodes reported in the last minutes. `None` if pmxcfs could not be queried.
    pub seen: Option<Vec<StorageSeen>>,
    /// Jobs that copy a guest's disks to another node. `None`: they could not be read.
    pub replication: Option<Vec<ReplicationJob>>,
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
    /// The server of a remote storage, which can become unreachable.
    pub server: Option<String>,
    pub path: Option<String>,
}

impl StorageConfig {
    /// Whether all nodes with this storage see the same data. `None` for an unknown kind without a
    /// `shared` option.
    pub fn is_shared(&self) -> Option<bool> {
        match &self.kind {
            StorageKind::Other(_) => self.shared,
            kind if kind.is_remote() => Some(true),
            _ => Some(self.shared == Some(true)),
        }
    }

    pub fn is_for(&self, node: &NodeName) -> bool {
        !self.disabled && self.nodes.as_ref().is_none_or(|nodes| nodes.contains(node))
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
        ZfsOverIscsi = "zfs",
        BackupServer = "pbs",
        Esxi = "esxi",
    }
}

impl StorageKind {
    /// Whether this kind is always shared, regardless of the configuration.
    fn is_remote(&self) -> bool {
        !matches!(
            self,
            Self::Directory | Self::Btrfs | Self::Lvm | Self::LvmThin | Self::Zfs | Self::Other(_)
        )
    }
}

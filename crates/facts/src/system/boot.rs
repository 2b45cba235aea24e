//! State that affects a node's next boot: pending network changes, free disk space, kernels and
//! systemd units.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::IfaceName;
use crate::system::kernel::Kernels;
use crate::system::units::Units;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boot {
    /// Whether `/etc/network/interfaces.new` exists. Proxmox VE applies it at the next boot. `None`
    /// if that could not be checked.
    pub network_pending: Option<bool>,
    /// The file systems needed to boot and log. `None` when reading a saved copy of a node's files
    /// that lacks `/proc/mounts`.
    pub file_systems: Option<Vec<FileSystem>>,
    /// `None` in a container, without systemd, or if something is unreadable (reported as a problem).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kernels: Option<Box<Kernels>>,
    /// `None` without systemd, or if something is unreadable (reported as a problem).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub units: Option<Units>,
    /// The mounts that the boot waits for, and whose device does not exist now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deviceless_mounts: Vec<RequiredMount>,
    /// The unit of a firewall that is enabled, and does not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_firewall: Option<String>,
    /// `None` without systemd, in a capture, and from an agent of 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_boot: Option<SinceBoot>,
}

/// The changes since the node's last boot that can spoil its next one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SinceBoot {
    pub files: Vec<ChangedFile>,
    /// The names of the arguments in which the kernel's next command line differs.
    pub arguments: Vec<String>,
    pub initrd: Initrd,
    /// The cards that the node booted with. `None` if the agent came later.
    pub cards: Option<Vec<IfaceName>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedFile {
    pub path: String,
    pub change: FileChange,
    /// `None` if that is not known.
    pub at: Option<Timestamp>,
    /// A short hash of its settings, which tells the next change from this one.
    pub fingerprint: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileChange {
    Edited,
    Removed,
    /// It was edited before the last boot, but after the initrd of that boot was built.
    NewInInitrd,
}

/// What is known about the initrd of the next boot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Initrd {
    /// It is that of the last boot, or there is none.
    #[default]
    Booted,
    /// It is new, and can be read to its end.
    Complete,
    Damaged,
    /// It is new, and its compression is unknown or the test took too long.
    Untested,
}

/// An entry of `/etc/fstab` that the boot cannot do without.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequiredMount {
    /// The path below `/dev`, such as `sdb1` or `disk/by-label/data`.
    pub device: String,
    pub mount_point: String,
}

/// A file system that the node needs to boot or to log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSystem {
    pub mount_point: String,
    pub device: String,
    /// The file system type, such as `ext4`, `zfs` or `vfat`.
    pub kind: String,
    /// Mounted read-only on purpose, or stopped by the kernel after an error.
    pub read_only: bool,
    /// The used space as `df` counts it, rounded up. `None` when reading a saved copy of a node's
    /// files.
    pub used_percent: Option<u8>,
}

impl FileSystem {
    pub const FULL_PERCENT: u8 = 98;

    pub fn is_full(&self) -> bool {
        self.used_percent >= Some(Self::FULL_PERCENT)
    }
}

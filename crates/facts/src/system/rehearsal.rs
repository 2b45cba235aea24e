//! What a node finds when it tries the steps of a boot, or of a guest's arrival. A running node lives on
//! mounts, connections and configurations that it may not be able to set up again.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::text::excerpt;

/// Only the steps that failed. All but the mounts are tried only when a verdict asks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rehearsal {
    pub lost_mounts: Vec<LostMount>,
    pub rejections: Vec<Rejection>,
    pub blocked: Vec<BlockedConnection>,
    /// The volumes and paths of other nodes' guests that no migration copies, and that are not here.
    pub missing_volumes: BTreeSet<String>,
}

/// A path in use, on a file system that nothing would mount at the next boot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostMount {
    /// As the storage or the guest names it.
    pub path: String,
    pub mount_point: String,
}

/// A daemon's own test has failed on the configuration that its next start reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    pub by: Tester,
    pub error: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tester {
    Sshd,
    Lvm,
    Ceph,
}

impl Rejection {
    pub fn new(by: Tester, output: &str) -> Self {
        let words = Vec::from_iter(output.split_whitespace());
        Self {
            by,
            error: excerpt(&words.join(" ")),
        }
    }
}

/// An old connection to a server works, and a new one fails. That is the mark of a stateful firewall.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedConnection {
    pub service: Service,
    pub server: SocketAddr,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Service {
    Ceph,
    Storage(String),
    Qdevice,
}

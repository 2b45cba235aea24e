//! The faults of a node as a machine.

use facts::journal::{Certainty, Meaning, RecordEntry, Symptom};
use facts::name::NodeName;

use crate::cluster::witness::Topic;
use crate::world::ceph::RETURNS_MS;
use crate::world::delay::Delay;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostFault {
    /// The journal speaks against the node. `first` is the most telling symptom.
    Fails {
        first: Symptom,
        others: Vec<Symptom>,
    },
    Unsynchronised {
        nodes: Vec<NodeName>,
        /// Those of them where chrony follows no server.
        without_server: Vec<NodeName>,
    },
    /// Certificates of Proxmox VE, each with its name and the seconds that it has left.
    Expires(Vec<(String, i64)>),
    /// At its next restart, corosync on the node splits off or exits.
    Drifted(Vec<Drift>),
    /// The node's own mishaps of the last 30 days whose kind came more than once, oldest first.
    Unreliable(Vec<RecordEntry>),
    Overloaded(Shortage),
    /// Corosync, pmxcfs or the HA manager stalls or crashes. `all` has one complaint for each node.
    Unstable {
        worst: Distress,
        all: Vec<Distress>,
    },
    /// Nodes contradict each other. Each topic comes with its sides, the largest first.
    Disagreement {
        dissenter: Option<NodeName>,
        topics: Vec<(Topic, Vec<Vec<NodeName>>)>,
    },
    /// The node's clock is ahead of the median of all nodes, or else of the collector's clock.
    Skewed {
        ahead_ms: i64,
        has_median: bool,
    },
    /// The median of the nodes' clocks is ahead of the collector's.
    CollectorSkewed {
        ahead_ms: i64,
        nodes: usize,
    },
}

/// The resource for which a node's processes wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    pub resource: &'static str,
    pub waiting_percent: u32,
    /// The load and the number of CPU threads, unless memory is short.
    pub load: Option<(u32, u32)>,
}

/// The newest journal line of one kind in which a node's cluster services complain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distress {
    pub node: NodeName,
    pub meaning: Meaning,
    pub line: String,
    /// Whether it was logged in several minutes.
    pub persists: bool,
}

/// One way in which a node's corosync.conf is not what it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Drift {
    FromCluster(Difference),
    FromMajority(Difference),
    NotLoaded { running: u64, file: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    Version {
        own: Option<u64>,
        other: Option<u64>,
    },
    Sections(Vec<&'static str>),
}

impl HostFault {
    pub(super) fn delay(&self) -> Delay {
        match self {
            // systemd restarts a daemon, and the line about an unplugged disk can follow its errors.
            Self::Fails { first, .. } if first.certainty == Certainty::Certain => Delay::LASTING,
            // After a boot, chrony needs some seconds to choose a server.
            Self::Unsynchronised { .. } => Delay::LASTING,
            // A changed file reaches the nodes one after another, and corosync reloads it only then.
            Self::Drifted(_) => Delay::LASTING,
            // A verdict counts an overload or a single stall at once, but only a long one is worth an alert.
            Self::Overloaded(_) => Delay::TREND,
            Self::Unstable { worst, .. } if !worst.persists => Delay::TREND,
            // A reboot changes Ceph's state several times in a row, and each node polls it once a minute.
            Self::Disagreement { .. } => Delay::timer(RETURNS_MS),
            _ => Delay::CONFIRM,
        }
    }
}

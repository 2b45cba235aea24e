//! The faults of a node as a machine.

use facts::journal::{Certainty, Meaning, RecordEntry, Symptom};
use facts::name::NodeName;

use super::{Effect::*, Properties, Seen::*};
use crate::cluster::witness::Topic;
use crate::world::ceph::RETURNS_MS;
use crate::world::delay::Delay;

crate::rules! {
    NODE_FAILING: "node-failing", NodeHealth, IfItLasts, Expected, ACCEPTABLE, "the node's journal no longer shows the errors";
    KERNEL_ERRORS: "node-kernel-errors", NodeHealth, WeakPoint, Expected, ACCEPTABLE, "the kernel no longer logs the errors";
    CLOCK_UNSYNCHRONISED: "node-clock-unsynchronised", NodeHealth, IfItLasts, Expected, BINDING, "it is synchronised again";
    CERTIFICATE: "node-certificate", NodeHealth, IfItLasts, Expected, BINDING, "the certificate was renewed";
    CONFIG_DRIFT: "corosync-config-drift", CorosyncConf, IfItLasts, Expected, BINDING, "corosync.conf is the same as on the others again";
    NODE_UNRELIABLE: "node-unreliable", NodeDown, WeakPoint, Expected, ACCEPTABLE, "the node's record shows no repeat any more";
    NODE_OVERLOADED: "node-overloaded", NodeHealth, IfItLasts, Expected, ACCEPTABLE, "the load is normal again";
    SERVICES_UNSTABLE: "services-unstable", Pmxcfs, IfItLasts, Expected, ACCEPTABLE, "corosync, pmxcfs and HA run smoothly again";
    NODES_DISAGREE: "nodes-disagree", Agent, IfItLasts, NeverExpected, BINDING, "the reports agree again";
    NODE_CLOCK_SKEW: "node-clock-skew", NodeHealth, IfItLasts, Expected, BINDING, "the clock is right again";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostFault {
    /// The journal speaks against the node. `first` is the most telling symptom.
    Fails {
        first: Symptom,
        others: Vec<Symptom>,
    },
    Unsynchronised(Vec<NodeName>),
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
    pub(super) fn properties(&self) -> Properties {
        let read = |rule, effect, delay| Properties::new(rule, Cause, effect, delay);
        let hint = |rule, delay| Properties::new(rule, Hint, Latent, delay);
        match self {
            // systemd restarts a daemon, and the line about an unplugged disk can follow its errors.
            Self::Fails { first, .. } if first.certainty == Certainty::Certain => {
                read(NODE_FAILING, Impairs, Delay::LASTING)
            }
            Self::Fails { first, .. } if first.certainty == Certainty::Isolated => {
                read(KERNEL_ERRORS, Harmless, Delay::CONFIRM)
            }
            Self::Fails { .. } => read(KERNEL_ERRORS, Impairs, Delay::CONFIRM),
            // After a boot, chrony needs some seconds to choose a server.
            Self::Unsynchronised(_) => read(CLOCK_UNSYNCHRONISED, Breaks, Delay::LASTING),
            Self::Skewed { .. } => read(NODE_CLOCK_SKEW, Impairs, Delay::CONFIRM),
            Self::CollectorSkewed { .. } => read(NODE_CLOCK_SKEW, Latent, Delay::CONFIRM),
            Self::Expires(_) => read(CERTIFICATE, Latent, Delay::CONFIRM),
            // A changed file reaches the nodes one after another, and corosync reloads it only then.
            Self::Drifted(_) => read(CONFIG_DRIFT, Impairs, Delay::LASTING),
            Self::Unreliable(_) => read(NODE_UNRELIABLE, Impairs, Delay::CONFIRM),
            // A verdict counts an overload or a single stall at once, but only a long one is worth an alert.
            Self::Overloaded(_) => read(NODE_OVERLOADED, Impairs, Delay::TREND),
            Self::Unstable { worst, .. } if !worst.persists => {
                hint(SERVICES_UNSTABLE, Delay::TREND)
            }
            Self::Unstable { .. } => read(SERVICES_UNSTABLE, Impairs, Delay::CONFIRM),
            // A reboot changes Ceph's state several times in a row, and each node polls it once a minute.
            Self::Disagreement { .. } => hint(NODES_DISAGREE, Delay::timer(RETURNS_MS)),
        }
    }

    pub(super) fn magnitudes(&self) -> Vec<u32> {
        match self {
            Self::Fails { first, .. } => vec![first.kind as u32],
            // An acceptance covers the past, and ends with the next mishap.
            Self::Unreliable(entries) => Vec::from_iter(
                entries
                    .last()
                    .and_then(|last| u32::try_from(last.at.as_second() / 60).ok()),
            ),
            Self::Unsynchronised(_)
            | Self::Skewed { .. }
            | Self::CollectorSkewed { .. }
            | Self::Expires(_)
            | Self::Drifted(_)
            | Self::Overloaded(_)
            | Self::Unstable { .. }
            | Self::Disagreement { .. } => Vec::new(),
        }
    }
}

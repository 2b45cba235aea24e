//! The faults of a node as a machine.

use facts::journal::{Certainty, Meaning, RecordEntry, Symptom};
use facts::name::NodeName;

use super::Effect;
use crate::cluster::witness::Topic;
use crate::rule::RuleId;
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
    pub(super) fn rule(&self) -> RuleId {
        match self {
            Self::Fails { first, .. } if first.certainty == Certainty::Certain => NODE_FAILING,
            Self::Fails { .. } => KERNEL_ERRORS,
            Self::Unsynchronised(_) => CLOCK_UNSYNCHRONISED,
            Self::Skewed { .. } | Self::CollectorSkewed { .. } => NODE_CLOCK_SKEW,
            Self::Expires(_) => CERTIFICATE,
            Self::Drifted(_) => CONFIG_DRIFT,
            Self::Unreliable(_) => NODE_UNRELIABLE,
            Self::Overloaded(_) => NODE_OVERLOADED,
            Self::Unstable { .. } => SERVICES_UNSTABLE,
            Self::Disagreement { .. } => NODES_DISAGREE,
        }
    }

    pub(super) fn effect(&self) -> Effect {
        match self {
            Self::Fails { first, .. } if first.certainty == Certainty::Isolated => Effect::Harmless,
            Self::Unstable { worst, .. } if !worst.persists => Effect::Latent,
            Self::Expires(_) | Self::Disagreement { .. } | Self::CollectorSkewed { .. } => {
                Effect::Latent
            }
            Self::Fails { .. }
            | Self::Drifted(_)
            | Self::Unreliable(_)
            | Self::Overloaded(_)
            | Self::Unstable { .. }
            | Self::Skewed { .. } => Effect::Impairs,
            Self::Unsynchronised(_) => Effect::Breaks,
        }
    }

    pub(super) fn delay(&self) -> Delay {
        match self {
            // systemd restarts a daemon, and the line about an unplugged disk can follow its errors.
            Self::Fails { first, .. } if first.certainty == Certainty::Certain => Delay::LASTING,
            // After a boot, chrony needs some seconds to choose a server.
            Self::Unsynchronised(_) => Delay::LASTING,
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

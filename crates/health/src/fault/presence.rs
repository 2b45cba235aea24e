//! The faults of a node's presence: it is silent, out of the cluster, or going down.

use facts::journal::Daemon;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;
use facts::system::power::ShutdownKind;
use jiff::Timestamp;

use super::{Effect::*, Properties, Seen::*};
use crate::cluster::FreshNode;
use crate::world::delay::Delay;

crate::rules! {
    CLUSTER_OUT_OF_SIGHT: "cluster-out-of-sight", Agent, IfItLasts, NeverExpected, BINDING, "the cluster is watched again";
    NODE_SILENT: "node-silent", Agent, IfItLasts, ExpectedOnTarget, BINDING, "its agent reports again";
    NODE_SHUTTING_DOWN: "node-shutting-down", Maintenance, IfItLasts, Plan, BINDING, "the shutdown is over";
    NODE_SHUTDOWN_HANGS: "node-shutdown-hangs", Migration, IfItLasts, NeverExpected, BINDING, "the shutdown no longer hangs";
    NODE_LEFT: "corosync-node-left", NodeDown, IfItLasts, ExpectedOnTarget, ACCEPTABLE, "back in the cluster";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PresenceFault {
    /// All of these many agents are silent. The collector or its network is a likelier cause than a
    /// failure of all nodes at once.
    OutOfSight(usize),
    AgentSilent {
        /// Whether the node has no peer that could tell if it runs.
        is_alone: bool,
        /// The card over which the agent last reported, if it carries no corosync link.
        card: Option<IfaceName>,
    },
    /// The node has no part in the cluster any more, but its peers do not miss it yet.
    Leaving {
        has_corosync: bool,
    },
    Left(Absence),
    ShutdownScheduled(Option<Timestamp>),
    ShuttingDown(Shutdown),
    ShutdownHangs {
        since_unix_ms: i64,
        /// The units that systemd waits for.
        units: Vec<String>,
    },
}

/// A node that is missing from the membership of its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Absence {
    pub missed_by: Vec<NodeName>,
    /// The state of its corosync. `None` if the node does not report.
    pub corosync: Option<CorosyncState>,
    pub exit_reason: Option<ExitReason>,
    /// Whether the quorate partition has no vote to spare.
    pub has_no_margin: bool,
    /// Whether its corosync has just been started again.
    pub has_restarted: bool,
    /// Whether a quorate peer still has it as a member.
    pub is_disputed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CorosyncState {
    Answers,
    Ended,
    /// Corosync refuses requests while it forms a membership, and a network fault on any node can
    /// keep it from finishing.
    Unresponsive,
}

/// A shutdown that has begun. The node keeps its vote until corosync stops.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shutdown {
    pub kind: ShutdownKind,
    pub since_unix_ms: i64,
    pub is_reporting: bool,
    /// The nodes that the quorate partition had lost before.
    pub already_down: Vec<NodeName>,
}

/// The journal line that says why a daemon has exited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExitReason {
    pub node: NodeName,
    pub line: String,
}

impl ExitReason {
    pub(crate) fn of(node: &FreshNode<'_>, daemon: Daemon) -> Option<Self> {
        Some(Self {
            node: node.name().clone(),
            line: node.journal()?.exit_reason(daemon)?.to_owned(),
        })
    }
}

impl PresenceFault {
    pub(super) fn properties(&self) -> Properties {
        let read = |rule, effect, delay| Properties::new(rule, Cause, effect, delay);
        match self {
            Self::OutOfSight(_) => read(CLUSTER_OUT_OF_SIGHT, Impairs, Delay::SPREAD),
            Self::AgentSilent { .. } => read(NODE_SILENT, Impairs, Delay::CONFIRM),
            // Corosync drops the node within seconds, unless this was only a restart.
            Self::Leaving { .. } => Properties::new(None, Cause, Breaks, Delay::CONFIRM),
            Self::Left(absence) if absence.corosync == Some(CorosyncState::Ended) => {
                read(NODE_LEFT, Breaks, absence.delay())
            }
            Self::Left(absence) => Properties::new(NODE_LEFT, Symptom, Breaks, absence.delay()),
            Self::ShutdownScheduled(_) => read(NODE_SHUTTING_DOWN, Harmless, Delay::CONFIRM),
            // The shutdown is certain, and the node will soon stop reporting.
            Self::ShuttingDown(_) => {
                Properties::new(NODE_SHUTTING_DOWN, Hint, Harmless, Delay::AT_ONCE)
            }
            // The end of a long task can be reported before the progress that it made.
            Self::ShutdownHangs { .. } => read(NODE_SHUTDOWN_HANGS, Impairs, Delay::LASTING),
        }
    }
}

impl Absence {
    fn delay(&self) -> Delay {
        if self.has_restarted {
            // A new corosync is alone for some seconds (trial `routine-corosync-upgraded`).
            Delay::timer(super::COROSYNC_RESTARTS_MS)
        } else if self.is_disputed {
            // A single peer that has the node may only be the last to miss it, or the first to see it return.
            Delay::PINGS_NOTICE
        } else {
            Delay::CONFIRM
        }
    }
}

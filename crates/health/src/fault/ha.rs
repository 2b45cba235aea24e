//! The faults of HA and of the cluster file system.

use facts::name::NodeName;

use crate::element::guest::Guest;
use crate::world::delay::Delay;

/// The time that another node gets to become HA master. After a crash of the master, or a power cut
/// of all nodes, the old lock first has to expire, which takes two minutes.
const TAKEN_OVER_WITHIN_MS: u64 = 180_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HaFault {
    /// Services still show as started, but nothing moves, starts or recovers them.
    NoMaster,
    Disarmed,
    /// The node was left in HA's maintenance mode for suspiciously long.
    LongMaintenance {
        minutes: u64,
    },
    Migration(MigrationFault),
    /// The witnesses see a node's HA manager stopped or without its lock, and the node does not say so.
    SeenStalled {
        has_lost_lock: bool,
    },
    Service {
        state: Stuck,
        node: Option<NodeName>,
    },
    /// pmxcfs has given up with this line. It still answers reads, and its node still votes.
    PmxcfsFailed {
        line: String,
    },
}

/// Guests that cannot leave their node. HA repeats a migration forever, and a shutdown waits for that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MigrationFault {
    /// The tasks of these guests keep failing, each with its last error.
    Fails {
        guests: Vec<(Guest, String)>,
        is_shutting_down: bool,
    },
    /// HA is moving these guests without any task. Every move begins like this.
    NotStarted(Vec<Guest>),
}

/// The states in which HA does not look after a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stuck {
    Frozen,
    InError,
    AwaitsFence,
    AwaitsNode,
}

impl HaFault {
    pub(super) fn delay(&self) -> Delay {
        match self {
            Self::Migration(MigrationFault::NotStarted(_)) => Delay::LASTING,
            Self::NoMaster => Delay::timer(TAKEN_OVER_WITHIN_MS),
            _ => Delay::CONFIRM,
        }
    }
}

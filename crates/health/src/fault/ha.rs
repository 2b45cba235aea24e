//! The faults of HA and of the cluster file system.

use facts::name::NodeName;

use super::{Effect::*, Properties, Seen::*};
use crate::element::guest::Guest;
use crate::world::delay::Delay;

crate::rules! {
    HA_NO_MASTER: "ha-no-master", Ha, IfItLasts, NeverExpected, BINDING, "it has a master again";
    HA_SERVICE_ERROR: "ha-service-error", Ha, IfItLasts, NeverExpected, BINDING, "the HA error is gone";
    HA_DISARMED: "ha-disarmed", Ha, IfItLasts, Expected, BINDING, "it is armed again";
    PMXCFS_FAILED: "pmxcfs-failed", Pmxcfs, AtOnce, NeverExpected, BINDING, "it was restarted";
    MIGRATION_FAILING: "migration-failing", Migration, AtOnce, NeverExpected, BINDING, "no migration fails any more";
    HA_MAINTENANCE_LASTING: "ha-maintenance-lasting", Ha, IfItLasts, Expected, BINDING, "HA's maintenance mode has ended";
}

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
    pub(super) fn properties(&self) -> Properties {
        let read = |rule, effect| Properties::new(rule, Cause, effect, Delay::CONFIRM);
        match self {
            Self::NoMaster => {
                let delay = Delay::timer(TAKEN_OVER_WITHIN_MS);
                Properties::new(HA_NO_MASTER, Cause, Breaks, delay)
            }
            Self::Disarmed => read(Some(HA_DISARMED), Impairs),
            Self::LongMaintenance { .. } => read(Some(HA_MAINTENANCE_LASTING), Latent),
            Self::Migration(MigrationFault::Fails { .. }) => read(Some(MIGRATION_FAILING), Latent),
            Self::Migration(MigrationFault::NotStarted(_)) => {
                Properties::new(MIGRATION_FAILING, Hint, Latent, Delay::LASTING)
            }
            Self::SeenStalled { .. } => read(None, Harmless),
            Self::Service { state, .. } => match state {
                Stuck::InError => read(Some(HA_SERVICE_ERROR), Breaks),
                // The service waits for its node, whose absence is the news.
                Stuck::Frozen => read(None, Minor),
                Stuck::AwaitsFence | Stuck::AwaitsNode => read(None, Breaks),
            },
            Self::PmxcfsFailed { .. } => read(Some(PMXCFS_FAILED), Breaks),
        }
    }
}

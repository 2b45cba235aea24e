//! The faults of HA and of the cluster file system.

use facts::name::NodeName;

use crate::delay::Delay;

/// The time that another node gets to become HA master. After a crash of the master, or a power cut
/// of all nodes, the old lock first has to expire, which takes two minutes.
const TAKEN_OVER_WITHIN_MS: u64 = 180_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HaFault {
    /// Services still show as started, but nothing moves, starts or recovers them.
    NoMaster,
    Disarmed,
    Service {
        state: Stuck,
        node: Option<NodeName>,
    },
    /// pmxcfs has given up with this line. It still answers reads, and its node still votes.
    PmxcfsFailed {
        line: String,
    },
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
            Self::NoMaster => Delay::timer(TAKEN_OVER_WITHIN_MS),
            _ => Delay::CONFIRM,
        }
    }
}

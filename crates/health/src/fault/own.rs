//! The faults of Quorate itself.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;

use crate::cluster::{AgentRecord, FailingReceiver};
use crate::world::delay::Delay;

/// The time that a member gets for a reboot, before the usual wait of a warning begins.
const REBOOT_MS: u64 = 60_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnFault {
    /// Two machines use the key of one node. The collector cannot tell which is the real one.
    KeyCopied,
    /// An agent is in contact with the collector, but not in order.
    Agent(Box<AgentRecord>),
    /// An agent still reports, but its node has left the nodelist.
    Departed,
    StoreFails {
        why: String,
    },
    MemberDown,
    /// The error itself is left out, because it can quote a secret from the file.
    ReloadFailed,
    SettingsIgnored,
    RouteUnmatched(String),
    Receiver(FailingReceiver),
    /// The nodes whose agents are newer than the collector, by their version.
    Outdated(BTreeMap<String, Vec<NodeName>>),
    /// One sentence for each thing to renew. They can name people.
    Renewals(Vec<String>),
    /// The code that judges these subjects has a bug.
    Panicked {
        subjects: BTreeSet<&'static str>,
    },
}

impl OwnFault {
    /// Whether a critical alert can be lost or forged.
    pub(crate) fn endangers_alerts(&self) -> bool {
        match self {
            Self::KeyCopied | Self::StoreFails { .. } | Self::Panicked { .. } => true,
            Self::Receiver(failure) => failure.blocks_critical_alert,
            _ => false,
        }
    }

    pub(super) fn delay(&self) -> Delay {
        match self {
            Self::KeyCopied => Delay::AT_ONCE,
            Self::StoreFails { .. } => Delay::SPREAD,
            Self::MemberDown => Delay::timer(REBOOT_MS),
            Self::RouteUnmatched(_) => Delay::LASTING,
            _ => Delay::CONFIRM,
        }
    }
}

//! The faults of Quorate itself.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;

use super::{Effect::*, Properties, Seen::*};
use crate::cluster::{AgentRecord, FailingReceiver};
use crate::world::delay::Delay;

crate::rules! {
    KEY_COPIED: "node-key-copied", Agent, IfItLasts, NeverExpected, BINDING, "its key was revoked, or the second machine has stopped using it";
    AGENT_PROBLEM: "agent-problem", Agent, WeakPoint, NeverExpected, BINDING, "it is in order again";
    COLLECTOR_STORE: "collector-store", Collector, IfItLasts, NeverExpected, BINDING, "it works again";
    COLLECTOR_SET_BACK: "collector-set-back", Collector, AtOnce, NeverExpected, BINDING, "it goes on from the older state";
    COLLECTOR_MEMBER: "collector-member", Collector, IfItLasts, NeverExpected, BINDING, "it is no longer missing";
    COLLECTOR_CONFIG: "collector-config", Collector, IfItLasts, NeverExpected, BINDING, "it is in order again";
    COLLECTOR_RECEIVER: "collector-receiver", Collector, IfItLasts, NeverExpected, BINDING, "deliveries stopped failing";
    COLLECTOR_UPKEEP: "collector-upkeep", Collector, WeakPoint, NeverExpected, BINDING, "nothing is due any more";
    COLLECTOR_BUG: "collector-bug", Collector, IfItLasts, NeverExpected, BINDING, "it works again";
}

/// The time that a member of a collector gets for a reboot, as after its own updates. The others do
/// its work meanwhile. The number is a judgement: no recording has such a reboot. The price: a
/// member that is really dead is reported this much late.
const REBOOT_MS: u64 = 120_000;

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
    /// The store is older than it has been, as after the restore of a dump.
    SetBack,
    MemberDown,
    MemberOutdated,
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
    pub(super) fn properties(&self) -> Properties {
        let (rule, effect, delay) = match self {
            Self::KeyCopied => (KEY_COPIED, Impairs, Delay::AT_ONCE),
            Self::Agent(_) | Self::Departed => (AGENT_PROBLEM, Minor, Delay::CONFIRM),
            // A backup or a snapshot can stall the store's disk for 20 s.
            Self::StoreFails { .. } => (COLLECTOR_STORE, Breaks, Delay::LASTING),
            Self::SetBack => (COLLECTOR_SET_BACK, Breaks, Delay::AT_ONCE),
            Self::MemberDown => (COLLECTOR_MEMBER, Breaks, Delay::timer(REBOOT_MS)),
            Self::ReloadFailed | Self::SettingsIgnored => {
                (COLLECTOR_CONFIG, Breaks, Delay::CONFIRM)
            }
            Self::RouteUnmatched(_) => (COLLECTOR_CONFIG, Breaks, Delay::LASTING),
            Self::Receiver(_) => (COLLECTOR_RECEIVER, Breaks, Delay::CONFIRM),
            Self::Outdated(_) | Self::MemberOutdated | Self::Renewals(_) => {
                (COLLECTOR_UPKEEP, Minor, Delay::CONFIRM)
            }
            Self::Panicked { .. } => (COLLECTOR_BUG, Breaks, Delay::CONFIRM),
        };
        Properties::new(rule, Cause, effect, delay)
    }

    /// Whether a critical alert can be lost or forged.
    pub(crate) fn endangers_alerts(&self) -> bool {
        match self {
            Self::KeyCopied | Self::StoreFails { .. } | Self::Panicked { .. } => true,
            Self::Receiver(failure) => failure.blocks_critical_alert,
            Self::Agent(_)
            | Self::Departed
            | Self::SetBack
            | Self::MemberDown
            | Self::MemberOutdated
            | Self::ReloadFailed
            | Self::SettingsIgnored
            | Self::RouteUnmatched(_)
            | Self::Outdated(_)
            | Self::Renewals(_) => false,
        }
    }
}

//! The kinds of reasons that a maintenance verdict can give. Accepted warnings and leases store
//! reasons by these names.

use serde::{Deserialize, Serialize};

/// Generates `ReasonKind` and its names from one table.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal,)+) => {
        /// The kind of a reason. The names appear in JSON output and must stay stable.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum ReasonKind {
            $($(#[$doc])* #[serde(rename = $name)] $kind,)+
        }

        impl ReasonKind {
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)+
                }
            }
        }
    };
}

kinds! {
    AuthorityUnsettled = "authority",
    NothingKnown = "nothing-known",
    LeasesUnknown = "leases-unknown",
    LeaseHeld = "lease-held",
    LeaseWithdrawn = "lease-withdrawn",
    LeaseOwn = "lease-own",
    NotBack = "not-back",
    NotRecorded = "not-recorded",
    NoSuchNode = "no-such-node",
    TargetSilent = "target-silent",
    VotesUnknown = "votes-unknown",
    VotesUnconfirmed = "votes-unconfirmed",
    VotesShort = "votes-short",
    QuorumLostForSome = "quorum-lost-for-some",
    Votes = "votes",
    NoMargin = "no-margin",
    OneMore = "one-more",
    Reforming = "reforming",
    PathsGone = "paths-gone",
    MayBeMute = "may-be-mute",
    /// Nodes that stay, or their guests, would lose a network or a storage.
    NetworkLost = "network-lost",
    NetworkUnknown = "network-unknown",
    NetworkKept = "network-kept",
    /// Traffic would move to a standby port that was never seen carrying it.
    StandbyUntested = "standby-untested",
    /// HA could move a guest to a node that lacks its network or storage.
    GuestStranded = "guest-stranded",
    NodeDown = "node-down",
    NodeGoing = "node-going",
    NodeComing = "node-coming",
    PowerUnknown = "power-unknown",
    AgentSilent = "agent-silent",
    AgentsSilent = "agents-silent",
    WouldNotReturn = "would-not-return",
    ReturnUnknown = "return-unknown",
    NetworkWaits = "network-waits",
    TaskRuns = "task-runs",
    TaskElsewhere = "task-elsewhere",
    TasksUnknown = "tasks-unknown",
    GuestHeld = "guest-held",
    ServiceStuck = "service-stuck",
    /// An HA service that must move fits on no other node.
    FitsNowhere = "fits-nowhere",
    ServiceMoves = "service-moves",
    HaMaster = "ha-master",
    WatchdogArmed = "watchdog-armed",
    HaUnknown = "ha-unknown",
    CephNotAsked = "ceph-not-asked",
    /// Ceph was asked but gave no usable answer.
    CephNoAnswer = "ceph-no-answer",
    CephNotOk = "ceph-not-ok",
    CephOk = "ceph-ok",
    CephHealth = "ceph-health",
    CephManager = "ceph-manager",
    CollectorHere = "collector-here",
    CollectorPlaceUnknown = "collector-place-unknown",
    QdeviceHere = "qdevice-here",
    /// An open fault has taken away a network path or a vote.
    Redundancy = "redundancy",
    /// An open fault that no other kind covers.
    Fault = "fault",
    /// A weakness of the setup.
    WeakPoint = "weak-point",
    ReadingMissing = "reading-missing",
    /// The verdict is based only on the data of the node's own agent.
    OwnWordAlone = "own-word-alone",
    GuestsStop = "guests-stop",
    NoBackupSeen = "no-backup-seen",
    /// Something that no node can read.
    NotChecked = "not-checked",
}

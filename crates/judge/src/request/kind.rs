//! The kinds of reasons that a maintenance verdict can give. Maintenances store reasons by these names.

use serde::{Deserialize, Serialize};

/// The promise of a GO that the reasons of a kind belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Quorum,
    Network,
    Guests,
    Return,
    /// The reason stands alone, such as another maintenance.
    NoPromise,
    /// For kinds that many rules share: the harm decides.
    ByHarm,
}

/// Where a verdict shows the notes of a kind. Heavier reasons are always listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoteStyle {
    /// On a line of its own below a GO. This is the default.
    Listed,
    /// As a part of its promise's line, so it must be short: `7 of 8 votes remain, 5 needed`.
    Line,
    /// Only on request. For notes that a healthy cluster has.
    Detail,
}

macro_rules! note_style {
    () => {
        NoteStyle::Listed
    };
    ($style:ident) => {
        NoteStyle::$style
    };
}

/// Generates `ReasonKind` from one table. A row is `Kind = "name" => Scope`, optionally followed by
/// `as NoteStyle`.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal => $scope:ident $(as $style:ident)?,)+) => {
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

            pub(crate) fn scope(self) -> Scope {
                match self {
                    $(Self::$kind => Scope::$scope,)+
                }
            }

            pub(crate) fn note_style(self) -> NoteStyle {
                match self {
                    $(Self::$kind => note_style!($($style)?),)+
                }
            }
        }
    };
}

kinds! {
    AuthorityUnsettled = "authority" => NoPromise,
    NothingKnown = "nothing-known" => NoPromise,
    MaintenancesUnknown = "maintenances-unknown" => NoPromise,
    MaintenanceHeld = "maintenance-held" => NoPromise,
    MaintenanceWithdrawn = "maintenance-withdrawn" => NoPromise,
    MaintenanceOwn = "maintenance-own" => NoPromise,
    NotBack = "not-back" => NoPromise,
    NotRecorded = "not-recorded" => NoPromise,
    NoSuchNode = "no-such-node" => NoPromise,
    TargetSilent = "target-silent" => Return,
    VotesUnknown = "votes-unknown" => Quorum,
    VotesUnconfirmed = "votes-unconfirmed" => Quorum,
    VotesShort = "votes-short" => Quorum,
    QuorumLostForSome = "quorum-lost-for-some" => Quorum,
    Votes = "votes" => Quorum as Line,
    NoMargin = "no-margin" => Quorum,
    OneMore = "one-more" => Quorum as Line,
    Regrouping = "reforming" => Quorum,
    PathsGone = "paths-gone" => Quorum as Line,
    MayBeMute = "may-be-mute" => Quorum,
    /// Nodes that stay, or their guests, would lose a network or a storage.
    NetworkLost = "network-lost" => Network,
    NetworkUnknown = "network-unknown" => Network,
    NetworkKept = "network-kept" => Network as Line,
    /// Traffic would move to a port that was never seen carrying it.
    StandbyUntested = "standby-untested" => Network,
    /// HA could move a guest to a node that lacks its network or storage.
    GuestStranded = "guest-stranded" => Guests,
    /// HA could move a guest to a node on which its network was never seen working. Or a server
    /// might be plugged only into the switch that goes down.
    PathUnproven = "path-unproven" => ByHarm,
    NodeDown = "node-down" => Quorum,
    NodeGoing = "node-going" => Quorum,
    NodeComing = "node-coming" => Quorum,
    PowerUnknown = "power-unknown" => Quorum,
    AgentSilent = "agent-silent" => Quorum,
    AgentsSilent = "agents-silent" => Quorum,
    /// Corosync or pmxcfs on a node is failing, or is short of resources.
    NodeUnwell = "node-unwell" => Quorum,
    WouldNotReturn = "would-not-return" => Return,
    /// pmxcfs or corosync would not start, or not reach the other nodes, after a boot.
    WouldNotRejoin = "would-not-rejoin" => Return,
    ReturnUnknown = "return-unknown" => Return,
    /// The kernel, boot loader or units of a node might keep it from coming back.
    BootRisk = "boot-risk" => Return,
    /// Another node did not recover after the same update.
    CanaryFailed = "canary-failed" => Return,
    NetworkWaits = "network-waits" => Return,
    /// Where to read how a network change is undone.
    NetworkUndo = "network-undo" => NoPromise,
    TaskRuns = "task-runs" => Guests,
    TaskElsewhere = "task-elsewhere" => Guests,
    TasksUnknown = "tasks-unknown" => Guests,
    GuestHeld = "guest-held" => Guests,
    ServiceStuck = "service-stuck" => Guests,
    /// A guest would not start, or might not work, where it ends up.
    FitsNowhere = "fits-nowhere" => Guests,
    /// HA does not move a service: it is disarmed, or has given up on the service.
    ServiceMoves = "service-moves" => Guests,
    HaMaster = "ha-master" => Guests,
    WatchdogArmed = "watchdog-armed" => Quorum,
    HaUnknown = "ha-unknown" => Guests,
    /// HA's configuration has a key, type or value that this version does not know.
    HaSettingUnknown = "ha-setting-unknown" => Guests,
    CephNotAsked = "ceph-not-asked" => Network,
    /// Ceph was asked but gave no usable answer.
    CephNoAnswer = "ceph-no-answer" => Network,
    CephNotOk = "ceph-not-ok" => Network,
    CephOk = "ceph-ok" => Network as Detail,
    CephHealth = "ceph-health" => Network,
    CephManager = "ceph-manager" => Network,
    CollectorHere = "collector-here" => NoPromise,
    QdeviceHere = "qdevice-here" => Quorum,
    /// Quorum depends on a qdevice that might run on a target.
    QdevicePlaceUnknown = "qdevice-place-unknown" => Quorum,
    /// An open fault has taken away a network path or a vote.
    Redundancy = "redundancy" => ByHarm,
    /// An open fault that no other kind covers.
    Fault = "fault" => ByHarm,
    /// A weakness of the setup.
    WeakPoint = "weak-point" => NoPromise as Detail,
    ReadingMissing = "reading-missing" => NoPromise,
    /// The verdict is based only on the data of the node's own agent.
    OwnWordAlone = "own-word-alone" => NoPromise,
    /// Guests that HA migrates while they run.
    GuestsMove = "guests-move" => Guests as Line,
    /// Guests that stop, and that HA starts on another node.
    GuestsRelocate = "guests-relocate" => Guests as Line,
    /// HA guests that stay down until their node is back.
    GuestsFrozen = "guests-frozen" => Guests as Line,
    /// Guests that stop, and start again at boot.
    GuestsRestart = "guests-restart" => Guests as Line,
    /// Guests that stop, and do not start again by themselves.
    GuestsStop = "guests-stop" => Guests as Line,
    /// The target has lost its quorum, or a service that moves and starts its guests.
    GuestsStay = "guests-stay" => Guests,
    /// Guests without HA that cannot be migrated to any other node.
    GuestsTied = "guests-tied" => Guests,
    NoBackupSeen = "no-backup-seen" => Guests,
    /// What no verdict in this cluster can check.
    NeverChecked = "never-checked" => NoPromise as Detail,
    /// Something that cannot be checked here and now, although it usually can.
    NotChecked = "not-checked" => NoPromise,
    /// A test login has not ended yet.
    LoginRuns = "login-runs" => Guests,
}

//! The faults of the daemons that keep a node's HA watchdog from expiring.

use facts::report::read_error::{ReadError, ReadErrorKind};

use super::{Effect::*, ExitReason, Properties, Seen::*};
use crate::world::delay::Delay;
use crate::world::reset::Reset;

crate::rules! {
    NOT_RUNNING: "corosync-not-running", NodeReset, AtOnce, NeverExpected, BINDING, "corosync runs again";
    PMXCFS_SILENT: "pmxcfs-silent", Pmxcfs, AtOnce, ExpectedOnTarget, BINDING, "pmxcfs answers again";
    HA_WATCHDOG_EXPIRING: "ha-watchdog-expiring", NodeReset, AtOnce, NeverExpected, BINDING, "the HA watchdog alarm ended";
    HA_LRM_LOST_LOCK: "ha-lrm-lost-lock", NodeReset, AtOnce, NeverExpected, BINDING, "the HA manager stopped waiting for its lock";
    HA_LRM_SILENT: "ha-lrm-silent", NodeReset, AtOnce, ExpectedOnTarget, BINDING, "the HA manager runs again";
}

/// A restart or a package upgrade brings corosync back within this time.
pub(crate) const COROSYNC_RESTARTS_MS: u64 = 15_000;
/// systemd restarts a crashed corosync within this time, if the unit asks for that.
const SYSTEMD_RESTARTS_MS: u64 = 2_000;
/// An upgrade restarts pmxcfs within this time.
const PMXCFS_RESTARTS_MS: u64 = 8_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchdogFault {
    pub stall: Stall,
    /// `None` if the watchdog is not armed.
    pub reset: Option<Reset>,
    pub exit_reason: Option<ExitReason>,
    /// Whether the node has just regained quorum or pmxcfs, so that its LRM needs time to catch up.
    pub has_just_returned: bool,
}

/// The daemon that has stalled, and how.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stall {
    /// The node knows this a minute before it resets, and one command still saves its guests.
    Corosync {
        failure: ReadErrorKind,
        is_reporting: bool,
        may_be_restarting: bool,
    },
    /// Nothing on the node can read or write `/etc/pve`, including its HA manager.
    Pmxcfs {
        error: ReadError,
        /// Whether its peers still wait for it. A dead pmxcfs has left them.
        hangs: bool,
        /// Whether the node's name does not resolve, without which pmxcfs does not start.
        lacks_address: bool,
    },
    /// watchdog-mux has logged that a client is almost or already too late.
    Alarm { line: String, has_expired: bool },
    /// The node resets itself unless the LRM gets its lock back.
    LostLock,
    /// The LRM has stopped writing its status, and monitors no service.
    Lrm {
        /// Whether a boot or the lack of quorum accounts for that.
        is_expected: bool,
    },
}

impl WatchdogFault {
    pub(super) fn properties(&self) -> Properties {
        let of_lrm = match self.has_just_returned {
            true => Delay::LASTING,
            false => Delay::CONFIRM,
        };
        let (rule, delay) = match self.stall {
            Stall::Corosync {
                failure: ReadErrorKind::Stopped,
                may_be_restarting: true,
                ..
            } => (Some(NOT_RUNNING), Delay::timer(COROSYNC_RESTARTS_MS)),
            Stall::Corosync { .. } => (Some(NOT_RUNNING), Delay::timer(SYSTEMD_RESTARTS_MS)),
            Stall::Pmxcfs { .. } => (Some(PMXCFS_SILENT), Delay::timer(PMXCFS_RESTARTS_MS)),
            Stall::Alarm { has_expired, .. } if has_expired => {
                (Some(HA_WATCHDOG_EXPIRING), Delay::CONFIRM)
            }
            Stall::Alarm { .. } => (Some(HA_WATCHDOG_EXPIRING), of_lrm),
            Stall::LostLock => (Some(HA_LRM_LOST_LOCK), of_lrm),
            Stall::Lrm { is_expected: true } => (None, of_lrm),
            Stall::Lrm { is_expected: false } => (Some(HA_LRM_SILENT), of_lrm),
        };
        Properties::new(rule, Cause, Breaks, delay)
    }
}

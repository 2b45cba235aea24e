//! When a node's HA watchdog resets it, and why.
//!
//! The agent cannot read the watchdog's timer, and the reset ends its reports. So each way in which
//! HA stops feeding the watchdog starts a countdown of its own, from the best time that is known
//! for it. A node that outlives the countdown shows that the prediction was wrong.

use facts::journal::{JournalEvent, Meaning};
use facts::name::NodeName;
use facts::proxmox::ha::{Armed, Ha, LrmState};
use facts::report::Facts as _;
use facts::report::read_error::ReadErrorKind;
use jiff::Timestamp;

use super::World;
use super::ha::{majority_view, pmxcfs_failure};
use super::membership::{
    agreed_membership, corosync_failure, id_of, is_quorate, lacks_corosync, lacks_quorum,
};
use crate::cluster::FreshNode;

/// A reset can come this much earlier or later than predicted.
pub const TOLERANCE_MS: i64 = 30_000;
/// The watchdog expires this long after the HA manager has last updated it
/// (`CLIENT_WATCHDOG_TIMEOUT` in src/watchdog-mux.c, pve-ha-manager 5.2.8). The device takes up to
/// 10 s more, and the last update can be 10 s older than the failure.
const EXPIRES_AFTER_MS: i64 = 60_000;
/// A node that still runs this long after watchdog-mux's message will not reset, even allowing for
/// clock skew.
const ALARM_LASTS_MS: i64 = 600_000;

/// A countdown of a node's watchdog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reset {
    pub node: NodeName,
    /// The boot that the reset would end.
    pub boot_id: String,
    pub cause: ResetCause,
    /// The length of the countdown.
    pub within_ms: i64,
    /// `None` if the start of the countdown is not known.
    pub due_unix_ms: Option<i64>,
    /// Whether it is still to come. If not, the node has outlived it or has gone silent.
    pub is_ahead: bool,
}

/// The reason why the HA manager of a node no longer updates the watchdog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetCause {
    /// The node has lost quorum.
    Quorum,
    /// Its corosync has ended, or hangs.
    Corosync,
    /// Its pmxcfs does not answer.
    Pmxcfs,
    /// The local resource manager (LRM) has lost its lock.
    Lock,
    /// The LRM no longer writes its status.
    Lrm,
    /// Only watchdog-mux says that a client is late.
    Alarm,
}

impl Reset {
    fn new(node: &FreshNode<'_>, cause: ResetCause, since_ms: Option<i64>, within_ms: i64) -> Self {
        let due_unix_ms = since_ms.map(|since_ms| since_ms.saturating_add(within_ms));
        let is_overdue = due_unix_ms.is_some_and(|due_ms| is_overdue(due_ms, node.now.unix_ms));
        let is_of_earlier_boot =
            since_ms.is_some() && booted_at(node).map(Timestamp::as_millisecond) > since_ms;

        let is_ahead = match cause {
            ResetCause::Quorum => due_unix_ms >= Some(node.now.unix_ms),
            ResetCause::Corosync => node.node.is_reporting(node.now) && !is_overdue,
            _ => !is_overdue && !is_of_earlier_boot,
        };
        Self {
            node: node.name().clone(),
            boot_id: node.node.seen.boot_id.clone(),
            cause,
            within_ms,
            due_unix_ms,
            is_ahead,
        }
    }
}

/// Whether a node that still runs has missed the reset that was due at this time.
pub fn is_overdue(due_unix_ms: i64, now_unix_ms: i64) -> bool {
    now_unix_ms >= due_unix_ms.saturating_add(TOLERANCE_MS)
}

pub(super) fn countdowns(world: &World<'_>, node: &FreshNode<'_>) -> Vec<Reset> {
    let past = &node.node.past;
    let after = |cause, since_ms| Reset::new(node, cause, since_ms, EXPIRES_AFTER_MS);

    // The reset silences the node, so its last report counts too.
    let mut resets = Vec::new();
    if let Some(lost_ms) = lost_corosync_unix_ms(world, node) {
        resets.push(after(ResetCause::Corosync, Some(lost_ms)));
    }
    if !node.node.is_reporting(world.now) {
        return resets;
    }

    if let Some(ha) = node.ha()
        && has_lost_quorum_since_boot(node, ha)
        && node.watchdog() == Armed::Yes
    {
        resets.push(after(ResetCause::Quorum, lost_quorum_unix_ms(node, ha)));
    }
    if pmxcfs_failure(node).is_some() && node.watchdog() == Armed::Yes {
        resets.push(after(ResetCause::Pmxcfs, past.lost_pmxcfs_unix_ms));
    }

    if let Some(line) = alarm(node) {
        // watchdog-mux warns 10 s before it gives up, and the device runs out 10 s after that.
        let within_ms = match line.meaning {
            Some(Meaning::WatchdogNear) => 20_000,
            _ => 10_000,
        };
        let since_ms = line.time.map(Timestamp::as_millisecond);
        resets.push(Reset::new(node, ResetCause::Alarm, since_ms, within_ms));
    }

    let Some(lrm) = node.ha().and_then(|ha| ha.lrm.get(node.name())) else {
        return resets;
    };
    if lrm.state == Some(LrmState::LostAgentLock) {
        resets.push(after(ResetCause::Lock, past.lost_lock_unix_ms));
    }
    if has_old_lrm_status(node) && can_lrm_write(node) && node.watchdog() != Armed::No {
        let written_ms = lrm.timestamp.map(Timestamp::as_millisecond);
        resets.push(after(ResetCause::Lrm, written_ms));
    }
    resets
}

/// Whether the node's LRM has stopped writing its status, by the node's own clock. Many admins
/// disable the service on a cluster without HA guests.
pub(crate) fn has_old_lrm_status(node: &FreshNode<'_>) -> bool {
    let ha = node.ha().filter(|ha| ha.has_services());
    ha.and_then(|ha| ha.lrm.get(node.name())?.is_old) == Some(true)
}

/// No LRM writes without quorum, and after a boot the old status remains until the LRM starts.
pub(crate) fn can_lrm_write(node: &FreshNode<'_>) -> bool {
    is_quorate(node) && !node.is_booting()
}

/// Returns watchdog-mux's last message of this boot that a client is almost or already too late,
/// unless another cause already tells why and when the watchdog expires.
pub(crate) fn alarm<'a>(node: &'a FreshNode<'_>) -> Option<&'a JournalEvent> {
    let events = node.journal()?.active_events();
    let last = events.into_iter().rfind(|event| event.is_alarm())?;
    let age_ms = |at: Timestamp| node.now.unix_ms.saturating_sub(at.as_millisecond());
    if last.time.is_some_and(|at| age_ms(at) > ALARM_LASTS_MS) {
        return None;
    }

    let has_lost_quorum = node.corosync().is_some() && node.node.past.lost_quorum_ms.is_some();
    let has_lost_corosync = lacks_corosync(node) && node.watchdog() == Armed::Yes;
    (!has_lost_quorum && !has_lost_corosync && pmxcfs_failure(node).is_none()).then_some(last)
}

/// Returns since when a node with an armed watchdog has no working corosync.
fn lost_corosync_unix_ms(world: &World<'_>, node: &FreshNode<'_>) -> Option<i64> {
    let failure = corosync_failure(node)?;
    let id = world.nodelist().and_then(|conf| id_of(conf, node.name()));
    let is_member = id.and_then(|id| agreed_membership(&world.nodes, id));

    // On a busy node, only the agent's request may be slow.
    let hangs = failure == ReadErrorKind::Timeout && is_member == Some(false);
    // If a silent node is a member, its last report is out of date.
    let is_outdated = !node.node.is_reporting(node.now) && is_member == Some(true);
    if !(hangs || lacks_corosync(node)) || is_outdated || node.watchdog() != Armed::Yes {
        return None;
    }

    let ha = match node.ha() {
        Some(ha) => ha,
        // Other nodes still have the status from before a boot, so use it only after a loss in this one.
        None if node.node.past.lost_quorum_ms.is_some() => majority_view(&world.nodes)?.1,
        None => return None,
    };
    lost_quorum_unix_ms(node, ha)
}

/// Whether the node had quorum in this boot and lost it. If the loss was not observed, an LRM
/// status written since the boot proves the earlier quorum.
fn has_lost_quorum_since_boot(node: &FreshNode<'_>, ha: &Ha) -> bool {
    if node.node.past.lost_quorum_ms.is_some() {
        return true;
    }

    let written_at = ha.lrm.get(node.name()).and_then(|lrm| lrm.timestamp);
    let booted_at = booted_at(node);
    lacks_quorum(node) && booted_at.is_some() && written_at > booted_at
}

/// Returns when the node lost quorum, by the collector's wall clock.
///
/// The LRM updates the watchdog and its status together, and only with quorum. The status is the
/// fallback if the collector did not see the loss.
fn lost_quorum_unix_ms(node: &FreshNode<'_>, ha: &Ha) -> Option<i64> {
    if let Some(lost_ms) = node.node.past.lost_quorum_ms {
        let ago_ms = node.now.mono_ms.saturating_sub(lost_ms);
        return Some(node.now.unix_ms.saturating_sub_unsigned(ago_ms));
    }

    let written_ms = ha.lrm.get(node.name())?.timestamp?.as_millisecond();
    Some(written_ms.saturating_sub(node.node.seen.skew_ms.unwrap_or_default()))
}

fn booted_at(node: &FreshNode<'_>) -> Option<Timestamp> {
    node.power()?.booted_at
}

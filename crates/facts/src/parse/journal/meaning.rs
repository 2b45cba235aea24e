//! Classifies the messages of the cluster's daemons by phrases that have been stable since corosync
//! 2.4 and ha-manager 1.
//!
//! The phrases were looked up in corosync 3.2.0, kronosnet 1.36, corosync-qdevice 3.0.5,
//! pve-cluster 9.1.17 and pve-ha-manager 5.2.8. Older spellings stay, because a journal outlives an
//! upgrade.

use crate::journal::Meaning;

use super::entry::LogProgram;

type Row = (&'static str, Meaning);

const COROSYNC: &[Row] = &[
    ("has no active links", Meaning::PeerUnreachable),
    (
        "A processor failed, forming new configuration",
        Meaning::TokenLost,
    ),
    ("The token was lost in the", Meaning::TokenLost),
    ("Process pause detected", Meaning::CorosyncPaused),
    ("main process was not scheduled", Meaning::CorosyncPaused),
    ("within the non-primary component", Meaning::QuorumLost),
    ("within the primary component", Meaning::QuorumGained),
    ("was shut down by sysadmin", Meaning::PeerLeft),
    ("Failed to receive the leave message", Meaning::PeerFailed),
    ("Engine exiting normally", Meaning::DaemonStopped),
    ("lost contact with quorum device", Meaning::QdeviceLost),
    ("loopback: send local failed", Meaning::LoopbackFailed),
    ("A new membership (", Meaning::MembershipForming),
    ("continuously in gather state", Meaning::MembershipForming),
    (
        "Completed service synchronization",
        Meaning::MembershipComplete,
    ),
];
const QDEVICE: &[Row] = &[
    ("Server didn't send echo reply", Meaning::QdeviceLost),
    ("Can't connect to qnetd host", Meaning::QdeviceLost),
    ("Connect timeout", Meaning::QdeviceLost),
    ("Server closed connection", Meaning::QdeviceLost),
];
const PMXCFS: &[Row] = &[
    ("node lost quorum", Meaning::QuorumLost),
    ("node has quorum", Meaning::QuorumGained),
    ("begin transaction failed: ", Meaning::PmxcfsFailed),
    ("commit transaction failed: ", Meaning::PmxcfsFailed),
    ("rollback transaction failed: ", Meaning::PmxcfsFailed),
    ("sqlite3_step failed: ", Meaning::PmxcfsFailed),
    ("delete_inode failed: ", Meaning::PmxcfsFailed),
    ("serious internal error", Meaning::PmxcfsFailed),
    ("detected newer protocol", Meaning::PmxcfsFailed),
    // Logged once a second. `retried 1 times` is normal when a node joins.
    ("cpg_send_message retry ", Meaning::PmxcfsRetries),
    ("cpg_join retry ", Meaning::PmxcfsRetries),
    ("resolved node name ", Meaning::PmxcfsRestarts),
    ("teardown filesystem", Meaning::PmxcfsRestarts),
];
/// The same words from `[status]` concern only statistics.
const WRITE_LOST: &str = "[dcdb] crit: cpg_send_message failed";
const WATCHDOG: &[Row] = &[
    ("watchdog is about to expire", Meaning::WatchdogNear),
    ("watchdog expired", Meaning::WatchdogRanOut),
    ("did not stop watchdog", Meaning::WatchdogRanOut),
    (
        "exit watchdog-mux with active connections",
        Meaning::WatchdogRanOut,
    ),
    (
        "watchdog was updated before expiring",
        Meaning::WatchdogIsFed,
    ),
    ("added new client", Meaning::WatchdogIsFed),
    ("all watchdog client connections", Meaning::WatchdogIsFed),
    ("clean exit", Meaning::WatchdogIsFed),
    ("Watchdog driver '", Meaning::WatchdogIsFed),
];
const HA: &[Row] = &[
    ("lost lock ", Meaning::HaLockLost),
    (
        "status change active => lost_agent_lock",
        Meaning::HaLockLost,
    ),
    (
        "status change master => lost_manager_lock",
        Meaning::HaLockLost,
    ),
    ("successfully acquired lock ", Meaning::HaLockGained),
    // ha-manager before version 4 writes "need" instead of "needs".
    ("node need to be fenced", Meaning::FencesItself),
    ("node needs to be fenced", Meaning::FencesItself),
    ("FENCE: Try to fence node", Meaning::Fencing),
    ("loop took too long", Meaning::HaLoopSlow),
    // The spelling until March 2026, and so in all of Proxmox VE 8.
    ("loop take too long", Meaning::HaLoopSlow),
];

/// Returns the meaning of a cluster daemon's message. A phrase counts only at the start, because
/// pmxcfs quotes file names further on, and the HA manager the errors of guests.
pub(super) fn classify(program: LogProgram, message: &str) -> Option<Meaning> {
    let (rows, text) = match program {
        LogProgram::Kernel | LogProgram::Systemd => return None,
        LogProgram::Corosync => return classify_corosync_message(message),
        LogProgram::Pmxcfs if message.starts_with(WRITE_LOST) => {
            return Some(Meaning::PmxcfsWriteLost);
        }
        // `[status] notice: node lost quorum`
        LogProgram::Pmxcfs => (PMXCFS, message.strip_prefix('[')?.split_once(": ")?.1),
        LogProgram::Qdevice => (QDEVICE, message),
        LogProgram::Watchdog => (WATCHDOG, strip_client_prefix(message)),
        LogProgram::Ha => (HA, message),
    };
    let row = rows.iter().find(|(words, _)| text.starts_with(words));
    row.map(|(_, meaning)| meaning.clone())
}

/// Returns the meaning of a corosync message. Corosync quotes no foreign text, so a phrase counts
/// anywhere after the subsystem: `[KNET  ] …`.
fn classify_corosync_message(message: &str) -> Option<Meaning> {
    let text = message.trim_start().strip_prefix('[')?;
    let row = COROSYNC.iter().find(|(words, _)| text.contains(words));
    row.map(|(_, meaning)| meaning.clone())
}

/// Removes `client ` or `client (PID 1234) ` from the start of a line of watchdog-mux.
fn strip_client_prefix(message: &str) -> &str {
    if let Some(rest) = message.strip_prefix("client (PID ") {
        return rest.split_once(") ").map_or(rest, |(_, text)| text);
    }
    message.strip_prefix("client ").unwrap_or(message)
}

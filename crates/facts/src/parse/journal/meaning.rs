//! Classifies log messages by phrases that have been stable since corosync 2.4, ha-manager 1 and
//! Linux 3.16.

use crate::journal::Meaning;

use super::entry::LogProgram;
use super::kernel;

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
    // ha-manager before version 4 writes "need" instead of "needs".
    ("node need to be fenced", Meaning::FencesItself),
    ("node needs to be fenced", Meaning::FencesItself),
    ("FENCE: Try to fence node", Meaning::Fencing),
    ("loop took too long", Meaning::HaLoopSlow),
    // The spelling until March 2026, and so in all of Proxmox VE 8.
    ("loop take too long", Meaning::HaLoopSlow),
];

/// Kernel lines without a meaning are kept only if they contain one of these phrases. People read
/// them, but no rule does.
const KEPT_OF_KERNEL: &[&str] = &[
    ": (slave ",
    "active interface",
    "No 802.3ad response",
    "topology change detected",
    "watchdog did not stop",
    " blocked for more than ",
    "Killed process ",
    "Oops",
    "BUG: ",
    "was downgraded",
];
/// The beginnings of systemd's lines about a boot or a shutdown.
const KEPT_OF_SYSTEMD: &[&str] = &[
    "Shutting down",
    "Rebooting",
    "Powering ",
    "Halting",
    "Forcibly rebooting",
    "Forcibly powering off",
    "System is shutting down",
    "System is rebooting",
    "System is powering down",
    "System is halting",
    "The system will reboot now",
    "The system will power off now",
    "The system will halt now",
    "Startup finished in ",
    // The last messages of a crashed kernel, found at the next boot.
    "PStore dmesg",
];
/// The units that quorum depends on.
const KEPT_UNITS: &[&str] = &[
    "corosync.service",
    "corosync-qdevice.service",
    "pve-cluster.service",
    "watchdog-mux.service",
    "pve-ha-lrm.service",
    "pve-ha-crm.service",
    "networking.service",
    "openvswitch-switch.service",
];
/// The words that systemd puts before the name of a unit.
const JOB_WORDS: &[&str] = &[
    "Starting ",
    "Started ",
    "Finished ",
    "Stopping ",
    "Stopped ",
    "Reloading ",
    "Reloaded ",
    "Reload failed for ",
    "Failed to start ",
    "Dependency failed for ",
    "Timed out starting ",
    "Timed out stopping ",
];

/// A phrase counts only at the start of the program's text. Further on, pmxcfs quotes file names, and
/// the HA manager quotes the errors of guests.
pub(super) fn classify(program: LogProgram, message: &str) -> Option<Meaning> {
    let (rows, text) = match program {
        LogProgram::Kernel => return kernel::classify(message),
        LogProgram::Systemd => return is_crash(message).then_some(Meaning::DaemonCrashed),
        LogProgram::Corosync => return of_corosync(message),
        LogProgram::Pmxcfs if message.starts_with(WRITE_LOST) => {
            return Some(Meaning::PmxcfsWriteLost);
        }
        // `[status] notice: node lost quorum`
        LogProgram::Pmxcfs => (PMXCFS, message.strip_prefix('[')?.split_once(": ")?.1),
        LogProgram::Qdevice => (QDEVICE, message),
        LogProgram::Watchdog => (WATCHDOG, without_client(message)),
        LogProgram::Ha => (HA, message),
    };
    let row = rows.iter().find(|(words, _)| text.starts_with(words));
    row.map(|(_, meaning)| meaning.clone())
}

/// Corosync quotes no foreign text, so a phrase counts anywhere after the subsystem: `[KNET  ] …`.
fn of_corosync(message: &str) -> Option<Meaning> {
    let text = message.trim_start().strip_prefix('[')?;
    let row = COROSYNC.iter().find(|(words, _)| text.contains(words));
    row.map(|(_, meaning)| meaning.clone())
}

/// Removes `client ` or `client (PID 1234) ` from the start of a line of watchdog-mux.
fn without_client(message: &str) -> &str {
    if let Some(rest) = message.strip_prefix("client (PID ") {
        return rest.split_once(") ").map_or(rest, |(_, text)| text);
    }
    message.strip_prefix("client ").unwrap_or(message)
}

/// Matches `corosync.service: Main process exited, code=killed, status=11/SEGV`. `KILL` is left out,
/// because operators send it.
fn is_crash(message: &str) -> bool {
    let exit = message.split_once(".service: Main process exited, ");
    exit.is_some_and(|(unit, how)| {
        let mut signals = ["/SEGV", "/ABRT", "/BUS", "/ILL", "/FPE"].into_iter();
        ["corosync", "pve-cluster"].contains(&unit) && signals.any(|it| how.ends_with(it))
    })
}

/// Whether to keep an unclassified message, which no monitoring rule looks for.
pub(super) fn is_kept(program: LogProgram, message: &str) -> bool {
    match program {
        LogProgram::Kernel => KEPT_OF_KERNEL.iter().any(|words| message.contains(words)),
        LogProgram::Systemd => {
            KEPT_OF_SYSTEMD
                .iter()
                .any(|words| message.starts_with(words))
                || is_about_kept_unit(message)
        }
        // The agent's own `corosync -t` logs syntax errors under corosync's name.
        LogProgram::Corosync => !message.contains(crate::parse::corosync_test::INPUT),
        _ => true,
    }
}

/// Compares the whole name, because a user's mount can be called `tmp-corosync.service.mount`.
fn is_about_kept_unit(message: &str) -> bool {
    let text = JOB_WORDS
        .iter()
        .find_map(|words| message.strip_prefix(words));
    let unit = text
        .unwrap_or(message)
        .split(' ')
        .next()
        .unwrap_or_default();
    KEPT_UNITS.contains(&unit.trim_end_matches([':', '.']))
}

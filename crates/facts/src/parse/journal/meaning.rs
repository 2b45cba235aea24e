//! Classifies log messages by phrases that have been stable since corosync 2.4, ha-manager 1 and
//! Linux 3.16.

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
    // `begin`, `commit` or `rollback`.
    (" transaction failed: ", Meaning::PmxcfsFailed),
    ("sqlite3_step failed: ", Meaning::PmxcfsFailed),
    ("delete_inode failed: ", Meaning::PmxcfsFailed),
    ("serious internal error", Meaning::PmxcfsFailed),
    ("detected newer protocol", Meaning::PmxcfsFailed),
    // Logged once a second. `retried 1 times` is normal when a node joins.
    ("cpg_send_message retry ", Meaning::PmxcfsRetries),
    ("cpg_join retry ", Meaning::PmxcfsRetries),
    (
        "[dcdb] crit: cpg_send_message failed",
        Meaning::PmxcfsWriteLost,
    ),
    ("resolved node name ", Meaning::PmxcfsRestarts),
    ("teardown filesystem", Meaning::PmxcfsRestarts),
];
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
    ("Try to fence node", Meaning::Fencing),
    ("loop took too long", Meaning::HaLoopSlow),
    // The spelling until March 2026, and so in all of Proxmox VE 8.
    ("loop take too long", Meaning::HaLoopSlow),
];
const KERNEL: &[Row] = &[
    ("Linux version ", Meaning::Started),
    ("softdog: Initiating ", Meaning::WatchdogRanOut),
    (
        "now running without any active interface",
        Meaning::NoActivePort,
    ),
    ("link status definitely down", Meaning::PortLost),
    // A bond with ARP monitoring logs this phrase when it loses a port.
    ("interface is now down", Meaning::PortLost),
];

/// Kernel and systemd messages are kept only if they match these lists or have a meaning.
const KEPT_OF_KERNEL: &[&str] = &[
    ": (slave ",
    "active interface",
    "No 802.3ad response",
    "topology change detected",
    "watchdog did not stop",
    " blocked for more than ",
    "soft lockup - CPU",
    "Killed process ",
    "Kernel panic",
    "Oops",
    "BUG: ",
    "was downgraded",
];
const KEPT_OF_SYSTEMD: &[&str] = &[
    "Shutting down",
    "shutting down",
    "ebooting",
    "owering ",
    "alting",
    "will reboot now",
    "will power off now",
    "will halt now",
    "Startup finished in ",
    // The last messages of a crashed kernel, found at the next boot.
    "PStore dmesg",
    // The units that quorum depends on.
    "corosync.service",
    "corosync-qdevice.service",
    "pve-cluster.service",
    "watchdog-mux.service",
    "pve-ha-lrm.service",
    "pve-ha-crm.service",
    "networking.service",
    "openvswitch-switch.service",
];

pub(super) fn classify(program: LogProgram, message: &str) -> Option<Meaning> {
    let rows = match program {
        LogProgram::Kernel => KERNEL,
        LogProgram::Corosync => COROSYNC,
        LogProgram::Qdevice => QDEVICE,
        LogProgram::Pmxcfs => PMXCFS,
        LogProgram::Watchdog => WATCHDOG,
        LogProgram::Ha => HA,
        LogProgram::Systemd if is_crash(message) => return Some(Meaning::DaemonCrashed),
        LogProgram::Systemd => &[],
    };
    let row = rows.iter().find(|(words, _)| message.contains(words));
    row.map(|(_, meaning)| meaning.clone())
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
    let kept = match program {
        LogProgram::Kernel => KEPT_OF_KERNEL,
        LogProgram::Systemd => KEPT_OF_SYSTEMD,
        // The agent's own `corosync -t` logs syntax errors under corosync's name.
        LogProgram::Corosync => return !message.contains(crate::parse::corosync_test::INPUT),
        _ => return true,
    };
    kept.iter().any(|words| message.contains(words))
}

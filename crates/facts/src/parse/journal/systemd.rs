//! Classifies systemd's lines about boots, shutdowns and the services of Proxmox VE.

use crate::journal::{Daemon, Meaning};

const BEGINNINGS: &[(&str, Meaning)] = &[
    ("Shutting down", Meaning::ShutdownAsked),
    ("Rebooting", Meaning::ShutdownAsked),
    ("Powering ", Meaning::ShutdownAsked),
    ("Halting", Meaning::ShutdownAsked),
    ("Forcibly rebooting", Meaning::ShutdownAsked),
    ("Forcibly powering off", Meaning::ShutdownAsked),
    ("System is shutting down", Meaning::ShutdownAsked),
    ("System is rebooting", Meaning::ShutdownAsked),
    ("System is powering down", Meaning::ShutdownAsked),
    ("System is halting", Meaning::ShutdownAsked),
    ("The system will reboot now", Meaning::ShutdownAsked),
    ("The system will power off now", Meaning::ShutdownAsked),
    ("The system will halt now", Meaning::ShutdownAsked),
    ("Reached target shutdown.target", Meaning::ShutdownAsked),
    ("Syncing filesystems and block", Meaning::ShutdownAsked),
    ("Power key pressed", Meaning::PowerButton),
    ("Startup finished in ", Meaning::StartupFinished),
    ("PStore dmesg", Meaning::CrashDump),
];

/// The words that systemd puts before the name of a unit.
const JOB_WORDS: &[(&str, Option<Meaning>)] = &[
    ("Starting ", None),
    ("Started ", Some(Meaning::DaemonStarted)),
    ("Finished ", Some(Meaning::DaemonStarted)),
    ("Stopping ", Some(Meaning::DaemonStopping)),
    ("Stopped ", Some(Meaning::DaemonStopped)),
    ("Reloading ", None),
    ("Reloaded ", None),
    ("Reload failed for ", None),
    ("Failed to start ", Some(Meaning::DaemonFailed)),
    ("Dependency failed for ", Some(Meaning::DaemonFailed)),
    ("Timed out starting ", Some(Meaning::DaemonFailed)),
    ("Timed out stopping ", None),
];

/// The signals that mean a bug or damaged memory. `KILL` is left out, because operators send it.
const CRASH_SIGNALS: [&str; 6] = ["/SEGV", "/ABRT", "/BUS", "/ILL", "/FPE", "/TRAP"];

/// Returns the meaning of a line about the whole machine.
pub(super) fn classify_host_message(message: &str) -> Option<Meaning> {
    let row = BEGINNINGS
        .iter()
        .find(|(beginning, _)| message.starts_with(beginning));
    row.map(|(_, meaning)| meaning.clone())
}

/// Returns the daemon that a line is about, and the line's meaning.
pub(super) fn classify_daemon_message(message: &str) -> Option<(Daemon, Option<Meaning>)> {
    for (words, meaning) in JOB_WORDS {
        if let Some(rest) = message.strip_prefix(words) {
            let unit = rest.split(' ').next()?;
            return Some((daemon_of_unit(unit.trim_end_matches('.'))?, meaning.clone()));
        }
    }

    let (unit, text) = message.split_once(": ")?;
    Some((daemon_of_unit(unit)?, classify_exit_message(text)))
}

/// Returns the daemon with this systemd unit. The whole name must match, because a user's mount can
/// be called `tmp-corosync.service.mount`.
fn daemon_of_unit(unit: &str) -> Option<Daemon> {
    let name = unit.strip_suffix(".service")?;
    Daemon::ALL.into_iter().find(|daemon| daemon.unit() == name)
}

/// Classifies `Main process exited, code=killed, status=11/SEGV` and `Failed with result 'signal'.`
fn classify_exit_message(text: &str) -> Option<Meaning> {
    if let Some(how) = text.strip_prefix("Main process exited, ") {
        let is_crash = CRASH_SIGNALS.iter().any(|signal| how.ends_with(signal));
        return Some(if is_crash {
            Meaning::DaemonCrashed
        } else {
            Meaning::DaemonFailed
        });
    }
    text.starts_with("Failed with result ")
        .then_some(Meaning::DaemonFailed)
}

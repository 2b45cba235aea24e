//! Tells how a boot ended, from its last lines and the first lines of the next one.

use jiff::{SignedDuration, Timestamp};

use super::{Daemon, JournalEvent, Meaning};

/// A watchdog alarm or a kernel fault explains an end that follows within this time.
const BEFORE_THE_END: SignedDuration = SignedDuration::from_secs(180);
/// A shutdown waits for guests, and can take this long.
const LONGEST_SHUTDOWN: SignedDuration = SignedDuration::from_hours(2);
/// How long after a boot its journal is searched for the crash dump of the previous kernel.
const AFTER_THE_BOOT: SignedDuration = SignedDuration::from_secs(300);
/// An armed watchdog resets a node without quorum within this time. A node that ran longer was not
/// armed.
const UNTIL_THE_RESET: SignedDuration = SignedDuration::from_secs(80);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// The journal shows the HA watchdog running out.
    Fenced(FenceCause),
    /// HA lost its lock, and the journal ends when the watchdog was due. The watchdog's own line
    /// often does not reach the disk.
    ProbablyFenced(FenceCause),
    /// The kernel reported a fault at the end, or left a crash dump.
    Crashed,
    /// A person or a program asked for a shutdown or a reboot.
    ShutDown,
    /// The journal just ends: a power cut, a reset or a freeze.
    NoTrace,
}

/// The state of the cluster stack when the watchdog ran out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FenceCause {
    NoQuorum,
    /// corosync had crashed or was killed.
    CorosyncCrashed,
    CorosyncStopped,
    /// The journal shows no loss of quorum.
    HaStuck,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct BootEnd<'a> {
    pub ending: Ending,
    /// The line that shows it. `None` only for [`Ending::NoTrace`].
    pub evidence: Option<&'a JournalEvent>,
}

/// Splits one node's lines, oldest first, into its boots.
pub fn boots(lines: &[JournalEvent]) -> impl Iterator<Item = &[JournalEvent]> {
    lines.chunk_by(|line, next| match (&line.boot_id, &next.boot_id) {
        (Some(boot), Some(next_boot)) => boot == next_boot,
        _ => !next.means(&Meaning::Started),
    })
}

/// Tells how a boot ended. `lines` are its lines or its last ones, and `next` the first lines of the
/// next boot. `last_entry` is the time of its last entry from any program, if that is known.
pub fn boot_end<'a>(
    lines: &'a [JournalEvent],
    last_entry: Option<Timestamp>,
    next: &'a [JournalEvent],
) -> BootEnd<'a> {
    let end = last_entry.or_else(|| lines.iter().rev().find_map(|line| line.time));
    let last = lines_before_end(lines, end, BEFORE_THE_END);

    let shutdown = first_with_meaning(
        lines_before_end(lines, end, LONGEST_SHUTDOWN),
        &Meaning::ShutdownAsked,
    );
    let crash = first_with_meaning(last, &Meaning::KernelFault).or_else(|| crash_dump(next));
    let (ending, evidence) = if shutdown.is_some() {
        (Ending::ShutDown, shutdown)
    } else if let Some(alarm) = unresolved_watchdog_alarm(last) {
        (Ending::Fenced(fence_cause(last)), Some(alarm))
    } else if crash.is_some() {
        (Ending::Crashed, crash)
    } else if let Some(lost) =
        unresolved_ha_lock_loss(lines_before_end(lines, end, UNTIL_THE_RESET))
    {
        (Ending::ProbablyFenced(fence_cause(last)), Some(lost))
    } else {
        (Ending::NoTrace, None)
    };
    BootEnd { ending, evidence }
}

/// Returns the lines of the last `span` before `end`.
fn lines_before_end(
    lines: &[JournalEvent],
    end: Option<Timestamp>,
    span: SignedDuration,
) -> &[JournalEvent] {
    let older = lines.iter().rposition(|line| match (line.time, end) {
        (Some(time), Some(end)) => end.duration_since(time) > span,
        _ => false,
    });
    let start = older.map_or(0, |index| index + 1);
    lines.get(start..).unwrap_or_default()
}

fn first_with_meaning<'a>(
    lines: &'a [JournalEvent],
    meaning: &Meaning,
) -> Option<&'a JournalEvent> {
    lines.iter().find(|line| line.means(meaning))
}

/// Returns the line that reports the previous kernel's crash dump, if it comes early in the next
/// boot.
fn crash_dump(next: &[JournalEvent]) -> Option<&JournalEvent> {
    let booted = next.iter().find_map(|line| line.time)?;
    let dump = first_with_meaning(next, &Meaning::CrashDump)?;
    (dump.time?.duration_since(booted) <= AFTER_THE_BOOT).then_some(dump)
}

/// Returns the last watchdog alarm, unless the watchdog was fed afterwards.
pub(super) fn unresolved_watchdog_alarm(lines: &[JournalEvent]) -> Option<&JournalEvent> {
    let last = lines
        .iter()
        .rfind(|line| line.is_alarm() || line.means(&Meaning::WatchdogIsFed))?;
    last.is_alarm().then_some(last)
}

/// Returns HA's line about its lost lock, unless it has recovered.
fn unresolved_ha_lock_loss(lines: &[JournalEvent]) -> Option<&JournalEvent> {
    let mut lost = None;
    for line in lines {
        match line.meaning {
            Some(Meaning::HaLockLost | Meaning::FencesItself) => lost = lost.or(Some(line)),
            Some(Meaning::QuorumGained | Meaning::HaLockGained | Meaning::WatchdogIsFed) => {
                lost = None;
            }
            _ => {}
        }
    }
    lost
}

/// Derives why the node was fenced from the last state of corosync and quorum in these lines.
fn fence_cause(lines: &[JournalEvent]) -> FenceCause {
    let mut cause = FenceCause::HaStuck;
    for line in lines {
        let is_corosync = line.daemon == Some(Daemon::Corosync);
        let has_crashed = cause == FenceCause::CorosyncCrashed;
        let is_gone = has_crashed || cause == FenceCause::CorosyncStopped;

        cause = match line.meaning {
            Some(Meaning::DaemonCrashed | Meaning::DaemonFailed) if is_corosync => {
                FenceCause::CorosyncCrashed
            }
            Some(Meaning::DaemonStopped) if is_corosync && !has_crashed => {
                FenceCause::CorosyncStopped
            }
            Some(Meaning::DaemonStarted) if is_corosync && is_gone => FenceCause::NoQuorum,
            Some(Meaning::QuorumLost) if !is_gone => FenceCause::NoQuorum,
            Some(Meaning::QuorumGained) => FenceCause::HaStuck,
            _ => cause,
        };
    }
    cause
}

#[cfg(test)]
mod tests {
    use super::FenceCause::*;
    use super::*;
    use crate::journal::testing::{BOOTED, lines};

    type Line = (i64, &'static str, &'static str);

    const LOST: Line = (100, "pmxcfs", "[status] notice: node lost quorum");
    const LOCK: Line = (105, "pve-ha-lrm", "lost lock 'ha_agent_pve1_lock - cfs");
    const BACK: Line = (110, "pmxcfs", "[status] notice: node has quorum");
    const NEAR: Line = (134, "watchdog-mux", "client watchdog is about to expire");
    const BOOT: Line = (400, "kernel", "Linux version 6.17.2-1-pve");

    fn ending(last: &[Line]) -> Ending {
        boot_end(&lines(last), None, &lines(&[BOOT])).ending
    }

    #[test]
    fn last_lines_tell_the_ending() {
        let asked = (0, "systemd-logind", "The system will reboot now!");
        let panic = (0, "kernel", "Kernel panic - not syncing: Fatal exception");

        assert_eq!(ending(&[LOST, NEAR]), Ending::Fenced(NoQuorum));
        assert_eq!(ending(&[NEAR]), Ending::Fenced(HaStuck));
        assert_eq!(ending(&[LOST, LOCK]), Ending::ProbablyFenced(NoQuorum));
        assert_eq!(ending(&[asked, LOST, LOCK]), Ending::ShutDown);
        assert_eq!(ending(&[panic]), Ending::Crashed);
        assert_eq!(ending(&[LOST]), Ending::NoTrace);
        assert_eq!(ending(&[]), Ending::NoTrace);
    }

    #[test]
    fn next_boot_reveals_a_crash() {
        let dump = (407, "systemd-pstore", "PStore dmesg-efi-1795 moved to /var");
        let next = lines(&[BOOT, dump]);

        let end = boot_end(&[], None, &next);
        assert_eq!((end.ending, end.evidence), (Ending::Crashed, next.last()));
    }

    #[test]
    fn fence_names_a_dead_corosync() {
        let killed = "corosync.service: Main process exited, code=killed, status=9/KILL";
        let killed = (91, "systemd", killed);
        let stopped = "[MAIN  ] Corosync Cluster Engine exiting normally";
        let stopped = (91, "corosync", stopped);
        let started = (105, "systemd", "Started corosync.service - Corosync.");

        let fenced = Ending::Fenced;
        assert_eq!(ending(&[killed, LOST, NEAR]), fenced(CorosyncCrashed));
        assert_eq!(ending(&[stopped, LOST, NEAR]), fenced(CorosyncStopped));
        assert_eq!(ending(&[stopped, LOST, started, NEAR]), fenced(NoQuorum));
    }

    #[test]
    fn trouble_that_ended_is_not_the_cause() {
        let fed = "client watchdog was updated before expiring";
        let fed = (136, "watchdog-mux", fed);
        assert_eq!(ending(&[LOST, LOCK, NEAR, fed]), Ending::NoTrace);
        assert_eq!(ending(&[LOST, LOCK, BACK]), Ending::NoTrace);
        assert_eq!(ending(&[LOST, BACK, NEAR]), Ending::Fenced(HaStuck));

        let much_later = Timestamp::from_second(BOOTED + 900).ok();
        let last = lines(&[LOST, LOCK]);
        assert_eq!(boot_end(&last, much_later, &[]).ending, Ending::NoTrace);
    }

    #[test]
    fn kernel_banner_begins_a_boot() {
        let all = lines(&[LOST, BOOT, BACK, BOOT]);
        assert_eq!(Vec::from_iter(boots(&all).map(<[_]>::len)), [1, 2, 1]);
    }
}

//! Finds the reason why corosync or pmxcfs has exited.

use super::{Daemon, Journal, JournalEvent, Meaning};

/// An error counts as the reason if it is at most this far from the exit.
const REASON_WITHIN_MS: u64 = 10_000;
/// The words with which systemd begins a run of a daemon.
const STARTS: &str = "Starting ";
/// The words with which systemd reports a failed run.
const FAILS: &str = "process exited";

impl Daemon {
    /// Whether the line is from systemd, names this daemon's unit and contains `words`.
    fn is_systemd_message_with(self, line: &JournalEvent, words: &str) -> bool {
        let unit = format!("{}.service", self.unit());
        has_identifier(line, "systemd")
            && line.message.contains(&unit)
            && line.message.contains(words)
    }

    /// Whether the line is an error of this daemon, close to systemd's line about its `end`.
    fn explains_exit(self, line: &JournalEvent, end: &JournalEvent) -> bool {
        let (Some(logged), Some(ended)) = (line.time, end.time) else {
            return false;
        };

        has_identifier(line, self.name())
            && line.is_error()
            && logged.as_millisecond().abs_diff(ended.as_millisecond()) <= REASON_WITHIN_MS
            && !line.message.contains("Engine exiting")
    }
}

fn has_identifier(line: &JournalEvent, name: &str) -> bool {
    line.identifier.as_deref() == Some(name)
}

impl Journal {
    /// Returns the daemon's last error before its exit, or else systemd's line about a failure.
    /// Returns `None` if it was stopped without an error, or has been started since.
    pub fn exit_reason(&self, daemon: Daemon) -> Option<&str> {
        let (end, error) = self.find_exit_lines(daemon)?;
        Some(&error.unwrap_or(end).message)
    }

    /// Returns the lines that [`Self::exit_reason`] needs. They must follow those of
    /// [`Self::distress`], which keeps old crashes: a later start shows that those are over.
    pub(super) fn exit_lines(&self) -> impl Iterator<Item = &JournalEvent> {
        let has_crash = self
            .events
            .iter()
            .any(|line| line.meaning == Some(Meaning::DaemonCrashed));

        let mut lines: Vec<&JournalEvent> = Vec::new();
        for daemon in [Daemon::Corosync, Daemon::Pmxcfs] {
            if has_crash {
                lines.extend(
                    self.events
                        .iter()
                        .rfind(|line| daemon.is_systemd_message_with(line, STARTS)),
                );
            }
            if let Some((end, error)) = self.find_exit_lines(daemon) {
                lines.extend(error);
                lines.push(end);
            }
        }
        lines.into_iter()
    }

    /// Returns systemd's line about the daemon's last exit, and the daemon's error before it.
    /// Returns `None` if the daemon runs or stopped cleanly.
    fn find_exit_lines(&self, daemon: Daemon) -> Option<(&JournalEvent, Option<&JournalEvent>)> {
        let last_run = self
            .events
            .rsplit(|line| daemon.is_systemd_message_with(line, STARTS))
            .next()?;
        let end = last_run.iter().find(|line| {
            daemon.is_systemd_message_with(line, FAILS)
                || daemon.is_systemd_message_with(line, "Deactivated successfully")
        })?;

        let is_killed = daemon.is_systemd_message_with(end, "code=killed")
            || daemon.is_systemd_message_with(end, "code=dumped");
        let error = if is_killed {
            None
        } else {
            last_run
                .iter()
                .rfind(|line| daemon.explains_exit(line, end))
        };
        (error.is_some() || daemon.is_systemd_message_with(end, FAILS)).then_some((end, error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STARTING: &str = "Starting corosync.service - Corosync Cluster Engine...";
    const STOPPED: &str = "corosync.service: Deactivated successfully.";
    const NO_KEY: &str = "[MAIN  ] Could not open /etc/corosync/authkey: No such file or directory";

    /// Each line has its second and its sender. Only systemd's lines are no errors.
    #[track_caller]
    fn check(daemon: Daemon, lines: &[(i64, &str, &str)], reason: Option<&str>) {
        let event = |(second, sender, message): &(i64, &str, &str)| JournalEvent {
            time: jiff::Timestamp::from_second(*second).ok(),
            identifier: Some((*sender).to_owned()),
            priority: Some(if *sender == "systemd" { 5 } else { 3 }),
            message: (*message).to_owned(),
            daemon: Some(daemon),
            meaning: message.ends_with("/SEGV").then_some(Meaning::DaemonCrashed),
            ..JournalEvent::default()
        };
        let journal = Journal {
            events: lines.iter().map(event).collect(),
            ..Journal::default()
        };
        assert_eq!(journal.exit_reason(daemon), reason);
        assert_eq!(journal.only_standing().exit_reason(daemon), reason);
    }

    #[test]
    fn failed_start_is_quoted_until_the_next_one() {
        let exiting = "[MAIN  ] Corosync Cluster Engine exiting with status 8 at main.c:1417.";
        let failed = "corosync.service: Main process exited, code=exited, status=8/n/a";
        let mut lines = vec![
            (0, "systemd", STARTING),
            (1, "corosync", NO_KEY),
            (1, "corosync", exiting),
            (1, "systemd", failed),
        ];
        check(Daemon::Corosync, &lines, Some(NO_KEY));
        check(Daemon::Pmxcfs, &lines, None);
        lines.push((9, "systemd", STARTING));
        check(Daemon::Corosync, &lines, None);
    }

    #[test]
    fn orderly_exit_has_a_reason_only_after_a_recent_error() {
        let version =
            "[CMAP  ] Received config version (3) is different than my config version (2)! Exiting";
        let lines = |second| [(0, "corosync", version), (second, "systemd", STOPPED)];
        check(Daemon::Corosync, &lines(1), Some(version));
        check(Daemon::Corosync, &lines(60), None);
    }

    #[test]
    fn crash_is_quoted_from_systemd() {
        let crash = "corosync.service: Main process exited, code=killed, status=11/SEGV";
        let mut lines = vec![(0, "corosync", "unrelated"), (1, "systemd", crash)];
        check(Daemon::Corosync, &lines, Some(crash));
        // The crash stays a sign of distress, but is not the reason for a later exit.
        lines.extend([(2, "systemd", STARTING), (900, "systemd", STOPPED)]);
        check(Daemon::Corosync, &lines, None);
        lines.insert(3, (899, "corosync", NO_KEY));
        check(Daemon::Corosync, &lines, Some(NO_KEY));
    }

    #[test]
    fn pmxcfs_is_quoted() {
        let name = "[main] crit: Unable to resolve node name 'pve-02' to a non-loopback IP address - missing entry in '/etc/hosts' or DNS?";
        let failed =
            "pve-cluster.service: Control process exited, code=exited, status=255/EXCEPTION";
        let lines = [(0, "pmxcfs", name), (0, "systemd", failed)];
        check(Daemon::Pmxcfs, &lines, Some(name));
    }
}

//! Explains node restarts from the last journal lines before each boot.

use std::collections::BTreeMap;

use facts::journal::{JournalEvent, Meaning};
use facts::name::NodeName;
use facts::name_list::listed;
use jiff::{SignedDuration, Timestamp};

/// The period before the end of a journal that is searched for a cause.
const BEFORE_THE_END: SignedDuration = SignedDuration::from_secs(180);
/// How long after a boot its journal is searched for the crash dump of the previous kernel.
const AFTER_THE_BOOT: SignedDuration = SignedDuration::from_secs(300);
/// Nodes that went down within this time of each other, for the same reason, are reported in one
/// line.
const TOGETHER: SignedDuration = SignedDuration::from_secs(120);
/// A node that logs this long after the last line of one that reset itself was not reset with it.
const SURVIVED: SignedDuration = SignedDuration::from_secs(45);

/// The reason why a node went down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The watchdog expired because the node had no quorum.
    NoQuorum,
    /// The watchdog expired after corosync had crashed or was killed.
    CorosyncCrashed,
    /// The watchdog expired after corosync was stopped.
    CorosyncStopped,
    /// The watchdog expired, and the journal shows no loss of quorum.
    HaStuck,
    /// A person or an update requested the restart.
    Asked,
    Kernel,
    /// The journal ends abruptly, as after a power loss.
    Power,
}

/// One node that went down and came back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restart {
    pub node: NodeName,
    /// When the node went down: the time of its last journal line before the boot.
    pub down_at: Timestamp,
    pub up_at: Timestamp,
    pub cause: Cause,
}

impl Restart {
    /// The time at which to list the restart. A journal can be quiet for hours before a power cut or
    /// a crash, so only the boot after those has a known time.
    fn at(&self) -> Timestamp {
        match self.cause {
            Cause::Power | Cause::Kernel => self.up_at,
            _ => self.down_at,
        }
    }
}

/// Finds all restarts of one node in `lines`, which is its journal in order.
pub fn restarts(node: &NodeName, lines: &[JournalEvent]) -> Vec<Restart> {
    let mut found = Vec::new();
    let mut booted = 0;
    for (at, boot) in lines.iter().enumerate() {
        let before = lines.get(..at).unwrap_or_default();
        let boot_before = before.last().and_then(|line| line.boot_id.as_ref());
        let is_boot = match boot_before.zip(boot.boot_id.as_ref()) {
            Some((before, own)) => before != own,
            None => boot.meaning == Some(Meaning::Started),
        };
        let last = before.iter().rev().find_map(|line| line.time);
        let (true, Some(up_at), Some(down_at)) = (is_boot, boot.time, last) else {
            continue;
        };
        let since = down_at.saturating_sub(BEFORE_THE_END).unwrap_or(down_at);
        let end = before
            .iter()
            .skip(std::mem::replace(&mut booted, at))
            .filter(|line| line.time.is_some_and(|time| time >= since));
        let boots_until = up_at.saturating_add(AFTER_THE_BOOT).unwrap_or(up_at);
        let mut begin = lines
            .iter()
            .skip(at)
            .take_while(|line| line.time.is_none_or(|time| time <= boots_until));
        let cause = match cause(&end.collect::<Vec<_>>()) {
            Cause::Power
                if begin.any(|line| is_line(line, "systemd-pstore", &["PStore dmesg"])) =>
            {
                Cause::Kernel
            }
            cause => cause,
        };
        found.push(Restart {
            node: node.clone(),
            down_at,
            up_at,
            cause,
        });
    }
    found
}

/// Whether `program` wrote the line, and it contains one of the phrases.
fn is_line(line: &JournalEvent, program: &str, phrases: &[&str]) -> bool {
    let name = line.identifier.as_deref();
    name.is_some_and(|name| name.starts_with(program))
        && phrases.iter().any(|words| line.message.contains(words))
}

fn cause(end: &[&JournalEvent]) -> Cause {
    const SHUTDOWN: [&str; 5] = [
        "hutting down",
        "ebooting",
        "owering ",
        "will reboot now",
        "will power off now",
    ];
    let of_watchdog = end
        .iter()
        .rfind(|line| line.is_alarm() || line.meaning == Some(Meaning::WatchdogIsFed));
    if end.iter().any(|line| is_line(line, "systemd", &SHUTDOWN)) {
        Cause::Asked
    } else if of_watchdog.is_some_and(|line| line.is_alarm()) {
        watchdog_cause(end)
    } else if end
        .iter()
        .any(|line| line.meaning == Some(Meaning::KernelFault))
    {
        Cause::Kernel
    } else {
        Cause::Power
    }
}

/// Returns the state of corosync and quorum at the end of the lines.
fn watchdog_cause(end: &[&JournalEvent]) -> Cause {
    const CRASH: [&str; 2] = [
        "corosync.service: Main process exited",
        "corosync.service: Failed with result",
    ];
    end.iter().fold(Cause::HaStuck, |cause, line| {
        let has_ended = matches!(cause, Cause::CorosyncCrashed | Cause::CorosyncStopped);
        if is_line(line, "systemd", &CRASH) {
            Cause::CorosyncCrashed
        } else if is_line(line, "corosync", &["Engine exiting normally"]) {
            Cause::CorosyncStopped
        } else if is_line(line, "corosync", &["within the primary component"])
            || is_line(line, "pmxcfs", &["node has quorum"])
        {
            Cause::HaStuck
        } else if (has_ended && is_line(line, "systemd", &["Started corosync.service"]))
            || (!has_ended && line.meaning == Some(Meaning::QuorumLost))
        {
            Cause::NoQuorum
        } else {
            cause
        }
    })
}

/// Describes restarts, each line with the time of its first node:
/// `pve-01..03 reset themselves: they had no quorum, and their HA watchdogs ran out`.
pub fn restart_lines(mut restarts: Vec<Restart>) -> Vec<(Timestamp, String)> {
    restarts.sort_by_key(|restart| (restart.cause, restart.at()));
    let is_one = |one: &Restart, next: &Restart| {
        one.cause == next.cause && next.at().duration_since(one.at()) <= TOGETHER
    };
    let mut timeline: Vec<(Timestamp, String)> =
        restarts.chunk_by(is_one).filter_map(sentence).collect();
    timeline.sort();
    timeline
}

fn sentence(together: &[Restart]) -> Option<(Timestamp, String)> {
    let first = together.first()?;
    // The same node can go down twice.
    let names: BTreeMap<&NodeName, ()> =
        together.iter().map(|restart| (&restart.node, ())).collect();
    let (who, is_one) = (listed(names.keys()), names.len() == 1);
    let either = |one: &'static str, many: &'static str| if is_one { one } else { many };
    let what = match first.cause {
        Cause::NoQuorum => either(
            "reset itself: it had no quorum, and its HA watchdog ran out",
            "reset themselves: they had no quorum, and their HA watchdogs ran out",
        ),
        Cause::CorosyncCrashed => either(
            "reset itself: its corosync crashed or was killed, and its HA watchdog ran out",
            "reset themselves: corosync crashed or was killed, and their HA watchdogs ran out",
        ),
        Cause::CorosyncStopped => either(
            "reset itself: its corosync was stopped, and its HA watchdog ran out",
            "reset themselves: corosync was stopped, and their HA watchdogs ran out",
        ),
        Cause::HaStuck => either(
            "reset itself: its HA watchdog ran out, but its journal shows no loss of quorum",
            "reset themselves: their HA watchdogs ran out, but their journals show no loss of quorum",
        ),
        Cause::Asked => either(
            "was restarted on purpose, by a person or an update",
            "were restarted on purpose, by a person or an update",
        ),
        Cause::Kernel => "started again after a kernel crash",
        Cause::Power => either(
            "started again after a power cut or a reset: its journal ends abruptly",
            "started again after a power cut or a reset: their journals end abruptly",
        ),
    };
    Some((first.at(), format!("{who} {what}")))
}

/// The nodes that lost quorum along with a node that reset itself, and still ran well after that.
pub fn kept_running(
    lines: &BTreeMap<NodeName, Vec<JournalEvent>>,
    restarts: &[Restart],
) -> Vec<NodeName> {
    let survived = |events: &[JournalEvent], reset: &Restart| {
        let before = |line: &JournalEvent| Some(reset.down_at.duration_since(line.time?));
        let has_lost = |line: &JournalEvent| {
            line.meaning == Some(Meaning::QuorumLost)
                && before(line).is_some_and(|before| before.abs() <= BEFORE_THE_END)
        };
        // A node that was reset and is still off has no restart either.
        let is_later = |line: &JournalEvent| before(line).is_some_and(|before| before < -SURVIVED);
        events.iter().any(has_lost) && events.iter().any(is_later)
    };
    let went = |node: &NodeName| restarts.iter().any(|restart| restart.node == *node);
    let resets = || restarts.iter().filter(|one| one.cause == Cause::NoQuorum);
    let those = lines
        .iter()
        .filter(|(node, events)| !went(node) && resets().any(|reset| survived(events, reset)));
    those.map(|(node, _)| node.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    fn name(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    /// Parses journal lines given as (second, program, text).
    fn lines(lines: &[(i64, &str, &str)]) -> Vec<JournalEvent> {
        let json = lines.iter().map(|(second, program, message)| {
            let transport = if *program == "kernel" { "kernel" } else { "syslog" };
            let comm = if *program == "systemd" { r#","_PID":"1""# } else { "" };
            format!(
                r#"{{"__REALTIME_TIMESTAMP":"{}","SYSLOG_IDENTIFIER":"{program}","_TRANSPORT":"{transport}","_UID":"0","SYSLOG_FACILITY":"0","MESSAGE":"{message}"{comm}}}"#,
                (1_800_000_000 + second) * 1_000_000
            )
        });
        let text: Vec<String> = json.collect();
        facts::parse::journal::parse(&text.join("\n"))
            .unwrap()
            .value
            .events
    }

    #[track_caller]
    fn check(end: &[(i64, &str, &str)], expect: Cause) {
        let mut all = vec![(
            -3_000,
            "corosync",
            "[TOTEM ] A new membership (1.5) was formed.",
        )];
        all.extend_from_slice(end);
        all.push((300, "kernel", "Linux version 6.17.2-1-pve"));
        let found = restarts(&name("pve-01"), &lines(&all));
        let causes: Vec<Cause> = found.iter().map(|restart| restart.cause).collect();
        assert_eq!(causes, [expect]);
    }

    const NO_QUORUM: (i64, &str, &str) = (
        0,
        "corosync",
        "[QUORUM] This node is within the non-primary component and will NOT provide any service.",
    );
    const NEAR: (i64, &str, &str) = (34, "watchdog-mux", "client watchdog is about to expire");

    #[test]
    fn last_journal_lines_determine_the_restart_cause() {
        check(&[NO_QUORUM, NEAR], Cause::NoQuorum);
        check(&[NEAR], Cause::HaStuck);
        check(&[(0, "systemd", "Shutting down.")], Cause::Asked);
        check(
            &[(0, "systemd-logind", "The system will reboot now!")],
            Cause::Asked,
        );
        check(
            &[(0, "kernel", "Kernel panic - not syncing: Fatal exception")],
            Cause::Kernel,
        );
        check(&[], Cause::Power);
    }

    /// A kernel's last messages seldom reach the disk.
    #[test]
    fn next_boot_reveals_a_kernel_crash() {
        let all = lines(&[
            (0, "corosync", "[TOTEM ] A new membership (1.5) was formed."),
            (300, "kernel", "Linux version 6.17.2-1-pve"),
            (
                307,
                "systemd-pstore",
                "PStore dmesg-efi-179535620201001 moved to /var/lib/systemd/pstore/",
            ),
        ]);
        let [only] = restarts(&name("pve-01"), &all).try_into().unwrap();
        assert_eq!(only.cause, Cause::Kernel);
    }

    #[test]
    fn restarts_with_the_same_cause_are_reported_in_one_line() {
        let of = |node: &str, second: i64, cause| Restart {
            node: name(node),
            down_at: Timestamp::from_second(second).unwrap(),
            up_at: Timestamp::from_second(second + 90).unwrap(),
            cause,
        };
        let timeline = restart_lines(vec![
            of("pve-03", 12, Cause::NoQuorum),
            of("pve-01", 10, Cause::NoQuorum),
            of("pve-02", 11, Cause::NoQuorum),
            of("pve-04", 5, Cause::Asked),
        ]);
        let timeline: Vec<&str> = timeline
            .iter()
            .map(|(_, sentence)| sentence.as_str())
            .collect();
        expect![[r#"
            pve-04 was restarted on purpose, by a person or an update
            pve-01..03 reset themselves: they had no quorum, and their HA watchdogs ran out"#]]
        .assert_eq(&timeline.join("\n"));
    }

    #[test]
    fn names_a_dead_corosync() {
        let killed = (
            -9,
            "systemd",
            "corosync.service: Main process exited, code=killed, status=9/KILL",
        );
        let stopped = (
            -9,
            "corosync",
            "[MAIN  ] Corosync Cluster Engine exiting normally",
        );
        let started = (
            5,
            "systemd",
            "Started corosync.service - Corosync Cluster Engine.",
        );
        let lost = (0, "pmxcfs", "[status] notice: node lost quorum");
        check(&[killed, lost, NEAR], Cause::CorosyncCrashed);
        check(&[stopped, lost, NEAR], Cause::CorosyncStopped);
        check(&[stopped, lost, started, NEAR], Cause::NoQuorum);
    }

    #[test]
    fn trouble_that_ended_is_not_the_cause() {
        let fed = (
            36,
            "watchdog-mux",
            "client watchdog was updated before expiring",
        );
        check(&[NO_QUORUM, NEAR, fed], Cause::Power);
        let back = (5, "pmxcfs", "[status] notice: node has quorum");
        check(&[NO_QUORUM, back, NEAR], Cause::HaStuck);

        let boot = |second| (second, "kernel", "Linux version 6.17.2-1-pve");
        let all = lines(&[(0, "systemd", "Shutting down."), boot(60), boot(200)]);
        let found = restarts(&name("pve-01"), &all);
        assert_eq!(
            [found[0].cause, found[1].cause],
            [Cause::Asked, Cause::Power]
        );
    }

    #[test]
    fn power_cut_is_listed_at_the_next_boot() {
        let all = lines(&[
            (0, "corosync", "[TOTEM ] A new membership (1.5) was formed."),
            (9_000, "kernel", "Linux version 6.17.2-1-pve"),
        ]);
        let timeline = restart_lines(restarts(&name("pve-01"), &all));
        assert_eq!(Some(timeline[0].0), all[1].time);
    }

    #[test]
    fn kept_running_needs_a_later_line() {
        let boot = (300, "kernel", "Linux version 6.17.2-1-pve");
        let later = (310, "pmxcfs", "[status] notice: node has quorum");
        let long_before = (-9_000, NO_QUORUM.1, NO_QUORUM.2);
        let journals = BTreeMap::from([
            (name("pve-01"), lines(&[NO_QUORUM, NEAR, boot])),
            (name("pve-02"), lines(&[NO_QUORUM, later])),
            (name("pve-03"), lines(&[NO_QUORUM, NEAR])),
            (name("pve-04"), lines(&[long_before, later])),
        ]);
        let found = restarts(&name("pve-01"), &journals[&name("pve-01")]);
        assert_eq!(kept_running(&journals, &found), [name("pve-02")]);
    }
}

//! Explains node restarts from the last journal lines before each boot.

use std::collections::BTreeMap;

use facts::journal::{JournalEvent, Meaning};
use facts::name::NodeName;
use jiff::{SignedDuration, Timestamp};

use crate::rule::listed;

/// The period before the end of a journal that is searched for a cause.
const BEFORE_THE_END: SignedDuration = SignedDuration::from_secs(180);
/// The next boot logs a kernel crash dump within this time.
const AFTER_THE_BOOT: SignedDuration = SignedDuration::from_secs(300);
/// Nodes that went down within this time of each other, for the same reason, share a line.
const TOGETHER: SignedDuration = SignedDuration::from_secs(120);

/// The reason why a node went down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The watchdog expired because the node had no quorum.
    NoQuorum,
    /// The watchdog expired despite quorum: `/etc/pve` did not answer, or the HA manager hung.
    HaStuck,
    /// A person or an update requested the restart.
    Asked,
    Kernel,
    /// The journal ends abruptly.
    Power,
}

/// One node that went down and came back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restart {
    pub node: NodeName,
    /// The time of the last line before the boot.
    pub down_at: Timestamp,
    pub up_at: Timestamp,
    pub cause: Cause,
}

/// Finds all restarts of one node in `lines`, which is its journal in order.
pub fn restarts(node: &NodeName, lines: &[JournalEvent]) -> Vec<Restart> {
    let mut found = Vec::new();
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
            .filter(|line| line.time.is_some_and(|time| time >= since));
        let boots_until = up_at.saturating_add(AFTER_THE_BOOT).unwrap_or(up_at);
        let mut begin = lines
            .iter()
            .skip(at)
            .take_while(|line| line.time.is_none_or(|time| time <= boots_until));
        let cause = match cause(&end.collect::<Vec<_>>()) {
            Cause::Power if begin.any(|line| line.message.contains("PStore dmesg")) => {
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

fn cause(end: &[&JournalEvent]) -> Cause {
    let means = |meaning: Meaning| {
        end.iter()
            .any(|line| line.meaning.as_ref() == Some(&meaning))
    };
    let logged = |program: &str, words: &[&str]| {
        end.iter().any(|line| {
            let is_of = line
                .identifier
                .as_deref()
                .is_some_and(|name| name.starts_with(program));
            is_of && words.iter().any(|words| line.message.contains(words))
        })
    };
    if logged(
        "systemd",
        &[
            "hutting down",
            "ebooting",
            "owering ",
            "will reboot now",
            "will power off now",
        ],
    ) {
        Cause::Asked
    } else if means(Meaning::WatchdogNear) || means(Meaning::WatchdogRanOut) {
        if means(Meaning::QuorumLost) {
            Cause::NoQuorum
        } else {
            Cause::HaStuck
        }
    } else if logged("kernel", &["Kernel panic", "Oops", "BUG: "]) {
        Cause::Kernel
    } else {
        Cause::Power
    }
}

/// Describes restarts, each line with the time at which its first node went down:
/// `pve-01..03 reset themselves: they had no quorum, and HA guests ran there`.
pub fn restart_lines(mut restarts: Vec<Restart>) -> Vec<(Timestamp, String)> {
    restarts.sort_by_key(|restart| (restart.cause, restart.down_at));
    let is_one = |one: &Restart, next: &Restart| {
        one.cause == next.cause && next.down_at.duration_since(one.down_at) <= TOGETHER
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
            "reset itself: it had no quorum, and HA guests ran there",
            "reset themselves: they had no quorum, and HA guests ran there",
        ),
        Cause::HaStuck => either(
            "reset itself: its HA manager could not write to /etc/pve, though there was quorum",
            "reset themselves: their HA managers could not write to /etc/pve, though there was quorum",
        ),
        Cause::Asked => either(
            "was restarted on purpose, by a person or an update",
            "were restarted on purpose, by a person or an update",
        ),
        Cause::Kernel => either(
            "restarted: its kernel crashed",
            "restarted: their kernels crashed",
        ),
        Cause::Power => either(
            "lost power or was reset: its journal ends abruptly",
            "lost power or were reset: their journals end abruptly",
        ),
    };
    Some((first.down_at, format!("{who} {what}")))
}

/// The nodes that lost quorum and were not restarted.
pub fn kept_running(
    lines: &BTreeMap<NodeName, Vec<JournalEvent>>,
    restarts: &[Restart],
) -> Vec<NodeName> {
    let lost = |events: &Vec<JournalEvent>| {
        let mut meanings = events.iter().filter_map(|line| line.meaning.as_ref());
        meanings.any(|meaning| *meaning == Meaning::QuorumLost)
    };
    let went = |node: &NodeName| restarts.iter().any(|restart| restart.node == *node);
    let those = lines
        .iter()
        .filter(|(node, events)| lost(events) && !went(node));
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
                r#"{{"__REALTIME_TIMESTAMP":"{}","SYSLOG_IDENTIFIER":"{program}","_TRANSPORT":"{transport}","_UID":"0","MESSAGE":"{message}"{comm}}}"#,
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
    fn last_lines_determine_the_cause() {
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
    fn restarts_with_one_cause_share_a_line() {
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
            pve-01..03 reset themselves: they had no quorum, and HA guests ran there"#]]
        .assert_eq(&timeline.join("\n"));
    }
}

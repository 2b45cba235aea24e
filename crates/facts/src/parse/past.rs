//! Parses what `quorate why` reads on a node. A line is an entry of `journalctl -o json`, or begins
//! with a tag that names its source. Other lines, such as a login banner, are skipped.
//!
//! | tag | rest of the line |
//! | --- | --- |
//! | `boots` | `journalctl --list-boots -o json` |
//! | `volatile` | the time of the boot in seconds, if the journal is kept only in memory |
//! | `zone` | the name of the node's time zone |
//! | `dpkg` | a line of `/var/log/dpkg.log` |
//! | `index`, `active` | a line of that file in `/var/log/pve/tasks` |
//! | `panic` | the time in seconds at which a crash dump was saved, and its line with the panic's reason |
//! | `fold` | the cursor of an entry, how many lines it stands for, and their span in milliseconds |
//! | `cut` | the time in seconds before which lines are missing |

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::{journal, tasks};
use crate::journal::past::{Boot, Detail, Fold, NodePast, PackageChange, PastTask};
use crate::journal::{JournalEvent, Meaning};
use crate::name::NodeName;
use crate::proxmox::tasks::TaskOutcome;

const TRACE_PHRASES: [&str; 10] = [
    "Tainted: ",
    "Not tainted ",
    "hung_task_timeout_secs",
    "---[ ",
    "Call Trace:",
    "Code: ",
    " Comm: ",
    "Hardware name: ",
    "Modules linked in:",
    " callbacks suppressed",
];

/// Returns the rest of each line that has this tag.
pub fn tagged<'a>(text: &'a str, tag: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = text.lines();
    lines.filter_map(move |line| line.strip_prefix(tag)?.strip_prefix(' '))
}

/// Parses everything but the entries. `zone` is the node's. Returns `None` without a list of boots.
pub fn parse(text: &str, zone: &TimeZone) -> Option<NodePast> {
    let packages = tagged(text, "dpkg").filter_map(|line| parse_package_change(line, zone));
    let cuts = tagged(text, "cut").filter_map(parse_seconds);
    Some(NodePast {
        boots: parse_boots(tagged(text, "boots").next()?)?,
        packages: packages.collect(),
        tasks: parse_past_tasks(text),
        panics: tagged(text, "panic").filter_map(parse_panic).collect(),
        is_read: true,
        folds: tagged(text, "fold").filter_map(parse_fold).collect(),
        volatile_since: tagged(text, "volatile").find_map(parse_seconds),
        cut_before: cuts.max(),
        ..NodePast::default()
    })
}

fn parse_seconds(text: &str) -> Option<Timestamp> {
    Timestamp::from_second(text.parse().ok()?).ok()
}

fn parse_panic(line: &str) -> Option<(Timestamp, String)> {
    let (seconds, reason) = line.split_once(' ').filter(|(_, it)| !it.is_empty())?;
    Some((parse_seconds(seconds)?, reason.to_owned()))
}

fn parse_fold(line: &str) -> Option<(String, Fold)> {
    let mut words = line.split(' ');
    let cursor = words.next()?.to_owned();
    let count = words.next()?.parse().ok()?;
    let span_ms = words.next()?.parse().ok()?;
    Some((cursor, Fold { count, span_ms }))
}

fn parse_boots(json: &str) -> Option<Vec<Boot>> {
    let mut boots = Vec::new();
    for listed in journal::listed_boots(json).ok()? {
        boots.push(Boot {
            id: listed.boot_id,
            first: Timestamp::from_microsecond(listed.first_entry?).ok()?,
            last: Timestamp::from_microsecond(listed.last_entry).ok()?,
            lines: Vec::new(),
        });
    }
    Some(boots)
}

/// Parses `2026-11-21 14:00:03 upgrade corosync:amd64 3.1.8-pve1 3.1.9-pve2`.
fn parse_package_change(line: &str, zone: &TimeZone) -> Option<PackageChange> {
    let words = Vec::from_iter(line.split(' '));
    let [
        date,
        time,
        "install" | "upgrade" | "remove",
        package,
        from,
        to,
    ] = words[..]
    else {
        return None;
    };

    let local: DateTime = format!("{date} {time}").parse().ok()?;
    Some(PackageChange {
        at: zone.to_timestamp(local).ok()?,
        package: package.split(':').next()?.to_owned(),
        from: (from != "<none>").then(|| from.to_owned()),
        to: (to != "<none>").then(|| to.to_owned()),
    })
}

/// Collects the running and ended Proxmox VE tasks from the lines tagged `index` and `active`.
fn parse_past_tasks(text: &str) -> Vec<PastTask> {
    let mut found = Vec::new();
    let index = Vec::from_iter(tagged(text, "index")).join("\n");
    let mut ended = tasks::parse_index(&index, false).map_or(Vec::new(), |parsed| parsed.value);
    if let Ok(active) = tasks::parse_active(&Vec::from_iter(tagged(text, "active")).join("\n")) {
        ended.extend(active.value.ended);
        for running in active.value.running {
            let task = running.task;
            found.push(PastTask { task, ended: None });
        }
    }

    // The end of a killed task is the time at which somebody noticed.
    let killed = Some(TaskOutcome::Failed("unexpected status".to_owned()));
    for entry in ended {
        found.push(PastTask {
            ended: entry.ended.filter(|_| entry.outcome != killed),
            task: entry.task,
        });
    }
    found
}

/// Returns the entries that the agent would keep, and the warnings of root's other programs.
pub fn entries(text: &str) -> impl Iterator<Item = JournalEvent> {
    let lines = text.lines().filter(|line| line.starts_with('{'));
    lines.filter_map(journal::parse_event_or_warning)
}

/// Extracts structured data, such as the nodes that joined, from a line of corosync, HA or the
/// kernel.
pub fn detail(line: &JournalEvent) -> Option<Detail<'_>> {
    let text = line.message.as_str();
    match line.identifier.as_deref()? {
        "corosync" => parse_corosync_detail(text.split_once("] ")?.1),
        "pve-ha-crm" | "pve-ha-lrm" => parse_ha_detail(text),
        _ if line.means(&Meaning::Started) => Some(Detail::Kernel {
            release: text.split(' ').nth(2)?,
        }),
        "kernel" if is_stack_trace_line(line) => Some(Detail::Trace),
        _ => None,
    }
}

fn is_stack_trace_line(line: &JournalEvent) -> bool {
    let text = line.message.as_str();
    let is_frame = text.contains("+0x") && !text.starts_with("WARNING: ");
    // Registers have short names, or names in capitals.
    let mut words = line.shape();
    let has_words = words.any(|word| word.len() > 3 && word.ends_with(char::is_lowercase));
    is_frame || !has_words || TRACE_PHRASES.iter().any(|phrase| text.contains(phrase))
}

fn parse_corosync_detail(text: &str) -> Option<Detail<'_>> {
    if let Some(rest) = text.strip_prefix("A new membership (") {
        return Some(Detail::Membership {
            ring: rest.split_once(')')?.0,
            joined: node_ids_after(rest, "joined:"),
            left: node_ids_after(rest, "left:"),
        });
    }

    match Vec::from_iter(text.split(' '))[..] {
        ["Retransmit", "List:", ..] => Some(Detail::Retransmits),
        ["Node", id, "was", "shut", "down", ..] => Some(Detail::Leaves(id.parse().ok()?)),
        [
            _,
            "host:",
            peer,
            "link:",
            link,
            "is",
            state @ ("up" | "down"),
        ] => Some(Detail::Link {
            peer: peer.parse().ok()?,
            link: link.parse().ok()?,
            is_up: state == "up",
        }),
        _ => None,
    }
}

fn node_ids_after(text: &str, label: &str) -> Vec<u32> {
    let rest = text.split_once(label).map_or("", |(_, rest)| rest);
    let words = rest.split_whitespace();
    words.map_while(|word| word.parse().ok()).collect()
}

fn parse_ha_detail(text: &str) -> Option<Detail<'_>> {
    match Vec::from_iter(text.split('\''))[..] {
        ["watchdog active"] => Some(Detail::Armed(true)),
        ["watchdog closed (disabled)"] => Some(Detail::Armed(false)),
        ["fencing: acknowledged - got agent lock for node ", node, ..] => {
            Some(Detail::LockTaken(NodeName::new(node).ok()?))
        }
        [
            "recover service ",
            service,
            " from fenced node ",
            _,
            _,
            to,
            ..,
        ] => {
            let to = NodeName::new(to).ok()?;
            Some(Detail::Recovered { service, to })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_lines_are_read_and_others_skipped() {
        let text = "Welcome\n\
            boots [{\"index\":0,\"boot_id\":\"ab\",\"first_entry\":1000000,\"last_entry\":2000000}]\n\
            dpkg 1970-01-01 02:00:03 upgrade corosync:amd64 3.1.8 3.1.9\n\
            dpkg 1970-01-01 02:00:04 status installed corosync:amd64 3.1.9\n\
            index UPID:a:00000001:00000001:00000010:vzdump::root@pam: 00000020 OK\n\
            index UPID:a:00000002:00000002:00000030:vzdump::root@pam: 00000040 unexpected status\n";
        let past = parse(text, &TimeZone::fixed(jiff::tz::offset(2))).unwrap();

        assert_eq!(past.boots[0].last.as_second(), 2);
        let [change] = past.packages.try_into().unwrap();
        assert_eq!((change.at.as_second(), &*change.package), (3, "corosync"));
        let ends = Vec::from_iter(past.tasks.iter().map(|task| task.ended.is_some()));
        assert_eq!(ends, [true, false]);
        assert!(parse("boots IDX BOOT ID", &TimeZone::UTC).is_none());
    }

    #[test]
    fn only_roots_warnings_of_other_programs_are_kept() {
        let entry = |identifier: &str, uid: u32, priority: u8| {
            format!(
                r#"{{"__MONOTONIC_TIMESTAMP":"1","_BOOT_ID":"a","_PID":"7","_SYSTEMD_UNIT":"a.service","_UID":"{uid}","SYSLOG_IDENTIFIER":"{identifier}","PRIORITY":"{priority}","MESSAGE":"x"}}"#
            )
        };
        assert_eq!(entries(&entry("smartd", 0, 2)).count(), 1);
        let bytes = entry("smartd", 0, 2).replace(r#""x""#, "[27,120]");
        assert_eq!(entries(&bytes).next().unwrap().message, "\x1bx");
        assert_eq!(entries(&entry("smartd", 0, 6)).count(), 0);
        assert_eq!(entries(&entry("smartd", 1000, 2)).count(), 0);
        assert_eq!(entries(&entry("corosync", 0, 2)).count(), 0);
    }
}

//! The words for a node as a machine.

use std::collections::BTreeMap;
use std::fmt;

use facts::journal::{Certainty, Meaning, Mishap, RECORD_DAYS, RecordEntry, Symptom, SymptomKind};
use facts::name::list::listed;
use facts::name::{NodeName, enumerated};
use facts::report::Family;
use facts::shell;
use facts::text::counted;

use super::Words;
use crate::cluster::witness::Topic;
use crate::element::Element;
use crate::fault::{Difference, Distress, Drift, HostFault, Shortage};

/// The number of a record's newest entries that are quoted.
const MAX_QUOTED: usize = 5;

pub(super) fn describe(at: &Element, kind: &HostFault) -> Words {
    let node = at.node().map_or("any node", |node| node.as_str());
    match kind {
        HostFault::Fails { first, others } => {
            let mut words = Words::new(symptom(&node, first), &first.quote).seen(&first.quote);
            for other in others {
                // A container can choose the text of these lines, so they stay out of messages.
                let is_foreign = matches!(
                    other.kind,
                    SymptomKind::OtherErrors | SymptomKind::ProcessCrashes
                );
                if !is_foreign || other.kind == first.kind || first.certainty == Certainty::Isolated
                {
                    words = words.seen(&other.quote);
                }
            }
            words.fix(format!("On {node}, {}", symptom_remedy(first)))
        }
        HostFault::Unsynchronised {
            nodes,
            without_server,
        } => {
            let node = listed(nodes);
            let detail = match without_server.as_slice() {
                [] => String::new(),
                nodes => format!("chrony follows no server on {}", listed(nodes)),
            };
            Words::new(format!("the clock is not synchronised on {node}"), detail)
                .in_short("it is not synchronised")
                .seen("the kernel's clock state: not synchronised")
                .fix(format!("`chronyc sources -v` on {node}: is a server reachable (UDP 123)? `timedatectl` shows if NTP is active."))
        }
        HostFault::Expires(certificates) => {
            let expiries = listed(certificates.iter().map(|(name, left_s)| match left_s {
                ..0 => format!("{name} has expired"),
                _ => format!("{name} expires in {}", counted(left_s / 86_400, "day")),
            }));
            Words::new(format!("a certificate of {at} needs renewal"), &expiries)
                .seen(expiries)
                .fix(format!("`pvecm updatecerts` on {node} renews pve-ssl.pem; for ACME: `pvenode acme cert renew`."))
        }
        HostFault::Drifted(drifts) => {
            let mut words = Words::new(format!("corosync.conf of {node} has drifted"), "");
            for drift in drifts {
                words = words.and(&drift.to_string());
            }
            words
                .seen("/etc/corosync/corosync.conf")
                .fix(format!(
                    "On {node}, run `diff /etc/pve/corosync.conf /etc/corosync/corosync.conf`; `journalctl -u corosync` says why a \
                     reload failed. Keep a copy of both files. Write the right content to a third, with a config_version above both. Test it with \
                     `corosync -t -c COPY`, and copy it to /etc/pve/corosync.conf. Do not restart corosync."
                ))
        }
        HostFault::Unreliable(entries) => describe_record(node, entries),
        HostFault::Overloaded(shortage) => describe_overload(node, shortage),
        HostFault::Unstable { worst, all } => describe_complaints(worst, all),
        HostFault::Disagreement { dissenter, topics } => {
            describe_disagreement(dissenter.as_ref(), topics)
        }
        HostFault::Skewed {
            ahead_ms,
            has_median,
        } => describe_skew(node, *ahead_ms, *has_median),
        HostFault::CollectorSkewed { ahead_ms, nodes } => {
            describe_collector_skew(*ahead_ms, *nodes)
        }
    }
}

fn describe_collector_skew(ahead_ms: i64, nodes: usize) -> Words {
    let offset = clock_offset(ahead_ms.saturating_neg());
    let headline = format!("the collector's clock is {offset} the clocks of its {nodes} nodes");
    Words::new(headline, "they agree among themselves")
        .seen(format!("skew {ahead_ms} ms"))
        .fix("Check the collector's own clock: `timedatectl`, `chronyc tracking`.")
}

fn describe_skew(node: &str, ahead_ms: i64, has_median: bool) -> Words {
    let offset = clock_offset(ahead_ms);
    let reference = match has_median {
        true => "those of the other nodes",
        false => "the collector's",
    };

    Words::new(format!("the clock of {node} is {offset} {reference}"), "")
        .seen(format!("skew {ahead_ms} ms"))
        .fix(format!(
            "Run `chronyc tracking` and `chronyc sources` on {node}. HA and Ceph depend on the clock: do not let it \
             jump back while guests are moved."
        ))
}

/// Formats an offset as `5.2 s behind`.
fn clock_offset(ahead_ms: i64) -> String {
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let tenths = ahead_ms.unsigned_abs() / 100;
    format!("{}.{} s {direction}", tenths / 10, tenths % 10)
}

fn describe_record(node: &str, entries: &[RecordEntry]) -> Words {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for entry in entries {
        *counts.entry(mishap_name(&entry.mishap)).or_default() += 1;
    }
    let parts = Vec::from_iter(counts.iter().map(|(noun, count)| counted(*count, noun)));
    let last = entries.last().map(format_entry_time).unwrap_or_default();

    let mut words = Words::new(
        format!(
            "{node} failed {} times in {RECORD_DAYS} days",
            entries.len()
        ),
        parts.join(", "),
    )
    .and(&format!("last on {last}"));
    for entry in entries.iter().rev().take(MAX_QUOTED) {
        let time = format_entry_time(entry);
        words = match entry.quote.as_str() {
            "" => words.seen(format!("{time}: {}", mishap_name(&entry.mishap))),
            quote => words.seen(format!("{time}: {quote}")),
        };
    }
    words.fix("Find the cause before you rely on this node: `quorate why` shows what preceded each outage.")
}

fn mishap_name(mishap: &Mishap) -> String {
    match mishap {
        Mishap::Fenced => "watchdog reset".to_owned(),
        Mishap::KernelCrash => "kernel failure".to_owned(),
        Mishap::NoTrace => "abrupt end".to_owned(),
        Mishap::DropOut => "drop-out".to_owned(),
        Mishap::DaemonCrash(daemon) => format!("{daemon} failure"),
        Mishap::CardHang(port) => format!("{port} hang"),
        Mishap::Planned => "planned stop".to_owned(),
    }
}

fn format_entry_time(entry: &RecordEntry) -> String {
    super::clock(entry.at.as_millisecond())
}

fn describe_overload(node: &str, shortage: &Shortage) -> Words {
    let (resource, percent) = (shortage.resource, shortage.waiting_percent);
    let mut detail = format!("processes wait for {resource} {percent} % of the time");
    if let Some((load, threads)) = shortage.load {
        detail = format!("{detail}, at load {load} on {threads} threads");
    }

    Words::new(format!("{node} is overloaded"), &detail).seen(detail).fix(format!(
        "Wait, or stop or move guests: `top` on {node} shows the cause. An overloaded node can miss its HA \
         watchdog when another node leaves."
    ))
}

fn describe_complaints(worst: &Distress, all: &[Distress]) -> Words {
    let node = &worst.node;
    let news = match worst.meaning {
        Meaning::DaemonCrashed => "corosync or pmxcfs crashed",
        Meaning::LoopbackFailed => "corosync drops its own messages",
        Meaning::CorosyncPaused => "corosync did not get to run in time",
        Meaning::PmxcfsRetries => "pmxcfs has to wait for corosync",
        Meaning::PmxcfsWriteLost => "pmxcfs cannot send changes",
        _ => "the HA manager stalled",
    };

    let mut words = Words::new(format!("{news} on {node}"), "");
    let mut others = Vec::new();
    for complaint in all {
        words = words.seen_on(&complaint.node, Family::Journal, &complaint.line);
        if complaint.meaning == worst.meaning && complaint.node != *node {
            others.push(&complaint.node);
        }
    }
    if !others.is_empty() {
        words = words.and(&format!("also on {}", listed(others)));
    }

    words.and(&worst.line).fix(format!(
        "Find the cause before you take a node down: `journalctl -u corosync -u pve-cluster -u pve-ha-lrm --since -15min` \
         on {node}. Look for load on the node, its disk or corosync's network."
    ))
}

fn describe_disagreement(
    dissenter: Option<&NodeName>,
    topics: &[(Topic, Vec<Vec<NodeName>>)],
) -> Words {
    let headline = match dissenter {
        Some(node) => format!("{node} contradicts the other nodes"),
        None => "the nodes contradict each other".to_owned(),
    };
    let names = enumerated(topics.iter().map(|(topic, _)| topic_name(*topic)));
    let first_sides = topics.iter().take(1).flat_map(|(_, sides)| sides);
    let parties = Vec::from_iter(first_sides.map(listed)).join(" against ");

    let mut words = Words::new(headline, format!("about {names} ({parties})"));
    for (topic, sides) in topics {
        for node in sides.iter().filter_map(|side| side.first()) {
            words = words.seen_on(node, topic.family(), topic_name(*topic));
        }
    }
    words.fix(dispute_remedy(dissenter))
}

fn topic_name(topic: Topic) -> &'static str {
    match topic {
        Topic::Membership => "the membership",
        Topic::Nodelist => "the nodelist",
        Topic::Ha => "HA",
        Topic::Storage => "the storage configuration",
        Topic::CephDaemons => "Ceph's daemons",
        Topic::CephHealth => "Ceph's health",
    }
}

/// Returns advice for the operator on how to end a dispute between nodes.
pub fn dispute_remedy(dissenter: Option<&NodeName>) -> String {
    match dissenter {
        Some(node) => format!(
            "If this lasts, check the agent and the clock of {node}. If it is broken or its key was stolen, run `{}`.",
            shell!("quorate-collector node revoke {}", node)
        ),
        None => "If this lasts, compare `quorate-agent snapshot` on these nodes with their real state. If one is broken \
                 or its key was stolen, run `quorate-collector node revoke NAME`."
            .to_owned(),
    }
}

/// Returns a clause for display: `pve-02 has disk errors`.
pub fn symptom(node: &impl fmt::Display, symptom: &Symptom) -> String {
    let daemon = symptom.daemon.map_or("a daemon", |daemon| daemon.name());
    match (symptom.kind, &symptom.card) {
        (SymptomKind::MachineCheck, _) => format!("{node} has a hardware fault"),
        (SymptomKind::StorageFailure, _) => format!("a disk or file system of {node} failed"),
        (SymptomKind::StorageErrors, _) => format!("{node} has disk errors"),
        (SymptomKind::KernelFault, _) => format!("the kernel of {node} faults or locks up"),
        (SymptomKind::CorrectedErrors, _) => format!("{node} corrects memory or CPU errors"),
        (SymptomKind::OutOfMemory, _) => format!("{node} ran out of memory"),
        (SymptomKind::HungTasks, _) => format!("processes hang on {node}"),
        (SymptomKind::DaemonDead, _) => format!("{daemon} is dead on {node}"),
        (SymptomKind::DaemonCrash, _) => format!("{daemon} crashed on {node}"),
        (SymptomKind::ProcessCrashes, _) => format!("a process named {daemon} crashed on {node}"),
        (SymptomKind::CardErrors, Some(port)) => format!("{port} of {node} has driver errors"),
        (SymptomKind::CardErrors, None) => format!("a network card of {node} has driver errors"),
        (SymptomKind::OtherErrors, _) => format!("the kernel of {node} logs errors"),
    }
}

fn symptom_remedy(symptom: &Symptom) -> String {
    let advice = match (symptom.kind, symptom.daemon) {
        (SymptomKind::DaemonDead, Some(daemon)) => {
            let unit = daemon.unit();
            return format!("read `journalctl -b -u {unit}`, then run `systemctl start {unit}`.");
        }
        (SymptomKind::DaemonCrash | SymptomKind::ProcessCrashes, _) => {
            return "check the packages with `dpkg --verify`, and test the memory.".to_owned();
        }
        (SymptomKind::StorageFailure | SymptomKind::StorageErrors, _) => {
            "Check the disk with `smartctl -a`, and its cable. Move the guests and check their backups."
        }
        (SymptomKind::MachineCheck | SymptomKind::CorrectedErrors, _) => {
            "Move the guests away, and check memory, CPU and cooling."
        }
        (SymptomKind::KernelFault, _) => "Move the guests away, and reboot the node.",
        (SymptomKind::OutOfMemory, _) => "Check which guest was killed, and free some memory.",
        (SymptomKind::HungTasks, _) => "Look for a disk or a file server that does not answer.",
        _ => "The lines name the driver or the device.",
    };
    format!("read `journalctl -k -p warning`. {advice}")
}

impl fmt::Display for Drift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FromCluster(how) => {
                write!(f, "the local copy differs from the cluster's ({how})")
            }
            Self::FromMajority(how) => write!(f, "the local copy differs from most nodes' ({how})"),
            Self::NotLoaded { running, file } => write!(
                f,
                "corosync runs with version {running}, and the file has {file}"
            ),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = |number: &Option<u64>| match number {
            Some(number) => format!("version {number}"),
            None => "no version".to_owned(),
        };
        match self {
            Self::Version { own, other } => {
                write!(f, "{} instead of {}", version(own), version(other))
            }
            Self::Sections(sections) => {
                write!(f, "same version, different content: {}", listed(sections))
            }
        }
    }
}

//! The words for a node as a machine.

use std::fmt;

use facts::journal::{Certainty, Meaning, Mishap, RECORD_DAYS, RecordEntry, Symptom, SymptomKind};
use facts::name::list::listed;
use facts::name::{NodeName, enumerated};
use facts::report::Family;
use facts::shell;
use facts::text::counted;

use super::{Step, Words};
use crate::cluster::witness::Topic;
use crate::element::Element;
use crate::fault::{Difference, Distress, Drift, HostFault, Shortage};

/// The number of a record's newest entries that are quoted.
const MAX_QUOTED: usize = 5;

pub(super) fn describe(at: &Element, kind: &HostFault) -> Words {
    let node = at.node().map_or("any node", |node| node.as_str());
    match kind {
        HostFault::Fails { first, others } => {
            // Only the line tells which disk or card it is.
            let mut words = Words::failed(
                symptom(&node, first),
                format!("{node} logs \"{}\"", first.quote),
            )
            .seen(&first.quote);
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
            words.step(symptom_step(node, first))
        }
        HostFault::Unsynchronised(nodes) => {
            let node = listed(nodes);
            Words::new(format!("the clock is not synchronised on {node}"))
                .in_short("it is not synchronised")
                .seen("the kernel's clock state: not synchronised")
                .look(format!(
                    "Check that a time server answers {node} (UDP port 123)."
                ))
        }
        HostFault::Expires(certificates) => {
            let expiries = listed(certificates.iter().map(|(name, left_s)| match left_s {
                ..0 => format!("{name} has expired"),
                _ => format!("{name} expires in {}", counted(left_s / 86_400, "day")),
            }));
            Words::failed(format!("a certificate of {at} needs renewal"), &expiries)
                .seen(expiries)
                .look(format!("Renew it in the certificate settings of {node}."))
        }
        HostFault::Drifted(drifts) => Words::failed(
            format!("corosync.conf of {node} has drifted"),
            listed(drifts.first()),
        )
        .seen(listed(drifts))
        .read(
            node,
            "diff /etc/pve/corosync.conf /etc/corosync/corosync.conf",
        )
        .caution("Do not restart corosync."),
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
    Words::new(headline)
        .seen(format!("skew {ahead_ms} ms"))
        .look("Check the time service of the collector.")
}

fn describe_skew(node: &str, ahead_ms: i64, has_median: bool) -> Words {
    let offset = clock_offset(ahead_ms);
    let reference = match has_median {
        true => "those of the other nodes",
        false => "the collector's",
    };

    Words::new(format!("the clock of {node} is {offset} {reference}"))
        .seen(format!("skew {ahead_ms} ms"))
        .look(format!("Check the time service of {node}."))
        .caution("Do not let the clock jump back while guests move.")
}

/// Formats an offset as `5.2 s behind`.
fn clock_offset(ahead_ms: i64) -> String {
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let tenths = ahead_ms.unsigned_abs() / 100;
    format!("{}.{} s {direction}", tenths / 10, tenths % 10)
}

fn describe_record(node: &str, entries: &[RecordEntry]) -> Words {
    let mut words = Words::new(format!(
        "{node} failed {} times in {RECORD_DAYS} days",
        entries.len()
    ));
    for entry in entries.iter().rev().take(MAX_QUOTED) {
        let time = super::clock(entry.at.as_millisecond());
        let reading = format!("{time}, {}: {}", mishap_name(&entry.mishap), entry.quote);
        words = words.seen(reading.trim_end_matches(": "));
    }
    words.look(format!(
        "Find the cause with `quorate why {node} --since 30d`."
    ))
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

fn describe_overload(node: &str, shortage: &Shortage) -> Words {
    let (resource, percent) = (shortage.resource, shortage.waiting_percent);
    let mut detail = format!("processes wait for {resource} {percent} % of the time");
    if let Some((load, threads)) = shortage.load {
        detail = format!("{detail}, at load {load} on {threads} threads");
    }

    Words::new(format!("{node} is overloaded"))
        .seen(detail)
        .look(format!(
            "Look for what takes up {resource} on {node}, and stop or move it."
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

    let alike = all.iter().filter(|other| other.meaning == worst.meaning);
    let mut words = Words::new(format!("{news} on {}", listed(alike.map(|it| &it.node))));
    for complaint in all {
        words = words.seen_on(&complaint.node, Family::Journal, &complaint.line);
    }
    words.look(format!(
        "Look for load on {node}, its disk or corosync's network."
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

    let mut words = Words::new(format!("{headline} about {names}"));
    for (topic, sides) in topics {
        for node in sides.iter().filter_map(|side| side.first()) {
            words = words.seen_on(node, topic.family(), topic_name(*topic));
        }
    }
    words.look(dispute_remedy(dissenter))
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
fn dispute_remedy(dissenter: Option<&NodeName>) -> String {
    match dissenter {
        Some(node) => format!(
            "If this lasts, check the agent and the clock of {node}. If it is broken or its key was stolen, run `{}`.",
            shell!("quorate-collector remove node {}", node)
        ),
        None => "If this lasts, compare `quorate-agent snapshot` on these nodes with their real state. If one is broken \
                 or its key was stolen, run `quorate-collector remove node NAME`."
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

fn symptom_step(node: &str, symptom: &Symptom) -> Step {
    Step::Look(match (symptom.kind, symptom.daemon) {
        (SymptomKind::DaemonDead, Some(daemon)) => {
            return Step::read(node, format!("journalctl -u {} -n 30", daemon.unit()));
        }
        (SymptomKind::DaemonDead | SymptomKind::CardErrors | SymptomKind::OtherErrors, _) => {
            return Step::read(node, "journalctl -k -p warning -n 30");
        }
        (SymptomKind::DaemonCrash | SymptomKind::ProcessCrashes, _) => {
            format!("Check the packages and the memory of {node}.")
        }
        (SymptomKind::StorageFailure | SymptomKind::StorageErrors, _) => {
            format!("Move the guests off {node}, and check that disk.")
        }
        (SymptomKind::MachineCheck | SymptomKind::CorrectedErrors, _) => {
            format!("Move the guests off {node}, and check its memory, CPU and cooling.")
        }
        (SymptomKind::KernelFault, _) => format!("Move the guests off {node}, and reboot it."),
        (SymptomKind::OutOfMemory, _) => {
            format!("Check what {node} has killed, and free some memory.")
        }
        (SymptomKind::HungTasks, _) => {
            format!("Look for a disk or a file server that does not answer {node}.")
        }
    })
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

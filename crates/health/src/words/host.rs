//! The words for a node as a machine.

use std::fmt;

use facts::journal::{Certainty, Symptom, SymptomKind};
use facts::name_list::listed;
use facts::text::counted;

use super::Words;
use crate::element::Element;
use crate::fault::{Difference, Drift, HostFault};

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
                     reload failed. Write the right content to a copy, with a config_version above both. Test it with \
                     `corosync -t -c COPY`, and copy it to /etc/pve/corosync.conf. Do not restart corosync."
                ))
                .undo("Keep a copy of both files before (`cp -a FILE FILE.before`), and put it back.")
        }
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

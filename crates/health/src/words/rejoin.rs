//! The words for nodes that would not rejoin the cluster.

use std::fmt;

use facts::corosync::conf::{ConfCopy, KeyState, QDEVICE_DATABASE};
use facts::name::list::listed;

use super::{Loss, Words};
use crate::fault::{RejoinFault, RejoinProblem};

/// The number of problems that are spelt out.
const MAX_NAMED: usize = 4;
const EDIT: &str = "Correct /etc/pve/corosync.conf, with a higher config_version.";

pub(super) fn describe(fault: &RejoinFault) -> Words {
    let nodes = listed(fault.risks.iter().map(|risk| &risk.node));
    let news = match fault.is_certain {
        true => "would not rejoin the cluster after a reboot",
        false => "might not rejoin fully after a reboot",
    };
    let Some(first) = fault.risks.iter().flat_map(|risk| &risk.problems).next() else {
        return Words::default();
    };
    let words = Words::new(first.to_string()).look(first.remedy());
    let mut words = words.harm(Loss::Later, format!("{nodes} {news}"));

    for risk in &fault.risks {
        let (witness, family) = &risk.source;
        for problem in risk.problems.iter().take(MAX_NAMED) {
            words = words.seen_on(witness, *family, problem.to_string());
        }
    }

    match first {
        RejoinProblem::MissedVersion { .. } => words,
        _ => words.caution("Until then, do not reboot or restart corosync."),
    }
}

impl fmt::Display for RejoinProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(copy, why) => write!(f, "corosync rejects {}: {why}", copy.path()),
            Self::Quorum(why) => write!(f, "corosync rejects its quorum settings: {why}"),
            Self::Provider(name) => write!(f, "corosync has no quorum provider {name:?}"),
            Self::NoProvider => f.write_str("corosync.conf has no quorum provider"),
            Self::NoClusterCopy => {
                f.write_str("/etc/pve/corosync.conf is missing, so pmxcfs would start alone")
            }
            Self::Key(path, KeyState::Missing) => write!(f, "{path} is missing"),
            Self::Key(path, KeyState::TooShort) => write!(f, "{path} is too short"),
            Self::Key(path, KeyState::Replaced) => {
                write!(f, "{path} is not the key that corosync runs with")
            }
            Self::Key(path, _) => write!(f, "{path} was rewritten after corosync had read it"),
            Self::NoQdeviceDatabase => write!(f, "{QDEVICE_DATABASE} is missing"),
            Self::NotListed(name) => write!(f, "the host name {name} is not in corosync.conf"),
            Self::Unresolved(name) => write!(
                f,
                "pmxcfs needs a non-loopback address for the host name {name}, and finds none"
            ),
            Self::RingName(name, None) => write!(f, "the ring address {name} does not resolve"),
            Self::RingName(name, Some(address)) => write!(
                f,
                "the ring address {name} resolves to {address} there, but corosync runs with another address"
            ),
            Self::ForeignAddress(name, address) => write!(
                f,
                "the host name {name} resolves to {address}, which the node does not have"
            ),
            Self::OldVersion { file, running } => write!(
                f,
                "corosync.conf has version {file}, and another node runs with {running}"
            ),
            Self::MissedVersion { file, running } => write!(
                f,
                "it went down with version {file} of corosync.conf, and the cluster now has {running}"
            ),
            Self::OtherProtocol { file, running } => {
                let [file, running] = [file, running].map(|parts| parts.join("/"));
                write!(
                    f,
                    "corosync.conf sets {file}, and the cluster runs with {running}"
                )
            }
            Self::LacksMember(id) => write!(f, "corosync.conf lacks the member with node id {id}"),
            Self::Moved {
                node,
                link,
                file,
                running,
            } => write!(
                f,
                "corosync.conf gives {node} the address {file} on link {link}, and the cluster runs with {running}"
            ),
            Self::OtherLinkSetting(link, key, running) => write!(
                f,
                "corosync.conf changes the {key} of link {link}, which runs with {running}"
            ),
            Self::OtherSetting(key, running) => {
                let running = running.as_deref().unwrap_or("the default");
                write!(f, "corosync.conf changes {key}, which runs with {running}")
            }
            Self::NoAddress(link, address) => {
                write!(f, "no interface has {address}, the address of link {link}")
            }
            Self::NoCommonLink => {
                f.write_str("corosync.conf has none of the links that the cluster runs with")
            }
        }
    }
}

impl RejoinProblem {
    fn remedy(&self) -> &'static str {
        match self {
            Self::Rejected(ConfCopy::Local, _) => {
                "Correct /etc/corosync/corosync.conf on that node."
            }
            Self::NoClusterCopy => "Copy /etc/corosync/corosync.conf to /etc/pve/corosync.conf.",
            Self::Key(_, KeyState::Rewritten) => "Compare the key with that of another node.",
            Self::Key(_, KeyState::Replaced) => "Copy the old key back from another node.",
            Self::Key(..) => "Copy the key from another node. Do not generate a new one.",
            Self::NoQdeviceDatabase => "Copy that directory from another node.",
            Self::NotListed(_) => "Put the node's name from corosync.conf back into /etc/hostname.",
            Self::Unresolved(_) | Self::ForeignAddress(..) => {
                "In /etc/hosts, give the host name the node's management address."
            }
            Self::RingName(..) => "Correct the name in /etc/hosts of that node, or in DNS.",
            Self::MissedVersion { .. } => {
                "When the node is up again, copy /etc/corosync/corosync.conf to it from another node, and start corosync."
            }
            Self::Moved { .. } => "Put the old address back into /etc/pve/corosync.conf.",
            Self::NoAddress(..) => {
                "Add the address to /etc/network/interfaces, or correct corosync.conf."
            }
            _ => EDIT,
        }
    }
}

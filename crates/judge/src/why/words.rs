//! The sentences for moments and fates.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{Ending, FenceCause, Meaning};
use facts::name::NodeName;
use facts::name_list::listed;

use super::clock::{Ms, SECOND};
use super::outage::{Case, Fate, Outage};
use super::timeline::{Moment, Timeline, What};

/// The same moment on several nodes within this time is one step.
const SAME_STEP: Ms = 10 * SECOND;

type Nodes<'a> = BTreeSet<&'a NodeName>;

/// Says how a boot of these nodes ended: `pve-01..03 were fenced after losing quorum`.
pub fn ending<'a>(nodes: impl IntoIterator<Item = &'a NodeName>, ending: Ending) -> String {
    describe_fate(&nodes.into_iter().collect(), Fate::Ended(ending))
}

pub(super) fn describe_fate(nodes: &Nodes<'_>, fate: Fate) -> String {
    let was = if nodes.len() == 1 { "was" } else { "were" };
    let what = match fate {
        Fate::Ended(Ending::Fenced(cause)) => {
            &format!("{was} fenced {}", describe_fence_cause(cause))
        }
        Fate::Ended(Ending::ProbablyFenced(cause)) => {
            &format!("{was} probably fenced {}", describe_fence_cause(cause))
        }
        Fate::Ended(Ending::Crashed) => "crashed",
        Fate::Ended(Ending::ShutDown) => &format!("{was} shut down on purpose"),
        Fate::Ended(Ending::NoTrace) => "ended without a trace",
        Fate::Restarted => "restarted for an unknown reason",
        Fate::LostQuorum => "lost quorum",
        Fate::DroppedOut => "dropped out of the cluster",
        Fate::Unknown => "went out of reach",
        Fate::Left => "left the cluster on purpose",
        Fate::LoggedFault => "logged a fault",
    };
    format!("{} {what}", listed(nodes))
}

fn describe_fence_cause(cause: FenceCause) -> &'static str {
    match cause {
        FenceCause::NoQuorum => "after losing quorum",
        FenceCause::CorosyncCrashed => "after corosync died",
        FenceCause::CorosyncStopped => "after corosync was stopped",
        FenceCause::HaStuck => "with no sign of lost quorum",
    }
}

/// Names the two worst fates in the order of time. A single one follows the fault that preceded it.
pub(super) fn headline(timeline: &Timeline, outage: &Outage) -> String {
    let fates = outage.fates();
    let mut groups = Vec::from_iter(fates.chunk_by(|case, next| case.fate == next.fate).take(2));
    groups.sort_by_key(|cases| cases.iter().map(|case| case.at).min());

    let mut clauses = Vec::new();
    for cases in groups {
        let Some(first) = cases.first() else {
            continue;
        };
        let nodes = cases.iter().map(|case| &case.node).collect();
        clauses.push(match logged_fault_of(timeline, first) {
            Some(symptom) => describe_moment(symptom),
            None => describe_fate(&nodes, first.fate),
        });
    }

    if clauses.len() == 1
        && !outage.has_only_logged_faults()
        && let Some(first) = outage.cases.first()
        && let Some(symptom) = logged_fault_of(timeline, first)
        && !is_implied_by_fate(symptom)
    {
        clauses.insert(0, describe_moment(symptom));
    }
    clauses.join("; ")
}

/// Whether the node's fate already implies this symptom, so that a headline need not name it.
fn is_implied_by_fate(symptom: &Moment) -> bool {
    matches!(
        symptom.what,
        What::Symptom(
            Meaning::WatchdogNear | Meaning::KernelFault | Meaning::DaemonFailed,
            _
        )
    )
}

/// Returns the moment of the fault that a case stands for, if its node only logged a fault and
/// stayed up.
fn logged_fault_of<'a>(timeline: &'a Timeline, case: &Case) -> Option<&'a Moment> {
    if case.fate != Fate::LoggedFault {
        return None;
    }

    let mut moments = timeline.between(case.at, case.at);
    moments.find(|moment| moment.node == case.node && matches!(moment.what, What::Symptom(..)))
}

pub(super) fn describe_moment(moment: &Moment) -> String {
    let peers = listed(&moment.peer);
    event_sentence(&moment.what, moment.node.as_str(), &peers)
}

fn event_sentence(what: &What, who: &str, peers: &str) -> String {
    match what {
        What::CardDown(card) => format!("{card} of {who} lost its link"),
        What::LinkDown(link) => format!("{who} lost corosync link {link} to {peers}"),
        What::LinkUp(link) => format!("{who} regained corosync link {link} to {peers}"),
        What::CorosyncPaused => format!("corosync on {who} was not scheduled for a while"),
        What::QdeviceLost => format!("{who} lost the QDevice"),
        What::Lost => format!("{who} lost contact with {peers}"),
        What::Joined => format!("{who} formed one membership again"),
        What::Left => format!("corosync was stopped on {who}"),
        What::QuorumLost => format!("{who} lost quorum"),
        What::QuorumGained => format!("{who} had quorum again"),
        What::HaLockLost => format!("HA on {who} lost its lock"),
        What::WatchdogRanOut => format!("the watchdog of {who} ran out"),
        What::LockTaken => format!("HA on {who} took over from {peers}"),
        What::Recovered(services) => format!("HA moved {services} to {peers}"),
        What::PowerButton => format!("the power button of {who} was pressed"),
        What::ShutdownAsked => format!("{who} began to shut down"),
        What::Symptom(meaning, subject) => symptom_sentence(meaning, subject.as_deref(), who),
        What::Booted => format!("{who} booted"),
    }
}

fn symptom_sentence(meaning: &Meaning, subject: Option<&str>, who: &str) -> String {
    match meaning {
        Meaning::CardHung => format!("{} of {who} hung", subject.unwrap_or("a network card")),
        Meaning::CardError => format!(
            "{} of {who} logged errors",
            subject.unwrap_or("a network card")
        ),
        Meaning::DaemonFailed => format!("{} on {who} failed", subject.unwrap_or("a daemon")),
        Meaning::StorageError => format!("{who} logged disk errors"),
        Meaning::StorageFailure => format!("a disk or a file system of {who} failed"),
        Meaning::MachineCheck => format!("{who} logged a hardware error"),
        Meaning::HungTask => format!("processes hung on {who}"),
        Meaning::OutOfMemory => format!("{who} ran out of memory"),
        Meaning::PmxcfsFailed => format!("the database of /etc/pve failed on {who}"),
        Meaning::PmxcfsRetries => format!("/etc/pve on {who} waited for corosync"),
        Meaning::HaLoopSlow => format!("HA on {who} stood still for over 30 s"),
        Meaning::WatchdogNear => format!("the watchdog of {who} was about to run out"),
        _ => format!("the kernel of {who} reported a fault"),
    }
}

/// Describes moments, oldest first. What several nodes saw at once is said once.
pub(super) fn describe_steps<'a>(moments: impl Iterator<Item = &'a Moment>) -> Vec<(Ms, String)> {
    let mut groups: Vec<(&Moment, Vec<&Moment>)> = Vec::new();
    for moment in moments {
        let same_step = groups
            .iter_mut()
            .rev()
            .take_while(|(first, _)| moment.at - first.at <= SAME_STEP)
            .find(|(first, _)| is_same_step(first, moment));
        match same_step {
            Some((_, group)) => group.push(moment),
            None => groups.push((moment, vec![moment])),
        }
    }

    let mut steps = Vec::new();
    for (first, group) in groups {
        for text in describe_step(first, &group) {
            steps.push((first.at, text));
        }
    }
    steps
}

/// Whether two moments are the same event, so that one sentence can describe both.
fn is_same_step(first: &Moment, other: &Moment) -> bool {
    match (&first.what, &other.what) {
        (What::Recovered(_), What::Recovered(_)) => first.peer == other.peer,
        _ => first.what == other.what,
    }
}

/// Returns one sentence for each set of nodes that logged the step about the same peers.
fn describe_step(first: &Moment, group: &[&Moment]) -> Vec<String> {
    let mut peers_by_node: BTreeMap<&NodeName, Nodes<'_>> = BTreeMap::new();
    let (mut all, mut services) = (Nodes::new(), Vec::new());
    for moment in group {
        peers_by_node
            .entry(&moment.node)
            .or_default()
            .extend(&moment.peer);
        all.extend(moment.peer.iter().chain([&moment.node]));
        if let What::Recovered(service) = &moment.what {
            services.push(service.as_str());
        }
    }

    let mut seen = peers_by_node.values();
    let is_mutual = seen.len() == all.len() && seen.all(|peers| peers.len() + 1 == all.len());
    if first.what == What::Joined || (is_mutual && first.peer.is_some()) {
        return vec![event_sentence(&first.what, &listed(all), "each other")];
    }
    if !services.is_empty() {
        let what = What::Recovered(services.join(", "));
        return vec![event_sentence(&what, "", &listed(&first.peer))];
    }

    let mut nodes_by_peers: BTreeMap<Nodes<'_>, Nodes<'_>> = BTreeMap::new();
    for (node, peers) in peers_by_node {
        nodes_by_peers.entry(peers).or_default().insert(node);
    }
    nodes_by_peers
        .into_iter()
        .map(|(peers, nodes)| event_sentence(&first.what, &listed(nodes), &listed(peers)))
        .collect()
}

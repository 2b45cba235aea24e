//! The sentences for moments, fates and causes.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{Ending, FenceCause, JournalEvent, SymptomKind};
use facts::name::list::listed;
use facts::name::{IfaceName, NodeName};
use facts::shell;

use super::cause::{Cause, Kind};
use super::clock::{Ms, SECOND};
use super::logged_fault::LoggedFault;
use super::outage::{Fate, Outage};
use super::timeline::{Moment, What};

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

/// Names the two worst fates in the order of time.
pub(super) fn headline(outage: &Outage) -> String {
    let fates = outage.fates();
    let mut groups = Vec::from_iter(fates.chunk_by(|case, next| case.fate == next.fate).take(2));
    groups.sort_by_key(|cases| cases.iter().map(|case| case.at).min());

    let mut clauses = Vec::new();
    for cases in groups {
        let nodes = cases.iter().map(|case| &case.node).collect();
        clauses.extend(cases.first().map(|first| describe_fate(&nodes, first.fate)));
    }
    clauses.join(", and ")
}

fn event_sentence(what: &What, who: &str, peers: &str) -> String {
    match what {
        What::CardDown(card) => format!("{card} of {who} lost its link"),
        What::CardError(card) => format!("{} of {who} logged an error", card_name(card.as_ref())),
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
        What::LoggedFault(fault) => describe_fault(fault, who),
        What::Booted => format!("{who} booted"),
    }
}

/// Quotes the first line of a message. `repeats` follows its sender.
pub(super) fn quote(node: &NodeName, line: &JournalEvent, repeats: &str) -> String {
    let sender = line.identifier.as_deref().unwrap_or_default();
    let text = line.message.lines().next().unwrap_or_default();
    format!("{node} {sender}{repeats}: {text}")
}

fn card_name(card: Option<&IfaceName>) -> &str {
    card.map_or("a network card", IfaceName::as_str)
}

pub(super) fn describe_fault(fault: &LoggedFault, who: &str) -> String {
    match fault {
        LoggedFault::Host(SymptomKind::MachineCheck) => format!("{who} logged a hardware error"),
        LoggedFault::Host(SymptomKind::StorageFailure) => {
            format!("a disk or a file system of {who} failed")
        }
        LoggedFault::Host(SymptomKind::StorageErrors) => format!("{who} logged disk errors"),
        LoggedFault::Host(SymptomKind::CorrectedErrors) => {
            format!("{who} corrected hardware errors")
        }
        LoggedFault::Host(SymptomKind::OutOfMemory) => format!("{who} ran out of memory"),
        LoggedFault::Host(SymptomKind::HungTasks) => format!("processes hung on {who}"),
        LoggedFault::Host(SymptomKind::CardErrors) => {
            format!("a network card of {who} logged errors")
        }
        LoggedFault::Host(_) => format!("the kernel of {who} reported a fault"),
        LoggedFault::CardHung(card) => format!("{} of {who} hung", card_name(card.as_ref())),
        LoggedFault::BondDown => format!("a bond of {who} lost its last port"),
        LoggedFault::DaemonFailed(daemon) => format!("{daemon} on {who} failed"),
        LoggedFault::PmxcfsFailed => format!("the database of /etc/pve failed on {who}"),
        LoggedFault::HaLoopSlow => format!("HA on {who} stood still for over 30 s"),
        LoggedFault::WatchdogNear => format!("the watchdog of {who} was about to run out"),
        LoggedFault::TokenLost => format!("corosync on {who} lost its token"),
    }
}

pub(super) fn describe_cause(cause: &Cause) -> String {
    let nodes = listed(&cause.nodes);
    match &cause.kind {
        Kind::LoggedFault(fault) => format!("Probably because {}.", describe_fault(fault, &nodes)),
        Kind::CarrierLost if cause.nodes.len() == 1 => format!(
            "A card of {nodes} lost its link at that moment. The cause is probably that card, its \
             cable or its switch port."
        ),
        Kind::CarrierLost => format!(
            "Cards of {nodes} lost their links together. A switch probably failed or restarted."
        ),
        Kind::TooFewVotes => format!("Without {nodes}, the others had too few votes."),
        Kind::CorosyncStopped => format!(
            "Corosync was stopped on {nodes} while HA was armed. Without it, HA cannot feed the \
             watchdog."
        ),
        Kind::HaStuck => format!(
            "HA on {nodes} stood still, and nothing points to the network. The usual cause is a \
             hung /etc/pve (pmxcfs). A hung HA daemon or a stalled system disk looks the same."
        ),
        Kind::Stalled => format!(
            "Corosync on {nodes} probably did not run for a while. That points to an overloaded or \
             frozen node."
        ),
        Kind::CutOff => format!(
            "{nodes} kept running while cut off, and the others still reached each other. The \
             cause is probably a card, a cable or a switch port of {nodes}."
        ),
        Kind::SharedNetwork => "Running nodes lost each other, and no majority remained. The \
            network between them probably failed, or was saturated."
            .to_owned(),
        Kind::DiedTogether { was_armed: true } => format!(
            "{nodes} went together, so something that they share probably failed. It can be their \
             power. HA was armed, so it can also be corosync's switch."
        ),
        Kind::DiedTogether { was_armed: false } => format!(
            "{nodes} went together, so something that they share probably failed, such as a UPS."
        ),
    }
}

pub(super) fn cause_remedy(cause: &Cause) -> String {
    let nodes = listed(&cause.nodes);
    let remedy = match &cause.kind {
        Kind::LoggedFault(fault) => &fault_remedy(fault, &nodes),
        Kind::CarrierLost if cause.nodes.len() > 1 => "Read the log and the uptime of the switch.",
        Kind::CarrierLost | Kind::CutOff => {
            &format!("Check the corosync cable of {nodes}, and the switch's log for that time.")
        }
        Kind::TooFewVotes => {
            "Run `pvecm status` before you take a node down. A cluster of two nodes needs a QDevice."
        }
        Kind::CorosyncStopped => "Stop pve-ha-lrm and pve-ha-crm before you stop corosync.",
        Kind::HaStuck => &fault_remedy(&LoggedFault::HaLoopSlow, &nodes),
        Kind::Stalled => {
            &format!("Look at the load, the memory and the swap of {nodes} at that time.")
        }
        Kind::SharedNetwork => NETWORK_REMEDY,
        Kind::DiedTogether { was_armed: true } => {
            "Read the logs of the UPS and of corosync's switch."
        }
        Kind::DiedTogether { was_armed: false } => {
            "Read the log of the UPS or the power distribution."
        }
    };
    remedy.to_owned()
}

const NETWORK_REMEDY: &str =
    "Read the log of corosync's switch, and look for heavy traffic on its network at that time.";

pub(super) fn fault_remedy(fault: &LoggedFault, nodes: &str) -> String {
    let remedy = match fault {
        LoggedFault::TokenLost => return NETWORK_REMEDY.to_owned(),
        LoggedFault::CardHung(Some(card)) => &format!(
            "try the card without offloading (`{}`), and update its firmware",
            shell!("ethtool -K {} tso off gso off", card)
        ),
        LoggedFault::CardHung(None) | LoggedFault::Host(SymptomKind::CardErrors) => {
            "check the card's seat, cable and firmware"
        }
        LoggedFault::BondDown => "check the cables of the bond, and the logs of their switches",
        LoggedFault::DaemonFailed(daemon) => {
            &format!("read `{}`", shell!("journalctl -u {}", daemon.unit()))
        }
        LoggedFault::PmxcfsFailed => "check that the system disk works and has free space",
        LoggedFault::HaLoopSlow | LoggedFault::WatchdogNear => {
            "check the system disk's health and load"
        }
        LoggedFault::Host(SymptomKind::MachineCheck | SymptomKind::CorrectedErrors) => {
            "read the BMC's event log, and test the memory"
        }
        LoggedFault::Host(SymptomKind::StorageFailure | SymptomKind::StorageErrors) => {
            "check the disk that the kernel names (`journalctl -p err -t kernel`), and its cable"
        }
        LoggedFault::Host(SymptomKind::HungTasks) => {
            "look for a disk or a file server that was slow"
        }
        LoggedFault::Host(SymptomKind::OutOfMemory) => "give the guests or ZFS's cache less memory",
        LoggedFault::Host(_) => {
            "read the kernel's trace, in the journal or in /var/lib/systemd/pstore"
        }
    };
    format!("On {nodes}, {remedy}.")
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
    let (mut all, mut services) = (Nodes::new(), BTreeSet::new());
    for moment in group {
        peers_by_node
            .entry(&moment.node)
            .or_default()
            .extend(&moment.peer);
        all.extend(moment.peer.iter().chain([&moment.node]));
        if let What::Recovered(service) = &moment.what {
            services.insert(service.as_str());
        }
    }

    let mut seen = peers_by_node.values();
    let is_mutual = seen.len() == all.len() && seen.all(|peers| peers.len() + 1 == all.len());
    if first.what == What::Joined || (is_mutual && first.peer.is_some()) {
        return vec![event_sentence(&first.what, &listed(all), "each other")];
    }
    if !services.is_empty() {
        let what = What::Recovered(Vec::from_iter(services).join(", "));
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

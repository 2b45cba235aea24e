//! Decides what a verdict can claim for a promise that no reason speaks against.
//!
//! Finding nothing wrong is not enough: a claim needs the proofs of its checks, and the facts that
//! it speaks of.

use super::case::Case;
use super::ceph::ceph_questions;
use super::inputs;
use super::promises::Promise;
use super::verdict::{Proofs, Reason};
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use crate::scene::{CephDaemons, CephQuestion};
use facts::name::enumerated;
use facts::network::interfaces::Interfaces;
use facts::report::Facts as _;
use facts::system::boot::Initrd;
use facts::text::counted;
use health::cluster::FreshNode;
use health::state::Stake;
use health::words::day;

pub(super) enum Claim {
    /// The evidence is complete. The text follows the notes that form the promise's line.
    Checked(Option<String>),
    /// Evidence is missing. The text says which, unless a reason does.
    Unchecked(Option<String>),
}

pub(super) fn claim<Members>(
    promise: Promise,
    case: &Case<'_>,
    proofs: &Proofs<Members>,
    reasons: &[Reason],
) -> Claim {
    // The checks of the targets find nothing wrong with a node that does not report.
    let all_report = !case.request.is_empty() && case.targets().count() == case.request.nodes.len();

    match promise {
        Promise::Quorum if proofs.votes.is_some() && proofs.members.is_some() => {
            Claim::Checked(None)
        }
        Promise::Network if all_report && proofs.ceph.is_some() => network_claim(case, reasons),
        Promise::Guests if all_report && proofs.tasks.is_some() && proofs.ha.is_some() => {
            guests_claim(case, reasons)
        }
        Promise::Return if all_report && proofs.returns.is_some() => next_boot_claim(case),
        _ => Claim::Unchecked(None),
    }
}

/// Decides whether the verdict can claim that the remaining nodes keep their networks and storage.
fn network_claim(case: &Case<'_>, reasons: &[Reason]) -> Claim {
    let is_known = has_reason(reasons, ReasonKind::NetworkKept)
        && !has_reason(reasons, ReasonKind::ReadingMissing)
        && are_targets_traced(case);
    if !is_known {
        return Claim::Unchecked(Some("the paths of some nodes are not known".to_owned()));
    }

    if has_reason(reasons, ReasonKind::CephOk)
        && let Some(asked) = ceph_questions(case.scene, case.request)
    {
        let daemons = enumerated(asked.questions.iter().map(describe_daemon_count));
        return Claim::Checked(Some(format!("Ceph can spare {daemons}")));
    }
    Claim::Checked(None)
}

fn has_reason(reasons: &[Reason], kind: ReasonKind) -> bool {
    reasons.iter().any(|reason| reason.kind == kind)
}

/// Whether the graph has all paths of each target. Its addresses and guests show whether it serves
/// the other nodes.
fn are_targets_traced(case: &Case<'_>) -> bool {
    let graph = case.scene.cluster.graph(case.scene.now);
    let mut targets = case.request.nodes.iter();
    targets.all(|name| graph.fully_known(name).is_some())
}

fn describe_daemon_count(question: &CephQuestion) -> String {
    let noun = match question.what {
        CephDaemons::Mon => "monitor",
        CephDaemons::Osd => "OSD",
        CephDaemons::Mds => "metadata server",
    };
    counted(question.ids.len(), noun)
}

/// Decides whether the verdict can claim to know what happens to the targets' guests.
fn guests_claim(case: &Case<'_>, reasons: &[Reason]) -> Claim {
    let request = case.request;
    let is_network_lost = reasons
        .iter()
        .any(|reason| reason.kind == ReasonKind::NetworkLost && reason.answer == Answer::NoGo);
    if is_network_lost {
        return Claim::Unchecked(Some(
            "guests may depend on what the nodes would lose".to_owned(),
        ));
    }

    if request.nodes.is_empty() || !request.action.stops_guests() {
        return Claim::Checked(Some("no guest is stopped or moved".to_owned()));
    }

    let guests = case.targets().flat_map(|node| node.known_guests());
    let running = Vec::from_iter(guests.map(|guest| guest.running));
    if running.contains(&None) {
        return Claim::Unchecked(Some("it is not known which guests run".to_owned()));
    }

    let is_described = reasons
        .iter()
        .any(|reason| reason.is_for_line() && reason.promise() == Some(Promise::Guests));
    Claim::Checked(if is_described {
        None
    } else if running.contains(&Some(true)) {
        Some("nothing holds up the shutdown".to_owned())
    } else {
        Some(format!("no guest runs on {}", request.names()))
    })
}

/// Decides whether the verdict can claim that the targets will come back.
fn next_boot_claim(case: &Case<'_>) -> Claim {
    if case.request.nodes.is_empty() {
        return Claim::Checked(Some("no node restarts".to_owned()));
    }

    if case.has_stranded_target() {
        return Claim::Unchecked(Some(
            "the problem that it has now can outlast the work".to_owned(),
        ));
    }

    let mut unread = Vec::new();
    for node in case.targets() {
        for (part, is_read) in inputs::next_boot_inputs(case, node) {
            if !is_read && !unread.contains(&part) {
                unread.push(part);
            }
        }
    }
    if !unread.is_empty() {
        let line = format!("too little is known about the {}", enumerated(unread));
        return Claim::Unchecked(Some(line));
    }

    if !case.request.action.stops_guests() {
        let line = "a simulation of the network files keeps every path";
        return Claim::Checked(Some(line.to_owned()));
    }
    let mut lines = Vec::new();
    for node in case.targets() {
        let line = describe_return(case, node);
        lines.push(match case.request.nodes.len() {
            1 => line,
            _ => format!("{} is {line}", node.name()),
        });
    }
    Claim::Checked(Some(lines.join("; ")))
}

/// Says what the promise rests on: the node's last boot, and the tests of what has changed since.
fn describe_return(case: &Case<'_>, node: &FreshNode<'_>) -> String {
    let mut exceptions = Vec::new();
    if let Some(boot) = node.boot()
        && let (Some(kernels), Some(since_boot)) = (&boot.kernels, &boot.since_boot)
        && since_boot.initrd == Initrd::Complete
    {
        exceptions.push(match &kernels.next {
            Some(next) if next.version != kernels.running => {
                format!("kernel {}, whose files are complete", next.version)
            }
            _ => "a new initrd, which is complete".to_owned(),
        });
    }
    if node.interfaces().is_some_and(Interfaces::has_change) {
        exceptions.push("the simulated network files".to_owned());
    }
    let at_stake = Stake::Boot(node.name().clone());
    if case.cause(|_, stake| *stake == at_stake).is_some() {
        exceptions.push("what was accepted".to_owned());
    }

    let mut line = "unchanged since its boot".to_owned();
    if let Some(at) = node.power().and_then(|power| power.booted_at) {
        line += &format!(" on {}", day(at.as_millisecond()));
    }
    if !exceptions.is_empty() {
        line += &format!(", except {}", exceptions.join(", and "));
    }
    line
}

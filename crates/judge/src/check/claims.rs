//! Decides what a verdict can claim for a promise that no reason speaks against.
//!
//! Finding nothing wrong is not enough: a claim needs the proofs of its checks, and the facts that
//! it speaks of.

use super::case::Case;
use super::ceph::ceph_questions;
use super::inputs;
use super::promises::Promise;
use super::verdict::Reason;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use crate::scene::{CephDaemons, CephQuestion};
use facts::name::enumerated;
use facts::report::{Facts as _, Family};
use facts::text::counted;
use health::words::format_duration;

/// A reading that a check has asked for is younger than this.
const CURRENT_MS: u64 = 30_000;

/// Which checks have returned their proofs.
pub(super) struct Proven {
    pub(super) quorum: bool,
    pub(super) ceph: bool,
    pub(super) guests: bool,
    pub(super) next_boot: bool,
}

pub(super) enum Claim {
    /// The evidence is complete. The text follows the notes that form the promise's line.
    Checked(Option<String>),
    /// Evidence is missing. The lines say which. There are none if a reason does.
    Unchecked(Vec<String>),
}

impl Default for Claim {
    fn default() -> Self {
        Self::Unchecked(Vec::new())
    }
}

/// The claim for each promise. By default nothing is checked.
#[derive(Default)]
pub(super) struct Claims {
    pub(super) quorum: Claim,
    pub(super) network: Claim,
    pub(super) guests: Claim,
    pub(super) next_boot: Claim,
}

impl Claims {
    pub(super) fn new(case: &Case<'_>, proven: &Proven, reasons: &[Reason]) -> Self {
        let request = case.request;
        // The checks of the targets find nothing wrong with a node that does not report.
        let all_report =
            request.parts().next().is_some() && case.targets().count() == request.nodes.len();

        let mut claims = Self::default();
        if proven.quorum {
            claims.quorum = Claim::Checked(None);
        }
        if all_report && proven.ceph {
            claims.network = network_claim(case, reasons);
        }
        if all_report && proven.guests {
            claims.guests = guests_claim(case, reasons);
        }
        if all_report && proven.next_boot {
            claims.next_boot = next_boot_claim(case);
        }
        claims
    }
}

/// Decides whether the verdict can claim that the remaining nodes keep their networks and storage.
fn network_claim(case: &Case<'_>, reasons: &[Reason]) -> Claim {
    let is_known = has_reason(reasons, ReasonKind::NetworkKept)
        && !has_reason(reasons, ReasonKind::ReadingMissing)
        && are_targets_traced(case);
    if !is_known {
        return Claim::Unchecked(vec!["the paths of some nodes are not known".to_owned()]);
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
    case.request.nodes.iter().all(|name| {
        let node = graph.nodes.get(name);
        node.is_some_and(|node| node.is_current && node.is_complete)
    })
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
        return Claim::Unchecked(vec![
            "guests may depend on what the nodes would lose".to_owned(),
        ]);
    }

    if request.nodes.is_empty() || !request.action.stops_guests() {
        return Claim::Checked(Some("no guest is stopped or moved".to_owned()));
    }

    let mut running = Vec::new();
    for guests in case.targets().filter_map(|node| node.guests()) {
        running.extend(guests.here.iter().map(|guest| guest.running));
    }
    if running.contains(&None) {
        return Claim::Unchecked(vec!["it is not known which guests run".to_owned()]);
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

/// Decides whether the verdict can claim that the targets will come back, and names the parts that
/// were checked.
fn next_boot_claim(case: &Case<'_>) -> Claim {
    if case.request.nodes.is_empty() {
        return Claim::Checked(Some("no node restarts".to_owned()));
    }

    if case.has_stranded_target() {
        return Claim::Unchecked(vec![
            "the problem that it has now can outlast the work".to_owned(),
        ]);
    }

    let (mut read, mut unread) = (Vec::new(), Vec::new());
    for node in case.targets() {
        for (part, is_read) in inputs::next_boot_inputs(case, node) {
            let list = if is_read { &mut read } else { &mut unread };
            if !list.contains(&part) {
                list.push(part);
            }
        }
    }
    read.retain(|part| !unread.contains(part));

    if unread.is_empty() {
        let readings = case.targets().filter_map(|it| it.node.held(Family::Boot));
        let age_ms = readings.map(|held| held.age_ms(case.scene.now)).max();
        let state = match age_ms.filter(|_| case.request.action.stops_guests()) {
            // A disk fills up unnoticed. Previews and agents of 0.1.0 do not look again.
            Some(age_ms @ CURRENT_MS..) => {
                format!(
                    "were in order {} ago",
                    format_duration(age_ms.cast_signed())
                )
            }
            _ => "are in order".to_owned(),
        };
        return Claim::Checked(Some(format!("{} {state}", enumerated(read))));
    }
    let mut lines = vec![format!(
        "too little is known about the {}",
        enumerated(unread)
    )];
    if !read.is_empty() {
        lines.push(format!("nothing is wrong with the {}", enumerated(read)));
    }
    Claim::Unchecked(lines)
}

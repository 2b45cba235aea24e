//! The effect of missing readings on a verdict, as [`health::world::input`] declares it.

use super::case::Case;
use super::reliance::is_needed;
use super::verdict::Reason;
use super::words::{self, OnReadings};
use crate::check::version::NewerVersion;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::report::read_error::ReadErrorKind::{Crashed, Stopped, Timeout};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::world::ha::pmxcfs_failure;
use health::world::input::{Dependence, Gap, Input};
use health::world::membership::corosync_failure;
use health::world::votes::tool_disagreement;

/// Proof that no reading is missing without which the request cannot be judged.
#[derive(Debug)]
pub(super) struct AllRead(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<AllRead> {
    let mut found = Vec::new();
    for node in case.targets() {
        for &family in Family::ALL {
            found.extend(missing_target_fact_reason(node, family));
        }
        found.extend(truncated_guest_list_reason(node));
        if case.request.action.stops_guests() {
            found.extend(unchecked_corosync_start_reason(node));
        }
    }
    for node in case.others() {
        found.extend(missing_peer_facts_reason(case, node));
    }
    for node in case.fresh_nodes {
        found.extend(unknown_votes_reason(node));
    }
    for &family in Family::ALL {
        found.extend(not_checked_note(case, family));
    }
    if let Some(newer) = NewerVersion::find(case.scene) {
        found.push(Reason::not_checked(words::Gap::Named(&newer.not_checked())));
    }

    let is_clear = found.iter().all(|reason| reason.answer < Answer::Unknown);
    reasons.extend(found);
    is_clear.then_some(AllRead(()))
}

/// Returns a reason if a target lacks this family of facts and the verdict depends on it.
fn missing_target_fact_reason(node: &FreshNode<'_>, family: Family) -> Option<Reason> {
    use Dependence::{Advice, ForShutdown, Refusal, Required, Unused, WarnIfMissing};

    let (answer, kind) = match (Input::of(family).on_target, Gap::of(node, family)) {
        (Required, _) if !node.is_fully_read(family) => {
            (Answer::Unknown, ReasonKind::ReturnUnknown)
        }
        (Required | Advice | Unused, _) | (_, None) => return None,
        (ForShutdown, Some(_)) => (Answer::Unknown, ReasonKind::TasksUnknown),
        (Refusal, Some(Gap::Partial(_))) | (WarnIfMissing, Some(_)) => {
            (Answer::Warn, ReasonKind::ReadingMissing)
        }
        (Refusal, Some(_)) => (Answer::Unknown, ReasonKind::ReturnUnknown),
    };
    let words = OnReadings::Missing(node, family);
    Some(unread(node, &[family], answer, kind, words))
}

fn truncated_guest_list_reason(node: &FreshNode<'_>) -> Option<Reason> {
    let (kind, words) = (
        ReasonKind::TasksUnknown,
        OnReadings::GuestsLeftOut(node.name()),
    );
    (node.guests()?.left_out > 0)
        .then(|| unread(node, &[Family::Guests], Answer::Unknown, kind, words))
}

/// Returns a reason if the agent failed to check corosync's next start.
fn unchecked_corosync_start_reason(node: &FreshNode<'_>) -> Option<Reason> {
    let (family, kind) = (Family::CorosyncConf, ReasonKind::ReturnUnknown);
    let error = match node.is_absent(family) {
        true => None,
        false => Some(node.corosync_conf()?.start.as_ref()?.errors.first()?),
    };
    let words = OnReadings::CorosyncStart(node.name(), error);
    Some(unread(node, &[family], Answer::Unknown, kind, words))
}

/// Returns one reason that lists all missing or partial facts of a node that stays up. It is
/// UNKNOWN if they could hide a blocker and the action needs the node, and otherwise a warning.
fn missing_peer_facts_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (mut families, mut could_refuse) = (Vec::new(), false);
    for &family in Family::ALL {
        let input = Input::of(family);
        if !matches!(input.elsewhere, Dependence::Advice | Dependence::Unused)
            && let Some(gap) = Gap::of(node, family)
        {
            families.push(family);
            could_refuse |= !gap.is_partial() && input.elsewhere != Dependence::WarnIfMissing;
        }
    }

    let answer = match could_refuse && is_needed(case, node.name()) {
        true => Answer::Unknown,
        false => Answer::Warn,
    };
    let (kind, words) = (
        ReasonKind::ReadingMissing,
        OnReadings::OfPeer(node, &families),
    );
    (!families.is_empty()).then(|| unread(node, &families, answer, kind, words))
}

/// Returns a reason if a node's two readings of the votes disagree, so that neither is evidence. It
/// only warns: the other nodes count the same votes, and a reboot can be the cure.
fn unknown_votes_reason(node: &FreshNode<'_>) -> Option<Reason> {
    let (libraries, tool) = tool_disagreement(node)?;
    let words = OnReadings::Votes(node.name(), &tool, &libraries);
    let reason = Reason::warning(ReasonKind::ReadingMissing, node.name(), words);
    Some(reason.because_of(Some(node.name())))
}

/// Names the nodes that lack a reading which could only have warned.
fn not_checked_note(case: &Case<'_>, family: Family) -> Option<Reason> {
    let input = Input::of(family);
    let mut nodes = Vec::new();
    for node in case.fresh_nodes {
        let dependence = match case.is_target(node.name()) {
            true => input.on_target,
            false => input.elsewhere,
        };
        if dependence == Dependence::Advice && Gap::of(node, family).is_some() {
            nodes.push(node.name());
        }
    }
    (!nodes.is_empty()).then(|| Reason::not_checked(words::Gap::Input(input.name, &nodes)))
}

/// A problem of the node explains a gap only if it has taken the reading's source away. A cut cable
/// is not why the boot files are unreadable, and its step would not help.
fn unread(
    node: &FreshNode<'_>,
    families: &[Family],
    answer: Answer,
    kind: ReasonKind,
    words: OnReadings<'_>,
) -> Reason {
    let reason = Reason::new(answer, kind, node.name(), words);
    let lacks_corosync = families == [Family::Corosync]
        && matches!(corosync_failure(node), Some(Stopped | Crashed | Timeout));
    // Most readers use /etc/pve, and a node that boots has not read everything yet.
    if lacks_corosync || pmxcfs_failure(node).is_some() || node.is_booting() {
        return reason.because_of(Some(node.name()));
    }
    reason.sharing(ReasonKind::ReadingMissing)
}

/// Lists the parts that a target needs to come back, such as its kernel, each with whether it was
/// read. A healthy reading can lack one: a container has no kernel.
pub(super) fn next_boot_inputs(case: &Case<'_>, node: &FreshNode<'_>) -> Vec<(&'static str, bool)> {
    let graph = case.scene.cluster.graph(case.scene.now);
    let own = graph.nodes.get(node.name());
    let network = ("network files", own.is_some_and(|own| own.change.is_some()));
    // Without a boot, a fault in the other parts is only a note, so nothing is claimed about them.
    if !case.request.action.stops_guests() {
        return vec![network];
    }

    let (boot, files) = (node.boot(), node.corosync_conf());
    let has_packages = node.packages().is_some_and(|all| all.unsettled.is_some())
        || node.is_absent(Family::Packages);
    vec![
        ("kernel", boot.is_some_and(|boot| boot.kernels.is_some())),
        (
            "changes since the boot",
            boot.is_some_and(|boot| boot.since_boot.is_some()),
        ),
        network,
        (
            "corosync files",
            files.is_some_and(|files| files.start.is_some()),
        ),
        ("packages", has_packages),
        (
            "disk space",
            boot.is_some_and(|boot| boot.file_systems.is_some()),
        ),
    ]
}

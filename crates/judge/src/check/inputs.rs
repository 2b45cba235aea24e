//! The effect of missing readings on a verdict, as [`health::world::input`] declares it.

use super::case::Case;
use super::reliance::why_needed;
use super::verdict::Reason;
use crate::check::version::NewerVersion;
use crate::finding::text::Text;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::enumerated;
use facts::name::list::listed;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::world::input::{Dependence, Gap, Input};
use health::world::votes::tool_disagreement;

/// Proof that no reading is missing without which the request cannot be judged.
#[derive(Debug)]
pub(super) struct AllRead(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<AllRead> {
    let mut found = Vec::new();
    for node in case.targets() {
        for &family in Family::ALL {
            found.extend(missing_target_fact_reason(case, node, family));
        }
        found.extend(truncated_guest_list_reason(node));
        if case.request.action.stops_guests() {
            found.extend(unchecked_corosync_start_reason(node));
        }
    }
    for node in case.others() {
        found.extend(missing_peer_facts_reason(case, node));
    }
    for node in &case.fresh_nodes {
        found.extend(unknown_votes_reason(node));
    }
    for &family in Family::ALL {
        found.extend(not_checked_note(case, family));
    }
    if let Some(newer) = NewerVersion::find(case.scene) {
        let text = Text::new("not checked", newer.not_checked());
        found.push(Reason::note(ReasonKind::NotChecked, Element::Cluster, text));
    }

    let is_clear = found.iter().all(|reason| reason.answer < Answer::Unknown);
    reasons.extend(found);
    is_clear.then_some(AllRead(()))
}

/// Returns a reason if a target lacks this family of facts and the verdict depends on it.
fn missing_target_fact_reason(
    case: &Case<'_>,
    node: &FreshNode<'_>,
    family: Family,
) -> Option<Reason> {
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
    Some(unread_fact_reason(
        node,
        answer,
        kind,
        case.describe_missing_fact(node, family),
    ))
}

fn truncated_guest_list_reason(node: &FreshNode<'_>) -> Option<Reason> {
    if node.guests()?.left_out == 0 {
        return None;
    }

    let text = format!("{} reports only a part of its guests", node.name());
    Some(unread_fact_reason(
        node,
        Answer::Unknown,
        ReasonKind::TasksUnknown,
        text.into(),
    ))
}

/// Returns a reason if the agent failed to check corosync's next start.
fn unchecked_corosync_start_reason(node: &FreshNode<'_>) -> Option<Reason> {
    let why = if node.is_absent(Family::CorosyncConf) {
        "it has no corosync.conf".to_owned()
    } else {
        node.corosync_conf()?.start.as_ref()?.errors.join("; ")
    };
    if why.is_empty() {
        return None;
    }

    let headline = format!("{} cannot check if corosync would start", node.name());
    let text = Text::new(headline, why);
    Some(unread_fact_reason(
        node,
        Answer::Unknown,
        ReasonKind::ReturnUnknown,
        text,
    ))
}

/// Returns one reason that lists all missing or partial facts of a node that stays up. It is
/// UNKNOWN if they could hide a blocker and the action needs the node, and otherwise a warning.
fn missing_peer_facts_reason(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let (mut lost, mut partial) = (Vec::new(), Vec::new());
    let mut could_refuse = false;
    for &family in Family::ALL {
        let input = Input::of(family);
        if matches!(input.elsewhere, Dependence::Advice | Dependence::Unused) {
            continue;
        }
        match Gap::of(node, family) {
            Some(gap) if gap.is_partial() => partial.push(input.name),
            Some(_) => {
                lost.push(input.name);
                could_refuse |= input.elsewhere != Dependence::WarnIfMissing;
            }
            None => {}
        }
    }

    let mut clauses = Vec::new();
    if !lost.is_empty() {
        clauses.push(format!(
            "it has sent no recent data on its {}",
            enumerated(lost)
        ));
    }
    if !partial.is_empty() {
        clauses.push(format!(
            "it reports only a part of its {}",
            enumerated(partial)
        ));
    }
    if clauses.is_empty() {
        return None;
    }

    let mut answer = Answer::Warn;
    if could_refuse && let Some(why) = why_needed(case, node.name()) {
        answer = Answer::Unknown;
        clauses.push(why.to_owned());
    }

    let headline = format!("{} cannot be checked fully", node.name());
    let text = Text::from_clauses(headline, clauses);
    Some(unread_fact_reason(
        node,
        answer,
        ReasonKind::ReadingMissing,
        text,
    ))
}

/// Returns a reason if a node's two readings of the votes disagree, so that neither is evidence. It
/// only warns: the other nodes count the same votes, and a reboot can be the cure.
fn unknown_votes_reason(node: &FreshNode<'_>) -> Option<Reason> {
    let (libraries, tool) = tool_disagreement(node)?;
    let text = Text::new(
        format!("the votes that {} counts are unknown", node.name()),
        format!("{tool} for `pvecm status`, {libraries} for the agent"),
    );
    Some(unread_fact_reason(
        node,
        Answer::Warn,
        ReasonKind::ReadingMissing,
        text,
    ))
}

/// Names the nodes that lack a reading which could only have warned.
fn not_checked_note(case: &Case<'_>, family: Family) -> Option<Reason> {
    let input = Input::of(family);
    let mut nodes = Vec::new();
    for node in &case.fresh_nodes {
        let dependence = match case.is_target(node.name()) {
            true => input.on_target,
            false => input.elsewhere,
        };
        if dependence == Dependence::Advice && Gap::of(node, family).is_some() {
            nodes.push(node.name());
        }
    }
    if nodes.is_empty() {
        return None;
    }

    let detail = format!("the {} of {}", input.name, listed(&nodes));
    let text = Text::new("not checked", detail);
    Some(Reason::note(ReasonKind::NotChecked, Element::Cluster, text))
}

fn unread_fact_reason(
    node: &FreshNode<'_>,
    answer: Answer,
    kind: ReasonKind,
    text: Text,
) -> Reason {
    let name = node.name();
    let reason = Reason::new(answer, kind, Element::Node(name.clone()), text);
    if node.gaps().iter().any(|(_, gap)| gap.is_mismatch()) {
        return reason.remedy(format!(
            "Upgrade Quorate, so that {name} and the collector have the same version: `quorate install` does that."
        ));
    }
    reason.remedy_for_unread(name)
}

/// Lists the parts that a target needs to come back, such as its kernel, each with whether it was
/// read. A healthy reading can lack one: a container has no kernel.
pub(super) fn next_boot_inputs(case: &Case<'_>, node: &FreshNode<'_>) -> Vec<(&'static str, bool)> {
    let graph = case.scene.cluster.graph(case.scene.now);
    let own = graph.nodes.get(node.name());
    let network = ("network files", own.is_some_and(|own| own.change.is_some()));
    // Without a boot, a fault in the other parts is only a note, so they may not be in order.
    if !case.request.action.stops_guests() {
        return vec![network];
    }

    let (boot, files) = (node.boot(), node.corosync_conf());
    let has_packages = node.packages().is_some_and(|all| all.unsettled.is_some())
        || node.is_absent(Family::Packages);
    vec![
        ("kernel", boot.is_some_and(|boot| boot.kernels.is_some())),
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

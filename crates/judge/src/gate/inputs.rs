//! The effect of a missing reading on a verdict.
//!
//! A rule finds nothing in a reading that it lacks, so its silence is no good news then. Each family
//! of facts is declared here, and a new one does not compile until it is.

use super::case::Case;
use super::verdict::Reason;
use super::votes;
use crate::answer::Answer;
use crate::kind::ReasonKind;
use crate::text::Text;
use facts::name::enumerated;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

/// How much a verdict depends on one reading of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dependence {
    /// Every node has this fact, and any part of it can be a reason to refuse.
    Whole,
    /// The fact can be a reason to refuse. If the node does not have it, that is an answer.
    Answer,
    /// Its loss only warns: the action can be the cure, or the fact is optional evidence.
    Warning,
    /// A check reports the gap itself, because it can take the fact from other nodes or needs more.
    OwnCheck,
    /// The fact is never a reason to refuse.
    Nothing,
}

/// Returns the dependence on a target's reading, and on that of a node that stays.
fn dependence(family: Family) -> (Dependence, Dependence) {
    use Dependence::{Answer, Nothing, OwnCheck, Warning, Whole};

    match family {
        Family::Links => (Whole, Answer),
        Family::Power => (Whole, OwnCheck),
        Family::Boot | Family::Interfaces => (Whole, Nothing),
        Family::Bonds
        | Family::Bridges
        | Family::Ovs
        | Family::Routes
        | Family::Storage
        | Family::Members
        | Family::CorosyncConf
        | Family::Cmap => (Answer, Answer),
        Family::Packages => (Answer, Nothing),
        Family::Corosync => (Warning, Answer),
        Family::Ha | Family::Tasks | Family::Guests => (OwnCheck, Answer),
        Family::Tests => (Nothing, Warning),
        Family::Ceph => (OwnCheck, OwnCheck),
        Family::Journal | Family::Host => (Nothing, Answer),
        Family::Quorumtool | Family::Certificates | Family::Lldp | Family::Time | Family::Agent => {
            (Nothing, Nothing)
        }
    }
}

/// Returns a reason for each reading without which a target's return cannot be judged.
pub(super) fn missing_on_target(case: &Case<'_>, node: &FreshNode<'_>) -> Vec<Reason> {
    let mut reasons = Vec::new();
    for &family in Family::ALL {
        let is_missing = match dependence(family).0 {
            Dependence::Whole => !case.is_whole(node, family),
            Dependence::Answer => lacks(node, family),
            _ => false,
        };
        if is_missing {
            let text = case.gap(node, family);
            reasons.push(unread(
                node,
                Answer::Unknown,
                ReasonKind::ReturnUnknown,
                text,
            ));
        }
    }
    reasons
}

/// Adds the reasons for all other missing readings.
pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    for node in &case.fresh_nodes {
        let is_target = case.is_target(node.name());
        for &family in Family::ALL {
            let (on_target, elsewhere) = dependence(family);
            let dependence = if is_target { on_target } else { elsewhere };
            let is_doubtful = match dependence {
                Dependence::Answer => is_target && lacks_a_file(node, family),
                Dependence::Warning => lacks(node, family),
                _ => false,
            };
            if is_doubtful {
                let text = case.gap(node, family);
                reasons.push(unread(node, Answer::Warn, ReasonKind::ReadingMissing, text));
            }
        }
    }

    for node in case.others() {
        reasons.extend(missing_on_other(case, node));
    }
}

fn missing_on_other(case: &Case<'_>, node: &FreshNode<'_>) -> Option<Reason> {
    let mut topics = Vec::new();
    for &family in Family::ALL {
        if dependence(family).1 == Dependence::Answer && lacks(node, family) {
            topics.push(super::case::called(family));
        }
    }
    if topics.is_empty() {
        return None;
    }

    let answer = if has_quorum_without(case, node) {
        Answer::Warn
    } else {
        Answer::Unknown
    };
    let text = Text::new(
        format!("{} cannot be checked fully", node.name()),
        format!("it has sent no recent data on its {}", enumerated(topics)),
    );
    Some(unread(node, answer, ReasonKind::ReadingMissing, text))
}

/// Whether the cluster keeps its quorum if this node goes down during the action.
fn has_quorum_without(case: &Case<'_>, node: &FreshNode<'_>) -> bool {
    let mut request = case.request.clone();
    request.nodes.insert(node.name().clone());

    let without = Case::new(case.scene, &request, case.is_holder);
    votes::evaluate(&without, &mut Vec::new()).is_some()
}

/// Whether the reading failed, is stale or was never sent.
fn lacks(node: &FreshNode<'_>, family: Family) -> bool {
    // Both come from the running corosync, and its stop is one gap.
    if family == Family::Cmap && lacks(node, Family::Corosync) {
        return false;
    }

    // An agent has no test results before its first round.
    if family == Family::Tests && node.node.held(family).is_none() {
        return false;
    }

    match node.fact(family) {
        Some(fact) => !fact.standing().known && *fact != family.absent(),
        None => true,
    }
}

/// Whether one source of the reading failed as a whole, as opposed to a line of it.
fn lacks_a_file(node: &FreshNode<'_>, family: Family) -> bool {
    // These problems are lasting limits, or are about files that other families report too.
    if family == Family::Routes {
        return false;
    }

    let Some(fact) = node.fact(family) else {
        return false;
    };
    let problems = fact.standing().problems;
    problems.iter().any(|problem| problem.line_number.is_none())
}

pub(super) fn unread(node: &FreshNode<'_>, answer: Answer, kind: ReasonKind, text: Text) -> Reason {
    let name = node.name();
    Reason::new(answer, kind, Element::Node(name.clone()), text).remedy(format!(
        "`quorate-agent snapshot` on {name} shows what the agent cannot read, and why."
    ))
}

//! The open problems in a verdict. One counts if the action relies on something that it has put at
//! stake, and is otherwise one line. Each is weighed alone, so one more never improves an answer.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use facts::name::NodeName;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Stake, State};
use health::words::dispute_remedy;

use super::case::Case;
use super::reliance::{Consequence, Reliance};
use super::{Answer, Reason, ReasonKind};
use crate::finding::Finding;
use crate::finding::cause::Causes;
use crate::finding::text::Text;
use crate::rule::{RuleId, Urgency};

/// `case` has only those of the `targets` that go down.
pub(super) fn evaluate(case: &Case<'_>, targets: &BTreeSet<NodeName>, reasons: &mut Vec<Reason>) {
    let reliance = Reliance::new(case, targets);
    let mut weighed = Vec::new();
    for found in case.problems() {
        if found.is_plan() || is_absence_of_others(case, found) {
            continue;
        }
        let reason = objection(case, found, &reliance).or_else(|| note(case, found, reasons));
        weighed.extend(reason.map(|reason| (found, reason)));
    }

    // A cause stands for its effects, unless they weigh more or take back what it leaves promised.
    let causes = Causes::among(weighed.iter().map(|(found, _)| *found));
    for (found, reason) in &weighed {
        let cause = causes.cause_of(found);
        let is_covered = weighed.iter().any(|(other, own)| {
            let is_same_promise = reason.answer == Answer::Go || own.promise() == reason.promise();
            Some(*other) == cause && own.answer >= reason.answer && is_same_promise
        });
        if reason.answer == Answer::NoGo || !is_covered {
            reasons.push(reason.clone());
        }
    }
}

/// Returns the worst consequence that the action has with this problem.
fn objection(case: &Case<'_>, found: &Finding, reliance: &Reliance<'_>) -> Option<Reason> {
    let is_on_target = found
        .subject
        .node()
        .is_some_and(|name| case.is_target(name));
    let restarts = |name| case.is_target(name) && case.request.action.stops_guests();
    let leaves_with_target = found.subject.nodes().into_iter().any(restarts);

    let mut worst = None;
    for (stake, state) in &found.stakes {
        // The peers suffer from it only in their traffic with the target.
        if leaves_with_target && matches!(stake, Stake::Need(..) | Stake::Regrouping(_)) {
            continue;
        }
        let Some(consequence) = reliance.on(stake) else {
            continue;
        };

        // The work can be the repair of its target, as long as that comes back.
        let answer = match consequence {
            _ if *state != State::Broken => Answer::Warn,
            Consequence::NoBoot | Consequence::NoRejoin => Answer::NoGo,
            // A storage that fails for its guests fails no worse on another port.
            Consequence::TrafficMoves(_, Purpose::Storage(_)) => Answer::Warn,
            _ if is_on_target => Answer::Warn,
            _ => Answer::NoGo,
        };
        worst = worst.max(Some((answer, Reverse(consequence))));
    }

    let (answer, Reverse(consequence)) = worst?;
    let (kind, headline) = describe(&consequence, answer);
    let text = match headline {
        Some(headline) => Text::from(found).under(headline),
        None => Text::from(found),
    };
    let mut reason = case.with_finding_details(
        Reason::new(answer, kind, found.subject.clone(), text),
        found,
    );

    // Others would have confirmed a fault that is too little for a problem.
    if found.rule == RuleId::UNKNOWN
        && let [seen] = found.evidence.as_slice()
        && found.subject.node() != Some(&seen.node)
        && case.fresh_nodes.len() > 2
    {
        reason.text = reason
            .text
            .and(&format!("the other nodes contradict {}", seen.node));
        reason.remedy.push(dispute_remedy(Some(&seen.node)));
    }

    // To accept a fault does not bring back the votes that it has cost.
    Some(match consequence {
        Consequence::GuestsStay(_) | Consequence::SecondNodeDown => reason,
        _ => case.unless_accepted(reason, Some(found)),
    })
}

/// Returns the kind of reason, and its headline. A fault that waits for the next boot has its
/// consequence in its own headline.
fn describe(consequence: &Consequence, answer: Answer) -> (ReasonKind, Option<String>) {
    use ReasonKind::{
        BootRisk, Fault, GuestsStay, NodeGoing, NodeUnwell, Redundancy, WouldNotRejoin,
        WouldNotReturn,
    };

    let (kind, headline) = match consequence {
        Consequence::NoBoot if answer == Answer::NoGo => return (WouldNotReturn, None),
        Consequence::NoBoot => return (BootRisk, None),
        Consequence::NoRejoin => return (WouldNotRejoin, None),
        Consequence::Unpredictable => (
            Fault,
            "the cluster might not survive another change".to_owned(),
        ),
        Consequence::SecondNodeDown => (NodeGoing, "another node could fail meanwhile".to_owned()),
        Consequence::GuestsStay(node) => (
            GuestsStay,
            format!("the guests of {node} might neither move nor start"),
        ),
        Consequence::CouldDropOut(node) => {
            (NodeUnwell, format!("{node} could drop out of the cluster"))
        }
        Consequence::QuorumRests(node) => (NodeUnwell, format!("quorum would depend on {node}")),
        Consequence::FewerVotes => (Redundancy, "quorum would have less to spare".to_owned()),
        Consequence::GuestArrives(guest, node) => (
            Redundancy,
            format!("HA can move {guest} to {node}, which has a problem"),
        ),
        Consequence::CephRests(node) => (Redundancy, format!("Ceph would depend on {node}")),
        Consequence::TrafficMoves(node, purpose) => {
            (Redundancy, format!("{node} could lose {purpose}"))
        }
        Consequence::NoFailover => (Fault, "traffic might not fail over".to_owned()),
        Consequence::NoFallback => (Redundancy, "a mistake could cut the node off".to_owned()),
    };
    (kind, Some(headline))
}

/// Returns the line for a problem that the action does not make worse, unless a reason is about it.
fn note(case: &Case<'_>, found: &Finding, reasons: &[Reason]) -> Option<Reason> {
    let subject = found.subject.clone();
    if found.rule.urgency == Urgency::WeakPoint {
        // A verdict is about the cluster, so it leaves out Quorate's own weak points.
        let is_own = matches!(subject, Element::Agent(_) | Element::Collector(_));
        let advice = Reason::note(ReasonKind::WeakPoint, subject, Text::from(found));
        return (!is_own).then(|| case.with_finding_details(advice, found));
    }

    let is_told = reasons.iter().any(|reason| {
        reason.subject == subject
            && (reason.answer > Answer::Go || reason.kind == ReasonKind::NodeDown)
    });
    let pointer = found.problem.map(|number| format!("see #{number}"));
    let text = Text::new(found.news.headline(), pointer.unwrap_or_default());
    (!is_told).then(|| Reason::note(ReasonKind::Fault, subject, text).found_by(found))
}

/// Whether the finding only says that other nodes, which are out of the cluster, cannot be reached.
fn is_absence_of_others(case: &Case<'_>, found: &Finding) -> bool {
    let is_of_absent_node = |element: &Element| {
        let is_connection = matches!(element, Element::Knet { .. });
        let mut nodes = element.nodes().into_iter();
        nodes.any(|node| (is_connection || case.node(node).is_none()) && case.is_out(node))
    };
    let strands_target = case
        .targets()
        .any(|node| found.stakes.contains_key(&Stake::Vote(node.name().clone())));
    !strands_target && !found.shows_at.is_empty() && found.shows_at.iter().all(is_of_absent_node)
}

//! The open problems in a verdict. One counts if the action relies on something that it has put at
//! stake, and is otherwise one line. Each is weighed alone, so one more never improves an answer.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use facts::name::NodeName;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::{Stake, State};
use health::words::Words;

use super::case::Case;
use super::reliance::{Consequence, Reliance};
use super::{Answer, Reason, ReasonKind, words};
use crate::finding::Finding;
use crate::rule::Urgency;

/// `case` has only those of the `targets` that go down.
pub(super) fn evaluate(case: &Case<'_>, targets: &BTreeSet<NodeName>, reasons: &mut Vec<Reason>) {
    let reliance = Reliance::new(case, targets);
    for found in case.problems() {
        if !found.is_plan() && !is_absence_of_others(case, found) {
            reasons.extend(objection(case, found, &reliance).or_else(|| note(found)));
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
        let Some(consequence) = reliance.on(found, stake) else {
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
    let kind = kind_of(&consequence, answer);
    let mut reason = Reason::new(answer, kind, found.subject.clone(), &consequence);
    reason = reason.caused_by(Some(found));

    // Others would have confirmed a fault that is too little for a problem.
    if found.reported_as().is_none()
        && let [seen] = found.evidence.as_slice()
        && found.subject.node() != Some(&seen.node)
        && case.fresh_nodes.len() > 2
    {
        reason.news.caution = words::contradicted(Some(&seen.node));
    }

    // To accept a fault does not bring back the votes that it has cost.
    if !matches!(kind, ReasonKind::GuestsStay | ReasonKind::NodeGoing) {
        reason = case.unless_accepted(reason, Some(found));
    }
    // An operator may live with a certain harm, but it is no advice.
    reason.can_accept &= answer == Answer::Warn;
    Some(reason)
}

fn kind_of(consequence: &Consequence, answer: Answer) -> ReasonKind {
    match consequence {
        Consequence::NoBoot if answer == Answer::NoGo => ReasonKind::WouldNotReturn,
        Consequence::NoBoot => ReasonKind::BootRisk,
        Consequence::NoRejoin => ReasonKind::WouldNotRejoin,
        Consequence::Unpredictable | Consequence::NoFailover => ReasonKind::Fault,
        Consequence::SecondNodeDown => ReasonKind::NodeGoing,
        Consequence::NoQuorum(_) | Consequence::GuestsStay(_) => ReasonKind::GuestsStay,
        Consequence::CouldDropOut(_) | Consequence::QuorumRests | Consequence::SharedPort(_) => {
            ReasonKind::NodeUnwell
        }
        Consequence::FewerVotes
        | Consequence::GuestArrives(..)
        | Consequence::CephRests
        | Consequence::TrafficMoves(..)
        | Consequence::NoFallback => ReasonKind::Redundancy,
    }
}

/// Returns the note for a problem that the action does not make worse.
fn note(found: &Finding) -> Option<Reason> {
    let kind = match (found.rule.urgency, &found.subject) {
        // A verdict is about the cluster, so it leaves out Quorate's own weak points.
        (Urgency::WeakPoint, Element::Agent(_) | Element::Collector(_)) => return None,
        (Urgency::WeakPoint, _) => ReasonKind::WeakPoint,
        _ => ReasonKind::Fault,
    };
    let note = Reason::note(kind, found.subject.clone(), Words::default());
    Some(note.caused_by(Some(found)))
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
    !strands_target && found.explained_by.is_met(is_of_absent_node)
}

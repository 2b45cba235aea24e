//! Turns the reasons of a verdict into one block for each independent cause.
//!
//! The checks weigh each effect alone, so a dead switch gives reasons about votes, ports and guests on
//! every node. A reader needs one of them: the worst harm, with the cause and the step of the problem
//! behind it. This is presentation only. The answer follows from all reasons.

use std::cmp::Reverse;

use facts::name::NodeName;
use health::element::Element;
use health::words::{Loss, News};

use super::case::Case;
use super::verdict::Reason;
use crate::finding::Finding;
use crate::finding::cause::Causes;
use crate::request::answer::Answer;
use crate::request::kind::{NoteStyle, ReasonKind};
use crate::rule::RuleId;
use crate::rule::names::{MAINTENANCE_OVERDUE, TWO_QUORATE_PARTS};

/// What a reason comes from. Those with the same origin share a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    Own,
    Finding(Box<Finding>),
    /// The root cause of that finding, once it is known.
    Root(RuleId, Element),
    /// This node is away, or does not tell enough. An open problem may say why.
    Node(NodeName),
    /// The cause of a reason of this kind.
    Kind(ReasonKind),
}

/// Where a reason is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    /// As a block, or as a note below a GO.
    Shown,
    /// Background, shown on request.
    Detail,
    /// The block before it has the same cause, or a promise's line says the same.
    Covered,
}

/// Gives each reason that an open problem is behind the cause, the step and the number of that problem.
pub(super) fn name_problems(case: &Case<'_>, reasons: &mut [Reason]) {
    // The holder's own work does not stand in the way.
    let is_own_work = |found: &Finding| found.is_plan() && case.is_holder;
    let causes = Causes::among(case.problems().filter(|found| !is_own_work(found)));
    let root_of = |found| causes.cause_of(found).unwrap_or(found);
    let roots = Vec::from_iter(case.problems().map(|found| (found, root_of(found))));
    let work = case.scene.current_maintenance().filter(|_| !case.is_holder);
    let split = case.problems().find(|it| it.rule == TWO_QUORATE_PARTS);

    for reason in reasons {
        let found = match &reason.origin {
            // The step of another problem, such as a cut cable, would join the two parts while both
            // write (trial `kind-two-quorate-parts`).
            _ if split.is_some() && reason.answer > Answer::Go => split,
            Origin::Node(name) if work.is_some_and(|work| work.grant.nodes.contains(name)) => {
                reason.origin = Origin::Kind(ReasonKind::MaintenanceHeld);
                continue;
            }
            // Gaps in the reports that nothing explains are one block, also if several nodes have them.
            Origin::Node(name)
                if reason.news.loss > Loss::Service && case.why_away(name).is_none() =>
            {
                reason.origin = Origin::Kind(ReasonKind::ReadingMissing);
                continue;
            }
            Origin::Node(name) => case.why_away(name),
            Origin::Finding(found) => Some(&**found),
            Origin::Own | Origin::Kind(_) | Origin::Root(..) => None,
        };
        let Some(&(_, root)) = roots.iter().find(|(own, _)| Some(*own) == found) else {
            continue;
        };
        let Some((problem, cause)) = whole_problem(root, &roots) else {
            continue;
        };

        if !reason.can_accept {
            reason.problem = problem.problem;
        }
        let lacks_its_vote = reason.kind == ReasonKind::VotesShort
            && problem.subject.node().is_some_and(|name| case.is_out(name));
        reason.news = tell(reason, problem.news.clone(), cause, lacks_its_vote);
        // Without this, an operator would think that the acceptance has not worked.
        if reason.answer > Answer::Go && root.accepted_at(case.scene.now.unix_ms).is_some() {
            let caution = format!(
                "{} The problem is accepted, but that does not cover this risk.",
                reason.news.caution
            );
            caution.trim().clone_into(&mut reason.news.caution);
        }
        let is_work = root.is_plan() || root.rule == MAINTENANCE_OVERDUE;
        reason.origin = match is_work && work.is_some() {
            true => Origin::Kind(ReasonKind::MaintenanceHeld),
            false => Origin::Root(problem.rule, problem.subject),
        };
    }
}

/// Returns a root cause as one finding, with the same fault on other nodes and the worst harm of all
/// their effects. The news is the same without those effects.
fn whole_problem(root: &Finding, roots: &[(&Finding, &Finding)]) -> Option<(Finding, News)> {
    let is_same = |other: &Finding| {
        other == root || (other.problem == root.problem && root.shares_line_with(other))
    };
    let all = roots.iter().map(|(found, _)| *found);
    let mut problem = Finding::merged(&Vec::from_iter(all.filter(|it| is_same(it))))?;

    // A dead switch and a cut cable can both foretell the same reset. The worse of them announces it.
    let news_of = |found: &Finding| {
        let others = roots.iter().filter(|(_, its_root)| !is_same(its_root));
        let mut others = others.filter_map(|(other, _)| other.prediction.as_deref());
        match found.prediction.as_deref() {
            Some(own) if others.any(|other| other.outweighs(own)) => own.without.clone(),
            _ => found.news.clone(),
        }
    };

    let cause = news_of(&problem);
    problem.news = cause.clone();
    for (effect, _) in roots.iter().filter(|(_, its_root)| is_same(its_root)) {
        problem.news = problem.news.with_effect(&news_of(effect));
    }
    Some((problem, cause))
}

/// `lacks_its_vote` says that the problem is that of a node whose missing vote would hurt the others.
fn tell(reason: &Reason, problem: News, cause: News, lacks_its_vote: bool) -> News {
    let own = &reason.news;
    if reason.answer == Answer::Go {
        return News {
            step: problem.step.clone(),
            people: own.people.clone(),
            ..problem.headline().into()
        };
    }

    // A reset that is counting down outweighs what might happen, and a lost quorum what is milder.
    let is_worse = match problem.loss {
        Loss::Reset => own.loss > Loss::Reset,
        Loss::Quorum => own.loss > Loss::Node,
        _ => false,
    };
    if is_worse || own.title().is_empty() {
        return problem;
    }
    News {
        harm: own.title(),
        loss: own.loss,
        hurt: Vec::new(),
        cause: match (own.loss, cause.loss) {
            // The deadline must not get lost.
            _ if problem.loss == Loss::Reset => problem.as_cause(),
            // The harm has said that quorum is lost.
            (Loss::Quorum, Loss::Quorum) if !lacks_its_vote => cause.cause,
            _ => cause.as_cause(),
        },
        step: problem.step.clone().or(own.step.clone()),
        caution: format!("{} {}", problem.caution, own.caution)
            .trim()
            .to_owned(),
        ..problem
    }
}

/// Sorts the reasons into blocks, each followed by the reasons that it covers, and sets their
/// visibility. The notes come last.
pub(super) fn arrange(mut reasons: Vec<Reason>, answer: Answer) -> Vec<Reason> {
    // A certain harm comes before a worse one that is only possible: it is what must be repaired.
    reasons.sort_by_key(|reason| {
        (
            Reverse(reason.answer),
            reason.news.loss,
            reason.problem.is_none(),
            reason.kind,
        )
    });
    let mut blocks = crate::finding::merge::group(reasons, |first, other| {
        first.origin != Origin::Own && first.origin == other.origin
    });
    // A short answer only counts the last blocks. It must hide neither a reset, nor a known fault
    // behind a mere doubt.
    if let Some(later) = blocks.get_mut(1..) {
        later.sort_by_key(|block| {
            let first = block
                .first()
                .map(|it| (Reverse(it.answer), it.problem.is_none()));
            (block.iter().all(|it| it.news.loss != Loss::Reset), first)
        });
    }

    for block in &mut blocks {
        let Some((first, others)) = block.split_first_mut() else {
            continue;
        };
        first.visibility = visibility(first, answer);
        for other in others {
            other.visibility = Visibility::Covered;
            // To accept a problem must end the whole block.
            let is_lifted = other.can_accept && other.problem == first.problem;
            first.can_accept &= is_lifted || other.answer == Answer::Go;
        }
    }
    blocks.concat()
}

fn visibility(reason: &Reason, answer: Answer) -> Visibility {
    let has_more = reason.news.step.is_some() || !reason.evidence.is_empty();
    match (reason.kind.note_style(), answer) {
        _ if reason.answer > Answer::Go => Visibility::Shown,
        // Somebody who goes ahead has to start each of these guests.
        (_, Answer::Warn) if reason.kind == ReasonKind::GuestsStop => Visibility::Shown,
        (NoteStyle::Line, Answer::Go) if !has_more => Visibility::Covered,
        (NoteStyle::Listed, Answer::Go) => Visibility::Shown,
        _ => Visibility::Detail,
    }
}

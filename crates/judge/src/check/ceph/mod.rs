//! Checks whether the Ceph daemons on the target nodes can stop. Only Ceph knows, and it must be
//! asked at that moment. [`ceph_questions`] lists the questions, the caller puts the answers into the
//! `Scene`, and this module judges them.
//!
//! A network change that can interrupt a node is judged like a reboot, because unreachable daemons
//! are as lost as stopped ones.

mod answers;
mod daemons;
mod health;
mod stopped;

use super::words::{Note, OnCeph, OnReadings};

use crate::scene::{CephAnswer, CephQuestion};
use answers::{AnswerState, FAMILY, interpret_answer, latest_answers, nodes_with_ceph};
pub use answers::{CephQuestions, MAX_DAEMONS, OLDEST_ANSWER_MS, ceph_questions};
use daemons::DaemonList;

use super::case::Case;
use super::verdict::{Reason, ReasonEvidence};
use super::witnesses::{merge_witness_reasons, with_dispute};
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use ::health::cluster::witness::{self, Topic};
use facts::report::Facts as _;

/// Proof that no target has Ceph, or that Ceph allows all daemons there to stop.
#[derive(Debug)]
pub(super) struct MayStop(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<MayStop> {
    if case.fresh_nodes.iter().all(|node| node.is_absent(FAMILY)) {
        return Some(MayStop(()));
    }

    let listing = DaemonList::from_case(case);
    let questions = listing.questions(&case.request.nodes);
    let mut found = unread_target_reasons(case, &listing);
    found.extend(incomplete_list_reason(case, &listing));
    for question in &questions {
        found.extend(judge_question(case, question));
    }
    found.extend(stopped::evaluate(case, &listing, &questions));
    let is_enough = found.iter().all(|reason| reason.answer < Answer::Unknown);

    for mut reason in found {
        // The questions cover the daemons of all lists, so one wrong list can leave them unanswered.
        if reason.answer == Answer::Unknown
            && let Some(dispute) = Topic::CephDaemons.dispute(case.fresh_nodes)
        {
            reason = with_dispute(reason, &dispute);
        }
        reasons.push(with_origin(case, reason));
    }

    let mut warnings = Vec::new();
    for node in witness::of_ceph(case.fresh_nodes, |ceph| ceph.daemons.is_some()) {
        if let Some(ceph) = node.ceph() {
            let warning = last_manager_warning(case, &DaemonList::of(ceph));
            warnings.push((node.name(), Vec::from_iter(warning)));
        }
    }
    reasons.extend(merge_witness_reasons(warnings));

    if !questions.is_empty() {
        reasons.extend(
            health::evaluate(case)
                .into_iter()
                .map(|it| with_origin(case, it)),
        );
    }
    is_enough.then_some(MayStop(()))
}

/// Ceph's refusals and health checks follow from each other, and from a node that is out.
fn with_origin(case: &Case<'_>, reason: Reason) -> Reason {
    if reason.answer == Answer::Go {
        return reason;
    }
    let out = case.first_away().filter(|name| case.is_out(name));
    reason.sharing(ReasonKind::CephNotOk).because_of(out)
}

/// Reasons for reporting targets whose Ceph state is neither known nor known to be absent.
/// Two complete lists from other nodes make up for that.
fn unread_target_reasons(case: &Case<'_>, listing: &DaemonList<'_>) -> Vec<Reason> {
    if listing.whole_lists >= witness::NEEDED {
        return Vec::new();
    }

    let mut reasons = Vec::new();
    for node in case.targets() {
        if node.ceph().is_none() && !node.is_absent(FAMILY) {
            let words = OnReadings::Missing(node, FAMILY);
            reasons.push(Reason::missing(
                ReasonKind::CephNotAsked,
                node.name(),
                words,
            ));
        }
    }
    reasons
}

/// Returns a reason if the list of Ceph daemons is needed but incomplete, because Ceph must be
/// asked about all daemons.
fn incomplete_list_reason(case: &Case<'_>, listing: &DaemonList<'_>) -> Option<Reason> {
    if listing.whole_lists > 0 || !can_affect_daemons(case) {
        return None;
    }

    Some(not_asked(
        case,
        OnCeph::DaemonsUnknown(listing.gap.as_deref()),
    ))
}

/// Whether the request can take Ceph daemons down.
///
/// A node that reports no Ceph has no daemons unless the monitors list some. For a silent node the
/// other nodes must supply the list, unless they have no Ceph either.
fn can_affect_daemons(case: &Case<'_>) -> bool {
    if case.targets().any(|node| node.ceph().is_some()) {
        return true;
    }
    if case.silent_targets().next().is_none() && case.request.elements.is_empty() {
        return false;
    }

    let nodes = case.fresh_nodes;
    nodes.iter().any(|node| node.ceph().is_some())
        || !nodes.iter().any(|node| node.is_absent(FAMILY))
}

/// Judges the answers to one question. The worst one counts, and a yes needs a second witness. A
/// node that fails to ask Ceph is no witness.
fn judge_question(case: &Case<'_>, question: &CephQuestion) -> Vec<Reason> {
    if question.ids.len() > MAX_DAEMONS {
        return vec![not_asked(case, OnCeph::TooMany(question, MAX_DAEMONS))];
    }

    let answers = latest_answers(case.scene, question);
    if answers.is_empty() {
        return vec![not_asked(case, OnCeph::NotAsked(question))];
    }

    let mut replies: Vec<&CephAnswer> = Vec::new();
    let mut failures: Vec<String> = Vec::new();
    for answer in answers {
        match &answer.said {
            Ok(_) => replies.push(answer),
            Err(why) => failures.push(why.clone()),
        }
    }

    let mut reasons = merge_witness_reasons(
        replies
            .iter()
            .map(|reply| (&reply.node, vec![judge_answer(case, reply)])),
    );
    if reasons.iter().any(|reason| reason.answer > Answer::Go) {
        reasons.retain(|reason| reason.answer > Answer::Go);
        return reasons;
    }

    let Some(first) = replies.first() else {
        return vec![no_answer(case, OnCeph::NoAnswer(question, &failures))];
    };
    if replies.len() >= witness::NEEDED {
        return reasons;
    }

    let alone = &first.node;
    if nodes_with_ceph(case).any(|other| other != alone) {
        return vec![no_answer(
            case,
            OnCeph::OneAnswer(question, alone, &failures),
        )];
    }

    let mut others = case.fresh_nodes.iter().filter(|node| node.name() != alone);
    if others.any(|node| !node.is_absent(FAMILY)) {
        reasons.push(Reason {
            answer: Answer::Warn,
            ..no_answer(case, OnCeph::OneAnswer(question, alone, &[]))
        });
    }
    reasons
}

fn not_asked(case: &Case<'_>, words: OnCeph<'_>) -> Reason {
    Reason::missing(ReasonKind::CephNotAsked, case.subject(), words)
}

fn no_answer(case: &Case<'_>, words: OnCeph<'_>) -> Reason {
    Reason::missing(ReasonKind::CephNoAnswer, case.subject(), words)
}

/// Judges one node's answer. A yes is a note; anything else prevents a GO.
fn judge_answer(case: &Case<'_>, answer: &CephAnswer) -> Reason {
    let (question, subject) = (&answer.question, case.subject());
    match interpret_answer(case.scene, answer) {
        AnswerState::None(why) => no_answer(case, OnCeph::NoAnswer(question, &[why])),
        AnswerState::No(reply) => Reason::blocker(
            ReasonKind::CephNotOk,
            subject,
            OnCeph::Refused(question, reply),
        )
        .seen([answer_evidence(case, answer, "not ok to stop")]),
        AnswerState::Yes => Reason::note(ReasonKind::CephOk, subject, Note::CephAgrees(question))
            .seen([answer_evidence(case, answer, "ok to stop")]),
    }
}

fn answer_evidence(case: &Case<'_>, answer: &CephAnswer, words: &str) -> ReasonEvidence {
    ReasonEvidence {
        node: answer.node.clone(),
        family: FAMILY,
        words: format!("{}: {words}", answer.question),
        age_ms: case.scene.now.mono_ms.saturating_sub(answer.asked_at_ms),
    }
}

/// Warns if no manager would be left. A manager holds no data, and a standby takes over by itself.
/// Without any, Ceph has no statistics and cannot answer ok-to-stop.
fn last_manager_warning(case: &Case<'_>, listing: &DaemonList<'_>) -> Option<Reason> {
    let is_last = listing.are_all_managers_on(&case.request.nodes);
    is_last.then(|| Reason::warning(ReasonKind::CephManager, case.subject(), OnCeph::LastManager))
}

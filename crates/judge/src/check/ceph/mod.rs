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

use std::collections::BTreeSet;

use crate::finding::text::Text;
use crate::scene::{CephAnswer, CephDaemons, CephQuestion};
use answers::{AnswerState, FAMILY, age_ms, interpret_answer, latest_answers, nodes_with_ceph};
pub use answers::{CephQuestions, MAX_DAEMONS, OLDEST_ANSWER_MS, ceph_questions};
use daemons::DaemonList;

use super::case::Case;
use super::verdict::{Reason, ReasonEvidence};
use super::witnesses::{merge_witness_reasons, with_dispute};
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use ::health::cluster::witness::{self, Topic};
use ::health::element::Element;
use facts::name::{NodeName, enumerated};
use facts::proxmox::ceph::OkToStop;
use facts::report::Facts as _;
use facts::shell;

/// The maximum number of placement groups named in a message.
const FEW_PGS: usize = 5;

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
            && let Some(dispute) = Topic::CephDaemons.dispute(&case.fresh_nodes)
        {
            reason = with_dispute(reason, &dispute);
        }
        reasons.push(reason);
    }

    let mut warnings = Vec::new();
    for node in witness::of_ceph(&case.fresh_nodes, |ceph| ceph.daemons.is_some()) {
        if let Some(ceph) = node.ceph() {
            let warning = last_manager_warning(case, &DaemonList::of(ceph));
            warnings.push((node.name(), Vec::from_iter(warning)));
        }
    }
    reasons.extend(merge_witness_reasons(warnings));

    if !questions.is_empty() {
        reasons.extend(health::evaluate(case));
    }
    is_enough.then_some(MayStop(()))
}

/// Reasons for reporting targets whose Ceph state is neither known nor known to be absent.
/// Two complete lists from other nodes make up for that.
fn unread_target_reasons(case: &Case<'_>, listing: &DaemonList<'_>) -> Vec<Reason> {
    if listing.is_whole && listing.whole_lists >= witness::NEEDED {
        return Vec::new();
    }

    let mut reasons = Vec::new();
    for node in case.targets() {
        if node.ceph().is_none() && !node.is_absent(FAMILY) {
            let subject = Element::Node(node.name().clone());
            let reason = Reason::missing(
                ReasonKind::CephNotAsked,
                subject,
                case.describe_missing_fact(node, FAMILY),
            );
            reasons.push(reason.remedy_for_unread(node.name()));
        }
    }
    reasons
}

/// Returns a reason if the list of Ceph daemons is needed but incomplete, because Ceph must be
/// asked about all daemons.
fn incomplete_list_reason(case: &Case<'_>, listing: &DaemonList<'_>) -> Option<Reason> {
    if listing.is_whole || !can_affect_daemons(case) {
        return None;
    }

    let names = case.request.names();
    let why = listing.gap.as_deref().unwrap_or("no node reports them");
    let sentence = Text::new(format!("the Ceph daemons on {names} are unknown"), why);
    let reason = Reason::missing(ReasonKind::CephNotAsked, case.subject(), sentence);
    Some(reason.remedy(
        "`ceph node ls` lists them. `quorate-agent snapshot` on a Ceph node shows what the agent cannot read.",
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

    let nodes = &case.fresh_nodes;
    nodes.iter().any(|node| node.ceph().is_some())
        || !nodes.iter().any(|node| node.is_absent(FAMILY))
}

/// Judges the answers to one question. The worst one counts, and a yes needs a second witness. A
/// node that fails to ask Ceph is no witness.
fn judge_question(case: &Case<'_>, question: &CephQuestion) -> Vec<Reason> {
    if question.ids.len() > MAX_DAEMONS {
        let (names, count) = (case.request.names(), question.ids.len());
        let text = Text::new(
            format!("Ceph was not asked about the daemons on {names}"),
            format!("{count} daemons are too many for one check; the limit is {MAX_DAEMONS}"),
        );
        let reason = Reason::missing(ReasonKind::CephNotAsked, case.subject(), text);
        return vec![reason.remedy(remedy_ask_by_hand(question))];
    }

    let answers = latest_answers(case.scene, question);
    if answers.is_empty() {
        let why = "it was not asked yet (ok-to-stop)".to_owned();
        return vec![unconfirmed_stop_reason(
            case,
            question,
            ReasonKind::CephNotAsked,
            why,
        )];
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
        return vec![no_answer_reason(case, question, failures.join("; "))];
    };
    if replies.len() >= witness::NEEDED {
        return reasons;
    }

    let alone = &first.node;
    if nodes_with_ceph(case).any(|other| other != alone) {
        failures.insert(0, format!("only {alone} answered"));
        return vec![no_answer_reason(case, question, failures.join("; "))];
    }

    let mut others = case.fresh_nodes.iter().filter(|node| node.name() != alone);
    if others.any(|node| !node.is_absent(FAMILY)) {
        let why = format!("only {alone} reaches Ceph, so no second node confirms its yes");
        reasons.push(Reason {
            answer: Answer::Warn,
            ..no_answer_reason(case, question, why)
        });
    }
    reasons
}

/// Builds the UNKNOWN reason for daemons that Ceph has not confirmed as safe to stop.
fn unconfirmed_stop_reason(
    case: &Case<'_>,
    question: &CephQuestion,
    kind: ReasonKind,
    why: String,
) -> Reason {
    let text = Text::new(
        format!("Ceph has not confirmed that {question} can stop"),
        why,
    );
    Reason::missing(kind, case.subject(), text).remedy(remedy_ask_by_hand(question))
}

fn no_answer_reason(case: &Case<'_>, question: &CephQuestion, why: String) -> Reason {
    unconfirmed_stop_reason(case, question, ReasonKind::CephNoAnswer, why)
}

/// Judges one node's answer. A yes is a note; anything else prevents a GO.
fn judge_answer(case: &Case<'_>, answer: &CephAnswer) -> Reason {
    let question = &answer.question;
    let names = case.request.names();
    // Proxmox names a monitor or an MDS after its node.
    let targets = case.request.nodes.iter().map(NodeName::as_str);
    let daemons = if question.ids.iter().map(String::as_str).eq(targets) {
        question.to_string()
    } else {
        format!("{question} on {names}")
    };

    match interpret_answer(case.scene, answer) {
        AnswerState::None(why) => no_answer_reason(case, question, why),
        AnswerState::No(reply) => {
            let sentence = Text::from_clauses(
                format!("Ceph says that {daemons} cannot stop now"),
                describe_refusal(reply),
            );
            let reason = Reason::blocker(ReasonKind::CephNotOk, case.subject(), sentence);
            let reason = reason.seen([answer_evidence(case, answer, "not ok to stop")]);
            reason.remedy(remedy_for_refusal(question.what))
        }
        AnswerState::Yes => {
            let sentence = match question.what {
                CephDaemons::Mon => format!("Ceph keeps its own quorum without {daemons}").into(),
                CephDaemons::Osd => Text::new(
                    format!("Ceph I/O goes on without {daemons}"),
                    "redundancy is lower meanwhile",
                ),
                CephDaemons::Mds => format!("CephFS stays available without {daemons}").into(),
            };
            let reason = Reason::note(ReasonKind::CephOk, case.subject(), sentence);
            reason.seen([answer_evidence(case, answer, "ok to stop")])
        }
    }
}

fn answer_evidence(case: &Case<'_>, answer: &CephAnswer, words: &str) -> ReasonEvidence {
    ReasonEvidence {
        node: answer.node.clone(),
        family: FAMILY,
        words: format!("{}: {words}", answer.question),
        age_ms: age_ms(case.scene, answer),
    }
}

/// Formats Ceph's explanation of its reply, with the placement groups that would block I/O.
fn describe_refusal(reply: &OkToStop) -> Vec<String> {
    let mut clauses = Vec::new();
    if !reply.text.trim().is_empty() {
        clauses.push(reply.text.trim().to_owned());
    }

    // A group can be listed twice: as inactive now, and as becoming inactive.
    let groups: BTreeSet<&str> = reply.inactive_pgs.iter().map(String::as_str).collect();
    if !groups.is_empty() {
        let groups = facts::name::first_few(groups, FEW_PGS);
        clauses.push(format!("placement groups that would block I/O: {groups}"));
    }

    if clauses.is_empty() {
        clauses.push("it does not say why".to_owned());
    }
    clauses
}

/// Returns advice with the read-only command that lets the operator ask Ceph the same question.
fn remedy_ask_by_hand(question: &CephQuestion) -> String {
    let daemons = match question.what {
        CephDaemons::Mon => "mon",
        CephDaemons::Osd => "osd",
        CephDaemons::Mds => "mds",
    };
    format!(
        "Run `quorate check` again, or ask Ceph yourself: `{}` (it stops nothing). \
         Go on only if Ceph agrees; if it does not answer, check `ceph -s`.",
        shell!("ceph {} ok-to-stop", daemons).args(&question.ids)
    )
}

/// Returns what the operator can do when Ceph refuses to stop these daemons.
fn remedy_for_refusal(what: CephDaemons) -> &'static str {
    match what {
        CephDaemons::Mon => {
            "Bring the other monitors into the quorum (`ceph quorum_status`), or create one more on another node: `pveceph mon create`."
        }
        CephDaemons::Osd => {
            "Check `ceph -s`. Start the OSDs that are down, and wait until all placement groups are active+clean. \
             `noout` does not help. A pool whose size equals its min_size cannot lose any OSD (`ceph osd pool ls \
             detail`)."
        }
        CephDaemons::Mds => "Start a standby on another node, or create one: `pveceph mds create`.",
    }
}

/// Warns if no manager would be left. A manager holds no data, and a standby takes over by itself.
/// Without any, Ceph has no statistics and cannot answer ok-to-stop.
fn last_manager_warning(case: &Case<'_>, listing: &DaemonList<'_>) -> Option<Reason> {
    let nodes = &case.request.nodes;
    if !listing.are_all_managers_on(nodes) {
        return None;
    }
    let sentence = Text::new(
        format!("{} runs the only Ceph manager", enumerated(nodes)),
        "without it Ceph has no statistics, and cannot say if OSDs are safe to stop",
    );
    let reason = Reason::warning(ReasonKind::CephManager, case.subject(), sentence);
    Some(reason.remedy("Run `pveceph mgr create` on another node."))
}

//! Checks whether the targets' Ceph daemons can stop. Only Ceph knows, and it must be asked at that
//! moment. [`ceph_asking`] lists the questions, the scene carries the answers, and this module
//! judges them.
//!
//! A network change is judged like a reboot, because unreachable daemons are as lost as stopped
//! ones.

mod answers;
mod daemons;
mod health;
mod networks;

use std::collections::BTreeSet;

use crate::scene::{CephAnswer, CephDaemons, CephQuestion};
use crate::text::Text;
use answers::{AnswerState, FAMILY, age_ms, askable, latest_answer};
pub use answers::{CephQuestions, MAX_DAEMONS, OLDEST_ANSWER_MS, ceph_asking};
use daemons::DaemonList;

use super::case::Case;
use super::verdict::{Reason, ReasonEvidence};
use crate::finding::Thing;
use crate::kind::ReasonKind;
use facts::ceph::OkToStop;
use facts::name::enumerated;
use facts::report::Facts as _;

/// The limit of placement groups named in a sentence.
const FEW_PGS: usize = 5;

/// Proof that no target has Ceph, or that Ceph allows all daemons there to stop.
#[derive(Debug)]
pub(super) struct MayStop(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<MayStop> {
    let mut fresh_nodes = case.fresh_nodes.iter();
    if fresh_nodes.all(|node| case.is_absent(node, FAMILY)) {
        return Some(MayStop(()));
    }
    let listing = DaemonList::from_case(case);
    let mut against: Vec<Reason> = unread(case).collect();
    against.extend(unlisted(case, &listing));
    let questions = listing.questions(&case.request.nodes);
    let all = questions.iter();
    let mut judged: Vec<Reason> = all.map(|question| judged(case, question)).collect();
    if !case.request.things.is_empty() {
        judged.extend(networks::evaluate(case, &listing));
    }
    let is_enough = against.is_empty() && judged.iter().all(|it| it.kind == ReasonKind::CephOk);
    reasons.extend(against);
    reasons.extend(judged);
    reasons.extend(managers(case, &listing));
    if !questions.is_empty() {
        reasons.extend(health::evaluate(case));
    }
    is_enough.then_some(MayStop(()))
}

/// Reasons for reporting targets whose Ceph state is neither known nor known to be absent.
fn unread(case: &Case<'_>) -> impl Iterator<Item = Reason> {
    let targets = case.targets();
    let unread = targets.filter(|node| node.ceph().is_none() && !case.is_absent(node, FAMILY));
    unread.map(|node| {
        let name = node.name();
        let sentence = case.gap(node, FAMILY);
        let reason = Reason::missing(
            ReasonKind::CephNotAsked,
            Thing::Node(name.clone()),
            sentence,
        );
        reason.remedy(format!(
            "`quorate-agent snapshot` on {name} shows what the agent cannot read, and why."
        ))
    })
}

/// A reason if the daemon list is needed but incomplete: Ceph must be asked about all daemons. A
/// node that reports no Ceph has none unless the monitors list some. For a silent node the others
/// must supply the list, unless they have no Ceph either.
fn unlisted(case: &Case<'_>, listing: &DaemonList<'_>) -> Option<Reason> {
    if listing.is_whole {
        return None;
    }
    let is_reported = case.fresh_nodes.iter().any(|node| node.ceph().is_some());
    let is_denied = || {
        case.fresh_nodes
            .iter()
            .any(|node| case.is_absent(node, FAMILY))
    };
    let is_somewhere = is_reported || !is_denied();
    let is_here = case.targets().any(|node| node.ceph().is_some());
    let is_unseen = case.silent_targets().next().is_some() || !case.request.things.is_empty();
    let is_needed = is_here || (is_unseen && is_somewhere);
    if !is_needed {
        return None;
    }
    let names = case.request.names();
    let why = listing.gap.as_deref().unwrap_or("no node reports them");
    let sentence = Text::new(format!("the Ceph daemons on {names} are unknown"), why);
    let reason = Reason::missing(ReasonKind::CephNotAsked, subject(case), sentence);
    Some(reason.remedy(
        "`ceph node ls` lists them. `quorate-agent snapshot` on a Ceph node shows what the agent cannot read.",
    ))
}

/// Judges the answer to one question. A yes is a note; anything else prevents a GO.
fn judged(case: &Case<'_>, question: &CephQuestion) -> Reason {
    let names = case.request.names();
    // Proxmox names a monitor or an MDS after its node.
    let daemons = if question.ids.iter().map(String::as_str).eq(case
        .request
        .nodes
        .iter()
        .map(facts::name::NodeName::as_str))
    {
        question.to_string()
    } else {
        format!("{question} on {names}")
    };
    let missing = |kind, why: String| {
        let sentence = Text::new(
            format!("Ceph has not confirmed that {question} can stop"),
            why,
        );
        Reason::missing(kind, subject(case), sentence).remedy(by_hand(question))
    };
    if question.ids.len() > MAX_DAEMONS {
        let why = format!(
            "{} daemons are too many for one check; the limit is {MAX_DAEMONS}",
            question.ids.len()
        );
        let text = Text::new(
            format!("Ceph was not asked about the daemons on {names}"),
            why,
        );
        return Reason::missing(ReasonKind::CephNotAsked, subject(case), text)
            .remedy(by_hand(question));
    }
    match latest_answer(case.scene, question) {
        AnswerState::NotAsked => {
            let why = match askable(case).next() {
                Some(_) => "it was not asked yet (ok-to-stop)",
                None => "no other node with Ceph can ask it",
            };
            missing(ReasonKind::CephNotAsked, why.to_owned())
        }
        AnswerState::None(why) => missing(ReasonKind::CephNoAnswer, why),
        AnswerState::No(answer, reply) => {
            let sentence = Text::new(
                format!("Ceph says that {daemons} cannot stop now"),
                words(reply),
            );
            let (remedy, undo) = way_out(question.what);
            let reason = Reason::blocker(ReasonKind::CephNotOk, subject(case), sentence);
            let reason = reason.seen([evidence(case, answer, "not ok to stop")]);
            reason.remedy(remedy).undo(undo)
        }
        AnswerState::Yes(answer) => {
            let sentence = match question.what {
                CephDaemons::Mon => format!("Ceph keeps its own quorum without {daemons}").into(),
                CephDaemons::Osd => Text::new(
                    format!("Ceph I/O goes on without {daemons}"),
                    "redundancy is lower meanwhile",
                ),
                CephDaemons::Mds => format!("CephFS stays available without {daemons}").into(),
            };
            let reason = Reason::note(ReasonKind::CephOk, subject(case), sentence);
            reason.seen([evidence(case, answer, "ok to stop")])
        }
    }
}

fn subject(case: &Case<'_>) -> Thing {
    let mut nodes = case.request.nodes.iter();
    match (nodes.next(), nodes.next()) {
        (Some(node), None) => Thing::Node(node.clone()),
        _ => Thing::Cluster,
    }
}

fn evidence(case: &Case<'_>, answer: &CephAnswer, words: &str) -> ReasonEvidence {
    ReasonEvidence {
        node: answer.node.clone(),
        family: FAMILY,
        words: format!("{}: {words}", answer.question),
        age_ms: age_ms(case.scene, answer),
    }
}

/// Ceph's explanation, and the placement groups that would block I/O.
fn words(reply: &OkToStop) -> String {
    let text = Some(reply.text.trim().to_owned()).filter(|text| !text.is_empty());
    // A group can be listed twice: as inactive now, and as becoming inactive.
    let groups: BTreeSet<&str> = reply.inactive_pgs.iter().map(String::as_str).collect();
    let few: Vec<&str> = groups.iter().copied().take(FEW_PGS).collect();
    let more = match groups.len() - few.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let groups = (!few.is_empty()).then(|| {
        format!(
            "placement groups that would block I/O: {}{more}",
            few.join(", ")
        )
    });
    let words: Vec<String> = text.into_iter().chain(groups).collect();
    if words.is_empty() {
        return "it does not say why".to_owned();
    }
    words.join("; ")
}

/// A remedy with the read-only command that asks the same question.
fn by_hand(question: &CephQuestion) -> String {
    let daemons = match question.what {
        CephDaemons::Mon => "mon",
        CephDaemons::Osd => "osd",
        CephDaemons::Mds => "mds",
    };
    let ids: Vec<&str> = question.ids.iter().map(String::as_str).collect();
    format!(
        "Run `quorate check` again, or ask Ceph yourself: `ceph {daemons} ok-to-stop {}` (it stops nothing). \
         Go on only if Ceph agrees; if it does not answer, check `ceph -s`.",
        ids.join(" ")
    )
}

/// The remedy for a refusal, and its undo.
fn way_out(what: CephDaemons) -> (&'static str, &'static str) {
    match what {
        CephDaemons::Mon => (
            "Bring the other monitors into the quorum (`ceph quorum_status`), or create one more on another node: `pveceph mon create`.",
            "`pveceph mon destroy NODE` removes the one that was created.",
        ),
        CephDaemons::Osd => (
            "Check `ceph -s`. Start the OSDs that are down, and wait until all placement groups are active+clean. \
             `noout` does not help. A pool whose size equals its min_size cannot lose any OSD (`ceph osd pool ls \
             detail`).",
            "Nothing to undo.",
        ),
        CephDaemons::Mds => (
            "Start a standby on another node, or create one: `pveceph mds create`.",
            "`pveceph mds destroy NAME` removes the one that was created.",
        ),
    }
}

/// Warns if no manager would be left. A manager holds no data, and a standby takes over by itself.
/// Without any, Ceph has no statistics and cannot answer ok-to-stop.
fn managers(case: &Case<'_>, listing: &DaemonList<'_>) -> Option<Reason> {
    let nodes = &case.request.nodes;
    if !listing.takes_all_managers(nodes) {
        return None;
    }
    let sentence = Text::new(
        format!("{} runs the only Ceph manager", enumerated(nodes)),
        "without it Ceph has no statistics, and cannot say if OSDs are safe to stop",
    );
    let reason = Reason::warning(ReasonKind::CephManager, subject(case), sentence);
    Some(
        reason
            .remedy("Run `pveceph mgr create` on another node.")
            .undo("`pveceph mgr destroy NODE` removes it."),
    )
}

//! What Ceph is asked for a verdict, and what it said. Whoever asks brings the answers with their age; what they are worth is
//! judged here, by the daemons that there are now.

use std::collections::BTreeSet;

use super::daemons::DaemonList;
use crate::gate::Request;
use crate::gate::case::Case;
use crate::scene::{CephAnswer, CephQuestion, Scene};
use facts::ceph::OkToStop;
use facts::name::NodeName;
use facts::report::{Facts as _, Family};

/// An answer that is older says nothing of now. It is less than a verdict is valid for: nobody acts on what is older than
/// both together.
pub const OLDEST_ANSWER_MS: u64 = 20_000;
/// An agent asks about no more of a kind at once.
pub const MOST_DAEMONS: usize = 64;

/// The questions to Ceph for one verdict, and the nodes that can answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CephQuestions {
    pub questions: Vec<CephQuestion>,
    /// Nodes that stay, are heard and tell of Ceph; by name.
    pub of: Vec<NodeName>,
}

/// What must be asked before [`crate::gate::check`] can say GO; `None` where there is nothing to ask, or nobody.
pub fn ceph_asking(scene: &Scene<'_>, request: &Request) -> Option<CephQuestions> {
    let case = Case::new(scene, request, false);
    let mut questions = DaemonList::from_case(&case).questions(&request.nodes);
    questions.retain(|question| question.ids.len() <= MOST_DAEMONS);
    let of: Vec<NodeName> = askable(&case).cloned().collect();
    (!questions.is_empty() && !of.is_empty()).then_some(CephQuestions { questions, of })
}

pub(super) fn askable<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a NodeName> {
    let tell = case.others().filter(|node| node.ceph().is_some());
    tell.map(|node| node.name())
}

/// The worth of an answer for exactly this question at this moment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AnswerState<'a> {
    Yes(&'a CephAnswer),
    No(&'a CephAnswer, &'a OkToStop),
    /// Nobody asked.
    NotAsked,
    /// There is no answer that counts, and why.
    None(String),
}

/// The youngest answer to this question.
pub(super) fn latest_answer<'a>(scene: &Scene<'a>, question: &CephQuestion) -> AnswerState<'a> {
    let answers = scene.ceph_answers.iter();
    let to_this = answers.filter(|answer| answer.question == *question);
    let Some(answer) = to_this.max_by_key(|answer| answer.asked_at_ms) else {
        return AnswerState::NotAsked;
    };
    let node = &answer.node;
    let age_ms = scene.now.mono_ms.checked_sub(answer.asked_at_ms);
    if age_ms.is_none_or(|age_ms| age_ms > OLDEST_ANSWER_MS) {
        return AnswerState::None(format!(
            "the answer from {node} is older than {} s",
            OLDEST_ANSWER_MS / 1_000
        ));
    }
    let said = match &answer.said {
        Ok(said) => said,
        Err(why) => return AnswerState::None(why.clone()),
    };
    let ids: BTreeSet<String> = said.ids.iter().cloned().collect();
    let is_other = said.what != question.what.kind();
    match said.ok {
        _ if is_other || (!ids.is_empty() && ids != question.ids) => {
            AnswerState::None(format!("the answer from {node} is about other daemons"))
        }
        // A no need not name whom it is about; a yes that does not is none.
        Some(false) => AnswerState::No(answer, said),
        Some(true) if ids.is_empty() => {
            AnswerState::None(format!("the answer from {node} names no daemon"))
        }
        Some(true) => AnswerState::Yes(answer),
        None if said.text.is_empty() => {
            AnswerState::None(format!("asked on {node}, Ceph says neither yes nor no"))
        }
        None => AnswerState::None(format!("asked on {node}, Ceph cannot say: {}", said.text)),
    }
}

/// How old the answer is, for those who quote it.
pub(super) fn age_ms(scene: &Scene<'_>, answer: &CephAnswer) -> u64 {
    scene.now.mono_ms.saturating_sub(answer.asked_at_ms)
}

pub(super) const FAMILY: Family = Family::Ceph;

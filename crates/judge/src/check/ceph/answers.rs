//! The `ok-to-stop` questions that Ceph must answer for a verdict, and its answers. The caller
//! supplies the answers with their age. This module checks them against the current daemons.

use std::collections::{BTreeMap, BTreeSet};

use super::daemons::DaemonList;
use crate::check::Request;
use crate::check::case::Case;
use crate::check::reload::outage;
use crate::scene::{CephAnswer, CephQuestion, Scene};
use facts::name::NodeName;
use facts::proxmox::ceph::OkToStop;
use facts::report::{Facts as _, Family};
use health::cluster::ConnectionState;

/// The maximum age of a usable answer from Ceph. A verdict stays valid for longer than this, so an
/// answer can be acted on until it is as old as both times together.
pub const OLDEST_ANSWER_MS: u64 = 20_000;
/// The maximum number of daemons of one kind in a single question to Ceph.
pub const MAX_DAEMONS: usize = 64;

/// The questions to Ceph for one verdict, and the nodes that can answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CephQuestions {
    pub questions: Vec<CephQuestion>,
    /// The reporting nodes that reach Ceph, sorted by name. A yes needs two of them, if there are two.
    pub of: Vec<NodeName>,
}

/// The questions to ask before [`crate::check::check`] can say GO. `None` if there are none, or if
/// no node can answer.
pub fn ceph_questions(scene: &Scene<'_>, request: &Request) -> Option<CephQuestions> {
    let case = Case::new(scene, &[], request, false);
    let mut questions = DaemonList::from_case(&case).questions(&outage(&case).nodes);
    questions.retain(|question| question.ids.len() <= MAX_DAEMONS);
    let of: Vec<NodeName> = nodes_with_ceph(&case).cloned().collect();
    (!questions.is_empty() && !of.is_empty()).then_some(CephQuestions { questions, of })
}

pub(super) fn nodes_with_ceph<'a>(case: &'a Case<'_>) -> impl Iterator<Item = &'a NodeName> {
    let ceph_nodes = case.fresh_nodes.iter().filter(|node| node.ceph().is_some());
    ceph_nodes.map(|node| node.name())
}

/// The meaning of one node's answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AnswerState<'a> {
    Yes,
    No(&'a OkToStop),
    /// The answer is unusable, for the given reason.
    None(String),
}

/// Each node's newest answer to this question. The answers of revoked nodes are left out.
pub(super) fn latest_answers<'a>(
    scene: &Scene<'a>,
    question: &CephQuestion,
) -> Vec<&'a CephAnswer> {
    let mut by_node: BTreeMap<&NodeName, &CephAnswer> = BTreeMap::new();
    for answer in scene.ceph_answers {
        if answer.question != *question {
            continue;
        }

        let node = scene.cluster.nodes.get(&answer.node);
        let is_revoked = node.is_some_and(|node| node.seen.connection == ConnectionState::Revoked);
        let known = by_node.get(&answer.node);
        if !is_revoked && known.is_none_or(|known| known.asked_at_ms <= answer.asked_at_ms) {
            by_node.insert(&answer.node, answer);
        }
    }
    by_node.into_values().collect()
}

/// Reads a node's `ok-to-stop` answer as yes or no. An answer that is too old, unclear or about
/// other daemons is unusable.
pub(super) fn interpret_answer<'a>(scene: &Scene<'_>, answer: &'a CephAnswer) -> AnswerState<'a> {
    let question = &answer.question;
    let node = &answer.node;
    let age_ms = scene.now.mono_ms.checked_sub(answer.asked_at_ms);
    if age_ms.is_none_or(|age_ms| age_ms > OLDEST_ANSWER_MS) {
        return AnswerState::None(format!(
            "the answer from {node} is older than {} s",
            OLDEST_ANSWER_MS / 1_000
        ));
    }

    let reply = match &answer.said {
        Ok(reply) => reply,
        Err(why) => return AnswerState::None(why.clone()),
    };

    let ids: BTreeSet<String> = reply.ids.iter().cloned().collect();
    let is_other = reply.what != question.what.kind();
    match reply.ok {
        _ if is_other || (!ids.is_empty() && ids != question.ids) => {
            AnswerState::None(format!("the answer from {node} is about other daemons"))
        }
        // A no counts even if it names no daemons. A yes does not.
        Some(false) => AnswerState::No(reply),
        Some(true) if ids.is_empty() => {
            AnswerState::None(format!("the answer from {node} names no daemon"))
        }
        Some(true) => AnswerState::Yes,
        None if reply.text.is_empty() => {
            AnswerState::None(format!("asked on {node}, Ceph says neither yes nor no"))
        }
        None => AnswerState::None(format!("asked on {node}, Ceph cannot say: {}", reply.text)),
    }
}

pub(super) const FAMILY: Family = Family::Ceph;

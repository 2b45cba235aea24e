//! Queries Ceph before a verdict that depends on it.
//!
//! Each question goes to two nodes, and to more if they fail or disagree. The queries run outside
//! the keeper, so they do not block it. The answers are attached to the request, each with the time
//! of its query, and the check compares them with the daemons that exist when it judges. A cluster
//! without Ceph has no delay.
//!
//! A node reports Ceph's state anew before it says yes. So two yeses bring the two newest readings.

pub(crate) mod shown;

use std::time::Duration;

use facts::name::NodeName;
use facts::proxmox::ceph::OkToStop;
use facts::report::Family;
use health::cluster::witness::NEEDED;
use judge::check::{
    Action, CephAnswer, CephDaemons, CephQuestion, CephQuestions, OLDEST_ANSWER_MS, Request,
    ceph_questions,
};
use proto::v1;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout, timeout_at};

use crate::cluster::keeper::fresh_answers::CachedAnswers;
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::view::ClusterView;

/// After this time without an answer, one more node is asked. The slow ones can still answer.
const NEXT_NODE_AFTER: Duration = Duration::from_secs(3);
/// The timeout for all nodes, including the wait behind other queries. The CLI waits 10 s.
const ALL_NODES: Duration = Duration::from_secs(7);
/// The most nodes that one question goes to.
const MAX_NODES: usize = 4;
/// How long answers are reused for the same question. This keeps a caller that polls below the
/// agents' rate limit.
const SHARED_MS: u64 = 3_000;
/// The most cached answers per kind of daemon.
const MAX_CACHED: usize = 32;

const _: () = assert!(
    SHARED_MS + ALL_NODES.as_secs() * 1_000 < OLDEST_ANSWER_MS,
    "what is shared must still count when it is judged"
);

/// Which answers of other callers can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reuse {
    /// Those of a query that is running, or ended within [`SHARED_MS`].
    Recent,
    /// Only those of a query that began after this request arrived.
    Never,
}

/// Runs Ceph's `ok-to-stop` for the daemons that the request takes down. The result is empty if
/// there are none.
pub(crate) async fn ask_ok_to_stop(
    keeper: &Keeper,
    request: &Request,
    reuse: Reuse,
) -> Vec<CephAnswer> {
    let Some(asking) = questions_for(keeper, request).await else {
        return Vec::new();
    };

    let mut asked = JoinSet::new();
    for (nth, question) in asking.questions.into_iter().enumerate() {
        // Spread the questions over the nodes, because each node answers them sequentially.
        let nodes = asking.of.iter().cycle().skip(nth * NEEDED);
        let of: Vec<NodeName> = nodes
            .take(MAX_NODES.min(asking.of.len()))
            .cloned()
            .collect();
        let keeper = keeper.clone();
        asked.spawn(async move { ask_or_reuse(&keeper, question, &of, reuse).await });
    }

    let mut answers = Vec::new();
    while let Some(done) = asked.join_next().await {
        match done {
            Ok(of_question) => answers.extend(of_question),
            Err(error) => tracing::error!("a query to Ceph was aborted: {error}"),
        }
    }
    answers
}

/// Has two nodes report Ceph's state anew, for a decision that needs no `ok-to-stop`. If they fail,
/// the last readings count.
pub(crate) async fn refresh_state(keeper: &Keeper, reuse: Reuse) {
    // Any question brings the state.
    let all = Request::of_nodes(keeper.view().nodes.keys().cloned(), Action::Reboot);
    if let Some(mut asking) = questions_for(keeper, &all).await
        && let Some(question) = asking.questions.into_iter().next()
    {
        asking.of.truncate(MAX_NODES);
        ask_or_reuse(keeper, question, &asking.of, reuse).await;
    }
}

/// Returns the `ok-to-stop` questions that the request needs, and the nodes that can answer them.
async fn questions_for(keeper: &Keeper, request: &Request) -> Option<CephQuestions> {
    let view = keeper.view();
    if !may_have_ceph(&view) {
        return None;
    }
    let (now, request) = (keeper.now(), request.clone());
    let asking = spawn_blocking(move || ceph_questions(&view.scene(now), &request));
    // On failure, Ceph is not queried, and the verdict says so.
    asking.await.ok().flatten()
}

/// Whether any node reports something other than that Ceph is absent.
fn may_have_ceph(view: &ClusterView) -> bool {
    view.nodes
        .values()
        .filter_map(|node| node.facts.get(&Family::Ceph))
        .any(|held| *held.fact != Family::Ceph.absent())
}

/// Returns the answers to one question, from the cache if `reuse` allows it.
async fn ask_or_reuse(
    keeper: &Keeper,
    question: CephQuestion,
    of: &[NodeName],
    reuse: Reuse,
) -> Vec<CephAnswer> {
    let (came_ms, until) = (keeper.now().mono_ms, Instant::now() + ALL_NODES);
    let cache = keeper.answer_cache().ceph_answers(question.what);
    let Ok(mut cache) = timeout_at(until, cache.lock()).await else {
        let timed_out = |node: &NodeName| CephAnswer {
            question,
            node: node.clone(),
            asked_at_ms: keeper.now().mono_ms,
            said: Err("timed out waiting for other queries to Ceph".to_owned()),
        };
        return Vec::from_iter(of.first().map(timed_out));
    };

    let now_ms = keeper.now().mono_ms;
    cache.retain(|cached| now_ms.saturating_sub(cached.done_ms) <= SHARED_MS);
    if let Some(cached) = cache.iter().find(|cached| cached.question == question) {
        let is_usable = match reuse {
            Reuse::Never => cached.began_ms > came_ms,
            // One failure must not turn all checks of the next seconds into UNKNOWN.
            Reuse::Recent => cached.done_ms > came_ms || is_conclusive(&cached.answers),
        };
        if is_usable {
            return cached.answers.clone();
        }
    }

    let answers = ask_until_agreed(keeper, &question, of, until).await;
    cache.retain(|cached| cached.question != question);
    if cache.len() >= MAX_CACHED {
        cache.remove(0);
    }
    cache.push(CachedAnswers {
        question,
        began_ms: now_ms,
        done_ms: keeper.now().mono_ms,
        answers: answers.clone(),
    });
    answers
}

/// Asks nodes until two give the same answer. Returns all answers and failures.
async fn ask_until_agreed(
    keeper: &Keeper,
    question: &CephQuestion,
    of: &[NodeName],
    until: Instant,
) -> Vec<CephAnswer> {
    let (mut answers, mut running) = (Vec::new(), JoinSet::new());
    let (mut unasked, mut slow) = (of.iter(), 0);
    while agreeing_count(&answers) < NEEDED {
        let wanted = (NEEDED + slow).saturating_sub(agreeing_count(&answers) + running.len());
        for node in unasked.by_ref().take(wanted) {
            running.spawn(ask_node(
                keeper.clone(),
                question.clone(),
                node.clone(),
                until,
            ));
        }
        match timeout(NEXT_NODE_AFTER, running.join_next()).await {
            Ok(None) => break,
            Ok(Some(Ok(answer))) => answers.push(answer),
            Ok(Some(Err(error))) => tracing::error!("a query to Ceph was aborted: {error}"),
            Err(_) => slow += 1,
        }
    }
    answers
}

/// Whether enough nodes agree, or none has failed.
fn is_conclusive(answers: &[CephAnswer]) -> bool {
    agreeing_count(answers) >= NEEDED || answers.iter().all(|answer| answer.said.is_ok())
}

/// Returns the size of the largest group of equal answers.
fn agreeing_count(answers: &[CephAnswer]) -> usize {
    let replies = Vec::from_iter(
        answers
            .iter()
            .filter_map(|answer| answer.said.as_ref().ok()),
    );

    let mut largest = 0;
    for reply in &replies {
        let equal = replies.iter().filter(|other| other.ok == reply.ok).count();
        largest = largest.max(equal);
    }
    largest
}

async fn ask_node(
    keeper: Keeper,
    question: CephQuestion,
    node: NodeName,
    until: Instant,
) -> CephAnswer {
    let asked_at_ms = keeper.now().mono_ms;
    let said = match timeout_at(until, keeper.ask(&node, ok_to_stop_probe(&question))).await {
        Ok(Ok(json)) => serde_json::from_str::<OkToStop>(&json)
            .map_err(|error| format!("cannot read the answer of {node}: {error}")),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("the Ceph query via {node} timed out")),
    };
    CephAnswer {
        question,
        node,
        asked_at_ms,
        said,
    }
}

fn ok_to_stop_probe(question: &CephQuestion) -> v1::probe::Question {
    let kind = match question.what {
        CephDaemons::Mon => v1::ceph_ok_to_stop::Kind::Mon,
        CephDaemons::Osd => v1::ceph_ok_to_stop::Kind::Osd,
        CephDaemons::Mds => v1::ceph_ok_to_stop::Kind::Mds,
    };
    v1::probe::Question::CephOkToStop(v1::CephOkToStop {
        kind: kind.into(),
        ids: question.ids.iter().cloned().collect(),
    })
}

#[cfg(test)]
mod tests;

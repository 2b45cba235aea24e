//! Queries Ceph before a verdict that depends on it.
//!
//! The queries go to nodes that stay up. They run outside the keeper, so they do not block it. The
//! answers are attached to the request, each with the time of its query, and the gate compares them
//! with the daemons that exist when it judges. A cluster without Ceph has no delay.

use std::time::Duration;

use facts::ceph::OkToStop;
use facts::name::NodeName;
use facts::report::Family;
use model::gate::{
    CephAnswer, CephDaemons, CephQuestion, CephQuestions, OLDEST_ANSWER_MS, Request, ceph_asking,
};
use proto::v1;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout, timeout_at};

use crate::declarations::Declarations;
use crate::keeper::handle::Keeper;
use crate::keeper::view::ClusterView;

/// The timeout for one node. Its agent gives `ceph` 3 s to find a monitor.
const ONE_NODE: Duration = Duration::from_secs(4);
/// The timeout for all nodes, including the wait behind other queries. The CLI waits 10 s.
const ALL_NODES: Duration = Duration::from_secs(7);
/// How long an answer is reused for the same question. An agent answers six queries of a kind per
/// minute.
const SHARED_MS: u64 = 10_000;
/// How long a failure is reused, for the callers that queued behind it.
const NONE_SHARED_MS: u64 = 2_000;
/// The most cached answers per kind of daemon.
const MAX_CACHED: usize = 32;

const _: () = assert!(
    SHARED_MS + ALL_NODES.as_secs() * 1_000 < OLDEST_ANSWER_MS,
    "what is shared must still count when it is judged"
);

/// Returns Ceph's answers for this request. The result is empty if there is nothing to ask.
pub(crate) async fn answers(
    keeper: &Keeper,
    declared: &Declarations,
    request: &Request,
) -> Vec<CephAnswer> {
    let Some(asking) = asking(keeper, declared, request).await else {
        return Vec::new();
    };
    let mut asked = JoinSet::new();
    for (nth, question) in asking.questions.into_iter().enumerate() {
        // Spread the questions over the nodes, because each node answers them sequentially.
        let Some(of) = Candidates::choose(&asking.of, nth) else {
            continue;
        };
        let keeper = keeper.clone();
        asked.spawn(async move { answer(&keeper, question, &of).await });
    }
    let mut answers = Vec::new();
    while let Some(done) = asked.join_next().await {
        match done {
            Ok(answer) => answers.push(answer),
            Err(error) => tracing::error!("a query to Ceph was aborted: {error}"),
        }
    }
    answers
}

/// The node to ask, and a fallback. Any node would give the same answer.
struct Candidates {
    first: NodeName,
    second: Option<NodeName>,
}

impl Candidates {
    fn choose(nodes: &[NodeName], nth: usize) -> Option<Self> {
        let mut from = nodes.iter().cycle().skip(nth);
        let first = from.next()?.clone();
        let second = from.next().filter(|second| **second != first).cloned();
        Some(Self { first, second })
    }
}

async fn asking(
    keeper: &Keeper,
    declared: &Declarations,
    request: &Request,
) -> Option<CephQuestions> {
    let view = keeper.view();
    if !may_have_ceph(&view) {
        return None;
    }
    let (now, declared, request) = (keeper.now(), declared.clone(), request.clone());
    let asking = spawn_blocking(move || ceph_asking(&declared.scene(&view.seen, now), &request));
    // If this fails, nothing is asked and the verdict reports that.
    asking.await.ok().flatten()
}

fn may_have_ceph(view: &ClusterView) -> bool {
    let ceph = view
        .nodes
        .values()
        .filter_map(|node| node.facts.get(&Family::Ceph));
    let mut facts = ceph.map(|aged| &aged.fact);
    facts.any(|fact| **fact != Family::Ceph.absent())
}

async fn answer(keeper: &Keeper, question: CephQuestion, of: &Candidates) -> CephAnswer {
    let until = Instant::now() + ALL_NODES;
    let Ok(mut kept) = timeout_at(until, keeper.answer_cache().of_ceph(question.what).lock()).await
    else {
        let why = "timed out waiting for other queries to Ceph";
        return none(keeper, question, of.first.clone(), why.to_owned());
    };
    let now_ms = keeper.now().mono_ms;
    kept.retain(|answer| is_shared(answer, now_ms));
    if let Some(same) = kept.iter().find(|answer| answer.question == question) {
        return same.clone();
    }
    let answer = ask(keeper, question, of, until).await;
    if kept.len() >= MAX_CACHED {
        kept.remove(0);
    }
    kept.push(answer.clone());
    answer
}

fn is_shared(answer: &CephAnswer, now_ms: u64) -> bool {
    let limit_ms = if answer.said.is_ok() {
        SHARED_MS
    } else {
        NONE_SHARED_MS
    };
    now_ms.saturating_sub(answer.asked_at_ms) <= limit_ms
}

/// Asks the candidates in turn until one gives a clear yes or no.
async fn ask(
    keeper: &Keeper,
    question: CephQuestion,
    of: &Candidates,
    until: Instant,
) -> CephAnswer {
    let (mut unclear, mut why) = (None, Vec::new());
    for node in std::iter::once(&of.first).chain(&of.second) {
        let asked_at_ms = keeper.now().mono_ms;
        let within = ONE_NODE.min(until.saturating_duration_since(Instant::now()));
        let reply = match timeout(within, keeper.ask(node, probe(&question))).await {
            Ok(Ok(json)) => serde_json::from_str::<OkToStop>(&json)
                .map_err(|error| format!("cannot read the answer of {node}: {error}")),
            Ok(Err(none)) => Err(none.to_string()),
            Err(_) => Err(format!("the Ceph query via {node} timed out")),
        };
        match reply {
            Err(reason) => why.push(reason),
            Ok(reply) => {
                let is_clear = reply.ok.is_some();
                let answer = CephAnswer {
                    question: question.clone(),
                    node: node.clone(),
                    asked_at_ms,
                    said: Ok(reply),
                };
                if is_clear {
                    return answer;
                }
                unclear = Some(answer);
            }
        }
    }
    unclear.unwrap_or_else(|| none(keeper, question, of.first.clone(), why.join("; ")))
}

fn none(keeper: &Keeper, question: CephQuestion, node: NodeName, why: String) -> CephAnswer {
    CephAnswer {
        question,
        node,
        asked_at_ms: keeper.now().mono_ms,
        said: Err(why),
    }
}

fn probe(question: &CephQuestion) -> v1::probe::Question {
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

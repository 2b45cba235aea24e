//! Tests of the `/etc/pve` check with simulated agents, in virtual time.

use expect_test::expect;
use facts::read_error::ReadError;
use facts::report::Family::Members;
use judge::gate::ReasonKind;
use proto::v1::agent_message::Message as FromAgent;
use proto::v1::collector_message::Message;
use proto::v1::{self, probe_answer::Answer};

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::keeper::state::LeaseRequest;
use crate::keeper::tests::actor::{Agent, begin, keeper};
use crate::keeper::view::ClusterView;
use crate::ledger::testing::Memory;

/// Connects an agent that has read the member list and always gives `answer`. Returns a counter of
/// the questions that it receives.
pub(crate) async fn agent(
    keeper: &Keeper,
    node: &'static str,
    answer: Option<Answer>,
) -> Arc<AtomicU64> {
    let mut agent = Agent::connect(keeper, node).await;
    let known = v1::Known {
        json: r#"{"nodes":[]}"#.to_owned(),
        at_unix_ms: 1_700_000_000_000,
        problems: vec![],
    };
    let report = v1::Report {
        revision: 1,
        facts: vec![v1::Fact {
            family: v1::Family::Members.into(),
            read_at_boottime_ms: 1,
            state: Some(v1::fact::State::Known(known)),
        }],
    };
    agent.send(FromAgent::Report(report)).await;
    let name = NodeName::new(node).unwrap();
    let mut views = keeper.views();
    let has_reported = |view: &Arc<ClusterView>| view.nodes[&name].facts.contains_key(&Members);
    views.wait_for(has_reported).await.unwrap();
    let asked = Arc::<AtomicU64>::default();
    let counts = Arc::clone(&asked);
    tokio::spawn(async move {
        while let Ok(message) = agent.receive().await {
            let Message::Probe(v1::Probe { id, .. }) = message else {
                continue;
            };
            counts.fetch_add(1, Ordering::Relaxed);
            if answer.is_some() {
                let answer = answer.clone();
                let answer = v1::ProbeAnswer { id, answer };
                agent.send(FromAgent::ProbeAnswer(answer)).await;
            }
        }
    });
    asked
}

fn failed(error: ReadError) -> Option<Answer> {
    Some(Answer::Failed(error.into()))
}

#[tokio::test(start_paused = true)]
async fn new_pmxcfs_hang_is_detected_before_verdict() {
    let keeper = keeper(Arc::new(Memory::new()), None);
    agent(&keeper, "pve-01", Some(Answer::Json("true".to_owned()))).await;
    // Only the error's kind counts, not its text.
    agent(
        &keeper,
        "pve-02",
        failed(ReadError::other("it did not answer")),
    )
    .await;
    assert_eq!(find_hanging_pmxcfs(&keeper).await, []);
    agent(&keeper, "pve-03", failed(ReadError::timeout("any wording"))).await;
    agent(&keeper, "pve-04", None).await;
    let found = find_hanging_pmxcfs(&keeper).await;
    let mut sentences: Vec<String> = found.iter().map(|one| one.text.to_string()).collect();
    sentences.sort_unstable();
    expect![[r#"
        pmxcfs on pve-03 hangs, so do not reboot any node: /etc/pve would block everywhere, and HA would fence every node where it is active
        pve-04 does not answer at this moment: it may just have gone down"#]].assert_eq(&sentences.join("\n"));
    let mut subjects: Vec<String> = found.iter().map(|one| one.subject.to_string()).collect();
    subjects.sort();
    assert_eq!(subjects, ["pve-03", "pve-04"]);

    let asked = LeaseRequest::Begin(begin(ask_without_ceph(&keeper).await));
    let verdict = keeper.lease(asked).await.unwrap().verdict.unwrap();
    let going = verdict
        .reasons
        .iter()
        .filter(|one| one.kind == ReasonKind::NodeGoing);
    assert_eq!(going.count(), 2, "{verdict:?}");
}

#[tokio::test(start_paused = true)]
async fn queued_callers_share_one_answer() {
    let keeper = keeper(Arc::new(Memory::new()), None);
    agent(&keeper, "pve-01", None).await;
    let asked = agent(&keeper, "pve-02", Some(Answer::Json("true".to_owned()))).await;
    let first = tokio::spawn({
        let keeper = keeper.clone();
        async move { find_hanging_pmxcfs(&keeper).await }
    });
    tokio::time::sleep(Duration::from_millis(10)).await;
    let both = async { tokio::join!(find_hanging_pmxcfs(&keeper), find_hanging_pmxcfs(&keeper)) };
    let (one, other) = both.await;
    assert_eq!(first.await.unwrap(), one);
    assert_eq!(one, other);
    assert_eq!(asked.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn each_verdict_asks_its_nodes_to_log_in() {
    let keeper = keeper(Arc::new(Memory::new()), None);
    let target = agent(&keeper, "pve-01", None).await;
    let other = agent(&keeper, "pve-02", None).await;

    for count in 1..=2 {
        check_guests(&keeper, |node| node.as_str() == "pve-01").await;
        assert_eq!(target.load(Ordering::Relaxed), count);
    }
    assert_eq!(other.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn guests_that_are_read_too_late_are_reported() {
    let keeper = keeper(Arc::new(Memory::new()), None);
    agent(&keeper, "pve-01", Some(Answer::Json("true".to_owned()))).await;
    agent(&keeper, "pve-02", Some(Answer::Json("false".to_owned()))).await;

    let late = check_guests(&keeper, |_| true).await;
    assert_eq!(late, [NodeName::new("pve-02").unwrap()]);
}

//! Tests of the `/etc/pve` check with simulated agents, in virtual time.

use expect_test::expect;
use facts::report::Family::Members;
use facts::report::read_error::ReadError;
use judge::check::ReasonKind;
use proto::v1::agent_message::Message as FromAgent;
use proto::v1::collector_message::Message;
use proto::v1::{self, probe_answer::Answer};

use std::sync::{Arc, Mutex};

use super::*;
use crate::cluster::keeper::state::MaintenanceRequest;
use crate::cluster::keeper::tests::actor::{Agent, begin, keeper};
use crate::cluster::keeper::view::ClusterView;
use crate::store::ledger::testing::Memory;

type Questions = Arc<Mutex<Vec<Question>>>;

/// Connects an agent that has read the member list and always gives `answer`. Returns the
/// questions that it receives.
pub(crate) async fn agent(
    keeper: &Keeper,
    node: &'static str,
    answer: Option<Answer>,
) -> Questions {
    agent_with_logins(keeper, node, answer, "{}").await
}

async fn agent_with_logins(
    keeper: &Keeper,
    node: &'static str,
    answer: Option<Answer>,
    logins: &str,
) -> Questions {
    let mut agent = Agent::connect(keeper, node).await;
    let fact = |family: v1::Family, json: &str| v1::Fact {
        family: family.into(),
        read_at_boottime_ms: 1,
        state: Some(v1::fact::State::Known(v1::Known {
            json: json.to_owned(),
            at_unix_ms: 1_700_000_000_000,
            problems: vec![],
            format: 1,
        })),
    };
    let report = v1::Report {
        facts: vec![
            fact(v1::Family::Members, r#"{"nodes":[]}"#),
            fact(v1::Family::Logins, logins),
        ],
    };
    agent.send(FromAgent::Report(report)).await;
    let name = NodeName::new(node).unwrap();
    let mut views = keeper.views();
    let has_reported = |view: &Arc<ClusterView>| view.nodes[&name].facts.contains_key(&Members);
    views.wait_for(has_reported).await.unwrap();
    let asked = Questions::default();
    let questions = Arc::clone(&asked);
    tokio::spawn(async move {
        while let Ok(message) = agent.receive().await {
            let Message::Probe(v1::Probe { id, question }) = message else {
                continue;
            };
            questions.lock().unwrap().extend(question);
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
    let keeper = keeper(Arc::new(Memory::new()));
    agent(&keeper, "pve-01", Some(Answer::Json("true".to_owned()))).await;
    // Only the error's kind counts, not its text.
    agent(
        &keeper,
        "pve-02",
        failed(ReadError::other("it did not answer")),
    )
    .await;
    assert_eq!(check_etc_pve(&keeper).await.hanging, [].into());
    agent(&keeper, "pve-03", failed(ReadError::timeout("any wording"))).await;
    agent(&keeper, "pve-04", None).await;
    let found = ask_without_ceph(&keeper)
        .await
        .add_to_findings(&Arc::default());
    let mut sentences: Vec<String> = found.iter().map(|one| one.news.to_string()).collect();
    sentences.sort_unstable();
    expect![[r#"
        pmxcfs on pve-03 hangs
        pve-04 does not answer at this moment"#]]
    .assert_eq(&sentences.join("\n"));
    let mut subjects: Vec<String> = found.iter().map(|one| one.subject.to_string()).collect();
    subjects.sort();
    assert_eq!(subjects, ["pve-03", "pve-04"]);

    let asked = MaintenanceRequest::Begin(begin(ask_without_ceph(&keeper).await));
    let verdict = keeper.maintenance(asked).await.unwrap().verdict.unwrap();
    let going = verdict
        .reasons
        .iter()
        .filter(|one| one.kind == ReasonKind::NodeGoing);
    assert_eq!(going.count(), 2, "{verdict:?}");
}

#[tokio::test(start_paused = true)]
async fn queued_callers_share_one_answer() {
    let keeper = keeper(Arc::new(Memory::new()));
    agent(&keeper, "pve-01", None).await;
    let asked = agent(&keeper, "pve-02", Some(Answer::Json("true".to_owned()))).await;
    let first = tokio::spawn({
        let keeper = keeper.clone();
        async move { check_etc_pve(&keeper).await }
    });
    tokio::time::sleep(Duration::from_millis(10)).await;
    let both = async { tokio::join!(check_etc_pve(&keeper), check_etc_pve(&keeper)) };
    let (one, other) = both.await;
    assert_eq!(first.await.unwrap(), one);
    assert_eq!(one, other);
    assert_eq!(asked.lock().unwrap().len(), 2);
}

fn yes() -> Option<Answer> {
    Some(Answer::Json("true".to_owned()))
}

fn logins(questions: &Questions) -> Vec<TestLogins> {
    let mut logins = Vec::new();
    for question in questions.lock().unwrap().iter() {
        if let Question::CheckGuests(check) = question {
            logins.extend(check.logins.clone());
        }
    }
    logins
}

#[tokio::test(start_paused = true)]
async fn each_verdict_asks_its_nodes_to_log_in() {
    let keeper = keeper(Arc::new(Memory::new()));
    let target = agent(&keeper, "pve-01", yes()).await;
    let other = agent(&keeper, "pve-02", yes()).await;

    ask_without_ceph(&keeper).await;
    for reuse in [Reuse::Recent, Reuse::Never] {
        check_guests(&keeper, reuse, |node| node.as_str() == "pve-01").await;
    }
    let fresh = Vec::from_iter(logins(&target).iter().map(|asked| asked.must_be_fresh));
    assert_eq!(fresh, [false, true]);
    assert_eq!(logins(&other), []);
}

#[tokio::test(start_paused = true)]
async fn all_healthy_nodes_rehearse_for_a_verdict() {
    let keeper = keeper(Arc::new(Memory::new()));
    let target = agent(&keeper, "pve-01", yes()).await;
    let other = agent(&keeper, "pve-02", yes()).await;
    let sick = agent(&keeper, "pve-03", failed(ReadError::timeout("late"))).await;
    agent(&keeper, "slow", Some(Answer::Json("false".to_owned()))).await;

    ask_without_ceph(&keeper).await;
    check_guests(&keeper, Reuse::Recent, |_| false).await;
    let (_, late) = check_guests(&keeper, Reuse::Recent, |node| node.as_str() == "pve-01").await;
    assert_eq!(late, [NodeName::new("slow").unwrap()]);

    let leaving = |questions: Questions| {
        let mut all = Vec::new();
        for question in questions.lock().unwrap().iter() {
            if let Question::Rehearse(rehearse) = question {
                all.push(rehearse.leaving.join(" "));
            }
        }
        all
    };
    assert_eq!(
        [target, other, sick].map(leaving),
        [&[""][..], &["pve-01"], &[]]
    );
}

#[tokio::test(start_paused = true)]
async fn no_login_goes_to_a_sick_node() {
    let keeper = keeper(Arc::new(Memory::new()));
    let target = agent(&keeper, "pve-01", yes()).await;
    agent(&keeper, "hangs", failed(ReadError::timeout("late"))).await;
    agent(&keeper, "fails", failed(ReadError::other("not connected"))).await;
    agent(&keeper, "silent", None).await;
    agent(&keeper, "clogged", yes()).await;
    for node in ["pve-02", "pve-03", "pve-04"] {
        agent_with_logins(&keeper, node, yes(), r#"{"clogged":"unfinished"}"#).await;
    }

    check_guests(&keeper, Reuse::Recent, |node| node.as_str() == "pve-01").await;
    let mut allowed = logins(&target).remove(0).nodes;
    allowed.sort();
    assert_eq!(allowed, ["pve-01", "pve-02", "pve-03", "pve-04"]);
}

#[tokio::test(start_paused = true)]
async fn only_four_nodes_log_in_at_once() {
    let keeper = keeper(Arc::new(Memory::new()));
    let mut agents = Vec::new();
    for node in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        agents.push(agent(&keeper, node, None).await);
    }

    agent(&keeper, "peer", yes()).await;

    check_guests(&keeper, Reuse::Never, |node| node.as_str() != "peer").await;
    let mut allowed = Vec::from_iter(
        agents
            .iter()
            .flat_map(logins)
            .map(|asked| asked.nodes.len()),
    );
    allowed.sort_unstable();
    assert_eq!(allowed, [0, 0, 0, 0, 1, 1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn guests_that_are_read_too_late_are_reported() {
    let keeper = keeper(Arc::new(Memory::new()));
    agent(&keeper, "pve-01", Some(Answer::Json("true".to_owned()))).await;
    agent(&keeper, "pve-02", Some(Answer::Json("false".to_owned()))).await;

    let (_, late) = check_guests(&keeper, Reuse::Recent, |_| true).await;
    assert_eq!(late, [NodeName::new("pve-02").unwrap()]);
}

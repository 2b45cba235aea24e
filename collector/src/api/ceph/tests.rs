//! Tests of the Ceph queries with simulated agents, in virtual time.

use std::sync::{Arc, Mutex as Shared};

use expect_test::expect;
use facts::proxmox::ceph::{Ceph, Daemon, DaemonKind, FsMap, MgrMap, Mon, MonMap, OsdMap, PgMap};
use facts::report::read_error::ReadError;
use judge::check::{Action, ReasonKind, Request};
use v1::agent_message::Message as FromAgent;
use v1::collector_message::Message;

use super::*;
use crate::cluster::keeper::MAX_RULE_DELAY_MS;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{MaintenanceAnswer, MaintenanceRequest};
use crate::cluster::keeper::tests::actor::{self, Agent, keeper};
use crate::store::ledger::testing::Memory;

/// The questions that a node received, in order, such as `pve-02 KIND_OSD 0 1`.
type Received = Arc<Shared<Vec<String>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reply {
    Yes,
    No,
    Nothing,
    TooOften,
    Nonsense,
}

/// Builds a Ceph cluster with a monitor and two OSDs on each of three nodes.
fn ceph() -> Ceph {
    let nodes = ["pve-01", "pve-02", "pve-03"];
    let daemon = |kind, id: String, node: &str| Daemon {
        kind,
        id,
        host: node.to_owned(),
    };
    let mons = nodes.map(|node| daemon(DaemonKind::Mon, node.to_owned(), node));
    let osds = (0..6_usize).map(|id| daemon(DaemonKind::Osd, id.to_string(), nodes[id / 2]));
    let mon = |node: &str| Mon {
        name: node.to_owned(),
    };
    Ceph {
        monmap: Some(MonMap {
            mons: Some(nodes.map(mon).into()),
        }),
        osdmap: Some(OsdMap {
            num_osds: Some(6),
            ..OsdMap::default()
        }),
        fsmap: Some(FsMap {
            by_rank: Some(Vec::new()),
            standbys: 0,
        }),
        mgrmap: Some(MgrMap {
            available: Some(false),
        }),
        pgmap: Some(PgMap {
            num_pgs: Some(0),
            ..PgMap::default()
        }),
        daemons: Some(mons.into_iter().chain(osds).collect()),
        ..Ceph::default()
    }
}

fn report(state: v1::fact::State) -> FromAgent {
    FromAgent::Report(v1::Report {
        facts: vec![v1::Fact {
            family: v1::Family::Ceph.into(),
            read_at_boottime_ms: 1,
            state: Some(state),
        }],
    })
}

fn has_ceph() -> v1::fact::State {
    state_of(&ceph())
}

fn state_of(ceph: &Ceph) -> v1::fact::State {
    v1::fact::State::Known(v1::Known {
        json: serde_json::to_string(ceph).unwrap(),
        at_unix_ms: 1_700_000_000_000,
        problems: vec![],
        format: 1,
    })
}

/// Connects an agent that answers Ceph queries in the background.
async fn agent(
    keeper: &Keeper,
    node: &'static str,
    state: v1::fact::State,
    reply: Reply,
) -> Received {
    let mut agent = Agent::connect(keeper, node).await;
    agent.send(report(state)).await;
    let mut views = keeper.views();
    let name = NodeName::new(node).unwrap();
    let has_reported = |view: &Arc<ClusterView>| !view.nodes[&name].facts.is_empty();
    views.wait_for(has_reported).await.unwrap();
    let received = Received::default();
    let log = Arc::clone(&received);
    tokio::spawn(async move {
        let mut number = 0;
        loop {
            let message = timeout(Duration::from_secs(2), agent.receive()).await;
            let Ok(Ok(Message::Probe(probe))) = message else {
                number += 1;
                let heartbeat = v1::Heartbeat {
                    number,
                    ..v1::Heartbeat::default()
                };
                agent.send(FromAgent::Heartbeat(heartbeat)).await;
                continue;
            };
            let Some(v1::probe::Question::CephOkToStop(question)) = probe.question else {
                panic!("{probe:?}");
            };
            let ids = question.ids.join(" ");
            let kind = question.kind().as_str_name();
            log.lock().unwrap().push(format!("{node} {kind} {ids}"));
            if let Some(answer) = answer(reply, &question) {
                let id = probe.id;
                let answer = Some(answer);
                agent
                    .send(FromAgent::ProbeAnswer(v1::ProbeAnswer { id, answer }))
                    .await;
            }
        }
    });
    received
}

fn answer(reply: Reply, question: &v1::CephOkToStop) -> Option<v1::probe_answer::Answer> {
    let what = match question.kind() {
        v1::ceph_ok_to_stop::Kind::Mon => DaemonKind::Mon,
        v1::ceph_ok_to_stop::Kind::Mds => DaemonKind::Mds,
        _ => DaemonKind::Osd,
    };
    let clear = OkToStop {
        what,
        ids: question.ids.clone(),
        ok: Some(reply != Reply::No),
        text: String::new(),
        inactive_pgs: Vec::new(),
    };
    match reply {
        Reply::Yes | Reply::No => Some(v1::probe_answer::Answer::Json(
            serde_json::to_string(&clear).unwrap(),
        )),
        Reply::Nothing => None,
        Reply::TooOften => Some(v1::probe_answer::Answer::Failed(
            ReadError::other("asked 6 times in 60 s; ask again later").into(),
        )),
        Reply::Nonsense => Some(v1::probe_answer::Answer::Json("{}".to_owned())),
    }
}

struct FakeCephCluster {
    keeper: Keeper,
    received: Vec<Received>,
}

impl FakeCephCluster {
    /// Sets up three nodes with Ceph. `second` and `third` are how pve-02 and pve-03 answer about
    /// pve-01.
    async fn of(second: Reply, third: Reply) -> Self {
        let keeper = keeper(Arc::new(Memory::new()));
        let mut received = vec![agent(&keeper, "pve-01", has_ceph(), Reply::Yes).await];
        received.push(agent(&keeper, "pve-02", has_ceph(), second).await);
        received.push(agent(&keeper, "pve-03", has_ceph(), third).await);
        // Wait until the rules have seen the nodes.
        tokio::time::sleep(Duration::from_millis(MAX_RULE_DELAY_MS)).await;
        Self { keeper, received }
    }

    async fn ask(&self) -> Vec<CephAnswer> {
        self.ask_with(Reuse::Recent).await
    }

    async fn ask_with(&self, reuse: Reuse) -> Vec<CephAnswer> {
        let mut answers = ask_ok_to_stop(&self.keeper, &request(), reuse).await;
        answers.sort_by_key(|answer| (answer.question.what, answer.node.clone()));
        answers
    }

    /// Returns the questions that were asked since the last call.
    fn received(&self) -> Vec<String> {
        let mut all = Vec::new();
        for received in &self.received {
            all.append(&mut received.lock().unwrap());
        }
        all.sort();
        all
    }
}

fn request() -> Request {
    Request::of_nodes([NodeName::new("pve-01").unwrap()], Action::Reboot)
}

fn are_yes(answers: &[CephAnswer]) -> bool {
    let is_yes = |answer: &CephAnswer| {
        answer
            .said
            .as_ref()
            .is_ok_and(|reply| reply.ok == Some(true))
    };
    answers.len() == 4 && answers.iter().all(is_yes)
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_share_one_query() {
    let cluster = FakeCephCluster::of(Reply::Yes, Reply::Yes).await;
    let (one, other) = tokio::join!(cluster.ask(), cluster.ask());
    assert!(are_yes(&one), "{one:?}");
    assert_eq!(one, other);
    let expect = [
        "pve-01 KIND_MON pve-01",
        "pve-01 KIND_OSD 0 1",
        "pve-02 KIND_MON pve-01",
        "pve-03 KIND_OSD 0 1",
    ];
    assert_eq!(cluster.received(), expect);
    tokio::time::sleep(Duration::from_millis(SHARED_MS)).await;
    assert_eq!(cluster.ask().await, one);
    assert!(cluster.received().is_empty());
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(are_yes(&cluster.ask().await));
    assert_eq!(cluster.received(), expect);
}

#[tokio::test(start_paused = true)]
async fn cluster_without_ceph_is_not_queried() {
    let keeper = keeper(Arc::new(Memory::new()));
    let absent = || v1::fact::State::Absent(v1::Absent {});
    for node in ["pve-01", "pve-02"] {
        agent(&keeper, node, absent(), Reply::Nothing).await;
    }
    let before = Instant::now();
    assert_eq!(ask_ok_to_stop(&keeper, &request(), Reuse::Recent).await, []);
    assert_eq!(before.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn query_falls_back_to_another_node_if_the_first_is_silent() {
    let cluster = FakeCephCluster::of(Reply::Nothing, Reply::Yes).await;
    let before = Instant::now();
    let answers = cluster.ask().await;
    assert!(are_yes(&answers), "{answers:?}");
    assert_eq!(answers[1].node.as_str(), "pve-03");
    assert!(before.elapsed() <= NEXT_NODE_AFTER + Duration::from_millis(10));
    // The answer's age counts from the query to the fallback node.
    assert!(answers[1].asked_at_ms >= answers[0].asked_at_ms + 3_000);

    let cluster = FakeCephCluster::of(Reply::Nothing, Reply::Nothing).await;
    let before = Instant::now();
    let answers = cluster.ask().await;
    let why = answers[1].said.clone().unwrap_err();
    expect!["the Ceph query via pve-02 timed out"].assert_eq(&why);
    assert!(before.elapsed() <= ALL_NODES + Duration::from_millis(10));
}

#[tokio::test(start_paused = true)]
async fn third_node_is_asked_if_two_disagree() {
    let cluster = FakeCephCluster::of(Reply::No, Reply::Yes).await;
    let verdict = begin(&cluster, cluster.ask().await).await.verdict.unwrap();
    expect![
        "Ceph would block its clients: Ceph refuses to stop monitor pve-01: it does not say why"
    ]
    .assert_eq(&verdict.summary);
}

#[tokio::test(start_paused = true)]
async fn failure_is_reported_and_not_reused() {
    let cluster = FakeCephCluster::of(Reply::TooOften, Reply::Nonsense).await;
    let answers = cluster.ask().await;
    let why = [1, 2]
        .map(|nth| answers[nth].said.clone().unwrap_err())
        .join("; ");
    expect!["pve-02 cannot answer: asked 6 times in 60 s; ask again later; cannot read the answer of pve-03: missing field `what` at line 1 column 2"].assert_eq(&why);
    assert_eq!(cluster.received().len(), 6);
    cluster.ask().await;
    assert_eq!(cluster.received().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn waiting_callers_share_a_failure() {
    let cluster = FakeCephCluster::of(Reply::Nothing, Reply::Nothing).await;
    let later = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.ask().await
    };
    let (one, other) = tokio::join!(cluster.ask(), later);
    assert_eq!(one, other);
    assert_eq!(cluster.received().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn begin_asks_again_and_later_checks_get_its_answers() {
    let cluster = FakeCephCluster::of(Reply::Yes, Reply::Yes).await;
    let checked = cluster.ask().await;
    let first = cluster.received();
    tokio::time::sleep(Duration::from_millis(1)).await;
    let begun = cluster.ask_with(Reuse::Never).await;
    assert_eq!(cluster.received(), first);
    assert_ne!(begun, checked);
    assert_eq!(cluster.ask().await, begun);
}

#[tokio::test(start_paused = true)]
async fn begin_does_not_share_a_query_that_is_already_running() {
    let cluster = FakeCephCluster::of(Reply::Nothing, Reply::Yes).await;
    let later = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let came_ms = cluster.keeper.now().mono_ms;
        (came_ms, cluster.ask_with(Reuse::Never).await)
    };
    let (_, (came_ms, begun)) = tokio::join!(cluster.ask(), later);
    assert!(are_yes(&begun), "{begun:?}");
    assert!(begun.iter().all(|it| it.asked_at_ms >= came_ms));
}

async fn begin(cluster: &FakeCephCluster, ceph: Vec<CephAnswer>) -> MaintenanceAnswer {
    let ask = MaintenanceRequest::Begin(actor::begin(FreshAnswers {
        ceph,
        hanging: [].into(),
    }));
    cluster.keeper.maintenance(ask).await.unwrap()
}

/// Returns the verdict's Ceph reasons. The other checks do not matter here.
fn of_ceph(response: &MaintenanceAnswer) -> Vec<ReasonKind> {
    let reasons = &response.verdict.as_ref().unwrap().reasons;
    let kinds = reasons.iter().map(|reason| reason.kind);
    kinds
        .filter(|kind| kind.name().starts_with("ceph-"))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn maintenance_verdict_uses_only_fresh_and_complete_ceph_answers() {
    use ReasonKind::{CephHealth, CephNoAnswer, CephNotAsked, CephOk};
    let cluster = FakeCephCluster::of(Reply::Yes, Reply::Yes).await;
    let answers = cluster.ask().await;
    let response = begin(&cluster, answers.clone()).await;
    assert_eq!(
        of_ceph(&response),
        [CephHealth, CephOk, CephOk],
        "{response:?}"
    );
    let response = begin(&cluster, Vec::new()).await;
    assert_eq!(of_ceph(&response), [CephNotAsked, CephNotAsked, CephHealth]);
    // The node has one more OSD than the question covered.
    let mut fewer = answers.clone();
    for answer in &mut fewer {
        answer.question.ids.remove("1");
    }
    let response = begin(&cluster, fewer).await;
    assert_eq!(of_ceph(&response), [CephNotAsked, CephHealth, CephOk]);
    tokio::time::sleep(Duration::from_millis(OLDEST_ANSWER_MS + 1)).await;
    let response = begin(&cluster, answers).await;
    assert_eq!(of_ceph(&response), [CephNoAnswer, CephNoAnswer, CephHealth]);
}

#[tokio::test(start_paused = true)]
async fn refresh_asks_two_nodes() {
    let cluster = FakeCephCluster::of(Reply::Yes, Reply::Yes).await;
    refresh_state(&cluster.keeper, Reuse::Never).await;
    assert_eq!(cluster.received().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn table_keeps_answers_but_checks_ask_again() {
    let cluster = FakeCephCluster::of(Reply::Yes, Reply::Yes).await;
    assert_eq!(shown::answers(&cluster.keeper).await.len(), 12);
    assert_eq!(cluster.received().len(), 12);

    tokio::time::sleep(Duration::from_millis(OLDEST_ANSWER_MS + 1)).await;
    assert_eq!(shown::answers(&cluster.keeper).await.len(), 12);
    assert!(cluster.received().is_empty());
    cluster.ask().await;
    assert_eq!(cluster.received().len(), 4);

    let mut recovering = ceph();
    recovering.pgmap.as_mut().unwrap().num_pgs = Some(1);
    agent(&cluster.keeper, "pve-04", state_of(&recovering), Reply::Yes).await;
    tokio::time::sleep(Duration::from_millis(MAX_RULE_DELAY_MS)).await;
    assert_eq!(shown::answers(&cluster.keeper).await, []);
    assert!(cluster.received().is_empty());
}

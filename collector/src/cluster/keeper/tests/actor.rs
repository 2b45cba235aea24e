//! Tests of the actor.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use health::cluster::ConnectionState;
use judge::check::{Action, Request};
use proto::v1;
use tokio::sync::{Semaphore, mpsc};
use v1::agent_message::Message as FromAgent;
use v1::collector_message::Message;

use crate::cluster::keeper::CollectorRole;
use crate::cluster::keeper::decoder::StreamDecoder;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::handle::{
    ActorOptions, CollectorClock, Keeper, ToAgent, agent_channel,
};
use crate::cluster::keeper::hello;
use crate::cluster::keeper::mailbox::MailboxSender;
use crate::cluster::keeper::questions::QuestionError;
use crate::cluster::keeper::refusal::StreamRefusal;
use crate::cluster::keeper::state::BeginMaintenance;
use crate::store::ledger::testing::Memory;
use crate::store::ledger::{EventsWanted, Ledger as _};

/// Builds Anna's request for a maintenance to reboot pve-01.
pub(crate) fn begin(fresh_answers: FreshAnswers) -> BeginMaintenance {
    BeginMaintenance {
        request: Request::of_nodes([NodeName::new("pve-01").unwrap()], Action::Reboot),
        owner: "anna".to_owned(),
        reason: "new kernel".to_owned(),
        planned_s: 600,
        overrides: false,
        waits_for_end: false,
        request_id: String::new(),
        fresh_answers,
    }
}

const COLLECTOR: &str = "11111111-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const SPOOL: [u8; 16] = [9; 16];

fn cluster() -> ClusterId {
    ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap()
}

pub(crate) fn keeper(ledger: Arc<Memory>) -> Keeper {
    keeper_with_permits(ledger, Arc::new(Semaphore::new(1)))
}

fn keeper_with_permits(ledger: Arc<Memory>, tick_permits: Arc<Semaphore>) -> Keeper {
    let snapshot = ledger.snapshot_now(&cluster()).unwrap();
    let beginning = ActorOptions {
        alert_news: tokio::sync::watch::Sender::default(),
        declared: crate::cluster::declarations::Declarations::default(),
        tick_permits,
        policy: Arc::default(),
        cluster: cluster(),
        name: String::new(),
        own: CollectorRole {
            collector: COLLECTOR.to_owned(),
            epoch: 1,
            member_epoch: None,
        },
        version: "0.1.0",
        ledger,
        clock: CollectorClock::start(),
        writer: 1,
        recordings: None,
        snapshot: Ok(snapshot),
    };
    Keeper::start(beginning)
}

pub(crate) struct Agent {
    keeper: Keeper,
    decoder: StreamDecoder,
    sender: MailboxSender,
    from_collector: mpsc::Receiver<ToAgent>,
}

impl Agent {
    pub(crate) async fn connect(keeper: &Keeper, node: &str) -> Self {
        let hello = v1::Hello {
            cluster: Some(v1::Cluster {
                id: cluster().to_string(),
                name: "pve".to_owned(),
            }),
            node: node.to_owned(),
            agent: Some(v1::Software {
                version: "0.1.0".to_owned(),
            }),
            boot_id: COLLECTOR.to_owned(),
            spool_id: SPOOL.to_vec(),
            spool_first: 1,
            spool_next: 1 << 40,
            authority: None,
            instance: vec![1],
        };
        let message = v1::AgentMessage {
            boottime_ms: 1,
            message: Some(FromAgent::Hello(hello)),
        };
        let node = NodeName::new(node).unwrap();
        let greeting = hello::check(message, &cluster(), &node).unwrap();
        let decoder = StreamDecoder::new(greeting.version.clone(), greeting.spool);
        let (to_agent, from_collector) = agent_channel();
        let sender = keeper.open(greeting, to_agent).await.unwrap();
        let mut agent = Self {
            keeper: keeper.clone(),
            decoder,
            sender,
            from_collector,
        };
        assert!(matches!(agent.receive().await, Ok(Message::Welcome(_))));
        agent
    }

    pub(crate) async fn send(&mut self, message: FromAgent) -> bool {
        let message = v1::AgentMessage {
            boottime_ms: 1 + self.keeper.now().mono_ms,
            message: Some(message),
        };
        let arrived = self.decoder.take(message, self.keeper.now()).unwrap();
        self.sender.send(arrived, 100).await
    }

    pub(crate) async fn receive(&mut self) -> Result<Message, tonic::Status> {
        let message = self.from_collector.recv().await.unwrap()?;
        Ok(message.message.unwrap())
    }
}

fn heartbeat(number: u64) -> FromAgent {
    FromAgent::Heartbeat(v1::Heartbeat {
        number,
        ..v1::Heartbeat::default()
    })
}

fn delta() -> FromAgent {
    FromAgent::Delta(v1::Delta {
        only_measures: false,
        facts: vec![v1::Fact {
            family: v1::Family::Lldp.into(),
            read_at_boottime_ms: 1,
            state: Some(v1::fact::State::Absent(v1::Absent {})),
        }],
    })
}

fn event(number: u64) -> FromAgent {
    FromAgent::Events(v1::Events {
        spool_id: SPOOL.to_vec(),
        events: vec![v1::Event {
            number,
            event: Some(v1::event::Event::ChangeJson("{}".to_owned())),
        }],
    })
}

/// Floods the actor from one agent. Returns how many of these messages are processed while another
/// agent waits for a heartbeat answer.
async fn passed_meanwhile(flood: impl Fn(u64) -> FromAgent + Send + 'static) -> u64 {
    const MESSAGES: u64 = 10_000;

    let keeper = keeper(Arc::new(Memory::new()));
    let mut loud = Agent::connect(&keeper, "pve-01").await;
    let mut quiet = Agent::connect(&keeper, "pve-02").await;
    let sent = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&sent);
    let flooding = tokio::spawn(async move {
        let report = v1::Report { facts: vec![] };
        loud.send(FromAgent::Report(report)).await;
        for number in 1..=MESSAGES {
            assert!(loud.send(flood(number)).await);
            counted.fetch_add(1, Ordering::Relaxed);
            while loud.from_collector.try_recv().is_ok() {}
        }
        loud
    });
    while sent.load(Ordering::Relaxed) < 500 {
        tokio::task::yield_now().await;
    }
    let before = sent.load(Ordering::Relaxed);
    quiet.send(heartbeat(1)).await;
    assert!(matches!(
        quiet.receive().await,
        Ok(Message::HeartbeatAnswer(_))
    ));
    let after = sent.load(Ordering::Relaxed);
    // The whole flood must be accepted.
    let _loud = flooding.await.unwrap();
    after - before
}

#[tokio::test(start_paused = true)]
async fn delta_flood_does_not_delay_other_agents() {
    let passed = passed_meanwhile(|_| delta()).await;
    assert!(passed < 300, "{passed} went before it");
}

#[tokio::test(start_paused = true)]
async fn event_flood_does_not_delay_other_agents() {
    let passed = passed_meanwhile(event).await;
    assert!(passed < 300, "{passed} went before it");
}

#[tokio::test(start_paused = true)]
async fn cluster_that_waits_for_its_turn_still_answers_heartbeats() {
    let permits = Arc::new(Semaphore::new(0));
    let keeper = keeper_with_permits(Arc::new(Memory::new()), Arc::clone(&permits));
    let mut agent = Agent::connect(&keeper, "pve-01").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    agent.send(heartbeat(1)).await;
    let answer = agent.receive().await;
    assert!(matches!(answer, Ok(Message::HeartbeatAnswer(_))));

    let connection = || keeper.view().nodes.values().next().unwrap().connection;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(connection(), ConnectionState::Connected);
    permits.add_permits(1);
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(connection(), ConnectionState::Silent);
    assert_eq!(permits.available_permits(), 1);
}

#[tokio::test(start_paused = true)]
async fn flooded_events_are_stored_once() {
    let ledger = Arc::new(Memory::new());
    let keeper = keeper(Arc::clone(&ledger));
    let mut agent = Agent::connect(&keeper, "pve-01").await;
    for number in 1..=5_000 {
        agent.send(event(number)).await;
        while agent.from_collector.try_recv().is_ok() {}
    }
    let mut views = keeper.views();
    views
        .wait_for(|view| view.last_place == 5_000)
        .await
        .unwrap();
    let (mut after, mut count) = (0, 0);
    loop {
        let wanted = EventsWanted {
            cluster: cluster(),
            node: None,
            after,
            limit: 500,
        };
        let some = ledger.events(&wanted).await.unwrap();
        let Some(last) = some.last() else { break };
        after = last.place;
        for kept in some {
            count += 1;
            assert_eq!(kept.event.number, count);
        }
    }
    assert_eq!(count, 5_000);
}

#[tokio::test(start_paused = true)]
async fn agent_that_does_not_read_is_disconnected() {
    let keeper = keeper(Arc::new(Memory::new()));
    let mut agent = Agent::connect(&keeper, "pve-01").await;
    for number in 1..=200 {
        if !agent.send(event(number)).await {
            break;
        }
        // Pause, so that each event gets its own acknowledgement.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let why = loop {
        match agent.receive().await {
            Ok(_) => {}
            Err(status) => break status,
        }
    };
    assert_eq!(why.code(), StreamRefusal::DoesNotRead.code());
}

#[tokio::test(start_paused = true)]
async fn closed_or_idle_stream_makes_node_silent() {
    let keeper = keeper(Arc::new(Memory::new()));
    let agent = Agent::connect(&keeper, "pve-01").await;
    let _other = Agent::connect(&keeper, "pve-02").await;
    let mut views = keeper.views();
    drop(agent);
    let is = |name: &str, connection: ConnectionState| {
        let name = NodeName::new(name).unwrap();
        move |view: &Arc<crate::cluster::keeper::view::ClusterView>| {
            view.nodes[&name].connection == connection
        }
    };
    views
        .wait_for(is("pve-01", ConnectionState::Silent))
        .await
        .unwrap();
    assert!(is("pve-02", ConnectionState::Connected)(&keeper.view()));
    let before = keeper.now().mono_ms;
    views
        .wait_for(is("pve-02", ConnectionState::Silent))
        .await
        .unwrap();
    assert_eq!(keeper.now().mono_ms - before, 6_000);
}

#[tokio::test(start_paused = true)]
async fn unanswered_question_times_out() {
    let keeper = keeper(Arc::new(Memory::new()));
    let mut agent = Agent::connect(&keeper, "pve-01").await;
    let node = NodeName::new("pve-01").unwrap();
    let question = v1::probe::Question::EtcPve(v1::EtcPve {});
    let asked = {
        let keeper = keeper.clone();
        tokio::spawn(async move { keeper.ask(&node, question).await })
    };
    assert!(matches!(agent.receive().await, Ok(Message::Probe(_))));
    for number in 1..=20 {
        agent.send(heartbeat(number)).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let error = asked.await.unwrap().unwrap_err();
    assert!(
        matches!(error, QuestionError::Late { seconds: 30, .. }),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn heartbeat_is_published_after_one_second_or_on_refresh() {
    let keeper = keeper(Arc::default());
    let mut agent = Agent::connect(&keeper, "pve-01").await;
    // Run long enough for the cluster to go idle, so that no rule timer publishes the view.
    for number in 1..=80 {
        let sent_ms = keeper.now().mono_ms;
        agent.send(heartbeat(number)).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
        if number % 8 == 0 {
            keeper.refresh().await;
        } else {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let heard_at_ms = keeper.view().nodes.values().next().unwrap().heard_at_ms;
        assert_eq!(heard_at_ms, Some(sent_ms));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

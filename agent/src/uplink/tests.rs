//! Tests the link over real TLS against a fake collector.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use expect_test::expect;
use facts::network::lldp::Neighbour;
use facts::report::Fact;
use facts::report::reading::Reading;
use jiff::Timestamp;
use proto::fact::ReadFact;
use proto::v1;
use proto::v1::agent_message::Message;
use proto::v1::collector_message::Message as FromCollector;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::*;
use crate::host::{Host, Timeouts};
use crate::identity::enrolled::NodeEnrolment;
use crate::identity::enrolment_client::Invitation;
use crate::identity::join::{JoinOutcome, join};
use crate::identity::membership::{self, ClusterMembership};
use crate::identity::testing::{FakeCollector, node};
use crate::probe::logins::LoginHandle;
use crate::process::clock::boottime_ms;
use crate::source::proxmox::pve_version::CounterChecks;
use crate::source::wakes::Wakes;
use crate::spool::{MIN_MAX_BYTES, NewRecord, RecordKind, Spool};
use crate::testing::wait_until_async;

/// A generous timeout, for busy machines.
const LONG: Duration = Duration::from_secs(60);

/// A test node and its collector. The node is not enrolled at first.
struct UplinkFixture {
    root: tempfile::TempDir,
    collector: FakeCollector,
    spool: SharedSpool,
    latest_facts: LatestFacts,
}

impl UplinkFixture {
    async fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        node(root.path(), "pve-01\n");
        let spool = Spool::open(&root.path().join("spool"), MIN_MAX_BYTES).unwrap();
        Self {
            collector: FakeCollector::start().await,
            spool: Arc::new(Mutex::new(spool)),
            latest_facts: LatestFacts::default(),
            root,
        }
    }

    fn state_dir(&self) -> &Path {
        self.root.path()
    }

    async fn join(&self) -> NodeEnrolment {
        let host = Host::live_below(self.root.path(), &Timeouts::new(Timeouts::FOR_REPORT));
        let claim = membership::NodeClaim::default();
        let member = ClusterMembership::read(&host, self.state_dir(), &claim).unwrap();
        let invitation = Invitation {
            address: self.collector.address(),
            token: self.collector.token(),
        };
        match join(self.state_dir(), &member, &invitation, false).await {
            Ok(JoinOutcome::Now(enrolled)) => enrolled,
            other => panic!("{other:?}"),
        }
    }

    fn begin(&self) -> Uplink {
        Uplink::begin(UplinkOptions {
            state_dir: self.state_dir().to_owned(),
            root: self.root.path().to_owned(),
            timeouts: Timeouts::new(Timeouts::FOR_DAEMON),
            latest_facts: self.latest_facts.clone(),
            prober: Prober::new(
                Timeouts::new(Timeouts::FOR_DAEMON),
                self.latest_facts.clone(),
                CounterChecks::default(),
                Wakes::default(),
                crate::probe::network_test::TesterHandle::default(),
                LoginHandle::default(),
            ),
            spool: Some(Arc::clone(&self.spool)),
        })
    }

    fn post(&self, name: &str) {
        let mut neighbour = Neighbour::default();
        neighbour.chassis.name = Some(name.to_owned());
        self.latest_facts.post(ReadFact {
            fact: Arc::new(Fact::Lldp(Reading::Known {
                value: vec![neighbour],
                at: Timestamp::now(),
                problems: Vec::new(),
            })),
            read_at_boottime_ms: boottime_ms(),
        });
    }

    fn happen(&self, count: usize) {
        let record = NewRecord {
            kind: RecordKind::Change,
            cursor: None,
            json: "{}".to_owned(),
        };
        let mut spool = self.spool.lock().unwrap();
        spool.append(&vec![record; count]).unwrap();
    }

    async fn stream(&mut self, kept: u64) -> Stream {
        let opened = timeout(LONG, self.collector.stream()).await.unwrap();
        let mut stream = Stream {
            inbound: opened.0,
            answer: opened.1,
            spool_id: Vec::new(),
        };
        let Message::Hello(hello) = stream.next().await else {
            panic!("no Hello");
        };
        assert_eq!(hello.node, "pve-01");
        assert_eq!((hello.spool_id.len(), hello.instance.len()), (16, 16));
        stream.spool_id = hello.spool_id;
        let welcome = v1::Welcome {
            heartbeat_ms: 200,
            events_kept_up_to: kept,
            authority: hello.authority,
            ..v1::Welcome::default()
        };
        stream.send_message(FromCollector::Welcome(welcome)).await;
        stream
    }
}

/// The collector's end of one stream.
struct Stream {
    inbound: Streaming<v1::AgentMessage>,
    answer: mpsc::Sender<Result<v1::CollectorMessage, Status>>,
    spool_id: Vec<u8>,
}

impl Stream {
    async fn next(&mut self) -> Message {
        let inbound = timeout(LONG, self.inbound.message()).await.unwrap();
        inbound.unwrap().unwrap().message.unwrap()
    }

    async fn send_message(&self, message: FromCollector) {
        let message = Some(message);
        let outbound = v1::CollectorMessage { message };
        self.answer.send(Ok(outbound)).await.unwrap();
    }

    /// Waits for the first message for which `select` returns `Some`.
    async fn wait<T>(&mut self, mut select: impl FnMut(Message) -> Option<T>) -> T {
        loop {
            if let Some(found) = select(self.next().await) {
                return found;
            }
        }
    }

    async fn keep(&self, up_to: u64) {
        let spool_id = self.spool_id.clone();
        let kept = v1::EventsKept { spool_id, up_to };
        self.send_message(FromCollector::EventsKept(kept)).await;
    }

    async fn events(&mut self, up_to: u64) -> Vec<u64> {
        let mut numbers = Vec::new();
        while numbers.last() != Some(&up_to) {
            let events = self.wait(|message| match message {
                Message::Events(events) => Some(events.events),
                _ => None,
            });
            numbers.extend(events.await.iter().map(|event| event.number));
        }
        numbers
    }
}

fn status(uplink: &Uplink) -> serde_json::Value {
    serde_json::from_str(&uplink.to_json()).unwrap()
}

fn acknowledged(uplink: &Uplink) -> u64 {
    status(uplink)["acknowledged"].as_u64().unwrap()
}

#[tokio::test]
async fn stream_delivers_all_data_and_resumes_after_a_disconnect() {
    let mut fixture = UplinkFixture::start().await;
    fixture.join().await;
    fixture.happen(10);
    fixture.post("switch-1");
    let uplink = fixture.begin();
    let mut stream = fixture.stream(0).await;
    let report = stream.wait(|message| match message {
        Message::Report(report) => Some(report),
        _ => None,
    });
    let report = report.await;
    assert_eq!(report.facts.len(), 1);
    let first: Vec<u64> = (1..=10).collect();
    assert_eq!(stream.events(10).await, first);
    fixture.post("switch-2");
    fixture.happen(5);
    let delta = stream.wait(|message| match message {
        Message::Delta(delta) => Some(delta),
        _ => None,
    });
    assert_eq!(delta.await.facts.len(), 1);
    // Events not acknowledged when the stream breaks are sent again.
    stream.keep(7).await;
    while acknowledged(&uplink) < 7 {
        stream.next().await;
    }
    drop(stream);
    let mut stream = fixture.stream(7).await;
    let again: Vec<u64> = (8..=15).collect();
    assert_eq!(stream.events(15).await, again);
    // Answer a heartbeat and send a probe.
    let number = stream.wait(|message| match message {
        Message::Heartbeat(heartbeat) => Some(heartbeat.number),
        _ => None,
    });
    let number = number.await;
    let answer = v1::HeartbeatAnswer { number };
    stream
        .send_message(FromCollector::HeartbeatAnswer(answer))
        .await;
    let unknown = v1::Probe {
        id: 3,
        question: None,
    };
    stream.send_message(FromCollector::Probe(unknown)).await;
    let answer = stream.wait(|message| match message {
        Message::ProbeAnswer(answer) => Some(answer.id),
        _ => None,
    });
    assert_eq!(answer.await, 3);
    let measured = stream.wait(|message| match message {
        Message::Heartbeat(heartbeat) if heartbeat.round_trip_us > 0 => Some(()),
        _ => None,
    });
    measured.await;
}

#[tokio::test]
async fn protocol_error_ends_stream_and_is_reported() {
    let mut fixture = UplinkFixture::start().await;
    fixture.join().await;
    let uplink = fixture.begin();
    let mut stream = fixture.stream(0).await;
    stream.keep(99).await;
    while timeout(LONG, stream.inbound.message())
        .await
        .unwrap()
        .is_ok_and(|inbound| inbound.is_some())
    {}
    fixture.stream(0).await;
    let json: serde_json::Value = serde_json::from_str(&uplink.to_json()).unwrap();
    expect!["the collector acknowledges event 99, which does not exist"]
        .assert_eq(json["last_error"].as_str().unwrap());
}

#[tokio::test]
async fn agent_reconnects_after_joining_again() {
    let mut fixture = UplinkFixture::start().await;
    fixture.join().await;
    let uplink = fixture.begin();
    let _first = fixture.stream(0).await;

    fixture.collector = FakeCollector::start().await;
    fixture.join().await;
    uplink.shared.recheck.notify_one();
    fixture.stream(0).await;
}

#[tokio::test]
async fn stalled_collector_does_not_block_the_agent() {
    let mut fixture = UplinkFixture::start().await;
    fixture.join().await;
    fixture.happen(1);
    let _uplink = fixture.begin();
    let mut stream = fixture.stream(0).await;
    // The collector reads nothing, so only the newest reading is kept, plus one or two messages in
    // flight.
    for number in 0..2000 {
        fixture.post(&format!("switch-{number} {}", "x".repeat(10_000)));
        if number % 50 == 0 {
            fixture.happen(50);
            tokio::task::yield_now().await;
        }
    }
    let mut deltas = 0;
    stream
        .wait(|message| {
            let text = format!("{message:?}");
            deltas += u32::from(matches!(message, Message::Delta(_)));
            text.contains("switch-1999 ").then_some(())
        })
        .await;
    assert!(deltas < 100, "{deltas} deltas were kept for it");
}

#[tokio::test]
async fn damaged_enrolment_is_reported() {
    let fixture = UplinkFixture::start().await;
    let damaged = std::fs::canonicalize(fixture.join().await.dir).unwrap();
    std::fs::write(damaged.join("collector.json"), "{").unwrap();
    let uplink = fixture.begin();
    wait_until_async(|| !status(&uplink)["last_error"].is_null()).await;
    assert_eq!(uplink.state(), UplinkState::Disconnected);
    let json = status(&uplink);
    let why = json["last_error"].as_str().unwrap();
    expect!["DIR/collector.json is damaged: join again with `quorate-agent join ... --replace`, or remove the enrolment with `quorate-agent leave`: EOF while parsing an object at line 1 column 1"].assert_eq(&why.replace(damaged.to_str().unwrap(), "DIR"));
}

/// A different collector, with a CA of its own, listens at the configured address. The agent must
/// not open a stream to it.
#[tokio::test]
async fn rejects_collector_with_untrusted_ca() {
    let fixture = UplinkFixture::start().await;
    let enrolled = fixture.join().await;
    let mut untrusted = FakeCollector::start().await;
    let about = enrolled.dir.join("collector.json");
    let text = std::fs::read_to_string(&about).unwrap();
    let text = text.replace(&enrolled.about.addresses[0], &untrusted.fleet_address());
    std::fs::write(&about, text).unwrap();
    let uplink = fixture.begin();
    wait_until_async(|| uplink.to_json().contains("invalid peer certificate")).await;
    let opened = timeout(Duration::from_millis(200), untrusted.stream()).await;
    assert!(opened.is_err(), "it was spoken to");
    let now = NodeEnrolment::load(fixture.state_dir()).unwrap().unwrap();
    assert!(!now.trusts(untrusted.token().ca()));
    assert!(uplink.to_json().contains("quorate install"));
}

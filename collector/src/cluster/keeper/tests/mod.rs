//! Tests of the cluster's state machine and message decoding, driven as by the actor but with
//! simulated time.

pub(crate) mod actor;
mod alerting;
mod contested;
mod findings;
mod identities;
mod late;
mod limits;
mod maintenances;

use std::collections::BTreeMap;
use std::sync::Arc;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::network::lldp::Neighbour;
use facts::report::Family;
use health::cluster::AgentRecord;
use health::cluster::ConnectionState;
use proto::v1;
use v1::agent_message::Message as FromAgent;
use v1::collector_message::Message as ToAgent;

use super::decoder::StreamDecoder;
use super::hello::{self, Greeting};
use super::questions::QuestionError;
use super::refusal::StreamRefusal;
use super::state::{KeeperState, LedgerRequest, Output};
use super::view::{ClusterView, NodeView};
use super::{CollectorRole, MAX_RULE_DELAY_MS, Now, StreamId};
use crate::store::ledger::testing::{Faults, Memory};
use crate::store::ledger::{EventsWanted, Snapshot};

const COLLECTOR: &str = "11111111-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const OTHER: &str = "22222222-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const BOOT: &str = "33333333-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const SPOOL: [u8; 16] = [9; 16];
const VERSION: &str = "0.1.0";
/// The nodes' uptime when the collector starts.
const UP_MS: u64 = 1_000_000;

fn cluster() -> ClusterId {
    ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap()
}

fn name(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn hello(node: &str) -> v1::Hello {
    v1::Hello {
        cluster: Some(v1::Cluster {
            id: cluster().to_string(),
            name: "pve".to_owned(),
        }),
        node: node.to_owned(),
        agent: Some(v1::Software {
            version: VERSION.to_owned(),
        }),
        boot_id: BOOT.to_owned(),
        spool_id: SPOOL.to_vec(),
        spool_first: 1,
        spool_next: 1_000_000,
        authority: None,
        instance: b"one".to_vec(),
    }
}

fn check_hello(hello: v1::Hello) -> Result<Greeting, StreamRefusal> {
    let message = v1::AgentMessage {
        boottime_ms: UP_MS,
        message: Some(FromAgent::Hello(hello)),
    };
    hello::check(message, &cluster(), &name("pve-01"))
}

fn known(family: v1::Family, json: &str, read_at_boottime_ms: u64) -> v1::Fact {
    v1::Fact {
        family: family.into(),
        read_at_boottime_ms,
        state: Some(v1::fact::State::Known(v1::Known {
            json: json.to_owned(),
            at_unix_ms: 1_700_000_000_000,
            problems: vec![],
            format: 1,
        })),
    }
}

fn neighbours(ports: &[&str]) -> String {
    let all: Vec<Neighbour> = ports
        .iter()
        .map(|port| Neighbour {
            port: Some((*port).to_owned()),
            ..Neighbour::default()
        })
        .collect();
    serde_json::to_string(&all).unwrap()
}

fn report(facts: Vec<v1::Fact>) -> FromAgent {
    FromAgent::Report(v1::Report { facts })
}

fn heartbeat(number: u64) -> v1::Heartbeat {
    v1::Heartbeat {
        number,
        unix_ms: 1_700_000_000_000,
        ..v1::Heartbeat::default()
    }
}

fn events(numbers: impl IntoIterator<Item = u64>) -> FromAgent {
    let event = |number| v1::Event {
        number,
        event: Some(v1::event::Event::ChangeJson(number.to_string())),
    };
    FromAgent::Events(v1::Events {
        spool_id: SPOOL.to_vec(),
        events: numbers.into_iter().map(event).collect(),
    })
}

/// One cluster's state machine with an in-memory ledger. The test acts as the agents.
struct KeeperHarness {
    state: KeeperState,
    ledger: Arc<Memory>,
    decoders: BTreeMap<StreamId, StreamDecoder>,
    now: Now,
    sent: Vec<(StreamId, ToAgent)>,
    ended: Vec<(StreamId, StreamRefusal)>,
    answers: Vec<Result<String, super::state::QuestionError>>,
    reserved: Vec<(u64, super::state::MaintenanceAnswer)>,
    alerted: Vec<(u64, super::state::AlertAnswer)>,
    /// While set, the ledger does not answer.
    is_stuck: bool,
    stuck: Vec<LedgerRequest>,
    streams: u64,
}

fn own() -> CollectorRole {
    CollectorRole {
        collector: COLLECTOR.to_owned(),
        epoch: 3,
        member_epoch: None,
    }
}

impl KeeperHarness {
    fn new() -> Self {
        Self::with(Arc::new(Memory::new()), 1)
    }

    fn with(ledger: Arc<Memory>, writer: u64) -> Self {
        let snapshot = loop {
            if let Ok(snapshot) = ledger.snapshot_now(&cluster()) {
                break snapshot;
            }
        };
        Self::from(ledger, writer, snapshot)
    }

    fn from(ledger: Arc<Memory>, writer: u64, snapshot: Snapshot) -> Self {
        Self {
            state: KeeperState::new(cluster(), own(), VERSION, writer, snapshot),
            ledger,
            decoders: BTreeMap::new(),
            now: Now {
                mono_ms: 0,
                unix_ms: 1_700_000_000_000,
            },
            sent: vec![],
            ended: vec![],
            answers: vec![],
            reserved: vec![],
            alerted: vec![],
            is_stuck: false,
            stuck: vec![],
            streams: 0,
        }
    }

    fn open(&mut self, hello: v1::Hello) -> StreamId {
        self.streams += 1;
        let stream = StreamId(self.streams);
        let node = name(&hello.node);
        let message = v1::AgentMessage {
            boottime_ms: UP_MS + self.now.mono_ms,
            message: Some(FromAgent::Hello(hello)),
        };
        let greeting = hello::check(message, &cluster(), &node).unwrap();
        let decoder = StreamDecoder::new(greeting.version.clone(), greeting.spool);
        self.decoders.insert(stream, decoder);
        self.state.opened(stream, &greeting, self.now);
        self.work();
        stream
    }

    fn say(&mut self, stream: StreamId, message: FromAgent) {
        self.say_late(stream, message, 0);
    }

    /// Delivers a message that was in transit for `late_ms`.
    fn say_late(&mut self, stream: StreamId, message: FromAgent, late_ms: u64) {
        let message = v1::AgentMessage {
            boottime_ms: UP_MS + self.now.mono_ms - late_ms,
            message: Some(message),
        };
        let decoder = self.decoders.get_mut(&stream).unwrap();
        match decoder.take(message, self.now) {
            Ok(arrived) => self.state.message(stream, arrived, self.now),
            Err(refusal) => {
                self.ended.push((stream, refusal));
                self.state.closed(stream);
            }
        }
        self.work();
    }

    fn advance(&mut self, ms: u64) {
        let until = self.now.mono_ms + ms;
        while let Some(at) = self.state.deadline_ms().filter(|at| *at <= until) {
            self.set(at.max(self.now.mono_ms));
            self.state.tick(self.now);
            self.work();
            if self.state.deadline_ms() == Some(at) {
                break;
            }
        }
        self.set(until);
        self.state.tick(self.now);
        self.work();
    }

    fn set(&mut self, mono_ms: u64) {
        self.now.unix_ms += (mono_ms - self.now.mono_ms).cast_signed();
        self.now.mono_ms = mono_ms;
    }

    fn work(&mut self) {
        while let Some(output) = self.state.next_output() {
            match output {
                Output::Send { stream, message } => {
                    self.sent.push((stream, message.message.unwrap()));
                }
                Output::End { stream, refusal } => self.ended.push((stream, refusal)),
                Output::Answered { answer, .. } => self.answers.push(answer),
                Output::Reserved { question, response } => {
                    self.reserved.push((question, *response))
                }
                Output::Alerted { question, answer } => self.alerted.push((question, answer)),
                Output::Ledger(request) if self.is_stuck => self.stuck.push(request),
                Output::Ledger(request) => self.ask(request),
            }
        }
    }

    fn ask(&mut self, request: LedgerRequest) {
        match request {
            LedgerRequest::Append {
                expected,
                epoch,
                decision,
            } => {
                let appended = self
                    .ledger
                    .append_now(&cluster(), expected, epoch, &decision);
                self.state.appended(appended, self.now);
            }
            LedgerRequest::Read { after } => {
                let records = self.ledger.read_now(&cluster(), after);
                let read = records
                    .and_then(|records| Ok((records, self.ledger.snapshot_now(&cluster())?)));
                self.state
                    .read(read.map_err(|error| error.to_string()), self.now);
            }
        }
    }

    fn unstick(&mut self) {
        self.is_stuck = false;
        for request in std::mem::take(&mut self.stuck) {
            self.ask(request);
        }
        self.work();
    }

    fn view(&mut self) -> ClusterView {
        // Mark the state as changed, so that there is always a view.
        self.state.enrolled(&name("pve-08"));
        self.state.view(self.now).unwrap()
    }

    fn node(&mut self, node: &str) -> NodeView {
        NodeView::clone(&self.view().nodes[&name(node)])
    }

    fn age(&mut self, node: &str, family: Family) -> u64 {
        let now = self.now;
        self.node(node).facts[&family].age_ms(now)
    }

    fn kept_numbers(&self, node: &str) -> Vec<u64> {
        let wanted = EventsWanted {
            cluster: cluster(),
            node: Some(name(node)),
            after: 0,
            limit: 500,
        };
        let events = self.ledger.events_now(&wanted).unwrap();
        events.iter().map(|kept| kept.event.number).collect()
    }

    fn acknowledged_events(&self, stream: StreamId) -> Vec<u64> {
        let sent = self.sent.iter().filter(|(to, _)| *to == stream);
        sent.filter_map(|(_, message)| match message {
            ToAgent::EventsKept(kept) => Some(kept.up_to),
            ToAgent::Welcome(welcome) => Some(welcome.events_kept_up_to),
            _ => None,
        })
        .collect()
    }

    /// Returns what the rules know about a node's agent.
    fn agent(&mut self, node: &str) -> AgentRecord {
        self.state.refresh(self.now);
        let agents = &self.view().seen.monitoring.agents;
        agents.get(&name(node)).cloned().unwrap_or_default()
    }
}

fn refusal_of(change: impl FnOnce(&mut v1::Hello)) -> StreamRefusal {
    let mut message = hello("pve-01");
    change(&mut message);
    check_hello(message).unwrap_err()
}

/// Returns the invalid field, if the refusal is about one.
fn refused_field(refusal: &StreamRefusal) -> Option<&str> {
    match refusal {
        StreamRefusal::Field { field, .. } => Some(field),
        _ => None,
    }
}

#[test]
fn error_for_invalid_hello_names_the_invalid_field() {
    assert!(check_hello(hello("pve-01")).is_ok());
    let other = refusal_of(|hello| hello.node = "pve-02".to_owned());
    assert!(matches!(other, StreamRefusal::OtherNode { .. }), "{other}");
    let other = refusal_of(|hello| hello.cluster = None);
    assert!(
        matches!(other, StreamRefusal::OtherCluster { .. }),
        "{other}"
    );
    type Spoil = fn(&mut v1::Hello);
    let cases: [(&str, Spoil); 7] = [
        ("hello.boot_id", |hello| hello.boot_id = "x\n".to_owned()),
        ("hello.spool_id", |hello| hello.spool_id = vec![1; 3]),
        ("hello.spool_first", |hello| hello.spool_first = 0),
        ("hello.spool_next", |hello| {
            (hello.spool_first, hello.spool_next) = (7, 4);
        }),
        ("hello.instance", |hello| hello.instance.clear()),
        ("hello.cluster.name", |hello| {
            hello.cluster.as_mut().unwrap().name = "a\tb".to_owned();
        }),
        ("hello.authority.collector", |hello| {
            hello.authority = Some(v1::Authority {
                collector: "me".to_owned(),
                epoch: 1,
            });
        }),
    ];
    for (field, change) in cases {
        assert_eq!(refused_field(&refusal_of(change)), Some(field));
    }
}

#[test]
fn invalid_message_ends_the_stream() {
    let end_of = |message: FromAgent| {
        let mut harness = KeeperHarness::new();
        let stream = harness.open(hello("pve-01"));
        harness.say(stream, report(vec![]));
        harness.say(stream, message);
        assert_eq!(harness.ended.len(), 1);
        harness.ended.remove(0).1
    };
    let second = end_of(FromAgent::Hello(hello("pve-01")));
    assert_eq!(second, StreamRefusal::SecondHello);
    let gap = end_of(events([5]));
    assert_eq!(gap, StreamRefusal::Gap { wanted: 1, got: 5 });
    let cases = [
        (
            "heartbeat.age_s",
            FromAgent::Heartbeat(v1::Heartbeat {
                aged: vec![1, 2],
                age_s: vec![1],
                ..heartbeat(1)
            }),
        ),
        (
            "heartbeat.unix_ms",
            FromAgent::Heartbeat(v1::Heartbeat {
                unix_ms: i64::MAX,
                ..heartbeat(1)
            }),
        ),
        ("packed", FromAgent::Packed(vec![1])),
        (
            "delta.facts",
            FromAgent::Delta(v1::Delta {
                only_measures: false,
                facts: vec![v1::Fact::default(); super::fact_limits::MAX_FACTS + 1],
            }),
        ),
        ("events.number", events([0])),
        (
            "events.spool_id",
            FromAgent::Events(v1::Events {
                spool_id: vec![1; 16],
                events: vec![],
            }),
        ),
    ];
    for (field, message) in cases {
        assert_eq!(refused_field(&end_of(message)), Some(field));
    }
}

#[test]
fn malformed_fact_is_marked_failed_without_ending_the_stream() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let bad = known(v1::Family::Links, r#"[{"mtu_bytes":"big"}]"#, UP_MS);
    let strange = known(v1::Family::Links, "{}", UP_MS);
    let strange = v1::Fact {
        family: 99,
        ..strange
    };
    let good = known(v1::Family::Lldp, "[]", UP_MS);
    harness.say(stream, report(vec![bad, strange, good]));
    assert!(harness.ended.is_empty());
    let node = harness.node("pve-01");
    let failed = node.facts[&Family::Links].fact.clone();
    assert!(failed.read_state().failed.is_some());
    assert!(node.facts[&Family::Lldp].fact.read_state().known);

    let agent = harness.agent("pve-01");
    assert_eq!(agent.unreadable, [Family::Links].into());
    assert_eq!(agent.unknown_families, 1);

    harness.advance(4_000);
    let subject = health::element::Element::Agent(name("pve-01"));
    let problems = harness.view().problems;
    assert!(
        problems
            .about(judge::rule::names::AGENT_PROBLEM, &subject)
            .is_some()
    );
}

#[test]
fn newer_agents_stay_connected_and_get_one_finding() {
    let mut harness = KeeperHarness::new();
    for (node, version) in [
        ("pve-01", "2.0.0"),
        ("pve-02", "2.0.0"),
        ("pve-03", VERSION),
    ] {
        let mut message = hello(node);
        message.agent.as_mut().unwrap().version = version.to_owned();
        let stream = harness.open(message);
        let mut facts = vec![known(v1::Family::Lldp, "[]", UP_MS)];
        if version != VERSION {
            facts.push(v1::Fact {
                family: 99,
                ..known(v1::Family::Lldp, "{}", UP_MS)
            });
        }
        harness.say(stream, report(facts));
        assert!(
            harness.node(node).facts[&Family::Lldp]
                .fact
                .read_state()
                .known
        );
    }
    assert!(harness.ended.is_empty());

    assert_eq!(
        harness.agent("pve-02").newer_version.as_deref(),
        Some("2.0.0")
    );
    assert_eq!(harness.agent("pve-03"), AgentRecord::default());
    let found = harness.view().found;
    let rules = found.iter().map(|finding| finding.rule);
    let own =
        rules.filter(|rule| rule.name.starts_with("collector-") || rule.name == "agent-problem");
    assert_eq!(Vec::from_iter(own), [judge::rule::names::COLLECTOR_UPKEEP]);
}

#[test]
fn reading_dated_in_the_future_is_rejected() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.say(
        stream,
        report(vec![known(v1::Family::Lldp, "[]", UP_MS + 500)]),
    );
    let fact = harness.node("pve-01").facts[&Family::Lldp].fact.clone();
    let why = &fact.read_state().failed.unwrap().detail;
    assert!(
        why.contains("1000500 ms") && why.contains("1000000 ms"),
        "{why}"
    );
}

fn delta(ports: &[&str]) -> FromAgent {
    FromAgent::Delta(v1::Delta {
        only_measures: false,
        facts: vec![known(v1::Family::Lldp, &neighbours(ports), UP_MS)],
    })
}

fn ports(harness: &mut KeeperHarness) -> Option<Vec<String>> {
    let aged = harness.node("pve-01").facts[&Family::Lldp].clone();
    let json = aged.fact.to_json();
    let all: Vec<Neighbour> = serde_json::from_value(json.known()?.clone()).unwrap();
    Some(
        all.into_iter()
            .filter_map(|neighbour| neighbour.port)
            .collect(),
    )
}

#[test]
fn consecutive_deltas_are_applied_in_order() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let fact = known(v1::Family::Lldp, &neighbours(&["a", "b"]), UP_MS);
    harness.say(stream, report(vec![fact]));
    harness.say(stream, delta(&["a", "c"]));
    harness.say(stream, delta(&["c"]));
    assert_eq!(ports(&mut harness).unwrap(), ["c"]);
}

#[test]
fn delta_before_the_report_ends_the_stream() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let fact = known(v1::Family::Lldp, &neighbours(&["a"]), UP_MS);
    harness.say(stream, report(vec![fact]));

    let stream = harness.open(hello("pve-01"));
    harness.say(stream, delta(&[]));
    let (ended, refusal) = harness.ended.last().unwrap();
    assert_eq!((*ended, refused_field(refusal)), (stream, Some("delta")));
    assert_eq!(ports(&mut harness).unwrap(), ["a"]);
}

#[test]
fn unusable_delta_leaves_no_old_value() {
    let too_large = format!("[{}{{}}]", "{},".repeat(100_000));
    for (json, read_at_ms) in [("[1]", UP_MS), ("[]", UP_MS + 500), (&too_large, UP_MS)] {
        let mut harness = KeeperHarness::new();
        let stream = harness.open(hello("pve-01"));
        let fact = known(v1::Family::Lldp, &neighbours(&["a"]), UP_MS);
        harness.say(stream, report(vec![fact]));

        let delta = v1::Delta {
            facts: vec![known(v1::Family::Lldp, json, read_at_ms)],
            only_measures: false,
        };
        harness.say(stream, FromAgent::Delta(delta));
        assert_eq!(ports(&mut harness), None);
    }
}

#[test]
fn heartbeat_refreshes_only_facts_of_its_own_stream() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.say(
        stream,
        report(vec![known(v1::Family::Lldp, "[]", UP_MS - 3_000)]),
    );
    assert_eq!(harness.age("pve-01", Family::Lldp), 3_000);
    harness.advance(5_000);
    assert_eq!(harness.age("pve-01", Family::Lldp), 8_000);
    let aged = v1::Heartbeat {
        aged: vec![v1::Family::Lldp.into()],
        age_s: vec![2],
        ..heartbeat(1)
    };
    harness.say(stream, FromAgent::Heartbeat(aged.clone()));
    assert_eq!(harness.age("pve-01", Family::Lldp), 2_000);
    harness.advance(4_000);
    let next = harness.open(hello("pve-01"));
    harness.say(next, FromAgent::Heartbeat(aged));
    assert_eq!(harness.age("pve-01", Family::Lldp), 6_000);
}

#[test]
fn delay_never_makes_facts_look_younger() {
    for late_ms in [0, 1, 40, 3_000, 20_000] {
        let mut harness = KeeperHarness::new();
        harness.set(50_000);
        let stream = harness.open(hello("pve-01"));
        harness.say(stream, report(vec![]));
        for number in 1..=5 {
            harness.advance(2_000);
            harness.say_late(stream, FromAgent::Heartbeat(heartbeat(number)), late_ms % 5);
        }
        harness.advance(3_000);
        // Read and sent at the same moment, `late_ms` ago.
        let read_at = UP_MS + harness.now.mono_ms - late_ms;
        let message = report(vec![known(v1::Family::Lldp, "[]", read_at)]);
        harness.say_late(stream, message, late_ms);
        let age = harness.age("pve-01", Family::Lldp);
        assert!(
            (late_ms..=late_ms + 5).contains(&age),
            "{age} for {late_ms}"
        );
    }
}

#[test]
fn reboot_discards_facts() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.say(stream, report(vec![known(v1::Family::Lldp, "[]", UP_MS)]));
    harness.open(hello("pve-01"));
    assert!(!harness.node("pve-01").facts.is_empty());
    let mut booted = hello("pve-01");
    booted.boot_id = OTHER.to_owned();
    harness.open(booted);
    assert!(harness.node("pve-01").facts.is_empty());
}

#[test]
fn view_includes_the_history_of_nodes() {
    let mut harness = KeeperHarness::new();
    harness.open(hello("pve-01"));
    harness.advance(MAX_RULE_DELAY_MS);
    let mut booted = hello("pve-01");
    booted.boot_id = OTHER.to_owned();
    harness.open(booted);
    harness.advance(MAX_RULE_DELAY_MS);
    let past = harness.view().seen.nodes[&name("pve-01")].past.clone();
    assert_eq!(past.boots.within(MAX_RULE_DELAY_MS, harness.now), 1);
}

#[test]
fn three_missed_heartbeats_make_a_node_silent() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.advance(5_999);
    assert_eq!(
        harness.node("pve-01").connection,
        ConnectionState::Connected
    );
    harness.advance(1);
    assert_eq!(harness.node("pve-01").connection, ConnectionState::Silent);
    harness.say(stream, FromAgent::Heartbeat(heartbeat(1)));
    assert_eq!(
        harness.node("pve-01").connection,
        ConnectionState::Connected
    );
    harness.advance(6_000);
    assert_eq!(harness.node("pve-01").connection, ConnectionState::Silent);
    harness.advance(24_000);
    assert_eq!(harness.ended[0].1, StreamRefusal::Silent { seconds: 30 });
    assert_eq!(
        harness.node("pve-08").connection,
        ConnectionState::NeverHeard
    );
}

#[test]
fn agent_that_receives_no_answers_is_reported() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let deaf = v1::Heartbeat {
        unanswered_ms: 34_500,
        ..heartbeat(9)
    };
    harness.say(stream, FromAgent::Heartbeat(deaf));
    assert!(harness.agent("pve-01").is_unanswered);
    assert_eq!(
        harness.node("pve-01").connection,
        ConnectionState::Connected
    );
    harness.say(stream, FromAgent::Heartbeat(heartbeat(10)));
    assert!(!harness.agent("pve-01").is_unanswered);
}

#[test]
fn heartbeats_are_answered_every_ten_seconds() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    for number in 1..=11 {
        harness.say(stream, FromAgent::Heartbeat(heartbeat(number)));
        harness.advance(2_000);
    }
    let answered: Vec<u64> = harness
        .sent
        .iter()
        .filter_map(|(_, message)| match message {
            ToAgent::HeartbeatAnswer(answer) => Some(answer.number),
            _ => None,
        })
        .collect();
    assert_eq!(answered, [1, 6, 11]);
}

#[test]
fn clock_skew_is_measured_and_reported() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    let ahead = v1::Heartbeat {
        unix_ms: harness.now.unix_ms + 2_490,
        round_trip_us: 20_000,
        ..heartbeat(1)
    };
    harness.say(stream, FromAgent::Heartbeat(ahead));
    assert_eq!(harness.node("pve-01").skew_ms, Some(2_500));

    harness.state.refresh(harness.now);
    let rule = judge::rule::names::NODE_CLOCK_SKEW;
    assert!(harness.view().found.iter().any(|found| found.rule == rule));
}

#[test]
fn slow_round_trip_does_not_distort_skew() {
    for skew_ms in [0, 2_500, -2_500] {
        let mut harness = KeeperHarness::new();
        let stream = harness.open(hello("pve-01"));
        for (number, round_trip_us) in [(1, 300), (2, 4_000_000)] {
            let sent = v1::Heartbeat {
                unix_ms: harness.now.unix_ms + skew_ms,
                round_trip_us,
                ..heartbeat(number)
            };
            harness.say(stream, FromAgent::Heartbeat(sent));
            assert_eq!(harness.node("pve-01").skew_ms, Some(skew_ms));
        }
    }
}

#[test]
fn queueing_delay_is_not_skew() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.say(stream, FromAgent::Heartbeat(heartbeat(1)));
    harness.advance(10_000);
    let late = v1::Heartbeat {
        unix_ms: harness.now.unix_ms - 4_000,
        ..heartbeat(2)
    };
    harness.say_late(stream, FromAgent::Heartbeat(late), 4_000);
    assert_eq!(harness.node("pve-01").skew_ms, Some(0));
}

#[test]
fn restarted_agent_replaces_stream_without_clone_warning() {
    let mut harness = KeeperHarness::new();
    let first = harness.open(hello("pve-01"));
    for instance in [b"two", b"thr", b"fou", b"fiv"] {
        let mut again = hello("pve-01");
        again.instance = instance.to_vec();
        harness.open(again);
    }
    assert_eq!(harness.ended.len(), 4);
    assert_eq!(harness.ended[0].0, first);
    assert_eq!(harness.ended[0].1.code(), tonic::Code::Aborted);
    harness.advance(1_000);
    assert!(harness.view().seen.identities.cloned.is_empty());
    assert_eq!(
        harness.node("pve-01").connection,
        ConnectionState::Connected
    );
}

#[test]
fn rival_authority_contests_the_claim() {
    let mut harness = KeeperHarness::new();
    harness.open(hello("pve-01"));
    assert!(harness.view().is_authority());
    for (collector, epoch, is_authority) in [
        (COLLECTOR, 3, true),
        (OTHER, 2, true),
        (OTHER, 3, false),
        (OTHER, 9, false),
        (COLLECTOR, 4, false),
        (COLLECTOR, 3, true),
    ] {
        let mut message = hello("pve-01");
        message.authority = Some(v1::Authority {
            collector: collector.to_owned(),
            epoch,
        });
        harness.open(message);
        assert_eq!(
            harness.view().is_authority(),
            is_authority,
            "{collector} {epoch}"
        );
        let found = harness.agent("pve-01").rival;
        assert_eq!(found.is_some(), !is_authority, "{found:?}");
    }
}

fn hello_with_authority(node: &str, collector: &str, epoch: u64) -> v1::Hello {
    let mut message = hello(node);
    message.authority = Some(v1::Authority {
        collector: collector.to_owned(),
        epoch,
    });
    message
}

#[test]
fn rival_collector_is_ignored_once_the_reporting_node_is_revoked() {
    let mut harness = KeeperHarness::new();
    harness.open(hello("pve-01"));
    harness.open(hello_with_authority("pve-02", OTHER, 9));
    harness.advance(100);
    assert!(!harness.view().is_authority());
    harness.state.revoked(&name("pve-02"));
    harness.advance(10_000);
    assert!(harness.view().is_authority());
}

#[test]
fn events_are_acknowledged_only_once_persisted() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.is_stuck = true;
    harness.say(stream, events(1..=3));
    harness.say(stream, events(4..=5));
    assert_eq!(harness.acknowledged_events(stream), [0]);
    harness.unstick();
    assert_eq!(harness.acknowledged_events(stream), [0, 3, 5]);
    assert_eq!(harness.kept_numbers("pve-01"), [1, 2, 3, 4, 5]);
    assert_eq!(harness.node("pve-01").events_kept, 5);
}

#[test]
fn resent_events_are_stored_once() {
    let mut harness = KeeperHarness::new();
    let stream = harness.open(hello("pve-01"));
    harness.say(stream, events(1..=3));
    harness.say(stream, events(1..=4));
    let again = harness.open(hello("pve-01"));
    assert_eq!(harness.acknowledged_events(again), [4]);
    harness.say(again, events(2..=6));
    // The collector restarts with the same ledger.
    let mut harness = KeeperHarness::with(harness.ledger, 2);
    let stream = harness.open(hello("pve-01"));
    assert_eq!(harness.acknowledged_events(stream), [6]);
    harness.say(stream, events(5..=7));
    assert_eq!(harness.kept_numbers("pve-01"), [1, 2, 3, 4, 5, 6, 7]);
    assert!(harness.ended.is_empty());
}

#[test]
fn acknowledgements_cover_missing_events_and_restart_with_a_new_spool() {
    let mut harness = KeeperHarness::new();
    let mut late = hello("pve-01");
    late.spool_first = 40;
    let stream = harness.open(late.clone());
    let missing = v1::Event {
        number: 1,
        event: Some(v1::event::Event::Missing(v1::MissingEvents {
            last: 39,
            count: 39,
        })),
    };
    let gap = FromAgent::Events(v1::Events {
        spool_id: SPOOL.to_vec(),
        events: vec![missing],
    });
    harness.say(stream, gap);
    harness.say(stream, events([40]));
    assert_eq!(harness.acknowledged_events(stream), [0, 39, 40]);
    assert_eq!(harness.node("pve-01").events_kept, 1);
    late.spool_id = vec![4; 16];
    late.spool_first = 1;
    let stream = harness.open(late);
    assert_eq!(harness.acknowledged_events(stream), [0]);
    assert!(
        harness
            .ended
            .iter()
            .all(|(_, refusal)| matches!(refusal, StreamRefusal::Newer { .. }))
    );
}

#[test]
fn unwritable_ledger_stops_acknowledgements_but_not_facts() {
    let broken = Faults {
        unknown_lost: 1_000,
        ..Faults::default()
    };
    let mut harness = KeeperHarness::with(Arc::new(Memory::nasty(1, broken)), 1);
    let stream = harness.open(hello("pve-01"));
    for number in 0..30 {
        harness.say(stream, events(number * 100 + 1..=number * 100 + 100));
    }
    assert!(harness.state.wants(stream, harness.now));
    harness.say(stream, report(vec![known(v1::Family::Lldp, "[]", UP_MS)]));
    assert!(!harness.node("pve-01").facts.is_empty());
    assert_eq!(harness.acknowledged_events(stream), [0]);
    assert!(harness.view().ledger_error.is_some());
    harness.ledger.set_faults(Faults::default());
    harness.advance(1_000);
    // Only a new stream makes the agent resend the dropped events.
    let ended: Vec<&StreamRefusal> = harness.ended.iter().map(|(_, refusal)| refusal).collect();
    assert_eq!(ended, [&StreamRefusal::EventsNotTaken]);
    let again = harness.open(hello("pve-01"));
    let from = harness.acknowledged_events(again)[0] + 1;
    harness.say(again, events(from..=3_000));
    assert_eq!(harness.acknowledged_events(again).last(), Some(&3_000));
    assert_eq!(harness.view().ledger_error, None);
}

#[test]
fn full_queue_pauses_only_its_stream() {
    let mut harness = KeeperHarness::new();
    let flood = harness.open(hello("pve-01"));
    let quiet = harness.open(hello("pve-02"));
    harness.is_stuck = true;
    for number in 0..21 {
        harness.say(flood, events(number * 100 + 1..=number * 100 + 100));
    }
    assert!(!harness.state.wants(flood, harness.now));
    assert!(harness.state.wants(quiet, harness.now));
    harness.say(quiet, events([1]));
    harness.advance(2_000);
    harness.unstick();
    assert!(harness.state.wants(flood, harness.now));
    assert_eq!(harness.acknowledged_events(quiet), [0, 1]);
    assert_eq!(harness.acknowledged_events(flood).last(), Some(&2_100));
}

#[test]
fn writer_with_higher_ledger_epoch_takes_over_the_cluster() {
    let taken_over = Faults {
        not_leader: 1_000,
        ..Faults::default()
    };
    let ledger = Arc::new(Memory::nasty(1, taken_over));
    let mut harness = KeeperHarness::with(Arc::clone(&ledger), 1);
    // The other writer starts at epoch 1, and keeps taking over until its epoch is higher.
    let stream = harness.open(hello("pve-01"));
    for number in 1..=8 {
        harness.say(stream, events([number]));
        harness.advance(1_000);
        harness.say(stream, FromAgent::Heartbeat(heartbeat(number)));
    }
    assert_eq!(
        harness.view().claim,
        crate::cluster::rival::Claim::Superseded
    );
    assert!(!harness.view().is_authority());
    assert!(!harness.view().sends_alerts());
    assert_eq!(harness.acknowledged_events(stream), [0]);
}

#[test]
fn events_persist_exactly_once_despite_faults() {
    let seeds = std::env::var_os("QUORATE_LONG").map_or(20, |_| 100);
    for seed in 0..seeds {
        let faults = Faults {
            conflict: 100,
            unknown_done: 100,
            unknown_lost: 100,
            unknown_late: 100,
            unreadable: 100,
            not_leader: 0,
        };
        let ledger = Arc::new(Memory::nasty(seed, faults));
        let mut acknowledged = 0;
        for life in 1..=8 {
            let mut harness = KeeperHarness::with(Arc::clone(&ledger), life);
            let stream = harness.open(hello("pve-01"));
            let from = harness.acknowledged_events(stream)[0];
            assert!(from >= acknowledged, "seed {seed}");
            harness.say(stream, events(from + 1..=from + 5));
            harness.say(stream, events(from + 3..=from + 9));
            harness.advance(seed % 3 * 1_000);
            acknowledged = harness.acknowledged_events(stream).last().copied().unwrap();
            if seed % 2 == 0 {
                ledger.power_cut();
            }
        }
        ledger.set_faults(Faults::default());
        let mut harness = KeeperHarness::with(Arc::clone(&ledger), 99);
        let stream = harness.open(hello("pve-01"));
        let from = harness.acknowledged_events(stream)[0];
        assert!(from >= acknowledged, "seed {seed}");
        harness.say(stream, events(from + 1..=from + 3));
        // A delayed append from an earlier run may have added more.
        let kept = harness.kept_numbers("pve-01");
        assert!(kept.len() as u64 >= from + 3, "seed {seed}");
        let expect: Vec<u64> = (1..=kept.len() as u64).collect();
        assert_eq!(kept, expect, "seed {seed}");
    }
}

#[test]
fn revoked_node_stays_out_until_enrolled_again() {
    let mut harness = KeeperHarness::new();
    harness.open(hello("pve-01"));
    harness.state.revoked(&name("pve-01"));
    harness.work();
    let node = name("pve-01");
    assert_eq!(harness.ended[0].1, StreamRefusal::Revoked { node });
    assert_eq!(harness.node("pve-01").connection, ConnectionState::Revoked);
    harness.open(hello("pve-01"));
    assert_eq!(harness.ended[1].1.code(), tonic::Code::PermissionDenied);
    harness.state.enrolled(&name("pve-01"));
    harness.open(hello("pve-01"));
    assert_eq!(
        harness.node("pve-01").connection,
        ConnectionState::Connected
    );
}

#[test]
fn question_gets_an_answer_or_an_error() {
    let mut harness = KeeperHarness::new();
    let question = || v1::probe::Question::EtcPve(v1::EtcPve {});
    let error = harness
        .state
        .ask(&name("pve-01"), question(), harness.now)
        .unwrap_err();
    let node = name("pve-01");
    assert_eq!(error, QuestionError::NotConnected { node });
    let stream = harness.open(hello("pve-01"));
    let other = harness.open(hello("pve-02"));
    let id = harness
        .state
        .ask(&name("pve-01"), question(), harness.now)
        .unwrap();
    let answer = |id| {
        FromAgent::ProbeAnswer(v1::ProbeAnswer {
            id,
            answer: Some(v1::probe_answer::Answer::Json("{}".to_owned())),
        })
    };
    harness.say(other, answer(id));
    assert!(harness.answers.is_empty());
    harness.say(stream, answer(id));
    assert_eq!(harness.answers, [Ok("{}".to_owned())]);
    harness
        .state
        .ask(&name("pve-01"), question(), harness.now)
        .unwrap();
    for number in 1..=6 {
        harness.advance(5_000);
        harness.say(stream, FromAgent::Heartbeat(heartbeat(number)));
    }
    let (node, seconds) = (name("pve-01"), 30);
    assert_eq!(
        harness.answers[1],
        Err(QuestionError::Late { node, seconds })
    );
    harness
        .state
        .ask(&name("pve-01"), question(), harness.now)
        .unwrap();
    harness.state.closed(stream);
    harness.work();
    let node = name("pve-01");
    assert_eq!(harness.answers[2], Err(QuestionError::Ended { node }));
}

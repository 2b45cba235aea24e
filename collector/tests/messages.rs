//! Tests that no single message from an agent or an unauthenticated client can crash the collector
//! or exceed a CPU and memory budget. `cargo xtask fuzz` searches for more such messages.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use facts::report::Family;
use nix::time::{ClockId, clock_gettime};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::codec::MAX_MESSAGE_BYTES;
use proto::codec::check_fields;
use proto::fact::family_to_wire;
use proto::v1;
use quorate_collector::api::enrol::applicant;
use quorate_collector::cluster::keeper::decoder::StreamDecoder;
use quorate_collector::cluster::keeper::{Now, hello};
use quorate_collector::store::ledger::decision::SpoolId;
use v1::agent_message::Message;

const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const NODE: &str = "pve-01";
const VERSION: &str = "0.1.0";
/// The CPU time limit per message, in an unoptimized build.
const MAX_WORK: Duration = Duration::from_secs(4);
/// The allowed memory growth since the start of the test. It includes two copies of the message.
const MAX_MEMORY_MB: u64 = 128;
/// The size limit of an enrolment request.
const MAX_REQUEST_BYTES: usize = 64 << 10;

/// Processes an agent's message as the collector does: decodes it, checks it and extracts facts.
fn take(bytes: &[u8]) {
    if check_fields(bytes).is_err() {
        return;
    }
    let Ok(message) = v1::AgentMessage::decode(bytes) else {
        return;
    };
    if matches!(message.message, Some(Message::Hello(_))) {
        let (cluster, node) = (ClusterId::new(CLUSTER).unwrap(), NodeName::new(NODE));
        let _ = hello::check(message, &cluster, &node.unwrap());
        return;
    }
    let now = Now {
        mono_ms: 1,
        unix_ms: 1_800_000_000_000,
    };
    let _ = StreamDecoder::new(VERSION.to_owned(), SpoolId([1; 16])).take(message, now);
}

fn enrol(bytes: &[u8]) {
    if let Ok(request) = v1::EnrolRequest::decode(bytes) {
        let _ = applicant(request);
    }
}

fn peak_mb() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kb = line.unwrap().trim().trim_end_matches(" kB");
    kb.parse::<u64>().unwrap() >> 10
}

fn work() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)
        .unwrap()
        .into()
}

#[track_caller]
fn check(what: &str, bytes: &[u8], take: fn(&[u8]), before_mb: u64) {
    let began = work();
    take(bytes);
    let (work, grown_mb) = (work() - began, peak_mb() - before_mb);
    assert!(work <= MAX_WORK, "{what} took {work:?}");
    assert!(grown_mb <= MAX_MEMORY_MB, "{what} took {grown_mb} MB");
}

/// Encodes a length-delimited protobuf field.
fn field(tag: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(content.len() + 16);
    encode_key(tag, WireType::LengthDelimited, &mut bytes);
    encode_varint(content.len() as u64, &mut bytes);
    bytes.extend_from_slice(content);
    bytes
}

/// Repeats `part` to nearly fill a message of `max_bytes` bytes.
fn full_of(part: &[u8], max_bytes: usize) -> Vec<u8> {
    part.repeat((max_bytes - 64) / part.len())
}

fn known(family: Family, json: String) -> Vec<u8> {
    let known = v1::Known {
        json,
        ..v1::Known::default()
    };
    let fact = v1::Fact {
        family: family_to_wire(family).into(),
        read_at_boottime_ms: 0,
        state: Some(v1::fact::State::Known(known)),
    };
    let facts = vec![fact];
    encode_message(Message::Report(v1::Report { facts }))
}

fn encode_message(message: Message) -> Vec<u8> {
    let message = v1::AgentMessage {
        boottime_ms: 1,
        message: Some(message),
    };
    message.encode_to_vec()
}

/// Returns messages of many small parts, which use more memory than their encoded size. The field
/// numbers are from `fleet.proto` and `fact.proto`.
fn many_parts() -> Vec<(&'static str, Vec<u8>)> {
    let full = |part: &[u8]| full_of(part, MAX_MESSAGE_BYTES);
    let (hello, report, heartbeat, events) = (2, 3, 5, 6);
    let (facts, fact_known, problems) = (2, 3, 3);
    let problems = field(fact_known, &full(&field(problems, &[])));
    let ages = full_of(&[1], MAX_MESSAGE_BYTES / 2);
    let ages = [field(6, &ages), field(7, &ages)].concat();
    vec![
        ("empty facts", field(report, &full(&field(facts, &[])))),
        ("empty problems", field(report, &field(facts, &problems))),
        ("empty events", field(events, &full(&field(2, &[])))),
        ("empty fingerprints", field(hello, &full(&field(10, &[])))),
        ("ages", field(heartbeat, &ages)),
        ("groups in groups", full(&[0x0b])),
        ("empty fields that nobody knows", full(&field(15, &[]))),
    ]
}

/// Returns, for each kind of fact, reports with costly JSON: arrays just small enough to be parsed,
/// very deep nesting, and a very long string.
fn values() -> impl Iterator<Item = (String, Vec<u8>)> {
    let families = Family::ALL.iter().copied();
    families.flat_map(|family| {
        let jsons = [
            ("objects", format!("[{}{{}}]", "{},".repeat(50_000))),
            ("numbers", format!("[{}0]", "0,".repeat(400_000))),
            ("lists", "[".repeat(MAX_MESSAGE_BYTES - 64)),
            ("a text", format!("[\"{}\"]", "\\u00e4".repeat(500_000))),
        ];
        jsons.map(|(what, json)| (format!("{} of {what}", family.key()), known(family, json)))
    })
}

/// A message handler and an encoded message for it.
type ReadMessage = (fn(&[u8]), Vec<u8>);

fn honest() -> Vec<ReadMessage> {
    let cluster = Some(v1::Cluster {
        id: CLUSTER.to_owned(),
        name: "pve".to_owned(),
    });
    let agent = Some(v1::Software {
        version: VERSION.to_owned(),
    });
    let hello = v1::Hello {
        cluster: cluster.clone(),
        node: NODE.to_owned(),
        agent: agent.clone(),
        boot_id: CLUSTER.to_owned(),
        spool_id: vec![1; 16],
        spool_first: 1,
        spool_next: 2,
        instance: vec![1],
        ..v1::Hello::default()
    };
    let event = v1::Event {
        number: 1,
        event: Some(v1::event::Event::JournalJson("{}".to_owned())),
    };
    let events = v1::Events {
        spool_id: vec![1; 16],
        events: vec![event; 8],
    };
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::default();
    let request = v1::EnrolRequest {
        token: proto::token::JoinToken::mint([1; 32]).unwrap().to_text(),
        cluster,
        node: NODE.to_owned(),
        certificate_request: params.serialize_request(&key).unwrap().der().to_vec(),
        nodelist: vec![NODE.to_owned()],
        agent,
        ..v1::EnrolRequest::default()
    };
    let bonds = r#"[{"name":"bond0","ports":[{"name":"eno1"}]}]"#.to_owned();
    vec![
        (take, encode_message(Message::Hello(hello))),
        (take, encode_message(Message::Events(events))),
        (take, known(Family::Bonds, bonds)),
        (enrol, request.encode_to_vec()),
    ]
}

/// All cases are in one test, because memory is measured per process.
#[test]
fn messages_stay_within_cpu_and_memory_budget() {
    let before_mb = peak_mb();
    for (what, bytes) in many_parts() {
        check(what, &bytes, take, before_mb);
    }
    for (what, bytes) in values() {
        check(&what, &bytes, take, before_mb);
    }
    let names = full_of(&field(5, &[]), MAX_REQUEST_BYTES);
    check("a nodelist of empty names", &names, enrol, before_mb);
    let key = field(4, &full_of(&[0x30, 0x80], MAX_REQUEST_BYTES));
    check("a key of many parts", &key, enrol, before_mb);

    let seed = fastrand::u64(..);
    eprintln!("seed {seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    let mutations = std::env::var_os("QUORATE_LONG").map_or(300, |_| 3_000);
    for (take, bytes) in honest() {
        for _ in 0..mutations {
            let mut bytes = bytes.clone();
            for _ in 0..random.usize(1..4) {
                let at = random.usize(..bytes.len());
                match random.u8(..3) {
                    0 => bytes.truncate(at.max(1)),
                    1 => bytes.insert(at, random.u8(..)),
                    _ => *bytes.get_mut(at).unwrap() = random.u8(..),
                }
            }
            take(&bytes);
        }
    }
}

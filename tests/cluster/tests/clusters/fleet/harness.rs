//! A test harness with a real collector and simulated agents.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_tests::{Collector, Disk, Program, Rack, TIMEOUT, wait_until};
use serde_json::Value;

use crate::has_sentence;

pub(crate) const FLEET: &str = env!("CARGO_BIN_EXE_fleet");
const PER_CLUSTER: usize = 16;

/// Identifies one agent's event queue (spool): the cluster, the node and the spool's id.
pub(crate) type Spool = (String, String, String);
/// For each agent's event queue, the count of stored events and the last sequence number.
pub(crate) type Stored = BTreeMap<Spool, (u64, u64)>;

/// A real collector without real agents. The `fleet` program simulates them.
pub(crate) struct FleetHarness {
    pub(crate) rack: Rack,
    pub(crate) collector: Collector,
    /// The agents' certificates.
    identities: tempfile::TempDir,
}

impl FleetHarness {
    pub(crate) fn new() -> Self {
        let mut rack = Rack::new(1, 1).unwrap();
        let collector = Collector::start(&mut rack, 1).unwrap();
        Self::of(rack, collector)
    }

    /// Puts the collector's state on a separate disk.
    pub(crate) fn on_disk(mib: u32) -> (Self, Disk) {
        let mut rack = Rack::new(1, 1).unwrap();
        let (collector, disk) = Collector::start_on_disk(&mut rack, 1, mib).unwrap();
        (Self::of(rack, collector), disk)
    }

    fn of(rack: Rack, collector: Collector) -> Self {
        let identities = tempfile::tempdir().unwrap();
        Self {
            rack,
            collector,
            identities,
        }
    }

    /// Starts simulated agents that run until SIGTERM, and waits until each has had a reply.
    pub(crate) fn start(&self, agents: usize, more: &[&str]) -> Program {
        let words = self.words(agents, more);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let station = self.collector.station();
        let fleet = self.rack.start(station, FLEET, &words).unwrap();
        fleet.expect_line("all", is("all_answered")).unwrap();
        fleet
    }

    pub(crate) fn words(&self, agents: usize, more: &[&str]) -> Vec<String> {
        let (agents, dir) = (agents.to_string(), self.identities.path().to_string_lossy());
        let per_cluster = PER_CLUSTER.to_string();
        let fixed = ["--agents", &agents, "--per-cluster", &per_cluster];
        let place = ["--identities", &dir];
        let all = fixed.iter().chain(&place).chain(more);
        all.map(|word| (*word).to_owned()).collect()
    }

    /// Runs simulated agents for some seconds and returns their output.
    pub(crate) fn fleet(&self, agents: usize, seconds: u32, more: &[&str]) -> Vec<Value> {
        let seconds = seconds.to_string();
        let mut words = self.words(agents, more);
        words.extend(["--seconds".to_owned(), seconds]);
        self.lines(&words)
    }

    fn lines(&self, words: &[String]) -> Vec<Value> {
        let mut command = self.rack.command(self.collector.station(), FLEET).unwrap();
        let output = command.args(words).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stderr}");
        let text = String::from_utf8(output.stdout).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
        lines.collect()
    }

    pub(crate) fn enrol(&self, agents: usize) -> Vec<Value> {
        let clusters = agents.div_ceil(PER_CLUSTER);
        let invitation = self.collector.tokens(&self.rack, clusters, &[]);
        let invitation = invitation.unwrap();
        let (enrolment, token) = (&invitation.enrolment, &invitation.token);
        self.fleet(agents, 3, &["--enrolment", enrolment, "--token", token])
    }

    /// The file with an agent's certificate.
    pub(crate) fn identity(&self, name: &str) -> String {
        let path = self.identities.path().join(name);
        path.to_string_lossy().into_owned()
    }

    /// The events that the collector has stored.
    pub(crate) fn stored(&self) -> Stored {
        let (operator, _) = self.collector.operator(&self.rack).unwrap();
        assert!(Path::new(operator).is_absolute());
        let lines = self.lines(&["--audit".to_owned(), operator.to_owned()]);
        let of = |line: &Value| {
            let count = line["count"].as_u64().unwrap();
            let (first, last) = (&line["first"], line["last"].as_u64().unwrap());
            assert_eq!(*first, 1, "{line}");
            assert_eq!(
                count, last,
                "none is missing and none is there twice: {line}"
            );
            (spool(line), (count, last))
        };
        lines.iter().map(of).collect()
    }

    /// Waits until the status has an error of the ledger with this sentence, or no longer does.
    pub(crate) fn wait_for_ledger_error(&self, sentence: &str, is_present: bool) {
        self.wait_for_status(sentence, |status| {
            let error = status["clusters"][0]["ledger_error"].as_str();
            error.is_some_and(|error| has_sentence(error, sentence)) == is_present
        });
    }

    /// Waits until the first cluster or the collector has a problem of this rule.
    pub(crate) fn wait_for_problem(&self, rule: &str) {
        self.wait_for_status(rule, |status| {
            let lists = [
                &status["clusters"][0]["problems"],
                &status["collector_problems"],
            ];
            let mut problems = lists.into_iter().filter_map(Value::as_array).flatten();
            problems.any(|problem| problem["rule"] == rule)
        });
    }

    fn wait_for_status(&self, what: &str, is_reached: impl Fn(&Value) -> bool) {
        let mut last = Value::Null;
        let reached = wait_until(what, TIMEOUT, || {
            last = self.collector.status(&self.rack)?;
            Ok(is_reached(&last).then_some(()))
        });
        assert!(reached.is_ok(), "{what}: {last:#}");
    }

    pub(crate) fn wait_for_connected(&self, agents: usize) {
        let all = wait_until("all to be connected", TIMEOUT, || {
            Ok(self.are_connected(agents).then_some(()))
        });
        all.unwrap();
    }

    /// Whether the collector reports this many nodes as connected.
    pub(crate) fn are_connected(&self, agents: usize) -> bool {
        let status = self.collector.status(&self.rack).unwrap();
        let clusters = status["clusters"].as_array().unwrap().iter();
        let nodes = clusters.flat_map(|cluster| cluster["nodes"].as_array().unwrap());
        let connected = nodes.filter(|node| node["agent_state"] == "connected");
        connected.count() == agents
    }
}

pub(crate) fn spool(line: &Value) -> (String, String, String) {
    let word = |key: &str| line[key].as_str().unwrap().to_owned();
    (word("cluster"), word("node"), word("spool"))
}

pub(crate) fn of<'a>(lines: &'a [Value], event: &'a str) -> impl Iterator<Item = &'a Value> {
    lines.iter().filter(move |line| line["event"] == event)
}

pub(crate) fn is(event: &'static str) -> impl Fn(&Value) -> bool {
    move |line| line["event"] == event
}

/// Parses the output of `fleet` into the highest acknowledged sequence number of each event queue.
pub(crate) fn acknowledged(lines: &str) -> BTreeMap<Spool, u64> {
    let lines = lines.lines().filter(|line| !line.is_empty());
    let lines = lines.map(|line| serde_json::from_str(line).unwrap());
    let lines: Vec<Value> = lines.collect();
    let acks = of(&lines, "ack").map(|ack| (spool(ack), ack["up_to"].as_u64().unwrap()));
    acks.collect()
}

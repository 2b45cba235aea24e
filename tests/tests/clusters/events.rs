//! `quorate events -f` on a rack while the collector is killed repeatedly. A follower gets every
//! stored event once and in order. Also tests `quorate status` and `quorate incidents`.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use std::collections::BTreeMap;

use expect_test::expect;
use quorate_tests::{
    Agent, Collector, Journal, Program, Rack, Speaker, TIMEOUT, give_cluster_id, terminal_binary,
    wait_until,
};
use serde_json::Value;

const NODES: usize = 3;
const LINKS: usize = 2;
const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
/// A journal identifier that the agent follows and nothing else on a rack uses.
const SPEAKER: &str = "pmxcfs";
const KILLS: usize = 5;

struct Stage {
    rack: Rack,
    collector: Collector,
    agents: Vec<Agent>,
    _journals: Vec<Journal>,
}

impl Stage {
    fn set() -> Self {
        let mut rack = Rack::new(NODES, LINKS).unwrap();
        give_cluster_id(&rack, CLUSTER).unwrap();
        let collector = Collector::start(&mut rack, LINKS).unwrap();
        let agents = Agent::on_every_node(&rack, &collector).unwrap();
        let (journals, agents): (Vec<_>, Vec<_>) = agents.into_iter().unzip();
        Self {
            rack,
            collector,
            agents,
            _journals: journals,
        }
    }

    /// A command of the terminal, running in the collector's container.
    fn start(&self, args: &[&str]) -> Program {
        let (identity, _) = self.collector.operator(&self.rack).unwrap();
        let args = [args, &["--json", "--identity", identity]].concat();
        let terminal = terminal_binary().unwrap();
        let station = self.collector.station();
        self.rack
            .start(station, &terminal.to_string_lossy(), &args)
            .unwrap()
    }

    /// Waits until the first cluster of `quorate status` is as it is wanted.
    fn wait_for_status(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
        let mut last = Value::Null;
        let found = wait_until(what, TIMEOUT, || {
            last = self.collector.status(&self.rack)?;
            Ok(is_it(&last["clusters"][0]).then(|| last["clusters"][0].clone()))
        });
        found.unwrap_or_else(|error| panic!("{error:#}: {last:#}"))
    }
}

/// Counts the paths between different nodes by state.
fn ways(cluster: &Value) -> BTreeMap<String, usize> {
    let mut ways = BTreeMap::new();
    for link in cluster["link_matrix"]["links"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let rows = link["rows"].as_array().into_iter().flatten();
        for way in rows.flat_map(|row| row["states"].as_array().into_iter().flatten()) {
            if let Some(way) = way.as_str().filter(|way| *way != "same_node") {
                *ways.entry(way.to_owned()).or_default() += 1;
            }
        }
    }
    ways
}

/// What a follower printed so far.
struct Followed {
    program: Program,
    lines: Vec<Value>,
}

impl Followed {
    /// Waits until it has printed what is wanted.
    fn wait(&mut self, what: &str, is_there: impl Fn(&[Value]) -> bool) {
        let there = wait_until(what, TIMEOUT, || {
            let text = self.program.stdout.rest();
            let lines = text.lines().map(serde_json::from_str);
            self.lines.extend(lines.collect::<Result<Vec<Value>, _>>()?);
            Ok(is_there(&self.lines).then_some(()))
        });
        let (count, last) = (self.lines.len(), self.lines.last());
        assert!(
            there.is_ok(),
            "{there:?} in {count} lines, the last is {last:?}"
        );
    }

    fn next_notice(&self) -> String {
        let line = self.program.stderr.expect("a notice", TIMEOUT, |_| true);
        line.unwrap().text
    }
}

/// The numbers of the speakers' lines, node by node.
fn heard(lines: &[Value]) -> BTreeMap<String, Vec<u64>> {
    let mut heard: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for line in lines.iter().filter(|line| line["source"] == SPEAKER) {
        let sentence = line["sentence"].as_str().unwrap();
        let number = sentence.rsplit(' ').next().unwrap().parse().unwrap();
        let node = line["node"].as_str().unwrap().to_owned();
        heard.entry(node).or_default().push(number);
    }
    heard
}

#[test]
#[ignore = "needs root"]
fn watchdog_alarm_opens_incident_before_reset() {
    let stage = Stage::set();
    let mut says = stage.rack.command("pve-02", "systemd-cat").unwrap();
    let alarm = "client (PID 7) watchdog is about to expire";
    says.args(["--identifier", "watchdog-mux", "echo", alarm]);
    assert!(says.status().unwrap().success());
    stage.wait_for_status("the alarm to be told", |cluster| {
        let incidents = cluster["incidents"].to_string();
        incidents.contains("ha-watchdog-expiring")
    });
}

#[test]
#[ignore = "needs root"]
fn follower_gets_each_event_once_despite_kills() {
    let mut stage = Stage::set();
    let nodes: Vec<String> = stage.rack.nodes().map(str::to_owned).collect();
    let speakers: Vec<Speaker> = nodes
        .iter()
        .map(|node| Speaker::start(&stage.rack, node, SPEAKER).unwrap())
        .collect();
    let mut followed = Followed {
        program: stage.start(&["events", "-f", "-n", "all"]),
        lines: Vec::new(),
    };
    // The first notice says that it follows.
    followed.next_notice();
    let mut back = Vec::new();
    for _ in 0..KILLS {
        let before = followed.lines.len();
        followed.wait("more events", |lines| lines.len() > before);
        stage.collector.kill().unwrap();
        let lost = followed.next_notice();
        stage.collector.run(&stage.rack).unwrap();
        back.push(followed.next_notice());
        assert!(!back.contains(&lost), "{lost}");
    }
    back.dedup();
    expect!["the collector at 10.20.0.210:7460 answers again; continuing"]
        .assert_eq(&back.join("\n"));
    let written: BTreeMap<String, u64> = nodes
        .into_iter()
        .zip(speakers.into_iter().map(|speaker| speaker.stop().unwrap()))
        .collect();
    let last = |lines: &[Value]| -> BTreeMap<String, u64> {
        let last = |(node, numbers): (String, Vec<u64>)| Some((node, *numbers.last()?));
        heard(lines).into_iter().filter_map(last).collect()
    };
    followed.wait("the last event of each speaker", |lines| {
        last(lines) == written
    });
    for (node, numbers) in heard(&followed.lines) {
        let expected: Vec<u64> = (1..=written[&node]).collect();
        assert_eq!(numbers, expected, "each line of {node} once, in order");
    }
    // The cursors agree: resuming after one skips nothing.
    let place = |line: &Value, of: &str| line["cursor"][of].as_u64().unwrap();
    for pair in followed.lines.windows(2) {
        let steps = place(&pair[1], "step") - place(&pair[0], "step");
        let events = place(&pair[1], "event") - place(&pair[0], "event");
        assert!(
            steps <= 1 && steps + events >= 1,
            "{} then {}",
            pair[0],
            pair[1]
        );
    }
    assert!(stage.agents.iter().all(|agent| agent.program().is_ok()));
}

#[test]
#[ignore = "needs root"]
fn status_shows_cut_link_and_lost_node() {
    let mut stage = Stage::set();
    let all = NODES * (NODES - 1) * LINKS;
    let healthy = stage.wait_for_status("all ways to be connected", |cluster| {
        ways(cluster) == BTreeMap::from([("connected".to_owned(), all)])
    });
    assert_eq!(healthy["votes"][0]["spare_votes"], 1);
    let node = stage.rack.nodes().last().unwrap().to_owned();

    stage.rack.cut_cable(&node, 1).unwrap();
    // Both directions of two pairs, on one link.
    stage.wait_for_status(
        "the ways over the cut cable to be disconnected",
        |cluster| {
            ways(cluster)
                == BTreeMap::from([
                    ("connected".to_owned(), all - 4),
                    ("disconnected".to_owned(), 4),
                ])
        },
    );
    stage.wait_for_status("an incident about it", |cluster| {
        let incidents = cluster["incidents"].as_array();
        incidents.is_some_and(|incidents| !incidents.is_empty())
    });
    stage.rack.plug_cable(&node, 1).unwrap();

    stage.rack.stop_node(&node).unwrap();
    let lost = stage.wait_for_status("the node to be lost", |cluster| {
        cluster["votes"][0]["votes"] == 2
            && ways(cluster).get("unknown") == Some(&((NODES - 1) * LINKS))
    });
    assert_eq!(lost["votes"][0]["spare_votes"], 0);
}

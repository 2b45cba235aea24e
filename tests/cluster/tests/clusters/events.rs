//! Runs `quorate why --events -f` while the collector is killed repeatedly. It must print every stored
//! event once and in order. Also tests `quorate status`.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use std::collections::BTreeMap;

use expect_test::expect;
use quorate_tests::{Journal, Program, TIMEOUT, TestCluster, terminal_binary, wait_until};
use serde_json::Value;

const NODES: usize = 3;
const LINKS: usize = 2;
/// The journal identifier for the test's log lines. The agent follows it, and nothing else in the
/// test cluster uses it.
const SPEAKER: &str = "pmxcfs";
const KILLS: usize = 5;

/// Starts a `quorate` command in the collector's container.
fn start_cli(cluster: &TestCluster, args: &[&str]) -> Program {
    let (identity, _) = cluster.collector.operator(&cluster.rack).unwrap();
    let args = [args, &["--json", "--identity", identity]].concat();
    let terminal = terminal_binary().unwrap();
    let station = cluster.collector.station();
    cluster
        .rack
        .start(station, &terminal.to_string_lossy(), &args)
        .unwrap()
}

/// Counts the node-to-node entries of the link matrix by their state.
fn ways(cluster: &Value) -> BTreeMap<String, usize> {
    let mut ways = BTreeMap::new();
    for link in cluster["link_matrix"]["links"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let rows = link["rows"].as_array().into_iter().flatten();
        for way in rows.flat_map(|row| row["states"].as_array().into_iter().flatten()) {
            if let Some(way) = way.as_str().filter(|way| *way != "absent") {
                *ways.entry(way.to_owned()).or_default() += 1;
            }
        }
    }
    ways
}

/// A running `quorate why --events -f` and its output so far.
struct Followed {
    program: Program,
    lines: Vec<Value>,
}

impl Followed {
    /// Waits until the output satisfies `condition`.
    fn wait(&mut self, what: &str, condition: impl Fn(&[Value]) -> bool) {
        let there = wait_until(what, TIMEOUT, || {
            let text = self.program.stdout.rest();
            let lines = text.lines().map(serde_json::from_str);
            self.lines.extend(lines.collect::<Result<Vec<Value>, _>>()?);
            Ok(condition(&self.lines).then_some(()))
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

/// Returns the numbers of the test's log lines in this output, by node.
fn received(lines: &[Value]) -> BTreeMap<String, Vec<u64>> {
    let mut received: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for line in lines.iter().filter(|line| line["source"] == SPEAKER) {
        let sentence = line["sentence"].as_str().unwrap();
        let number = sentence.rsplit(' ').next().unwrap().parse().unwrap();
        let node = line["node"].as_str().unwrap().to_owned();
        received.entry(node).or_default().push(number);
    }
    received
}

#[test]
#[ignore = "needs root"]
fn watchdog_alarm_opens_problem_before_the_node_resets() {
    let cluster = TestCluster::with_journals(NODES, LINKS).unwrap();
    let alarm = "client (PID 7) watchdog is about to expire";
    Journal::log(&cluster.rack, "pve-02", "watchdog-mux", alarm).unwrap();
    cluster
        .wait_for_status("the alarm to be reported", |status| {
            let problems = status["problems"].to_string();
            problems.contains("ha-watchdog-expiring")
        })
        .unwrap();
}

#[test]
#[ignore = "long: needs root"]
fn following_events_prints_each_once_despite_collector_kills() {
    let mut cluster = TestCluster::with_journals(NODES, LINKS).unwrap();
    let nodes: Vec<String> = cluster.rack.nodes().map(str::to_owned).collect();
    let speakers = cluster.start_speakers(SPEAKER).unwrap();
    let mut followed = Followed {
        program: start_cli(&cluster, &["why", "--events", "-f", "-n", "all"]),
        lines: Vec::new(),
    };
    // The first notice confirms that `quorate why --events -f` is connected.
    followed.next_notice();
    let mut back = Vec::new();
    for _ in 0..KILLS {
        let before = followed.lines.len();
        followed.wait("more events", |lines| lines.len() > before);
        cluster.collector.kill().unwrap();
        let lost = followed.next_notice();
        cluster.collector.run(&cluster.rack).unwrap();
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
        received(lines).into_iter().filter_map(last).collect()
    };
    followed.wait("the last event of each speaker", |lines| {
        last(lines) == written
    });
    for (node, numbers) in received(&followed.lines) {
        let expected: Vec<u64> = (1..=written[&node]).collect();
        assert_eq!(numbers, expected, "each line of {node} once, in order");
    }
    // Each line's cursor is ahead of the previous one and skips no problem update.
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
    assert!(cluster.agents.iter().all(|agent| agent.program().is_ok()));
}

#[test]
#[ignore = "needs root"]
fn status_shows_cut_link_and_lost_node() {
    let mut cluster = TestCluster::with_journals(NODES, LINKS).unwrap();
    let all = NODES * (NODES - 1) * LINKS;
    let healthy = cluster
        .wait_for_status("all ways to be connected", |status| {
            ways(status) == BTreeMap::from([("working".to_owned(), all)])
        })
        .unwrap();
    assert_eq!(healthy["votes"][0]["spare_votes"], 1);
    let node = cluster.rack.nodes().last().unwrap().to_owned();

    cluster.rack.cut_cable(&node, 1).unwrap();
    // Expect four disconnected entries: two node pairs in both directions, on one link.
    cluster
        .wait_for_status("the ways over the cut cable to be disconnected", |status| {
            ways(status)
                == BTreeMap::from([("working".to_owned(), all - 4), ("broken".to_owned(), 4)])
        })
        .unwrap();
    cluster
        .wait_for_status("a problem about it", |status| {
            let problems = status["problems"].as_array();
            problems.is_some_and(|problems| !problems.is_empty())
        })
        .unwrap();
    cluster.rack.plug_cable(&node, 1).unwrap();

    cluster.rack.stop_node(&node).unwrap();
    let lost = cluster
        .wait_for_status("the node to be lost", |status| {
            status["votes"][0]["votes"] == 2
                && ways(status).get("unknown") == Some(&((NODES - 1) * LINKS))
        })
        .unwrap();
    assert_eq!(lost["votes"][0]["spare_votes"], 0);
}

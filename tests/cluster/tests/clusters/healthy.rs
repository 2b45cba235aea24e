//! Polls a healthy cluster of eight every second. Every `check` must be GO, no screen may show
//! `unknown`, and no problem may open. To run it for an hour: `QUORATE_SECONDS=3600 cargo test -p
//! quorate-tests --test clusters healthy -- --ignored`.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::thread;
use std::time::{Duration, Instant};

use proto::v1;
use quorate_tests::{TIMEOUT, TestCluster, wait_until};

use super::wanted;

const SECONDS: u64 = 60;

/// Queries the cluster and returns all output that a healthy cluster should not produce.
fn doubts(cluster: &TestCluster, node: &str) -> Vec<String> {
    let asked = |args: &[&str]| {
        let output = cluster.collector.cli_output(&cluster.rack, args).unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let (verdict, screen) = (asked(&["check", node]), asked(&["status"]));
    let mut doubts = Vec::new();
    if !verdict.starts_with("GO ") {
        doubts.push(verdict);
    }
    if !screen.contains(node) || screen.contains("unknown") {
        doubts.push(screen);
    }
    let status = cluster.collector.cluster(&cluster.rack, true).unwrap();
    // Ignore informational problems. One is always open, because eight votes can split evenly.
    let problems = status.problems.iter();
    let problems = problems.filter(|it| it.severity() != v1::Severity::Info);
    doubts.extend(problems.map(|it| format!("{} {}", it.rule, it.subject_label())));
    doubts
}

#[test]
#[ignore = "long: needs root"]
fn healthy_cluster_always_gets_a_go_verdict() {
    let cluster = TestCluster::of_eight().unwrap();
    let names: Vec<String> = cluster.rack.running().map(str::to_owned).collect();
    let mut last = Vec::new();
    let known = wait_until("the cluster to be known", TIMEOUT, || {
        last = names
            .iter()
            .flat_map(|node| doubts(&cluster, node))
            .collect();
        Ok(last.is_empty().then_some(()))
    });
    assert!(known.is_ok(), "{last:#?}");

    let (begun, seconds) = (Instant::now(), wanted("QUORATE_SECONDS").unwrap_or(SECONDS));
    for (second, node) in (1..=seconds).zip(names.iter().cycle()) {
        let doubts = doubts(&cluster, node);
        assert!(doubts.is_empty(), "in second {second}: {doubts:#?}");
        let next = Duration::from_secs(second).saturating_sub(begun.elapsed());
        thread::sleep(next);
    }
    println!("{seconds} seconds: every check GO, nothing unknown, no problem");
}

//! Corosync is restarted, stopped and killed on nodes whose HA status shows an armed watchdog.
//!
//! The scenarios check the exact delays. This test shows that a real agent can tell the three apart.
use std::fs;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use judge::rule::names::NOT_RUNNING as RULE;
use quorate_collector::RELOADED;
use quorate_tests::{Delivery, Hook, Line, Plan, Reply, TIMEOUT, TestCluster, wait_until};

/// The time for which a stop can still be a restart.
const RESTART: Duration = Duration::from_secs(15);

/// Writes the status of an active LRM, and restarts the agents so that they read it at once.
fn arm(cluster: &mut TestCluster) {
    let now = Timestamp::now().as_second();
    let status =
        format!(r#"{{"mode":"active","state":"active","results":{{}},"timestamp":{now}}}"#);
    for agent in &mut cluster.agents {
        let dir = format!("/etc/pve/nodes/{}", agent.node());
        let dir = cluster.rack.path(agent.node(), &dir).unwrap();
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("lrm_status"), &status).unwrap();
        agent.kill().unwrap();
        agent.start(&cluster.rack).unwrap();
    }
    cluster.wait_until_seen().unwrap();
}

/// Waits for the first message about a node, checks it, and returns its delay.
fn alarm(hook: &Hook, node: &str, what: &str, since: Instant) -> Duration {
    let is_about = |one: &Delivery| one.body["problem"]["subject"] == node;
    let first = wait_until(what, TIMEOUT, || {
        Ok(hook.deliveries().into_iter().find(is_about))
    });
    let first = first.unwrap();
    assert_eq!(first.body["problem"]["rule"], RULE.name);
    let summary = first.body["summary"].as_str().unwrap();
    for words in ["will reset at about", what] {
        assert!(summary.contains(words), "{summary}");
    }
    let step = format!("On {node}, run `systemctl start corosync`.");
    assert_eq!(first.body["problem"]["step"], step);
    let delay = first.arrived - since;
    eprintln!("after {delay:.1?}: {summary}");
    delay
}

#[test]
#[ignore = "needs root"]
fn crash_and_stop_are_alarms_but_a_restart_is_not() {
    let mut cluster = TestCluster::start(Plan::new(3, 1).simulating_boot()).unwrap();
    arm(&mut cluster);
    let init = cluster.rack.init(cluster.collector.station()).unwrap();
    let hook = Hook::listen(init, |_| Reply::Status(200)).unwrap();
    // A busy machine can make corosync slow, which is no part of this.
    let route = "[[route]]\nto = [\"*\"]\nseverity = \"critical\"\nrules = [\"ha-*\", \"corosync-[nq]*\"]\n";
    let toml = format!("{}{route}", hook.receiver());
    cluster.collector.configure(&cluster.rack, &toml).unwrap();
    let log = &cluster.collector.program().unwrap().stderr;
    log.expect(RELOADED, TIMEOUT, |line: &Line| {
        line.text.contains(RELOADED)
    })
    .unwrap();
    let rack = &cluster.rack;

    rack.restart_corosync("pve-01").unwrap();
    rack.wait_for_cluster().unwrap();

    let stopped = Instant::now();
    rack.stop_corosync("pve-02").unwrap();
    assert!(alarm(&hook, "pve-02", "corosync is stopped", stopped) >= RESTART);
    rack.start_corosync("pve-02").unwrap();
    rack.wait_for_cluster().unwrap();

    let killed = Instant::now();
    rack.kill_corosync("pve-03").unwrap();
    assert!(alarm(&hook, "pve-03", "corosync crashed", killed) < RESTART);

    // A message about the restart would have come by now.
    let sent = hook.deliveries().into_iter().map(|one| one.body);
    let alarms = Vec::from_iter(sent.filter(|body| body["kind"] != "over"));
    assert_eq!(alarms.len(), 2, "{alarms:#?}");
}

//! A plain `reboot`, without maintenance: it sends nothing if the other nodes survive it, and an alert if they do not.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::time::Duration;

use judge::rule::RuleId;
use proto::v1;
use quorate_collector::RELOADED;
use quorate_tests::{Hook, Line, Plan, Reply, TIMEOUT, TestCluster, wait_until};

/// How long to wait to be sure that no alert comes. It exceeds the delay of a critical alert.
const QUIET_FOR: Duration = Duration::from_secs(20);

fn wait_for_problem(cluster: &TestCluster, rule: RuleId) {
    let predicate = |problem: &v1::Problem| problem.has_rule(rule.name);
    wait_until(rule.name, TIMEOUT, || {
        let status = cluster.collector.cluster(&cluster.rack, false)?;
        Ok(status.problems.iter().any(predicate).then_some(()))
    })
    .unwrap();
}

/// Builds a cluster with a webhook for critical alerts, and shuts pve-01 down in an orderly way.
fn shut_down_one_of(nodes: usize) -> (TestCluster, Hook) {
    let mut cluster = TestCluster::start(Plan::new(nodes, 2).simulating_boot()).unwrap();
    let init = cluster.rack.init(cluster.collector.station()).unwrap();
    let hook = Hook::listen(init, |_| Reply::Status(200)).unwrap();
    // Leave out the rules about slow corosync timing, which a busy machine can trigger.
    let route = "[[route]]\nto = [\"*\"]\nseverity = \"critical\"\nrules = [\"node-*\", \"switch-*\", \"corosync-[a-km-z]*\", \"corosync-link-*\"]\n";
    let toml = format!("{}{route}", hook.receiver());
    cluster.collector.configure(&cluster.rack, &toml).unwrap();
    let log = &cluster.collector.program().unwrap().stderr;
    log.expect(RELOADED, TIMEOUT, |line: &Line| {
        line.text.contains(RELOADED)
    })
    .unwrap();

    cluster.rack.begin_shutdown("pve-01").unwrap();
    wait_for_problem(&cluster, judge::rule::names::NODE_SHUTTING_DOWN);
    cluster.rack.stop_corosync("pve-01").unwrap();
    cluster.rack.stop_node("pve-01").unwrap();
    cluster.forget_stopped_agents();
    (cluster, hook)
}

#[test]
#[ignore = "needs root"]
fn reboot_that_loses_quorum_sends_an_alert() {
    let (_stage, hook) = shut_down_one_of(2);
    let first = wait_until("an alert", TIMEOUT, || {
        Ok(hook.deliveries().into_iter().next())
    });
    let problem = &first.unwrap().body["problem"];
    assert_eq!(problem["rule"], judge::rule::names::QUORUM_LOST.name);
}

#[test]
#[ignore = "needs root"]
fn reboot_that_keeps_quorum_sends_no_alert() {
    let (cluster, hook) = shut_down_one_of(3);
    wait_for_problem(&cluster, judge::rule::names::NODE_LEFT);
    std::thread::sleep(QUIET_FOR);
    let sent = Vec::from_iter(hook.deliveries().into_iter().map(|one| one.body));
    assert!(sent.is_empty(), "{sent:#?}");
}

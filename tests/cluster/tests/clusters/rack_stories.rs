//! Failure scenarios with real corosyncs and agents on a rack. Problems are read over the API.
//! Each failure must be one problem with one cause.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::thread;
use std::time::Duration;

use proto::v1;
use quorate_tests::{Plan, RELAXED_THRESHOLDS, TIMEOUT, TestCluster, declaration, wait_until};
use views::convert::HasText;

/// Time for all effects of a failure to appear.
const AFTERMATH: Duration = Duration::from_secs(20);
/// A short token timeout for corosync. With the default, a test takes half a minute.
const TOKEN_MS: u32 = 2_000;

fn start_cluster(nodes: usize, links: usize) -> TestCluster {
    of_plan(Plan::new(nodes, links))
}

fn of_plan(plan: Plan) -> TestCluster {
    let plan = plan.token_ms(TOKEN_MS);
    let toml = format!("{RELAXED_THRESHOLDS}{}", declaration(&plan));
    TestCluster::with_config(plan, &toml).unwrap()
}

/// The rule that always fires on a cluster with only one corosync link.
const STANDING: &str = "corosync-single-link";

/// All problems except informational ones (such as an even vote count) and `STANDING`.
fn problems(cluster: &TestCluster) -> Vec<v1::Problem> {
    let all = cluster.collector.cluster(&cluster.rack, true).unwrap();
    let counts = |problem: &v1::Problem| {
        problem.severity() != v1::Severity::Info && problem.rule != STANDING
    };
    all.problems.into_iter().filter(counts).collect()
}

fn line(problem: &v1::Problem) -> String {
    let state = match problem.closed_unix_ms {
        None => "open",
        Some(_) => "over",
    };
    let lines = problem.history.iter();
    let times = lines.map(|line| format!("{} {}", line.at_unix_ms, line.sentence));
    format!(
        "{} {state}, found now: {}: {} {}: {}; {:?}",
        problem.number,
        problem.is_found,
        problem.rule,
        problem.subject_label(),
        times.collect::<Vec<_>>().join("; "),
        problem.open_findings()
    )
}

fn lines(cluster: &TestCluster) -> Vec<String> {
    problems(cluster).iter().map(line).collect()
}

/// Waits for this problem and its effects. Checks that it is the only cause, open or closed, and
/// that nothing else was reported.
#[track_caller]
fn expect_one_cause(cluster: &TestCluster, rule: &str, subject: &str) -> v1::Problem {
    let predicate =
        |problem: &v1::Problem| problem.rule == rule && problem.subject_label() == subject;
    let reported = wait_until("the failure to be reported", TIMEOUT, || {
        Ok(problems(cluster).iter().any(predicate).then_some(()))
    });
    thread::sleep(AFTERMATH);
    let all = lines(cluster);
    eprintln!("{rule} {subject}\n{}", all.join("\n"));
    assert!(reported.is_ok(), "{reported:?}");
    let mut roots = problems(cluster).into_iter();
    let (one, none) = (roots.next().unwrap(), roots.next());
    assert!(predicate(&one) && none.is_none(), "{all:#?}");
    one
}

#[test]
#[ignore = "needs root"]
fn switch_that_stops_forwarding_opens_one_network_problem() {
    let mut cluster = start_cluster(4, 2);
    cluster.rack.mute_switch(1).unwrap();
    expect_one_cause(&cluster, "corosync-network-down", "corosync network 1");
}

#[test]
#[ignore = "long: needs root"]
fn one_way_cable_opens_one_problem_for_its_card() {
    let cluster = start_cluster(4, 2);
    cluster.rack.deafen("pve-03", 1).unwrap();
    let reported = expect_one_cause(&cluster, "corosync-link-down", "pve-03/eth1");
    assert!(reported.one_line().contains("link 1"), "{reported:#?}");
}

#[test]
#[ignore = "needs root"]
fn problem_names_the_dead_switch() {
    let mut cluster = start_cluster(4, 2);
    cluster.rack.kill_switch(1).unwrap();
    expect_one_cause(&cluster, "switch-down", "switch sw-1");
}

#[test]
#[ignore = "long: needs root"]
fn problem_names_the_dead_switch_even_if_agents_report_through_it() {
    let mut cluster = start_cluster(4, 2);
    cluster.rack.kill_switch(0).unwrap();
    expect_one_cause(&cluster, "switch-down", "switch sw-0");
}

#[test]
#[ignore = "long: needs root"]
fn swapped_cables_open_one_problem_for_their_node() {
    let cluster = start_cluster(4, 2);
    cluster.rack.swap_cables("pve-03", 0, 1).unwrap();
    expect_one_cause(&cluster, "corosync-node-left", "pve-03");
}

#[test]
#[ignore = "long: needs root"]
fn cutting_off_half_the_nodes_opens_one_switch_problem() {
    let mut cluster = of_plan(Plan::new(8, 1).halves());
    cluster.rack.cut_uplink(0).unwrap();
    let problem = expect_one_cause(&cluster, "switch-down", "switch sw-1");
    let quorum = ("corosync-quorum-lost", "the cluster");
    assert!(problem.open_findings().contains(&quorum), "{problem:#?}");
}

#[test]
#[ignore = "needs root"]
fn losing_the_only_switch_makes_cluster_unreachable() {
    let mut cluster = start_cluster(4, 1);
    cluster.rack.kill_switch(0).unwrap();
    expect_one_cause(&cluster, "cluster-out-of-sight", "the cluster");
}

//! A rolling restart with `quorate maintenance run` in a loop, on a real cluster of eight. One node restarts
//! at a time, quorum is never lost, and a node that does not return stops the loop. A reboot is a
//! power cycle with a new boot id. `QUORATE_NODES` sets how many nodes restart; docs/development/testing.md
//! names the full volume.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Output, Stdio};
use std::thread::sleep;
use std::time::Duration;

use quorate_tests::{Plan, TIMEOUT, TestCluster, wait_until};

use super::{json, text, wanted};

const RESTARTED: usize = 1;
/// The timeout for one node's restart. It covers the boot, the time that the node must stay healthy
/// before its maintenance ends, and a slow machine.
const LONGEST: Duration = Duration::from_secs(300);

/// Starts `quorate maintenance run` for a node. Instead of rebooting, the guarded command creates a marker
/// file in the collector's container.
fn guard(cluster: &TestCluster, node: &str, options: &[&str]) -> Child {
    let mark = format!("/run/reboot-{node}");
    let args = [
        &["maintenance", "run", node],
        options,
        &["--", "touch", &mark],
    ]
    .concat();
    let mut command = cluster.collector.cli_command(&cluster.rack, &args).unwrap();
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let guard = command.spawn().unwrap();
    let mark = cluster
        .rack
        .path(cluster.collector.station(), &mark)
        .unwrap();
    wait_for(&mark, node);
    guard
}

fn wait_for(mark: &Path, node: &str) {
    wait_until(
        &format!("the command for {node} to be run"),
        TIMEOUT,
        || Ok(mark.exists().then_some(())),
    )
    .unwrap();
}

fn code(output: &Output) -> Option<i32> {
    output.status.code()
}

/// Checks that maintenance on another node is refused.
fn assert_others_are_refused(cluster: &TestCluster, node: &str) {
    let args = [
        "maintenance",
        "begin",
        node,
        "--reason",
        "impatience",
        "--json",
    ];
    let refused = cluster.collector.cli_output(&cluster.rack, &args).unwrap();
    assert_eq!(code(&refused), Some(2), "{}", text(&refused));
    assert!(
        text(&refused).contains("maintenance-held"),
        "{}",
        text(&refused)
    );
}

/// Checks that all running nodes except `node` are quorate.
fn all_others_are_quorate(cluster: &TestCluster, node: &str) {
    for other in cluster.rack.running().filter(|other| *other != node) {
        if let Some(membership) = cluster.rack.membership(other).unwrap() {
            assert!(
                membership.quorate,
                "{other} lost its quorum while {node} was restarted"
            );
        }
    }
}

/// Waits for the guard to exit, checking that the other nodes stay quorate.
fn end_of(mut guard: Child, cluster: &TestCluster, node: &str) -> Output {
    let mut waited = Duration::ZERO;
    while guard.try_wait().unwrap().is_none() {
        all_others_are_quorate(cluster, node);
        assert!(waited < LONGEST, "{node} is not back after {waited:?}");
        sleep(Duration::from_secs(1));
        waited += Duration::from_secs(1);
    }
    guard.wait_with_output().unwrap()
}

#[test]
#[ignore = "long: needs root"]
fn rolling_restart_stops_at_a_node_that_does_not_return() {
    let mut cluster = TestCluster::of_eight().unwrap();
    let many = wanted("QUORATE_NODES").map_or(RESTARTED, |many| many.try_into().unwrap());
    let nodes: Vec<String> = cluster.rack.nodes().map(str::to_owned).collect();

    for place in 0..many {
        let node = &nodes[place];
        let next = &nodes[(place + 1) % nodes.len()];
        let guard = guard(&cluster, node, &["--for", "10m"]);
        // The node has not gone down yet and still votes, but maintenance on others is already
        // refused.
        assert_others_are_refused(&cluster, next);
        cluster.restart(node).unwrap();
        assert_others_are_refused(&cluster, next);
        let ended = end_of(guard, &cluster, node);
        assert_eq!(code(&ended), Some(0), "{node}: {}", text(&ended));
        eprintln!(
            "{node}: {}",
            text(&ended).lines().last().unwrap_or_default()
        );
    }

    let lost = nodes.last().unwrap();
    let guard = guard(&cluster, lost, &["--for", "20s"]);
    cluster.rack.stop_node(lost).unwrap();
    let ended = end_of(guard, &cluster, lost);
    assert_eq!(code(&ended), Some(70), "{}", text(&ended));
    assert!(text(&ended).contains(lost.as_str()), "{}", text(&ended));
    assert_others_are_refused(&cluster, &nodes[0]);
}

#[test]
#[ignore = "long: needs root"]
fn guard_waits_again_if_the_node_is_unhealthy_at_the_end() {
    let plan = Plan::new(3, 2).token_ms(2_000).simulating_boot();
    let mut cluster = TestCluster::start(plan).unwrap();
    let node = "pve-03";
    // `--verify` runs between the wait and the end of the maintenance.
    let verify = "echo verifying >&2; until [ -e /run/verified ]; do sleep 0.2; done";
    let options = ["--for", "10m", "--override", node, "--verify", verify];
    let mut guard = guard(&cluster, node, &options);
    let mut lines = BufReader::new(guard.stderr.take().unwrap()).lines();
    let mut read_until = |words: &str| {
        let mut lines = lines.by_ref().map(Result::unwrap);
        let is_found = lines.any(|line| {
            eprintln!("{line}");
            line.contains(words)
        });
        assert!(is_found, "guard ended before it printed {words:?}");
    };
    cluster.restart(node).unwrap();
    read_until("verifying");

    cluster.rack.cut_cable(node, 1).unwrap();
    wait_until("the collector to see the cut cable", TIMEOUT, || {
        let args = ["maintenance", "--json"];
        let list = json(&cluster.collector.cli_output(&cluster.rack, &args)?);
        Ok(list["maintenances"][0]["waiting_for"].get(0).map(drop))
    })
    .unwrap();
    let station = cluster.collector.station();
    std::fs::write(cluster.rack.path(station, "/run/verified").unwrap(), "").unwrap();
    read_until("waiting: ");

    cluster.rack.plug_cable(node, 1).unwrap();
    let ended = end_of(guard, &cluster, node);
    assert_eq!(code(&ended), Some(0), "{}", text(&ended));
}

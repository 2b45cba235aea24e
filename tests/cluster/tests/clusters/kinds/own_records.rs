//! The records of maintenance, with a real collector and simulated nodes.

use std::time::Duration;

use quorate_tests::{SimulatedCluster, SiteSize, TIMEOUT, wait_until};

use crate::json;

const GO: i32 = 0;

fn begin_maintenance() -> SimulatedCluster {
    let cluster = SimulatedCluster::start_with(SiteSize::of_nodes(3)).unwrap();
    let begin = ["maintenance", "begin", "pve-03", "--reason", "upgrade"];
    cluster
        .wait_for_exit_code(&begin, |code| code == GO)
        .unwrap();
    cluster
}

#[track_caller]
fn wait_for_rule(cluster: &SimulatedCluster, rule: &str) {
    let mut listing = String::new();
    let found = wait_until(rule, TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(1));
        let mut why = cluster.cli_command(&["why", "--json"])?;
        listing = json(&why.output()?).to_string();
        Ok(listing
            .contains(&format!(r#""rule":"{rule}""#))
            .then_some(()))
    });
    assert!(found.is_ok(), "no {rule} in {listing}");
}

#[test]
#[ignore = "long: waits for a node to be missed"]
fn another_node_fails_before_the_work_begins() {
    let mut cluster = begin_maintenance();
    cluster.play("node pve-02 loses power").unwrap();
    wait_for_rule(&cluster, "maintenance-withdrawn");
}

#[test]
#[ignore = "long: waits for a reboot"]
fn node_loses_a_link_with_its_update() {
    let mut cluster = begin_maintenance();
    for event in [
        "upgrade of pve-01 is offered",
        "upgrade of pve-03 is installed",
        "node pve-03 reboots",
        "cable pve-03/eno3 cut",
    ] {
        cluster.play(event).unwrap();
    }
    wait_for_rule(&cluster, "update-failed");
}

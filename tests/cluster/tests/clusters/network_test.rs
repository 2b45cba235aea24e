//! Tests `quorate network test` on a real cluster. VLANs and bonds are left to the trials.
//!
//! Needs root, corosync, iproute2, nftables and util-linux.
use std::process::Command;
use std::time::Duration;

use quorate_tests::{
    Plan, RELAXED_THRESHOLDS, TIMEOUT, TestCluster, agent_binary, declaration, wait_until,
};
use serde_json::Value;
use tempfile::TempDir;

use super::{ask, text};

const NODES: [&str; 3] = ["pve-01", "pve-02", "pve-03"];

/// Like the firewall of Proxmox VE, this accepts only replies and corosync.
const FIREWALL: &str = "nft -f - <<END
table inet firewall {
  chain input {
    type filter hook input priority 0; policy drop
    iif lo accept
    ct state established,related accept
    udp dport 5404-5412 accept
  }
}
END";

/// Makes the switches note each port at which a test frame arrives.
const NOTE_OFFENDERS: &str = "nft -f - <<END
table bridge security {
  set offenders { type ifname; flags dynamic; }
  chain ports {
    type filter hook prerouting priority 0
    ether type 0x88b5 add @offenders { iifname }
  }
}
END";
const LIST_OFFENDERS: &str = "nft list set bridge security offenders | grep -o 'p[0-9]-[0-9]'";

#[track_caller]
fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", text(&output));
}

/// Starts a cluster whose nodes have the list of members, and share `/etc/pve/priv` like pmxcfs.
fn start() -> (TestCluster, TempDir) {
    start_with("true")
}

/// The same, but runs a script on each node before its agent knows the others.
fn start_with(script: &str) -> (TestCluster, TempDir) {
    let plan = Plan::new(NODES.len(), 2);
    let toml = format!("{RELAXED_THRESHOLDS}\n{}", declaration(&plan));
    let mut cluster = TestCluster::with_config(plan, &toml).unwrap();
    for node in NODES {
        run(cluster
            .rack
            .command(node, "sh")
            .unwrap()
            .args(["-c", script]));
    }

    let shared = cluster.rack.share_etc_pve(&NODES).unwrap();
    restart_agents(&mut cluster);
    (cluster, shared)
}

pub(super) fn restart_agents(cluster: &mut TestCluster) {
    for agent in &mut cluster.agents {
        agent.kill().unwrap();
        agent.start(&cluster.rack).unwrap();
    }
    cluster.wait_until_seen().unwrap();
}

/// Repeats `quorate network test` until it exits with `code` and its results satisfy `condition`, and
/// returns them. On a busy machine, a single run can lose packets or answers.
#[track_caller]
fn test_until(
    cluster: &TestCluster,
    options: &[&str],
    code: i32,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let mut last = (None, Value::Null);
    let seen = wait_until("the results of the tests", TIMEOUT, || {
        let output = ask(
            cluster,
            &[&["network", "test", "--json"][..], options].concat(),
        );
        last = (output.status.code(), super::json(&output));
        Ok((last.0 == Some(code) && condition(&last.1)).then_some(()))
    });
    assert!(seen.is_ok(), "exit code {:?}: {:#}", last.0, last.1);
    last.1
}

fn states(results: &Value) -> Vec<&str> {
    let ports = results["ports"].as_array().into_iter().flatten();
    ports.map(|port| port["state"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "needs root"]
fn echo_tests_locate_the_switch_port_that_drops_jumbo_frames() {
    let (cluster, _shared) = start();
    let allow_jumbo = |port: &str| {
        let fabric = cluster.rack.fabric().to_string();
        let mut ip = Command::new("nsenter");
        ip.args(["--target", &fabric, "--net", "ip"]);
        run(ip.args(["link", "set", port, "mtu", "9000"]));
    };
    // Three nodes, each with two partners in two networks.
    let all_pass = |results: &Value| results["echo_paths_passed"] == 12;
    let results = test_until(&cluster, &[], 0, all_pass);
    assert!(states(&results).is_empty(), "{results:#}");

    allow_jumbo("p1-1");
    allow_jumbo("p2-1");
    for node in NODES {
        cluster.rack.set_mtu(node, 1, 9_000).unwrap();
    }
    let is_located = |results: &Value| results["faults"][0]["subject"]["label"] == "pve-03/eth1";
    test_until(&cluster, &[], 2, is_located);
    let opened = cluster.wait_for_problem("mtu-mismatch", "pve-03/eth1");
    opened.unwrap();

    allow_jumbo("p3-1");
    test_until(&cluster, &[], 0, all_pass);
}

#[test]
#[ignore = "long: needs root"]
fn echo_tests_measure_loss_behind_a_firewall() {
    let (cluster, _shared) = start_with(FIREWALL);
    let all_pass = |results: &Value| results["echo_paths_passed"] == 12;
    test_until(&cluster, &[], 0, all_pass);

    // Corosync keeps its packets, so only the tests can find this.
    let fabric = cluster.rack.fabric().to_string();
    let nft = |rules: &str| {
        run(Command::new("nsenter").args(["--target", &fabric, "--net", "nft", rules]))
    };
    nft("add table bridge loss
         add chain bridge loss forward { type filter hook forward priority 0; }
         add rule bridge loss forward oifname p3-1 udp dport 7460-7468 numgen random mod 5 0 drop");
    let is_located = |results: &Value| results["faults"][0]["subject"]["label"] == "pve-03/eth1";
    test_until(&cluster, &[], 2, is_located);

    nft("delete table bridge loss");
    test_until(&cluster, &[], 0, all_pass);
}

#[test]
#[ignore = "long: needs root"]
fn frame_tests_wait_for_root_and_then_for_a_person() {
    let (mut cluster, _shared) = start();
    // The agents report the state of their tests independently of corosync's.
    let mut said = String::new();
    let are_off = wait_until("all agents to report", TIMEOUT, || {
        said = text(&ask(&cluster, &["network", "test"]));
        Ok(said
            .contains("pve-01..03: frame tests are off")
            .then_some(()))
    });
    assert!(are_off.is_ok(), "{said}");

    let agent = agent_binary().unwrap();
    for node in NODES {
        let mut enable = cluster.rack.command(node, agent.to_str().unwrap()).unwrap();
        run(enable.args(["frame-tests", "enable", "--port", "eth0,eth1"]));
    }
    restart_agents(&mut cluster);
    let all_pass = |results: &Value| results["frame_paths_passed"] == 12;
    let results = test_until(&cluster, &[], 0, all_pass);
    assert_eq!(states(&results), ["ready"; 6]);

    // Port security comes later.
    let fabric = cluster.rack.fabric().to_string();
    let on_switches = |script: &str| {
        let mut shell = Command::new("nsenter");
        shell.args(["--target", &fabric, "--net", "sh", "-ec", script]);
        shell
    };
    run(&mut on_switches(NOTE_OFFENDERS));
    let offenders = || {
        let output = on_switches(LIST_OFFENDERS).output().unwrap();
        Vec::from_iter(text(&output).split_whitespace().map(str::to_owned))
    };

    // Verdicts share tests that are a few seconds old.
    std::thread::sleep(Duration::from_secs(15));
    for target in ["sw-1", "pve-01"] {
        ask(&cluster, &["check", target]);
    }
    assert_eq!(offenders(), [""; 0], "a check has sent frames");

    let guard = format!(
        "until ports=$({LIST_OFFENDERS}); do sleep 0.1; done
         for port in $ports; do ip link set $port down; done"
    );
    let mut guard = on_switches(&guard).spawn().unwrap();
    test_until(&cluster, &[], 2, |results| {
        states(results).contains(&"stopped")
    });
    guard.wait().unwrap();

    ask(&cluster, &["network", "test"]);
    assert_eq!(offenders(), ["p1-0"]);
    cluster
        .wait_for_problem("frame-tests-stopped", "pve-01/eth0")
        .unwrap();
}

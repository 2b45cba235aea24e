//! Requests by root on a node, without an identity file. The agent forwards them, and the collector
//! learns who is asking.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::process::Output;

use expect_test::expect;
use quorate_tests::{Plan, TestCluster, terminal_binary};
use serde_json::Value;

use super::text;

const TOKEN_MS: u32 = 2_000;

/// Runs `quorate` as root on this node.
fn ask(cluster: &TestCluster, node: &str, args: &[&str]) -> Output {
    let binary = terminal_binary().unwrap();
    let mut command = cluster
        .rack
        .command(node, &binary.to_string_lossy())
        .unwrap();
    // No identity file exists there.
    let command = command.env("HOME", "/run").env_remove("QUORATE_IDENTITY");
    command.args(args).output().unwrap()
}

fn begin<'a>(node: &'a str, reason: &'a str) -> [&'a str; 8] {
    [
        "maintenance",
        "begin",
        node,
        "--reason",
        reason,
        "--override",
        node,
        "--json",
    ]
}

#[test]
#[ignore = "needs root"]
fn root_can_check_any_node_but_reserve_only_its_own() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();

    let status = ask(&cluster, "pve-02", &["status", "--json"]);
    assert!(status.status.success(), "{}", text(&status));
    let other = ask(&cluster, "pve-02", &["check", "pve-01", "--json"]);
    let verdict: Value = serde_json::from_slice(&other.stdout).unwrap();
    assert_eq!(other.status.code(), Some(3), "{verdict:#}");
    let sentence = verdict["sentence"].as_str().unwrap();
    expect!["UNKNOWN - cannot tell if it is safe to reboot pve-01"]
        .assert_eq(sentence.split(':').next().unwrap());

    let foreign = ask(&cluster, "pve-02", &begin("pve-01", "not mine"));
    assert_eq!(foreign.status.code(), Some(3), "{}", text(&foreign));
    let answer = crate::json(&foreign);
    let sentence = answer["error"].as_str().unwrap();
    expect!["pve-02 can do this only for itself, not for pve-01"]
        .assert_eq(sentence.rsplit(": ").next().unwrap());
    let own = ask(&cluster, "pve-02", &begin("pve-02", "new kernel"));
    let answer: Value = serde_json::from_slice(&own.stdout).unwrap();
    assert_eq!(answer["outcome"]["status"], "done", "{answer:#}");
    assert_eq!(answer["maintenance"]["owner"], "root@pve-02");
    let take = [
        "maintenance",
        "end",
        "--force",
        "pve-02",
        "--reason",
        "mine now",
    ];
    let broken = ask(&cluster, "pve-02", &take);
    assert_eq!(broken.status.code(), Some(3), "{}", text(&broken));

    cluster.collector.kill().unwrap();
    let gone = ask(&cluster, "pve-02", &["check", "pve-02"]);
    assert_eq!(gone.status.code(), Some(3), "{}", text(&gone));
    // Compare only the start. The rest depends on whether the agent has noticed the outage yet.
    expect!["UNKNOWN - cannot reach the quorate-collector service: the agent of this node ("]
        .assert_eq(text(&gone).split_once("/run/quorate/agent.sock").unwrap().0);
    by_its_own_word(&cluster);
}

/// Checks `quorate check --local`, which asks only the node's agent. The verdict is UNKNOWN,
/// because a test node does not report its boot state.
fn by_its_own_word(cluster: &TestCluster) {
    let local = ask(cluster, "pve-02", &["check", "--local", "--json"]);
    assert_eq!(local.status.code(), Some(3), "{}", text(&local));
    let verdict: Value = serde_json::from_slice(&local.stdout).unwrap();
    let reasons = verdict["reasons"].as_array().unwrap();
    let of_kind = |kind: &str| reasons.iter().find(|reason| reason["kind"] == kind);
    assert!(of_kind("votes").is_some(), "{verdict:#}");
    let votes = of_kind("votes").unwrap()["headline"].as_str().unwrap();
    expect!["2 of 3 votes remain, 2 needed"].assert_eq(votes);
    assert!(of_kind("own-word-alone").is_some(), "{verdict:#}");
    let other = ask(cluster, "pve-02", &["check", "--local", "pve-01"]);
    assert_eq!(other.status.code(), Some(64), "{}", text(&other));
}

#[test]
#[ignore = "needs root"]
fn non_root_user_is_refused() {
    let cluster = TestCluster::start(Plan::new(2, 1).token_ms(TOKEN_MS)).unwrap();
    let binary = terminal_binary().unwrap();
    let binary = binary.to_string_lossy();
    let mut command = cluster.rack.command("pve-01", "setpriv").unwrap();
    command.args(["--reuid", "65534", "--regid", "65534", "--clear-groups"]);
    command.env("HOME", "/run").env_remove("QUORATE_IDENTITY");
    let output = command.args([&binary, "status"]).output().unwrap();
    assert_eq!(output.status.code(), Some(3), "{}", text(&output));
    expect!["error: there is no /run/.config/quorate/identity.json and no /etc/quorate/identity.json, and only root can ask the agent at /run/quorate/agent.sock"].assert_eq(text(&output).trim_end());
}

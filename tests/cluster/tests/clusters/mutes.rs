//! Mutes on a real cluster. They appear with the problem and survive a
//! collector restart.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::process::Output;

use quorate_tests::{Plan, TIMEOUT, TestCluster, wait_until};
use serde_json::Value;

use super::{ask, json, text};

const TOKEN_MS: u32 = 2_000;

#[track_caller]
fn check(output: &Output, code: i32, word: &str, subject: &str) {
    let printed = text(output);
    assert_eq!(output.status.code(), Some(code), "{printed}");
    assert!(
        printed.starts_with(word) && printed.contains(subject),
        "{printed}"
    );
}

/// Waits until the first open problem satisfies `condition`.
fn problem(cluster: &TestCluster, condition: impl Fn(&Value) -> bool) -> Value {
    wait_until("a problem", TIMEOUT, || {
        let listing = json(&ask(cluster, &["--json"]));
        let all = listing["clusters"][0]["problems"].as_array().unwrap();
        Ok(all.iter().find(|one| condition(one)).cloned())
    })
    .unwrap()
}

#[test]
#[ignore = "needs root"]
fn mute_lasts_until_ended() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    cluster.rack.stop_node("pve-03").unwrap();
    let open = problem(&cluster, |open| {
        let mut findings = open["findings"].as_array().unwrap().iter();
        findings.any(|finding| finding["rule"] == "corosync-node-left")
    });
    assert_eq!(open["mute"], Value::Null);
    let number = format!("#{}", open["number"]);
    check(&ask(&cluster, &["status", "pve-03"]), 0, "", &number);
    check(
        &ask(&cluster, &["mute", "4711", "--for", "8h"]),
        2,
        "REFUSED",
        "#4711",
    );

    let mute = ["mute", &number, "--for", "8h", "--reason", "sold"];
    check(&ask(&cluster, &mute), 0, "DONE", &number);
    wait_for_node_down(&cluster, "NO-GO");
    check(
        &ask(&cluster, &[&mute[..], &["--accept"]].concat()),
        0,
        "DONE",
        "accepted",
    );

    cluster.collector.kill().unwrap();
    cluster.collector.run(&cluster.rack).unwrap();
    wait_for_node_down(&cluster, "GO");
    problem(&cluster, |open| open["mute"]["reason"] == "sold");
    check(
        &ask(&cluster, &["status", &number]),
        0,
        "#",
        "muted and accepted until",
    );

    check(
        &ask(&cluster, &["mute", &number, "--end"]),
        0,
        "DONE",
        &number,
    );
    check(
        &ask(&cluster, &["mute", &number, "--end"]),
        2,
        "REFUSED",
        &number,
    );
    check(&ask(&cluster, &["mute"]), 0, "nothing is muted", "");
    wait_for_node_down(&cluster, "NO-GO");
}

/// Waits until the missing node counts like this in a verdict.
fn wait_for_node_down(cluster: &TestCluster, answer: &str) {
    wait_until(answer, TIMEOUT, || {
        let verdict = json(&ask(cluster, &["check", "pve-02", "--json"]));
        let mut reasons = verdict["reasons"].as_array().into_iter().flatten();
        Ok(reasons
            .any(|reason| reason["kind"] == "node-down" && reason["answer"] == answer)
            .then_some(()))
    })
    .unwrap();
}

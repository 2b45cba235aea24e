//! Acknowledgements and silences on a real cluster. They appear with the incident and survive a
//! collector restart.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::process::Output;

use expect_test::expect;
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

/// Waits until the first open incident satisfies `condition`.
fn incident(cluster: &TestCluster, condition: impl Fn(&Value) -> bool) -> Value {
    wait_until("an incident", TIMEOUT, || {
        let listing = json(&ask(cluster, &["incidents", "--json"]));
        let all = listing["clusters"][0]["incidents"].as_array().unwrap();
        Ok(all.iter().find(|one| condition(one)).cloned())
    })
    .unwrap()
}

#[test]
#[ignore = "needs root"]
fn acknowledgement_and_silence_last_until_ended() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    cluster.rack.stop_node("pve-03").unwrap();
    let open = incident(&cluster, |one| one["severity"] != "info");
    assert_eq!(
        (&open["acknowledgement"], &open["silence"]),
        (&Value::Null, &Value::Null)
    );
    let number = open["number"].to_string();

    let known = ask(&cluster, &["ack", &number, "--reason", "on it"]);
    check(&known, 0, "DONE", &format!("#{number}"));
    let add = ["silence", "add", "--incident", &number, "--until", "8h"];
    let made = ask(&cluster, &[&add[..], &["--reason", "sold"]].concat());
    check(&made, 0, "DONE", &format!("#{number}"));
    let refused = ask(&cluster, &["ack", "4711", "--reason", "on it"]);
    check(&refused, 2, "REFUSED", "#4711");
    expect!["REFUSED - there is no open incident #4711"].assert_eq(text(&refused).trim_end());

    cluster.collector.kill().unwrap();
    cluster.collector.run(&cluster.rack).unwrap();
    let output = incident(&cluster, |one| one["number"] == open["number"]);
    assert_eq!(output["acknowledgement"]["reason"], "on it", "{output:#}");
    assert_eq!(output["silence"]["id"], 1, "{output:#}");
    let shown = ask(&cluster, &["status"]);
    let shown = text(&shown)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert!(shown.contains("(acknowledged) (silenced)"), "{shown}");
    assert!(!shown.contains("receiver "), "{shown}");

    let ended = ask(&cluster, &["silence", "expire", "1"]);
    check(&ended, 0, "DONE", &format!("#{number}"));
    let again = ask(&cluster, &["silence", "expire", "1"]);
    check(&again, 2, "REFUSED", "1");
    expect!["REFUSED - there is no active silence 1: see `quorate silence list`"]
        .assert_eq(text(&again).trim_end());
    let list = json(&ask(&cluster, &["silence", "list", "--json"]));
    assert_eq!(list["silences"][0]["is_active"], false, "{list:#}");
    assert_eq!(list["acknowledgements"][0]["reason"], "on it", "{list:#}");
    incident(&cluster, |one| {
        one["number"] == open["number"] && one["silence"].is_null()
    });
}

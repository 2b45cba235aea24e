//! `quorate check` on real clusters. Missing data never gives a GO, and losing quorum is a NO-GO.
//! Rack nodes have no systemd, so their boot state is unknown; the model's tests cover GO.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::process::Output;

use quorate_tests::{Plan, TIMEOUT, TestCluster, wait_until};
use serde_json::Value;

const TOKEN_MS: u32 = 2_000;

fn check(cluster: &TestCluster, args: &[&str]) -> Output {
    let args = [&["check"], args].concat();
    cluster.collector.cli_output(&cluster.rack, &args).unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn kinds(verdict: &Value, answer: &str) -> Vec<String> {
    let reasons = verdict["reasons"].as_array().unwrap().iter();
    reasons
        .filter(|reason| reason["answer"] == answer)
        .map(|reason| reason["kind"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
#[ignore = "needs root"]
fn check_command_explains_unknown_and_no_go_verdicts() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();

    let plain = check(&cluster, &["pve-03"]);
    assert_eq!(plain.status.code(), Some(3), "{}", text(&plain));
    let first = text(&plain).lines().next().unwrap().to_owned();
    assert!(first.starts_with("UNKNOWN"), "{first}");
    let json = check(&cluster, &["pve-03", "--json"]);
    let verdict: Value = serde_json::from_slice(&json.stdout).unwrap();
    assert_eq!(
        (json.status.code(), &verdict["answer"]),
        (Some(3), &"UNKNOWN".into())
    );
    let headline = verdict["headline"].as_str().unwrap();
    let harm = verdict["reasons"][0]["headline"].as_str().unwrap();
    assert_eq!(first, format!("UNKNOWN - {headline}: {harm}"));
    let promise = &verdict["promises"][3];
    assert_eq!(
        (&promise["promise"], &promise["answer"]),
        (&"return".into(), &"UNKNOWN".into())
    );
    assert_eq!(
        (&verdict["action"], &verdict["targets"][0]["node"]),
        (&"reboot".into(), &"pve-03".into())
    );
    // Two of three votes suffice. Nothing blocks, but some data is missing.
    assert_eq!(kinds(&verdict, "NO-GO"), Vec::<String>::new());
    assert!(kinds(&verdict, "UNKNOWN").contains(&"return-unknown".to_owned()));
    assert!(
        kinds(&verdict, "GO").contains(&"votes".to_owned()),
        "{verdict:#}"
    );

    let both = check(&cluster, &["pve-02", "pve-03", "--action", "shutdown"]);
    assert_eq!(both.status.code(), Some(2), "{}", text(&both));
    let nobody = check(&cluster, &["pve-09"]);
    assert_eq!(nobody.status.code(), Some(3), "{}", text(&nobody));
    assert_eq!(check(&cluster, &[]).status.code(), Some(64));

    cluster.rack.stop_node("pve-02").unwrap();
    wait_until("the loss of a node to be seen", TIMEOUT, || {
        let verdict: Value =
            serde_json::from_slice(&check(&cluster, &["pve-03", "--json"]).stdout)?;
        let blockers = kinds(&verdict, "NO-GO");
        let is_reported = |kind: &str| blockers.iter().any(|blocker| blocker == kind);
        Ok((is_reported("votes-short") && is_reported("node-down")).then_some(()))
    })
    .unwrap();
    let refused = check(&cluster, &["pve-03"]);
    assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
    assert!(
        text(&refused)
            .lines()
            .next()
            .is_some_and(|line| line.starts_with("NO-GO - ") && line.contains("pve-03")),
        "{}",
        text(&refused)
    );

    cluster.collector.kill().unwrap();
    let gone = check(&cluster, &["pve-03"]);
    assert_eq!(gone.status.code(), Some(3));
    assert!(text(&gone).starts_with("UNKNOWN - "), "{}", text(&gone));
    let gone = check(&cluster, &["pve-03", "--json"]);
    let answer: Value = serde_json::from_slice(&gone.stdout).unwrap();
    assert_eq!(gone.status.code(), Some(3));
    assert!(answer["error"].is_string(), "{answer}");
}

#[test]
#[ignore = "needs root"]
fn mistyped_name_prints_one_line_and_exits_3() {
    let cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    let (node, switch) = ("pve-3; did you mean pve-03?", "sw1; did you mean sw-1?");
    for (line, expected) in [
        ("check pve-3", node),
        ("check pve-02 pve-3", node),
        ("check sw1", switch),
        ("maintenance begin pve-3 --reason x --override pve-3", node),
        ("maintenance begin sw1 --reason x", switch),
        ("maintenance end pve-3", node),
        ("maintenance end sw1", switch),
        ("maintenance end --force pve-3 --reason x", node),
        ("maintenance run pve-3 -- true", node),
        ("what-if pve-3", node),
        ("what-if sw1", switch),
        ("why pve-3", node),
        ("why pve-3 --events", node),
        ("status pve-3", node),
    ] {
        let mut args: Vec<&str> = line.split(' ').collect();
        let output = super::ask(&cluster, &args);
        let printed = super::text(&output);
        assert_eq!(output.status.code(), Some(3), "{line}: {printed}");
        assert_eq!(printed.lines().count(), 1, "{line}: {printed}");
        assert!(printed.trim_end().ends_with(expected), "{line}: {printed}");
        args.insert(1, "--json");
        let answer = super::json(&super::ask(&cluster, &args));
        let error = answer["error"].as_str().unwrap_or_default();
        assert!(error.ends_with(expected), "{line}: {answer}");
    }
}

//! An upgrade to programs with another database format and another format of a fact, while a problem
//! and a maintenance are open.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::path::Path;

use quorate_tests::{
    Hook, Plan, RELAXED_THRESHOLDS, Reply, TIMEOUT, TestCluster, declaration, wait_until,
};
use serde_json::Value;

use super::{ask, json, text};

fn upgrade_agent(cluster: &mut TestCluster, index: usize, programs: &Path) {
    let agent = &mut cluster.agents[index];
    agent.kill().unwrap();
    let program = programs.join("quorate-agent");
    agent.start_program(&cluster.rack, &program).unwrap();
}

/// Waits until a problem tells to upgrade this, or with `None` nothing.
#[track_caller]
fn wait_for_advice(cluster: &TestCluster, outdated: Option<&str>) {
    let mut printed = String::new();
    let advised = wait_until("the advice to upgrade", TIMEOUT, || {
        printed = text(&ask(cluster, &["status", "--json"]));
        let is_right = match outdated {
            Some(what) => printed.contains(&format!("Upgrade {what}")),
            None => !printed.contains("Upgrade"),
        };
        Ok(is_right.then_some(()))
    });
    assert!(advised.is_ok(), "{printed}");
}

/// Returns the reasons of a verdict that speak against a reboot because a reading is of no use.
fn doubts(cluster: &TestCluster, node: &str) -> Vec<Value> {
    let verdict = json(&ask(cluster, &["check", node, "--json"]));
    let mut reasons = verdict["reasons"].as_array().unwrap().clone();
    reasons.retain(|reason| {
        let is_about_reading =
            reason["kind"] == "reading-missing" || reason["kind"] == "return-unknown";
        is_about_reading && reason["answer"] != "GO" && reason["subject"]["node"] == node
    });
    reasons
}

/// Returns what must stay the same of the open maintenance.
fn maintenance(cluster: &TestCluster) -> [Value; 4] {
    let held = &json(&ask(cluster, &["maintenance", "--json"]))["maintenances"][0];
    ["number", "owner", "reason", "state"].map(|key| held[key].clone())
}

#[test]
#[ignore = "long: alone: needs root"]
fn problem_and_maintenance_survive_a_migration() {
    let next = xtask::next_version::build().unwrap();
    let plan = Plan::new(3, 2).token_ms(5_000).simulating_boot();
    let toml = format!(
        "{RELAXED_THRESHOLDS}{}[[dependency]]\nservice = \"collector\"\non = \"external\"\n",
        declaration(&plan)
    );
    let mut cluster = TestCluster::with_config(plan, &toml).unwrap();
    let station = cluster.rack.init(cluster.collector.station()).unwrap();
    let hook = Hook::listen(station, |_| Reply::Status(200)).unwrap();
    let toml = toml + &hook.receiver();
    cluster.collector.configure(&cluster.rack, &toml).unwrap();
    let go = || {
        Ok(ask(&cluster, &["check", "pve-01"])
            .status
            .success()
            .then_some(()))
    };
    wait_until("a GO", TIMEOUT, go).unwrap();

    let messages = |number: u64| -> Vec<Value> {
        let bodies = hook.deliveries().into_iter().map(|one| one.body);
        let own = bodies.filter(|body| body["problem"]["number"] == number);
        own.map(|body| body["kind"].clone()).collect()
    };
    cluster.rack.kill_switch(1).unwrap();
    let switch = "switch sw-1";
    let number = cluster.wait_for_problem("switch-down", switch).unwrap();
    wait_until("the alert", TIMEOUT, || Ok(messages(number).pop())).unwrap();

    let begin = [
        "begin",
        "pve-03",
        "--override",
        "pve-03",
        "--reason",
        "new disk",
    ];
    ask(&cluster, &[&["maintenance"], &begin[..]].concat());
    let before = maintenance(&cluster);
    assert_eq!(before[2], "new disk");

    upgrade_agent(&mut cluster, 0, &next);
    wait_for_advice(&cluster, Some("the collector"));
    assert!(!doubts(&cluster, "pve-01").is_empty());

    cluster.collector.end().unwrap();
    let program = next.join("quorate-collector");
    cluster
        .collector
        .run_program(&cluster.rack, &program)
        .unwrap();
    cluster.wait_for_agents().unwrap();
    let copy = cluster
        .collector
        .state(&cluster.rack, "collector.db.form-1");
    assert!(copy.unwrap().exists());
    assert_eq!(maintenance(&cluster), before);
    assert_eq!(
        cluster.wait_for_problem("switch-down", switch).unwrap(),
        number
    );
    wait_for_advice(&cluster, Some("the agent"));
    assert!(!doubts(&cluster, "pve-02").is_empty());

    upgrade_agent(&mut cluster, 1, &next);
    upgrade_agent(&mut cluster, 2, &next);
    wait_for_advice(&cluster, None);
    assert_eq!(doubts(&cluster, "pve-02"), Vec::<Value>::new());
    cluster.rack.revive_switch(1).unwrap();
    let end = || Ok(messages(number).pop().filter(|kind| kind == "over"));
    wait_until("the end of the problem", 3 * TIMEOUT, end).unwrap();
    assert_eq!(messages(number), ["opened", "over"]);
    assert_eq!(maintenance(&cluster), before);
}

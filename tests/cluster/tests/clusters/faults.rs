//! Alerts from a real cluster while the collector's store or clock is broken. The simulation in
//! `collector/src/simulation` covers the combinations.
//!
//! Needs root, corosync, iproute2, util-linux, e2fsprogs and faketime.

use std::fs;

use quorate_collector::store::sql::DATABASE;
use quorate_tests::{
    Agent, CLUSTER_ID, Collector, Hook, Rack, Reply, TIMEOUT, give_cluster_id, wait_until,
};
use serde_json::Value;

const QUORUM_LOST: &str = "corosync-quorum-lost";
/// The exit code of `quorate check`.
const UNKNOWN: Option<i32> = Some(3);

fn listen(rack: &Rack, collector: &Collector) -> Hook {
    let hook = Hook::listen(rack.init(collector.station()).unwrap(), |_| {
        Reply::Status(200)
    });
    let hook = hook.unwrap();
    collector.configure(rack, &hook.receiver()).unwrap();
    hook
}

/// Waits for a message about `rule` that is or is not a resolution, and returns it.
#[track_caller]
fn expect_message(hook: &Hook, what: &str, rule: &str, is_over: bool) -> Value {
    expect_matching(hook, what, |body| {
        body["problem"]["rule"] == rule && (body["kind"] == "over") == is_over
    })
}

/// Waits for a message that `is_wanted` accepts, returns it, and forgets all messages so far.
#[track_caller]
fn expect_matching(hook: &Hook, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let message = wait_until(what, TIMEOUT, || {
        let mut bodies = hook.deliveries().into_iter().map(|one| one.body);
        Ok(bodies.find(&is_wanted))
    });
    let message = message.unwrap_or_else(|error| panic!("{error}: {:#?}", hook.deliveries()));
    hook.forget();
    message
}

/// Starts the collector, and checks that it sends and shows the loss of quorum, and gives no verdict.
#[track_caller]
fn start_without_ledger(rack: &Rack, collector: &mut Collector, hook: &Hook, fault: &str) -> Value {
    hook.forget();
    collector.run(rack).unwrap();
    let alert = expect_message(hook, fault, QUORUM_LOST, false);
    assert_eq!(alert["recorded"], false, "{fault}");
    let status = collector.cluster(rack, false).unwrap();
    let is_shown = status.problems.iter().any(|one| one.has_rule(QUORUM_LOST));
    assert!(is_shown, "{fault}: {status:#?}");
    assert!(status.ledger_error.is_some(), "{fault}");
    assert_eq!(status.unsaved_problem_updates, 0, "{fault}");
    alert
}

#[test]
#[ignore = "needs root"]
fn collector_alerts_on_any_broken_store() {
    let mut rack = Rack::new(3, 1).unwrap();
    give_cluster_id(&rack, CLUSTER_ID).unwrap();
    let (mut collector, disk) = Collector::start_on_disk(&mut rack, 1, 64).unwrap();
    let _agents = Agent::on_every_node(&rack, &collector).unwrap();
    rack.wait_for_cluster().unwrap();
    let hook = listen(&rack, &collector);
    assert!(collector.command(&rack, &["reset-ledger"]).is_err());
    collector.end().unwrap();
    for node in ["pve-02", "pve-03"] {
        rack.cut_cable(node, 0).unwrap();
    }
    let state = collector.state(&rack, "").unwrap();
    let ledger = state.join(DATABASE);

    disk.fail(&rack).unwrap();
    start_without_ledger(&rack, &mut collector, &hook, "a read-only disk");
    collector.end().unwrap();
    disk.put_back(&rack).unwrap();

    fs::remove_file(state.join("reserve")).unwrap();
    disk.fill(&rack).unwrap();
    start_without_ledger(&rack, &mut collector, &hook, "a full disk");
    collector.end().unwrap();
    disk.make_room(&rack).unwrap();

    // The directory exists only if something was recorded.
    let _ = fs::remove_dir_all(state.join("recordings"));
    for file in [DATABASE, "recordings"] {
        fs::write(state.join(file), [b'x'; 8_192]).unwrap();
    }
    start_without_ledger(&rack, &mut collector, &hook, "damaged files");
    collector.end().unwrap();

    fs::remove_file(&ledger).unwrap();
    start_without_ledger(&rack, &mut collector, &hook, "a missing ledger");
    collector.end().unwrap();

    fs::write(&ledger, "").unwrap();
    let alert = start_without_ledger(&rack, &mut collector, &hook, "an empty ledger");
    for node in ["pve-02", "pve-03"] {
        rack.plug_cable(node, 0).unwrap();
    }
    rack.wait_for_cluster().unwrap();
    collector.wait_for_agents(&rack, 3).unwrap();
    let check = collector.cli_output(&rack, &["check", "pve-01"]).unwrap();
    assert_eq!(check.status.code(), UNKNOWN, "{check:?}");
    let status = collector.status(&rack).unwrap().to_string();
    assert!(
        status.contains("quorate-collector reset-ledger"),
        "{status}"
    );

    collector.command(&rack, &["reset-ledger"]).unwrap();
    let resolution = expect_message(&hook, "the resolution", QUORUM_LOST, true);
    assert_eq!(resolution["thread"], alert["thread"]);
    assert_eq!(resolution["recorded"], true);
}

#[test]
#[ignore = "long: needs root"]
fn unreadable_maintenance_is_ended_by_hand() {
    let mut rack = Rack::new(3, 1).unwrap();
    give_cluster_id(&rack, CLUSTER_ID).unwrap();
    let mut collector = Collector::start(&mut rack, 1).unwrap();
    let _agents = Agent::on_every_node(&rack, &collector).unwrap();
    collector.wait_for_agents(&rack, 3).unwrap();
    let begin = |node| {
        [
            "maintenance",
            "begin",
            node,
            "--override",
            node,
            "--reason",
            "a test",
        ]
    };
    let restart_with_renamed_key = |collector: &mut Collector| {
        collector.end().unwrap();
        let rename = format!(
            "import sqlite3; c = sqlite3.connect('/var/lib/quorate/collector/{DATABASE}'); \
             c.execute(\"UPDATE maintenance SET body = replace(body, 'serving', 'signs')\"); c.commit(); c.close()"
        );
        let mut python = rack.command(collector.station(), "python3").unwrap();
        assert!(python.args(["-c", &rename]).status().unwrap().success());

        collector.run(&rack).unwrap();
        collector.wait_for_agents(&rack, 3).unwrap();
    };
    let newest = |collector: &Collector| {
        let list = collector.cli_output(&rack, &["maintenance", "--json"]);
        super::json(&list.unwrap())["maintenances"][0]["nodes"][0].clone()
    };

    collector.cli_output(&rack, &begin("pve-01")).unwrap();
    restart_with_renamed_key(&mut collector);
    let check = collector.cli_output(&rack, &["check", "pve-02"]).unwrap();
    assert_eq!(check.status.code(), Some(2), "{check:?}");
    let verdict = String::from_utf8_lossy(&check.stdout);
    assert!(verdict.contains("cannot read the record"), "{verdict}");
    collector.cli_output(&rack, &begin("pve-02")).unwrap();
    assert_eq!(newest(&collector), "pve-01");

    let end = [
        "maintenance",
        "end",
        "--force",
        "pve-01",
        "--reason",
        "nobody works",
    ];
    collector.terminal(&rack, &end).unwrap();
    collector.cli_output(&rack, &begin("pve-02")).unwrap();
    assert_eq!(newest(&collector), "pve-02");
}

#[test]
#[ignore = "long: needs root"]
fn clock_jumps_delay_no_alert_and_lock_nobody_out() {
    const OFFSET: &str = "/var/lib/quorate/clock-offset";
    const NODE_LEFT: &str = "corosync-node-left";
    let mut rack = Rack::new(3, 1).unwrap();
    give_cluster_id(&rack, CLUSTER_ID).unwrap();
    let mut collector = Collector::start(&mut rack, 1).unwrap();
    let _agents = Agent::on_every_node(&rack, &collector).unwrap();
    rack.wait_for_cluster().unwrap();
    let hook = listen(&rack, &collector);
    collector.end().unwrap();
    let offset = rack.path(collector.station(), OFFSET).unwrap();
    let set_clock = |hours: i32| {
        let new = offset.with_extension("new");
        fs::write(&new, format!("{hours:+}h\n")).unwrap();
        fs::rename(new, &offset).unwrap();
    };

    set_clock(5);
    let variables = [
        "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1",
        &format!("FAKETIME_TIMESTAMP_FILE={OFFSET}"),
        "FAKETIME_NO_CACHE=1",
        "FAKETIME_DONT_FAKE_MONOTONIC=1",
        "NO_FAKE_STAT=1",
    ];
    collector.run_with(&rack, &variables).unwrap();
    collector.wait_for_agents(&rack, 3).unwrap();
    let wait_for_rule = |rack: &Rack, rule: &str| {
        wait_until(rule, TIMEOUT, || {
            let problems = collector.cluster(rack, false)?.problems;
            Ok(problems.into_iter().find(|one| one.has_rule(rule)))
        })
        .unwrap();
    };
    wait_for_rule(&rack, "node-clock-skew");
    rack.cut_cable("pve-03", 0).unwrap();
    wait_for_rule(&rack, NODE_LEFT);

    // The alert now waits for 15 s. All certificates are from the future after this jump.
    set_clock(-5);
    let alert = expect_message(&hook, "the alert", NODE_LEFT, false);
    let time = |key: &str| {
        alert["problem"][key]
            .as_str()
            .unwrap()
            .parse::<jiff::Timestamp>()
    };
    let jump = time("began").unwrap().duration_since(time("at").unwrap());
    assert!(
        jump.as_hours() >= 9,
        "the clock did not jump in time: {alert}"
    );
    rack.plug_cable("pve-03", 0).unwrap();
    collector.wait_for_agents(&rack, 3).unwrap();
    set_clock(0);

    // If the agent returns before corosync, the alert goes on as a loss of quorum, and ends as one.
    expect_matching(&hook, "the resolution", |body| {
        body["thread"] == alert["thread"] && body["kind"] == "over"
    });
}

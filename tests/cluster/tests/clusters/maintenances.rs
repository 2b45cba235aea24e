//! Maintenances on a real cluster, through the CLI. One of many requests wins, the maintenance survives a
//! collector restart, its node's problems are attributed to it, and `maintenance run` reports how it ended.
//! Rack nodes have no systemd and never reboot, so every maintenance here overrides UNKNOWN and is broken
//! at the end. The model's tests cover a complete maintenance.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::process::{Child, Output, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_tests::switch_name;
use quorate_tests::{Collector, Plan, Rack, TIMEOUT, TestCluster, children, wait_until};
use serde_json::Value;

use super::{ask, json, text, wanted};

const TOKEN_MS: u32 = 2_000;
/// Concurrent requests and rounds; `QUORATE_ASKERS` and `QUORATE_ROUNDS` override them.
/// `QUORATE_SEED` decides when the collector is killed.
const ASKERS: usize = 10;
const ROUNDS: u64 = 3;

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

fn held(cluster: &TestCluster) -> Option<Value> {
    let list = json(&ask(cluster, &["maintenance", "--json"]));
    let maintenances = list["maintenances"].as_array().unwrap();
    let held =
        |maintenance: &&Value| maintenance["state"] != "ended" && maintenance["state"] != "broken";
    assert!(maintenances.iter().filter(held).count() <= 1, "{list:#}");
    maintenances.iter().find(held).cloned()
}

/// A running request for the maintenance, with the reason that it gave.
struct Asker {
    reason: String,
    process: Child,
}

/// Starts all requests at once.
fn all_ask(rack: &Rack, collector: &Collector) -> Vec<Asker> {
    let nodes = ["pve-01", "pve-02", "pve-03"];
    let ask = |asker: usize| {
        let reason = format!("asker {asker}");
        let args = begin(nodes[asker % nodes.len()], &reason);
        let mut command = collector.cli_command(rack, &args).unwrap();
        let process = command.stdout(Stdio::piped()).spawn().unwrap();
        Asker { reason, process }
    };
    let askers = wanted("QUORATE_ASKERS").map_or(ASKERS, |many| many.try_into().unwrap());
    (0..askers).map(ask).collect()
}

/// The numbers of the maintenances that were reported as granted.
fn granted_maintenances(askers: Vec<Asker>) -> Vec<u64> {
    let mut granted = Vec::new();
    for asker in askers {
        let answer = json(&asker.process.wait_with_output().unwrap());
        if answer["outcome"]["status"] == "done" {
            assert_eq!(answer["maintenance"]["reason"], asker.reason.as_str());
            granted.push(answer["maintenance"]["number"].as_u64().unwrap());
        }
    }
    granted
}

fn give_up(cluster: &TestCluster, maintenance: &Value) {
    let node = maintenance["nodes"][0].as_str().unwrap();
    let args = [
        "maintenance",
        "end",
        "--force",
        node,
        "--reason",
        "the next round",
    ];
    assert_eq!(ask(cluster, &args).status.code(), Some(0));
}

/// The collector is killed at a random moment during the requests. A maintenance reported as granted must
/// exist, but a granted maintenance may go unreported.
#[test]
#[ignore = "needs root"]
fn maintenance_stays_exclusive_across_collector_kills() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    fastrand::seed(wanted("QUORATE_SEED").unwrap_or_else(|| fastrand::u64(..)));
    let (mut given, mut silently) = (0, 0);
    let rounds = wanted("QUORATE_ROUNDS").unwrap_or(ROUNDS);
    for _ in 0..rounds {
        let askers = all_ask(&cluster.rack, &cluster.collector);
        sleep(Duration::from_millis(fastrand::u64(0..400)));
        cluster.collector.kill().unwrap();
        cluster.collector.run(&cluster.rack).unwrap();
        let granted = granted_maintenances(askers);
        assert!(granted.len() <= 1, "{granted:?}");
        cluster.wait_until_seen().unwrap();
        let held = held(&cluster);
        if let Some(number) = granted.first() {
            let maintenance = held.as_ref().unwrap();
            assert_eq!(maintenance["number"], *number);
        }
        if let Some(maintenance) = held {
            given += 1;
            silently += usize::from(granted.is_empty());
            give_up(&cluster, &maintenance);
        }
    }
    eprintln!(
        "{rounds} rounds: the maintenance was given {given} times, {silently} times to somebody who did not hear of it"
    );
}

#[test]
#[ignore = "needs root"]
fn maintenance_is_exclusive_durable_and_explains_downtime() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();

    let plain = ["maintenance", "begin", "pve-03", "--reason", "new kernel"];
    let refused = ask(&cluster, &plain);
    assert_eq!(refused.status.code(), Some(3), "{}", text(&refused));
    assert_eq!(held(&cluster), None);
    let slip = [&plain[..], &["--override", "pve-02"]].concat();
    assert_eq!(ask(&cluster, &slip).status.code(), Some(3));
    assert_eq!(held(&cluster), None);

    for _ in 0..wanted("QUORATE_ROUNDS").unwrap_or(ROUNDS) {
        let granted = granted_maintenances(all_ask(&cluster.rack, &cluster.collector));
        assert_eq!(granted.len(), 1, "{granted:?}");
        let maintenance = held(&cluster).unwrap();
        assert_eq!(maintenance["number"], granted[0]);
        give_up(&cluster, &maintenance);
    }

    let taken = ask(&cluster, &begin("pve-03", "new kernel"));
    assert_eq!(
        (taken.status.code(), &json(&taken)["outcome"]["status"]),
        (Some(3), &"done".into())
    );
    let maintenance = held(&cluster).unwrap();
    cluster.collector.kill().unwrap();
    cluster.collector.run(&cluster.rack).unwrap();
    cluster.wait_until_seen().unwrap();
    let after = held(&cluster).unwrap();
    assert_eq!(
        (&after["number"], &after["owner"], &after["began"]),
        (
            &maintenance["number"],
            &maintenance["owner"],
            &maintenance["began"]
        )
    );
    let second = ask(
        &cluster,
        &["maintenance", "begin", "pve-02", "--reason", "me"],
    );
    assert_eq!(second.status.code(), Some(2), "{}", text(&second));
    assert!(text(&second).contains("new kernel"), "{}", text(&second));
    let early = ask(&cluster, &["maintenance", "end", "pve-03", "--json"]);
    assert_eq!(early.status.code(), Some(2), "{}", text(&early));
    assert_eq!(json(&early)["outcome"]["reasons"][0]["kind"], "not-back");

    cluster.rack.stop_node("pve-03").unwrap();
    wait_until("the node to have left", TIMEOUT, || {
        Ok(held(&cluster).filter(|maintenance| maintenance["state"] == "departed"))
    })
    .unwrap();
    let planned = wait_until("what its leaving means to be reported", TIMEOUT, || {
        let rules = ["node-in-maintenance", "corosync-node-left"];
        Ok(problem_with(&cluster, rules))
    })
    .unwrap();
    // A node in maintenance is only informational, so no alert is sent.
    assert_eq!(planned["severity"], "info");
}

/// Returns the problem of the first rule, once it has an effect of the second.
fn problem_with(cluster: &TestCluster, [cause, effect]: [&str; 2]) -> Option<Value> {
    let listing = json(&ask(cluster, &["why", "--json"]));
    let mut all = listing["problems"].as_array()?.iter();
    let problem = all.find(|problem| problem["rule"] == cause)?;

    let mut findings = problem["findings"].as_array()?.iter();
    findings
        .any(|finding| finding["rule"] == effect)
        .then(|| problem.clone())
}

#[test]
#[ignore = "long: needs root"]
fn switch_maintenance_suppresses_alerts_until_the_switch_returns() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    let name = switch_name(1);
    let begin = |name: &str| {
        let named = ["maintenance", "begin", name, "--override", name];
        ask(
            &cluster,
            &[&named[..], &["--reason", "new firmware", "--json"]].concat(),
        )
    };
    let unknown = begin("nowhere");
    assert!(json(&unknown)["error"].is_string(), "{}", text(&unknown));
    assert_eq!((unknown.status.code(), held(&cluster)), (Some(3), None));
    let taken = begin(&name);
    assert_eq!(
        json(&taken)["outcome"]["status"],
        "done",
        "{}",
        text(&taken)
    );
    let second = ask(&cluster, &["check", "pve-02"]);
    assert_eq!(second.status.code(), Some(2), "{}", text(&second));
    assert!(text(&second).contains("new firmware"), "{}", text(&second));

    cluster.rack.kill_switch(1).unwrap();
    let is = |cluster: &TestCluster, state: &str| {
        held(cluster).is_some_and(|maintenance| maintenance["state"] == state)
    };
    wait_until("the switch to be seen down", TIMEOUT, || {
        Ok(is(&cluster, "departed").then_some(()))
    })
    .unwrap();
    wait_until(
        "its loss to be filed under its maintenance",
        TIMEOUT,
        || {
            let rules = ["switch-in-maintenance", "switch-down"];
            Ok(problem_with(&cluster, rules))
        },
    )
    .unwrap();
    cluster.rack.revive_switch(1).unwrap();
    wait_until("the maintenance to end by itself", TIMEOUT * 2, || {
        Ok(held(&cluster).is_none().then_some(()))
    })
    .unwrap();
}

#[test]
#[ignore = "needs root"]
fn guard_reports_refusal_and_timeout() {
    let cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    let guard = |args: &[&str]| {
        let args = [&["maintenance", "run", "pve-03"], args].concat();
        ask(&cluster, &args)
    };
    let code = |output: &Output| output.status.code();

    // The verdict is UNKNOWN, because test nodes do not report their boot state.
    let unknown = guard(&["--", "touch", "/tmp/guarded"]);
    assert_eq!(code(&unknown), Some(68), "{}", text(&unknown));
    assert_eq!(held(&cluster), None);

    ask(&cluster, &begin("pve-02", "disk"));
    let over = guard(&["--override", "pve-03", "--", "true"]);
    assert_eq!(code(&over), Some(69), "{}", text(&over));
    ask(
        &cluster,
        &[
            "maintenance",
            "end",
            "--force",
            "pve-02",
            "--reason",
            "done",
        ],
    );

    // The command runs but the node never reboots, so the maintenance stays and blocks the next one.
    let args = ["--override", "pve-03", "--for", "4s", "--json", "--", "sh"];
    let stays = guard(&[&args[..], &["-c", "exit 5"]].concat());
    assert_eq!(code(&stays), Some(70), "{}", text(&stays));
    let outcome = json(&stays);
    assert_eq!(
        (&outcome["command_code"], &outcome["is_maintenance_held"]),
        (&5.into(), &true.into())
    );
    let maintenance = held(&cluster).unwrap();
    assert_eq!(
        (&maintenance["reason"], &maintenance["state"]),
        (&"quorate maintenance run".into(), &"granted".into())
    );
    wait_until("the maintenance to be overdue", TIMEOUT, || {
        Ok(held(&cluster).filter(|maintenance| maintenance["is_overdue"] == true))
    })
    .unwrap();
    wait_for_rule(&cluster, "maintenance-overdue");
    wait_for_rule(&cluster, "maintenance-overridden");
    let next = ask(
        &cluster,
        &["maintenance", "begin", "pve-01", "--reason", "me"],
    );
    assert_eq!(code(&next), Some(2), "{}", text(&next));
    give_up(&cluster, &maintenance);
    wait_for_rule(&cluster, "maintenance-broken");
}

#[track_caller]
fn wait_for_rule(cluster: &TestCluster, rule: &str) {
    wait_until(rule, TIMEOUT, || {
        let mut problems = cluster.problems()?.into_iter();
        Ok(problems.find(|problem| problem.has_rule(rule)))
    })
    .unwrap();
}

#[test]
#[ignore = "needs root"]
fn terminated_guard_stops_its_command_and_keeps_the_maintenance() {
    let cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    let args = [
        "maintenance",
        "run",
        "pve-03",
        "--override",
        "pve-03",
        "--",
        "sh",
        "-c",
        "for _ in $(seq 60); do sleep 1; done; echo survived >&2",
    ];
    let mut command = cluster.collector.cli_command(&cluster.rack, &args).unwrap();
    let process = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A program in a container is a child of the process that entered it.
    let guard = wait_until("the command to run", TIMEOUT, || {
        let entered = Pid::from_raw(process.id().cast_signed());
        let Some(guard) = children(entered)?.first().copied() else {
            return Ok(None);
        };
        let runs = held(&cluster).is_some() && !children(guard)?.is_empty();
        Ok(runs.then_some(guard))
    })
    .unwrap();
    kill(guard, Signal::SIGTERM).unwrap();
    let interrupted = process.wait_with_output().unwrap();
    assert_eq!(
        interrupted.status.code(),
        Some(70),
        "{}",
        text(&interrupted)
    );
    let errors = String::from_utf8_lossy(&interrupted.stderr);
    assert!(!errors.contains("survived"), "{errors}");
    assert!(errors.contains("a reboot can still follow"), "{errors}");
    let maintenance = held(&cluster).unwrap();
    let words = maintenance["detail"].as_str().unwrap();
    assert!(words.contains("SIGTERM"), "{words}");
}

#[test]
#[ignore = "needs root"]
fn warning_about_a_missing_node_can_be_accepted_until_it_returns() {
    let mut cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    let accept = |cluster: &TestCluster, number: &str| {
        ask(
            cluster,
            &[
                "mute", number, "--accept", "--for", "30d", "--reason", "sold",
            ],
        )
    };
    let early = accept(&cluster, "4711");
    assert_eq!(early.status.code(), Some(2), "{}", text(&early));
    cluster.rack.stop_node("pve-03").unwrap();
    let node_down = |cluster: &TestCluster| {
        let verdict = json(&ask(cluster, &["check", "pve-02", "--json"]));
        let reasons = verdict["reasons"].as_array().unwrap().iter();
        let mut down = reasons.filter(|reason| reason["kind"] == "node-down");
        down.next().cloned()
    };
    let number = wait_until("the node to be missed", TIMEOUT, || {
        let refusal = node_down(&cluster).filter(|reason| reason["answer"] == "NO-GO");
        Ok(refusal.and_then(|reason| reason["problem"].as_u64()))
    })
    .unwrap();
    let accepted = accept(&cluster, &number.to_string());
    assert_eq!(accepted.status.code(), Some(0), "{}", text(&accepted));
    let list = |cluster: &TestCluster| json(&ask(cluster, &["mute", "--json"]))["mutes"].clone();
    assert_eq!(list(&cluster)[0]["reason"], "sold");
    cluster.collector.kill().unwrap();
    cluster.collector.run(&cluster.rack).unwrap();
    wait_until("what is accepted to be a note", TIMEOUT, || {
        Ok(node_down(&cluster).filter(|reason| reason["answer"] == "GO"))
    })
    .unwrap();

    // The verdict can be replayed later, with the same result.
    let verdict = json(&ask(&cluster, &["check", "pve-02", "--json"]));
    assert_replays_to(&cluster, &verdict);
    let taken = json(&ask(&cluster, &begin("pve-02", "disk")));
    assert_replays_to(&cluster, &taken["verdict"]);
    give_up(&cluster, &held(&cluster).unwrap());

    cluster.rack.start_node("pve-03").unwrap();
    cluster
        .wait_for_status("it to be over", |status| {
            let mut open = status["problems"].as_array().unwrap().iter();
            open.all(|problem| problem["number"] != number)
        })
        .unwrap();

    cluster.rack.stop_node("pve-03").unwrap();
    let again = wait_until("the next outage", TIMEOUT, || {
        Ok(node_down(&cluster).filter(|reason| reason["problem"].is_u64()))
    });
    assert_eq!(again.unwrap()["answer"], "NO-GO");
}

/// Exports the latest verdict with and without its names, and judges it again.
fn assert_replays_to(cluster: &TestCluster, verdict: &Value) {
    let id = verdict["id"].as_str().unwrap();
    let replayed = |options: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("recording.jsonl.gz");
        let file = file.to_str().unwrap();
        let exported = ask(cluster, &[&["export", id, "--out", file], options].concat());
        assert!(exported.status.success(), "{}", text(&exported));

        let output = std::process::Command::new(quorate_tests::collector_binary().unwrap())
            .args(["replay", "--json", file])
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
        let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        lines
            .filter_map(|line| line.unwrap().get("verdict").cloned())
            .last()
            .unwrap()
    };
    let reasons = |verdict: &Value| {
        let reasons = verdict["reasons"].as_array().unwrap().iter();
        Vec::from_iter(reasons.map(|reason| (reason["kind"].clone(), reason["answer"].clone())))
    };

    let again = replayed(&["--keep-names"]);
    assert_eq!(again["sentence"], verdict["sentence"]);
    assert_eq!(reasons(&again), reasons(verdict));

    let anonymous = replayed(&[]);
    assert_eq!(anonymous["answer"], verdict["answer"]);
    assert_eq!(reasons(&anonymous), reasons(verdict));
    for private in ["pve-0", "sold"] {
        assert!(!anonymous.to_string().contains(private), "{anonymous}");
    }
}

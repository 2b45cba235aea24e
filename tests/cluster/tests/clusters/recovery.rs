//! Files that went back in time, or broke while in use. Monitoring must go on without a person.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.

use std::fs;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;
use quorate_tests::{Hook, Journal, Reply, TIMEOUT, TestCluster, wait_until};

use super::{ask, text};

const NODE: &str = "pve-01";
const SPOOL: &str = "/var/lib/quorate/agent/spool";
const NEW_SPOOL: &str = "starting a new spool";

fn copy_dir(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    let mut copy = Command::new("cp");
    assert!(copy.arg("-a").arg(from).arg(to).status().unwrap().success());
}

fn log(cluster: &TestCluster, line: &str) {
    Journal::log(&cluster.rack, NODE, "pmxcfs", line).unwrap();
}

#[track_caller]
fn wait_until_stored(cluster: &TestCluster, line: &str) {
    let is_stored = || {
        Ok(format!("{:?}", cluster.events()?)
            .contains(line)
            .then_some(()))
    };
    wait_until(line, TIMEOUT, is_stored).unwrap();
}

/// Starts the agent on a spool that is of no use. Its events must arrive, and it must say why once.
#[track_caller]
fn assert_starts_new_spool(cluster: &TestCluster, why: &str) {
    let agent = cluster.rack.agent(NODE, &["run"]).unwrap();
    let line = format!("after a spool that {why}");
    log(cluster, &line);
    wait_until_stored(cluster, &line);

    let logged = agent.stderr.rest();
    assert_eq!(logged.matches(NEW_SPOOL).count(), 1, "{logged}");
    assert!(logged.contains(why), "{logged}");
    // The next agent does not start while this one has its socket.
    agent.signal(Signal::SIGKILL).unwrap();
    agent.wait().unwrap();
}

#[test]
#[ignore = "needs root"]
fn agent_replaces_an_old_damaged_or_foreign_spool() {
    let mut cluster = TestCluster::with_journals(1, 1).unwrap();
    let spool = cluster.rack.path(NODE, SPOOL).unwrap();
    let snapshot = tempfile::tempdir().unwrap();
    log(&cluster, "before the snapshot");
    wait_until_stored(&cluster, "before the snapshot");
    cluster.agents[0].kill().unwrap();
    copy_dir(&spool, snapshot.path());

    // The agent would read the journal's lines again, but these events are gone with the rollback.
    cluster.agents[0].start(&cluster.rack).unwrap();
    for mtu in 1_401..=1_405 {
        cluster.rack.set_mtu(NODE, 0, mtu).unwrap();
        wait_until_stored(&cluster, &format!("MTU is {mtu}"));
    }
    cluster.agents[0].kill().unwrap();
    copy_dir(snapshot.path(), &spool);
    assert_starts_new_spool(&cluster, "went back in time");

    fs::create_dir(spool.join("00000000000000099999.segment")).unwrap();
    assert_starts_new_spool(&cluster, "is damaged");

    fs::write(spool.join("lock"), "pve-09").unwrap();
    assert_starts_new_spool(&cluster, "belongs to another node");
}

#[test]
#[ignore = "needs root"]
fn damaged_log_undoes_no_revocation_and_is_reported() {
    let mut cluster = TestCluster::with_journals(2, 1).unwrap();
    let TestCluster {
        rack, collector, ..
    } = &mut cluster;
    let station = rack.init(collector.station()).unwrap();
    let hook = Hook::listen(station, |_| Reply::Status(200)).unwrap();
    collector.configure(rack, &hook.receiver()).unwrap();
    // A start empties the log, so the revocation is only there.
    collector.end().unwrap();
    collector.run(rack).unwrap();
    collector
        .command(rack, &["remove", "node", "pve-02"])
        .unwrap();

    collector.kill().unwrap();
    fs::write(
        collector.state(rack, "collector.db-wal").unwrap(),
        [b'x'; 8_192],
    )
    .unwrap();
    collector.run(rack).unwrap();

    let nodes = collector.command(rack, &["list", "node"]).unwrap();
    assert!(nodes.contains("revoked"), "{nodes}");
    let alert = wait_until("the alert", 2 * TIMEOUT, || {
        let mut alerts = hook.deliveries().into_iter();
        Ok(alerts.find(|alert| alert.body["problem"]["rule"] == "collector-set-back"))
    });
    assert_eq!(alert.unwrap().body["kind"], "opened");
}

#[test]
#[ignore = "needs root"]
fn ledger_is_reset_beside_a_running_collector() {
    let cluster = TestCluster::with_journals(1, 1).unwrap();
    let (rack, collector) = (&cluster.rack, &cluster.collector);
    log(&cluster, "before the loss");
    wait_until_stored(&cluster, "before the loss");
    // This saves the node in the cache, which the collector may not have done yet on a slow machine.
    let add = [
        "add",
        "operator",
        "anna",
        "--out",
        "/var/lib/quorate/anna.json",
    ];
    collector.command(rack, &add).unwrap();

    fs::remove_file(collector.state(rack, "collector.db").unwrap()).unwrap();
    log(&cluster, "without a ledger");
    let fails = |status: &serde_json::Value| status["ledger_error"].is_string();
    cluster.wait_for_status("the failure", fails).unwrap();

    collector.command(rack, &["reset-ledger"]).unwrap();
    cluster
        .wait_for_status("the repair", |status| !fails(status))
        .unwrap();
    wait_until_stored(&cluster, "without a ledger");
    let begin = [
        "maintenance",
        "begin",
        NODE,
        "--override",
        NODE,
        "--reason",
        "new disk",
    ];
    let begun = text(&ask(&cluster, &begin));
    let listed = text(&ask(&cluster, &["maintenance"]));
    assert!(listed.contains("new disk"), "{begun}{listed}");
}

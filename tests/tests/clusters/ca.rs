//! Rotates the collector's CA while its nodes stay enrolled. One agent is offline while the new CA
//! is created, and the collector is killed midway. At the end the old CA is rejected.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use std::fs;

use expect_test::expect;
use quorate_collector::authorization::refusal::RefusalReason;
use quorate_tests::{TIMEOUT, TestCluster, wait_until};
use serde_json::Value;

use crate::error_of;

const NODES: usize = 3;
const AWAY: &str = "pve-03";
const TRUST: &str = "/var/lib/quorate/agent/enrolment/current/trust.pem";
const SECOND_FILE: &str = "/var/lib/quorate/second.json";
const BACKUP: &str = "/var/lib/quorate/backup.tar";

fn ca(cluster: &TestCluster, args: &[&str]) -> anyhow::Result<String> {
    cluster
        .collector
        .command(&cluster.rack, &[&["ca"], args].concat())
}

fn ca_show(cluster: &TestCluster) -> Value {
    serde_json::from_str(&ca(cluster, &["show", "--json"]).unwrap()).unwrap()
}

/// Returns the certificate holders that are not ready for the next step of the CA rotation.
fn not_ready(cluster: &TestCluster) -> Vec<String> {
    let shown = ca_show(cluster);
    let lost = shown["not_ready"].as_array().unwrap().iter();
    lost.map(|one| one["name"].as_str().unwrap().to_owned())
        .collect()
}

#[track_caller]
fn wait_for_not_ready(cluster: &TestCluster, names: &[&str]) {
    let mut last = Vec::new();
    let waited = wait_until("who is not ready", TIMEOUT, || {
        last = not_ready(cluster);
        Ok((last == names).then_some(()))
    });
    assert!(waited.is_ok(), "{last:?} instead of {names:?}");
}

/// Returns the number of CA certificates that a node's agent trusts.
fn trusted_cas(cluster: &TestCluster, node: &str) -> usize {
    let trust = fs::read_to_string(cluster.rack.path(node, TRUST).unwrap()).unwrap();
    trust.matches("BEGIN CERTIFICATE").count()
}

fn add_operator(cluster: &TestCluster, out: &str) {
    let add = ["operator", "add", "anna", "--out", out];
    cluster.collector.command(&cluster.rack, &add).unwrap();
}

/// Replaces the operator's identity file with the new one. Returns the old contents.
fn replace_operator_file(cluster: &TestCluster) -> Vec<u8> {
    let (_, path) = cluster.collector.operator(&cluster.rack).unwrap();
    let before = fs::read(&path).unwrap();
    let station = cluster.collector.station();
    fs::rename(cluster.rack.path(station, SECOND_FILE).unwrap(), path).unwrap();
    before
}

#[test]
#[ignore = "long: needs root"]
fn ca_rotation_keeps_nodes_enrolled() {
    let mut cluster = TestCluster::with_journals(NODES, 1).unwrap();
    cluster.wait_for_agents().unwrap();
    let token = cluster.collector.token(&cluster.rack, &[]).unwrap();
    let away = cluster
        .agents
        .iter()
        .position(|agent| agent.node() == AWAY)
        .unwrap();
    cluster.agents[away].kill().unwrap();

    let output = ca(&cluster, &["rotate"]).unwrap();
    assert!(output.contains("anna"), "{output}");
    wait_for_not_ready(&cluster, &[AWAY, "anna"]);
    for node in ["pve-01", "pve-02"] {
        assert_eq!(trusted_cas(&cluster, node), 2, "{node}");
    }
    assert_eq!(trusted_cas(&cluster, AWAY), 1);
    let refused = ca(&cluster, &["switch"]).unwrap_err().to_string();
    expect![[r#"
        refused, because these would lose access:
          pve-03 has not confirmed that it trusts the new CA: bring it back, or `quorate-collector node revoke pve-03` if it is gone for good
          anna has a file that lacks the new CA: `quorate-collector operator add anna --out FILE`, or `operator revoke anna`
        To go on without them: `quorate-collector ca switch --force`"#]].assert_eq(error_of(&refused));
    add_operator(&cluster, SECOND_FILE);
    wait_for_not_ready(&cluster, &[AWAY]);

    // The rotation state survives a restart.
    cluster.collector.kill().unwrap();
    cluster.collector.run(&cluster.rack).unwrap();
    wait_for_not_ready(&cluster, &[AWAY]);
    assert!(ca(&cluster, &["switch"]).is_err());
    cluster.agents[away].start(&cluster.rack).unwrap();
    wait_for_not_ready(&cluster, &[]);
    cluster.wait_for_agents().unwrap();

    let output = ca(&cluster, &["switch"]).unwrap();
    let (_fingerprint, rest) = output.split_once(' ').unwrap();
    expect![[r#"
        signs from now on. Agents renew their certificates within a minute.
        3 tokens of the old CA are no longer valid: make new ones with `quorate-collector token create`. Clusters renew their join files automatically.
        Next: wait until `quorate-collector ca show` lists nobody as not ready. Make a backup, because older ones lack the new certificates. Then run `quorate-collector ca retire`."#]].assert_eq(rest.trim_end());
    let old_file = replace_operator_file(&cluster);
    let joined = cluster.agents[0].join_also(&cluster.rack, &token.enrolment, &token.token);
    assert!(
        joined.is_ok(),
        "an enrolled node does not contact the collector"
    );
    // Each agent renews by itself, at its own time, and reconnects with the new certificate.
    wait_for_not_ready(&cluster, &[]);
    cluster.wait_for_agents().unwrap();
    let output = cluster
        .collector
        .command(&cluster.rack, &["backup", BACKUP])
        .unwrap();
    // Digits are removed before comparing, because the backup's size varies.
    expect![[r#"
        /var/lib/quorate/backup.tar is a backup of /var/lib/quorate/collector ( bytes). It holds the CA's key: keep it secret.
        To restore it into an empty state directory: `quorate-collector restore /var/lib/quorate/backup.tar`
    "#]].assert_eq(&output.replace(char::is_numeric, ""));

    ca(&cluster, &["retire"]).unwrap();
    wait_for_not_ready(&cluster, &[]);
    for node in cluster.rack.nodes() {
        assert_eq!(trusted_cas(&cluster, node), 1, "{node}");
    }
    cluster.wait_for_agents().unwrap();
    check_old_file(&cluster, &old_file);

    // The result survives a restart of the collector and the agents.
    cluster.collector.kill().unwrap();
    let TestCluster { rack, agents, .. } = &mut cluster;
    for agent in agents {
        agent.kill().unwrap();
        agent.start(rack).unwrap();
    }
    cluster.collector.run(&cluster.rack).unwrap();
    cluster.wait_for_agents().unwrap();
    assert_eq!(ca_show(&cluster)["cas"][0]["standing"], "retired");
}

/// A certificate of the old CA is refused, even if its holder trusts the new CA.
fn check_old_file(cluster: &TestCluster, old_file: &[u8]) {
    let (_, path) = cluster.collector.operator(&cluster.rack).unwrap();
    let good = fs::read(&path).unwrap();
    let mut old: Value = serde_json::from_slice(old_file).unwrap();
    let new: Value = serde_json::from_slice(&good).unwrap();
    old["trust_pem"] = new["trust_pem"].clone();
    fs::write(&path, serde_json::to_vec(&old).unwrap()).unwrap();
    assert!(cluster.collector.status(&cluster.rack).is_err());
    let stderr = &cluster.collector.program().unwrap().stderr;
    let refused = stderr.expect("the refusal", TIMEOUT, |line| {
        line.text.contains(RefusalReason::OtherCa.sentence())
    });
    refused.unwrap();
    fs::write(&path, good).unwrap();
    cluster.collector.status(&cluster.rack).unwrap();
}

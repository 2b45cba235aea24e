//! Rotates the collector's CA while its nodes stay enrolled. One agent is offline while the new CA
//! is created, and the collector is killed midway. At the end the old CA is rejected.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use std::fs;

use expect_test::expect;
use quorate_collector::authorization::refusal::RefusalReason;
use quorate_tests::{Agent, Collector, Journal, Rack, TIMEOUT, give_cluster_id, wait_until};
use serde_json::Value;

use crate::error_of;

const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const NODES: usize = 3;
const AWAY: &str = "pve-03";
const TRUST: &str = "/var/lib/quorate/agent/enrolment/current/trust.pem";
const SECOND_FILE: &str = "/var/lib/quorate/second.json";
const BACKUP: &str = "/var/lib/quorate/backup.tar";

struct Stage {
    rack: Rack,
    collector: Collector,
    agents: Vec<Agent>,
    _journals: Vec<Journal>,
}

impl Stage {
    fn set() -> Self {
        let mut rack = Rack::new(NODES, 1).unwrap();
        give_cluster_id(&rack, CLUSTER).unwrap();
        let collector = Collector::start(&mut rack, 1).unwrap();
        let agents = Agent::on_every_node(&rack, &collector).unwrap();
        let (journals, agents) = agents.into_iter().unzip();
        Self {
            rack,
            collector,
            agents,
            _journals: journals,
        }
    }

    fn ca(&self, args: &[&str]) -> anyhow::Result<String> {
        self.collector
            .command(&self.rack, &[&["ca"], args].concat())
    }

    fn shown(&self) -> Value {
        serde_json::from_str(&self.ca(&["show", "--json"]).unwrap()).unwrap()
    }

    /// The holders of certificates that block the next step.
    fn not_ready(&self) -> Vec<String> {
        let shown = self.shown();
        let lost = shown["not_ready"].as_array().unwrap().iter();
        lost.map(|one| one["name"].as_str().unwrap().to_owned())
            .collect()
    }

    #[track_caller]
    fn wait_until_not_ready_are(&self, names: &[&str]) {
        let mut last = Vec::new();
        let waited = wait_until("who is not ready", TIMEOUT, || {
            last = self.not_ready();
            Ok((last == names).then_some(()))
        });
        assert!(waited.is_ok(), "{last:?} instead of {names:?}");
    }

    fn agent(&mut self, node: &str) -> &mut Agent {
        let mut all = self.agents.iter_mut();
        all.find(|agent| agent.node() == node).unwrap()
    }

    /// The CAs in the enrolment of a node.
    fn trusted_by(&self, node: &str) -> usize {
        let trust = fs::read_to_string(self.rack.path(node, TRUST).unwrap()).unwrap();
        trust.matches("BEGIN CERTIFICATE").count()
    }

    fn operator(&self, out: &str) {
        let add = ["operator", "add", "anna", "--out", out];
        self.collector.command(&self.rack, &add).unwrap();
    }

    /// Replaces the operator's identity file with the new one. Returns the old contents.
    fn exchange_operators_file(&self) -> Vec<u8> {
        let (_, path) = self.collector.operator(&self.rack).unwrap();
        let before = fs::read(&path).unwrap();
        let station = self.collector.station();
        fs::rename(self.rack.path(station, SECOND_FILE).unwrap(), path).unwrap();
        before
    }
}

#[test]
#[ignore = "needs root"]
fn ca_rotation_keeps_nodes_enrolled() {
    let mut stage = Stage::set();
    stage.collector.wait_for_agents(&stage.rack, NODES).unwrap();
    let token = stage.collector.token(&stage.rack, &[]).unwrap();
    stage.agent(AWAY).kill().unwrap();

    let said = stage.ca(&["rotate"]).unwrap();
    assert!(said.contains("anna"), "{said}");
    stage.wait_until_not_ready_are(&[AWAY, "anna"]);
    for node in ["pve-01", "pve-02"] {
        assert_eq!(stage.trusted_by(node), 2, "{node}");
    }
    assert_eq!(stage.trusted_by(AWAY), 1);
    let refused = stage.ca(&["switch"]).unwrap_err().to_string();
    expect![[r#"
        refused, because these would lose access:
          pve-03 has not confirmed that it trusts the new CA: bring it back, or `quorate-collector node revoke pve-03` if it is gone for good
          anna has a file that lacks the new CA: `quorate-collector operator add anna --out FILE`, or `operator revoke anna`
        To go on without them: `quorate-collector ca switch --force`"#]].assert_eq(error_of(&refused));
    stage.operator(SECOND_FILE);
    stage.wait_until_not_ready_are(&[AWAY]);

    // The rotation state survives a restart.
    stage.collector.kill().unwrap();
    stage.collector.run(&stage.rack).unwrap();
    stage.wait_until_not_ready_are(&[AWAY]);
    assert!(stage.ca(&["switch"]).is_err());
    let Stage { rack, agents, .. } = &mut stage;
    let away = agents.iter_mut().find(|agent| agent.node() == AWAY);
    away.unwrap().start(rack).unwrap();
    stage.wait_until_not_ready_are(&[]);
    stage.collector.wait_for_agents(&stage.rack, NODES).unwrap();

    let said = stage.ca(&["switch"]).unwrap();
    let (_fingerprint, rest) = said.split_once(' ').unwrap();
    expect![[r#"
        signs from now on. Agents renew their certificates within a minute.
        3 tokens of the old CA are no longer valid: make new ones with `quorate-collector token create`. Clusters renew their join files automatically.
        Next: wait until `quorate-collector ca show` lists nobody as not ready. Make a backup, because older ones lack the new certificates. Then run `quorate-collector ca retire`."#]].assert_eq(rest.trim_end());
    let old_file = stage.exchange_operators_file();
    let joined = stage.agents[0].join_also(&stage.rack, &token.enrolment, &token.token);
    assert!(joined.is_ok(), "it is enrolled already, and asks nobody");
    // Each agent renews by itself, at its own time, and reconnects with the new certificate.
    stage.wait_until_not_ready_are(&[]);
    stage.collector.wait_for_agents(&stage.rack, NODES).unwrap();
    let said = stage
        .collector
        .command(&stage.rack, &["backup", BACKUP])
        .unwrap();
    // Without its size.
    expect![[r#"
        /var/lib/quorate/backup.tar is a backup of /var/lib/quorate/collector ( bytes). It holds the CA's key: keep it secret.
        To restore it into an empty state directory: `quorate-collector restore /var/lib/quorate/backup.tar`
    "#]].assert_eq(&said.replace(char::is_numeric, ""));

    stage.ca(&["retire"]).unwrap();
    stage.wait_until_not_ready_are(&[]);
    for node in stage.rack.nodes() {
        assert_eq!(stage.trusted_by(node), 1, "{node}");
    }
    stage.collector.wait_for_agents(&stage.rack, NODES).unwrap();
    check_old_file(&stage, &old_file);

    // The result survives a restart of the collector and the agents.
    stage.collector.kill().unwrap();
    let Stage { rack, agents, .. } = &mut stage;
    for agent in agents {
        agent.kill().unwrap();
        agent.start(rack).unwrap();
    }
    stage.collector.run(&stage.rack).unwrap();
    stage.collector.wait_for_agents(&stage.rack, NODES).unwrap();
    assert_eq!(stage.shown()["cas"][0]["standing"], "retired");
}

/// A certificate of the old CA is refused, even if its holder trusts the new CA.
fn check_old_file(stage: &Stage, old_file: &[u8]) {
    let (_, path) = stage.collector.operator(&stage.rack).unwrap();
    let good = fs::read(&path).unwrap();
    let mut old: Value = serde_json::from_slice(old_file).unwrap();
    let new: Value = serde_json::from_slice(&good).unwrap();
    old["trust_pem"] = new["trust_pem"].clone();
    fs::write(&path, serde_json::to_vec(&old).unwrap()).unwrap();
    assert!(stage.collector.status(&stage.rack).is_err());
    let said = &stage.collector.program().unwrap().stderr;
    let refused = said.expect("the refusal", TIMEOUT, |line| {
        line.text.contains(RefusalReason::OtherCa.sentence())
    });
    refused.unwrap();
    fs::write(&path, good).unwrap();
    stage.collector.status(&stage.rack).unwrap();
}

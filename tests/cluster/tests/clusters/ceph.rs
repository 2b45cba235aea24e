//! Tests how `quorate check` takes Ceph into account, with real agents. The test cluster has no
//! Ceph, so each node has a fake client that answers in the format of ceph 16.2.15
//! (`crates/facts/fixtures/ceph`).
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use quorate_tests::{Plan, RELAXED_THRESHOLDS, TIMEOUT, TestCluster, wait_until};
use serde_json::Value;

use super::{ask, json};

const TOKEN_MS: u32 = 2_000;
const EXTERNAL: &str = "[[dependency]]\nservice = \"collector\"\non = \"external\"\n";

/// Replaces the Python that runs the agent's Ceph client. It reports a monitor and an OSD on each
/// of three nodes, and no CephFS.
const FAKE: &str = r#"#!/bin/sh
# A fake: it says what Ceph would say.
shift 3
for command; do case "$command" in
  *quorum_status*) echo '{"quorum":[0,1,2],"quorum_names":["pve-01","pve-02","pve-03"],"monmap":{"epoch":1,"mons":[{"rank":0,"name":"pve-01"},{"rank":1,"name":"pve-02"},{"rank":2,"name":"pve-03"}]}}' ;;
  *"node ls"*) echo '{"mon":{"pve-01":["pve-01"],"pve-02":["pve-02"],"pve-03":["pve-03"]},"osd":{"pve-01":[0],"pve-02":[1],"pve-03":[2]},"mgr":{"pve-01":["pve-01"]}}' ;;
  *health*) echo '{"status":"HEALTH_OK","checks":{},"mutes":[]}' ;;
  *"osd pool ls"*) echo '[{"pool_id":1,"pool_name":"rbd","size":3,"min_size":2}]' ;;
  *"osd info"*) echo '[{"osd":0,"up":1,"in":1,"state":["exists","up"]}]' ;;
  *status*) echo '{"health":{"status":"HEALTH_OK","checks":{},"mutes":[]},"osdmap":{"epoch":18,"num_osds":3,"num_up_osds":3,"num_in_osds":3},"fsmap":{"epoch":1,"by_rank":[],"up:standby":0},"mgrmap":{"available":true}}' ;;
  *"mon ok-to-stop"*) echo 'quorum should be preserved (pve-01,pve-02) after stopping [pve-03]' ;;
  *"osd ok-to-stop"*)
    if [ -e /run/osd-is-needed ]; then
      echo '{"ok_to_stop":false,"osds":[2],"num_ok_pgs":14,"num_not_ok_pgs":1,"bad_become_inactive":["1.0"]}'
      echo 'Error EBUSY: unsafe to stop osd(s) at this time (1 PGs are or would become offline)'
      exit 16
    fi
    echo '{"ok_to_stop":true,"osds":[2],"num_ok_pgs":15,"num_not_ok_pgs":0}' ;;
  *) echo 'Error EINVAL: invalid command'; exit 22 ;;
esac; done
"#;

fn kinds(verdict: &Value, answer: &str) -> Vec<String> {
    let reasons = verdict["reasons"].as_array().unwrap().iter();
    let selected = reasons.filter(|reason| reason["answer"] == answer);
    selected
        .map(|reason| reason["kind"].as_str().unwrap().to_owned())
        .collect()
}

fn check(cluster: &TestCluster) -> Value {
    json(&ask(cluster, &["check", "pve-03", "--json"]))
}

fn begin(cluster: &TestCluster) -> Value {
    let args = ["maintenance", "begin", "pve-03", "--reason", "new kernel"];
    json(&ask(cluster, &[args.as_slice(), &["--json"]].concat()))
}

/// Installs the fake on every node and restarts the agents.
fn install(cluster: &mut TestCluster, ceph: &Path) {
    for agent in &mut cluster.agents {
        cluster.rack.install(agent.node(), ceph).unwrap();
        let conf = cluster
            .rack
            .path(agent.node(), "/etc/pve/ceph.conf")
            .unwrap();
        let own = cluster.rack.path(agent.node(), "/etc/ceph").unwrap();
        std::fs::create_dir_all(&own).unwrap();
        std::os::unix::fs::symlink("/etc/pve/ceph.conf", own.join("ceph.conf")).unwrap();
        std::fs::write(conf, "[global]\n").unwrap();
        agent.kill().unwrap();
        agent.start(&cluster.rack).unwrap();
    }
}

/// Makes the fake refuse on these nodes, and agree on the others.
fn osd_is_needed_on(cluster: &TestCluster, nodes: &[&str]) {
    for node in ["pve-01", "pve-02", "pve-03"] {
        let path = cluster.rack.path(node, "/run/osd-is-needed").unwrap();
        if nodes.contains(&node) {
            std::fs::write(path, "").unwrap();
        } else if path.exists() {
            std::fs::remove_file(path).unwrap();
        }
    }
}

/// Waits for a verdict with one of these answers, in which Ceph can spare the monitor and the OSD.
fn wait_for_yes_from_ceph(cluster: &TestCluster, answers: &[&str]) -> Value {
    wait_until("Ceph's yes to be reported", TIMEOUT, || {
        let verdict = check(cluster);
        let notes = kinds(&verdict, "GO");
        let yes = notes.iter().filter(|kind| *kind == "ceph-ok").count();
        let is_expected = answers.iter().any(|answer| verdict["answer"] == *answer);
        Ok((yes == 2 && is_expected).then_some(verdict))
    })
    .unwrap()
}

/// Waits for a refusal that rests on pve-01 alone.
fn pve_01_alone_refuses(cluster: &TestCluster) {
    osd_is_needed_on(cluster, &["pve-01"]);
    wait_until("the refusal to name pve-01", TIMEOUT, || {
        let verdict = check(cluster);
        let caution = verdict["reasons"][0]["caution"].to_string();
        let is_named = caution.contains("The other nodes contradict pve-01");
        Ok((is_named && verdict["answer"] == "NO-GO").then_some(()))
    })
    .unwrap();
}

/// pve-01 says yes while Ceph says no.
fn pve_01_cannot_lift_the_refusal(cluster: &TestCluster) {
    osd_is_needed_on(cluster, &["pve-02", "pve-03"]);
    wait_until("the refusal of another node", TIMEOUT, || {
        let verdict = check(cluster);
        assert!(
            verdict["answer"] != "GO" && verdict["answer"] != "WARN",
            "{verdict:#}"
        );
        // Answers are in the order of the nodes, so the evidence is from pve-01 if it refuses.
        let is_from_pve_02 = verdict["reasons"][0]["evidence"][0]["node"] == "pve-02";
        Ok((is_from_pve_02 && kinds(&verdict, "NO-GO") == ["ceph-not-ok"]).then_some(()))
    })
    .unwrap();
}

/// An open page must not query Ceph every few seconds.
fn the_page_asks_ceph_only_for_who_opens_the_node(cluster: &TestCluster) {
    let link = json(&ask(cluster, &["login", "--json"]));
    let link = link["url"].as_str().unwrap();
    let (page, _) = link.split_once("login/").unwrap();
    let curl = |args: &[&str]| {
        let station = cluster.collector.station();
        let mut curl = cluster.rack.command(station, "curl").unwrap();
        curl.args(["--silent", "--insecure"]).args(args).output()
    };
    curl(&["--cookie-jar", "/var/cookies", "--data", "", link]).unwrap();

    let shows_ask = || {
        let output = curl(&["--cookie", "/var/cookies", page])?;
        let html = String::from_utf8_lossy(&output.stdout);
        let row = html
            .split("<tr")
            .find(|row| row.contains("data-node=\"pve-03\""));
        Ok(row
            .is_some_and(|row| row.contains("<b>ask</b>"))
            .then_some(()))
    };
    wait_until("the cell of pve-03 to say `ask`", TIMEOUT, shows_ask).unwrap();
}

#[test]
#[ignore = "needs root"]
fn reboot_verdict_depends_on_the_answer_from_ceph() {
    let plan = Plan::new(3, 2).token_ms(TOKEN_MS).simulating_boot();
    let mut cluster =
        TestCluster::with_config(plan, &format!("{RELAXED_THRESHOLDS}{EXTERNAL}")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let ceph = dir.path().join("python3");
    std::fs::write(&ceph, FAKE).unwrap();
    std::fs::set_permissions(&ceph, std::fs::Permissions::from_mode(0o755)).unwrap();
    install(&mut cluster, &ceph);

    wait_for_yes_from_ceph(&cluster, &["GO", "WARN"]);
    let granted = begin(&cluster);
    assert_eq!(granted["outcome"]["status"], "done", "{granted:#}");
    wait_until("the maintenance to end", TIMEOUT, || {
        let ended = ask(
            &cluster,
            &["maintenance", "end", "pve-03", "--not-rebooted"],
        );
        Ok(ended.status.success().then_some(()))
    })
    .unwrap();

    osd_is_needed_on(&cluster, &["pve-01", "pve-02", "pve-03"]);
    wait_until("Ceph's no to be reported", TIMEOUT, || {
        let verdict = check(&cluster);
        let is_reported = kinds(&verdict, "NO-GO") == ["ceph-not-ok"];
        Ok(is_reported.then_some(()))
    })
    .unwrap();
    let plain = ask(&cluster, &["check", "pve-03"]);
    let text = String::from_utf8_lossy(&plain.stdout).into_owned();
    assert_eq!(plain.status.code(), Some(2), "{text}");
    assert!(
        text.starts_with("NO-GO") && text.contains("OSD 2"),
        "{text}"
    );
    let refused = begin(&cluster);
    assert_eq!(refused["outcome"]["status"], "refused", "{refused:#}");
    assert_eq!(kinds(&refused["verdict"], "NO-GO"), ["ceph-not-ok"]);
    the_page_asks_ceph_only_for_who_opens_the_node(&cluster);

    pve_01_cannot_lift_the_refusal(&cluster);
    pve_01_alone_refuses(&cluster);

    let revoke = ["remove", "node", "pve-01"];
    cluster.collector.command(&cluster.rack, &revoke).unwrap();

    // Its refusal is gone, but nobody can check the node now, and its vote is needed.
    let verdict = wait_for_yes_from_ceph(&cluster, &["UNKNOWN"]);
    assert_eq!(kinds(&verdict, "UNKNOWN"), ["agent-silent"]);
}

//! `quorate doctor` over real sshd, and plain `quorate` on a node that no collector answers.
//!
//! Needs root, corosync, iproute2, util-linux and openssh-server.
use std::collections::BTreeSet;
use std::fs;
use std::process::Output;
use std::time::Instant;

use quorate_tests::{
    Plan, Program, RELAXED_THRESHOLDS, Rack, TIMEOUT, TestCluster, agent_binary, terminal_binary,
    wait_until,
};
use serde_json::Value;

use super::{json, text, wanted};

/// The rules that depend on the load of the test machine, or need history.
const MEASURED: [&str; 5] = [
    "corosync-latency",
    "corosync-link-flapping",
    "corosync-packet-loss",
    "corosync-retransmits",
    "node-clock-skew",
];

#[track_caller]
pub(super) fn shell(rack: &Rack, node: &str, script: &str) -> String {
    let mut command = rack.command(node, "sh").unwrap();
    let output = command.args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", text(&output));
    text(&output)
}

pub(super) fn quorate(rack: &Rack, node: &str, args: &[&str]) -> Output {
    let binary = terminal_binary().unwrap();
    let mut command = rack.command(node, &binary.to_string_lossy()).unwrap();
    let command = command.env("HOME", "/run").env_remove("QUORATE_IDENTITY");
    command.args(args).output().unwrap()
}

/// Starts sshd on every node. pve-01 can log in, and has the host keys where Proxmox VE keeps them.
pub(super) fn start_sshd(rack: &Rack) -> Vec<Program> {
    let keygen = "ssh-keygen -q -t ed25519 -N ''";
    let key = shell(
        rack,
        "pve-01",
        &format!(
            "{keygen} -f /run/key; echo 'IdentityFile /run/key' >/etc/ssh/ssh_config; cat /run/key.pub"
        ),
    );
    let start = |node: &str| {
        fs::write(rack.path(node, "/run/authorized").unwrap(), &key).unwrap();
        let script = format!("mkdir -p /run/sshd; {keygen} -f /run/host; cat /run/host.pub");
        let line = format!("{node} {}", shell(rack, node, &script));
        let known = format!("/etc/pve/nodes/{node}/ssh_known_hosts");
        shell(rack, "pve-01", &format!("mkdir -p /etc/pve/nodes/{node}"));
        fs::write(rack.path("pve-01", &known).unwrap(), line).unwrap();
        let args =
            "-D -f /dev/null -h /run/host -oAuthorizedKeysFile=/run/authorized -oStrictModes=no";
        let args = Vec::from_iter(args.split(' '));
        let sshd = rack.start(node, "/usr/sbin/sshd", &args).unwrap();
        let pid_file = rack.path(node, "/run/sshd.pid").unwrap();
        wait_until("sshd", TIMEOUT, || Ok(pid_file.exists().then_some(()))).unwrap();
        sshd
    };
    rack.nodes().map(start).collect()
}

/// The rule and subject of each finding in a diagnosis.
fn findings(diagnosis: &Value) -> BTreeSet<(String, String)> {
    let entries = diagnosis["entries"].as_array().unwrap().iter();
    let all = entries.flat_map(|it| it["effects"].as_array().unwrap().iter().chain([it]));

    let mut found = BTreeSet::new();
    for entry in all {
        let Some(rule) = entry["rule"].as_str() else {
            continue;
        };
        let others = entry["other_subjects"].as_array().unwrap();
        for subject in others.iter().chain([&entry["subject"]]) {
            let label = subject["label"].as_str().unwrap();
            found.insert((rule.to_owned(), label.to_owned()));
        }
    }
    found
}

/// `QUORATE_DOCTOR_NODES=8` measures the time on a cluster of that size.
#[test]
#[ignore = "long: needs root"]
fn doctor_finds_over_ssh_what_a_collector_finds() {
    let nodes = usize::try_from(wanted("QUORATE_DOCTOR_NODES").unwrap_or(3)).unwrap();
    let plan = Plan::new(nodes, 2).token_ms(2_000).simulating_boot();
    // No switches are declared, because `doctor` would not know them.
    let mut cluster = TestCluster::with_config(plan, RELAXED_THRESHOLDS).unwrap();
    let _sshd = start_sshd(&cluster.rack);
    // ssh has to take the other link to this node.
    cluster.rack.cut_cable("pve-02", 0).unwrap();

    let mut last = String::new();
    let agreed = wait_until("doctor and collector to agree", TIMEOUT, || {
        let began = Instant::now();
        let args = ["doctor", "--json", "--html", "/run/report.html"];
        let diagnosis = json(&quorate(&cluster.rack, "pve-01", &args));
        eprintln!("doctor read {nodes} nodes in {:.1?}", began.elapsed());
        let problems = cluster.problems()?;
        let found = problems.iter().filter(|it| it.is_found);
        let found = found.flat_map(|problem| problem.open_findings());
        let found = found.map(|(rule, subject)| (rule.to_owned(), subject.to_owned()));
        let mut both = [findings(&diagnosis), found.collect()];
        for set in &mut both {
            set.retain(|(rule, _)| !MEASURED.contains(&rule.as_str()));
        }
        last = format!("{both:#?}\n{diagnosis:#}");
        let has_cable = both[0].iter().any(|(_, subject)| subject == "pve-02/eth0");
        Ok((has_cable && both[0] == both[1]).then_some(diagnosis))
    });
    let diagnosis = agreed.unwrap_or_else(|_| panic!("{last}"));
    assert_eq!(diagnosis["nodes"].as_array().unwrap().len(), nodes);
    let html = shell(&cluster.rack, "pve-01", "cat /run/report.html");
    assert!(html.contains(diagnosis["summary"].as_str().unwrap()));
    let left = shell(&cluster.rack, "pve-03", "find /dev/shm -name 'tmp.*'");
    assert_eq!(left, "");

    let forge =
        "cd /etc/pve/nodes; sed s/pve-02/pve-03/ pve-02/ssh_known_hosts >pve-03/ssh_known_hosts";
    shell(&cluster.rack, "pve-01", forge);
    let output = quorate(&cluster.rack, "pve-01", &["doctor"]);
    let printed = text(&output);
    assert!(matches!(output.status.code(), Some(2 | 3)), "{printed}");
    let refused = "cannot read pve-03\n    why   Host key verification failed";
    assert!(printed.contains(refused), "{printed}");
    assert!(printed.contains("pve-02 eth0"), "{printed}");

    let capture = format!(
        "{} capture --out /run/tree",
        agent_binary().unwrap().display()
    );
    shell(&cluster.rack, "pve-02", &capture);
    let args = ["doctor", "--json", "--root", "/run/tree"];
    let captured = json(&quorate(&cluster.rack, "pve-02", &args));
    assert_eq!(captured["nodes"][0], "pve-02", "{captured:#}");

    cluster.rack.add_station("laptop").unwrap();
    let elsewhere = text(&quorate(&cluster.rack, "laptop", &["doctor"]));
    assert!(elsewhere.contains("not a Proxmox VE node"), "{elsewhere}");
}

#[test]
#[ignore = "needs root"]
fn cut_off_node_names_its_renamed_card() {
    let plan = Plan::new(3, 1).token_ms(2_000).simulating_boot();
    let mut cluster = TestCluster::start(plan).unwrap();
    // The agent treats a veth with such a name as a card.
    let bridge = "printf 'auto vmbr0\\niface vmbr0 inet manual\\n bridge-ports nic7\\n' >>/etc/network/interfaces
        ip link add vmbr0 up type bridge
        ip link add nic7 type veth peer name cable
        ip link set cable up
        ip link set nic7 master vmbr0 up";
    shell(&cluster.rack, "pve-02", bridge);
    let saved = "/var/lib/quorate/agent/last-working.json";
    let saved = cluster.rack.path("pve-02", saved).unwrap();
    wait_until("the card to be saved", TIMEOUT, || {
        let text = std::fs::read_to_string(&saved).unwrap_or_default();
        // The port's proof can be saved before its card.
        let saved: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        Ok(saved["cards"].to_string().contains("nic7").then_some(()))
    })
    .unwrap();

    cluster.agents[1].kill().unwrap();
    let rename = "ip link set nic7 nomaster down; ip link set nic7 name nic8";
    shell(&cluster.rack, "pve-02", rename);
    cluster.rack.cut_cable("pve-02", 0).unwrap();
    let diagnosed = |cluster: &TestCluster| {
        let mut last = String::new();
        let found = wait_until("the diagnosis", TIMEOUT, || {
            let output = quorate(&cluster.rack, "pve-02", &[]);
            last = text(&output);
            let is_named = last.contains("vmbr0 of pve-02 has no port")
                && last.contains("nic7 of pve-02 is now called nic8");
            Ok((is_named && last.contains("no quorum")).then_some(output.status.code()))
        });
        assert_eq!(found.ok(), Some(Some(3)), "{last}");
        assert!(!last.contains("quorate-collector"), "{last}");
    };
    // First from a snapshot, then from the running agent.
    diagnosed(&cluster);
    cluster.agents[1].start(&cluster.rack).unwrap();
    diagnosed(&cluster);
}

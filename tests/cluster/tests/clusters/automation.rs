//! Runs the examples of docs/reference/automation.md on a real cluster: `rollout run`, the Ansible playbook,
//! the cron line, and `check` as a monitoring plugin. A reboot is a fake `systemctl`, followed by a
//! power cycle with a new boot id. `QUORATE_NODES` sets how many nodes the playbook restarts.
//!
//! Needs root, corosync, iproute2, util-linux, and python3-venv.
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quorate_tests::{
    Plan, RELAXED_THRESHOLDS, Rack, TIMEOUT, TestCluster, declaration, python, terminal_binary,
    wait_until,
};
use serde_json::Value;

use super::{ask, text, wanted};

const PAGE: &str = include_str!("../../../../docs/reference/automation.md");
const TOKEN_MS: u32 = 2_000;
const RESTARTED: usize = 2;
/// The file that stands for an upgrade of a node.
const UPGRADED: &str = "/run/upgraded";
/// The timeout for one node's restart. It covers the boot, the time that the node must stay healthy
/// before its maintenance ends, and a slow machine.
const LONGEST: Duration = Duration::from_secs(240);

/// Returns the only code block in this language from docs/reference/automation.md.
fn block(language: &str) -> &'static str {
    let fence = format!("\n```{language}\n");
    let mut blocks = PAGE.split(&fence).skip(1);
    let block = blocks.next().unwrap().split("\n```\n").next().unwrap();
    assert_eq!(blocks.next(), None, "one block of {language}");
    block
}

fn start_cluster() -> TestCluster {
    let plan = Plan::new(3, 2).token_ms(TOKEN_MS).simulating_boot();
    let external = "[[dependency]]\nservice = \"collector\"\non = \"external\"\n";
    let toml = format!(
        "{RELAXED_THRESHOLDS}flaps = 1000\n{}{external}",
        declaration(&plan)
    );
    let cluster = TestCluster::with_config(plan, &toml).unwrap();
    let nodes: Vec<String> = cluster.rack.nodes().map(str::to_owned).collect();
    for node in nodes {
        install(&cluster.rack, &node);
    }
    cluster
}

/// Installs `quorate` at the path that the package uses.
fn install(rack: &Rack, node: &str) {
    rack.install(node, &terminal_binary().unwrap()).unwrap();
}

fn restart(cluster: &mut TestCluster, node: &str) {
    cluster.restart(node).unwrap();
    install(&cluster.rack, node);
}

/// Returns the newest maintenance as JSON.
fn maintenance(cluster: &TestCluster) -> Value {
    let list = ask(cluster, &["maintenance", "--json"]);
    let list: Value = serde_json::from_slice(&list.stdout).unwrap();
    list["maintenances"][0].clone()
}

fn wait_until_ended(cluster: &TestCluster) -> Value {
    wait_until("the maintenance to end by itself", LONGEST, || {
        Ok(Some(maintenance(cluster)).filter(|maintenance| maintenance["state"] == "ended"))
    })
    .unwrap()
}

/// Waits until `check` reports this state, and compares its exit code with its first line.
fn wait_for_state(cluster: &TestCluster, node: &str, code: i32, word: &str) {
    let mut last = String::new();
    let came = wait_until(&format!("the answer {word}"), TIMEOUT, || {
        let output = ask(cluster, &["check", node]);
        last = text(&output);
        Ok((output.status.code() == Some(code)).then_some(()))
    });
    assert!(came.is_ok(), "{came:?}; the last answer was:\n{last}");
    let first = last.lines().next().unwrap();
    assert!(first.starts_with(&format!("{word} - ")), "{first}");
}

fn wait_for_reboot(cluster: &TestCluster, node: &str) {
    let what = format!("a reboot request on {node}");
    wait_until(&what, LONGEST, || {
        Ok(cluster.rack.is_reboot_requested(node)?.then_some(()))
    })
    .unwrap();
}

fn assert_no_reboot_requested(cluster: &TestCluster) {
    for node in cluster.rack.nodes() {
        assert!(!cluster.rack.is_reboot_requested(node).unwrap(), "{node}");
    }
}

/// Runs a line of /etc/cron.d like cron: without a terminal and in its environment.
fn cron(cluster: &TestCluster, node: &str) -> Child {
    let line = block("cron");
    // cron turns `%` into a newline.
    assert!(!line.contains(['%', '\n']), "{line}");
    let words: Vec<&str> = line.splitn(7, ' ').collect();
    assert_eq!(words[5], "root");
    let mut cron = cluster.rack.command(node, "env").unwrap();
    cron.args(["-i", "HOME=/root", "LOGNAME=root", "SHELL=/bin/sh"]);
    cron.args([
        "PATH=/usr/bin:/bin",
        "setsid",
        "--wait",
        "/bin/sh",
        "-c",
        words[6],
    ]);
    cron.stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    cron.spawn().unwrap()
}

/// Writes a script per node that enters its container. A restarted container has a new PID.
fn write_node_wrappers(rack: &Rack, dir: &Path) {
    for node in rack.running() {
        let enter = rack.command(node, "").unwrap();
        let words = enter.get_args().map(|word| word.to_string_lossy());
        let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        let program = enter.get_program().to_string_lossy();
        let text = format!("#!/bin/sh\nexec {program} {} \"$@\"\n", words.join(" "));
        let wrapper = dir.join(node);
        // Write and rename, so that nobody runs a partial script.
        let half = dir.join("half");
        fs::write(&half, text).unwrap();
        fs::set_permissions(&half, fs::Permissions::from_mode(0o755)).unwrap();
        fs::rename(&half, &wrapper).unwrap();
    }
}

/// Starts the Ansible playbook from the documentation against these nodes.
fn ansible(dir: &Path, nodes: &[String]) -> Child {
    let python = python::ansible().unwrap();
    let inventory = format!(
        "[proxmox]\n{}\n[proxmox:vars]\nansible_connection=container\nansible_python_interpreter={}\n",
        nodes.join("\n"),
        python.display()
    );
    fs::write(dir.join("inventory"), inventory).unwrap();
    fs::write(dir.join("rolling-update.yml"), block("yaml")).unwrap();
    let mut ansible = Command::new(python);
    ansible.args([
        "-m",
        "ansible",
        "playbook",
        "-i",
        "inventory",
        "rolling-update.yml",
    ]);
    // The containers share /usr with this machine, so apt must never run.
    ansible.args(["-e", &format!("upgrade='touch {UPGRADED}'")]);
    ansible.current_dir(dir);
    ansible.env("ANSIBLE_CONNECTION_PLUGINS", python::connection());
    ansible.env("ANSIBLE_HOME", dir.join("ansible"));
    ansible
        .env("QUORATE_CONTAINERS", dir)
        .env("LC_ALL", "C.UTF-8");
    ansible.stdin(Stdio::null());
    ansible.stdout(Stdio::piped()).stderr(Stdio::piped());
    ansible.spawn().unwrap()
}

/// Runs the playbook, which must stop at the first node with this answer and change nothing.
fn assert_ansible_stops(cluster: &TestCluster, answer: &str) {
    let dir = tempfile::tempdir().unwrap();
    write_node_wrappers(&cluster.rack, dir.path());
    let nodes: Vec<String> = cluster.rack.nodes().map(str::to_owned).collect();
    let by_ansible = ansible(dir.path(), &nodes).wait_with_output().unwrap();
    let output = text(&by_ansible);
    assert_eq!(by_ansible.status.code(), Some(2), "{output}");
    assert!(output.contains(&format!("{answer} - ")), "{output}");
    let recap = output.split("PLAY RECAP").nth(1).unwrap();
    assert!(
        recap.contains("pve-01") && !recap.contains("pve-02"),
        "{output}"
    );
    assert!(!cluster.rack.path("pve-01", UPGRADED).unwrap().exists());
    assert_no_reboot_requested(cluster);
}

#[test]
#[ignore = "long: needs root"]
fn documented_automation_examples_work() {
    let mut cluster = start_cluster();
    exit_codes_and_first_lines_are_a_monitoring_plugins(&mut cluster);
    nothing_is_restarted_while_somebody_else_has_the_maintenance(&cluster);
    cron_restarts_its_own_node_on_a_go(&mut cluster);
    rollout_resumes_after_an_interruption(&mut cluster);
    ansible_restarts_one_node_after_the_other(&mut cluster);
}

fn exit_codes_and_first_lines_are_a_monitoring_plugins(cluster: &mut TestCluster) {
    wait_for_state(cluster, "pve-01", 0, "GO");
    cluster.rack.cut_cable("pve-03", 1).unwrap();
    wait_for_state(cluster, "pve-01", 1, "WARN");
    assert_ansible_stops(cluster, "WARN");
    assert_eq!(maintenance(cluster)["state"], "ended");
    cluster.rack.plug_cable("pve-03", 1).unwrap();
    cluster.wait_until_seen().unwrap();
    wait_for_state(cluster, "pve-01", 0, "GO");
    wait_for_state(cluster, "pve-09", 3, "UNKNOWN");
}

fn nothing_is_restarted_while_somebody_else_has_the_maintenance(cluster: &TestCluster) {
    let begin = ["maintenance", "begin", "pve-03", "--reason", "a disk"];
    assert_eq!(ask(cluster, &begin).status.code(), Some(0));
    wait_for_state(cluster, "pve-01", 2, "NO-GO");

    let by_cron = cron(cluster, "pve-02").wait_with_output().unwrap();
    assert_eq!(by_cron.status.code(), Some(69), "{}", text(&by_cron));
    assert!(text(&by_cron).contains("a disk"), "{}", text(&by_cron));

    assert_ansible_stops(cluster, "NO-GO");

    let back = ["maintenance", "end", "pve-03", "--not-rebooted"];
    let ended = ask(cluster, &back);
    assert_eq!(ended.status.code(), Some(0));
    assert!(text(&ended).starts_with("DONE - "), "{}", text(&ended));
}

fn cron_restarts_its_own_node_on_a_go(cluster: &mut TestCluster) {
    wait_for_state(cluster, "pve-02", 0, "GO");
    let by_cron = cron(cluster, "pve-02");
    wait_for_reboot(cluster, "pve-02");
    let held = maintenance(cluster);
    assert_eq!(
        (&held["owner"], &held["reason"]),
        (&"root@pve-02".into(), &"weekly restart".into())
    );
    restart(cluster, "pve-02");
    let killed = by_cron.wait_with_output().unwrap();
    assert!(!killed.status.success(), "{}", text(&killed));
    let ended = wait_until_ended(cluster);
    assert_eq!(ended["number"], held["number"]);
}

fn rollout_resumes_after_an_interruption(cluster: &mut TestCluster) {
    wait_for_state(cluster, "pve-03", 0, "GO");
    let reboot = "touch /run/reboot-{node}";
    let run = [
        "rollout",
        "run",
        "pve-03",
        "--no-evacuate",
        "--reboot",
        reboot,
    ];
    let station = cluster.collector.station();
    let marker = cluster.rack.path(station, "/run/reboot-pve-03").unwrap();

    let unconfirmed = ask(cluster, &[run.as_slice(), &["--no-upgrade"]].concat());
    assert_eq!(unconfirmed.status.code(), Some(2), "{}", text(&unconfirmed));

    // The upgrade can still be running on the node.
    let lost_ssh = ["--yes", "--upgrade", "exit 255 # {node}"];
    let failed = ask(cluster, &[run.as_slice(), &lost_ssh].concat());
    assert_eq!(failed.status.code(), Some(72), "{}", text(&failed));
    assert_eq!(maintenance(cluster)["state"], "granted");

    let ctrl_c = ["--yes", "--upgrade", "kill -INT $PPID # {node}"];
    let stopped = ask(cluster, &[run.as_slice(), &ctrl_c].concat());
    assert_eq!(stopped.status.code(), Some(70), "{}", text(&stopped));
    assert_eq!(maintenance(cluster)["state"], "granted");
    assert!(!marker.exists());

    let mut again = cluster.collector.cli_command(&cluster.rack, &run).unwrap();
    let mut again = again.args(["--yes", "--no-upgrade"]).spawn().unwrap();
    let is_requested = || Ok(marker.exists().then_some(()));
    wait_until("the reboot command", LONGEST, is_requested).unwrap();
    restart(cluster, "pve-03");
    let status = wait_until("the rollout to end", LONGEST, || Ok(again.try_wait()?));
    assert_eq!(status.unwrap().code(), Some(0));
    assert_eq!(maintenance(cluster)["state"], "ended");
}

fn ansible_restarts_one_node_after_the_other(cluster: &mut TestCluster) {
    let many = wanted("QUORATE_NODES").map_or(RESTARTED, |many| many.try_into().unwrap());
    let nodes: Vec<String> = cluster.rack.nodes().take(many).map(str::to_owned).collect();
    wait_for_state(cluster, &nodes[0], 0, "GO");
    let dir = tempfile::tempdir().unwrap();
    write_node_wrappers(&cluster.rack, dir.path());
    let by_ansible = ansible(dir.path(), &nodes);
    let mut last = maintenance(cluster)["number"].as_u64().unwrap();
    for node in &nodes {
        wait_for_reboot(cluster, node);
        assert!(cluster.rack.path(node, UPGRADED).unwrap().exists());
        // Upgrade and reboot got a maintenance each, so the previous one has ended. No other node restarts.
        let held = maintenance(cluster);
        assert_eq!(
            (&held["number"], &held["nodes"][0]),
            (&(last + 2).into(), &node.as_str().into())
        );
        let others = cluster.rack.nodes().filter(|other| other != node);
        for other in others {
            assert!(!cluster.rack.is_reboot_requested(other).unwrap(), "{other}");
        }
        restart(cluster, node);
        write_node_wrappers(&cluster.rack, dir.path());
        last += 2;
    }
    let done = by_ansible.wait_with_output().unwrap();
    assert_eq!(done.status.code(), Some(0), "{}", text(&done));
    let held = maintenance(cluster);
    assert_eq!(
        (&held["number"], &held["state"]),
        (&last.into(), &"ended".into())
    );
}

//! `quorate why`: over real sshd and journalctl without a collector, and through agents and a collector.

use std::fmt::Write as _;
use std::fs;
use std::time::Instant;

use jiff::Timestamp;
use quorate_tests::{Journal, Plan, Rack, TIMEOUT, TestCluster, wait_until};
use serde_json::Value;

use super::doctor::{quorate, shell, start_sshd};
use super::{ask, json, text, wanted};

/// Real journals of Proxmox VE 9. The tests of `judge::report::why` describe the format and the events.
const REAL: &str = include_str!("../../../../crates/judge/testdata/why/four-events.txt");
const HOSTILE: &str =
    "\x1b[2J<script> payroll-db on nas.example.org, 2001:db8::7 failed: https://ntfy/topic";

fn headlines(report: &Value) -> Vec<&str> {
    let outages = report["outages"].as_array().unwrap().iter();
    Vec::from_iter(outages.map(|outage| outage["headline"].as_str().unwrap()))
}

/// Writes the node's lines of a story into real journal files. `start` is its second 0.
fn write_journal(rack: &Rack, node: &str, story: &str, start: i64) {
    let (mut export, mut boot) = (String::new(), 0);
    for line in story.lines().filter_map(|line| line.strip_prefix(node)) {
        let (seconds, line) = line.trim().split_once(' ').unwrap();
        let at = start * 1_000_000 + (seconds.parse::<f64>().unwrap() * 1e6) as i64;
        boot += u32::from(line == "boot");
        let (sender, message) = line.split_once(' ').unwrap_or(("boot", "boot"));
        let (sender, priority) = sender.split_once('/').unwrap_or((sender, "5"));
        let transport = if sender == "kernel" { sender } else { "syslog" };
        let pid = if sender == "systemd" { 1 } else { 2 };
        writeln!(
            export,
            "__REALTIME_TIMESTAMP={at}\n__MONOTONIC_TIMESTAMP={}\n_BOOT_ID={boot:032x}\n\
             _TRANSPORT={transport}\n_UID=0\n_PID={pid}\nSYSLOG_FACILITY=0\n\
             SYSLOG_IDENTIFIER={sender}\nPRIORITY={priority}\nMESSAGE={message}\n",
            at - (start - 1) * 1_000_000
        )
        .unwrap();
    }

    fs::write(rack.path(node, "/run/export").unwrap(), export).unwrap();
    let import = "dir=/var/log/journal/$(cat /etc/machine-id); mkdir -p $dir
        /lib/systemd/systemd-journal-remote -o $dir/system.journal /run/export; rm /run/export";
    shell(rack, node, import);
}

#[test]
#[ignore = "long: needs root"]
fn why_reads_all_journals_over_ssh() {
    let mut rack = Rack::build(Plan::new(3, 1).simulating_boot()).unwrap();
    let _sshd = start_sshd(&rack);
    let mut story = Vec::from_iter(REAL.lines().map(str::to_owned));
    let cable = story
        .iter()
        .position(|line| line.starts_with("pve-03") && line.ends_with("is down"));
    let seconds = story[cable.unwrap()].split(' ').nth(1).unwrap();
    story.insert(
        cable.unwrap(),
        format!("pve-03 {seconds} smartd/2 {HOSTILE}"),
    );
    let start = Timestamp::now().as_second() - 7_200;
    for node in rack.nodes() {
        write_journal(&rack, node, &story.join("\n"), start);
    }
    let changes = "echo \"$(date -d '3 hours ago' '+%F %T') upgrade corosync:amd64 3.1.8 3.1.9\" \
        >/var/log/dpkg.log";
    shell(&rack, "pve-03", changes);
    let guest = "cd /etc/pve/nodes/pve-01; mkdir -p qemu-server; echo 'name: payroll-db' >qemu-server/900.conf";
    shell(&rack, "pve-01", guest);

    let report = json(&quorate(&rack, "pve-01", &["why", "--json"]));
    let expected = [
        "pve-03 was fenced after losing quorum",
        "pve-02, pve-03 ended without a trace, and pve-01 was fenced after losing quorum",
        "pve-02 was fenced with no sign of lost quorum",
        "pve-03 was shut down on purpose",
    ];
    assert_eq!(headlines(&report), expected, "{report:#}");

    let printed = text(&quorate(
        &rack,
        "pve-01",
        &["why", "-v", "--html", "/run/why.html"],
    ));
    let html = shell(&rack, "pve-01", "cat /run/why.html");
    assert!(printed.lines().all(|line| line.chars().count() <= 80));
    for output in [&printed, &html] {
        assert!(output.contains("corosync 3.1.8"), "{output}");
        assert!(
            output.contains("payroll-db") && !output.contains('\x1b'),
            "{output}"
        );
    }
    assert!(!html.contains("<script"));
    let brief = text(&quorate(&rack, "pve-01", &["why"]));
    assert!(brief.lines().count() <= 30, "{brief}");
    assert_eq!(brief.matches("\n  do   ").count(), 3, "{brief}");

    rack.stop_node("pve-02").unwrap();
    let report = json(&quorate(&rack, "pve-01", &["why", "pve-02", "--json"]));
    assert_eq!(headlines(&report).last(), Some(&"pve-02 went out of reach"));
    assert!(
        report.to_string().contains("Cannot read pve-02"),
        "{report:#}"
    );
}

/// `QUORATE_WHY_NODES=8 QUORATE_WHY_LINES=1000000` measures the time for journals of that size.
#[test]
#[ignore = "long: needs root"]
fn storms_of_lines_hide_no_outage() {
    const MONTH: u64 = 29 * 86_400;
    const NOISE: [&str; 5] = [
        "pmxcfs [status] notice: received log",
        "corosync [TOTEM ] Retransmit List:",
        "kernel/4 IN=vmbr0 OUT= PROTO=TCP packet dropped, SPT",
        "pvestatd/4 storage 'nas' is not online, attempt",
        "systemd/6 Started session of user root, number",
    ];
    let nodes = usize::try_from(wanted("QUORATE_WHY_NODES").unwrap_or(2)).unwrap();
    let lines = wanted("QUORATE_WHY_LINES").unwrap_or(50_000);
    let rack = Rack::build(Plan::new(nodes, 1).simulating_boot()).unwrap();
    let _sshd = start_sshd(&rack);

    // Five boots, of which four end in a fence.
    let mut story = String::new();
    for number in 0..lines {
        let second = number * MONTH / lines;
        if number % (lines / 5) == 0 {
            if number > 0 {
                writeln!(
                    story,
                    "pve-01 {second} pmxcfs [status] notice: node lost quorum"
                )
                .unwrap();
                writeln!(
                    story,
                    "pve-01 {second} watchdog-mux client watchdog expired"
                )
                .unwrap();
            }
            writeln!(story, "pve-01 {second}.1 boot").unwrap();
        }
        let noise = NOISE[number as usize % NOISE.len()];
        writeln!(story, "pve-01 {second}.2 {noise} {}", number % 1_000).unwrap();
    }
    write_journal(
        &rack,
        "pve-01",
        &story,
        Timestamp::now().as_second() - MONTH as i64,
    );
    let archive = "tar -C /var/log/journal/$(cat /etc/machine-id) -cSf /var/log/journal.tar .";
    shell(&rack, "pve-01", archive);
    for node in rack.nodes().skip(1) {
        let [from, to] = ["pve-01", node].map(|node| rack.path(node, "/var/log/journal.tar"));
        fs::copy(from.unwrap(), to.unwrap()).unwrap();
        let unpack = "dir=/var/log/journal/$(cat /etc/machine-id); mkdir -p $dir
            tar -C $dir -xf /var/log/journal.tar; rm /var/log/journal.tar";
        shell(&rack, node, unpack);
    }

    let began = Instant::now();
    let report = json(&quorate(
        &rack,
        "pve-01",
        &["why", "--since", "30d", "--json"],
    ));
    eprintln!(
        "why read {nodes} nodes with {lines} lines each in {:.1?}",
        began.elapsed()
    );
    let all = facts::name::list::listed(rack.nodes());
    let headline = format!("{all} were fenced after losing quorum");
    assert_eq!(headlines(&report), [&headline; 4], "{report:#}");
    assert!(!report.to_string().contains("Cannot read"), "{report:#}");
}

const JOINED: &str =
    "- - corosync[1]: [TOTEM ] A new membership (1.5) was formed. Members joined: 1";
/// The test cases: a node, its last journal lines before the restart, its first lines after it, and
/// its fate. The files are from Proxmox VE 9.
const NODES: [(&str, &str, &str, &str); 5] = [
    (
        "pve-01",
        "- - corosync[1]: [QUORUM] This node is within the non-primary component and will NOT provide any services.\n\
         - - watchdog-mux[94]: client (PID 197) watchdog is about to expire",
        JOINED,
        "was fenced after losing quorum",
    ),
    (
        "pve-02",
        include_str!("../../fixtures/journal-pmxcfs-hangs.txt"),
        JOINED,
        "was fenced with no sign of lost quorum",
    ),
    ("pve-03", JOINED, JOINED, "ended without a trace"),
    (
        "pve-04",
        JOINED,
        "- - systemd-pstore[1]: PStore dmesg-efi-179535620201001 moved to /var/lib/systemd/pstore/",
        "crashed",
    ),
    (
        "pve-05",
        include_str!("../../fixtures/journal-reboot.txt"),
        JOINED,
        "was shut down on purpose",
    ),
];

/// Starts journal and agent, writes the lines, and waits until the collector has them.
fn boot_and_say(cluster: &mut TestCluster, number: usize, lines: &str) -> Journal {
    let node = NODES[number].0;
    let journal = Journal::start(&cluster.rack, node).unwrap();
    cluster.agents[number].start(&cluster.rack).unwrap();
    let last = format!("pmxcfs {}", fastrand::u64(..));
    for line in lines
        .lines()
        .chain([format!("- - pmxcfs[1]: {last}").as_str()])
    {
        let (head, message) = line.split_once("]: ").unwrap();
        let program = head.split([' ', '[']).nth(2).unwrap();
        Journal::log(&cluster.rack, node, program, message).unwrap();
    }
    let events = || text(&ask(cluster, &["why", "--events", "-n", "all", "--json"]));
    wait_until("the last line", TIMEOUT, || {
        Ok(events().contains(&last).then_some(()))
    })
    .unwrap();
    journal
}

#[test]
#[ignore = "long: needs root"]
fn why_command_finds_the_cause_of_each_restart() {
    let mut cluster = TestCluster::start(Plan::new(NODES.len(), 1).simulating_boot()).unwrap();
    for (number, (node, end, begin, fate)) in NODES.into_iter().enumerate() {
        cluster.agents[number].kill().unwrap();
        drop(boot_and_say(&mut cluster, number, end));
        cluster.rack.stop_node(node).unwrap();
        cluster.forget_stopped_agents();
        cluster.rack.start_node(node).unwrap();
        let _journal = boot_and_say(&mut cluster, number, begin);
        let report = json(&ask(&cluster, &["why", node, "--json"]));
        let expected = format!("{node} {fate}");
        assert!(report.to_string().contains(&expected), "{report:#}");
    }
    eprintln!("{}", text(&ask(&cluster, &["why"])));
}

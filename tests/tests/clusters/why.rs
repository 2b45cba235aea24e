//! `quorate why`, from the last lines of real journals through agents and collector. Five nodes go down for five reasons.

use facts::name::NodeName;
use jiff::Timestamp;
use judge::why::{Cause, Restart, restart_lines};
use quorate_tests::{Journal, Plan, TIMEOUT, TestCluster, wait_until};

use super::{ask, json, text};

const JOINED: &str =
    "- - corosync[1]: [TOTEM ] A new membership (1.5) was formed. Members joined: 1";
/// The test cases: a node, its last journal lines before the restart, its first lines after it, and
/// the expected cause. The files are from Proxmox VE 9.
const NODES: [(&str, &str, &str, Cause); 5] = [
    (
        "pve-01",
        "- - corosync[1]: [QUORUM] This node is within the non-primary component and will NOT provide any services.\n\
         - - watchdog-mux[94]: client (PID 197) watchdog is about to expire",
        JOINED,
        Cause::NoQuorum,
    ),
    (
        "pve-02",
        include_str!("../../fixtures/journal-pmxcfs-hangs.txt"),
        JOINED,
        Cause::HaStuck,
    ),
    ("pve-03", JOINED, JOINED, Cause::Power),
    (
        "pve-04",
        JOINED,
        "- - systemd-pstore[1]: PStore dmesg-efi-179535620201001 moved to /var/lib/systemd/pstore/",
        Cause::Kernel,
    ),
    (
        "pve-05",
        include_str!("../../fixtures/journal-reboot.txt"),
        JOINED,
        Cause::Asked,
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
    for (number, (node, end, begin, cause)) in NODES.into_iter().enumerate() {
        cluster.agents[number].kill().unwrap();
        drop(boot_and_say(&mut cluster, number, end));
        cluster.rack.stop_node(node).unwrap();
        cluster.forget_stopped_agents();
        cluster.rack.start_node(node).unwrap();
        let _journal = boot_and_say(&mut cluster, number, begin);
        let story = json(&ask(&cluster, &["why", node, "--json"]));
        let restart = Restart {
            node: NodeName::new(node).unwrap(),
            down_at: Timestamp::UNIX_EPOCH,
            up_at: Timestamp::UNIX_EPOCH,
            cause,
        };
        let (_, expected) = restart_lines(vec![restart]).remove(0);
        let mut sentences = story["lines"]
            .as_array()
            .unwrap()
            .iter()
            .map(|line| line["sentence"].as_str().unwrap());
        assert!(
            sentences.any(|sentence| sentence.starts_with(&expected)),
            "{story:#}"
        );
    }
    eprintln!("{}", text(&ask(&cluster, &["why"])));
}

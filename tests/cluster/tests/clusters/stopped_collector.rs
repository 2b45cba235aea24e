//! The collector is stopped with SIGSTOP (connected, but not answering) while a node's journal is
//! flooded. The agent's memory and spool stay bounded, dropped events are counted, and all others
//! arrive once.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use std::path::Path;

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use proto::v1::event::Event as Kind;
use quorate_tests::{
    Agent, CLUSTER_ID, Collector, Journal, Rack, Speaker, TIMEOUT, give_cluster_id, spoken,
    wait_until,
};

/// The journal identifier for the test's log lines. The agent follows it, and nothing else in the
/// test cluster uses it.
const SPEAKER: &str = "pmxcfs";
const SPOOL: &str = "/var/lib/quorate/agent/spool";
const SPOOL_BYTES: u64 = 1 << 20;
/// How many times the agent's on-disk event queue drops its oldest file while memory is measured.
const OVERFLOWS: usize = 5;
/// The allowed growth of the agent's memory, as slack for the allocator. Holding the 10,000 waiting
/// lines in memory, at 350 bytes each, would exceed it.
const GROWTH_KIB: u64 = 2_048;

fn resident_kib(pid: Pid) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.unwrap().split_whitespace().next();
    number.unwrap().parse().unwrap()
}

/// Lists the files of the agent's on-disk event queue, oldest first.
fn files(spool: &Path) -> Vec<(String, u64)> {
    let mut files: Vec<(String, u64)> = std::fs::read_dir(spool)
        .unwrap()
        // Skip a file that the agent deletes at this moment.
        .filter_map(|entry| {
            let entry = entry.ok()?;
            let name = entry.file_name().into_string().ok()?;
            Some((name, entry.metadata().ok()?.len()))
        })
        .filter(|(name, _)| name.contains("segment"))
        .collect();
    files.sort();
    files
}

fn wait_for_overflows(spool: &Path) {
    let mut oldest = std::collections::BTreeSet::new();
    wait_until("the spool to overflow", TIMEOUT, || {
        let files = files(spool);
        let bytes: u64 = files.iter().map(|(_, bytes)| bytes).sum();
        assert!(bytes <= SPOOL_BYTES, "{bytes} bytes");
        oldest.extend(files.into_iter().next().map(|(name, _)| name));
        Ok((oldest.len() > OVERFLOWS).then_some(()))
    })
    .unwrap();
}

/// Returns the numbers of the test's log lines in the collector's order, and the count of missing
/// events.
fn received(collector: &Collector, rack: &Rack) -> (Vec<u64>, u64) {
    let (mut lines, mut missing) = (Vec::new(), 0);
    for kept in collector.events(rack, CLUSTER_ID).unwrap() {
        match kept.event.unwrap().event {
            Some(Kind::JournalJson(json)) => lines.extend(spoken(&json, SPEAKER).unwrap()),
            Some(Kind::Missing(gap)) => missing += gap.count,
            _ => {}
        }
    }
    (lines, missing)
}

#[test]
#[ignore = "long: needs root"]
fn agent_limits_memory_and_counts_lost_events_while_collector_is_frozen() {
    let mut rack = Rack::new(1, 1).unwrap();
    give_cluster_id(&rack, CLUSTER_ID).unwrap();
    let collector = Collector::start(&mut rack, 1).unwrap();
    let node = rack.nodes().next().unwrap().to_owned();
    let _journal = Journal::start(&rack, &node).unwrap();
    let invitation = collector.token(&rack, &[]).unwrap();
    let mut agent = Agent::join(&rack, &node, &invitation.enrolment, &invitation.token).unwrap();
    agent.configure(&rack, "[spool]\nmax_mib = 1\n").unwrap();
    agent.start(&rack).unwrap();
    let speaker = Speaker::start_hurried(&rack, &node, SPEAKER).unwrap();
    wait_until("the first lines to arrive", TIMEOUT, || {
        Ok((received(&collector, &rack).0.len() > 100).then_some(()))
    })
    .unwrap();

    collector
        .program()
        .unwrap()
        .signal(Signal::SIGSTOP)
        .unwrap();
    let spool = rack.path(&node, SPOOL).unwrap();
    wait_for_overflows(&spool);
    let pid = agent.program().unwrap().pid();
    let before = resident_kib(pid);
    wait_for_overflows(&spool);
    let grown = resident_kib(pid).saturating_sub(before);
    assert!(grown < GROWTH_KIB, "{grown} KiB more than {before}");

    let last = speaker.stop().unwrap();
    collector
        .program()
        .unwrap()
        .signal(Signal::SIGCONT)
        .unwrap();
    let (mut lines, mut missing) = (Vec::new(), 0);
    let all = wait_until("the last line to arrive", TIMEOUT, || {
        (lines, missing) = received(&collector, &rack);
        Ok((lines.last() == Some(&last)).then_some(()))
    });
    assert!(all.is_ok(), "{all:?}: {:?} of {last}", lines.last());
    assert!(
        lines.is_sorted_by(|one, next| one < next),
        "each once, in order"
    );
    let given_up = last - lines.len() as u64;
    assert!(
        given_up > 0 && missing >= given_up,
        "{missing} of {given_up} are counted"
    );
    let status = collector.status(&rack).unwrap();
    let dropped = &status["clusters"][0]["nodes"][0]["dropped"]["events"];
    assert!(dropped.as_u64() >= Some(given_up), "{dropped} are shown");
    eprintln!(
        "{before} KiB resident while the collector stood still, then {grown} more; {given_up} of {last} lines were given \
         up, and counted"
    );
}

//! A switch dies, and every node logs a thousand lines in the same second. The result is one cause
//! with its full history, in bounded memory.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::v1;
use quorate_tests::{Program, Speaker, TIMEOUT, wait_until};

use super::chaos::{Chaos, NODES, SPEAKER};

const LINES: u64 = 1_000;
const LINK: usize = 1;
const ROOT: (&str, &str) = ("switch-down", "switch not known");
/// The allowed growth of the collector's memory. It covers eight reports, 8,000 lines in flight and
/// write buffers; one agent's queue can hold 5 MiB.
const MAX_GROWTH_KIB: u64 = 64 << 10;
/// Time for the problems from cluster formation to close.
const SETTLED: Duration = Duration::from_secs(300);

/// Returns the collector's proportional set size.
fn pss_kib(collector: &Program) -> u64 {
    let rollup =
        std::fs::read_to_string(format!("/proc/{}/smaps_rollup", collector.pid())).unwrap();
    let line = rollup
        .lines()
        .find(|line| line.starts_with("Pss:"))
        .unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

fn open(problems: &[v1::Problem]) -> Vec<&v1::Problem> {
    let open = problems.iter();
    open.filter(|problem| problem.closed_unix_ms.is_none())
        .collect()
}

#[test]
#[ignore = "long: needs root"]
fn dead_switch_with_log_flood_opens_one_problem_in_bounded_memory() {
    let mut chaos = Chaos::start(1);
    chaos.cluster.rack.wait_for_cluster().unwrap();
    let earlier = chaos.stop_speakers();
    chaos.check_events(&earlier);
    let calm = wait_until("the problems from startup to close", SETTLED, || {
        let problems = chaos.cluster.problems()?;
        let is_over = open(&problems)
            .iter()
            .flat_map(|problem| problem.open_findings())
            .all(|(rule, _)| !rule.starts_with("corosync-link"));
        Ok(is_over.then_some(problems))
    });
    let before: BTreeSet<u64> = open(&calm.unwrap())
        .iter()
        .map(|problem| problem.number)
        .collect();
    let collector = chaos.cluster.collector.program().unwrap();
    let before_kib = pss_kib(collector);
    chaos.cluster.rack.kill_switch(LINK).unwrap();
    let nodes: Vec<String> = chaos
        .cluster
        .agents
        .iter()
        .map(|agent| agent.node().to_owned())
        .collect();
    for node in &nodes {
        let speaker = Speaker::start_flood(&chaos.cluster.rack, node, SPEAKER, LINES).unwrap();
        chaos.speakers.push(speaker);
    }
    let (mut peak_kib, mut last) = (before_kib, Vec::new());
    let one = wait_until("one cause", TIMEOUT, || {
        peak_kib = peak_kib.max(pss_kib(chaos.cluster.collector.program()?));
        last = chaos.cluster.problems()?;
        let new = open(&last)
            .into_iter()
            .filter(|problem| !before.contains(&problem.number));
        let roots: Vec<_> = new.collect();
        let is_one = roots.len() == 1
            && roots
                .iter()
                .all(|root| (root.rule.as_str(), root.subject_label()) == ROOT);
        Ok(is_one.then_some(()))
    });
    assert!(one.is_ok(), "{one:?}: {last:#?}");
    for speaker in &chaos.speakers {
        speaker.wait_for_all().unwrap();
    }
    let written = chaos.stop_speakers();
    assert!(written.values().all(|lines| *lines == LINES), "{written:?}");
    chaos.check_flood(&earlier, LINES, || {
        peak_kib = peak_kib.max(pss_kib(chaos.cluster.collector.program().unwrap()))
    });
    let after_kib = pss_kib(chaos.cluster.collector.program().unwrap());
    peak_kib = peak_kib.max(after_kib);
    assert!(
        peak_kib <= before_kib + MAX_GROWTH_KIB,
        "{before_kib} KiB before, and {peak_kib} in the flood"
    );
    eprintln!(
        "{NODES} nodes, {LINES} lines each: one cause, every line once; PSS {before_kib} KiB before, {peak_kib} at most, \
         {after_kib} after"
    );
}

//! All attacks that one stolen agent key allows, at once. Other agents and operators are
//! unaffected.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use quorate_tests::Program;

use super::harness::{FLEET, FleetHarness, is};

/// The number of simulated agents. The attacker uses the key of the last one.
const AGENTS: usize = 9;
const STOLEN: &str = "f1ee7000-0000-4000-8000-000000000000-pve-09.json";
const EVENTS_PER_SECOND: &str = "20";
const STORM: Duration = Duration::from_secs(15);
const CHECKS: u32 = 10;
/// The factor by which `quorate check` may slow down during the attack. The attacker runs on the
/// same machine.
const SLOWER: u32 = 6;
const UNIT: &str = include_str!("../../../../../systemd/quorate-collector.service");

/// How long `quorate check` takes, from the command line to its answer.
fn check_time(harness: &FleetHarness) -> Duration {
    let began = Instant::now();
    for _ in 0..CHECKS {
        let output = harness
            .collector
            .cli_output(&harness.rack, &["check", "pve-01", "--json"]);
        let printed = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(printed.contains("\"sentence\""), "{printed}");
    }
    began.elapsed() / CHECKS
}

fn peak_mib(collector: &Program) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", collector.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.unwrap().trim().trim_end_matches(" kB");
    kib.parse::<u64>().unwrap() >> 10
}

fn memory_max_mib() -> u64 {
    let line = UNIT
        .lines()
        .find_map(|line| line.strip_prefix("MemoryMax="));
    line.unwrap().trim_end_matches('G').parse::<u64>().unwrap() << 10
}

#[test]
#[ignore = "long: needs root"]
fn attacks_with_a_stolen_key_do_not_affect_other_clients() {
    let harness = FleetHarness::new();
    harness.enrol(AGENTS);
    let honest = ["--events-per-second", EVENTS_PER_SECOND];
    let fleet = harness.start(AGENTS - 1, &honest);
    let calm = check_time(&harness);

    let stolen = harness.identity(STOLEN);
    let node = harness.rack.nodes().next().unwrap();
    // Low priority: the attacker's own CPU use must not slow the collector.
    let words = ["-n", "19", FLEET, "--attack", &stolen];
    let thief = harness.rack.start(node, "nice", &words).unwrap();
    thief
        .expect_line("each attack played", is("all_attacked"))
        .unwrap();
    std::thread::sleep(STORM);
    let stormy = check_time(&harness);
    thief.signal(Signal::SIGTERM).unwrap();
    let attacks = thief.expect_line("attacks", is("attacks")).unwrap();
    let attacks = attacks.json().unwrap();

    // Every event generated during the attack must arrive.
    drop(fleet.stdout.rest());
    let state = fleet
        .expect_line("a state", is("state"))
        .unwrap()
        .json()
        .unwrap();
    let are_kept =
        |line: &serde_json::Value| line["events_kept"].as_u64() >= state["events_made"].as_u64();
    fleet.expect_line("all events kept", are_kept).unwrap();
    fleet.signal(Signal::SIGTERM).unwrap();
    let summary = fleet.expect_line("summary", is("summary")).unwrap();
    let summary = summary.json().unwrap();
    let peak_mib = peak_mib(harness.collector.program().unwrap());
    eprintln!(
        "check: {calm:?}, in the storm {stormy:?}; {peak_mib} MiB at most; {summary}; {attacks:#}"
    );
    assert_eq!(summary["errors"], serde_json::json!({}), "{summary}");
    assert_eq!(summary["events_not_made"], 0, "{summary}");
    // `stored` asserts that no agent's events have a gap.
    harness.stored();
    assert!(stormy <= calm * SLOWER, "{calm:?}, and {stormy:?}");
    assert!(peak_mib < memory_max_mib() / 2, "{peak_mib} MiB");
}

//! Compares the examples in README.md with what the programs print, and the documents' pictures with the page.

use quorate_tests::{
    DemoFault, Plan, RELAXED_THRESHOLDS, SimulatedCluster, TIMEOUT, TestCluster, pictures,
    wait_until,
};

use super::doctor::{quorate, start_sshd};
use super::text;

const README: &str = include_str!("../../../../README.md");
/// Stands for the lines that an example leaves out.
const GAP: &str = "…\n";

/// Returns the README's example that begins with these words, without its command.
#[track_caller]
fn example(beginning: &str) -> &'static str {
    let blocks = README.split("```").skip(1).step_by(2);
    let mut blocks = blocks.map(|block| block.split_once('\n').unwrap().1);
    let block = blocks.find(|block| block.starts_with(beginning)).unwrap();
    match block.split_once('\n') {
        Some((command, output)) if command.contains("quorate ") => output,
        _ => block,
    }
}

/// Removes what differs between runs: the numbers of problems, the time of day, and the date of a boot.
fn without_times(text: &str) -> String {
    let mut lines = String::new();
    for line in text.lines() {
        let markers = ["#", "its boot on "];
        let end = markers.iter().find_map(|marker| line.find(marker));
        lines += &line[..end.unwrap_or(line.len())];
        lines.push('\n');
    }
    lines
}

/// Waits until `print` gives the example. Answers settle a moment after a fault, when all nodes have seen it.
#[track_caller]
fn assert_prints(beginning: &str, print: impl Fn() -> String) {
    let expected = without_times(example(beginning));
    let mut printed = String::new();
    let same = wait_until("the README's example", TIMEOUT, || {
        printed = print();
        let printed = without_times(&printed);
        let is_same = match expected.contains(GAP) {
            true => expected.split(GAP).all(|part| printed.contains(part)),
            false => printed == expected,
        };
        Ok(is_same.then_some(()))
    });
    assert!(
        same.is_ok(),
        "README.md has:\n{expected}\nbut got:\n{printed}"
    );
}

#[test]
#[ignore = "starts a collector"]
fn alert_and_verdicts_are_those_of_the_demo() {
    let mut cluster = SimulatedCluster::start().unwrap();
    let check = |cluster: &SimulatedCluster, target| {
        let mut check = cluster.cli_command(&["check", target]).unwrap();
        text(&check.output().unwrap())
    };
    assert_prints("$ quorate check pve-03", || check(&cluster, "pve-03"));

    cluster.set(DemoFault::SWITCH_OFF, true).unwrap();
    assert_prints("CRITICAL", || cluster.chat().join("\n"));
    assert_prints("$ quorate check sw-a", || check(&cluster, "sw-a"));
}

#[test]
#[ignore = "needs root"]
fn doctor_example_is_that_of_a_real_cluster() {
    let plan = Plan::new(3, 2).token_ms(2_000).simulating_boot();
    let mut cluster = TestCluster::with_config(plan, RELAXED_THRESHOLDS).unwrap();
    let _sshd = start_sshd(&cluster.rack);
    cluster.rack.cut_cable("pve-02", 1).unwrap();

    assert_prints("pve-01# ./quorate doctor", || {
        text(&quorate(&cluster.rack, "pve-01", &["doctor"]))
    });
}

#[test]
#[ignore = "needs Chromium"]
fn pictures_show_the_present_page() {
    pictures::check().unwrap();
}

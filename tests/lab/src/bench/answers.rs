//! The time that a user waits, from a command to its answer, in a large cluster.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_tests::SimulatedCluster;

use super::Table;
use super::page::SIZE;

/// Each command, and the limit for its median.
const COMMANDS: [(&str, Option<f64>); 4] = [
    ("check pve-03", Some(100.0)),
    ("check sw-a", Some(100.0)),
    ("status", None),
    ("what-if", None),
];
const RUNS: usize = 21;
/// A pause as a person makes it, so that no answer is left over from the run before.
const PAUSE: Duration = Duration::from_secs(1);
/// The exit code of NO-GO. Higher ones mean that there was no verdict.
const NO_GO: i32 = 2;

pub(super) fn run() -> Result<Table> {
    let cluster = SimulatedCluster::start_with(SIZE)?;
    cluster.wait_for_exit_code(&["check", "pve-03"], |code| code <= NO_GO)?;

    let mut table = Table::without_limits(vec![
        "| 32 nodes, 3,000 guests | median | slowest | limit |".to_owned(),
        "| --- | --: | --: | --: |".to_owned(),
    ]);
    for (command, limit_ms) in COMMANDS {
        let words = Vec::from_iter(command.split(' '));
        let mut times = Vec::new();
        for _ in 0..RUNS {
            sleep(PAUSE);
            let begun = Instant::now();
            let output = cluster.cli_command(&words)?.output()?;
            times.push(begun.elapsed().as_secs_f64() * 1_000.0);
            let has_answer = output.status.code().is_some_and(|code| code <= NO_GO);
            ensure!(has_answer, "`quorate {command}` has no answer: {output:?}");
        }

        times.sort_by(f64::total_cmp);
        let (median, slowest) = times.get(RUNS / 2).zip(times.last()).context("no run")?;
        let limit = limit_ms.map(|ms| format!("{ms} ms")).unwrap_or_default();
        let row = format!("| `quorate {command}` | {median:.0} ms | {slowest:.0} ms | {limit} |");
        table.lines.push(row);
        table.is_within_limits &= limit_ms.is_none_or(|ms| *median < ms);
    }
    Ok(table)
}

//! The time of the model's inner steps.

use std::process::Stdio;

use anyhow::{Result, ensure};
use xtask::shell;

use super::Table;

pub(super) fn run() -> Result<Table> {
    let mut run = shell::cargo();
    // With `--package`, cargo would select other features, and compile the model again.
    run.args([
        "bench",
        "--locked",
        "--quiet",
        "--workspace",
        "--all-features",
    ]);
    run.args(["--bench", "brain"]);
    let output = run.stderr(Stdio::inherit()).output()?;

    let table = String::from_utf8_lossy(&output.stdout);
    ensure!(!table.is_empty(), "the model's benchmark did not run");
    Ok(Table {
        lines: table.lines().map(str::to_owned).collect(),
        is_within_limits: output.status.success(),
    })
}

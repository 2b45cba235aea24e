//! The time that the model needs to answer the interactive commands.

use std::process::Stdio;

use anyhow::{Result, ensure};

use xtask::command::bench::Bench;
use xtask::{record, shell};

pub(crate) fn run(args: &Bench) -> Result<()> {
    let (figures, is_in_limits) = model_figures()?;
    println!("{figures}");
    if args.record {
        record::keep("bench", "cargo xtask bench commands", &figures)?;
    }

    ensure!(is_in_limits, "the model is over its limit");
    Ok(())
}

/// Runs the model's benchmark. Returns its figures, and whether all are within their limits.
fn model_figures() -> Result<(String, bool)> {
    let mut run = shell::cargo();
    run.args(["bench", "--locked", "--quiet", "-p", "quorate-alerts"]);
    run.args(["--bench", "brain"]);
    let output = run.stderr(Stdio::inherit()).output()?;
    let figures = String::from_utf8_lossy(&output.stdout);
    ensure!(!figures.is_empty(), "the model's benchmark did not run");
    Ok((figures.trim_end().to_owned(), output.status.success()))
}

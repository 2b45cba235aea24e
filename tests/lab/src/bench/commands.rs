//! Latency of interactive commands, including process start.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use xtask::command::bench::Bench;
use xtask::{record, shell};

/// A command to benchmark, with its time and memory limits.
struct Subject {
    what: &'static str,
    command: Vec<String>,
    limit_ms: f64,
    limit_mb: u64,
}

pub(crate) fn run(args: &Bench) -> Result<()> {
    shell::need(&[("hyperfine", "hyperfine"), ("/usr/bin/time", "time")])?;
    let mut build = shell::cargo();
    shell::run(build.args(["build", "--release", "--locked", "--quiet", "-p", "quorate"]))?;
    let dir = tempfile::tempdir().context("a directory for the inputs")?;
    let mut lines = Vec::new();
    let mut slow = Vec::new();
    for subject in subjects(dir.path())? {
        let ms = mean_ms(&subject.command, args.runs, dir.path())?;
        let mb = peak_mb(&subject.command)?;
        let line = format!(
            "{}: {ms:.1} ms (limit {} ms), {mb} MB at most (limit {} MB)",
            subject.what, subject.limit_ms, subject.limit_mb
        );
        println!("{line}");
        if ms > subject.limit_ms || mb > subject.limit_mb {
            slow.push(subject.what);
        }
        lines.push(line);
    }
    let (figures, is_in_limits) = model_figures()?;
    println!("{figures}");
    lines.push(figures);
    slow.extend((!is_in_limits).then_some("the model"));
    if args.record {
        let command = format!("cargo xtask bench commands --runs {}", args.runs);
        record::keep("bench", &command, &lines.join("\n"))?;
    }
    ensure!(slow.is_empty(), "over its limit: {}", slow.join(", "));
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

fn subjects(dir: &Path) -> Result<Vec<Subject>> {
    let conf = dir.join("corosync.conf");
    std::fs::write(&conf, corosync_conf_of(32))?;
    let words = |command: &[&str]| command.iter().map(|word| (*word).to_owned()).collect();
    let conf = conf.display().to_string();
    let quorate = "target/release/quorate";
    Ok(vec![Subject {
        what: "simulate of 32 nodes: one lost, a split, a join",
        command: words(&[
            quorate,
            "simulate",
            "--config",
            &conf,
            "--down",
            "1",
            "--split",
            "2,3,4,5,6,7,8,9,10,11,12,13,14,15,16/17,18,19,20,21,22,23,24,25,26,27,28,29,30,31,32",
            "--join",
            "--json",
        ]),
        limit_ms: 10.0,
        limit_mb: 20,
    }])
}

fn mean_ms(command: &[String], runs: u32, dir: &Path) -> Result<f64> {
    let export = dir.join("hyperfine.json");
    let mut hyperfine = Command::new("hyperfine");
    hyperfine.args(["--shell=none", "--style=none", "--warmup", "5", "--runs"]);
    hyperfine
        .arg(runs.to_string())
        .arg("--export-json")
        .arg(&export)
        .arg(command.join(" "));
    shell::output(&mut hyperfine)?;
    let json: serde_json::Value = serde_json::from_slice(&std::fs::read(&export)?)?;
    let mean = json
        .pointer("/results/0/mean")
        .and_then(serde_json::Value::as_f64);
    Ok(mean.context("hyperfine reported no mean")? * 1000.0)
}

fn peak_mb(command: &[String]) -> Result<u64> {
    let output = Command::new("/usr/bin/time")
        .arg("-f")
        .arg("%M")
        .args(command)
        .output()?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let kilobytes: u64 = printed.trim().lines().last().unwrap_or_default().parse()?;
    Ok(kilobytes.div_ceil(1024))
}

fn corosync_conf_of(nodes: u32) -> String {
    let node = |id: u32| {
        format!(
            "  node {{\n    name: pve-{id:02}\n    nodeid: {id}\n    ring0_addr: 10.0.0.{id}\n  }}\n"
        )
    };
    let nodes: String = (1..=nodes).map(node).collect();
    format!(
        "totem {{\n  version: 2\n  cluster_name: bench\n}}\nnodelist {{\n{nodes}}}\n\
         quorum {{\n  provider: corosync_votequorum\n  wait_for_all: 1\n}}\n"
    )
}

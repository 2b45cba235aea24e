//! `cargo xtask test`: runs the tests that need no root. With `--all`, runs the ignored tests and
//! the lints too.

mod binaries;
mod needs;
mod runner;

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::{lint, programs, shell};
use binaries::{Scope, TestBinary};
use runner::{Job, Kind};

/// Runs the tests that need no root, and installs their build dependencies
#[derive(Debug, clap::Args)]
pub struct Test {
    /// Also run the lints and all ignored tests: real clusters, packages, a virtual machine. Needs root on Debian
    #[arg(long)]
    all: bool,
    /// Run --all in a minimal Debian, to check that it installs everything it needs
    #[arg(long, conflicts_with = "all")]
    plain: bool,
}

/// The directory for the tests' output, one file per job.
const LOGS: &str = "target/test";
/// The environment variable that makes randomised tests run only a third of their cases.
const QUICK: &str = "QUORATE_QUICK";

/// The directory of the minimal Debian installation that `--plain` uses. It is kept for inspection.
const PLAIN: &str = "target/plain";

pub(crate) fn run(args: &Test) -> Result<()> {
    if args.plain {
        shell::need(&[("mmdebstrap", "mmdebstrap")])?;
        let mut plain = Command::new("tests/plain-debian.sh");
        return shell::run(plain.args([PLAIN, "root", "cargo xtask test --all"]));
    }
    let started = Instant::now();
    if args.all {
        ensure!(
            shell::is_root(),
            "--all creates clusters on this machine and must run as root, best in a virtual machine or a privileged container"
        );
        needs::install()?;
    }
    shell::need_libraries(shell::LIBRARIES)?;
    section("layers, cycles and links", lint::quick)?;
    let scope = if args.all { Scope::All } else { Scope::Quick };
    let tests = section("build", || binaries::build(scope))?;
    let mut jobs = if args.all {
        section("build of the programs", programs::build_workspace)?;
        all(&tests)?
    } else {
        quick(&tests)
    };
    jobs.push(binaries::doctests(scope));
    println!("\n== tests");
    runner::summarize(runner::run(jobs, Path::new(LOGS))?)?;
    if !args.all {
        println!("not run: rustfmt, clippy, rustdoc and shellcheck (cargo xtask lint)");
        println!(
            "not run: ignored tests, which need root or other programs (cargo xtask test --all)"
        );
    }
    println!("finished in {:.0} s", started.elapsed().as_secs_f64());
    Ok(())
}

fn quick(tests: &[TestBinary]) -> Vec<Job> {
    let mut jobs: Vec<Job> = tests.iter().map(TestBinary::default_tests).collect();
    for job in &mut jobs {
        job.command.env(QUICK, "1");
    }
    jobs
}

/// Returns all jobs, the longest first.
fn all(tests: &[TestBinary]) -> Result<Vec<Job>> {
    let mut jobs = vec![
        lab("agent in the lab machine", Kind::CpuBound, "lab agent"),
        lints(),
        // This job runs cargo, so it has to wait for the lint job's build lock.
        lab("packages", Kind::CpuBound, "deb --debug --install"),
        lab("power cuts", Kind::CpuBound, "lab power --cuts 2"),
        lab("fuzzers", Kind::CpuBound, "fuzz --debug --seconds 3"),
        lab("units", Kind::Idle, "lab units"),
        lab("shutdown", Kind::Idle, "lab shutdown"),
        lab("oracle", Kind::Idle, "oracle --cases 50"),
        lab("demo", Kind::Idle, "demo --pause 0"),
        lab("demo of real nodes", Kind::Idle, "demo --pause 0 --real"),
    ];
    for test in tests {
        jobs.extend(test.ignored_tests()?);
    }
    // Trials judge Quorate's timing, so they start after the other clusters.
    jobs.push(trials());
    jobs.extend(tests.iter().map(TestBinary::default_tests));
    Ok(jobs)
}

/// Creates a job for a `cargo xtask` command whose programs are already built.
fn lab(name: &str, kind: Kind, args: &str) -> Job {
    let mut command = Command::new("target/debug/quorate-lab");
    command.args(args.split(' '));
    Job {
        name: name.to_owned(),
        command,
        kind,
    }
}

/// Creates the job for the fixed trials.
fn trials() -> Job {
    let mut command = Command::new("target/debug/quorate-trial");
    command.args(["trial", "--cases", "ci", "--jobs", "4"]);
    Job {
        name: "trials".to_owned(),
        command,
        kind: Kind::Idle,
    }
}

/// Creates the lint job. It runs beside the tests, because clippy and rustdoc leave a processor
/// free most of the time.
fn lints() -> Job {
    // Run xtask by its path in `target`, because the build has replaced the running executable.
    let mut command = Command::new("target/debug/xtask");
    command.arg("lint");
    Job {
        name: "lints".to_owned(),
        command,
        kind: Kind::CpuBound,
    }
}

fn section<T>(name: &str, check: impl FnOnce() -> Result<T>) -> Result<T> {
    println!("\n== {name}");
    let started = Instant::now();
    let result = check().with_context(|| format!("the check {name:?} failed"))?;
    println!("== {name}: {:.0} s", started.elapsed().as_secs_f64());
    Ok(result)
}

//! `cargo xtask test`: runs one of the three tiers of tests that docs/development/testing.md describes.

mod binaries;
mod needs;
mod runner;
mod sudo;

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;

use crate::{lint, programs, shell};
use binaries::TestBinary;
use runner::{Job, Kind};

/// Runs the tests that need no root, and installs their build dependencies
#[derive(Debug, clap::Args)]
pub struct Test {
    /// Also run the lints, and the tests on real clusters, packages and a virtual machine. Needs root or sudo on Debian
    #[arg(long)]
    all: bool,
    /// Run everything, which takes hours, or only these parts of it. Needs root or sudo on Debian 12
    #[arg(long, value_name = "PART", num_args = 0.., conflicts_with = "all")]
    long: Option<Vec<LongPart>>,
    /// Run --all in a minimal Debian, to check that it installs everything it needs
    #[arg(long, conflicts_with_all = ["all", "long"])]
    plain: bool,
}

/// A part of `--long`. Each needs the machine for itself, so they run one after the other.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum LongPart {
    /// Every lint and test, with many random cases, power cuts and fuzzing
    Tests,
    /// Build a release, and install a cluster from it
    Release,
    /// The guide's way back from a network change
    Undo,
    /// Every fixed trial
    Trials,
}

/// A set of tests that includes the sets before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tier {
    Quick,
    All,
    Long,
}

/// The directory for the tests' output, one file per job.
const LOGS: &str = "target/test";
/// The environment variable that makes random tests run many cases instead of a few.
const MANY_CASES: &str = "QUORATE_LONG";

/// The directory of the minimal Debian installation that `--plain` uses. It is kept for inspection.
const PLAIN: &str = "target/plain";

pub(crate) fn run(args: &Test) -> Result<()> {
    if args.plain {
        shell::need(&[("mmdebstrap", "mmdebstrap")])?;
        let mut plain = Command::new("tests/plain-debian.sh");
        return shell::run(plain.args([PLAIN, "root", "cargo xtask test --all"]));
    }
    if !args.all && args.long.is_none() {
        return run_tier(Tier::Quick);
    }
    if !shell::is_root() {
        return sudo::restart_as_root();
    }

    match args.long.as_deref() {
        None => run_tier(Tier::All),
        Some([]) => run_long(LongPart::value_variants()),
        Some(parts) => run_long(parts),
    }
}

/// Runs each part, even after another one has failed.
fn run_long(parts: &[LongPart]) -> Result<()> {
    let mut errors = Vec::new();
    for part in parts {
        let result = match part {
            LongPart::Tests => run_tier(Tier::Long),
            LongPart::Release => run_xtask(&["release", "--test"]),
            LongPart::Undo => section("undo", crate::deb::installed::check_network_undo),
            LongPart::Trials => run_xtask(&["trial", "--cases", "all"]),
        };
        if let Err(error) = result {
            errors.push(format!("{error:#}"));
        }
    }

    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

fn run_xtask(args: &[&str]) -> Result<()> {
    section(&args.join(" "), || {
        shell::run(shell::cargo().arg("xtask").args(args))
    })
}

fn run_tier(tier: Tier) -> Result<()> {
    let started = Instant::now();
    needs::install(tier)?;
    section("layers, cycles and links", lint::quick)?;

    let tests = section("build", || binaries::build(tier))?;
    // The quick tests run few of the programs, but the demo then starts without a build.
    section("build of the programs", || programs::build_all("dev"))?;

    println!("\n== tests");
    let outcomes = runner::run(jobs(tier, &tests)?, Path::new(LOGS))?;
    runner::summarize(outcomes)?;

    if tier == Tier::Quick {
        println!("not run: lints, doctests and tests that need root (cargo xtask test --all)");
    }
    if tier != Tier::Long {
        println!("not run: long tests (cargo xtask test --long)");
    }
    println!("finished in {:.0} s", started.elapsed().as_secs_f64());
    Ok(())
}

/// Returns the jobs of a tier, the longest first.
fn jobs(tier: Tier, tests: &[TestBinary]) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    if tier != Tier::Quick {
        jobs.extend(commands(tier));
        for test in tests {
            jobs.extend(test.ignored_tests(tier)?);
        }
    }
    jobs.extend(tests.iter().map(TestBinary::default_tests));
    if tier != Tier::Quick {
        // This job comes late, because it waits for the lints' build lock.
        jobs.push(binaries::doctests());
    }
    if tier == Tier::All {
        jobs.push(trials());
    }

    if tier == Tier::Long {
        for job in &mut jobs {
            job.command.env(MANY_CASES, "1");
        }
    }
    Ok(jobs)
}

/// Returns the jobs that are commands instead of test functions.
fn commands(tier: Tier) -> Vec<Job> {
    let (packages, oracle) = match tier {
        Tier::Long => ("deb --debug --install", "oracle --cases 500"),
        _ => ("deb --debug --install --debian 13", "oracle --cases 50"),
    };
    let mut jobs = vec![
        // This job calls cargo once, at its start. Later, it would wait for the lints' build lock.
        lab("packages", Kind::CpuBound, packages),
        lints(),
        lab("agent in the lab machine", Kind::CpuBound, "lab agent"),
        lab("units", Kind::Idle, "lab units"),
        lab("oracle", Kind::Idle, oracle),
        lab("demo", Kind::Idle, "demo --pause 0"),
    ];
    if tier == Tier::Long {
        jobs.extend([
            lab("power cuts", Kind::CpuBound, "lab power --cuts 5"),
            lab("fuzzers", Kind::CpuBound, "fuzz --debug --seconds 10"),
            lab("demo of real nodes", Kind::Idle, "demo --pause 0 --real"),
        ]);
    }
    jobs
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

/// Creates the job for the fixed trials with `ci = true`.
fn trials() -> Job {
    let mut command = Command::new("target/debug/quorate-trial");
    command.args(["trial", "--cases", "ci", "--jobs", "3"]);
    Job {
        name: "trials".to_owned(),
        command,
        kind: Kind::Alone,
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

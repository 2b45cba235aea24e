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
    /// The merge check: also run the lints, and tests on real clusters and packages. Needs root or sudo on Debian
    #[arg(long)]
    all: bool,
    /// Run everything, which takes hours, or only these parts of it. Needs root or sudo on Debian 12
    #[arg(long, value_name = "PART", num_args = 0.., conflicts_with = "all")]
    long: Option<Vec<LongPart>>,
    /// Run only the jobs with one of these words in their name, such as agent, members or packages
    #[arg(long, value_name = "SUBJECT", num_args = 1.., conflicts_with = "plain")]
    only: Vec<String>,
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
        return run_tier(Tier::Quick, &args.only);
    }
    if !shell::is_root() {
        return sudo::restart_as_root();
    }

    match args.long.as_deref() {
        None => run_tier(Tier::All, &args.only),
        Some([]) if args.only.is_empty() => run_long(LongPart::value_variants(), &[]),
        Some([]) => run_tier(Tier::Long, &args.only),
        Some(parts) => run_long(parts, &args.only),
    }
}

/// Runs each part, even after another one has failed.
fn run_long(parts: &[LongPart], subjects: &[String]) -> Result<()> {
    let mut phases = Phases::default();
    let mut errors = Vec::new();
    for part in parts {
        let result = match part {
            LongPart::Tests => run_tier(Tier::Long, subjects),
            LongPart::Release => phases.run("release", || run_xtask(&["release", "--test"])),
            LongPart::Undo => phases.run("undo", crate::deb::installed::check_network_undo),
            LongPart::Trials => phases.run("trials", || run_xtask(&["trial", "--cases", "all"])),
        };
        if let Err(error) = result {
            errors.push(format!("{error:#}"));
        }
    }

    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

fn run_xtask(args: &[&str]) -> Result<()> {
    shell::run(shell::cargo().arg("xtask").args(args))
}

fn run_tier(tier: Tier, subjects: &[String]) -> Result<()> {
    let mut phases = Phases::default();
    phases.run("Debian packages", || needs::install(tier))?;
    phases.run("layers, cycles and links", lint::quick)?;

    let tests = phases.run("build", || binaries::build(tier))?;
    // The quick tests run few of the programs, but the demo then starts without a build.
    phases.run("build of the programs", || programs::build_all("dev"))?;

    let jobs = select(jobs(tier, &tests)?, subjects)?;
    let outcomes = phases.run("jobs", || runner::run(jobs, Path::new(LOGS)))?;
    phases.print();
    runner::summarize(outcomes)?;

    if tier == Tier::Quick {
        println!("not run: lints, and tests that need root (cargo xtask test --all)");
    }
    if tier != Tier::Long {
        println!("not run: long tests (cargo xtask test --long)");
    }
    Ok(())
}

/// Keeps the jobs about these subjects, or all if there is none.
fn select(mut jobs: Vec<Job>, subjects: &[String]) -> Result<Vec<Job>> {
    for subject in subjects {
        ensure!(
            jobs.iter().any(|job| job.name.contains(subject)),
            "no job of this tier has {subject:?} in its name; docs/development/testing.md lists subjects"
        );
    }

    if !subjects.is_empty() {
        jobs.retain(|job| subjects.iter().any(|subject| job.name.contains(subject)));
    }
    Ok(jobs)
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

    if tier == Tier::Long {
        // These jobs come late, because they wait for the lints' build lock.
        jobs.extend([binaries::doctests(), rustdoc()]);
        for job in &mut jobs {
            job.command.env(MANY_CASES, "1");
        }
    }
    Ok(jobs)
}

/// Returns the jobs that are commands instead of test functions.
fn commands(tier: Tier) -> Vec<Job> {
    let packages = match tier {
        Tier::Long => "deb --debug --install",
        _ => "deb --debug --install --debian 13",
    };
    let mut jobs = vec![
        // This job calls cargo once, at its start. Later, it would wait for the lints' build lock.
        lab("packages", Kind::CpuBound, packages),
        lints(),
        lab("demo", Kind::Idle, "demo --pause 0"),
    ];
    if tier == Tier::Long {
        jobs.extend([
            lab("agent in the lab machine", Kind::CpuBound, "lab agent"),
            lab("units of agent and collector", Kind::Idle, "lab units"),
            lab("quorum oracle", Kind::Idle, "oracle --cases 500"),
            lab(
                "power cuts of the collector",
                Kind::CpuBound,
                "lab power --cuts 5",
            ),
            lab("fuzzers", Kind::CpuBound, "fuzz --debug --seconds 10"),
            lab("demo of real nodes", Kind::Idle, "demo --pause 0 --real"),
        ]);
    }
    jobs
}

/// Creates a job for a `cargo xtask` command whose programs are already built.
fn lab(name: &str, kind: Kind, args: &str) -> Job {
    let program = if args.starts_with("demo") {
        "demo"
    } else {
        "lab"
    };
    let mut command = Command::new(format!("target/debug/quorate-{program}"));
    command.args(args.split(' '));
    Job {
        name: name.to_owned(),
        command,
        kind,
    }
}

fn rustdoc() -> Job {
    let mut command = shell::cargo();
    command.args(["doc", "--workspace", "--all-features", "--locked"]);
    // Private items are documented too, so links to them resolve.
    command.args(["--no-deps", "--document-private-items"]);
    command.env(
        "RUSTDOCFLAGS",
        "-D warnings -A rustdoc::private-intra-doc-links",
    );
    Job {
        name: "rustdoc".to_owned(),
        command,
        kind: Kind::CpuBound,
    }
}

/// Creates the lint job. It runs beside the tests, because clippy leaves a processor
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

/// The phases that have ended, with their seconds.
#[derive(Default)]
struct Phases(Vec<(&'static str, u64)>);

impl Phases {
    fn run<T>(&mut self, name: &'static str, work: impl FnOnce() -> Result<T>) -> Result<T> {
        println!("\n== {name}");
        let started = Instant::now();
        let result = work().with_context(|| format!("the phase {name:?} failed"))?;

        let seconds = started.elapsed().as_secs();
        println!("== {name}: {seconds} s");
        self.0.push((name, seconds));
        Ok(result)
    }

    fn print(&self) {
        println!("\nphases:");
        for (name, seconds) in &self.0 {
            println!("  {seconds:>5} s  {name}");
        }

        let total: u64 = self.0.iter().map(|(_, seconds)| seconds).sum();
        println!("  {total:>5} s  in total");
    }
}

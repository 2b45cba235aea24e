//! `cargo xtask test`: runs all checks that need no root. With `--all`, runs everything.

mod binaries;
mod needs;
mod runner;

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::{lint, programs, shell};
use binaries::TestBinary;
use needs::LeftOut;
use runner::{Job, Kind};

/// Runs the tests that need no root; with --all every test there is
#[derive(Debug, clap::Args)]
pub struct Test {
    /// Real corosyncs, packages and an emulated machine, too; needs root on Debian 12
    #[arg(long)]
    all: bool,
    /// The same as --all, in a plain Debian without any tool: is the list of what the tests need complete?
    #[arg(long, conflicts_with = "all")]
    plain: bool,
}

/// The directory for the tests' output, one file per job.
const LOGS: &str = "target/test";
/// Makes randomised tests run a third of their cases, because a person is waiting.
const QUICK: &str = "QUORATE_QUICK";

/// The directory of the plain Debian, which is kept for inspection.
const PLAIN: &str = "target/plain";

pub(crate) fn run(args: &Test) -> Result<()> {
    if args.plain {
        shell::need(&[("mmdebstrap", "mmdebstrap")])?;
        return shell::run(Command::new("tests/plain-debian.sh").arg(PLAIN));
    }
    let begun = Instant::now();
    let left_out = if args.all {
        ensure!(
            shell::is_root(),
            "the tests of --all make clusters on this machine: run it as root"
        );
        needs::for_all()?;
        LeftOut::default()
    } else {
        needs::for_quick()?
    };
    section("format, links, dependencies", lint::quick)?;
    let tests = section("build", || {
        if args.all {
            binaries::build_all()
        } else {
            binaries::build_quick(&[left_out.packages, &[programs::GENERATOR]].concat())
        }
    })?;
    if args.all {
        section("build of the programs", programs::build_workspace)?;
    }
    let jobs = if args.all {
        all(&tests)?
    } else {
        quick(&tests, &left_out.tests)?
    };
    println!("\n== tests");
    runner::summarize(runner::run(jobs, Path::new(LOGS))?)?;
    if !args.all {
        for why in left_out.why {
            println!("left out: {why}");
        }
        println!("left out: documentation and generated code (cargo xtask lint)");
        println!(
            "left out: real clusters, packages, the emulated machine (cargo xtask test --all, as root)"
        );
    }
    println!("all in {:.0} s", begun.elapsed().as_secs_f64());
    Ok(())
}

fn quick(tests: &[TestBinary], left_out: &[&str]) -> Result<Vec<Job>> {
    let mut jobs = without_root(tests, left_out);
    for job in &mut jobs {
        job.command.env(QUICK, "1");
    }
    let clippy = Job {
        name: "clippy".to_owned(),
        command: lint::clippy(&[programs::GENERATOR]),
        kind: Kind::Calculates,
    };
    jobs.insert(0, clippy);
    Ok(jobs)
}

fn without_root(tests: &[TestBinary], left_out: &[&str]) -> Vec<Job> {
    let jobs = tests.iter().filter_map(|test| test.without_root(left_out));
    jobs.collect()
}

/// Returns all jobs, the longest first.
fn all(tests: &[TestBinary]) -> Result<Vec<Job>> {
    let mut jobs = vec![
        lab("emulated machine", Kind::Calculates, "lab agent"),
        lints(),
        // Runs cargo, which waits for the lints.
        lab("packages", Kind::Calculates, "deb --debug --install"),
        lab("power cuts", Kind::Calculates, "lab power --cuts 2"),
        lab("fuzzers", Kind::Calculates, "fuzz --debug --seconds 3"),
        lab("units", Kind::Waits, "lab units"),
        lab("shutdown", Kind::Waits, "lab shutdown"),
        lab("oracle", Kind::Waits, "oracle --cases 50"),
        lab("demo", Kind::Waits, "demo --pause 0"),
        lab(
            "demo of recorded nodes",
            Kind::Waits,
            "demo --pause 0 --recorded",
        ),
    ];
    for test in tests {
        jobs.extend(test.as_root()?);
    }
    jobs.extend(without_root(tests, &[]));
    Ok(jobs)
}

/// Creates a job for a `cargo xtask` command whose programs are already built.
fn lab(name: &str, kind: Kind, words: &str) -> Job {
    let mut command = Command::new("target/debug/quorate-lab");
    command.args(words.split(' '));
    Job {
        name: name.to_owned(),
        command,
        kind,
    }
}

/// Creates the lint job. It runs beside the tests, because clippy and rustdoc leave a processor
/// free most of the time.
fn lints() -> Job {
    // Use the path, because the build has replaced the running executable.
    let mut command = Command::new("target/debug/xtask");
    command.arg("lint");
    Job {
        name: "lints".to_owned(),
        command,
        kind: Kind::Calculates,
    }
}

fn section<T>(name: &str, check: impl FnOnce() -> Result<T>) -> Result<T> {
    println!("\n== {name}");
    let begun = Instant::now();
    let result = check().with_context(|| format!("the check {name:?} failed"))?;
    println!("== {name}: {:.0} s", begun.elapsed().as_secs_f64());
    Ok(result)
}

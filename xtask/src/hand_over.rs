//! Runs the xtask commands that need Quorate's binaries: builds them, then replaces this process
//! with `quorate-demo`, `quorate-lab` or `quorate-trial`.

use std::env::args_os;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process;

use anyhow::{Context as _, Result};

use crate::command::{Command, demo};
use crate::{deb, programs, shell};

pub(crate) fn to_lab(command: &Command) -> Result<()> {
    let measures = match command {
        Command::Trial(trial) => trial.measure_ceph || trial.measure_tests,
        other => matches!(other, Command::Bench(_)),
    };
    let (profile, dir) = if measures {
        ("bench", "target/release")
    } else {
        ("dev", "target/debug")
    };
    let name = match command {
        Command::Demo(_) => "quorate-demo",
        Command::Trial(_) => "quorate-trial",
        _ => "quorate-lab",
    };
    let lab = Path::new(dir).join(name);
    if !lab.is_file() {
        let minutes = if measures { 25 } else { 5 };
        println!("Building Quorate first. On two cores this takes about {minutes} minutes, once.");
    }
    let real_demo = matches!(command, Command::Demo(demo) if demo.real);
    let needs_agent = match command {
        Command::Demo(_) => real_demo,
        Command::Oracle(_) | Command::Pictures(_) => false,
        _ => true,
    };
    if real_demo {
        // Install the demo's Debian packages before the build, while sudo still remembers the
        // password.
        shell::need(demo::PROGRAMS)?;
    }
    if needs_agent {
        programs::build_all(profile)?;
    } else {
        programs::build_without_agent(profile, name)?;
    }
    let mut run = if real_demo {
        shell::as_root(&lab)
    } else {
        process::Command::new(&lab)
    };

    // Published figures describe what users install. The workspace's build has test features, and
    // no link-time optimisation.
    if matches!(command, Command::Bench(bench) if bench.record) {
        let shipped = deb::release_programs()?;
        run.env("QUORATE_AGENT", shipped.join("quorate-agent"));
        run.env("QUORATE_COLLECTOR", shipped.join("quorate-collector"));
        run.env("QUORATE_TERMINAL", shipped.join("quorate"));
    }

    // The program parses the same arguments with the same definition.
    let error = run.args(args_os().skip(1)).exec();
    Err(error).with_context(|| format!("cannot run {}", lab.display()))
}

//! `cargo xtask lab units`: agent and collector under real systemd, with the shipped units.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};

use super::{built, run_container, run_machine, script, strip, workspace};
use xtask::command::lab::Units;

/// The timeout for booting, creating a cluster and starting the agent five times.
const DEADLINE_S: u32 = 1800;
const PROGRAMS: [&str; 2] = ["quorate-agent", "quorate-collector"];
const FILES: [&str; 6] = [
    "systemd/quorate-agent.service",
    "systemd/quorate-shutdown.service",
    "systemd/quorate-shutdown.target",
    "systemd/quorate-collector.service",
    "systemd/quorate.sysusers",
    "systemd/quorate.tmpfiles",
];

/// Runs the cases, which are defined in the script.
pub(super) fn run(args: &Units) -> anyhow::Result<()> {
    let work = tempfile::tempdir().context("a directory for the machine's files")?;
    let scripts = ["units-init.sh", "machine.sh", "captures-node.sh"];
    let mut files: Vec<PathBuf> = scripts.map(script).into();
    for program in PROGRAMS {
        let stripped = work.path().join(program);
        strip(&built(program), &stripped)?;
        files.push(stripped);
    }
    files.extend(FILES.map(|file| workspace().join(file)));
    let results = workspace().join("target/lab");
    let boot = if args.emulated {
        run_machine
    } else {
        run_container
    };
    let status = boot(&results, DEADLINE_S, &files)?;
    ensure!(
        status == "0",
        "not all is as it should be below the units: what is not is above, the reports are in {}",
        results.display()
    );
    Ok(())
}

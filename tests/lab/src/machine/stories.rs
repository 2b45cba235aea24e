//! `cargo xtask lab stories`: failures that need real bonds and VLANs, and how a collector reports
//! them.
//!
//! The lab machine runs a whole site: three nodes with agents, a switch and a collector. Each
//! failure must cause exactly one incident. The scripts define the scenarios.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};

use super::{built, run_machine, script, strip, workspace};
use xtask::command::lab::Stories;
use xtask::record;

/// The timeout for all scenarios. An emulated machine needs about 15 minutes on two idle cores.
const DEADLINE_S: u32 = 2400;
/// The machine's result file: each failure, followed by what was reported.
const RESULT_FILE: &str = "stories.txt";
/// The programs under test. Each is built by the package of the same name.
const PROGRAMS: [&str; 3] = ["quorate-agent", "quorate-collector", "quorate"];

pub(super) fn run(args: &Stories) -> anyhow::Result<()> {
    let binary = |name: &str| match &args.binaries {
        Some(dir) => dir.join(name),
        None => built(name),
    };
    let inputs = tempfile::tempdir().context("a directory for the machine's inputs")?;
    let scripts = [
        "stories-init.sh",
        "machine.sh",
        "captures-node.sh",
        "stories-node.sh",
    ];
    let mut files: Vec<PathBuf> = scripts.map(script).into();
    for name in PROGRAMS {
        let program = inputs.path().join(name);
        strip(&binary(name), &program)?;
        files.push(program);
    }
    let default = workspace().join("target/lab");
    let out = args.out.as_deref().unwrap_or(&default);
    let status = run_machine(out, DEADLINE_S, &files)?;
    ensure!(
        status == "0",
        "not every failure was reported as one incident: the report is above, all incidents are in {}",
        out.display()
    );
    if args.record {
        let report =
            fs::read_to_string(out.join(RESULT_FILE)).context("cannot read the result file")?;
        record::keep("lab-stories", "cargo xtask lab stories", report.trim_end())?;
    }
    Ok(())
}

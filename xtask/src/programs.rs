//! Builds the workspace's programs, with cargo's progress visible.

use anyhow::{Context as _, Result};

use crate::shell::{self, LIBRARIES};

/// The cargo packages whose binaries the `quorate-lab` tests run, besides the agent.
const PROGRAMS: [&str; 5] = [
    "quorate",
    "quorate-collector",
    "quorate-tests",
    "quorate-lab",
    "quorate-trial",
];

/// The cargo package of the protobuf code generator. No other package needs it or its dependencies.
pub(crate) const GENERATOR: &str = "quorate-generate";

pub(crate) fn generate(args: &[&str]) -> Result<()> {
    let mut run = shell::cargo();
    run.args(["run", "--quiet", "--locked", "-p", GENERATOR, "--"]);
    shell::run(run.args(args))
}

/// Builds the binaries that the `quorate-lab` tests run.
pub(crate) fn build(profile: &str, with_agent: bool) -> Result<()> {
    let mut build = shell::cargo();
    build.args(["build", "--locked", "--bins", "--profile", profile]);
    for package in PROGRAMS {
        build.args(["-p", package]);
    }
    if with_agent {
        shell::need_libraries(LIBRARIES)?;
        build.args(["-p", "quorate-agent"]);
    }
    shell::run(&mut build).context("cannot build the programs")
}

/// Builds every program in the workspace, so that running them later triggers no build.
pub(crate) fn build_workspace() -> Result<()> {
    shell::need_libraries(LIBRARIES)?;
    let mut build = shell::cargo();
    shell::run(build.args(["build", "--locked", "--workspace", "--bins"]))
        .context("cannot build the programs")
}

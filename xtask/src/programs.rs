//! Builds the workspace's programs, with cargo's progress visible.

use std::process;

use anyhow::{Context as _, Result};

use crate::shell::{self, LIBRARIES};

/// The packages that the lab runs, besides the agent.
const PROGRAMS: [&str; 4] = [
    "quorate",
    "quorate-collector",
    "quorate-tests",
    "quorate-lab",
];

/// The code generator. Nothing else needs it or its dependencies.
pub(crate) const GENERATOR: &str = "quorate-generate";

pub(crate) fn generate(words: &[&str]) -> Result<()> {
    let mut run = process::Command::new("cargo");
    run.args(["run", "--quiet", "--locked", "-p", GENERATOR, "--"]);
    shell::run(run.args(words))
}

/// Builds the programs for the lab.
pub(crate) fn build(profile: &str, with_agent: bool) -> Result<()> {
    let mut build = process::Command::new("cargo");
    build.args(["build", "--locked", "--bins", "--profile", profile]);
    for package in PROGRAMS {
        build.args(["-p", package]);
    }
    if with_agent {
        shell::need_libraries(LIBRARIES)?;
        build.args(["-p", "quorate-agent"]);
    }
    shell::run(&mut build).context("the programs cannot be built")
}

/// Builds every program in the workspace, so that running them later triggers no build.
pub(crate) fn build_workspace() -> Result<()> {
    shell::need_libraries(LIBRARIES)?;
    let mut build = process::Command::new("cargo");
    shell::run(build.args(["build", "--locked", "--workspace", "--bins"]))
        .context("the programs cannot be built")
}

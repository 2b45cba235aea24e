//! Builds the workspace's programs, with cargo's progress visible.
//!
//! Cargo selects the features of dependencies from the packages that a command names, and compiles a
//! crate again for each set of features. So all commands here name the whole workspace, like the
//! tests do, and select programs with `--bin`.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::shell::{self, LIBRARIES};

/// The programs that the simulated demo runs. They build without corosync's libraries.
const WITHOUT_AGENT: [&str; 3] = ["quorate", "quorate-collector", "fleet"];

/// The protobuf code generator. No other package needs it or its dependencies.
pub(crate) const GENERATOR: &str = "quorate-generate";

pub(crate) fn generate(args: &[&str]) -> Result<()> {
    let mut run = shell::cargo();
    run.args(["run", "--quiet", "--locked", "--bin", GENERATOR, "--"]);
    shell::run(run.args(args))
}

/// Builds every program that a test can run.
pub(crate) fn build_all(profile: &str) -> Result<()> {
    shell::need_libraries(LIBRARIES)?;

    let mut build = cargo_build(profile);
    build.args(["--bins", "--exclude", GENERATOR]);
    shell::run(&mut build).context("cannot build the programs")
}

pub(crate) fn build_without_agent(profile: &str, tool: &str) -> Result<()> {
    let mut build = cargo_build(profile);
    for program in WITHOUT_AGENT.into_iter().chain([tool]) {
        build.args(["--bin", program]);
    }
    shell::run(&mut build).context("cannot build the programs")
}

fn cargo_build(profile: &str) -> Command {
    let mut build = shell::cargo();
    build.args([
        "build",
        "--locked",
        "--workspace",
        "--all-features",
        "--profile",
        profile,
    ]);
    build
}

/// Returns cargo's arguments for these packages, with the features that they are shipped with.
pub(crate) fn select(packages: &[&str]) -> Vec<String> {
    let mut args = Vec::from_iter(
        packages
            .iter()
            .map(|package| format!("--package={package}")),
    );
    if packages.contains(&"quorate-agent") {
        args.push("--features=quorate-agent/libcorosync".to_owned());
    }
    args
}

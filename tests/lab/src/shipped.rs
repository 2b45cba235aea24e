//! The agent as shipped, built with its size-optimized profile from Cargo.toml.

use std::path::PathBuf;

use anyhow::Result;

use xtask::shell;

pub(crate) fn agent() -> Result<PathBuf> {
    let mut build = shell::cargo();
    build.args(["build", "--profile", "agent", "--locked", "--quiet"]);
    shell::run(build.args(["-p", "quorate-agent"]))?;
    Ok(PathBuf::from("target/agent/quorate-agent"))
}

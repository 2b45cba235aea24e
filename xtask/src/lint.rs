//! `cargo xtask lint`: all static checks.

use std::process::Command;

use anyhow::Result;

use crate::{dependencies, docs, programs, shell, tidy};

/// Runs the checks that need no build and take seconds.
pub(crate) fn quick() -> Result<()> {
    shell::run(Command::new("cargo").args(["fmt", "--all", "--check"]))?;
    tidy::check()?;
    docs::check()?;
    dependencies::check()
}

/// Builds the clippy command for the workspace, without the packages in `left_out`.
pub(crate) fn clippy(left_out: &[&str]) -> Command {
    let mut clippy = Command::new("cargo");
    clippy.args(["clippy", "--workspace", "--all-targets", "--locked"]);
    // The rules benchmark needs this feature.
    clippy.args(["--features", "quorate-model/testing"]);
    for package in left_out {
        clippy.args(["--exclude", package]);
    }
    clippy.args(["--", "-D", "warnings"]);
    clippy
}

pub(crate) fn run() -> Result<()> {
    quick()?;
    shell::run(&mut clippy(&[]))?;
    let mut doc = Command::new("cargo");
    doc.args(["doc", "--workspace", "--no-deps", "--locked"]);
    // Private items are documented too, so links to them resolve.
    let flags = "-D warnings -A rustdoc::private-intra-doc-links";
    doc.arg("--document-private-items")
        .env("RUSTDOCFLAGS", flags);
    shell::run(&mut doc)?;
    programs::generate(&["--check"])
}

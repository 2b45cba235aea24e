//! `cargo xtask lint`: all that is read and not run.

use std::process::Command;

use anyhow::Result;

use crate::{dependencies, docs, programs, shell, tidy};

/// A matter of seconds, as nothing is built for it.
pub(crate) fn quick() -> Result<()> {
    shell::run(Command::new("cargo").args(["fmt", "--all", "--check"]))?;
    tidy::check()?;
    docs::check()?;
    dependencies::check()
}

/// Of the whole workspace but these packages.
pub(crate) fn clippy(left_out: &[&str]) -> Command {
    let mut clippy = Command::new("cargo");
    clippy.args(["clippy", "--workspace", "--all-targets", "--locked"]);
    // The benchmark of the rules needs it.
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
    // Private items are documented too, so a link to one leads somewhere.
    let flags = "-D warnings -A rustdoc::private-intra-doc-links";
    doc.arg("--document-private-items")
        .env("RUSTDOCFLAGS", flags);
    shell::run(&mut doc)?;
    programs::generate(&["--check"])
}

//! `cargo xtask lint`: all static checks.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::{docs, programs, shell, tidy};

/// Runs the checks that need no build and take seconds.
pub(crate) fn quick() -> Result<()> {
    tidy::check()?;
    docs::check()
}

pub(crate) fn run() -> Result<()> {
    shell::need_libraries(shell::LIBRARIES)?;
    shell::need(&[("shellcheck", "shellcheck")])?;
    shell::run(shell::cargo().args(["fmt", "--all", "--check"]))?;
    quick()?;
    shellcheck()?;

    // Without features, as in a plain `cargo test`, the agent has other code in place of corosync's libraries.
    for features in [["--all-features"].as_slice(), &[]] {
        let mut clippy = shell::cargo();
        clippy.args(["clippy", "--workspace", "--all-targets", "--locked"]);
        shell::run(clippy.args(features).args(["--", "-D", "warnings"]))?;
    }

    programs::generate(&["--check"])
}

fn shellcheck() -> Result<()> {
    let files = shell::source_files()?;
    let scripts = files.iter().filter(|path| is_shell_script(path));
    shell::run(Command::new("shellcheck").arg("-x").args(scripts))
}

fn is_shell_script(path: &Path) -> bool {
    let has_shebang = || {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let first = text.lines().next().unwrap_or_default();
        first.starts_with("#!") && first.ends_with("sh")
    };
    path.extension().is_some_and(|extension| extension == "sh") || has_shebang()
}

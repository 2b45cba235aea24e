//! Starts xtask again through sudo, for the tests that need root.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::shell;

/// The prefixes of the environment variables that root inherits. Others, such as `XDG_RUNTIME_DIR`,
/// would make it write into the user's directories.
const INHERITED: [&str; 6] = [
    "CARGO_",
    "RUST",
    "QUORATE_",
    "UPDATE_EXPECT",
    "PIP_",
    "SSL_",
];

/// Replaces this process with the same command as root. Returns only if that fails.
///
/// The whole run is one call of sudo, because sudo forgets the password after 15 minutes.
pub(super) fn restart_as_root() -> Result<()> {
    println!("These tests create clusters on this machine, so they run as root, through sudo.");
    ensure!(
        shell::can_be_root(),
        "cannot become root through sudo. Run this as root or as a user with sudo, best in a virtual machine. `cargo xtask test` runs the tests that need no root"
    );

    let xtask = Path::new(env!("CARGO_MANIFEST_DIR"));
    let workspace = xtask.parent().context("xtask is not in a workspace")?;
    let mut sudo = Command::new("sudo");
    // Root uses the user's downloaded crates, but its own home: its cache holds root file systems.
    sudo.env("CARGO_HOME", shell::cargo_home()?)
        .arg("--set-home")
        .arg(format!("--preserve-env={}", inherited_names().join(",")))
        .arg(xtask.join("as-root.sh"))
        .arg(workspace)
        .arg(env::var_os("PATH").context("PATH is not set")?)
        .arg(env::current_exe().context("cannot find xtask's own path")?)
        .args(env::args_os().skip(1));
    Err(sudo.exec()).context("cannot run sudo")
}

fn inherited_names() -> Vec<String> {
    let mut names = vec!["CARGO_HOME".to_owned()];
    for (name, _) in env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        let has_prefix = INHERITED.iter().any(|prefix| name.starts_with(prefix));
        if has_prefix || name.to_lowercase().ends_with("_proxy") {
            names.push(name);
        }
    }
    names
}

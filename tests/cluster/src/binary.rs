//! Locates the binaries that the tests run: by default, those built from the current sources.

use std::path::PathBuf;
use std::sync::LazyLock;

use anyhow::{Context as _, Result, ensure};

/// Returns the agent's binary from this program's target directory, or from `QUORATE_AGENT`.
pub fn agent_binary() -> Result<PathBuf> {
    binary("quorate-agent", "QUORATE_AGENT")
}

/// Returns the collector's binary. `QUORATE_COLLECTOR` overrides it.
pub fn collector_binary() -> Result<PathBuf> {
    binary("quorate-collector", "QUORATE_COLLECTOR")
}

/// Returns the `quorate` binary. `QUORATE_TERMINAL` overrides it.
pub fn terminal_binary() -> Result<PathBuf> {
    binary("quorate", "QUORATE_TERMINAL")
}

/// Returns the binary that simulates agents.
pub fn fleet_binary() -> Result<PathBuf> {
    own_binary("fleet")
}

/// Returns a binary of this crate.
pub(crate) fn own_binary(name: &str) -> Result<PathBuf> {
    beside(name, "quorate-tests")
}

fn binary(name: &str, variable: &str) -> Result<PathBuf> {
    match std::env::var_os(variable) {
        Some(path) => PathBuf::from(path)
            .canonicalize()
            .with_context(|| format!("{variable} names no file")),
        None => beside(name, name).with_context(|| format!("{variable} can name one")),
    }
}

fn beside(name: &str, package: &str) -> Result<PathBuf> {
    static IS_CURRENT: LazyLock<bool> = LazyLock::new(rebuild);
    ensure!(*IS_CURRENT, "cannot build the programs under test");
    // Test binaries are in `build/PACKAGE/HASH/out`, four levels below the programs.
    let this = std::env::current_exe().context("this program's own path is not known")?;
    this.ancestors()
        .skip(1)
        .take(5)
        .map(|dir| dir.join(name))
        .find(|path| path.is_file())
        .with_context(|| {
            let this = this.display();
            format!("there is no {name} near {this}: run `cargo build -p {package}`")
        })
}

/// Brings the programs up to date, and returns whether that worked.
///
/// `cargo test -p quorate-tests` does not rebuild the binaries of other packages, so a test could
/// otherwise pass on old code. `cargo xtask` builds them itself before it starts any test.
fn rebuild() -> bool {
    if std::env::var_os("CARGO_PKG_NAME").is_none_or(|package| package == "xtask") {
        return true;
    }
    let mut cargo = xtask::shell::cargo();
    cargo.args([
        "build",
        "--quiet",
        "--locked",
        "--workspace",
        "--all-features",
        "--bins",
    ]);
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    cargo.status().is_ok_and(|status| status.success())
}

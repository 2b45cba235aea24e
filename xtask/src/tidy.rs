//! Project-specific static checks: the direction of crate dependencies, the absence of I/O in the
//! pure-logic crates, and cycles between modules.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{cycles, shell};

/// The workspace's crates in layers. A crate may depend only on crates in earlier layers.
const LAYERS: &[&[&str]] = &[
    &["quorate-quorum"],
    &["quorate-facts"],
    &["quorate-site", "quorate-systemd-service"],
    &["quorate-health", "quorate-proto"],
    &["quorate-judge"],
    &["quorate-alerts"],
    &["quorate-views"],
    &["quorate-agent", "quorate-collector", "quorate"],
    &["quorate-manpages", "quorate-tests"],
    &["quorate-demo", "quorate-lab", "quorate-trial"],
];
/// The development tools. They must not depend on Quorate's other crates, so that they build in
/// seconds.
const TOOLS: &[&str] = &["xtask", "quorate-generate"];
/// The crates that contain only logic and must do no I/O.
const PURE: &[&str] = &[
    "quorate-quorum",
    "quorate-facts",
    "quorate-health",
    "quorate-judge",
    "quorate-alerts",
];
/// The crates that judge, or use those. Editing them must not rebuild the agent.
const NOT_FOR_AGENT: &[&str] = &[
    "quorate-health",
    "quorate-judge",
    "quorate-alerts",
    "quorate-views",
];
/// The only dependencies allowed for the I/O-free crates (`PURE`), besides each other.
const PURE_DEPENDENCIES: &[&str] = &[
    "glob",
    "ipnet",
    "jiff",
    "serde",
    "serde_ignored",
    "serde_json",
    "serde_path_to_error",
    "strsim",
    "thiserror",
];
const FORBIDDEN_IN_PURE: &[&str] = &[
    "std::fs",
    "std::net",
    "std::process",
    "std::env",
    "std::thread",
    "tokio",
];
/// The Cargo.toml sections whose per-crate settings are checked. Such a setting is silently lost
/// when its crate is split or renamed.
const PROFILES: &[&str] = &["[profile.release.package]", "[profile.agent.package]"];

pub(crate) fn check() -> Result<()> {
    check_profiles()?;
    let mut metadata = shell::cargo();
    metadata.args(["metadata", "--no-deps", "--format-version", "1"]);
    let metadata: Value = serde_json::from_str(&shell::output(&mut metadata)?)?;
    let root = Path::new(text(&metadata, "workspace_root"));
    let files = shell::source_files()?;
    let packages = metadata.get("packages").and_then(Value::as_array);
    for package in packages.context("cargo lists no packages")? {
        let name = text(package, "name");
        let dependencies = package.get("dependencies").and_then(Value::as_array);
        for dependency in dependencies.into_iter().flatten() {
            // The feature `testing` enables the simulator for the fixtures.
            let is_for_fixtures = text(dependency, "name") == "quorate-site"
                && dependency.get("optional") == Some(&Value::Bool(true));
            let is_for_tests = text(dependency, "kind") == "dev" || is_for_fixtures;
            check_dependency(name, text(dependency, "name"), is_for_tests)?;
        }
        let manifest = Path::new(text(package, "manifest_path")).strip_prefix(root)?;
        check_sources(name, &manifest.with_file_name("src"), &files)?;
    }
    Ok(())
}

/// Checks the Rust files of the crate `name`, which are those of `files` below `src`.
fn check_sources(name: &str, src: &Path, files: &[PathBuf]) -> Result<()> {
    let mut modules = Vec::new();
    for path in files {
        let Ok(relative) = path.strip_prefix(src) else {
            continue;
        };
        if path.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let text = std::fs::read_to_string(path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        if PURE.contains(&name) {
            check_purity(path, &text)?;
        }
        if !helps_tests(relative) {
            let code = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap_or_default();
            modules.push((relative, code.to_owned()));
        }
    }
    ensure!(!modules.is_empty(), "found no sources of {name}");
    cycles::check(&modules).context(name.to_owned())
}

fn check_dependency(name: &str, used: &str, is_for_tests: bool) -> Result<()> {
    let layer = |name: &str| LAYERS.iter().position(|layer| layer.contains(&name));
    let own = layer(name);
    ensure!(
        own.is_some() || TOOLS.contains(&name),
        "{name} is new: add it to LAYERS in xtask/src/tidy.rs"
    );
    let is_pure = |name: &str| PURE.contains(&name);
    // Allow dev-dependencies of the I/O-free crates: for example, the quorum crate's tests use the
    // facts crate to parse corosync.conf.
    if is_for_tests && is_pure(name) {
        return Ok(());
    }
    // The collector's simulation runs the agent's session.
    if is_for_tests && (name, used) == ("quorate-collector", "quorate-agent") {
        return Ok(());
    }
    ensure!(
        name != "quorate-agent" || !NOT_FOR_AGENT.contains(&used),
        "{name} depends on {used}: editing a rule must not rebuild the agent"
    );
    ensure!(
        used != "quorate-site" || is_for_tests || own > layer("quorate-collector"),
        "{name} depends on {used}, which is only for tests"
    );
    ensure!(
        layer(used).is_none() || layer(used) < own || (is_for_tests && used == "quorate-tests"),
        "{name} depends on {used}: dependencies flow quorum <- facts <- health <- proto, judge <- alerts <- views <- agent, collector, cli <- tests <- lab, trial"
    );
    ensure!(
        !is_pure(name) || is_pure(used) || PURE_DEPENDENCIES.contains(&used),
        "{name} depends on {used}: it may use {}",
        PURE_DEPENDENCIES.join(", ")
    );
    Ok(())
}

fn text<'a>(of: &'a Value, key: &str) -> &'a str {
    of.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn check_profiles() -> Result<()> {
    let manifest = std::fs::read_to_string("Cargo.toml").context("cannot read Cargo.toml")?;
    for profile in PROFILES {
        let (_, section) = manifest
            .split_once(profile)
            .with_context(|| format!("Cargo.toml has no {profile}"))?;
        let section = section.split("\n[").next().unwrap_or_default();
        for name in PURE {
            ensure!(
                section.contains(&format!("\n{name}.opt-level")),
                "{profile} in Cargo.toml does not say how {name} is optimised"
            );
        }
    }
    Ok(())
}

fn check_purity(path: &Path, text: &str) -> Result<()> {
    for (index, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        // A test can read its number of random cases from the environment.
        let is_allowed = |word: &str| word == "std::env" && is_test(path);
        let found = FORBIDDEN_IN_PURE
            .iter()
            .find(|word| code.contains(*word) && !is_allowed(word));
        ensure!(
            found.is_none(),
            "{}:{}: {} is not allowed: this crate must do no I/O",
            path.display(),
            index + 1,
            found.copied().unwrap_or_default()
        );
    }
    Ok(())
}

/// Returns whether the file contains only tests.
fn is_test(path: &Path) -> bool {
    path.iter()
        .any(|part| part == "tests" || part == "tests.rs")
}

/// Returns whether the file contains tests or test helpers.
fn helps_tests(path: &Path) -> bool {
    let stem = path.file_stem().unwrap_or_default();
    is_test(path) || stem.to_string_lossy().ends_with("testing")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crate_may_depend_only_on_lower_layers() {
        let check = |name, used| check_dependency(name, used, false).is_ok();
        assert!(check("quorate-agent", "quorate-proto"));
        assert!(check("quorate-judge", "quorate-quorum"));
        assert!(!check("quorate-agent", "quorate-collector"));
        assert!(!check("quorate-proto", "quorate-agent"));
        assert!(!check("quorate-judge", "tokio"));
        assert!(!check("xtask", "quorate-judge"));
        assert!(!check("quorate-agent", "quorate-judge"));
        assert!(!check("quorate-proto", "quorate-judge"));
        assert!(!check("quorate-new", "serde"));
    }
}

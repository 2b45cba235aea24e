//! Checks that no lint covers: the direction of dependencies, the purity of the decision crates,
//! and file length.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{cycles, shell, type_names};

/// A crate can depend only on crates in earlier lines.
const LAYERS: &[&[&str]] = &[
    &["quorate-quorum"],
    &["quorate-facts"],
    &[
        "quorate-model",
        "quorate-config-file",
        "quorate-systemd-service",
    ],
    &["quorate-proto"],
    &["quorate-web-ui"],
    &["quorate-agent", "quorate-collector", "quorate"],
    &["quorate-manpages", "quorate-tests"],
    &["quorate-lab"],
];
/// These crates do not depend on the product, so that they build in seconds.
const TOOLS: &[&str] = &["xtask", "quorate-generate"];
/// The decision crates and their directories. They must do no I/O.
const BRAIN: &[(&str, &str)] = &[
    ("quorate-quorum", "crates/quorum/src"),
    ("quorate-facts", "crates/facts/src"),
    ("quorate-model", "crates/model/src"),
];
/// The only dependencies allowed for the decision crates, besides each other.
const BRAIN_DEPENDENCIES: &[&str] = &[
    "glob",
    "ipnet",
    "jiff",
    "schemars",
    "serde",
    "serde_json",
    "serde_path_to_error",
    "strsim",
    "thiserror",
];
const FORBIDDEN_IN_BRAIN: &[&str] = &[
    "std::fs",
    "std::net",
    "std::process",
    "std::env",
    "std::thread",
    "tokio",
];
/// The profiles to check. A per-crate setting is silently lost when the crate is split or renamed.
const PROFILES: &[&str] = &["[profile.release.package]", "[profile.agent.package]"];
const MOST_LINES: usize = 500;

pub(crate) fn check() -> Result<()> {
    check_layers()?;
    check_profiles()?;
    let mut files = Vec::new();
    for path in rust_files()? {
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        check_brain(&path, &text)?;
        check_length(&path, &text)?;
        files.push((path, text));
    }
    let own = files.iter().filter(|(path, _)| !helps_tests(path));
    let own = own.map(|(path, text)| {
        let code = text.split("#[cfg(test)]\nmod tests {").next();
        (path.as_path(), code.unwrap_or_default())
    });
    let own = Vec::from_iter(own);
    type_names::check(&own)?;
    cycles::check(&own)
}

fn check_layers() -> Result<()> {
    let mut metadata = Command::new("cargo");
    metadata.args(["metadata", "--no-deps", "--format-version", "1"]);
    let metadata: Value = serde_json::from_str(&shell::output(&mut metadata)?)?;
    let packages = metadata.get("packages").and_then(Value::as_array);
    for package in packages.context("cargo names no packages")? {
        let name = text(package, "name");
        let dependencies = package.get("dependencies").and_then(Value::as_array);
        for dependency in dependencies.into_iter().flatten() {
            let is_for_tests = text(dependency, "kind") == "dev";
            check_dependency(name, text(dependency, "name"), is_for_tests)?;
        }
    }
    Ok(())
}

fn check_dependency(name: &str, used: &str, is_for_tests: bool) -> Result<()> {
    let layer = |name: &str| LAYERS.iter().position(|layer| layer.contains(&name));
    let own = layer(name);
    ensure!(
        own.is_some() || TOOLS.contains(&name),
        "{name} is new: say in xtask/src/tidy.rs which layer it is of"
    );
    let is_brain = |name: &str| BRAIN.iter().any(|(of, _)| *of == name);
    // The quorum crate's tests describe clusters as a corosync.conf, which the facts crate parses.
    if is_for_tests && is_brain(name) {
        return Ok(());
    }
    ensure!(
        layer(used).is_none() || layer(used) < own,
        "{name} depends on {used}: dependencies flow quorum <- facts <- model <- proto <- page <- agent, collector, cli <- tests <- lab"
    );
    ensure!(
        !is_brain(name) || is_brain(used) || BRAIN_DEPENDENCIES.contains(&used),
        "{name} depends on {used}: it may use {}",
        BRAIN_DEPENDENCIES.join(", ")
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
        for (name, _) in BRAIN {
            ensure!(
                section.contains(&format!("\n{name}.opt-level")),
                "{profile} in Cargo.toml does not say how {name} is optimised"
            );
        }
    }
    Ok(())
}

fn check_brain(path: &Path, text: &str) -> Result<()> {
    if !BRAIN.iter().any(|(_, dir)| path.starts_with(dir)) {
        return Ok(());
    }
    for (index, line) in text.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        // A test can read its number of random cases from the environment.
        let is_free = |word: &str| word == "std::env" && is_test(path);
        let found = FORBIDDEN_IN_BRAIN
            .iter()
            .find(|word| code.contains(*word) && !is_free(word));
        ensure!(
            found.is_none(),
            "{}:{}: {} has no place here: what decides does no I/O",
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

/// Checks a file's length. Test modules, test files and generated files do not count.
fn check_length(path: &Path, text: &str) -> Result<()> {
    let is_free = is_test(path) || path.iter().any(|part| part == "generated");
    let lines = text
        .lines()
        .take_while(|line| !line.starts_with("#[cfg(test)]"))
        .count();
    ensure!(
        is_free || lines <= MOST_LINES,
        "{} has {lines} lines without its tests; split it by what it speaks of ({MOST_LINES} are the most)",
        path.display()
    );
    Ok(())
}

fn rust_files() -> Result<Vec<PathBuf>> {
    let mut git = std::process::Command::new("git");
    let listed = shell::output(git.args(["ls-files", "*.rs"]))?;
    Ok(listed
        .lines()
        .map(PathBuf::from)
        .filter(|path| path.exists())
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependencies_flow_one_way() {
        let check = |name, used| check_dependency(name, used, false).is_ok();
        assert!(check("quorate-agent", "quorate-proto"));
        assert!(check("quorate-model", "quorate-quorum"));
        assert!(!check("quorate-agent", "quorate-collector"));
        assert!(!check("quorate-proto", "quorate-agent"));
        assert!(!check("quorate-model", "tokio"));
        assert!(!check("xtask", "quorate-model"));
        assert!(!check("quorate-new", "serde"));
    }
}

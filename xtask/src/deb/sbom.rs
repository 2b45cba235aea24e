//! Lists the crates in each program as a software bill of materials, in CycloneDX 1.5 JSON
//! (<https://cyclonedx.org>).
//!
//! Scanners such as grype and trivy read it. It has no timestamp or serial number, so that packages
//! stay reproducible.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::shell;

/// Writes `PROGRAM.cdx.json` for each program. `built_together` are all packages of their build,
/// because one of them can enable an optional dependency for the others.
pub(super) fn write(
    dir: &Path,
    programs: &[&str],
    built_together: &[&str],
    target: Option<&str>,
) -> Result<()> {
    let mut tree = Command::new("cargo");
    tree.args(["tree", "--locked", "--prefix", "none"]);
    tree.args(["--edges", "normal,no-proc-macro", "--no-dedupe"]);
    tree.args(["--format", "{p}|{l}"]);
    tree.args(target.map(|target| format!("--target={target}")));
    tree.args(crate::programs::select(built_together));
    let trees = shell::output(&mut tree)?;
    std::fs::create_dir_all(dir)?;
    for program in programs {
        let root = format!("{program} v");
        let tree = trees.split("\n\n").find(|tree| tree.starts_with(&root));
        let tree = tree.with_context(|| format!("cargo tree does not list {program}"))?;
        let text = serde_json::to_string_pretty(&bill(program, tree)?)?;
        std::fs::write(dir.join(format!("{program}.cdx.json")), text + "\n")?;
    }
    Ok(())
}

/// Builds the bill of materials from `cargo tree` lines such as `prost v0.14.4|Apache-2.0`.
/// Workspace crates have their directory after the version.
fn bill(program: &str, tree: &str) -> Result<Value> {
    let crates: BTreeSet<&str> = tree.lines().collect();
    let components = crates.into_iter().map(|line| {
        let (package, licence) = line
            .split_once('|')
            .context("cargo tree printed no licence")?;
        let mut words = package.split(' ');
        let (name, version) = (words.next(), words.next());
        let name = name.context("cargo tree printed no crate")?;
        let version = version.and_then(|version| version.strip_prefix('v'));
        let version = version.context("cargo tree printed no version")?;
        Ok(json!({
            "type": "library",
            "name": name,
            "version": version,
            "purl": format!("pkg:cargo/{name}@{version}"),
            "licenses": [{"expression": licence.replace('/', " OR ")}],
        }))
    });
    let version = env!("CARGO_PKG_VERSION");
    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": program, "version": version}},
        "components": components.collect::<Result<Vec<Value>>>()?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_crates_once_with_version_and_licence() {
        let tree = "quorate v0.1.0 (/src/cli)|MIT OR Apache-2.0\nlog v0.4.35|MIT/Apache-2.0\nlog v0.4.35|MIT/Apache-2.0\n";
        let bill = bill("quorate", tree).unwrap();
        let log = json!({
            "type": "library",
            "name": "log",
            "version": "0.4.35",
            "purl": "pkg:cargo/log@0.4.35",
            "licenses": [{"expression": "MIT OR Apache-2.0"}],
        });
        assert_eq!(bill["components"][0], log);
        assert_eq!(bill["components"].as_array().unwrap().len(), 2);
    }
}

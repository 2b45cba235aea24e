//! Checks the dependencies: compatible licences, one version of each crate, one TLS stack, and only
//! crates.io as a source.
//!
//! `cargo deny check` does more, but takes minutes to build, and its advisories need the network.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::shell;

const LICENCES: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "BSD-3-Clause",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Zlib",
];
/// Crates that would add a second TLS stack beside rustls with ring.
const REFUSED: &[&str] = &["aws-lc-rs", "openssl-sys", "native-tls"];
/// Crates that are allowed in several versions, with the reason.
const DOUBLES: &[(&str, &str)] = &[
    ("base64", "pem, and so rcgen, is ahead of tonic"),
    (
        "const-oid",
        "the TLS of tokio-postgres is behind its hashes",
    ),
    ("fallible-iterator", "tokio-postgres is behind rusqlite"),
    ("foldhash", "of hashbrown"),
    ("getrandom", "ring is behind the others"),
    (
        "hashbrown",
        "the generator of the wire's code is behind indexmap",
    ),
    ("nom", "x509-parser is behind lettre"),
    ("proc-macro-crate", "rust-corosync's macros are old"),
    ("syn", "of old, middle-aged and new macros"),
    ("synstructure", "of syn"),
    ("toml_datetime", "of proc-macro-crate"),
    ("toml_edit", "of proc-macro-crate"),
    ("winnow", "of toml_edit"),
];
const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

pub(crate) fn check() -> Result<()> {
    let mut metadata = Command::new("cargo");
    metadata.args([
        "metadata",
        "--format-version",
        "1",
        "--locked",
        "--all-features",
    ]);
    metadata.args(["--filter-platform", "x86_64-unknown-linux-gnu"]);
    let metadata: Value = serde_json::from_str(&shell::output(&mut metadata)?)?;
    let packages = metadata.get("packages").and_then(Value::as_array);
    let mut versions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for package in packages.context("cargo names no packages")? {
        let text = |key: &str| package.get(key).and_then(Value::as_str);
        let (name, source) = (text("name").unwrap_or_default(), text("source"));
        // Workspace crates have no source.
        let Some(source) = source else { continue };
        let licence = text("license").unwrap_or("no licence");
        ensure!(
            source == CRATES_IO,
            "{name} is from {source}, not from crates.io"
        );
        ensure!(
            !REFUSED.contains(&name),
            "{name} would be a second TLS stack"
        );
        ensure!(
            is_allowed(licence),
            "{name} has the licence {licence}; those that fit stand in xtask/src/dependencies.rs"
        );
        versions.entry(name).or_default().extend(text("version"));
    }
    for (name, versions) in &versions {
        let is_known = DOUBLES.iter().any(|(known, _)| known == name);
        ensure!(
            versions.len() == 1 || is_known,
            "{name} is there in several versions ({}): `cargo tree -i {name}` says for whom; a good reason goes into xtask/src/dependencies.rs",
            versions.join(", ")
        );
        ensure!(
            versions.len() > 1 || !is_known,
            "{name} is there once: take it out of DOUBLES in xtask/src/dependencies.rs"
        );
    }
    Ok(())
}

/// Evaluates an SPDX expression such as `MIT OR Apache-2.0` or
/// `(MIT OR Apache-2.0) AND Unicode-3.0`. Old crates write `MIT/Apache-2.0`.
fn is_allowed(expression: &str) -> bool {
    let spaced = expression
        .replace('/', " OR ")
        .replace('(', " ( ")
        .replace(')', " ) ");
    let mut words = spaced.split_whitespace().peekable();
    any_of(&mut words)
}

type Words<'a> = std::iter::Peekable<std::str::SplitWhitespace<'a>>;

fn any_of(words: &mut Words<'_>) -> bool {
    let mut is_allowed = all_of(words);
    while words.next_if_eq(&"OR").is_some() {
        is_allowed |= all_of(words);
    }
    is_allowed
}

fn all_of(words: &mut Words<'_>) -> bool {
    let mut is_allowed = one(words);
    while words.next_if_eq(&"AND").is_some() {
        is_allowed &= one(words);
    }
    is_allowed
}

fn one(words: &mut Words<'_>) -> bool {
    match words.next() {
        Some("(") => {
            let is_allowed = any_of(words);
            words.next();
            is_allowed
        }
        Some(licence) => {
            let is_allowed = LICENCES.contains(&licence);
            // An exception only adds to what a licence allows.
            if words.next_if_eq(&"WITH").is_some() {
                words.next();
            }
            is_allowed
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_expression_with_an_allowed_choice() {
        for fits in [
            "MIT",
            "GPL-3.0 OR MIT",
            "MIT/Apache-2.0",
            "(MIT OR GPL-3.0) AND Unicode-3.0",
            "Apache-2.0 WITH LLVM-exception OR GPL-2.0",
        ] {
            assert!(is_allowed(fits), "{fits}");
        }
        for does_not in [
            "",
            "GPL-3.0",
            "MIT AND GPL-3.0",
            "(MIT AND AGPL-3.0) OR GPL-2.0",
        ] {
            assert!(!is_allowed(does_not), "{does_not}");
        }
    }
}

//! Verdicts for a real Proxmox VE cluster in states that are hard to judge.
//!
//! `crates/judge/testdata/verdicts/STATE.jsonl` is a recording of one moment: the nodes' facts, and a
//! `quorate check`. `expect.txt` holds the findings and the verdict.
//!
//! Only `healthy.jsonl` is from the simulated site: the real cluster ran in containers, with an agent
//! that reported less than today's.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a file that cannot be read ends the test"
)]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use facts::report::Family;
use judge::check::Basis;

#[test]
fn real_clusters_are_judged_as_expected() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/verdicts");
    let entries = fs::read_dir(&folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_state = |path: &PathBuf| path.extension().is_some_and(|end| end == "jsonl");
    let mut states: Vec<PathBuf> = paths.filter(is_state).collect();
    states.sort();
    let out: String = states.iter().map(|state| judged(state)).collect();
    expect_test::expect_file![folder.join("expect.txt")].assert_eq(&out);
}

#[test]
fn healthy_cluster_has_every_fact() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/verdicts");
    let basis = load(&folder.join("healthy.jsonl"));
    for (name, node) in &basis.cluster.nodes {
        for family in Family::ALL {
            let state = node
                .seen
                .facts
                .get(family)
                .map(|held| held.fact.read_state());
            let is_read = state.is_some_and(|state| state.known || state.is_absent());
            assert!(
                is_read,
                "{name} lacks {family:?}; docs/development/testing.md says how to renew the file"
            );
        }
    }
}

fn load(state: &Path) -> Basis {
    let text = fs::read_to_string(state).unwrap();
    judge::testing::recorded::basis(&text).unwrap()
}

/// Loads a saved cluster state, and returns the findings and the verdict of the current code as
/// text.
fn judged(state: &Path) -> String {
    let basis = load(state);
    let state = state.file_stem().unwrap().to_string_lossy();
    let mut out = format!("== {state}\n");
    for finding in basis.found.iter() {
        let name = finding.rule;
        writeln!(out, "found {name}: {}", finding.news).unwrap();
    }
    let verdict = basis.judge();
    writeln!(out, "{}", verdict.sentence()).unwrap();
    for line in &verdict.promises {
        writeln!(out, "  {line}").unwrap();
    }
    for reason in &verdict.reasons {
        let (answer, kind) = (reason.answer, reason.kind.name());
        writeln!(out, "  {answer:?} {kind}: {}", reason.news).unwrap();
    }
    out.push('\n');
    out
}

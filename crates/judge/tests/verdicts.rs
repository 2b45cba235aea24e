//! Verdicts for a real Proxmox VE cluster in states that are hard to judge.
//!
//! `crates/judge/testdata/verdicts/STATE.json` holds the nodes' facts at the time of a `quorate check`, as
//! saved by `quorate check --replay ID --save`. `expect.txt` holds the findings and the verdict.
//!
//! Only `healthy.json` is from the simulated site: the real cluster ran in containers, with an agent
//! that reported less than today's.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a file that cannot be read ends the test"
)]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use facts::report::Family;
use judge::gate::{Answer, Basis};
use judge::rule;
use serde_json::Value;

#[derive(serde::Deserialize)]
struct Kept {
    basis: Value,
}

#[test]
fn real_clusters_are_judged_as_expected() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/verdicts");
    let entries = fs::read_dir(&folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_state = |path: &PathBuf| path.extension().is_some_and(|end| end == "json");
    let mut states: Vec<PathBuf> = paths.filter(is_state).collect();
    states.sort();
    let out: String = states.iter().map(|state| judged(state)).collect();
    expect_test::expect_file![folder.join("expect.txt")].assert_eq(&out);
}

#[test]
fn healthy_cluster_has_every_fact() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/verdicts");
    let basis = load(&folder.join("healthy.json"));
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

#[test]
fn replay_finds_again_what_the_facts_show() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/verdicts");
    let mut hanging = load(&folder.join("pmxcfs-of-another-hangs.json")).with_current_rules();
    let mut healthy = load(&folder.join("healthy.json"));
    std::mem::swap(&mut hanging.found, &mut healthy.found);

    assert_eq!(hanging.with_current_rules().judge().answer, Answer::NoGo);
    assert_eq!(healthy.with_current_rules().judge().answer, Answer::Go);
}

#[test]
fn replay_keeps_the_result_of_a_probe() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/verdicts");
    let mut basis = load(&folder.join("healthy.json"));
    let node = basis.cluster.nodes.keys().next().unwrap();
    basis.found = Arc::new(vec![rule::no_answer_from(node, "timeout")]);

    let saved = basis.to_json(|piece| piece.to_json()).unwrap();
    let replayed = Basis::from_json(saved).unwrap().with_current_rules();
    assert_eq!(replayed.judge().answer, Answer::NoGo);
}

fn load(state: &Path) -> Basis {
    let text = fs::read_to_string(state).unwrap();
    let kept: Kept = serde_json::from_str(&text).unwrap();
    Basis::from_json(kept.basis).unwrap()
}

/// Loads a saved cluster state, and returns the findings and the verdict of the current code as
/// text.
fn judged(state: &Path) -> String {
    let basis = load(state).with_current_rules();
    let state = state.file_stem().unwrap().to_string_lossy();
    let mut out = format!("== {state}\n");
    for finding in basis.found.iter() {
        let name = finding.rule;
        writeln!(out, "found {name}: {}", finding.text).unwrap();
    }
    let verdict = basis.judge();
    writeln!(out, "{}", verdict.sentence()).unwrap();
    for line in &verdict.promises {
        writeln!(out, "  {line}").unwrap();
    }
    for reason in &verdict.reasons {
        let (answer, kind) = (reason.answer, reason.kind.name());
        writeln!(out, "  {answer:?} {kind}: {}", reason.text).unwrap();
    }
    out.push('\n');
    out
}

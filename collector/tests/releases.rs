//! This version must read what each release has written. The files in `testdata/releases` come from
//! the release's own packages, and are never edited: a failure here asks for a migration or an alias.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use std::fs::File;
use std::process::Command;

use flate2::read::GzDecoder;
use judge::rule::RuleId;
use quorate_collector::access::identity::Identities;
use quorate_collector::store::ledger::database::SqlLedger;
use quorate_collector::store::ledger::{EventsWanted, Ledger as _};
use serde_json::Value;

const FIRST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/releases/0.1.0");
const COLLECTOR: &str = env!("CARGO_BIN_EXE_quorate-collector");

/// Runs a program in the release's folder, and returns its output.
#[track_caller]
fn run(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).current_dir(FIRST).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn released_files_are_unchanged() {
    run("sha256sum", &["--check", "--strict", "SHA256SUMS"]);
}

#[test]
fn released_configuration_is_valid() {
    let summary = run(COLLECTOR, &["check-config", "--config", "collector.toml"]);
    assert!(summary.contains("1 receiver of alerts"), "{summary}");
}

/// The database was saved in the middle of a rollout. Rows that cannot be decoded are skipped without
/// an error, so each kind is counted.
#[tokio::test]
async fn released_database_is_complete() {
    let state = tempfile::tempdir().unwrap();
    let path = state.path().join("collector.db");
    let mut packed = GzDecoder::new(File::open(format!("{FIRST}/collector.db.gz")).unwrap());
    std::io::copy(&mut packed, &mut File::create(&path).unwrap()).unwrap();

    let identities = Identities::open(state.path()).unwrap();
    assert_eq!(identities.nodes().unwrap().len(), 8);
    let cluster = identities.clusters().unwrap().remove(0).id;

    let ledger = SqlLedger::open(&path).unwrap();
    let kept = ledger.snapshot(&cluster).await.unwrap().kept;
    assert_eq!(kept.problems.open().count(), 4);
    assert_eq!(kept.problems.closed().count(), 53);
    for fault in kept.problems.records() {
        assert_ne!(fault.rule, RuleId::UNKNOWN, "{fault:?}");
    }

    let maintenance = kept.maintenances.current().unwrap();
    assert_eq!(maintenance.names(), "pve-02");
    assert_eq!(kept.maintenances.over().count(), 6);
    assert_eq!(kept.maintenances.rollout().unwrap().nodes.len(), 8);
    assert_eq!(kept.alerts.mutes(maintenance.began_unix_ms).count(), 1);

    assert_eq!(ledger.steps(&cluster, 0).await.unwrap().len(), 188);
    let wanted = EventsWanted {
        cluster,
        node: None,
        after: 0,
        limit: 100,
    };
    assert_eq!(ledger.events(&wanted).await.unwrap().len(), 100);
}

/// A cable, a switch and a node fail, and each is repaired before the next.
#[test]
fn released_recording_gives_its_alerts() {
    let mut kinds = Vec::new();
    for line in run(COLLECTOR, &["replay", "--json", "recording.jsonl.gz"]).lines() {
        let outcome: Value = line.parse().unwrap();
        kinds.extend(outcome["message"]["kind"].as_str().map(str::to_owned));
    }
    kinds.retain(|kind| kind != "changed");
    assert_eq!(kinds, ["opened", "over"].repeat(3));
}

#[test]
fn replay_prints_verdicts_as_check_does() {
    let text = run(COLLECTOR, &["replay", "recording.jsonl.gz"]);
    assert!(
        text.contains("  quorum    7 of 8 votes remain, 5 needed\n"),
        "{text}"
    );
}

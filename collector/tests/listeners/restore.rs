//! Tests of what a restore brings back, and what it loses.

use quorate_collector::store::recording::RECORDINGS;
use serde_json::Value;

use crate::fixture::Fixture;
use crate::program::{done, place_of};

#[tokio::test]
async fn restore_undoes_revocations_and_loses_keys_and_newer_files() {
    let fixture = Fixture::open().await;
    fixture.agent("pve-01").await;
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let config = place_of(fixture.state.path(), dir.path());
    done(&config, &["add", "operator", "anna"]);
    done(&config, &["add", "key", "lobby"]);
    std::fs::write(fixture.state.path().join(RECORDINGS), "").unwrap();
    let backup = dir.path().join("backup.tar");
    done(&config, &["backup", backup.to_str().unwrap()]);
    done(&config, &["remove", "operator", "anna"]);
    done(&config, &["remove", "node", "pve-01"]);
    done(&config, &["add", "operator", "ben"]);

    let restored = place_of(&other.path().join("state"), other.path());
    done(&restored, &["restore", backup.to_str().unwrap()]);
    let list = |what| -> Vec<Value> {
        serde_json::from_str(&done(&restored, &["list", what, "--json"])).unwrap()
    };
    let people = list("operator");
    assert_eq!(people.len(), 1, "{people:?}");
    assert_eq!(people[0]["name"], "anna");
    assert_eq!(people[0]["standing"], "good");
    assert_eq!(list("node")[0]["standing"], "enrolled");
    assert!(list("key").is_empty());
    assert!(!other.path().join("state").join(RECORDINGS).exists());
}

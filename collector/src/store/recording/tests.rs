//! Tests of the store.

use std::fs;

use flate2::read::GzDecoder;
use serde_json::{Value, json};

use super::*;

const NOON: i64 = 100 * DAY_MS + DAY_MS / 2;

fn cluster(digit: u8) -> ClusterId {
    ClusterId::new(format!("{digit}b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c")).unwrap()
}

/// Saves a chunk whose only entry is `part` milliseconds into its segment.
fn save(store: &Recordings, digit: u8, began_unix_ms: i64, part: u64) {
    let entry = json!({"at": {"unix_ms": began_unix_ms + part.cast_signed()}, "input": "refresh"});
    let name = ChunkName {
        began_unix_ms,
        position: 0,
        part,
    };
    store.save(cluster(digit), name, vec![entry]);
}

/// Exports the first cluster's second after noon, and returns the entries' times.
async fn exported(store: &Recordings) -> Result<Vec<i64>, ExportError> {
    let file = store
        .export(cluster(1), NOON..=NOON + 1_000, Names::Real)
        .await?;
    let mut times = Vec::new();
    for line in io::read_to_string(GzDecoder::new(&*file))?.lines() {
        let entry: Value = line.parse().unwrap();
        if entry["input"] != "end" {
            times.push(entry["at"]["unix_ms"].as_i64().unwrap() - NOON);
        }
    }
    Ok(times)
}

#[tokio::test]
async fn export_has_one_cluster_and_its_lead_in() {
    let dir = tempfile::tempdir().unwrap();
    let store = Recordings::open(dir.path().into());
    save(&store, 1, NOON - 3_000_000, 0);
    save(&store, 1, NOON - 600_000, 0);
    save(&store, 2, NOON + 5, 0);
    assert!(matches!(
        exported(&store).await,
        Err(ExportError::NotRecorded)
    ));

    save(&store, 1, NOON, 0);
    assert_eq!(exported(&store).await.unwrap(), [-600_000, 0]);
}

#[tokio::test]
async fn segment_ends_at_a_damaged_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let store = Recordings::open(dir.path().into());
    for part in [0, 1, 2, 4] {
        save(&store, 1, NOON, part);
    }
    save(&store, 1, NOON + 100, 0);
    assert_eq!(exported(&store).await.unwrap(), [0, 1, 2, 100]);

    let second = format!("{NOON}_0_1_{}.jsonl.gz", cluster(1));
    fs::write(dir.path().join(second), "").unwrap();
    assert_eq!(exported(&store).await.unwrap(), [0, 100]);
}

#[tokio::test]
async fn recordings_expire() {
    let dir = tempfile::tempdir().unwrap();
    let store = Recordings::open(dir.path().into());
    save(&store, 1, NOON, 0);
    save(&store, 2, NOON + 29 * DAY_MS, 0);
    assert_eq!(exported(&store).await.unwrap(), [0]);

    save(&store, 2, NOON + 31 * DAY_MS, 0);
    assert!(matches!(
        exported(&store).await,
        Err(ExportError::NotRecorded)
    ));
}

#[tokio::test]
async fn checks_leave_room_for_problems() {
    let dir = tempfile::tempdir().unwrap();
    let store = Recordings::open(dir.path().into());
    assert!(store.accepts(Occasion::Check, NOON));
    lock(&store.written).bytes = Occasion::Check.daily_bytes() - 1;
    save(&store, 1, NOON, 0);
    exported(&store).await.unwrap();

    assert!(!store.accepts(Occasion::Check, NOON));
    assert!(store.accepts(Occasion::Change, NOON));
    assert!(store.accepts(Occasion::Check, NOON + DAY_MS));
}

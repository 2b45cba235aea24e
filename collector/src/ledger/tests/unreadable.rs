//! Rows that cannot be decoded, as after a field was renamed.

use alerts::alert::{AlertStep, AlertTransition};

use super::*;
use crate::ledger::{MAX_STEPS_READ, NewestWanted};

/// Appends to the first cluster.
async fn append(ledger: &SqlLedger, change: impl FnOnce(&mut Decision)) {
    let revision = ledger.snapshot(&cluster(1)).await.unwrap().revision;
    let mut made = Decision::clone(&decision(revision.0, Vec::new()));
    change(&mut made);
    let appended = ledger
        .append(&cluster(1), revision, 1, Arc::new(made))
        .await;
    assert_eq!(appended, AppendOutcome::Ok(revision.next()));
}

async fn append_lease(ledger: &SqlLedger, number: u64, steps: &[lease::LeaseStep]) {
    let transitions = steps.iter().map(|step| lease::LeaseTransition {
        number,
        at_unix_ms: 5_000,
        step: step.clone(),
    });
    append(ledger, |made| made.leases = transitions.collect()).await;
}

async fn spoil(ledger: &SqlLedger, table: &str, condition: &str) {
    let update = format!("UPDATE {table} SET body = '{{}}' WHERE {condition}");
    ledger.write(move |sql| sql.script(&update)).await.unwrap();
}

async fn leases(ledger: &SqlLedger) -> Arc<Leases> {
    ledger.snapshot(&cluster(1)).await.unwrap().kept.leases
}

#[tokio::test]
async fn unreadable_past_maintenance_is_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    append_lease(
        &ledger,
        1,
        &[rollout_started(), granted(), regressed(), broken()],
    )
    .await;
    append_lease(&ledger, 2, &[granted(), broken()]).await;
    spoil(&ledger, "maintenance", "number = 2").await;
    spoil(&ledger, "regression", "TRUE").await;
    spoil(&ledger, "rollout", "TRUE").await;

    let leases = leases(&ledger).await;
    assert_eq!(Vec::from_iter(leases.over().map(|lease| lease.number)), [1]);
    assert_eq!((leases.current(), leases.next_number()), (None, 3));
}

#[tokio::test]
async fn unreadable_open_maintenance_blocks_until_it_is_ended() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    append_lease(&ledger, 1, &[granted()]).await;
    spoil(&ledger, "maintenance", "TRUE").await;

    let held = leases(&ledger).await.current().cloned().unwrap();
    assert!(held.holds(&NodeName::new("pve-01").unwrap()) && !held.expects_downtime());
    let other = ledger.snapshot(&cluster(2)).await.unwrap();
    assert_eq!(other.kept.leases.current(), None);

    let forget =
        |sql: &dyn crate::sql_backend::sql::Sql| sql.script("UPDATE maintenance SET nodes = ''");
    ledger.write(forget).await.unwrap();
    let nameless = leases(&ledger).await.current().cloned().unwrap();
    assert!(nameless.is_of(&Element::Switch("unknown".to_owned())));

    append_lease(&ledger, 1, &[broken()]).await;
    assert_eq!(leases(&ledger).await.current(), None);
}

#[tokio::test]
async fn unreadable_incident_changes_are_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let last = MAX_STEPS_READ as u64 + 2;
    let mut transitions = Vec::from_iter((1..=last).map(opened));
    transitions.push(closed(last));
    append(&ledger, |made| made.transitions = transitions).await;
    spoil(
        &ledger,
        "transition",
        &format!("place <= {MAX_STEPS_READ} OR closes = 1"),
    )
    .await;

    let incidents = ledger.snapshot(&cluster(1)).await.unwrap().kept.incidents;
    assert_eq!(
        Vec::from_iter(incidents.open().map(|open| open.id)),
        [last - 1]
    );
    assert_eq!(ledger.steps(&cluster(1), 0).await.unwrap().len(), 2);
    let all = NewestWanted {
        cluster: cluster(1),
        node: None,
        since_unix_ms: None,
        last: Some(10),
    };
    assert_eq!(ledger.newest(&all).await.unwrap().steps.len(), 2);
}

#[tokio::test]
async fn unreadable_end_of_a_mute_still_ends_it() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let mute =
        r#"{"incident":1,"headline":"","until_unix_ms":9000,"by":"anna","reason":"","faults":[]}"#;
    let steps = [
        AlertStep::Muted(serde_json::from_str(mute).unwrap()),
        AlertStep::Unmuted([1].into()),
    ];
    let steps = steps.map(|step| AlertTransition {
        at_unix_ms: 5_000,
        step,
    });
    append(&ledger, |made| made.alerts = steps.into()).await;
    spoil(&ledger, "alert_step", "place = 2").await;

    let alerts = ledger.snapshot(&cluster(1)).await.unwrap().kept.alerts;
    assert_eq!(alerts.mutes(5_000).count(), 0);
}

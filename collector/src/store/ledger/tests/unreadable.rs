//! Rows that cannot be decoded, as after a field was renamed.

use alerts::alert::{AlertStep, AlertTransition, PendingMessage};

use super::*;
use crate::store::ledger::retention::Retention;
use crate::store::ledger::{MAX_STEPS_READ, NewestWanted};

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

async fn append_maintenance(ledger: &SqlLedger, number: u64, steps: &[record::MaintenanceStep]) {
    let transitions = steps.iter().map(|step| record::MaintenanceTransition {
        number,
        at_unix_ms: 5_000,
        step: step.clone(),
    });
    append(ledger, |made| made.maintenances = transitions.collect()).await;
}

async fn spoil(ledger: &SqlLedger, table: &str, condition: &str) {
    let update = format!("UPDATE {table} SET body = '{{}}' WHERE {condition}");
    ledger.write(move |sql| sql.script(&update)).await.unwrap();
}

async fn maintenances(ledger: &SqlLedger) -> Arc<Maintenances> {
    ledger
        .snapshot(&cluster(1))
        .await
        .unwrap()
        .kept
        .maintenances
}

#[tokio::test]
async fn unreadable_past_maintenance_is_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    append_maintenance(
        &ledger,
        1,
        &[rollout_started(), granted(), regressed(), broken()],
    )
    .await;
    append_maintenance(&ledger, 2, &[granted(), broken()]).await;
    spoil(&ledger, "maintenance", "number = 2").await;
    spoil(&ledger, "regression", "TRUE").await;
    spoil(&ledger, "rollout", "TRUE").await;

    let maintenances = maintenances(&ledger).await;
    assert_eq!(
        Vec::from_iter(maintenances.over().map(|maintenance| maintenance.number)),
        [1]
    );
    assert_eq!(
        (maintenances.current(), maintenances.next_number()),
        (None, 3)
    );
}

#[tokio::test]
async fn unreadable_open_maintenance_blocks_until_it_is_ended() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    append_maintenance(&ledger, 1, &[granted()]).await;
    spoil(&ledger, "maintenance", "TRUE").await;

    let held = maintenances(&ledger).await.current().cloned().unwrap();
    assert!(held.holds(&NodeName::new("pve-01").unwrap()) && !held.expects_downtime());
    let other = ledger.snapshot(&cluster(2)).await.unwrap();
    assert_eq!(other.kept.maintenances.current(), None);

    let forget = |sql: &dyn crate::store::sql::transaction::Sql| {
        sql.script("UPDATE maintenance SET nodes = ''")
    };
    ledger.write(forget).await.unwrap();
    let nameless = maintenances(&ledger).await.current().cloned().unwrap();
    assert!(nameless.is_of(&Element::Switch("unknown".to_owned())));

    append_maintenance(&ledger, 1, &[broken()]).await;
    assert_eq!(maintenances(&ledger).await.current(), None);
}

#[tokio::test]
async fn unreadable_problem_changes_are_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let last = MAX_STEPS_READ as u64 + 2;
    let mut transitions = Vec::from_iter((1..=last).map(opened));
    transitions.push(closed(last));
    append(&ledger, |made| made.transitions = transitions).await;
    let before = ledger.snapshot(&cluster(1)).await.unwrap();
    let condition = format!("place <= {MAX_STEPS_READ} OR place > {last}");
    spoil(&ledger, "transition", &condition).await;

    assert_eq!(ledger.snapshot(&cluster(1)).await.unwrap(), before);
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
async fn unreadable_fault_spoils_no_other_and_expires() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    append(&ledger, |made| {
        made.transitions = vec![opened(1), opened(2)]
    })
    .await;
    spoil(&ledger, "fault", "id = 2").await;

    let problems = ledger.snapshot(&cluster(1)).await.unwrap().kept.problems;
    assert_eq!(Vec::from_iter(problems.records().map(|open| open.id)), [1]);
    assert_eq!(problems.last(), 2);

    append(&ledger, |made| made.transitions = vec![opened(3)]).await;
    ledger.retain(Retention::default(), i64::MAX).await.unwrap();
    let history = ledger.steps(&cluster(1), 0).await.unwrap();
    assert_eq!(
        Vec::from_iter(history.iter().map(|kept| kept.step.record)),
        [1, 3]
    );
}

/// A message about a fault, and a mute with the same number.
fn message_and_mute(fault: u64) -> Vec<AlertTransition> {
    let pending = PendingMessage {
        id: fault,
        to: ["chat".to_owned()].into(),
        head: fault,
        members: [fault].into(),
        ends_quietly: false,
        message: crate::notify::sample::switch_down(),
    };
    let mute = serde_json::json!({
        "incident": fault, "headline": "", "until_unix_ms": 9_000, "by": "anna", "reason": "", "faults": [],
    });

    let steps = [
        AlertStep::Pending(Box::new(pending)),
        AlertStep::Muted(serde_json::from_value(mute).unwrap()),
    ];
    Vec::from(steps.map(|step| AlertTransition {
        at_unix_ms: 5_000,
        step,
    }))
}

#[tokio::test]
async fn unreadable_alert_records_hold_nothing_back() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let steps = [message_and_mute(1), message_and_mute(2)].concat();
    append(&ledger, |made| made.alerts = steps).await;
    spoil(
        &ledger,
        "alert",
        "name IN ('message 1', 'mute 2', 'counters')",
    )
    .await;

    // The next write must not bring the thread back.
    for _ in 0..2 {
        let alerts = ledger.snapshot(&cluster(1)).await.unwrap().kept.alerts;
        let threads = Vec::from_iter(alerts.threads_of("chat").map(|(head, _)| head));
        assert_eq!((threads, alerts.next_message()), (vec![2], 3));
        assert_eq!(alerts.pending().count(), 1);
        assert_eq!(alerts.mutes(5_000).count(), 0);

        let step = AlertTransition {
            at_unix_ms: 5_000,
            step: AlertStep::ClockRead,
        };
        append(&ledger, |made| made.alerts = vec![step]).await;
    }
}

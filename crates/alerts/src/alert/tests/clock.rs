//! Tests of a wall clock that is set back, as a restarted collector finds it.

use super::*;

const HOUR: i64 = 60 * MIN;

fn silence(harness: &mut AlertHarness, for_ms: i64) {
    harness.fold(AlertStep::Silenced(Silence {
        id: 1,
        rule: patterns(&["bond-*"]).pop(),
        subject: None,
        incident: None,
        faults: BTreeSet::new(),
        from_unix_ms: harness.now,
        until_unix_ms: harness.now + for_ms,
        by: "anna".to_owned(),
        reason: "new cables".to_owned(),
        ended_by: None,
    }));
}

#[test]
fn waiting_alert_is_not_delayed() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(-MIN / 2).check(&[]);
    harness.after(-HOUR).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn reminder_keeps_its_interval() {
    let mut harness = AlertHarness::new(vec![Route {
        repeat_ms: Some(HOUR),
        ..route(&["chat"])
    }]);
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.after(-5 * HOUR).after(HOUR - MIN).check(&[]);
    harness.after(MIN).check(&[(MessageKind::Reminder, 1)]);
}

#[test]
fn silence_keeps_its_length() {
    let mut harness = AlertHarness::one();
    silence(&mut harness, HOUR);
    harness.degrades(1, "pve-01");
    harness.after(-5 * HOUR).after(HOUR - MIN).check(&[]);
    harness.after(MIN).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn expired_silence_does_not_come_back() {
    let mut harness = AlertHarness::one();
    silence(&mut harness, 2 * HOUR);
    harness.after(3 * HOUR).after(-2 * HOUR);
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn resolution_of_a_recurring_incident_is_not_delayed() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.closes(1);
    harness.comes_back(1);
    harness.closes(1);
    harness.after(MIN).check(&[]);
    harness.after(-HOUR).check(&[(MessageKind::Over, 1)]);
}

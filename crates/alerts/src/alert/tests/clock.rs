//! Tests of a wall clock that is set back, as a restarted collector finds it.

use super::*;

const HOUR: i64 = 60 * MIN;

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
fn mute_keeps_its_length() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.mute(1, HOUR).unwrap();
    harness.after(-5 * HOUR).after(HOUR - MIN).check(&[]);
    harness.after(MIN).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn expired_mute_does_not_come_back() {
    let mut harness = AlertHarness::one();
    harness.degrades(2, "pve-01");
    harness.mute(2, 2 * HOUR).unwrap();
    harness.closes(2);
    harness.after(3 * HOUR).after(-2 * HOUR);
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
}

#[test]
fn resolution_of_a_recurring_problem_is_not_delayed() {
    let mut harness = AlertHarness::one();
    harness.degrades(1, "pve-01");
    harness.after(0).check(&[(MessageKind::Opened, 1)]);
    harness.closes(1);
    harness.comes_back(1);
    harness.closes(1);
    harness.after(MIN).check(&[]);
    harness.after(-HOUR).check(&[(MessageKind::Over, 1)]);
}

//! Tests of pending alerts: persistence, restarts and an unwritable ledger.

use std::collections::BTreeSet;

use alerts::alert::{AlertStep, Alerts, MessageKind, MuteRequest, NewMute, Policy, Route};
use expect_test::expect;
use facts::report::read_error::ReadError;
use judge::finding::Severity;

use super::*;
use crate::cluster::keeper::state::AlertAnswer;
use crate::notify::outbox::Outbox;

/// A little longer than a warning must last before it is sent.
const LASTS_MS: u64 = 66_000;

fn policy() -> Arc<Policy> {
    let receivers: BTreeSet<String> = ["mail", "slack"].map(str::to_owned).into();
    let route = Route {
        to: receivers.clone(),
        severity: Severity::Warning,
        rules: vec!["bond-degraded".to_owned().try_into().unwrap()],
        nodes: vec![],
        clusters: vec![],
        times: None,
        repeat_ms: None,
        sends_resolved: true,
    };
    Arc::new(Policy {
        receivers,
        routes: vec![route],
        page: "https://quorate.example".to_owned(),
        weekly: None,
    })
}

fn degraded_bond(harness: &KeeperHarness) -> v1::Fact {
    let json = r#"[{"name":"bond0","slaves":[
        {"name":"eno1","mii_status":"up"},
        {"name":"eno2","mii_status":"down"}]}]"#;
    known(v1::Family::Bonds, json, UP_MS + harness.now.mono_ms)
}

/// The readings which show that the bond works again.
fn repaired(harness: &KeeperHarness) -> Vec<v1::Fact> {
    let site = site::Site::parse("extends = 'simulated/mlag-pair'").unwrap();
    let site = site::Simulator::new(site, "pve", harness.now.unix_ms).unwrap();
    let report = site.report(site::Node(1)).unwrap();
    let bonds = serde_json::to_string(report.bonds.known().unwrap()).unwrap();
    let links = serde_json::to_string(report.links.known().unwrap()).unwrap();

    let read_ms = UP_MS + harness.now.mono_ms;
    vec![
        known(v1::Family::Bonds, &bonds, read_ms),
        known(v1::Family::Links, &links, read_ms),
    ]
}

/// Builds a cluster in which a network bond has lost a port, with the alert pending for two
/// receivers.
fn alerted(ledger: Arc<Memory>) -> (KeeperHarness, StreamId) {
    let mut harness = KeeperHarness::with(ledger, 1);
    harness.state.set_policy(policy());
    let stream = harness.open(hello("pve-01"));
    let fact = degraded_bond(&harness);
    harness.say(stream, report(vec![fact]));
    goes_on(&mut harness, stream, LASTS_MS);
    (harness, stream)
}

/// Sends heartbeats for `ms`.
fn goes_on(harness: &mut KeeperHarness, stream: StreamId, ms: u64) {
    for _ in 0..ms / 2_000 {
        let number = harness.now.mono_ms / 2_000 + 1;
        harness.say(stream, FromAgent::Heartbeat(heartbeat(number)));
        harness.advance(2_000);
    }
}

fn pending(alerts: &Alerts, receiver: &str) -> Vec<(u64, MessageKind)> {
    let pending = alerts.pending_for(receiver);
    pending
        .map(|pending| (pending.id, pending.message.kind))
        .collect()
}

fn arrives(harness: &mut KeeperHarness, id: u64, receiver: &str) {
    let step = AlertStep::Delivered {
        id,
        receiver: receiver.to_owned(),
        receipt: Some("1".to_owned()),
    };
    harness.state.settled(step, harness.now);
    harness.work();
}

#[test]
fn alert_stays_pending_until_delivered() {
    let (mut harness, _) = alerted(Arc::new(Memory::new()));
    let alerts = harness.view().alerts;
    for receiver in ["mail", "slack"] {
        assert_eq!(pending(&alerts, receiver), [(1, MessageKind::Opened)]);
    }
    let message = &alerts.pending().next().unwrap().message;
    expect!["bond0 of pve-01 runs on 1 of 2 ports"].assert_eq(&message.news.to_string());
    expect!["Check the cable of pve-01 eno2."].assert_eq(&message.news.step_line());
    assert_eq!(
        message.link,
        format!(
            "https://quorate.example/problems/{}?cluster={}",
            message.problem, message.cluster_id
        )
    );
    arrives(&mut harness, 1, "slack");
    let alerts = harness.view().alerts;
    assert_eq!(pending(&alerts, "slack"), []);
    assert_eq!(pending(&alerts, "mail"), [(1, MessageKind::Opened)]);

    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 2);
    again.state.set_policy(policy());
    again.advance(60_000);
    let alerts = again.view().alerts;
    assert_eq!(
        pending(&alerts, "slack"),
        [],
        "it was told before the restart"
    );
    assert_eq!(pending(&alerts, "mail"), [(1, MessageKind::Opened)]);
}

#[test]
fn resolved_alert_is_queued_once_after_the_opening_alert() {
    let (mut harness, stream) = alerted(Arc::new(Memory::new()));
    let facts = repaired(&harness);
    harness.say(stream, report(facts));
    goes_on(&mut harness, stream, 40_000);
    let alerts = harness.view().alerts;
    assert_eq!(
        pending(&alerts, "mail"),
        [(1, MessageKind::Opened), (2, MessageKind::Over)]
    );
}

/// Returns the fact as an agent sends it whose format is `ahead` of the collector's.
fn of_other_version(mut fact: v1::Fact, ahead: i32) -> v1::Fact {
    if let Some(v1::fact::State::Known(known)) = &mut fact.state {
        known.format = known.format.strict_add_signed(ahead);
    }
    fact
}

#[test]
fn other_versions_alert_and_only_an_older_one_resolves() {
    use MessageKind::{Opened, Over};

    for (ahead, expected) in [(-1, &[(1, Opened), (2, Over)][..]), (1, &[(1, Opened)])] {
        let mut harness = KeeperHarness::new();
        harness.state.set_policy(policy());
        let stream = harness.open(hello("pve-01"));
        let fact = of_other_version(degraded_bond(&harness), ahead);
        harness.say(stream, report(vec![fact]));
        goes_on(&mut harness, stream, LASTS_MS);
        assert_eq!(harness.agent("pve-01").unreadable, [Family::Bonds].into());

        let facts = repaired(&harness).into_iter();
        let facts = facts.map(|fact| of_other_version(fact, ahead)).collect();
        harness.say(stream, report(facts));
        goes_on(&mut harness, stream, 40_000);
        assert_eq!(pending(&harness.view().alerts, "mail"), expected);
    }
}

#[test]
fn unknown_symptom_does_not_hide_a_dead_disk() {
    let mut policy = Policy::clone(&policy());
    policy.routes[0].rules.clear();
    let mut harness = KeeperHarness::new();
    harness.state.set_policy(Arc::new(policy));
    let stream = harness.open(hello("pve-01"));

    let mut journal = serde_json::to_value(facts::journal::Journal::default()).unwrap();
    journal["symptoms"] = serde_json::json!([
        {"kind": "fan_stopped", "certainty": "certain", "quote": "fan 2 stopped"},
        {"kind": "storage_failure", "certainty": "certain", "quote": "nvme nvme0: controller is down"},
    ]);
    for _ in 0..3 {
        let read_ms = UP_MS + harness.now.mono_ms;
        let fact = known(v1::Family::Journal, &journal.to_string(), read_ms);
        harness.say(stream, report(vec![fact]));
        goes_on(&mut harness, stream, LASTS_MS);
    }

    let alerts = harness.view().alerts;
    let texts = Vec::from_iter(alerts.pending().map(|one| one.message.news.to_string()));
    assert!(texts.concat().contains("controller is down"), "{texts:?}");
}

#[test]
fn alerts_continue_while_the_ledger_is_unwritable() {
    let mut harness = KeeperHarness::new();
    harness.state.set_policy(policy());
    harness.is_stuck = true;
    let stream = harness.open(hello("pve-01"));
    let fact = degraded_bond(&harness);
    harness.say(stream, report(vec![fact]));
    goes_on(&mut harness, stream, LASTS_MS);
    let view = harness.view();
    assert!(!view.are_alerts_kept);
    assert_eq!(pending(&view.alerts, "mail"), [(1, MessageKind::Opened)]);
    harness.unstick();
    let view = harness.view();
    assert!(view.are_alerts_kept);
    assert_eq!(pending(&view.alerts, "mail"), [(1, MessageKind::Opened)]);
}

#[test]
fn mute_needs_a_problem_and_delays_its_alerts() {
    let mut harness = KeeperHarness::new();
    harness.state.set_policy(policy());
    let mut new = NewMute {
        problem: 1,
        until_unix_ms: harness.now.unix_ms + 150_000,
        ..NewMute::default()
    };
    let refused =
        harness
            .state
            .request_mute_change(1, &MuteRequest::Begin(new.clone()), harness.now);
    assert!(matches!(refused, Some(AlertAnswer::Refused(_))));

    let stream = harness.open(hello("pve-01"));
    let fact = degraded_bond(&harness);
    harness.say(stream, report(vec![fact]));
    goes_on(&mut harness, stream, 30_000);
    let problems = harness.view().problems;
    new.problem = problems
        .open()
        .find(|fault| fault.rule.name == "bond-degraded")
        .unwrap()
        .assignment
        .problem;

    assert_eq!(
        harness
            .state
            .request_mute_change(2, &MuteRequest::Begin(new), harness.now),
        None
    );
    harness.work();
    assert_eq!(harness.alerted, [(2, AlertAnswer::Done)]);
    goes_on(&mut harness, stream, 100_000);
    assert_eq!(pending(&harness.view().alerts, "mail"), []);
    goes_on(&mut harness, stream, 80_000);
    let alerts = harness.view().alerts;
    assert_eq!(
        pending(&alerts, "mail"),
        [(1, MessageKind::Opened)],
        "it has ended"
    );
}

#[test]
fn slow_ledger_does_not_resend_delivered_alerts() {
    let mut harness = KeeperHarness::new();
    let mut policy = Policy::clone(&policy());
    policy.routes[0].rules = vec!["pmxcfs-silent".to_owned().try_into().unwrap()];
    harness.state.set_policy(Arc::new(policy));
    let stream = harness.open(hello("pve-01"));
    // This alert is queued at once, in the append that opens its problem.
    let fact = v1::Fact {
        family: v1::Family::Members.into(),
        read_at_boottime_ms: UP_MS,
        state: Some(v1::fact::State::Failed(ReadError::other("it hangs").into())),
    };
    harness.say(stream, report(vec![fact]));
    goes_on(&mut harness, stream, 6_000);
    harness.is_stuck = true;
    goes_on(&mut harness, stream, 6_000);
    let mut outbox = Outbox::new("mail");
    let next = |harness: &mut KeeperHarness, outbox: &mut Outbox| {
        let next = outbox.next(&[Arc::new(harness.view())]);
        next.map(|next| (next.alert.id, next.is_recorded))
    };
    assert_eq!(next(&mut harness, &mut outbox), Some((1, false)));
    let pending = Arc::clone(harness.view().alerts.pending().next().unwrap());
    outbox.settle(&cluster(), &pending, Some("1"));
    arrives(&mut harness, 1, "mail");
    assert_eq!(next(&mut harness, &mut outbox), None);
    // The append in flight reaches the disk, while the delivery record still waits.
    let first = harness.stuck.remove(0);
    harness.ask(first);
    harness.work();
    let view = harness.view();
    assert!(view.are_alerts_kept);
    assert_eq!(
        pending_for_mail(&view.alerts_kept),
        1,
        "the disk knows nothing"
    );
    assert_eq!(next(&mut harness, &mut outbox), None);
    harness.unstick();
    assert_eq!(pending_for_mail(&harness.view().alerts_kept), 0);
    assert_eq!(next(&mut harness, &mut outbox), None);
}

fn pending_for_mail(alerts: &Alerts) -> usize {
    pending(alerts, "mail").len()
}

/// Starts a collector that cannot read `ledger`, with a bond that has lost a port for a while.
fn alerted_without_ledger(ledger: Arc<Memory>) -> (KeeperHarness, StreamId) {
    let mut harness = KeeperHarness::from(ledger, 2, Snapshot::default());
    harness.is_stuck = true;
    harness.now.unix_ms += 3_600_000;
    harness.state.ledger_is_unread("it is damaged", harness.now);
    harness.state.set_policy(policy());
    let stream = harness.open(hello("pve-01"));
    let fact = degraded_bond(&harness);
    harness.say(stream, report(vec![fact]));
    goes_on(&mut harness, stream, LASTS_MS);
    (harness, stream)
}

fn open_bonds(view: &ClusterView) -> Vec<u64> {
    let open = view.problems.open();
    let open = open.filter(|open| open.rule == judge::rule::names::BOND_DEGRADED);
    open.map(|open| open.assignment.problem).collect()
}

#[test]
fn alerts_without_a_ledger_are_added_to_the_stored_ones() {
    use MessageKind::{Opened, Over};

    let (mut before, _) = alerted(Arc::new(Memory::new()));
    let stored = before.view();
    let (mut harness, stream) = alerted_without_ledger(Arc::clone(&before.ledger));
    let kinds =
        |view: &ClusterView| Vec::from_iter(view.alerts.pending().map(|one| one.message.kind));
    let view = harness.view();
    assert_eq!(view.maintenances, None);
    assert_eq!(open_bonds(&view).len(), 1);
    assert_eq!(kinds(&view), [Opened]);
    let threads = [&stored, &view].map(|view| view.alerts.pending().next().unwrap().thread());
    assert_ne!(threads[0], threads[1]);

    harness.unstick();
    goes_on(&mut harness, stream, 60_000);
    let view = harness.view();
    assert!(view.are_alerts_kept && view.maintenances.is_some());
    assert_eq!(open_bonds(&view), open_bonds(&stored));
    assert!(view.problems.last() < alerts::problem::FIRST_PROVISIONAL);
    assert_eq!(kinds(&view), [Opened, Opened], "the fault is not over");

    let facts = repaired(&harness);
    harness.say(stream, report(facts));
    goes_on(&mut harness, stream, 40_000);
    let view = harness.view();
    let ended = view.alerts.pending().filter(|one| one.message.kind == Over);
    assert_eq!(Vec::from_iter(ended.map(|one| one.thread())), threads);
}

#[test]
fn fault_that_ends_before_the_ledger_returns_is_still_sent() {
    let (mut harness, stream) = alerted_without_ledger(Arc::new(Memory::new()));
    let facts = repaired(&harness);
    harness.say(stream, report(facts));
    goes_on(&mut harness, stream, 40_000);
    let unsent = pending(&harness.view().alerts, "mail");
    assert_eq!(unsent.len(), 2);
    harness.unstick();
    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 3);
    assert_eq!(pending(&again.view().alerts, "mail"), unsent);
}

#[test]
fn clock_set_back_does_not_delay_a_reminder() {
    let (mut harness, stream) = alerted(Arc::new(Memory::new()));
    let mut policy = Policy::clone(&policy());
    policy.routes[0].repeat_ms = Some(600_000);
    harness.state.set_policy(Arc::new(policy));
    let reminders = |harness: &mut KeeperHarness, ms| {
        let fact = degraded_bond(harness);
        harness.say(stream, report(vec![fact]));
        goes_on(harness, stream, ms);
        pending_for_mail(&harness.view().alerts) - 1
    };
    for _ in 0..9 {
        assert_eq!(reminders(&mut harness, 60_000), 0);
    }
    // The clock stays later than every stored time, so only the keeper can see the jump.
    harness.now.unix_ms -= 480_000;
    assert_eq!(reminders(&mut harness, 30_000), 0);
    assert_eq!(reminders(&mut harness, 60_000), 1);
}

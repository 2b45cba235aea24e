//! Tests of the alerts about copied keys.

use model::alert::{Grouping, MessageKind, Policy, Route};
use model::cluster::IdentityRecords;
use model::finding::Severity;

use super::*;

fn harness() -> KeeperHarness {
    let route = Route {
        to: ["chat".to_owned()].into(),
        severity: Severity::Critical,
        rules: vec!["node-key-copied".to_owned().try_into().unwrap()],
        nodes: vec![],
        clusters: vec![],
        times: None,
        grouping: Grouping::Incident,
        repeat_ms: None,
        tells_end: true,
    };
    let mut harness = KeeperHarness::new();
    harness.state.alert_by(Arc::new(Policy {
        receivers: route.to.clone(),
        routes: vec![route],
        page: String::new(),
        weekly: None,
    }));
    harness
}

/// Waits, and returns the kinds of all messages so far.
fn messages_after(harness: &mut KeeperHarness, seconds: u64) -> Vec<MessageKind> {
    harness.advance(seconds * 1_000);
    let alerts = harness.view().alerts;
    alerts.owed().map(|pending| pending.message.kind).collect()
}

/// Opens one stream for each instance id.
fn connect(harness: &mut KeeperHarness, instances: &[u8]) {
    for instance in instances {
        let mut hello = hello("pve-01");
        hello.instance = vec![*instance];
        harness.open(hello);
        harness.advance(100);
    }
}

#[test]
fn replaced_certificate_is_an_alert_until_the_node_is_revoked() {
    let mut harness = harness();
    connect(&mut harness, b"a");
    harness.state.set_identity_records(IdentityRecords {
        replaced_used_from: [(name("pve-01"), "192.0.2.1".to_owned())].into(),
        ..IdentityRecords::default()
    });
    assert_eq!(messages_after(&mut harness, 20), [MessageKind::Opened]);
    assert_eq!(messages_after(&mut harness, 900), [MessageKind::Opened]);
    harness
        .state
        .set_identity_records(IdentityRecords::default());
    harness.state.revoked(&name("pve-01"));
    let both = [MessageKind::Opened, MessageKind::Over];
    assert_eq!(messages_after(&mut harness, 60), both);
}

#[test]
fn two_running_agents_are_an_alert_that_ends() {
    let flood = [b"a".as_slice(), &Vec::from_iter(128..228)]
        .concat()
        .repeat(2);
    // A clone, a thief with a new id each time, and a thief that floods.
    for instances in [b"ababa".as_slice(), b"a1a2a3a", &flood] {
        let mut harness = harness();
        connect(&mut harness, instances);
        assert_eq!(messages_after(&mut harness, 20), [MessageKind::Opened]);
        let both = [MessageKind::Opened, MessageKind::Over];
        assert_eq!(messages_after(&mut harness, 660), both);
    }
}

#[test]
fn restarts_and_reconnects_are_no_alert() {
    // Reconnects, a crash loop, and a Hello that arrives after its agent was restarted.
    for instances in [b"aaaaaaaa".as_slice(), b"abcdefgh", b"abab"] {
        let mut harness = harness();
        connect(&mut harness, instances);
        assert_eq!(messages_after(&mut harness, 60), []);
    }
}

//! Tests of the alerts about copied keys.

use alerts::alert::{MessageKind, Policy, Route};
use judge::finding::Severity;

use super::*;

fn harness() -> KeeperHarness {
    let route = Route {
        to: ["chat".to_owned()].into(),
        severity: Severity::Critical,
        rules: vec!["node-key-copied".to_owned().try_into().unwrap()],
        nodes: vec![],
        clusters: vec![],
        times: None,
        repeat_ms: None,
        sends_resolved: true,
    };
    let mut harness = KeeperHarness::new();
    harness.state.set_policy(Arc::new(Policy {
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
    alerts
        .pending()
        .map(|pending| pending.message.kind)
        .collect()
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
fn flood_of_streams_is_an_alert() {
    let mut harness = harness();
    for instance in 0..1_024_u16 {
        let mut hello = hello("pve-01");
        hello.instance = instance.to_be_bytes().to_vec();
        harness.open(hello);
    }
    assert_eq!(messages_after(&mut harness, 25), [MessageKind::Opened]);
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
        assert_eq!(messages_after(&mut harness, 25), [MessageKind::Opened]);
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

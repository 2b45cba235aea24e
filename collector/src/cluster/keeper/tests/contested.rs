//! Tests of a collector whose agents name another collector as responsible for the cluster.

use std::collections::BTreeSet;

use alerts::alert::{Policy, Route};
use judge::check::{Answer, ReasonKind};
use judge::finding::Severity;

use super::*;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginMaintenance, MaintenanceRequest};
use crate::notify::outbox::Outbox;

fn policy() -> Arc<Policy> {
    let receivers = BTreeSet::from(["mail".to_owned()]);
    let route = Route {
        to: receivers.clone(),
        severity: Severity::Critical,
        rules: vec![],
        nodes: vec![],
        clusters: vec![],
        times: None,
        repeat_ms: None,
        sends_resolved: true,
    };
    Arc::new(Policy {
        receivers,
        routes: vec![route],
        page: String::new(),
        weekly: None,
    })
}

#[test]
fn rival_collector_stops_maintenances_but_not_alerts() {
    let mut harness = KeeperHarness::new();
    harness.state.set_policy(policy());
    let stream = harness.open(hello_with_authority("pve-01", COLLECTOR, own().epoch + 1));
    let alone = r#"{"node_id":1,"quorate":false,"total_votes":1,"expected_votes":3,"quorum":2,
        "members":[{"node_id":1,"votes":1}]}"#;
    let corosync = known(v1::Family::Corosync, alone, UP_MS);
    harness.say(stream, report(vec![corosync]));
    for number in 1..=5 {
        harness.say(stream, FromAgent::Heartbeat(heartbeat(number)));
        harness.advance(2_000);
    }

    let begin = MaintenanceRequest::Begin(BeginMaintenance {
        overrides: true,
        ..actor::begin(FreshAnswers::default())
    });
    let refused = harness
        .state
        .maintenance(1, &begin, harness.now)
        .unwrap_err();
    assert_eq!(refused.maintenance, None);
    let verdict = refused.verdict.unwrap();
    assert_eq!(verdict.answer, Answer::Unknown);
    assert_eq!(verdict.reasons[0].kind, ReasonKind::AuthorityUnsettled);

    let views = [Arc::new(harness.view())];
    let next = Outbox::new("mail").next(&views).unwrap();
    assert_eq!(next.alert.message.rule.to_string(), "corosync-quorum-lost");
}

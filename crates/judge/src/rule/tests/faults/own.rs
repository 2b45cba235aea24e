//! Quorate's own faults.

use expect_test::expect;
use facts::report::Family;
use health::cluster::{AgentRecord, FailingReceiver, RivalCollector};
use health::element::Element;
use health::state::State;

use crate::rule::names::*;
use crate::testing::{ClusterFixture, name};
use health::cluster::CollectorRecord;

/// Returns the cluster without nodes in which the collector is judged.
fn collector(change: impl FnOnce(&mut CollectorRecord)) -> ClusterFixture {
    let mut fixture = ClusterFixture::new(Vec::new());
    change(
        fixture
            .cluster
            .monitoring
            .collector
            .insert(CollectorRecord::default()),
    );
    fixture
}

#[test]
fn reports_each_node_once() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(KEY_COPIED).is_empty());
    let identities = &mut fixture.cluster.identities;
    identities.cloned.extend(["pve-02", "pve-03"].map(name));
    expect![[r#"
        critical pve-02: the key of pve-02 was copied or stolen: two agents with its certificate keep disconnecting each other
        critical pve-03: the key of pve-03 was copied or stolen: two agents with its certificate keep disconnecting each other"#]].assert_eq(&fixture.sentences(KEY_COPIED));
}

fn with_agent(record: AgentRecord) -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture
        .cluster
        .monitoring
        .agents
        .insert(name("pve-03"), record);
    fixture
}

fn state(fixture: &ClusterFixture, node: &str) -> State {
    fixture.scene().health().state(&Element::Agent(name(node)))
}

#[test]
fn all_faults_of_an_agent_are_one_finding() {
    let fixture = with_agent(AgentRecord {
        lost_events: 12,
        is_unanswered: true,
        other_cluster_name: Some("lab".to_owned()),
        rival: Some(RivalCollector {
            id: "2222".to_owned(),
            epoch: 9,
            is_ignored: false,
        }),
        unreadable: [Family::Links].into(),
        unknown_families: 1,
        ..AgentRecord::default()
    });
    expect!["info the agent on pve-03: the agent on pve-03 needs attention: it names collector 2222 (epoch 9) as the one in charge, which stops all verdicts"].assert_eq(&fixture.sentences(AGENT_PROBLEM));
    assert_eq!(state(&fixture, "pve-03"), State::Degraded);
    assert_eq!(state(&fixture, "pve-02"), State::Working);
}

#[test]
fn reports_the_agent_of_a_departed_node() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.cluster.forget(&name("pve-04"));
    fixture.cluster.monitoring.departed.insert(name("pve-04"));
    expect!["info the agent on pve-04: the agent on pve-04 still reports, but its node has left the nodelist"].assert_eq(&fixture.sentences(AGENT_PROBLEM));
    assert_eq!(state(&fixture, "pve-04"), State::Degraded);
}

#[test]
fn newer_agent_may_send_unknown_families() {
    let fixture = with_agent(AgentRecord {
        newer_version: Some("2.0.0".to_owned()),
        unknown_families: 1,
        ..AgentRecord::default()
    });
    assert!(fixture.found(AGENT_PROBLEM).is_empty());
}

#[test]
fn reports_failed_reload_and_unmatched_route() {
    assert!(collector(|_| {}).found(COLLECTOR_CONFIG).is_empty());

    let fixture = collector(|record| {
        record.has_reload_failed = true;
        record.unmatched_routes = ["pev".to_owned()].into();
    });
    expect![[r#"
        warning the configuration: the collector could not reload its configuration
        warning route for pev: the route for "pev" matches no known cluster"#]]
    .assert_eq(&fixture.sentences(COLLECTOR_CONFIG));
}

#[test]
fn reports_ignored_settings() {
    let fixture = collector(|record| record.has_ignored_settings = true);
    expect!["warning the configuration: the collector ignores a part of its configuration"]
        .assert_eq(&fixture.sentences(COLLECTOR_CONFIG));
}

#[test]
fn reports_each_member_that_is_down() {
    assert!(collector(|_| {}).found(COLLECTOR_MEMBER).is_empty());

    let fixture = collector(|record| record.members_down = ["b".to_owned()].into());
    expect!["warning member b: member b is down or cannot reach the store"]
        .assert_eq(&fixture.sentences(COLLECTOR_MEMBER));
}

#[test]
fn receiver_is_critical_if_it_blocks_a_critical_alert() {
    assert!(collector(|_| {}).found(COLLECTOR_RECEIVER).is_empty());

    let failing = FailingReceiver {
        why: "answered 503".to_owned(),
        ..FailingReceiver::default()
    };
    let disabled = FailingReceiver {
        why: "no such file".to_owned(),
        is_disabled: true,
        blocks_critical_alert: true,
        needs_probe: false,
    };
    let fixture = collector(|record| {
        record.failing_receivers =
            [("chat".to_owned(), failing), ("mail".to_owned(), disabled)].into();
    });
    expect![[r#"
        warning receiver chat: alerts do not reach receiver chat: answered 503
        critical receiver mail: receiver mail is disabled: no such file"#]]
    .assert_eq(&fixture.sentences(COLLECTOR_RECEIVER));
}

#[test]
fn reports_the_error_of_the_store() {
    assert!(collector(|_| {}).found(COLLECTOR_STORE).is_empty());

    let fixture = collector(|record| record.store_error = Some("the disk is full".to_owned()));
    expect!["critical the store: the collector cannot use its store: the disk is full"]
        .assert_eq(&fixture.sentences(COLLECTOR_STORE));
}

#[test]
fn newer_agents_are_one_finding() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(COLLECTOR_UPKEEP).is_empty());

    for node in ["pve-01", "pve-02"] {
        let agent = fixture.cluster.monitoring.agents.entry(name(node));
        agent.or_default().newer_version = Some("2.0.0".to_owned());
    }
    expect!["info the collector's version: some agents are newer than the collector (2.0.0 on pve-01, pve-02)"].assert_eq(&fixture.sentences(COLLECTOR_UPKEEP));
}

#[test]
fn text_of_a_reminder_names_nobody() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.cluster.monitoring.reminders = vec!["anna's file expires".to_owned()];
    expect!["info renewals: a file for `quorate`, a token or a backup needs renewal: anna's file expires"].assert_eq(&fixture.sentences(COLLECTOR_UPKEEP));
}

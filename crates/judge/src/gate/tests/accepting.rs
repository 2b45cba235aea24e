//! Tests that problems accepted by an operator become notes in the verdict, and which problems can
//! be accepted.

use super::*;
use crate::gate::{AcceptRequest, OutcomeStatus, RequestOutcome, accept, revoke_acceptance};
use crate::lease::{LeaseStep, LeaseTransition};
use crate::maintenance::LeaseWatch;
use expect_test::{Expect, expect};

const DAY_MS: i64 = 86_400_000;

fn wanted(fixture: &ClusterFixture, kind: &str, subject: &str) -> AcceptRequest {
    AcceptRequest {
        kind: kind.to_owned(),
        subject: subject.to_owned(),
        until_unix_ms: fixture.now.unix_ms + 30 * DAY_MS,
        reason: "a spare, switched off".to_owned(),
        by: "operator anna".to_owned(),
    }
}

fn step(fixture: &mut ClusterFixture, step: LeaseStep) {
    let transition = LeaseTransition {
        number: 0,
        at_unix_ms: fixture.now.unix_ms,
        step,
    };
    fixture.leases.as_mut().unwrap().apply(&transition);
}

fn tried(fixture: &ClusterFixture, asked: &AcceptRequest) -> Result<LeaseStep, RequestOutcome> {
    let scene = fixture.scene();
    let found = rule::findings(&scene);
    let leases = fixture.leases.as_ref().unwrap();
    accept(&scene, &found, leases, asked).map(|one| LeaseStep::Accepted(Box::new(one)))
}

#[track_caller]
pub(super) fn accepted(fixture: &mut ClusterFixture, kind: &str, subject: &str) {
    let asked = wanted(fixture, kind, subject);
    let decided = tried(fixture, &asked).unwrap();
    step(fixture, decided);
}

#[track_caller]
fn refused(fixture: &ClusterFixture, asked: &AcceptRequest, expect: &Expect) {
    let outcome = tried(fixture, asked).unwrap_err();
    expect.assert_eq(&format!("{}\n", outcome.summary));
    assert_eq!(outcome.status, OutcomeStatus::Refused);
}

#[test]
fn accepted_node_outage_does_not_block_a_reboot() {
    let mut fixture = ordinary(8);
    fixture.leave(8);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
    accepted(&mut fixture, "node-down", "pve-08");
    let verdict = reboot(&fixture, "pve-03");
    expect(&verdict, Answer::Go, ReasonKind::NodeDown);
    let note = verdict.reasons_for(Answer::Go);
    let mut of_kind = note.filter(|note| note.kind == ReasonKind::NodeDown);
    expect!["pve-08 is already down or cut off: this would be the second node down; accepted until 2027-02-14 08:00 UTC; accepted by operator anna (a spare, switched off)"].assert_eq(&of_kind.next().unwrap().text.attributed());
    // The acceptance does not cover a second node.
    fixture.leave(7);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
}

#[test]
fn accepted_collector_on_the_target_leaves_all_other_checks() {
    let mut fixture = ordinary(8);
    fixture.site.dependencies = vec![Dependency {
        service: SharedService::Collector,
        on: ServicePlace::Node(name("pve-03")),
    }];
    let elsewhere = wanted(&fixture, "collector-here", "pve-04");
    assert!(tried(&fixture, &elsewhere).is_err());
    accepted(&mut fixture, "collector-here", "pve-03");
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Go,
        ReasonKind::CollectorHere,
    );
    fixture.leave(8);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
}

#[test]
fn acceptance_ends_on_expiry_or_rejoin() {
    let mut fixture = ordinary(8);
    fixture.leave(8);
    accepted(&mut fixture, "node-down", "pve-08");
    let of = |fixture: &ClusterFixture| {
        fixture
            .leases
            .as_ref()
            .unwrap()
            .accepted()
            .at(fixture.now.unix_ms)
            .count()
    };
    let look = |fixture: &ClusterFixture| {
        let (leases, scene) = (fixture.leases.as_ref().unwrap(), fixture.scene());
        LeaseWatch::default().update(leases, &[], &scene)
    };
    assert_eq!(look(&fixture), []);
    let mut later = ordinary(8);
    later.leases = fixture.leases.clone();
    for over in look(&later) {
        later.leases.as_mut().unwrap().apply(&over);
    }
    assert_eq!(of(&later), 0);
    assert_eq!(of(&fixture), 1);
    fixture.now.unix_ms += 30 * DAY_MS;
    assert_eq!(of(&fixture), 0);
}

#[test]
fn only_current_problems_can_be_accepted() {
    let mut fixture = ordinary(8);
    fixture.leave(8);
    let asked = wanted(&fixture, "node-down", "pve-07");
    refused(
        &fixture,
        &asked,
        &expect![[r#"
            nothing to accept: "pve-07" has no node-down now. Did you mean pve-08?
        "#]],
    );
    let asked = wanted(&fixture, "redundancy", "pve-02/bond0");
    refused(
        &fixture,
        &asked,
        &expect![[r#"
            nothing to accept: "pve-02/bond0" has no redundancy now
        "#]],
    );
    let asked = wanted(&fixture, "votes-short", "the cluster");
    refused(
        &fixture,
        &asked,
        &expect![[r#"
            "votes-short" cannot be accepted; choose from node-down, node-unwell, would-not-rejoin, boot-risk, canary-failed, ceph-health, collector-here, redundancy, fault, no-backup-seen
        "#]],
    );
    for until_unix_ms in [0, fixture.now.unix_ms, i64::MAX] {
        let asked = AcceptRequest {
            until_unix_ms,
            ..wanted(&fixture, "node-down", "pve-08")
        };
        assert_eq!(
            tried(&fixture, &asked).unwrap_err().status,
            OutcomeStatus::Refused
        );
    }
}

fn dead_switch(rule: rule::RuleId, ports: u32) -> Finding {
    let subject = Element::Switch("sw-a".to_owned());
    let severity = crate::finding::Severity::Warning;
    let found = Finding::new(severity, subject, "sw-a is down".to_owned()).identified_by([ports]);
    Finding { rule, ..found }
}

fn heavy(fixture: &ClusterFixture, found: &Finding) -> bool {
    let request = request(&["pve-03"], Action::Reboot);
    let verdict = check(&fixture.scene(), std::slice::from_ref(found), &request);
    let mut heavy = verdict.reasons_for(Answer::Warn);
    heavy.any(|reason| reason.rule == Some(found.rule))
}

#[test]
fn acceptance_ends_when_the_fault_grows() {
    let mut fixture = ordinary(8);
    let one = dead_switch(crate::rule::faults::SWITCH_DOWN, 2);
    let more = dead_switch(crate::rule::faults::SWITCH_DOWN, 3);
    assert!(heavy(&fixture, &one));
    let asked = wanted(&fixture, "redundancy", "switch sw-a");
    let leases = fixture.leases.clone().unwrap();
    let decide = |found: &Finding| {
        accept(
            &fixture.scene(),
            std::slice::from_ref(found),
            &leases,
            &asked,
        )
    };
    for rule in [
        crate::rule::faults::EXPECTED_LOWERED,
        crate::rule::faults::HA_WATCHDOG_EXPIRING,
    ] {
        assert!(decide(&dead_switch(rule, 2)).is_err(), "{rule}");
    }
    let decided = decide(&one).unwrap();
    step(&mut fixture, LeaseStep::Accepted(Box::new(decided)));
    assert!(!heavy(&fixture, &one));
    assert!(heavy(&fixture, &more));
}

#[test]
fn acceptance_ends_once_the_fault_stays_fixed() {
    let mut fixture = ordinary(8);
    let one = dead_switch(crate::rule::faults::SWITCH_DOWN, 2);
    let asked = wanted(&fixture, "redundancy", "switch sw-a");
    let leases = fixture.leases.clone().unwrap();
    let decided = accept(
        &fixture.scene(),
        std::slice::from_ref(&one),
        &leases,
        &asked,
    );
    step(
        &mut fixture,
        LeaseStep::Accepted(Box::new(decided.unwrap())),
    );
    let mut watch = LeaseWatch::default();
    let mut look = |fixture: &ClusterFixture, found: &[Finding]| {
        let leases = fixture.leases.as_ref().unwrap();
        watch.update(leases, found, &fixture.scene()).len()
    };
    assert_eq!(look(&fixture, &[]), 0);
    fixture.advance_s(500);
    assert_eq!(look(&fixture, std::slice::from_ref(&one)), 0);
    fixture.advance_s(500);
    assert_eq!(look(&fixture, &[]), 0);
    fixture.advance_s(599);
    assert_eq!(look(&fixture, &[]), 0);
    fixture.advance_s(1);
    assert_eq!(look(&fixture, &[]), 1);
}

#[test]
fn accepted_guest_is_omitted_from_backup_warning() {
    let mut fixture = ordinary(3);
    fixture.edit("pve-02", |report| {
        value(&mut report.guests).here = vec![guest(104), guest(105)];
    });
    let warned = |fixture: &ClusterFixture| {
        let verdict = judged(fixture, &["pve-02"], Action::Upgrade);
        let of = verdict.reasons_for(Answer::Warn);
        let of = of.filter(|reason| reason.kind == ReasonKind::NoBackupSeen);
        of.map(|reason| reason.text.attributed())
            .collect::<Vec<_>>()
    };
    expect![
        "no recent backup of guests on pve-02: no vzdump of 104, 105 was seen in the last 8 days"
    ]
    .assert_eq(&warned(&fixture).join("\n"));
    accepted(&mut fixture, "no-backup-seen", "104");
    expect![
        "no recent backup of one guest on pve-02: no vzdump of 105 was seen in the last 8 days"
    ]
    .assert_eq(&warned(&fixture).join("\n"));
    accepted(&mut fixture, "no-backup-seen", "guest 105");
    assert_eq!(warned(&fixture), [""; 0]);
    let leases = fixture.leases.as_ref().unwrap();
    let back = |subject| revoke_acceptance(leases, "no-backup-seen", subject, fixture.now.unix_ms);
    assert_eq!(back("105").unwrap().subject, Element::Guest(105));
    assert!(back("106").is_err());
}

#[test]
fn incident_of_a_missing_node_accepts_its_outage() {
    let mut fixture = ordinary(8);
    fixture.leave(8);
    let found = rule::findings(&fixture.scene());
    let mut own = Vec::from_iter(&found);
    own.retain(|finding| finding.rule == crate::rule::faults::NODE_LEFT);

    assert!(crate::gate::acceptable(&fixture.scene(), &found, &[]).is_empty());
    for (kind, subject) in crate::gate::acceptable(&fixture.scene(), &found, &own) {
        accepted(&mut fixture, kind.name(), &subject.to_string());
    }
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Go,
        ReasonKind::NodeDown,
    );
}

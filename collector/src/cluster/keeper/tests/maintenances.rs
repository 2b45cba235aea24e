//! Tests of maintenances: exclusivity, persistence and restarts.

use expect_test::expect;
use health::element::Element;
use judge::check::{Action, Answer, OutcomeStatus, ReasonKind, Request};
use judge::maintenance::record::rollout::Decision as RolloutDecision;
use judge::maintenance::record::{Maintenance, MaintenanceState};
use judge::maintenance::recovery::Reboot;
use judge::maintenance::rollout::{RolloutChange, RolloutRequest};

use super::*;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginMaintenance, MaintenanceAnswer, MaintenanceRequest};

/// Builds a maintenance request that overrides the verdict. It is always UNKNOWN here, because the nodes
/// report nothing.
fn begin(node: &str, owner: &str) -> MaintenanceRequest {
    MaintenanceRequest::Begin(BeginMaintenance {
        request: Request::of_nodes([name(node)], Action::Reboot),
        owner: owner.to_owned(),
        overrides: true,
        ..actor::begin(FreshAnswers::default())
    })
}

impl KeeperHarness {
    fn maintenance(&mut self, ask: &MaintenanceRequest) -> Option<MaintenanceAnswer> {
        self.streams += 1;
        let question = self.streams;
        if let Err(response) = self.state.maintenance(question, ask, self.now) {
            return Some(*response);
        }
        self.work();
        self.response_to(question)
    }

    /// Takes the answer to this question, if there is one.
    fn response_to(&mut self, question: u64) -> Option<MaintenanceAnswer> {
        let place = self.reserved.iter().position(|(to, _)| *to == question)?;
        Some(self.reserved.remove(place).1)
    }

    fn held(&mut self) -> Option<Maintenance> {
        let maintenances = self.view().maintenances;
        maintenances.and_then(|maintenances| maintenances.current().cloned())
    }
}

fn harness() -> KeeperHarness {
    let mut harness = KeeperHarness::new();
    harness.state.enrolled(&name("pve-01"));
    harness.state.enrolled(&name("pve-02"));
    harness
}

fn kinds(response: &MaintenanceAnswer) -> Vec<ReasonKind> {
    let of_verdict = response.verdict.iter().flat_map(|verdict| &verdict.reasons);
    let reasons = of_verdict.chain(&response.outcome.reasons);
    reasons.map(|reason| reason.kind).collect()
}

fn answer(response: &MaintenanceAnswer) -> Answer {
    response.verdict.as_ref().unwrap().answer
}

#[test]
fn second_maintenance_request_is_refused_and_names_the_holder() {
    let mut harness = harness();
    let first = harness
        .maintenance(&begin("pve-01", "root@pve-01"))
        .unwrap();
    expect!["you have reserved pve-01 despite UNKNOWN"].assert_eq(&first.outcome.summary);
    assert_eq!(first.maintenance.unwrap().grant.owner, "root@pve-01");
    let second = harness
        .maintenance(&begin("pve-02", "root@pve-02"))
        .unwrap();
    assert_eq!(answer(&second), Answer::NoGo);
    assert!(kinds(&second).contains(&ReasonKind::MaintenanceHeld));
    expect!["you have not reserved pve-02"].assert_eq(&second.outcome.summary);
    let sentence = second.verdict.unwrap().reasons[0].news.attributed();
    assert!(sentence.contains("root@pve-01"), "{sentence}");
    // The holder's own second request is refused too.
    let again = harness
        .maintenance(&begin("pve-01", "root@pve-01"))
        .unwrap();
    assert!(kinds(&again).contains(&ReasonKind::MaintenanceHeld));
}

#[test]
fn retry_with_same_id_gets_the_same_maintenance() {
    let of = |id: &str, owner: &str| match begin("pve-01", owner) {
        MaintenanceRequest::Begin(begin) => MaintenanceRequest::Begin(BeginMaintenance {
            request_id: id.to_owned(),
            ..begin
        }),
        other => other,
    };
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(
        harness.maintenance(&of("a1", "anna")),
        None,
        "it is on its way"
    );
    let first = harness.streams;
    assert_eq!(
        harness.maintenance(&of("a1", "anna")),
        None,
        "and promised to nobody"
    );
    let second = harness.streams;
    harness.unstick();
    let (one, other) = (
        harness.response_to(first).unwrap(),
        harness.response_to(second).unwrap(),
    );
    assert!(one.outcome.is_done() && other.outcome.is_done());
    assert_eq!(one.maintenance, other.maintenance);
    let later = harness.maintenance(&of("a1", "anna")).unwrap();
    assert_eq!(later.maintenance, one.maintenance);
    assert!(later.outcome.is_done());
    for (id, owner) in [("a1", "berta"), ("a2", "anna"), ("", "anna")] {
        let response = harness.maintenance(&of(id, owner)).unwrap();
        assert!(
            kinds(&response).contains(&ReasonKind::MaintenanceHeld),
            "{id} {owner}"
        );
        assert!(!response.outcome.is_done());
    }
    let MaintenanceRequest::Begin(same) = of("a1", "anna") else {
        panic!("it is a beginning");
    };
    let request = Request::of_nodes([name("pve-02")], Action::Reboot);
    let other = harness.maintenance(&MaintenanceRequest::Begin(BeginMaintenance {
        request,
        ..same
    }));
    assert!(
        !other.unwrap().outcome.is_done(),
        "the id of another question"
    );
}

#[test]
fn maintenance_on_an_unknown_verdict_needs_an_override() {
    let mut harness = harness();
    let MaintenanceRequest::Begin(asked) = begin("pve-01", "anna") else {
        panic!("it is a beginning");
    };
    let response = harness
        .maintenance(&MaintenanceRequest::Begin(BeginMaintenance {
            overrides: false,
            ..asked
        }))
        .unwrap();
    assert_eq!(
        (answer(&response), response.maintenance),
        (Answer::Unknown, None)
    );
    let nobody = harness.maintenance(&begin("pve-09", "anna")).unwrap();
    assert_eq!(nobody.maintenance, None, "an override makes no node");
    assert_eq!(harness.held(), None);
}

#[test]
fn maintenance_is_confirmed_only_once_persisted() {
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(harness.maintenance(&begin("pve-01", "anna")), None);
    assert_eq!(harness.held(), None);
    let second = harness.maintenance(&begin("pve-02", "berta")).unwrap();
    assert!(
        kinds(&second).contains(&ReasonKind::MaintenanceHeld),
        "it may be kept any moment"
    );
    harness.unstick();
    assert_eq!(harness.reserved.len(), 1);
    assert_eq!(harness.held().unwrap().grant.owner, "anna");
}

#[test]
fn failing_ledger_grants_no_maintenance() {
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(harness.maintenance(&begin("pve-01", "anna")), None);
    harness.advance(20_000);
    let response = harness.maintenance(&begin("pve-02", "berta")).unwrap();
    assert_eq!(
        (answer(&response), kinds(&response)),
        (Answer::Unknown, vec![ReasonKind::NotRecorded])
    );
}

#[test]
fn maintenance_survives_a_collector_restart() {
    let mut harness = harness();
    harness.maintenance(&begin("pve-01", "anna")).unwrap();
    let before = harness.held();
    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 2);
    assert_eq!(again.held(), before);
    again.state.enrolled(&name("pve-02"));
    again.advance(120_000);
    assert_eq!(again.held().unwrap().state, MaintenanceState::Granted);
    let response = again.maintenance(&begin("pve-02", "berta")).unwrap();
    assert!(kinds(&response).contains(&ReasonKind::MaintenanceHeld));
}

#[test]
fn a_second_writer_never_makes_a_second_maintenance() {
    let mut one = harness();
    let mut other = KeeperHarness::with(Arc::clone(&one.ledger), 2);
    other.state.enrolled(&name("pve-02"));
    one.maintenance(&begin("pve-01", "anna")).unwrap();
    // The other writer has not read the ledger since the first maintenance was granted.
    let response = other.maintenance(&begin("pve-02", "berta")).unwrap();
    assert_eq!(response.outcome.status, OutcomeStatus::Unknown);
    assert_eq!(
        (answer(&response), kinds(&response), response.maintenance),
        (Answer::Unknown, vec![ReasonKind::NotRecorded], None)
    );
    assert_eq!(other.held().unwrap().grant.owner, "anna");
}

#[test]
fn maintenance_of_a_node_that_is_not_back_can_be_broken_but_not_ended() {
    let mut harness = harness();
    harness.maintenance(&begin("pve-01", "anna")).unwrap();
    let end = |reboot| MaintenanceRequest::End {
        of: Element::Node(name("pve-01")),
        by: "anna".to_owned(),
        reboot,
    };
    let response = harness.maintenance(&end(Reboot::AsPlanned)).unwrap();
    assert_eq!(
        (response.outcome.status, kinds(&response)),
        (OutcomeStatus::Refused, vec![ReasonKind::NotBack])
    );
    let response = harness.maintenance(&end(Reboot::NotDone)).unwrap();
    assert_eq!(
        (response.outcome.status, response.verdict),
        (OutcomeStatus::Refused, None)
    );
    let response = harness
        .maintenance(&MaintenanceRequest::Break {
            of: Element::Node(name("pve-01")),
            by: "operator anna".to_owned(),
            reason: "the mainboard is dead".to_owned(),
        })
        .unwrap();
    assert_eq!(
        (response.outcome.status, response.verdict),
        (OutcomeStatus::Done, None)
    );
    let maintenance = response.maintenance.unwrap();
    assert_eq!(maintenance.state, MaintenanceState::Broken);
    assert!(
        maintenance.words.contains("the mainboard is dead"),
        "{}",
        maintenance.words
    );
    assert!(
        harness
            .maintenance(&begin("pve-02", "berta"))
            .unwrap()
            .maintenance
            .is_some()
    );
}

#[test]
fn revoking_a_node_keeps_its_maintenance() {
    let mut harness = harness();
    harness.maintenance(&begin("pve-01", "anna")).unwrap();
    harness.state.revoked(&name("pve-01"));
    harness.state.forgotten(&name("pve-01"));
    harness.advance(10_000);
    assert_eq!(harness.held().unwrap().state, MaintenanceState::Granted);
    let berta = MaintenanceRequest::Break {
        of: Element::Node(name("pve-01")),
        by: "operator berta".to_owned(),
        reason: "it is sold".to_owned(),
    };
    assert!(harness.maintenance(&berta).unwrap().outcome.is_done());
    assert_eq!(harness.held(), None);
}

#[test]
fn only_the_owner_can_end_a_maintenance() {
    let mut harness = harness();
    harness.maintenance(&begin("pve-01", "anna")).unwrap();
    let response = harness
        .maintenance(&MaintenanceRequest::End {
            of: Element::Node(name("pve-01")),
            by: "berta".to_owned(),
            reboot: Reboot::NotDone,
        })
        .unwrap();
    assert!(!response.outcome.is_done());
    assert_eq!(kinds(&response)[0], ReasonKind::MaintenanceHeld);
}

#[test]
fn only_one_of_two_operators_starts_a_rollout() {
    let start = |by: &str| {
        MaintenanceRequest::Rollout(RolloutRequest {
            change: RolloutChange::Start,
            nodes: Vec::new(),
            must_reboot: false,
            decision: RolloutDecision {
                by: by.to_owned(),
                reason: "updates".to_owned(),
            },
        })
    };
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(
        harness.maintenance(&start("anna")),
        None,
        "it is not saved yet"
    );
    let first = harness.streams;
    let second = harness.maintenance(&start("berta")).unwrap();
    assert_eq!(second.outcome.status, OutcomeStatus::Refused);
    harness.unstick();
    assert!(harness.response_to(first).unwrap().outcome.is_done());
    let maintenances = harness.view().maintenances.unwrap();
    assert_eq!(maintenances.rollout().unwrap().owner, "anna");
}

//! Tests of leases: exclusivity, persistence and restarts.

use expect_test::expect;
use health::element::Element;
use judge::check::recovery::Reboot;
use judge::check::{Action, Answer, OutcomeStatus, ReasonKind, Request};
use judge::lease::rollout::Decision as RolloutDecision;
use judge::lease::{Lease, LeaseState};
use judge::work::rollout::{RolloutChange, RolloutRequest};

use super::*;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginLease, LeaseAnswer, LeaseRequest};

/// Builds a lease request that overrides the verdict. It is always UNKNOWN here, because the nodes
/// report nothing.
fn begin(node: &str, owner: &str) -> LeaseRequest {
    LeaseRequest::Begin(BeginLease {
        request: Request::of_nodes([name(node)], Action::Reboot),
        owner: owner.to_owned(),
        overrides: true,
        ..actor::begin(FreshAnswers::default())
    })
}

impl KeeperHarness {
    fn lease(&mut self, ask: &LeaseRequest) -> Option<LeaseAnswer> {
        self.streams += 1;
        let question = self.streams;
        if let Err(response) = self.state.lease(question, ask, self.now) {
            return Some(*response);
        }
        self.work();
        self.response_to(question)
    }

    /// Takes the answer to this question, if there is one.
    fn response_to(&mut self, question: u64) -> Option<LeaseAnswer> {
        let place = self.leased.iter().position(|(to, _)| *to == question)?;
        Some(self.leased.remove(place).1)
    }

    fn held(&mut self) -> Option<Lease> {
        let leases = self.view().leases;
        leases.and_then(|leases| leases.current().cloned())
    }
}

fn harness() -> KeeperHarness {
    let mut harness = KeeperHarness::new();
    harness.state.enrolled(&name("pve-01"));
    harness.state.enrolled(&name("pve-02"));
    harness
}

fn kinds(response: &LeaseAnswer) -> Vec<ReasonKind> {
    let of_verdict = response.verdict.iter().flat_map(|verdict| &verdict.reasons);
    let reasons = of_verdict.chain(&response.outcome.reasons);
    reasons.map(|reason| reason.kind).collect()
}

fn answer(response: &LeaseAnswer) -> Answer {
    response.verdict.as_ref().unwrap().answer
}

#[test]
fn second_lease_request_is_refused_and_names_the_holder() {
    let mut harness = harness();
    let first = harness.lease(&begin("pve-01", "root@pve-01")).unwrap();
    expect!["you have reserved pve-01 despite UNKNOWN"].assert_eq(&first.outcome.summary);
    assert_eq!(first.lease.unwrap().grant.owner, "root@pve-01");
    let second = harness.lease(&begin("pve-02", "root@pve-02")).unwrap();
    assert_eq!(answer(&second), Answer::NoGo);
    assert!(kinds(&second).contains(&ReasonKind::LeaseHeld));
    expect!["you have not reserved pve-02"].assert_eq(&second.outcome.summary);
    let sentence = second.verdict.unwrap().reasons[0].text.attributed();
    assert!(sentence.contains("root@pve-01"), "{sentence}");
    // The holder's own second request is refused too.
    let again = harness.lease(&begin("pve-01", "root@pve-01")).unwrap();
    assert!(kinds(&again).contains(&ReasonKind::LeaseHeld));
}

#[test]
fn retry_with_same_id_gets_the_same_lease() {
    let of = |id: &str, owner: &str| match begin("pve-01", owner) {
        LeaseRequest::Begin(begin) => LeaseRequest::Begin(BeginLease {
            request_id: id.to_owned(),
            ..begin
        }),
        other => other,
    };
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(harness.lease(&of("a1", "anna")), None, "it is on its way");
    let first = harness.streams;
    assert_eq!(
        harness.lease(&of("a1", "anna")),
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
    assert_eq!(one.lease, other.lease);
    let later = harness.lease(&of("a1", "anna")).unwrap();
    assert_eq!(later.lease, one.lease);
    assert!(later.outcome.is_done());
    for (id, owner) in [("a1", "berta"), ("a2", "anna"), ("", "anna")] {
        let response = harness.lease(&of(id, owner)).unwrap();
        assert!(
            kinds(&response).contains(&ReasonKind::LeaseHeld),
            "{id} {owner}"
        );
        assert!(!response.outcome.is_done());
    }
    let LeaseRequest::Begin(same) = of("a1", "anna") else {
        panic!("it is a beginning");
    };
    let request = Request::of_nodes([name("pve-02")], Action::Reboot);
    let other = harness.lease(&LeaseRequest::Begin(BeginLease { request, ..same }));
    assert!(
        !other.unwrap().outcome.is_done(),
        "the id of another question"
    );
}

#[test]
fn lease_on_an_unknown_verdict_needs_an_override() {
    let mut harness = harness();
    let LeaseRequest::Begin(asked) = begin("pve-01", "anna") else {
        panic!("it is a beginning");
    };
    let response = harness
        .lease(&LeaseRequest::Begin(BeginLease {
            overrides: false,
            ..asked
        }))
        .unwrap();
    assert_eq!((answer(&response), response.lease), (Answer::Unknown, None));
    let nobody = harness.lease(&begin("pve-09", "anna")).unwrap();
    assert_eq!(nobody.lease, None, "an override makes no node");
    assert_eq!(harness.held(), None);
}

#[test]
fn lease_is_confirmed_only_once_persisted() {
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(harness.lease(&begin("pve-01", "anna")), None);
    assert_eq!(harness.held(), None);
    let second = harness.lease(&begin("pve-02", "berta")).unwrap();
    assert!(
        kinds(&second).contains(&ReasonKind::LeaseHeld),
        "it may be kept any moment"
    );
    harness.unstick();
    assert_eq!(harness.leased.len(), 1);
    assert_eq!(harness.held().unwrap().grant.owner, "anna");
}

#[test]
fn failing_ledger_grants_no_lease() {
    let mut harness = harness();
    harness.is_stuck = true;
    assert_eq!(harness.lease(&begin("pve-01", "anna")), None);
    harness.advance(20_000);
    let response = harness.lease(&begin("pve-02", "berta")).unwrap();
    assert_eq!(
        (answer(&response), kinds(&response)),
        (Answer::Unknown, vec![ReasonKind::NotRecorded])
    );
}

#[test]
fn lease_survives_a_collector_restart() {
    let mut harness = harness();
    harness.lease(&begin("pve-01", "anna")).unwrap();
    let before = harness.held();
    let mut again = KeeperHarness::with(Arc::clone(&harness.ledger), 2);
    assert_eq!(again.held(), before);
    again.state.enrolled(&name("pve-02"));
    again.advance(120_000);
    assert_eq!(again.held().unwrap().state, LeaseState::Granted);
    let response = again.lease(&begin("pve-02", "berta")).unwrap();
    assert!(kinds(&response).contains(&ReasonKind::LeaseHeld));
}

#[test]
fn a_second_writer_never_makes_a_second_lease() {
    let mut one = harness();
    let mut other = KeeperHarness::with(Arc::clone(&one.ledger), 2);
    other.state.enrolled(&name("pve-02"));
    one.lease(&begin("pve-01", "anna")).unwrap();
    // The other writer has not read the ledger since the first lease was granted.
    let response = other.lease(&begin("pve-02", "berta")).unwrap();
    assert_eq!(response.outcome.status, OutcomeStatus::Unknown);
    assert_eq!(
        (answer(&response), kinds(&response), response.lease),
        (Answer::Unknown, vec![ReasonKind::NotRecorded], None)
    );
    assert_eq!(other.held().unwrap().grant.owner, "anna");
}

#[test]
fn lease_of_a_node_that_is_not_back_can_be_broken_but_not_ended() {
    let mut harness = harness();
    harness.lease(&begin("pve-01", "anna")).unwrap();
    let end = |reboot| LeaseRequest::End {
        of: Element::Node(name("pve-01")),
        by: "anna".to_owned(),
        reboot,
    };
    let response = harness.lease(&end(Reboot::AsPlanned)).unwrap();
    assert_eq!(
        (response.outcome.status, kinds(&response)),
        (OutcomeStatus::Refused, vec![ReasonKind::NotBack])
    );
    let response = harness.lease(&end(Reboot::NotDone)).unwrap();
    assert_eq!(
        (response.outcome.status, response.verdict),
        (OutcomeStatus::Refused, None)
    );
    let response = harness
        .lease(&LeaseRequest::Break {
            of: Element::Node(name("pve-01")),
            by: "operator anna".to_owned(),
            reason: "the mainboard is dead".to_owned(),
        })
        .unwrap();
    assert_eq!(
        (response.outcome.status, response.verdict),
        (OutcomeStatus::Done, None)
    );
    let lease = response.lease.unwrap();
    assert_eq!(lease.state, LeaseState::Broken);
    assert!(
        lease.words.contains("the mainboard is dead"),
        "{}",
        lease.words
    );
    assert!(
        harness
            .lease(&begin("pve-02", "berta"))
            .unwrap()
            .lease
            .is_some()
    );
}

#[test]
fn revoking_a_node_keeps_its_lease() {
    let mut harness = harness();
    harness.lease(&begin("pve-01", "anna")).unwrap();
    harness.state.revoked(&name("pve-01"));
    harness.state.forgotten(&name("pve-01"));
    harness.advance(10_000);
    assert_eq!(harness.held().unwrap().state, LeaseState::Granted);
    let berta = LeaseRequest::Break {
        of: Element::Node(name("pve-01")),
        by: "operator berta".to_owned(),
        reason: "it is sold".to_owned(),
    };
    assert!(harness.lease(&berta).unwrap().outcome.is_done());
    assert_eq!(harness.held(), None);
}

#[test]
fn only_the_owner_can_end_a_lease() {
    let mut harness = harness();
    harness.lease(&begin("pve-01", "anna")).unwrap();
    let response = harness
        .lease(&LeaseRequest::End {
            of: Element::Node(name("pve-01")),
            by: "berta".to_owned(),
            reboot: Reboot::NotDone,
        })
        .unwrap();
    assert!(!response.outcome.is_done());
    assert_eq!(kinds(&response)[0], ReasonKind::LeaseHeld);
}

#[test]
fn only_one_of_two_operators_starts_a_rollout() {
    let start = |by: &str| {
        LeaseRequest::Rollout(RolloutRequest {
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
    assert_eq!(harness.lease(&start("anna")), None, "it is not saved yet");
    let first = harness.streams;
    let second = harness.lease(&start("berta")).unwrap();
    assert_eq!(second.outcome.status, OutcomeStatus::Refused);
    harness.unstick();
    assert!(harness.response_to(first).unwrap().outcome.is_done());
    let leases = harness.view().leases.unwrap();
    assert_eq!(leases.rollout().unwrap().owner, "anna");
}

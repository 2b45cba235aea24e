//! Lease requests and their answers. A granted lease stays with its holder until it ends, and no
//! number is granted twice.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use health::element::Element;
use judge::check::{Action, Request};
use judge::lease::{LeaseState, Leases, PLANNED_S};

use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginLease, LeaseAnswer, LeaseRequest};

#[derive(Default)]
pub(super) struct Asking {
    asked: u64,
    /// The holder of each granted lease.
    given: BTreeMap<u64, String>,
    broken: BTreeSet<u64>,
}

impl Asking {
    /// Returns a random request. Two in three ask for the lease, and the others end it.
    pub(super) fn next(&mut self, node: &NodeName, chance: &mut fastrand::Rng) -> LeaseRequest {
        self.asked += 1;
        let by = format!("asker {}", self.asked);
        if chance.u8(0..3) == 0 {
            return LeaseRequest::Break {
                of: Element::Node(node.clone()),
                by,
                reason: "enough".to_owned(),
            };
        }
        LeaseRequest::Begin(BeginLease {
            request: Request::of_nodes([node.clone()], Action::Reboot),
            owner: by,
            reason: "new kernel".to_owned(),
            planned_s: PLANNED_S,
            overrides: true,
            waits_for_end: true,
            request_id: String::new(),
            fresh_answers: FreshAnswers::default(),
        })
    }

    pub(super) fn receive(&mut self, answer: &LeaseAnswer) {
        let Some(lease) = answer.lease.as_ref().filter(|_| answer.outcome.is_done()) else {
            return;
        };
        if lease.state == LeaseState::Broken {
            self.broken.insert(lease.number);
            return;
        }
        let before = self.given.insert(lease.number, lease.grant.owner.clone());
        assert_eq!(before, None, "lease {} was given twice", lease.number);
    }

    /// Checks that every granted lease is stored as it was granted. Returns the number of leases.
    pub(super) fn check(&self, seed: u64, kept: &Leases) -> usize {
        let held = kept.current().into_iter();
        let all: BTreeMap<u64, _> = held
            .chain(kept.over())
            .map(|lease| (lease.number, lease))
            .collect();
        for (number, owner) in &self.given {
            let lease = all.get(number);
            assert_eq!(
                lease.map(|lease| &lease.grant.owner),
                Some(owner),
                "seed {seed}: lease {number}"
            );
        }
        for number in &self.broken {
            let state = all.get(number).map(|lease| lease.state);
            assert_eq!(
                state,
                Some(LeaseState::Broken),
                "seed {seed}: lease {number}"
            );
        }
        self.given.len()
    }
}

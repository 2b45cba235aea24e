//! Maintenance requests and their answers. A granted maintenance stays with its holder until it ends, and no
//! number is granted twice.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use health::element::Element;
use judge::check::{Action, Request};
use judge::maintenance::record::{MaintenanceState, Maintenances, PLANNED_S};

use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginMaintenance, MaintenanceAnswer, MaintenanceRequest};

#[derive(Default)]
pub(super) struct Asking {
    asked: u64,
    /// The holder of each granted maintenance.
    given: BTreeMap<u64, String>,
    broken: BTreeSet<u64>,
}

impl Asking {
    /// Returns a random request. Two in three ask for the maintenance, and the others end it.
    pub(super) fn next(
        &mut self,
        node: &NodeName,
        chance: &mut fastrand::Rng,
    ) -> MaintenanceRequest {
        self.asked += 1;
        let by = format!("asker {}", self.asked);
        if chance.u8(0..3) == 0 {
            return MaintenanceRequest::Break {
                of: Element::Node(node.clone()),
                by,
                reason: "enough".to_owned(),
            };
        }
        MaintenanceRequest::Begin(BeginMaintenance {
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

    pub(super) fn receive(&mut self, answer: &MaintenanceAnswer) {
        let Some(maintenance) = answer
            .maintenance
            .as_ref()
            .filter(|_| answer.outcome.is_done())
        else {
            return;
        };
        if maintenance.state == MaintenanceState::Broken {
            self.broken.insert(maintenance.number);
            return;
        }
        let before = self
            .given
            .insert(maintenance.number, maintenance.grant.owner.clone());
        assert_eq!(
            before, None,
            "maintenance {} was given twice",
            maintenance.number
        );
    }

    /// Checks that every granted maintenance is stored as it was granted. Returns the number of maintenances.
    pub(super) fn check(&self, seed: u64, kept: &Maintenances) -> usize {
        let held = kept.current().into_iter();
        let all: BTreeMap<u64, _> = held
            .chain(kept.over())
            .map(|maintenance| (maintenance.number, maintenance))
            .collect();
        for (number, owner) in &self.given {
            let maintenance = all.get(number);
            assert_eq!(
                maintenance.map(|maintenance| &maintenance.grant.owner),
                Some(owner),
                "seed {seed}: maintenance {number}"
            );
        }
        for number in &self.broken {
            let state = all.get(number).map(|maintenance| maintenance.state);
            assert_eq!(
                state,
                Some(MaintenanceState::Broken),
                "seed {seed}: maintenance {number}"
            );
        }
        self.given.len()
    }
}

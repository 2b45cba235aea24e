//! Maintenance helpers for tests.

use std::collections::{BTreeMap, BTreeSet};

use super::record::{
    Grant, Maintenance, MaintenanceStep, MaintenanceTransition, Maintenances, Number,
    ReservedSwitch,
};
use crate::maintenance::recovery::before;
use crate::request::Action;
use crate::testing::{ClusterFixture, name};

/// The transition that grants a reboot maintenance for `node` now.
pub(crate) fn granted(
    fixture: &ClusterFixture,
    number: Number,
    node: &str,
) -> MaintenanceTransition {
    let node = name(node);
    let grant = Grant {
        nodes: BTreeSet::from([node.clone()]),
        switch: None,
        action: Action::Reboot,
        owner: "root@pve-02".to_owned(),
        reason: "new kernel".to_owned(),
        planned_s: 600,
        overrode: None,
        known_objections: BTreeSet::new(),
        waits_for_end: false,
        request_id: String::new(),
        before: BTreeMap::from([(node.clone(), before(&fixture.scene(), &node))]),
    };
    MaintenanceTransition {
        number,
        at_unix_ms: fixture.now.unix_ms,
        step: MaintenanceStep::Granted(Box::new(grant)),
    }
}

pub(crate) fn held(fixture: &ClusterFixture, node: &str) -> Maintenance {
    let mut maintenances = Maintenances::default();
    maintenances.apply(&granted(fixture, 1, node));
    maintenances.current().unwrap().clone()
}

pub(crate) fn take(fixture: &mut ClusterFixture, node: &str) {
    let number = fixture.maintenances.as_ref().unwrap().next_number();
    let step = granted(fixture, number, node);
    fixture.maintenances.as_mut().unwrap().apply(&step);
}

/// Grants a maintenance for `switch` now.
pub(crate) fn take_switch(fixture: &mut ClusterFixture, switch: &str) {
    let number = fixture.maintenances.as_ref().unwrap().next_number();
    let mut step = granted(fixture, number, "pve-01");
    let scene = fixture.scene();
    let switch = ReservedSwitch::find(&scene, switch).unwrap();
    if let MaintenanceStep::Granted(grant) = &mut step.step {
        let nodes = switch.nodes().into_iter().cloned();
        grant.before = nodes
            .map(|node| (node.clone(), before(&scene, &node)))
            .collect();
        grant.nodes.clear();
        grant.owner = "operator anna".to_owned();
        grant.reason = "new firmware".to_owned();
        grant.switch = Some(switch);
    }
    fixture.maintenances.as_mut().unwrap().apply(&step);
}

/// Applies a step to the current maintenance.
pub(crate) fn step(fixture: &mut ClusterFixture, step: MaintenanceStep) {
    let maintenances = fixture.maintenances.as_mut().unwrap();
    let transition = MaintenanceTransition {
        number: maintenances.current().unwrap().number,
        at_unix_ms: fixture.base.now.unix_ms,
        step,
    };
    maintenances.apply(&transition);
}

pub(crate) fn no_go(sentence: &str) -> Option<super::record::OverriddenVerdict> {
    Some(super::record::OverriddenVerdict {
        answer: crate::request::answer::Answer::NoGo,
        sentence: sentence.to_owned(),
    })
}

//! Finds HA services in the error state. The HA manager ignores them until somebody clears the
//! error.

use std::collections::BTreeMap;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::ha::{HaService, ServiceState};
use facts::name::NodeName;
use facts::report::Family;
use facts::shell;
use health::cluster::{FreshNode, witness};
use health::element::Element;
use health::world::ha::witnesses;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-service-error",
    page: include_str!("../../../../../docs/rules/ha-service-error.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The pre-maintenance safety check (the gate) reads HA's state itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the HA error is gone",
});

/// Returns a finding for each HA service in the error state, unless enough witnesses deny it.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut witnesses = witnesses(&nodes);
    if witness::are_unanimous(&nodes, Family::Ha) {
        // One report stands for all.
        witnesses.truncate(1);
    }

    let mut in_error = BTreeMap::new();
    for (node, ha) in &witnesses {
        for (id, service) in ha.services() {
            if service.state == Some(ServiceState::Error) {
                let (_, _, count) = in_error.entry(id).or_insert((node.name(), service, 0));
                *count += 1;
            }
        }
    }

    let mut found = Vec::new();
    for (id, (reader, service, count)) in in_error {
        if witness::is_fault(count, witnesses.len() - count) {
            found.push(service_error_finding(reader, id, service));
        }
    }
    found
}

fn service_error_finding(reader: &NodeName, id: &str, service: &HaService) -> Finding {
    let on = match &service.node {
        Some(node) => format!(" on {node}"),
        None => String::new(),
    };
    let text = Text::new(
        format!("HA has given up on {id}{on}"),
        "it is in state error, and is not restarted or moved any more",
    );

    Finding::new(Severity::Critical, Element::Service(id.to_owned()), text).affects(&service.node)
        .with_evidence(reader, Family::Ha, format!("manager_status: {id} error"))
        .remedy(format!(
            "Find out why it did not start (`journalctl -u pve-ha-lrm`, the task log), fix that, then \
             `{}` and `{}`.",
            shell!("ha-manager set {} --state disabled", id),
            shell!("ha-manager set {} --state started", id)
        ))
        .undo(format!(
            "`{}` leaves it stopped.",
            shell!("ha-manager set {} --state disabled", id)
        ))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::ha::ServiceState;
    use health::cluster::ha_testing::with_ha;

    #[test]
    fn reports_service_in_error_once() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| {
            let manager = value(&mut report.ha).manager.as_mut().unwrap();
            let services = manager.service_status.as_mut().unwrap();
            services.get_mut("vm:101").unwrap().state = Some(ServiceState::Error);
        });
        expect!["critical vm:101: HA has given up on vm:101 on pve-02: it is in state error, and is not restarted or moved any more"].assert_eq(&fixture.sentences(RULE));
    }
}

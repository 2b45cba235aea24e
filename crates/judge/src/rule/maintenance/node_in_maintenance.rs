//! Reports nodes that are under a maintenance lease. Their absence and its consequences are
//! planned.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::lease::Lease;
use crate::rule::Scene;
use crate::rule::outage::corosync_links_of;
use crate::rule_spec::*;
use facts::name::NodeName;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-in-maintenance",
    page: include_str!("../../../../../docs/rules/node-in-maintenance.md"),
    input: RuleInput::Leases,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Plan,
    // The pre-maintenance safety check (the gate) reads the maintenance leases itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the maintenance ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let lease = scene.leases.and_then(|leases| leases.current());
    let Some(lease) = lease.filter(|lease| lease.expects_downtime()) else {
        return Vec::new();
    };

    let nodes = lease.grant.nodes.iter();
    nodes
        .map(|node| maintenance_finding(scene, lease, node))
        .collect()
}

fn maintenance_finding(scene: &Scene<'_>, lease: &Lease, node: &NodeName) -> Finding {
    let text = lease.describe(format!("{node} is in maintenance"), "");
    let links = corosync_links_of(scene, &BTreeSet::from([node.clone()]));

    Finding::new(Severity::Info, Element::Node(node.clone()), text)
        .with_symptoms([])
        .impact(links)
        .impact([Element::Node(node.clone())])
        .delay(Delay::AT_ONCE)
        .remedy("Work on no other node meanwhile. `quorate maintenance list` shows the progress.")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::lease::testing::{step, take};
    use crate::lease::{LeaseState, LeaseStep};
    use crate::rule;
    use crate::testing::{ClusterFixture, name};
    use expect_test::expect;
    use health::element::Element;

    #[test]
    fn reports_maintenance_while_the_lease_is_in_force() {
        let mut fixture = ClusterFixture::with_nodes(3);
        assert!(fixture.found(RULE).is_empty());
        take(&mut fixture, "pve-02");
        expect!["info pve-02: pve-02 is in maintenance: reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(RULE));
        step(&mut fixture, LeaseStep::Departed);
        assert_eq!(fixture.found(RULE), ["info pve-02"]);
    }

    #[test]
    fn withdrawn_lease_does_not_count_as_maintenance() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        let why = "pve-03 left".to_owned();
        step(&mut fixture, LeaseStep::Withdrawn { why });
        let lease = fixture.leases.as_ref().unwrap().current();
        assert_eq!(lease.unwrap().state, LeaseState::Withdrawn);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn maintenance_explains_the_absence_of_its_own_node_only() {
        let mut fixture = ClusterFixture::with_nodes(5);
        take(&mut fixture, "pve-02");
        fixture.leave(2).leave(4);
        let found = rule::findings(&fixture.scene());
        let planned = found.iter().find(|found| found.rule == RULE).unwrap();
        let explained: Vec<&Element> = found
            .iter()
            .filter(|other| planned.explains(other))
            .map(|other| &other.subject)
            .collect();
        assert!(
            explained.contains(&&Element::Node(name("pve-02"))),
            "{explained:?}"
        );
        assert!(
            !explained.contains(&&Element::Node(name("pve-04"))),
            "{explained:?}"
        );
    }
}

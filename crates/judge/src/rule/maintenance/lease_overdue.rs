//! Reports a maintenance that takes longer than planned. Its lease still blocks everybody else.

use crate::finding::{Finding, Severity};
use crate::lease::LeaseState;
use crate::rule::Scene;
use crate::rule::outage::corosync_links_of;
use crate::rule_spec::*;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "lease-overdue",
    page: include_str!("../../../../../docs/rules/lease-overdue.md"),
    input: RuleInput::Leases,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Plan,
    // The pre-maintenance safety check (the gate) reads the maintenance leases itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the overdue maintenance ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let lease = scene.leases.and_then(|leases| leases.current());
    let Some(lease) = lease.filter(|lease| lease.is_overdue && lease.state != LeaseState::Settled)
    else {
        return Vec::new();
    };

    let names = lease.names();
    let text = lease.describe(
        format!("the maintenance of {names} takes longer than planned"),
        "it blocks other maintenance",
    );

    // This finding also explains the absence of the nodes in maintenance, so that it is not
    // reported separately.
    let nodes = lease.grant.nodes.iter().cloned().map(Element::Node);
    let found = Finding::new(Severity::Warning, Element::Cluster, text).affects(&lease.grant.nodes)
        .with_symptoms([])
        .impact(corosync_links_of(scene, &lease.grant.nodes))
        .impact(nodes)
        .delay(Delay::AT_ONCE)
        .remedy(format!(
            "`quorate maintenance list` shows what is missing. If nobody works on it any more, end it \
             by force: `{}`.",
            lease.break_command()
        ));
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::lease::LeaseStep;
    use crate::lease::testing::{step, take};
    use crate::testing::ClusterFixture;
    use expect_test::expect;

    #[test]
    fn reports_overdue_lease() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        assert!(fixture.found(RULE).is_empty());
        step(&mut fixture, LeaseStep::Overdue);
        expect!["warning the cluster: the maintenance of pve-02 takes longer than planned: it blocks other maintenance; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(RULE));
    }
}

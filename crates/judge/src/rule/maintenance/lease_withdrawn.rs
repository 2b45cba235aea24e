//! Reports a maintenance lease that was withdrawn because the work is no longer safe. Its nodes are
//! still up and must stay up.

use crate::finding::{Finding, Severity};
use crate::lease::LeaseState;
use crate::rule::Scene;
use crate::rule_spec::*;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "lease-withdrawn",
    page: include_str!("../../../../../docs/rules/lease-withdrawn.md"),
    input: RuleInput::Leases,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The pre-maintenance safety check (the gate) reads the maintenance leases itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the withdrawn maintenance ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let lease = scene.leases.and_then(|leases| leases.current());
    let Some(lease) = lease.filter(|lease| lease.state == LeaseState::Withdrawn) else {
        return Vec::new();
    };

    let names = lease.names();
    let text = lease.describe(
        format!("it is no longer safe to take {names} down"),
        &lease.withdrawn_because,
    );
    let found = Finding::new(Severity::Warning, Element::Cluster, text)
        .affects(&lease.grant.nodes)
        .identified_by(u32::try_from(lease.number))
        .with_symptoms([])
        .delay(Delay::AT_ONCE)
        .remedy(format!(
            "Tell its owner now. Run `{}`, fix the problem, and begin again.",
            lease.end_command()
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
    fn reports_withdrawn_lease() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        assert!(fixture.found(RULE).is_empty());
        let why = "pve-03 is already down or cut off; this would be the second node".to_owned();
        step(&mut fixture, LeaseStep::Withdrawn { why });
        expect!["warning the cluster: it is no longer safe to take pve-02 down: pve-03 is already down or cut off; this would be the second node; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(RULE));
    }
}

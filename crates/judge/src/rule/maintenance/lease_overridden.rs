//! Reports a maintenance lease that was taken by force, against the safety check's verdict, so that
//! everybody involved knows.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "lease-overridden",
    page: include_str!("../../../../../docs/rules/lease-overridden.md"),
    input: RuleInput::Leases,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The pre-maintenance safety check (the gate) reads the maintenance leases itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the forced maintenance ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(lease) = scene.leases.and_then(|leases| leases.current()) else {
        return Vec::new();
    };
    let Some(verdict) = &lease.grant.overrode else {
        return Vec::new();
    };

    let text = lease.describe(
        format!(
            "maintenance of {} was forced against the verdict",
            lease.names()
        ),
        &verdict.sentence,
    );
    let found = Finding::new(Severity::Warning, Element::Cluster, text)
        .affects(&lease.grant.nodes)
        .identified_by(u32::try_from(lease.number))
        .with_symptoms([])
        .delay(Delay::AT_ONCE)
        .remedy(format!(
            "Ask its owner if this is intended. If nothing was done yet, `{}` ends it.",
            lease.end_command().words("--not-rebooted")
        ));
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::lease::testing::{granted, take};
    use crate::lease::{LeaseStep, Leases};
    use crate::testing::ClusterFixture;
    use expect_test::expect;

    #[test]
    fn reports_forced_lease_while_it_is_held() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        assert!(fixture.found(RULE).is_empty());
        let mut taken = granted(&fixture, 1, "pve-02");
        let LeaseStep::Granted(grant) = &mut taken.step else {
            panic!("it is a grant");
        };
        grant.overrode = crate::lease::testing::no_go("NO-GO - do not reboot pve-02: 1 of 3 votes");
        let mut leases = Leases::default();
        leases.apply(&taken);
        fixture.leases = Some(leases);
        expect!["warning the cluster: maintenance of pve-02 was forced against the verdict: NO-GO - do not reboot pve-02: 1 of 3 votes; reserved for a reboot despite NO-GO, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(RULE));
    }
}

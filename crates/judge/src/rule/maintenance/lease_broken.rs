//! Reports a maintenance lease that was ended by force. Its holder may still be working, and
//! nothing blocks other maintenance any more.

use crate::finding::{Finding, Severity};
use crate::lease::LeaseState;
use crate::rule::Scene;
use crate::rule_spec::*;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "lease-broken",
    page: include_str!("../../../../../docs/rules/lease-broken.md"),
    input: RuleInput::Leases,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    gate: GateEffect::Note(ReasonKind::Fault),
    acceptable: false,
    recovery: "the warning about `maintenance break` expired",
});

/// How long a lease that was ended by force is reported. The list of leases keeps the record
/// permanently.
const REPORTED_FOR_MS: i64 = 600_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(lease) = scene.leases.and_then(|leases| leases.over().next_back()) else {
        return Vec::new();
    };
    let age_ms = scene.now.unix_ms.saturating_sub(lease.since_unix_ms);
    if lease.state != LeaseState::Broken || age_ms >= REPORTED_FOR_MS {
        return Vec::new();
    }

    let text = lease.describe(
        format!("the maintenance of {} was ended by force", lease.names()),
        "",
    );
    let found = Finding::new(Severity::Warning, Element::Cluster, text)
        .affects(&lease.grant.nodes)
        .identified_by(u32::try_from(lease.number))
        .with_symptoms([])
        .delay(Delay::AT_ONCE)
        .remedy(format!(
            "Make sure that its owner has stopped working on {}: others can begin maintenance now.",
            lease.names()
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
    fn reports_broken_lease_for_ten_minutes() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        let (by, reason) = ("anna".to_owned(), "ben went home".to_owned());
        step(&mut fixture, LeaseStep::Broken { by, reason });
        expect!["warning the cluster: the maintenance of pve-02 was ended by force: reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel); ended by force by anna (ben went home)"].assert_eq(&fixture.sentences(RULE));
        fixture.advance_s(600);
        assert!(fixture.found(RULE).is_empty());
    }
}

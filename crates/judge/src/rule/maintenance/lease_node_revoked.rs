//! Reports a lease whose node was revoked. A thief may have taken the lease. It keeps blocking,
//! because the node may really be down.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use facts::name::enumerated;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "lease-node-revoked",
    page: include_str!("../../../../../docs/rules/lease-node-revoked.md"),
    input: RuleInput::Leases,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The gate reads the leases itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the maintenance of the revoked node ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let Some(lease) = scene.leases.and_then(|leases| leases.current()) else {
        return Vec::new();
    };

    let revoked = scene
        .cluster
        .identities
        .revoked_since(&lease.grant.nodes, lease.began_unix_ms);
    if revoked.is_empty() {
        return Vec::new();
    }

    let text = lease.describe(
        format!("{} was revoked during its maintenance", enumerated(revoked)),
        "other maintenance stays blocked",
    );
    let found = Finding::new(Severity::Warning, Element::Cluster, text)
        .affects(&lease.grant.nodes)
        .with_symptoms([])
        .delay(Delay::AT_ONCE)
        .remedy(lease.break_advice());
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::lease::testing::take;
    use crate::testing::{ClusterFixture, name};
    use expect_test::expect;

    fn revoke(fixture: &mut ClusterFixture, node: &str) {
        let revoked = &mut fixture.base.cluster.identities.records.revoked_unix_ms;
        revoked.insert(name(node), fixture.base.now.unix_ms);
    }

    #[test]
    fn reports_lease_of_revoked_node() {
        let mut fixture = ClusterFixture::with_nodes(3);
        take(&mut fixture, "pve-02");
        revoke(&mut fixture, "pve-03");
        assert!(fixture.found(RULE).is_empty());
        revoke(&mut fixture, "pve-02");
        expect!["warning the cluster: pve-02 was revoked during its maintenance: other maintenance stays blocked; reserved for a reboot, planned 2027-01-15 08:00 to 08:10 UTC; begun by root@pve-02 (new kernel)"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_revocation_before_the_lease() {
        let mut fixture = ClusterFixture::with_nodes(3);
        revoke(&mut fixture, "pve-02");
        fixture.advance_s(11);
        take(&mut fixture, "pve-02");
        assert!(fixture.found(RULE).is_empty());
    }
}

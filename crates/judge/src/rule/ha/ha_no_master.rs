//! Finds a cluster without an HA master. Services still show as started, but nothing moves, starts
//! or recovers them.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::world::ha::{fault, lacks_master};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-no-master",
    page: include_str!("../../../../../docs/rules/ha-no-master.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The pre-maintenance safety check (the gate) reads HA's state itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "HA has a master again",
});

/// The time that another node gets to become HA master. After a crash of the master, or a power cut
/// of all nodes, the old lock first has to expire, which takes two minutes.
const TAKEN_OVER_WITHIN_MS: u64 = 180_000;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some(reader) = fault(&nodes, |ha| ha.has_services() && lacks_master(&nodes, ha)) else {
        return Vec::new();
    };

    let text = Text::new(
        "no HA manager leads the cluster",
        "guests are not recovered when a node fails",
    );
    let found = Finding::new(Severity::Critical, Element::Cluster, text).affects(scene.cluster.nodes.keys())
        .delay(Delay::timer(TAKEN_OVER_WITHIN_MS))
        .ends_with(Element::Ha)
        .with_evidence(reader, Family::Ha, "manager_status is no longer updated")
        .remedy(
            "`systemctl restart pve-ha-crm` on one node after the other, until `ha-manager status` shows an active master.",
        );
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use health::cluster::ha_testing::with_ha;

    #[test]
    fn reports_stale_manager_status_only_with_services() {
        let mut fixture = ClusterFixture::with_nodes(3);
        let grow_old = |fixture: &mut ClusterFixture| {
            fixture.edit_all(|_, report| {
                let manager = value(&mut report.ha).manager.as_mut().unwrap();
                manager.is_old = Some(true);
            });
        };
        with_ha(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        grow_old(&mut fixture);
        expect!["critical the cluster: no HA manager leads the cluster: guests are not recovered when a node fails"].assert_eq(&fixture.sentences(RULE));
        fixture.edit_all(|_, report| {
            let manager = value(&mut report.ha).manager.as_mut().unwrap();
            manager.service_status = Some([].into());
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

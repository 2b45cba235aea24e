//! Reports that HA is disarmed (fencing and failover are switched off) in the whole cluster. It is
//! easy to forget to switch it on again.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::world::ha::fault;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-disarmed",
    page: include_str!("../../../../../docs/rules/ha-disarmed.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // The pre-maintenance safety check (the gate) reads HA's state itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "HA is armed again",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let Some(reader) = fault(&nodes, |ha| ha.has_services() && ha.is_disarmed()) else {
        return Vec::new();
    };

    let text = Text::new("HA is disarmed", "no guest is recovered when a node fails");
    let found = Finding::new(Severity::Warning, Element::Cluster, text)
        .affects(scene.cluster.nodes.keys())
        .ends_with(Element::Ha)
        .with_evidence(reader, Family::Ha, "manager_status: disarm")
        .remedy("`ha-manager crm-command arm-ha`")
        .undo("`ha-manager crm-command disarm-ha freeze`");
    vec![found]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::ha::{Disarm, FencingState};
    use health::cluster::ha_testing::with_ha;

    #[test]
    fn reports_disarmed_cluster() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|_, report| {
            let manager = value(&mut report.ha).manager.as_mut().unwrap();
            manager.disarm = Some(Disarm {
                mode: Some("freeze".to_owned()),
                state: Some(FencingState::Disarmed),
            });
        });
        expect!["warning the cluster: HA is disarmed: no guest is recovered when a node fails"]
            .assert_eq(&fixture.sentences(RULE));
    }
}

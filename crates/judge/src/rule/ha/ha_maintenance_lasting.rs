//! Finds HA left disarmed, or a node left in HA maintenance mode, for suspiciously long although
//! nobody holds a maintenance lease.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::report::Family;
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::ha::best;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "ha-maintenance-lasting",
    page: include_str!("../../../../../docs/rules/ha-maintenance-lasting.md"),
    input: RuleInput::Quorate,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // The pre-maintenance safety check (the gate) reads HA's state itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "HA's maintenance mode has ended",
});

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    // If the collector did not see the state begin, its duration counts from when it was first
    // seen.
    let Some((reader, _)) = best(&nodes) else {
        return Vec::new();
    };
    let Some(past) = nodes
        .iter()
        .find(|node| node.name() == reader)
        .map(|node| &node.node.past)
    else {
        return Vec::new();
    };
    let limit_ms = u64::from(scene.thresholds.maintenance_without_lease_s) * 1_000;
    let lasts = |since_ms: &u64| {
        let ms = scene.now.mono_ms.saturating_sub(*since_ms);
        (ms > limit_ms).then_some(ms / 60_000)
    };
    let disarmed = past
        .disarmed_since_ms
        .as_ref()
        .and_then(lasts)
        .map(|minutes| {
            let text = Text::new(
                format!("HA has been disarmed in the whole cluster for {minutes} min"),
                "no guest is recovered if its node dies",
            );
            Finding::new(Severity::Warning, Element::Cluster, text)
                .affects(scene.cluster.nodes.keys())
                .seen_in(reader, Family::Ha, "manager_status: disarm")
                .remedy("When the work is done, run `ha-manager crm-command arm-ha`.")
                .undo("`ha-manager crm-command disarm-ha freeze`")
        });
    let in_maintenance = past
        .maintenance_since_ms
        .iter()
        .filter_map(|(name, since_ms)| {
            let text = Text::new(
                format!(
                    "{name} has been in HA maintenance for {} min",
                    lasts(since_ms)?
                ),
                "it takes no HA services",
            );
            let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
                .seen_in(
                    reader,
                    Family::Ha,
                    format!("manager_status: {name} maintenance"),
                )
                .remedy(format!(
                    "When the work is done, run `{}`. A reboot does not end it.",
                    shell!("ha-manager crm-command node-maintenance disable {}", name)
                ))
                .undo(format!(
                    "`{}`",
                    shell!("ha-manager crm-command node-maintenance enable {}", name)
                ));
            Some(found)
        });
    disarmed.into_iter().chain(in_maintenance).collect()
}

/// Whether the state is still there. Its duration starts again when the collector restarts, or when
/// another node becomes the witness.
pub(crate) fn may_persist(scene: &Scene<'_>, subject: &Element) -> bool {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let reader = best(&nodes).and_then(|(name, _)| scene.cluster.nodes.get(name));
    reader.is_some_and(|node| match subject {
        Element::Node(name) => node.past.maintenance_since_ms.contains_key(name),
        _ => node.past.disarmed_since_ms.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name, value};
    use expect_test::expect;
    use facts::ha::{Disarm, FencingState, HaNodeState};
    use health::cluster::ha_testing::with_ha;

    #[test]
    fn reports_maintenance_after_an_hour() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        let state = |fixture: &mut ClusterFixture, state: HaNodeState| {
            fixture.edit_all(|_, report| {
                let manager = value(&mut report.ha).manager.as_mut().unwrap();
                manager.node_status.insert(name("pve-02"), state.clone());
            });
        };
        state(&mut fixture, HaNodeState::Maintenance);
        fixture.advance_s(3_600);
        assert!(fixture.found(RULE).is_empty());
        let subject = super::Element::Node(name("pve-02"));
        assert!(super::may_persist(&fixture.scene(), &subject));
        fixture.advance_s(60);
        expect![
            "warning pve-02: pve-02 has been in HA maintenance for 61 min: it takes no HA services"
        ]
        .assert_eq(&fixture.sentences(RULE));
        state(&mut fixture, HaNodeState::Online);
        assert!(!super::may_persist(&fixture.scene(), &subject));
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn reports_disarmed_cluster_after_an_hour() {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        fixture.edit_all(|_, report| {
            value(&mut report.ha).manager.as_mut().unwrap().disarm = Some(Disarm {
                state: Some(FencingState::Disarmed),
                ..Disarm::default()
            });
        });
        assert!(fixture.found(RULE).is_empty());
        assert!(super::may_persist(
            &fixture.scene(),
            &super::Element::Cluster
        ));
        fixture.advance_s(7_200);
        expect!["warning the cluster: HA has been disarmed in the whole cluster for 120 min: no guest is recovered if its node dies"].assert_eq(&fixture.sentences(RULE));
    }
}

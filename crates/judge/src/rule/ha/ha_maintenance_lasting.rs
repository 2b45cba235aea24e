//! Finds a node that was left in HA maintenance mode for suspiciously long, although nobody holds a
//! maintenance lease.

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::NodeName;
use facts::report::Family;
use facts::shell;
use health::cluster::{FreshNode, Node};
use health::element::Element;
use health::world::ha::majority_view;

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
    let Some(witness) = ha_witness(scene) else {
        return Vec::new();
    };

    let mut found = Vec::new();
    for (name, since_ms) in &witness.past.maintenance_since_ms {
        if let Some(minutes) = minutes_if_too_long(scene, *since_ms) {
            found.push(ha_maintenance_finding(name, &witness.name, minutes));
        }
    }
    found
}

/// Whether the node is still in HA maintenance. The finding can vanish earlier, because its
/// timer restarts with the collector or another witness.
pub(crate) fn may_persist(scene: &Scene<'_>, subject: &Element) -> bool {
    let (Some(witness), Element::Node(name)) = (ha_witness(scene), subject) else {
        return false;
    };
    witness.past.maintenance_since_ms.contains_key(name)
}

/// Returns the node whose report of HA counts.
fn ha_witness<'a>(scene: &Scene<'a>) -> Option<&'a Node> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let (name, _) = majority_view(&nodes)?;
    Some(scene.node(name)?.node)
}

/// Returns the minutes since `since_ms`, if they exceed the limit for maintenance without a lease.
fn minutes_if_too_long(scene: &Scene<'_>, since_ms: u64) -> Option<u64> {
    let limit_ms = u64::from(scene.thresholds.maintenance_without_lease_s) * 1_000;
    let duration_ms = scene.now.mono_ms.saturating_sub(since_ms);
    (duration_ms > limit_ms).then_some(duration_ms / 60_000)
}

fn ha_maintenance_finding(name: &NodeName, witness: &NodeName, minutes: u64) -> Finding {
    let text = Text::new(
        format!("{name} has been in HA maintenance for {minutes} min"),
        "it takes no HA services",
    );
    let words = format!("manager_status: {name} maintenance");

    Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .with_evidence(witness, Family::Ha, words)
        .remedy(format!(
            "When the work is done, run `{}`. A reboot does not end it.",
            shell!("ha-manager crm-command node-maintenance disable {}", name)
        ))
        .undo(format!(
            "`{}`",
            shell!("ha-manager crm-command node-maintenance enable {}", name)
        ))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, name, value};
    use expect_test::expect;
    use facts::ha::HaNodeState;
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
}

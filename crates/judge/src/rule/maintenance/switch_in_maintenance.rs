//! Reports a switch that is under a maintenance lease. Its outage and the consequences are planned.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::lease::LeasedSwitch;
use crate::rule::Scene;
use crate::rule::network::switch_down::lost_with_ports;
use crate::rule_spec::*;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "switch-in-maintenance",
    page: include_str!("../../../../../docs/rules/switch-in-maintenance.md"),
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
    let Some(switch) = &lease.grant.switch else {
        return Vec::new();
    };

    let text = lease.describe(format!("{} is in maintenance", lease.names()), "");
    let found = Finding::new(Severity::Info, lease.subject(), text)
        .with_symptoms([])
        .impact(losses(scene, switch))
        .delay(Delay::AT_ONCE)
        .remedy(
            "Do not reboot a node or touch another switch meanwhile. `quorate maintenance list` says what is not back yet.",
        );
    vec![found]
}

/// Returns the switch, its ports, and everything that depends only on them. Nodes are not included:
/// a silent node is never part of the plan.
pub(crate) fn losses(scene: &Scene<'_>, switch: &LeasedSwitch) -> BTreeSet<Element> {
    let mut lost = BTreeSet::from([Element::Switch(switch.name.clone())]);
    for name in switch.nodes() {
        let Some(node) = scene.node(name) else {
            continue;
        };
        let ports = switch.ports.iter().filter(|(owner, _)| owner == name);
        lost.extend(lost_with_ports(&node, ports.map(|(_, iface)| iface)));
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::{RULE, RuleId};
    use crate::finding::Finding;
    use crate::lease::testing::take_switch;
    use crate::rule;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use health::cluster::ConnectionState;

    fn is_planned(fixture: &ClusterFixture, rule: RuleId) -> bool {
        let found = rule::findings(&fixture.scene());
        let named = |name: RuleId| -> Vec<Finding> {
            let found = found.iter().filter(|found| found.rule == name);
            found.cloned().collect()
        };
        let (plan, others) = (named(RULE), named(rule));
        assert!(!others.is_empty(), "{rule} finds nothing");
        others.iter().all(|other| plan[0].explains(other))
    }

    fn goes_dark(fixture: &mut ClusterFixture) {
        fixture.edit_all(|_, report| {
            for place in [1, 2] {
                value(&mut report.links)[place].carrier = Some(false);
            }
        });
    }

    #[test]
    fn lease_explains_the_switch_outage() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        take_switch(&mut fixture, "sw-b");
        expect!["info switch sw-b: switch sw-b is in maintenance: reserved, planned 2027-01-15 08:00 to 08:10 UTC; begun by operator anna (new firmware)"].assert_eq(&fixture.sentences(RULE));
        goes_dark(&mut fixture);
        assert!(is_planned(
            &fixture,
            crate::rule::network::switch_down::RULE
        ));
    }

    #[test]
    fn lease_does_not_explain_a_silent_node() {
        let mut fixture = ClusterFixture::healthy();
        take_switch(&mut fixture, "sw-b");
        goes_dark(&mut fixture);
        fixture.connection("pve-04", ConnectionState::Silent);
        assert!(!is_planned(
            &fixture,
            crate::rule::network::switch_down::RULE
        ));
    }
}

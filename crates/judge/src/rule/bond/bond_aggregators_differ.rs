//! Finds LACP bonds whose ports are up but in different aggregators. Only one aggregator carries
//! traffic; the others are idle.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::Bond;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::lacp;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-aggregators-differ",
    page: include_str!("../../../../../docs/rules/bond-aggregators-differ.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "all ports are in one aggregator again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter(|bond| lacp::is_lacp(bond))
        .filter_map(|bond| split_aggregators_finding(node, bond))
        .collect()
}

fn split_aggregators_finding(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let outside = lacp::outside_aggregator(bond);
    // Ports with different partners or speeds cannot share an aggregator. Both cases have their own
    // rule.
    if outside.is_empty() || lacp::partners(bond).len() > 1 || !lacp::slower_ports(bond).is_empty()
    {
        return None;
    }

    let name = node.name();
    let text = Text::new(
        format!(
            "{} of {} of {name} {} not in the active aggregator",
            lacp::names(&outside),
            bond.name,
            if outside.len() == 1 { "is" } else { "are" }
        ),
        "up and answered by the same switch, but without traffic",
    );

    let mut found = Finding::new(Severity::Warning, Element::Iface(name.clone(), bond.name.clone()), text)
        .with_symptoms(lacp::elements(name, &outside))
        .remedy(format!(
            "Check the switch: the ports of {} must be in the same LACP group there, with the same key.",
            bond.name
        ))
        .undo("Put the switch ports back into their old groups.");
    for port in lacp::up(bond) {
        found = found.with_evidence(name, Family::Bonds, lacp::describe_aggregator(port));
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::bond::MiiStatus;

    #[test]
    fn reports_port_outside_the_active_aggregator() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.slaves[1].aggregator_id = Some(2);
            bond.lacp.as_mut().unwrap().active_aggregator = Some(2);
        });
        expect!["warning pve-03/bond0: eno1 of bond0 of pve-03 is not in the active aggregator: up and answered by the same switch, but without traffic"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_down_slower_and_unknown_ports() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.aggregator_id = Some(2);
            port.mii_status = Some(MiiStatus::Down);
        });
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.mii_status = Some(MiiStatus::Up);
            port.speed_mbps = Some(100);
        });
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.speed_mbps = Some(10_000);
            port.aggregator_id = None;
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds LACP bonds whose ports have different partners. Either a cable is in the wrong switch, or
//! two switches do not work as one MLAG pair.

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
    name: "bond-partners-differ",
    page: include_str!("../../../../../docs/rules/bond-partners-differ.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "all ports have one LACP partner again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter(|bond| lacp::is_lacp(bond))
        .filter_map(|bond| several_partners_finding(node, bond))
        .collect()
}

fn several_partners_finding(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let partners = lacp::partners(bond);
    if partners.len() < 2 {
        return None;
    }

    let name = node.name();
    let descriptions = partners
        .iter()
        .map(|(partner, ports)| format!("{} {partner}", lacp::names(ports)));
    let text = Text::new(
        format!(
            "the ports of {} of {name} hear {} different LACP systems",
            bond.name,
            partners.len()
        ),
        format!(
            "only one of them carries traffic ({})",
            descriptions.collect::<Vec<_>>().join("; ")
        ),
    );

    let subject = Element::Iface(name.clone(), bond.name.clone());
    let idle = lacp::elements(name, &lacp::outside_aggregator(bond));
    let mut found = Finding::new(Severity::Warning, subject.clone(), text)
        .with_symptoms(idle.iter().cloned().chain([subject]))
        .impact(idle)
        .remedy(
            "Check if a cable is in the wrong switch. If the switches are an MLAG pair, check their peer link: without \
             it each uses its own LACP id.",
        );

    for (partner, ports) in &partners {
        for port in ports {
            found = found.with_evidence(
                name,
                Family::Bonds,
                format!("{}: partner {partner}", port.name),
            );
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, mac, value};
    use expect_test::expect;

    #[test]
    fn reports_two_lacp_partners() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].partner_mac = Some(mac("02:99:00:00:00:01"));
        });
        expect!["warning pve-03/bond0: the ports of bond0 of pve-03 hear 2 different LACP systems: only one of them carries traffic (eno1 02:1c:73:aa:01:00; eno2 02:99:00:00:00:01)"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_port_without_a_partner() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].partner_mac = Some(mac("00:00:00:00:00:00"));
        });
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].partner_mac = None
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds bonds that run with some ports down. The next port failure reduces them further, or takes
//! them down.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::link::port_down;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::Bond;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::lacp;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-degraded",
    page: include_str!("../../../../../docs/rules/bond-degraded.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "all ports are up again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter_map(|bond| degraded_bond_finding(node, bond))
        .collect()
}

/// Reports a bond with some ports down but not all, unless `port-down` reports them as direct
/// cables to other nodes.
fn degraded_bond_finding(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let down = lacp::down(bond);
    let ports = Vec::from_iter(down.iter().map(|(port, _)| *port));
    let (all, left) = (bond.slaves.len(), bond.slaves.len() - ports.len());
    let are_direct_cables = ports
        .iter()
        .all(|port| port_down::is_direct_cable(node, &port.name));
    if left == 0 || are_direct_cables {
        return None;
    }

    let name = node.name();
    let names = lacp::names(&ports);
    let text = Text::new(
        format!("{} of {name} runs on {left} of {all} ports", bond.name),
        format!(
            "{names} {} down",
            if ports.len() == 1 { "is" } else { "are" }
        ),
    );
    let remedy = format!(
        "Check the cable and the switch port of {names} on {name}; `{}` says whether there is a link.",
        shell!("ethtool {}", ports.first()?.name)
    );

    let subject = Element::Iface(name.clone(), bond.name.clone());
    let mut found = Finding::new(Severity::Warning, subject, text)
        .with_symptoms(lacp::elements(name, &ports))
        .remedy(remedy);
    for (port, status) in down {
        found = found.with_evidence(
            name,
            Family::Bonds,
            format!("{}: MII status {status}", port.name),
        );
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::bond::MiiStatus;

    #[test]
    fn bond_with_one_port_down_is_reported() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].mii_status = Some(MiiStatus::Down);
        });
        expect!["warning pve-03/bond0: bond0 of pve-03 runs on 1 of 2 ports: eno2 is down"]
            .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_healthy_and_dead_bonds() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            for port in &mut value(&mut report.bonds)[0].slaves {
                port.mii_status = Some(MiiStatus::Down);
            }
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_a_silent_node() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].mii_status = Some(MiiStatus::Down);
        });
        fixture.connection("pve-03", health::cluster::ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds bonds that carry no traffic because none of their ports is up.
//!
//! The kernel keeps `MII Status: up` for a bond that was taken down by hand, so the rule checks the
//! ports, not the bond.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::link::port_down;
use crate::rule::network::stack;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::Bond;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::port::Signal;
use health::state::{impact, lacp};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-no-active-port",
    page: include_str!("../../../../../docs/rules/bond-no-active-port.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the bond has an active port again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter_map(|bond| no_active_port_finding(node, bond))
        .collect()
}

fn no_active_port_finding(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let ports = &bond.slaves;
    if ports
        .iter()
        .any(|port| Signal::in_bond(port) != Signal::NoCarrier)
    {
        return None;
    }
    if !ports.is_empty()
        && ports
            .iter()
            .all(|port| port_down::is_direct_cable(node, &port.name))
    {
        return None;
    }

    let name = node.name();
    let subject = Element::Iface(name.clone(), bond.name.clone());
    let mut found = Finding::new(
        Severity::Critical,
        subject,
        describe_bond_outage(node, bond),
    )
    .impact(impact::of_interface(node, &bond.name))
    .remedy(format!(
        "Check the cables and switch ports of {}: `{}` on {name} says which ports have carrier.",
        bond.name,
        shell!("ip -s link show master {}", bond.name)
    ));

    if !ports.is_empty() {
        found = found.with_symptoms(lacp::elements(name, &Vec::from_iter(ports)));
    }
    for port in ports {
        let words = format!("{}: MII status down", port.name);
        found = found.with_evidence(name, Family::Bonds, words);
    }
    Some(found)
}

fn describe_bond_outage(node: &FreshNode<'_>, bond: &Bond) -> Text {
    let name = node.name();
    let headline = match bond.slaves.len() {
        0 => format!("{} of {name} has no port at all", bond.name),
        1 => format!("the only port of {} of {name} is down", bond.name),
        count => format!("all {count} ports of {} of {name} are down", bond.name),
    };

    let graph = node.cluster.graph(node.now);
    let ports = Vec::from_iter(bond.slaves.iter().map(|port| &port.name));
    let damage = stack::Damage::of_ports(&graph, name, &ports).describe();
    if damage.is_empty() {
        Text::new(headline, "no traffic passes")
    } else {
        Text::new(headline, damage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::bond::MiiStatus;

    #[test]
    fn reports_bond_with_all_ports_down_despite_status_up() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            for port in &mut value(&mut report.bonds)[0].slaves {
                port.mii_status = Some(MiiStatus::Down);
            }
        });
        expect![
            "critical pve-03/bond0: all 2 ports of bond0 of pve-03 are down: no path to the management network and the collector, corosync link 0 is down"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn port_in_unknown_state_does_not_count_as_down() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let ports = &mut value(&mut report.bonds)[0].slaves;
            ports[0].mii_status = Some(MiiStatus::Down);
            ports[1].mii_status = None;
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

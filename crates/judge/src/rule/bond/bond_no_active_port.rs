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
use health::state::impact;
use health::state::port::Signal;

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
    bonds.filter_map(|bond| dead(node, bond)).collect()
}

fn dead(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let all_down = bond
        .slaves
        .iter()
        .all(|port| Signal::in_bond(port) == Signal::NoCarrier);
    let is_cable = |port: &facts::bond::BondPort| port_down::is_cable(node, &port.name);
    if !all_down || (!bond.slaves.is_empty() && bond.slaves.iter().all(is_cable)) {
        return None;
    }
    let name = node.name();
    let subject = Element::Iface(name.clone(), bond.name.clone());
    let graph = node.cluster.graph(node.now);
    let ports = Vec::from_iter(bond.slaves.iter().map(|port| &port.name));
    let damage = Some(stack::Damage::of_ports(&graph, name, &ports).describe());
    let damage = damage
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| "no traffic passes".to_owned());
    let text = match bond.slaves.len() {
        0 => Text::new(
            format!("{} of {name} has no port at all", bond.name),
            damage,
        ),
        1 => Text::new(
            format!("the only port of {} of {name} is down", bond.name),
            damage,
        ),
        ports => Text::new(
            format!("all {ports} ports of {} of {name} are down", bond.name),
            damage,
        ),
    };
    let ports = bond
        .slaves
        .iter()
        .map(|port| Element::Iface(name.clone(), port.name.clone()));
    let mut symptoms: Vec<Element> = ports.collect();
    if symptoms.is_empty() {
        symptoms.push(subject.clone());
    }
    let found = Finding::new(Severity::Critical, subject, text)
        .is_loss_of(symptoms)
        .takes(impact::of_interface(node, &bond.name))
        .remedy(format!(
            "Check the cables and switch ports of {}: `{}` on {name} says which ports have carrier.",
            bond.name,
            shell!("ip -s link show master {}", bond.name)
        ));
    let words = |found: Finding, port: &facts::bond::BondPort| {
        found.seen_in(
            name,
            Family::Bonds,
            format!("{}: MII status down", port.name),
        )
    };
    Some(bond.slaves.iter().fold(found, words))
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

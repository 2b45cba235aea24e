//! Finds bonds that run with some ports down. The next port failure reduces them further, or takes
//! them down.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::link::port_down;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondPort, MiiStatus};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;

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
    bonds.filter_map(|bond| degraded(node, bond)).collect()
}

fn degraded(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let is_down = |port: &&BondPort| {
        port.mii_status
            .as_ref()
            .is_some_and(|is| *is != MiiStatus::Up)
    };
    let down: Vec<&BondPort> = bond.slaves.iter().filter(is_down).collect();
    let left = bond.slaves.len() - down.len();
    if left == 0
        || down
            .iter()
            .all(|port| port_down::is_cable(node, &port.name))
    {
        return None;
    }
    let name = node.name();
    let names: Vec<&str> = down.iter().map(|port| port.name.as_str()).collect();
    let text = Text::new(
        format!(
            "{} of {name} runs on {left} of {} ports",
            bond.name,
            bond.slaves.len()
        ),
        format!(
            "{} {} down",
            names.join(", "),
            if down.len() == 1 { "is" } else { "are" }
        ),
    );
    let lost = down
        .iter()
        .map(|port| Element::Iface(name.clone(), port.name.clone()));
    let found = Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), bond.name.clone()),
        text,
    )
    .is_loss_of(lost)
    .remedy(format!(
        "Check the cable and the switch port of {} on {name}; `{}` says whether there is a link.",
        names.join(", "),
        shell!("ethtool {}", names.first().unwrap_or(&""))
    ));
    let words = |found: Finding, port: &&BondPort| {
        let status = port
            .mii_status
            .as_ref()
            .map_or("unknown", |status| status.as_str());
        found.seen_in(
            name,
            Family::Bonds,
            format!("{}: MII status {status}", port.name),
        )
    };
    Some(down.iter().fold(found, words))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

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
        fixture.hearing("pve-03", health::fleet::Hearing::Silent);
        assert!(fixture.found(RULE).is_empty());
    }
}

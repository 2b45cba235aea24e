//! Finds bonds without link monitoring. With `miimon 0` and no ARP targets, a dead port stays in
//! use.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::Bond;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-no-monitoring",
    page: include_str!("../../../../../docs/rules/bond-no-monitoring.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    // Without monitoring the bond does not fail over.
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::PathGoesDown),
    },
    acceptable: true,
    recovery: "the bond monitors its ports",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter_map(|bond| unmonitored_bond_finding(node, bond))
        .collect()
}

fn unmonitored_bond_finding(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let watches_arp = bond.arp_polling_ms.is_some_and(|every| every > 0);
    // With one port there is nothing to fail over to.
    if bond.mii_polling_ms != Some(0) || watches_arp || bond.slaves.len() < 2 {
        return None;
    }

    let name = node.name();
    let text = Text::new(
        format!(
            "{} of {name} does not monitor its {} ports",
            bond.name,
            bond.slaves.len()
        ),
        "a dead port stays in use (miimon 0, no ARP targets)",
    );

    let found = Finding::new(Severity::Warning, Element::Iface(name.clone(), bond.name.clone()), text)
        .with_evidence(name, Family::Bonds, format!("{}: MII Polling Interval (ms): 0", bond.name))
        .remedy(format!(
            "Write `bond-miimon 100` below `iface {}` in /etc/network/interfaces, check with `ifreload -a -s` and \
             apply it in a separate maintenance.",
            bond.name
        ))
        .undo("Remove the line.");
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_bond_without_monitoring() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].mii_polling_ms = Some(0)
        });
        expect!["warning pve-03/bond0: bond0 of pve-03 does not monitor its 2 ports: a dead port stays in use (miimon 0, no ARP targets)"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_arp_monitoring_single_port_and_unknown_interval() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.mii_polling_ms = Some(0);
            bond.arp_polling_ms = Some(1_000);
        });
        fixture.edit("pve-04", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.mii_polling_ms = Some(0);
            bond.slaves.pop();
        });
        fixture.edit("pve-05", |report| {
            value(&mut report.bonds)[0].mii_polling_ms = None
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds bonds whose ports differ in speed or duplex. The bond is as slow as its worst port, or
//! LACP leaves that port out.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondPort, Duplex};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::state::lacp;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-speeds-differ",
    page: include_str!("../../../../../docs/rules/bond-speeds-differ.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "all ports have the same speed again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let bonds = node.bonds().into_iter().flatten();
    bonds
        .filter_map(|bond| mixed_speeds_finding(node, bond))
        .collect()
}

fn mixed_speeds_finding(node: &FreshNode<'_>, bond: &Bond) -> Option<Finding> {
    let slower_ports = lacp::slower_ports(bond);
    if slower_ports.is_empty() {
        return None;
    }

    let name = node.name();
    let ports: Vec<String> = lacp::up(bond).map(describe_speed).collect();
    let result = if lacp::is_lacp(bond) {
        "LACP cannot use them together"
    } else {
        "traffic on the slower port is slow"
    };
    let text = Text::new(
        format!(
            "the ports of {} of {name} differ in speed or duplex",
            bond.name
        ),
        format!("{}; {result}", ports.join(", ")),
    );

    let subject = Element::Iface(name.clone(), bond.name.clone());
    let mut found = Finding::new(Severity::Warning, subject, text)
        .identified_by(slower_ports.iter().filter_map(|port| port.speed_mbps))
        .with_symptoms(lacp::elements(name, &slower_ports))
        .remedy(format!(
            "Replace the cable of {}, then check its switch port's settings; `ethtool` shows what both sides offer.",
            lacp::names(&slower_ports)
        ))
        .undo("Put the old cable back, or restore the switch port's settings.");
    for words in ports {
        found = found.with_evidence(name, Family::Bonds, words);
    }
    Some(found)
}

fn describe_speed(port: &BondPort) -> String {
    match (port.speed_mbps, &port.duplex) {
        (Some(mbps), Some(Duplex::Half)) => format!("{} at {mbps} Mbps half duplex", port.name),
        (Some(mbps), _) => format!("{} at {mbps} Mbps", port.name),
        (None, Some(Duplex::Half)) => format!("{} at half duplex", port.name),
        (None, _) => format!("{} at unknown speed", port.name),
    }
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::bond::{BondMode, Duplex, MiiStatus};

    #[test]
    fn reports_slow_or_half_duplex_port() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.bonds)[0].slaves[1].speed_mbps = Some(100);
        });
        expect!["warning pve-03/bond0: the ports of bond0 of pve-03 differ in speed or duplex: eno1 at 10000 Mbps, eno2 at 100 Mbps; LACP cannot use them together"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-03", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.mode = Some(BondMode::ActiveBackup);
            bond.slaves[1].duplex = Some(Duplex::Half);
        });
        expect!["warning pve-03/bond0: the ports of bond0 of pve-03 differ in speed or duplex: eno1 at 10000 Mbps, eno2 at 100 Mbps half duplex; traffic on the slower port is slow"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_slower_standby_down_and_unknown_ports() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            let bond = &mut value(&mut report.bonds)[0];
            bond.mode = Some(BondMode::ActiveBackup);
            bond.slaves[1].speed_mbps = Some(1_000);
        });
        fixture.edit("pve-04", |report| {
            let port = &mut value(&mut report.bonds)[0].slaves[1];
            port.speed_mbps = Some(1_000);
            port.mii_status = Some(MiiStatus::Down);
        });
        fixture.edit("pve-05", |report| {
            value(&mut report.bonds)[0].slaves[1].speed_mbps = None
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds bonds that repeatedly lose their link. Each loss interrupts everything on top of the bond.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::{impact, port};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-flapping",
    page: include_str!("../../../../../docs/rules/bond-flapping.md"),
    input: RuleInput::Rates,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "the bond is stable again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, thresholds: &NodeThresholds<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for link in node.links().into_iter().flatten() {
        if link.kind.as_deref() == Some("bond") {
            let thresholds = thresholds.interface(&link.name);
            let flapping = flapping_bond_finding(node, link, &thresholds);
            found.extend(flapping.or_else(|| frequent_failover_finding(node, link, &thresholds)));
        }
    }
    found
}

fn ports_of<'a>(node: &'a FreshNode<'_>, bond: &Link) -> Vec<&'a Link> {
    let links = node.links().into_iter().flatten();
    links
        .filter(|link| link.master.as_ref() == Some(&bond.name))
        .collect()
}

fn flapping_bond_finding(
    node: &FreshNode<'_>,
    bond: &Link,
    thresholds: &NodeThresholds<'_>,
) -> Option<Finding> {
    let flaps = port::flaps(node, &bond.name, thresholds)?;
    let times = flaps.changes;

    let name = node.name();
    let text = Text::new(
        format!("{} of {name} flaps", bond.name),
        format!(
            "its link changed {times} times within {} minutes, cutting its traffic each time",
            flaps.within_minutes
        ),
    );

    let subject = Element::Iface(name.clone(), bond.name.clone());
    let ports: Vec<Element> = ports_of(node, bond)
        .into_iter()
        .map(|port| Element::Iface(name.clone(), port.name.clone()))
        .collect();
    // If a bond has only one port, that port causes the flapping, not the other way round.
    let mut symptoms = ports.clone();
    if ports.len() < 2 {
        symptoms.push(subject.clone());
    }

    let found = Finding::new(Severity::Critical, subject, text)
        .with_symptoms(symptoms)
        .impact(impact::of_interface(node, &bond.name))
        .impact(ports)
        .with_evidence(
            name,
            Family::Links,
            format!("{}: carrier changed {times} times", bond.name),
        )
        .remedy(format!(
            "All ports of {} fail together: check the switch that they share, and its log at these \
             times. `{}` on {name} has them.",
            bond.name,
            shell!("journalctl -k | grep {}", bond.name)
        ));
    Some(found)
}

fn frequent_failover_finding(
    node: &FreshNode<'_>,
    bond: &Link,
    thresholds: &NodeThresholds<'_>,
) -> Option<Finding> {
    let past = node.node.past.bonds.get(&bond.name)?;
    let window_ms = u64::from(thresholds.flap_window_s()) * 1_000;
    let times = past.active_changes.within(window_ms, node.now);
    if times < usize::try_from(thresholds.flaps()).unwrap_or(usize::MAX) {
        return None;
    }

    let name = node.name();
    let text = Text::new(
        format!(
            "{} of {name} changed its active port {times} times within {} minutes",
            bond.name,
            thresholds.flap_window_s() / 60
        ),
        "packets are lost each time",
    );

    // If one of the bond's ports flaps, that port is the cause of the changes.
    let subject = Element::Iface(name.clone(), bond.name.clone());
    let mut symptoms = Vec::new();
    for link in ports_of(node, bond) {
        if port::flaps(node, &link.name, thresholds).is_some() {
            symptoms.push(Element::Iface(name.clone(), link.name.clone()));
        }
    }
    if symptoms.is_empty() {
        symptoms.push(subject.clone());
    }

    let found = Finding::new(Severity::Warning, subject, text)
        .with_symptoms(symptoms)
        .with_evidence(name, Family::Bonds, format!("{}: active slave changed {times} times", bond.name))
        .remedy(format!(
            "Check the ports of {}, and that its `arp_ip_target` always answers. `bond-primary-reselect failure` stops \
             it from switching back each time.",
            bond.name
        ));
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    fn bounce(fixture: &mut ClusterFixture, link: usize, times: usize) {
        for _ in 0..times {
            for carrier in [false, true] {
                fixture.edit("pve-03", |report| {
                    value(&mut report.links)[link].carrier = Some(carrier);
                });
                fixture.advance_s(10);
            }
        }
    }

    #[test]
    fn reports_flapping_bond_until_it_is_stable() {
        let mut fixture = ClusterFixture::healthy();
        bounce(&mut fixture, 3, 2);
        assert!(fixture.found(RULE).is_empty());
        bounce(&mut fixture, 3, 1);
        expect!["critical pve-03/bond0: bond0 of pve-03 flaps: its link changed 6 times within 10 minutes, cutting its traffic each time"].assert_eq(&fixture.sentences(RULE));
        fixture.advance_s(700);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_a_single_flapping_port() {
        let mut fixture = ClusterFixture::healthy();
        bounce(&mut fixture, 0, 3);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn reports_repeated_active_port_changes() {
        use crate::testing::iface;
        let mut fixture = ClusterFixture::healthy();
        for port in ["eno1", "eno2"].repeat(4) {
            fixture.edit("pve-03", |report| {
                value(&mut report.bonds)[0].active_slave = Some(iface(port));
            });
        }
        expect!["warning pve-03/bond0: bond0 of pve-03 changed its active port 7 times within 10 minutes: packets are lost each time"].assert_eq(&fixture.sentences(crate::rule::bond::bond_flapping::RULE));
    }
}

//! Finds ports that run slower than before: a bad cable or wire pair, or a reconfigured switch
//! port.
//!
//! A port that was always slow is not a fault. Without history of a port, the rule finds nothing.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::{FreshNode, RememberedValue};
use health::element::Element;
use health::state::port::slowdown;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-slower-than-before",
    page: include_str!("../../../../../docs/rules/link-slower-than-before.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the link runs at its usual speed",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let links = node.links().into_iter().flatten();
    links
        .filter_map(|link| slowed_port_finding(node, link))
        .collect()
}

fn slowed_port_finding(node: &FreshNode<'_>, link: &Link) -> Option<Finding> {
    let (mbps, best_mbps) = slowdown(node, link)?;

    let (name, port) = (node.name(), &link.name);
    let text = Text::new(
        format!("{port} of {name} runs at {mbps} Mbps"),
        format!("it ran at {best_mbps} Mbps before"),
    );
    let subject = Element::Iface(name.clone(), port.clone());
    // For a bond port, this finding explains two others: ports with different speeds, and a
    // separate LACP aggregator.
    let found = Finding::new(Severity::Warning, subject.clone(), text)
        .impact([subject])
        .identified_by([mbps])
        .recalls(
            name,
            RememberedValue::Speed {
                port: port.clone(),
                best_mbps,
            },
        )
        .with_evidence(name, Family::Links, format!("{port}: {mbps} Mbps"))
        .remedy(format!(
            "Replace the cable of {port} and check its switch port; `{}` on {name} shows what both \
             sides offer.",
            shell!("ethtool {}", port)
        ));
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;

    #[test]
    fn reports_port_that_became_slower() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[0].speed_mbps = Some(100);
        });
        expect![
            "warning pve-03/eno1: eno1 of pve-03 runs at 100 Mbps: it ran at 10000 Mbps before"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_port_without_carrier() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            let port = &mut value(&mut report.links)[0];
            port.carrier = Some(false);
            port.speed_mbps = Some(100);
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

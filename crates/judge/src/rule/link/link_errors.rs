//! Finds ports with receive or transmit errors while the link stays up: a bad cable, transceiver or
//! port.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::port;
use health::topology::is_nic;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-errors",
    page: include_str!("../../../../../docs/rules/link-errors.md"),
    input: RuleInput::Rates,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "the errors have stopped",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, tuned: &NodeThresholds<'_>) -> Vec<Finding> {
    let links = node.links().into_iter().flatten();
    let nics = links.filter(|link| is_nic(link));
    nics.filter_map(|link| bad(node, link, &tuned.interface(&link.name)))
        .collect()
}

fn bad(node: &FreshNode<'_>, link: &Link, tuned: &NodeThresholds<'_>) -> Option<Finding> {
    // A flapping link also loses frames, and has its own rule.
    if port::flaps(node, &link.name, tuned).is_some() {
        return None;
    }
    let summary = port::errors(node, &link.name, tuned)?;

    let (name, port) = (node.name(), &link.name);
    let text = Text::new(
        format!("{port} of {name} has errors"),
        format!("{summary} within 10 minutes"),
    );
    let found = Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), port.clone()),
        text,
    )
    .seen_in(name, Family::Links, format!("{port}: {summary}"))
    .remedy(format!(
        "Replace the cable or the transceiver of {port}, then the switch port; check the switch's \
             counters of the other side too. `{}` on {name} shows what is counted.",
        shell!("ip -s -s link show {}", port)
    ))
    .undo("Put the old cable or transceiver back.");
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::link::Statistics;

    fn count(fixture: &mut ClusterFixture, statistics: &Statistics) {
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[0].statistics = Some(statistics.clone());
        });
    }

    #[test]
    fn reports_errors_while_the_counter_rises() {
        let mut fixture = ClusterFixture::healthy();
        let mut statistics = Statistics {
            rx_crc_errors: Some(4_000),
            ..Statistics::default()
        };
        count(&mut fixture, &statistics);
        fixture.restart_collector();
        assert!(
            fixture.found(RULE).is_empty(),
            "what was counted before is not news"
        );
        fixture.advance_s(30);
        statistics.rx_crc_errors = Some(4_025);
        count(&mut fixture, &statistics);
        expect!["warning pve-03/eno1: eno1 of pve-03 has errors: 25 frames arrived damaged within 10 minutes"].assert_eq(&fixture.sentences(RULE));
        fixture.advance_s(700);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_few_errors_and_a_counter_reset() {
        let mut fixture = ClusterFixture::healthy();
        let mut statistics = Statistics {
            rx_crc_errors: Some(90),
            tx_errors: Some(0),
            ..Statistics::default()
        };
        count(&mut fixture, &statistics);
        fixture.restart_collector().advance_s(120);
        statistics.tx_errors = Some(3);
        statistics.rx_crc_errors = Some(50);
        count(&mut fixture, &statistics);
        assert!(fixture.found(RULE).is_empty());
    }
}

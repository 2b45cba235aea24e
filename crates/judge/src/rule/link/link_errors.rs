//! Finds ports that lose frames while the link stays up: errors, half duplex or full buffers.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::name::IfaceName;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::lacp;
use health::state::port::{self, FrameLoss};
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

pub(crate) fn evaluate(node: &FreshNode<'_>, thresholds: &NodeThresholds<'_>) -> Vec<Finding> {
    let links = node.links().into_iter().flatten();
    let nics = links.filter(|link| is_nic(link));
    nics.filter_map(|link| frame_loss_finding(node, link, &thresholds.interface(&link.name)))
        .collect()
}

fn frame_loss_finding(
    node: &FreshNode<'_>,
    link: &Link,
    thresholds: &NodeThresholds<'_>,
) -> Option<Finding> {
    // A flapping link also loses frames, and has its own rule.
    if port::flaps(node, &link.name, thresholds).is_some() {
        return None;
    }

    let (name, port) = (node.name(), &link.name);
    let (text, remedy, undo) = match port::frame_loss(node, link, thresholds)? {
        FrameLoss::HalfDuplex if is_slower_bond_port(node, port) => return None,
        FrameLoss::HalfDuplex => (
            Text::new(
                format!("{port} of {name} runs at half duplex"),
                "it loses frames under load",
            ),
            format!(
                "Set {port} and its switch port to autonegotiation, then replace the cable. `{}` on {name} \
                 shows what both sides offer.",
                shell!("ethtool {}", port)
            ),
            "Restore the settings of both ports.",
        ),
        FrameLoss::Errors(summary) => (
            Text::new(
                format!("{port} of {name} has errors"),
                format!("{summary} within 10 minutes"),
            ),
            format!(
                "Replace the cable or the transceiver of {port}, then the switch port; check the switch's \
                 counters of the other side too. `{}` on {name} shows what is counted.",
                shell!("ip -s -s link show {}", port)
            ),
            "Put the old cable or transceiver back.",
        ),
        FrameLoss::Overflow { per_minute } => (
            Text::new(
                format!("{port} of {name} is full and drops frames"),
                format!("about {per_minute} a minute"),
            ),
            format!(
                "Look for traffic that fills {port}, and for high CPU load. `{}` on {name} shows whether its \
                 receive ring can be larger.",
                shell!("ethtool -g {}", port)
            ),
            "",
        ),
    };

    let words = format!("{port}: {}", text.detail);
    let subject = Element::Iface(name.clone(), port.clone());
    let found = Finding::new(Severity::Warning, subject.clone(), text)
        // This explains the test packets that the port loses.
        .impact([subject])
        .with_evidence(name, Family::Links, words)
        .remedy(remedy)
        .undo(undo);
    Some(found)
}

/// Whether `bond-speeds-differ` reports the port.
fn is_slower_bond_port(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let mut slower_ports = node
        .bonds()
        .into_iter()
        .flatten()
        .flat_map(lacp::slower_ports);
    slower_ports.any(|member| member.name == *port)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::network_testing::{add_traffic, link, separate, stock};
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::bond::Duplex;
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

    /// Lets the storage port of pve-03 receive and drop so many frames, for some minutes.
    fn receive(fixture: &mut ClusterFixture, minutes: u32, frames: u64, missed: u64) {
        for _ in 0..minutes {
            add_traffic(fixture, "pve-03", "nic2", frames, missed);
        }
    }

    #[test]
    fn reports_a_port_that_keeps_dropping_frames() {
        let mut fixture = separate();
        receive(&mut fixture, 3, 5_000_000, 60_000);
        expect![
            "warning pve-03/nic2: nic2 of pve-03 is full and drops frames: about 60000 a minute"
        ]
        .assert_eq(&fixture.sentences(RULE));

        receive(&mut fixture, 10, 5_000_000, 0);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_drops_in_a_burst_or_on_a_fast_card() {
        for (minutes, frames, missed) in [
            (2, 5_000_000, 60_000),
            (9, 1_000, 50),
            (9, 200_000_000, 9_000),
        ] {
            let mut fixture = separate();
            receive(&mut fixture, minutes, frames, missed);
            assert!(fixture.found(RULE).is_empty(), "{missed}");
        }
    }

    #[test]
    fn half_duplex_counts_on_a_real_port_in_use() {
        let sentences = |port: &str, driver: &str| {
            let mut fixture = stock(3);
            fixture.edit("pve-03", |report| {
                let port = link(report, port);
                (port.duplex, port.driver) = (Some(Duplex::Half), Some(driver.to_owned()));
            });
            fixture.sentences(RULE)
        };
        expect![
            "warning pve-03/nic0: nic0 of pve-03 runs at half duplex: it loses frames under load"
        ]
        .assert_eq(&sentences("nic0", "igb"));
        assert_eq!(sentences("nic1", "igb"), "");
        assert_eq!(sentences("nic0", "cdc_ncm"), "");
    }
}

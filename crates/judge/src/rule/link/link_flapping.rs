//! Finds ports that repeatedly lose their carrier.
//!
//! The rule uses both the changes that the collector saw and the kernel's counter, because a port
//! can flap faster than the agent reports.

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
use health::topology::is_nic;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "link-flapping",
    page: include_str!("../../../../../docs/rules/link-flapping.md"),
    input: RuleInput::Rates,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: false,
    recovery: "the link is stable again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, thresholds: &NodeThresholds<'_>) -> Vec<Finding> {
    let links = node.links().into_iter().flatten();
    let nics = links.filter(|link| is_nic(link));
    nics.filter_map(|link| flapping_port_finding(node, link, &thresholds.interface(&link.name)))
        .collect()
}

fn flapping_port_finding(
    node: &FreshNode<'_>,
    link: &Link,
    thresholds: &NodeThresholds<'_>,
) -> Option<Finding> {
    let flaps = port::flaps(node, &link.name, thresholds)?;
    let times = flaps.changes;

    let (name, port) = (node.name(), &link.name);
    let text = Text::new(
        format!("{port} of {name} flaps"),
        format!(
            "its link changed {times} times within {} minutes",
            flaps.within_minutes
        ),
    );

    let subject = Element::Iface(name.clone(), port.clone());
    let found = Finding::new(Severity::Warning, subject, text)
        .impact(impact::of_interface(node, port))
        .with_evidence(
            name,
            Family::Links,
            format!("{port}: carrier changed {times} times"),
        )
        .remedy(format!(
            "Replace the cable or the transceiver of {port}, then the switch port. Until then `{}` \
             keeps a bond from using it; only if the bond has another port that is up.",
            shell!("ip link set {} down", port)
        ))
        .undo(format!(
            "`{}` on {name}.",
            shell!("ip link set {} up", port)
        ));
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::link::Statistics;

    #[test]
    fn reports_flapping_port_with_the_count() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        for carrier in [false, true, false, true, false, true] {
            fixture.edit("pve-03", |report| {
                value(&mut report.links)[0].carrier = Some(carrier);
            });
        }
        expect![
            "warning pve-03/eno1: eno1 of pve-03 flaps: its link changed 6 times within 10 minutes"
        ]
        .assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn kernel_counter_catches_fast_flapping() {
        let mut fixture = ClusterFixture::healthy();
        let count = |fixture: &mut ClusterFixture, changes| {
            fixture.edit("pve-03", |report| {
                value(&mut report.links)[0].statistics = Some(Statistics {
                    carrier_changes: Some(changes),
                    ..Statistics::default()
                });
            });
        };
        count(&mut fixture, 400);
        fixture.restart_collector();
        assert!(fixture.found(RULE).is_empty());
        fixture.advance_s(30);
        count(&mut fixture, 420);
        assert_eq!(fixture.found(RULE).len(), 1);
        fixture.advance_s(700);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_a_single_outage() {
        let mut fixture = ClusterFixture::healthy();
        for carrier in [false, true] {
            fixture.edit("pve-03", |report| {
                value(&mut report.links)[0].carrier = Some(carrier);
            });
        }
        assert!(fixture.found(RULE).is_empty());
    }

    /// Takes the link away for `down_s`, `period_s` after the last time.
    fn interrupt(fixture: &mut ClusterFixture, down_s: u64, period_s: u64) {
        for (seconds, carrier) in [(period_s - down_s, false), (down_s, true)] {
            fixture.advance_s(seconds).edit("pve-03", |report| {
                value(&mut report.links)[0].carrier = Some(carrier);
            });
        }
    }

    #[test]
    fn reports_a_short_outage_every_few_minutes() {
        let mut fixture = ClusterFixture::healthy();
        for _ in 0..4 {
            assert!(fixture.found(RULE).is_empty());
            interrupt(&mut fixture, 3, 330);
        }
        expect![
            "warning pve-03/eno1: eno1 of pve-03 flaps: its link changed 8 times within 60 minutes"
        ]
        .assert_eq(&fixture.sentences(RULE));

        fixture.advance_s(601);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_reboots_of_the_switch() {
        let mut fixture = ClusterFixture::healthy();
        for _ in 0..3 {
            interrupt(&mut fixture, 75, 900);
            // The link bounces once more when the switch loads its configuration.
            interrupt(&mut fixture, 3, 130);
            assert!(fixture.found(RULE).is_empty());
        }
    }

    #[test]
    fn ignores_reboots_and_reloads_of_the_node() {
        let mut fixture = ClusterFixture::healthy();
        for _ in 0..5 {
            fixture.reboot("pve-03");
            interrupt(&mut fixture, 3, 330);
            assert!(fixture.found(RULE).is_empty());
        }
        for mtu in 2_000..2_005 {
            fixture.edit("pve-03", |report| {
                value(&mut report.links)[0].mtu_bytes = Some(mtu)
            });
            interrupt(&mut fixture, 3, 330);
            assert!(fixture.found(RULE).is_empty());
        }
    }
}

//! Finds bond ports that are up but whose driver unexpectedly reports no speed. The link came up
//! badly, and LACP cannot aggregate a port of unknown speed.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::bond::{Bond, BondPort};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::{FreshNode, RememberedValue};
use health::element::Element;
use health::state::lacp;
use health::state::port::Signal;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bond-speed-unknown",
    page: include_str!("../../../../../docs/rules/bond-speed-unknown.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::Fault),
    acceptable: false,
    recovery: "the port reports its speed again",
});

/// NIC drivers that report the speed of a link that is up. Most virtual ones do not.
const DRIVERS_WITH_SPEED: &[&str] = &[
    "ixgbe",
    "i40e",
    "ice",
    "igb",
    "igc",
    "e1000e",
    "tg3",
    "bnx2",
    "bnx2x",
    "bnxt_en",
    "mlx4_en",
    "mlx5_core",
    "r8169",
    "atlantic",
    "be2net",
    "qede",
    "cxgb4",
    "sfc",
    "enic",
];

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for bond in node.bonds().into_iter().flatten() {
        found.extend(lacp::up(bond).filter_map(|port| unknown_speed_finding(node, bond, port)));
    }
    found
}

/// Reports a bond port without a speed, if it had one before or its driver normally reports one.
fn unknown_speed_finding(node: &FreshNode<'_>, bond: &Bond, port: &BondPort) -> Option<Finding> {
    let link = node.link(&port.name)?;
    // The driver's current speed takes precedence over what the bond has stored.
    if !port.speed_unknown || link.speed_mbps.is_some() || Signal::of(link).is_down() {
        return None;
    }

    let past = node.node.past.ports.get(&port.name);
    let was = past.and_then(|past| past.best_speed_mbps);
    let driver = link
        .driver
        .as_deref()
        .filter(|driver| DRIVERS_WITH_SPEED.contains(driver));
    let why = match (was, driver) {
        (Some(mbps), _) => format!("it ran at {mbps} Mbps before"),
        (None, Some(driver)) => format!("the driver {driver} normally reports it"),
        (None, None) => return None,
    };

    let (name, port) = (node.name(), &port.name);
    let text = Text::new(
        format!("{port} of {} of {name} is up at unknown speed", bond.name),
        why,
    );
    let mut found = Finding::new(
        Severity::Warning,
        Element::Iface(name.clone(), port.clone()),
        text,
    );
    if let Some(best_mbps) = was {
        let port = port.clone();
        found = found.recalls(name, RememberedValue::Speed { port, best_mbps });
    }

    let found = found
        .with_evidence(name, Family::Bonds, format!("{port}: Speed: Unknown"))
        .with_evidence(name, Family::Links, format!("{port}: no speed"))
        .remedy(format!(
            "Run `{}` on {name}. Replace the cable or the transceiver; if it stays, take the port out \
             and put it in again while the other ports of {} are up: `{}`, then `up`.",
            shell!("ethtool {}", port),
            bond.name,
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
    use facts::report::NodeReport;

    fn forget_speed(report: &mut NodeReport, driver: &str) {
        let port = &mut value(&mut report.bonds)[0].slaves[1];
        port.speed_mbps = None;
        port.speed_unknown = true;
        let link = &mut value(&mut report.links)[1];
        link.speed_mbps = None;
        link.driver = Some(driver.to_owned());
    }

    #[test]
    fn reports_port_that_lost_its_speed() {
        let mut fixture = ClusterFixture::healthy();
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| forget_speed(report, "ixgbe"));
        expect!["warning pve-03/eno2: eno2 of bond0 of pve-03 is up at unknown speed: it ran at 10000 Mbps before"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn without_history_only_drivers_known_to_give_a_speed_are_reported() {
        for (driver, findings) in [("virtio_net", 0), ("somebodys_nic", 0), ("i40e", 1)] {
            let mut fixture = ClusterFixture::healthy();
            fixture.edit("pve-03", |report| forget_speed(report, driver));
            // A collector that has just started has no history of the port.
            let node = fixture.cluster.nodes.values_mut().nth(2).unwrap();
            std::sync::Arc::make_mut(node).past = health::cluster::NodePast::default().into();
            assert_eq!(fixture.found(RULE).len(), findings, "{driver}");
        }
    }
}

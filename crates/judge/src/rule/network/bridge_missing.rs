//! Finds bridges (including SDN vnets) that a node's configuration lists but that do not exist, so
//! that guests that need them cannot start.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::interfaces::Interface;
use facts::name::{IfaceName, NodeName};
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;
use health::world::configured;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bridge-missing",
    page: include_str!("../../../../../docs/rules/bridge-missing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the bridge is back",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    configured::missing_interfaces(node, is_bridge)
        .iter()
        .map(|bridge| missing_bridge_finding(node.name(), bridge))
        .collect()
}

fn is_bridge(interface: &Interface) -> bool {
    // The name tells an Open vSwitch bridge from a bond, which never has a kernel interface.
    interface.bridge.is_some() || (interface.is_ovs && interface.name.starts_with("vmbr"))
}

fn missing_bridge_finding(node: &NodeName, bridge: &IfaceName) -> Finding {
    let text = Text::new(
        format!("{bridge} is configured on {node} but missing"),
        "guests that need it cannot start",
    );
    let subject = Element::Iface(node.clone(), bridge.clone());
    Finding::new(Severity::Warning, subject.clone(), text)
        .impact([subject])
        .with_evidence(node, Family::Interfaces, format!("iface {bridge}"))
        .with_evidence(node, Family::Links, format!("no interface is called {bridge}"))
        .remedy(format!(
            "`journalctl -b -u networking` on {node} says why {bridge} was not created; `ifquery -a -c` shows what \
             else differs from the configuration."
        ))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, iface, known, name, value};
    use expect_test::expect;
    use facts::interfaces::{ConfBridge, Configuration, Interface, Interfaces};
    use facts::link::Link;
    use facts::report::NodeReport;
    use health::element::Element;

    fn configure(report: &mut NodeReport, bridges: &[&str]) {
        let bridge = |name: &&str| Interface {
            name: (*name).to_owned(),
            auto: true,
            bridge: Some(ConfBridge::default()),
            ..Interface::default()
        };
        report.interfaces = known(Interfaces {
            current: Some(Configuration {
                interfaces: bridges.iter().map(bridge).collect(),
                ..Configuration::default()
            }),
            pending: None,
        });
    }

    fn make(report: &mut NodeReport, bridge: &str) {
        value(&mut report.links).push(Link {
            kind: Some("bridge".to_owned()),
            ..Link::named(iface(bridge))
        });
    }

    #[test]
    fn reports_configured_bridge_that_does_not_exist() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| configure(report, &["vmbr0", "vnet7"]));
        expect!["warning pve-03/vnet7: vnet7 is configured on pve-03 but missing: guests that need it cannot start"].assert_eq(&fixture.sentences(RULE));
        let found = crate::rule::findings_of(RULE, &fixture.scene());
        assert!(
            found[0]
                .impact
                .contains(&Element::Iface(name("pve-03"), iface("vnet7")))
        );
        fixture.edit("pve-03", |report| make(report, "vnet7"));
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn reports_open_vswitch_bridge_but_not_its_bond() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit("pve-03", |report| {
            configure(report, &["vmbr1", "bond1"]);
            let conf = value(&mut report.interfaces).current.as_mut().unwrap();
            for interface in &mut conf.interfaces {
                (interface.bridge, interface.is_ovs) = (None, true);
            }
        });
        assert_eq!(fixture.found(RULE), ["warning pve-03/vmbr1"]);
    }

    #[test]
    fn ignores_zone_that_is_limited_to_other_nodes() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|name, report| {
            if name.as_str() == "pve-03" {
                configure(report, &["vmbr0"]);
            } else {
                configure(report, &["vmbr0", "dmz"]);
                make(report, "dmz");
            }
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Finds VLAN interfaces (`bond0.30`, `vlan30`) that a node's configuration lists but that do not
//! exist.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule::network::configured;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::report::Family;
use health::cluster::FreshNode;
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-interface-missing",
    page: include_str!("../../../../../docs/rules/vlan-interface-missing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the VLAN interfaces are complete again",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let missing = configured::not_there(node, |interface| {
        interface.vlan.is_some() && interface.bridge.is_none()
    });
    missing.map(|iface| finding(node.name(), &iface)).collect()
}

fn finding(node: &NodeName, iface: &IfaceName) -> Finding {
    let text = Text::new(
        format!("{iface} is configured on {node} but missing"),
        "whatever uses it has no network",
    );
    Finding::new(Severity::Warning, Element::Iface(node.clone(), iface.clone()), text)
        .seen_in(node, Family::Interfaces, format!("iface {iface}"))
        .seen_in(node, Family::Links, format!("no interface is called {iface}"))
        .remedy(format!(
            "`journalctl -b -u networking` on {node} says why {iface} was not created: does its parent interface \
             exist? `ifquery -a -c` shows what else differs from the configuration."
        ))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, iface, known, value};
    use expect_test::expect;
    use facts::interfaces::{ConfVlan, Configuration, Interface, Interfaces};
    use facts::link::Link;
    use facts::name::VlanId;
    use facts::report::NodeReport;

    fn configure(report: &mut NodeReport, vlans: &[u64]) {
        let vlan = |id: &u64| Interface {
            name: format!("bond0.{id}"),
            auto: true,
            vlan: Some(ConfVlan {
                id: Some(VlanId::new(*id).unwrap()),
            }),
            ..Interface::default()
        };
        report.interfaces = known(Interfaces {
            current: Some(Configuration {
                interfaces: vlans.iter().map(vlan).collect(),
                ..Configuration::default()
            }),
            pending: None,
        });
    }

    fn make(report: &mut NodeReport, name: &str, id: u64) {
        value(&mut report.links).push(Link {
            kind: Some("vlan".to_owned()),
            link: Some(iface("bond0")),
            vlan: Some(VlanId::new(id).unwrap()),
            ..Link::named(iface(name))
        });
    }

    fn all_but_the_third() -> ClusterFixture {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|name, report| {
            if name.as_str() == "pve-03" {
                configure(report, &[]);
            } else {
                configure(report, &[30]);
                make(report, "bond0.30", 30);
            }
        });
        fixture
    }

    #[test]
    fn reports_configured_vlan_interface_that_does_not_exist() {
        let mut fixture = all_but_the_third();
        fixture.edit("pve-03", |report| configure(report, &[30]));
        expect!["warning pve-03/bond0.30: bond0.30 is configured on pve-03 but missing: whatever uses it has no network"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_vlan_interface_that_only_other_nodes_have() {
        assert!(all_but_the_third().found(RULE).is_empty());
    }
}

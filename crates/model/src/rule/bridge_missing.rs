//! Finds bridges (including SDN vnets) that are missing on a node, so that guests that need them
//! cannot start. A bridge is expected if the node's configuration lists it or nearly all nodes have
//! it.

use std::collections::BTreeMap;

use super::{Scene, configured, peers};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "bridge-missing",
    page: include_str!("../../../../docs/rules/bridge-missing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the bridge is back",
});

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let nodes: Vec<&FreshNode<'_>> = nodes
        .iter()
        .filter(|node| node.links().is_some() && node.interfaces().is_some())
        .collect();
    let mut found = BTreeMap::new();
    for node in &nodes {
        for bridge in configured::not_there(node, |interface| interface.bridge.is_some()) {
            if let Ok(bridge) = IfaceName::new(bridge.name.clone()) {
                let told = not_made(node.name(), &bridge);
                found.insert(told.subject.clone(), told);
            }
        }
    }
    // Count only configured bridges. Those that Proxmox VE creates on demand for a guest
    // (`vmbr0v30`) are in no configuration.
    let mut have: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
    for node in &nodes {
        let links = node.links().map_or(&[][..], Vec::as_slice);
        let bridges = configured::interfaces(node)
            .iter()
            .filter(|interface| interface.bridge.is_some());
        for bridge in bridges.filter(|bridge| configured::called(links, &bridge.name).is_some()) {
            have.entry(&bridge.name).or_default().push(node.name());
        }
    }
    for (bridge, have) in have {
        let lack: Vec<&NodeName> = nodes
            .iter()
            .filter(|node| !knows(node, bridge))
            .map(|node| node.name())
            .collect();
        if let (true, Ok(bridge)) = (
            peers::is_missing(have.len(), lack.len()),
            IfaceName::new(bridge),
        ) {
            for node in lack {
                let told = elsewhere(node, &bridge, &have, nodes.len());
                found.entry(told.subject.clone()).or_insert(told);
            }
        }
    }
    found.into_values().collect()
}

fn knows(node: &FreshNode<'_>, bridge: &str) -> bool {
    let links = node.links().map_or(&[][..], Vec::as_slice);
    let is_named = configured::interfaces(node)
        .iter()
        .any(|interface| interface.name == bridge);
    is_named || configured::called(links, bridge).is_some()
}

fn not_made(node: &NodeName, bridge: &IfaceName) -> Finding {
    let text = Text::new(
        format!("{bridge} is configured on {node} but missing"),
        "guests that need it cannot start",
    );
    Finding::new(Severity::Warning, Thing::Iface(node.clone(), bridge.clone()), text)
        .seen_in(node, Family::Interfaces, format!("iface {bridge}"))
        .seen_in(node, Family::Links, format!("no interface is called {bridge}"))
        .remedy(format!(
            "`journalctl -b -u networking` on {node} says why {bridge} was not created; `ifquery -a -c` shows what \
             else differs from the configuration."
        ))
}

fn elsewhere(node: &NodeName, bridge: &IfaceName, have: &[&NodeName], of: usize) -> Finding {
    let text = Text::new(
        format!(
            "{node} has no {bridge}, which {} of {of} nodes have",
            have.len()
        ),
        "guests that need it cannot move there",
    );
    let found = Finding::new(Severity::Warning, Thing::Iface(node.clone(), bridge.clone()), text)
        .seen_in(node, Family::Interfaces, format!("no iface {bridge}"))
        .seen_in(node, Family::Links, format!("no interface is called {bridge}"))
        .remedy(format!(
            "Compare /etc/network/interfaces of {node} with a peer's. For an SDN vnet, apply the SDN configuration and \
             check the nodes of its zone. Check with `ifreload -a -s`."
        ))
        .undo(format!("Take `iface {bridge}` out again."));
    have.iter().fold(found, |found, peer| {
        found.seen_in(peer, Family::Links, format!("{bridge} is there"))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, iface, known, value};
    use expect_test::expect;
    use facts::interfaces::{ConfBridge, Configuration, Interface, Interfaces};
    use facts::link::Link;
    use facts::report::NodeReport;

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
    fn reports_bridge_missing_on_one_node() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|name, report| {
            configure(
                report,
                if name.as_str() == "pve-03" {
                    &["vmbr0"]
                } else {
                    &["vmbr0", "vnet7"]
                },
            );
            if name.as_str() != "pve-03" {
                make(report, "vnet7");
            }
        });
        expect!["warning pve-03/vnet7: pve-03 has no vnet7, which 7 of 8 nodes have: guests that need it cannot move there"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-03", |report| configure(report, &["vmbr0", "vnet7"]));
        expect!["warning pve-03/vnet7: vnet7 is configured on pve-03 but missing: guests that need it cannot start"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-03", |report| make(report, "vnet7"));
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn ignores_uncommon_and_on_demand_bridges() {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|name, report| {
            let few = ["pve-01", "pve-02", "pve-03", "pve-04", "pve-05"].contains(&name.as_str());
            configure(report, if few { &["vmbr0", "vmbr5"] } else { &["vmbr0"] });
            make(report, if few { "vmbr5" } else { "vmbr0v30" });
            if name.as_str() != "pve-08" {
                make(report, "vmbr0v40");
            }
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

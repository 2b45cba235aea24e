//! Finds VLAN interfaces (`bond0.30`, `vlan30`) that are missing on a node. One is expected if the
//! node's configuration lists it, or if nearly all nodes have an interface in that VLAN.

use std::collections::BTreeMap;

use super::{Scene, configured, peers, vlans};
use crate::cluster::FreshNode;
use crate::finding::{Finding, Severity, Thing};
use crate::rule_spec::*;
use crate::text::Text;
use facts::interfaces::Interface;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::report::{Facts as _, Family};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "vlan-interface-missing",
    page: include_str!("../../../../docs/rules/vlan-interface-missing.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: Weigh::Note,
        elsewhere: Weigh::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "the VLAN interfaces are complete again",
});

pub(super) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let nodes: Vec<&FreshNode<'_>> = nodes
        .iter()
        .filter(|node| node.links().is_some() && node.interfaces().is_some())
        .collect();
    let mut found: Vec<Finding> = nodes.iter().flat_map(|node| not_made(node)).collect();
    // Count only configured VLAN interfaces. Those that Proxmox VE creates on demand for a guest
    // are in no configuration.
    let mut have: BTreeMap<VlanId, Vec<(&NodeName, &str)>> = BTreeMap::new();
    for node in &nodes {
        for (interface, id) in configured::interfaces(node).iter().filter_map(with_id) {
            let of_id = have.entry(id).or_default();
            if of_id.last().is_none_or(|(last, _)| *last != node.name()) {
                of_id.push((node.name(), &interface.name));
            }
        }
    }
    for (id, have) in have {
        let lack: Vec<&NodeName> = nodes
            .iter()
            .filter(|node| !takes_part(node, id))
            .map(|node| node.name())
            .collect();
        if peers::is_missing(have.len(), lack.len()) {
            found.extend(
                lack.into_iter()
                    .filter_map(|node| elsewhere(node, id, &have, nodes.len())),
            );
        }
    }
    found
}

fn with_id(interface: &Interface) -> Option<(&Interface, VlanId)> {
    Some((interface, interface.vlan.as_ref()?.id?))
}

/// Returns whether the node is in the VLAN: it has an interface in it, configured or not, or a
/// bridge that carries it.
fn takes_part(node: &FreshNode<'_>, id: VlanId) -> bool {
    let is_of = |link: &facts::link::Link| link.vlan == Some(id);
    let carries = |set: vlans::VlanSet| set.contains(id.get());
    configured::interfaces(node)
        .iter()
        .filter_map(with_id)
        .any(|(_, own)| own == id)
        || node.links().into_iter().flatten().any(is_of)
        || node
            .bridges()
            .into_iter()
            .flatten()
            .filter_map(|bridge| vlans::carried(node, bridge))
            .any(carries)
}

fn not_made(node: &FreshNode<'_>) -> Vec<Finding> {
    let name = node.name();
    let missing = configured::not_there(node, |interface| {
        interface.vlan.is_some() && interface.bridge.is_none()
    });
    let told = |interface: &Interface| {
        let iface = IfaceName::new(interface.name.clone()).ok()?;
        let text = Text::new(
            format!("{iface} is configured on {name} but missing"),
            "whatever uses it has no network",
        );
        let found = Finding::new(Severity::Warning, Thing::Iface(name.clone(), iface.clone()), text)
            .seen_in(name, Family::Interfaces, format!("iface {iface}"))
            .seen_in(name, Family::Links, format!("no interface is called {iface}"))
            .remedy(format!(
                "`journalctl -b -u networking` on {name} says why {iface} was not created: does its parent interface \
                 exist? `ifquery -a -c` shows what else differs from the configuration."
            ));
        Some(found)
    };
    missing.filter_map(told).collect()
}

fn elsewhere(
    node: &NodeName,
    id: VlanId,
    have: &[(&NodeName, &str)],
    of: usize,
) -> Option<Finding> {
    let (_, named) = have.first()?;
    let iface = IfaceName::new(*named).ok()?;
    let id = id.get();
    let text = Text::new(
        format!("{node} has no interface in VLAN {id}"),
        format!("{} of {of} nodes have one (such as {iface})", have.len()),
    );
    let found = Finding::new(Severity::Warning, Thing::Vlan(node.clone(), iface.clone(), id), text)
        .seen_in(node, Family::Interfaces, format!("no interface of VLAN {id}"))
        .seen_in(node, Family::Links, format!("no interface of VLAN {id}"))
        .remedy(format!(
            "Compare /etc/network/interfaces of {node} with a peer's; check with `ifreload -a -s` and apply it in a separate maintenance."
        ))
        .undo(format!("Take `iface {iface}` out again."));
    let words = |found: Finding, (peer, iface): &(&NodeName, &str)| {
        found.seen_in(peer, Family::Interfaces, format!("iface {iface}"))
    };
    Some(have.iter().fold(found, words))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::cluster::testing::{ClusterFixture, iface, known, value};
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
        // Turn off VLAN filtering, so that the bridge does not count as carrying every VLAN.
        value(&mut report.bridges)[0].vlan_filtering = Some(false);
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
    fn reports_vlan_interface_missing_on_one_node() {
        let mut fixture = all_but_the_third();
        expect!["warning pve-03/bond0.30 VLAN 30: pve-03 has no interface in VLAN 30: 7 of 8 nodes have one (such as bond0.30)"].assert_eq(&fixture.sentences(RULE));
        fixture.edit("pve-03", |report| configure(report, &[30]));
        expect!["warning pve-03/bond0.30: bond0.30 is configured on pve-03 but missing: whatever uses it has no network"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_vlan_present_under_another_name_or_on_a_bridge() {
        let mut fixture = all_but_the_third();
        fixture.edit("pve-03", |report| make(report, "storage", 30));
        assert!(fixture.found(RULE).is_empty());
        let mut fixture = all_but_the_third();
        fixture.edit("pve-03", |report| {
            value(&mut report.bridges)[0].vlan_filtering = Some(true)
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

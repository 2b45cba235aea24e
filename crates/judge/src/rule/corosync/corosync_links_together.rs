//! Finds nodes whose corosync links all use the same ports or the same switch, and so give no
//! redundancy.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::Family;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::{FarEnd, GraphNode, SwitchOf};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "corosync-links-together",
    page: include_str!("../../../../../docs/rules/corosync-links-together.md"),
    input: RuleInput::Facts,
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Note(ReasonKind::WeakPoint),
    acceptable: false,
    recovery: "corosync's links take separate paths",
});

/// The hardware that all corosync links of a node share: a single point of failure.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum SharedHardware {
    Ports,
    Switch(String),
}

/// Returns one finding for each switch that carries all corosync links of some nodes, and one for
/// the nodes whose links all use the same ports.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    // Naming all switches is expensive, and most clusters never need it here.
    let topology = LazyCell::new(|| scene.world().topology());

    let mut by_hardware: BTreeMap<SharedHardware, Vec<NodeName>> = BTreeMap::new();
    for (name, node) in graph.current() {
        let links = ports_of_each_link(node);
        let [first, _, ..] = links.as_slice() else {
            continue;
        };
        // The path of such a link is unknown.
        if links.iter().any(BTreeSet::is_empty) {
            continue;
        }

        let common = if links.iter().all(|ports| ports == first) {
            SharedHardware::Ports
        } else if is_on_one_switch(scene, name, node, &links)
            && let Some(port) = first.first()
            && let SwitchOf::Known(id) = topology.switch_of(name, port)
            && let Some(switch) = topology.switches.get(id)
        {
            SharedHardware::Switch(switch.label.clone())
        } else {
            continue;
        };
        by_hardware.entry(common).or_default().push(name.clone());
    }

    by_hardware
        .iter()
        .map(|(common, nodes)| shared_hardware_finding(common, nodes))
        .collect()
}

fn ports_of_each_link(node: &GraphNode) -> Vec<BTreeSet<&IfaceName>> {
    let mut links = Vec::new();
    for need in &node.needs {
        if matches!(need.purpose, Purpose::Corosync(_)) {
            let ports = need.stacks().flat_map(|stack| &stack.ports);
            links.push(BTreeSet::from_iter(ports.map(|port| &port.name)));
        }
    }
    links
}

/// Whether all these ports are known to lead to the same switch.
fn is_on_one_switch(
    scene: &Scene<'_>,
    name: &NodeName,
    node: &GraphNode,
    links: &[BTreeSet<&IfaceName>],
) -> bool {
    let mut switches = BTreeSet::new();
    for &port in links.iter().flatten() {
        let far_end = node.ports.get(port).map(|port| &port.far_end);
        let switch = match (scene.site.switch_of(name, port), far_end) {
            (Some(declared), Some(_)) => &declared.name,
            (None, Some(FarEnd::Switch(id))) => id,
            _ => return false,
        };
        switches.insert(switch);
    }
    switches.len() == 1
}

fn shared_hardware_finding(common: &SharedHardware, nodes: &[NodeName]) -> Finding {
    let (what, subject) = match common {
        SharedHardware::Ports => ("the same ports".to_owned(), Element::Cluster),
        SharedHardware::Switch(name) => (format!("switch {name}"), Element::Switch(name.clone())),
    };
    let text = Text::new(
        format!("all corosync links of {} go over {what}", listed(nodes)),
        "one failure there cuts them all",
    );

    let mut found = Finding::new(Severity::Warning, subject, text).remedy(
        "Give one corosync link a network of its own: a port that is not part of the others' bond, in another \
         switch. Add it to /etc/pve/corosync.conf as a new link, and remove the old one once it works; raise \
         config_version each time. Corosync cannot change the address of a running link.",
    );
    for node in nodes {
        let words = format!("every link goes over {what}");
        found = found.with_evidence(node, Family::Corosync, words);
    }
    found.undo("Add the former link again, remove the new one, and raise config_version each time.")
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::network_testing::{hop, set_lookup};
    use crate::testing::{ClusterFixture, iface, value};
    use expect_test::expect;

    #[test]
    fn ignores_links_on_two_switches() {
        assert!(ClusterFixture::healthy().found(RULE).is_empty());
    }

    #[test]
    fn links_on_one_switch_are_one_finding() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|_, report| {
            let seen = value(&mut report.lldp);
            let chassis = seen[0].chassis.clone();
            seen.iter_mut()
                .for_each(|seen| seen.chassis = chassis.clone());
        });
        expect!["warning switch sw-a: all corosync links of pve-01..03 go over switch sw-a: one failure there cuts them all"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn reports_shared_bond_but_not_unknown_switches() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            let links = value(&mut report.links);
            let address = links[2].addresses.as_mut().unwrap().pop().unwrap();
            links[4].addresses.as_mut().unwrap().push(address);
            for peer in ["10.1.0.1", "10.1.0.3"] {
                set_lookup(report, peer, hop("vmbr0", None));
            }
            for route in &mut value(&mut report.routes).table {
                route.next_hops = vec![hop("vmbr0", None)];
            }
        });
        expect!["warning the cluster: all corosync links of pve-02 go over the same ports: one failure there cuts them all"].assert_eq(&fixture.sentences(RULE));
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|_, report| {
            value(&mut report.lldp).retain(|seen| seen.interface == Some(iface("eno3")));
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

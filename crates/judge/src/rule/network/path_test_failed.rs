//! Reports the places at which echo tests or frame tests lose packets of any size.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule::network::test_places::{self, Place, Selection};
use crate::rule_spec::*;
use crate::text::Text;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::{Graph, Need, SwitchId, Topology};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "path-test-failed",
    page: include_str!("../../../../../docs/rules/path-test-failed.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "no test fails there any more",
});

/// The maximum number of VLANs in a headline.
const MAX_NAMED: usize = 3;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    faults(scene, true)
}

/// Returns the faults that harm a need, or else those in VLANs that only other nodes use.
pub(crate) fn faults(scene: &Scene<'_>, is_needed: bool) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let selection = Selection {
        is_large: false,
        is_needed,
    };

    let places = test_places::find(scene, selection);
    Vec::from_iter(places.iter().map(|place| finding(scene, &graph, place)))
}

fn finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let losses = place.losses();
    let is_one_vlan = losses.len() == 1 && losses.iter().all(|(_, vlan)| vlan.is_some());
    let is_silent = place.is_at_ports && !place.ports.keys().any(|port| graph.tested.works(port));

    let damage = damage(graph, place);
    let mut text = describe(place, is_silent && !is_one_vlan).and(&damage.describe());
    if place.is_standby(graph) {
        text = text.and("a failover would break that traffic");
    }

    let mut takes = place.impact(scene, graph);
    if is_silent {
        takes.extend(all_traffic(scene, graph, place));
    }
    if is_silent && !is_one_vlan && place.ports.len() > 1 {
        takes.extend(nodes_behind_switch(scene, place));
    }

    let remedy = if !place.is_at_ports {
        "Check the VLANs of these switch ports, and of the links between the switches."
    } else if is_silent {
        "Check the switch port: is it blocked, in another VLAN, or limited to known MAC addresses?"
    } else {
        "On the switch, compare the port's VLANs with those of another node's port."
    };
    let found = Finding::new(damage.severity(), place.subject.clone(), text);
    place.complete(found.takes(takes), remedy)
}

fn describe(place: &Place, passes_nothing: bool) -> Text {
    let (name, detail) = (&place.name, &place.detail);
    let (traffic, count) = place.traffic();

    if passes_nothing {
        Text::new(format!("{name} passes no test packets"), detail)
    } else if count <= MAX_NAMED {
        Text::new(format!("{name} does not carry {traffic}"), detail)
    } else {
        Text::new(format!("{name} does not carry {count} VLANs"), detail).and(&traffic)
    }
}

/// Returns the needs that are broken. The other members of an LACP bond still carry their share.
fn damage<'a>(graph: &'a Graph, place: &'a Place) -> Damage<'a> {
    let mut broken = Vec::new();
    for ((_, port), need) in place.needs(graph) {
        let mut stacks = need.stacks();
        let is_only_port = stacks.all(|stack| !stack.speaks_lacp() || stack.card() == Some(port));
        if place.is_at_ports && is_only_port {
            broken.push(need);
        }
    }

    broken.sort_by(|first, second| first.purpose.cmp(&second.purpose));
    broken.dedup_by(|first, second| std::ptr::eq(*first, *second));
    Damage(broken)
}

/// Returns what fails if the ports in use pass nothing at all, in untested VLANs either.
fn all_traffic(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Vec<Element> {
    let mut elements = Vec::new();
    for id in place.ports.keys().filter(|id| !graph.is_standby_port(id)) {
        let (name, port) = id;
        let Some(node) = graph.nodes.get(name) else {
            continue;
        };

        for need in node.needs_on(port) {
            elements.extend(test_places::impact_of(scene, name, need));
        }
    }
    elements
}

/// Returns the silent nodes whose corosync links all ran through the switch of these ports.
fn nodes_behind_switch(scene: &Scene<'_>, place: &Place) -> Vec<Element> {
    let topology = Topology::from_cluster(scene.cluster, scene.now, scene.site);
    let first = place.ports.keys().next();
    let Some(SwitchId(switch)) = first.and_then(|port| test_places::switch_of(&topology, port))
    else {
        return Vec::new();
    };

    let mut nodes = Vec::new();
    for (name, node) in &topology.graph.nodes {
        let needs = node.needs.iter();
        let links = needs.filter(|need| matches!(need.purpose, Purpose::Corosync(_)));

        let mut switches = BTreeSet::new();
        for port in links.flat_map(Need::stacks).flat_map(|stack| &stack.ports) {
            if !port.is_standby {
                switches.insert(scene.last_switch(name, &port.name));
            }
        }

        if !node.is_current && switches == BTreeSet::from([Some(switch)]) {
            nodes.push(Element::Node(name.clone()));
        }
    }
    nodes
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::network_tests::Delivery::{Lost, Passed};
    use facts::report::Facts as _;

    use super::*;
    use crate::network_testing::*;
    use health::cluster::tested_testing::{bad_port, test_echoes, test_frames};
    use health::fleet::Hearing;

    #[test]
    fn names_the_switch_port_of_a_standby_that_lacks_a_vlan() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |_, _, _| Passed);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit("pve-03", |report| {
            value(&mut report.lldp)[1].port = Some("7".to_owned())
        });
        test_frames(&mut fixture, None, bad_port((3, 1), Some(30), Lost));
        expect!["warning pve-03/nic1: sw-b port 7 (pve-03 nic1, standby) does not carry VLAN 30: a failover would break that traffic"].assert_eq(&fixture.sentences(RULE));
        pull(&mut fixture, "pve-03", "nic1");
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn active_port_without_a_guest_vlan_is_critical() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(30), Lost));
        expect!["critical pve-02/nic0: sw-a port Ethernet2 (pve-02 nic0) does not carry VLAN 30: no path to guest VLAN 30 on vmbr0, 1 guest affected"].assert_eq(&fixture.sentences(RULE));
        fixture.hearing("pve-02", Hearing::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn vlan_that_the_node_does_not_need_is_no_incident() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), Some(31), Lost));
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(faults(&fixture.scene(), false).len(), 1);
    }

    #[test]
    fn same_fault_on_several_ports_is_one_of_the_switch_or_the_bond() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |from, to, tag| {
            match tag == 40 && from.1 + to.1 > 0 {
                true => Lost,
                false => Passed,
            }
        });
        assert_eq!(fixture.found(RULE), ["warning switch sw-b"]);

        let mut fixture = trunk(LACP);
        test_frames(&mut fixture, Some("bond0"), |from, to, tag| {
            match tag == 30 && [from.0, to.0].contains(&2) {
                true => Lost,
                false => Passed,
            }
        });
        assert_eq!(fixture.found(RULE), ["critical pve-02/bond0"]);
        // This makes it the cause of what LLDP says about the bond's ports.
        let vlan = Element::Vlan(crate::testing::node_name(2), iface("nic1"), 30);
        assert!(faults(&fixture.scene(), true)[0].takes.contains(&vlan));
    }

    #[test]
    fn hung_switch_explains_only_the_silent_nodes_behind_it() {
        for (card, is_explained) in [(0, true), (1, false)] {
            let mut fixture = trunk(ACTIVE_BACKUP);
            test_frames(&mut fixture, None, |from, to, _| {
                match [from.1, to.1].contains(&card) {
                    true => Lost,
                    false => Passed,
                }
            });
            fixture.hearing("pve-03", Hearing::Silent);
            let node = Element::Node(crate::testing::node_name(3));
            let found = faults(&fixture.scene(), true);
            assert_eq!(found[0].takes.contains(&node), is_explained);
        }
    }

    #[test]
    fn ports_that_all_stop_passing_frames_are_one_fault() {
        let mut fixture = layout(3, STOCK, &["10.10.0"], &["sw-a"]);
        test_frames(&mut fixture, None, |_, _, _| Lost);
        assert!(fixture.found(RULE).is_empty(), "they have never passed any");
        fixture.edit_all(|_, report| {
            let frames = value(&mut report.tests).frames.as_mut().unwrap();
            frames.ports.truncate(1);
            frames.ports[0].has_received = true;
        });
        assert_eq!(fixture.found(RULE), ["critical switch sw-a"]);

        let mut unnamed = layout(3, STOCK, &["10.10.0"], &[]);
        unnamed.edit_all(|node, report| {
            let scene = fixture.scene();
            report.tests = known(scene.node(node).unwrap().tests().unwrap().clone());
        });
        assert_eq!(unnamed.found(RULE), ["critical pve-01/nic0"]);
    }

    #[test]
    fn mute_port_keeps_its_switch_when_lldp_expires() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 1), None, Lost));
        fixture.edit("pve-02", |report| value(&mut report.lldp).truncate(1));
        let said = fixture.sentences(RULE);
        assert!(said.contains("sw-b (pve-02 nic1, standby)"), "{said}");
    }

    #[test]
    fn names_the_link_between_two_switches() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |from, to, tag| {
            match tag == 30 && from.1 != to.1 {
                true => Lost,
                false => Passed,
            }
        });
        expect!["warning switch sw-a: the link between sw-a and sw-b does not carry VLAN 30: tests fail from pve-01 nic0, pve-02 nic0 and pve-03 nic0 to pve-01 nic1, pve-02 nic1 and pve-03 nic1"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn port_that_passes_echoes_but_no_frames_only_filters_addresses() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), None, Lost));
        assert_eq!(fixture.found(RULE), ["critical pve-02/nic0"]);
        test_echoes(&mut fixture, |_, _| Some(Passed));
        assert!(fixture.found(RULE).is_empty());
    }
}

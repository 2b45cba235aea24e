//! Reports the places at which echo tests or frame tests lose packets of any size, and not just in
//! some VLANs.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::rule::Scene;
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

    let mut places = test_places::find(scene, selection);
    places.retain(|place| !place.loses_only_vlans(&graph));
    Vec::from_iter(places.iter().map(|place| finding(scene, &graph, place)))
}

fn finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let (name, (traffic, count)) = (&place.name, place.traffic());
    let mut takes = place.impact(scene, graph);

    if !place.is_silent(graph) {
        let mut text = Text::new(
            format!("{name} does not carry untagged traffic"),
            &place.detail,
        );
        if count > 1 {
            text = text.and(&format!("tests fail for {traffic}"));
        }
        let remedy = match place.is_at_ports {
            true => "On the switch, compare the port's VLANs with those of another node's port.",
            false => {
                "Check the VLANs of these switch ports, and of the links between the switches."
            }
        };
        return place.complete(place.total_loss(graph, text).takes(takes), remedy);
    }

    // The failure of a single VLAN does not show that a switch hangs.
    takes.extend(all_traffic(scene, graph, place));
    let is_one_vlan = count == 1 && place.losses().iter().all(|(_, vlan)| vlan.is_some());
    if !is_one_vlan && place.ports.len() > 1 {
        takes.extend(nodes_behind_switch(scene, place));
    }

    let mut text = Text::new(format!("{name} passes no test packets"), &place.detail);
    if is_one_vlan {
        text = text.and(&format!("only {traffic} is tested"));
    }
    let remedy =
        "Check the switch port: is it blocked, in another VLAN, or limited to known MAC addresses?";
    place.complete(place.total_loss(graph, text).takes(takes), remedy)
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
    use health::cluster::ConnectionState;
    use health::cluster::tested_testing::{bad_port, test_echoes, test_frames};

    #[test]
    fn port_that_loses_more_than_vlans_is_reported_here() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 1), Some(30), Lost));
        assert!(fixture.found(RULE).is_empty());

        test_frames(&mut fixture, None, bad_port((2, 1), Some(0), Lost));
        expect!["warning pve-02/nic1: sw-b port Ethernet2 (pve-02 nic1, standby) does not carry untagged traffic: a failover would break that traffic"].assert_eq(&alarms(&fixture));
        test_frames(&mut fixture, None, bad_port((2, 1), None, Lost));
        expect!["warning pve-02/nic1: sw-b port Ethernet2 (pve-02 nic1, standby) passes no test packets: a failover would break that traffic"].assert_eq(&alarms(&fixture));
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
            fixture.hearing("pve-03", ConnectionState::Silent);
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
    fn port_that_passes_echoes_but_no_frames_only_filters_addresses() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 0), None, Lost));
        assert_eq!(fixture.found(RULE), ["critical pve-02/nic0"]);
        test_echoes(&mut fixture, |_, _| Some(Passed));
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Reports the places at which echo tests or frame tests lose packets of any size, and not just all
//! those of some VLANs. A cause on the node comes before one in a switch.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule::network::test_places::{self, Place, Selection};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name_list::listed;
use facts::shell;
use health::element::Element;
use health::purpose::{self, Purpose};
use health::state::State;
use health::topology::tested::{Detour, Loss, Scope};
use health::topology::{Graph, Need, PortId, SwitchId};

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

const VXLAN_REMEDY: &str = "Check that no firewall drops VXLAN, usually UDP port 4789, and compare the \
                            zone's peers on all nodes.";

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    faults(scene, true)
}

/// Returns the findings for failed tests: those that harm a need if `harms_a_need`, or else those in
/// VLANs that only other nodes use.
pub(crate) fn faults(scene: &Scene<'_>, harms_a_need: bool) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let selection = Selection {
        is_large: false,
        harms_a_need,
    };

    let mut places = test_places::find_lossy_places(scene, selection);
    places.retain(|place| !place.loses_only_vlans(&graph));
    Vec::from_iter(
        places
            .iter()
            .map(|place| failed_test_finding(scene, &graph, place)),
    )
}

/// Whether tests still fail at a port that is no longer blamed, because other ports fail too.
pub(crate) fn may_persist(scene: &Scene<'_>, subject: &Element) -> bool {
    let Element::Iface(node, port) = subject else {
        return false;
    };

    let selection = Selection {
        is_large: false,
        harms_a_need: true,
    };
    let id = (node.clone(), port.clone());
    let places = test_places::find_lossy_places(scene, selection);
    places
        .iter()
        .any(|place| place.server.is_none() && place.ports.contains_key(&id))
}

/// Picks the finding that fits the loss at this place: a wrong route, partial loss, VXLAN, a
/// server, or else the switch.
fn failed_test_finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let losses = place.losses();
    let port = place.ports.keys().next().filter(|_| place.is_at_ports);

    if let Some(port) = port
        && let Some(detour) = graph.tested.detours.get(port)
        && losses.iter().all(|(.., scope)| *scope == Scope::Own)
    {
        return detour_finding(scene, graph, place, (port, detour));
    }
    if losses.iter().all(|(loss, ..)| *loss == Loss::Some)
        || place.carrier_only_bond(graph).is_some()
    {
        return partial_loss_finding(scene, graph, place);
    }
    if place.loses_only_vxlan() {
        return vxlan_loss_finding(scene, graph, place);
    }
    if let Some(server) = place.server {
        let text = Text::new(
            format!("{} has lost a server", place.subject),
            &place.detail,
        );
        let found = Finding::new(Severity::Warning, place.subject.clone(), text);
        return place.complete_finding(
            found,
            &format!("Check {server}, its cable and its switch port."),
        );
    }
    switch_loss_finding(scene, graph, place)
}

/// Reports test packets that leave by the wrong interface, because of a route or a duplicate
/// subnet.
fn detour_finding(
    scene: &Scene<'_>,
    graph: &Graph,
    place: &Place,
    ((node, port), detour): (&PortId, &Detour),
) -> Finding {
    let Detour {
        address,
        home,
        used,
        ..
    } = detour;
    let (headline, remedy) = match detour.is_duplicate {
        true => (
            format!("{node} has the subnet of {address} on both {home} and {used}"),
            format!(
                "Remove the address from the wrong interface. `{}` on {node} lists them.",
                shell!("ip -brief address")
            ),
        ),
        false => (
            format!("a route on {node} diverts the subnet of {address} from {home} to {used}"),
            format!(
                "Remove that route. `{}` on {node} shows it.",
                shell!("ip route show dev {}", used)
            ),
        ),
    };

    let text = Text::new(
        headline,
        format!("its packets leave by {used}, and get lost"),
    );
    let mut found = place
        .total_loss_finding(graph, text)
        .about(Element::Iface(node.clone(), used.clone()));
    // The port can differ from those of the other nodes, but only because it is the wrong one.
    found
        .impact
        .insert(Element::Iface(node.clone(), port.clone()));
    place.complete_finding(found.impact(place.impact(scene, graph)), &remedy)
}

fn vxlan_loss_finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let headline = match place.ports.keys().next().filter(|_| place.is_at_ports) {
        Some((node, _)) => format!("the VXLAN tunnels of {node} pass no packets"),
        None => "VXLAN tunnels between nodes pass no packets".to_owned(),
    };

    let mut found = place.total_loss_finding(graph, Text::new(headline, &place.detail));

    // The ports and switches below the tunnels work.
    let needs = place.needs(graph);
    if !place.is_at_ports {
        found = found.about(Element::Cluster);
        found.severity = Damage(needs.iter().map(|(_, need)| *need).collect()).severity();
    } else if let Some(((node, _), need)) = needs.first()
        && let Some(tunnel) = need.stacks().find_map(|stack| stack.tunnel.clone())
    {
        found = found.about(Element::Iface(node.clone(), tunnel));
    }

    place.complete_finding(found.impact(place.impact(scene, graph)), VXLAN_REMEDY)
}

fn partial_loss_finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let needs = place.needs(graph);
    let purposes = BTreeSet::from_iter(needs.iter().map(|(_, need)| &need.purpose));
    let figures = place.test_figures(graph);
    let share = match figures.loss_percent() {
        0 => "the packets of some nodes".to_owned(),
        percent => format!("about {percent} % of the test packets"),
    };

    let (name, remedy) = lossy_name_and_remedy(graph, place, figures.loss_permille);
    let mut text = Text::new(format!("{name} loses packets"), share).and(&place.detail);
    if !purposes.is_empty() {
        text = text.and(&format!("it carries {}", purpose::listed(purposes)));
    }

    let is_heavy = figures.is_heavy_loss() && needs.iter().any(|(_, need)| need.is_vital());
    let severity = if is_heavy {
        Severity::Critical
    } else {
        place.severity(graph)
    };
    let mut found =
        Finding::new(severity, place.subject.clone(), text).impact(place.impact(scene, graph));
    if place.is_at_ports {
        found = found.impact(impact_of_dead_ports(scene, graph, place));
    } else {
        found = found.impact(corosync_links_between(&needs));
    }

    // Measuring a loss has already taken several rounds of tests, and many more with a server.
    found.warns_after = Some(match place.is_storage_server() {
        true => Delay::SPREAD,
        false => Delay::LASTING,
    });

    // A port's own errors or flaps are the cause, if it has any.
    let troubled = degraded_ports(scene, &needs);
    if place.is_at_ports && !troubled.is_empty() {
        found = found.with_symptoms(troubled);
    }

    let mut found = place.complete_finding(found, remedy);
    if let Some(link) = only_corosync_connection(&needs)
        && found.subject == Element::Cluster
    {
        found.subject = link;
    }
    found
}

/// Names what loses some packets (a bond, VXLAN, or else the place), and returns its remedy.
fn lossy_name_and_remedy(graph: &Graph, place: &Place, permille: u32) -> (String, &'static str) {
    match place.carrier_only_bond(graph) {
        Some((node, bond)) => (
            format!("{bond} of {node}"),
            "This bond does not negotiate with the switch. Check that its mode fits the switch \
             ports, and that each member passes traffic. 802.3ad and active-backup are safer.",
        ),
        None if permille == 0 && place.loses_only_vxlan() => {
            let nodes = BTreeSet::from_iter(place.ports.keys().map(|(node, _)| node));
            (format!("VXLAN on {}", listed(nodes)), VXLAN_REMEDY)
        }
        None => (
            place.name.clone(),
            "Check the cables and the error counters at both ends, and look for traffic that fills \
             a port. In a bond, one bad member is enough.",
        ),
    }
}

/// Returns the corosync connection whose two ends are these needs, if there are no others.
fn only_corosync_connection(needs: &[(&PortId, &Need)]) -> Option<Element> {
    let first = corosync_links_between(needs).into_iter().next()?;
    (needs.len() == 2).then_some(first)
}

/// Returns the corosync connections that have both ends among these needs.
fn corosync_links_between(needs: &[(&PortId, &Need)]) -> Vec<Element> {
    let mut links = Vec::new();
    for ((from, _), need) in needs {
        let Purpose::Corosync(link) = need.purpose else {
            continue;
        };

        for ((to, _), other) in needs {
            if to != from && other.purpose == need.purpose {
                links.push(Element::knet(from, to, link));
            }
        }
    }
    links
}

fn degraded_ports(scene: &Scene<'_>, needs: &[(&PortId, &Need)]) -> BTreeSet<Element> {
    let mut ports = BTreeSet::new();
    for ((node, _), need) in needs {
        for port in need.stacks().flat_map(|stack| &stack.ports) {
            ports.insert(Element::Iface(node.clone(), port.name.clone()));
        }
    }

    let health = scene.health();
    ports.retain(|port| health.state(port) == State::Degraded);
    ports
}

/// Reports a switch or switch port that passes no test packets, or no untagged ones.
fn switch_loss_finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let (name, (traffic, count)) = (&place.name, place.describe_failed_vlans());
    let mut impact = place.impact(scene, graph);

    if !place.passes_no_test(graph) {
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
        return place
            .complete_finding(place.total_loss_finding(graph, text).impact(impact), remedy);
    }

    // The failure of a single VLAN does not show that a switch hangs.
    impact.extend(impact_of_dead_ports(scene, graph, place));
    let is_one_vlan = count == 1 && place.losses().iter().all(|(_, vlan, _)| vlan.is_some());
    if !is_one_vlan && place.ports.len() > 1 {
        impact.extend(nodes_behind_switch(scene, place));
    }

    let mut text = Text::new(format!("{name} passes no test packets"), &place.detail);
    if is_one_vlan {
        text = text.and(&format!("only {traffic} is tested"));
    }
    let remedy = "Check that the cable is in the right switch port. Is that port blocked, in another \
                  VLAN, or limited to known MAC addresses?";
    place.complete_finding(place.total_loss_finding(graph, text).impact(impact), remedy)
}

/// Returns what fails if the ports in use pass nothing at all, in untested VLANs either.
fn impact_of_dead_ports(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Vec<Element> {
    let mut elements = Vec::new();
    for id in place.ports.keys().filter(|id| !graph.is_standby_port(id)) {
        let (name, port) = id;
        let Some(node) = graph.nodes.get(name) else {
            continue;
        };

        for need in &node.needs {
            if need.stacks().any(|stack| stack.uses(port)) {
                elements.extend(test_places::impact_of_need(scene, name, need));
            }
        }
    }
    elements
}

/// Returns the silent nodes whose corosync links all ran through the switch of these ports.
fn nodes_behind_switch(scene: &Scene<'_>, place: &Place) -> Vec<Element> {
    let topology = scene.world().topology();
    let first = place.ports.keys().next();
    let Some(SwitchId(switch)) = first.and_then(|port| test_places::switch_of(topology, port))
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
                switches.insert(scene.world().last_switch(name, &port.name));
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
    use facts::network_tests::Delivery::{Lossy, Lost, Passed};
    use facts::report::Facts as _;

    use super::*;
    use crate::network_testing::*;
    use health::cluster::ConnectionState;
    use health::cluster::tested_testing::{
        bad_end, bad_port, set_echoes, test_echoes, test_frames,
    };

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
    fn loss_at_a_port_is_not_over_when_it_spreads() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        set_echoes(&mut fixture, "10.40.", bad_end(2, Lossy));
        let port = evaluate(&fixture.scene()).remove(0).subject;

        set_echoes(&mut fixture, "10.40.", |_, _| Lossy);
        assert!(
            evaluate(&fixture.scene())
                .iter()
                .all(|found| found.subject != port)
        );
        assert!(may_persist(&fixture.scene(), &port));

        set_echoes(&mut fixture, "10.40.", |_, _| Passed);
        assert!(!may_persist(&fixture.scene(), &port));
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
            fixture.connection("pve-03", ConnectionState::Silent);
            let node = Element::Node(crate::testing::node_name(3));
            let found = faults(&fixture.scene(), true);
            assert_eq!(found[0].impact.contains(&node), is_explained);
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

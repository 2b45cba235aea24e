//! Decides which ports may send test frames, and sums up the results of all active tests.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::Finding;
use crate::finding::cause::Causes;
use crate::rule;
use crate::rule::names;
use crate::scene::Scene;
use facts::name::hardware_address::HardwareAddress;
use facts::name::list::listed;
use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::{Delivery, FrameTests};
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::proof::Proof;
use health::topology::PortId;
use health::whatif::{FailureSet, WhatIf};
use health::world::port::Signal;

/// The time that spanning tree on a switch can take to forward on a new link.
const LINK_SETTLES_MS: u64 = 60_000;
/// The maximum number of ports that are tested per node.
const MAX_PORTS: usize = 32;

/// Whether a port takes part in frame tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortState {
    Ready,
    /// Its loss would cost quorum, a storage or a vital network, and root has not named it.
    Indispensable,
    /// Its link is down, or has just come up.
    Settling,
    /// Some node has stopped all tests.
    Stopped,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedPort {
    pub id: PortId,
    pub mac: HardwareAddress,
    pub state: PortState,
}

/// The present results of all tests in a cluster.
#[derive(Debug, Default)]
pub struct Summary {
    /// The numbers of paths that passed at full size. A path of frames is one VLAN between two ports.
    pub echoes_passed: usize,
    pub frames_passed: usize,
    /// The problems of the network, whoever has found them.
    pub faults: Vec<Finding>,
    /// The faults in VLANs that the node does not need now.
    pub unneeded: Vec<Finding>,
    pub stops: Vec<Finding>,
    pub ports: Vec<PlannedPort>,
    /// The needs that no result proves or disproves, and failed tests without a fault, as sentences.
    pub unproven: Vec<String>,
    /// The gaps in the tests and their reasons, as sentences.
    pub not_tested: Vec<String>,
}

/// Lists the ports of the nodes that have frame tests. Standby ports come first, so that they are the
/// ones that meet port security.
pub fn plan(scene: &Scene<'_>) -> Vec<PlannedPort> {
    let mut nodes = Vec::new();
    for node in &scene.world().nodes {
        if let Some(frames) = node.tests().and_then(|tests| tests.frames.as_ref()) {
            nodes.push((node, frames));
        }
    }
    if nodes.is_empty() {
        return Vec::new();
    }

    let is_stopped = nodes.iter().any(|(_, frames)| frames.stopped.is_some());
    let graph = scene.cluster.graph(scene.now);
    let mut what_if = scene.what_if().ok();

    let mut planned = Vec::new();
    for (node, frames) in nodes {
        for port in frames.ports.iter().take(MAX_PORTS) {
            let id = (node.name().clone(), port.name.clone());
            let state = if is_stopped {
                PortState::Stopped
            } else if !has_settled_link(node, &port.name) {
                PortState::Settling
            } else if port.is_named
                || what_if
                    .as_mut()
                    .is_some_and(|what_if| can_spare(what_if, &id))
            {
                PortState::Ready
            } else {
                PortState::Indispensable
            };
            let mac = port.mac.clone();
            planned.push(PlannedPort { id, mac, state });
        }
    }

    planned.sort_by_cached_key(|port| !graph.is_standby_port(&port.id));
    planned
}

/// Whether the port has had a link for so long that its switch forwards.
fn has_settled_link(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    if !node.link(port).is_some_and(|link| Signal::of(link).is_up()) {
        return false;
    }

    let up_ms = node.port_past(port).got_carrier_ms;
    up_ms.is_none_or(|ms| node.now.mono_ms >= ms.saturating_add(LINK_SETTLES_MS))
}

/// Whether a switch can shut the port down without costing quorum, a storage or a vital network.
fn can_spare(what_if: &mut WhatIf, (node, port): &PortId) -> bool {
    let before = what_if.simulate(&FailureSet::default());
    let port = Element::Iface(node.clone(), port.clone());
    let (Ok(before), Ok(after)) = (before, what_if.simulate(&FailureSet::down([port]))) else {
        return false;
    };

    let is_harmful = after
        .needs
        .iter()
        .any(|loss| loss.is_vital || matches!(loss.purpose, Purpose::Storage(_)));
    !is_harmful
        && after.fencing.is_empty()
        && after.quorate_nodes().count() >= before.quorate_nodes().count().max(1)
}

/// Sums up the current results of the echo and frame tests on all nodes.
pub fn summary(scene: &Scene<'_>) -> Summary {
    let mut faults = rule::findings(scene);
    faults.retain(|found| found.is_fault() && is_in_the_network(found));

    // An effect is left out, unless a test has measured it.
    let all = faults.clone();
    let causes = Causes::among(&all);
    faults.retain(|found| is_tested(found) || causes.cause_of(found).is_none());

    let mut summary = Summary {
        not_tested: describe_test_gaps(scene, faults.iter().any(is_tested)),
        faults,
        unneeded: rule::in_unused_vlans(scene),
        stops: rule::findings_of(names::FRAME_TESTS_STOPPED, scene),
        ports: plan(scene),
        unproven: describe_unproven_needs(scene),
        ..Summary::default()
    };
    for node in scene.nodes() {
        let Some(tests) = node.tests() else {
            continue;
        };

        let passed = tests
            .echoes
            .iter()
            .filter(|echo| echo.delivery == Some(Delivery::Passed));
        summary.echoes_passed += passed.count();
        for arrival in tests.frames.iter().flat_map(|frames| &frames.arrivals) {
            if arrival.is_recent && arrival.delivery == Delivery::Passed {
                summary.frames_passed += arrival.flow.vlans.len();
            }
        }
    }
    summary
}

fn is_in_the_network(found: &Finding) -> bool {
    // Ceph's faults name its networks only as possible causes, and a stop has its own list.
    let listed_elsewhere = [
        names::CEPH_DAEMONS_DOWN,
        names::CEPH_UNAVAILABLE,
        names::CEPH_ERROR,
        names::FRAME_TESTS_STOPPED,
    ];
    if listed_elsewhere.contains(&found.rule) {
        return false;
    }

    found.elements().any(|element| {
        matches!(
            element,
            Element::Need(..) | Element::Iface(..) | Element::Vlan(..) | Element::Knet { .. }
        )
    })
}

fn is_tested(found: &Finding) -> bool {
    found
        .evidence
        .iter()
        .any(|evidence| evidence.family == Family::Tests)
}

/// Describes which nodes are not tested fully, and why. A port that receives no frames is no gap if
/// a fault can explain it.
fn describe_test_gaps(scene: &Scene<'_>, has_faults: bool) -> Vec<String> {
    let (mut no_echoes, mut unanswered, mut no_frames) = (Vec::new(), Vec::new(), Vec::new());
    let mut deaf = Vec::new();
    for node in scene.nodes() {
        if node.known_echoes().next().is_none() {
            no_echoes.push(node.name().clone());
        }
        let silent = node.known_echoes().filter(|echo| echo.delivery.is_none());
        unanswered.extend(silent.filter_map(|echo| echo.peer.clone()));

        match node.tests().and_then(|tests| tests.frames.as_ref()) {
            None => no_frames.push(node.name().clone()),
            Some(frames) if !has_faults && has_port_without_arrivals(frames) => {
                deaf.push(node.name().clone())
            }
            Some(_) => {}
        }
    }
    unanswered.sort();
    unanswered.dedup();

    let all = scene.cluster.nodes.keys();
    let silent = Vec::from_iter(all.filter(|name| scene.node(name).is_none()).cloned());
    let gaps = [
        (silent, "no report from the agent"),
        (
            no_echoes,
            "no echo tests; they are off, or no other agent has shared its addresses yet",
        ),
        (
            unanswered,
            "some addresses do not answer; a filter may drop UDP ports 7460 to 7468",
        ),
        (
            no_frames,
            "frame tests are off; `quorate-agent frame-tests enable` turns them on",
        ),
        (
            deaf,
            "a port receives no test frame at all; its switch may filter MAC addresses",
        ),
    ];
    gaps.iter()
        .filter(|(nodes, _)| !nodes.is_empty())
        .map(|(nodes, why)| format!("{}: {why}", listed(nodes)))
        .collect()
}

/// Describes what speaks against a pass: needs that are assumed or unmeasured, and failed echo tests.
fn describe_unproven_needs(scene: &Scene<'_>) -> Vec<String> {
    let (health, graph) = (scene.health(), scene.cluster.graph(scene.now));
    let mut nodes: BTreeMap<String, BTreeSet<&NodeName>> = BTreeMap::new();
    for (name, traced) in graph.current() {
        let Some(node) = scene.node(name) else {
            continue;
        };

        for need in &traced.needs {
            if (need.is_in_use() || need.purpose.is_between_nodes())
                && let Some(proof) = health.proof(&node, need)
            {
                let words = match proof {
                    Proof::Unmeasured => format!("{}: {proof}", need.purpose),
                    _ if proof.is_proven() => continue,
                    _ => format!("{} is only assumed: {proof}", need.purpose),
                };
                nodes.entry(words).or_default().insert(name);
            }
        }
        for echo in node.known_echoes() {
            if let Some(packets) = echo.delivery.and_then(Delivery::lost_packets) {
                let words = format!("{packets} to {} are lost", echo.destination);
                nodes.entry(words).or_default().insert(name);
            }
        }
    }

    let lines = nodes.into_iter();
    Vec::from_iter(lines.map(|(words, nodes)| format!("{}: {words}", listed(nodes))))
}

/// Whether frames were sent to one of the ports, and none has arrived.
fn has_port_without_arrivals(frames: &FrameTests) -> bool {
    frames.ports.iter().any(|port| {
        let own = frames
            .arrivals
            .iter()
            .filter(|arrival| arrival.flow.to.1 == port.name);
        own.map(|arrival| arrival.delivery).max() == Some(Delivery::Lost)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::network::{ACTIVE_BACKUP, ClusterFixture, iface, pull, trunk, value};
    use facts::network::active_tests::Stop;
    use health::cluster::tested_testing::{bad_port, test_echoes, test_frames};

    fn edit(fixture: &mut ClusterFixture, change: impl FnOnce(&mut FrameTests)) {
        fixture.edit("pve-01", |report| {
            change(value(&mut report.tests).frames.as_mut().unwrap())
        });
    }

    fn state(fixture: &ClusterFixture, node: &str, port: &str) -> PortState {
        let mut ports = plan(&fixture.scene()).into_iter();
        let is_it = |it: &PlannedPort| (it.id.0.as_str(), it.id.1.as_str()) == (node, port);
        ports.find(is_it).unwrap().state
    }

    fn tested() -> ClusterFixture {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, |_, _, _| Delivery::Passed);
        fixture
    }

    #[test]
    fn last_port_of_a_node_is_skipped_unless_root_names_it() {
        let mut fixture = tested();
        assert_eq!(plan(&fixture.scene())[0].id.1, iface("nic1"));
        assert_eq!(state(&fixture, "pve-01", "nic0"), PortState::Ready);
        pull(&mut fixture, "pve-01", "nic1");
        assert_eq!(state(&fixture, "pve-01", "nic1"), PortState::Settling);
        assert_eq!(state(&fixture, "pve-01", "nic0"), PortState::Indispensable);
        edit(&mut fixture, |frames| frames.ports[0].is_named = true);
        assert_eq!(state(&fixture, "pve-01", "nic0"), PortState::Ready);
    }

    #[test]
    fn broken_standby_prevents_the_test_of_its_partner() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(
            &mut fixture,
            None,
            bad_port((1, 1), Some(40), Delivery::Lost),
        );
        assert_eq!(state(&fixture, "pve-01", "nic1"), PortState::Ready);
        assert_eq!(state(&fixture, "pve-01", "nic0"), PortState::Indispensable);
    }

    #[test]
    fn firewall_that_is_switched_on_later_is_listed_as_a_gap() {
        let mut fixture = tested();
        test_echoes(&mut fixture, |_, _| Some(Delivery::Lost));
        let summary = summary(&fixture.scene());
        assert!(summary.faults.is_empty());
        assert!(!summary.unproven.is_empty());
    }

    #[test]
    fn any_problem_of_the_network_fails_the_test() {
        let faults = |fixture: &ClusterFixture| {
            Vec::from_iter(
                summary(&fixture.scene())
                    .faults
                    .iter()
                    .map(|found| format!("{} {}", found.rule, found.subject)),
            )
        };
        let mut fixture = crate::testing::network::separate();
        assert!(faults(&fixture).is_empty());

        pull(&mut fixture, "pve-02", "nic1");
        assert_eq!(faults(&fixture), ["port-down pve-02/nic1"]);

        let mut fixture = crate::testing::network::separate();
        fixture.edit("pve-03", |report| {
            crate::testing::network::link(report, "nic2").mtu_bytes = Some(1_400)
        });
        assert_eq!(faults(&fixture), ["mtu-mismatch pve-03/nic2"]);
    }

    #[test]
    fn stop_on_one_node_stops_all() {
        let mut fixture = tested();
        edit(&mut fixture, |frames| {
            frames.stopped = Some(Stop::Corosync(0))
        });
        assert_eq!(state(&fixture, "pve-03", "nic1"), PortState::Stopped);
        assert_eq!(summary(&fixture.scene()).stops.len(), 1);
    }
}

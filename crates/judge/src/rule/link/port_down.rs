//! Finds ports that are in use and have no link, and names the needs that lose their path.
//!
//! The ports of a bond have their own rules, unless they lead straight to another node. Both
//! ends of a cable between two nodes are one finding.

use std::collections::BTreeSet;

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule::network::stack::Damage;
use crate::rule_spec::*;
use crate::text::Text;
use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::{FreshNode, RememberedValue};
use health::element::Element;
use health::purpose::Purpose;
use health::state::impact;
use health::state::port::Signal;
use health::topology::{FarEnd, Graph, GraphNode, PathState, is_between_nodes};
use health::world::World;
use health::world::membership::reforming_ms;
use health::world::{Bond, linux_bond_of};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "port-down",
    page: include_str!("../../../../../docs/rules/port-down.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Redundancy,
        on_target: GatePolicy::Warn(When::NetworkChanges),
        elsewhere: GatePolicy::Warn(When::Always),
    },
    acceptable: true,
    recovery: "the link is back (or no longer needed)",
});

/// The time that a port gets to negotiate after a boot, and in which a node that has lost power is
/// known to be silent.
const SLOW_MS: u64 = 15_000;

struct DownPort<'a> {
    node: FreshNode<'a>,
    link: &'a Link,
    peer: Peer<'a>,
}

/// The node at the other end of a port's cable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Peer<'a> {
    /// Nothing suggests that the cable leads straight to a node.
    NotANode,
    /// The cable may lead to any other node.
    Unknown,
    Known(&'a NodeName),
}

impl Peer<'_> {
    fn can_be_node(self, name: &NodeName) -> bool {
        match self {
            Self::NotANode => false,
            Self::Unknown => true,
            Self::Known(peer) => peer == name,
        }
    }
}

impl DownPort<'_> {
    fn can_share_cable_with(&self, other: &DownPort<'_>) -> bool {
        self.node.name() != other.node.name()
            && self.peer.can_be_node(other.node.name())
            && other.peer.can_be_node(self.node.name())
    }

    fn was_seen_losing_link(&self) -> bool {
        let past = self.node.node.past.ports.get(&self.link.name);
        past.is_some_and(|past| past.lost_carrier_ms.is_some())
    }
}

/// Returns a finding for each port in use that is down, and only one for both ends of a cable
/// between two nodes.
pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut ports = Vec::from_iter(
        nodes
            .iter()
            .flat_map(|node| down_ports(scene.world(), node)),
    );

    let mut found = Vec::new();
    while !ports.is_empty() {
        let port = ports.remove(0);
        if port.peer == Peer::NotANode {
            found.push(port_down_finding(&graph, &port, None));
            continue;
        }

        if let Some(silent) = silent_peer(&graph, port.peer) {
            let symptom = port_down_finding(&graph, &port, None)
                .with_symptoms([Element::Node(silent.clone())])
                .delay(Delay::timer(SLOW_MS).after_timer(reforming_ms(&nodes)));
            found.push(symptom);
            continue;
        }

        let index = ports
            .iter()
            .position(|other| port.can_share_cable_with(other));
        let other_end = index.map(|index| ports.remove(index));
        // If the other end reports too, its node has not lost power.
        let delay = if other_end.is_some() && port.peer != Peer::Unknown {
            Delay::CONFIRM
        } else {
            Delay::timer(SLOW_MS)
        };
        found.push(port_down_finding(&graph, &port, other_end.as_ref()).delay(delay));
    }
    found
}

/// Returns a silent node that can be this peer.
fn silent_peer<'a>(graph: &'a Graph, peer: Peer<'_>) -> Option<&'a NodeName> {
    for (name, node) in &graph.nodes {
        if !node.is_current && peer.can_be_node(name) {
            return Some(name);
        }
    }
    None
}

/// Returns the node's ports that are down although they are in use.
fn down_ports<'a>(world: &'a World<'_>, node: &'a FreshNode<'a>) -> Vec<DownPort<'a>> {
    let graph = &*world.graph;
    let Some(traced) = graph.nodes.get(node.name()) else {
        return Vec::new();
    };

    let mut ports = Vec::new();
    for name in down_port_names(traced) {
        let Some(link) = node.link(name) else {
            continue;
        };
        let bypassed = bypassed_peer(graph, traced, link);
        let peer = match bypassed {
            Some(peer) => Peer::Known(peer),
            None => cable_peer(traced, node, name),
        };

        let is_in_mesh =
            (was_routed(node, name) || bypassed.is_some()) && link.admin_up != Some(false);
        let is_direct_cable = peer != Peer::NotANode && carries_a_need(traced, name);
        let is_in_bond = node
            .links()
            .is_some_and(|links| linux_bond_of(links, link).is_some())
            || Bond::with_port(node, name).is_some();
        if is_in_mesh || is_direct_cable || (world.needs_link(node.name(), name) && !is_in_bond) {
            ports.push(DownPort {
                node: *node,
                link,
                peer,
            });
        }
    }
    ports
}

fn down_port_names(node: &GraphNode) -> impl Iterator<Item = &IfaceName> {
    node.ports
        .iter()
        .filter(|(_, port)| port.state == PathState::Down)
        .map(|(name, _)| name)
}

fn carries_a_need(node: &GraphNode, port: &IfaceName) -> bool {
    node.needs_on(port).next().is_some()
}

/// Returns the node that a routed mesh of three reaches only through the third, if this idle port and
/// one of that node's are all that could join them. This needs no history.
fn bypassed_peer<'a>(graph: &'a Graph, node: &GraphNode, link: &Link) -> Option<&'a NodeName> {
    let is_idle = link.master.is_none() && !carries_a_need(node, &link.name);
    if graph.nodes.len() != 3 || !Signal::of(link).is_down() || !is_idle {
        return None;
    }

    let third = relay_node(node)?;
    for (name, other) in graph.current() {
        let has_idle_port = down_port_names(other).any(|port| !carries_a_need(other, port));
        if !std::ptr::eq(other, node) && relay_node(other) == Some(third) && has_idle_port {
            return Some(name);
        }
    }
    None
}

/// Returns a node that forwards this node's traffic now.
fn relay_node(node: &GraphNode) -> Option<&NodeName> {
    node.needs
        .iter()
        .flat_map(|need| &need.paths)
        .filter(|path| !path.is_backup)
        .find_map(|path| path.relays.first())
}

/// Whether a routing daemon has used this port before, as in a routed mesh.
fn was_routed(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let past = node.node.past.ports.get(port);
    past.is_some_and(|past| past.routed_ms.is_some())
}

/// Returns the node that the port's cable leads to, as observed or as its paths suggest.
fn cable_peer<'a>(traced: &'a GraphNode, node: &FreshNode<'_>, name: &'a IfaceName) -> Peer<'a> {
    let Some(port) = traced.ports.get(name) else {
        return Peer::NotANode;
    };
    if port.far_end != FarEnd::Unknown || !is_between_nodes(traced, name) {
        return port.far_end.node().map_or(Peer::NotANode, Peer::Known);
    }

    let mut reached: BTreeSet<&NodeName> = BTreeSet::new();
    for path in traced.needs_on(name).flat_map(|need| &need.paths) {
        if path.stack.has_port(name) {
            reached.extend(&path.next_nodes);
        }
    }

    match reached.first().copied() {
        Some(peer) if reached.len() == 1 => Peer::Known(peer),
        None if was_routed(node, name) => Peer::Unknown,
        _ => Peer::NotANode,
    }
}

/// Whether the port is down, in use, and cabled straight to another node. `port-down` then reports
/// it instead of the bond rules.
pub(crate) fn is_direct_cable(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let graph = node.cluster.graph(node.now);
    let Some(traced) = graph.nodes.get(node.name()) else {
        return false;
    };

    let is_down = down_port_names(traced).any(|name| name == port);
    is_down && cable_peer(traced, node, port) != Peer::NotANode && carries_a_need(traced, port)
}

fn port_down_finding(
    graph: &Graph,
    port: &DownPort<'_>,
    other_end: Option<&DownPort<'_>>,
) -> Finding {
    let (name, iface) = (port.node.name(), &port.link.name);
    let damage = Damage::of_ports(graph, name, &[iface]);

    let (headline, remedy) = headline_and_remedy(port, other_end);
    let mut detail = damage.describe();
    if detail.is_empty() {
        detail.push_str("its traffic takes another path, with less redundancy");
    }

    let subject = Element::Iface(name.clone(), iface.clone());
    let mut found = Finding::new(damage.severity(), subject, Text::new(headline, detail))
        .remedy(remedy)
        .delay(report_delay(port, &damage));
    for end in [Some(port), other_end].into_iter().flatten() {
        found = with_cable_end(found, graph, end, other_end.is_some());
    }

    // Whatever takes the port down, such as flapping, must be able to explain this finding.
    found.impact.remove(&found.subject);
    found
}

fn headline_and_remedy(port: &DownPort<'_>, other_end: Option<&DownPort<'_>>) -> (String, String) {
    let (name, iface) = (port.node.name(), &port.link.name);
    let signal = Signal::of(port.link);
    if signal == Signal::Disabled {
        return (
            format!("{name} {iface} is disabled"),
            format!("On {name}: `{}`.", shell!("ip link set {} up", iface)),
        );
    }

    if let Some(other) = other_end {
        let ends = format!(
            "{name} {iface} and {} {}",
            other.node.name(),
            other.link.name
        );
        return (
            format!("the cable between {ends} is down"),
            format!("Check the cable between {ends}."),
        );
    }

    let state = if signal == Signal::Up {
        "is not used by its bond"
    } else if port.was_seen_losing_link() {
        "lost link"
    } else {
        "has no link"
    };
    (
        format!("{name} {iface} {state}"),
        format!("Check the cable of {iface} on {name}, and the port at its other end."),
    )
}

/// Returns how long the port must stay down before it is reported. One that was never seen up may
/// still be negotiating.
fn report_delay(port: &DownPort<'_>, damage: &Damage<'_>) -> Delay {
    let has_lost_link = port.was_seen_losing_link();
    let carries_corosync = damage
        .0
        .iter()
        .any(|need| matches!(need.purpose, Purpose::Corosync(_)));

    if has_lost_link && carries_corosync {
        // The cause is certain, so there is no need to wait for corosync.
        Delay::AT_ONCE
    } else if has_lost_link || Signal::of(port.link) == Signal::Disabled {
        Delay::CONFIRM
    } else {
        Delay::timer(SLOW_MS)
    }
}

/// Adds the evidence and the losses of one end of the cable.
fn with_cable_end(
    found: Finding,
    graph: &Graph,
    end: &DownPort<'_>,
    has_both_ends: bool,
) -> Finding {
    let (name, iface) = (end.node.name(), &end.link.name);
    let mut found = found
        .with_evidence(name, Family::Links, format!("{iface}: no link"))
        .affects([name])
        .impact(impact::of_interface(&end.node, iface));

    // A mesh is unstable until it has found another path, and for good if there is none.
    if has_both_ends && let Some(traced) = graph.nodes.get(name) {
        for need in traced.needs_on(iface) {
            if need.purpose.is_between_nodes() {
                found = found.impact(impact::of_need(&end.node, name, need));
            }
        }
    }

    if was_routed(&end.node, iface) {
        let port = iface.clone();
        found = found.recalls(name, RememberedValue::Routed { port });
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::network_testing::*;
    use expect_test::expect;

    #[test]
    fn pulled_cable_names_port_and_victims() {
        let mut fixture = separate();
        pull(&mut fixture, "pve-03", "nic2");
        set_inactive(&mut fixture, "pve-03", "nas");
        expect![[r#"critical pve-03/nic2: VM 103 "web-3" lost storage: pve-03 nic2 lost link: no path to storage nas"#]]
        .assert_eq(&alarms(&fixture));

        let mut fixture = separate();
        pull(&mut fixture, "pve-03", "nic3");
        expect![[r#"critical pve-03/nic3: VM 103 "web-3" has no network: pve-03 nic3 lost link: no path to guest network vmbr1"#]].assert_eq(&alarms(&fixture));
    }

    #[test]
    fn unused_port_is_no_incident() {
        let mut fixture = stock(3);
        pull(&mut fixture, "pve-03", "nic1");
        assert!(alarms(&fixture).is_empty());

        // A second port of the bridge, with a PC behind it.
        let mut fixture = layout(
            3,
            &STOCK.replace("ports nic0", "ports nic0 nic1"),
            &["10.10.0"],
            &[],
        );
        pull(&mut fixture, "pve-03", "nic1");
        assert!(alarms(&fixture).is_empty());
    }

    #[test]
    fn member_of_an_open_vswitch_bond_is_watched() {
        let mut fixture = open_vswitch();
        pull(&mut fixture, "pve-02", "nic1");
        expect!["warning pve-02/bond0: bond0 of pve-02 runs on 1 of 2 ports: nic1 is down"]
            .assert_eq(&alarms(&fixture));
    }
}

//! Finds ports that are in use and have no link, and names the needs that lose their path.
//!
//! The ports of a Linux bond have their own rules, unless they lead straight to another node. Both
//! ends of a cable between two nodes are one finding.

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
use health::state::membership::reforming_ms;
use health::state::port::Signal;
use health::topology::{FarEnd, Graph, GraphNode, Need, PathState, PortGrouping, is_between_nodes};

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
    recovery: "the link is back, or no longer needed",
});

/// The time that a port gets to negotiate after a boot, and in which a node that has lost power is
/// known to be silent.
const SLOW_MS: u64 = 15_000;

struct DownPort<'a> {
    node: FreshNode<'a>,
    link: &'a Link,
    /// Set if the cable may lead to another node, with that node if it is known.
    peer: Option<Option<&'a NodeName>>,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let nodes: Vec<FreshNode<'_>> = scene.nodes().collect();
    let mut ports: Vec<DownPort<'_>> = nodes.iter().flat_map(|it| down_ports(&graph, it)).collect();
    let silent = graph.nodes.iter().filter(|(_, node)| !node.is_current);
    let silent = Vec::from_iter(silent.map(|(name, _)| name));
    let mut found = Vec::new();
    while !ports.is_empty() {
        let port = ports.remove(0);
        let Some(peer) = port.peer else {
            found.push(finding(&graph, &port, None));
            continue;
        };
        let is_gone = |name: &&&NodeName| peer.is_none_or(|peer| peer == **name);
        let gone = silent.iter().find(is_gone);
        let is_other_end = |other: &DownPort<'_>| {
            let fits = |peer: Option<&NodeName>, name| peer.is_none_or(|peer| peer == name);
            other.node.name() != port.node.name()
                && fits(peer, other.node.name())
                && other.peer.is_some_and(|it| fits(it, port.node.name()))
        };
        let other = ports
            .iter()
            .position(is_other_end)
            .filter(|_| gone.is_none());
        let other = other.map(|index| ports.remove(index));
        let cable = finding(&graph, &port, other.as_ref());
        found.push(match (gone, other) {
            (Some(gone), _) => cable
                .is_loss_of([Element::Node((*gone).clone())])
                .delay(Delay::timer(SLOW_MS).after_timer(reforming_ms(&nodes))),
            // The other end reports too, so its node has not lost power.
            (None, Some(_)) if peer.is_some() => cable.delay(Delay::CONFIRM),
            (None, _) => cable.delay(Delay::timer(SLOW_MS)),
        });
    }
    found
}

fn down_ports<'a>(graph: &'a Graph, node: &'a FreshNode<'a>) -> Vec<DownPort<'a>> {
    let Some((part, links)) = graph.nodes.get(node.name()).zip(node.links()) else {
        return Vec::new();
    };
    let down = part
        .ports
        .iter()
        .filter(|(_, port)| port.state == PathState::Down);
    let in_use = down.filter_map(|(name, _)| {
        let link = links.iter().find(|link| link.name == *name)?;
        let bypassed = bypassed_peer(graph, part, link);
        let peer = bypassed.map(Some).or_else(|| cable_peer(part, node, name));
        let is_in_bond = links
            .iter()
            .any(|it| Some(&it.name) == link.master.as_ref() && it.kind.as_deref() == Some("bond"));
        // A further port of a bridge can lead to anything, such as a PC that is switched off.
        let is_needed = part
            .needs_on(name)
            .filter(|need| !is_idle_storage(part, need))
            .flat_map(|need| need.stacks())
            .any(|stack| {
                let is_dead = stack.ports.iter().all(|port| port.state == PathState::Down);
                stack.has_port(name) && (stack.grouping != PortGrouping::Several || is_dead)
            });
        let was_routed =
            (was_routed(node, name) || bypassed.is_some()) && link.admin_up != Some(false);
        let is_cable = peer.is_some() && part.needs_on(name).next().is_some();
        (was_routed || is_cable || (is_needed && !is_in_bond)).then_some(DownPort {
            node: *node,
            link,
            peer,
        })
    });
    in_use.collect()
}

/// Whether nothing uses this storage now. A backup server on its own cable can sleep between jobs.
fn is_idle_storage(part: &GraphNode, need: &Need) -> bool {
    // Unread guests can use it, and so can a volume group that does not name its iSCSI target.
    let is_hidden =
        |it: &Need| matches!(it.purpose, Purpose::Storage(_)) && it.is_vital() && !it.is_traced();
    let are_users_known = part.is_complete && !part.needs.iter().any(is_hidden);
    matches!(need.purpose, Purpose::Storage(_)) && are_users_known && !need.is_in_use()
}

/// Returns the node that a routed mesh of three reaches only through the third, if this idle port and
/// one of that node's are all that could join them. This needs no history.
fn bypassed_peer<'a>(graph: &'a Graph, part: &GraphNode, link: &Link) -> Option<&'a NodeName> {
    let relay = |node: &GraphNode| {
        let mut paths = node.needs.iter().flat_map(|need| &need.paths);
        paths
            .find_map(|path| path.relays.first().filter(|_| !path.is_backup))
            .cloned()
    };
    let has_idle_port = |node: &GraphNode| {
        let mut down = node
            .ports
            .iter()
            .filter(|(_, it)| it.state == PathState::Down);
        down.any(|(name, _)| node.needs_on(name).next().is_none())
    };
    let through = relay(part).filter(|_| graph.nodes.len() == 3 && Signal::of(link).is_down())?;
    let is_idle = link.master.is_none() && part.needs_on(&link.name).next().is_none();
    let mut others = graph
        .current()
        .filter(|(_, it)| is_idle && !std::ptr::eq(*it, part));
    let (peer, _) =
        others.find(|(_, it)| relay(it).as_ref() == Some(&through) && has_idle_port(it))?;
    Some(peer)
}

fn was_routed(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    node.node
        .past
        .ports
        .get(port)
        .is_some_and(|past| past.routed_ms.is_some())
}

/// Returns `Some` if the port may lead straight to another node, with that node if it is known.
fn cable_peer<'a>(
    part: &'a GraphNode,
    node: &FreshNode<'_>,
    port: &'a IfaceName,
) -> Option<Option<&'a NodeName>> {
    let far_end = &part.ports.get(port)?.far_end;
    if *far_end != FarEnd::Unknown || !is_between_nodes(part, port) {
        return far_end.node().map(Some);
    }
    let paths = part.needs_on(port).flat_map(|need| &need.paths);
    let paths = paths.filter(|path| path.stack.has_port(port));
    let mut reached = paths.flat_map(|path| &path.next_nodes);
    match reached.next() {
        Some(first) => reached.all(|it| it == first).then_some(Some(first)),
        None => was_routed(node, port).then_some(None),
    }
}

/// Whether this rule reports the port although it is in a bond.
pub(crate) fn is_cable(node: &FreshNode<'_>, port: &IfaceName) -> bool {
    let graph = node.cluster.graph(node.now);
    graph.nodes.get(node.name()).is_some_and(|part| {
        let is_down = part
            .ports
            .get(port)
            .is_some_and(|it| it.state == PathState::Down);
        is_down && cable_peer(part, node, port).is_some() && part.needs_on(port).next().is_some()
    })
}

fn finding(graph: &Graph, port: &DownPort<'_>, other_end: Option<&DownPort<'_>>) -> Finding {
    let (name, iface) = (port.node.name(), &port.link.name);
    let damage = Damage::of_ports(graph, name, &[iface]);
    let lost_ms = port
        .node
        .node
        .past
        .ports
        .get(iface)
        .and_then(|it| it.lost_carrier_ms);
    let signal = Signal::of(port.link);
    let is_disabled = signal == Signal::Disabled;
    let what = match signal {
        Signal::Disabled => "is disabled",
        Signal::Up => "is not used by its bond",
        _ if lost_ms.is_some() => "lost link",
        _ => "has no link",
    };

    let (headline, remedy) = match other_end {
        Some(other) if !is_disabled => {
            let ends = format!(
                "{name} {iface} and {} {}",
                other.node.name(),
                other.link.name
            );
            (
                format!("the cable between {ends} is down"),
                format!("Check the cable between {ends}."),
            )
        }
        _ if is_disabled => (
            format!("{name} {iface} {what}"),
            format!("On {name}: `{}`.", shell!("ip link set {} up", iface)),
        ),
        _ => (
            format!("{name} {iface} {what}"),
            format!("Check the cable of {iface} on {name}, and the port at its other end."),
        ),
    };
    let detail = Some(damage.describe()).filter(|it| !it.is_empty());
    let text = Text::new(
        headline,
        detail.unwrap_or_else(|| "its traffic takes another path, with less redundancy".to_owned()),
    );
    let carries_corosync = damage
        .0
        .iter()
        .any(|it| matches!(it.purpose, Purpose::Corosync(_)));
    let delay = match lost_ms {
        // The cause is certain, so there is no need to wait for corosync.
        Some(_) if carries_corosync => Delay::AT_ONCE,
        None if !is_disabled => Delay::timer(SLOW_MS),
        _ => Delay::CONFIRM,
    };
    let mut found = Finding::new(
        damage.severity(),
        Element::Iface(name.clone(), iface.clone()),
        text,
    )
    .remedy(remedy)
    .delay(delay);
    for end in [Some(port), other_end].into_iter().flatten() {
        found = with_end(found, graph, end, other_end.is_some());
    }
    // Whatever takes the port down, such as flapping, must be able to explain this finding.
    found.takes.remove(&found.subject);
    found
}

fn with_end(found: Finding, graph: &Graph, end: &DownPort<'_>, is_cable: bool) -> Finding {
    let (name, iface) = (end.node.name(), &end.link.name);
    let mut found = found
        .seen_in(name, Family::Links, format!("{iface}: no link"))
        .affects([name])
        .takes(impact::of_interface(&end.node, iface));
    // A mesh is unstable until it has found another path, and for good if there is none.
    let needs = graph
        .nodes
        .get(name)
        .into_iter()
        .flat_map(|it| it.needs_on(iface));
    for need in needs.filter(|need| is_cable && need.purpose.is_between_nodes()) {
        found = found.takes(impact::of_need(&end.node, name, need));
    }
    match was_routed(&end.node, iface) {
        true => found.recalls(
            name,
            RememberedValue::Routed {
                port: iface.clone(),
            },
        ),
        false => found,
    }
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
        expect!["warning pve-02/nic1: pve-02 nic1 lost link: its traffic takes another path, with less redundancy"].assert_eq(&alarms(&fixture));
    }
}

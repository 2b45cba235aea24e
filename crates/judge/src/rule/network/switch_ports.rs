//! Maps the nodes' ports to their switches, with the state of each port.

use std::collections::{BTreeMap, BTreeSet};

use crate::rule::Scene;
use crate::rule::bond::lacp;
use crate::rule::link::link_flapping;
use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::report::{Fact, Facts as _, Family};
use health::cluster::{FreshNode, Node, PortPast};
use health::fleet::Hearing;
use health::topology::PortId;

/// The time that LACP gets to negotiate after a port regains its link.
const AGREES_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PortSignal {
    /// No carrier. Holds the time of the loss, if it was observed.
    Dark(Option<u64>),
    /// The link is up, but LACP is no longer answered.
    Mute,
    Up,
    /// The port's node is silent.
    Silent,
}

#[derive(Debug, Clone)]
pub(crate) struct SwitchPort<'a> {
    pub(crate) node: &'a NodeName,
    pub(crate) fresh: Option<FreshNode<'a>>,
    pub(crate) iface: &'a IfaceName,
    pub(crate) standing: PortSignal,
    /// The port repeatedly loses its link.
    pub(crate) flaps: bool,
}

/// Ports by the name of their switch, or `None` if it is unknown.
pub(crate) type Switches<'a> = BTreeMap<Option<String>, Vec<SwitchPort<'a>>>;

/// Returns all node ports that are plugged into this switch, including those without carrier.
pub(crate) fn ports_at(scene: &Scene<'_>, switch: &str) -> BTreeSet<PortId> {
    let ports = switches(scene).remove(&Some(switch.to_owned()));
    let ports = ports.into_iter().flatten();
    ports
        .map(|port| (port.node.clone(), port.iface.clone()))
        .collect()
}

/// Returns whether all ports are up and stable. In this common case, callers can skip mapping ports
/// to switches.
pub(crate) fn are_all_up(scene: &Scene<'_>) -> bool {
    let mut ports = scene
        .cluster
        .nodes
        .values()
        .flat_map(|node| ports(scene, node, |_| true));
    ports.all(|port| port.standing == PortSignal::Up && !port.flaps)
}

pub(crate) fn switches<'a>(scene: &Scene<'a>) -> Switches<'a> {
    let mut switches: Switches<'_> = BTreeMap::new();
    let labels = labels(scene);
    for node in scene
        .cluster
        .nodes
        .values()
        .filter(|node| node.seen.hearing != Hearing::Revoked)
    {
        let is_known = |link: &Link| switch_of(scene, node, &link.name, &labels).is_some();
        for port in ports(scene, node, is_known) {
            let switch = switch_of(scene, node, port.iface, &labels);
            switches.entry(switch).or_default().push(port);
        }
    }
    switches
}

/// Returns the node's ports that have, had or should have a link, with their current state.
fn ports<'a>(
    scene: &Scene<'a>,
    node: &'a Node,
    is_known: impl Fn(&Link) -> bool,
) -> Vec<SwitchPort<'a>> {
    let fresh = node.is_speaking(scene.now).then_some(FreshNode {
        cluster: scene.cluster,
        node,
        now: scene.now,
    });
    let links = match node.held(Family::Links).map(|held| &*held.fact) {
        Some(Fact::Links(links)) => links.known().map_or(&[][..], Vec::as_slice),
        _ => &[],
    };
    let graph = scene.cluster.graph(scene.now);
    let graph_port = |link: &Link| graph.nodes.get(&node.name)?.ports.get(&link.name);
    let leads_to_node = |link: &Link| {
        graph_port(link).is_some_and(|port| port.far_end.node().is_some())
            && scene.site.switch_of(&node.name, &link.name).is_none()
    };
    // Take the ports of the graph, and links of any other kind that are known to lead to a switch.
    let is_port = |link: &Link| graph_port(link).is_some() || is_known(link);
    let ports = links
        .iter()
        .filter(|link| link.admin_up != Some(false) && is_port(link) && !leads_to_node(link));
    let port = |link: &'a Link| {
        let past = node.past.ports.get(&link.name)?;
        let standing = match (&fresh, link.carrier) {
            (None, _) => PortSignal::Silent,
            (Some(_), Some(false)) => PortSignal::Dark(past.lost_carrier_ms),
            (Some(fresh), Some(true)) if is_mute(fresh, &link.name, past) => PortSignal::Mute,
            (Some(_), Some(true)) => PortSignal::Up,
            (Some(_), None) => return None,
        };
        let had_link =
            past.lost_carrier_ms.is_some() || past.chassis.is_some() || past.lacp_partner.is_some();
        // A collector that starts while a switch is down has never seen its ports up.
        let needs_link =
            || scene.site.switch_of(&node.name, &link.name).is_some() && is_in_use(link, links);
        let is_reported = had_link || link.carrier == Some(true) || needs_link();
        let tuned = scene.tuned(&node.name).interface(&link.name);
        let flaps = fresh.is_some_and(|fresh| link_flapping::times(&fresh, link, &tuned).is_some());
        is_reported.then_some(SwitchPort {
            node: &node.name,
            fresh,
            iface: &link.name,
            standing,
            flaps,
        })
    };
    ports.filter_map(port).collect()
}

/// Returns whether the port is in a bond or bridge, or carries an address or a VLAN.
fn is_in_use(port: &Link, links: &[Link]) -> bool {
    // The kernel adds a link-local address to any port that once had a link.
    let mut addresses = port.addresses.iter().flatten();
    let is_vlan_on_it = |link: &Link| link.vlan.is_some() && link.link.as_ref() == Some(&port.name);
    port.master.is_some()
        || addresses.any(|address| address.scope.as_deref() != Some("link"))
        || links.iter().any(is_vlan_on_it)
}

/// Returns whether the port had an LACP partner and lost it. A port that has just come back gets
/// time to negotiate.
fn is_mute(node: &FreshNode<'_>, iface: &IfaceName, past: &PortPast) -> bool {
    let is_new = past
        .got_carrier_ms
        .is_some_and(|at| node.now.mono_ms < at.saturating_add(AGREES_MS));
    if is_new || past.lacp_partner.is_none() {
        return false;
    }
    let bonds = node
        .bonds()
        .into_iter()
        .flatten()
        .filter(|bond| lacp::is_lacp(bond));
    let mut slaves = bonds.flat_map(lacp::up);
    slaves.any(|port| {
        port.name == *iface && port.partner_mac.as_ref().is_some_and(|mac| mac.is_zero())
    })
}

/// Returns the name of a port's switch: as declared, else from LLDP, else its LACP system.
fn switch_of(
    scene: &Scene<'_>,
    node: &Node,
    iface: &IfaceName,
    labels: &BTreeMap<&str, BTreeSet<&str>>,
) -> Option<String> {
    if let Some(declared) = scene.site.switch_of(&node.name, iface) {
        return Some(declared.name.clone());
    }
    let past = node.past.ports.get(iface)?;
    if let Some(chassis) = &past.chassis {
        let name = chassis
            .name
            .as_ref()
            .filter(|name| labels.get(name.as_str()).is_some_and(|ids| ids.len() == 1));
        return Some(name.unwrap_or(&chassis.id).clone());
    }
    past.lacp_partner.as_ref().map(ToString::to_string)
}

fn labels<'a>(scene: &Scene<'a>) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut labels: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let ports = scene
        .cluster
        .nodes
        .values()
        .flat_map(|node| node.past.ports.values());
    for chassis in ports.filter_map(|port| port.chassis.as_ref()) {
        if let Some(name) = &chassis.name {
            labels.entry(name).or_default().insert(&chassis.id);
        }
    }
    labels
}

//! Follows a port up to the bonds, bridges, VLANs and needs that depend on it, so that a
//! cause can list what fails with it.

use std::collections::BTreeSet;

use crate::finding::Severity;
use crate::scene::Scene;
use facts::link::Link;
use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Facts as _;
use facts::text::counted;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::{self, Purpose};
use health::topology::{Failures, Graph, Need, PathState, Stack, is_nic};

/// The maximum number of stacked interfaces (port, bond, bridge, VLAN) that are followed.
const MAX_DEPTH: usize = 8;

/// Returns whether the link leads out of the node rather than to a guest: a NIC, bond or VLAN.
pub(crate) fn is_uplink(link: &Link) -> bool {
    is_nic(link) || matches!(link.kind.as_deref(), Some("bond" | "vlan"))
}

/// Returns what fails with this interface: the interface itself, everything that depends only on
/// it, and the needs that have no other path.
pub(crate) fn taken_with(node: &FreshNode<'_>, iface: &IfaceName) -> BTreeSet<Element> {
    taken_with_all(node, [iface])
}

/// Like `taken_with`, for several interfaces at once.
pub(crate) fn taken_with_all<'a>(
    node: &'a FreshNode<'_>,
    ifaces: impl IntoIterator<Item = &'a IfaceName>,
) -> BTreeSet<Element> {
    let links = node.links().map_or(&[][..], Vec::as_slice);
    let mut lost: BTreeSet<&IfaceName> = ifaces.into_iter().collect();
    for _ in 0..MAX_DEPTH {
        let above = |link: &&Link| !lost.contains(&link.name) && stands_only_on(link, links, &lost);
        let more: Vec<&IfaceName> = links.iter().filter(above).map(|link| &link.name).collect();
        if more.is_empty() {
            break;
        }
        lost.extend(more);
    }
    let name = node.name();
    let mut things: BTreeSet<Element> = lost
        .iter()
        .map(|iface| Element::Iface(name.clone(), (*iface).clone()))
        .collect();
    let graph = node.cluster.graph(node.now);
    for effect in graph.evaluate(&Failures::dark(name, lost)) {
        let is_own = effect.node == name;
        if effect.after == PathState::Down && (is_own || !effect.need.purpose.is_between_nodes()) {
            things.extend(taken_with_need(node, effect.node, effect.need));
        }
    }
    things
}

/// Returns what fails with a need of the node `name`. `node` supplies the nodelist.
pub(crate) fn taken_with_need(node: &FreshNode<'_>, name: &NodeName, need: &Need) -> Vec<Element> {
    let mut things = vec![Element::Need(name.clone(), need.purpose.clone())];
    if let Purpose::Corosync(link) = need.purpose {
        let path = |from: &NodeName, to: &NodeName| Element::Knet {
            from: from.clone(),
            to: to.clone(),
            link,
        };
        let peers = peers(node).filter(|peer| peer != name);
        things.extend(peers.flat_map(|peer| [path(name, &peer), path(&peer, name)]));
    }
    things
}

/// Returns what a finding about an unreachable server reports as lost: the silent node that runs
/// the server, or else the need.
pub(crate) fn symptom(scene: &Scene<'_>, name: &NodeName, need: &Need) -> Element {
    let mut hosts = need.paths.iter().flat_map(|path| &path.hosts);
    match hosts.find(|host| scene.node(&host.node).is_none()) {
        Some(host) => Element::Node(host.node.clone()),
        None => Element::Need(name.clone(), need.purpose.clone()),
    }
}

/// The needs of one node that a fault breaks.
#[derive(Default)]
pub(crate) struct Damage<'a>(pub(crate) Vec<&'a Need>);

impl<'a> Damage<'a> {
    /// Returns the needs that these ports are the last path for, to their server or to some peer.
    pub(crate) fn of_ports(graph: &'a Graph, name: &NodeName, ports: &[&IfaceName]) -> Self {
        let effects = graph.evaluate(&Failures::dark(name, ports.iter().copied()));
        let broken = effects.into_iter().filter(|effect| {
            let mut peers = effect.lost_peers.iter();
            let is_down =
                effect.after == PathState::Down || peers.any(|it| it.after == PathState::Down);
            let is_on_them = effect
                .need
                .stacks()
                .any(|it| ports.iter().any(|port| it.has_port(port)));
            effect.node == name && is_down && is_on_them
        });
        Self(broken.map(|effect| effect.need).collect())
    }

    pub(crate) fn severity(&self) -> Severity {
        match self.0.iter().any(|need| need.is_vital()) {
            true => Severity::Critical,
            false => Severity::Warning,
        }
    }

    /// Returns `no path to storage nas1, 12 guests affected`. Empty if no need is broken.
    pub(crate) fn describe(&self) -> String {
        let purposes = self.0.iter().map(|need| &need.purpose);
        let (links, others): (Vec<&Purpose>, Vec<&Purpose>) =
            purposes.partition(|purpose| matches!(purpose, Purpose::Corosync(_)));
        let mut clauses = Vec::new();
        if !others.is_empty() {
            clauses.push(format!("no path to {}", purpose::listed(others)));
        }
        let guests: BTreeSet<&u32> = self.0.iter().flat_map(|need| &need.guests).collect();
        if !guests.is_empty() {
            clauses.push(format!(
                "{} affected",
                counted(guests.len() as u64, "guest")
            ));
        } else if let Some(guest) = self.0.iter().find_map(|need| need.arriving_guest) {
            clauses.push(format!("HA could move guest {guest} there"));
        }
        clauses.extend(links.iter().map(|link| format!("{link} is down")));
        clauses.join(", ")
    }
}

/// Returns the interface to blame if these corosync links of a node are faulty: their card, or their
/// VLAN interface if another link works over the same card. Returns the node if neither is known.
pub(crate) fn culprit<'a>(
    scene: &Scene<'_>,
    name: &NodeName,
    links: impl IntoIterator<Item = &'a LinkNumber>,
) -> Element {
    let graph = scene.cluster.graph(scene.now);
    let faulty = Vec::from_iter(links.into_iter().map(|link| Purpose::Corosync(*link)));
    let interface = || {
        let node = graph.nodes.get(name)?;
        let stacks: Option<Vec<&Stack>> = faulty
            .iter()
            .map(|it| node.need(it)?.only_stack())
            .collect();
        let stacks = stacks?;
        let (first, others) = stacks.split_first()?;
        let mut healthy = node.needs.iter().filter(|need| {
            matches!(need.purpose, Purpose::Corosync(_)) && !faulty.contains(&need.purpose)
        });
        if healthy.any(|need| need.stacks().any(|it| it.shares_a_port_with(first))) {
            return first.top().filter(|_| others.is_empty());
        }
        first
            .card()
            .filter(|card| others.iter().all(|it| it.card() == Some(card)))
    };
    interface().map_or_else(
        || Element::Node(name.clone()),
        |it| Element::Iface(name.clone(), it.clone()),
    )
}

fn stands_only_on(link: &Link, links: &[Link], lost: &BTreeSet<&IfaceName>) -> bool {
    if link.kind.as_deref() == Some("vlan") {
        return link.link.as_ref().is_some_and(|below| lost.contains(below));
    }
    let is_lost = |port: &&Link| lost.contains(&port.name);
    let ports = || {
        let on_it = links
            .iter()
            .filter(|port| port.master.as_ref() == Some(&link.name));
        // Every port of a bond is an uplink, whatever its kind. A bridge also has guest ports.
        let is_bond = link.kind.as_deref() == Some("bond");
        on_it.filter(move |port| is_bond || is_uplink(port))
    };
    // A port without carrier carries no traffic, whatever the cause.
    let mut carrying = ports().filter(|port| port.carrier != Some(false));
    ports().any(|port| is_lost(&port)) && carrying.all(|port| is_lost(&port))
}

fn peers(node: &FreshNode<'_>) -> impl Iterator<Item = NodeName> {
    let conf = node.corosync_conf().and_then(|conf| conf.local.as_ref());
    let names = conf
        .into_iter()
        .flat_map(|conf| &conf.nodes)
        .filter_map(|entry| entry.name.clone());
    names.filter_map(|name| NodeName::new(name).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, iface, name, value};

    fn taken(fixture: &ClusterFixture, port: &str) -> Vec<String> {
        let scene = fixture.scene();
        let node = scene.node(&name("pve-01")).unwrap();
        let things = taken_with(&node, &iface(port));
        things.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn bond_fails_only_with_its_last_working_port() {
        let mut fixture = ClusterFixture::with_nodes(2);
        assert_eq!(taken(&fixture, "eno1"), ["pve-01/eno1"]);
        fixture.edit("pve-01", |report| {
            value(&mut report.links)[1].carrier = Some(false)
        });
        let all = [
            "pve-01/bond0",
            "pve-01/eno1",
            "pve-01/vmbr0",
            "pve-01 to pve-02 over link 0",
            "pve-02 to pve-01 over link 0",
            "corosync link 0 on pve-01",
            "the management network on pve-01",
            "the collector on pve-01",
        ];
        assert_eq!(taken(&fixture, "eno1"), all);
    }

    #[test]
    fn corosync_link_fails_with_the_port_that_has_its_address() {
        let fixture = ClusterFixture::with_nodes(2);
        let all = [
            "pve-01/eno3",
            "pve-01 to pve-02 over link 1",
            "pve-02 to pve-01 over link 1",
            "corosync link 1 on pve-01",
        ];
        assert_eq!(taken(&fixture, "eno3"), all);
    }
}

//! What the graph and the readings say about one need.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::Delivery;
use facts::network::routes::NeighbourEntry;
use facts::report::Facts as _;

use super::World;
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::topology::{Defect, Failures, Need, PathState};

impl World<'_> {
    /// Returns the silent node that runs the server of a need, or else the need itself.
    pub fn server_or_need(&self, name: &NodeName, need: &Need) -> Element {
        let mut hosts = need.paths.iter().flat_map(|path| &path.hosts);
        match hosts.find(|host| self.node(&host.node).is_none()) {
            Some(host) => Element::Node(host.node.clone()),
            None => need.on(name),
        }
    }

    /// Returns the node's needs that lose their last path, to a server or a peer, without this port.
    pub(crate) fn needs_lost_with(&self, node: &NodeName, port: &IfaceName) -> Vec<&Need> {
        let mut lost = Vec::new();
        for effect in self.graph.evaluate(&Failures::down(node, [port])) {
            let mut peers = effect.lost_peers.iter();
            let is_down =
                effect.after == PathState::Down || peers.any(|peer| peer.after == PathState::Down);
            let uses_port = effect.need.stacks().any(|stack| stack.has_port(port));
            if effect.node == node && is_down && uses_port {
                lost.push(effect.need);
            }
        }
        lost
    }

    /// Returns a need's harmful defect, and the interface or node that has it. `None` for the
    /// defects of VLANs and bonds, which are faults of their own.
    pub(crate) fn blamed_setting<'n>(
        &self,
        node: &NodeName,
        need: &'n Need,
    ) -> Option<(Element, &'n Defect)> {
        let defect = self.harmful_defect(need)?;
        let at = match defect {
            Defect::VlanNotCarried { .. } | Defect::VlanTaken { .. } => return None,
            Defect::NoUplink(_) if need.stacks().any(|stack| stack.bond().is_some()) => {
                return None;
            }
            Defect::Missing(name) | Defect::Disabled(name) | Defect::NoUplink(name) => {
                Element::Iface(node.clone(), name.clone())
            }
            Defect::NoAddress(_) | Defect::NoRoute => match need.stacks().next()?.top() {
                Some(name) => Element::Iface(node.clone(), name.clone()),
                None => Element::Node(node.clone()),
            },
        };
        Some((at, defect))
    }

    /// Returns the defect that breaks all paths of a need, unless it is intended or harmless.
    pub fn harmful_defect<'n>(&self, need: &'n Need) -> Option<&'n Defect> {
        let defect = need.stacks().next()?.defect.as_ref()?;
        if need.stacks().any(|stack| stack.defect.is_none()) {
            return None;
        }

        let is_harmful = match defect {
            Defect::NoRoute if need.purpose.is_between_nodes() => self.is_routed_elsewhere(need),
            _ if need.is_vital() || need.purpose.is_between_nodes() => true,
            // A bridge or an SDN zone can be limited to some nodes on purpose.
            Defect::Missing(_) => false,
            _ => need.arriving_guest.is_some() && self.serves_guests_elsewhere(need),
        };
        is_harmful.then_some(defect)
    }

    /// Whether a mesh has all its cables, and routes between other nodes. Without cables or peers,
    /// the lack of a route is no fault of its own.
    fn is_routed_elsewhere(&self, need: &Need) -> bool {
        let mut routed = 0;
        for node in &self.nodes {
            let mut ports = node.node.past.ports.values();
            if ports.any(|port| port.routed_ms.is_some() && port.lost_carrier_ms.is_some()) {
                return false;
            }
            let theirs = self.graph.need(node.name(), &need.purpose);
            routed += usize::from(
                theirs.is_some_and(|theirs| theirs.stacks().any(|stack| stack.defect.is_none())),
            );
        }
        routed >= 2
    }

    /// Whether guests on some node use the same network or storage over a path without a defect.
    fn serves_guests_elsewhere(&self, need: &Need) -> bool {
        self.graph
            .current()
            .filter_map(|(_, node)| node.need(&need.purpose))
            .filter(|other| !other.guests.is_empty())
            .any(|other| other.stacks().any(|stack| stack.defect.is_none()))
    }

    /// Returns the needs of a node that share a card or a bridge with these interfaces.
    pub(crate) fn needs_bridged_with(
        &self,
        name: &NodeName,
        interfaces: &BTreeSet<IfaceName>,
    ) -> Vec<&Need> {
        let links = self.cluster.last_facts(name).known_links();
        let mut shared = BTreeSet::from_iter(interfaces);
        for link in links.iter().filter(|link| interfaces.contains(&link.name)) {
            shared.extend(&link.master);
        }

        let mut needs = Vec::from_iter(self.graph.needs_of(name));
        needs.retain(|need| shared.iter().any(|interface| need.uses(interface)));
        needs
    }

    /// Whether all servers of a storage have stopped answering the node: its tests and TCP, or ARP.
    pub fn is_unanswered(&self, node: &FreshNode<'_>, need: &Need) -> bool {
        let tested = &self.graph.tested;
        let is_lost = |path| tested.server_answer(node.name(), need, path) == Some(Delivery::Lost);
        failed_neighbour(node, need).is_some()
            || (!need.paths.is_empty() && need.paths.iter().all(is_lost))
    }

    /// Whether `ifreload -a` is known to break nothing on the node, and to leave it without this defect.
    pub(crate) fn can_reload(&self, name: &NodeName, defect: Option<&Defect>) -> bool {
        // The prediction is then for the pending file, which a reload does not read.
        let files = self.node(name).and_then(|node| node.interfaces());
        if files.is_none_or(|files| files.pending.is_some()) {
            return false;
        }

        let traced = self.graph.node(name);
        let change = traced.change_by_reload.as_ref().or(traced.change.as_ref());
        change.is_some_and(|change| {
            change.is_harmless() && defect.is_none_or(|defect| !change.defects.contains(defect))
        })
    }

    /// Whether all of a node's corosync links stop while this interface does.
    pub(crate) fn carries_all_corosync(&self, node: &NodeName, interface: &IfaceName) -> bool {
        let mut links = self.graph.node(node).corosync_links();
        links.clone().next().is_some() && links.all(|link| link.uses(interface))
    }
}

/// If the first hop of every path to a server fails to answer ARP, returns one of them.
pub fn failed_neighbour<'a>(node: &'a FreshNode<'_>, need: &Need) -> Option<&'a NeighbourEntry> {
    if need.purpose.is_between_nodes() {
        return None;
    }

    let mut first = None;
    for path in &need.paths {
        let entry = path
            .neighbour(node.routes()?)
            .filter(|entry| entry.has_failed)?;
        first.get_or_insert(entry);
    }
    first
}

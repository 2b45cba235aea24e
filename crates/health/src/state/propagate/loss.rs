//! The elements that fail together with interfaces or nodes, by a fault or by planned work.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::state::Health;
use crate::topology::{Failures, PathState, is_nic};
use crate::world::knet::links_across;
use crate::world::membership::names;

impl Health<'_> {
    /// Returns the elements that fail with these interfaces: themselves, the interfaces that depend
    /// only on them, and the needs without another path.
    pub(crate) fn lost_with<'i>(
        &self,
        node: &FreshNode<'_>,
        interfaces: impl IntoIterator<Item = &'i IfaceName>,
    ) -> BTreeSet<Element> {
        let (name, graph) = (node.name(), &self.world.graph);
        let mut lost: BTreeSet<IfaceName> = interfaces.into_iter().cloned().collect();

        // A bond can be a port of another bond, so repeat until nothing more fails.
        let mut standing = Vec::from_iter(graph.interface_stacks(node).map(|(_, stack)| stack));
        while let Some(index) = standing.iter().position(|stack| stack.fails_with(&lost)) {
            lost.extend(standing.swap_remove(index).top().cloned());
        }

        let mut elements = BTreeSet::new();
        for effect in graph.evaluate(&Failures::down(name, &lost)) {
            let is_only_a_peer = effect.node != name && effect.need.purpose.is_between_nodes();
            // A missing VLAN has cut the need off, and not the loss of one port among several.
            let mut ports = effect.need.ports();
            let has_other_cause = self.world.harmful_defect(effect.need).is_some()
                && ports.any(|port| port.state != PathState::Down && !lost.contains(&port.name));
            if effect.after == PathState::Down && !is_only_a_peer && !has_other_cause {
                elements.insert(effect.need.on(effect.node));
            }
        }
        for interface in lost {
            elements.insert(Element::Iface(name.clone(), interface));
        }
        self.add_connections(&mut elements);
        elements
    }

    /// Returns everything that a node loses with these ports of one switch.
    pub fn lost_with_switch_ports<'i>(
        &self,
        node: &FreshNode<'_>,
        ports: impl IntoIterator<Item = &'i IfaceName>,
    ) -> BTreeSet<Element> {
        let mut lost = self.lost_with(node, ports);

        // A bond or bridge that is lost takes its other cards with it.
        for link in node.links().into_iter().flatten() {
            if let Some(master) = &link.master
                && is_nic(link)
                && lost.contains(&Element::Iface(node.name().clone(), master.clone()))
            {
                lost.insert(Element::Iface(node.name().clone(), link.name.clone()));
            }
        }
        lost
    }

    /// Returns the elements that fail with these nodes: themselves, and their corosync links to all others.
    pub fn lost_with_nodes(&self, nodes: &BTreeSet<NodeName>) -> BTreeSet<Element> {
        let mut elements = BTreeSet::from_iter(nodes.iter().cloned().map(Element::Node));
        if let Some(conf) = self.world.nodelist() {
            elements.extend(links_across(conf, nodes));
        }
        elements
    }

    /// Adds to each corosync link of a node its connections with all peers.
    pub(super) fn add_connections(&self, elements: &mut BTreeSet<Element>) {
        let mut connections = Vec::new();
        for element in elements.iter() {
            if let (Element::Need(name, Purpose::Corosync(link)), Some(conf)) =
                (element, self.world.nodelist())
            {
                for (_, peer) in names(conf).filter(|(_, peer)| peer != name) {
                    connections.push(Element::knet(name, &peer, *link));
                    connections.push(Element::knet(&peer, name, *link));
                }
            }
        }
        elements.extend(connections);
    }
}

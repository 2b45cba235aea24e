//! The elements that fail together with an interface or a need.

use std::collections::BTreeSet;

use facts::corosync_conf::CorosyncConf;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;

use crate::cluster::{FreshNode, witness};
use crate::element::Element;
use crate::purpose::Purpose;
use crate::topology::{Failures, Need, PathState, is_nic};
use crate::world::knet::links_across;
use crate::world::{World, membership};

/// Returns the elements that fail together with one interface of a node.
pub fn of_interface(node: &FreshNode<'_>, interface: &IfaceName) -> BTreeSet<Element> {
    of_interfaces(node, [interface])
}

/// Returns the elements that fail with these interfaces: themselves, the interfaces that depend
/// only on them, and the needs without another path.
pub fn of_interfaces<'a>(
    node: &FreshNode<'_>,
    interfaces: impl IntoIterator<Item = &'a IfaceName>,
) -> BTreeSet<Element> {
    let name = node.name();
    let mut lost: BTreeSet<IfaceName> = interfaces.into_iter().cloned().collect();

    // A bond can be a port of another bond, so repeat until nothing more fails.
    let graph = node.cluster.graph(node.now);
    let mut standing = Vec::from_iter(graph.interface_stacks(node).map(|(_, stack)| stack));
    while let Some(index) = standing.iter().position(|stack| stack.fails_with(&lost)) {
        lost.extend(standing.swap_remove(index).top().cloned());
    }

    let mut elements = BTreeSet::new();
    for effect in graph.evaluate(&Failures::down(name, &lost)) {
        let is_only_a_peer = effect.node != name && effect.need.purpose.is_between_nodes();
        if effect.after == PathState::Down && !is_only_a_peer {
            elements.extend(of_need(witness::local_conf(node), effect.node, effect.need));
        }
    }

    for interface in lost {
        elements.insert(Element::Iface(name.clone(), interface));
    }
    elements
}

/// Returns everything that a node loses with these ports of one switch.
pub fn of_switch_ports<'a>(
    node: &'a FreshNode<'_>,
    ports: impl IntoIterator<Item = &'a IfaceName>,
) -> BTreeSet<Element> {
    let mut taken = of_interfaces(node, ports);

    // A bond or bridge that is lost takes its other cards with it.
    let mut cards = Vec::new();
    for link in node.links().into_iter().flatten() {
        if let Some(master) = &link.master
            && is_nic(link)
            && taken.contains(&Element::Iface(node.name().clone(), master.clone()))
        {
            cards.push(Element::Iface(node.name().clone(), link.name.clone()));
        }
    }

    taken.extend(cards);
    taken
}

/// Returns the elements that fail with a need of the node `name`: the need, and for corosync its
/// links to all peers. `witness` supplies the nodelist.
pub fn of_need(conf: Option<&CorosyncConf>, name: &NodeName, need: &Need) -> Vec<Element> {
    let mut elements = vec![Element::Need(name.clone(), need.purpose.clone())];

    if let Purpose::Corosync(link) = need.purpose
        && let Some(conf) = conf
    {
        for (_, peer) in membership::names(conf).filter(|(_, peer)| peer != name) {
            elements.push(Element::knet(name, &peer, link));
            elements.push(Element::knet(&peer, name, link));
        }
    }

    elements
}

/// Returns the elements that fail with these nodes: themselves, and their corosync links to all others.
pub fn of_nodes(world: &World<'_>, nodes: &BTreeSet<NodeName>) -> BTreeSet<Element> {
    let mut elements = BTreeSet::from_iter(nodes.iter().cloned().map(Element::Node));
    if let Some(conf) = world.nodelist() {
        elements.extend(links_across(conf, nodes));
    }
    elements
}

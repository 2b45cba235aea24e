//! The health of bonds, bridges and VLAN interfaces, which follows from that of their ports.

use std::collections::BTreeSet;

use facts::name::{IfaceName, NodeName};
use facts::network::signal::Signal;
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::topology::{Defect, PathState, PortGrouping, Stack, is_port};
use crate::world::port;
use crate::world::{Bond, linux_bond_of};

impl Health<'_> {
    /// Returns the interfaces that some need uses, all bonds with their ports, and other ports with a
    /// link. A spare card without a cable is no element.
    pub fn interfaces_of(&self, name: &NodeName) -> BTreeSet<IfaceName> {
        let traced = self.world.graph.node(name);
        let mut interfaces = BTreeSet::new();

        for stack in traced.stacks() {
            interfaces.extend(stack.interfaces().cloned());
        }
        let last = self.world.cluster.last_facts(name);
        for bond in last.bonds().into_iter().flatten() {
            interfaces.insert(bond.name.clone());
            interfaces.extend(bond.slaves.iter().map(|port| port.name.clone()));
        }
        for (name, port) in &traced.ports {
            if port.state == PathState::Up {
                interfaces.insert(name.clone());
            }
        }

        interfaces
    }

    /// Judges a port by its own state, and any other interface by the ports below it.
    pub(super) fn interface_status(&self, node: &FreshNode<'_>, name: &IfaceName) -> Status {
        if node.links().is_none() {
            return Status::unread(node, Family::Links);
        }
        let link = node.link(name);
        if link.is_some_and(is_port) {
            let mut status = self.port_status(node, name);
            if status.state.is_usable()
                && let Some(proof) = self.standby_proof(node, name)
            {
                status.include(proof.status());
            }
            return status;
        }
        let Some(mut stack) = self.world.graph.interface_stack(node, name) else {
            return missing_interface_status(node, name);
        };

        // A bridge that lacks one VLAN still carries the others.
        let lacks_vlan = stack.defect.as_ref().and_then(Defect::vlan).is_some();
        if lacks_vlan && link.is_some_and(|link| link.kind.as_deref() == Some("bridge")) {
            stack.defect = None;
        }

        self.stack_status(node, &stack)
    }

    /// Judges a VLAN on an interface by the needs that use it there.
    pub(super) fn vlan_status(&self, node: &FreshNode<'_>, name: &IfaceName, vlan: u16) -> Status {
        if node.links().is_none() {
            return Status::unread(node, Family::Links);
        }

        let needs = self.needs_of(node.name());
        let in_vlan = needs.filter(|need| need.uses_vlan(name, vlan));
        Status::worst(in_vlan.map(|need| self.need_status(node, need)))
    }

    /// Judges the part of a path that lies inside the node.
    pub(super) fn stack_status(&self, node: &FreshNode<'_>, stack: &Stack) -> Status {
        if let Some(defect) = &stack.defect {
            return Status::new(State::Broken, defect.to_string());
        }
        if stack.is_internal {
            return Status::new(State::Working, "stays inside the node");
        }
        if stack.ports.is_empty() {
            let words = "the path cannot be traced to a port";
            return Status::new(State::Unknown, words);
        }

        // A further port of a bridge can lead to anything, such as a PC that is switched off.
        let has_optional_ports = stack.grouping == PortGrouping::Several
            && stack.ports.iter().any(|port| port.state == PathState::Up);
        let bonds = node.bonds().map_or(&[][..], Vec::as_slice);

        let mut ports = Vec::new();
        for port in &stack.ports {
            let is_optional = has_optional_ports
                && port.peer.is_none()
                && port::bond_of(bonds, &port.name).is_none();
            if !is_optional || port.state != PathState::Down {
                ports.push(self.port_status(node, &port.name));
            }
        }

        let needed = stack.bond().map_or(1, |bond| bond.at_least);
        let mut status = Status::redundant(ports, usize::try_from(needed).unwrap_or(usize::MAX));
        if let Some(bond) = stack.bond() {
            let bond = Element::Iface(node.name().clone(), bond.bond.clone());
            self.apply_link_faults(&bond, &mut status);
        }
        status
    }

    /// Judges a card by its faults, and a bond that is a port of another bond by its cards too.
    fn port_status(&self, node: &FreshNode<'_>, name: &IfaceName) -> Status {
        let (Some(link), Some(links)) = (node.link(name), node.links()) else {
            return Status::unread(node, Family::Links);
        };

        let mut status = Status::new(State::Working, format!("{name} is up"));
        let signal = node.signal(link);
        if !signal.is_up() {
            status.evidence.clear();
        }
        if signal == Signal::Unknown {
            status.add(State::Unknown, format!("{name} does not report its link"));
        }
        if node.bonds().is_none() && linux_bond_of(links, link).is_some() {
            status.include(Status::unread(node, Family::Bonds));
        }

        if !is_port(link) {
            let mut cards = Vec::new();
            for card in links
                .iter()
                .filter(|card| is_port(card) && card.master.as_ref() == Some(name))
            {
                cards.push(self.port_status(node, &card.name));
            }
            status = Status::worst([status, Status::redundant(cards, 1)]);
        }
        let port = Element::Iface(node.name().clone(), name.clone());
        self.apply_link_faults(&port, &mut status);

        status
    }

    /// Returns the bonds of a node, or a status that says why they are unknown.
    pub fn bonds_of(&self, name: &NodeName) -> Result<Vec<Bond>, Status> {
        let Some(node) = self.world.node(name) else {
            return Err(self.silent_node_status(name));
        };
        if node.bonds().is_none() {
            let unread = Status::unread(node, Family::Bonds);
            if !unread.is_absent {
                return Err(unread);
            }
        }

        let bonds = Bond::all(node);
        if bonds.is_empty() && node.has_failed(Family::Ovs) {
            return Err(Status::unread(node, Family::Ovs));
        }
        Ok(bonds)
    }
}

/// Returns the status of an interface that does not exist. If it should, that is a fault.
fn missing_interface_status(node: &FreshNode<'_>, name: &IfaceName) -> Status {
    // The kernel does not list the bonds of Open vSwitch.
    if node.has_failed(Family::Ovs) {
        return Status::unread(node, Family::Ovs);
    }
    let Some(files) = node.interfaces().and_then(|files| files.current.as_ref()) else {
        return Status::unread(node, Family::Interfaces);
    };

    match files.interface(name.as_str()) {
        Some(interface) if interface.auto && interface.is_ovs => {
            Status::new(State::Unknown, format!("Open vSwitch does not list {name}"))
        }
        _ => Status::absent(),
    }
}

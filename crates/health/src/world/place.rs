//! Says which port, switch or cable the blamed ends have in common.
//!
//! The localiser blames ends of paths, but an operator needs one place to go to. Eight ports that
//! lose the same are more likely one switch than eight cables. So this looks for the smallest
//! explanation, and names all places that the probes cannot tell apart.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, NodeName, VlanId};

use crate::element::Element;
use crate::topology::locate::{Loss, Split};
use crate::topology::tested::{End, Scope};
use crate::topology::{PortId, SwitchId, SwitchOf};
use crate::world::World;

/// Where some probes fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub part: FaultyPart,
    /// The ends whose probes fail, each with what it loses.
    pub ends: BTreeMap<End, Loss>,
    /// Whether the ends themselves are at fault, and not something between them.
    pub is_at_ends: bool,
    /// The switches and servers that all the failed probes pass too, and that no good probe clears.
    pub alternatives: BTreeSet<Element>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FaultyPart {
    Port(CabledPort),
    /// `None` stands for the switch of ports that have all fallen silent, if it has no name.
    Switch(Option<String>),
    SwitchLink(String, String),
    /// A cable between two nodes, by its first end.
    Cable(PortId),
    /// All ports of a node, or ones that are unknown.
    Node(NodeName),
    /// The way to some servers. It is not certain if the fault can as well be at the ends.
    Servers {
        addresses: Vec<IpAddr>,
        storage: Option<String>,
        is_certain: bool,
    },
    /// Anywhere between the ends.
    Between,
}

/// A node's port or bond, with what is known about the other end of its cable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CabledPort {
    pub id: PortId,
    pub is_standby: bool,
    pub peer: Option<NodeName>,
    pub switch: Option<String>,
    pub switch_port: Option<String>,
}

impl Place {
    pub(crate) fn new(part: FaultyPart, ends: BTreeMap<End, Loss>) -> Self {
        let is_at_ends = matches!(
            part,
            FaultyPart::Port(_) | FaultyPart::Switch(_) | FaultyPart::Node(_)
        );
        Self {
            part,
            ends,
            is_at_ends,
            alternatives: BTreeSet::new(),
        }
    }

    pub fn ports(&self) -> BTreeSet<PortId> {
        self.ends.keys().map(End::port_id).collect()
    }

    /// Whether only the traffic in VXLAN tunnels is lost.
    pub fn is_in_tunnels(&self) -> bool {
        self.ends.keys().all(|end| end.scope == Scope::Overlay)
    }

    /// Returns the element that stands for the place. The first port stands for an unknown switch.
    pub(crate) fn element(&self) -> Element {
        let first_port = self.ends.keys().next().map(End::element);
        match &self.part {
            FaultyPart::Port(CabledPort {
                id: (node, port), ..
            })
            | FaultyPart::Cable((node, port)) => Element::Iface(node.clone(), port.clone()),
            FaultyPart::Switch(Some(name)) | FaultyPart::SwitchLink(name, _) => {
                Element::Switch(name.clone())
            }
            FaultyPart::Node(name) => Element::Node(name.clone()),
            FaultyPart::Servers {
                storage: Some(id), ..
            } => Element::Storage(id.clone()),
            FaultyPart::Switch(None) | FaultyPart::Servers { .. } => {
                first_port.unwrap_or(Element::Cluster)
            }
            FaultyPart::Between => Element::Cluster,
        }
    }

    /// Returns the place, and all elements that the probes cannot tell from it.
    pub(crate) fn suspects(&self) -> BTreeSet<Element> {
        let mut suspects = self.alternatives.clone();
        suspects.insert(self.element());
        suspects.remove(&Element::Cluster);

        match &self.part {
            FaultyPart::SwitchLink(one, other) => suspects.extend([
                Element::Switch(other.clone()),
                Element::SwitchLink(one.clone(), other.clone()),
            ]),
            FaultyPart::Servers {
                is_certain: true, ..
            } => suspects.retain(|suspect| suspect.node().is_none()),
            _ => suspects.extend(self.ends.keys().map(End::element)),
        }
        suspects
    }
}

/// The result of the localiser for one source, and what else is known about the ports.
#[derive(Default)]
pub(crate) struct Blame {
    pub drops: BTreeMap<End, Loss>,
    pub splits: Vec<Split>,
    /// The ports that fail with a blamed end, and work with others.
    pub sound: BTreeSet<PortId>,
    /// The ports that pass nothing at all.
    pub mute: BTreeSet<PortId>,
    /// The ports and bonds with a fault that their node can read.
    pub faulty: BTreeSet<PortId>,
}

impl World<'_> {
    /// Returns the places that explain all blamed ends and splits.
    pub(crate) fn places(&self, mut blame: Blame) -> Vec<Place> {
        // A fault that a node can read explains the failed probes first.
        for split in std::mem::take(&mut blame.splits) {
            let faulty = Vec::from_iter(
                split
                    .ends()
                    .filter(|end| blame.faulty.contains(&end.port_id())),
            );
            match faulty.as_slice() {
                [end] if split.is_one_pair() && split.loss == Loss::Some => {
                    blame.drops.insert((*end).clone(), split.loss);
                }
                _ => blame.splits.push(split),
            }
        }

        let mut places: Vec<Place> = Vec::new();
        for (end, loss) in &blame.drops {
            let part = self.faulty_part_of(&end.port_id(), &blame);
            match places.iter_mut().find(|place| place.part == part) {
                Some(place) => drop(place.ends.insert(end.clone(), *loss)),
                None => places.push(Place {
                    alternatives: self.behind_only_port(end, &blame),
                    ..Place::new(part, BTreeMap::from([(end.clone(), *loss)]))
                }),
            }
        }

        if let Some(between) = self.place_between(&blame.splits)
            && places
                .iter()
                .all(|place| place.element() != between.element())
        {
            places.push(between);
        }
        places
    }

    /// Returns the switch of a blamed end, and its links to the switches of the end's partners, if no
    /// other port is used or tested there. Their faults look like that of the port.
    fn behind_only_port(&self, end: &End, blame: &Blame) -> BTreeSet<Element> {
        let (port, mut elements) = (end.port_id(), BTreeSet::new());
        let Some(switch) = self.switch_name(&port) else {
            return elements;
        };

        let mut others = self.switch_ports(switch);
        others.retain(|other| {
            let is_tested = self.graph.tested.works(&other.id());
            other.id() != port && (is_tested || !self.graph.is_standby_port(&other.id()))
        });
        if !others.is_empty() || blame.faulty.contains(&port) || end.scope != Scope::All {
            return elements;
        }

        elements.insert(Element::Switch(switch.to_owned()));
        for other in blame.sound.iter().filter_map(|port| self.switch_name(port)) {
            if other != switch {
                elements.insert(Element::SwitchLink(other.to_owned(), switch.to_owned()));
            }
        }
        elements
    }

    /// Returns the switch of a blamed port if most of its ports lose the same, and else the port.
    fn faulty_part_of(&self, port: &PortId, blame: &Blame) -> FaultyPart {
        let switch = self.switch_name(port);
        let losses = losses_at(port, blame);

        // A firewall, a route or a fault that it can read is a matter of the node.
        let can_be_switch = |port: &PortId| {
            let is_located = switch.is_some() || blame.mute.contains(port);
            is_located && self.switch_name(port) == switch && !blame.faulty.contains(port)
        };
        let is_of_node = |(.., scope): &(_, _, Scope)| matches!(scope, Scope::Overlay | Scope::Own);
        if !can_be_switch(port) || losses.iter().all(is_of_node) {
            return FaultyPart::Port(self.cabled_port(port));
        }

        let mut alike = BTreeSet::from_iter(blame.drops.keys().map(End::port_id));
        alike.retain(|other| can_be_switch(other) && losses_at(other, blame) == losses);
        let sound = blame
            .sound
            .iter()
            .filter(|other| switch.is_some() && self.switch_name(other) == switch);
        if alike.len() > 1 && alike.len() > 2 * sound.count() {
            return FaultyPart::Switch(switch.map(str::to_owned));
        }
        FaultyPart::Port(self.cabled_port(port))
    }

    /// Returns one place for all splits: one switch or cable usually explains them.
    fn place_between(&self, splits: &[Split]) -> Option<Place> {
        if splits.is_empty() {
            return None;
        }

        let mut ends = BTreeMap::new();
        let mut switches = BTreeSet::new();
        let mut has_one_switch_per_side = true;
        for split in splits {
            for side in &split.sides {
                let own =
                    BTreeSet::from_iter(side.iter().map(|end| self.switch_name(&end.port_id())));
                has_one_switch_per_side &= own.len() == 1;
                switches.extend(own);
                ends.extend(side.iter().map(|end| (end.clone(), split.loss)));
            }
        }

        let ports = BTreeSet::from_iter(ends.keys().map(End::port_id));
        let part = match Vec::from_iter(switches).as_slice() {
            [Some(one), Some(other)] if has_one_switch_per_side && ports.len() > 2 => {
                FaultyPart::SwitchLink((*one).to_owned(), (*other).to_owned())
            }
            // One switch is a smaller explanation than most of its ports.
            [Some(switch)] if ports.len() > 2 => FaultyPart::Switch(Some((*switch).to_owned())),
            _ => match self.direct_cable(&ports) {
                Some(end) => FaultyPart::Cable(end),
                None => FaultyPart::Between,
            },
        };

        let mut alternatives = BTreeSet::new();
        for port in ports.iter().filter(|_| part == FaultyPart::Between) {
            alternatives.extend(self.switches_behind(port));
        }
        Some(Place {
            part,
            ends,
            alternatives,
            is_at_ends: false,
        })
    }

    /// Returns the first end of the cable that joins these two ports or bonds, as in a mesh.
    fn direct_cable(&self, ports: &BTreeSet<PortId>) -> Option<PortId> {
        let [first, second] = Vec::from_iter(ports)[..] else {
            return None;
        };
        self.port_cabled_to(second, &first.0)?;
        Some((
            first.0.clone(),
            self.port_cabled_to(first, &second.0)?.clone(),
        ))
    }

    /// Returns this port, or a member of this bond, if its cable leads straight to `peer`.
    fn port_cabled_to(&self, (node, name): &PortId, peer: &NodeName) -> Option<&IfaceName> {
        for stack in self.graph.node(node).stacks() {
            for port in &stack.ports {
                let is_named = port.name == *name || stack.card() == Some(name);
                if is_named && port.peer.as_ref() == Some(peer) {
                    return Some(&port.name);
                }
            }
        }
        None
    }

    /// Returns the known switches of a port, or of all members of a bond.
    pub(crate) fn switches_behind(&self, (node, name): &PortId) -> BTreeSet<Element> {
        let members = self.graph.node(node).ports_of(name).map(|port| &port.name);
        let mut switches = BTreeSet::new();
        for port in members.chain([name]) {
            let switch = self.switch_name(&(node.clone(), port.clone()));
            switches.extend(switch.map(|name| Element::Switch(name.to_owned())));
        }
        switches
    }

    /// Returns the name of a port's switch. A port that hears nothing, or whose node is silent, is still
    /// plugged into its last one.
    pub(crate) fn switch_name(&self, (node, port): &PortId) -> Option<&str> {
        let topology = self.topology();
        match topology.switch_of(node, port) {
            SwitchOf::Known(id) => return Some(&topology.switches.get(id)?.label),
            SwitchOf::None => return None,
            _ => {}
        }
        if let Some(declared) = self.site.switch_of(node, port) {
            return Some(&declared.name);
        }

        let past = self.cluster.past(node).port(port);
        let chassis = past.chassis.as_ref().filter(|_| past.expects_lldp())?;
        match topology.switches.get(&SwitchId(chassis.id.clone())) {
            Some(switch) => Some(&switch.label),
            None => Some(chassis.name.as_ref().unwrap_or(&chassis.id)),
        }
    }

    pub fn cabled_port(&self, id: &PortId) -> CabledPort {
        let (name, port) = id;
        let traced = self.graph.node(name).ports.get(port);
        let chassis = self.cluster.past(name).port(port).chassis.as_ref();
        CabledPort {
            id: id.clone(),
            is_standby: self.graph.is_standby_port(id),
            peer: traced.and_then(|port| port.far_end.node()).cloned(),
            switch: self.switch_name(id).map(str::to_owned),
            switch_port: chassis.and_then(|chassis| chassis.port.clone()),
        }
    }

    /// Returns this port, or the ports below a bond, bridge or VLAN interface.
    pub fn cabled_ports_below(&self, node: &NodeName, interface: &IfaceName) -> Vec<CabledPort> {
        let mut ports = BTreeSet::new();
        if self.graph.node(node).ports.contains_key(interface) {
            ports.insert(interface);
        } else {
            let stacks = self.graph.node(node).stacks();
            for stack in stacks.filter(|stack| stack.uses(interface)) {
                ports.extend(stack.ports.iter().map(|port| &port.name));
            }
        }

        ports
            .into_iter()
            .map(|port| self.cabled_port(&(node.clone(), port.clone())))
            .collect()
    }
}

fn losses_at(port: &PortId, blame: &Blame) -> BTreeSet<(Loss, Option<VlanId>, Scope)> {
    let own = blame
        .drops
        .iter()
        .filter(|(end, _)| (&end.node, &end.port) == (&port.0, &port.1));
    own.map(|(end, loss)| (*loss, end.vlan, end.scope))
        .collect()
}

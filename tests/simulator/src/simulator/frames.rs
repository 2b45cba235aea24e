//! Floods a frame through interfaces, cables and switches, and finds who receives it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use facts::name::IfaceName;
use facts::network::bond::{Bond, BondMode};
use facts::network::bridge::{Bridge, BridgePort, VlanRange};
use facts::network::ovs::{OvsBridge, OvsPort};

use super::Simulator;
use super::machine::{Card, Machine};
use super::network::Network;
use super::switches::SwitchPort;
use crate::description::{Guest, Node, Port};

/// A frame's VLAN tag. In a bridge or a switch it is the frame's VLAN, and `None` the default one.
pub(super) type Tag = Option<u16>;

/// Something that has an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Station {
    Node(Node),
    /// The interface of a machine outside the cluster in one VLAN.
    Host(String, Tag),
    Guest(usize),
}

/// A place that a frame passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Hop<'a> {
    /// An interface sends the frame towards the cable.
    Down(Node, &'a str, Tag),
    /// An interface receives the frame from below.
    Up(Node, &'a str, Tag),
    Switch(&'a str, Tag),
}

/// What gets through on a way.
#[derive(Debug, Clone, Copy)]
pub(super) struct Passage {
    /// The largest packet.
    pub(super) bytes: u32,
    /// The share of the packets, up to 1.
    pub(super) share: f64,
}

/// The frames that a cable, a port or a switch drops.
#[derive(Debug, Clone, Copy)]
pub(super) struct Filter {
    pub(super) loss_percent: u32,
    pub(super) max_bytes: u32,
}

impl Filter {
    pub(super) const OPEN: Self = Self {
        loss_percent: 0,
        max_bytes: u32::MAX,
    };

    pub(super) fn is_mute(self) -> bool {
        self.loss_percent >= 100
    }
}

impl Passage {
    pub(super) const FREE: Self = Self {
        bytes: u32::MAX,
        share: 1.0,
    };

    pub(super) fn at_most(self, bytes: u32) -> Self {
        let bytes = self.bytes.min(bytes);
        Self { bytes, ..self }
    }

    /// Returns what is left after another way.
    pub(super) fn then(self, next: Self) -> Self {
        Self {
            bytes: self.bytes.min(next.bytes),
            share: self.share * next.share,
        }
    }

    /// Returns what is left if a small answer has to come back.
    pub(super) fn answered(self, back: Self) -> Self {
        let share = self.share * back.share;
        Self { share, ..self }
    }

    /// Returns what is left after a filter, unless that is nothing.
    pub(super) fn through(self, filter: Filter) -> Option<Self> {
        let passes = Self {
            bytes: filter.max_bytes,
            share: 1.0 - f64::from(filter.loss_percent) / 100.0,
        };
        (!filter.is_mute()).then(|| self.then(passes))
    }

    pub(super) fn is_worse_than(self, other: Self) -> bool {
        self.bytes < other.bytes || self.share < other.share
    }
}

/// The stations that receive a frame, each with what gets there.
pub(super) type Receivers = BTreeMap<Station, Passage>;

struct Flood<'a> {
    simulator: &'a Simulator,
    /// Selects the port of a bond that spreads its traffic.
    flow: usize,
    visited: BTreeSet<Hop<'a>>,
    queue: VecDeque<(Hop<'a>, Passage)>,
    receivers: Receivers,
}

impl Simulator {
    pub(super) fn flood<'a>(&'a self, start: Hop<'a>, flow: usize) -> Receivers {
        let mut flood = Flood {
            simulator: self,
            flow,
            visited: BTreeSet::new(),
            queue: VecDeque::new(),
            receivers: Receivers::new(),
        };
        flood.pass(start, Passage::FREE);

        while let Some((hop, passage)) = flood.queue.pop_front() {
            match hop {
                Hop::Down(node, name, tag) => flood.down(node, name, tag, passage),
                Hop::Up(node, name, tag) => flood.up(node, name, tag, passage),
                Hop::Switch(name, vlan) => flood.switch(name, vlan, passage),
            };
        }
        flood.receivers
    }

    /// Returns the switch that a machine outside the cluster uses: the first that works.
    pub(super) fn switch_of_host(&self, name: &str) -> Option<&str> {
        let host = self.site.hosts.get(name)?;
        let mut switches = host.switches.iter().map(String::as_str);
        let switch = switches.find(|switch| self.fabric.works(switch));
        switch.filter(|_| !self.stopped_hosts.contains(name))
    }
}

// The steps return `None` where the frame is dropped.
impl<'a> Flood<'a> {
    fn pass(&mut self, hop: Hop<'a>, passage: Passage) {
        if self.visited.insert(hop) {
            self.queue.push_back((hop, passage));
        }
    }

    fn machine(&self, node: Node) -> Option<&'a Machine> {
        let machine = self.simulator.machines.get(&node);
        machine.filter(|machine| machine.is_up())
    }

    /// Returns the ports of a bond that carry this flow. The switch picks the same one as the node.
    fn ports_of_flow(&self, machine: &'a Machine, bond: &'a Bond) -> Option<Vec<&'a str>> {
        let ports = usable_ports(machine, bond);
        if bond.mode == Some(BondMode::Broadcast) {
            return Some(ports);
        }

        let index = self.flow.checked_rem(ports.len())?;
        Some(vec![*ports.get(index)?])
    }

    fn down(&mut self, node: Node, name: &'a str, tag: Tag, passage: Passage) -> Option<()> {
        let machine = self.machine(node)?;
        let link = machine.network.link(name)?;
        let passage = passage.at_most(link.mtu_bytes?);

        if let Some(card) = machine.card_named(name) {
            self.transmit(card, tag, passage)?;
        } else if let Some(bond) = machine.network.bond(name) {
            for port in self.ports_of_flow(machine, bond)? {
                self.pass(Hop::Down(node, port, tag), passage);
            }
        } else if let Some(bridge) = machine.network.bridge(name) {
            let vlan = admit(bridge, bridge.vlans.as_deref(), tag)?;
            self.bridge(node, bridge, name, vlan, passage);
        } else if let (Some(parent), Some(vlan)) = (&link.link, link.vlan) {
            self.pass(Hop::Down(node, parent.as_str(), Some(vlan.get())), passage);
        } else {
            self.open_vswitch(node, machine, name, tag, passage)?;
        }
        Some(())
    }

    fn up(&mut self, node: Node, name: &'a str, tag: Tag, passage: Passage) -> Option<()> {
        let machine = self.machine(node)?;
        let link = machine.network.link(name)?;
        let is_card = machine.card_named(name).is_some();
        // Only the hardware refuses a frame for its size.
        let passage = match is_card {
            true => passage.at_most(link.mtu_bytes?),
            false => passage,
        };

        // A VLAN interface takes its frames before a bridge sees them.
        if let Some(upper) = vlan_interface(&machine.network, name, tag) {
            self.pass(Hop::Up(node, upper, None), passage);
            return Some(());
        }

        let Some(master) = link.master.as_ref().map(IfaceName::as_str) else {
            // A spare card has no address, so no neighbour sends the node's packets to it.
            let card = self.simulator.site.cards.get(name);
            if tag.is_none() && !card.is_some_and(|card| card.spare) {
                self.receivers.entry(Station::Node(node)).or_insert(passage);
            }
            return Some(());
        };
        if let Some(bond) = machine.network.bond(master) {
            if self.ports_of_flow(machine, bond)?.contains(&name) {
                self.pass(Hop::Up(node, master, tag), passage);
            }
        } else if let Some(bridge) = machine.network.bridge(master) {
            let port = bridge.ports.iter().find(|port| port.name == link.name)?;
            let vlan = admit(bridge, port.vlans.as_deref(), tag)?;
            self.bridge(node, bridge, name, vlan, passage);
        } else {
            self.open_vswitch(node, machine, name, tag, passage)?;
        }
        Some(())
    }

    fn transmit(&mut self, card: &'a Card, tag: Tag, passage: Passage) -> Option<()> {
        if !card.has_carrier || card.is_hung {
            return None;
        }
        let passage = passage.through(card.cable)?;
        let Some((port, _)) = self.simulator.fabric.far_end(card) else {
            let peer = self.simulator.site.peer_of(&card.plugged_into)?;
            return self.receive(&peer, tag, passage);
        };

        let is_allowed = tag.is_none_or(|tag| port.vlans.contains(&tag));
        if port.receives && is_allowed {
            let hop = Hop::Switch(&port.switch, tag.or(port.access));
            self.pass(hop, passage.at_most(port.max_bytes));
        }
        Some(())
    }

    fn receive(&mut self, port: &Port, tag: Tag, passage: Passage) -> Option<()> {
        let card = self.machine(port.node)?.cards.get(&port.card)?;
        if card.has_carrier {
            self.pass(Hop::Up(port.node, &card.name, tag), passage);
        }
        Some(())
    }

    /// Sends a frame out of a switch port.
    fn deliver(&mut self, port: &SwitchPort, tag: Tag, passage: Passage) -> Option<()> {
        let card = self.machine(port.card.node)?.cards.get(&port.card.card)?;
        let passage = passage.through(port.egress)?.through(card.cable)?;
        self.receive(&port.card, tag, passage)
    }

    fn switch(&mut self, name: &'a str, vlan: Tag, passage: Passage) -> Option<()> {
        let simulator = self.simulator;
        if !simulator.fabric.works(name) {
            return None;
        }

        let passage = passage.through(simulator.fabric.switches.get(name)?.filter)?;
        for port in simulator.fabric.ports.values() {
            if port.switch != name || !port.sends {
                continue;
            }
            let passage = passage.at_most(port.max_bytes);
            if vlan == port.access {
                self.deliver(port, None, passage);
            } else if vlan.is_some_and(|vlan| port.vlans.contains(&vlan)) {
                self.deliver(port, vlan, passage);
            }
        }
        for ((one, other), cable) in &simulator.fabric.links {
            let Some(passage) = passage.through(*cable) else {
                continue;
            };
            if one == name {
                self.pass(Hop::Switch(other, vlan), passage);
            } else if other == name {
                self.pass(Hop::Switch(one, vlan), passage);
            }
        }
        for (host, description) in &simulator.site.hosts {
            let mut addresses = description.addresses.iter();
            if addresses.any(|(own, _)| *own == vlan.unwrap_or_default())
                && simulator.switch_of_host(host) == Some(name)
                && let Some(passage) = passage.through(simulator.fabric.cable_of_host(host))
            {
                let station = Station::Host(host.clone(), vlan);
                self.receivers.entry(station).or_insert(passage);
            }
        }
        Some(())
    }

    /// Forwards a frame that has entered a Linux bridge through the interface `from`.
    fn bridge(&mut self, node: Node, bridge: &'a Bridge, from: &str, vlan: Tag, passage: Passage) {
        let Some(name) = &bridge.name else {
            return;
        };
        for port in bridge
            .ports
            .iter()
            .filter(|port| port.name.as_str() != from)
        {
            if let Some(tag) = release(bridge, port.vlans.as_deref(), vlan) {
                self.pass(Hop::Down(node, port.name.as_str(), tag), passage);
            }
        }
        if let Some(tag) = release(bridge, bridge.vlans.as_deref(), vlan) {
            self.pass(Hop::Up(node, name.as_str(), tag), passage);
        }
        self.deliver_to_guests(node, name.as_str(), vlan, passage);
    }

    /// Forwards a frame that the interface `from` has given to Open vSwitch.
    fn open_vswitch(
        &mut self,
        node: Node,
        machine: &'a Machine,
        from: &str,
        tag: Tag,
        passage: Passage,
    ) -> Option<()> {
        let (bridge, entry) = ovs_port(machine, from)?;
        let vlan = tag.or(entry.tag);

        for port in bridge.ports.iter().filter(|port| port.name != entry.name) {
            let is_trunk = !port.is_access
                && (port.trunks.is_empty() || vlan.is_some_and(|id| port.trunks.contains(&id)));
            let tag = match vlan {
                _ if vlan == port.tag => None,
                Some(_) if is_trunk => vlan,
                _ => continue,
            };
            let Some(name) = active_interface(machine, port) else {
                continue;
            };
            match machine.card_named(name) {
                Some(_) => self.pass(Hop::Down(node, name, tag), passage),
                None => self.pass(Hop::Up(node, name, tag), passage),
            }
        }
        self.deliver_to_guests(node, bridge.name.as_deref()?, vlan, passage);
        Some(())
    }

    fn deliver_to_guests(&mut self, node: Node, bridge: &str, vlan: Tag, passage: Passage) {
        for guest in self.simulator.ha.guests_on(node) {
            if guest.is_running && is_plugged_into(guest, bridge, vlan) {
                let station = Station::Guest(guest.id);
                self.receivers.entry(station).or_insert(passage);
            }
        }
    }
}

/// Returns whether a bridge learns the senders of frames that arrive on this port with this tag.
pub(super) fn learns(network: &Network, bridge: &Bridge, port: &BridgePort, tag: Tag) -> bool {
    vlan_interface(network, port.name.as_str(), tag).is_none()
        && admit(bridge, port.vlans.as_deref(), tag).is_some()
}

/// Returns the VLAN interface on `parent` that receives frames with this tag.
fn vlan_interface<'a>(network: &'a Network, parent: &str, tag: Tag) -> Option<&'a str> {
    let tag = tag?;
    for link in &network.state.links {
        if link.vlan.is_some_and(|vlan| vlan.get() == tag)
            && link.link.as_ref().map(IfaceName::as_str) == Some(parent)
        {
            return Some(link.name.as_str());
        }
    }
    None
}

fn is_plugged_into(guest: &Guest, bridge: &str, vlan: Tag) -> bool {
    guest.group.tag == vlan && guest.group.bridge == bridge
}

/// Returns the ports of a bond that carry frames.
fn usable_ports<'a>(machine: &Machine, bond: &'a Bond) -> Vec<&'a str> {
    if bond.mode == Some(BondMode::ActiveBackup) {
        return Vec::from_iter(bond.active_slave.as_ref().map(IfaceName::as_str));
    }

    let ports = bond.slaves.iter().filter(|port| port.is_up());
    let mut ports = Vec::from_iter(ports.map(|port| port.name.as_str()));
    if bond.mode == Some(BondMode::Ieee8023ad) {
        let mut agreed = ports.clone();
        agreed.retain(|port| {
            let card = machine.card_named(port);
            card.is_some_and(|card| card.has_partner.value)
        });
        if !agreed.is_empty() {
            return agreed;
        }
        // Without a partner, the bond uses a single port.
        ports.truncate(1);
    }
    ports
}

/// Returns the VLAN of a frame that enters a bridge through a port with this table.
fn admit(bridge: &Bridge, table: Option<&[VlanRange]>, tag: Tag) -> Option<Tag> {
    if bridge.vlan_filtering != Some(true) {
        return Some(tag);
    }
    let id = match tag {
        Some(id) => range_of(table?, id).map(|_| id)?,
        None => table?.iter().find(|range| range.pvid)?.first.get(),
    };
    Some(Some(id).filter(|id| *id != 1))
}

/// Returns the tag of a frame that leaves a bridge through a port with this table.
fn release(bridge: &Bridge, table: Option<&[VlanRange]>, vlan: Tag) -> Option<Tag> {
    if bridge.vlan_filtering != Some(true) {
        return Some(vlan);
    }
    let id = vlan.unwrap_or(1);
    let range = range_of(table?, id)?;
    Some((!range.untagged).then_some(id))
}

fn range_of(table: &[VlanRange], id: u16) -> Option<&VlanRange> {
    let mut ranges = table.iter();
    ranges.find(|range| (range.first.get()..=range.last.get()).contains(&id))
}

/// Returns the cards through which Open vSwitch receives frames.
pub(super) fn ovs_cards(machine: &Machine) -> Vec<&str> {
    let bridges = machine
        .network
        .state
        .ovs
        .iter()
        .flat_map(|ovs| &ovs.bridges);
    bridges
        .flat_map(|bridge| &bridge.ports)
        .filter_map(|port| active_interface(machine, port))
        .filter(|name| machine.card_named(name).is_some())
        .collect()
}

/// Returns the Open vSwitch port that sends and receives through this interface.
fn ovs_port<'a>(machine: &'a Machine, name: &str) -> Option<(&'a OvsBridge, &'a OvsPort)> {
    for bridge in &machine.network.state.ovs.as_ref()?.bridges {
        for port in &bridge.ports {
            if active_interface(machine, port) == Some(name) {
                return Some((bridge, port));
            }
        }
    }
    None
}

/// Returns the interface of an Open vSwitch port. A bond uses the first that has a link.
fn active_interface<'a>(machine: &Machine, port: &'a OvsPort) -> Option<&'a str> {
    let interfaces = port.interfaces.iter();
    let mut names = interfaces.filter_map(|interface| interface.name.as_deref());
    names.find(|name| machine.card_named(name).is_none_or(|card| card.has_carrier))
}

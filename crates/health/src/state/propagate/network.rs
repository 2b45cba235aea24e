//! What the faults of switches, cables, VLANs, MTUs, addresses and cards do to the cluster.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::report::Facts as _;

use super::{Severity, Spread};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::{ExplainedBy, Health, State};
use crate::topology::{Graph, Need, PathState};
use crate::world::{PortSignal, World, configured};

/// Returns the further elements whose state is lowered by a fault that leaves `at` in this `state`.
pub(super) fn marks(
    world: &World<'_>,
    at: &Element,
    fault: &NetworkFault,
    state: State,
) -> BTreeMap<Element, State> {
    let degraded = degraded(world, at, fault).into_iter();
    let mut marks = BTreeMap::from_iter(degraded.map(|element| (element, State::Degraded)));

    // A switch is also known by its chassis id.
    if let NetworkFault::Switch(switch) = fault {
        for ((node, port), _) in &switch.ports {
            marks.extend(
                world
                    .last_switch(node, port)
                    .map(|id| (Element::Switch(id.clone()), state)),
            );
        }
    }
    marks.remove(at);
    marks
}

/// Returns the interfaces and needs that a fault degrades, although the graph takes them for working.
fn degraded(world: &World<'_>, at: &Element, fault: &NetworkFault) -> BTreeSet<Element> {
    let (mut interfaces, mut elements) = (Vec::new(), BTreeSet::new());
    match (fault, at.interface()) {
        (NetworkFault::Switch(switch), _) => {
            let with_link = switch
                .ports
                .iter()
                .filter(|(_, signal)| *signal == PortSignal::Up);
            interfaces.extend(with_link.map(|((node, port), _)| (node, port)));
        }
        // The paths in a VLAN that a bridge lacks have a defect. The other VLANs work.
        (NetworkFault::Vlans(vlans), _) if vlans.evidence.is_certain() => {}
        (NetworkFault::Vlans(vlans), Some((node, _))) => return vlans.elements(node),
        (NetworkFault::Mtu(mismatches), None) => {
            interfaces.extend(tied_peers(mismatches).map(|peer| (&peer.node, &peer.name)));
        }
        (NetworkFault::SharedMac(conflict), _) => {
            for (node, name) in &conflict.interfaces {
                interfaces.push((node, name));
                let disturbed = disturbed_elements(&world.graph, node, name).into_iter();
                elements.extend(disturbed.filter(|element| matches!(element, Element::Need(..))));
            }
        }
        (
            NetworkFault::Vlans(_)
            | NetworkFault::Mtu(_)
            | NetworkFault::SharedIp { .. }
            | NetworkFault::CardsChanged { .. }
            | NetworkFault::LeftLacp { .. },
            interface,
        ) => interfaces.extend(interface),
    }

    for (node, name) in interfaces {
        elements.insert(Element::Iface(node.clone(), name.clone()));
        for need in world.graph.needs_through(node, name) {
            elements.insert(need.on(node));
        }
    }
    elements
}

impl Health<'_> {
    pub(super) fn spread_network<'h>(&'h self, fault: &'h NetworkFault, spread: &mut Spread<'h>) {
        let at = &spread.fault.at;
        match fault {
            NetworkFault::Switch(switch) => {
                self.spread_switch(switch, spread);
                spread.resets = self.world.resets(self.world.cluster.nodes.keys());
            }
            NetworkFault::Vlans(vlans) => self.spread_vlans(vlans, spread),
            NetworkFault::Mtu(mismatches) => self.spread_mtu(mismatches, spread),
            NetworkFault::SharedIp { .. } => {
                spread.found.severity = Severity::Critical;
                if let Some(node) = at.node() {
                    // The node may look dead, but that is the effect and not the cause.
                    spread.found.explained_by = ExplainedBy::Nothing;
                    spread.found.effects.insert(Element::Node(node.clone()));
                } else {
                    // Stopping the guest ends the problem too.
                    spread.found.ends_with = Some(Element::Cluster);
                }
            }
            NetworkFault::SharedMac(conflict) => {
                spread.found.severity = Severity::Critical;
                // The failures of the interfaces are the effect and not the cause.
                spread.found.explained_by = ExplainedBy::Nothing;
                for (node, name) in &conflict.interfaces {
                    spread.affect([node]);
                    spread.take_down(disturbed_elements(&self.world.graph, node, name));
                }
            }
            NetworkFault::CardsChanged {
                cards,
                stranded,
                emptied,
            } => {
                if let Some(node) = self.world.owner(at) {
                    self.spread_cards(node, cards, stranded, spread);
                }
                if emptied.is_some() {
                    spread.found.severity = Severity::Critical;
                }
            }
            NetworkFault::LeftLacp { link, .. } => self.spread_left_lacp(*link, spread),
        }
    }

    /// Adds what a port without a link takes down, at both ends if its cable joins two nodes.
    pub(super) fn spread_outage<'h>(&'h self, outage: &'h PortOutage, spread: &mut Spread<'h>) {
        let at = &spread.fault.at;
        if let Some((name, port)) = at.interface() {
            let lost = self.world.needs_lost_with(name, port);
            spread
                .lost_needs
                .extend(lost.into_iter().map(|need| (name, need)));
        }
        if let Some(silent) = &outage.silent_peer {
            spread.show_at([Element::Node(silent.clone())]);
        }

        let ends = [Some(at), outage.other_end.as_ref()].into_iter().flatten();
        for (name, port) in ends.filter_map(Element::interface) {
            let (Some(node), Some(traced)) =
                (self.world.node(name), self.world.graph.nodes.get(name))
            else {
                continue;
            };
            spread.affect([name]);
            spread.take_down(self.lost_with(node, [port]));

            // A mesh is unstable until it has found another path, and for good if there is none.
            for need in traced.needs_on(port) {
                if outage.other_end.is_some() && need.purpose.is_between_nodes() {
                    spread.found.effects.insert(need.on(name));
                }
            }
        }

        // Whatever takes the port down, such as flapping, must be able to explain this fault.
        spread.found.effects.remove(at);
    }

    fn spread_switch<'h>(&'h self, switch: &'h SwitchFault, spread: &mut Spread<'h>) {
        let mut by_node: BTreeMap<&NodeName, Vec<&IfaceName>> = BTreeMap::new();
        for ((node, port), _) in &switch.ports {
            by_node.entry(node).or_default().push(port);
        }

        spread.found.effects.insert(spread.fault.at.clone());
        for (name, ports) in by_node {
            if let Some(node) = self.world.node(name) {
                spread.take_down(self.servers_silenced_with(node, &ports));
                spread.take_down(self.lost_with_switch_ports(node, ports));
                continue;
            }

            if !self.has_outlived(name, &ports) {
                spread.found.effects.insert(Element::Node(name.clone()));
            }
            // Losing nodes goes beyond losing a switch, so its maintenance must not hide that.
            if switch.symptom == SwitchSymptom::AllLinksLost {
                spread.found.show_also_at([Element::Node(name.clone())]);
            }
        }

        for (name, node) in &self.world.graph.nodes {
            for need in &node.needs {
                if spread.found.effects.contains(&need.on(name)) {
                    spread.lost_needs.push((name, need));
                }
            }
        }

        if !matches!(switch.symptom, SwitchSymptom::SomeLinksLost { .. }) {
            spread.found.severity = Severity::Critical;
        }
        // No element stands for these ports. Each has a fault of its own.
        if switch.symptom == SwitchSymptom::Unidentified {
            for ((node, port), _) in switch.ports.clone() {
                spread.found.suspects.insert(Element::Iface(node, port));
            }
            spread.found.ends_with = Some(Element::Cluster);
        }
    }

    /// Whether a silent node last reported these ports as down, and a corosync link that needs none
    /// of them. Something else has happened to it since.
    fn has_outlived(&self, name: &NodeName, ports: &[&IfaceName]) -> bool {
        let node = self.world.graph.node(name);
        let mut lost = ports.iter().map(|port| node.ports.get(*port));
        let mut link_ports = node.corosync_links().flat_map(Need::ports);
        lost.all(|port| port.is_some_and(|port| port.state == PathState::Down))
            && link_ports.any(|port| port.state == PathState::Up)
    }

    /// Returns the storages and gateways that fell silent for a node when the switch of these ports failed.
    /// A bond over two switches does not help if the server has one cable.
    fn servers_silenced_with(&self, node: &FreshNode<'_>, ports: &[&IfaceName]) -> Vec<Element> {
        let mut lost = Vec::new();
        for &port in ports {
            let has_link = node
                .link(port)
                .is_some_and(|link| link.carrier == Some(true));
            let outage = node.node.past.outages.get(port);

            for need in self.needs_of(node.name()) {
                let mut servers = need.paths.iter().filter_map(|path| path.destination);
                // Nothing dates the failure of a switch that hangs (trial `seed-990009-one-cable`).
                let can_be_cause = match has_link {
                    true => need.uses(port),
                    false => outage
                        .is_some_and(|it| servers.any(|server| it.can_explain_silence_of(server))),
                };
                if can_be_cause
                    && self.world.is_unanswered(node, need)
                    && self.need_status(node, need).state == State::Broken
                {
                    lost.push(need.on(node.name()));
                }
            }
        }
        lost
    }

    fn spread_vlans<'h>(&'h self, vlans: &MissingVlans, spread: &mut Spread<'h>) {
        let Some(node) = self.world.owner(&spread.fault.at) else {
            return;
        };
        let name = node.name();
        spread.show_at(vlans.elements(name));
        // A suspicion explains only what is seen to fail in these VLANs.
        if !vlans.evidence.is_certain() {
            for (port, vlan) in &vlans.lacked {
                let is_in_vlan = |need: &Need| need.uses_vlan(port, vlan.get());
                spread.take_down(self.unanswered_networks(name, is_in_vlan));
                for need in self.needs_of(name).filter(|need| is_in_vlan(need)) {
                    if need.is_corosync() && self.state(&need.on(name)) == State::Broken {
                        spread.found.effects.insert(need.on(name));
                    }
                }
            }
            return;
        }

        spread.found.effects = spread.found.shows_at().clone();
        for need in self.world.graph.needs_of(name) {
            if let Some(defect) = self.world.harmful_defect(need)
                && let Some((interface, vlan)) = defect.vlan()
                && vlans.lacked.contains(&(interface.clone(), vlan))
            {
                spread.lose(name, need);
            }
        }
    }

    /// Adds the storages of running guests. Their open connections hang when an MTU falls. New ones
    /// adapt to it, so the storages are not lost.
    fn spread_mtu<'h>(&'h self, mismatches: &'h [MtuMismatch], spread: &mut Spread<'h>) {
        let mut senders = Vec::new();
        for mismatch in mismatches {
            match mismatch {
                MtuMismatch::Stacked { upper, .. } => senders.push((&upper.node, &upper.name)),
                MtuMismatch::Odd { mtu, top, .. } => senders.push((&mtu.node, top)),
                MtuMismatch::Guest {
                    mtu,
                    purpose,
                    is_arriving: false,
                    ..
                } => {
                    let need = self.world.graph.need(&mtu.node, purpose);
                    spread
                        .impaired_needs
                        .extend(need.map(|need| (&mtu.node, need)));
                }
                MtuMismatch::Guest { .. } | MtuMismatch::Tie(_) => {}
            }
        }
        for peer in tied_peers(mismatches) {
            spread.affect([&peer.node]);
            spread.found.suspects.insert(peer.element());
            senders.push((&peer.node, &peer.name));
        }

        let graph = &self.world.graph;
        for (node, name) in senders {
            // The traffic may not belong on this interface. The tests are about to tell.
            let mut detours = graph.tested.detours.iter();
            if detours.any(|((owner, _), detour)| owner == node && detour.used == *name) {
                continue;
            }

            for need in graph.needs_through(node, name) {
                let is_new = !spread.impaired_needs.contains(&(node, need));
                if is_new && need.purpose.is_storage() && !need.guests.is_empty() {
                    spread.impaired_needs.push((node, need));
                }
            }
        }
    }

    /// Adds everything that the configuration puts on the old names of these cards.
    fn spread_cards(
        &self,
        node: &FreshNode<'_>,
        cards: &[ChangedCard],
        stranded: &[IfaceName],
        spread: &mut Spread<'_>,
    ) {
        let name = node.name();
        let element = |interface: &IfaceName| Element::Iface(name.clone(), interface.clone());
        let mut lost = Vec::from_iter(cards.iter().map(|change| &change.card.name));
        spread.show_at(lost.iter().copied().map(element));

        lost.extend(stranded);
        spread.found.effects = self.lost_with(node, lost.iter().copied());
        for need in self.world.graph.needs_of(name) {
            if let Some((at, _)) = self.world.blamed_setting(name, need)
                && spread.found.effects.contains(&at)
            {
                spread.found.effects.insert(need.on(name));
            }
        }

        let is_lost = |name: &str| lost.iter().any(|lost| lost.as_str() == name);
        let mut loses_address = false;
        for interface in configured::interfaces(node) {
            loses_address |= is_lost(&interface.name) && !interface.addresses.is_empty();

            // A bond or bridge that has other ports still lacks this one.
            if configured::member_ports(interface).into_iter().any(is_lost)
                && let Ok(master) = IfaceName::new(&interface.name)
            {
                spread.found.effects.insert(element(&master));
            }
        }

        let loses_need = spread
            .found
            .effects
            .iter()
            .any(|lost| matches!(lost, Element::Need(..)));
        if loses_need || loses_address {
            spread.found.severity = Severity::Critical;
        }
    }

    fn spread_left_lacp(&self, link: Option<LinkNumber>, spread: &mut Spread<'_>) {
        let Some((name, bond)) = spread.fault.at.interface() else {
            return;
        };
        let (lost, kept): (Vec<&Need>, Vec<&Need>) = self
            .world
            .graph
            .needs_of(name)
            .iter()
            .partition(|need| need.only_stack().is_some_and(|stack| stack.uses(bond)));
        // The loss of the node must not count as the cause of the change.
        spread.found.explained_by = ExplainedBy::Nothing;

        if let (Some(link), Some(node)) = (link, self.world.node(name)) {
            spread.found.effects = self.lost_with(node, [bond]);
            let mut all = spread.found.effects.iter();
            let to_peer =
                all.find(|lost| matches!(lost, Element::Knet { link: own, .. } if *own == link));
            spread.found.ends_with = to_peer.cloned();
            if lost.iter().any(|need| need.is_vital()) {
                spread.found.severity = Severity::Critical;
            }
            return;
        }

        for need in lost {
            spread.found.effects.insert(need.on(name));
        }
        if !kept.iter().any(|need| need.is_corosync()) {
            spread.found.effects.insert(Element::Node(name.clone()));
        }
    }
}

/// Returns the interfaces of the segments in which no MTU has a majority.
fn tied_peers(mismatches: &[MtuMismatch]) -> impl Iterator<Item = &InterfaceMtu> {
    mismatches.iter().flat_map(|mismatch| match mismatch {
        MtuMismatch::Tie(segment) => segment.peers.as_slice(),
        MtuMismatch::Stacked { .. } | MtuMismatch::Guest { .. } | MtuMismatch::Odd { .. } => &[],
    })
}

/// Returns what can fail while the traffic for an interface goes astray. The other nodes of its
/// networks miss answers too.
fn disturbed_elements(graph: &Graph, name: &NodeName, interface: &IfaceName) -> Vec<Element> {
    let mut elements = vec![Element::Iface(name.clone(), interface.clone())];
    let (mut loses_a_link, mut keeps_a_link) = (false, false);

    for need in graph.needs_of(name) {
        let stack = need.stacks().find(|stack| stack.top() == Some(interface));
        let Some(stack) = stack.filter(|_| !need.purpose.is_guest_network()) else {
            keeps_a_link |= need.is_corosync();
            continue;
        };

        for below in stack.interfaces() {
            elements.push(Element::Iface(name.clone(), below.clone()));
        }
        for node in graph.nodes.keys() {
            if node == name || need.purpose.is_between_nodes() {
                elements.push(need.on(node));
            }
        }
        if let Purpose::Corosync(link) = need.purpose {
            elements.push(Element::Network(link));
            loses_a_link = true;
        }
    }

    if loses_a_link && !keeps_a_link {
        elements.push(Element::Node(name.clone()));
    }
    elements
}

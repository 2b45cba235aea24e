//! How far the faults of paths reach.
//!
//! Probes cover only some VLANs and some pairs of nodes. A bad cable also harms the needs that
//! nobody has tested, but a missing VLAN does not. If a fault claims too little, its effects are
//! sent as further problems. If it claims too much, it hides a second fault.

use std::collections::BTreeSet;
use std::mem::discriminant;

use facts::name::NodeName;

use super::{Severity, Spread};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Kind, KnetFault, KnetTrouble, LoopFault, LoopSign, PathFault, Trouble};
use crate::state::{ExplainedBy, Health};
use crate::topology::tested::{End, Scope};
use crate::topology::{Graph, Need};
use crate::world::World;
use crate::world::knet::NodePair;
use crate::world::membership::lacks_quorum;
use crate::world::place::FaultyPart;
use crate::world::presence::Liveness;

/// Corosync loses its token from this share of lost packets, if it has no other link. The number is
/// a judgement.
const CRITICAL_PERMILLE: u64 = 20;

/// Returns the elements that suffer from a fault of a path, beside its own. A fault that is not located
/// counts at every suspect.
pub(super) fn path_sufferers(world: &World<'_>, fault: &PathFault) -> BTreeSet<Element> {
    let mut elements = BTreeSet::new();
    for (node, purpose) in &fault.users {
        elements.insert(Element::Need(node.clone(), purpose.clone()));
    }
    for (node, need) in needs_on_bad_cables(&world.graph, fault) {
        elements.insert(need.on(node));
    }
    if fault.place.is_at_ends && !fault.place.is_in_tunnels() {
        elements.extend(fault.place.ends.keys().map(End::element));
    }
    elements
}

pub(super) fn knet_sufferers(fault: &KnetFault) -> BTreeSet<Element> {
    let mut elements = BTreeSet::new();
    for pair in &fault.pairs {
        elements.extend(pair.elements());
        if fault.pairs.len() == 1 && !fault.place.is_at_ends {
            elements.extend([&pair.one, &pair.other].map(|name| Element::Node(name.clone())));
        }
        for name in fault.suspects_in(pair) {
            elements.insert(Element::Need(name.clone(), Purpose::Corosync(pair.link)));
        }
    }
    elements
}

/// Returns all needs that pass the ends at which every VLAN suffers, also those without a failed test.
fn needs_on_bad_cables<'a>(
    graph: &'a Graph,
    fault: &'a PathFault,
) -> Vec<(&'a NodeName, &'a Need)> {
    let mut needs = Vec::new();
    for end in fault.place.ends.keys() {
        if hits_all_vlans(graph, fault, end) {
            let through = graph.needs_through(&end.node, &end.port);
            needs.extend(through.map(|need| (&end.node, need)));
        }
    }
    needs
}

/// Whether all traffic at this end suffers, and not only that in the tested VLAN.
fn hits_all_vlans(graph: &Graph, fault: &PathFault, end: &End) -> bool {
    let is_of_cable = match fault.trouble {
        Trouble::Mute => fault.place.is_at_ends,
        Trouble::Lossy | Trouble::BlindBond => end.scope == Scope::All,
        Trouble::LacksVlans
        | Trouble::LacksUntagged
        | Trouble::Narrow(_)
        | Trouble::Detour(_)
        | Trouble::Tunnels
        | Trouble::GuestsCutOff
        | Trouble::ServerLost
        | Trouble::Unreachable
        | Trouble::Unrouted
        | Trouble::NoGateway(_) => false,
    };
    is_of_cable && !graph.is_standby_port(&end.port_id())
}

/// Returns the needs in a looped network, and their cards. A flood reaches all its nodes, also those
/// that have not reported it yet. A loop can cut an agent off before that.
pub(super) fn flooded(world: &World<'_>, fault: &LoopFault) -> BTreeSet<Element> {
    let mut needs = Vec::new();
    for (name, ports) in &fault.ports {
        needs.extend(
            world
                .needs_bridged_with(name, ports)
                .into_iter()
                .map(|need| (name, need)),
        );
    }

    let seen = needs.clone();
    let is_flood = match fault.sign {
        LoopSign::Flood { .. } | LoopSign::SecondUplink(_) => true,
        LoopSign::OwnFrames(_) | LoopSign::FromGuest { .. } => false,
    };
    for (name, node) in &world.graph.nodes {
        if node.is_current && !is_flood {
            continue;
        }
        for need in &node.needs {
            let nodes = BTreeSet::from_iter(
                seen.iter()
                    .filter(|(_, other)| other.purpose == need.purpose)
                    .map(|(name, _)| name),
            );
            if nodes.len() == fault.ports.len() {
                needs.push((name, need));
            }
        }
    }

    let mut elements = BTreeSet::new();
    for (name, need) in needs {
        elements.insert(need.on(name));
        if let Purpose::Corosync(link) = need.purpose {
            elements.insert(Element::Network(link));
        }
        for interface in need.stacks().flat_map(|stack| stack.interfaces()) {
            elements.insert(Element::Iface(name.clone(), interface.clone()));
        }
    }
    elements
}

impl Health<'_> {
    pub(super) fn spread_path<'h>(&'h self, fault: &'h PathFault, spread: &mut Spread<'h>) {
        let (world, place) = (&self.world, &fault.place);
        spread.found.suspects = place.suspects();
        spread.affect(place.ends.keys().map(|end| &end.node));

        let mut users = Vec::new();
        for (name, purpose) in &fault.users {
            let needs = world.graph.needs_of(name).iter();
            users.extend(
                needs
                    .filter(|need| need.purpose == *purpose)
                    .map(|need| (name, need)),
            );
        }

        for &(name, need) in &users {
            let is_certain = !self.lacks_second_witness(name, need);
            let is_lost = is_certain && self.breaks(fault, name, need);
            if is_lost {
                spread.found.effects.insert(need.on(name));
                let is_named = need.purpose != Purpose::Collector;
                spread.lost_needs.extend(is_named.then_some((name, need)));
            } else {
                spread.impaired_needs.push((name, need));
            }

            if is_certain && fault.figures.is_heavy_loss() && need.is_vital() {
                spread.found.severity = Severity::Critical;
            }
        }
        self.explain_needs(fault, &users, spread);

        let is_critical = match fault.trouble {
            Trouble::NoGateway(_) => {
                spread.show_at(
                    users
                        .iter()
                        .map(|(name, need)| world.server_or_need(name, need)),
                );
                // Guests on the same ports usually have the same router.
                for (name, gateway) in &users {
                    let is_beside = |need: &Need| gateway.ports().any(|port| need.uses(&port.name));
                    let networks = self.unanswered_networks(name, is_beside);
                    spread.take_down(networks);
                }
                users.len() > 1
            }
            Trouble::Unreachable => self.loses_token(fault, spread),
            // Whatever a node can read about these networks comes first.
            Trouble::GuestsCutOff => {
                spread.show_at(users.iter().map(|(name, need)| need.on(name)));
                let first = fault.cut_off.first().cloned();
                spread.found.ends_with = first.map(|(name, purpose)| Element::Need(name, purpose));
                self.loses_token(fault, spread)
            }
            Trouble::Tunnels => {
                self.spread_by_place(fault, &users, spread);
                users.iter().any(|(_, need)| need.is_vital())
            }
            Trouble::Mute
            | Trouble::LacksVlans
            | Trouble::LacksUntagged
            | Trouble::Lossy
            | Trouble::BlindBond
            | Trouble::Narrow(_)
            | Trouble::Detour(_)
            | Trouble::ServerLost
            | Trouble::Unrouted => {
                self.spread_by_place(fault, &users, spread);
                self.loses_token(fault, spread)
            }
        };
        if is_critical {
            spread.found.severity = Severity::Critical;
        }
    }

    fn loses_token(&self, fault: &PathFault, spread: &Spread<'_>) -> bool {
        let permille = fault.figures.sample.permille();
        self.endangers_token(permille.into(), &spread.found.effects)
    }

    fn spread_by_place(
        &self,
        fault: &PathFault,
        users: &[(&NodeName, &Need)],
        spread: &mut Spread<'_>,
    ) {
        let place = &fault.place;
        if let FaultyPart::Servers { .. } = place.part {
            // A fault of the ports at which it shows explains a loss on the way to a server.
            spread.show_at(users.iter().map(|(name, need)| need.on(name)));
            let lost = spread.lost_needs.iter();
            spread.found.effects = lost.map(|(name, need)| need.on(name)).collect();
        } else if place.is_at_ends {
            self.spread_from_ports(fault, spread);
        } else if spread.fault.at == Element::Cluster {
            // A fault that takes all these ports explains a loss at an unknown place between them.
            spread.show_at(place.ends.keys().map(End::element));
        }
    }

    /// Adds the needs whose trouble a place explains. One between some nodes explains only the corosync
    /// connections among these.
    fn explain_needs(
        &self,
        fault: &PathFault,
        users: &[(&NodeName, &Need)],
        spread: &mut Spread<'_>,
    ) {
        let place = &fault.place;
        let mut needs = users.to_vec();
        needs.extend(needs_on_bad_cables(&self.world.graph, fault));

        for &(name, need) in &needs {
            let (Purpose::Corosync(link), false) = (&need.purpose, place.is_at_ends) else {
                spread.found.effects.insert(need.on(name));
                continue;
            };
            for &(peer, other) in &needs {
                if peer != name && other.purpose == need.purpose {
                    spread.take_down([Element::knet(name, peer, *link)]);
                }
            }
        }
        self.add_connections(&mut spread.found.effects);
    }

    /// Whether the fault leaves the need without a path.
    fn breaks(&self, fault: &PathFault, name: &NodeName, need: &Need) -> bool {
        if fault
            .cut_off
            .contains(&(name.clone(), need.purpose.clone()))
        {
            return true;
        }

        let by_tests = self.world.graph.tested.breaks_all(name, need);
        match fault.trouble {
            Trouble::Unreachable => true,
            // Servers in the node's own subnets do not need it.
            Trouble::NoGateway(_) | Trouble::Unrouted => false,
            // This node has only failed to hear the guests of another.
            Trouble::GuestsCutOff => false,
            Trouble::Lossy | Trouble::BlindBond | Trouble::Narrow(_) | Trouble::ServerLost => {
                by_tests
            }
            Trouble::Mute
            | Trouble::LacksVlans
            | Trouble::LacksUntagged
            | Trouble::Detour(_)
            | Trouble::Tunnels => {
                // The other members of an LACP bond still carry their share.
                let ports = fault.place.ports();
                let is_only_way = need.stacks().all(|stack| {
                    !stack.speaks_lacp()
                        || stack
                            .card()
                            .is_some_and(|bond| ports.contains(&(name.clone(), bond.clone())))
                });
                by_tests || (fault.place.is_at_ends && is_only_way)
            }
        }
    }

    /// Adds what else suffers from ports that fail their tests.
    fn spread_from_ports(&self, fault: &PathFault, spread: &mut Spread<'_>) {
        let (graph, place) = (&self.world.graph, &fault.place);

        let mut troubled = BTreeSet::new();
        for end in place.ends.keys() {
            let mut ports = graph.tested.members(&end.port_id());
            ports.push(end.port_id());
            for stack in graph.node(&end.node).stacks() {
                if stack.has_port(&end.port) && !graph.is_standby_port(&end.port_id()) {
                    ports.extend(stack.card().map(|bond| (end.node.clone(), bond.clone())));
                }
            }
            for (name, port) in ports {
                spread.take_down(end.vlan.map(|vlan| Element::Vlan(name, port, vlan.get())));
            }
            // The port can differ from those of the other nodes, but only because it is the wrong one.
            if let Trouble::Detour(_) = fault.trouble {
                spread.found.effects.insert(end.element());
            }
            if !hits_all_vlans(graph, fault, end) {
                continue;
            }

            let stacks = graph.node(&end.node).stacks();
            for stack in stacks.filter(|stack| stack.uses(&end.port)) {
                for port in &stack.ports {
                    troubled.insert(Element::Iface(end.node.clone(), port.name.clone()));
                }
            }
        }

        if fault.trouble != Trouble::Mute {
            // A port's own errors or flaps are the cause, if it has any.
            troubled.retain(|port| {
                self.faults_on(port).any(|(other, _)| {
                    matches!(other.kind, Kind::Link(_)) && other.properties().effect.loses_frames()
                })
            });
            if !troubled.is_empty() {
                spread.show_at(troubled);
            }
            self.explain_parted_nodes(spread);
        } else if let FaultyPart::Switch(Some(_)) = place.part {
            // The failure of a single VLAN does not show that a switch hangs.
            let vlans = BTreeSet::from_iter(place.ends.keys().map(|end| end.vlan));
            if vlans.len() > 1 || vlans.contains(&None) {
                let switch = place
                    .ends
                    .keys()
                    .find_map(|end| self.world.last_switch(&end.node, &end.port));
                spread.take_down(self.silent_nodes_behind(switch));
            }
        }
    }

    /// Returns the silent nodes whose corosync links all ran through this switch.
    fn silent_nodes_behind(&self, switch: Option<&String>) -> Vec<Element> {
        let mut nodes = Vec::new();
        for (name, node) in &self.world.graph.nodes {
            let ports = node.corosync_links().flat_map(Need::ports);
            let ports = ports.filter(|port| !port.is_standby);
            let switches =
                BTreeSet::from_iter(ports.map(|port| self.world.last_switch(name, &port.name)));
            if !node.is_current && switch.is_some() && switches == BTreeSet::from([switch]) {
                nodes.push(Element::Node(name.clone()));
            }
        }
        nodes
    }

    /// Lets a lossy port explain a loss of quorum. It can break corosync's ring for everybody, so
    /// that nodes part although their links are up. That holds unless a link is down elsewhere
    /// (test `lossy_port_explains_the_lost_quorum_of_a_node_whose_links_are_up`).
    fn explain_parted_nodes(&self, spread: &mut Spread<'_>) {
        let is_on_ring = spread
            .found
            .effects
            .iter()
            .any(|element| matches!(element, Element::Knet { .. }));
        if !is_on_ring || !self.world.nodes.iter().any(lacks_quorum) {
            return;
        }

        for (trouble, pair) in self.bad_connections() {
            if matches!(trouble, KnetTrouble::Down { .. })
                && !spread.found.effects.contains(&pair.element())
            {
                return;
            }
        }
        spread.take_down(self.knet_networks().into_iter().map(Element::Network));
    }

    pub(super) fn spread_knet<'h>(&'h self, fault: &'h KnetFault, spread: &mut Spread<'h>) {
        if let KnetTrouble::Retransmits(_) = fault.trouble {
            return;
        }
        spread.show_at(fault.pairs.iter().flat_map(NodePair::elements));
        spread.found.suspects = fault.place.suspects();

        // The peers see the links to a node come back, even if its agent does not.
        if let FaultyPart::Node(name) = &fault.place.part {
            let mut links = spread.found.shows_at().iter();
            let towards = links.find(|link| matches!(link, Element::Knet { to, .. } if to == name));
            spread.found.ends_with = towards.cloned();
        }

        let is_critical = match fault.trouble {
            KnetTrouble::Down { networks_left } if fault.is_whole_network => {
                spread.found.effects.insert(spread.fault.at.clone());
                spread.affect(self.world.cluster.nodes.keys());
                networks_left <= 1
            }
            KnetTrouble::Down { .. } if matches!(spread.fault.at, Element::Switch(_)) => {
                spread.take_down(fault.links().into_iter().map(Element::Network));
                spread.found.ends_with = spread.found.effects.first().cloned();
                self.has_no_spare_link(spread.found.shows_at(), &fault.trouble)
            }
            KnetTrouble::Lossy { permille } => {
                spread.found.effects = spread.found.shows_at().clone();
                self.endangers_token(permille, spread.found.shows_at())
            }
            KnetTrouble::Slow { us } => {
                us >= u64::from(self.world.thresholds.latency_critical_us)
                    && self.has_no_spare_link(spread.found.shows_at(), &fault.trouble)
            }
            KnetTrouble::Down { .. }
            | KnetTrouble::OneWay(_)
            | KnetTrouble::Flaps(_)
            | KnetTrouble::Narrow { .. }
            | KnetTrouble::Retransmits(_) => false,
        };
        if is_critical {
            spread.found.severity = Severity::Critical;
        }
    }

    /// Whether corosync loses its token if these connections lose so many packets.
    fn endangers_token(&self, permille: u64, connections: &BTreeSet<Element>) -> bool {
        permille >= CRITICAL_PERMILLE
            && self.has_no_spare_link(connections, &KnetTrouble::Lossy { permille })
    }

    /// Whether the nodes of one of these connections have no other link that is up and free of this trouble.
    fn has_no_spare_link(&self, connections: &BTreeSet<Element>, trouble: &KnetTrouble) -> bool {
        let mut unusable = connections.clone();
        for (other, pair) in self.bad_connections() {
            if other.is_outage() || discriminant(other) == discriminant(trouble) {
                unusable.extend(pair.elements());
            }
        }

        let links = self.knet_networks();
        connections.iter().any(|connection| {
            let Element::Knet { from, to, .. } = connection else {
                return false;
            };
            // The links to a node that is off are no loss of redundancy.
            let is_member = |name| self.world.presence(name).liveness != Liveness::Down;
            is_member(from)
                && is_member(to)
                && links
                    .iter()
                    .all(|link| unusable.contains(&Element::knet(from, to, *link)))
        })
    }

    fn bad_connections(&self) -> Vec<(&KnetTrouble, &NodePair)> {
        let mut connections = Vec::new();
        for fault in self.faults() {
            if let Kind::Knet(fault) = &fault.kind {
                connections.extend(fault.pairs.iter().map(|pair| (&fault.trouble, pair)));
            }
        }
        connections
    }

    pub(super) fn spread_loop<'h>(&'h self, fault: &'h LoopFault, spread: &mut Spread<'h>) {
        spread.affect(fault.ports.keys());
        if !fault.does_harm() {
            return;
        }

        spread.found.severity = Severity::Critical;
        spread.found.effects = flooded(&self.world, fault);
        if let Element::Switch(_) = spread.fault.at {
            spread.found.effects.insert(spread.fault.at.clone());
        }

        if !fault.cut_off.is_empty() {
            // The silence came after the flood, so it must not count as its cause.
            spread.found.explained_by = ExplainedBy::Nothing;
            return;
        }
        spread.show_at(fault.ports.iter().flat_map(|(name, ports)| {
            let ports = ports.iter().cloned();
            ports.map(move |port| Element::Iface(name.clone(), port))
        }));
    }
}

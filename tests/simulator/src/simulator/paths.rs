//! Routes packets, and finds which addresses each node reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use facts::network::link::Link;

use super::Simulator;
use super::clock::{Clock, Delayed};
use super::frames::{self, Hop, Passage, Receivers, Station, Tag};
use super::learning::Senders;
use super::machine::Machine;
use crate::description::{Node, without_prefix};

/// The time until neighbour entries, echo tests and pvestatd show that a path has changed.
const NOTICES_LOSS_MS: u64 = 30_000;
const NOTICES_RETURN_MS: u64 = 5_000;
/// Bonds spread the pairs of stations over their ports in this many ways.
const FLOWS: usize = 2;
/// The packets' time to live.
const MAX_ROUTERS: usize = 8;
/// The bytes that a tunnel adds to a packet.
const VXLAN_BYTES: u32 = 50;

/// What gets an answer on each of the ways that the packets between two addresses take in turn.
pub(super) type Flows = [Option<Passage>; FLOWS];

#[derive(Debug, Clone, Default)]
pub(super) struct Paths {
    /// Who has each address.
    pub(super) owners: BTreeMap<IpAddr, Station>,
    /// The nodes whose packets to an address are dropped, for a reason outside the simulation.
    pub(super) blocked: BTreeSet<(Node, IpAddr)>,
    paths: BTreeMap<(Node, IpAddr), Path>,
    /// For each busy guest, whether its gateway answers, and whether its agent thinks so.
    pub(super) talks: BTreeMap<usize, (bool, Delayed<bool>)>,
}

#[derive(Debug, Clone)]
struct Path {
    /// The largest packet to which a node gets an answer, or 0.
    bytes: u32,
    /// The share of the packets that get one.
    share: f64,
    noticed_bytes: Delayed<u32>,
}

impl Paths {
    pub(super) fn bytes(&self, node: Node, address: IpAddr) -> u32 {
        let path = self.paths.get(&(node, address));
        path.map_or(0, |path| path.bytes)
    }

    pub(super) fn share(&self, node: Node, address: IpAddr) -> f64 {
        let path = self.paths.get(&(node, address));
        path.map_or(0.0, |path| path.share)
    }

    pub(super) fn passes(&self, node: Node, address: IpAddr) -> bool {
        self.bytes(node, address) > 0
    }

    /// Returns what the node's slower tests know of the path, or `None` if nobody has the address.
    pub(super) fn noticed_bytes(&self, node: Node, address: IpAddr) -> Option<u32> {
        Some(self.paths.get(&(node, address))?.noticed_bytes.value)
    }

    pub(super) fn notice(&mut self, clock: &mut Clock) {
        for path in self.paths.values_mut() {
            let delay_ms = match path.bytes < path.noticed_bytes.value {
                true => NOTICES_LOSS_MS,
                false => NOTICES_RETURN_MS,
            };
            path.noticed_bytes.follow(path.bytes, delay_ms, clock);
        }
        for (is_answered, noticed) in self.talks.values_mut() {
            let delay_ms = if *is_answered {
                NOTICES_RETURN_MS
            } else {
                NOTICES_LOSS_MS
            };
            noticed.follow(*is_answered, delay_ms, clock);
        }
    }
}

/// Sends packets through the site as it is now. It floods each frame only once.
pub(super) struct Router<'a> {
    simulator: &'a Simulator,
    floods: BTreeMap<(Hop<'a>, usize), Receivers>,
}

impl Simulator {
    pub(super) fn find_paths(&mut self) {
        self.paths.owners = self.owners();
        if let Some(probes) = &mut self.probes {
            probes.flows.clear();
        }
        let mut router = Router::new(self);

        let mut found = Vec::new();
        let mut senders = BTreeMap::new();
        for node in self.site.nodes() {
            for address in self.paths.owners.keys() {
                found.push(((node, *address), router.round_trip(node, *address, 0)));
            }
            senders.insert(node, router.senders(node));
        }

        let mut talks = BTreeMap::new();
        for guest in self
            .ha
            .guests()
            .filter(|guest| guest.is_running && guest.group.busy)
        {
            let gateway = guest.group.gateway.as_deref().and_then(parse);
            let answer =
                gateway.and_then(|from| router.arrival(from, &Station::Guest(guest.id), guest.id));
            let noticed = self
                .paths
                .talks
                .get(&guest.id)
                .map_or(Delayed::new(true), |(_, noticed)| noticed.clone());
            talks.insert(guest.id, (answer.is_some(), noticed));
        }
        self.paths.talks = talks;

        for (node, machine) in &mut self.machines {
            let (network, is_up) = (&machine.network, machine.is_up());
            let has_link = |port: &str| {
                let link = network.link(port);
                is_up && link.is_some_and(|link| link.carrier == Some(true))
            };
            let heard = senders.remove(node).unwrap_or_default();
            machine.learnt.hear(heard, has_link, &self.clock);
        }
        for path in self.paths.paths.values_mut() {
            (path.bytes, path.share) = (0, 0.0);
        }
        for (key, passage) in found {
            let (bytes, share) = passage.map_or((0, 0.0), |passage| (passage.bytes, passage.share));
            let worked_before = Path {
                bytes,
                share,
                noticed_bytes: Delayed::new(if bytes > 0 { bytes } else { u32::MAX }),
            };
            let path = self.paths.paths.entry(key).or_insert(worked_before);
            (path.bytes, path.share) = (bytes, share);
        }
    }

    /// Returns the addresses of nodes and hosts, and those of guests that serve the nodes.
    pub(super) fn owners(&self) -> BTreeMap<IpAddr, Station> {
        let mut owners = BTreeMap::new();
        for (node, machine) in &self.machines {
            for address in machine.network.addresses() {
                owners.insert(address.addr(), Station::Node(*node));
            }
        }
        for (name, host) in &self.site.hosts {
            for (vlan, address) in &host.addresses {
                let station = Station::Host(name.clone(), Some(*vlan).filter(|vlan| *vlan > 0));
                owners.extend(parse(address).map(|address| (address, station)));
            }
        }
        for guest in self.ha.guests() {
            let address = parse(&guest.address);
            if let Some(address) = address.filter(|own| self.files.servers.contains(own)) {
                owners.insert(address, Station::Guest(guest.id));
            }
        }
        owners
    }
}

impl<'a> Router<'a> {
    pub(super) fn new(simulator: &'a Simulator) -> Self {
        Self {
            simulator,
            floods: BTreeMap::new(),
        }
    }

    fn flood(&mut self, start: Hop<'a>, flow: usize) -> &Receivers {
        let (simulator, flow) = (self.simulator, flow % FLOWS);
        let receivers = self.floods.entry((start, flow));
        receivers.or_insert_with(|| simulator.flood(start, flow))
    }

    /// Bonds hash the hardware addresses, so all packets take the same way. Only balance-rr uses
    /// its ports in turn.
    pub(super) fn flows(&mut self, node: Node, address: IpAddr) -> Flows {
        let machine = self.simulator.machines.get(&node);
        let alternates = machine.is_some_and(|machine| machine.network.alternates_ports());
        std::array::from_fn(|turn| {
            self.round_trip(node, address, if alternates { turn } else { 0 })
        })
    }

    /// Returns what gets a small answer, of the packets from `node` to `address`. Each `turn` takes
    /// the next port of a bond.
    fn round_trip(&mut self, node: Node, address: IpAddr, turn: usize) -> Option<Passage> {
        let simulator = self.simulator;
        let own = Station::Node(node);
        let owner = simulator.paths.owners.get(&address)?;
        if *owner == own {
            return simulator.has_power(node).then_some(Passage::FREE);
        }
        let flow = match owner {
            Station::Node(peer) => turn + node.0 + peer.0,
            Station::Host(..) | Station::Guest(_) => turn + node.0,
        };

        let (there, last) = self.send(node, address, flow)?;
        let back = match last {
            Station::Node(peer) => {
                self.send(*peer, simulator.source_address(node, address)?, flow)?
                    .0
            }
            Station::Host(name, vlan) => self.send_from_host(name, *vlan, &own, flow)?,
            // A guest answers the way that the packet came.
            Station::Guest(_) => there,
        };
        Some(there.answered(back))
    }

    fn send_from_host(
        &mut self,
        name: &str,
        vlan: Tag,
        to: &Station,
        flow: usize,
    ) -> Option<Passage> {
        let simulator = self.simulator;
        let switch = simulator.switch_of_host(name)?;
        let passage = self.flood(Hop::Switch(switch, vlan), flow).get(to)?;
        passage.through(simulator.fabric.cable_of_host(name))
    }

    /// Returns what arrives at a station from the host that has this address.
    pub(super) fn arrival(&mut self, from: IpAddr, to: &Station, flow: usize) -> Option<Passage> {
        let Station::Host(name, vlan) = self.simulator.paths.owners.get(&from)? else {
            return None;
        };
        self.send_from_host(name, *vlan, to, flow)
    }

    /// Returns what gets a small answer between the bridges of this name on two nodes.
    pub(super) fn across_bridge(&mut self, node: Node, peer: Node, name: &str) -> Option<Passage> {
        let simulator = self.simulator;
        let network = &simulator.machines.get(&node)?.network;
        let bridge = network.bridge(name)?;

        let mut ports = bridge
            .ports
            .iter()
            .filter_map(|port| network.link(port.name.as_str()));
        if ports.any(Link::is_tunnel) {
            let owners = &simulator.paths.owners;
            let mut ends = network.tunnel_ends();
            let end = ends.find(|end| owners.get(end) == Some(&Station::Node(peer)))?;
            let underlay = self.round_trip(node, end, 0)?;
            return Some(underlay.at_most(underlay.bytes.saturating_sub(VXLAN_BYTES)));
        }

        let (name, flow) = (bridge.name.as_ref()?.as_str(), node.0 + peer.0);
        let there = *self
            .flood(Hop::Down(node, name, None), flow)
            .get(&Station::Node(peer))?;
        let back = *self
            .flood(Hop::Down(peer, name, None), flow)
            .get(&Station::Node(node))?;
        Some(there.answered(back))
    }

    /// Returns what arrives, and the last station on the way that is simulated.
    fn send(&mut self, mut node: Node, to: IpAddr, flow: usize) -> Option<(Passage, &'a Station)> {
        let simulator = self.simulator;
        let owner = simulator.paths.owners.get(&to)?;
        let mut passage = Passage::FREE;
        for _ in 0..MAX_ROUTERS {
            let hop = simulator.machines.get(&node)?.network.next_hop(to)?;
            let neighbour = hop.gateway.unwrap_or(to);
            if simulator.paths.blocked.contains(&(node, neighbour)) {
                return None;
            }

            let next = simulator.paths.owners.get(&neighbour)?;
            let receivers = self.flood(Hop::Down(node, hop.interface.as_str(), None), flow);
            passage = passage.then(*receivers.get(next)?);
            match (next, owner) {
                _ if next == owner => return Some((passage, next)),
                (Station::Node(router), _)
                    if simulator.machines.get(router)?.network.is_router() =>
                {
                    node = *router;
                }
                // A gateway reaches every machine outside the cluster that runs.
                (Station::Host(..) | Station::Guest(_), Station::Host(name, _)) => {
                    return simulator.switch_of_host(name).map(|_| (passage, next));
                }
                _ => return None,
            }
        }
        None
    }

    /// Counts the stations behind each port of the node's bridges, in each VLAN of its switch ports.
    fn senders(&mut self, node: Node) -> Senders {
        let simulator = self.simulator;
        let mut senders = Senders::new();
        let Some(machine) = simulator.machines.get(&node) else {
            return senders;
        };

        let tags = Vec::from_iter(simulator.site.vlans().into_iter().map(Some).chain([None]));
        for bridge in &machine.network.state.bridges {
            for port in &bridge.ports {
                let name = port.name.as_str();
                for &tag in &tags {
                    if frames::learns(&machine.network, bridge, port, tag) {
                        senders.insert((name.to_owned(), tag), self.stations(node, name, tag));
                    }
                }
                if let Some(count) = self.tunnel_ends(node, machine, name) {
                    senders.insert((name.to_owned(), None), count);
                }
            }
        }
        for card in frames::ovs_cards(machine) {
            for &tag in &tags {
                senders.insert((card.to_owned(), tag), self.stations(node, card, tag));
            }
        }

        senders.retain(|_, count| *count > 0);
        senders
    }

    fn stations(&mut self, node: Node, port: &'a str, tag: Tag) -> u32 {
        let simulator = self.simulator;
        let stations = self.flood(Hop::Down(node, port, tag), 0).keys();
        let others = stations.filter(|station| !simulator.is_on(station, node));
        u32::try_from(others.count()).unwrap_or(u32::MAX)
    }

    /// Frames do not enter tunnels here. Each far end that the node reaches stands for one station.
    fn tunnel_ends(&mut self, node: Node, machine: &Machine, port: &str) -> Option<u32> {
        let network = &machine.network;
        if network.link(port)?.kind.as_deref() != Some("vxlan") {
            return None;
        }

        let ends = &network.applied.interface(port)?.tunnel_peers;
        let reached = ends
            .iter()
            .chain(&network.evpn_peers)
            .filter(|end| self.round_trip(node, **end, 0).is_some());
        u32::try_from(reached.count())
            .ok()
            .filter(|count| *count > 0)
    }
}

impl Simulator {
    /// Returns the address from which a node sends to `to`.
    pub(super) fn source_address(&self, node: Node, to: IpAddr) -> Option<IpAddr> {
        let network = &self.machines.get(&node)?.network;
        let interface = network.next_hop(to)?.interface.as_str();
        // An interface without an address borrows that of the loopback.
        for name in [interface, "lo"] {
            for own in network.link(name)?.addresses.iter().flatten() {
                if own.address.is_ipv4() == to.is_ipv4() && !own.address.is_loopback() {
                    return Some(own.address);
                }
            }
        }
        None
    }

    pub(super) fn is_on(&self, station: &Station, node: Node) -> bool {
        match station {
            Station::Node(own) => *own == node,
            Station::Guest(id) => self.ha.guests_on(node).any(|guest| guest.id == *id),
            Station::Host(..) => false,
        }
    }
}

fn parse(address: &str) -> Option<IpAddr> {
    without_prefix(address).parse().ok()
}

//! The facts about a node's network.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Result;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName, VlanId};
use facts::network::active_tests::{Delivery, Echo, NetworkTests};
use facts::network::bond::{Bond, BondPort, Churn};
use facts::network::bridge::{Bridge, LearntAddresses, Silence};
use facts::network::guest_ports::{Answers, Attachment, GuestPort, GuestPorts};
use facts::network::guest_traffic::{CardTraffic, Counts, GuestTraffic, MAX_ROUNDS};
use facts::network::interfaces::Interfaces;
use facts::network::link::{Link, Statistics};
use facts::network::lldp::{Chassis, Neighbour};
use facts::network::ovs::Ovs;
use facts::network::routes::{Lookup, NeighbourEntry, NextHop, Routes};

use super::{Sources, node_name};
use crate::simulator::frames::{Station, Tag};
use crate::simulator::machine::{Card, Machine};

const NO_PARTNER: &str = "00:00:00:00:00:00";
/// The LACP states of a port that passes frames, and of one that hears no partner.
const LACP_PASSING: u32 = 63;
const LACP_DEFAULTED: u32 = 71;
/// The number of peers that an agent sends echo tests to, in each network.
pub(in crate::simulator) const ECHO_PARTNERS: usize = 2;
pub(in crate::simulator) const ECHO_LATENCY_US: u32 = 120;

impl Sources<'_> {
    pub(super) fn links(&self) -> Vec<Link> {
        let mut links = self.machine.network.state.links.clone();
        for (index, link) in (1..).zip(&mut links) {
            let card = self.machine.card_named(link.name.as_str());
            link.ifindex = Some(index);
            link.mac = self.machine.mac_of(link.name.as_str());
            link.statistics = Some(Statistics {
                rx_errors: Some(0),
                rx_crc_errors: Some(0),
                tx_errors: Some(0),
                carrier_changes: Some(card.map_or(0, |card| card.carrier_changes)),
            });
            if let Some(probes) = &self.simulator.probes {
                probes.add_test_address(self.node, link);
            }
        }
        links
    }

    /// Returns the bonds. Without any, the kernel's module is not loaded.
    pub(super) fn bonds(&self) -> Result<Option<Vec<Bond>>> {
        let mut bonds = self.machine.network.state.bonds.clone();
        for bond in &mut bonds {
            bond.arp_polling_ms.get_or_insert(0);
            for port in &mut bond.slaves {
                let card = self.machine.card_named(port.name.as_str());
                port.failures = card.map(|card| card.carrier_changes.div_ceil(2));
            }
            if bond.lacp.is_some() {
                self.negotiate(bond)?;
            }
        }
        Ok(Some(bonds).filter(|bonds| !bonds.is_empty()))
    }

    /// Adds the state of LACP. The ports that have the same partner as the first form the active
    /// aggregator.
    fn negotiate(&self, bond: &mut Bond) -> Result<()> {
        let partner = bond.slaves.iter().find_map(|port| self.partner_of(port));
        bond.partner_mac = Some(partner.unwrap_or(NO_PARTNER).parse()?);
        if let Some(lacp) = &mut bond.lacp {
            lacp.active_aggregator = Some(1);
        }

        for (index, port) in (0..).zip(&mut bond.slaves) {
            let own = self.partner_of(port);
            let card = self.machine.card_named(port.name.as_str());
            let is_active = own == partner && (own.is_some() || index == 0);
            let (churn, state) = match own {
                Some(_) => (Churn::None, LACP_PASSING),
                None if card.is_some_and(|card| card.is_churned.value) => {
                    (Churn::Churned, LACP_DEFAULTED)
                }
                None => (Churn::Monitoring, LACP_DEFAULTED),
            };

            port.aggregator_id = Some(if is_active { 1 } else { index + 2 });
            port.partner_mac = Some(own.unwrap_or(NO_PARTNER).parse()?);
            port.actor_churn = Some(churn.clone());
            port.partner_churn = Some(churn);
            port.actor_port_state = Some(state);
            port.partner_port_state = own.map(|_| LACP_PASSING);
        }
        Ok(())
    }

    fn partner_of(&self, port: &BondPort) -> Option<&str> {
        let card = self.machine.card_named(port.name.as_str())?;
        let (far_end, _) = self.simulator.fabric.far_end(card)?;
        card.has_partner.value.then_some(&far_end.lacp_system)
    }

    pub(super) fn bridges(&self) -> Result<Vec<Bridge>> {
        let mut bridges = self.machine.network.state.bridges.clone();
        for bridge in &mut bridges {
            // A bridge that ignores tags counts all frames together.
            let is_aware = bridge.vlan_filtering == Some(true);
            let mut seen = Vec::new();
            for port in &bridge.ports {
                let vlan_of = |tag: Tag| is_aware.then_some(tag.unwrap_or(1));
                seen.extend(self.learnt(port.name.as_str(), vlan_of)?);
            }
            bridge.seen = Some(seen);
        }
        Ok(bridges)
    }

    pub(super) fn ovs(&self) -> Result<Option<Ovs>> {
        let Some(mut ovs) = self.machine.network.state.ovs.clone() else {
            return Ok(None);
        };

        for port in ovs.bridges.iter().flat_map(|bridge| &bridge.ports) {
            for name in port.interfaces.iter().flat_map(|interface| &interface.name) {
                ovs.seen.extend(self.learnt(name, |tag| tag.or(port.tag))?);
            }
        }
        Ok(Some(ovs))
    }

    /// Returns the addresses that were learnt on a port, by the VLAN that their frames enter.
    fn learnt(&self, port: &str, vlan_of: impl Fn(Tag) -> Tag) -> Result<Vec<LearntAddresses>> {
        let mut vlans: BTreeMap<Tag, (u32, Silence)> = BTreeMap::new();
        for ((name, tag), row) in &self.machine.learnt.rows {
            if name == port {
                let (addresses, silence) = vlans.entry(vlan_of(*tag)).or_insert((0, row.silence));
                *addresses += row.addresses;
                *silence = row.silence.min(*silence);
            }
        }

        let mut rows = Vec::new();
        for (vlan, (addresses, silence)) in vlans {
            rows.push(LearntAddresses {
                port: IfaceName::new(port)?,
                vlan: vlan.map(|id| VlanId::new(id.into())).transpose()?,
                addresses,
                silence,
                stations: Default::default(),
            });
        }
        Ok(rows)
    }

    /// Only the traffic of busy guests is simulated, so the agents of a site without any do not count.
    pub(super) fn guest_ports(&self) -> Result<GuestPorts> {
        let mut ports = Vec::new();
        for guest in self
            .simulator
            .ha
            .guests_on(self.node)
            .filter(|guest| guest.is_running && !guest.group.bridge.is_empty())
        {
            let prefix = if guest.group.vm { "tap" } else { "veth" };
            ports.push(GuestPort {
                guest: guest.id.try_into()?,
                name: IfaceName::new(format!("{prefix}{}i0", guest.id))?,
                bridge: IfaceName::new(&guest.group.bridge)?,
                vlan: guest
                    .group
                    .tag
                    .map(|tag| VlanId::new(tag.into()))
                    .transpose()?,
                attachment: Attachment::Attached,
                answers: match self.simulator.paths.talks.get(&guest.id) {
                    Some((_, noticed)) if noticed.value => Answers::Steady,
                    Some(_) => Answers::Missing,
                    None => Answers::Idle,
                },
            });
        }
        let is_counted = self.site.guests.values().any(|group| group.busy);
        Ok(GuestPorts { is_counted, ports })
    }

    /// Returns counts that sum up to the cards' answers. Who hears whom is left to the trials.
    pub(super) fn guest_traffic(&self) -> Result<GuestTraffic> {
        let mut traffic = GuestTraffic::default();
        for port in self.guest_ports()?.ports {
            let round = Counts {
                questions: u32::from(port.answers != Answers::Idle),
                answers: u32::from(port.answers.arrive()),
                ..Counts::default()
            };
            let card = CardTraffic {
                rounds: vec![round; MAX_ROUNDS],
                ..CardTraffic::default()
            };
            traffic.cards.insert(port.name, card);
        }
        Ok(traffic)
    }

    pub(super) fn interfaces(&self) -> Interfaces {
        Interfaces {
            current: Some(self.machine.network.file.clone()),
            pending: None,
        }
    }

    pub(super) fn routes(&self) -> Result<Routes> {
        let network = &self.machine.network;
        let mut by_hop: BTreeMap<Option<&NextHop>, Vec<IpAddr>> = BTreeMap::new();
        let mut neighbours = BTreeMap::new();
        for destination in self.destinations()? {
            let hop = network.next_hop(destination);
            by_hop.entry(hop).or_default().push(destination);
            if let Some(hop) = hop {
                neighbours.insert(hop.gateway.unwrap_or(destination), &hop.interface);
            }
        }
        for hop in network
            .state
            .routes
            .table
            .iter()
            .flat_map(|route| &route.next_hops)
        {
            neighbours.extend(hop.gateway.map(|gateway| (gateway, &hop.interface)));
        }

        let mut routes = Routes {
            table: network.state.routes.table.clone(),
            names: self.ring_names()?,
            collector: Some(self.simulator.files.collector),
            forwards: Some(network.is_router()),
            ..Routes::default()
        };
        for (hop, destinations) in by_hop {
            let next_hop = hop.cloned();
            routes.lookups.push(Lookup {
                destinations,
                next_hop,
            });
        }
        for (address, interface) in neighbours {
            routes.neighbours.extend(self.neighbour(address, interface));
        }
        Ok(routes)
    }

    /// Returns the addresses whose routes an agent looks up.
    fn destinations(&self) -> Result<BTreeSet<IpAddr>> {
        let mut destinations = self.simulator.files.servers.clone();
        if let Some(gateway) = &self.site.gateway {
            destinations.remove(&gateway.parse()?);
        }
        let patterns = self.site.rings.iter().chain(&self.site.ceph);
        for pattern in patterns.chain([&self.site.address]) {
            for peer in self.peers() {
                destinations.insert(self.address(pattern, peer)?);
            }
        }
        Ok(destinations)
    }

    pub(super) fn ring_names(&self) -> Result<BTreeMap<String, IpAddr>> {
        let mut names = BTreeMap::new();
        if !self.site.ring_names {
            return Ok(names);
        }
        for (link, ring) in self.site.rings.iter().enumerate() {
            for node in self.site.nodes() {
                names.insert(node.ring_name(link), self.address(ring, node)?);
            }
        }
        Ok(names)
    }

    fn neighbour(&self, address: IpAddr, interface: &IfaceName) -> Option<NeighbourEntry> {
        let simulator = self.simulator;
        let mac = match simulator.paths.owners.get(&address)? {
            Station::Node(peer) => {
                let machine = simulator.machines.get(peer)?;
                let back = machine
                    .network
                    .next_hop(simulator.source_address(self.node, address)?);
                machine.mac_of(back?.interface.as_str())
            }
            Station::Host(name, _) => {
                let number = self.site.hosts.keys().position(|host| host == name)?;
                format!("52:54:00:00:00:{number:02x}").parse().ok()
            }
            Station::Guest(id) => {
                let guest = simulator.ha.guests().find(|guest| guest.id == *id)?;
                guest.mac_address().parse().ok()
            }
        };
        Some(NeighbourEntry {
            address,
            interface: interface.clone(),
            mac,
            has_failed: self.misses(address),
            rivals: Vec::new(),
            bridge_port: self.bridge_port_towards(address, interface),
        })
    }

    /// Returns the port on which a bridge has learnt a neighbour, if it has only one uplink.
    fn bridge_port_towards(&self, address: IpAddr, interface: &IfaceName) -> Option<IfaceName> {
        let bridge = self.machine.network.bridge(interface.as_str())?;
        let owner = self.simulator.paths.owners.get(&address)?;
        match bridge.ports.as_slice() {
            [uplink] if !self.simulator.is_on(owner, self.node) => Some(uplink.name.clone()),
            _ => None,
        }
    }

    /// Returns the LLDP neighbours, unless the site has no lldpd.
    pub(super) fn lldp(&self) -> Result<Option<Vec<Neighbour>>> {
        let mut neighbours = Vec::new();
        for card in self.machine.cards.values().filter(|card| card.has_carrier) {
            neighbours.extend(self.switch_neighbour(card)?);
            if let Some(peer) = self.site.peer_of(&card.plugged_into)
                && card.hears_lldp.value
            {
                let mut cards = self.simulator.machine(peer.node)?.cards.values();
                neighbours.push(Neighbour {
                    interface: Some(IfaceName::new(&card.name)?),
                    chassis: Chassis {
                        id: cards.next().map(|card| card.mac.clone()),
                        name: Some(peer.node.to_string()),
                        is_switch: false,
                    },
                    port: Some(peer.card),
                    vlans: Vec::new(),
                });
            }
        }
        Ok(self.site.lldp.then_some(neighbours))
    }

    fn switch_neighbour(&self, card: &Card) -> Result<Option<Neighbour>> {
        let far_end = self.simulator.fabric.far_end(card);
        let Some((port, switch)) = far_end.filter(|_| card.hears_lldp.value) else {
            return Ok(None);
        };
        if self.site.without_lldp.contains(&port.switch) {
            return Ok(None);
        }

        // A trunk announces its VLANs, with the untagged one.
        let mut vlans = Vec::new();
        if !port.vlans.is_empty() {
            for id in [port.access.unwrap_or(1)].iter().chain(&port.vlans) {
                vlans.push(VlanId::new((*id).into())?);
            }
        }
        Ok(Some(Neighbour {
            interface: Some(IfaceName::new(&card.name)?),
            chassis: Chassis {
                id: Some(switch.chassis.clone()),
                name: Some(port.switch.clone()),
                is_switch: true,
            },
            port: Some(port.label.clone()),
            vlans,
        }))
    }

    /// Returns the results of echo tests: with the next peers in each network, and with storage servers.
    pub(super) fn tests(&self) -> Result<NetworkTests> {
        if let Some(probes) = &self.simulator.probes {
            return Ok(NetworkTests {
                echoes: probes.echoes(self.node, self.simulator.now_ms())?,
                ..NetworkTests::default()
            });
        }

        let mut peers = Vec::from_iter(self.peers());
        peers.rotate_left(self.node.0 - 1);

        let mut echoes = BTreeMap::new();
        for own in self.machine.network.addresses() {
            let mut partners = Vec::new();
            for peer in &peers {
                let addresses = self.simulator.machine(*peer)?.network.addresses();
                let near = addresses.iter().find(|other| own.contains(&other.addr()));
                partners.extend(near.map(|near| (*peer, near.addr())));
            }

            for (peer, destination) in partners.into_iter().take(ECHO_PARTNERS) {
                let source = self.simulator.source_address(self.node, destination);
                let source = source.unwrap_or(own.addr());
                let echo = self.echo(Some(node_name(peer)?), source, destination);
                echoes.insert((Some(peer), destination), echo);
            }
        }

        for storage in self.simulator.site.storages.values() {
            if let Ok(server) = storage.server.parse()
                && let Some(source) = self.simulator.source_address(self.node, server)
                && source != server
            {
                echoes.insert((None, server), self.echo(None, source, server));
            }
        }
        Ok(NetworkTests {
            echoes: echoes.into_values().collect(),
            ..NetworkTests::default()
        })
    }

    fn echo(&self, peer: Option<NodeName>, source: IpAddr, destination: IpAddr) -> Echo {
        let mut echo = Echo::new(
            peer,
            source,
            destination,
            self.machine.network.mtu_towards(destination),
        );
        let passing = self.simulator.paths.noticed_bytes(self.node, destination);
        let Some(passing) = passing.filter(|bytes| *bytes > 0) else {
            echo.delivery = Some(Delivery::Lost);
            return echo;
        };

        echo.delivery = Some(match passing < echo.bytes {
            true => Delivery::SmallOnly,
            false => Delivery::Passed,
        });
        echo.largest_bytes = Some(passing.min(echo.bytes));
        echo.loss_permille = Some(0);
        echo.latency_us = Some(ECHO_LATENCY_US);
        echo
    }
}

impl Machine {
    /// Returns an interface's hardware address. A virtual one has that of the first card below it.
    fn mac_of(&self, name: &str) -> Option<HardwareAddress> {
        if let Some(card) = self.card_named(name) {
            return card.mac.parse().ok();
        }
        let link = self.network.link(name)?;
        let mut links = self.network.state.links.iter();
        let port = links.find(|port| port.master.as_ref() == Some(&link.name));
        let lower = port.map(|port| &port.name).or(link.link.as_ref())?;
        self.mac_of(lower.as_str())
    }
}

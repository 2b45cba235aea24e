//! A node's interfaces and routes: what its files configure on its cards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result};
use facts::name::{IfaceName, VlanId};
use facts::network::bond::{Bond, BondMode, Duplex, LacpRate};
use facts::network::bridge::{Bridge, VlanRange};
use facts::network::interfaces::Configuration;
use facts::network::link::{Address, Link, OperState};
use facts::network::planned::{self, Planned, Running};
use facts::network::routes::{NextHop, Route, RouteOrigin, Routes};
use facts::parse::interfaces;
use ipnet::IpNet;

use super::Simulator;
use super::machine::Card;
use crate::description::{Edits, Node, Port, Site};

const INCLUDED: &str = "/etc/network/interfaces.d/";
const FRR_CONF: &str = "/etc/frr/frr.conf";
/// `facts::network::planned` predicts a change, so a boot is a change from this file.
const BEFORE_BOOT: &str = "auto unconfigured\niface unconfigured\n bridge-ports none\n";

#[derive(Debug, Clone)]
pub(super) struct Network {
    /// The edits that the interfaces file has had, and the parsed result.
    pub(super) edits: Edits,
    pub(super) file: Configuration,
    /// The configuration that is in effect. Commands change it, but not the file.
    pub(super) applied: Configuration,
    pub(super) removed_vlans: Vec<(String, RangeInclusive<u16>)>,
    /// Interfaces that no file describes.
    pub(super) extra_links: BTreeMap<String, Link>,
    pub(super) extra_routes: Vec<Route>,
    /// The address that OpenFabric announces, if the node runs it.
    fabric_address: Option<IpAddr>,
    /// The BGP neighbours, which are the far ends of EVPN tunnels.
    pub(super) evpn_peers: Vec<IpAddr>,
    pub(super) state: Planned,
}

impl Network {
    pub(super) fn new(site: &Site, node: Node) -> Result<Self> {
        let file = parse_files(site, node, &[])?;
        let frr_conf = site.file(FRR_CONF, node, &[]);
        let mut words = frr_conf.split_whitespace();
        let fabric_address = words.find_map(|word| word.parse::<IpNet>().ok());

        let mut evpn_peers = Vec::new();
        for line in frr_conf.lines() {
            if let ["neighbor", peer, ..] = *Vec::from_iter(line.split_whitespace()) {
                evpn_peers.extend(peer.parse::<IpAddr>().ok());
            }
        }

        Ok(Self {
            evpn_peers,
            edits: Edits::new(),
            applied: file.clone(),
            file,
            removed_vlans: Vec::new(),
            extra_links: BTreeMap::new(),
            extra_routes: Vec::new(),
            fabric_address: fabric_address.map(|network| network.addr()),
            state: Planned {
                links: Vec::new(),
                bonds: Vec::new(),
                bridges: Vec::new(),
                ovs: None,
                routes: Routes::default(),
                missing_ports: Vec::new(),
                risky_options: Vec::new(),
            },
        })
    }

    /// Undoes all that the file does not describe.
    pub(super) fn reload(&mut self) {
        self.applied = self.file.clone();
        self.removed_vlans.clear();
        self.extra_links.clear();
        self.extra_routes.clear();
    }

    pub(super) fn link(&self, name: &str) -> Option<&Link> {
        let mut links = self.state.links.iter();
        links.find(|link| link.name.as_str() == name)
    }

    pub(super) fn bond(&self, name: &str) -> Option<&Bond> {
        let mut bonds = self.state.bonds.iter();
        bonds.find(|bond| bond.name.as_str() == name)
    }

    pub(super) fn bridge(&self, name: &str) -> Option<&Bridge> {
        let mut bridges = self.state.bridges.iter();
        bridges.find(|bridge| bridge.name.as_ref().map(IfaceName::as_str) == Some(name))
    }

    pub(super) fn has_fast_lacp(&self, card: &str) -> bool {
        let master = self.link(card).and_then(|link| link.master.as_ref());
        let lacp = master.and_then(|master| self.bond(master.as_str())?.lacp.as_ref());
        lacp.is_some_and(|lacp| lacp.rate == Some(LacpRate::Fast))
    }

    /// Returns the node's addresses with their prefix lengths.
    pub(super) fn addresses(&self) -> Vec<IpNet> {
        let mut addresses = Vec::new();
        for link in &self.state.links {
            for address in link.addresses.iter().flatten() {
                let prefix_len = address.prefix_len.unwrap_or_default();
                if !address.address.is_loopback() {
                    addresses.extend(IpNet::new(address.address, prefix_len));
                }
            }
        }
        addresses
    }

    /// Returns the kernel's choice for a destination. Like the kernel, it ignores the carrier.
    pub(super) fn next_hop(&self, destination: IpAddr) -> Option<&NextHop> {
        let routes = self.state.routes.table.iter();
        let routes = routes.filter(|route| route.destination.contains(&destination));
        let best = routes.min_by_key(|route| (!route.destination.prefix_len(), route.metric))?;
        best.next_hops.first()
    }

    /// Returns the MTU of the interface through which the node sends to an address.
    pub(super) fn mtu_towards(&self, address: IpAddr) -> u32 {
        let hop = self.next_hop(address);
        let link = hop.and_then(|hop| self.link(hop.interface.as_str()));
        link.and_then(|link| link.mtu_bytes).unwrap_or(1_500)
    }

    /// Returns the far ends of all tunnels.
    pub(super) fn tunnel_ends(&self) -> impl Iterator<Item = IpAddr> {
        let stanzas = self.applied.interfaces.iter();
        let ends = stanzas.flat_map(|stanza| &stanza.tunnel_peers);
        ends.chain(&self.evpn_peers).copied()
    }

    /// Whether a bond sends the packets of one connection over all its ports.
    pub(super) fn alternates_ports(&self) -> bool {
        let mut bonds = self.state.bonds.iter();
        bonds.any(|bond| bond.mode == Some(BondMode::BalanceRr))
    }

    pub(super) fn is_router(&self) -> bool {
        self.fabric_address.is_some()
    }

    /// Builds the interfaces and routes on the cards as they are now.
    fn build(&mut self, cards: &BTreeMap<String, Card>) -> Result<()> {
        let mut applied = self.applied.clone();
        for card in cards.values().filter(|card| card.is_left_out) {
            remove_port(&mut applied, &card.name);
        }

        let mut hardware = Vec::new();
        for card in cards.values() {
            hardware.push(card_link(card)?);
        }
        hardware.push(Link {
            kind: Some("bridge".to_owned()),
            ..plain_link("unconfigured", true)?
        });
        let running = Running {
            links: &hardware,
            bonds: &[],
            bridges: &[],
            ovs: None,
            routes: None,
        };
        let before = interfaces::parse("interfaces", BEFORE_BOOT)?.value;
        let state = planned::plan(&applied, &before, &running);
        let mut state = state.context("the effect of the interfaces file cannot be predicted")?;

        state.links.retain(|link| link.name.as_str() != "lo");
        state.links.extend(self.extra_links.values().cloned());
        state.links.push(self.loopback()?);
        state.routes.table.extend(self.extra_routes.iter().cloned());
        for (port, vlans) in &self.removed_vlans {
            remove_vlans(&mut state.bridges, port, vlans)?;
        }
        for bond in &mut state.bonds {
            self.keep_active_port(bond);
        }
        self.state = state;
        Ok(())
    }

    fn loopback(&self) -> Result<Link> {
        let mut addresses = vec![Address {
            scope: Some("host".to_owned()),
            ..address("127.0.0.1/8".parse()?)
        }];
        addresses.extend(self.fabric_address.map(IpNet::from).map(address));

        let stanzas = self.applied.interfaces.iter();
        for stanza in stanzas.filter(|stanza| stanza.name == "lo") {
            addresses.extend(stanza.addresses.iter().map(|own| address((*own).into())));
        }
        Ok(Link {
            operstate: Some(OperState::Unknown),
            mtu_bytes: Some(65_536),
            link_type: Some("loopback".to_owned()),
            addresses: Some(addresses),
            ..plain_link("lo", true)?
        })
    }

    /// Without a primary port, a bond stays on the port that it has failed over to.
    fn keep_active_port(&self, bond: &mut Bond) {
        let name = bond.name.as_str();
        let mut stanzas = self.applied.interfaces.iter();
        let details = stanzas.find(|stanza| stanza.name == name);
        let details = details.and_then(|stanza| stanza.details.as_ref());
        if details.is_some_and(|details| details.bond_primary.is_some())
            || bond.mode == Some(BondMode::Ieee8023ad)
        {
            return;
        }

        let before = self.bond(name).and_then(|bond| bond.active_slave.as_ref());
        let mut ports = bond.slaves.iter();
        if ports.any(|port| port.is_up() && Some(&port.name) == before) {
            bond.active_slave = before.cloned();
        }
    }
}

impl Simulator {
    pub(super) fn update_networks(&mut self) -> Result<()> {
        for (node, machine) in &mut self.machines {
            let built = machine.network.build(&machine.cards);
            built.with_context(|| format!("cannot build the network of {node}"))?;
        }
        for node in self.site.nodes() {
            let routes = self.fabric_routes(node)?;
            let state = &mut self.machine_mut(node)?.network.state;
            state.routes.table.extend(routes);
        }
        Ok(())
    }

    /// Returns the shortest routes that OpenFabric finds over the cables of a mesh.
    fn fabric_routes(&self, start: Node) -> Result<Vec<Route>> {
        let mut routes = Vec::new();
        let mut reached = BTreeSet::from([start]);
        let mut queue = VecDeque::from([(start, None::<NextHop>)]);
        while let Some((node, first_hop)) = queue.pop_front() {
            for (name, card) in &self.machine(node)?.cards {
                let port = Port {
                    node,
                    card: name.clone(),
                };
                let is_adjacent = card.has_carrier && !card.misses_hellos.value;
                let Some(peer) = self.site.peer_of(&port).filter(|_| is_adjacent) else {
                    continue;
                };
                let router = self.machine(peer.node)?;
                let Some(address) = router.network.fabric_address else {
                    continue;
                };
                if !router.is_up() || !reached.insert(peer.node) {
                    continue;
                }

                let hop = first_hop.clone().unwrap_or(NextHop {
                    interface: IfaceName::new(&card.name)?,
                    gateway: Some(address),
                });
                routes.push(Route {
                    destination: address.into(),
                    metric: 20,
                    origin: RouteOrigin::Daemon,
                    next_hops: vec![hop.clone()],
                });
                queue.push_back((peer.node, Some(hop)));
            }
        }
        Ok(routes)
    }
}

/// Parses a node's interfaces file after these edits, and the files that it includes.
pub(super) fn parse_files(
    site: &Site,
    node: Node,
    edits: &[(String, String)],
) -> Result<Configuration> {
    let mut configuration = Configuration::default();
    for path in site.files.keys() {
        if path == Site::INTERFACES || path.starts_with(INCLUDED) {
            let text = site.file(path, node, edits);
            interfaces::parse_onto(&mut configuration, path.trim_start_matches('/'), &text)?;
        }
    }
    Ok(configuration)
}

/// Takes an interface out of its bond or bridge.
pub(super) fn remove_port(configuration: &mut Configuration, name: &str) {
    for stanza in &mut configuration.interfaces {
        if let Some(bond) = &mut stanza.bond {
            bond.slaves.retain(|port| port != name);
        }
        if let Some(bridge) = &mut stanza.bridge {
            bridge.ports.retain(|port| port != name);
        }
    }
}

fn remove_vlans(bridges: &mut [Bridge], name: &str, removed: &RangeInclusive<u16>) -> Result<()> {
    let ports = bridges.iter_mut().flat_map(|bridge| &mut bridge.ports);
    for port in ports.filter(|port| port.name.as_str() == name) {
        let mut kept = Vec::new();
        for range in port.vlans.iter().flatten() {
            for id in (range.first.get()..=range.last.get()).filter(|id| !removed.contains(id)) {
                let id = VlanId::new(id.into())?;
                let single = VlanRange {
                    first: id,
                    last: id,
                    ..*range
                };
                single.join(&mut kept);
            }
        }
        port.vlans = Some(kept);
    }
    Ok(())
}

fn card_link(card: &Card) -> Result<Link> {
    Ok(Link {
        mac: Some(card.mac.parse()?),
        speed_mbps: card.has_carrier.then_some(card.mbps),
        duplex: card.has_carrier.then_some(Duplex::Full),
        driver: Some("ixgbe".to_owned()),
        ..plain_link(&card.name, card.has_carrier)?
    })
}

pub(super) fn plain_link(name: &str, has_carrier: bool) -> Result<Link> {
    Ok(Link {
        admin_up: Some(true),
        carrier: Some(has_carrier),
        operstate: Some(match has_carrier {
            true => OperState::Up,
            false => OperState::Down,
        }),
        mtu_bytes: Some(1_500),
        link_type: Some("ether".to_owned()),
        addresses: Some(Vec::new()),
        ..Link::named(IfaceName::new(name)?)
    })
}

pub(super) fn address(own: IpNet) -> Address {
    Address {
        address: own.addr(),
        prefix_len: Some(own.prefix_len()),
        peer: None,
        scope: Some("global".to_owned()),
    }
}

pub(super) fn set_mtu(configuration: &mut Configuration, name: &str, bytes: u32) -> Result<()> {
    let mut stanzas = configuration.interfaces.iter_mut();
    let stanza = stanzas.find(|stanza| stanza.name == name);
    stanza.context("the interface has no stanza")?.mtu_bytes = Some(bytes);
    Ok(())
}

//! The defects of cables, ports and switches, and the traffic that they harm.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};

use super::Simulator;
use super::frames::{Filter, Passage, Station};
use super::paths::Router;
use crate::description::{Node, Port, Site};

/// A piece of the network that can have a defect. It is formatted as a story names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// The cable of a card, in both directions.
    Cable(Port),
    /// The switch port of a card. Unless it is dead, it harms only the frames to the node.
    Port(Port),
    Switch(String),
    /// The cable between two switches.
    SwitchLink(String, String),
    /// All cables of a host outside the cluster.
    Host(String),
}

/// What is wrong with a [`Part`]. It is formatted as a story names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// Its links are down.
    Dead,
    /// It keeps its links and passes nothing.
    Mute,
    /// It loses this percentage of the frames.
    Lossy(u32),
    /// It drops the packets that have more bytes than this.
    TooSmall(u32),
}

/// Traffic that is in use, between an address and a node or one of its running guests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need {
    pub node: Node,
    pub guest: Option<usize>,
    pub address: IpAddr,
}

impl Part {
    /// Returns the cards whose cables belong to the part or end in it.
    pub fn ports(&self, site: &Site) -> Vec<Port> {
        match self {
            Self::Cable(port) | Self::Port(port) => {
                Vec::from_iter([port.clone()].into_iter().chain(site.peer_of(port)))
            }
            Self::Switch(name) => site.ports_of(name),
            Self::SwitchLink(..) | Self::Host(_) => Vec::new(),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cable(port) => write!(f, "cable {port}"),
            Self::Port(port) => write!(f, "port {port}"),
            Self::Switch(name) => write!(f, "switch {name}"),
            Self::SwitchLink(one, other) => write!(f, "link {one}/{other}"),
            Self::Host(name) => write!(f, "host {name}"),
        }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dead => f.write_str("is dead"),
            Self::Mute => f.write_str("is mute"),
            Self::Lossy(percent) => write!(f, "loses {percent} %"),
            Self::TooSmall(bytes) => write!(f, "drops frames over {bytes}"),
        }
    }
}

impl Filter {
    fn of(defect: Option<Defect>) -> Self {
        let mut filter = Self::OPEN;
        match defect {
            None => {}
            Some(Defect::Dead | Defect::Mute) => filter.loss_percent = 100,
            Some(Defect::Lossy(percent)) => filter.loss_percent = percent,
            Some(Defect::TooSmall(bytes)) => filter.max_bytes = bytes,
        }
        filter
    }
}

impl Simulator {
    /// Plays an event of a story if it is a defect or a repair, and returns whether it is.
    pub(super) fn play_defect(&mut self, words: &[&str]) -> Result<bool> {
        let [kind, name, ref event @ ..] = *words else {
            return Ok(false);
        };
        let defect = match *event {
            ["is", "dead"] => Some(Defect::Dead),
            ["is", "mute"] => Some(Defect::Mute),
            ["loses", percent, "%"] => Some(Defect::Lossy(percent.parse()?)),
            ["drops", "frames", "over", bytes] => Some(Defect::TooSmall(bytes.parse()?)),
            ["is", "repaired"] => None,
            _ => return Ok(false),
        };
        let parts = match (kind, name.split_once('/')) {
            ("cable", _) => Vec::from_iter(self.parse_ports(name)?.into_iter().map(Part::Cable)),
            ("port", _) => Vec::from_iter(self.parse_ports(name)?.into_iter().map(Part::Port)),
            ("switch", _) => vec![Part::Switch(name.to_owned())],
            ("link", Some((one, other))) => vec![Part::SwitchLink(one.into(), other.into())],
            ("host", _) => vec![Part::Host(name.to_owned())],
            _ => return Ok(false),
        };

        // Only counted packets show a loss.
        if matches!(defect, Some(Defect::Lossy(_))) && self.probes.is_none() {
            self.count_packets(0)?;
        }
        for part in parts {
            self.set_defect(&part, defect)?;
        }
        Ok(true)
    }

    /// Replaces the defect of a part. `None` repairs it.
    fn set_defect(&mut self, part: &Part, defect: Option<Defect>) -> Result<()> {
        let filter = Filter::of(defect);
        let is_dead = defect == Some(Defect::Dead);
        match part {
            Part::Cable(_) => {
                for port in part.ports(&self.site) {
                    let card = self.card(&port)?;
                    (card.has_cable, card.cable) = (!is_dead, filter);
                }
            }
            Part::Port(port) => {
                let far_end = self.switch_port(port)?;
                (far_end.is_dead, far_end.egress) = (is_dead, filter);
            }
            Part::Switch(name) => {
                let switch = self.switch(name)?;
                switch.has_power = !is_dead;
                switch.hangs = defect == Some(Defect::Mute);
                switch.filter = filter;
            }
            Part::SwitchLink(one, other) => {
                let link = self.fabric.links.get_mut(&(one.clone(), other.clone()));
                *link.with_context(|| format!("the site has no {part}"))? = filter;
            }
            Part::Host(name) => {
                ensure!(self.site.hosts.contains_key(name), "the site has no {part}");
                self.fabric.host_cables.insert(name.clone(), filter);
            }
        }
        Ok(())
    }

    /// Returns the needs that a defect would touch now, before bonds and routers react to it.
    ///
    /// A need is touched if it loses frames, or only smaller ones pass. A dead part also touches the
    /// needs for which it is the standby port of a bond.
    pub fn needs_touched_by(&self, part: &Part, defect: Defect) -> Result<BTreeSet<Need>> {
        let mut broken = self.clone();
        if defect == Defect::Dead {
            // A loss marks the frames that pass, and does not divert them.
            let marker = Some(Defect::Lossy(50));
            broken.set_defect(part, marker)?;
            for port in part.ports(&self.site) {
                for sibling in self.ports_in_bond_of(&port) {
                    broken.set_defect(&Part::Cable(sibling), marker)?;
                }
            }
        } else {
            broken.set_defect(part, Some(defect))?;
        }

        let after = broken.needs()?;
        let mut touched = BTreeSet::new();
        for (key @ (need, _), before) in self.needs()? {
            let passage = after.get(&key);
            if passage.is_none_or(|passage| passage.is_worse_than(before)) {
                touched.insert(need);
            }
        }
        Ok(touched)
    }

    /// Returns the needs that worked before, and now lose all frames or the large ones. The traffic
    /// from and to the `absent` node does not count, nor does a network that only corosync uses.
    pub fn needs_lost_since(&self, before: &Self, absent: Option<Node>) -> Result<BTreeSet<Need>> {
        let (owners, now) = (before.owners(), self.needs()?);
        let site = &self.site;
        let mut of_corosync = BTreeSet::new();
        for ring in &site.rings {
            if site
                .ceph
                .iter()
                .chain(&site.migration)
                .chain([&site.address])
                .all(|other| other != ring)
            {
                for node in site.nodes() {
                    of_corosync.insert(site.fill(ring, node).parse::<IpAddr>()?);
                }
            }
        }

        let mut lost = BTreeSet::new();
        for (key @ (need, _), earlier) in before.needs()? {
            let is_of_absent = absent.is_some_and(|node| {
                need.node == node || owners.get(&need.address) == Some(&Station::Node(node))
            });
            if !is_of_absent
                && !of_corosync.contains(&need.address)
                && now
                    .get(&key)
                    .is_none_or(|passage| passage.bytes < earlier.bytes)
            {
                lost.insert(need);
            }
        }
        Ok(lost)
    }

    fn ports_in_bond_of(&self, port: &Port) -> Vec<Port> {
        let own = self.site.cards.get(&port.card);
        let Some(bond) = own.and_then(|card| card.bond.as_ref()) else {
            return Vec::new();
        };

        let mut ports = Vec::new();
        for (other, card) in self.site.ports() {
            if other.node == port.node && card.bond.as_ref() == Some(bond) {
                ports.push(other);
            }
        }
        ports
    }

    /// Returns what arrives of each flow of each need, unless that is nothing.
    fn needs(&self) -> Result<BTreeMap<(Need, usize), Passage>> {
        let mut router = Router::new(self);
        let mut needs = BTreeMap::new();
        for node in self.site.nodes() {
            for address in self.needed_addresses(node)? {
                let guest = None;
                let need = Need {
                    node,
                    guest,
                    address,
                };
                let mut flows = Vec::from(router.flows(node, address));

                // A server sends full-size frames too.
                let mtu = self.machine(node)?.network.mtu_towards(address);
                let back = router.arrival(address, &Station::Node(node), node.0);
                flows.push(back.map(|passage| passage.at_most(mtu)));

                for (flow, passage) in flows.into_iter().enumerate() {
                    needs.extend(passage.map(|passage| ((need, flow), passage)));
                }
            }
        }

        for guest in self.ha.guests() {
            let Some(gateway) = &guest.group.gateway else {
                continue;
            };
            let need = Need {
                node: guest.node,
                guest: Some(guest.id),
                address: gateway.parse()?,
            };
            let station = Station::Guest(guest.id);
            if let Some(passage) = router.arrival(need.address, &station, guest.id) {
                needs.insert((need, 0), passage.at_most(guest.group.mtu.unwrap_or(1_500)));
            }
        }
        Ok(needs)
    }

    /// Returns the addresses of the peers and servers that a node needs. It can do without backups.
    fn needed_addresses(&self, node: Node) -> Result<BTreeSet<IpAddr>> {
        let site = &self.site;
        let mut addresses = self.files.servers.clone();
        for storage in site.storages.values().filter(|storage| storage.backup) {
            addresses.remove(&storage.server.parse()?);
        }

        let patterns = site.rings.iter().chain(&site.ceph).chain(&site.migration);
        for pattern in patterns.chain([&site.address]) {
            for peer in site.nodes() {
                addresses.insert(site.fill(pattern, peer).parse()?);
            }
        }
        addresses.extend(self.machine(node)?.network.tunnel_ends());
        Ok(addresses)
    }
}

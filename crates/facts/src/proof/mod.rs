//! Proof that a port carries a VLAN. No node can read the settings of its switch port, so only frames
//! that arrive there show it.
//!
//! Only frames from a cable or a tunnel count. A guest cannot prove a VLAN on its own node.

pub mod endpoints;
mod guests;
pub mod last_working;

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};

use crate::name::{IfaceName, VlanId};
use crate::network::active_tests::{Delivery, NetworkTests};
use crate::network::bond::{Bond, BondMode};
use crate::network::bridge::{Bridge, LearntAddresses, Silence, Stations};
use crate::network::link::Link;
use crate::network::lldp::{Neighbour, chassis_on};
use crate::network::ovs::{Ovs, OvsBondMode};
use crate::network::port_proof::{Cable, PortProof};
use crate::network::routes::Routes;
use crate::proof::last_working::{has_quorum, own_mac};
use crate::report::{Facts, NodeReport};
use crate::system::boot::Boot;
use crate::system::power::{Power, PowerState};

const MAX_PORTS: usize = 64;
/// The maximum number of VLAN interfaces on top of each other.
const MAX_TAGS: usize = 4;

/// How long a port of an active-backup bond must be active before traffic counts as its own. By then
/// a bridge has forgotten the addresses that it learnt through the other port.
pub const TAKEOVER: SignedDuration = SignedDuration::from_secs(330);

/// A port or a tunnel, and a VLAN tag on its cable.
pub type PortVlan<'a> = (&'a IfaceName, Option<VlanId>);

/// What the bridges have learnt in one VLAN on one port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traffic {
    pub addresses: u32,
    pub silence: Silence,
    pub stations: Stations,
}

impl Traffic {
    /// Adds another view of the same VLAN.
    pub fn merge(&mut self, other: &Self) {
        self.addresses = self.addresses.max(other.addresses);
        self.silence = self.silence.min(other.silence);
        self.stations.merge(&other.stations);
    }
}

/// The readings of one node that proof comes from.
#[derive(Debug, Clone, Copy)]
pub struct Readings<'a> {
    links: &'a [Link],
    bonds: &'a [Bond],
    bridges: &'a [Bridge],
    lldp: &'a [Neighbour],
    ovs: Option<&'a Ovs>,
    routes: Option<&'a Routes>,
    tests: Option<&'a NetworkTests>,
    power: Option<&'a Power>,
    boot: Option<&'a Boot>,
}

impl<'a> Readings<'a> {
    /// Borrows the facts about a node's network. An unknown list counts as empty.
    pub fn of(facts: &'a impl Facts) -> Self {
        Self {
            links: facts.links().map_or(&[], Vec::as_slice),
            bonds: facts.bonds().map_or(&[], Vec::as_slice),
            bridges: facts.bridges().map_or(&[], Vec::as_slice),
            lldp: facts.lldp().map_or(&[], Vec::as_slice),
            ovs: facts.ovs(),
            routes: facts.routes(),
            tests: facts.tests(),
            power: facts.power(),
            boot: facts.boot(),
        }
    }

    fn of_report(report: &'a NodeReport) -> Self {
        Self {
            links: report.links.known().map_or(&[], Vec::as_slice),
            bonds: report.bonds.known().map_or(&[], Vec::as_slice),
            bridges: report.bridges.known().map_or(&[], Vec::as_slice),
            lldp: report.lldp.known().map_or(&[], Vec::as_slice),
            ovs: report.ovs.known(),
            routes: report.routes.known(),
            tests: report.tests.known(),
            power: report.power.known(),
            boot: report.boot.known(),
        }
    }

    /// Returns the traffic that the bridges have learnt, by the ports that receive it now.
    pub fn traffic(&self) -> BTreeMap<PortVlan<'a>, Traffic> {
        let mut rows = Vec::new();
        for bridge in self.bridges {
            for row in bridge.seen.iter().flatten() {
                rows.push((
                    row,
                    self.receiving_ports(row.port.as_str(), bridge.tag_of(row)),
                ));
            }
        }
        for row in self.ovs.into_iter().flat_map(|ovs| &ovs.seen) {
            rows.push((row, self.receiving_ovs_ports(row).unwrap_or_default()));
        }

        let mut all: BTreeMap<PortVlan<'a>, Traffic> = BTreeMap::new();
        for (row, ports) in rows {
            let traffic = Traffic {
                addresses: row.addresses,
                silence: row.silence,
                stations: row.stations.clone(),
            };
            for port in ports {
                all.entry(port)
                    .and_modify(|known| known.merge(&traffic))
                    .or_insert_with(|| traffic.clone());
            }
        }
        all
    }

    /// Whether the port still has the cable and the configuration that it had for this proof.
    pub fn confirms(&self, proof: &PortProof) -> bool {
        let link = self.link(proof.name.as_str());
        link.is_some_and(|link| proof.cable.is_same(&self.cable_identity(link)))
    }

    fn link(&self, name: &str) -> Option<&'a Link> {
        self.links.iter().find(|link| link.name.as_str() == name)
    }

    /// Returns the ports that can have received a frame that reached this interface with this tag.
    fn receiving_ports(&self, interface: &str, mut tag: Option<VlanId>) -> Vec<PortVlan<'a>> {
        let mut next = self.link(interface);
        for _ in 0..=MAX_TAGS {
            let Some(link) = next else {
                break;
            };

            match (link.kind.as_deref(), &link.link) {
                (Some("vlan"), Some(lower)) => (next, tag) = (self.link(lower.as_str()), link.vlan),
                (Some("bond"), _) => return self.receiving_bond_ports(&link.name, tag),
                (Some("vxlan"), _) => return vec![(&link.name, None)],
                // The card of a node that is itself a container is a veth without a peer here.
                (None | Some("ipoib" | "dsa"), _) | (Some("veth"), None) => {
                    return vec![(&link.name, tag)];
                }
                // The frame came from another bridge, and so perhaps from a guest.
                _ => break,
            }
        }
        Vec::new()
    }

    /// Returns the ports of a bond that are up and not on standby, each with `tag`.
    fn receiving_bond_ports(&self, name: &IfaceName, tag: Option<VlanId>) -> Vec<PortVlan<'a>> {
        let mut ports = Vec::new();
        for bond in self.bonds.iter().filter(|bond| bond.name == *name) {
            for port in &bond.slaves {
                let is_standby = bond.mode == Some(BondMode::ActiveBackup)
                    && bond.active_slave.as_ref() != Some(&port.name);
                if port.is_up() && !is_standby {
                    ports.push((&port.name, tag));
                }
            }
        }
        ports
    }

    /// Returns the ports through which an Open vSwitch bridge can have learnt these addresses.
    fn receiving_ovs_ports(&self, row: &LearntAddresses) -> Option<Vec<PortVlan<'a>>> {
        let ovs = self.ovs?;
        let port = ovs.port_with(row.port.as_str())?;
        let tag = row.vlan.filter(|vlan| port.tag != Some(vlan.get()));
        if port.interfaces.len() == 1 {
            return Some(self.receiving_ports(row.port.as_str(), tag));
        }

        let mut bonds = ovs.bonds.iter().flatten();
        let bond = bonds.find(|bond| Some(&bond.name) == port.name.as_ref())?;
        let mut ports = Vec::new();
        for member in &bond.members {
            let is_standby = bond.mode == Some(OvsBondMode::ActiveBackup)
                && bond.active_member.as_ref() != Some(&member.name);
            if member.enabled != Some(false) && !is_standby {
                ports.extend(self.receiving_ports(&member.name, tag));
            }
        }
        Some(ports)
    }

    /// Returns the ports of all active-backup bonds, and whether each is the active one.
    fn failover_ports(&self) -> BTreeMap<&'a str, bool> {
        let mut ports = BTreeMap::new();
        for bond in self.bonds {
            if bond.mode == Some(BondMode::ActiveBackup) {
                for port in &bond.slaves {
                    let is_active = bond.active_slave.as_ref() == Some(&port.name);
                    ports.insert(port.name.as_str(), is_active);
                }
            }
        }

        let ovs_bonds = self.ovs.and_then(|ovs| ovs.bonds.as_ref());
        for bond in ovs_bonds.into_iter().flatten() {
            if bond.mode == Some(OvsBondMode::ActiveBackup) {
                for member in &bond.members {
                    let is_active = bond.active_member.as_ref() == Some(&member.name);
                    ports.insert(member.name.as_str(), is_active);
                }
            }
        }
        ports
    }

    /// Returns the ports on which neighbours answer, or on which test frames have just arrived.
    fn ports_with_answers(&self) -> BTreeSet<PortVlan<'a>> {
        let mut interfaces = BTreeSet::new();
        for entry in self
            .routes
            .into_iter()
            .flat_map(|routes| &routes.neighbours)
        {
            if entry.has_answered() {
                interfaces.insert(entry.interface.as_str());
            }
        }

        let mut ports = BTreeSet::new();
        for interface in interfaces {
            ports.extend(self.receiving_ports(interface, None));
        }

        let frames = self.tests.and_then(|tests| tests.frames.as_ref());
        for arrival in frames.into_iter().flat_map(|frames| &frames.arrivals) {
            if arrival.is_recent && arrival.delivery == Delivery::Passed {
                let (_, port) = &arrival.flow.to;
                ports.extend(arrival.flow.vlans.iter().map(|vlan| (port, *vlan)));
            }
        }
        ports
    }

    /// Collects the values that identify a port's connection, so that a change of cabling can be
    /// detected.
    fn cable_identity(&self, link: &Link) -> Cable {
        // A tunnel gets a random address.
        let card = match link.kind.as_deref() {
            Some("vxlan") => None,
            _ => own_mac(link, self.links, self.boot).cloned(),
        };

        let lacp_partner = self
            .bonds
            .iter()
            .flat_map(|bond| &bond.slaves)
            .find(|port| port.name == link.name)
            .and_then(|port| port.partner_mac.clone())
            .filter(|mac| !mac.is_zero());

        let boot_id = self.power.and_then(|power| power.boot_id.clone());
        let count = link
            .statistics
            .as_ref()
            .and_then(|counters| counters.carrier_changes);
        Cable {
            card,
            master: link.master.clone(),
            switch_port: self.switch_port(&link.name),
            lacp_partner,
            // The counter starts again at each boot.
            carrier_changes: boot_id.zip(count),
        }
    }

    /// Returns the LLDP chassis id and port id of the switch at this port.
    fn switch_port(&self, port: &IfaceName) -> Option<(String, String)> {
        let (chassis, _) = chassis_on(self.lldp, port)?;
        let neighbour = self.lldp.iter().find(|neighbour| {
            neighbour.interface.as_ref() == Some(port) && neighbour.chassis.is_switch
        })?;
        Some((chassis, neighbour.port.clone()?))
    }
}

/// The proofs that an agent collects, and keeps across restarts.
#[derive(Debug, Clone, Default)]
pub struct ProofMemory {
    ports: Vec<PortProof>,
    /// When each active port of an active-backup bond was first seen active.
    active_since: BTreeMap<String, Timestamp>,
    /// For each port, a hash of the bridge and the filters with which it last served a guest.
    pub served_with: BTreeMap<IfaceName, u32>,
    /// The present such hash of each port, and since when it has had that and its cable.
    setups: BTreeMap<IfaceName, (u32, Timestamp)>,
}

impl ProofMemory {
    pub fn new(ports: Vec<PortProof>, served_with: BTreeMap<IfaceName, u32>) -> Self {
        Self {
            ports,
            served_with,
            ..Self::default()
        }
    }

    pub fn ports(&self) -> &[PortProof] {
        &self.ports
    }

    /// Records the VLANs that each port carries now, and forgets the ports whose cabling changed.
    /// Does nothing without quorum or during a shutdown, when links go down and up.
    pub fn update(&mut self, report: &NodeReport, now: Timestamp) {
        let readings = Readings::of_report(report);
        let state = readings.power.map(|power| power.state);
        if !has_quorum(report) || state == Some(PowerState::ShuttingDown) {
            return;
        }

        self.forget_recabled_ports(&readings);
        let waiting = self.track_standby_ports(&readings, now);

        let mut carried = readings.ports_with_answers();
        let mut quiet = Vec::new();
        for (place, traffic) in readings.traffic() {
            match traffic.silence {
                Silence::None | Silence::Short => drop(carried.insert(place)),
                Silence::Long => quiet.push(place),
            }
        }

        for proof in &mut self.ports {
            if !waiting.contains(proof.name.as_str()) {
                proof.at = now;
            }
        }
        for (port, vlan) in carried {
            if !waiting.contains(port.as_str())
                && let Some(proof) = self.get_or_add_port(&readings, port, now)
            {
                proof.add(vlan, now);
            }
        }

        // The bridge heard these before the agent started, or between two of its readings.
        let earlier = now.checked_sub(Bridge::AGEING).unwrap_or(now);
        for (port, vlan) in quiet {
            if !waiting.contains(port.as_str())
                && let Some(proof) = self.get_or_add_port(&readings, port, now)
                && proof.carried_at(vlan).is_none()
            {
                proof.add(vlan, earlier);
            }
        }
        self.track_guests(&readings, report, &waiting, now);
    }

    /// Drops the proofs of ports whose connection has changed, and refreshes the connection details
    /// of the others.
    fn forget_recabled_ports(&mut self, readings: &Readings<'_>) {
        self.ports.retain_mut(|proof| {
            // A card can appear late in a boot.
            let Some(link) = readings.link(proof.name.as_str()) else {
                return true;
            };

            let cable = readings.cable_identity(link);
            if !proof.cable.is_same(&cable) {
                self.served_with.remove(&proof.name);
                self.setups.remove(&proof.name);
                return false;
            }
            if link.carrier == Some(true) {
                proof.cable.update(cable);
            }
            true
        });
    }

    /// Tracks since when each port of an active-backup bond is active. Returns those that are on
    /// standby, or have only just taken over.
    fn track_standby_ports<'a>(
        &mut self,
        readings: &Readings<'a>,
        now: Timestamp,
    ) -> BTreeSet<&'a str> {
        let ports = readings.failover_ports();
        self.active_since
            .retain(|port, _| ports.get(port.as_str()) == Some(&true));

        // A standby port cannot contradict its proofs. So it keeps only the VLANs that it still carried
        // when it was last in use.
        for proof in &mut self.ports {
            if ports.get(proof.name.as_str()) == Some(&false) {
                let last_used = proof.at;
                proof.vlans.retain(|vlan| vlan.at >= last_used);
            }
        }

        let mut waiting = BTreeSet::new();
        for (port, is_active) in ports {
            if is_active {
                let since = self.active_since.entry(port.to_owned()).or_insert(now);
                if now.duration_since(*since) >= TAKEOVER {
                    continue;
                }
            }
            waiting.insert(port);
        }
        waiting
    }

    /// Returns the entry of a port, and creates it if there is room.
    fn get_or_add_port(
        &mut self,
        readings: &Readings<'_>,
        name: &IfaceName,
        now: Timestamp,
    ) -> Option<&mut PortProof> {
        if self.ports.iter().all(|proof| proof.name != *name) {
            let link = readings.link(name.as_str())?;
            if self.ports.len() >= MAX_PORTS {
                self.ports.retain(|proof| readings.confirms(proof));
            }
            if self.ports.len() < MAX_PORTS && link.carrier != Some(false) {
                self.ports.push(PortProof {
                    name: name.clone(),
                    cable: readings.cable_identity(link),
                    at: now,
                    vlans: Vec::new(),
                    has_served_guests: false,
                });
            }
        }

        self.ports.iter_mut().find(|proof| proof.name == *name)
    }
}

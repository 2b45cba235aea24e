//! The switches, their ports, and what a card learns from its cable.

use std::collections::{BTreeMap, BTreeSet};

use super::Simulator;
use super::clock::{Clock, Delayed};
use super::frames::Filter;
use super::machine::Card;
use crate::description::{Port, Site};

/// The LACP system id that all switches of an MLAG group use.
pub const MLAG_SYSTEM: &str = "02:1c:73:aa:01:00";
/// The LACP timeouts at the fast and the slow rate: three missed intervals each.
const LACP_FAST_MS: u64 = 3_000;
const LACP_SLOW_MS: u64 = 90_000;
/// The time that both ends of a link need to negotiate LACP.
const LACP_AGREES_MS: u64 = 2_000;
/// The time without a partner after which a port enters the churned state.
const CHURNED_MS: u64 = 60_000;
/// An LLDP neighbour expires two minutes after its last frame.
const LLDP_EXPIRES_MS: u64 = 120_000;
/// The time in which OpenFabric gives up a silent neighbour, and finds it again.
const HELLOS_MS: u64 = 5_000;

#[derive(Debug, Clone)]
pub(super) struct Fabric {
    pub(super) switches: BTreeMap<String, Switch>,
    /// Each switch port is named after the card that the description plugs into it.
    pub(super) ports: BTreeMap<Port, SwitchPort>,
    /// The cables between two switches.
    pub(super) links: BTreeMap<(String, String), Filter>,
    /// The cables of the hosts that have had a defect.
    pub(super) host_cables: BTreeMap<String, Filter>,
}

#[derive(Debug, Clone)]
pub(super) struct Switch {
    pub(super) has_power: bool,
    /// Whether it keeps its links up and passes nothing.
    pub(super) hangs: bool,
    pub(super) filter: Filter,
    pub(super) starts_at_ms: Option<u64>,
    pub(super) chassis: String,
}

#[derive(Debug, Clone)]
pub(super) struct SwitchPort {
    pub(super) switch: String,
    pub(super) label: String,
    /// The card whose cable is plugged in here.
    pub(super) card: Port,
    pub(super) access: Option<u16>,
    pub(super) vlans: BTreeSet<u16>,
    pub(super) runs_lacp: bool,
    pub(super) lacp_system: String,
    /// Whether it passes the frames from its card, and those to it.
    pub(super) receives: bool,
    pub(super) sends: bool,
    pub(super) max_bytes: u32,
    /// Whether it gives no link.
    pub(super) is_dead: bool,
    /// What it drops of the frames to its card.
    pub(super) egress: Filter,
}

impl Switch {
    pub(super) fn works(&self) -> bool {
        self.has_power && !self.hangs
    }
}

impl Fabric {
    pub(super) fn new(site: &Site) -> Self {
        // A switch may serve only hosts.
        let mut names = site.switches();
        let of_hosts = site.hosts.values().flat_map(|host| &host.switches);
        names.extend(of_hosts.map(String::as_str));

        let mut switches = BTreeMap::new();
        for (number, name) in (0x10..).zip(names) {
            let switch = Switch {
                has_power: true,
                hangs: false,
                filter: Filter::OPEN,
                starts_at_ms: None,
                chassis: format!("00:1c:73:aa:01:{number:02x}"),
            };
            switches.insert(name.to_owned(), switch);
        }

        let mut ports = BTreeMap::new();
        for name in switches.keys() {
            for (number, port) in (1..).zip(site.ports_of(name)) {
                let card = site.cards.get(&port.card).cloned().unwrap_or_default();
                let far_end = SwitchPort {
                    switch: name.clone(),
                    label: format!("Ethernet{number}"),
                    card: port.clone(),
                    access: card.access,
                    vlans: card.vlans.into_iter().collect(),
                    runs_lacp: site.has_lacp(&port),
                    lacp_system: MLAG_SYSTEM.to_owned(),
                    receives: true,
                    sends: true,
                    max_bytes: u32::MAX,
                    is_dead: false,
                    egress: Filter::OPEN,
                };
                ports.insert(port, far_end);
            }
        }

        let mut links = BTreeSet::from_iter(site.switch_links.iter().cloned());
        links.extend(
            site.mlag
                .iter()
                .cloned()
                .zip(site.mlag.iter().skip(1).cloned()),
        );
        Self {
            switches,
            ports,
            links: links.into_iter().map(|link| (link, Filter::OPEN)).collect(),
            host_cables: BTreeMap::new(),
        }
    }

    pub(super) fn cable_of_host(&self, name: &str) -> Filter {
        self.host_cables.get(name).copied().unwrap_or(Filter::OPEN)
    }

    pub(super) fn works(&self, switch: &str) -> bool {
        self.switches.get(switch).is_some_and(Switch::works)
    }

    /// Returns the port and the switch at the other end of a card's cable.
    pub(super) fn far_end(&self, card: &Card) -> Option<(&SwitchPort, &Switch)> {
        let port = self.ports.get(&card.plugged_into)?;
        Some((port, self.switches.get(&port.switch)?))
    }

    /// Starts the switches whose reboot is over. Returns whether there were any.
    pub(super) fn update(&mut self, clock: &mut Clock) -> bool {
        let mut has_changed = false;
        for switch in self.switches.values_mut() {
            if clock.expires(&mut switch.starts_at_ms) {
                switch.has_power = true;
                has_changed = true;
            }
        }
        has_changed
    }
}

impl Simulator {
    /// Returns the id that a switch announces with LLDP.
    pub fn chassis_of(&self, switch: &str) -> Option<&str> {
        Some(&self.fabric.switches.get(switch)?.chassis)
    }

    /// Updates each card's carrier, and what it hears of LACP and LLDP.
    pub(super) fn update_cards(&mut self) {
        let ports = Vec::from_iter(self.site.ports().map(|(port, _)| port));
        for port in ports {
            let has_carrier = self.has_carrier(&port);
            let Some(machine) = self.machines.get_mut(&port.node) else {
                continue;
            };
            let lacp_timeout_ms = match machine.network.has_fast_lacp(&port.card) {
                true => LACP_FAST_MS,
                false => LACP_SLOW_MS,
            };
            if let Some(card) = machine.cards.get_mut(&port.card) {
                self.is_rewired |= card.set_carrier(has_carrier);
                self.is_rewired |= card.listen(&self.fabric, lacp_timeout_ms, &mut self.clock);
            }
        }
    }

    fn has_carrier(&self, port: &Port) -> bool {
        let Some(card) = self.powered_card(port).filter(|card| card.has_cable) else {
            return false;
        };
        if let Some((far_end, switch)) = self.fabric.far_end(card) {
            return switch.has_power && !far_end.is_dead;
        }
        let peer = self.site.peer_of(port);
        let peer = peer.and_then(|peer| self.powered_card(&peer));
        peer.is_some_and(|peer| peer.has_cable)
    }

    fn powered_card(&self, port: &Port) -> Option<&Card> {
        let machine = self.machines.get(&port.node)?;
        machine
            .cards
            .get(&port.card)
            .filter(|_| machine.has_power())
    }
}

impl Card {
    /// Returns whether the carrier changed.
    fn set_carrier(&mut self, has_carrier: bool) -> bool {
        if self.has_carrier == has_carrier {
            return false;
        }

        self.has_carrier = has_carrier;
        self.carrier_changes += 1;
        // What the card knew of the other end goes with the link.
        self.has_partner = Delayed::new(false);
        self.is_churned = Delayed::new(false);
        self.hears_lldp = Delayed::new(false);
        true
    }

    /// Returns whether the card has won or lost its LACP partner, or its neighbour in a mesh.
    fn listen(&mut self, fabric: &Fabric, lacp_timeout_ms: u64, clock: &mut Clock) -> bool {
        let Some((port, switch)) = fabric.far_end(self) else {
            return self.listen_to_peer(clock);
        };
        let is_mute = !port.sends || port.egress.is_mute() || self.cable.is_mute();
        let hears_switch = self.has_carrier && switch.works() && !is_mute && !self.is_hung;

        let lldp_ms = if hears_switch { 0 } else { LLDP_EXPIRES_MS };
        self.hears_lldp.follow(hears_switch, lldp_ms, clock);

        let hears_lacp = hears_switch && port.runs_lacp;
        let lacp_ms = match hears_lacp {
            true => LACP_AGREES_MS,
            false => lacp_timeout_ms,
        };
        let has_changed = self.has_partner.follow(hears_lacp, lacp_ms, clock);

        let is_alone = !self.has_partner.value;
        let churn_ms = if is_alone { CHURNED_MS } else { 0 };
        self.is_churned.follow(is_alone, churn_ms, clock);
        has_changed
    }

    fn listen_to_peer(&mut self, clock: &mut Clock) -> bool {
        let is_mute = self.has_carrier && self.cable.is_mute();
        let lldp_ms = if is_mute { LLDP_EXPIRES_MS } else { 0 };
        self.hears_lldp.follow(!is_mute, lldp_ms, clock);
        self.misses_hellos.follow(is_mute, HELLOS_MS, clock)
    }
}

//! Plays the events of trials.

use std::fmt;

use anyhow::{Context as _, Result};

use super::Simulator;
use super::machine::Daemon;
use super::{network, script};
use crate::description::{Node, Port};
use crate::event::{Event, Harmless, NodeFault, PortFault, SwitchFault};

const SWITCH_REBOOT_MS: u64 = 75_000;

/// The error for an event whose effect only a trial can show, because it is decided by real programs
/// such as systemd and corosync, or by the collector.
#[derive(Debug, Clone, Copy)]
pub struct NotSimulated;

impl fmt::Display for NotSimulated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulator does not know this event's effect; a trial shows it")
    }
}

impl std::error::Error for NotSimulated {}

impl Simulator {
    /// Plays an event of a trial, or fails with [`NotSimulated`].
    pub fn inject(&mut self, event: &Event) -> Result<()> {
        let applied = self.apply(event);
        applied.with_context(|| format!("cannot inject {event}"))?;
        self.is_rewired = true;
        self.settle()
    }

    fn apply(&mut self, event: &Event) -> Result<()> {
        match event {
            Event::Port(fault, port) => self.break_port(*fault, port)?,
            Event::VlanOffTrunk(port, vlan) => {
                // A switch has one list of VLANs for all ports of an LACP group.
                let bond = self
                    .site
                    .cards
                    .get(&port.card)
                    .and_then(|card| card.bond.clone());
                let mut ports = vec![port.clone()];
                for (other, card) in self.site.ports() {
                    if other.node == port.node && card.bond == bond && self.site.is_in_lag(&other) {
                        ports.push(other);
                    }
                }
                for port in ports {
                    self.switch_port(&port)?.vlans.remove(vlan);
                }
            }
            Event::Switch(fault, name) => self.break_switch(*fault, name)?,
            Event::SwitchLinkCut(one, other) => {
                self.fabric.links.remove(&(one.clone(), other.clone()));
            }
            Event::Node(fault, node) => self.break_node(*fault, *node)?,
            Event::Mistake(node, name) => {
                let mistake = self.site.mistakes.get(name);
                let command = &mistake.context("the site has no such mistake")?.command;
                self.run_command(*node, &self.site.fill(command, *node))?;
            }
            Event::AllPoweredOff => {
                for machine in self.machines.values_mut() {
                    machine.power_off();
                }
            }
            Event::CollectorCutOff => self.set_host("collector", false),
            Event::QnetdStops => self.set_server(self.site.qnetd.clone(), false)?,
            Event::StorageStops(name) | Event::Harmless(Harmless::BackupSleeps(name)) => {
                let storage = self.site.storages.get(name);
                self.set_server(storage.map(|storage| storage.server.clone()), false)?;
            }
            Event::Harmless(Harmless::SpareCablePulled(port)) => self.card(port)?.has_cable = false,
            Event::Harmless(Harmless::GuestStarts(id)) => self.set_guest(*id, true)?,
            Event::Harmless(Harmless::GuestStops(id)) => self.set_guest(*id, false)?,
            Event::Harmless(Harmless::GuestMoves(id)) => self.move_guest(*id),
            Event::Harmless(
                Harmless::Maintenance(_)
                | Harmless::MaintenanceOff(_)
                | Harmless::RebootScheduled(_)
                | Harmless::Ifreload(_)
                | Harmless::SwitchFailover(_)
                | Harmless::Broadcasts(_)
                | Harmless::Transfer(_)
                | Harmless::Routine(..)
                | Harmless::ByHand(_),
            )
            | Event::RouterDies
            | Event::Repair
            | Event::CablesSwapped(..)
            | Event::Server(..)
            | Event::FromStart(_)
            | Event::Edit(..)
            | Event::Units(..) => return Err(NotSimulated.into()),
        }
        Ok(())
    }

    fn break_port(&mut self, fault: PortFault, port: &Port) -> Result<()> {
        match fault {
            PortFault::CableCut => self.card(port)?.has_cable = false,
            PortFault::SlowLink => self.card(port)?.mbps = 100,
            PortFault::PortMute => {
                let far_end = self.switch_port(port)?;
                (far_end.sends, far_end.receives) = (false, false);
            }
            PortFault::OneWay => self.switch_port(port)?.sends = false,
            PortFault::JumboDropped => self.switch_port(port)?.max_bytes = 1_500,
            PortFault::PacketLoss
            | PortFault::Loss5
            | PortFault::Loss20
            | PortFault::Delay
            | PortFault::Stalls
            | PortFault::Policed
            | PortFault::CardResets
            | PortFault::CardRenamed => {
                return Err(NotSimulated.into());
            }
        }
        Ok(())
    }

    fn break_switch(&mut self, fault: SwitchFault, name: &str) -> Result<()> {
        let back_ms = self.clock.now_ms + SWITCH_REBOOT_MS;
        let switch = self.switch(name)?;
        match fault {
            SwitchFault::Dies => switch.has_power = false,
            SwitchFault::Hangs => switch.hangs = true,
            SwitchFault::Reboots => {
                (switch.has_power, switch.starts_at_ms) = (false, Some(back_ms))
            }
            SwitchFault::Loop | SwitchFault::DropsJumbo => return Err(NotSimulated.into()),
        }
        Ok(())
    }

    fn break_node(&mut self, fault: NodeFault, node: Node) -> Result<()> {
        let machine = self.machine_mut(node)?;
        match fault {
            NodeFault::PowerOff => machine.power_off(),
            NodeFault::CorosyncKilled => machine.corosync = Daemon::Crashed,
            NodeFault::AgentKilled => machine.runs_agent = false,
            NodeFault::GatewayLost => {
                let gateway = self.site.gateway.as_ref();
                let gateway = gateway.context("the site has no gateway")?.parse()?;
                self.paths.blocked.insert((node, gateway));
            }
            NodeFault::CorosyncFrozen
            | NodeFault::PmxcfsHangs
            | NodeFault::DuplicateAddress
            | NodeFault::OsdKilled => {
                return Err(NotSimulated.into());
            }
        }
        Ok(())
    }

    /// Applies the command of one of the site's `mistakes`.
    fn run_command(&mut self, node: Node, command: &str) -> Result<()> {
        let network = self.network(node)?;
        match *Vec::from_iter(command.split_whitespace()) {
            ["ip", "link", "set", name, "mtu", bytes] => {
                network::set_mtu(&mut network.applied, name, bytes.parse()?)?;
            }
            ["ip", "link", "set", name, "nomaster"] => {
                network::remove_port(&mut network.applied, name);
            }
            ["ip", "link", "del", name] => {
                let stanzas = &mut network.applied.interfaces;
                stanzas.retain(|stanza| stanza.name != name);
            }
            ["ip", "route", "add", destination, "dev", name] => {
                script::add_route(network, destination.parse()?, name)?;
            }
            ["bridge", "vlan", "del", "dev", name, "vid", id] => {
                let id = id.parse()?;
                network.removed_vlans.push((name.to_owned(), id..=id));
            }
            _ => return Err(NotSimulated.into()),
        }
        Ok(())
    }

    fn set_guest(&mut self, id: usize, is_running: bool) -> Result<()> {
        let mut guest = self.ha.remove(id).context("the site has no such guest")?;
        guest.is_running = is_running;
        guest.group.stopped = !is_running;
        self.ha.add(guest);
        Ok(())
    }
}

//! Carries out events and actions.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use quorate_tests::boot;
use site::{Event, Harmless, Mistake, Node, NodeFault, Port, PortFault, Site, SwitchFault};

use super::fabric::{far_end, link_end};
use super::machine::Machine;
use super::node::PENDING_INTERFACES;
use super::{Rig, quorate};
use crate::action::Action;

const SWITCH_BOOT_TIME: Duration = Duration::from_secs(75);
const SWITCH_FAILOVER_S: u32 = 5;
/// Mounts a FUSE file system on /etc/pve whose server never answers.
const HANG_PMXCFS: &str = "exec 3<>/dev/fuse
mount -ic -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 pmxcfs /etc/pve
sleep infinity &";
/// Removes the learnt addresses, which would be proof from the time before a fault.
const FORGET_ADDRESSES: &str = "ip neighbour flush all
for bridge in $(ip -brief link show type bridge | cut -d ' ' -f 1); do
  ip link set $bridge type bridge fdb_flush
done";

/// A stalling port passes nothing, and then works, for these times.
const STALL_S: (u32, u32) = (8, 49);
const CARD_RESET_TIME: Duration = Duration::from_secs(2);
const NODE_BOOT_TIME: Duration = Duration::from_secs(15);
/// Sends 70 broadcasts a second, with the EtherType for experiments, on the interface with this index.
const BROADCAST: &str = r#"perl -e 'socket S, 17, 3, 0 or die $!; $to = pack "S n i x12", 17, 0, shift;
while (1) { send S, pack("H*x76", "ffffffffffff02000000bc0188b5"), 0, $to; select undef, undef, undef, 1 / 70 }'"#;
/// Accepts one stream on a port for migrations, and discards it.
const RECEIVE_STREAM: &str = r#"perl -MIO::Socket::IP -e '$stream = IO::Socket::IP->new(LocalHost => "::", LocalPort => 60000, V6Only => 0, Listen => 1)->accept;
1 while sysread $stream, $_, 65536'"#;

/// The priorities of the filters on a switch port.
const FAULT_FILTER: u32 = 1;
const PAUSE_FILTER: u32 = 2;
const BOTH_WAYS: [&str; 2] = ["ingress", "egress"];

/// The frames that a switch port drops.
#[derive(Clone, Copy)]
enum Frames {
    All,
    Jumbo,
    Percent(u32),
}

impl Frames {
    /// Returns a classic BPF program for `tc`. That is the only filter which both user-mode Linux
    /// and small host kernels have.
    fn program(self) -> String {
        const LOAD_LENGTH: &str = "128 0 0 0";
        const LOAD_RANDOM: &str = "32 0 0 4294963256";
        const SKIP_UNLESS_ABOVE: &str = "37 0 1";
        const DROP: &str = "6 0 0 2";
        const PASS_ON: &str = "6 0 0 4294967295";

        let (load, limit) = match self {
            Self::All => (LOAD_LENGTH, 0),
            // This leaves room for the header and a VLAN tag.
            Self::Jumbo => (LOAD_LENGTH, 1_518),
            Self::Percent(percent) => (LOAD_RANDOM, u32::MAX / 100 * (100 - percent)),
        };
        format!("4,{load},{SKIP_UNLESS_ABOVE} {limit},{DROP},{PASS_ON}")
    }
}

/// Returns the command that drops everything that a switch port sends.
fn drop_egress(interface: &str) -> String {
    format!("tc qdisc replace dev {interface} root blackhole\n")
}

/// Returns the commands that make a switch port pass nothing while it keeps its link.
fn mute(interface: &str, is_bond_member: bool) -> String {
    let ingress = if is_bond_member {
        drop_frames(
            FAULT_FILTER,
            &[interface.to_owned()],
            &["ingress"],
            Frames::All,
        )
    } else {
        // A port that belongs to no bridge forwards nothing.
        format!("ip link set {interface} nomaster\n")
    };
    drop_egress(interface) + &ingress
}

/// Returns the command that makes switch ports drop frames in these directions.
///
/// The cards have no segmentation offload, so the filter sees each frame. The sender notices nothing,
/// whereas a smaller MTU on the port would make its system call fail.
fn drop_frames(priority: u32, ports: &[String], directions: &[&str], frames: Frames) -> String {
    let program = frames.program();
    let mut script = "tc -batch - <<END\n".to_owned();
    for port in ports {
        script += &format!("qdisc replace dev {port} clsact\n");
        for direction in directions {
            script += &format!(
                "filter add dev {port} {direction} prio {priority} bpf direct-action bytecode \"{program}\"\n"
            );
        }
    }
    script + "END\n"
}

/// Returns the command that gives switch ports a fault which drops some of their packets.
fn drop_some(fault: PortFault, ports: &[String]) -> Result<String> {
    let (directions, frames): (&[&str], _) = match fault {
        PortFault::PacketLoss => (&["egress"], Frames::Percent(5)),
        PortFault::Loss5 => (&BOTH_WAYS, Frames::Percent(5)),
        PortFault::Loss20 => (&BOTH_WAYS, Frames::Percent(20)),
        PortFault::JumboDropped => (&BOTH_WAYS, Frames::Jumbo),
        _ => bail!("{fault:?} is not a fault that drops some packets"),
    };
    Ok(drop_frames(FAULT_FILTER, ports, directions, frames))
}

/// Returns the commands that make switch ports pass nothing for a moment.
fn pause(ports: &[String], seconds: u32) -> String {
    let mut script = drop_frames(PAUSE_FILTER, ports, &BOTH_WAYS, Frames::All);
    script += &format!("sleep {seconds}\ntc -batch - <<END\n");
    for port in ports {
        for direction in BOTH_WAYS {
            script += &format!("filter delete dev {port} {direction} prio {PAUSE_FILTER}\n");
        }
    }
    script + "END\n"
}

impl Rig {
    pub(crate) fn inject(&mut self, event: &Event) -> Result<()> {
        match event {
            Event::Port(fault, port) => self.inject_port_fault(*fault, port)?,
            Event::VlanOffTrunk(port, vlan) => {
                let interface = self.fabric.bridge_port(port);
                self.fabric
                    .machine
                    .run(&format!("bridge vlan del dev {interface} vid {vlan}"))?;
            }
            Event::CablesSwapped(port, card) => {
                let other = Port {
                    node: port.node,
                    card: card.clone(),
                };
                self.fabric.swap_cables(port, &other)?;
                self.update_links()?;
            }
            Event::Server(fault, name) => {
                let storage = self.site.storages.get(name);
                let host = storage.and_then(|storage| self.site.host_with(&storage.server));
                let ports = self
                    .fabric
                    .ports_of_host(host.context("the storage has no host")?);
                self.fabric.machine.run(&drop_some(*fault, &ports)?)?;
            }
            Event::FromStart(fault) => {
                self.inject(fault)?;
                for machine in self.nodes.values() {
                    machine.run(FORGET_ADDRESSES)?;
                }
            }
            Event::Switch(fault, switch) => self.inject_switch_fault(*fault, switch)?,
            Event::SwitchLinkCut(one, other) => self.pull(link_end(one, other))?,
            Event::Node(fault, node) => self.inject_node_fault(*fault, *node)?,
            Event::Mistake(node, name) => {
                let mistake = self.mistake(name)?;
                self.run_for(mistake, &mistake.command, *node)?;
            }
            Event::Edit(edit, node) => self.edit(*edit, *node)?,
            Event::Units(edit, node) => self.edit_units(*edit, *node)?,
            Event::AllPoweredOff => self
                .site
                .nodes()
                .try_for_each(|node| self.power_off(node))?,
            // The collector keeps its address, so that the command line still reaches it.
            Event::CollectorCutOff => self.host("collector")?.run(&drop_egress("uplink"))?,
            Event::QnetdStops => self
                .host_with(self.site.qnetd.as_deref())?
                .run("pkill -x corosync-qnetd")?,
            Event::StorageStops(name) => self.stop_storage(name)?,
            Event::RouterDies => self.router()?.run("ip link set uplink down")?,
            Event::Harmless(event) => self.inject_harmless(event)?,
            Event::Repair => {
                for fault in std::mem::take(&mut self.faults).iter().rev() {
                    self.repair(fault)?;
                }
            }
        }

        if event.is_fault() && !matches!(event, Event::FromStart(_)) {
            self.faults.push(event.clone());
        }
        self.proxmox.invalidate();
        Ok(())
    }

    fn repair(&mut self, fault: &Event) -> Result<()> {
        match fault {
            Event::Port(PortFault::CableCut, _)
            | Event::SwitchLinkCut(..)
            | Event::Switch(SwitchFault::Dies, _) => {
                self.fabric.reconnect();
                self.update_links()
            }
            Event::Port(PortFault::CardResets, port) => self.reload_network(port.node),
            Event::Port(PortFault::CardRenamed, port) => {
                self.fabric.renamed.remove(port);
                let (new, old) = (port.name_after_rename(), &port.card);
                self.node(port.node)?
                    .run(&format!("ip link set {new} name {old}"))?;
                self.reload_network(port.node)
            }
            Event::Port(PortFault::Stalls, port) => self
                .fabric
                .machine
                .run(&format!("touch /run/repaired-{}", far_end(port))),
            Event::Port(PortFault::Policed | PortFault::OneWay | PortFault::Delay, port) => self
                .fabric
                .machine
                .run(&format!("tc qdisc delete dev {} root", far_end(port))),
            Event::Port(fault, port) if fault.is_loss() => self
                .fabric
                .machine
                .run(&format!("tc qdisc delete dev {} clsact", far_end(port))),
            Event::Node(NodeFault::PowerOff, node) => self.boot(*node),
            Event::RouterDies => self.router()?.run("ip link set uplink up"),
            Event::Mistake(node, name) => match &self.mistake(name)?.repair {
                Some(command) => self.run_for(self.mistake(name)?, command, *node),
                None => self.reload_network(*node),
            },
            _ => bail!("the rig cannot repair {fault}; add that to tests/trial/src/rig/inject.rs"),
        }
    }

    fn mistake(&self, name: &str) -> Result<&Mistake> {
        self.site
            .mistakes
            .get(name)
            .context("the site has no such mistake")
    }

    fn run_for(&self, mistake: &Mistake, command: &str, node: Node) -> Result<()> {
        let machine = match &mistake.on_host {
            Some(host) => self.host(host)?,
            None if mistake.on_switch => &self.fabric.machine,
            None => self.node(node)?,
        };
        machine.run(&self.site.fill(command, node))
    }

    fn router(&self) -> Result<&Machine> {
        self.host_with(self.site.gateway.as_deref())
    }

    fn inject_port_fault(&mut self, fault: PortFault, port: &Port) -> Result<()> {
        let far = far_end(port);
        let script = match fault {
            PortFault::CableCut => return self.pull(far),
            PortFault::SlowLink => {
                // A veth has a fixed speed, so only the number in sysfs changes.
                let card = &port.card;
                self.node(port.node)?.run(&format!(
                    "echo 100 >/run/speed-{card}\nmount --bind /run/speed-{card} /sys/class/net/{card}/speed"
                ))?;
                self.fabric.ip(&[format!("link set {far} down")])?;
                return self.update_links();
            }
            PortFault::PortMute => mute(&far, self.site.is_in_lag(port)),
            PortFault::OneWay => drop_egress(&far),
            PortFault::PacketLoss | PortFault::Loss5 | PortFault::Loss20 => {
                drop_some(fault, &[far])?
            }
            PortFault::Delay => format!("tc qdisc replace dev {far} root netem delay 40ms"),
            PortFault::Policed => {
                format!("tc qdisc replace dev {far} root tbf rate 5mbit burst 64k limit 10k")
            }
            PortFault::Stalls => {
                let (stalled_s, working_s) = STALL_S;
                let stall = pause(std::slice::from_ref(&far), stalled_s);
                format!(
                    "until rm /run/repaired-{far} 2>/dev/null; do\n{stall}sleep {working_s}\ndone &"
                )
            }
            PortFault::CardResets => {
                self.fabric.remove_card(port, self.node(port.node)?)?;
                self.idle(CARD_RESET_TIME)?;
                return self.fabric.insert_card(port, self.node(port.node)?);
            }
            PortFault::CardRenamed => {
                self.shut_down(port.node)?;
                self.idle(NODE_BOOT_TIME)?;
                self.fabric.renamed.insert(port.clone());
                return self.boot(port.node);
            }
            // A switch has one MTU for all ports of a group.
            PortFault::JumboDropped => drop_some(fault, &[self.fabric.bridge_port(port)])?,
        };
        self.fabric.machine.run(&script)
    }

    fn inject_switch_fault(&mut self, fault: SwitchFault, switch: &str) -> Result<()> {
        match fault {
            SwitchFault::Dies => self.set_switch_power(switch, false),
            SwitchFault::Reboots => {
                self.set_switch_power(switch, false)?;
                self.idle(SWITCH_BOOT_TIME)?;
                self.set_switch_power(switch, true)
            }
            SwitchFault::Hangs => {
                let is_in_mlag = self.site.is_in_mlag(switch);
                let ports = self.fabric.ports_of(switch);
                let script: String = ports.iter().map(|port| mute(port, is_in_mlag)).collect();
                self.fabric.machine.run(&script)
            }
            SwitchFault::DropsJumbo => {
                let ports = self.fabric.ports_of(switch);
                self.fabric
                    .machine
                    .run(&drop_some(PortFault::JumboDropped, &ports)?)
            }
            SwitchFault::Loop => self.start_loop(switch),
        }
    }

    fn start_loop(&self, switch: &str) -> Result<()> {
        // The delay and the short queue keep the storm from using the whole processor.
        self.fabric.machine.run(&format!(
            "ip link add loop0-{switch} type veth peer name loop1-{switch}
             for end in loop0-{switch} loop1-{switch}; do
               tc qdisc add dev $end root netem delay 20ms limit 5
               ip link set $end master {} up
             done",
            self.fabric.bridge(switch)
        ))?;

        // A loop does nothing until a broadcast enters it, and a site can go minutes without one.
        for machine in self.nodes.values() {
            machine.run("ip neighbour flush all\nip -all netns exec ip neighbour flush all")?;
        }
        Ok(())
    }

    fn inject_node_fault(&mut self, fault: NodeFault, node: Node) -> Result<()> {
        let address = self.site.fill(&self.site.address, node);
        match fault {
            NodeFault::PowerOff => self.power_off(node),
            NodeFault::CorosyncKilled => self.node(node)?.run("pkill -KILL -x corosync"),
            NodeFault::CorosyncFrozen => {
                self.frozen.insert(node);
                self.node(node)?.run("pkill -STOP -x corosync")
            }
            NodeFault::PmxcfsHangs => {
                self.proxmox.hanging.insert(node);
                self.node(node)?.run(HANG_PMXCFS)
            }
            NodeFault::AgentKilled => self.node(node)?.run("pkill -KILL -x quorate-agent"),
            NodeFault::OsdKilled => self.node(node)?.run("pkill -KILL -x ceph-osd"),
            // With the reverse-path filter, the gateway also ignores the node's ARP requests.
            NodeFault::GatewayLost => self.router()?.run(&format!(
                "sysctl -qw net.ipv4.conf.all.rp_filter=1\nip route add blackhole {address}"
            )),
            // The other machine announces the address again and again, as one in use would.
            NodeFault::DuplicateAddress => self.router()?.run(&format!(
                "sysctl -qw net.ipv4.conf.uplink.arp_notify=1 net.ipv6.conf.uplink.ndisc_notify=1
                 ip address add {address} dev uplink
                 mac=$(cat /sys/class/net/uplink/address)
                 while ip link set uplink address $mac; do sleep 20; done &"
            )),
        }
    }

    fn inject_harmless(&mut self, event: &Harmless) -> Result<()> {
        match event {
            Harmless::GuestStarts(id) => self.start_guest(*id),
            Harmless::GuestStops(id) => self.stop_guest(*id),
            Harmless::GuestMoves(id) => {
                let guest = self.guests.get(id).context("the site has no such guest")?;
                self.move_guest(*id, self.site.next(guest.node))
            }
            Harmless::BackupSleeps(name) => self.stop_storage(name),
            Harmless::SpareCablePulled(port) => self.pull(far_end(port)),
            Harmless::Ifreload(node) => self.reload_network(*node),
            Harmless::SwitchFailover(switch) => {
                let ports = self.fabric.ports_of(switch);
                self.fabric.machine.run(&pause(&ports, SWITCH_FAILOVER_S))
            }
            Harmless::Maintenance(node) => {
                let answer = quorate::ask(
                    self,
                    &format!("maintenance begin {node} --reason trial --override {node}"),
                )?;
                ensure!(
                    answer
                        .pointer("/outcome/status")
                        .is_some_and(|status| status == "done"),
                    "the maintenance did not begin: {answer}"
                );
                Ok(())
            }
            Harmless::MaintenanceOff(node) => {
                self.inject_harmless(&Harmless::Maintenance(*node))?;
                self.shut_down(*node)
            }
            Harmless::RebootScheduled(node) => {
                boot::schedule_reboot(&self.node(*node)?.container, 3_600)
            }
            Harmless::Broadcasts(switch) => {
                let bridge = self.fabric.bridge(switch);
                let index = format!("$(ip -oneline link show {bridge} | cut -d : -f 1)");
                self.fabric.machine.start(&format!("{BROADCAST} {index}"))
            }
            Harmless::Transfer(port) => self.start_transfer(port),
            Harmless::Routine(node, name) => {
                let routine = self.site.routines.get(name);
                let routine = routine.context("the site has no such routine")?;
                self.run_for(routine, &routine.command, *node)
            }
            Harmless::ByHand(what) => bail!("only a person can do this: {what}"),
        }
    }

    /// Starts a stream from the next node. The switch port is slow, so that little traffic fills it.
    fn start_transfer(&self, port: &Port) -> Result<()> {
        let (receiver, card) = (self.node(port.node)?, &port.card);
        let addresses = receiver.output(&format!(
            "master=$(readlink /sys/class/net/{card}/master || echo {card})
             ip -brief address show dev ${{master##*/}} scope global"
        ))?;
        let address = addresses
            .split_whitespace()
            .nth(2)
            .context("the card has no address")?;
        receiver.start(RECEIVE_STREAM)?;

        self.fabric.machine.run(&format!(
            "tc qdisc replace dev {} root tbf rate 20mbit burst 10k latency 8ms",
            far_end(port)
        ))?;
        self.node(self.site.next(port.node))?.start(&format!(
            "timeout 100 bash -c 'until cat /dev/zero >/dev/tcp/{}/60000; do sleep 1; done'",
            site::without_prefix(address)
        ))
    }

    fn stop_storage(&self, name: &str) -> Result<()> {
        let server = self
            .site
            .storages
            .get(name)
            .map(|storage| storage.server.as_str());
        self.host_with(server)?.run("ip link set uplink down")
    }

    fn pull(&mut self, interface: String) -> Result<()> {
        self.fabric.pull(interface);
        self.update_links()
    }

    fn set_switch_power(&mut self, switch: &str, is_on: bool) -> Result<()> {
        self.fabric.set_power(switch, is_on);
        self.update_links()
    }

    /// Does what an administrator does before asking: saves the network change, if there is one.
    pub(crate) fn prepare(&self, action: &Action) -> Result<()> {
        let (Action::Apply(node, change) | Action::RebootInto(node, change)) = action else {
            return Ok(());
        };
        let edits = self
            .site
            .changes
            .get(change)
            .context("the site has no such change")?;
        self.node(*node)?.write(
            PENDING_INTERFACES,
            self.site.file(Site::INTERFACES, *node, edits),
        )
    }

    /// Performs the action. A rebooted node stays down until [`Self::boot`].
    pub(crate) fn perform(&mut self, action: &Action) -> Result<()> {
        match action {
            Action::Reboot(node) | Action::RebootInto(node, _) => self.shut_down(*node),
            Action::TakeDown(switch) => self.set_switch_power(switch, false),
            Action::Apply(node, _) => self.reload_network(*node),
        }
    }
}

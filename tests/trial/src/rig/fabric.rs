//! The switches and cables of a site, all in one network namespace.
//!
//! A switch is a bridge, and an MLAG pair shares one. A mesh cable is a bridge with two ports, so that
//! both cards can lose their carrier. While a node has no power, its cards are parked here.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use quorate_tests::Container;
use site::{Host, Node, Port, Site};

use super::machine::{Machine, ip_batch};

/// The MTU of all switch ports and hosts.
const JUMBO: &str = "mtu 9000";
/// Turns off segmentation offload, so that a filter on the frame size sees real sizes.
const NO_OFFLOAD: &str = "gso_max_segs 1";
/// The LACP system id of the MLAG pair.
const MLAG_SYSTEM: &str = "02:00:00:00:fa:ff";

pub(super) struct Fabric {
    pub(super) machine: Machine,
    site: Site,
    /// The interfaces that lose their link with each switch.
    switch_ports: BTreeMap<String, Vec<String>>,
    /// The interfaces whose cable is pulled.
    pulled: BTreeSet<String>,
    dead_switches: BTreeSet<String>,
    /// The cards that have another name in their node.
    pub(super) renamed: BTreeSet<Port>,
}

/// Returns the name of the interface at the far end of a card's cable.
pub(super) fn far_end(port: &Port) -> String {
    format!("p{}-{}", port.node.0, port.card)
}

/// Returns the name of the switch port for one cable of a host.
fn host_port(host: usize, cable: usize) -> String {
    format!("h{host}-{cable}")
}

fn parked(port: &Port) -> String {
    format!("c{}-{}", port.node.0, port.card)
}

impl Fabric {
    pub(super) fn build(site: &Site) -> Result<Self> {
        let mut fabric = Self {
            machine: Machine::new(Container::fabric()?, "switches"),
            site: site.clone(),
            switch_ports: BTreeMap::new(),
            pulled: BTreeSet::new(),
            dead_switches: BTreeSet::new(),
            renamed: BTreeSet::new(),
        };
        fabric
            .machine
            .run("echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6")?;
        let filtering = if site.vlans().is_empty() {
            ""
        } else {
            "vlan_filtering 1"
        };
        let bridges = BTreeSet::from_iter(
            site.switches()
                .into_iter()
                .map(|switch| fabric.bridge(switch)),
        );
        let add = |name| format!("link add {name} up type bridge mcast_snooping 0 {filtering}");
        fabric.ip(&Vec::from_iter(bridges.iter().map(add)))?;
        for (port, _) in site.ports() {
            fabric.add_card(&port)?;
        }
        for (port, card) in site.ports() {
            fabric.connect(&port, &card.vlans)?;
        }
        for (one, other) in &site.switch_links {
            let (near, far) = (&link_end(one, other), &link_end(other, one));
            fabric.ip(&[format!(
                "link add {near} {JUMBO} type veth peer name {far} {JUMBO}"
            )])?;
            fabric.add_trunk(one, near)?;
            fabric.add_trunk(other, far)?;
        }
        Ok(fabric)
    }

    pub(super) fn ip(&self, lines: &[String]) -> Result<()> {
        self.machine.run(&ip_batch(lines))
    }

    /// Returns the bridge that plays a switch.
    pub(super) fn bridge(&self, switch: &str) -> String {
        if self.site.is_in_mlag(switch) {
            "mlag"
        } else {
            switch
        }
        .to_owned()
    }

    /// Returns the bridge port that carries a card's traffic: its far end, or the switch's bond.
    pub(super) fn bridge_port(&self, port: &Port) -> String {
        if self.site.is_in_lag(port) {
            format!("lag{}", port.node.0)
        } else {
            far_end(port)
        }
    }

    fn add_card(&self, port: &Port) -> Result<()> {
        let index = self.site.cards.keys().position(|card| *card == port.card);
        let mac = format!(
            "02:00:00:00:{:02}:{:02}",
            port.node.0,
            index.unwrap_or_default()
        );
        let (far, card) = (far_end(port), parked(port));
        self.ip(&[format!(
            "link add {far} {JUMBO} {NO_OFFLOAD} type veth peer name {card} address {mac} {NO_OFFLOAD}"
        )])
    }

    fn connect(&mut self, port: &Port, vlans: &[u16]) -> Result<()> {
        let (far, bridge_port) = (far_end(port), self.bridge_port(port));
        let Some(switch) = self.site.switch_of(port).map(str::to_owned) else {
            let Some(peer) = self.site.peer_of(port).filter(|peer| port < peer) else {
                return Ok(());
            };
            // Without its own spanning tree, the bridge passes BPDUs. The mask passes LLDP too.
            return self.ip(&[
                format!("link add w{far} up type bridge mcast_snooping 0 ageing_time 0 group_fwd_mask 0x4000"),
                format!("link set {far} master w{far}"),
                format!("link set {} master w{far}", far_end(&peer)),
            ]);
        };
        if self.site.is_in_lag(port) {
            let mode = match self.site.static_lag {
                true => "balance-xor".to_owned(),
                false => format!("802.3ad lacp_rate fast ad_actor_system {MLAG_SYSTEM}"),
            };
            self.machine.run(&format!(
                "ip link show {bridge_port} >/dev/null 2>&1 || ip link add {bridge_port} up {JUMBO} type bond \
                 miimon 100 mode {mode}
                 ip link set {far} master {bridge_port}"
            ))?;
        }
        self.join(&switch, &bridge_port, vlans)?;
        self.switch_ports.entry(switch).or_default().push(far);
        Ok(())
    }

    fn join(&self, switch: &str, interface: &str, vlans: &[u16]) -> Result<()> {
        let mut script = format!(
            "ip link set {interface} master {} up\n",
            self.bridge(switch)
        );
        script.extend(
            vlans
                .iter()
                .map(|vlan| format!("bridge vlan add dev {interface} vid {vlan}\n")),
        );
        self.machine.run(&script)
    }

    /// Makes an interface a port of the switch that carries all VLANs.
    fn add_trunk(&mut self, switch: &str, interface: &str) -> Result<()> {
        let ports = self.switch_ports.entry(switch.to_owned()).or_default();
        ports.push(interface.to_owned());
        self.join(switch, interface, &Vec::from_iter(self.site.vlans()))
    }

    /// Creates a machine outside the cluster. Its untagged interface is `uplink`.
    pub(super) fn add_host(&mut self, index: usize, name: &str, host: &Host) -> Result<Machine> {
        let machine = Machine::new(self.machine.container.node(name)?, name);
        let init = machine.container.init();
        let is_bonded = host.switches.len() > 1;
        let mut inside = Vec::new();
        if is_bonded {
            inside.push(format!(
                "link add uplink {JUMBO} type bond mode active-backup miimon 100"
            ));
        }
        for (number, switch) in host.switches.iter().enumerate() {
            let far = host_port(index, number);
            let card = if is_bonded {
                format!("eth{number}")
            } else {
                "uplink".to_owned()
            };
            // The pid is only valid outside the fabric's own PID namespace.
            let mut ip = self.machine.container.ip();
            let add = format!(
                "link add {far} {JUMBO} type veth peer name {card} {JUMBO} {NO_OFFLOAD} netns {init}"
            );
            xtask::shell::run(ip.args(add.split(' ')))?;
            self.add_trunk(switch, &far)?;
            inside.extend(is_bonded.then(|| format!("link set {card} master uplink")));
        }
        inside.push("link set uplink up".to_owned());
        for (vlan, address) in &host.addresses {
            let device = if *vlan == 0 {
                "uplink".to_owned()
            } else {
                inside.push(format!(
                    "link add vlan{vlan} link uplink up type vlan id {vlan}"
                ));
                format!("vlan{vlan}")
            };
            inside.push(format!("address add {address} dev {device}"));
        }
        machine.run(&(ip_batch(&inside) + &host.command))?;
        Ok(machine)
    }

    /// Starts an lldpd for each switch, if the site has LLDP.
    pub(super) fn start_lldp(&self) -> Result<()> {
        let switches = self.site.switches().into_iter();
        for (index, switch) in switches.enumerate().filter(|_| self.site.lldp) {
            let ports = Vec::from_iter(self.site.ports_of(switch).iter().map(far_end)).join(",!!");
            let config = format!(
                "configure system hostname {switch}\nconfigure system chassisid 02:00:00:00:fa:{index:02}\n\
                 configure lldp portidsubtype ifname\nconfigure lldp tx-interval 5\nconfigure lldp tx-hold 24\n"
            );
            self.machine.write(&format!("/run/{switch}.conf"), config)?;
            self.machine.start(&format!(
                "lldpd -d -I '!*,!!{ports}' -u /run/{switch}.socket -O /run/{switch}.conf"
            ))?;
        }
        Ok(())
    }

    /// Creates a node's container, and gives it its cards.
    pub(super) fn power_on(&self, node: Node) -> Result<Machine> {
        let name = node.to_string();
        let machine = Machine::new(self.machine.container.node(&name)?, &name);
        for (port, _) in self.site.ports().filter(|(port, _)| port.node == node) {
            self.insert_card(&port, &machine)?;
        }
        Ok(machine)
    }

    /// Takes a node's cards back, and ends its container.
    pub(super) fn power_off(&self, node: Node, machine: Machine) -> Result<()> {
        for (port, _) in self.site.ports().filter(|(port, _)| port.node == node) {
            self.remove_card(&port, &machine)?;
        }
        drop(machine);
        Ok(())
    }

    pub(super) fn insert_card(&self, port: &Port, node: &Machine) -> Result<()> {
        move_card(&self.machine, &parked(port), node, &self.name_in_node(port))
    }

    pub(super) fn remove_card(&self, port: &Port, node: &Machine) -> Result<()> {
        move_card(node, &self.name_in_node(port), &self.machine, &parked(port))
    }

    fn name_in_node(&self, port: &Port) -> String {
        match self.renamed.contains(port) {
            true => port.name_after_rename(),
            false => port.card.clone(),
        }
    }

    /// Plugs all cables in, and switches all switches on. Takes effect with [`Self::update_links`].
    pub(super) fn reconnect(&mut self) {
        self.pulled.clear();
        self.dead_switches.clear();
    }

    /// Pulls the cable at this interface. Takes effect with [`Self::update_links`].
    pub(super) fn pull(&mut self, interface: String) {
        self.pulled.insert(interface);
    }

    /// Switches a switch on or off. Takes effect with [`Self::update_links`].
    pub(super) fn set_power(&mut self, switch: &str, is_on: bool) {
        if is_on {
            self.dead_switches.remove(switch);
        } else {
            self.dead_switches.insert(switch.to_owned());
        }
    }

    /// Sets every link up or down, given the nodes that have power.
    pub(super) fn update_links(&self, has_power: impl Fn(Node) -> bool) -> Result<()> {
        let set = |name: &str, is_up: bool| {
            let state = if is_up && !self.pulled.contains(name) {
                "up"
            } else {
                "down"
            };
            format!("link set {name} {state}")
        };
        let mut lines = Vec::new();
        for (switch, ports) in &self.switch_ports {
            lines.extend(
                ports
                    .iter()
                    .map(|port| set(port, !self.dead_switches.contains(switch))),
            );
        }
        for (port, _) in self.site.ports() {
            if let Some(peer) = self.site.peer_of(&port) {
                let is_up = has_power(peer.node) && !self.pulled.contains(&far_end(&peer));
                lines.push(set(&far_end(&port), is_up));
            }
        }
        self.ip(&lines)
    }

    /// Returns the ports that a fault of the whole switch hits. A host with a cable to each switch
    /// of an MLAG pair keeps working through the other one.
    pub(super) fn ports_of(&self, switch: &str) -> Vec<String> {
        if !self.site.is_in_mlag(switch) {
            return self.switch_ports.get(switch).cloned().unwrap_or_default();
        }

        let mut ports = Vec::from_iter(self.site.ports_of(switch).iter().map(far_end));
        for host in self.site.hosts_only_at(switch) {
            ports.extend(self.ports_of_host(host));
        }
        ports
    }

    pub(super) fn ports_of_host(&self, name: &str) -> Vec<String> {
        let mut ports = Vec::new();
        for (index, (own, host)) in self.site.hosts.iter().enumerate() {
            if own == name {
                ports.extend((0..host.switches.len()).map(|cable| host_port(index, cable)));
            }
        }
        ports
    }

    /// Swaps the cables of two cards. Takes effect with [`Self::update_links`].
    pub(super) fn swap_cables(&self, one: &Port, other: &Port) -> Result<()> {
        // A switch port is known by its name, also to lldpd. So the far ends swap their names.
        let (first, second) = (far_end(one), far_end(other));
        let mut lines = vec![
            format!("link set {first} down"),
            format!("link set {second} down"),
            format!("link set {first} name swapped"),
            format!("link set {second} name {first}"),
            format!("link set swapped name {second}"),
        ];
        for port in [one, other] {
            let switch = self
                .site
                .switch_of(port)
                .context("the card has no switch")?;
            lines.push(format!(
                "link set {} master {}",
                far_end(port),
                self.bridge(switch)
            ));
        }
        self.ip(&lines)
    }
}

/// Returns the interface of `switch` whose cable leads to `other`.
pub(super) fn link_end(switch: &str, other: &str) -> String {
    format!("{switch}_{other}")
}

/// Moves a card to another machine, where it is down and has the default MTU.
fn move_card(from: &Machine, name: &str, to: &Machine, new_name: &str) -> Result<()> {
    let init = to.container.init();
    let words = format!("link set {name} netns {init} name {new_name} mtu 1500");
    xtask::shell::run(from.container.ip().args(words.split(' ')))
}

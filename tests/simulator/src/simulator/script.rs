//! The events that scenarios and the demo play, each one line of text.
//!
//! `nodes` is `pve-03`, `pve-03,pve-05`, `pve-05..pve-08` or `all`. `ports` is such a list followed by
//! an interface, as in `all/eno1`. A duration is `90s`, `5m` or `2h`.
//!
//! `defects.rs` adds the events of the form `cable pve-03/eno1 loses 5 %`.

use std::net::IpAddr;

use anyhow::{Context as _, Result, bail, ensure};
use facts::name::IfaceName;
use facts::network::link::Link;
use facts::network::routes::{NextHop, Route, RouteOrigin};
use ipnet::IpNet;
use quorum::event::Event as QuorumEvent;
use serde_json::json;

use super::Simulator;
use super::corosync::node_id;
use super::machine::{Card, Daemon, Upgrade};
use super::network::{self, Network};
use super::switches::{Switch, SwitchPort};
use crate::description::{Guest, GuestGroup, Node, Port};

/// The time for which a restart stops corosync.
const COROSYNC_RESTART_MS: u64 = 3_000;

/// Parses a duration into milliseconds.
pub fn parse_duration(word: &str) -> Result<u64> {
    for (unit, ms) in [('s', 1_000), ('m', 60_000), ('h', 3_600_000)] {
        if let Some(Ok(count)) = word.strip_suffix(unit).map(str::parse::<u64>) {
            return Ok(count * ms);
        }
    }
    bail!("{word:?} is no duration: 90s, 5m, 2h")
}

fn unknown<T>() -> Result<T> {
    bail!("there is no such event; tests/simulator/src/simulator/script.rs has them all")
}

impl Simulator {
    /// Plays one event.
    pub fn play(&mut self, line: &str) -> Result<()> {
        let words = Vec::from_iter(line.split_whitespace());
        let played = self.play_words(&words);
        played.with_context(|| format!("cannot play {line:?}"))?;
        self.is_rewired = true;
        self.settle()
    }

    fn play_words(&mut self, words: &[&str]) -> Result<()> {
        if self.play_defect(words)? {
            return Ok(());
        }

        match *words {
            ["switch", name, ref event @ ..] => self.play_on_switch(name, event)?,
            ["frames", "over", bytes, "dropped", "by", switch] => {
                for port in self.site.ports_of(switch) {
                    self.switch_port(&port)?.max_bytes = bytes.parse()?;
                }
            }
            ["vlan", id, "removed", "from", switch] if !switch.contains('/') => {
                for port in self.site.ports_of(switch) {
                    self.switch_port(&port)?.vlans.remove(&id.parse()?);
                }
            }
            ["cables", one, "and", other, "swapped"] => self.swap_cables(one, other)?,
            [
                "path",
                from,
                "to",
                to,
                "on",
                "link",
                link,
                state @ ("cut" | "mended"),
            ] => {
                self.set_paths(from, to, link.parse()?, state == "cut")?;
            }
            ["guest", id, "moves", "to", node] => {
                let mut guest = self.ha.remove(id.parse()?).context("no such guest")?;
                guest.node = *self.parse_nodes(node)?.first().context("no such node")?;
                self.ha.add(guest);
            }
            [
                "guests",
                first,
                "to",
                last,
                "are",
                event @ ("created" | "deleted"),
            ] => {
                for id in first.parse()?..=last.parse()? {
                    match event {
                        "created" => self.create_guest(id)?,
                        _ => drop(self.ha.remove(id).context("no such guest")?),
                    }
                }
            }
            ["membership", "hangs"] => self.set_stalled(true)?,
            ["membership", "completes"] => self.set_stalled(false)?,
            ["qdevice", "goes", "away"] => self.set_server(self.site.qnetd.clone(), false)?,
            ["qdevice", "comes", "back"] => self.set_server(self.site.qnetd.clone(), true)?,
            ["collector", "loses", "its", "network"] => self.set_host("collector", false),
            ["collector", "gets", "its", "network", "back"] => self.set_host("collector", true),
            _ => return self.play_on_each(words),
        }
        Ok(())
    }

    /// Finds the word that names nodes or ports, and plays the event on each of them.
    fn play_on_each(&mut self, words: &[&str]) -> Result<()> {
        let mut targets = words.iter();
        let Some(target) = targets.find(|word| word.starts_with("pve-") || word.starts_with("all"))
        else {
            return unknown();
        };

        if target.contains('/') {
            for port in self.parse_ports(target)? {
                self.play_on_port(&port, words)?;
            }
        } else {
            for node in self.parse_nodes(target)? {
                self.play_on_node(node, words)?;
            }
        }
        Ok(())
    }

    fn play_on_switch(&mut self, name: &str, event: &[&str]) -> Result<()> {
        let now_ms = self.clock.now_ms;
        let switch = self.switch(name)?;
        match *event {
            ["loses", "power"] => switch.has_power = false,
            ["gets", "power"] => switch.has_power = true,
            ["goes", "mute"] => switch.hangs = true,
            ["speaks", "again"] => switch.hangs = false,
            ["reboots", "for", duration] => {
                switch.has_power = false;
                switch.starts_at_ms = Some(now_ms + parse_duration(duration)?);
            }
            _ => return unknown(),
        }
        Ok(())
    }

    fn play_on_port(&mut self, port: &Port, words: &[&str]) -> Result<()> {
        let (node, name) = (port.node, port.card.as_str());
        match *words {
            ["cable", _, "cut"] => self.card(port)?.has_cable = false,
            ["cable", _, "mended"] => self.card(port)?.has_cable = true,
            ["cable", _, "flaps", count, "times", "every", period] => {
                let (now_ms, half_ms) = (self.clock.now_ms, parse_duration(period)? / 2);
                let changes = (0..count.parse::<u64>()? * 2).rev();
                self.card(port)?.flaps_at_ms = changes.map(|nth| now_ms + nth * half_ms).collect();
            }
            ["card", _, "hangs"] => {
                self.card(port)?.is_hung = true;
                self.log_card(port, "Detected Hardware Unit Hang:")?;
            }
            ["card", _, "resets"] => {
                self.card(port)?.is_hung = false;
                self.log_card(port, "Reset adapter unexpectedly")?;
                let link_is_up = "NIC Link is Up 1000 Mbps Full Duplex, Flow Control: None";
                self.log_card(port, link_is_up)?;
            }
            ["speed", _, mbps] => self.card(port)?.mbps = mbps.parse()?,
            ["names", _, "becomes", new, "at", "boot"] => self.card(port)?.next_name = new.into(),
            ["bond", _, "lacks", card] => {
                let card = card.to_owned();
                self.card(&Port { node, card })?.is_left_out = true;
            }
            ["mtu", _, bytes] => {
                let network = self.network(node)?;
                for configuration in [&mut network.file, &mut network.applied] {
                    network::set_mtu(configuration, name, bytes.parse()?)?;
                }
            }
            ["vlans", first, "to", last, "missing", "on", _] => {
                let removed = (name.to_owned(), first.parse()?..=last.parse()?);
                self.network(node)?.removed_vlans.push(removed);
            }
            ["port", _, "leaves", "its", "LACP", "group"] => {
                self.switch_port(port)?.runs_lacp = false
            }
            ["port", _, "joins", "its", "LACP", "group"] => {
                self.switch_port(port)?.runs_lacp = true
            }
            ["partner", _, "is", system] => self.switch_port(port)?.lacp_system = system.into(),
            ["vlan", id, "removed", "from", _] => {
                self.switch_port(port)?.vlans.remove(&id.parse()?);
            }
            ["vlan", id, "restored", "on", _] => {
                self.switch_port(port)?.vlans.insert(id.parse()?);
            }
            _ => return unknown(),
        }
        Ok(())
    }

    fn play_on_node(&mut self, node: Node, words: &[&str]) -> Result<()> {
        let clock = self.clock.clone();
        let machine = self.machine_mut(node)?;
        match *words {
            ["node", _, "loses", "power"] => machine.power_off(),
            ["node", _, "gets", "power"] if machine.has_power() => {}
            ["node", _, "gets", "power"] => machine.power_on(&clock),
            ["node", _, "shuts", "down"] => machine.shut_down(false, 0, &clock),
            ["node", _, "reboots"] | ["shutdown", "of", _, "continues"] => {
                machine.shut_down(true, 0, &clock);
            }
            ["shutdown", "of", _, "hangs"] => {
                machine.shut_down(true, 0, &clock);
                machine.next_step_ms = None;
            }
            [
                "node",
                _,
                "moves",
                count,
                "guests",
                "in",
                duration,
                "and",
                "reboots",
            ] => {
                let duration_ms = parse_duration(duration)?;
                machine.shut_down(true, duration_ms, &clock);
                self.migrate_new_guests(node, count.parse()?, duration_ms);
            }
            ["pmxcfs", _, "hangs"] => machine.pmxcfs_hangs = true,
            ["pmxcfs", _, "answers"] => machine.pmxcfs_hangs = false,
            ["watchdog", _, "warns"] => {
                self.log(node, "watchdog-mux", "client watchdog is about to expire")?;
            }
            ["kernel", "of", _, "logs", ref text @ ..] => self.log_kernel(node, &text.join(" "))?,
            ["agent", _, "stops"] => machine.runs_agent = false,
            ["agent", _, "starts"] => machine.runs_agent = machine.is_up(),
            ["corosync" | "retransmits" | "config" | "pvecm", ..] => {
                self.play_on_corosync(node, words)?;
            }
            ["upgrade", "of", _, "is", "offered"] => machine.upgrade = Upgrade::Offered,
            ["upgrade", "of", _, "is", "withdrawn"] => machine.upgrade = Upgrade::None,
            ["upgrade", "of", _, "is", "interrupted"] => machine.upgrade = Upgrade::Interrupted,
            ["upgrade", "of", _, "is", "installed"] => machine.upgrade = Upgrade::Installed,
            ["guest", "on", _, "changes", "its", "link"] => {
                toggle_guest_link(&mut machine.network)?
            }
            [
                "route",
                "on",
                _,
                "to",
                "the",
                "network",
                "of",
                "link",
                link,
                "through",
                tunnel,
            ] => {
                self.divert_link(node, link.parse()?, tunnel)?;
            }
            ["change", name, "applied", "on", _] => self.set_change(node, name, true)?,
            ["change", name, "reverted", "on", _] => self.set_change(node, name, false)?,
            _ => return unknown(),
        }
        Ok(())
    }

    fn play_on_corosync(&mut self, node: Node, words: &[&str]) -> Result<()> {
        let clock = self.clock.clone();
        let machine = self.machine_mut(node)?;
        match *words {
            ["corosync", _, "crashes"] => machine.corosync = Daemon::Crashed,
            ["corosync", _, "stops"] => machine.corosync = Daemon::Stopped,
            ["corosync", _, "starts"] => machine.start_corosync(),
            ["corosync", _, "restarts"] => {
                machine.corosync = Daemon::Stopped;
                machine.corosync_starts_at_ms = Some(clock.after(COROSYNC_RESTART_MS));
            }
            ["retransmits", _, count] => machine.retransmits += count.parse::<u64>()?,
            ["config", "version", version, "arrives", "on", _] => {
                machine.config_version = version.parse()?;
            }
            ["config", "version", version, "runs", "on", _] => {
                machine.running_version = version.parse()?;
            }
            ["pvecm", "expected", votes, "on", _] => {
                let (node, votes) = (node_id(node)?, votes.parse()?);
                self.ring
                    .count_votes(&QuorumEvent::Expected { node, votes })?;
            }
            _ => return unknown(),
        }
        Ok(())
    }

    /// Parses a list of nodes.
    pub fn parse_nodes(&self, word: &str) -> Result<Vec<Node>> {
        if word == "all" {
            return Ok(self.site.nodes().collect());
        }

        let mut nodes = Vec::new();
        for part in word.split(',') {
            let (first, last) = part.split_once("..").unwrap_or((part, part));
            nodes.extend((self.parse_node(first)?.0..=self.parse_node(last)?.0).map(Node));
        }
        Ok(nodes)
    }

    pub fn parse_node(&self, name: &str) -> Result<Node> {
        let node = self.site.nodes().find(|node| node.to_string() == name);
        node.with_context(|| format!("the site has no node {name:?}"))
    }

    pub(super) fn parse_ports(&self, word: &str) -> Result<Vec<Port>> {
        let parts = word.split_once('/');
        let (nodes, card) = parts.with_context(|| format!("{word:?} is no port: NODE/CARD"))?;
        let nodes = self.parse_nodes(nodes)?.into_iter();
        let card = card.to_owned();
        Ok(Vec::from_iter(nodes.map(|node| Port {
            node,
            card: card.clone(),
        })))
    }

    pub(super) fn switch(&mut self, name: &str) -> Result<&mut Switch> {
        let switch = self.fabric.switches.get_mut(name);
        switch.with_context(|| format!("the site has no switch {name:?}"))
    }

    pub(super) fn card(&mut self, port: &Port) -> Result<&mut Card> {
        let card = self.machine_mut(port.node)?.cards.get_mut(&port.card);
        card.with_context(|| format!("the site has no card {port}"))
    }

    /// Returns the switch port that a card is plugged into.
    pub(super) fn switch_port(&mut self, port: &Port) -> Result<&mut SwitchPort> {
        let key = self.card(port)?.plugged_into.clone();
        let far_end = self.fabric.ports.get_mut(&key);
        far_end.with_context(|| format!("{port} is not plugged into a switch"))
    }

    pub(super) fn network(&mut self, node: Node) -> Result<&mut Network> {
        Ok(&mut self.machine_mut(node)?.network)
    }

    pub(super) fn set_host(&mut self, name: &str, runs: bool) {
        match runs {
            true => self.stopped_hosts.remove(name),
            false => self.stopped_hosts.insert(name.to_owned()),
        };
    }

    /// Stops or starts the host that has this address.
    pub(super) fn set_server(&mut self, address: Option<String>, runs: bool) -> Result<()> {
        let host = address.and_then(|address| self.site.host_with(&address));
        let host = host
            .context("no host of the site has that service")?
            .to_owned();
        self.set_host(&host, runs);
        Ok(())
    }

    fn swap_cables(&mut self, one: &str, other: &str) -> Result<()> {
        let (one, other) = (self.parse_ports(one)?, self.parse_ports(other)?);
        let ([one], [other]) = (one.as_slice(), other.as_slice()) else {
            bail!("name two single ports");
        };

        self.switch_port(one)?.card = other.clone();
        self.switch_port(other)?.card = one.clone();
        let first = self.card(one)?.plugged_into.clone();
        let second = std::mem::replace(&mut self.card(other)?.plugged_into, first);
        self.card(one)?.plugged_into = second;
        Ok(())
    }

    fn ring_address(&self, node: Node, link: usize) -> Result<IpAddr> {
        let address = self.site.rings.get(link).context("there is no such link")?;
        Ok(self.site.fill(address, node).parse()?)
    }

    fn set_paths(&mut self, from: &str, to: &str, link: usize, is_cut: bool) -> Result<()> {
        for from in self.parse_nodes(from)? {
            for to in self.parse_nodes(to)? {
                let path = (from, self.ring_address(to, link)?);
                match is_cut {
                    true => self.paths.blocked.insert(path),
                    false => self.paths.blocked.remove(&path),
                };
            }
        }
        Ok(())
    }

    /// Starts a VPN whose network overlaps that of a corosync link, with a more specific route.
    fn divert_link(&mut self, node: Node, link: usize, tunnel: &str) -> Result<()> {
        let own = self.ring_address(node, link)?;
        ensure!(own.is_ipv4(), "only IPv4 can be diverted");
        let ring = IpNet::new(own, 24)?.trunc();
        let address = ring.hosts().nth(199).context("the network is too small")?;

        let tunnel_link = Link {
            kind: Some("tun".to_owned()),
            addresses: Some(vec![network::address(IpNet::new(address, 24)?)]),
            ..network::plain_link(tunnel, true)?
        };
        let network = self.network(node)?;
        network.extra_links.insert(tunnel.to_owned(), tunnel_link);
        add_route(network, IpNet::new(own, 25)?.trunc(), tunnel)
    }

    /// Edits the interfaces file with one of the site's `changes` or takes that back, and reloads it.
    fn set_change(&mut self, node: Node, name: &str, is_applied: bool) -> Result<()> {
        let change = self.site.changes.get(name);
        let change = change.context("the site has no such change")?.clone();
        let mut edits = self.network(node)?.edits.clone();
        edits.retain(|edit| !change.contains(edit));
        if is_applied {
            edits.extend(change);
        }

        let file = network::parse_files(&self.site, node, &edits)?;
        let network = self.network(node)?;
        (network.edits, network.file) = (edits, file);
        network.reload();
        Ok(())
    }

    fn migrate_new_guests(&mut self, node: Node, count: usize, duration_ms: u64) {
        for number in 1..=count {
            let id = node.0 * 1_000 + number;
            self.ha.add(Guest {
                id,
                name: format!("guest-{id}"),
                node,
                address: String::new(),
                is_running: true,
                group: GuestGroup {
                    vm: true,
                    ..GuestGroup::default()
                },
            });
            let end_ms = self.clock.after(duration_ms * number as u64 / count as u64);
            self.ha.migrations.push((end_ms, id));
        }
    }

    /// Adds a clone of a node's first guest. The nodes take turns.
    fn create_guest(&mut self, id: usize) -> Result<()> {
        let original = self.ha.guests_on(Node(id % self.site.nodes + 1)).next();
        let Some(original) = original.or(self.ha.guests().next()) else {
            bail!("the site has no guest to clone");
        };

        self.ha.add(Guest {
            id,
            name: format!("guest-{id}"),
            address: String::new(),
            ..original.clone()
        });
        Ok(())
    }

    fn set_stalled(&mut self, is_stalled: bool) -> Result<()> {
        self.is_stalled = is_stalled;
        let line = if is_stalled {
            "[TOTEM ] A new membership (1.5) was formed. Members"
        } else {
            "[MAIN  ] Completed service synchronization, ready to provide service."
        };

        for node in self.site.nodes() {
            self.log(node, "corosync", line)?;
        }
        Ok(())
    }

    /// Logs a line of a daemon, and lets the agent's parser classify it.
    fn log(&mut self, node: Node, program: &str, message: &str) -> Result<()> {
        let entry = json!({
            "_TRANSPORT": "syslog",
            "_UID": "0",
            "SYSLOG_IDENTIFIER": program,
            "MESSAGE": message,
            "__REALTIME_TIMESTAMP": self.clock.now().as_microsecond().to_string(),
        });
        let parsed = facts::parse::journal::parse_line(&entry.to_string())?;
        self.machine_mut(node)?.journal.extend(parsed.event);
        Ok(())
    }

    fn log_card(&mut self, port: &Port, text: &str) -> Result<()> {
        let message = format!("e1000e 0000:00:1f.6 {}: {text}", self.card(port)?.name);
        self.log_kernel(port.node, &message)
    }

    /// Logs an error of the kernel, and lets the agent's parser classify it.
    fn log_kernel(&mut self, node: Node, message: &str) -> Result<()> {
        let entry = json!({
            "_TRANSPORT": "kernel",
            "_KERNEL_DEVICE": message.contains(" 0000:").then_some("+pci:0000:00:1f.6"),
            "PRIORITY": "3",
            "SYSLOG_FACILITY": "0",
            "SYSLOG_IDENTIFIER": "kernel",
            "MESSAGE": message,
            "__REALTIME_TIMESTAMP": self.clock.now().as_microsecond().to_string(),
        });
        let parsed = facts::parse::journal::parse_line(&entry.to_string())?;
        self.machine_mut(node)?.journal.extend(parsed.event);
        Ok(())
    }
}

pub(super) fn add_route(network: &mut Network, destination: IpNet, interface: &str) -> Result<()> {
    network.extra_routes.push(Route {
        destination,
        metric: 0,
        origin: RouteOrigin::Static,
        next_hops: vec![NextHop {
            interface: IfaceName::new(interface)?,
            gateway: None,
        }],
    });
    Ok(())
}

fn toggle_guest_link(network: &mut Network) -> Result<()> {
    const TAP: &str = "tap900i0";
    let had_carrier = network.extra_links.get(TAP).and_then(|link| link.carrier);
    let tap = Link {
        kind: Some("tun".to_owned()),
        master: Some(IfaceName::new("vmbr0")?),
        ..network::plain_link(TAP, had_carrier != Some(true))?
    };
    network.extra_links.insert(TAP.to_owned(), tap);
    Ok(())
}

//! A running site. Nodes and hosts are containers, switches are bridges, and cables are veth pairs.
//!
//! Real: the kernel's network stack, ifupdown2, corosync, qnetd, lldpd, FRR, Open vSwitch, Ceph and
//! Quorate. Simulated: /etc/pve and the services behind it ([`proxmox`]), and systemd.

mod ceph;
mod corosync;
mod edit;
mod fabric;
mod habit;
mod inject;
pub(crate) mod limits;
mod machine;
mod node;
mod proxmox;
mod quorate;
pub(crate) mod rollout;
mod step;
mod truth;
mod units;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixListener;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};

use fabric::Fabric;
use machine::Machine;
use proxmox::Proxmox;
pub(crate) use quorate::Quorate;
use site::{Event, Guest, Node, Site};

/// The limit for anything that takes seconds on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Rig {
    site: Site,
    /// The nodes that have power.
    nodes: BTreeMap<Node, Machine>,
    hosts: BTreeMap<String, Machine>,
    guests: BTreeMap<usize, Guest>,
    /// The command socket of each running guest, by which a container counts as running.
    guest_sockets: BTreeMap<usize, UnixListener>,
    /// Nodes whose corosync is stopped with SIGSTOP. Their tools would hang.
    frozen: BTreeSet<Node>,
    /// The HA guests that could not leave the node that is rebooting.
    failed_moves: BTreeSet<usize>,
    /// The faults that are not repaired yet.
    faults: Vec<Event>,
    proxmox: Proxmox,
    /// The last field, because dropping it ends all other containers.
    fabric: Fabric,
}

impl Rig {
    /// Builds the site, and waits until every need works.
    pub(crate) fn build(site: &Site) -> Result<Self> {
        let mut rig = Self {
            site: site.clone(),
            nodes: BTreeMap::new(),
            hosts: BTreeMap::new(),
            guests: site
                .guests()
                .into_iter()
                .map(|guest| (guest.id, guest))
                .collect(),
            guest_sockets: BTreeMap::new(),
            frozen: BTreeSet::new(),
            failed_moves: BTreeSet::new(),
            faults: Vec::new(),
            proxmox: Proxmox::new(site)?,
            fabric: Fabric::build(site)?,
        };
        for (index, (name, host)) in site.hosts.iter().enumerate() {
            let machine = rig.fabric.add_host(index, name, host)?;
            for (_, address) in &host.addresses {
                for server in node::storage_servers(site, address) {
                    machine.start(&server)?;
                }
            }
            rig.hosts.insert(name.clone(), machine);
        }
        rig.prepare_habits()?;
        rig.fabric.start_lldp()?;
        if let Some(host) = site
            .qnetd
            .as_deref()
            .and_then(|address| site.host_with(address))
        {
            rig.host(host)?.start(corosync::QNETD)?;
        }
        for node in site.nodes() {
            rig.boot(node)?;
        }
        rig.wait_until("the site to be healthy", |rig| {
            let broken = rig.measure()?.broken;
            Ok(broken.first().map(|need| format!("broken: {need}")))
        })?;
        for node in site.nodes().filter(|_| site.lldp) {
            rig.wait_until("LLDP neighbours", |rig| {
                let neighbours = rig
                    .node(node)?
                    .output("lldpcli -f keyvalue show neighbors")?;
                let mut cards = site.cards.keys();
                let alone = cards.find(|card| !neighbours.contains(&format!("lldp.{card}.")));
                Ok(alone.map(|card| format!("{node}/{card} has none")))
            })?;
        }
        rig.create_ceph()?;
        // On a fast machine, the last update can be from before the cluster had formed.
        rig.proxmox.invalidate();
        rig.update_proxmox()?;
        // Pauses so far do not matter, because no agent is running yet.
        rig.proxmox.longest_pause = Duration::ZERO;
        Ok(rig)
    }

    /// Lets time pass while the simulated Proxmox VE services keep running.
    pub(crate) fn idle(&mut self, duration: Duration) -> Result<()> {
        let end = Instant::now() + duration;
        loop {
            self.update_proxmox()?;
            let Some(left) = end.checked_duration_since(Instant::now()) else {
                return Ok(());
            };
            sleep(left.min(POLL_INTERVAL));
        }
    }

    /// Idles until `obstacle` returns `None`.
    fn wait_until(
        &mut self,
        what: &str,
        mut obstacle: impl FnMut(&Self) -> Result<Option<String>>,
    ) -> Result<()> {
        let end = Instant::now() + TIMEOUT;
        self.update_proxmox()?;
        while let Some(obstacle) = obstacle(self)? {
            if Instant::now() > end {
                bail!("timed out waiting for {what}: {obstacle}");
            }
            self.idle(POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn node(&self, node: Node) -> Result<&Machine> {
        self.nodes
            .get(&node)
            .with_context(|| format!("{node} has no power"))
    }

    fn host(&self, name: &str) -> Result<&Machine> {
        self.hosts
            .get(name)
            .with_context(|| format!("there is no host {name}"))
    }

    fn host_with(&self, address: Option<&str>) -> Result<&Machine> {
        let name = address.and_then(|address| self.site.host_with(address));
        self.host(name.with_context(|| format!("no host has the address {address:?}"))?)
    }

    /// Returns the guests that run now.
    fn running_guests(&self) -> impl Iterator<Item = &Guest> {
        self.guest_sockets
            .keys()
            .filter_map(|id| self.guests.get(id))
    }
}

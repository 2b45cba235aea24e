//! Simulates a site in virtual time, and gives the reports of its agents.
//!
//! The simulator knows nothing of rules or predictions. It floods frames through cables, switches,
//! bonds and bridges, and everything else follows from which packets arrive. It shares four things
//! with the product: the parsers, the effect of an interfaces file (`facts::network::planned`), the choice of
//! the bridges that an agent tests, and the counting of votes (the `quorum` crate).

mod clock;
mod corosync;
mod defects;
mod frames;
mod ha;
mod inject;
mod learning;
mod machine;
mod network;
mod paths;
mod probes;
mod report;
mod script;
mod switches;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};

use self::clock::Clock;
use self::corosync::Ring;
use self::ha::Ha;
use self::machine::Machine;
use self::paths::Paths;
use self::probes::Probes;
use self::report::ClusterFiles;
use self::switches::Fabric;
use crate::description::{Node, Site};

pub use self::defects::{Defect, Need, Part};
pub use self::inject::NotSimulated;
pub use self::script::parse_duration;
pub use self::switches::MLAG_SYSTEM;

#[derive(Debug, Clone)]
pub struct Simulator {
    site: Site,
    files: ClusterFiles,
    clock: Clock,
    fabric: Fabric,
    machines: BTreeMap<Node, Machine>,
    stopped_hosts: BTreeSet<String>,
    paths: Paths,
    /// `None` unless the agents count single packets.
    probes: Option<Probes>,
    ring: Ring,
    /// Whether corosync is stuck in forming a membership. Nobody can write to `/etc/pve` then.
    is_stalled: bool,
    ha: Ha,
    /// Whether something has changed that can affect which packets arrive.
    is_rewired: bool,
    /// When a port that has taken over has been active for long enough to be proven.
    proofs_due_ms: Option<u64>,
    revision: u64,
}

impl Simulator {
    /// Creates a site that has been running for a month. If the description has a fault, the nodes
    /// notice it as if it had just begun.
    pub fn new(site: Site, cluster_name: &str, start_unix_ms: i64) -> Result<Self> {
        let files = ClusterFiles::new(&site, cluster_name)?;
        let fabric = Fabric::new(&site);
        let mut machines = BTreeMap::new();
        for node in site.nodes() {
            let machine = Machine::new(&site, node);
            let machine = machine.with_context(|| format!("cannot simulate {node}"))?;
            machines.insert(node, machine);
        }

        let mut simulator = Self {
            clock: Clock {
                now_ms: 0,
                next_ms: 0,
                start_unix_ms,
                is_instant: false,
            },
            fabric,
            machines,
            stopped_hosts: BTreeSet::new(),
            paths: Paths::default(),
            probes: None,
            ring: Ring::new(&site, &files.corosync_conf)?,
            is_stalled: false,
            ha: Ha::new(&site),
            is_rewired: true,
            proofs_due_ms: None,
            revision: 0,
            files,
            site,
        };
        simulator.settle()?;
        simulator.remember_earlier_proofs()?;
        Ok(simulator)
    }

    /// Makes events take their full effect at once. Only a watchdog still takes its time.
    pub fn skip_delays(&mut self) {
        self.clock.is_instant = true;
    }

    pub fn site(&self) -> &Site {
        &self.site
    }

    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms
    }

    /// Returns a number that grows whenever a report may have changed in more than its times and
    /// counters.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the next moment at which something happens by itself, or `u64::MAX`.
    pub fn next_change_ms(&self) -> u64 {
        let probes_ms = self.probes.as_ref().map_or(u64::MAX, Probes::next_ms);
        self.clock.next_ms.min(probes_ms)
    }

    pub fn advance_to(&mut self, end_ms: u64) -> Result<()> {
        while self.next_change_ms() <= end_ms {
            self.clock.now_ms = self.next_change_ms();
            if self.clock.now_ms == self.clock.next_ms {
                self.settle()?;
            }
            self.run_probes();
        }
        self.clock.now_ms = self.clock.now_ms.max(end_ms);
        Ok(())
    }

    pub fn has_power(&self, node: Node) -> bool {
        self.machines.get(&node).is_some_and(Machine::has_power)
    }

    pub fn runs_agent(&self, node: Node) -> bool {
        let machine = self.machines.get(&node);
        machine.is_some_and(|machine| machine.runs_agent)
    }

    pub fn reaches_collector(&self, node: Node) -> bool {
        self.paths.passes(node, self.files.collector)
    }

    pub fn boot_id(&self, node: Node) -> String {
        let boots = self.machines.get(&node).map_or(0, |machine| machine.boots);
        format!("b007b007-0000-4000-8000-{:06}{boots:06}", node.0)
    }

    pub fn uptime_ms(&self, node: Node) -> u64 {
        let machine = self.machines.get(&node);
        let booted_ms = machine.map_or(0, |machine| machine.booted_ms);
        self.clock.now_ms.saturating_sub_signed(booted_ms)
    }

    fn machine(&self, node: Node) -> Result<&Machine> {
        let machine = self.machines.get(&node);
        machine.with_context(|| format!("the site has no node {node}"))
    }

    fn machine_mut(&mut self, node: Node) -> Result<&mut Machine> {
        let machine = self.machines.get_mut(&node);
        machine.with_context(|| format!("the site has no node {node}"))
    }

    /// Applies all that is due now, and its consequences.
    fn settle(&mut self) -> Result<()> {
        let mut was_rewired = false;
        loop {
            self.clock.next_ms = u64::MAX;
            self.is_rewired |= self.fabric.update(&mut self.clock);
            for machine in self.machines.values_mut() {
                self.is_rewired |= machine.update(&mut self.clock);
            }
            self.update_cards();

            if std::mem::take(&mut self.is_rewired) {
                self.update_networks()?;
                self.find_paths();
                was_rewired = true;
            }
            self.paths.notice(&mut self.clock);
            self.update_ring()?;
            self.update_ha();

            // A watchdog may have reset a node, or HA may have moved a guest.
            if !self.is_rewired {
                self.revision += 1;
                return self.update_proofs(was_rewired);
            }
        }
    }
}

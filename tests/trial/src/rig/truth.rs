//! Measures what works, with `ping`, `rados` and `corosync-quorumtool`. Nothing here asks Quorate, or reasons
//! about the site's layout.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use quorate_tests::Membership;
use site::{Guest, Node};

use super::Rig;
use super::ceph::PROBE_CONFIG;
use super::machine::output_of;
use super::proxmox::PMXCFS_RUNS;
use crate::record::{Need, Truth};

pub(super) const STANDARD_MTU: u32 = 1_500;
const JUMBO_MTU: u32 = 9_000;
/// The options of the pings that look for loss. They take 2 s, and miss a loss of 5 % in one of 170 runs.
const SERIES: &str = "-q -c 100 -i 0.02 -W 1";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Probe {
    /// A command that succeeds if the need works.
    Command(String),
    /// A `ping` command without a count. One answer is enough.
    Ping(String),
    /// The same, and a series of pings shows whether packets are lost.
    Series(String),
}

impl Probe {
    fn ping(address: &str) -> Self {
        Self::Ping(format!("ping -n {address}"))
    }

    /// Returns a line that prints `works INDEX`, and perhaps `lossy INDEX`.
    fn script(&self, index: usize, seconds: u32, counts_loss: bool) -> String {
        let mut line = match self {
            Self::Command(command) => format!("{{ {command}; }}"),
            Self::Ping(ping) | Self::Series(ping) => format!("{ping} -c 1 -i 0.3 -w {seconds}"),
        };
        line += &format!(" >/dev/null 2>&1 && echo works {index}");
        if counts_loss && let Self::Series(ping) = self {
            line += &format!(
                " && ! {ping} {SERIES} 2>&1 | grep -q ' 0% packet loss' && echo lossy {index}"
            );
        }
        format!("{{ {line}; }} &\n")
    }
}

/// Returns a `ping` command for packets of exactly this size, which must not be fragmented.
fn ping_with_size(address: &str, bytes: u32) -> String {
    let headers = if address.contains(':') { 48 } else { 28 };
    format!("ping -n -M do -s {} {address}", bytes - headers)
}

impl Rig {
    /// Measures every need of the running nodes and guests.
    pub(crate) fn measure(&self) -> Result<Truth> {
        // Nothing that runs needs a backup server.
        let is_backup = |name: &str| self.site.storages.get(name).is_some_and(|it| it.backup);
        let mut truth = self.probe(5, true, |need| match need {
            Need::Storage(_, name) | Need::StorageFullSize(_, name) => !is_backup(name),
            _ => true,
        })?;

        for guest in self.running_guests().filter(|guest| guest.group.ha) {
            truth.working.insert(Need::Move(guest.id));
        }
        truth
            .broken
            .extend(self.failed_moves.iter().copied().map(Need::Move));
        Ok(truth)
    }

    /// Measures quickly what Proxmox VE's own services notice. This also gives each node the
    /// occasional traffic to its gateway that a real one has.
    pub(super) fn measure_like_proxmox(&self) -> Result<Truth> {
        self.probe(1, false, |need| {
            matches!(need, Need::Storage(..) | Need::Ceph(..) | Need::Gateway(_))
        })
    }

    /// Whether full-size packets reach the target's own address, which a migration logs in to, and
    /// its address in the migration network.
    ///
    /// No other measurement uses that network, because its traffic would be proof for the agents.
    pub(super) fn can_migrate(&self, node: Node, target: Node) -> Result<bool> {
        let mut script = String::new();
        for address in self.site.migration.iter().chain([&self.site.address]) {
            let ping = ping_with_size(&self.site.fill(address, target), STANDARD_MTU);
            script += &format!("{ping} -c 1 -i 0.3 -w 5 >/dev/null\n");
        }
        let output = self.node(node)?.output(&(script + "echo works"))?;
        Ok(output.trim() == "works")
    }

    /// Runs the probes of all nodes in parallel. Each repeats until an answer or `seconds` have passed.
    fn probe(
        &self,
        seconds: u32,
        counts_loss: bool,
        filter: impl Fn(&Need) -> bool,
    ) -> Result<Truth> {
        let mut running = Vec::new();
        for (node, machine) in &self.nodes {
            // Needs with the same probe share one process.
            let mut probes: BTreeMap<Probe, Vec<Need>> = BTreeMap::new();
            for (need, probe) in self.probes(*node) {
                if filter(&need) {
                    probes.entry(probe).or_default().push(need);
                }
            }

            let mut script = String::new();
            for (index, probe) in probes.keys().enumerate() {
                script += &probe.script(index, seconds, counts_loss);
            }
            script += "wait\n";
            if !self.frozen.contains(node) {
                script += "timeout 20 corosync-quorumtool -s 2>&1";
            }
            running.push((*node, probes, machine.spawn(&script)?));
        }

        let mut truth = Truth::default();
        for (node, probes, child) in running {
            let output = output_of(child)?;
            let lines = BTreeSet::from_iter(output.lines());
            for (index, needs) in probes.into_values().enumerate() {
                if lines.contains(format!("lossy {index}").as_str()) {
                    truth.lossy.extend(needs.clone());
                }
                match lines.contains(format!("works {index}").as_str()) {
                    true => truth.working.extend(needs),
                    false => truth.broken.extend(needs),
                }
            }

            let membership = Membership::parse(&output);
            match membership
                .as_ref()
                .is_some_and(|membership| membership.quorate)
            {
                true => truth.working.insert(Need::Quorum(node)),
                false => truth.broken.insert(Need::Quorum(node)),
            };
            if let Some(membership) = membership {
                let members = membership.members.into_iter().map(|id| Node(id as usize));
                truth.members.insert(node, members.collect());
            }
        }
        Ok(truth)
    }

    fn probes(&self, node: Node) -> Vec<(Need, Probe)> {
        let site = &self.site;
        let mut probes = vec![
            (Need::Collector(node), Probe::ping(site.collector_address())),
            (
                Need::Pmxcfs(node),
                Probe::Command(format!("test -e {PMXCFS_RUNS}")),
            ),
        ];
        if let Some(gateway) = &site.gateway {
            probes.push((
                Need::Gateway(node),
                Probe::Series(format!("ping -n {gateway}")),
            ));
        }

        let guests = Vec::from_iter(self.running_guests().filter(|guest| guest.node == node));
        for guest in &guests {
            probes.extend(network_probes(guest));
        }

        for (name, storage) in &site.storages {
            let bytes = if storage.jumbo {
                JUMBO_MTU
            } else {
                STANDARD_MTU
            };
            let small = Probe::ping(&storage.server);
            let full = Probe::Series(ping_with_size(&storage.server, bytes));
            for guest in &guests {
                if guest.group.storage.as_ref() == Some(name) {
                    probes.push((Need::GuestStorage(guest.id), small.clone()));
                    probes.push((Need::GuestStorageFullSize(guest.id), full.clone()));
                }
            }
            probes.push((Need::Storage(node, name.clone()), small));
            probes.push((Need::StorageFullSize(node, name.clone()), full));
        }

        if site.ceph.is_some() {
            // Ceph is created after the network has come up.
            let write = format!(
                "[ ! -d /var/lib/ceph/mon/ceph-{node} ] || timeout 20 rados -c {PROBE_CONFIG} -p rbd put {node} /etc/hostname"
            );
            probes.push((Need::CephWrite(node), Probe::Command(write)));
        }

        for other in self.nodes.keys().copied().filter(|other| *other > node) {
            for (link, address) in site.rings.iter().enumerate() {
                let probe = Probe::ping(&site.fill(address, other));
                probes.push((Need::Ring(node, other, link), probe));
            }
            if let Some(address) = &site.ceph {
                let ping = format!("ping -n {}", site.fill(address, other));
                probes.push((Need::Ceph(node, other), Probe::Series(ping)));
            }
        }
        probes
    }
}

/// Returns the probes from inside a guest to its gateways.
fn network_probes(guest: &Guest) -> Vec<(Need, Probe)> {
    let (id, group) = (guest.id, &guest.group);
    let inside = format!("nsenter --net=/run/netns/ct{id}");
    let bytes = group.mtu.unwrap_or(STANDARD_MTU);

    let mut probes = Vec::new();
    if let Some(gateway) = &group.gateway {
        let full = format!("{inside} {}", ping_with_size(gateway, bytes));
        probes.push((
            Need::Guest(id),
            Probe::Ping(format!("{inside} ping -n {gateway}")),
        ));
        probes.push((Need::GuestFullSize(id), Probe::Series(full)));
    }
    for trunk in &group.trunks {
        let full = format!("{inside} {}", ping_with_size(&trunk.gateway, bytes));
        probes.push((Need::GuestVlan(id, trunk.vlan), Probe::Series(full)));
    }
    probes
}

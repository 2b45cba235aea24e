//! Measures what works, with `ping`, `rados` and `corosync-quorumtool`. Nothing here asks Quorate, or reasons
//! about the site's layout.

use anyhow::Result;
use quorate_tests::Membership;
use site::Node;

use super::Rig;
use super::ceph::PROBE_CONFIG;
use super::machine::output_of;
use super::proxmox::PMXCFS_RUNS;
use crate::record::{Need, Truth};

/// The largest payload of an echo request at an MTU of 1500 bytes, with IPv4 or IPv6.
const STANDARD_PAYLOAD: u32 = 1452;
const JUMBO_PAYLOAD: u32 = 8952;

/// A need, and the command that succeeds if it works.
type Probe = (Need, String);

impl Rig {
    /// Measures every need of the running nodes and guests.
    pub(crate) fn measure(&self) -> Result<Truth> {
        // Nothing that runs needs a backup server.
        let is_backup = |name: &str| self.site.storages.get(name).is_some_and(|it| it.backup);
        self.probe(5, |need| match need {
            Need::Storage(_, name) | Need::StorageFullSize(_, name) => !is_backup(name),
            _ => true,
        })
    }

    /// Measures quickly what Proxmox VE's own services notice. This also gives each node the
    /// occasional traffic to its gateway that a real one has.
    pub(super) fn measure_like_proxmox(&self) -> Result<Truth> {
        self.probe(1, |need| {
            matches!(need, Need::Storage(..) | Need::Ceph(..) | Need::Gateway(_))
        })
    }

    /// Runs the probes of all nodes in parallel. Each repeats until an answer or `seconds` have passed.
    fn probe(&self, seconds: u32, filter: impl Fn(&Need) -> bool) -> Result<Truth> {
        let mut running = Vec::new();
        for (node, machine) in &self.nodes {
            let mut probes = self.probes(*node, seconds);
            probes.retain(|(need, _)| filter(need));
            let mut script = String::new();
            for (index, (_, command)) in probes.iter().enumerate() {
                script += &format!("{{ {command} >/dev/null 2>&1 && echo works {index}; }} &\n");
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
            let membership = Membership::parse(&output);
            let has_quorum = membership.as_ref().is_some_and(|it| it.quorate);
            let works = |index: usize| output.lines().any(|line| line == format!("works {index}"));
            let results = probes
                .into_iter()
                .enumerate()
                .map(|(index, (need, _))| (need, works(index)));
            for (need, works) in results.chain([(Need::Quorum(node), has_quorum)]) {
                let set = if works {
                    &mut truth.working
                } else {
                    &mut truth.broken
                };
                set.insert(need);
            }
            if let Some(membership) = membership {
                let members = membership.members.into_iter().map(|id| Node(id as usize));
                truth.members.insert(node, members.collect());
            }
        }
        Ok(truth)
    }

    fn probes(&self, node: Node, seconds: u32) -> Vec<Probe> {
        let site = &self.site;
        let ping = |address: &str| format!("ping -n -c 1 -i 0.3 -w {seconds} {address}");
        let mut probes = vec![(Need::Collector(node), ping(site.collector_address()))];
        probes.push((Need::Pmxcfs(node), format!("test -e {PMXCFS_RUNS}")));
        probes.extend(
            site.gateway
                .iter()
                .map(|gateway| (Need::Gateway(node), ping(gateway))),
        );
        for (name, storage) in &site.storages {
            let size = if storage.jumbo {
                JUMBO_PAYLOAD
            } else {
                STANDARD_PAYLOAD
            };
            let small = ping(&storage.server);
            probes.push((
                Need::StorageFullSize(node, name.clone()),
                format!("{small} -M do -s {size}"),
            ));
            let users = self
                .running_guests()
                .filter(|guest| guest.node == node && guest.group.storage.as_ref() == Some(name));
            probes.extend(users.map(|guest| (Need::GuestStorage(guest.id), small.clone())));
            probes.push((Need::Storage(node, name.clone()), small));
        }
        if site.ceph.is_some() {
            // Ceph is created after the network has come up.
            let write = format!(
                "[ ! -d /var/lib/ceph/mon/ceph-{node} ] || timeout 20 rados -c {PROBE_CONFIG} -p rbd put {node} /etc/hostname"
            );
            probes.push((Need::CephWrite(node), format!("{{ {write}; }}")));
        }
        for other in self.nodes.keys().copied().filter(|other| *other > node) {
            let to_other = |address: &String| ping(&site.fill(address, other));
            let rings = site.rings.iter().enumerate();
            probes.extend(
                rings.map(|(link, address)| (Need::Ring(node, other, link), to_other(address))),
            );
            probes.extend(
                site.ceph
                    .iter()
                    .map(|address| (Need::Ceph(node, other), to_other(address))),
            );
        }
        for guest in self.running_guests().filter(|guest| guest.node == node) {
            let in_guest = |gateway: &String| {
                format!("nsenter --net=/run/netns/ct{} {}", guest.id, ping(gateway))
            };
            probes.extend(
                guest
                    .group
                    .gateway
                    .iter()
                    .map(|gateway| (Need::Guest(guest.id), in_guest(gateway))),
            );
        }
        probes
    }
}

//! Simulates the files that pmxcfs, pvestatd and the HA manager keep in /etc/pve.
//!
//! They follow the real membership and the real reachability of the storage servers. There is no
//! watchdog, and HA does not recover the guests of a dead node.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use site::{Guest, Node, Site};

use super::machine::Machine;
use super::{Rig, corosync};
use crate::record::{Need, Truth};

const UPDATE_INTERVAL: Duration = Duration::from_secs(10);
/// Proxmox VE considers an HA status of this age stale.
const MAX_PAUSE: Duration = Duration::from_secs(30);
const CLUSTER_ID: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
/// The cluster's CA and node certificates, which every node gets a copy of.
const KEYS: &str = "/tmp/pve";
/// The directory that all nodes have as `/etc/pve/priv`, for the files that agents write there.
const SHARED: &str = "/tmp/pve-priv";
/// The file that exists on a node whose pmxcfs has started.
pub(super) const PMXCFS_RUNS: &str = "/run/pmxcfs";
const COROSYNC_CONF: &str = "corosync.conf";

/// Files by their path below /etc/pve.
type Files = BTreeMap<String, String>;

pub(super) struct Proxmox {
    updated: Instant,
    /// Whether the next update must not wait for the interval.
    is_outdated: bool,
    /// The longest time between two updates.
    pub(super) longest_pause: Duration,
    /// The replicated files, as the quorate partition has them.
    replicated: Files,
    /// When each node last reached each storage, in seconds since 1970.
    storage_seen: BTreeMap<(Node, String), u64>,
    copies: BTreeMap<Node, NodeCopy>,
    /// Nodes on which any access to /etc/pve would hang.
    pub(super) hanging: BTreeSet<Node>,
}

/// The content of one node's /etc/pve.
#[derive(Default)]
struct NodeCopy {
    files: Files,
    /// How often each file has changed.
    versions: BTreeMap<String, u64>,
    started_s: u64,
}

fn now_s() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

impl Proxmox {
    pub(super) fn new(site: &Site) -> Result<Self> {
        fs::create_dir_all(KEYS)?;
        fs::create_dir_all(SHARED)?;
        let names = Vec::from_iter(site.nodes().map(|node| node.to_string()));
        quorate_tests::write_pve_keys(
            Path::new(KEYS),
            names.iter().map(String::as_str),
            CLUSTER_ID,
        )?;
        Ok(Self {
            updated: Instant::now(),
            is_outdated: true,
            longest_pause: Duration::ZERO,
            replicated: configuration(site),
            storage_seen: BTreeMap::new(),
            copies: BTreeMap::new(),
            hanging: BTreeSet::new(),
        })
    }

    pub(super) fn install(node: Node, machine: &Machine) -> Result<()> {
        machine.run(&format!(
            "mkdir -p /etc/pve /var/log/pve/tasks
             cp -R {KEYS}/. /etc/pve
             cd /etc/pve
             mkdir -p priv nodes/{node}/lxc nodes/{node}/qemu-server
             ln -s nodes/{node} local
             ln -s nodes/{node}/lxc nodes/{node}/qemu-server .
             touch /var/log/pve/tasks/active /var/log/pve/tasks/index"
        ))
    }

    /// Starts like pmxcfs: only if the node's resolver has a non-loopback address for its name.
    pub(super) fn start(machine: &Machine) -> Result<()> {
        machine.run(&format!("mount --bind {SHARED} /etc/pve/priv"))?;
        // pmxcfs also gets IPv4 addresses on a node that has only IPv6. By default, getent would map them.
        let found = machine.output("getent --no-addrconfig ahosts $(uname -n)")?;
        let words = found.split_whitespace();
        let mut addresses = words.filter_map(|word| word.parse::<IpAddr>().ok());
        if addresses.any(|address| !address.is_loopback()) {
            machine.write(PMXCFS_RUNS, "")?;
            update_local_config(machine)?;
        }
        Ok(())
    }

    /// Returns the cluster's corosync.conf. The next update distributes any change.
    pub(super) fn corosync_conf(&mut self) -> &mut String {
        self.invalidate();
        self.replicated.entry(COROSYNC_CONF.into()).or_default()
    }

    /// Forgets the state that a node's pmxcfs keeps in memory.
    pub(super) fn forget(&mut self, node: Node) {
        self.hanging.remove(&node);
        if let Some(copy) = self.copies.get_mut(&node) {
            copy.started_s = 0;
        }
    }

    /// Makes the next update immediate.
    pub(super) fn invalidate(&mut self) {
        self.is_outdated = true;
    }
}

impl Rig {
    /// Fails if the simulated HA manager has paused for so long that it must have looked dead.
    pub(crate) fn ensure_on_time(&self) -> Result<()> {
        let has_ha = self.guests.values().any(|guest| guest.group.ha);
        let pause = self.proxmox.longest_pause;
        ensure!(
            !has_ha || pause < MAX_PAUSE,
            "this machine is too busy: the simulated HA manager paused for {pause:.0?}; use fewer --jobs"
        );
        Ok(())
    }

    /// Updates /etc/pve on all nodes, unless that was done recently.
    pub(super) fn update_proxmox(&mut self) -> Result<()> {
        let pause = self.proxmox.updated.elapsed();
        if !std::mem::take(&mut self.proxmox.is_outdated) && pause < UPDATE_INTERVAL {
            return Ok(());
        }
        self.proxmox.updated = Instant::now();
        self.proxmox.longest_pause = self.proxmox.longest_pause.max(pause);
        let truth = self.measure_like_proxmox()?;
        let is_quorate = |node: Node| truth.working.contains(&Need::Quorum(node));
        let mut nodes = Vec::from_iter(self.nodes.keys().copied());
        nodes.retain(|node| !self.proxmox.hanging.contains(node));
        let writers = Vec::from_iter(nodes.iter().copied().filter(|node| is_quorate(*node)));
        self.replicate(&writers, &truth);
        for node in nodes {
            let copy = self.proxmox.copies.get(&node).filter(|_| !is_quorate(node));
            let mut files = copy
                .map_or(&self.proxmox.replicated, |copy| &copy.files)
                .clone();
            files.insert(".members".into(), members(&self.site, node, &truth));
            self.write_copy(node, files)?;
        }
        Ok(())
    }

    /// Updates the replicated files with what the `writers`, the quorate nodes, would write.
    fn replicate(&mut self, writers: &[Node], truth: &Truth) {
        let now = now_s();
        for need in &truth.working {
            let (nodes, name) = match need {
                Need::Storage(node, name) => (vec![*node], name.as_str()),
                Need::Ceph(one, other) => (vec![*one, *other], "rbd"),
                _ => continue,
            };
            for node in nodes.into_iter().filter(|node| writers.contains(node)) {
                self.proxmox
                    .storage_seen
                    .insert((node, name.to_owned()), now);
            }
        }
        let files = &mut self.proxmox.replicated;
        for node in writers {
            self.proxmox
                .storage_seen
                .insert((*node, "local-lvm".into()), now);
            let has_work = self
                .guests
                .values()
                .any(|guest| guest.node == *node && guest.group.ha);
            let state = if has_work {
                "active"
            } else {
                "wait_for_agent_lock"
            };
            let status = json!({"results": {}, "timestamp": now, "mode": "active", "state": state});
            files.insert(format!("nodes/{node}/lrm_status"), status.to_string());
        }
        let seen = self.proxmox.storage_seen.iter();
        let line = |((node, name), at): (&(Node, String), &u64)| {
            format!("pve-storage-9.0/{node}/{name}:{at}:1000000000000:1000000\n")
        };
        files.insert(".rrd".into(), seen.map(line).collect());

        files.retain(|path, _| !path.contains("/lxc/"));
        let mut ids = serde_json::Map::new();
        for guest in self.guests.values() {
            let (id, node) = (guest.id, guest.node);
            files.insert(format!("nodes/{node}/lxc/{id}.conf"), guest.config());
            ids.insert(
                id.to_string(),
                json!({"node": node.to_string(), "type": "lxc", "version": node.0}),
            );
        }
        files.insert(
            ".vmlist".into(),
            json!({"version": 1, "ids": ids}).to_string(),
        );
        let managed = Vec::from_iter(self.guests.values().filter(|guest| guest.group.ha));
        if let Some(master) = writers.first().filter(|_| !managed.is_empty()) {
            let resource =
                |guest: &&Guest| format!("ct: {}\n\tstate {}\n\n", guest.id, ha_state(guest));
            files.insert(
                "ha/resources.cfg".into(),
                managed.iter().map(resource).collect(),
            );
            files.insert(
                "ha/manager_status".into(),
                manager_status(&self.site, *master, writers, &managed),
            );
        }
    }

    /// Writes the files that have changed, and then `.version`, which announces changes.
    fn write_copy(&mut self, node: Node, files: Files) -> Result<()> {
        let mut copy = self.proxmox.copies.remove(&node).unwrap_or_default();
        let machine = self.node(node)?;
        for path in copy.files.keys().filter(|path| !files.contains_key(*path)) {
            fs::remove_file(machine.path(&format!("/etc/pve/{path}")))?;
            if let Some(count) = copy.versions.get_mut(path) {
                *count += 1;
            }
        }
        for (path, text) in files
            .iter()
            .filter(|(path, text)| copy.files.get(*path) != Some(text))
        {
            machine.write(&format!("/etc/pve/{path}"), text)?;
            if path == COROSYNC_CONF {
                update_local_config(machine)?;
            }
            let key = match path.as_str() {
                ".members" => "clinfo",
                ".vmlist" => "vmlist",
                path if path.starts_with("nodes/") || path == ".rrd" => continue,
                path => path,
            };
            *copy.versions.entry(key.to_owned()).or_default() += 1;
            // The real master also rewrites its queue in each round.
            if key == "ha/manager_status" {
                *copy
                    .versions
                    .entry("ha/crm_commands".to_owned())
                    .or_default() += 1;
            }
        }
        if copy.started_s == 0 {
            copy.started_s = now_s();
        }
        copy.versions.insert("starttime".into(), copy.started_s);
        machine.write("/etc/pve/.version", serde_json::to_string(&copy.versions)?)?;
        copy.files = files;
        self.proxmox.copies.insert(node, copy);
        Ok(())
    }
}

/// Overwrites the local corosync.conf with the cluster's like pmxcfs: unless it has a higher version.
fn update_local_config(machine: &Machine) -> Result<()> {
    let local = fs::read_to_string(machine.path(corosync::LOCAL_CONFIG))?;
    match fs::read_to_string(machine.path("/etc/pve/corosync.conf")) {
        Ok(text) if text != local && corosync::version(&text) >= corosync::version(&local) => {
            machine.write(corosync::LOCAL_CONFIG, text)
        }
        // A newly installed node has no copy yet.
        _ => Ok(()),
    }
}

/// Returns the files that only an administrator changes.
fn configuration(site: &Site) -> Files {
    Files::from([
        ("storage.cfg".into(), site.storage_cfg()),
        (COROSYNC_CONF.into(), corosync::config(site)),
        ("datacenter.cfg".into(), site.datacenter_cfg().to_owned()),
    ])
}

fn members(site: &Site, node: Node, truth: &Truth) -> String {
    let is_member = |other| {
        truth
            .members
            .get(&node)
            .is_some_and(|members| members.contains(&other))
    };
    let entry = |other: Node| {
        let entry = json!({"id": other.0, "online": u8::from(is_member(other)), "ip": site.fill(&site.address, other)});
        (other.to_string(), entry)
    };
    let quorate = u8::from(truth.working.contains(&Need::Quorum(node)));
    json!({
        "nodename": node.to_string(),
        "version": 1,
        "cluster": {"name": corosync::CLUSTER_NAME, "version": 1, "nodes": site.nodes, "quorate": quorate},
        "nodelist": Value::from_iter(site.nodes().map(entry)),
    })
    .to_string()
}

fn ha_state(guest: &Guest) -> &'static str {
    if guest.is_running {
        "started"
    } else {
        "stopped"
    }
}

fn manager_status(site: &Site, master: Node, online: &[Node], guests: &[&Guest]) -> String {
    let service = |guest: &&Guest| {
        let status = json!({
            "state": ha_state(guest),
            "node": guest.node.to_string(),
            "running": u8::from(guest.is_running),
            "uid": guest.id.to_string(),
        });
        (format!("ct:{}", guest.id), status)
    };
    let node = |node: Node| {
        (
            node.to_string(),
            if online.contains(&node) {
                "online"
            } else {
                "unknown"
            },
        )
    };
    json!({
        "timestamp": now_s(),
        "master_node": master.to_string(),
        "service_status": Value::from_iter(guests.iter().map(service)),
        "node_status": Value::from_iter(site.nodes().map(node)),
    })
    .to_string()
}

//! A cluster for the tests of rules and verdicts: the reports of a simulated site, and methods to edit
//! them.
//!
//! The usual site is `tests/sites/simulated/mlag-pair.toml`. Each node has eno1 and eno2 in bond0
//! (LACP, to the MLAG pair sw-a and sw-b), vmbr0 on bond0 with the address 10.0.0.N, and eno3 with
//! 10.1.0.N at sw-b. Corosync uses the first network as link 0 and the second as link 1.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]
#![allow(clippy::missing_panics_doc, reason = "tests may panic")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::Timestamp;

use super::{Cluster, HeldFact, NodeFacts, Now};
use crate::cluster::ConnectionState;
use crate::topology::{DeclaredSwitch, PortPattern, Site};
use crate::world::thresholds::Thresholds;
use facts::corosync::Corosync;
use facts::corosync::Qdevice;
use facts::corosync::cmap::CmapValue;
use facts::corosync::conf::DeviceSection;
use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeId, NodeName, VlanId};
use facts::proxmox::guests::{Guest, GuestConfig, GuestKind, GuestNet};
use facts::report::reading::Reading;
use facts::report::{Fact, Family, NodeReport};

/// Whether the cache repeats the searches that it would skip. The first simulated site sets it. The
/// feature alone must not, because benchmarks and the binaries of a test build have it too.
pub(super) static VERIFIES_CACHE: AtomicBool = AtomicBool::new(false);

/// The time at which a fixture begins.
pub const START_UNIX_MS: i64 = 1_800_000_000_000;

#[derive(Debug, Clone)]
pub struct ClusterFixture {
    pub cluster: Cluster,
    pub thresholds: Thresholds,
    pub site: Site,
    pub now: Now,
    reports: BTreeMap<NodeName, NodeReport>,
    /// Each node's report, split into the individual facts that its agent would send.
    facts: BTreeMap<NodeName, Vec<(Family, Arc<Fact>)>>,
    connection: BTreeMap<NodeName, ConnectionState>,
    boot_ids: BTreeMap<NodeName, String>,
}

pub fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

pub fn iface(text: &str) -> IfaceName {
    IfaceName::new(text).unwrap()
}

pub fn known<T>(value: T) -> Reading<T> {
    Reading::Known {
        value,
        at: Timestamp::UNIX_EPOCH,
        problems: Vec::new(),
    }
}

/// Returns the value of a known reading for editing.
pub fn value<T>(reading: &mut Reading<T>) -> &mut T {
    match reading {
        Reading::Known { value, .. } => value,
        Reading::Failed(_) | Reading::Absent | Reading::NeverHeard => panic!("not known"),
    }
}

/// Sets keys of a node's cmap, and keeps the others.
pub fn set_cmap<K: AsRef<str>>(
    report: &mut NodeReport,
    keys: impl IntoIterator<Item = (K, CmapValue)>,
) {
    let mut all: BTreeMap<Box<str>, CmapValue> = BTreeMap::new();
    if let Some(cmap) = report.cmap.known() {
        all = cmap
            .entries()
            .map(|(key, value)| (key.into(), value.clone()))
            .collect();
    }
    for (key, value) in keys {
        all.insert(key.as_ref().into(), value);
    }
    report.cmap = known(all.into());
}

/// Changes a report. `corosync-quorumtool` and pmxcfs get their view from corosync, so they follow a
/// change of it, unless the change also sets them.
fn change_report(report: &mut NodeReport, change: impl FnOnce(&mut NodeReport)) {
    let corosync_before = report.corosync.clone();
    let (tool_before, members_before) = (report.quorumtool.clone(), report.members.clone());
    change(report);

    let Some(corosync) = report.corosync.known() else {
        return;
    };
    if report.corosync == corosync_before {
        return;
    }

    if report.quorumtool == tool_before && tool_before.known().is_some() {
        *value(&mut report.quorumtool) = Corosync {
            cluster_name: None,
            config_version: None,
            not_members: None,
            links: None,
            ..corosync.clone()
        };
    }

    if report.members == members_before && members_before.known().is_some() {
        let pmxcfs = value(&mut report.members);
        if let Some(cluster) = &mut pmxcfs.cluster {
            cluster.quorate = corosync.quorate;
        }
        for node in &mut pmxcfs.nodes {
            let id = node.id.map(NodeId::get);
            let mut members = corosync.members.iter().flatten();
            node.online = Some(members.any(|member| Some(member.node_id) == id));
        }
    }
}

/// Adds a guest with one network card to a node's report.
pub fn add_guest(report: &mut NodeReport, bridge: &str, tag: Option<u64>, running: bool) {
    let mut guests = report.guests.known().cloned().unwrap_or_default();
    let net = GuestNet {
        slot: "net0".to_owned(),
        bridge: Some(bridge.to_owned()),
        vlan: tag.map(|tag| VlanId::new(tag).unwrap()),
        ..GuestNet::default()
    };
    guests.here.push(Guest {
        id: guests.here.last().map_or(100, |last| last.id + 1),
        kind: GuestKind::Machine,
        running: Some(running),
        config: Some(GuestConfig {
            nets: vec![net],
            ..GuestConfig::default()
        }),
    });
    report.guests = known(guests);
}

impl ClusterFixture {
    /// Creates a cluster of pve-01, pve-02 and so on, which have sent these reports.
    pub fn new(reports: Vec<NodeReport>) -> Self {
        let mut fixture = Self {
            cluster: Cluster::default(),
            thresholds: Thresholds::default(),
            site: Site::default(),
            now: Now {
                mono_ms: 3_600_000,
                unix_ms: START_UNIX_MS,
            },
            reports: BTreeMap::new(),
            facts: BTreeMap::new(),
            connection: BTreeMap::new(),
            boot_ids: BTreeMap::new(),
        };
        for (id, report) in (1..).zip(reports) {
            let name = node_name(id);
            fixture
                .connection
                .insert(name.clone(), ConnectionState::Connected);
            fixture.reports.insert(name.clone(), report);
            fixture.send_report(&name);
        }
        fixture
    }

    /// Changes a node's report and applies it to the cluster.
    pub fn edit(&mut self, node: &str, change: impl FnOnce(&mut NodeReport)) -> &mut Self {
        let node = name(node);
        change_report(self.reports.get_mut(&node).unwrap(), change);
        self.send_report(&node);
        self
    }

    pub fn edit_all(&mut self, change: impl Fn(&NodeName, &mut NodeReport)) -> &mut Self {
        for (name, report) in &mut self.reports {
            change_report(report, |report| change(name, report));
        }

        let names: Vec<NodeName> = self.reports.keys().cloned().collect();
        names.iter().for_each(|name| self.send_report(name));
        self
    }

    /// Appends a line to the node's journal, as the agent's parser classifies it.
    pub fn log(&mut self, node: &str, program: &str, message: &str) -> &mut Self {
        let entry = serde_json::json!({
            "SYSLOG_IDENTIFIER": program,
            "MESSAGE": message,
            "_TRANSPORT": if program == "kernel" { "kernel" } else { "syslog" },
            "_UID": "0",
            "_PID": "1",
            "_KERNEL_DEVICE": message.contains(" 0000:").then_some("+pci:0000:00:1f.6"),
            "SYSLOG_FACILITY": "0",
            "PRIORITY": (program == "kernel").then_some("3"),
        });
        let entry = facts::parse::journal::parse_line(&entry.to_string()).unwrap();
        let mut event = entry.event.unwrap();
        event.time = Timestamp::from_millisecond(self.now.unix_ms).ok();
        self.edit(node, |report| {
            let mut journal = report.journal.known().cloned().unwrap_or_default();
            journal.events.push(event);
            journal.digest(Vec::new(), &facts::journal::LastEntries::new());
            report.journal = known(journal);
        })
    }

    pub fn connection(&mut self, node: &str, connection: ConnectionState) -> &mut Self {
        let node = name(node);
        self.connection.insert(node.clone(), connection);
        self.mark_seen(&node);
        self
    }

    /// Removes the node from its peers' membership, and the peers from the node's.
    pub fn leave(&mut self, id: u32) -> &mut Self {
        let gone = node_name(id);
        self.edit_all(|node, report| {
            let corosync = value(&mut report.corosync);
            let is_gone = *node == gone;
            let members = corosync.members.as_mut().unwrap();
            members.retain(|member| (member.node_id == id) == is_gone);
            if is_gone {
                corosync.quorate = Some(false);
            }
        })
    }

    /// Gives the node a new boot id.
    pub fn reboot(&mut self, node: &str) -> &mut Self {
        let boot_id = self.boot_ids.entry(name(node));
        boot_id
            .and_modify(|id| id.push('+'))
            .or_insert_with(|| "second".to_owned());
        self.mark_seen(&name(node));
        self
    }

    /// Advances the clock. Connected nodes report the same facts again.
    pub fn advance_s(&mut self, seconds: u64) -> &mut Self {
        self.now.mono_ms += seconds * 1_000;
        self.now.unix_ms += seconds.cast_signed() * 1_000;
        let names: Vec<NodeName> = self.reports.keys().cloned().collect();
        names.iter().for_each(|name| self.mark_seen(name));
        self
    }

    /// Sends the node's current report. Unchanged facts keep their `Arc`.
    fn send_report(&mut self, name: &NodeName) {
        let report = &self.reports[name];
        let before = self.facts.remove(name).unwrap_or_default();
        let fact = |(place, family): (usize, &Family)| {
            let fact = report.fact(*family).to_send();
            let before = before.get(place).map(|(_, before)| before);
            let same = before.filter(|before| ***before == fact).cloned();
            (*family, same.unwrap_or_else(|| Arc::new(fact)))
        };
        let facts = Family::ALL.iter().enumerate().map(fact).collect();
        self.facts.insert(name.clone(), facts);
        self.mark_seen(name);
    }

    /// Updates the cluster with the node's connection state and, if it is connected, its latest
    /// facts.
    fn mark_seen(&mut self, name: &NodeName) {
        let before = self.cluster.nodes.get(name);
        let mut seen = before.map_or_else(NodeFacts::default, |node| node.seen.clone());
        seen.connection = self.connection[name];
        if seen.connection == ConnectionState::Connected {
            seen.heard_at_ms = Some(self.now.mono_ms);
            let boot_id = self.boot_ids.get(name);
            seen.boot_id = boot_id.map_or_else(|| "first".to_owned(), String::clone);
            let read_at_ms = self.now.mono_ms.cast_signed();
            let held = self.facts[name].iter().map(|(family, fact)| {
                let fact = Arc::clone(fact);
                (*family, HeldFact { fact, read_at_ms })
            });
            seen.facts = Arc::new(held.collect());
        }
        self.cluster.apply(name, seen, self.now);
    }
}

impl ClusterFixture {
    /// Creates the healthy nodes pve-01 to pve-08.
    pub fn healthy() -> Self {
        Self::with_nodes(8)
    }

    pub fn with_nodes(nodes: u32) -> Self {
        Self::of_site(&usual_site(nodes as usize))
    }

    /// Creates the cluster of a site's description.
    pub fn of_site(description: &str) -> Self {
        VERIFIES_CACHE.store(true, Ordering::Relaxed);
        Self::new(simulated_reports(description))
    }

    /// Forgets the history, so that the current reports are the first that the collector sees.
    pub fn restart_collector(&mut self) -> &mut Self {
        self.cluster = Cluster::default();
        self.advance_s(0)
    }

    /// Puts all nodes back into one quorate membership.
    pub fn all_are_members(&mut self) -> &mut Self {
        let healthy = simulated_reports(&usual_site(self.reports.len()));
        let whole = healthy[0].corosync.known().unwrap().members.clone();
        self.edit_all(|_, report| {
            let corosync = value(&mut report.corosync);
            corosync.members.clone_from(&whole);
            corosync.quorate = Some(true);
        })
    }
}

fn usual_site(nodes: usize) -> String {
    format!("extends = 'simulated/mlag-pair'\nnodes = {nodes}")
}

/// Returns the reports of a site's nodes. Each site is simulated once, for all tests.
fn simulated_reports(description: &str) -> Vec<NodeReport> {
    use std::sync::Mutex;

    static KNOWN: Mutex<BTreeMap<String, Vec<NodeReport>>> = Mutex::new(BTreeMap::new());
    if let Some(reports) = KNOWN.lock().unwrap().get(description) {
        return reports.clone();
    }

    let site = site::Site::parse(description).unwrap();
    let simulator = site::Simulator::new(site, "lab", START_UNIX_MS).unwrap();
    let reports = simulator.reports().unwrap();
    KNOWN
        .lock()
        .unwrap()
        .insert(description.to_owned(), reports.clone());
    reports
}

pub fn node_name(id: u32) -> NodeName {
    name(&format!("pve-{id:02}"))
}

pub fn mac(text: &str) -> HardwareAddress {
    text.parse().unwrap()
}

pub fn token(fixture: &mut ClusterFixture, token_ms: u64, consensus_ms: u64) {
    fixture.edit_all(|_, report| set_token(report, token_ms, consensus_ms));
}

pub fn set_token(report: &mut NodeReport, token_ms: u64, consensus_ms: u64) {
    let keys = [
        ("runtime.config.totem.token", CmapValue::U64(token_ms)),
        (
            "runtime.config.totem.consensus",
            CmapValue::U64(consensus_ms),
        ),
    ];
    set_cmap(report, keys);
}

pub fn with_qdevice(fixture: &mut ClusterFixture) {
    fixture.edit_all(|_, report| {
        let corosync: &mut Corosync = value(&mut report.corosync);
        let all = corosync.total_votes.unwrap() + 1;
        corosync.total_votes = Some(all);
        corosync.expected_votes = Some(all);
        corosync.quorum = Some(all / 2 + 1);
        corosync.qdevice = Some(Qdevice {
            votes: Some(1),
            ..Qdevice::default()
        });
        let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
        conf.quorum.device = Some(DeviceSection {
            model: Some("net".to_owned()),
            votes: Some(1),
            algorithm: Some("ffsplit".to_owned()),
            ..DeviceSection::default()
        });
    });
}

pub fn declared(rows: &[(&str, &[&str])]) -> Site {
    let pattern = |text: &&str| PortPattern::new(text).unwrap();
    let switches = rows.iter().map(|(name, ports)| DeclaredSwitch {
        name: (*name).to_owned(),
        ports: ports.iter().map(pattern).collect(),
        servers: Vec::new(),
    });
    Site {
        switches: switches.collect(),
        ..Site::default()
    }
}

//! A test cluster of eight healthy nodes for rules and failure simulations, with methods to inject
//! faults.
//!
//! Each node has eno1 and eno2 in bond0 (LACP, to the MLAG pair sw-a and sw-b), vmbr0 on bond0 with
//! the address 10.0.0.N, and eno3 with 10.1.0.N at sw-b. Corosync uses the first network as link 0
//! and the second as link 1.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]
#![allow(clippy::missing_panics_doc, reason = "tests may panic")]

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;

use super::{Cluster, HeldFact, NodeFacts, Now};
use crate::finding::{Finding, Severity, Thing};
use crate::fleet::Hearing;
use crate::gate::CephAnswer;
use crate::lease::Leases;
use crate::rule::RuleId;
use crate::scene::{Scene, Thresholds};
use crate::text::Text;
use crate::topology::Site;
use facts::bond::{Bond, BondMode, BondPort, Churn, Duplex, Lacp, LacpRate, MiiStatus};
use facts::bridge::{Bridge, BridgePort, VlanRange};
use facts::corosync::{Corosync, LinkPeer, LinkStatus, Member};
use facts::corosync_conf::{ConfNode, CorosyncConf, CorosyncConfFiles};
use facts::guests::{Guest, GuestConfig, GuestKind, GuestNet};
use facts::hardware_address::HardwareAddress;
use facts::link::{Address, Link, OperState};
use facts::lldp::{Chassis, Neighbour};
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};
use facts::reading::Reading;
use facts::report::{Fact, Family, NodeReport};

#[derive(Debug, Clone)]
pub struct ClusterFixture {
    pub cluster: Cluster,
    pub thresholds: Thresholds,
    pub site: Site,
    pub now: Now,
    pub leases: Option<Leases>,
    /// Ceph's answers to `ok-to-stop` queries, which ask whether daemons are safe to stop.
    pub ceph_answers: Vec<CephAnswer>,
    reports: BTreeMap<NodeName, NodeReport>,
    /// Each node's report, split into the individual facts that its agent would send.
    facts: BTreeMap<NodeName, Vec<(Family, Arc<Fact>)>>,
    hearing: BTreeMap<NodeName, Hearing>,
    boot_ids: BTreeMap<NodeName, String>,
}

/// Fails unless the headline is one short statement. A name or a number counts as a word.
#[track_caller]
pub fn assert_short(text: &Text) {
    let words = text.headline.split_whitespace().count();
    assert!(
        (1..=14).contains(&words) && !text.headline.contains(';'),
        "{text:?}"
    );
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
    /// Creates the healthy nodes pve-01 to pve-08.
    pub fn healthy() -> Self {
        Self::with_nodes(8)
    }

    pub fn with_nodes(nodes: u32) -> Self {
        let mut fixture = Self {
            cluster: Cluster::default(),
            thresholds: Thresholds::default(),
            site: Site::default(),
            now: Now {
                mono_ms: 3_600_000,
                unix_ms: 1_800_000_000_000,
            },
            leases: Some(Leases::default()),
            ceph_answers: Vec::new(),
            reports: BTreeMap::new(),
            facts: BTreeMap::new(),
            hearing: BTreeMap::new(),
            boot_ids: BTreeMap::new(),
        };
        for id in 1..=nodes {
            let report = report(id, nodes);
            let name = node_name(id);
            fixture.hearing.insert(name.clone(), Hearing::Connected);
            fixture.reports.insert(name.clone(), report);
            fixture.send_report(&name);
        }
        fixture
    }

    /// Changes a node's report and applies it to the cluster.
    pub fn edit(&mut self, node: &str, change: impl FnOnce(&mut NodeReport)) -> &mut Self {
        let node = name(node);
        change(self.reports.get_mut(&node).unwrap());
        self.send_report(&node);
        self
    }

    pub fn edit_all(&mut self, change: impl Fn(&NodeName, &mut NodeReport)) -> &mut Self {
        let mut reports = std::mem::take(&mut self.reports);
        reports
            .iter_mut()
            .for_each(|(name, report)| change(name, report));
        self.reports = reports;
        let names: Vec<NodeName> = self.reports.keys().cloned().collect();
        names.iter().for_each(|name| self.send_report(name));
        self
    }

    /// Appends a line to the node's journal, as the agent's parser classifies it.
    pub fn log(&mut self, node: &str, program: &str, message: &str) -> &mut Self {
        let entry = serde_json::json!({"SYSLOG_IDENTIFIER": program, "MESSAGE": message});
        let entry = facts::parse::journal::one(&entry.to_string()).unwrap();
        let mut event = entry.event.unwrap();
        event.time = Timestamp::from_millisecond(self.now.unix_ms).ok();
        self.edit(node, |report| {
            let mut journal = report.journal.known().cloned().unwrap_or_default();
            journal.events.push(event);
            report.journal = known(journal);
        })
    }

    pub fn hearing(&mut self, node: &str, hearing: Hearing) -> &mut Self {
        let node = name(node);
        self.hearing.insert(node.clone(), hearing);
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

    /// Puts all nodes back into one quorate membership.
    pub fn all_are_members(&mut self) -> &mut Self {
        let nodes = u32::try_from(self.reports.len()).unwrap();
        let whole = value(&mut report(1, nodes).corosync).members.clone();
        self.edit_all(|_, report| {
            let corosync = value(&mut report.corosync);
            corosync.members.clone_from(&whole);
            corosync.quorate = Some(true);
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

    pub fn scene(&self) -> Scene<'_> {
        Scene::new(&self.cluster, self.now, &self.thresholds, &self.site)
            .with_leases(self.leases.as_ref())
            .with_ceph_answers(&self.ceph_answers)
    }

    /// Returns the severity and subject of each finding of a rule: `critical pve-03/bond0`.
    pub fn found(&self, rule: RuleId) -> Vec<String> {
        let findings = self.findings(rule).into_iter();
        findings
            .map(|found| format!("{} {}", found.severity, found.subject))
            .collect()
    }

    /// Like `found`, but returns the text of each finding, one per line. Use it only in snapshot
    /// tests of the wording.
    pub fn sentences(&self, rule: RuleId) -> String {
        let findings = self.findings(rule).into_iter();
        let lines = findings.map(|found| {
            format!(
                "{} {}: {}",
                found.severity,
                found.subject,
                found.text.attributed()
            )
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    fn findings(&self, rule: RuleId) -> Vec<Finding> {
        let findings = crate::rule::findings_of(rule, &self.scene());
        findings.iter().for_each(|found| assert_short(&found.text));
        findings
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
        let mut seen = before.map_or_else(NodeFacts::never_heard, |node| node.seen.clone());
        seen.hearing = self.hearing[name];
        if seen.hearing == Hearing::Connected {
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

pub fn node_name(id: u32) -> NodeName {
    name(&format!("pve-{id:02}"))
}

fn report(id: u32, nodes: u32) -> NodeReport {
    let mut report = NodeReport::never_heard();
    report.bonds = known(vec![bond()]);
    report.links = known(links(id));
    report.bridges = known(vec![bridge()]);
    report.routes = known(facts::routes::Routes::default());
    report.corosync = known(corosync(id, nodes));
    report.members = known(facts::members::Members::default());
    report.corosync_conf = known(corosync_conf(nodes));
    report.lldp = known(vec![
        neighbour("eno1", "sw-a", "00:1c:73:aa:01:10"),
        neighbour("eno2", "sw-b", "00:1c:73:aa:01:11"),
        neighbour("eno3", "sw-b", "00:1c:73:aa:01:11"),
    ]);
    report
}

/// The LACP system id that both switches of the MLAG pair use.
pub const MLAG: &str = "02:1c:73:aa:01:00";

pub fn mac(text: &str) -> HardwareAddress {
    text.parse().unwrap()
}

fn bond() -> Bond {
    let port = |name: &str| BondPort {
        name: iface(name),
        mii_status: Some(MiiStatus::Up),
        speed_mbps: Some(10_000),
        speed_unknown: false,
        duplex: Some(Duplex::Full),
        failures: Some(0),
        aggregator_id: Some(1),
        partner_mac: Some(mac(MLAG)),
        actor_churn: Some(Churn::None),
        partner_churn: Some(Churn::None),
        actor_port_state: None,
        partner_port_state: None,
    };
    Bond {
        name: iface("bond0"),
        mode: Some(BondMode::Ieee8023ad),
        active_slave: None,
        mii_status: Some(MiiStatus::Up),
        mii_polling_ms: Some(100),
        arp_polling_ms: None,
        lacp: Some(Lacp {
            rate: Some(LacpRate::Fast),
            ..Lacp::default()
        }),
        partner_mac: Some(mac(MLAG)),
        slaves: vec![port("eno1"), port("eno2")],
    }
}

fn links(id: u32) -> Vec<Link> {
    let up = |name: &str| Link {
        admin_up: Some(true),
        carrier: Some(true),
        operstate: Some(OperState::Up),
        mtu_bytes: Some(1_500),
        link_type: Some("ether".to_owned()),
        addresses: Some(Vec::new()),
        ..Link::named(iface(name))
    };
    let port = |name: &str, master: Option<&str>| Link {
        speed_mbps: Some(10_000),
        duplex: Some(Duplex::Full),
        master: master.map(iface),
        driver: Some("ixgbe".to_owned()),
        ..up(name)
    };
    let address = |text: String| Address {
        address: text.parse().unwrap(),
        prefix_len: Some(24),
        peer: None,
        scope: Some("global".to_owned()),
    };
    vec![
        port("eno1", Some("bond0")),
        port("eno2", Some("bond0")),
        Link {
            addresses: Some(vec![address(format!("10.1.0.{id}"))]),
            ..port("eno3", None)
        },
        Link {
            kind: Some("bond".to_owned()),
            master: Some(iface("vmbr0")),
            ..up("bond0")
        },
        Link {
            kind: Some("bridge".to_owned()),
            addresses: Some(vec![address(format!("10.0.0.{id}"))]),
            ..up("vmbr0")
        },
    ]
}

fn bridge() -> Bridge {
    let vlan = |id| VlanId::new(id).unwrap();
    let all = vec![
        VlanRange {
            first: vlan(1),
            last: vlan(1),
            pvid: true,
            untagged: true,
        },
        VlanRange {
            first: vlan(2),
            last: vlan(4094),
            pvid: false,
            untagged: false,
        },
    ];
    Bridge {
        name: Some(iface("vmbr0")),
        operstate: Some(OperState::Up),
        vlan_filtering: Some(true),
        vlans: None,
        ports: vec![BridgePort {
            name: iface("bond0"),
            state: Some(facts::link::BridgePortState::Forwarding),
            vlans: Some(all),
        }],
        seen: None,
    }
}

fn corosync(id: u32, nodes: u32) -> Corosync {
    let member = |other: u32| Member {
        node_id: other,
        votes: Some(1),
        name: Some(node_name(other).to_string()),
        local: Some(other == id),
        ..Member::default()
    };
    let link = |link: LinkNumber| LinkStatus {
        link,
        address: Some(format!("10.{link}.0.{id}")),
        peers: Some((1..=nodes).filter(|other| *other != id).map(peer).collect()),
    };
    Corosync {
        cluster_name: Some("lab".to_owned()),
        config_version: Some(8),
        quorate: Some(true),
        node_id: Some(id),
        ring_id: Some("1.19".to_owned()),
        expected_votes: Some(nodes),
        highest_expected: Some(nodes),
        total_votes: Some(nodes),
        quorum: Some(nodes / 2 + 1),
        flags: Some(vec!["Quorate".to_owned()]),
        members: Some((1..=nodes).map(member).collect()),
        links: Some(vec![link(0), link(1)]),
        ..Corosync::default()
    }
}

fn peer(node_id: u32) -> LinkPeer {
    LinkPeer {
        node_id,
        connected: Some(true),
        ..LinkPeer::default()
    }
}

fn corosync_conf(nodes: u32) -> Box<CorosyncConfFiles> {
    let mut conf = CorosyncConf::default();
    conf.totem.cluster_name = Some("lab".to_owned());
    conf.totem.config_version = Some(8);
    conf.quorum.provider = Some("corosync_votequorum".to_owned());
    conf.nodes = (1..=nodes)
        .map(|id| ConfNode {
            name: Some(node_name(id).to_string()),
            node_id: Some(id),
            votes: Some(1),
            addresses: [(0, format!("10.0.0.{id}")), (1, format!("10.1.0.{id}"))].into(),
        })
        .collect();
    Box::new(CorosyncConfFiles {
        cluster: Some(conf.clone()),
        local: Some(conf),
        start: Some(facts::corosync_conf::NextStart::default()),
    })
}

fn neighbour(port: &str, switch: &str, chassis: &str) -> Neighbour {
    Neighbour {
        interface: Some(iface(port)),
        chassis: Chassis {
            id: Some(chassis.to_owned()),
            name: Some(switch.to_owned()),
            is_switch: true,
        },
        ..Neighbour::default()
    }
}

/// Builds a finding of any rule, for tests that cover the whole registry. Its evidence is the
/// corosync fact of pve-01.
pub fn finding_of(rule: RuleId, severity: Severity, subject: Thing, headline: &str) -> Finding {
    let mut found = Finding::new(severity, subject, headline.to_owned());
    found = found.seen_in(&node_name(1), Family::Corosync, "evidence");
    found.rule = rule;
    found
}

//! The true state of a test cluster, and the reports that result from it. Votes and members come
//! from the `quorum` crate's votequorum model, so they are consistent.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::super::ordinary;
use super::ceph::{Ceph, CephSays};
use super::fault::Injury;
use crate::check::Action;
use crate::maintenance::record::{MaintenanceState, MaintenanceStep, MaintenanceTransition};
use crate::maintenance::testing::granted;
use crate::rule::names::NODE_LEFT;
use crate::testing::set_token;
use crate::testing::{ClusterFixture, node_name, value};
use facts::corosync::conf::{CorosyncConf, CorosyncConfFiles};
use facts::corosync::{Corosync, LinkStatus, Qdevice};
use facts::name::{NodeId, NodeName};
use facts::proxmox::ha_config::ShutdownPolicy;
use facts::proxmox::tasks::Backups;
use facts::report::NodeReport;
use health::cluster::ConnectionState;
use health::element::Element;
use health::topology::{Dependency, ServicePlace, SharedService, Site};
use quorum::cluster::Voters;
use quorum::config::QuorumConfig;
use quorum::event::{Event, QdeviceState};
use quorum::partition::PartitionVerdict;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Device {
    None,
    /// The qdevice is declared to be outside the cluster.
    External,
    /// The qdevice's location is unknown.
    Somewhere,
    /// The qdevice is declared to be on this node.
    On(u32),
    /// The qdevice was detected in a guest of this node.
    FoundOn(u32),
    /// The qdevice is configured, but does not vote.
    Mute,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Collector {
    Somewhere,
    External,
    On(u32),
    /// The collector is declared to be in the first guest of this node.
    InGuestOf(u32),
    /// The collector was detected on this node, by the node's boot id.
    FoundOn(u32),
}

/// The quorum option that is set in corosync.conf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rules {
    Plain,
    WaitForAll,
    LastManStanding,
    TieBreaker,
    TwoNode,
}

#[derive(Debug, Clone)]
pub(super) struct Situation {
    pub(super) nodes: u32,
    pub(super) is_one_link: bool,
    pub(super) device: Device,
    pub(super) rules: Rules,
    pub(super) collector: Collector,
    /// The nodes outside the main membership.
    pub(super) away: BTreeSet<u32>,
    /// The nodes of `away` whose absence an operator has accepted.
    pub(super) accepted: BTreeSet<u32>,
    /// Whether the nodes of `away` form their own partition and still report.
    pub(super) is_split: bool,
    /// The nodes whose agents are silent.
    pub(super) silent: BTreeSet<u32>,
    pub(super) maintenance: Option<(BTreeSet<u32>, MaintenanceState)>,
    pub(super) policy: Option<ShutdownPolicy>,
    pub(super) ceph: Ceph,
    pub(super) faults: Vec<Injury>,
}

pub(super) fn id_of(name: &NodeName) -> u32 {
    name.as_str().strip_prefix("pve-").unwrap().parse().unwrap()
}

/// Returns the id of the first guest on node `id`.
pub(super) fn guest_of(id: u32) -> u32 {
    100 + id
}

pub(super) fn node_id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(super) fn node_ids(ids: &BTreeSet<u32>) -> BTreeSet<NodeId> {
    ids.iter().copied().map(node_id).collect()
}

impl Situation {
    pub(super) fn nothing_wrong(nodes: u32) -> Self {
        Self {
            nodes,
            is_one_link: false,
            device: Device::None,
            rules: Rules::Plain,
            collector: Collector::External,
            away: BTreeSet::new(),
            accepted: BTreeSet::new(),
            is_split: false,
            silent: BTreeSet::new(),
            maintenance: None,
            policy: None,
            ceph: Ceph::None,
            faults: Vec::new(),
        }
    }

    pub(super) fn has(&self, is: impl Fn(&Injury) -> bool) -> bool {
        self.faults.iter().any(is)
    }

    pub(super) fn is_reporting(&self, id: u32) -> bool {
        !self.silent.contains(&id) && (self.is_split || !self.away.contains(&id))
    }

    pub(super) fn fixture(&self) -> ClusterFixture {
        let mut fixture = ordinary(self.nodes);
        let now = Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
        let config = QuorumConfig::new(&self.conf(&fixture)).unwrap();
        let voters = self.voters(config);
        fixture.edit_all(|name, report| {
            let id = id_of(name);
            self.configure(report);
            if let Some(partition) = partition_of(&voters, id) {
                self.report_votes(id, &voters, &partition, report);
            }
            self.report_other_facts(id, now, report);
            for fault in &self.faults {
                fault.apply_to(self, id, report);
            }
        });
        for id in 1..=self.nodes {
            if !self.is_reporting(id) {
                fixture.connection(node_name(id).as_str(), ConnectionState::Silent);
            }
        }
        fixture.site = self.site();
        for id in &self.accepted {
            fixture
                .accepted
                .push((NODE_LEFT, Element::Node(node_name(*id))));
        }
        for transition in self.transitions(&fixture) {
            fixture.maintenances.as_mut().unwrap().apply(&transition);
        }
        fixture
    }

    fn conf(&self, fixture: &ClusterFixture) -> CorosyncConf {
        let scene = fixture.scene();
        let first = scene.nodes().next().unwrap();
        let mut files: Box<CorosyncConfFiles> = facts::report::Facts::corosync_conf(&first)
            .cloned()
            .unwrap();
        let conf = files.local.as_mut().unwrap();
        self.set_options(conf);
        conf.clone()
    }

    fn set_options(&self, conf: &mut CorosyncConf) {
        if self.is_one_link {
            for node in &mut conf.nodes {
                node.addresses.remove(&1);
            }
        }
        if self.device != Device::None {
            conf.quorum.device = Some(facts::corosync::conf::DeviceSection {
                model: Some("net".to_owned()),
                votes: Some(1),
                host: Some("192.0.2.7".to_owned()),
                algorithm: Some("ffsplit".to_owned()),
                ..Default::default()
            });
        }
        match self.rules {
            Rules::Plain => {}
            Rules::WaitForAll => conf.quorum.wait_for_all = Some(true),
            Rules::LastManStanding => conf.quorum.last_man_standing = Some(true),
            Rules::TieBreaker => conf.quorum.auto_tie_breaker = Some(true),
            Rules::TwoNode => conf.quorum.two_node = Some(true),
        }
    }

    fn configure(&self, report: &mut NodeReport) {
        let files = value(&mut report.corosync_conf);
        for conf in [&mut files.cluster, &mut files.local] {
            self.set_options(conf.as_mut().unwrap());
        }

        // With corosync's default coefficient, a large cluster regroups so slowly that the check warns.
        if self.nodes > 8 {
            let token_ms = 3_000 + 125 * u64::from(self.nodes - 2);
            set_token(report, token_ms, token_ms * 12 / 10);
        }
    }

    /// The votequorum state of all nodes in this situation.
    pub(super) fn voters(&self, config: QuorumConfig) -> Voters {
        let mut voters = Voters::healthy(config);
        if self.device == Device::Mute {
            let event = Event::Qdevice(QdeviceState::Away);
            voters = voters.step(&event).unwrap();
        }
        if self.away.is_empty() {
            return voters;
        }
        let away = node_ids(&self.away);
        let event = if self.is_split {
            let stay = (1..=self.nodes).map(node_id);
            Event::Split(vec![stay.filter(|id| !away.contains(id)).collect(), away])
        } else {
            Event::Down(away)
        };
        voters.step(&event).unwrap()
    }

    pub(super) fn config(&self) -> QuorumConfig {
        QuorumConfig::new(&self.conf(&ClusterFixture::with_nodes(self.nodes))).unwrap()
    }

    fn report_votes(
        &self,
        id: u32,
        voters: &Voters,
        partition: &PartitionVerdict,
        report: &mut NodeReport,
    ) {
        let corosync: &mut Corosync = value(&mut report.corosync);
        let is_there = |other: u32| partition.nodes.contains(&node_id(other));
        let votes = |of: u32| {
            let voter = voters.voter(node_id(of)).unwrap();
            u32::from(voter.has_qdevice_votes())
        };
        let flags = |votes| (if votes == 1 { "A,V,NMW" } else { "A,NV,NMW" }).to_owned();
        corosync.expected_votes = Some(partition.expected);
        corosync.total_votes = Some(partition.votes);
        corosync.quorum = Some(partition.quorum);
        corosync.quorate = Some(partition.quorate);
        let members = corosync.members.as_mut().unwrap();
        members.retain(|member| is_there(member.node_id));
        if self.device != Device::None {
            for member in members {
                member.qdevice_flags = Some(flags(votes(member.node_id)));
            }
            corosync.qdevice = Some(Qdevice {
                votes: Some(votes(id)),
                flags: Some(flags(votes(id))),
                ..Qdevice::default()
            });
        }
        let links: &mut Vec<LinkStatus> = corosync.links.as_mut().unwrap();
        if self.is_one_link {
            links.truncate(1);
        }
        for peer in links.iter_mut().flat_map(|link| link.peers.iter_mut()) {
            for peer in peer {
                peer.connected = Some(is_there(peer.node_id));
            }
        }
    }

    fn report_other_facts(&self, id: u32, now: Timestamp, report: &mut NodeReport) {
        value(&mut report.power).boot_id = Some(format!("boot-{id}"));
        let guests = value(&mut report.guests);
        guests.here = vec![super::super::guest(guest_of(id))];
        if self.device == Device::FoundOn(id) {
            guests.with_qnetd = Some(guest_of(id));
        }
        report.ceph = self.ceph.reading_for(self.nodes);
        value(&mut report.tasks).backups = Some(Backups {
            newest_of_guest: [(guest_of(id), now)].into(),
            ..Backups::default()
        });
    }

    fn site(&self) -> Site {
        let mut site = Site::default();
        let mut declare = |service, on| site.dependencies.push(Dependency { service, on });
        match self.device {
            Device::External => declare(SharedService::Qdevice, ServicePlace::External),
            Device::On(id) => declare(SharedService::Qdevice, ServicePlace::Node(node_name(id))),
            Device::None | Device::Somewhere | Device::FoundOn(_) | Device::Mute => {}
        }
        match self.collector {
            Collector::Somewhere => {}
            Collector::External => declare(SharedService::Collector, ServicePlace::External),
            Collector::On(id) => {
                declare(SharedService::Collector, ServicePlace::Node(node_name(id)))
            }
            Collector::InGuestOf(id) => {
                declare(SharedService::Collector, ServicePlace::Guest(guest_of(id)))
            }
            Collector::FoundOn(id) => site.machine.boot_id = Some(format!("boot-{id}")),
        }
        site
    }

    pub(super) fn transitions(&self, fixture: &ClusterFixture) -> Vec<MaintenanceTransition> {
        let Some((nodes, state)) = &self.maintenance else {
            return Vec::new();
        };
        let first = node_name(*nodes.first().unwrap());
        let mut begin = granted(fixture, 1, first.as_str());
        if let MaintenanceStep::Granted(grant) = &mut begin.step {
            grant.nodes = nodes.iter().copied().map(node_name).collect();
        }
        let then = match state {
            MaintenanceState::Withdrawn => Some(MaintenanceStep::Withdrawn {
                why: "a node was lost".to_owned(),
            }),
            MaintenanceState::Departed => Some(MaintenanceStep::Departed),
            _ => None,
        };
        let then = then.map(|step| MaintenanceTransition {
            step,
            ..begin.clone()
        });
        std::iter::once(begin).chain(then).collect()
    }
}

fn partition_of(voters: &Voters, id: u32) -> Option<PartitionVerdict> {
    let mut partitions = voters.partitions().into_iter();
    partitions.find(|partition| partition.nodes.contains(&node_id(id)))
}

/// A request for a check.
#[derive(Debug, Clone)]
pub(super) struct Question {
    pub(super) nodes: BTreeSet<u32>,
    pub(super) action: Action,
    pub(super) is_holder: bool,
    /// Ceph's answer to every question.
    pub(super) ceph: CephSays,
}

impl Question {
    pub(super) fn of(node: u32, action: Action) -> Self {
        Self {
            nodes: BTreeSet::from([node]),
            action,
            is_holder: false,
            ceph: CephSays::Yes,
        }
    }

    pub(super) fn asks_ceph(&self, fixture: &ClusterFixture) -> bool {
        let nodes = self.nodes.iter().copied().map(node_name);
        let request = crate::check::Request::of_nodes(nodes, self.action);
        crate::check::ceph_questions(&fixture.scene(), &request).is_some()
    }

    pub(super) fn ask(&self, fixture: &ClusterFixture) -> crate::check::Verdict {
        self.ask_by(fixture, node_name)
    }

    /// Like `ask`, with other node names.
    pub(super) fn ask_by(
        &self,
        fixture: &ClusterFixture,
        called: impl Fn(u32) -> NodeName,
    ) -> crate::check::Verdict {
        let nodes = self.nodes.iter().copied().map(called);
        let request = crate::check::Request::of_nodes(nodes, self.action);
        let scene = fixture.scene();
        let answers = self.ceph.answers(&scene, &request);
        let scene = scene.with_ceph_answers(&answers);
        let found = fixture.problems();
        let judge = if self.is_holder {
            crate::check::check_as_holder
        } else {
            crate::check::check
        };
        let verdict = judge(&scene, &found, &request);
        crate::check::tests::promises::assert_consistent(&verdict);
        verdict
    }
}

//! Cluster-wide facts, which several nodes report: the nodelist, the membership, the files in
//! `/etc/pve`, and Ceph's state.
//!
//! One node can be wrong, because it is late, broken, or its key was stolen. So no code picks a
//! report by something that the node controls, such as a version or a timestamp. Instead:
//!
//! - `quorate` and `of_ceph` select the witnesses.
//! - A check reads the report of every witness, and the worst result counts.
//! - A rule reports a fault unless two witnesses deny it (`is_fault`).
//! - Everything else uses the value that most witnesses report (`accounts`, `nodelist`).
//! - A `Dispute` that lasts is a problem.

use std::borrow::Cow;
use std::cmp::Reverse;

use super::{Cluster, FreshNode, Node};
use crate::cluster::ConnectionState;
use facts::corosync::conf::CorosyncConf;
use facts::name::NodeName;
use facts::proxmox::ceph::{Ceph, DaemonKind};
use facts::proxmox::ha::Ha;
use facts::report::{Fact, Facts as _, Family};

/// The number of witnesses that good news needs.
pub const NEEDED: usize = 2;

/// Returns whether a fault counts, given how many witnesses report and deny it.
pub fn is_fault(reporting: usize, denying: usize) -> bool {
    reporting > 0 && denying < NEEDED
}

/// Returns the nodes of the quorate partition. Only they have a current `/etc/pve`.
///
/// A claim of quorum that no second node shares does not count if one of the claimed members
/// reports that it has no quorum.
pub fn quorate<'a>(nodes: &'a [FreshNode<'_>]) -> Vec<&'a FreshNode<'a>> {
    let claiming: Vec<&FreshNode<'a>> = nodes
        .iter()
        .filter(|node| has_quorum(node) == Some(true))
        .collect();

    if let [alone] = claiming.as_slice() {
        let members = member_ids(alone).unwrap_or_default();
        let is_denied = nodes
            .iter()
            .filter(|node| has_quorum(node) == Some(false))
            .filter_map(|node| node.corosync()?.node_id)
            .any(|id| members.contains(&id));
        if is_denied {
            return Vec::new();
        }
    }
    claiming
}

/// Whether the node says that it has quorum.
pub fn has_quorum(node: &FreshNode<'_>) -> Option<bool> {
    node.corosync()?.quorate
}

/// Returns the nodes with the newest readings of the part of Ceph's state that `has_part` selects.
/// All nodes poll the same monitors, so a reading is outdated once two others are newer.
pub fn of_ceph<'a>(
    nodes: &'a [FreshNode<'_>],
    has_part: impl Fn(&Ceph) -> bool,
) -> Vec<&'a FreshNode<'a>> {
    let age_ms = |node: &FreshNode<'_>| Some(node.node.held(Family::Ceph)?.age_ms(node.now));
    let reporting = nodes
        .iter()
        .filter(|node| node.ceph().is_some_and(&has_part));
    let mut witnesses: Vec<&FreshNode<'a>> = reporting.collect();

    witnesses.sort_by_key(|node| age_ms(node));
    if let Some(oldest_ms) = witnesses.get(NEEDED - 1).map(|node| age_ms(node)) {
        witnesses.retain(|node| age_ms(node) <= oldest_ms);
    }
    witnesses
}

/// Whether all nodes report the same local corosync.conf, or the same HA state. These facts are large
/// and nearly always equal, so callers ask this cached question before they compare them.
pub fn are_unanimous(nodes: &[FreshNode<'_>], family: Family) -> bool {
    let Some(first) = nodes.first() else {
        return true;
    };
    let facts = Vec::from_iter(nodes.iter().filter_map(|node| node.shared_fact(family)));
    first
        .cluster
        .cache
        .are_alike(family, &facts, have_same_content)
}

/// Whether two facts hold the same local corosync.conf, or the same HA state apart from timestamps.
fn have_same_content(a: &Fact, b: &Fact) -> bool {
    match (a, b) {
        (Fact::CorosyncConf(a), Fact::CorosyncConf(b)) => {
            a.known().map(|files| &files.local) == b.known().map(|files| &files.local)
        }
        (Fact::Ha(a), Fact::Ha(b)) => a.known().map(ha_content) == b.known().map(ha_content),
        _ => false,
    }
}

/// One value, and the witnesses that report it.
#[derive(Debug)]
pub struct Account<'a, T> {
    pub value: T,
    pub witnesses: Vec<&'a FreshNode<'a>>,
}

/// Groups the witnesses by the value that they report, the largest group first.
pub fn accounts<'a, T: PartialEq>(
    witnesses: impl IntoIterator<Item = &'a FreshNode<'a>>,
    read: impl Fn(&'a FreshNode<'a>) -> Option<T>,
) -> Vec<Account<'a, T>> {
    let mut accounts: Vec<Account<'a, T>> = Vec::new();
    for witness in witnesses {
        let Some(value) = read(witness) else { continue };
        match accounts.iter_mut().find(|account| account.value == value) {
            Some(account) => account.witnesses.push(witness),
            None => accounts.push(Account {
                value,
                witnesses: vec![witness],
            }),
        }
    }
    accounts.sort_by_key(|account| Reverse(account.witnesses.len()));
    accounts
}

/// Returns the corosync.conf that most nodes have, and one of these nodes.
///
/// Two quorate nodes outweigh any number of others. In a tie, the enrolled nodes and the last
/// reports of silent nodes decide, because a node controls neither.
pub fn nodelist<'a>(nodes: &'a [FreshNode<'_>]) -> Option<(&'a NodeName, &'a CorosyncConf)> {
    if are_unanimous(nodes, Family::CorosyncConf) {
        let node = nodes.iter().find(|node| local_conf(node).is_some())?;
        return Some((node.name(), local_conf(node)?));
    }

    let cluster = nodes.first()?.cluster;
    let mut copies = accounts(nodes, local_conf);
    if copies.len() > 1 {
        let quorate = quorate(nodes);
        copies.sort_by_cached_key(|copy| Reverse(credibility(copy, &quorate, cluster)));
    }

    let agreed = copies.first()?;
    Some((agreed.witnesses.first()?.name(), agreed.value))
}

/// Returns a sort key for one version of corosync.conf. The most credible one has the highest.
fn credibility(
    copy: &Account<'_, &CorosyncConf>,
    quorate: &[&FreshNode<'_>],
    cluster: &Cluster,
) -> impl Ord + use<> {
    let in_quorum = copy
        .witnesses
        .iter()
        .filter(|node| is_among(node, quorate))
        .count();
    let mismatches = count_nodelist_mismatches(copy.value, cluster);
    let last_reports = cluster
        .nodes
        .values()
        .filter(|node| last_reported_conf(node) == Some(copy.value))
        .count();

    (
        (in_quorum >= NEEDED).then_some(in_quorum),
        copy.witnesses.len(),
        Reverse(mismatches),
        last_reports,
        in_quorum,
        copy.value.totem.config_version,
    )
}

/// Returns the nodes and the quorum settings that corosync runs with.
///
/// These are in the file of [`nodelist`], unless corosync rejects that file or has not loaded it.
/// Then they come from corosync's map, if all nodes agree. A rejected file is never used.
pub fn running_conf<'a>(nodes: &'a [FreshNode<'_>]) -> Option<Cow<'a, CorosyncConf>> {
    let (_, file) = nodelist(nodes)?;
    let is_unanimous = are_unanimous(nodes, Family::CorosyncConf);

    let mut is_rejected = false;
    let mut is_loaded = true;
    for node in nodes {
        if !local_conf(node).is_some_and(|conf| is_unanimous || conf == file) {
            continue;
        }
        if let Some(start) = node.corosync_conf().and_then(|files| files.start.as_ref()) {
            is_rejected |= start.rejection.is_some();
        }
        if let Some(version) = node.corosync().and_then(|corosync| corosync.config_version) {
            is_loaded &= Some(version) == file.totem.config_version;
        }
    }
    if is_loaded && !is_rejected {
        return Some(Cow::Borrowed(file));
    }

    match conf_from_cmap(nodes) {
        Some(conf) => Some(Cow::Owned(conf)),
        None if is_rejected => None,
        None => Some(Cow::Borrowed(file)),
    }
}

/// Returns the configuration in corosync's map, if it has the same quorum rules on all nodes.
fn conf_from_cmap(nodes: &[FreshNode<'_>]) -> Option<CorosyncConf> {
    let mut confs = nodes
        .iter()
        .filter_map(|node| node.cmap())
        .filter_map(facts::parse::corosync_conf::running);
    let first = confs.next()?;

    let rules = quorum::config::QuorumConfig::new(&first);
    let do_agree = confs.all(|other| quorum::config::QuorumConfig::new(&other) == rules);
    do_agree.then_some(first)
}

pub fn is_among(node: &FreshNode<'_>, witnesses: &[&FreshNode<'_>]) -> bool {
    witnesses.iter().any(|other| other.name() == node.name())
}

/// Returns the corosync.conf that the node's corosync reads, if it has a nodelist.
pub fn local_conf<'a>(node: &'a FreshNode<'_>) -> Option<&'a CorosyncConf> {
    let conf = node.corosync_conf()?.local.as_ref()?;
    (!conf.nodes.is_empty()).then_some(conf)
}

/// Returns the corosync.conf of the node's last report, however old, unless the node is revoked.
fn last_reported_conf(node: &Node) -> Option<&CorosyncConf> {
    let conf = node.seen.corosync_conf()?.local.as_ref()?;
    (node.seen.connection != ConnectionState::Revoked).then_some(conf)
}

/// Counts the enrolled nodes that a nodelist lacks, and its entries that are not enrolled.
fn count_nodelist_mismatches(conf: &CorosyncConf, cluster: &Cluster) -> (usize, usize) {
    let (mut lacking, mut listed) = (0, 0);
    for node in cluster.nodes.values() {
        let mut names = conf.nodes.iter().map(|entry| entry.name.as_deref());
        if names.any(|name| name == Some(node.name.as_str())) {
            listed += 1;
        } else if node.seen.connection != ConnectionState::Revoked {
            lacking += 1;
        }
    }
    (lacking, conf.nodes.len().saturating_sub(listed))
}

/// Returns the sorted ids of the members that the node reports.
pub fn member_ids(node: &FreshNode<'_>) -> Option<Vec<u32>> {
    let members = node.corosync()?.members.as_ref()?;
    let mut ids: Vec<u32> = members.iter().map(|member| member.node_id).collect();
    ids.sort_unstable();
    Some(ids)
}

/// Returns the HA state without its timestamps, which differ between any two readings.
pub fn ha_content(ha: &Ha) -> impl PartialEq + '_ {
    let manager = ha.manager.as_ref().map(|manager| {
        let states = (&manager.node_status, &manager.service_status);
        (
            &manager.master_node,
            manager.is_old,
            states,
            &manager.disarm,
        )
    });
    let lrms = ha.lrm.iter();
    let lrms = lrms.map(|(node, lrm)| (node, &lrm.mode, &lrm.state, lrm.is_old));
    (manager, lrms.collect::<Vec<_>>(), &ha.config, &ha.commands)
}

/// A cluster-wide fact on which witnesses can disagree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    Membership,
    Nodelist,
    Ha,
    Storage,
    CephDaemons,
    CephHealth,
}

impl Topic {
    pub const ALL: [Self; 6] = [
        Self::Membership,
        Self::Nodelist,
        Self::Ha,
        Self::Storage,
        Self::CephDaemons,
        Self::CephHealth,
    ];

    /// Returns the kind of fact that holds this topic.
    pub fn family(self) -> Family {
        match self {
            Self::Membership => Family::Corosync,
            Self::Nodelist => Family::CorosyncConf,
            Self::Ha => Family::Ha,
            Self::Storage => Family::Storage,
            Self::CephDaemons | Self::CephHealth => Family::Ceph,
        }
    }

    /// Returns the groups of nodes that report different values for this topic, or `None` if all
    /// agree. A node that read the fact only in part is left out, except for the membership and the
    /// nodelist.
    pub fn dispute<'a>(self, nodes: &'a [FreshNode<'_>]) -> Option<Dispute<'a>> {
        if matches!(self, Self::Nodelist | Self::Ha) && are_unanimous(nodes, self.family()) {
            return None;
        }

        let mut witnesses = match self {
            Self::Nodelist | Self::Ha | Self::Storage => quorate(nodes),
            Self::Membership | Self::CephDaemons | Self::CephHealth => nodes.iter().collect(),
        };
        witnesses.retain(|node| {
            matches!(self, Self::Membership | Self::Nodelist) || node.is_fully_read(self.family())
        });
        match self {
            Self::Membership => {
                Dispute::among(overlapping_memberships(accounts(witnesses, member_ids)))
            }
            Self::Nodelist => Dispute::among(accounts(witnesses, |node| {
                let conf = local_conf(node)?;
                let entries = conf
                    .nodes
                    .iter()
                    .map(|entry| (&entry.name, entry.node_id, entry.votes));
                Some((entries.collect::<Vec<_>>(), &conf.quorum))
            })),
            Self::Ha => Dispute::among(accounts(witnesses, |node| node.ha().map(ha_content))),
            Self::Storage => Dispute::among(accounts(witnesses, |node| {
                node.storage()
                    .map(|report| (&report.configured, &report.replication))
            })),
            Self::CephDaemons => Dispute::among(accounts(witnesses, |node| {
                let ceph = node.ceph()?;
                let daemons = ceph.daemons.as_ref()?.iter();
                let daemons: Vec<_> = daemons
                    .filter(|daemon| daemon.kind != DaemonKind::Mgr)
                    .collect();
                let osds = ceph.osdmap.as_ref().map(|map| map.num_osds);
                let mds = ceph
                    .fsmap
                    .as_ref()
                    .map(facts::proxmox::ceph::FsMap::num_daemons);
                Some((daemons, osds, mds, &ceph.monmap, &ceph.networks))
            })),
            Self::CephHealth => Dispute::among(accounts(witnesses, |node| {
                node.ceph()?.health.as_ref()?.status.as_ref()
            })),
        }
    }
}

/// Keeps the memberships that share a node with another one. Partitions without a common member do
/// not contradict each other.
fn overlapping_memberships(mut all: Vec<Account<'_, Vec<u32>>>) -> Vec<Account<'_, Vec<u32>>> {
    let lists: Vec<Vec<u32>> = all.iter().map(|account| account.value.clone()).collect();
    all.retain(|Account { value, .. }| {
        let mut others = lists.iter().filter(|other| *other != value);
        others.any(|other| value.iter().any(|id| other.binary_search(id).is_ok()))
    });
    all
}

/// Witnesses that contradict each other.
#[derive(Debug)]
pub struct Dispute<'a> {
    /// The groups that agree among themselves, the largest first. There are at least two.
    pub sides: Vec<Vec<&'a NodeName>>,
}

impl<'a> Dispute<'a> {
    /// Creates a dispute from groups of witnesses, or returns `None` if there are fewer than two.
    pub fn among<T>(accounts: Vec<Account<'a, T>>) -> Option<Self> {
        let mut sides: Vec<Vec<&'a NodeName>> = Vec::new();
        for account in accounts {
            sides.push(account.witnesses.iter().map(|node| node.name()).collect());
        }
        (sides.len() > 1).then_some(Self { sides })
    }

    /// Returns the single node that contradicts all others, if at least two others agree.
    pub fn dissenter(&self) -> Option<&'a NodeName> {
        match self.sides.as_slice() {
            [most, rest] if most.len() >= NEEDED && rest.len() == 1 => rest.first().copied(),
            _ => None,
        }
    }
}

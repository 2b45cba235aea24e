//! The current state that failure simulations start from: memberships, connectivity per link,
//! active HA watchdogs and the time that corosync needs to regroup.
//!
//! The nodes report at different moments, so their accounts overlap and can contradict each other.
//! Reports with a common member become one membership, and a value counts only if they agree on it.
//! The quorum model must reproduce what corosync reports for that membership. If it does not, its
//! forecasts for it are unknown.

use std::collections::{BTreeMap, BTreeSet};

use super::mask::NodeMask;
use crate::cluster::{FreshNode, witness};
use crate::world::World;

use facts::corosync::{Corosync, Member};
use facts::name::{LinkNumber, NodeId, NodeName};
use facts::proxmox::ha::Armed;
use facts::report::Facts as _;
use quorum::cluster::Voters;
use quorum::config::{BadQuorumConfig, QuorumConfig};
use quorum::observed::ObservedMembership;

/// The maximum number of links in corosync.
pub(crate) const MAX_LINKS: usize = 8;

/// The reason why no simulation is possible.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotKnown {
    #[error("the nodes and their votes are unknown: no node reports its corosync.conf")]
    NoConfiguration,
    #[error("corosync rejects corosync.conf, and the settings that it runs with are unknown")]
    Rejected,
    #[error("corosync.conf does not say what the quorum rules are: {0}")]
    Refused(BadQuorumConfig),
    #[error("the current state is unknown: no node reports corosync's membership")]
    NoMembership,
}

/// Nodes that are in one membership.
#[derive(Debug, Clone)]
pub(crate) struct Membership {
    pub(crate) members: NodeMask,
    pub(crate) votes: u32,
    pub(crate) expected: u32,
    pub(crate) needed: u32,
    /// Whether the membership has quorum. `None` if the members disagree or do not report it.
    pub(crate) quorate: Option<bool>,
    pub(crate) with_qdevice: NodeMask,
    /// The quorum model, initialised to this membership, or the reason why it cannot reproduce it.
    pub(crate) voters: Result<Voters, String>,
    /// Whether all members are interchangeable for quorum, so that only their number counts.
    pub(crate) is_uniform: bool,
}

/// The nodes that a message over one link reaches, for each sender.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reachability {
    pub(crate) link: LinkNumber,
    pub(crate) up: Vec<NodeMask>,
    pub(crate) unknown: Vec<NodeMask>,
}

/// One node's report on its connection to another node.
struct Connection {
    from: usize,
    to: usize,
    is_up: bool,
}

impl Reachability {
    /// A connection is up if one end reports that and the other does not deny it.
    fn new(link: LinkNumber, node_count: usize, connections: &[Connection]) -> Self {
        let mut confirmed = vec![NodeMask::default(); node_count];
        let mut denied = vec![NodeMask::default(); node_count];
        for &Connection { from, to, is_up } in connections {
            let masks = if is_up { &mut confirmed } else { &mut denied };
            for (node, peer) in [(from, to), (to, from)] {
                if let Some(mask) = masks.get_mut(node) {
                    mask.set(peer);
                }
            }
        }

        let all = NodeMask::from_places(0..node_count);
        let (mut up, mut unknown) = (Vec::new(), Vec::new());
        for (place, (confirmed, denied)) in confirmed.iter().zip(&denied).enumerate() {
            let peers = all.minus(&NodeMask::from_places([place]));
            up.push(confirmed.minus(denied));
            unknown.push(peers.minus(confirmed).minus(denied));
        }
        Self { link, up, unknown }
    }

    /// Marks a node's connections as unknown, because its ports have no carrier.
    ///
    /// The kernel reports a lost carrier at once, corosync only seconds later. In between the link
    /// cannot be relied on, but corosync has not yet confirmed that it is down.
    pub(crate) fn doubt(&mut self, node: usize) {
        let own = NodeMask::from_places([node]);
        for (sender, (up, unknown)) in self.up.iter_mut().zip(&mut self.unknown).enumerate() {
            let doubted = if sender == node { *up } else { up.and(&own) };
            *unknown = unknown.or(&doubted);
            *up = up.minus(&doubted);
        }
    }
}

/// Corosync reports whose memberships overlap.
struct ReportGroup<'a> {
    members: NodeMask,
    reports: Vec<&'a Corosync>,
    /// Whether all reports list the same members.
    agree: bool,
}

impl ReportGroup<'_> {
    /// Merges `other` into this group if they have a member in common, and returns whether they do.
    fn merge_if_overlapping(&mut self, other: &Self) -> bool {
        if self.members.and(&other.members).is_empty() {
            return false;
        }

        self.agree &= other.agree && other.members == self.members;
        self.members = self.members.or(&other.members);
        self.reports.extend_from_slice(&other.reports);
        true
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Present {
    pub(crate) config: QuorumConfig,
    /// The corosync node ids, in ascending order. `names` and `armed` use the same order.
    pub(crate) ids: Vec<NodeId>,
    pub(crate) names: Vec<NodeName>,
    pub(crate) memberships: Vec<Membership>,
    pub(crate) links: Vec<Reachability>,
    pub(crate) armed: Vec<Armed>,
    /// The time that corosync needs to regroup: the sum of the token and consensus timeouts.
    pub(crate) regrouping_ms: Option<u64>,
    /// The shortest token timeout that any node reports. When it expires, the membership regroups.
    pub(crate) token_ms: Option<u64>,
}

impl Present {
    /// Reads the quorum rules, the memberships, the link states and the watchdogs from the
    /// reporting nodes.
    pub(crate) fn of(world: &World<'_>) -> Result<Self, NotKnown> {
        world.nodelist().ok_or(NotKnown::NoConfiguration)?;
        let conf = witness::running_conf(&world.nodes).ok_or(NotKnown::Rejected)?;
        let config = QuorumConfig::new(&conf).map_err(NotKnown::Refused)?;

        let ids: Vec<NodeId> = config.votes.keys().copied().collect();
        let names: Vec<NodeName> = ids
            .iter()
            .filter_map(|id| node_name(&config, *id))
            .collect();

        let mut present = Self {
            memberships: Vec::new(),
            links: Vec::new(),
            armed: names.iter().map(|name| world.watchdog(name)).collect(),
            token_ms: world
                .nodes
                .iter()
                .filter_map(|fresh| fresh.cmap()?.count("runtime.config.totem.token"))
                .min(),
            regrouping_ms: world
                .nodes
                .iter()
                .filter_map(FreshNode::regrouping_ms)
                .max(),
            config,
            ids,
            names,
        };

        present.read_memberships(&world.nodes);
        if present.memberships.is_empty() {
            return Err(NotKnown::NoMembership);
        }

        // Include configured links that no node reports.
        let configured = conf.nodes.iter().flat_map(|node| node.addresses.keys());
        present.read_links(&world.nodes, configured.copied().collect());
        Ok(present)
    }

    /// Returns the node's index, in the order of node ids.
    pub(crate) fn place(&self, name: &NodeName) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    /// Returns the index of the node with this corosync id.
    fn place_of_id(&self, id: u32) -> Option<usize> {
        self.ids.iter().position(|known| known.get() == id)
    }

    pub(crate) fn ids_of(&self, nodes: &NodeMask) -> BTreeSet<NodeId> {
        nodes
            .iter()
            .filter_map(|place| self.ids.get(place).copied())
            .collect()
    }

    /// Whether the node is in any membership.
    pub(crate) fn is_member(&self, place: usize) -> bool {
        self.memberships
            .iter()
            .any(|membership| membership.members.has(place))
    }

    /// Groups the nodes' corosync reports into memberships. Reports with a common member are
    /// merged.
    fn read_memberships(&mut self, nodes: &[FreshNode<'_>]) {
        let mut groups: Vec<ReportGroup<'_>> = Vec::new();
        for node in nodes {
            let Some(corosync) = node.corosync() else {
                continue;
            };
            let rows = corosync.members.iter().flatten();
            let members =
                NodeMask::from_places(rows.filter_map(|row| self.place_of_id(row.node_id)));
            let is_in = self
                .place(node.name())
                .is_some_and(|place| members.has(place));
            if !is_in {
                continue;
            }

            // A node in two memberships at once is moving from one to the other.
            let mut group = ReportGroup {
                members,
                reports: vec![corosync],
                agree: true,
            };
            groups.retain(|other| !group.merge_if_overlapping(other));
            groups.push(group);
        }

        groups.sort_by_key(|group| group.members.iter().next());
        for group in groups {
            let membership = self.merge_reports(group.members, &group.reports, group.agree);
            self.memberships.push(membership);
        }
    }

    /// Combines the reports of one membership. `agree` says whether they all list the same members.
    fn merge_reports(&self, members: NodeMask, reports: &[&Corosync], agree: bool) -> Membership {
        let mut votes = BTreeMap::new();
        let mut with_qdevice = NodeMask::default();
        for place in members.iter() {
            let Some(&id) = self.ids.get(place) else {
                continue;
            };
            votes.insert(id, self.votes_of(id, reports));
            if has_qdevice(id, reports) {
                with_qdevice.set(place);
            }
        }

        let qdevice_votes = match &self.config.qdevice {
            Some(qdevice) if !with_qdevice.is_empty() => qdevice.votes,
            _ => 0,
        };
        let total = votes
            .values()
            .copied()
            .fold(qdevice_votes, u32::saturating_add);
        let is_uniform = votes.values().collect::<BTreeSet<_>>().len() <= 1
            && (with_qdevice.is_empty() || with_qdevice == members)
            && self.config.auto_tie_breaker.is_none();

        let numbers = unanimous_value(reports, |report| report.expected_votes)
            .zip(unanimous_value(reports, |report| report.quorum));
        let (expected, needed) = numbers.unwrap_or_default();

        // One node must not add a vote, such as the qdevice's, that is not in the total.
        let counted = unanimous_value(reports, |report| report.total_votes);
        let is_inflated = counted.is_some_and(|counted| total > counted);
        let is_consistent = agree && numbers.is_some() && !is_inflated;
        let quorate = unanimous_value(reports, |report| report.quorate).filter(|_| is_consistent);

        let voters = match quorate {
            None => Err("its nodes disagree about members and votes".to_owned()),
            Some(quorate) => self.quorum_model(&ObservedMembership {
                votes,
                expected,
                needed,
                quorate,
                with_qdevice: self.ids_of(&with_qdevice),
            }),
        };
        Membership {
            members,
            votes: total,
            expected,
            needed,
            quorate,
            with_qdevice,
            voters,
            is_uniform,
        }
    }

    /// Returns the fewest votes that any report gives the node, or else those in corosync.conf.
    fn votes_of(&self, id: NodeId, reports: &[&Corosync]) -> u32 {
        let reported = rows_of(id, reports).filter_map(|row| row.votes).min();
        let configured = self.config.votes.get(&id).copied();
        reported.or(configured).unwrap_or(1)
    }

    /// Sets up the quorum model for an observed membership. Fails if the model does not reproduce
    /// it.
    fn quorum_model(&self, seen: &ObservedMembership) -> Result<Voters, String> {
        let voters = Voters::resume(self.config.clone(), seen);
        if voters.is_reproducible() {
            return Ok(voters);
        }
        Err(format!(
            "corosync expects {} votes and needs {}, and that does not follow from corosync.conf; `corosync-quorumtool -s` \
             and the file say what differs",
            seen.expected, seen.needed
        ))
    }

    /// Computes which nodes reach each other on each link.
    fn read_links(&mut self, nodes: &[FreshNode<'_>], configured: BTreeSet<LinkNumber>) {
        let mut reports: BTreeMap<LinkNumber, Vec<Connection>> = configured
            .into_iter()
            .map(|link| (link, Vec::new()))
            .collect();
        for node in nodes {
            let Some(from) = self.place(node.name()) else {
                continue;
            };
            let links = node.corosync().and_then(|corosync| corosync.links.as_ref());
            for status in links.into_iter().flatten() {
                let connections = reports.entry(status.link).or_default();
                for peer in status.peers.iter().flatten() {
                    if let (Some(to), Some(is_up)) =
                        (self.place_of_id(peer.node_id), peer.connected)
                    {
                        connections.push(Connection { from, to, is_up });
                    }
                }
            }
        }

        let node_count = self.names.len();
        for (link, connections) in reports.into_iter().take(MAX_LINKS) {
            self.links
                .push(Reachability::new(link, node_count, &connections));
        }
    }
}

/// Returns the node's name in corosync.conf, or one made of its id.
fn node_name(config: &QuorumConfig, id: NodeId) -> Option<NodeName> {
    config
        .names
        .get(&id)
        .and_then(|name| NodeName::new(name.as_str()).ok())
        .or_else(|| NodeName::new(format!("node-{id}")).ok())
}

/// Returns the node's row in each of these tables of members.
fn rows_of<'r>(id: NodeId, reports: &[&'r Corosync]) -> impl Iterator<Item = &'r Member> {
    let rows = reports.iter().flat_map(|it| it.members.iter().flatten());
    rows.filter(move |row| row.node_id == id.get())
}

/// Returns a value if all reports have it.
fn unanimous_value<T: Copy + PartialEq>(
    reports: &[&Corosync],
    read: impl Fn(&Corosync) -> Option<T>,
) -> Option<T> {
    let first = read(reports.first()?)?;
    reports
        .iter()
        .all(|report| read(report) == Some(first))
        .then_some(first)
}

/// Returns whether the node has the qdevice's vote: its own report or a peer's says so, and none
/// denies it.
fn has_qdevice(id: NodeId, reports: &[&Corosync]) -> bool {
    let mut is_confirmed = false;
    if let Some(own) = reports
        .iter()
        .find(|report| report.node_id == Some(id.get()))
        && let Some(qdevice) = &own.qdevice
        && let Some(votes) = qdevice.votes
    {
        if votes == 0 {
            return false;
        }
        is_confirmed = true;
    }

    for flags in rows_of(id, reports).filter_map(|row| row.qdevice_flags.as_ref()) {
        if !flags.split(',').any(|flag| flag == "V") {
            return false;
        }
        is_confirmed = true;
    }
    is_confirmed
}

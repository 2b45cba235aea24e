//! The current state that failure simulations start from: memberships, connectivity per link,
//! active HA watchdogs and the time that corosync needs to regroup.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::mask::NodeMask;
use crate::cluster::{Cluster, FreshNode, Now, witness};

use facts::corosync::Corosync;
use facts::ha::{Armed, Ha};
use facts::name::{LinkNumber, NodeId, NodeName};
use facts::reading::Reading;
use facts::report::{Fact, Facts as _, Family};
use quorum::cluster::Voters;
use quorum::config::{BadQuorumConfig, QuorumConfig};
use quorum::observed::ObservedMembership;

/// The age at which the status of a node's HA resource manager (LRM) is stale. An LRM writes it
/// about every 10 s while its node is quorate.
const LRM_IS_OLD_S: i64 = 60;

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
    pub(crate) reforming_ms: Option<u64>,
    /// The shortest token timeout that any node reports. When it expires, the membership regroups.
    pub(crate) token_ms: Option<u64>,
}

impl Present {
    pub(crate) fn from_cluster(cluster: &Cluster, now: Now) -> Result<Self, NotKnown> {
        let fresh_nodes: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
        witness::nodelist(&fresh_nodes).ok_or(NotKnown::NoConfiguration)?;
        let conf = witness::running_conf(&fresh_nodes).ok_or(NotKnown::Rejected)?;
        let config = QuorumConfig::new(&conf).map_err(NotKnown::Refused)?;
        let ids: Vec<NodeId> = config.votes.keys().copied().collect();
        let named = |id: &NodeId| {
            let name = config.names.get(id);
            let name = name.and_then(|name| NodeName::new(name.as_str()).ok());
            name.or_else(|| NodeName::new(format!("node-{id}")).ok())
        };
        let names: Vec<NodeName> = ids.iter().filter_map(named).collect();
        let quorate = witness::quorate(&fresh_nodes);
        let mut present = Self {
            memberships: Vec::new(),
            links: Vec::new(),
            armed: names.iter().map(|name| armed(&quorate, name)).collect(),
            token_ms: fresh_nodes
                .iter()
                .filter_map(|fresh| fresh.cmap()?.count("runtime.config.totem.token"))
                .min(),
            reforming_ms: fresh_nodes.iter().filter_map(reforming).max(),
            config,
            ids,
            names,
        };
        present.join(cluster, now);
        if present.memberships.is_empty() {
            return Err(NotKnown::NoMembership);
        }
        // Include configured links that no node reports.
        let configured = conf.nodes.iter().flat_map(|node| node.addresses.keys());
        present.read_links(cluster, now, configured.copied().collect());
        Ok(present)
    }

    pub(crate) fn place(&self, name: &NodeName) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    fn place_of(&self, id: u32) -> Option<usize> {
        self.ids.iter().position(|known| known.get() == id)
    }

    fn join(&mut self, cluster: &Cluster, now: Now) {
        let mut groups: Vec<(NodeMask, Vec<&Corosync>, bool)> = Vec::new();
        let reports: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
        for fresh in &reports {
            let Some(corosync) = fresh.corosync() else {
                continue;
            };
            let members = corosync.members.iter().flatten();
            let mut members =
                NodeMask::from_places(members.filter_map(|member| self.place_of(member.node_id)));
            let is_in = self
                .place(fresh.name())
                .is_some_and(|place| members.has(place));
            if !is_in {
                continue;
            }
            let mut reported = vec![corosync];
            let mut agree = true;
            // A node in two memberships at once is moving from one to the other.
            groups.retain(|(others, theirs, agreed)| {
                let apart = others.and(&members).is_empty();
                if !apart {
                    agree &= *agreed && *others == members;
                    members = members.or(others);
                    reported.extend(theirs.iter().copied());
                }
                apart
            });
            groups.push((members, reported, agree));
        }
        groups.sort_by_key(|(members, _, _)| members.iter().next());
        let together = |(members, reported, agree): (NodeMask, Vec<&Corosync>, bool)| {
            self.together(members, &reported, agree)
        };
        self.memberships = groups.into_iter().map(together).collect();
    }

    fn together(&self, members: NodeMask, reports: &[&Corosync], agree: bool) -> Membership {
        let unanimous = |of: fn(&Corosync) -> Option<u32>| {
            let mut values = reports.iter().map(|corosync| of(corosync));
            let first = values.next().flatten()?;
            values.all(|value| value == Some(first)).then_some(first)
        };
        let quorate = unanimous(|corosync| corosync.quorate.map(u32::from)).map(|is| is == 1);
        let numbers = unanimous(|corosync| corosync.expected_votes).zip(unanimous(|it| it.quorum));
        let mut votes = BTreeMap::new();
        let mut with_qdevice = NodeMask::default();
        for place in members.iter() {
            let Some(id) = self.ids.get(place) else {
                continue;
            };
            let rows = reports
                .iter()
                .flat_map(|corosync| corosync.members.iter().flatten());
            let rows = rows.filter(|row| row.node_id == id.get());
            let row = rows.filter_map(|row| row.votes).min();
            let filed = self.config.votes.get(id).copied();
            votes.insert(*id, row.or(filed).unwrap_or(1));
            if has_qdevice(*id, reports) {
                with_qdevice.set(place);
            }
        }
        let (expected, needed) = numbers.unwrap_or_default();
        let device = self
            .config
            .qdevice
            .as_ref()
            .map_or(0, |device| device.votes);
        let device = if with_qdevice.is_empty() { 0 } else { device };
        let total = votes
            .values()
            .fold(device, |sum, votes| sum.saturating_add(*votes));
        let ids = with_qdevice
            .iter()
            .filter_map(|place| self.ids.get(place).copied());
        let with_ids: BTreeSet<NodeId> = ids.collect();
        let is_uniform = votes.values().collect::<BTreeSet<_>>().len() <= 1
            && (with_qdevice.is_empty() || with_qdevice == members)
            && self.config.auto_tie_breaker.is_none();
        // One node must not add a vote, such as the qdevice's, that is not in the total.
        let is_inflated = unanimous(|it| it.total_votes).is_some_and(|counted| total > counted);
        let is_seen = agree && numbers.is_some() && !is_inflated;
        let voters = match quorate.filter(|_| is_seen) {
            None => Err("its nodes disagree about members and votes".to_owned()),
            Some(quorate) => self.resume(&ObservedMembership {
                votes,
                expected,
                needed,
                quorate,
                with_qdevice: with_ids,
            }),
        };
        Membership {
            members,
            votes: total,
            expected,
            needed,
            quorate: quorate.filter(|_| is_seen),
            with_qdevice,
            voters,
            is_uniform,
        }
    }

    fn resume(&self, seen: &ObservedMembership) -> Result<Voters, String> {
        let voters = Voters::resume(self.config.clone(), seen);
        if voters.is_understood() {
            return Ok(voters);
        }
        Err(format!(
            "corosync expects {} votes and needs {}, and that does not follow from corosync.conf; `corosync-quorumtool -s` \
             and the file say what differs",
            seen.expected, seen.needed
        ))
    }

    /// Marks a node's connections over a link as unknown, because its ports have no carrier.
    ///
    /// The kernel reports a lost carrier at once, corosync only seconds later. In between the link
    /// cannot be relied on, but corosync has not yet confirmed that it is down.
    pub(crate) fn doubt(&mut self, node: usize, link: usize) {
        let Some(link_state) = self.links.get_mut(link) else {
            return;
        };
        let mut doubt = |of: usize, whom: NodeMask| {
            if let (Some(up), Some(unknown)) =
                (link_state.up.get_mut(of), link_state.unknown.get_mut(of))
            {
                *unknown = unknown.or(&up.and(&whom));
                *up = up.minus(&whom);
            }
        };
        let all = NodeMask::from_places(0..self.names.len());
        for other in all.iter() {
            doubt(
                other,
                if other == node {
                    all
                } else {
                    NodeMask::from_places([node])
                },
            );
        }
    }

    /// Computes which nodes reach each other on each link. A connection is up if one end reports
    /// that and the other does not deny it.
    fn read_links(&mut self, cluster: &Cluster, now: Now, configured: BTreeSet<LinkNumber>) {
        let many = self.names.len();
        let none = |link| (link, Vec::<(usize, usize, bool)>::new());
        let mut reports: BTreeMap<LinkNumber, _> = configured.into_iter().map(none).collect();
        for fresh in cluster.fresh(now) {
            let Some(from) = self.place(fresh.name()) else {
                continue;
            };
            let links = fresh.corosync().and_then(|it| it.links.as_ref());
            for status in links.into_iter().flatten() {
                let rows = reports.entry(status.link).or_default();
                for peer in status.peers.iter().flatten() {
                    let to = self.place_of(peer.node_id);
                    if let (Some(to), Some(connected)) = (to, peer.connected) {
                        rows.push((from, to, connected));
                    }
                }
            }
        }
        for (link, rows) in reports.into_iter().take(MAX_LINKS) {
            let mut yes = vec![NodeMask::default(); many];
            let mut no = vec![NodeMask::default(); many];
            for (from, to, connected) in rows {
                let masks = if connected { &mut yes } else { &mut no };
                for (one, other) in [(from, to), (to, from)] {
                    if let Some(mask) = masks.get_mut(one) {
                        mask.set(other);
                    }
                }
            }
            let all = NodeMask::from_places(0..many);
            let places = || yes.iter().zip(&no).enumerate();
            let unknown = |(place, (yes, no)): (usize, (&NodeMask, &NodeMask))| {
                all.minus(yes)
                    .minus(no)
                    .minus(&NodeMask::from_places([place]))
            };
            self.links.push(Reachability {
                link,
                up: places().map(|(_, (yes, no))| yes.minus(no)).collect(),
                unknown: places().map(unknown).collect(),
            });
        }
    }
}

/// Returns whether the node has the qdevice's vote: its own report or a peer's says so, and none
/// denies it.
fn has_qdevice(id: NodeId, reports: &[&Corosync]) -> bool {
    let own = reports.iter().find(|it| it.node_id == Some(id.get()));
    let own = own.and_then(|it| Some(it.qdevice.as_ref()?.votes? > 0));
    let rows = reports
        .iter()
        .flat_map(|corosync| corosync.members.iter().flatten());
    let flags = rows
        .filter(|row| row.node_id == id.get())
        .filter_map(|row| row.qdevice_flags.as_deref());
    let accounts = flags.map(|flags| flags.split(',').any(|flag| flag == "V"));
    accounts.chain(own).min().unwrap_or(false)
}

fn reforming(fresh: &FreshNode<'_>) -> Option<u64> {
    let cmap = fresh.cmap()?;
    let token = cmap.count("runtime.config.totem.token")?;
    let consensus = cmap.count("runtime.config.totem.consensus")?;
    Some(token.saturating_add(consensus))
}

/// Returns whether the node's watchdog is armed, according to a recent LRM status on the quorate
/// nodes. One report that it is armed is enough.
fn armed(quorate: &[&FreshNode<'_>], node: &NodeName) -> Armed {
    // HA's files are cluster-wide, so the others can also speak for a node whose agent is silent.
    let has_no_ha =
        |fresh: &&FreshNode<'_>| matches!(fresh.fact(Family::Ha), Some(Fact::Ha(Reading::Absent)));
    if quorate.len() >= witness::NEEDED && quorate.iter().all(has_no_ha) {
        return Armed::No;
    }
    let reports = quorate
        .iter()
        .filter_map(|fresh| match fresh.fact(Family::Ha)? {
            Fact::Ha(Reading::Known { value, at, .. }) if is_recent(value, node, *at) => {
                Some(value.armed(node))
            }
            // No HA manager on the node itself.
            Fact::Ha(Reading::Absent) if fresh.name() == node => Some(Armed::No),
            _ => None,
        });
    witness::armed(reports)
}

fn is_recent(ha: &Ha, node: &NodeName, read_at: Timestamp) -> bool {
    let written = ha.lrm.get(node).and_then(|lrm| lrm.timestamp);
    written.is_some_and(|written| read_at.as_second() - written.as_second() <= LRM_IS_OLD_S)
}

//! Corosync's links (knet) and memberships (totem), which follow from the packets that arrive. The
//! `quorum` crate counts the votes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Result;
use facts::corosync::conf::CorosyncConf;
use facts::name::NodeId;
use quorum::cluster::Voters;
use quorum::config::QuorumConfig;
use quorum::event::{Event, QdeviceState};
use quorum::voter::Voter;

use super::Simulator;
use super::clock::{Clock, Delayed};
use super::machine::Daemon;
use crate::description::{Node, Site};

/// The time until missed pings take a link down, and until answered ones bring it up.
const LINK_DOWN_MS: u64 = 3_500;
const LINK_UP_MS: u64 = 3_000;
/// The time over which the pings of different pairs of nodes are spread.
const SPREAD_MS: u64 = 1_700;
/// The time that reconnected nodes need to form one membership.
const JOIN_MS: u64 = 3_000;

type Group = BTreeSet<Node>;

/// One direction of one corosync link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Direction {
    pub(super) from: Node,
    pub(super) to: Node,
    pub(super) link: usize,
}

#[derive(Debug, Clone)]
pub(super) struct Knet {
    /// The address of the receiving node.
    pub(super) address: IpAddr,
    pub(super) is_up: Delayed<bool>,
    pub(super) downs: u32,
}

#[derive(Debug, Clone)]
pub(super) struct Ring {
    pub(super) links: BTreeMap<Direction, Knet>,
    /// The membership of each node that has one.
    pub(super) members: BTreeMap<Node, Group>,
    pub(super) sequence: u64,
    pub(super) token_ms: u64,
    /// The memberships that are being formed, and when they will be complete.
    forming: Option<(Vec<Group>, u64)>,
    /// The votes. A site without nodes has none.
    votes: Option<Voters>,
    has_qdevice: bool,
}

impl Ring {
    pub(super) fn new(site: &Site, conf: &CorosyncConf) -> Result<Self> {
        let mut links = BTreeMap::new();
        for (link, address) in site.rings.iter().enumerate() {
            for to in site.nodes() {
                let knet = Knet {
                    address: site.fill(address, to).parse()?,
                    is_up: Delayed::new(true),
                    downs: 1,
                };
                for from in site.nodes().filter(|from| *from != to) {
                    links.insert(Direction { from, to, link }, knet.clone());
                }
            }
        }

        let all = Group::from_iter(site.nodes());
        let votes = match all.is_empty() {
            true => None,
            false => Some(Voters::healthy(QuorumConfig::new(conf)?)),
        };
        Ok(Self {
            links,
            members: site.nodes().map(|node| (node, all.clone())).collect(),
            sequence: 0x19,
            token_ms: 3_000 + 650 * site.nodes.saturating_sub(2) as u64,
            forming: None,
            votes,
            has_qdevice: true,
        })
    }

    pub(super) fn consensus_ms(&self) -> u64 {
        self.token_ms * 12 / 10
    }

    pub(super) fn voter(&self, node: Node) -> Option<&Voter> {
        self.votes.as_ref()?.voter(node_id(node).ok()?)
    }

    pub(super) fn count_votes(&mut self, event: &Event) -> Result<()> {
        if let Some(votes) = &mut self.votes {
            *votes = votes.step(event)?;
        }
        Ok(())
    }

    /// Removes nodes whose corosync has stopped cleanly. It announces that, so the others continue at
    /// once.
    fn leave(&mut self, stopped: &Group) -> Result<()> {
        let mut leaving = stopped.clone();
        leaving.retain(|node| self.members.contains_key(node));
        if leaving.is_empty() {
            return Ok(());
        }

        self.count_votes(&Event::Leave(node_ids(&leaving)?))?;
        self.members.retain(|node, _| !leaving.contains(node));
        for members in self.members.values_mut() {
            members.retain(|node| !leaving.contains(node));
        }
        self.sequence += 4;
        Ok(())
    }

    /// Changes the memberships to `groups`, once totem has had the time for that.
    fn form(&mut self, groups: Vec<Group>, clock: &mut Clock) -> Result<()> {
        let mut wanted = BTreeMap::new();
        for group in &groups {
            wanted.extend(group.iter().map(|node| (*node, group.clone())));
        }
        if wanted == self.members {
            self.forming = None;
            return Ok(());
        }

        let mut members = self.members.iter();
        let is_loss = members.any(|(node, before)| {
            wanted
                .get(node)
                .is_none_or(|after| !before.is_subset(after))
        });
        let complete_ms = match &self.forming {
            Some((forming, complete_ms)) if *forming == groups => *complete_ms,
            _ if is_loss => clock.after(self.token_ms + self.consensus_ms()),
            _ => clock.after(JOIN_MS),
        };
        if !clock.is_due(complete_ms) {
            self.forming = Some((groups, complete_ms));
            return Ok(());
        }

        let before = Group::from_iter(self.members.keys().copied());
        let after = Group::from_iter(wanted.keys().copied());
        let (dead, new) = (&before - &after, &after - &before);
        if !dead.is_empty() {
            self.count_votes(&Event::Down(node_ids(&dead)?))?;
        }
        if !new.is_empty() {
            self.count_votes(&Event::Up(node_ids(&new)?))?;
        }
        match groups.len() {
            0 => {}
            1 => self.count_votes(&Event::Join)?,
            _ => self.count_votes(&Event::Split(
                groups.iter().map(node_ids).collect::<Result<_>>()?,
            ))?,
        }

        self.members = wanted;
        self.forming = None;
        self.sequence += 4;
        Ok(())
    }

    /// Returns the groups that totem forms, each fully connected. If that is ambiguous, nodes that
    /// are together stay together; the real corosync is unpredictable in that case.
    fn cliques(&self, mut rest: Group, connected: &BTreeSet<(Node, Node)>) -> Vec<Group> {
        let mut groups = Vec::new();
        while let Some(first) = rest.pop_first() {
            let together = self.members.get(&first).cloned().unwrap_or_default();
            let (near, far): (Vec<Node>, Vec<Node>) =
                rest.iter().partition(|node| together.contains(node));

            let mut group = Group::from([first]);
            for node in near.into_iter().chain(far) {
                if group
                    .iter()
                    .all(|member| connected.contains(&(*member, node)))
                {
                    group.insert(node);
                    rest.remove(&node);
                }
            }
            groups.push(group);
        }
        groups
    }
}

impl Simulator {
    pub fn is_quorate(&self, node: Node) -> bool {
        let machine = self.machines.get(&node);
        machine.is_some_and(|machine| machine.runs_corosync())
            && self.ring.voter(node).is_some_and(Voter::is_quorate)
    }

    pub(super) fn update_ring(&mut self) -> Result<()> {
        let running = self.nodes_whose_corosync(Daemon::Runs);
        let mut connected = BTreeSet::new();
        for (direction, knet) in &mut self.ring.links {
            let Direction { from, to, link } = *direction;
            let passes = running.contains(&from)
                && running.contains(&to)
                && self.paths.passes(from, knet.address);
            if passes {
                connected.insert((from, to));
            }

            let spread_ms = (from.0 * 31 + to.0 * 17 + link * 7) as u64 * 100 % SPREAD_MS;
            let delay_ms = spread_ms + if passes { LINK_UP_MS } else { LINK_DOWN_MS };
            if knet.is_up.follow(passes, delay_ms, &mut self.clock) {
                knet.downs += u32::from(!passes);
            }
        }

        self.ring
            .leave(&self.nodes_whose_corosync(Daemon::Stopped))?;
        let groups = self.ring.cliques(running.clone(), &connected);
        self.ring.form(groups, &mut self.clock)?;
        self.update_qdevice(&running)
    }

    /// The qdevice votes as long as any node that runs corosync reaches it.
    fn update_qdevice(&mut self, running: &Group) -> Result<()> {
        let Some(qnetd) = self.files.qnetd else {
            return Ok(());
        };
        let is_reached = running.iter().any(|node| self.paths.passes(*node, qnetd));
        if std::mem::replace(&mut self.ring.has_qdevice, is_reached) == is_reached {
            return Ok(());
        }

        self.ring.count_votes(&Event::Qdevice(match is_reached {
            true => QdeviceState::Votes,
            false => QdeviceState::Away,
        }))
    }

    fn nodes_whose_corosync(&self, state: Daemon) -> Group {
        let machines = self.machines.iter();
        let machines = machines.filter(|(_, machine)| machine.corosync == state);
        machines.map(|(node, _)| *node).collect()
    }
}

pub(super) fn node_id(node: Node) -> Result<NodeId> {
    Ok(NodeId::new(u32::try_from(node.0)?)?)
}

fn node_ids(group: &Group) -> Result<BTreeSet<NodeId>> {
    group.iter().copied().map(node_id).collect()
}

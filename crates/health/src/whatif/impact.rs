//! Sorts the graph's effects into those on quorum and those on storage, guests and other networks.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::WhatIf;
use super::catalog::Known;
use super::mask::NodeMask;
use super::present::MAX_LINKS;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::{Effect, Failures, Host, Need, PathState};
use facts::name::NodeName;
use facts::report::Facts as _;

/// The paths that a set of simulated failures affects.
#[derive(Debug, Clone, Default)]
pub(crate) struct Impact {
    /// For each corosync link, the nodes whose address on it is down.
    pub(crate) down: [NodeMask; MAX_LINKS],
    pub(crate) unknown: [NodeMask; MAX_LINKS],
    /// The pairs of nodes that lose each other on a link that both still have.
    pub(crate) cuts: Vec<Cut>,
    /// The nodes without a path to the qdevice.
    pub(crate) qdevice_down: NodeMask,
    pub(crate) qdevice_unknown: NodeMask,
    /// The nodes with a path that stays up, but with less redundancy.
    pub(crate) thinner: NodeMask,
    pub(crate) needs: Vec<NeedLoss>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) link: usize,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) is_certain: bool,
}

/// A storage or a network other than corosync's that running nodes lose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeedLoss {
    pub purpose: Purpose,
    pub nodes: Vec<NodeName>,
    /// Whether the nodes lose it for certain. Otherwise they might.
    pub is_certain: bool,
    /// Whether the loss stops guests, their disks or the nodes' way to the outside.
    pub is_vital: bool,
    /// Whether a running job on one of the nodes writes to it.
    pub has_job: bool,
    /// Whether the paths are known as far as the ports.
    pub is_traced: bool,
    /// The running guests that depend on it.
    pub guests: Vec<u32>,
    /// The failed node that runs the server or the router.
    pub host: Option<Host>,
    /// The servers and routers on its paths that fail with a switch.
    pub servers: BTreeSet<IpAddr>,
}

impl NeedLoss {
    pub(super) fn new(need: &Need, state: PathState) -> Self {
        Self {
            purpose: need.purpose.clone(),
            nodes: Vec::new(),
            is_certain: state == PathState::Down,
            is_vital: false,
            has_job: false,
            is_traced: need.is_traced(),
            guests: Vec::new(),
            host: None,
            servers: BTreeSet::new(),
        }
    }

    /// Records that this node loses the need too, with its guests and its failed servers.
    pub(super) fn add(&mut self, node: &NodeName, need: &Need, failed_servers: &BTreeSet<IpAddr>) {
        self.is_vital |= need.is_vital();
        self.has_job |= need.has_job;
        if self.nodes.last() != Some(node) {
            self.nodes.push(node.clone());
            self.guests.extend(&need.guests);
        }

        let servers = need.paths.iter().flat_map(|path| &path.servers);
        self.servers
            .extend(servers.filter(|address| failed_servers.contains(*address)));
    }
}

impl Impact {
    /// Returns whether no corosync connection is down or possibly down.
    pub(crate) fn leaves_corosync_intact(&self) -> bool {
        let mut masks = self.down.iter().chain(&self.unknown);
        self.cuts.is_empty() && masks.all(NodeMask::is_empty)
    }

    /// Returns the nodes that `from` loses on a link, as (for certain, possibly).
    pub(crate) fn cut_from(&self, link: usize, from: usize) -> (NodeMask, NodeMask) {
        let (mut certain, mut possible) = (NodeMask::default(), NodeMask::default());
        for cut in self
            .cuts
            .iter()
            .filter(|cut| cut.link == link && cut.from == from)
        {
            if cut.is_certain {
                certain.set(cut.to);
            } else {
                possible.set(cut.to);
            }
        }
        (certain, possible)
    }

    /// Records the state of a node's path on the corosync link at this index, or to the qdevice if
    /// `link` is `None`. `Up` means that it has lost redundancy.
    fn record_state(&mut self, link: Option<usize>, place: usize, state: PathState) {
        let mask = match (state, link) {
            (PathState::Up, _) => Some(&mut self.thinner),
            (PathState::Down, Some(link)) => self.down.get_mut(link),
            (PathState::Unknown, Some(link)) => self.unknown.get_mut(link),
            (PathState::Down, None) => Some(&mut self.qdevice_down),
            (PathState::Unknown, None) => Some(&mut self.qdevice_unknown),
        };
        if let Some(mask) = mask {
            mask.set(place);
        }
    }
}

impl WhatIf {
    /// Translates the failed parts into failures of the graph's elements.
    pub fn failures(&self, failed: &[Known]) -> Failures {
        let mut failures = self.catalog.failures(&self.topology, failed);
        failures.nodes.retain(|node| !self.absent.contains(node));
        failures.absent.clone_from(&self.absent);
        for (node, mute) in &self.mute.interfaces {
            if let Some(failing) = failures.interfaces.get_mut(node) {
                for (port, how) in mute {
                    failing.entry(port.clone()).or_insert(*how);
                }
                failures.earlier.insert(node.clone(), mute.clone());
            }
        }
        failures.is_fast_lacp_in_time = self
            .present
            .token_ms
            .is_some_and(|ms| ms > super::LACP_FAST_MS);
        failures
    }

    /// Evaluates the failed parts in the graph, and sorts the effects into those on corosync, on
    /// the qdevice and on other needs.
    pub(super) fn impact(&self, failed: &[Known]) -> Impact {
        let failures = self.failures(failed);
        let mut impact = self.impact_on_untraced(&failures);
        let mut losses = BTreeMap::new();

        let mut effects = self.topology.graph.evaluate(&failures);
        for storage in self.failed_storages(failed, &failures) {
            effects.retain(|effect| !std::ptr::eq(effect.need, storage.need));
            effects.push(storage);
        }

        for effect in effects {
            let Some(place) = self.present.place(effect.node) else {
                continue;
            };
            match effect.need.purpose {
                Purpose::Corosync(link) => {
                    if let Some(index) = self
                        .present
                        .links
                        .iter()
                        .position(|known| known.link == link)
                    {
                        self.add_corosync_effect(&mut impact, index, place, &effect);
                    }
                }
                Purpose::Qdevice => impact.record_state(None, place, state_or_unknown(&effect)),
                _ => match state_after(&effect) {
                    Some(PathState::Up) => impact.thinner.set(place),
                    Some(state) => add_loss(&mut losses, &effect, state, &failures),
                    None => {}
                },
            }
        }
        impact.needs = losses.into_values().collect();
        impact
    }

    /// Returns the effects of failed storages. A volume group fails with the storage that it is on.
    fn failed_storages(&self, failed: &[Known], failures: &Failures) -> Vec<Effect<'_>> {
        let mut ids = Vec::new();
        for (item, _) in self.catalog.items_of(failed) {
            if let Element::Storage(id) = &item.part {
                ids.push(id);
            }
        }

        let mut effects = Vec::new();
        for (name, traced) in &self.topology.graph.nodes {
            if ids.is_empty() || failures.is_down(name) {
                continue;
            }

            let node = self.nodes.get(name);
            for storage in node.iter().flat_map(|node| node.seen.known_storages()) {
                let is_hit = storage
                    .base
                    .iter()
                    .chain([&storage.id])
                    .any(|id| ids.contains(&id));
                if is_hit && let Some(need) = traced.storage(&storage.id) {
                    effects.push(Effect {
                        node: name,
                        need,
                        before: PathState::Up,
                        after: PathState::Down,
                        lost_peers: Vec::new(),
                    });
                }
            }
        }
        effects
    }

    /// Marks the corosync links and qdevice connections of which the graph knows nothing.
    fn impact_on_untraced(&self, failures: &Failures) -> Impact {
        let mut impact = Impact::default();
        if !failures.is_outside && failures.networks.is_empty() {
            return impact;
        }

        let graph = &self.topology.graph;
        for (place, name) in self.present.names.iter().enumerate() {
            for (index, link) in self.present.links.iter().enumerate() {
                let purpose = Purpose::Corosync(link.link);
                if failures.networks.contains(&link.link) {
                    impact.record_state(Some(index), place, PathState::Down);
                } else if failures.is_outside && graph.need(name, &purpose).is_none() {
                    impact.record_state(Some(index), place, PathState::Unknown);
                }
            }
            if graph.need(name, &Purpose::Qdevice).is_none() {
                impact.record_state(None, place, PathState::Unknown);
            }
        }
        impact
    }

    /// Records an effect on one corosync link of the node at index `from`, and the peers that it
    /// loses.
    fn add_corosync_effect(
        &self,
        impact: &mut Impact,
        link: usize,
        from: usize,
        effect: &Effect<'_>,
    ) {
        if !impact.down.get(link).is_some_and(|down| down.has(from)) {
            impact.record_state(Some(link), from, state_or_unknown(effect));
        }

        for peer in &effect.lost_peers {
            if let Some(to) = self.present.place(peer.node) {
                impact.cuts.push(Cut {
                    link,
                    from,
                    to,
                    is_certain: peer.after == PathState::Down,
                });
            }
        }
    }
}

/// Returns the need's state after the failures, or unknown if the graph finds no address or route
/// for it. Corosync can be connected all the same, over a path that the graph does not know.
fn state_or_unknown(effect: &Effect<'_>) -> PathState {
    let has_ports = effect
        .need
        .paths
        .iter()
        .any(|path| !path.stack.ports.is_empty());
    match effect.before {
        PathState::Down if !has_ports => PathState::Unknown,
        _ => effect.after,
    }
}

/// Returns the new state of a need, or `None` if it is broken already.
fn state_after(effect: &Effect<'_>) -> Option<PathState> {
    if effect.before == PathState::Down {
        return None;
    }

    let peers = effect
        .lost_peers
        .iter()
        .filter(|peer| peer.before != PathState::Down);
    Some(peers.map(|peer| peer.after).fold(effect.after, Ord::min))
}

type LossKey<'a> = (&'a Purpose, PathState, bool, bool);

/// Adds an effect to the loss with the same purpose and state, which it creates if there is none.
fn add_loss<'a>(
    losses: &mut BTreeMap<LossKey<'a>, NeedLoss>,
    effect: &Effect<'a>,
    state: PathState,
    failures: &Failures,
) {
    let need = effect.need;
    let (is_vital, is_traced) = (need.is_vital(), need.is_traced());
    let loss = losses.entry((&need.purpose, state, is_vital, is_traced));
    let loss = loss.or_insert_with(|| {
        let mut hosts = need.paths.iter().flat_map(|path| &path.hosts);
        let host = hosts.find(|host| failures.nodes.contains(&host.node));
        NeedLoss {
            host: host.cloned(),
            ..NeedLoss::new(need, state)
        }
    });
    loss.add(effect.node, need, &failures.servers);
}

/// Losses that read as one statement: the same nodes lose them, for the same reason.
#[derive(Debug)]
pub struct LossGroup<'a> {
    pub first: &'a NeedLoss,
    pub purposes: Vec<&'a Purpose>,
    pub nodes: BTreeSet<&'a NodeName>,
    pub guests: BTreeSet<u32>,
}

impl<'a> LossGroup<'a> {
    /// Groups the losses. Guest networks share a group although their nodes differ, because each
    /// node has other guests.
    pub fn of<K: PartialEq>(losses: &'a [NeedLoss], key: impl Fn(&NeedLoss) -> K) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for loss in losses {
            let fitting = groups
                .iter_mut()
                .find(|group| group.fits(loss) && key(group.first) == key(loss));
            match fitting {
                Some(group) => group.add(loss),
                None => groups.push(Self {
                    first: loss,
                    purposes: vec![&loss.purpose],
                    nodes: loss.nodes.iter().collect(),
                    guests: loss.guests.iter().copied().collect(),
                }),
            }
        }
        groups
    }

    /// Whether the loss has the group's certainty and host, and also its nodes unless both concern
    /// guest networks.
    fn fits(&self, loss: &NeedLoss) -> bool {
        if self.first.is_certain != loss.is_certain || self.first.host != loss.host {
            return false;
        }

        let are_of_guests = matches!(self.first.purpose, Purpose::Guests { .. })
            && matches!(loss.purpose, Purpose::Guests { .. });
        are_of_guests || self.nodes.iter().copied().eq(&loss.nodes)
    }

    fn add(&mut self, loss: &'a NeedLoss) {
        self.purposes.push(&loss.purpose);
        self.nodes.extend(&loss.nodes);
        self.guests.extend(&loss.guests);
    }
}

//! Evaluates the needs of a graph from which some elements are taken away.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::graph::Network;
use super::{
    Basis, Failover, Graph, GraphNode, Host, Need, Path, PathState, PortGrouping, PortId, Stack,
    StackPort,
};
use crate::purpose::Purpose;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};

/// The elements that fail.
#[derive(Debug, Clone, Default)]
pub struct Failures {
    pub nodes: BTreeSet<NodeName>,
    /// The nodes that are down already.
    pub absent: BTreeSet<NodeName>,
    pub interfaces: BTreeMap<NodeName, BTreeMap<IfaceName, PortFailure>>,
    pub vlans: BTreeSet<VlanId>,
    /// Corosync networks. Other traffic in the same network fails with them.
    pub networks: BTreeSet<LinkNumber>,
    /// Pairs of switches that no longer reach each other, by their ports.
    pub splits: Vec<[BTreeSet<PortId>; 2]>,
    /// The servers and routers that fail with their switch.
    pub servers: BTreeSet<IpAddr>,
    /// Those that might, because their switch is unknown. See [`Self::with_unplaced_servers`].
    pub unplaced_servers: BTreeSet<IpAddr>,
    /// Whether something outside the nodes fails, which any untraced path can depend on.
    pub is_outside: bool,
    /// Whether fast LACP drops a mute port before corosync's token times out.
    pub is_fast_lacp_in_time: bool,
}

/// The failure of an interface, from the mildest to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PortFailure {
    /// It may be plugged into a switch that fails.
    Possible,
    /// It keeps its carrier and passes nothing.
    Mute,
    Dark,
}

/// A port that would take over a need's traffic, although echo tests may never pass it.
#[derive(Debug, Clone, Copy)]
pub struct Takeover<'a> {
    pub node: &'a NodeName,
    pub need: &'a Need,
    pub stack: &'a Stack,
    pub port: &'a IfaceName,
    pub kind: TakeoverKind<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TakeoverKind<'a> {
    /// The port belongs to this bond, which chooses its ports by address.
    Hashed(&'a IfaceName),
    /// The port carries nothing until another one fails.
    Standby,
    /// The port is active, but the need uses it only on a backup route.
    BackupRoute,
}

/// A need that depends on a failed element.
#[derive(Debug, Clone)]
pub struct Effect<'a> {
    pub node: &'a NodeName,
    pub need: &'a Need,
    pub before: PathState,
    /// `Up` means that the need has lost redundancy, or only some of its peers.
    pub after: PathState,
    /// The other nodes that it no longer reaches for certain, although both still reach some.
    pub lost_peers: Vec<LostPeer<'a>>,
}

#[derive(Debug, Clone)]
pub struct LostPeer<'a> {
    pub node: &'a NodeName,
    pub before: PathState,
    pub after: PathState,
}

impl Failures {
    /// Lets these interfaces of one node lose their carrier.
    pub fn dark<'a>(node: &NodeName, interfaces: impl IntoIterator<Item = &'a IfaceName>) -> Self {
        let mut failures = Self::default();
        for name in interfaces {
            failures.fail(node, name, PortFailure::Dark);
        }
        failures
    }

    pub fn fail(&mut self, node: &NodeName, interface: &IfaceName, failure: PortFailure) {
        let own = self.interfaces.entry(node.clone()).or_default();
        let known = own.entry(interface.clone()).or_insert(failure);
        *known = failure.max(*known);
    }

    /// Returns the worst case, in which the servers with an unknown switch fail too.
    pub fn with_unplaced_servers(&self) -> Self {
        Self {
            servers: &self.servers | &self.unplaced_servers,
            ..self.clone()
        }
    }

    fn has_server_of(&self, path: &Path) -> bool {
        let mut servers = path.servers.iter();
        servers.any(|address| self.servers.contains(address))
    }

    pub(crate) fn is_down(&self, node: &NodeName) -> bool {
        self.nodes.contains(node) || self.absent.contains(node)
    }

    fn is_everywhere(&self) -> bool {
        self.is_outside || !self.networks.is_empty()
    }
}

impl Graph {
    /// Returns the effects on the nodes that stay, ordered by node and purpose.
    pub fn evaluate<'a>(&'a self, failures: &Failures) -> Vec<Effect<'a>> {
        let present = Failures {
            absent: failures.absent.clone(),
            ..Failures::default()
        };
        let mut effects: BTreeMap<(&NodeName, usize), Effect<'a>> = BTreeMap::new();
        let divided = self.divided_purposes(failures);
        for (name, node) in &self.nodes {
            let is_concerned = failures.is_everywhere()
                || node.depends_on_nodes
                || failures.interfaces.contains_key(name);
            if !is_concerned || failures.is_down(name) {
                continue;
            }
            let [before, after] = [&present, failures].map(|it| Local::new(self, name, node, it));
            for (index, need) in node.needs.iter().enumerate() {
                // It is unknown on which side of a split a server is.
                let is_divided =
                    divided.contains(&need.purpose) && !need.purpose.is_between_nodes();
                if after.touches(need) || is_divided {
                    let limit = if is_divided {
                        PathState::Unknown
                    } else {
                        PathState::Up
                    };
                    let effect = Effect {
                        node: name,
                        need,
                        before: before.need(need),
                        after: after.need(need).min(limit),
                        lost_peers: Vec::new(),
                    };
                    effects.insert((name, index), effect);
                }
            }
        }
        for network in &self.networks {
            let mut members = network.members.iter();
            let is_touched = network.is_mesh
                && members.any(|(name, index)| {
                    failures.nodes.contains(name) || effects.contains_key(&(name, *index))
                });
            // All members have the same purpose.
            let is_divided = !divided.is_empty()
                && self
                    .members(network)
                    .next()
                    .is_some_and(|(_, _, it)| divided.contains(&it.purpose));
            if is_touched || is_divided {
                self.evaluate_pairs(network, [&present, failures], &mut effects);
            }
        }
        effects.into_values().collect()
    }

    /// Returns the present state of one of a node's needs, as far as the node's own part goes.
    pub fn state(&self, name: &NodeName, need: &Need) -> PathState {
        self.state_after(name, need, &Failures::default())
    }

    /// Like [`Self::state`], after some failures.
    pub fn state_after(&self, name: &NodeName, need: &Need, failures: &Failures) -> PathState {
        let node = self.nodes.get(name);
        node.map_or(PathState::Unknown, |it| {
            Local::new(self, name, it, failures).need(need)
        })
    }

    /// Returns whether two nodes reach each other by these needs of this graph, after some failures.
    /// `None` if the needs belong to different networks.
    pub fn state_between(&self, ends: [&Need; 2], failures: &Failures) -> Option<PathState> {
        if ends.iter().any(|need| !need.is_traced()) {
            return Some(PathState::Unknown);
        }
        self.networks.iter().find_map(|network| {
            let members: Vec<_> = self.members(network).collect();
            let [one, other] = ends.map(|need| {
                let mut needs = members.iter().map(|(_, _, it)| *it);
                needs.position(|it| std::ptr::eq(it, need))
            });
            let (one, other) = one.zip(other)?;
            Some(self.reachability(&members, failures).get(one, other))
        })
    }

    /// Returns the ports that would take over traffic although echo tests may never pass them, with the
    /// need that they would carry: standby ports, and the rest of a bond that hashes only addresses.
    pub fn takeovers<'a>(&'a self, failures: &Failures) -> Vec<Takeover<'a>> {
        let mut takeovers = Vec::new();
        for effect in self
            .evaluate(failures)
            .into_iter()
            .filter(|it| it.after == PathState::Up)
        {
            let Some(node) = self.nodes.get(effect.node) else {
                continue;
            };
            let local = Local::new(self, effect.node, node, failures);
            let paths = effect
                .need
                .paths
                .iter()
                .filter(|_| effect.need.basis == Basis::Traced);
            let working: Vec<&Path> = paths.filter(|it| local.path(it) == PathState::Up).collect();
            let is_rerouted = working.iter().all(|path| path.is_backup);
            for path in working
                .into_iter()
                .filter(|it| is_rerouted || !it.is_backup)
            {
                let mut ports = Vec::from_iter(local.carrying(&path.stack));
                let hashing = path.stack.bond().filter(|bond| bond.hashes_addresses);
                let is_rehashed = hashing.is_some() && ports.len() < path.stack.ports.len();
                ports.retain(|port| port.is_standby || is_rerouted || is_rehashed);
                for port in ports {
                    let kind = match hashing {
                        Some(bond) => TakeoverKind::Hashed(&bond.bond),
                        None if port.is_standby => TakeoverKind::Standby,
                        None => TakeoverKind::BackupRoute,
                    };
                    takeovers.push(Takeover {
                        node: effect.node,
                        need: effect.need,
                        stack: &path.stack,
                        port: &port.name,
                        kind,
                    });
                }
            }
        }
        takeovers
    }

    /// Returns the purposes that have ports on both sides of a split.
    fn divided_purposes(&self, failures: &Failures) -> BTreeSet<&Purpose> {
        let on = |side: &BTreeSet<PortId>| -> BTreeSet<&Purpose> {
            let mut purposes = BTreeSet::new();
            for (name, port) in side {
                let needs = self.nodes.get(name).into_iter().flat_map(|it| &it.needs);
                let needs =
                    needs.filter(|need| need.paths.iter().any(|it| it.stack.has_port(port)));
                purposes.extend(needs.map(|need| &need.purpose));
            }
            purposes
        };
        let splits = failures.splits.iter();
        splits
            .flat_map(|[one, other]| &on(one) & &on(other))
            .collect()
    }

    /// Replaces the effects on a network's members with those that follow from who reaches whom.
    fn evaluate_pairs<'a>(
        &'a self,
        network: &'a Network,
        [present, failures]: [&Failures; 2],
        effects: &mut BTreeMap<(&'a NodeName, usize), Effect<'a>>,
    ) {
        let members: Vec<_> = self.members(network).collect();
        let [before, after] = [present, failures].map(|it| self.reachability(&members, it));
        let staying = members.iter().enumerate();
        let staying = Vec::from_iter(staying.filter(|(_, (name, ..))| !failures.is_down(name)));
        let peers_of = |own: usize| {
            let others = staying.iter().copied();
            others.filter(move |(other, _)| *other != own)
        };
        let best = |states: &Reachability, own: usize| {
            let states = peers_of(own).map(|(other, _)| states.get(own, other));
            states.max().unwrap_or(PathState::Up)
        };
        let own_states: Vec<PathState> = (0..members.len()).map(|own| best(&after, own)).collect();
        let indices = network.members.iter().map(|(_, index)| *index);
        for (own, ((name, _, need), index)) in members.iter().zip(indices).enumerate() {
            let Some(state) = own_states
                .get(own)
                .copied()
                .filter(|_| !failures.is_down(name))
            else {
                continue;
            };
            let lost = peers_of(own).filter_map(|(other, (node, ..))| {
                let (before, after) = (before.get(own, other), after.get(own, other));
                let is_apart = after < state.min(*own_states.get(other)?);
                is_apart.then_some(LostPeer {
                    node,
                    before,
                    after,
                })
            });
            let effect = Effect {
                node: name,
                need,
                before: best(&before, own),
                after: state,
                lost_peers: lost.collect(),
            };
            let is_hit = state < PathState::Up || !effect.lost_peers.is_empty();
            if is_hit || effects.contains_key(&(*name, index)) {
                effects.insert((name, index), effect);
            }
        }
    }

    /// Computes the state between each two members, directly or through those that forward.
    fn reachability(
        &self,
        members: &[(&NodeName, &GraphNode, &Need)],
        failures: &Failures,
    ) -> Reachability {
        let locals = members
            .iter()
            .map(|(name, node, _)| Local::new(self, name, node, failures));
        let locals: Vec<_> = locals
            .zip(members.iter().map(|(_, _, need)| *need))
            .collect();
        let size = members.len();
        let mut halves = Reachability {
            size,
            states: Vec::with_capacity(size * size),
        };
        for (one, need) in &locals {
            halves.states.extend(
                locals
                    .iter()
                    .map(|(other, _)| one.towards(need, other.name)),
            );
        }
        let sides = Vec::from_iter(locals.iter().map(|(local, need)| local.sides(need)));
        let mut states = Reachability {
            size,
            states: Vec::with_capacity(size * size),
        };
        for (one, own) in sides.iter().enumerate() {
            states
                .states
                .extend(sides.iter().enumerate().map(|(other, theirs)| {
                    let both_ways = halves.get(one, other).min(halves.get(other, one));
                    both_ways.min(across_splits(own, theirs))
                }));
        }
        for (relay, _) in members
            .iter()
            .enumerate()
            .filter(|(_, (_, _, it))| it.forwards)
        {
            for (one, other) in
                (0..states.size).flat_map(|it| (0..members.len()).map(move |to| (it, to)))
            {
                let relayed = states.get(one, relay).min(states.get(relay, other));
                if let Some(state) = states.states.get_mut(one * states.size + other) {
                    *state = relayed.max(*state);
                }
            }
        }
        states
    }
}

/// A square matrix with the state between each two members of a network.
struct Reachability {
    size: usize,
    states: Vec<PathState>,
}

impl Reachability {
    fn get(&self, one: usize, other: usize) -> PathState {
        let state = self.states.get(one * self.size + other);
        state.copied().unwrap_or(PathState::Unknown)
    }
}

/// Returns whether two nodes are on the same side of all splits.
fn across_splits(one: &[[bool; 2]], other: &[[bool; 2]]) -> PathState {
    let mut state = PathState::Up;
    for (own, theirs) in one.iter().zip(other) {
        state = state.min(match (*own, *theirs) {
            ([true, false], [false, true]) | ([false, true], [true, false]) => PathState::Down,
            ([true, true], [true, _] | [_, true]) | ([true, _] | [_, true], [true, true]) => {
                PathState::Unknown
            }
            _ => PathState::Up,
        });
    }
    state
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PortCondition {
    Down,
    Mute,
    Unknown,
    Up,
}

/// The failures as they concern one node.
struct Local<'a> {
    graph: &'a Graph,
    name: &'a NodeName,
    node: &'a GraphNode,
    failures: &'a Failures,
    interfaces: Option<&'a BTreeMap<IfaceName, PortFailure>>,
    /// The stacks of the failed corosync networks.
    failed_stacks: Vec<&'a Stack>,
}

impl<'a> Local<'a> {
    fn new(
        graph: &'a Graph,
        name: &'a NodeName,
        node: &'a GraphNode,
        failures: &'a Failures,
    ) -> Self {
        let networks = failures.networks.iter();
        let needs = networks.filter_map(|link| node.need(&Purpose::Corosync(*link)));
        Self {
            graph,
            name,
            node,
            failures,
            interfaces: failures.interfaces.get(name),
            failed_stacks: needs.flat_map(Need::stacks).collect(),
        }
    }

    /// Returns for each split whether the need's traffic enters its first and its second side.
    fn sides(&self, need: &Need) -> Vec<[bool; 2]> {
        let is_on = |side: &BTreeSet<PortId>| {
            let mut ports = need.paths.iter().flat_map(|it| self.carrying(&it.stack));
            ports.any(|port| side.contains(&(self.name.clone(), port.name.clone())))
        };
        let splits = self.failures.splits.iter();
        splits
            .map(|[one, other]| [is_on(one), is_on(other)])
            .collect()
    }

    fn failure_of(&self, interface: &IfaceName) -> Option<PortFailure> {
        self.interfaces?.get(interface).copied()
    }

    fn is_in_failed_network(&self, need: &Need) -> bool {
        matches!(need.purpose, Purpose::Corosync(link) if self.failures.networks.contains(&link))
    }

    /// Whether a layer above the ports fails.
    fn breaks(&self, stack: &Stack) -> bool {
        let is_same = |other: &&Stack| other.top() == stack.top() && other.vlans == stack.vlans;
        stack.through.iter().any(|it| self.failure_of(it).is_some())
            || stack
                .vlans
                .iter()
                .any(|it| self.failures.vlans.contains(it))
            || self.failed_stacks.iter().any(is_same)
    }

    fn touches(&self, need: &Need) -> bool {
        let is_hidden = !self.node.is_current
            || need.paths.is_empty()
            || need
                .stacks()
                .any(|it| it.ports.is_empty() && !it.is_internal);
        let touches_port = |port: &StackPort| {
            let peer = port.peer.as_ref();
            self.failure_of(&port.name).is_some()
                || peer.is_some_and(|it| self.failures.nodes.contains(it))
        };
        let touches_path = |path: &Path| {
            self.breaks(&path.stack)
                || self.failures.has_server_of(path)
                || path.stack.ports.iter().any(touches_port)
                || path
                    .hosts
                    .iter()
                    .any(|host| self.host(host) < PathState::Up)
        };
        self.is_in_failed_network(need)
            || (is_hidden && (self.failures.is_outside || self.interfaces.is_some()))
            || (need.basis == Basis::Untraced && !self.failures.nodes.is_empty())
            || need.paths.iter().any(touches_path)
    }

    fn need(&self, need: &Need) -> PathState {
        if self.is_in_failed_network(need) {
            return PathState::Down;
        }
        let mut states = need.paths.iter().map(|path| match need.purpose {
            _ if self.fails_over_in_vain(need, &path.stack) => PathState::Down,
            _ if self.graph.tested.is_failed_server(self.name, need, path) => PathState::Down,
            Purpose::Guests { .. } => self.guest_path(path),
            _ => self.path(path),
        });
        match need.basis {
            _ if !self.node.is_current || need.paths.is_empty() => PathState::Unknown,
            Basis::Traced => states.max().unwrap_or(PathState::Unknown),
            // An address that is down already cannot be the one in use.
            Basis::AnyAddress
                if need
                    .paths
                    .iter()
                    .all(|it| self.path(it) == PathState::Up || is_dark(&it.stack)) =>
            {
                states.max().unwrap_or(PathState::Unknown)
            }
            Basis::AnyAddress if states.all(|state| state == PathState::Down) => PathState::Down,
            Basis::AnyAddress | Basis::Untraced => PathState::Unknown,
        }
    }

    /// Whether the failures leave the need only ports that have failed their tests. A test never makes
    /// a need count as lost already, because its result can be out of date.
    fn fails_over_in_vain(&self, need: &Need, stack: &Stack) -> bool {
        let tested = &self.graph.tested;
        if tested.drops.is_empty() {
            return false;
        }
        let breaks = |port: &StackPort| tested.breaks(self.name, &port.name, need, stack);
        let mut ports = stack.ports.iter();
        ports.any(|it| it.state != PathState::Down && !it.is_standby && !breaks(it))
            && self.carrying(stack).next().is_some()
            && self.carrying(stack).all(breaks)
    }

    /// Guests lose nothing with a cable that only leads to the guests of a node that is down. It
    /// leads further if that node bridges it to a switch.
    fn guest_path(&self, path: &Path) -> PathState {
        let is_dead_end = |port: &StackPort| {
            let peer = port
                .peer
                .as_ref()
                .filter(|peer| self.failures.is_down(peer));
            peer.and_then(|peer| self.graph.nodes.get(peer))
                .is_some_and(|peer| {
                    let stacks = peer
                        .needs
                        .iter()
                        .flat_map(Need::stacks)
                        .filter(|it| it.is_bridged());
                    let mut ours = stacks.filter(|it| {
                        it.ports
                            .iter()
                            .any(|it| it.peer.as_ref() == Some(self.name))
                    });
                    ours.all(|stack| stack.ports.iter().all(|port| port.peer.is_some()))
                })
        };
        match path
            .stack
            .ports
            .iter()
            .filter(|port| is_dead_end(port))
            .count()
        {
            0 => self.path(path),
            all if all == path.stack.ports.len() => PathState::Up,
            _ => self.stack(&path.stack, |port| !is_dead_end(port)),
        }
    }

    fn path(&self, path: &Path) -> PathState {
        if self.failures.has_server_of(path) {
            return PathState::Down;
        }

        let hosts = path.hosts.iter().map(|host| self.host(host));
        // Beside an uplink, a cable to another node leads only to that node.
        let has_uplink =
            path.stack.is_bridged() && path.stack.ports.iter().any(|it| it.peer.is_none());
        hosts.fold(
            self.stack(&path.stack, |it| !has_uplink || it.peer.is_none()),
            Ord::min,
        )
    }

    /// Returns whether the node that runs a router or a server can be reached from outside.
    fn host(&self, host: &Host) -> PathState {
        if host.node == *self.name {
            return PathState::Up;
        }
        if self.failures.is_down(&host.node) {
            return PathState::Down;
        }
        let Some(node) = self.graph.nodes.get(&host.node) else {
            return PathState::Unknown;
        };
        let local = Local::new(self.graph, &host.node, node, self.failures);
        let card = host
            .guest
            .as_ref()
            .and_then(|(_, network)| node.need(network));
        let stacks = card
            .into_iter()
            .flat_map(Need::stacks)
            .filter(|it| !it.is_untraced());
        stacks
            .map(|it| local.stack(it, |_| true))
            .max()
            .unwrap_or(PathState::Up)
    }

    /// Returns the state of this node's half of the direct connection to `peer`.
    fn towards(&self, need: &Need, peer: &NodeName) -> PathState {
        if self.failures.is_down(self.name) {
            return PathState::Down;
        }
        if !self.node.is_current || need.basis != Basis::Traced || self.is_in_failed_network(need) {
            return self.need(need);
        }
        let leads_there = |port: &StackPort| port.peer.as_ref().is_none_or(|it| it == peer);
        let paths = need
            .paths
            .iter()
            .filter(|path| path.next_nodes.contains(peer));
        let states = paths.map(|path| self.stack(&path.stack, leads_there));
        states.max().unwrap_or(PathState::Down)
    }

    fn condition(&self, port: &StackPort) -> PortCondition {
        let is_peer_down = port
            .peer
            .as_ref()
            .is_some_and(|it| self.failures.is_down(it));
        match (port.state, self.failure_of(&port.name)) {
            _ if is_peer_down => PortCondition::Down,
            (PathState::Down, _) | (_, Some(PortFailure::Dark)) => PortCondition::Down,
            (_, Some(PortFailure::Mute)) => PortCondition::Mute,
            (PathState::Unknown, _) | (_, Some(PortFailure::Possible)) => PortCondition::Unknown,
            (PathState::Up, None) => PortCondition::Up,
        }
    }

    /// Returns the ports that carry the stack's traffic after the failures.
    fn carrying<'s>(&self, stack: &'s Stack) -> impl Iterator<Item = &'s StackPort> {
        let live = stack
            .ports
            .iter()
            .filter(|it| self.condition(it) != PortCondition::Down);
        let has_active = live.clone().any(|port| !port.is_standby);
        live.filter(move |port| !has_active || !port.is_standby)
    }

    /// Returns the state of a stack, counting only the ports that `counts` accepts.
    fn stack(&self, stack: &Stack, counts: impl Fn(&StackPort) -> bool) -> PathState {
        if stack.defect.is_some() || self.breaks(stack) {
            return PathState::Down;
        }
        if stack.ports.is_empty() {
            return if stack.is_internal {
                PathState::Up
            } else {
                PathState::Unknown
            };
        }
        // A port that is down already carries nothing that could be lost.
        let ports = || {
            stack
                .ports
                .iter()
                .filter(|it| it.state != PathState::Down && counts(it))
        };
        let count = |wanted| ports().filter(|it| self.condition(it) == wanted).count();
        let (up, unknown) = (count(PortCondition::Up), count(PortCondition::Unknown));
        let at_least = stack.bond().map_or(1, |bond| bond.at_least as usize);
        if up + unknown < at_least {
            return PathState::Down;
        }
        let by_carrier = if up >= at_least {
            PathState::Up
        } else {
            PathState::Unknown
        };
        match &stack.grouping {
            PortGrouping::Several if up < ports().count() => PathState::Unknown,
            PortGrouping::Bond(bond) if count(PortCondition::Mute) > 0 => {
                let carrying = self.carrying(stack).map(|port| self.condition(port));
                by_carrier.min(match (bond.failover, Vec::from_iter(carrying).as_slice()) {
                    (Failover::LacpFast, _) if self.failures.is_fast_lacp_in_time => PathState::Up,
                    (Failover::Broadcast, _) | (Failover::ActiveBackup, [PortCondition::Up]) => {
                        PathState::Up
                    }
                    (Failover::ActiveBackup, [PortCondition::Mute]) => PathState::Down,
                    _ => PathState::Unknown,
                })
            }
            _ => by_carrier,
        }
    }
}

fn is_dark(stack: &Stack) -> bool {
    stack.defect.is_some() || stack.ports.iter().all(|port| port.state == PathState::Down)
}

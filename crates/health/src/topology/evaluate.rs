//! Evaluates the needs of a graph from which some elements are taken away.
//!
//! A need between nodes is more than up or down. A node can keep its port and still lose some
//! peers, because the link between two switches has failed, or the node that forwarded for it. So
//! such networks are evaluated for each pair of members. Where the switch of a port or server is
//! unknown, the result can be unknown too.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::graph::Network;
use super::{
    Basis, Failover, Graph, GraphNode, Host, Need, Path, PathState, PortGrouping, PortId, Stack,
    StackPort,
};
use crate::element::purpose::Purpose;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};

/// The elements that fail.
#[derive(Debug, Clone, Default)]
pub struct Failures {
    pub nodes: BTreeSet<NodeName>,
    /// The nodes that are down already.
    pub absent: BTreeSet<NodeName>,
    pub interfaces: BTreeMap<NodeName, BTreeMap<IfaceName, PortFailure>>,
    /// Those of the interfaces that had failed before.
    pub earlier: BTreeMap<NodeName, BTreeMap<IfaceName, PortFailure>>,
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
    NoTraffic,
    NoCarrier,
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
    pub fn down<'a>(node: &NodeName, interfaces: impl IntoIterator<Item = &'a IfaceName>) -> Self {
        let mut failures = Self::default();
        for name in interfaces {
            failures.fail(node, name, PortFailure::NoCarrier);
        }
        failures
    }

    /// Records the failure of an interface. Of two failures of one interface, the worse stays.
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

    /// Whether a server or router on the path is among the failures.
    fn has_server_of(&self, path: &Path) -> bool {
        let mut servers = path.servers.iter();
        servers.any(|address| self.servers.contains(address))
    }

    pub(crate) fn is_down(&self, node: &NodeName) -> bool {
        self.nodes.contains(node) || self.absent.contains(node)
    }

    fn can_affect_any_node(&self) -> bool {
        self.is_outside || !self.networks.is_empty()
    }
}

impl Graph {
    /// Returns what the failures do to the needs of the surviving nodes, ordered by node and
    /// purpose.
    pub fn evaluate<'a>(&'a self, failures: &Failures) -> Vec<Effect<'a>> {
        let present = Failures {
            absent: failures.absent.clone(),
            interfaces: failures.earlier.clone(),
            ..Failures::default()
        };
        let divided = self.divided_purposes(failures);

        let mut effects: BTreeMap<(&NodeName, usize), Effect<'a>> = BTreeMap::new();
        for (name, node) in &self.nodes {
            let is_concerned = failures.can_affect_any_node()
                || node.depends_on_nodes
                || failures.interfaces.contains_key(name);
            if !is_concerned || failures.is_down(name) {
                continue;
            }

            let before = Local::new(self, name, node, &present);
            let after = Local::new(self, name, node, failures);
            for (index, need) in node.needs.iter().enumerate() {
                let is_divided =
                    divided.contains(&need.purpose) && !need.purpose.is_between_nodes();
                if !is_divided && !after.affects_need(need) {
                    continue;
                }

                let mut effect = Effect {
                    node: name,
                    need,
                    before: before.need_state(need),
                    after: after.need_state(need),
                    lost_peers: Vec::new(),
                };
                if is_divided {
                    // It is unknown on which side of a split a server is.
                    effect.after = effect.after.min(PathState::Unknown);
                }
                effects.insert((name, index), effect);
            }
        }

        for network in &self.networks {
            let is_touched = network.is_mesh
                && network.members.iter().any(|(name, index)| {
                    failures.nodes.contains(name) || effects.contains_key(&(name, *index))
                });
            // All members have the same purpose.
            let is_divided = !divided.is_empty()
                && self
                    .members(network)
                    .next()
                    .is_some_and(|(_, _, need)| divided.contains(&need.purpose));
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

    /// Returns the state of one of a node's needs after `failures`, as far as the node's own part
    /// goes.
    pub fn state_after(&self, name: &NodeName, need: &Need, failures: &Failures) -> PathState {
        match self.nodes.get(name) {
            Some(node) => Local::new(self, name, node, failures).need_state(need),
            None => PathState::Unknown,
        }
    }

    /// Returns whether two nodes reach each other by these needs of this graph, after some failures.
    /// `None` if the needs belong to different networks.
    pub fn state_between(&self, ends: [&Need; 2], failures: &Failures) -> Option<PathState> {
        if ends.iter().any(|need| !need.is_traced()) {
            return Some(PathState::Unknown);
        }

        for network in &self.networks {
            let members: Vec<_> = self.members(network).collect();
            let places = ends.map(|end| {
                members
                    .iter()
                    .position(|(_, _, need)| std::ptr::eq(*need, end))
            });
            if let [Some(from), Some(to)] = places {
                return Some(self.reachability(&members, failures).get(from, to));
            }
        }
        None
    }

    /// Returns the ports that would take over traffic although echo tests may never pass them, with the
    /// need that they would carry: standby ports, and the rest of a bond that hashes only addresses.
    pub fn takeovers<'a>(&'a self, failures: &Failures) -> Vec<Takeover<'a>> {
        let mut takeovers = Vec::new();
        for effect in self.evaluate(failures) {
            if effect.after == PathState::Up
                && effect.need.basis == Basis::Traced
                && let Some(node) = self.nodes.get(effect.node)
            {
                let local = Local::new(self, effect.node, node, failures);
                local.add_takeovers(&effect, &mut takeovers);
            }
        }
        takeovers
    }

    /// Returns the purposes that have ports on both sides of a split.
    fn divided_purposes(&self, failures: &Failures) -> BTreeSet<&Purpose> {
        let mut divided = BTreeSet::new();
        for [left, right] in &failures.splits {
            let (left, right) = (self.purposes_on(left), self.purposes_on(right));
            divided.extend(left.intersection(&right).copied());
        }
        divided
    }

    /// Returns the purposes of the needs that use any of these ports.
    fn purposes_on(&self, ports: &BTreeSet<PortId>) -> BTreeSet<&Purpose> {
        let mut purposes = BTreeSet::new();
        for (name, port) in ports {
            for need in self.needs_of(name) {
                if need.paths.iter().any(|path| path.stack.has_port(port)) {
                    purposes.insert(&need.purpose);
                }
            }
        }
        purposes
    }

    /// Replaces the effects on a network's members with those that follow from who reaches whom.
    fn evaluate_pairs<'a>(
        &'a self,
        network: &'a Network,
        [present, failures]: [&Failures; 2],
        effects: &mut BTreeMap<(&'a NodeName, usize), Effect<'a>>,
    ) {
        let members: Vec<_> = self.members(network).collect();
        let before = self.reachability(&members, present);
        let after = self.reachability(&members, failures);

        let mut staying = Vec::with_capacity(members.len());
        for (place, &(name, ..)) in members.iter().enumerate() {
            if !failures.is_down(name) {
                staying.push((place, name));
            }
        }
        let best_states =
            Vec::from_iter((0..members.len()).map(|own| after.best_state_to_peers(own, &staying)));

        for &(own, name) in &staying {
            let (Some(&(_, _, need)), Some(&(_, index)), Some(&state)) = (
                members.get(own),
                network.members.get(own),
                best_states.get(own),
            ) else {
                continue;
            };

            let mut lost_peers = Vec::new();
            for &(peer, node) in &staying {
                if peer != own
                    && let Some(&peer_state) = best_states.get(peer)
                    && after.get(own, peer) < state.min(peer_state)
                {
                    lost_peers.push(LostPeer {
                        node,
                        before: before.get(own, peer),
                        after: after.get(own, peer),
                    });
                }
            }

            let is_hit = state < PathState::Up || !lost_peers.is_empty();
            if is_hit || effects.contains_key(&(name, index)) {
                let effect = Effect {
                    node: name,
                    need,
                    before: before.best_state_to_peers(own, &staying),
                    after: state,
                    lost_peers,
                };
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
        let mut locals = Vec::with_capacity(members.len());
        for &(name, node, need) in members {
            locals.push((Local::new(self, name, node, failures), need));
        }

        let mut halves = Reachability::new(members.len());
        for (local, need) in &locals {
            let row = locals
                .iter()
                .map(|(peer, _)| local.state_towards(need, peer.name));
            halves.states.extend(row);
        }

        let sides = Vec::from_iter(locals.iter().map(|(local, need)| local.split_sides(need)));
        let mut matrix = Reachability::new(members.len());
        for (from, own) in sides.iter().enumerate() {
            for (to, theirs) in sides.iter().enumerate() {
                let both_ways = halves.get(from, to).min(halves.get(to, from));
                matrix
                    .states
                    .push(both_ways.min(state_across_splits(own, theirs)));
            }
        }

        for (place, (_, _, need)) in members.iter().enumerate() {
            if need.forwards {
                matrix.add_relay(place);
            }
        }
        matrix
    }
}

/// A square matrix with the state between each two members of a network.
struct Reachability {
    size: usize,
    states: Vec<PathState>,
}

impl Reachability {
    /// Creates an empty matrix, to be filled row by row.
    fn new(size: usize) -> Self {
        Self {
            size,
            states: Vec::with_capacity(size * size),
        }
    }

    fn get(&self, from: usize, to: usize) -> PathState {
        let state = self.states.get(from * self.size + to);
        state.copied().unwrap_or(PathState::Unknown)
    }

    /// Returns the best state between one member and any other of `members`.
    fn best_state_to_peers(&self, own: usize, members: &[(usize, &NodeName)]) -> PathState {
        let peers = members.iter().filter(|(place, _)| *place != own);
        let states = peers.map(|(place, _)| self.get(own, *place));
        states.max().unwrap_or(PathState::Up)
    }

    /// Lets all members reach each other through this one.
    fn add_relay(&mut self, relay: usize) {
        let size = self.size;
        for from in 0..size {
            for to in 0..size {
                let relayed = self.get(from, relay).min(self.get(relay, to));
                if let Some(state) = self.states.get_mut(from * size + to) {
                    *state = relayed.max(*state);
                }
            }
        }
    }
}

/// Returns whether two nodes reach each other, given the sides of each split that they use: down if
/// they are on opposite sides, unknown if one is on both.
fn state_across_splits(one: &[[bool; 2]], other: &[[bool; 2]]) -> PathState {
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
    fn split_sides(&self, need: &Need) -> Vec<[bool; 2]> {
        let enters = |side: &BTreeSet<PortId>| {
            let paths = need.paths.iter();
            let mut ports = paths.flat_map(|path| self.carrying_ports(&path.stack));
            ports.any(|port| side.contains(&(self.name.clone(), port.name.clone())))
        };
        let splits = self.failures.splits.iter();
        splits.map(|sides| sides.each_ref().map(enters)).collect()
    }

    /// Adds the ports that take over a need which still works.
    fn add_takeovers<'e>(&self, effect: &Effect<'e>, takeovers: &mut Vec<Takeover<'e>>) {
        let need = effect.need;
        let mut working = Vec::from_iter(&need.paths);
        working.retain(|path| self.path_state(path) == PathState::Up);
        let is_rerouted = working.iter().all(|path| path.is_backup);

        for path in working {
            if path.is_backup && !is_rerouted {
                continue;
            }

            let mut ports = Vec::from_iter(self.carrying_ports(&path.stack));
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
                    need,
                    stack: &path.stack,
                    port: &port.name,
                    kind,
                });
            }
        }
    }

    fn failure_of(&self, interface: &IfaceName) -> Option<PortFailure> {
        self.interfaces?.get(interface).copied()
    }

    fn is_in_failed_network(&self, need: &Need) -> bool {
        matches!(need.purpose, Purpose::Corosync(link) if self.failures.networks.contains(&link))
    }

    /// Whether an interface, a VLAN or a corosync network above the stack's ports fails.
    fn fails_above_ports(&self, stack: &Stack) -> bool {
        stack
            .through
            .iter()
            .any(|name| self.failure_of(name).is_some())
            || stack
                .vlans
                .iter()
                .any(|vlan| self.failures.vlans.contains(vlan))
            || self
                .failed_stacks
                .iter()
                .any(|failed| failed.top() == stack.top() && failed.vlans == stack.vlans)
    }

    /// Whether the need depends on anything that fails, or might.
    fn affects_need(&self, need: &Need) -> bool {
        let is_hidden = !self.node.is_current
            || need.paths.is_empty()
            || need
                .stacks()
                .any(|stack| stack.ports.is_empty() && !stack.is_internal);

        self.is_in_failed_network(need)
            || (is_hidden && (self.failures.is_outside || self.interfaces.is_some()))
            || (need.basis == Basis::Untraced && !self.failures.nodes.is_empty())
            || need.paths.iter().any(|path| self.affects_path(path))
    }

    /// Whether an interface, a port, a server or a hosting node of the path fails.
    fn affects_path(&self, path: &Path) -> bool {
        self.fails_above_ports(&path.stack)
            || self.failures.has_server_of(path)
            || path.stack.ports.iter().any(|port| self.affects_port(port))
            || path
                .hosts
                .iter()
                .any(|host| self.host_state(host) < PathState::Up)
    }

    /// Whether the port fails, or the node at the other end of its cable does.
    fn affects_port(&self, port: &StackPort) -> bool {
        let peer = port.peer.as_ref();
        self.failure_of(&port.name).is_some()
            || peer.is_some_and(|peer| self.failures.nodes.contains(peer))
    }

    /// Returns the state of a need after the failures: that of its best path, or unknown if it is
    /// not certain which path it uses.
    fn need_state(&self, need: &Need) -> PathState {
        if self.is_in_failed_network(need) {
            return PathState::Down;
        }

        let mut states = need.paths.iter().map(|path| {
            let state = match need.purpose {
                _ if self.graph.tested.is_failed_server(self.name, need, path) => PathState::Down,
                Purpose::Guests { .. } => self.guest_path_state(path),
                _ => self.path_state(path),
            };
            state.min(self.state_by_tests(need, &path.stack))
        });
        match need.basis {
            _ if !self.node.is_current || need.paths.is_empty() => PathState::Unknown,
            Basis::Traced => states.max().unwrap_or(PathState::Unknown),
            // An address that is down already cannot be the one in use.
            Basis::AnyAddress
                if need.paths.iter().all(|path| {
                    self.path_state(path) == PathState::Up || is_already_down(&path.stack)
                }) =>
            {
                states.max().unwrap_or(PathState::Unknown)
            }
            Basis::AnyAddress if states.all(|state| state == PathState::Down) => PathState::Down,
            Basis::AnyAddress | Basis::Untraced => PathState::Unknown,
        }
    }

    /// Returns `Down` if the failures leave the need only ports that have failed their tests, and
    /// `Unknown` if they might. A test never makes a need count as lost already, because its result
    /// can be out of date.
    fn state_by_tests(&self, need: &Need, stack: &Stack) -> PathState {
        let tested = &self.graph.tested;
        if tested.drops.is_empty() {
            return PathState::Up;
        }

        let breaks = |port: &StackPort| tested.breaks(self.name, &port.name, need, stack);
        let works_now = stack
            .usable_ports()
            .any(|port| !port.is_standby && !breaks(port));
        if !works_now || !self.carrying_ports(stack).any(breaks) {
            return PathState::Up;
        }

        let intact = self.carrying_ports(stack).filter(|port| !breaks(port));
        let states = intact.map(|port| match self.might_fail(port) {
            true => PathState::Unknown,
            false => PathState::Up,
        });
        states.max().unwrap_or(PathState::Down)
    }

    /// Returns the state of a guest network's path. It ignores cables that lead only to a node that
    /// is down, because guests lose nothing with them.
    fn guest_path_state(&self, path: &Path) -> PathState {
        let ports = &path.stack.ports;
        let dead_ends = ports.iter().filter(|port| self.is_dead_end(port)).count();

        if dead_ends == 0 {
            self.path_state(path)
        } else if dead_ends == ports.len() {
            PathState::Up
        } else {
            self.stack_state(&path.stack, |port| !self.is_dead_end(port))
        }
    }

    /// Whether the port's cable leads to a node that is down, and that does not bridge it to a switch.
    fn is_dead_end(&self, port: &StackPort) -> bool {
        let Some(name) = &port.peer else {
            return false;
        };
        if !self.failures.is_down(name) {
            return false;
        }
        let Some(peer) = self.graph.nodes.get(name) else {
            return false;
        };

        for stack in peer.stacks() {
            if stack.is_bridged()
                && stack
                    .ports
                    .iter()
                    .any(|port| port.peer.as_ref() == Some(self.name))
                && stack.ports.iter().any(|port| port.peer.is_none())
            {
                return false;
            }
        }
        true
    }

    /// Returns the state of a path after the failures, including the servers and nodes on it.
    fn path_state(&self, path: &Path) -> PathState {
        if self.failures.has_server_of(path) {
            return PathState::Down;
        }

        // Beside an uplink, a cable to another node leads only to that node.
        let has_uplink =
            path.stack.is_bridged() && path.stack.ports.iter().any(|port| port.peer.is_none());
        let mut state = self.stack_state(&path.stack, |port| !has_uplink || port.peer.is_none());
        for host in &path.hosts {
            state = state.min(self.host_state(host));
        }
        state
    }

    /// Returns whether the node that runs a router or a server can be reached from outside.
    fn host_state(&self, host: &Host) -> PathState {
        if host.node == *self.name {
            return PathState::Up;
        }
        if self.failures.is_down(&host.node) {
            return PathState::Down;
        }
        let Some(node) = self.graph.nodes.get(&host.node) else {
            return PathState::Unknown;
        };

        let Some(need) = host.guest.as_ref().and_then(|(_, it)| node.need(it)) else {
            return PathState::Up;
        };

        let local = Local::new(self.graph, &host.node, node, self.failures);
        need.stacks()
            .filter(|stack| !stack.is_untraced())
            .map(|stack| local.stack_state(stack, |_| true))
            .max()
            .unwrap_or(PathState::Up)
    }

    /// Returns the state of this node's half of the direct connection to `peer`.
    fn state_towards(&self, need: &Need, peer: &NodeName) -> PathState {
        if self.failures.is_down(self.name) {
            return PathState::Down;
        }
        if !self.node.is_current || need.basis != Basis::Traced || self.is_in_failed_network(need) {
            return self.need_state(need);
        }

        let mut best = PathState::Down;
        for path in &need.paths {
            if path.next_nodes.contains(peer) {
                let state = self.stack_state(&path.stack, |port| {
                    port.peer.as_ref().is_none_or(|far_end| far_end == peer)
                });
                best = best.max(state);
            }
        }
        best
    }

    /// Returns the condition of a port after the failures. It is down if the node at its far end
    /// is.
    fn port_condition(&self, port: &StackPort) -> PortCondition {
        let peer = port.peer.as_ref();
        match (port.state, self.failure_of(&port.name)) {
            _ if peer.is_some_and(|peer| self.failures.is_down(peer)) => PortCondition::Down,
            (PathState::Down, _) | (_, Some(PortFailure::NoCarrier)) => PortCondition::Down,
            (_, Some(PortFailure::NoTraffic)) => PortCondition::Mute,
            (PathState::Unknown, _) | (_, Some(PortFailure::Possible)) => PortCondition::Unknown,
            (PathState::Up, None) => PortCondition::Up,
        }
    }

    /// Whether the port can be plugged into a switch that fails, for all that is known.
    fn might_fail(&self, port: &StackPort) -> bool {
        self.failure_of(&port.name) == Some(PortFailure::Possible)
    }

    /// Returns the ports that carry the stack's traffic after the failures, or might have to.
    fn carrying_ports<'s>(&self, stack: &'s Stack) -> impl Iterator<Item = &'s StackPort> {
        let live = stack
            .ports
            .iter()
            .filter(|port| self.port_condition(port) != PortCondition::Down);
        let has_active = live
            .clone()
            .any(|port| !port.is_standby && !self.might_fail(port));
        live.filter(move |port| !has_active || !port.is_standby)
    }

    /// Returns the state of a stack, counting only the ports that `counts` accepts.
    fn stack_state(&self, stack: &Stack, counts: impl Fn(&StackPort) -> bool) -> PathState {
        if stack.defect.is_some() || self.fails_above_ports(stack) {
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
        let (mut up, mut unknown, mut mute, mut down) = (0_usize, 0_usize, 0_usize, 0_usize);
        for port in stack.usable_ports().filter(|port| counts(port)) {
            match self.port_condition(port) {
                PortCondition::Up => up += 1,
                PortCondition::Unknown => unknown += 1,
                PortCondition::Mute => mute += 1,
                PortCondition::Down => down += 1,
            }
        }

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
            PortGrouping::Several if unknown + mute + down > 0 => PathState::Unknown,
            PortGrouping::Bond(bond) if mute > 0 => {
                by_carrier.min(self.bond_state_with_mute_port(stack, bond.failover))
            }
            _ => by_carrier,
        }
    }

    /// Returns the state of a bond in which a port keeps its carrier, but passes nothing.
    fn bond_state_with_mute_port(&self, stack: &Stack, failover: Failover) -> PathState {
        let carrying = Vec::from_iter(
            self.carrying_ports(stack)
                .map(|port| self.port_condition(port)),
        );
        match (failover, carrying.as_slice()) {
            (Failover::LacpFast, _) if self.failures.is_fast_lacp_in_time => PathState::Up,
            (Failover::Broadcast, _) | (Failover::ActiveBackup, [PortCondition::Up]) => {
                PathState::Up
            }
            (Failover::ActiveBackup, [PortCondition::Mute]) => PathState::Down,
            _ => PathState::Unknown,
        }
    }
}

/// Whether the stack has a defect, or all its ports are down.
fn is_already_down(stack: &Stack) -> bool {
    stack.defect.is_some() || stack.ports.iter().all(|port| port.state == PathState::Down)
}

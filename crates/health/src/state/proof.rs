//! Whether a need was ever seen working. Its configuration can be right while the switch is wrong.
//!
//! A node cannot read whether its switch port carries a VLAN, and a guest that moves there finds
//! out too late. So a verdict needs evidence: a test, or traffic that has arrived. Each kind proves
//! only a part. Frames that arrive do not show that those of guests get out, and only tests show
//! partial loss or the size that passes.

use std::collections::BTreeMap;
use std::fmt;

use facts::name::{IfaceName, VlanId};
use facts::network::active_tests::Delivery;
use facts::network::bridge::{Bridge, Silence, Stations};
use facts::proof::endpoints;
use facts::proof::{Readings, Traffic};
use facts::report::{Facts as _, Family};
use jiff::{SignedDuration, Timestamp};

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::purpose::Purpose;
use crate::topology::{DEFAULT_MTU, network_of};
use crate::topology::{Need, Stack};
use crate::world::filter::Filtering;
use crate::world::guest_network::Sign;
use crate::world::traffic::{carried_at, has_listened_for, remembered};

/// What the bridges of one node have learnt, by port and by the tag on its cable.
pub(super) type NodeTraffic = BTreeMap<(IfaceName, Option<VlanId>), Traffic>;

/// The evidence that a need works beyond the node's own ports, or the reason why there is none. The best
/// comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Proof {
    Traffic,
    Answer,
    Test,
    /// Traffic arrives, but no test would show that some of it is lost.
    Unmeasured,
    /// There was traffic earlier, and nothing speaks against it since.
    Remembered,
    /// The node routes it, and nothing tests that.
    Routed,
    NeverSeen,
    /// Frames arrive, but that does not show that those of guests get out and back.
    NoGuestAnswered,
    /// Frames arrive, but from other machines than on the other nodes.
    Strangers,
    /// There was traffic earlier, but now only other nodes have it.
    FellSilent,
    GuestsFellSilent,
    /// The last guest that came lost its answers, and has left again or asks no more.
    FailedMove,
    Unanswered,
    /// Only a test shows that a switch passes jumbo frames, and none gets an answer.
    SizeUntested(u32),
    /// The guests that run there ask in vain.
    GuestsUnanswered,
    /// The node's packet filter would drop the traffic.
    Filtered,
}

impl Proof {
    /// Whether a move may rely on it.
    pub fn is_proven(self) -> bool {
        self <= Self::Routed
    }

    /// Whether no guest is seen to suffer in a network now, so that moving one there would settle it.
    pub fn can_be_tried(self) -> bool {
        (Self::NeverSeen..=Self::FailedMove).contains(&self)
    }

    /// Whether it would show a new fault on a switch, so that a frame test adds nothing.
    pub fn is_current(self) -> bool {
        matches!(self, Self::Traffic | Self::Answer | Self::Test)
    }

    /// Returns the kind of fact that this evidence comes from.
    pub fn family(self) -> Family {
        match self {
            Self::Traffic
            | Self::Unmeasured
            | Self::NeverSeen
            | Self::Strangers
            | Self::FellSilent => Family::Bridges,
            Self::NoGuestAnswered
            | Self::GuestsFellSilent
            | Self::FailedMove
            | Self::GuestsUnanswered => Family::GuestPorts,
            Self::Routed | Self::Filtered => Family::Filters,
            Self::Answer => Family::Routes,
            Self::Test | Self::Unanswered | Self::SizeUntested(_) => Family::Tests,
            Self::Remembered => Family::Agent,
        }
    }

    /// Converts the proof into a status: working if it is proven, and otherwise assumed.
    pub(super) fn status(self) -> Status {
        let state = match self.is_proven() && self != Self::Routed {
            true => State::Working,
            false => State::Assumed,
        };
        Status::new(state, self.to_string())
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Traffic => f.write_str("traffic arrives"),
            Self::Answer => f.write_str("neighbours answer"),
            Self::Test => f.write_str("tests pass"),
            Self::Unmeasured => f.write_str("traffic arrives, but loss is not measured"),
            Self::Remembered => f.write_str("traffic has arrived before"),
            Self::Routed => f.write_str("the node routes it, which is not checked"),
            Self::GuestsFellSilent => f.write_str("its guests have all fallen silent"),
            Self::FailedMove => f.write_str("the last guest that moved there got no answers"),
            Self::GuestsUnanswered => f.write_str("its guests get no answers"),
            Self::Filtered => f.write_str("a packet filter on the node drops bridged traffic"),
            Self::NeverSeen => f.write_str("no traffic was ever seen"),
            Self::NoGuestAnswered => {
                f.write_str("no guest has got an answer through it as it is now")
            }
            Self::Strangers => f.write_str("it hears other machines than the other nodes do"),
            Self::FellSilent => f.write_str("traffic has stopped, but not on other nodes"),
            Self::Unanswered => f.write_str("no neighbour has answered"),
            Self::SizeUntested(bytes) => write!(f, "packets of {bytes} bytes are untested"),
        }
    }
}

impl Health<'_> {
    /// Returns the evidence that a need works beyond the node's own ports. `None` if the need stays
    /// inside the node, has no known port, or has a daemon that reports on it.
    pub fn proof(&self, node: &FreshNode<'_>, need: &Need) -> Option<Proof> {
        if let Purpose::Guests { bridge, .. } = &need.purpose
            && node
                .filters()
                .is_some_and(|all| all.routed.contains(bridge))
        {
            return Some(Proof::Routed);
        }

        let stack = need.stacks().find(|stack| stack.leaves_node())?;
        match need.purpose {
            Purpose::Corosync(_) | Purpose::ZoneExit(_) => None,
            Purpose::Guests { .. } => Some(self.guest_network_proof(node, need, stack)),
            Purpose::Storage(_) => self.jumbo_frame_proof(node, need, stack),
            Purpose::Gateway | Purpose::Qdevice | Purpose::Collector => server_proof(node, need),
            Purpose::Management
            | Purpose::Migration
            | Purpose::CephPublic
            | Purpose::CephCluster => Some(self.peer_network_proof(node, need)),
        }
    }

    /// Returns the weakest evidence that a standby port carries the networks that it would take
    /// over. `None` if the port is no standby.
    pub(super) fn standby_proof(&self, node: &FreshNode<'_>, port: &IfaceName) -> Option<Proof> {
        let mut weakest = None;
        for stack in self.needs_of(node.name()).flat_map(Need::stacks) {
            let mut ports = stack.ports.iter();
            if stack.bond().is_none() || !ports.any(|own| own.name == *port && own.is_standby) {
                continue;
            }

            let proof = if self.port_passes_frame_tests(node, port, stack) {
                Proof::Test
            } else if has_carried(node, port, stack) {
                Proof::Remembered
            } else {
                Proof::NeverSeen
            };
            weakest = weakest.max(Some(proof));
        }
        weakest
    }

    /// A guest network is proven by a guest that gets answers in it. Otherwise some guest must have got
    /// answers through its uplink, and its VLAN needs evidence of its own.
    fn guest_network_proof(&self, node: &FreshNode<'_>, need: &Need, stack: &Stack) -> Proof {
        let filtering = self.world.filtering(node, &need.purpose);
        match (self.world.guest_sign(node.name(), &need.purpose), filtering) {
            // Proxmox VE's firewall lets the connections that are open pass first.
            (_, Filtering::Drops(_)) => return Proof::Filtered,
            // The guests of one node can feign answers, but not that the uplink receives.
            (Sign::Answered, _) if self.traffic_on(node, stack).is_none() && !is_flooded(node) => {}
            // Only ARP is seen to pass, and a filter can drop all else.
            (Sign::Passes, Filtering::Unclear) => return Proof::GuestsUnanswered,
            (Sign::Answered | Sign::Passes, _) => return self.proof_with_traffic(node, stack),
            (Sign::FellSilent, _) => return Proof::GuestsFellSilent,
            (Sign::Unanswered | Sign::CutOff, _) => return Proof::GuestsUnanswered,
            (Sign::None, _) => {}
        }

        let mut failed = node.node.past.failed_moves.iter();
        if failed.any(|(bridge, vlan)| need.purpose == Purpose::guests(bridge, *vlan)) {
            return Proof::FailedMove;
        }

        // A tunnel has tests of its own, and under EVPN the node itself answers its guests.
        let is_counted =
            node.guest_ports().is_some_and(|all| all.is_counted) && stack.tunnel.is_none();
        let has_served =
            |(port, _)| remembered(node, port).is_some_and(|proof| proof.has_served_guests);
        match self.vlan_proof(node, need, stack) {
            proof
                if proof.is_proven()
                    && is_counted
                    && !receiving_interfaces(stack).any(has_served) =>
            {
                Proof::NoGuestAnswered
            }
            proof => proof,
        }
    }

    /// Returns the best evidence that the switch carries a guest network: traffic, tests, corosync, or
    /// traffic seen earlier.
    fn vlan_proof(&self, node: &FreshNode<'_>, need: &Need, stack: &Stack) -> Proof {
        let traffic = self.traffic_on(node, stack);
        // A guest that floods the bridges pushes all other machines out of their lists.
        let can_compare = !self.world.nodes.iter().any(is_flooded);
        let hears_strangers = traffic
            .as_ref()
            .is_some_and(|heard| can_compare && self.are_strangers(node, need, &heard.stations));
        if !hears_strangers
            && traffic
                .as_ref()
                .is_some_and(|traffic| traffic.silence < Silence::Long)
        {
            return self.proof_with_traffic(node, stack);
        }
        if self.active_port_passes_tests(node, stack) {
            return Proof::Test;
        }
        if let Some(proof) = tunnel_proof(node, stack) {
            return proof;
        }
        if self.carries_corosync(node, stack) {
            return Proof::Answer;
        }

        if hears_strangers {
            return Proof::Strangers;
        }
        if traffic.is_none() && last_traffic_at(node, stack).is_none() {
            return match self.is_used_as_trunk(node, need, stack) {
                true => self.proof_with_traffic(node, stack),
                false => Proof::NeverSeen,
            };
        }

        match !is_flooded(node) && self.misses_traffic_of_peers(node, need, stack) {
            true => Proof::FellSilent,
            false => Proof::Remembered,
        }
    }

    /// Whether other nodes hear machines in this network, and none of these `stations` is among them,
    /// or is one of those nodes or their guests there.
    fn are_strangers(&self, node: &FreshNode<'_>, need: &Need, stations: &Stations) -> bool {
        let mut is_compared = false;
        for (peer, stack) in self.stacks_for(&need.purpose) {
            if peer.name() == node.name() || stations.is_empty() {
                continue;
            }
            let heard = self
                .traffic_on(peer, stack)
                .map(|heard| heard.stations)
                .unwrap_or_default();
            is_compared |= !heard.is_empty();

            let cards = peer.known_guests().flat_map(|guest| guest.plugged_cards());
            let cards = cards.filter(|card| network_of(card).as_ref() == Some(&need.purpose));
            let own = stack
                .interfaces()
                .filter_map(|name| peer.link(name)?.mac.as_ref());
            let mut addresses = own.chain(cards.flat_map(|card| &card.hardware_address));
            if heard.overlaps(stations) || addresses.any(|address| stations.contains(address)) {
                return false;
            }
        }
        is_compared
    }

    /// Returns the reporting nodes that have exactly one stack for a purpose, each with that stack.
    fn stacks_for(&self, purpose: &Purpose) -> impl Iterator<Item = (&FreshNode<'_>, &Stack)> {
        self.world.nodes.iter().filter_map(move |node| {
            let need = self.world.graph.need(node.name(), purpose)?;
            Some((node, need.only_stack()?))
        })
    }

    /// Returns the proof for a guest network in which traffic arrives. Only tests show partial loss.
    fn proof_with_traffic(&self, node: &FreshNode<'_>, stack: &Stack) -> Proof {
        if self.world.has_echo_tests(node, stack) {
            Proof::Traffic
        } else if self.active_port_passes_tests(node, stack) {
            Proof::Test
        } else {
            Proof::Unmeasured
        }
    }

    /// Whether another node has heard this network clearly more recently than this one.
    ///
    /// That is also true of a healthy VLAN without broadcasts. But a VLAN that was taken off the
    /// node's trunk looks exactly the same, and only a test tells them apart.
    fn misses_traffic_of_peers(&self, node: &FreshNode<'_>, need: &Need, stack: &Stack) -> bool {
        let traffic = self.traffic_on(node, stack);
        let knows_addresses = traffic.is_some_and(|traffic| traffic.addresses > 0);

        let long_silence = SignedDuration::from_secs(Silence::LONG_S.cast_signed());
        let is_silent = knows_addresses || has_stack_listened_for(node, stack, long_silence);
        let has_forgotten = !knows_addresses && has_stack_listened_for(node, stack, Bridge::AGEING);

        for (peer, theirs) in self.stacks_for(&need.purpose) {
            if peer.name() != node.name()
                && let Some(heard) = self.traffic_on(peer, theirs)
                && heard.addresses > 0
                && (has_forgotten || (is_silent && heard.silence == Silence::None))
            {
                return true;
            }
        }
        false
    }

    /// Whether a connected corosync link uses the same ports and VLANs as `stack`.
    fn carries_corosync(&self, node: &FreshNode<'_>, stack: &Stack) -> bool {
        self.needs_of(node.name()).any(|need| {
            let Purpose::Corosync(link) = need.purpose else {
                return false;
            };
            need.only_stack()
                .is_some_and(|other| is_same_network(other, stack))
                && super::knet::link_reach_status(node, link)
                    .is_some_and(|answer| answer.state == State::Working)
        })
    }

    /// A card without a tag can be a trunk, as that of a firewall. That shows if no node has heard
    /// untagged frames, and this one hears tagged ones.
    fn is_used_as_trunk(&self, node: &FreshNode<'_>, need: &Need, stack: &Stack) -> bool {
        if !matches!(need.purpose, Purpose::Guests { vlan: None, .. }) || !stack.vlans.is_empty() {
            return false;
        }

        for (peer, theirs) in self.stacks_for(&need.purpose) {
            if self.traffic_on(peer, theirs).is_some() || last_traffic_at(peer, theirs).is_some() {
                return false;
            }
        }

        let Some(traffic) = self.traffic_of(node) else {
            return false;
        };
        receiving_interfaces(stack).any(|(port, _)| traffic.keys().any(|(other, _)| other == port))
    }

    /// Returns the best evidence that a network between nodes works: echo tests, frame tests,
    /// neighbours that answer, or traffic.
    fn peer_network_proof(&self, node: &FreshNode<'_>, need: &Need) -> Proof {
        let mut is_unanswered = false;
        for echo in node.known_echoes() {
            if echo.peer.is_none() || Some(echo.source) != need.address {
                continue;
            }
            if echo.is_answered() || echo.is_filtered {
                return Proof::Answer;
            }
            is_unanswered = true;
        }

        if need
            .stacks()
            .any(|stack| self.active_port_passes_tests(node, stack))
        {
            return Proof::Test;
        }
        if is_unanswered {
            return Proof::Unanswered;
        }

        // Echo tests are off, or have not run yet.
        for stack in need.stacks() {
            let mut neighbours = node.routes().into_iter().flat_map(|all| &all.neighbours);
            if neighbours.any(|entry| Some(&entry.interface) == stack.top() && entry.has_answered())
                || self.carries_corosync(node, stack)
            {
                return Proof::Answer;
            }
            if self.traffic_on(node, stack).is_some() {
                return Proof::Traffic;
            }
            if last_traffic_at(node, stack).is_some() {
                return Proof::Remembered;
            }
        }
        Proof::NeverSeen
    }

    /// Returns the evidence that a storage's path passes jumbo frames, which its being active does
    /// not show. `None` if it uses none, or if echo tests settle that or do not try.
    fn jumbo_frame_proof(&self, node: &FreshNode<'_>, need: &Need, stack: &Stack) -> Option<Proof> {
        // Every switch passes packets of the default size.
        let bytes = stack.mtu_bytes().filter(|mtu| *mtu > DEFAULT_MTU)?;
        let tested = &self.world.graph.tested;
        if need
            .paths
            .iter()
            .any(|path| tested.server_answer(node.name(), need, path).is_some())
        {
            return None;
        }

        // The server's port is the same for all nodes, so a test with another node is enough.
        let addresses = node.link(stack.top()?)?.addresses.as_ref()?;
        let mut is_unanswered = false;
        for echo in node.known_echoes() {
            if addresses.iter().all(|own| own.address != echo.source) {
                continue;
            }
            if echo.delivery >= Some(Delivery::Lossy) && echo.bytes >= bytes {
                return None;
            }
            is_unanswered |= echo.is_filtered;
        }

        match self.active_port_passes_tests(node, stack) {
            true => Some(Proof::Test),
            false => is_unanswered.then_some(Proof::SizeUntested(bytes)),
        }
    }

    /// Whether a port in use has just passed frame tests. They do not enter tunnels.
    fn active_port_passes_tests(&self, node: &FreshNode<'_>, stack: &Stack) -> bool {
        stack.tunnel.is_none()
            && receiving_interfaces(stack)
                .any(|(port, _)| self.port_passes_frame_tests(node, port, stack))
    }

    fn port_passes_frame_tests(
        &self,
        node: &FreshNode<'_>,
        port: &IfaceName,
        stack: &Stack,
    ) -> bool {
        let tested = &self.world.graph.tested;
        tested.carries(node.name(), port, stack, |_| true) == Some(true)
    }

    /// Returns the best traffic that the node's bridges have seen on the stack's active ports.
    fn traffic_on(&self, node: &FreshNode<'_>, stack: &Stack) -> Option<Traffic> {
        let all = self.traffic_of(node)?;
        let mut on_ports =
            receiving_interfaces(stack).filter_map(|(port, vlan)| all.get(&(port.clone(), vlan)));
        let mut traffic = on_ports.next()?.clone();
        on_ports.for_each(|other| traffic.merge(other));
        Some(traffic)
    }

    /// Returns the traffic that the node's bridges have seen, by port and VLAN. It is computed on
    /// first use.
    fn traffic_of(&self, node: &FreshNode<'_>) -> Option<&NodeTraffic> {
        let index = self.world.index_of(node.name())?;
        Some(self.traffic.get(index)?.get_or_init(|| {
            let traffic = Readings::of(node).traffic().into_iter();
            traffic
                .map(|((port, vlan), traffic)| ((port.clone(), vlan), traffic))
                .collect()
        }))
    }
}

fn is_flooded(node: &FreshNode<'_>) -> bool {
    node.guest_traffic()
        .is_some_and(|all| !all.flooded.is_empty())
}

/// Whether a standby port carried the stack's VLAN when it was last in use.
pub fn has_carried(node: &FreshNode<'_>, port: &IfaceName, stack: &Stack) -> bool {
    carried_at(node, port, stack.outer_vlan()).is_some()
}

/// Whether frame tests can prove the stack.
pub fn is_testable(stack: &Stack) -> bool {
    endpoints::is_testable(stack) && stack.tunnel.is_none()
}

/// Returns the places at which the stack's frames arrive now: its tunnel, or else its active ports.
fn receiving_interfaces(stack: &Stack) -> impl Iterator<Item = (&IfaceName, Option<VlanId>)> {
    let mut places = Vec::new();
    if let Some(tunnel) = &stack.tunnel {
        places.push((tunnel, None));
        return places.into_iter();
    }

    for port in &stack.ports {
        if port.is_in_use() {
            places.push((&port.name, stack.outer_vlan()));
        }
    }
    places.into_iter()
}

fn is_same_network(one: &Stack, other: &Stack) -> bool {
    one.vlans == other.vlans && one.shares_a_port_with(other) && one.tunnel == other.tunnel
}

/// Returns the result of the echo tests through the stack's tunnel, if there are any. EVPN learns no
/// addresses from frames, so one of its tunnels has to stand for the others.
fn tunnel_proof(node: &FreshNode<'_>, stack: &Stack) -> Option<Proof> {
    stack.tunnel.as_ref()?;

    let links = node.links()?;
    let mut proof = None;
    for echo in node
        .known_echoes()
        .filter(|echo| echo.overlay(links).is_some())
    {
        if echo.bridge.as_ref() == stack.top() || stack.is_evpn {
            if echo.is_answered() {
                return Some(Proof::Test);
            }
            proof = Some(Proof::Unanswered);
        }
    }
    proof
}

/// Returns whether the first hop towards a server answers ARP. `None` if the routes are unknown.
fn server_proof(node: &FreshNode<'_>, need: &Need) -> Option<Proof> {
    let routes = node.routes()?;
    let has_answer = need.paths.iter().any(|path| {
        let entry = path.neighbour(routes);
        path.stack.is_internal || entry.is_some_and(|entry| entry.has_answered())
    });
    Some(match has_answer {
        true => Proof::Answer,
        false => Proof::Unanswered,
    })
}

/// Returns when the agent last saw any active port of the stack carry its VLAN.
fn last_traffic_at(node: &FreshNode<'_>, stack: &Stack) -> Option<Timestamp> {
    receiving_interfaces(stack)
        .filter_map(|(port, vlan)| carried_at(node, port, vlan))
        .max()
}

/// Whether all places at which the stack's frames arrive have been learning addresses for this long.
fn has_stack_listened_for(node: &FreshNode<'_>, stack: &Stack, time: SignedDuration) -> bool {
    receiving_interfaces(stack).all(|(port, _)| has_listened_for(node, port, time))
}

#[cfg(test)]
mod tests;

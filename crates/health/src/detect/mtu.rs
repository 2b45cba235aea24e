//! MTUs that do not fit together: those of an interface and the one above it, its peers, or a
//! guest's card.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::{IfaceName, NodeName};
use facts::network::link::Link;
use facts::report::{Facts as _, Family};

use super::peers::Comparison;
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, InterfaceMtu, Kind, MtuMismatch, NetworkFault, Segment};
use crate::topology::{DEFAULT_MTU, Need, Path, PathState, Stack, is_uplink};
use crate::world::World;

/// How long a node's MTUs are awaited after it or the collector started. Both discard its facts.
const AWAITS_MS: u64 = 900_000;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    // The evidence that is reported soonest comes first, because it decides a fault's place.
    let mut places = Places::default();
    for node in &world.nodes {
        check_stacks(node, &mut places);
    }
    check_peers(world, &mut places);
    check_guests(world, &mut places);

    for (at, mismatches) in places.0 {
        let mut witnesses = BTreeSet::new();
        for mismatch in &mismatches {
            if let MtuMismatch::Guest { mtu, .. } = mismatch {
                witnesses.insert((mtu.node.clone(), Family::Guests));
            }
            for mtu in mismatch.readings() {
                witnesses.insert((mtu.node.clone(), Family::Links));
            }
        }

        let mut fault = Fault::new(at, Kind::Network(NetworkFault::Mtu(mismatches)));
        fault.witnesses.extend(witnesses);
        faults.push(fault);
    }
}

/// The mismatches so far, by the element that they blame.
#[derive(Default)]
struct Places(Vec<(Element, Vec<MtuMismatch>)>);

impl Places {
    /// Adds a mismatch. It is only more evidence if its element, or another interface of the `stack`,
    /// is blamed already.
    fn add(&mut self, at: Element, stack: Option<&Stack>, mismatch: MtuMismatch) {
        let is_on_stack = |known: &Element| match (known.interface(), stack) {
            (Some((node, name)), Some(stack)) => at.node() == Some(node) && stack.uses(name),
            _ => false,
        };
        let same_place = self.0.iter().position(|(known, _)| *known == at);
        let index = same_place.or_else(|| self.0.iter().position(|(known, _)| is_on_stack(known)));

        match index.and_then(|index| self.0.get_mut(index)) {
            Some((_, mismatches)) => mismatches.push(mismatch),
            None => self.0.push((at, vec![mismatch])),
        }
    }
}

fn reading(node: &NodeName, name: &IfaceName, bytes: u32) -> InterfaceMtu {
    InterfaceMtu {
        node: node.clone(),
        name: name.clone(),
        bytes,
        is_live: true,
    }
}

/// Finds interfaces with a smaller MTU than the bond, bridge or VLAN above them.
///
/// The reverse is harmless and common: a bridge at 1500 on a bond at 9000 whose VLAN carries the
/// storage traffic.
fn check_stacks(node: &FreshNode<'_>, places: &mut Places) {
    // Each interface is named once: a bond with all its ports, or under all its VLANs.
    let (mut uppers, mut lowers) = (BTreeSet::new(), BTreeSet::new());
    for link in node.known_links() {
        for (upper, lower) in stacked_pairs(node, link) {
            if let (Some(wanted), Some(bytes)) = (upper.mtu_bytes, lower.mtu_bytes)
                && bytes < wanted
                && ![upper.admin_up, lower.admin_up].contains(&Some(false))
                && !uppers.contains(&upper.name)
                && !lowers.contains(&lower.name)
            {
                uppers.insert(&upper.name);
                lowers.insert(&lower.name);

                let mtu = reading(node.name(), &lower.name, bytes);
                let upper = reading(node.name(), &upper.name, wanted);
                places.add(mtu.element(), None, MtuMismatch::Stacked { mtu, upper });
            }
        }
    }
}

/// Returns the link with its master, and with its parent. The upper one of each pair comes first.
fn stacked_pairs<'a>(node: &'a FreshNode<'_>, link: &'a Link) -> Vec<(&'a Link, &'a Link)> {
    let mut pairs = Vec::new();
    if is_uplink(link)
        && let Some(master) = link.master.as_ref().and_then(|name| node.link(name))
        && matches!(master.kind.as_deref(), Some("bond" | "bridge"))
    {
        pairs.push((master, link));
    }
    if link.kind.as_deref() == Some("vlan")
        && let Some(parent) = link.link.as_ref().and_then(|name| node.link(name))
    {
        pairs.push((link, parent));
    }
    pairs
}

/// Finds guests whose card has a larger MTU than the narrowest interface on the way out of the node.
fn check_guests(world: &World<'_>, places: &mut Places) {
    for (node, traced) in world.graph.current() {
        let mut reported = BTreeSet::new();
        for need in &traced.needs {
            if let Some((wanted_bytes, guest)) =
                need.guest_mtu.or_else(|| default_mtu(world, node, need))
                && let Some(stack) = need.only_stack().filter(|stack| !stack.is_internal)
                && let Some((name, bytes)) = &stack.narrowest
                && *bytes < wanted_bytes
                && reported.insert(name)
            {
                let mtu = reading(node, name, *bytes);
                let at = mtu.element();
                let mismatch = MtuMismatch::Guest {
                    mtu,
                    wanted_bytes,
                    guest,
                    is_arriving: !need.guests.contains(&guest),
                    purpose: need.purpose.clone(),
                };
                places.add(at, Some(stack), mismatch);
            }
        }
    }
}

/// Returns the MTU that a running guest has without a setting, and that guest. `None` unless all
/// other nodes pass it: a network can be narrow on purpose.
fn default_mtu(world: &World<'_>, node: &NodeName, need: &Need) -> Option<(u32, u32)> {
    let guest = *need.guests.first()?;
    let own = need.only_stack()?.usable_bytes()?;
    if own >= DEFAULT_MTU || !matches!(need.purpose, Purpose::Guests { .. }) {
        return None;
    }

    let others = world.graph.current().filter(|(other, _)| *other != node);
    let stacks = others.filter_map(|(_, traced)| traced.need(&need.purpose)?.only_stack());
    let narrowest = stacks.filter_map(Stack::usable_bytes).min()?;
    (narrowest >= DEFAULT_MTU).then_some((DEFAULT_MTU, guest))
}

/// The top interfaces of a segment, each with its MTU and the stack below it.
struct Members<'a> {
    purpose: &'a Purpose,
    peers: BTreeMap<(&'a NodeName, &'a IfaceName), (InterfaceMtu, &'a Stack)>,
}

/// Finds interfaces whose MTU differs from that of the nodes that they talk to.
///
/// If more than half of them agree, the others are at fault. Otherwise nobody is blamed.
fn check_peers(world: &World<'_>, places: &mut Places) {
    let awaited = count_awaited_nodes(world);

    for members in layer2_segments(world) {
        let peers = members.peers.values().map(|(peer, _)| peer);
        let live = peers.clone().filter(|peer| peer.is_live);
        if BTreeSet::from_iter(live.map(|peer| peer.bytes)).len() < 2 {
            continue;
        }

        let mtus = Comparison::new(peers.map(|peer| peer.bytes), awaited);
        let usual_bytes = mtus.usual;
        if mtus.is_tie() {
            // The place is the cluster, because it must not depend on which nodes differ.
            places.add(
                Element::Cluster,
                None,
                MtuMismatch::Tie(members.to_segment()),
            );
        }
        if !mtus.has_majority() {
            continue;
        }

        for (&(node, top), (peer, stack)) in &members.peers {
            if !peer.is_live || peer.bytes == usual_bytes {
                continue;
            }

            // An interface can be no wider than the one below it, so the lowest narrow one is to blame.
            let mut upwards = stack.card().into_iter().chain(stack.through.iter().rev());
            let lowest = upwards
                .find(|name| last_known_mtu(world, node, name) == Some(peer.bytes))
                .filter(|_| peer.bytes < usual_bytes);

            let mtu = reading(node, lowest.unwrap_or(top), peer.bytes);
            let at = mtu.element();
            let mismatch = MtuMismatch::Odd {
                mtu,
                top: top.clone(),
                usual_bytes,
                segment: members.to_segment(),
            };
            places.add(at, Some(stack), mismatch);
        }
    }
}

/// Counts the nodes whose first report of their interfaces is still expected.
fn count_awaited_nodes(world: &World<'_>) -> usize {
    let mut count = 0;
    for (name, node) in &world.cluster.nodes {
        let is_starting =
            world.now.mono_ms < AWAITS_MS || node.past.boots.within(AWAITS_MS, world.now) > 0;
        if is_starting && world.graph.nodes.contains_key(name) && node.seen.links().is_none() {
            count += 1;
        }
    }
    count
}

/// Returns the networks between nodes, and the groups of nodes that have the same server or router as
/// their first hop. One that is part of another is left out.
fn layer2_segments<'a>(world: &'a World<'_>) -> Vec<Members<'a>> {
    let mut all = segments_between_nodes(world);
    all.extend(segments_by_first_hop(world));

    all.sort_by_key(|segment| std::cmp::Reverse(segment.peers.len()));
    let mut distinct: Vec<Members<'a>> = Vec::new();
    for segment in all {
        if !distinct.iter().any(|larger| larger.contains(&segment)) {
            distinct.push(segment);
        }
    }
    distinct
}

fn segments_between_nodes<'a>(world: &'a World<'_>) -> Vec<Members<'a>> {
    let mut segments = Vec::new();
    for members in world.graph.peer_networks() {
        let Some((_, first)) = members.first() else {
            continue;
        };

        let mut segment = Members::new(&first.purpose);
        for &(node, need) in &members {
            for path in paths_in_use(need).filter(|path| path.gateway.is_none()) {
                segment.add(world, node, &path.stack);
            }
        }
        segments.push(segment);
    }
    segments
}

fn segments_by_first_hop<'a>(world: &'a World<'_>) -> Vec<Members<'a>> {
    let mut by_first_hop: BTreeMap<IpAddr, Members<'a>> = BTreeMap::new();
    for (node, traced) in &world.graph.nodes {
        for need in &traced.needs {
            for path in paths_in_use(need) {
                if let Some(address) = first_hop(path) {
                    let entry = by_first_hop.entry(address);
                    let segment = entry.or_insert_with(|| Members::new(&need.purpose));
                    segment.add(world, node, &path.stack);
                }
            }
        }
    }
    by_first_hop.into_values().collect()
}

fn paths_in_use(need: &Need) -> impl Iterator<Item = &Path> {
    let paths = need.paths.iter().filter(|_| need.stacks().next().is_some());
    paths.filter(|path| {
        !path.is_backup
            && !path.is_diverted
            && path.stack.defect.is_none()
            && !path.stack.ports.is_empty()
    })
}

/// Returns the path's gateway, or else its destination. `None` for a link-local address, such as
/// `fe80::1`, which unrelated networks can share.
fn first_hop(path: &Path) -> Option<IpAddr> {
    match path.gateway.or(path.destination)? {
        IpAddr::V4(address) if address.is_link_local() => None,
        IpAddr::V6(address) if address.is_unicast_link_local() => None,
        address => Some(address),
    }
}

fn last_known_mtu(world: &World<'_>, node: &NodeName, name: &IfaceName) -> Option<u32> {
    world.cluster.last_facts(node).link(name)?.mtu_bytes
}

impl<'a> Members<'a> {
    fn new(purpose: &'a Purpose) -> Self {
        Self {
            purpose,
            peers: BTreeMap::new(),
        }
    }

    /// Adds the top interface of the node's stack, if its MTU is known.
    fn add(&mut self, world: &World<'_>, node: &'a NodeName, stack: &'a Stack) {
        let Some(top) = stack.top() else {
            return;
        };
        let Some(bytes) = last_known_mtu(world, node, top) else {
            return;
        };

        let has_link = stack.ports.iter().any(|port| port.state != PathState::Down);
        let mut mtu = reading(node, top, bytes);
        mtu.is_live = world.graph.is_current(node) && has_link;
        self.peers.insert((node, top), (mtu, stack));
    }

    fn contains(&self, other: &Self) -> bool {
        other.peers.keys().all(|key| self.peers.contains_key(key))
    }

    fn to_segment(&self) -> Segment {
        Segment {
            purpose: self.purpose.clone(),
            peers: self.peers.values().map(|(mtu, _)| mtu.clone()).collect(),
        }
    }
}

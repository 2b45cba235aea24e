//! Evidence from settings: MTUs that do not fit together.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::{Faults, drops_headline};
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::{GatePolicy, When};
use crate::text::Text;
use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::delay::Delay;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::is_uplink;
use health::topology::{Graph, Need, Path, PathState, Stack};

/// How long a node's MTUs are awaited after it or the collector started. Both discard its facts.
const AWAITS_MS: u64 = 900_000;
/// The size of the IPv4 and ICMP headers.
pub(super) const PING_HEADERS_BYTES: u32 = 28;

/// Finds interfaces with a smaller MTU than the bond, bridge or VLAN above them.
///
/// The reverse is harmless and common: a bridge at 1500 on a bond at 9000 whose VLAN carries the
/// storage traffic.
pub(super) fn check_stacks(scene: &Scene<'_>, graph: &Graph, faults: &mut Faults) {
    for node in scene.nodes() {
        let mut reported = BTreeSet::new();
        for link in node.links().into_iter().flatten() {
            for (upper, lower) in stacked_pairs(&node, link) {
                // Each interface is named once: a bond with all its ports, or under all its VLANs.
                let is_new = !reported.contains(&(Some(&upper.name), None))
                    && !reported.contains(&(None, Some(&lower.name)));
                if is_new && let Some(mut found) = narrower_than_above(node.name(), upper, lower) {
                    found.warns_after = early_warning(graph, node.name(), &upper.name);
                    reported.extend([(Some(&upper.name), None), (None, Some(&lower.name))]);
                    faults.add(found);
                }
            }
        }
    }
}

/// Returns a short wait if the interface carries the storage of running guests. Open connections
/// hang when an MTU falls. New ones adapt to it, so the fault is not critical.
fn early_warning(graph: &Graph, node: &NodeName, interface: &IfaceName) -> Option<Delay> {
    // The traffic may not belong on this interface. The tests are about to tell.
    let mut detours = graph.tested.detours.iter();
    if detours.any(|((owner, _), detour)| owner == node && detour.used == *interface) {
        return None;
    }

    for need in &graph.nodes.get(node)?.needs {
        if need.purpose.is_storage()
            && !need.guests.is_empty()
            && need.stacks().any(|stack| stack.uses(interface))
        {
            return Some(Delay::SPREAD);
        }
    }
    None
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

/// Reports `lower` if its MTU is smaller than that of the bond, bridge or VLAN `upper` on top of
/// it.
fn narrower_than_above(node: &NodeName, upper: &Link, lower: &Link) -> Option<Finding> {
    let (wanted, mtu) = (upper.mtu_bytes?, lower.mtu_bytes?);
    if mtu >= wanted || upper.admin_up == Some(false) || lower.admin_up == Some(false) {
        return None;
    }

    let (upper, lower) = (&upper.name, &lower.name);
    let detail = format!("MTU {mtu}, but {upper} above it has {wanted}");
    let found = small_mtu_finding(node, lower, [mtu, wanted], detail)
        .with_evidence(node, Family::Links, format!("{upper}: mtu {wanted}"))
        .remedy(format!(
            "In /etc/network/interfaces give {lower} and {upper} the same `mtu`; the switch must pass it too. \
             Without jumbo frames on the switch: {mtu} on both. Check with `ifreload -a -s`."
        ))
        .undo("Restore the old `mtu` lines.");
    Some(found)
}

/// Reports an interface whose MTU is too small. `values` are its MTU and the one that it needs.
fn small_mtu_finding(
    node: &NodeName,
    name: &IfaceName,
    values: [u32; 2],
    detail: String,
) -> Finding {
    let [mtu, wanted] = values;
    let text = Text::new(drops_headline(&format!("{node} {name}"), wanted), detail);
    let subject = Element::Iface(node.clone(), name.clone());

    Finding::new(Severity::Warning, subject, text)
        .identified_by(values)
        .with_evidence(node, Family::Links, format!("{name}: mtu {mtu}"))
}

/// Whether the finding is about an interface that the stack's frames pass.
fn is_on_stack(found: &Finding, node: &NodeName, stack: &Stack) -> bool {
    matches!(&found.subject, Element::Iface(owner, name) if owner == node && stack.uses(name))
}

/// Finds guests whose card has a larger MTU than the way out of the node.
pub(super) fn check_guests(graph: &Graph, faults: &mut Faults) {
    for (node, traced) in graph.current() {
        let mut reported = BTreeSet::new();
        for need in &traced.needs {
            let Some(stack) = need.only_stack().filter(|stack| !stack.is_internal) else {
                continue;
            };

            if let Some(found) = narrower_than_guest(node, need, stack)
                && reported.insert(found.subject.clone())
            {
                faults.add_or_merge(found, |known| is_on_stack(known, node, stack));
            }
        }
    }
}

/// Reports the interface with the stack's smallest MTU, if a guest's card has a larger one.
fn narrower_than_guest(node: &NodeName, need: &Need, stack: &Stack) -> Option<Finding> {
    let (wanted, guest) = need.guest_mtu?;
    let (name, mtu) = stack.narrowest.as_ref().filter(|(_, mtu)| *mtu < wanted)?;

    let whose = if need.guests.contains(&guest) {
        format!("guest {guest}")
    } else {
        format!("guest {guest}, which HA could move there,")
    };
    let detail = format!("MTU {mtu}, but {whose} sends {wanted} in {}", need.purpose);

    let found = small_mtu_finding(node, name, [*mtu, wanted], detail)
        .delay(Delay::SPREAD)
        .remedy(format!(
            "Give {name} and its switch ports an MTU of {wanted}, or lower the MTU of the guest's card."
        ));
    Some(found)
}

/// The interfaces of several nodes that exchange frames without a router.
struct Segment<'a> {
    purpose: &'a Purpose,
    peers: BTreeMap<(&'a NodeName, &'a IfaceName), Peer<'a>>,
}

/// One interface in a segment. It keeps its last known MTU, so that a reboot does not move the blame.
struct Peer<'a> {
    stack: &'a Stack,
    mtu: u32,
    /// Whether the node reports, and the interface has a link.
    is_live: bool,
}

/// Finds interfaces whose MTU differs from that of the nodes that they talk to.
///
/// If more than half of them agree, the others are at fault. Otherwise nobody is blamed.
pub(super) fn check_peers(scene: &Scene<'_>, graph: &Graph, faults: &mut Faults) {
    let awaited = count_awaited_nodes(scene, graph);

    for segment in layer2_segments(scene, graph) {
        let live = segment.peers.values().filter(|peer| peer.is_live);
        if BTreeSet::from_iter(live.map(|peer| peer.mtu)).len() < 2 {
            continue;
        }

        let sides = segment.nodes_by_mtu();
        let Some((&usual, agreeing)) = sides.iter().max_by_key(|(_, nodes)| nodes.len()) else {
            continue;
        };
        let half = (segment.peers.len() + awaited) / 2;

        if agreeing.len() > half {
            for ((node, top), peer) in &segment.peers {
                if peer.is_live && peer.mtu != usual {
                    let found = odd_mtu_finding(scene, (node, top), peer, segment.purpose, usual);
                    let mut found = segment.with_peer_evidence(found);
                    found.warns_after = early_warning(graph, node, top);
                    faults.add_or_merge(found, |known| is_on_stack(known, node, peer.stack));
                }
            }
        } else if agreeing.len() + awaited <= half {
            // Even the nodes that have not reported yet cannot make a majority.
            let mut found = segment.with_peer_evidence(no_majority_finding(&segment));
            for (node, top) in segment.peers.keys() {
                found
                    .suspects
                    .insert(Element::Iface((*node).clone(), (*top).clone()));
            }
            let mut peers = segment.peers.keys();
            found.warns_after = peers.find_map(|(node, top)| early_warning(graph, node, top));
            faults.add(found);
        }
    }
}

/// Counts the nodes whose first report of their interfaces is still expected.
fn count_awaited_nodes(scene: &Scene<'_>, graph: &Graph) -> usize {
    let mut count = 0;
    for (name, node) in &scene.cluster.nodes {
        let is_starting =
            scene.now.mono_ms < AWAITS_MS || node.past.boots.within(AWAITS_MS, scene.now) > 0;
        if is_starting && graph.nodes.contains_key(name) && node.seen.links().is_none() {
            count += 1;
        }
    }
    count
}

/// Returns the networks between nodes, and the groups of nodes that have the same server or router as
/// their first hop. One that is part of another is left out.
fn layer2_segments<'a>(scene: &Scene<'_>, graph: &'a Graph) -> Vec<Segment<'a>> {
    let mut all = segments_between_nodes(scene, graph);
    all.extend(segments_by_first_hop(scene, graph));

    all.sort_by_key(|segment| std::cmp::Reverse(segment.peers.len()));
    let mut distinct: Vec<Segment<'a>> = Vec::new();
    for segment in all {
        if !distinct.iter().any(|larger| larger.contains(&segment)) {
            distinct.push(segment);
        }
    }
    distinct
}

fn segments_between_nodes<'a>(scene: &Scene<'_>, graph: &'a Graph) -> Vec<Segment<'a>> {
    let mut segments = Vec::new();
    for members in graph.peer_networks() {
        let Some((_, first)) = members.first() else {
            continue;
        };

        let mut segment = Segment::new(&first.purpose);
        for &(node, need) in &members {
            for path in paths_in_use(need).filter(|path| path.gateway.is_none()) {
                segment.add(scene, graph, node, &path.stack);
            }
        }
        segments.push(segment);
    }
    segments
}

fn segments_by_first_hop<'a>(scene: &Scene<'_>, graph: &'a Graph) -> Vec<Segment<'a>> {
    let mut by_first_hop: BTreeMap<IpAddr, Segment<'a>> = BTreeMap::new();
    for (node, traced) in &graph.nodes {
        for need in &traced.needs {
            for path in paths_in_use(need) {
                if let Some(address) = first_hop(path) {
                    let entry = by_first_hop.entry(address);
                    let segment = entry.or_insert_with(|| Segment::new(&need.purpose));
                    segment.add(scene, graph, node, &path.stack);
                }
            }
        }
    }
    by_first_hop.into_values().collect()
}

fn paths_in_use(need: &Need) -> impl Iterator<Item = &Path> {
    let paths = need.paths.iter().filter(|_| need.stacks().next().is_some());
    paths.filter(|path| !path.is_backup && !path.is_diverted && !path.stack.ports.is_empty())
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

fn last_known_mtu(scene: &Scene<'_>, node: &NodeName, name: &IfaceName) -> Option<u32> {
    let links = scene.cluster.nodes.get(node)?.seen.links()?;
    links.iter().find(|link| link.name == *name)?.mtu_bytes
}

impl<'a> Segment<'a> {
    fn new(purpose: &'a Purpose) -> Self {
        Self {
            purpose,
            peers: BTreeMap::new(),
        }
    }

    /// Adds the top interface of the node's stack, if its MTU is known.
    fn add(&mut self, scene: &Scene<'_>, graph: &Graph, node: &'a NodeName, stack: &'a Stack) {
        let Some(top) = stack.top() else {
            return;
        };
        let Some(mtu) = last_known_mtu(scene, node, top) else {
            return;
        };

        let is_current = graph.nodes.get(node).is_some_and(|node| node.is_current);
        let has_link = stack.ports.iter().any(|port| port.state != PathState::Down);
        let is_live = is_current && has_link;
        self.peers.insert(
            (node, top),
            Peer {
                stack,
                mtu,
                is_live,
            },
        );
    }

    fn contains(&self, other: &Self) -> bool {
        other.peers.keys().all(|key| self.peers.contains_key(key))
    }

    /// Returns the nodes that have each MTU.
    fn nodes_by_mtu(&self) -> BTreeMap<u32, Vec<&'a NodeName>> {
        let mut sides: BTreeMap<u32, Vec<&NodeName>> = BTreeMap::new();
        for (&(node, _), peer) in &self.peers {
            sides.entry(peer.mtu).or_default().push(node);
        }
        sides
    }

    /// Adds the evidence. The fault counts for any action, because the nodes' own traffic is hit.
    fn with_peer_evidence(&self, mut found: Finding) -> Finding {
        for ((node, top), peer) in &self.peers {
            let words = format!("{top}: mtu {}", peer.mtu);
            let is_new = !found
                .evidence
                .iter()
                .any(|known| known.node == **node && known.words == words);
            if peer.is_live && is_new {
                found = found.with_evidence(node, Family::Links, words);
            }
        }
        found.counts_elsewhere(GatePolicy::Warn(When::Always))
    }
}

/// Reports an interface whose MTU differs from `usual`, that of most nodes in its segment.
fn odd_mtu_finding(
    scene: &Scene<'_>,
    (node, top): (&NodeName, &IfaceName),
    peer: &Peer<'_>,
    purpose: &Purpose,
    usual: u32,
) -> Finding {
    let mtu = peer.mtu;
    let detail = format!("MTU {mtu}, others {usual} for {purpose}");

    let found = if mtu < usual {
        // An interface can be no wider than the one below it, so the lowest narrow one is to blame.
        let mut upwards = peer
            .stack
            .card()
            .into_iter()
            .chain(peer.stack.through.iter().rev());
        let lowest = upwards.find(|name| last_known_mtu(scene, node, name) == Some(mtu));
        small_mtu_finding(node, lowest.unwrap_or(top), [mtu, usual], detail)
    } else {
        let text = Text::new(
            format!("{node} {top} sends frames that the others drop"),
            detail,
        );
        let subject = Element::Iface(node.clone(), top.clone());
        Finding::new(Severity::Warning, subject, text)
            .identified_by([mtu, usual])
            .with_evidence(node, Family::Links, format!("{top}: mtu {mtu}"))
    };

    found
        .remedy(format!(
            "Give {top} and the interfaces below it `mtu {usual}` in /etc/network/interfaces of \
             {node}; check with `ifreload -a -s`, then `{}` to a peer.",
            shell!(
                "ping -M do -s {} ADDRESS",
                usual.saturating_sub(PING_HEADERS_BYTES)
            )
        ))
        .undo(format!("Restore `mtu {mtu}`."))
}

/// Reports a segment in which no MTU has a majority. The subject is the cluster, because it must
/// not depend on which nodes differ.
fn no_majority_finding(segment: &Segment<'_>) -> Finding {
    let mut sides = Vec::new();
    for (mtu, nodes) in segment.nodes_by_mtu() {
        sides.push(format!("{mtu} on {}", listed(nodes)));
    }
    let detail = format!("MTU {} for {}", sides.join(", but "), segment.purpose);
    let text = Text::new("nodes drop each other's large frames", detail);

    Finding::new(Severity::Warning, Element::Cluster, text)
        .affects(segment.peers.keys().map(|(node, _)| *node))
        .identified_by(segment.peers.values().map(|peer| peer.mtu))
        .remedy(
            "Find out which MTU the switch passes, and set it as `mtu` in /etc/network/interfaces of all these \
             nodes; check with `ifreload -a -s`, then `ping -M do -s SIZE ADDRESS` (SIZE is the MTU minus 28).",
        )
        .undo("Restore the old `mtu` lines.")
}

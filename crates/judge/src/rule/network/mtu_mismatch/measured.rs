//! Evidence from measurements: a switch drops frames that the interfaces at both ends allow.

use std::collections::{BTreeMap, BTreeSet};

use super::settings::PING_HEADERS_BYTES;
use super::{Faults, drops_headline};
use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule::network::test_places::{self, Place, Selection};
use crate::rule_spec::{GatePolicy, When};
use crate::text::Text;
use facts::corosync::LinkPeer;
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::delay::Delay;
use health::element::Element;
use health::purpose::Purpose;
use health::state::knet;
use health::topology::tested::{Loss, Scope};
use health::topology::{Graph, Stack};

/// knet starts with small packets on a new link, and probes larger ones at this interval.
const PMTUD_INTERVAL_MS: u64 = 60_000;

/// An upper bound for the overhead of knet's headers, its encryption and IPv6. With Proxmox VE's
/// encryption it is 103 of 1500 bytes.
const KNET_HEADERS_BYTES: u32 = 200;
/// The MTU that knet assumes for a path it has not measured yet, before subtracting its headers. No
/// real IP path is this narrow. knet measures one path at a time, which can take minutes.
const UNMEASURED_BYTES: u32 = 522;

/// One direction of a corosync link that passes less than its interfaces allow.
struct NarrowPath<'a> {
    from: &'a NodeName,
    to: Option<&'a NodeName>,
    passes: u32,
    allowed: u32,
}

/// Adds the MTU faults that failed tests and corosync's path MTU show. A narrow corosync path
/// behind a failed test joins that test's finding.
pub(super) fn check_measurements(scene: &Scene<'_>, graph: &Graph, faults: &mut Faults) {
    let mut narrow = narrow_paths(scene, graph);

    for place in large_frame_loss_places(scene, true) {
        faults.add(failed_test_finding(scene, graph, &place));

        let needs = place.needs(graph);
        for (link, paths) in &mut narrow {
            let mut behind = BTreeSet::new();
            for ((node, _), need) in &needs {
                if need.purpose == Purpose::Corosync(*link) {
                    behind.insert(node);
                }
            }

            let explained = Vec::from_iter(paths.extract_if(.., |path| {
                behind.contains(path.from) || path.to.is_some_and(|to| behind.contains(to))
            }));
            if let Some(found) = path_mtu_finding(place.subject.clone(), *link, &explained) {
                faults.add(found);
            }
        }
    }

    for (link, paths) in narrow {
        if let Some(found) = path_mtu_finding(Element::Network(link), link, &paths) {
            faults.add(found);
        }
    }
}

/// Returns the failed tests in VLANs that only other nodes use.
pub(crate) fn faults_in_unused_vlans(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);
    let places = large_frame_loss_places(scene, false);
    Vec::from_iter(
        places
            .iter()
            .map(|place| failed_test_finding(scene, &graph, place)),
    )
}

/// Returns the places that lose only large test frames: those that harm a need if `harms_a_need`, or
/// else those in unused VLANs.
fn large_frame_loss_places(scene: &Scene<'_>, harms_a_need: bool) -> Vec<Place> {
    let selection = Selection {
        is_large: true,
        harms_a_need,
    };
    test_places::find_lossy_places(scene, selection)
}

fn failed_test_finding(scene: &Scene<'_>, graph: &Graph, place: &Place) -> Finding {
    let bytes = match place.losses().first() {
        Some((Loss::Large(bytes), ..)) => *bytes,
        _ => 0,
    };
    let traffic = match place.losses().first() {
        Some((.., Scope::Overlay)) => "VXLAN tunnels".to_owned(),
        _ => place.describe_failed_vlans().0,
    };
    let small = match place.test_figures(graph).largest_bytes {
        Some(largest) => format!("up to {largest} bytes"),
        None => "small frames".to_owned(),
    };

    let mut text = Text::new(drops_headline(&place.name, bytes), &place.detail)
        .and(&format!("{small} pass in {traffic}, but not {bytes} bytes"));
    if place.is_standby(graph) {
        text = text.and("a failover would break that traffic");
    }

    let remedy = if place.is_at_ports {
        "On the switch, compare the port's frame size with that of another node's port, and check \
         that the cable is in the right port."
    } else if place.server.is_some() {
        "Check the frame size of the server's switch port, and of the links on the way there."
    } else {
        "Check the frame size of these switch ports, and of the links between the switches."
    };

    let mut found = Finding::new(place.severity(graph), place.subject.clone(), text);
    let needs = place.needs(graph);
    if needs.iter().any(|(_, need)| !need.guests.is_empty()) {
        found.warns_after = Some(Delay::SPREAD);
    }
    place.complete_finding(found.impact(place.impact(scene, graph)), remedy)
}

/// Returns, for each corosync link, the paths on which knet measures a smaller MTU than the
/// interfaces at both ends allow.
fn narrow_paths<'a>(scene: &Scene<'a>, graph: &Graph) -> BTreeMap<LinkNumber, Vec<NarrowPath<'a>>> {
    let mut names = BTreeMap::new();
    for (name, node) in &scene.cluster.nodes {
        if let Some(id) = node.seen.corosync().and_then(|corosync| corosync.node_id) {
            names.insert(id, name);
        }
    }

    let mut narrow: BTreeMap<LinkNumber, Vec<NarrowPath<'a>>> = BTreeMap::new();
    for node in scene.nodes().filter(measures_path_mtu) {
        let Some(corosync) = node.corosync() else {
            continue;
        };

        for link in corosync.links.iter().flatten() {
            let Some(here) = link_mtu_bytes(graph, node.name(), link.link) else {
                continue;
            };

            for peer in link.peers.iter().flatten() {
                let to = names.get(&peer.node_id).copied();
                if let Some(path) = narrow_path(graph, &node, link.link, here, peer, to) {
                    narrow.entry(link.link).or_default().push(path);
                }
            }
        }
    }
    narrow
}

/// Returns the path to one connected peer if it is narrow. `here` is the node's own MTU on the link,
/// and `to` is the peer's name, if known.
fn narrow_path<'a>(
    graph: &Graph,
    node: &FreshNode<'a>,
    link: LinkNumber,
    here: u32,
    peer: &LinkPeer,
    to: Option<&'a NodeName>,
) -> Option<NarrowPath<'a>> {
    let from = node.name();
    if peer.local == Some(true) || to == Some(from) {
        return None;
    }

    let passes = peer.mtu_bytes.filter(|mtu| *mtu > UNMEASURED_BYTES)?;
    let with_headers = passes.saturating_add(KNET_HEADERS_BYTES);
    if with_headers >= here || knet::is_connected(node, peer.node_id, link) != Some(true) {
        return None;
    }

    let there = to.and_then(|to| link_mtu_bytes(graph, to, link));
    let allowed = there.map_or(here, |there| there.min(here));
    if with_headers >= allowed {
        return None;
    }
    Some(NarrowPath {
        from,
        to,
        passes,
        allowed,
    })
}

/// Whether `totem.knet_mtu` is unset. If it is set, knet's MTU says nothing about the path.
fn measures_path_mtu(node: &FreshNode<'_>) -> bool {
    let Some(cmap) = node.cmap() else {
        return false;
    };

    let keys = ["runtime.config.totem.knet_mtu", "totem.knet_mtu"];
    keys.into_iter()
        .all(|key| cmap.count(key).unwrap_or(0) == 0)
}

/// Returns the smallest MTU on the node's paths for a link. The address itself can be on `lo`.
fn link_mtu_bytes(graph: &Graph, node: &NodeName, link: LinkNumber) -> Option<u32> {
    let need = graph.need(node, &Purpose::Corosync(link))?;
    need.stacks().filter_map(Stack::mtu_bytes).min()
}

fn path_mtu_finding(
    subject: Element,
    link: LinkNumber,
    paths: &[NarrowPath<'_>],
) -> Option<Finding> {
    let &NarrowPath {
        passes, allowed, ..
    } = paths.iter().min_by_key(|path| path.passes)?;

    let shared = shared_end(paths).map_or_else(String::new, |node| format!(" from or to {node}"));
    let text = Text::new(
        drops_headline(&format!("corosync network {link}"), allowed),
        format!(
            "corosync measures {passes} bytes{shared}, though the interfaces have MTU {allowed}"
        ),
    );

    let mut found = Finding::new(Severity::Warning, subject, text)
        .identified_by([passes, allowed])
        .delay(Delay::LASTING.after_timer(PMTUD_INTERVAL_MS))
        .counts_elsewhere(GatePolicy::WarnIfItLasts(When::Always))
        .remedy(format!(
            "Allow frames of {allowed} bytes on every switch port of this network, or set the interfaces to \
             1500. `{}` between two nodes shows whether it passes.",
            shell!("ping -M do -s {} ADDRESS", allowed.saturating_sub(PING_HEADERS_BYTES))
        ))
        .undo("Restore the MTU of the switch ports or interfaces.");

    // One path per node is enough evidence.
    let mut named = BTreeSet::new();
    for path in paths.iter().filter(|path| named.insert(path.from)) {
        let to = path.to.map_or("another node", NodeName::as_str);
        let measured = format!("link {link} to {to}: {} bytes pass", path.passes);
        found = found
            .with_evidence(path.from, Family::Corosync, measured)
            .with_evidence(
                path.from,
                Family::Links,
                format!("link {link}: mtu {}", path.allowed),
            );
    }
    Some(found)
}

/// Returns the node that is at one end of all paths. Between two nodes, that says nothing.
fn shared_end<'a>(paths: &[NarrowPath<'a>]) -> Option<&'a NodeName> {
    let first = paths.first().filter(|_| paths.len() > 2)?;
    let mut ends = [Some(first.from), first.to].into_iter().flatten();
    ends.find(|end| {
        paths
            .iter()
            .all(|path| path.from == *end || path.to == Some(*end))
    })
}

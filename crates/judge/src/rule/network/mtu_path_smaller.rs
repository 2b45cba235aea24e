//! Finds corosync networks whose path MTU is far below the MTU of their interfaces, because a
//! switch does not pass jumbo frames. Corosync adapts its packet size; storage and migration do
//! not.

use std::collections::{BTreeMap, BTreeSet};

use crate::finding::{Finding, Severity};
use crate::rule::Scene;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts as _, Family};
use facts::shell;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;
use health::topology::tested::Loss;
use health::topology::{Graph, Stack};

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "mtu-path-smaller",
    page: include_str!("../../../../../docs/rules/mtu-path-smaller.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::WarnIfItLasts(When::NetworkChanges),
        elsewhere: GatePolicy::WarnIfItLasts(When::Always),
    },
    acceptable: true,
    recovery: "the path carries the full MTU again",
});

/// How long the path MTU must stay small before it is reported. knet starts with small packets on a
/// new link, and probes the path MTU in steps (`pmtud_interval`, 60 s).
const SETTLES_MS: u64 = 90_000;
/// An upper bound for the overhead of knet's headers, its encryption and IPv6. With Proxmox VE's
/// encryption it is 103 of 1500 bytes.
const HEADERS_BYTES: u32 = 200;

/// The MTU that knet assumes for a path it has not measured yet, before subtracting its headers. No
/// real IP path is this narrow. knet measures one path at a time, which can take minutes.
const UNMEASURED_BYTES: u32 = 522;

struct PathMtu<'a> {
    from: &'a NodeName,
    to: u32,
    passes: u32,
    set: u32,
}

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let nodes: Vec<FreshNode<'_>> = scene.nodes().filter(|node| is_unlimited(node)).collect();
    let graph = scene.cluster.graph(scene.now);
    let mut ends = BTreeMap::new();
    for node in &nodes {
        let Some(corosync) = node.corosync() else {
            continue;
        };
        for link in corosync.links.iter().flatten() {
            if let (Some(id), Some(mtu)) = (corosync.node_id, mtu_of(&graph, node, link.link)) {
                ends.insert((id, link.link), mtu);
            }
        }
    }
    let mut paths: BTreeMap<LinkNumber, Vec<PathMtu<'_>>> = BTreeMap::new();
    for node in &nodes {
        let own = node.corosync().and_then(|corosync| corosync.node_id);
        for link in node
            .corosync()
            .into_iter()
            .flat_map(|corosync| corosync.links.iter().flatten())
        {
            let end = |id: u32| ends.get(&(id, link.link)).copied();
            for peer in link
                .peers
                .iter()
                .flatten()
                .filter(|peer| peer.connected == Some(true))
            {
                let is_own = peer.local == Some(true) || Some(peer.node_id) == own;
                let known = own.and_then(end).zip(
                    peer.mtu_bytes
                        .filter(|mtu| *mtu > UNMEASURED_BYTES && !is_own),
                );
                if let Some((here, passes)) = known {
                    let set = end(peer.node_id).map_or(here, |there| there.min(here));
                    let path = PathMtu {
                        from: node.name(),
                        to: peer.node_id,
                        passes,
                        set,
                    };
                    paths.entry(link.link).or_default().push(path);
                }
            }
        }
    }
    paths
        .into_iter()
        .filter(|(link, _)| !is_located(&graph, *link))
        .filter_map(|(link, paths)| finding(scene, link, &paths))
        .collect()
}

/// Whether an active test has found the port in use that drops the link's large frames.
fn is_located(graph: &Graph, link: LinkNumber) -> bool {
    graph.tested.drops.iter().any(|(end, loss)| {
        let mut needs = graph.needs_at(end, *loss).into_iter();
        *loss != Loss::All
            && !graph.is_standby_port(&end.port_id())
            && needs.any(|need| need.purpose == Purpose::Corosync(link))
    })
}

/// Returns whether `totem.knet_mtu` is unset. If it is set, knet's MTU says nothing about the path.
fn is_unlimited(node: &FreshNode<'_>) -> bool {
    let set = |key| node.cmap().and_then(|cmap| cmap.count(key)).unwrap_or(0);
    node.cmap().is_some() && set("runtime.config.totem.knet_mtu") == 0 && set("totem.knet_mtu") == 0
}

/// Returns the smallest MTU on the node's paths for a link. The address itself can be on `lo`.
fn mtu_of(graph: &Graph, node: &FreshNode<'_>, link: LinkNumber) -> Option<u32> {
    let need = graph.need(node.name(), &Purpose::Corosync(link))?;
    need.stacks().filter_map(Stack::mtu_bytes).min()
}

fn finding(scene: &Scene<'_>, link: LinkNumber, paths: &[PathMtu<'_>]) -> Option<Finding> {
    let small = |path: &&PathMtu<'_>| path.passes + HEADERS_BYTES < path.set;
    let small: Vec<&PathMtu<'_>> = paths.iter().filter(small).collect();
    let least = small.iter().min_by_key(|path| path.passes)?;
    let text = Text::new(
        format!("corosync network {link} does not pass large frames"),
        format!(
            "{} of {} paths{} pass at most {} bytes, though the interfaces at both ends \
             are set to {}",
            small.len(),
            paths.len(),
            shared_end(scene, &small)
                .map_or_else(String::new, |node| format!(", all from or to {node},")),
            least.passes,
            least.set
        ),
    );
    let found = Finding::new(Severity::Warning, Element::Network(link), text).identified_by([least.passes, least.set])
        .remedy(format!(
            "Allow frames of {} bytes on every switch port of this network, or set the interfaces to \
             1500. `{}` between two nodes shows whether it passes.",
            least.set,
            shell!("ping -M do -s {} ADDRESS", least.set.saturating_sub(28))
        ))
        .settles_in(SETTLES_MS)
        .undo("Restore the MTU of the switch ports or interfaces.");
    let words = |found: Finding, path: &&PathMtu<'_>| {
        let words = format!(
            "link {link} to node {}: {} bytes pass",
            path.to, path.passes
        );
        let words = found.seen_in(path.from, Family::Corosync, words);
        words.seen_in(
            path.from,
            Family::Links,
            format!("link {link}: mtu {}", path.set),
        )
    };
    // One path per node is enough evidence.
    let mut named = BTreeSet::new();
    Some(
        small
            .iter()
            .filter(|path| named.insert(path.from))
            .fold(found, words),
    )
}

/// Returns the node that is at one end of all these paths, if there is one.
fn shared_end(scene: &Scene<'_>, small: &[&PathMtu<'_>]) -> Option<NodeName> {
    let id_of = |node: &FreshNode<'_>| node.corosync().and_then(|corosync| corosync.node_id);
    let is_at = |path: &PathMtu<'_>, node: &FreshNode<'_>| {
        path.from == node.name() || Some(path.to) == id_of(node)
    };
    let shared =
        |node: &FreshNode<'_>| small.len() > 2 && small.iter().all(|path| is_at(path, node));
    scene.nodes().find(shared).map(|node| node.name().clone())
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};

    fn fixture(mtu: u32, passes: u32, knet_mtu: u32) -> ClusterFixture {
        let mut fixture = ClusterFixture::healthy();
        fixture.edit_all(|_, report| {
            let key = "runtime.config.totem.knet_mtu".to_owned();
            report.cmap = known(Cmap::from_iter([(key, CmapValue::U32(knet_mtu))]));
            value(&mut report.links)[2].mtu_bytes = Some(mtu);
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            for peer in links[1].peers.as_mut().unwrap() {
                peer.mtu_bytes = Some(passes);
            }
        });
        fixture
    }

    #[test]
    fn reports_blocked_jumbo_frames_once() {
        expect!["warning corosync network 1: corosync network 1 does not pass large frames: 56 of 56 paths pass at most 1397 bytes, though the interfaces at both ends are set to 9000"].assert_eq(&fixture(9_000, 1_397, 0).sentences(RULE));
    }

    #[test]
    fn finding_names_the_node_common_to_all_small_paths() {
        let mut fixture = fixture(9_000, 8_885, 0);
        assert!(fixture.found(RULE).is_empty());
        fixture.edit_all(|name, report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            for peer in links[1].peers.as_mut().unwrap() {
                if peer.node_id == 3 || name.as_str() == "pve-03" {
                    peer.mtu_bytes = Some(1_397);
                }
            }
        });
        expect!["warning corosync network 1: corosync network 1 does not pass large frames: 14 of 56 paths, all from or to pve-03, pass at most 1397 bytes, though the interfaces at both ends are set to 9000"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_overhead_manual_limit_and_smaller_peer() {
        assert!(fixture(1_500, 1_397, 0).found(RULE).is_empty());
        assert!(fixture(9_000, 1_397, 1_397).found(RULE).is_empty());
        // knet's initial value with encryption, before it has measured the path.
        assert!(fixture(9_000, 469, 0).found(RULE).is_empty());
        let mut fixture = fixture(9_000, 8_885, 0);
        fixture.edit("pve-03", |report| {
            value(&mut report.links)[2].mtu_bytes = Some(1_500)
        });
        fixture.edit("pve-01", |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            let mut peers = links[1].peers.iter_mut().flatten();
            peers.find(|peer| peer.node_id == 3).unwrap().mtu_bytes = Some(1_397);
        });
        assert!(fixture.found(RULE).is_empty());
    }
}

//! Reads what the nodes have measured on their corosync connections. Each function returns nothing for
//! a healthy cluster, and does little work for it.

use std::collections::BTreeMap;

use facts::corosync::cmap::{RECENT_LATENCY, RECENT_LOSS};
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts as _, Family};

use crate::cluster::{FreshNode, Search};
use crate::element::purpose::Purpose;
use crate::topology::Stack;
use crate::world::World;
use crate::world::knet::{self, NodePair};
use crate::world::membership::{name_of, names};
use crate::world::thresholds::FLAP_WINDOW_MS;

/// How long the pings that were lost during a change of membership stay in the recent loss. It must
/// outlast the three minutes over which an agent counts them.
const REGROUPING_MS: u64 = 300_000;
/// An upper bound for the overhead of knet's headers, its encryption and IPv6. With Proxmox VE's
/// encryption it is 103 of 1500 bytes.
const KNET_HEADERS_BYTES: u32 = 200;
/// The MTU that knet assumes for a path it has not measured yet, before subtracting its headers. No
/// real IP path is this narrow. knet measures one path at a time, which can take minutes (test
/// `ignores_overhead_manual_limit_and_unmeasured_path`). Corosync reports it without the headers, so
/// as 469 with Proxmox VE's encryption. The price: a path that is really this narrow sends no alert.
const UNMEASURED_BYTES: u32 = 522;

/// For each connection, the value that each of its ends reports. Higher is worse.
pub(super) type Measures<'a> = BTreeMap<NodePair, BTreeMap<&'a NodeName, u64>>;

/// Collects the values that `read` returns for a node, each with its peer's id and its link.
fn collect<'a>(
    world: &World<'a>,
    read: impl Fn(&FreshNode<'a>) -> Vec<(u32, LinkNumber, u64)>,
) -> Measures<'a> {
    let mut measures = Measures::new();
    let Some(conf) = world.nodelist() else {
        return measures;
    };

    for node in &world.nodes {
        for (id, link, value) in read(node) {
            if let Some(peer) = name_of(conf, id).filter(|peer| peer != node.name()) {
                let pair = NodePair::new(link, node.name().clone(), peer);
                measures.entry(pair).or_default().insert(node.name(), value);
            }
        }
    }
    measures
}

/// Returns 1 for each end that is disconnected, and 0 for the others.
pub(super) fn disconnections<'a>(world: &World<'a>) -> Measures<'a> {
    if !knet::is_any_down(&world.nodes) {
        return Measures::new();
    }
    collect(world, |node| {
        let peers = knet::peers(node);
        peers
            .filter_map(|(link, peer)| Some((peer.node_id, link, u64::from(!peer.connected?))))
            .collect()
    })
}

/// Returns how often a connection has changed its state, or 0 if that is not too often.
pub(super) fn flaps<'a>(world: &World<'a>) -> Measures<'a> {
    let may_flap = world.nodes.iter().any(|node| {
        let mut links = node.node.past.knet.values();
        links.any(|past| past.within(FLAP_WINDOW_MS, node.now) >= world.thresholds.flaps as usize)
    });
    let (Some(conf), true) = (world.nodelist(), may_flap) else {
        return Measures::new();
    };

    collect(world, |node| {
        let mut values = Vec::new();
        for (id, link, _) in knet::statistics(node, "connected") {
            let changes = match (name_of(conf, id), knet::transitions(node, id, link)) {
                (Some(peer), Some(past)) => {
                    // A reboot or a restart of corosync takes a link down too (tests
                    // `repeated_reboots_are_not_flapping` and
                    // `restarts_of_corosync_neither_count_nor_hide_flapping`).
                    knet::unexplained_changes(node, &peer, past, FLAP_WINDOW_MS) as u64
                }
                _ => 0,
            };
            let is_too_often = changes >= u64::from(world.thresholds.flaps);
            values.push((id, link, if is_too_often { changes } else { 0 }));
        }
        values
    })
}

/// Returns the latencies of the connections, if some reach `limit_us`.
pub(super) fn latencies<'a>(world: &World<'a>, limit_us: u64) -> Measures<'a> {
    let search = &world.cluster.cache.searches.knet_latency;
    statistic(world, RECENT_LATENCY, limit_us, search)
}

/// Returns one of knet's statistics for the connections that are up, if some value reaches `limit`.
fn statistic<'a>(
    world: &World<'a>,
    field: &'static str,
    limit: u64,
    search: &Search<u64>,
) -> Measures<'a> {
    let high = search.run(&world.nodes, &[Family::Cmap], limit, || {
        let maps = world.nodes.iter().filter_map(|node| node.cmap());
        let mut entries = maps.flat_map(|cmap| cmap.below(knet::STATISTICS));
        let high =
            entries.find(|(key, value)| value.as_count() >= Some(limit) && key.ends_with(field));
        Vec::from_iter(high)
    });
    if high.is_empty() {
        return Measures::new();
    }
    collect(world, |node| {
        let mut values = Vec::from_iter(knet::statistics(node, field));
        values.retain(|(id, link, _)| knet::statistic(node, *id, *link, "connected") != Some(0));
        values
    })
}

/// Returns the thousandths of their pings that the connections lose, if some reach `limit`.
pub(super) fn losses<'a>(world: &World<'a>, limit: u64) -> Measures<'a> {
    let search = &world.cluster.cache.searches.knet_loss;
    let mut measures = statistic(world, RECENT_LOSS, limit, search);
    if measures.is_empty() {
        return measures;
    }

    // An agent reports only sustained loss, and none for a link that a heavy loss has taken down. A
    // link that has changed its state thus gets the value 1: too little for a fault, but enough to
    // help place one.
    let hints = collect(world, |node| {
        let mut values = Vec::new();
        for (link, peer) in knet::peers(node) {
            let id = peer.node_id;
            values.push((id, link, u64::from(has_changed(node, id, link))));
        }
        values
    });
    for (pair, ends) in hints {
        measures.entry(pair).or_insert(ends);
    }

    for (pair, ends) in &mut measures {
        ends.retain(|name, lost| {
            *lost <= 1
                || world
                    .node(name)
                    .is_some_and(|node| !is_regrouping(world, node, pair))
        });
    }
    measures
}

/// Returns whether `node` has just lost or regained a node outside `pair` on the same link. It then
/// counts unanswered pings to healthy peers too, which says nothing about the network between them
/// (test `ignores_loss_that_follows_the_failure_of_a_third_node`). The price: real loss in that
/// time is reported up to [`REGROUPING_MS`] late.
///
/// Loss itself takes links down briefly. So the pair still counts if its own link went down too,
/// and the other link has a sustained loss: the agent reports none for a peer that left (test
/// `counts_loss_that_makes_the_links_flap`).
fn is_regrouping(world: &World<'_>, node: &FreshNode<'_>, pair: &NodePair) -> bool {
    let Some(conf) = world.nodelist() else {
        return false;
    };

    let is_stable =
        !names(conf).any(|(id, peer)| pair.has(&peer) && has_changed(node, id, pair.link));
    names(conf).any(|(id, peer)| {
        !pair.has(&peer)
            && has_changed(node, id, pair.link)
            && (is_stable || knet::statistic(node, id, pair.link, RECENT_LOSS).is_none())
    })
}

/// Whether the node's link to the peer `id` went down or came up within [`REGROUPING_MS`].
fn has_changed(node: &FreshNode<'_>, id: u32, link: LinkNumber) -> bool {
    knet::transitions(node, id, link)
        .is_some_and(|changes| changes.within(REGROUPING_MS, node.now) > 0)
}

/// Returns by how many bytes knet's measured MTU is below that of the interfaces at both ends, or 0
/// if its headers explain that.
pub(super) fn missing_bytes<'a>(world: &World<'a>) -> Measures<'a> {
    let is_narrow = |passes: u32, allowed: Option<u32>| {
        allowed > Some(passes.saturating_add(KNET_HEADERS_BYTES))
    };
    let has_narrow_path = |node: &FreshNode<'_>| {
        path_mtus(node)
            .any(|(_, link, passes)| is_narrow(passes, link_mtu(world, node.name(), link)))
    };
    let (Some(conf), true) = (world.nodelist(), world.nodes.iter().any(has_narrow_path)) else {
        return Measures::new();
    };

    collect(world, |node| {
        let mut values = Vec::new();
        for (id, link, passes) in path_mtus(node) {
            let pair = name_of(conf, id).map(|peer| NodePair::new(link, node.name().clone(), peer));
            let allowed = pair
                .and_then(|pair| allowed_mtu(world, &pair))
                .filter(|allowed| is_narrow(passes, Some(*allowed)));
            let missing = allowed.map_or(0, |allowed| allowed - passes);
            values.push((id, link, u64::from(missing)));
        }
        values
    })
}

/// Returns the MTUs that knet has measured. With `totem.knet_mtu`, they say nothing about the paths.
fn path_mtus(node: &FreshNode<'_>) -> impl Iterator<Item = (u32, LinkNumber, u32)> {
    let keys = ["runtime.config.totem.knet_mtu", "totem.knet_mtu"];
    let measures = node
        .cmap()
        .is_some_and(|cmap| keys.iter().all(|key| cmap.count(key).unwrap_or(0) == 0));
    knet::connected_peers(node).filter_map(move |(link, peer)| {
        let passes = peer
            .mtu_bytes
            .filter(|bytes| measures && *bytes > UNMEASURED_BYTES)?;
        Some((peer.node_id, link, passes))
    })
}

/// Returns the smallest known MTU of the interfaces at the two ends of a connection.
pub(super) fn allowed_mtu(world: &World<'_>, pair: &NodePair) -> Option<u32> {
    [&pair.one, &pair.other]
        .into_iter()
        .filter_map(|node| link_mtu(world, node, pair.link))
        .min()
}

/// Returns the smallest MTU on the node's paths for a link. The address itself can be on `lo`.
fn link_mtu(world: &World<'_>, node: &NodeName, link: LinkNumber) -> Option<u32> {
    let need = world.graph.need(node, &Purpose::Corosync(link))?;
    need.stacks().filter_map(Stack::mtu_bytes).min()
}

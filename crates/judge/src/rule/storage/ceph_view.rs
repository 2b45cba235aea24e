//! Reads Ceph's state from its witnesses, and finds the nodes of its daemons.

use std::collections::BTreeSet;

use crate::scene::Scene;
use facts::ceph::{Ceph, DaemonKind};
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::Element;
use health::purpose::Purpose;

/// The time that Ceph's daemons get to return after a boot or a network outage.
pub(crate) const RETURNS_MS: u64 = 300_000;
/// Agents read Ceph's state every 15 s after a daemon has gone. This is the fourth such reading, so
/// a restart is not reported.
pub(crate) const RESTARTS_MS: u64 = 50_000;

/// Returns the node of a daemon. For one outside the cluster it returns its host or its own name.
pub(crate) fn daemon_host(
    scene: &Scene<'_>,
    ceph: Option<&Ceph>,
    kind: &DaemonKind,
    id: &str,
) -> Element {
    let daemon = ceph
        .into_iter()
        .flat_map(|ceph| ceph.daemons.iter().flatten())
        .find(|daemon| daemon.kind == *kind && daemon.id == id);
    let Some(daemon) = daemon else {
        return Element::Ceph(format!("{kind}.{id}"));
    };

    match scene.cluster.nodes.keys().find(|node| daemon.is_on(node)) {
        Some(node) => Element::Node(node.clone()),
        None => Element::Ceph(format!("host {}", daemon.host)),
    }
}

/// Returns the report of the first of these witnesses that lists Ceph's daemons.
pub(crate) fn ceph_report_of<'a>(
    nodes: &'a [FreshNode<'_>],
    witnesses: &BTreeSet<&NodeName>,
) -> Option<&'a Ceph> {
    nodes
        .iter()
        .filter(|node| witnesses.contains(node.name()))
        .filter_map(|node| node.ceph())
        .find(|ceph| ceph.daemons.is_some())
}

/// Returns the host's need for this Ceph network, so that a fault of the node or the network
/// explains the daemon's failure. A host outside the cluster stands for itself.
pub(crate) fn daemon_symptom(host: &Element, network: Purpose) -> Element {
    match host {
        Element::Node(node) => Element::Need(node.clone(), network),
        other => other.clone(),
    }
}

/// Whether the node has booted, or got its quorum or a port of Ceph back, within `window_ms`. Ceph
/// recovers more slowly than that outage's incident ends.
pub(crate) fn has_recently_returned(scene: &Scene<'_>, name: &NodeName, window_ms: u64) -> bool {
    let Some(node) = scene.cluster.nodes.get(name) else {
        return false;
    };
    if node.past.boots.within(window_ms, scene.now) > 0
        || scene.now.is_within(node.past.regained_quorum_ms, window_ms)
    {
        return true;
    }

    node.past.ports.iter().any(|(port, past)| {
        scene.now.is_within(past.got_carrier_ms, window_ms) && carries_ceph(scene, name, port)
    })
}

fn carries_ceph(scene: &Scene<'_>, name: &NodeName, port: &IfaceName) -> bool {
    let graph = scene.cluster.graph(scene.now);
    for purpose in [Purpose::CephPublic, Purpose::CephCluster] {
        if let Some(need) = graph.need(name, &purpose)
            && need.stacks().any(|stack| stack.has_port(port))
        {
            return true;
        }
    }
    false
}

//! Reads Ceph's state from its witnesses, and finds the nodes of its daemons.

use std::collections::BTreeSet;

use crate::scene::Scene;
use facts::ceph::{Ceph, DaemonKind};
use facts::name::NodeName;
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
pub(crate) fn place(
    scene: &Scene<'_>,
    ceph: Option<&Ceph>,
    kind: &DaemonKind,
    id: &str,
) -> Element {
    let daemons = ceph.and_then(|ceph| ceph.daemons.as_ref());
    let mut daemons = daemons.into_iter().flatten();
    let Some(daemon) = daemons.find(|it| it.kind == *kind && it.id == id) else {
        return Element::Ceph(format!("{kind}.{id}"));
    };
    match scene.cluster.nodes.keys().find(|node| daemon.is_on(node)) {
        Some(node) => Element::Node(node.clone()),
        None => Element::Ceph(format!("host {}", daemon.host)),
    }
}

/// Returns the report of the first of these witnesses that lists Ceph's daemons.
pub(crate) fn report_of<'a>(
    nodes: &'a [FreshNode<'_>],
    witnesses: &BTreeSet<&NodeName>,
) -> Option<&'a Ceph> {
    let nodes = nodes.iter().filter(|node| witnesses.contains(node.name()));
    let mut reports = nodes.filter_map(|node| node.ceph());
    reports.find(|ceph| ceph.daemons.is_some())
}

/// Returns what a finding about a daemon reports as lost, so that a fault of its node or of this
/// network explains it.
pub(crate) fn symptom(place: &Element, network: Purpose) -> Element {
    match place {
        Element::Node(node) => Element::Need(node.clone(), network),
        other => other.clone(),
    }
}

/// Whether the node has booted, or got its quorum or a port of Ceph back, within `window_ms`. Ceph
/// recovers more slowly than that outage's incident ends.
pub(crate) fn has_returned(scene: &Scene<'_>, name: &NodeName, window_ms: u64) -> bool {
    let Some(node) = scene.cluster.nodes.get(name) else {
        return false;
    };
    let is_recent = |at_ms: Option<u64>| {
        at_ms.is_some_and(|at| scene.now.mono_ms.saturating_sub(at) < window_ms)
    };
    let graph = scene.cluster.graph(scene.now);
    let needs = [Purpose::CephPublic, Purpose::CephCluster].map(|it| graph.need(name, &it));
    let stacks = || needs.iter().flatten().flat_map(|need| need.stacks());
    node.past.boots.within(window_ms, scene.now) > 0
        || is_recent(node.past.regained_quorum_ms)
        || node.past.ports.iter().any(|(port, past)| {
            is_recent(past.got_carrier_ms) && stacks().any(|stack| stack.has_port(port))
        })
}

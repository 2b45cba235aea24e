//! Checks that every node keeps Ceph's networks when a switch or a corosync network is taken down.
//! Each Ceph address is traced to its NIC and switch, as corosync's are. A node that loses these
//! networks loses its daemons and the disks of its guests.

use core::net::IpAddr;

use ipnet::IpNet;

use super::FAMILY;
use super::daemons::DaemonList;
use crate::cluster::witness;
use crate::finding::Thing;
use crate::gate::case::Case;
use crate::gate::verdict::Reason;
use crate::kind::ReasonKind;
use crate::text::Text;
use crate::topology::PathState;
use crate::whatif::{Hypothesis, WhatIf};
use facts::ceph::CephNetworks;
use facts::name::{NodeName, enumerated};
use facts::report::Facts as _;

/// Returns reasons for the nodes that would or might lose Ceph's networks, or a note that all keep
/// them.
pub(super) fn evaluate(case: &Case<'_>, listing: &DaemonList<'_>) -> Vec<Reason> {
    let names = case.request.names();
    let (mut lost, mut unknown) = (Vec::new(), Vec::new());
    let scene = case.scene;
    let mut what_if = WhatIf::new(scene.cluster, scene.now, scene.site, 0).ok();
    for (_, node) in &case.names {
        match standing(case, listing, node, what_if.as_mut()) {
            PathState::Down => lost.push(node),
            PathState::Unknown => unknown.push(node),
            PathState::Up => {}
        }
    }
    let mut reasons = Vec::new();
    if !lost.is_empty() {
        let text = format!(
            "{} would lose Ceph's network without {names}",
            enumerated(&lost)
        );
        let remedy = "Give them a second path: a bond with a port on another switch. Or shut these nodes down first.";
        reasons.push(Reason::blocker(ReasonKind::CephNotOk, Thing::Cluster, text).remedy(remedy));
    }
    if !unknown.is_empty() {
        let text = Text::new(
            format!(
                "{} might lose Ceph's network without {names}",
                enumerated(&unknown)
            ),
            "its addresses or switches are unknown",
        );
        let remedy = "Set `public_network` and `cluster_network` in ceph.conf. Install lldpd, or list the switches as \
         `[[switch]]` in collector.toml.";
        reasons
            .push(Reason::missing(ReasonKind::CephNotAsked, Thing::Cluster, text).remedy(remedy));
    }
    if reasons.is_empty() {
        let text = format!("every node keeps Ceph's networks without {names}");
        reasons.push(Reason::note(ReasonKind::CephOk, Thing::Cluster, text));
    }
    reasons
}

/// Returns the worst state that one of the node's Ceph addresses would be in during the request. If
/// Ceph's networks are not all known, any address of the node may be a Ceph address.
fn standing(
    case: &Case<'_>,
    listing: &DaemonList<'_>,
    name: &NodeName,
    what_if: Option<&mut WhatIf>,
) -> PathState {
    if case.is_target(name) || case.is_out(name) {
        return PathState::Up;
    }
    let Some((node, what_if)) = case.node(name).zip(what_if) else {
        return PathState::Unknown;
    };
    if case.is_absent(node, FAMILY) && !listing.has_daemons(name) {
        return PathState::Up;
    }
    let failures = Hypothesis::dark(case.request.parts());
    let Ok(addresses) = what_if.addresses(name, &failures) else {
        return PathState::Unknown;
    };
    let told = case.fresh_nodes.iter();
    let told: Vec<&CephNetworks> = told
        .filter_map(|node| node.ceph()?.networks.as_ref())
        .collect();
    let has_osds = listing.has_osds(name);
    let is_in =
        |networks: &[IpNet], address: &IpAddr| networks.iter().any(|it| it.contains(address));
    let is_public = |address: &IpAddr| told.iter().any(|it| is_in(&it.public, address));
    let is_cluster = |address: &IpAddr| told.iter().any(|it| is_in(&it.cluster, address));
    let has_address_in = |networks: &[IpNet]| {
        addresses
            .iter()
            .any(|(address, _)| is_in(networks, address))
    };
    let naming = told
        .iter()
        .filter(|it| has_address_in(&it.public) && (!has_osds || has_address_in(&it.cluster)));
    // Ruling out the other addresses is good news, so it needs a second witness.
    let witnesses = case.fresh_nodes.iter().filter(|node| node.ceph().is_some());
    let are_named = naming.count() >= witnesses.count().clamp(1, witness::NEEDED);
    let worst = addresses.iter().map(|(address, standing)| {
        if is_public(address) || (has_osds && is_cluster(address)) {
            *standing
        } else if are_named {
            PathState::Up
        } else {
            PathState::Unknown.max(*standing)
        }
    });
    worst.min().unwrap_or(PathState::Unknown)
}

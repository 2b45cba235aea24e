//! What the findings of network faults say beyond the fault's own words, and how they count.

use std::collections::BTreeSet;

use facts::name::LinkNumber;
use facts::name_list::listed;
use health::element::Element;
use health::fault::{Kind, KnetTrouble, LinkFault, NetworkFault, Trouble, VlanEvidence};
use health::purpose::Purpose;
use health::topology::Need;
use health::words::{self, VlanSet};

use crate::finding::Finding;
use crate::rule_spec::{GatePolicy, When};
use crate::scene::Scene;

/// Completes the finding of a fault that leaves these needs `lost`.
pub(super) fn complete(scene: &Scene<'_>, kind: &Kind, mut lost: Vec<&Need>, found: &mut Finding) {
    let mut clause = String::new();
    match kind {
        Kind::Link(LinkFault::NoLink { .. }) if lost.is_empty() => {
            clause.push_str("its traffic takes another path, with less redundancy");
        }
        Kind::Network(NetworkFault::Vlans(vlans))
            if vlans.evidence.is_certain() && lost.is_empty() =>
        {
            clause.push_str("a guest that moves there would have no network");
        }
        Kind::Network(NetworkFault::Switch(_)) => {
            lost.retain(|need| need.is_vital());
            lost.sort_by_key(|need| &need.purpose);
            if !lost.is_empty() {
                found
                    .text
                    .detail
                    .insert_str(0, &format!("{}; ", words::lost_needs(&lost)));
            }

            let links = lost_corosync_links(scene, &found.effects);
            match links.len() {
                0 => {}
                1 => clause = format!("corosync link {} is down", listed(links)),
                _ => clause = format!("corosync links {} are down", listed(links)),
            }
        }
        _ => {}
    }
    found.text = std::mem::take(&mut found.text).and(&clause);

    match kind {
        Kind::Network(fault) => {
            found.values = extent(fault);
            found.policy_elsewhere = policy_elsewhere(fault, &found.effects);
        }
        Kind::Path(fault) => {
            let vlans = VlanSet::from_iter(fault.place.ends.keys().filter_map(|end| end.vlan));
            found.values = vlans.bounds().collect();
            if let Trouble::Narrow(bytes) = fault.trouble {
                found.values.push(bytes);
                // The nodes' own traffic is hit.
                if fault
                    .users
                    .iter()
                    .any(|(_, purpose)| matches!(purpose, Purpose::Corosync(_)))
                {
                    found.policy_elsewhere = Some(GatePolicy::Warn(When::Always));
                }
            }
        }
        Kind::Knet(fault) => {
            if let KnetTrouble::Narrow { passes, allowed } = fault.trouble {
                found.values = vec![passes, allowed];
                found.policy_elsewhere = Some(GatePolicy::WarnIfItLasts(When::Always));
            }
        }
        _ => {}
    }
}

/// Returns the corosync networks that lose every path of the reporting nodes.
fn lost_corosync_links(scene: &Scene<'_>, lost: &BTreeSet<Element>) -> BTreeSet<LinkNumber> {
    let mut links = scene.health().knet_networks();
    for node in scene.nodes() {
        links.retain(|link| {
            lost.contains(&Element::Need(
                node.name().clone(),
                Purpose::Corosync(*link),
            ))
        });
    }
    links
}

/// Returns the numbers that tell two faults of one element apart.
fn extent(fault: &NetworkFault) -> Vec<u32> {
    match fault {
        NetworkFault::Switch(switch) => Vec::from_iter(u32::try_from(switch.ports.len())),
        NetworkFault::Vlans(vlans) => {
            let ids = vlans.lacked.iter().filter_map(|(_, vlan)| *vlan);
            VlanSet::from_iter(ids).bounds().collect()
        }
        NetworkFault::Mtu(mismatches) => {
            let mut sizes = Vec::new();
            for mismatch in mismatches {
                let mut more = mismatch.sizes();
                more.retain(|bytes| !sizes.contains(bytes));
                sizes.extend(more);
            }
            sizes
        }
        _ => Vec::new(),
    }
}

/// Returns how the fault counts for work on other nodes, where its name alone does not tell.
fn policy_elsewhere(fault: &NetworkFault, explained: &BTreeSet<Element>) -> Option<GatePolicy> {
    match fault {
        NetworkFault::Vlans(vlans) if matches!(vlans.evidence, VlanEvidence::Silent { .. }) => {
            Some(GatePolicy::WarnIfItLasts(When::TrafficMoves))
        }
        // The nodes' own traffic is hit.
        NetworkFault::Mtu(all) if all.iter().any(|mismatch| mismatch.segment().is_some()) => {
            Some(GatePolicy::Warn(When::Always))
        }
        // The nodes that remain would have to carry the guests and the quorum over those interfaces.
        NetworkFault::SharedMac(_) if explained.iter().any(is_node_or_storage) => {
            Some(GatePolicy::Block(When::Always))
        }
        _ => None,
    }
}

fn is_node_or_storage(element: &Element) -> bool {
    match element {
        Element::Need(_, purpose) => purpose.is_storage(),
        other => matches!(other, Element::Node(_)),
    }
}

//! What the findings of network faults say beyond the fault's own words.

use std::collections::BTreeSet;

use facts::name::LinkNumber;
use facts::name::list::listed;
use health::element::Element;
use health::element::purpose::Purpose;
use health::fault::{Kind, KnetTrouble, LinkFault, NetworkFault, Trouble};
use health::topology::Need;
use health::words::{self, VlanSet};
use health::world::place::{Extent, Plug};

use crate::finding::Finding;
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
                found.text.clauses.insert(0, words::lost_needs(&lost));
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
    for plug in suspect_plugs(scene, kind, &found.subject) {
        found.text = std::mem::take(&mut found.text).and(&words::plugged_into(&plug));

        // A port without a link has no LLDP, so a collector that restarts cannot learn this again.
        let (node, port) = plug.id;
        if let Some(past) = scene.cluster.port_past(&node, &port)
            && plug.switch_port.is_some()
        {
            found.recalls.insert((node, past.remembered_switch(&port)));
        }
    }

    match kind {
        Kind::Network(fault) => {
            found.values = extent(fault);
        }
        Kind::Path(fault) => {
            let vlans = VlanSet::from_iter(fault.place.ends.keys().filter_map(|end| end.vlan));
            found.values = vlans.bounds().collect();
            if let Trouble::Narrow(bytes) = fault.trouble {
                found.values.push(bytes);
            }
        }
        Kind::Knet(fault) => {
            if let KnetTrouble::Narrow { passes, allowed } = fault.trouble {
                found.values = vec![passes, allowed];
            }
        }
        _ => {}
    }
}

/// Returns the switch ports that the fix of a fault sends people to, unless its headline names them.
fn suspect_plugs(scene: &Scene<'_>, kind: &Kind, at: &Element) -> Vec<Plug> {
    let Element::Iface(node, interface) = at else {
        return Vec::new();
    };

    let interfaces = match kind {
        Kind::Link(LinkFault::Hung(_) | LinkFault::Unmonitored) => return Vec::new(),
        Kind::Link(kind) if !kind.ports().is_empty() => kind.ports(),
        Kind::Path(path) if names_switch_port(&path.place.extent) => return Vec::new(),
        Kind::Knet(knet) if names_switch_port(&knet.place.extent) => return Vec::new(),
        Kind::Link(_) | Kind::Path(_) | Kind::Knet(_) => vec![interface],
        _ => return Vec::new(),
    };
    interfaces
        .into_iter()
        .flat_map(|interface| scene.world().plugs_below(node, interface))
        .collect()
}

fn names_switch_port(extent: &Extent) -> bool {
    matches!(extent, Extent::Port(plug) if plug.switch_port.is_some())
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
            let ids = vlans.lacked.iter().map(|(_, vlan)| *vlan);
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

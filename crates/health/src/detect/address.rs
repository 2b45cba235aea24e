//! Another machine that uses a node's address, and a guest that uses that of a gateway or a server.
//!
//! The peers' neighbour entries for the address must alternate between the node and a foreign
//! hardware address. One change proves nothing: cards get replaced, and bonds fail over.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::name::hardware_address::HardwareAddress;
use facts::network::link::Link;
use facts::report::{Facts as _, Family};

use crate::cluster::Node;
use crate::element::Element;
use crate::fault::{Fault, Intruder, Kind, NetworkFault};
use crate::world::World;

/// How long a node's peers can report a hardware address that it has given up. A bridge can change
/// its address, and the old one must not pass for another machine (test
/// `mac_that_a_bridge_gave_up_is_foreign_only_if_it_keeps_answering`).
const FORMER_MAC_MS: u64 = 600_000;

/// The hardware addresses that answer for one IP address, and the nodes that saw them.
#[derive(Default)]
struct Claims<'a> {
    macs: BTreeSet<HardwareAddress>,
    witnesses: BTreeSet<&'a NodeName>,
}

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut claims: BTreeMap<IpAddr, Claims<'_>> = BTreeMap::new();
    for node in &world.nodes {
        let entries = node
            .routes()
            .into_iter()
            .flat_map(|routes| &routes.neighbours);
        for entry in entries.filter(|entry| !entry.rivals.is_empty()) {
            let claims = claims.entry(entry.address).or_default();
            claims.macs.extend(entry.rivals.iter().cloned());
            claims.witnesses.insert(node.name());
        }
    }

    for (address, Claims { macs, witnesses }) in claims {
        let (at, intruder) = if let Some((at, intruder)) = intruder(world, address, &macs) {
            (at, Some(intruder))
        } else if let Some(guest) = competing_guest(world, &macs) {
            (Element::Guest(guest), None)
        } else {
            continue;
        };

        let kind = Kind::Network(NetworkFault::SharedIp {
            address,
            macs,
            intruder,
        });
        faults.push(Fault::new(at, kind).seen_by(witnesses, Family::Routes));
    }
}

/// Finds another machine that answers for a node's address. Returns it with the node's interface.
fn intruder(
    world: &World<'_>,
    address: IpAddr,
    macs: &BTreeSet<HardwareAddress>,
) -> Option<(Element, Intruder)> {
    let nodes = &world.cluster.nodes;
    let mut owners = nodes
        .values()
        .filter_map(|node| Some((node, link_with_address(node, address)?)));
    let (node, home) = owners.next()?;
    let is_only_owner = owners.next().is_none();

    let mut foreign = Vec::from_iter(macs.iter().cloned());
    if is_only_owner {
        // A floating address moves between the nodes on purpose.
        foreign.retain(|mac| !nodes.values().any(|other| has_mac(other, mac)));
        // A bridge without a fixed hardware address borrows that of a port, also of a guest's port.
        let past = node.past.port(&home.name);
        foreign.retain(|mac| !past.had_mac(mac, FORMER_MAC_MS, world.now));
    } else {
        foreign.retain(|mac| !has_mac(node, mac));
    }
    // A card of a node must be among those that answer.
    if foreign.len() == macs.len() {
        return None;
    }

    let intruder = Intruder {
        guest: world.graph.guests_by_mac.get(foreign.first()?).copied(),
        is_node: !is_only_owner,
        macs: foreign,
    };
    Some((
        Element::Iface(node.name.clone(), home.name.clone()),
        intruder,
    ))
}

/// Finds one guest that competes with a machine outside the cluster. A server can answer from
/// several cards, and guests can share a floating address, so neither counts.
fn competing_guest(world: &World<'_>, macs: &BTreeSet<HardwareAddress>) -> Option<u32> {
    let mut guests = macs
        .iter()
        .filter_map(|mac| world.graph.guests_by_mac.get(mac));
    let guest = guests.next()?;
    (guests.next().is_none() && macs.len() > 1).then_some(*guest)
}

/// This reads the last report, because the conflict can have silenced the node's agent.
fn link_with_address(node: &Node, address: IpAddr) -> Option<&Link> {
    let mut links = node.seen.known_links().iter();
    links.find(|link| link.has_address(address))
}

fn has_mac(node: &Node, mac: &HardwareAddress) -> bool {
    let mut links = node.seen.known_links().iter();
    links.any(|link| link.mac.as_ref() == Some(mac))
}

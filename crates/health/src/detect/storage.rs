//! Finds storages that are inactive or unreachable, one fault for each storage.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use facts::network::active_tests::Delivery;
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::{Fault, Kind, StorageFault, StorageOutage};
use crate::world::World;
use crate::world::need::failed_neighbour;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    let mut by_storage: BTreeMap<&String, StorageFault> = BTreeMap::new();
    for node in &world.nodes {
        let inactive = node.storage().and_then(|storage| storage.inactive.as_ref());
        let mut ids = BTreeSet::from_iter(inactive.into_iter().flatten());

        // pvestatd can hang on a dead server, and then reports nothing at all.
        for need in world.graph.needs_of(node.name()) {
            if let Purpose::Storage(id) = &need.purpose
                && world.is_unanswered(node, need)
            {
                ids.insert(id);
            }
        }

        for id in ids {
            let need = world.graph.storage(node.name(), id);
            let neighbour = need.and_then(|need| failed_neighbour(node, need));

            let fault = by_storage.entry(id).or_default();
            fault.server = fault
                .server
                .or(need.and_then(|need| need.paths.first()?.destination));
            fault.unresolved = fault
                .unresolved
                .take()
                .or_else(|| unresolved_host(node, id));
            fault.is_server_up |= need.is_some_and(|need| {
                let answer = |path| world.graph.tested.server_answer(node.name(), need, path);
                need.paths
                    .iter()
                    .any(|path| answer(path) >= Some(Delivery::Lossy))
            });
            fault.outages.push(StorageOutage {
                node: node.name().clone(),
                is_unanswered: need.is_some_and(|need| world.is_unanswered(node, need)),
                silent_hop: neighbour.map(|entry| entry.interface.clone()),
                was_active: need.is_some_and(|need| !need.guests.is_empty()),
            });
        }
    }

    for (id, fault) in by_storage {
        let mut witnesses = Vec::new();
        for outage in &fault.outages {
            let family = if outage.is_unanswered {
                Family::Routes
            } else {
                Family::Storage
            };
            witnesses.push((outage.node.clone(), family));
            witnesses.push((outage.node.clone(), Family::Guests));
        }
        faults.push(Fault {
            witnesses,
            ..Fault::new(Element::Storage(id.clone()), Kind::Storage(fault))
        });
    }
}

/// Returns the name of a storage's server, if the node has looked it up in vain.
fn unresolved_host(node: &FreshNode<'_>, id: &str) -> Option<String> {
    let mut storages = node.storage()?.configured.iter().flatten();
    let host = storages.find(|storage| storage.id == id)?.hosts().next()?;
    let is_known = host.parse::<IpAddr>().is_ok() || node.routes()?.names.contains_key(host);
    (!is_known).then(|| host.to_owned())
}

//! The words for a storage that is down, and for replication.

use std::collections::BTreeSet;

use facts::name::list::listed;

use super::{Loss, Words, name_port};
use crate::world::World;

use crate::element::Element;
use crate::element::guest::Guest;
use crate::fault::{ReplicationFault, StorageFault};

pub(super) fn describe(world: &World<'_>, at: &Element, fault: &StorageFault) -> Words {
    let (Element::Storage(id), Some(first)) = (at, fault.outages.first()) else {
        return Words::default();
    };
    let nodes = listed(fault.outages.iter().map(|outage| &outage.node));
    let is_unanswered = fault.outages.iter().any(|outage| outage.is_unanswered);
    let users = world
        .nodes
        .iter()
        .filter(|node| world.graph.storage(node.name(), id).is_some());

    let (cause, step) = match (&fault.unresolved, fault.server) {
        (Some(host), _) => (
            format!("the name {host} of {at} does not resolve on {nodes}"),
            format!("Check the DNS server of {nodes}."),
        ),
        (_, Some(server)) if is_unanswered => {
            let step = match &first.silent_hop {
                _ if users.count() <= fault.outages.len() => {
                    format!("Check the power and the cable of server {server}.")
                }
                // The server works for the other nodes.
                Some(interface) => format!(
                    "Check the VLAN and the cable of {}.",
                    name_port(world, &first.node, interface)
                ),
                None => format!("Check the path from {nodes} to {server}."),
            };
            (format!("{at} at {server} does not answer {nodes}"), step)
        }
        (_, Some(server)) if fault.is_server_up => (
            format!("{server} answers, but does not serve {at} to {nodes}"),
            format!("Check the storage service on {server}."),
        ),
        _ => (
            format!("{at} is down on {nodes}"),
            format!("Look at the status of {at} on {}.", first.node),
        ),
    };

    let reading = match is_unanswered {
        true => format!("the server of storage {id} does not answer"),
        false => format!("{id} is inactive"),
    };
    Words::new(cause)
        .in_short(format!("{at} is down"))
        .seen(reading)
        .look(step)
}

pub(super) fn describe_replication(node: &Element, fault: &ReplicationFault) -> Words {
    let Some((_, oldest)) = fault.jobs.iter().min_by_key(|(_, job)| job.state.last_sync) else {
        return Words::default();
    };

    let guests = BTreeSet::from_iter(fault.jobs.iter().map(|(guest, _)| guest));
    let guests = Guest::name_some(&guests);
    let targets = listed(fault.targets());
    let trouble = match fault.keeps_failing() {
        true => "keeps failing",
        false => "has stalled",
    };
    let risk = match oldest.state.last_sync {
        Some(at) => format!(
            "a crash of {node} would lose the changes since {}",
            super::clock(at.as_millisecond())
        ),
        None => format!(
            "a crash of {node} would leave job {} without a replica",
            oldest.id
        ),
    };

    let mut words = Words::new(format!("replication of {guests} to {targets} {trouble}"))
        .harm(Loss::Redundancy, risk);
    if let Some(error) = &oldest.state.error {
        words = words.seen(format!("job {}: {error}", oldest.id));
    }

    let jobs = listed(fault.jobs.iter().map(|(_, job)| &job.id));
    words.seen(format!("replication jobs {jobs}")).look(format!(
        "Look at the log of replication job {} on {node}.",
        oldest.id
    ))
}

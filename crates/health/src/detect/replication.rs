//! Finds replication jobs that fail again and again, or no longer run.

use facts::proxmox::storage::ReplicationJob;
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::element::guest::Guest;
use crate::fault::{Fault, Kind, ReplicationFault};
use crate::world::World;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let (Some(storage), Some(guests)) = (node.storage(), node.guests()) else {
            continue;
        };

        let mut jobs = Vec::new();
        for job in storage.replication.iter().flatten() {
            if !job.keeps_failing() && !has_stalled(node, job) {
                continue;
            }

            // The state of a guest that has moved away is out of date.
            if let Some(guest) = guests.here.iter().find(|guest| Some(guest.id) == job.guest) {
                jobs.push((Guest::new(node.name(), guest), job.clone()));
            }
        }

        if !jobs.is_empty() {
            let kind = Kind::Replication(ReplicationFault { jobs });
            let fault = Fault::on_node(node.name(), kind, Family::Storage);
            faults.push(fault.seen_by([node.name()], Family::Guests));
        }
    }
}

/// Whether an enabled job is overdue. A run that hangs, or a dead scheduler, records no failure.
fn has_stalled(node: &FreshNode<'_>, job: &ReplicationJob) -> bool {
    job.is_enabled()
        && job
            .state
            .last_sync
            .is_some_and(|at| job.is_overdue(node.age_ms(at)))
}

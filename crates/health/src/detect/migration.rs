//! Finds guests whose migration keeps failing.

use facts::proxmox::guests::Guest as GuestReport;
use facts::proxmox::ha::{Ha, ServiceState};
use facts::proxmox::tasks::{FailedMigration, MAX_RETRY_PAUSE_MS, Tasks};
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::element::guest::Guest;
use crate::fault::{Fault, HaFault, Kind, MigrationFault};
use crate::world::World;
use crate::world::membership::is_quorate;

/// A person sees the error, and often tries once more.
const MIN_ATTEMPTS_BY_HAND: u32 = 3;
/// HA starts the next task within this time after the last.
const HA_ROUND_MS: i64 = 10_000;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let fault = failed_migrations(node).or_else(|| rejected_moves(node));
        faults.extend(fault.map(|fault| fault.seen_by([node.name()], Family::Guests)));
    }
}

fn failed_migrations(node: &FreshNode<'_>) -> Option<Fault> {
    let mut guests = Vec::new();
    for guest in &node.guests()?.here {
        if let Some(failed) = repeated_migration_failure(node, guest) {
            guests.push((Guest::new(node.name(), guest), failed.error.text.clone()));
        }
    }
    if guests.is_empty() {
        return None;
    }

    let kind = HaFault::Migration(MigrationFault::Fails {
        guests,
        is_shutting_down: node.is_shutting_down(),
    });
    Some(Fault::on_node(node.name(), Kind::Ha(kind), Family::Tasks))
}

/// Finds guests that HA is moving without any task. Proxmox VE rejects some migrations before it
/// starts one, such as that to a node without the guest's storage.
fn rejected_moves(node: &FreshNode<'_>) -> Option<Fault> {
    let (name, ha, tasks) = (node.name(), node.ha()?, node.tasks()?);
    if !is_quorate(node) || ha.lrm.get(name)?.is_old == Some(true) {
        return None;
    }

    let moving = moving_guests(node, ha);
    if moving.is_empty() || has_task_to_wait_for(node, tasks, &moving) {
        return None;
    }

    let kind = Kind::Ha(HaFault::Migration(MigrationFault::NotStarted(moving)));
    Some(Fault::on_node(name, kind, Family::Ha).seen_by([name], Family::Tasks))
}

/// Returns the guests that HA wants to move away from the node.
fn moving_guests(node: &FreshNode<'_>, ha: &Ha) -> Vec<Guest> {
    let mut moving = Vec::new();
    for (id, service) in ha.services() {
        let is_moving = matches!(
            service.state,
            Some(ServiceState::Migrate | ServiceState::Relocate)
        );
        if is_moving
            && service.node.as_ref() == Some(node.name())
            && let Some(guest) = node.known_guests().find(|guest| guest.service_id() == *id)
        {
            moving.push(Guest::new(node.name(), guest));
        }
    }
    moving
}

/// Whether any migration, or a task of a moving guest, runs or has just ended. HA moves a few guests
/// at a time, and the others wait for those.
fn has_task_to_wait_for(node: &FreshNode<'_>, tasks: &Tasks, moving: &[Guest]) -> bool {
    let mut current = Vec::from_iter(node.running_tasks());
    for past in &tasks.ended {
        if past.ended.is_some_and(|at| node.age_ms(at) < HA_ROUND_MS) {
            current.push(&past.task);
        }
    }

    current.iter().any(|task| {
        let is_own = moving.iter().any(|guest| Some(guest.id) == task.guest());
        task.migrated_guest().is_some() || (is_own && task.kind.is_harmed_by_reboot())
    })
}

/// Returns the guest's failed migration if it is still being retried, by HA or repeatedly by hand.
fn repeated_migration_failure<'a>(
    node: &'a FreshNode<'_>,
    guest: &GuestReport,
) -> Option<&'a FailedMigration> {
    let failed = node.tasks()?.failed_migrations.get(&guest.id)?;
    if failed.attempts < MIN_ATTEMPTS_BY_HAND && !is_ha_guest(node, guest) {
        return None;
    }

    // One attempt can take long, and is no good news until it ends.
    let is_retrying = node
        .running_tasks()
        .any(|task| task.migrated_guest() == Some(guest.id) && task.is_retry_after(failed.ended));
    let is_recent = node.age_ms(failed.ended).saturating_abs() <= MAX_RETRY_PAUSE_MS;
    (is_retrying || is_recent).then_some(failed)
}

fn is_ha_guest(node: &FreshNode<'_>, guest: &GuestReport) -> bool {
    let service = guest.service_id();
    node.ha().is_some_and(|ha| ha.service(&service).is_some())
}

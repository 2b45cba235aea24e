//! Finds the guests that a boot should have started, and that are still down. HA has faults of its own.

use facts::proxmox::tasks::Start;
use facts::report::{Facts as _, Family};
use facts::system::power::PowerState;

use crate::cluster::{FreshNode, RememberedValue};
use crate::element::guest::Guest;
use crate::fault::{Fault, Kind, StartFault};
use crate::topology::autostart::starts_at_boot;
use crate::world::World;

/// A boot that is still starting guests after this time is stuck, for example in a hook script.
const LONGEST_START_MS: i64 = 1_800_000;
/// After this time without a guest, somebody has probably given it up.
const MISSED_FOR_MS: i64 = 86_400_000;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    for node in &world.nodes {
        let (Some(tasks), Some(power)) = (node.tasks(), node.power()) else {
            continue;
        };
        let uptime_ms = power.booted_at.map_or(0, |at| node.age_ms(at));
        let has_tried_all = (power.state == PowerState::Running && !tasks.is_starting_guests())
            || (power.state == PowerState::Booting && uptime_ms > LONGEST_START_MS);

        let mut guests = Vec::new();
        for guest in node
            .known_guests()
            .filter(|guest| guest.running == Some(false))
        {
            // A collector that did not see the boot cannot know what ran before it.
            let is_down = match (
                tasks.starts.get(&guest.id),
                node.node.past.awaited.contains(guest.id),
            ) {
                (Some(Start::Settled), _) | (_, Some(false)) | (None, None) => false,
                (Some(Start::Failed(_)), _) => true,
                (None, Some(true)) => has_tried_all,
            };
            if is_down && starts_at_boot(node, guest) {
                let error = tasks.start_error(guest.id).map(str::to_owned);
                guests.push((Guest::new(node.name(), guest), error));
            }
        }

        if !guests.is_empty() {
            let is_recent = uptime_ms < MISSED_FOR_MS;
            faults.push(fault(node, StartFault { guests, is_recent }));
        }
    }
}

fn fault(node: &FreshNode<'_>, start: StartFault) -> Fault {
    let name = node.name();
    let mut remembered = Vec::new();
    for (guest, _) in &start.guests {
        remembered.push((name.clone(), RememberedValue::Awaited { guest: guest.id }));
    }

    let fault =
        Fault::on_node(name, Kind::Start(start), Family::Tasks).seen_by([name], Family::Guests);
    Fault {
        remembered,
        ..fault
    }
}

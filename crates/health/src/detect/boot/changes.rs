//! Finds the changes since a node's last boot that nothing has tested.

use facts::report::{Facts as _, Family};
use facts::system::boot::Initrd;

use crate::cluster::FreshNode;
use crate::fault::{BootChange, BootFault, Fault, Kind};
use crate::world::World;

pub(super) fn fault(world: &World<'_>, node: &FreshNode<'_>) -> Option<Fault> {
    let since_boot = node.boot()?.since_boot.as_ref()?;
    let mut changes = Vec::from_iter(
        since_boot
            .arguments
            .iter()
            .cloned()
            .map(BootChange::Argument),
    );
    changes.extend(since_boot.files.iter().cloned().map(BootChange::File));
    if since_boot.initrd == Initrd::Untested {
        changes.push(BootChange::Initrd);
    }

    // Debian's ifupdown2 builds no bond at all if one of its cards is missing (machine `bond-card-gone`).
    let planned = &world.graph.node(node.name()).change;
    for (owner, name) in planned.iter().flat_map(|it| it.missing_ports.clone()) {
        let has_booted_without = (since_boot.cards.as_ref())
            .is_some_and(|cards| cards.iter().all(|card| card.as_str() != name));
        if !has_booted_without {
            changes.push(BootChange::Card { owner, name });
        }
    }

    if changes.is_empty() {
        return None;
    }
    let kind = Kind::Boot(BootFault::Changed(changes));
    Some(Fault::on_node(node.name(), kind, Family::Boot))
}

//! The guests that must run again after a maintenance, and the storages that they need.

use crate::scene::Scene;
use facts::proxmox::storage::StorageConfig;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::topology::autostart::{is_kept_running, starts_by_itself};
use health::topology::storages;

/// Whether a guest of this node is expected to run again after a reboot.
pub(super) fn is_expected_back(node: &FreshNode<'_>, id: u32) -> bool {
    node.known_guests()
        .any(|guest| guest.id == id && starts_by_itself(node, guest))
}

/// Whether a storage that the node had is still meant for it, and used by a guest on any node. It is
/// if that cannot be told. Guests move here during a rollout, and an update that breaks a storage here
/// would break it on their nodes too.
pub(super) fn is_storage_wanted(scene: &Scene<'_>, node: &FreshNode<'_>, id: &str) -> bool {
    if node.guests().is_none() {
        return true;
    }

    let is_for_node = |storage: &StorageConfig| storage.id == id && storage.is_for(node.name());
    let configured = node.storage().and_then(|all| all.configured.as_ref());
    if configured.is_some_and(|all| !all.iter().any(is_for_node)) {
        return false;
    }

    scene.nodes().any(|other| {
        other.known_guests().any(|guest| {
            (guest.running == Some(true) || starts_by_itself(&other, guest))
                && storages(guest).any(|own| own == id)
        })
    })
}

/// Whether a guest that ran on the node, and that no node reports as running, should run now.
pub(super) fn should_be_running(scene: &Scene<'_>, home: &FreshNode<'_>, id: u32) -> bool {
    if home.guests().is_none() {
        return true;
    }

    let mut services = ["vm", "ct"].into_iter();
    match services.find_map(|kind| home.ha()?.service(&format!("{kind}:{id}"))) {
        Some(service) => {
            // Only HA can tell about a guest on a node whose agent is silent.
            let is_unseen = service
                .node
                .as_ref()
                .is_some_and(|host| scene.node(host).is_none());
            is_kept_running(service) && !(is_unseen && service.running == Some(true))
        }
        // A guest that was removed or moved away by hand is no longer expected.
        None => home.known_guests().any(|guest| {
            guest.id == id && guest.config.as_ref().is_none_or(|config| config.onboot)
        }),
    }
}

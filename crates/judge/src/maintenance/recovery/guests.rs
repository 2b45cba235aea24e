//! The guests that must run again after a maintenance, and the storages that they need.

use std::collections::BTreeSet;

use crate::scene::Scene;
use facts::name::NodeName;
use facts::proxmox::ha::HaService;
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::topology::autostart::{is_kept_running, starts_by_itself};
use health::topology::storages;

fn ha_service<'a>(node: &'a FreshNode<'_>, id: &str) -> Option<&'a HaService> {
    node.ha()?.service(id)
}

/// Whether a guest of this node is expected to run again after a reboot.
pub(super) fn is_expected_back(node: &FreshNode<'_>, id: u32) -> bool {
    node.known_guests()
        .any(|guest| guest.id == id && starts_by_itself(node, guest))
}

/// Returns the node's storages that a guest on any node uses. Guests move here during a rollout, and
/// an update that breaks a storage here would break it on their nodes too.
fn wanted_storages(scene: &Scene<'_>, node: &FreshNode<'_>) -> BTreeSet<String> {
    let mut wanted: BTreeSet<String> = BTreeSet::new();
    for other in scene.nodes() {
        for guest in other.known_guests() {
            if guest.running == Some(true) || starts_by_itself(&other, guest) {
                wanted.extend(storages(guest).map(str::to_owned));
            }
        }
    }

    if let Some(configured) = node
        .storage()
        .and_then(|storage| storage.configured.as_ref())
    {
        wanted.retain(|id| {
            let mut all = configured.iter();
            all.any(|storage| storage.id == *id && storage.is_for(node.name()))
        });
    }
    wanted
}

/// Whether a storage that the node had is still needed there. It is if that cannot be told.
pub(super) fn is_storage_wanted(scene: &Scene<'_>, name: &NodeName, id: &str) -> bool {
    let node = scene.node(name).filter(|node| node.guests().is_some());
    node.is_none_or(|node| wanted_storages(scene, &node).contains(id))
}

/// Whether a guest that ran on the node, and that no node reports as running, should run now.
pub(super) fn should_be_running(scene: &Scene<'_>, name: &NodeName, id: u32) -> bool {
    let Some(home) = scene.node(name).filter(|node| node.guests().is_some()) else {
        return true;
    };

    let mut services = ["vm", "ct"].into_iter();
    match services.find_map(|kind| ha_service(&home, &format!("{kind}:{id}"))) {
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

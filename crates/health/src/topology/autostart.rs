//! Which guests are meant to run after a boot.

use facts::proxmox::guests::Guest;
use facts::proxmox::ha::{HaService, ServiceState};
use facts::proxmox::ha_config::RequestedState;
use facts::report::Facts;

/// Whether HA keeps the service running. One that it has given up on is an element of its own.
pub fn is_kept_running(service: &HaService) -> bool {
    use ServiceState::{Error, RequestStop, Stopped};
    !matches!(service.state, Some(Stopped | RequestStop | Error))
}

/// Whether HA or the boot starts the guest.
pub fn starts_by_itself(node: &impl Facts, guest: &Guest) -> bool {
    let service = node.ha().and_then(|ha| ha.service(&guest.service_id()));
    service.map_or_else(|| starts_at_boot(node, guest), is_kept_running)
}

/// Whether the boot itself starts the guest. HA guests ignore `onboot`.
pub fn starts_at_boot(node: &impl Facts, guest: &Guest) -> bool {
    let config = guest.config.as_ref();
    if !config.is_some_and(|config| config.onboot && !config.template) {
        return false;
    }

    let id = guest.service_id();
    node.ha().is_none_or(|ha| {
        let mut resources = ha.config.resources.iter().flatten();
        ha.service(&id).is_none()
            && !resources.any(|resource| {
                resource.id == id && resource.state != Some(RequestedState::Ignored)
            })
    })
}

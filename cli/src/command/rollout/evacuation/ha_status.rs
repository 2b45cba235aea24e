//! The progress of HA's moves. `ha-manager` only queues a request, so its exit code says nothing.

use std::collections::BTreeMap;

use facts::name::NodeName;
use facts::proxmox::ha::{HaNodeState, ServiceState};
use serde::Deserialize;

use super::GuestId;

pub(super) const PATH: &str = "/etc/pve/ha/manager_status";

/// HA's status, with the requests and ids that agents do not report.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct HaStatus {
    /// Changes with each round of the master.
    pub(super) timestamp: i64,
    node_status: BTreeMap<NodeName, HaNodeState>,
    node_request: BTreeMap<NodeName, NodeRequest>,
    service_status: BTreeMap<String, Service>,
}

#[derive(Deserialize)]
struct NodeRequest {
    maintenance: Option<u8>,
}

#[derive(Deserialize)]
struct Service {
    node: NodeName,
    state: ServiceState,
    running: Option<u8>,
    /// Changes with each change of the state.
    uid: Option<String>,
}

impl Service {
    fn is_moving(&self) -> bool {
        matches!(self.state, ServiceState::Migrate | ServiceState::Relocate)
    }
}

impl HaStatus {
    pub(super) fn has_services(&self) -> bool {
        !self.service_status.is_empty()
    }

    pub(super) fn manages(&self, guest: GuestId) -> bool {
        self.service_status.contains_key(&guest.to_string())
    }

    pub(super) fn is_moving(&self) -> bool {
        self.service_status.values().any(Service::is_moving)
    }

    /// Whether the node is in maintenance mode, or is about to enter it.
    pub(super) fn wants_maintenance(&self, node: &NodeName) -> bool {
        let request = self.node_request.get(node);
        request.is_some_and(|request| request.maintenance == Some(1))
            || self.node_status.get(node) == Some(&HaNodeState::Maintenance)
    }

    pub(super) fn is_online(&self, node: &NodeName) -> bool {
        self.node_status.get(node) == Some(&HaNodeState::Online) && !self.wants_maintenance(node)
    }

    /// Whether the node is in maintenance mode, and all guests that HA would move have left.
    pub(super) fn is_drained(&self, node: &NodeName) -> bool {
        self.node_status.get(node) == Some(&HaNodeState::Maintenance)
            && self.active_guests(node).is_empty()
    }

    /// Returns the HA guests on the node that are neither stopped nor in the error state.
    pub(super) fn active_guests(&self, node: &NodeName) -> Vec<GuestId> {
        let mut guests = Vec::new();
        for (id, service) in &self.service_status {
            let is_idle = matches!(service.state, ServiceState::Stopped | ServiceState::Error);
            if service.node == *node && !is_idle {
                guests.extend(GuestId::parse(id));
            }
        }
        guests
    }

    /// Returns the guest's node, if HA has seen it run there or keeps it stopped.
    pub(super) fn settled_node_of(&self, guest: GuestId) -> Option<&NodeName> {
        let service = self.service_status.get(&guest.to_string())?;
        let is_running = service.state == ServiceState::Started && service.running == Some(1);
        (is_running || service.state == ServiceState::Stopped).then_some(&service.node)
    }

    /// Returns a service whose move has ended on its old node. For a node in maintenance mode HA
    /// tries again within the same round, so only the id shows the failure.
    pub(super) fn failed_move_since(&self, earlier: &Self) -> Option<(String, NodeName)> {
        for (id, service) in &self.service_status {
            if let Some(before) = earlier.service_status.get(id)
                && before.is_moving()
                && before.node == service.node
                && before.uid != service.uid
            {
                return Some((id.clone(), service.node.clone()));
            }
        }
        None
    }
}

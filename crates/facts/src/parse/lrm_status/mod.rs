//! Parses the JSON status of the HA daemons under `/etc/pve`: each node's `lrm_status`
//! (pve-ha-manager 5.2.8, PVE/HA/LRM.pm) and the cluster's `ha/manager_status` (PVE/HA/Manager.pm,
//! PVE/HA/NodeStatus.pm).
//!
//! A malformed service or node does not affect the others. A service is never dropped, because that
//! would make its node look idle.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::name::NodeName;
use crate::proxmox::ha::{
    Disarm, FencingState, HaNodeState, HaService, LrmMode, LrmState, LrmStatus, ManagerStatus,
    ServiceState,
};
use crate::text::{Parsed, Unreadable};

use crate::parse::json::{Fields, read_object};

/// Parses one node's `lrm_status`. Fails if the object has none of the expected keys.
pub fn parse(text: &str) -> Result<Parsed<LrmStatus>, Unreadable> {
    read_object(text, &["mode", "state", "timestamp"], read_lrm_status)
}

/// Parses `manager_status`. Fails if the object has none of the expected keys.
pub fn parse_manager_status(text: &str) -> Result<Parsed<ManagerStatus>, Unreadable> {
    let keys = ["master_node", "timestamp", "node_status", "service_status"];
    read_object(text, &keys, read_manager_status)
}

fn read_lrm_status(mut fields: Fields<'_>) -> LrmStatus {
    LrmStatus {
        mode: fields.text("mode").map(LrmMode::from),
        state: fields.text("state").map(LrmState::from),
        timestamp: fields.timestamp("timestamp"),
        is_old: None,
    }
}

fn read_manager_status(mut fields: Fields<'_>) -> ManagerStatus {
    let services = fields.members("service_status");
    ManagerStatus {
        master_node: fields.node("master_node"),
        timestamp: fields.timestamp("timestamp"),
        is_old: None,
        node_status: read_node_states(&mut fields),
        service_status: services.map(|services| read_services(&mut fields, services)),
        disarm: read_disarm(&mut fields),
    }
}

fn read_node_states(fields: &mut Fields<'_>) -> BTreeMap<NodeName, HaNodeState> {
    let mut nodes = BTreeMap::new();
    for (name, value) in fields.members("node_status").unwrap_or_default() {
        let Some(node) = fields.node_key(&name, &value) else {
            continue;
        };
        match value.as_str() {
            Some(state) => {
                nodes.insert(node, HaNodeState::from_word(state));
            }
            None => fields.report_invalid(&name, &value, "it is not a node's state"),
        }
    }
    nodes
}

fn read_services(
    fields: &mut Fields<'_>,
    services: Map<String, Value>,
) -> BTreeMap<String, HaService> {
    let mut read = BTreeMap::new();
    for (id, value) in services {
        let service = fields
            .inside(&id, value)
            .map(read_service)
            .unwrap_or_default();
        read.insert(id, service);
    }
    read
}

fn read_service(mut fields: Fields<'_>) -> HaService {
    HaService {
        node: fields.node("node"),
        state: fields.text("state").map(ServiceState::from),
        running: fields.yes_or_no("running"),
        target: fields.node("target"),
        maintenance_node: fields.node("maintenance_node"),
    }
}

fn read_disarm(fields: &mut Fields<'_>) -> Option<Disarm> {
    let value = fields.take("disarm")?;
    let mut fields = fields.inside("disarm", value)?;
    Some(Disarm {
        mode: fields.text("mode"),
        state: fields.text("state").map(FencingState::from),
    })
}

//! The backups and migrations that share a port with a corosync link.

use facts::name::{IfaceName, LinkNumber, NodeName};
use facts::proxmox::tasks::{RunningTask, TaskKind};
use facts::report::Facts as _;

use super::{World, port};
use crate::element::purpose::Purpose;
use crate::topology::PortId;
use crate::topology::{GraphNode, Need};

/// A running task whose data passes a port of corosync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    pub task: RunningTask,
    /// The node that runs the task. A migration also loads the port of its target.
    pub source: NodeName,
    pub port: PortId,
    /// Whether the byte counters show that the port is full.
    pub fills_port: bool,
}

/// Returns the running backups and migrations that share a port with this corosync link of a node.
pub fn on_link(world: &World<'_>, name: &NodeName, link: LinkNumber) -> Option<Vec<Transfer>> {
    let (node, traced) = (world.node(name)?, world.graph.nodes.get(name)?);
    let corosync = traced.need(&Purpose::Corosync(link))?;

    let mut transfers = Vec::new();
    for source in &world.nodes {
        for task in source.tasks().into_iter().flat_map(|tasks| &tasks.running) {
            let Some(need) = need_used_by_task(task, source.name(), node.name(), traced) else {
                continue;
            };

            for port in active_ports(need) {
                if active_ports(corosync).any(|own| own == port) {
                    transfers.push(Transfer {
                        task: task.clone(),
                        source: source.name().clone(),
                        port: (node.name().clone(), port.clone()),
                        fills_port: port::is_congested(node, port),
                    });
                }
            }
        }
    }
    Some(transfers)
}

/// Returns the need of the node `name` that carries the data of a task on `source`.
fn need_used_by_task<'a>(
    task: &RunningTask,
    source: &NodeName,
    name: &NodeName,
    traced: &'a GraphNode,
) -> Option<&'a Need> {
    if task.alive == Some(false) {
        return None;
    }

    match task.task.kind {
        TaskKind::Backup if source == name => traced.need(&Purpose::Storage(task.storage.clone()?)),
        TaskKind::MigrateVm | TaskKind::MigrateContainer
            if source == name || task.to.as_ref() == Some(name) =>
        {
            traced
                .need(&Purpose::Migration)
                .or_else(|| traced.need(&Purpose::Management))
        }
        _ => None,
    }
}

fn active_ports(need: &Need) -> impl Iterator<Item = &IfaceName> {
    let ports = need.ports();
    ports.filter(|port| !port.is_standby).map(|port| &port.name)
}

//! Finds nodes whose processes have waited for CPU, memory or I/O for minutes.
//!
//! Pressure alone proves little: one container at its limit, or one copy, raises it on an idle node.
//! So the load or the free memory must agree.

use facts::proxmox::tasks::TaskKind;
use facts::report::{Facts as _, Family};

use crate::cluster::FreshNode;
use crate::fault::{Fault, HostFault, Shortage};
use crate::world::World;

/// The load per CPU thread from which processes queue for the whole node's CPUs. This limit and the
/// next two are judgements.
const LOAD_PER_THREAD: f64 = 2.0;
/// Processes that wait for a disk count as load. This many are a queue, unless a large node has
/// that load with half of its CPUs idle (test `ordinary_load_of_a_large_node_is_no_queue`).
const IO_QUEUE: f64 = 8.0;
/// Memory is short if less than one part in this many is available.
const MEMORY_PARTS: u64 = 10;

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    // A backup on any node can saturate a shared storage.
    let mut tasks = world.nodes.iter().flat_map(FreshNode::running_tasks);
    let is_backup_running = tasks.any(|task| task.kind == TaskKind::Backup);

    for node in &world.nodes {
        if let Some(shortage) = shortage(world, node, is_backup_running) {
            let kind = HostFault::Overloaded(shortage);
            faults.push(Fault::of_host(node.name(), kind, Family::Host));
        }
    }
}

/// Returns the node's lack of memory, CPU or I/O, if any. Slow I/O does not count during a
/// backup.
fn shortage(world: &World<'_>, node: &FreshNode<'_>, is_backup_running: bool) -> Option<Shortage> {
    let (host, thresholds) = (node.host()?, world.thresholds);
    let (pressure, load) = (host.pressure.as_ref()?, host.load.over_5_min);

    let memory = host.memory.as_ref();
    let lacks_memory = pressure.memory_percent >= f64::from(thresholds.memory_pressure_percent)
        && memory.is_some_and(|memory| memory.available_bytes < memory.total_bytes / MEMORY_PARTS);
    if lacks_memory {
        return Some(Shortage {
            resource: "memory",
            waiting_percent: rounded(pressure.memory_percent),
            load: None,
        });
    }

    let threads = f64::from(host.cpu_threads?);
    let lacks_cpu = pressure.cpu_percent >= f64::from(thresholds.cpu_pressure_percent)
        && load >= threads * LOAD_PER_THREAD;
    let lacks_io = pressure.io_percent >= f64::from(thresholds.io_pressure_percent)
        && load >= IO_QUEUE.max(threads / 2.0);

    let (resource, percent) = if lacks_cpu {
        ("a CPU", pressure.cpu_percent)
    } else if lacks_io && !is_backup_running {
        ("I/O", pressure.io_percent)
    } else {
        return None;
    };
    Some(Shortage {
        resource,
        waiting_percent: rounded(percent),
        load: Some((rounded(load), host.cpu_threads?)),
    })
}

fn rounded(value: f64) -> u32 {
    value.round_ties_even() as u32
}

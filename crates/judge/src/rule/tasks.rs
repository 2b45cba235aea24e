//! The Proxmox VE tasks of a node.

use facts::report::Facts as _;
use facts::tasks::Task;
use health::cluster::FreshNode;

/// Returns the tasks that are listed as running, except those whose process is known to be dead.
pub(super) fn running_tasks<'a>(node: &'a FreshNode<'_>) -> impl Iterator<Item = &'a Task> {
    node.tasks()
        .into_iter()
        .flat_map(|tasks| &tasks.running)
        .filter(|running| running.alive != Some(false))
        .map(|running| &running.task)
}

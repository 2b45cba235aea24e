//! Describes the Proxmox VE tasks that started or ended between two readings.

use crate::change::Change;
use crate::change::pair::{ItemChange, pair_by_key};
use crate::proxmox::tasks::{Task, TaskOutcome, Tasks};
use crate::report::Family;
use crate::text::counted;

pub(super) fn changes(before: &Tasks, after: &Tasks) -> Vec<Change> {
    let mut changes = Vec::new();
    for pair in pair_by_key(&before.running, &after.running, |running| {
        (running.task.pid, running.task.pid_start)
    }) {
        match pair {
            ItemChange::Came(running) => changes.push(task_change(&running.task, "began")),
            ItemChange::Went(running) => {
                changes.push(task_change(
                    &running.task,
                    &outcome_clause(&running.task, after),
                ));
            }
            ItemChange::Stayed(was, is) if was.alive != is.alive && is.alive == Some(false) => {
                changes.push(task_change(&is.task, "has no process any more"));
            }
            ItemChange::Stayed(..) => {}
        }
    }
    changes
}

/// Creates a change whose sentence names the task and ends with `what`, such as `began`.
fn task_change(task: &Task, what: &str) -> Change {
    let subject = match &task.id {
        Some(id) => format!("{} {id}", task.kind),
        None => task.kind.to_string(),
    };
    let sentence = format!("{subject} on {} by {} {what}", task.node, task.user);
    Change::new(Family::Tasks, subject, sentence)
}

/// Returns the phrase for a task that no longer runs, from its outcome in the newer task list.
fn outcome_clause(task: &Task, after: &Tasks) -> String {
    let ended = after.ended.iter().find(|ended| ended.task == *task);
    match ended.and_then(|ended| ended.outcome.as_ref()) {
        Some(TaskOutcome::Ok) => "ended well".to_owned(),
        Some(TaskOutcome::Warnings(count)) => {
            format!("ended with {}", counted(*count as usize, "warning"))
        }
        Some(TaskOutcome::Failed(why)) => format!("failed: {why}"),
        None => "ended".to_owned(),
    }
}

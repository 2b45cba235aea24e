//! Describes the Proxmox VE tasks that started or ended between two readings.

use crate::change::Change;
use crate::change::pair::{ItemChange, pairs};
use crate::report::Family;
use crate::tasks::{Task, TaskOutcome, Tasks};
use crate::text::counted;

pub(super) fn changes(before: &Tasks, after: &Tasks) -> Vec<Change> {
    let mut changes = Vec::new();
    for pair in pairs(&before.running, &after.running, |running| {
        (running.task.pid, running.task.pid_start)
    }) {
        match pair {
            ItemChange::Came(running) => changes.push(change(&running.task, "began")),
            ItemChange::Went(running) => {
                changes.push(change(&running.task, &how_it_ended(&running.task, after)));
            }
            ItemChange::Stayed(was, is) if was.alive != is.alive && is.alive == Some(false) => {
                changes.push(change(&is.task, "has no process any more"));
            }
            ItemChange::Stayed(..) => {}
        }
    }
    changes
}

fn change(task: &Task, what: &str) -> Change {
    let subject = match &task.id {
        Some(id) => format!("{} {id}", task.kind),
        None => task.kind.to_string(),
    };
    let sentence = format!("{subject} on {} by {} {what}", task.node, task.user);
    Change::new(Family::Tasks, subject, sentence)
}

fn how_it_ended(task: &Task, after: &Tasks) -> String {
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

//! Checks for work that a reboot would interrupt: migrations, backups and locked guests.

use super::case::Case;
use super::verdict::Reason;
use super::words::OnGuests;
use crate::request::answer::Answer;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::proxmox::guests::GuestLock;
use facts::proxmox::tasks::RunningTask;
use facts::report::{Facts as _, Family};
use health::cluster::FreshNode;
use health::element::Element;

/// Proof that no task or lock is in the way.
#[derive(Debug)]
pub(super) struct NothingRuns(());

pub(super) fn evaluate(case: &Case<'_>, reasons: &mut Vec<Reason>) -> Option<NothingRuns> {
    let before = reasons.len();
    for node in case.targets() {
        check_running_tasks(case, node, reasons);
        check_locked_guests(case, node, reasons);
    }
    let is_clear = reasons.len() == before;
    check_incoming_migrations(case, reasons);
    is_clear.then_some(NothingRuns(()))
}

/// Whether a reboot would interrupt this task. A killed task stays listed as running, and only its
/// process shows that it is dead. If the process cannot be checked, the task counts as running.
fn is_interrupted_by_reboot(task: &&RunningTask) -> bool {
    task.alive != Some(false) && task.task.kind.is_harmed_by_reboot()
}

fn check_running_tasks(case: &Case<'_>, node: &FreshNode<'_>, reasons: &mut Vec<Reason>) {
    let name = node.name();
    let tasks = node.tasks().into_iter().flat_map(|tasks| &tasks.running);
    for task in tasks.filter(is_interrupted_by_reboot) {
        let (kind, task) = (ReasonKind::TaskRuns, &task.task);
        let seen = case.evidence(
            node,
            Family::Tasks,
            format!("{} (pid {})", task.kind, task.pid),
        );
        let reason = Reason::blocker(kind, name, OnGuests::TaskRuns(name, task));
        reasons.push(reason.sharing(kind).seen(seen));
    }
}

fn check_locked_guests(case: &Case<'_>, node: &FreshNode<'_>, reasons: &mut Vec<Reason>) {
    let name = node.name();
    for guest in node.known_guests() {
        let Some(lock) = guest
            .config
            .as_ref()
            .and_then(|config| config.lock.as_ref())
        else {
            continue;
        };
        // A shutdown skips a hibernated VM, and a start resumes it despite the lock (`vm_start` in
        // PVE/QemuServer.pm, qemu-server 9.2.26).
        if *lock == GuestLock::Suspended && guest.running == Some(false) {
            continue;
        }

        let words = OnGuests::Locked(name, guest.id, lock);
        let reason = Reason::blocker(ReasonKind::GuestHeld, Element::Guest(guest.id), words);
        let seen = case.evidence(node, Family::Guests, format!("lock: {lock}"));
        reasons.push(reason.sharing(ReasonKind::TaskRuns).seen(seen));
    }
}

/// Finds migrations to a target. A migration is a task on the source node, and matters only if its
/// destination is a target or unknown.
fn check_incoming_migrations(case: &Case<'_>, reasons: &mut Vec<Reason>) {
    for node in case.others() {
        let tasks = node.tasks().into_iter().flat_map(|tasks| &tasks.running);
        let migrations = tasks
            .filter(is_interrupted_by_reboot)
            .filter(|task| task.task.kind.is_migration());
        reasons.extend(migrations.filter_map(|task| incoming_migration_reason(case, node, task)));
    }
}

/// Blocks for a migration to a target, and warns of one whose destination is unknown.
fn incoming_migration_reason(
    case: &Case<'_>,
    node: &FreshNode<'_>,
    task: &RunningTask,
) -> Option<Reason> {
    let to = task.to.as_ref().or_else(|| ha_migration_target(node, task));
    let answer = match to {
        Some(to) if !case.is_target(to) => return None,
        Some(_) => Answer::NoGo,
        None => Answer::Warn,
    };

    let words = OnGuests::Migration(node.name(), to);
    let reason = Reason::new(answer, ReasonKind::TaskElsewhere, node.name(), words);
    let seen = case.evidence(node, Family::Tasks, task.task.kind.to_string());
    Some(reason.sharing(ReasonKind::TaskRuns).seen(seen))
}

/// The node to which HA moves this task's guest.
fn ha_migration_target<'a>(node: &'a FreshNode<'_>, task: &RunningTask) -> Option<&'a NodeName> {
    let guest = task.task.guest()?;
    for (id, service) in node.ha()?.services() {
        if let Some((_, number)) = id.split_once(':')
            && number.parse::<u32>() == Ok(guest)
        {
            return service.target.as_ref();
        }
    }
    None
}

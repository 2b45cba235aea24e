//! Checks for work that a reboot would interrupt: migrations, backups and locked guests.

use super::case::Case;
use super::verdict::Reason;
use crate::finding::text::Text;
use crate::request::kind::ReasonKind;
use facts::name::NodeName;
use facts::proxmox::guests::GuestLock;
use facts::proxmox::tasks::RunningTask;
use facts::report::{Facts as _, Family};
use facts::shell;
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
        let about = task.task.id.as_ref();
        let about = about.map_or_else(String::new, |id| format!(" of {id}"));
        let text = Text::new(
            format!("a task runs on {name}"),
            format!("{}{about}, since {}", task.task.kind, task.task.started),
        );
        let seen = case.evidence(
            node,
            Family::Tasks,
            format!("{} (pid {})", task.task.kind, task.task.pid),
        );
        reasons.push(
            Reason::blocker(ReasonKind::TaskRuns, Element::Node(name.clone()), text)
                .seen(seen)
                .remedy("Wait until it has ended: the task log of the web interface shows how far it is."),
        );
    }
}

fn check_locked_guests(case: &Case<'_>, node: &FreshNode<'_>, reasons: &mut Vec<Reason>) {
    let name = node.name();
    for guest in node.guests().into_iter().flat_map(|guests| &guests.here) {
        let Some(lock) = guest
            .config
            .as_ref()
            .and_then(|config| config.lock.as_ref())
        else {
            continue;
        };
        // A shutdown skips a hibernated VM, and a start resumes it despite the lock.
        if *lock == GuestLock::Suspended && guest.running == Some(false) {
            continue;
        }

        let id = guest.id;
        let text = format!("guest {id} on {name} is locked ({lock})");
        reasons.push(
            Reason::blocker(ReasonKind::GuestHeld, Element::Guest(id), text)
                .seen(case.evidence(node, Family::Guests, format!("lock: {lock}")))
                .remedy(format!(
                    "Wait until it is done. If nothing runs any more, `{}` (`{}`) unlocks it.",
                    shell!("qm unlock {}", id),
                    shell!("pct unlock {}", id)
                )),
        );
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
    let name = node.name();
    let about = match &task.task.id {
        Some(id) => format!("guest {id}"),
        None => "a guest".to_owned(),
    };
    let subject = Element::Node(name.clone());
    let reason = match task.to.as_ref().or_else(|| ha_migration_target(node, task)) {
        Some(to) if !case.is_target(to) => return None,
        Some(to) => {
            let text = Text::new(
                format!("{about} is moving from {name} to {to}"),
                "wait about a minute",
            );
            Reason::blocker(ReasonKind::TaskElsewhere, subject, text)
        }
        None => {
            let text = Text::new(
                format!("{about} is moving away from {name}"),
                "the task does not say where to",
            );
            Reason::warning(ReasonKind::TaskElsewhere, subject, text)
        }
    };
    let seen = case.evidence(node, Family::Tasks, task.task.kind.to_string());
    Some(reason.seen(seen).remedy("Wait until it has ended."))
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

//! Finds guests whose migration keeps failing. HA repeats it forever, and a shutdown waits for that.

use crate::finding::{Finding, Severity};
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::guests::Guest;
use facts::ha::{Ha, ServiceState};
use facts::power::PowerState;
use facts::report::{Facts as _, Family};
use facts::tasks::{FailedMigration, MAX_RETRY_PAUSE_MS, Tasks};
use health::cluster::FreshNode;
use health::element::Element;
use health::state;
use health::world::membership::is_quorate;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "migration-failing",
    page: include_str!("../../../../../docs/rules/migration-failing.md"),
    input: RuleInput::Guests,
    urgency: Urgency::AtOnce,
    maintenance: InMaintenance::NeverExpected,
    // The gate counts it for the guests that would have to move.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "no migration fails any more",
});

/// A person sees the error, and often tries once more.
const MIN_ATTEMPTS_BY_HAND: u32 = 3;
/// HA starts the next task within this time after the last.
const HA_ROUND_MS: i64 = 10_000;

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    Vec::from_iter(failed_migrations_finding(node).or_else(|| rejected_moves_finding(node)))
}

fn failed_migrations_finding(node: &FreshNode<'_>) -> Option<Finding> {
    let name = node.name();
    let mut failing = Vec::new();
    for guest in &node.guests()?.here {
        if let Some(failed) = repeated_migration_failure(node, guest) {
            failing.push((state::Guest::new(name, guest), &failed.error.text));
        }
    }

    let (first, error) = failing.first()?;
    let guests = state::Guest::name_some(failing.iter().map(|(guest, _)| guest), failing.len());
    let mut text = Text::new(
        format!("{guests} cannot migrate from {name}"),
        error.as_str(),
    );
    if failing.iter().any(|(_, other)| other != error) {
        text = text.and(&format!("that is the error of {first}"));
    }
    if node
        .power()
        .is_some_and(|power| power.state == PowerState::ShuttingDown)
    {
        text = text.and("this holds up the shutdown");
    }

    let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .with_evidence(name, Family::Tasks, format!("the migration log of {first}"))
        .recovers_as(format!("no migration from {name} fails any more"))
        .remedy_in_steps([
            format!("Remove the cause. The task history of {name} has the whole log."),
            "Or stop an HA guest: `ha-manager set SERVICE --state stopped`.".to_owned(),
        ]);
    Some(found)
}

/// Finds guests that HA is moving without any task. Proxmox VE rejects some migrations before it
/// starts one, such as that to a node without the guest's storage.
fn rejected_moves_finding(node: &FreshNode<'_>) -> Option<Finding> {
    let (name, ha, tasks) = (node.name(), node.ha()?, node.tasks()?);
    if !is_quorate(node) || ha.lrm.get(name)?.is_old == Some(true) {
        return None;
    }

    let moving = moving_guests(node, ha);
    let first = moving.first()?;
    if has_task_to_wait_for(node, tasks, &moving) {
        return None;
    }

    let guests = state::Guest::name_some(&moving, moving.len());
    let text = Text::new(
        format!("{guests} cannot migrate from {name}"),
        "HA keeps trying, but no migration begins",
    );
    let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .delay(Delay::LASTING)
        .with_evidence(
            name,
            Family::Ha,
            format!("manager_status: {first} is moving"),
        )
        .with_evidence(name, Family::Tasks, "no migration task")
        .remedy(format!(
            "`journalctl -u pve-ha-lrm` on {name} shows the reason."
        ));

    // Every move begins like this, so one reading proves nothing.
    Some(Finding {
        is_settling: true,
        ..found
    })
}

/// Returns the guests that HA wants to move away from the node.
fn moving_guests(node: &FreshNode<'_>, ha: &Ha) -> Vec<state::Guest> {
    let Some(guests) = node.guests() else {
        return Vec::new();
    };

    let mut moving = Vec::new();
    for (id, service) in ha.services() {
        let is_moving = matches!(
            service.state,
            Some(ServiceState::Migrate | ServiceState::Relocate)
        );
        if is_moving
            && service.node.as_ref() == Some(node.name())
            && let Some(guest) = guests.here.iter().find(|guest| guest.service_id() == *id)
        {
            moving.push(state::Guest::new(node.name(), guest));
        }
    }
    moving
}

/// Whether any migration, or a task of a moving guest, runs or has just ended. HA moves a few guests
/// at a time, and the others wait for those.
fn has_task_to_wait_for(node: &FreshNode<'_>, tasks: &Tasks, moving: &[state::Guest]) -> bool {
    let mut current = Vec::from_iter(node.running_tasks());
    for past in &tasks.ended {
        if past.ended.is_some_and(|at| node.age_ms(at) < HA_ROUND_MS) {
            current.push(&past.task);
        }
    }

    current.iter().any(|task| {
        let is_own = moving.iter().any(|guest| Some(guest.id) == task.guest());
        task.migrated_guest().is_some() || (is_own && task.kind.is_harmed_by_reboot())
    })
}

/// Returns the guest's failed migration if it is still being retried, by HA or repeatedly by hand.
fn repeated_migration_failure<'a>(
    node: &'a FreshNode<'_>,
    guest: &Guest,
) -> Option<&'a FailedMigration> {
    let failed = node.tasks()?.failed_migrations.get(&guest.id)?;
    if failed.attempts < MIN_ATTEMPTS_BY_HAND && !is_ha_guest(node, guest) {
        return None;
    }

    // One attempt can take long, and is no good news until it ends.
    let is_retrying = node
        .running_tasks()
        .any(|task| task.migrated_guest() == Some(guest.id) && task.is_retry_after(failed.ended));
    let is_recent = node.age_ms(failed.ended).saturating_abs() <= MAX_RETRY_PAUSE_MS;
    (is_retrying || is_recent).then_some(failed)
}

fn is_ha_guest(node: &FreshNode<'_>, guest: &Guest) -> bool {
    let service = guest.service_id();
    node.ha().is_some_and(|ha| ha.service(&service).is_some())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::tasks::{MigrationError, RunningTask, Task, TaskKind};
    use health::cluster::testing::add_guest;
    use jiff::Timestamp;

    use super::*;
    use crate::diagnosis::{Background, Diagnosis};
    use crate::gate::tests::guests::edit_service;
    use crate::network_testing::{migrate_by_ha, stock};
    use crate::testing::{ClusterFixture, value};

    /// All guests of pve-01 have just failed to migrate. Only VM 101 has HA.
    fn failed(attempts: u32) -> ClusterFixture {
        let mut fixture = stock(3);
        migrate_by_ha(&mut fixture);
        let failed = FailedMigration {
            attempts,
            ended: Timestamp::from_millisecond(fixture.now.unix_ms).unwrap(),
            error: MigrationError::new("no space left"),
        };
        fixture.edit("pve-01", |report| {
            add_guest(report, "vmbr0", None, true);
            let guests = &mut value(&mut report.guests).here;
            guests.last_mut().unwrap().id = 900;
            let all = guests.iter().map(|guest| (guest.id, failed.clone()));
            value(&mut report.tasks).failed_migrations = all.collect();
        });
        fixture
    }

    #[test]
    fn one_finding_names_the_guests() {
        expect![[r#"warning pve-01: VM 101 "web-1" cannot migrate from pve-01: no space left"#]]
            .assert_eq(&failed(2).sentences(RULE));
        expect![[
            r#"warning pve-01: VM 101 "web-1" and VM 900 cannot migrate from pve-01: no space left"#
        ]]
        .assert_eq(&failed(3).sentences(RULE));
    }

    #[test]
    fn reports_move_without_a_task() {
        let mut fixture = stock(3);
        migrate_by_ha(&mut fixture);
        edit_service(&mut fixture, "vm:101", &ServiceState::Migrate);
        expect![[r#"warning pve-01: VM 101 "web-1" cannot migrate from pve-01: HA keeps trying, but no migration begins"#]].assert_eq(&fixture.sentences(RULE));

        let one_reading = Diagnosis::new(&fixture.scene(), Background::default());
        assert_eq!(one_reading.severity(), Severity::Info);

        let task = Task {
            node: "pve-01".to_owned(),
            pid: 1,
            pid_start: 1,
            started: Timestamp::UNIX_EPOCH,
            kind: TaskKind::MigrateVm,
            id: Some("900".to_owned()),
            user: "root@pam".to_owned(),
        };
        let running = RunningTask {
            task,
            alive: Some(true),
            to: None,
            storage: None,
        };
        fixture.edit("pve-01", |report| {
            value(&mut report.tasks).running.push(running)
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn says_that_the_shutdown_waits() {
        let mut fixture = failed(2);
        fixture.edit("pve-01", |report| {
            value(&mut report.power).state = PowerState::ShuttingDown
        });
        assert!(fixture.sentences(RULE).ends_with("holds up the shutdown"));
    }

    #[test]
    fn ends_when_the_guest_leaves_or_nobody_tries() {
        assert!(failed(3).advance_s(301).found(RULE).is_empty());

        let mut fixture = failed(3);
        fixture.edit("pve-01", |report| value(&mut report.guests).here.clear());
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn only_a_prompt_retry_keeps_it_open() {
        for (pause_s, findings) in [(10, 1), (400, 0)] {
            let mut fixture = failed(2);
            let started = fixture.now.unix_ms / 1_000 + pause_s;
            let line = format!("UPID:pve-01:1:1:{started:X}:qmigrate:101:root@pam: 0");
            let tasks = facts::parse::tasks::parse_active(&line).unwrap().value;
            fixture.edit("pve-01", |report| {
                value(&mut report.tasks).running = tasks.running
            });
            assert_eq!(fixture.advance_s(900).found(RULE).len(), findings);
        }
    }
}

//! Finds shutdowns that make no progress. The total time says nothing: a node with many guests
//! takes long to move them.

use crate::finding::{Finding, Severity};
use crate::lease::clock;
use crate::rule::NodeThresholds;
use crate::rule_spec::*;
use crate::text::Text;
use facts::name_list::listed;
use facts::power::PowerState;
use facts::report::{Facts as _, Family};
use health::cluster::{FreshNode, RememberedValue};
use health::element::Element;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "node-shutdown-hangs",
    page: include_str!("../../../../../docs/rules/node-shutdown-hangs.md"),
    input: RuleInput::Facts,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::NeverExpected,
    // The gate checks every member itself.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "the shutdown no longer hangs",
});

/// The longest ordinary pause. A guest has three minutes to stop, and a new HA master takes two.
const PAUSE_MS: i64 = 300_000;
/// The longest pause while a task runs, such as the stop of a guest with a long timeout.
const TASK_MS: i64 = 900_000;
/// The longest pause while one guest migrates.
const MIGRATION_MS: i64 = 7_200_000;
/// A younger task does not count: HA repeats a migration that fails every few seconds.
const WORKS_AFTER_MS: i64 = 30_000;

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    Vec::from_iter(hung_shutdown_finding(node))
}

fn hung_shutdown_finding(node: &FreshNode<'_>) -> Option<Finding> {
    let power = node.power()?;
    let since_unix_ms = node.node.past.shutdown_progress?.at_unix_ms;
    let pause_ms = node.now.unix_ms.saturating_sub(since_unix_ms);
    if power.state != PowerState::ShuttingDown || pause_ms < allowed_pause_ms(node) {
        return None;
    }

    let name = node.name();
    let mut text = Text::new(
        format!("the shutdown of {name} hangs"),
        format!("no progress since {}", clock(since_unix_ms)),
    );
    let units = power.systemd.iter().flat_map(|state| state.being_stopped());
    let units: Vec<&str> = units.collect();
    if !units.is_empty() {
        text = text.and(&format!("it waits for {}", listed(units)));
    }

    let found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        // The end of a long task can be reported before the progress that it made.
        .delay(Delay::LASTING)
        .with_evidence(name, Family::Power, power.state.to_string())
        .recalls(name, RememberedValue::Stalled { since_unix_ms })
        .recovers_as(format!("the shutdown of {name} no longer hangs"))
        .remedy_in_steps([
            format!("On {name}, `systemctl list-jobs` shows what the shutdown waits for."),
            "If that is pve-ha-lrm, `ha-manager status` shows the guests that cannot move, or a \
             missing master. Move or stop those guests through HA."
                .to_owned(),
        ]);
    Some(found)
}

/// Returns how long a shutdown may make no progress, which depends on the node's running tasks.
fn allowed_pause_ms(node: &FreshNode<'_>) -> i64 {
    let mut longest_ms = PAUSE_MS;
    for task in node.running_tasks() {
        if !task.kind.is_harmed_by_reboot() || node.age_ms(task.started) < WORKS_AFTER_MS {
            continue;
        }
        if task.kind.is_migration() {
            return MIGRATION_MS;
        }
        longest_ms = TASK_MS;
    }
    longest_ms
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{ClusterFixture, known, value};
    use expect_test::expect;
    use facts::power::{JobState, JobVerb, Jobs, Power, PowerState, SystemdJob, SystemdState};
    use facts::tasks::{RunningTask, Task, TaskKind, Tasks};
    use jiff::Timestamp;

    fn shutting_down() -> ClusterFixture {
        let job = SystemdJob {
            unit: "pve-ha-lrm.service".to_owned(),
            verb: JobVerb::Stop,
            state: JobState::Running,
        };
        let systemd = SystemdState {
            jobs: Some(Jobs {
                listed: vec![job],
                not_kept: 0,
            }),
            ..SystemdState::default()
        };
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit("pve-02", |report| {
            report.power = known(Power {
                state: PowerState::ShuttingDown,
                systemd: Some(systemd),
                ..Power::default()
            });
        });
        fixture
    }

    fn start_migration(fixture: &mut ClusterFixture) {
        let task = Task {
            node: "pve-02".to_owned(),
            pid: 1,
            pid_start: 1,
            started: Timestamp::from_millisecond(fixture.now.unix_ms).unwrap(),
            kind: TaskKind::MigrateVm,
            id: Some("103".to_owned()),
            user: "root@pam".to_owned(),
        };
        let tasks = Tasks {
            running: vec![RunningTask {
                task,
                alive: Some(true),
                to: None,
                storage: None,
            }],
            ..Tasks::default()
        };
        fixture.edit("pve-02", |report| report.tasks = known(tasks));
    }

    #[test]
    fn reports_five_minutes_without_progress() {
        let mut fixture = shutting_down();
        assert!(fixture.advance_s(299).found(RULE).is_empty());
        // A migration that fails and starts again is no progress.
        start_migration(&mut fixture);
        fixture.advance_s(2);
        expect!["warning pve-02: the shutdown of pve-02 hangs: no progress since 2027-01-15 08:00 UTC; it waits for pve-ha-lrm.service"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn long_migration_gets_two_hours() {
        let mut fixture = shutting_down();
        start_migration(&mut fixture);
        assert!(fixture.advance_s(7_100).found(RULE).is_empty());
        assert_eq!(fixture.advance_s(100).found(RULE), ["warning pve-02"]);
    }

    /// Reports one of these job counts every minute, and returns whether the shutdown then hangs.
    fn hangs_after(counts: &[u16]) -> bool {
        let mut fixture = shutting_down();
        for count in counts {
            fixture.advance_s(60).edit("pve-02", |report| {
                let systemd = value(&mut report.power).systemd.as_mut().unwrap();
                systemd.queued_jobs = Some((*count).into());
            });
        }
        !fixture.found(RULE).is_empty()
    }

    #[test]
    fn jobs_that_come_and_go_are_no_progress() {
        assert!(hangs_after(&[40, 41, 40, 42, 40, 41, 40]));
        assert!(hangs_after(&[0, 1, 0, 1, 0, 1, 0, 1, 0]));
        assert!(!hangs_after(&[40, 41, 40, 39, 40, 41, 40]));
        assert!(!hangs_after(&[1, 90, 89, 88, 87, 86, 85]));
    }
}

//! Finds replication jobs that fail again and again, or no longer run. Their replicas grow old, and a crash then loses
//! more data than the admin has planned for.

use std::collections::BTreeSet;

use crate::finding::{Finding, Severity};
use crate::rule::{NodeThresholds, Scene};
use crate::rule_spec::*;
use crate::text::Text;
use facts::name_list::listed;
use facts::report::{Facts as _, Family};
use facts::shell;
use facts::storage::ReplicationJob;
use health::cluster::FreshNode;
use health::element::Element;
use health::state::Guest;
use health::world::input::Gap;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "replication-failing",
    page: include_str!("../../../../../docs/rules/replication-failing.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    // The gate checks the replicas of the guests that would move.
    gate: GateEffect::Ignore,
    acceptable: false,
    recovery: "its enabled replication jobs work",
});

pub(crate) fn evaluate(node: &FreshNode<'_>, _: &NodeThresholds<'_>) -> Vec<Finding> {
    let (Some(storage), Some(guests)) = (node.storage(), node.guests()) else {
        return Vec::new();
    };

    let mut failing = Vec::new();
    for job in storage.replication.iter().flatten() {
        if !job.keeps_failing() && !has_stalled(node, job) {
            continue;
        }

        // The state of a guest that has moved away is out of date.
        if let Some(guest) = guests.here.iter().find(|guest| Some(guest.id) == job.guest) {
            failing.push((Guest::new(node.name(), guest), job));
        }
    }
    Vec::from_iter(replication_finding(node, &failing))
}

/// Whether an enabled job is overdue. A run that hangs, or a dead scheduler, records no failure.
fn has_stalled(node: &FreshNode<'_>, job: &ReplicationJob) -> bool {
    job.is_enabled()
        && job
            .state
            .last_sync
            .is_some_and(|at| job.is_overdue(node.age_ms(at)))
}

/// Whether the jobs or their state can be among the files that the node could not read.
pub(crate) fn may_persist(scene: &Scene<'_>, subject: &Element) -> bool {
    let node = subject.node().and_then(|name| scene.node(name));
    node.is_some_and(|node| Gap::of(&node, Family::Storage).is_some())
}

fn replication_finding(
    node: &FreshNode<'_>,
    failing: &[(Guest, &ReplicationJob)],
) -> Option<Finding> {
    let (_, oldest) = failing.iter().min_by_key(|(_, job)| job.state.last_sync)?;
    let guests = BTreeSet::from_iter(failing.iter().map(|(guest, _)| guest));
    let targets = BTreeSet::from_iter(failing.iter().filter_map(|(_, job)| job.target.as_ref()));

    let name = node.name();
    let risk = match oldest.state.last_sync {
        Some(at) => format!(
            "a crash of {name} would lose the changes since {}",
            at.strftime("%F %R UTC")
        ),
        None => format!("job {} has never made a replica", oldest.id),
    };

    // After a long downtime, overdue jobs need a while to catch up.
    let (trouble, delay) = if failing.iter().any(|(_, job)| job.keeps_failing()) {
        ("keeps failing", Delay::CONFIRM)
    } else {
        ("has stalled", Delay::TREND)
    };

    let guests = Guest::name_some(&guests, guests.len());
    let mut text = Text::new(
        format!("replication of {guests} to {} {trouble}", listed(&targets)),
        risk,
    );
    if let Some(error) = &oldest.state.error {
        text = text.and(&format!("the job says \"{error}\""));
    }

    let jobs = listed(failing.iter().map(|(_, job)| &job.id));
    let mut found = Finding::new(Severity::Warning, Element::Node(name.clone()), text)
        .delay(delay)
        .with_symptoms(targets.into_iter().cloned().map(Element::Node))
        .with_evidence(name, Family::Storage, format!("replication jobs {jobs}"))
        .remedy(format!(
            "`pvesr status` on {name} shows each job's error. After the repair, run `{}`.",
            shell!("pvesr schedule-now {}", oldest.id)
        ));
    found.other_inputs.push((name.clone(), Family::Guests));
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::network_testing::stock;
    use crate::testing::{ClusterFixture, value};
    use expect_test::expect;
    use facts::parse::storage::parse_replication;
    use facts::storage::ReplicationState;

    fn with_job(job: &str, failures: u32, age_hours: i64) -> ClusterFixture {
        let mut fixture = stock(3);
        let mut jobs = parse_replication(job).unwrap().value;
        jobs[0].state = ReplicationState {
            last_sync: jiff::Timestamp::from_millisecond(
                fixture.now.unix_ms - age_hours * 3_600_000,
            )
            .ok(),
            failures,
            error: (failures > 0).then(|| "out of space".to_owned()),
        };

        fixture.edit("pve-01", |report| {
            value(&mut report.storage).replication = Some(jobs)
        });
        fixture
    }

    #[test]
    fn reports_second_failure() {
        expect![[r#"warning pve-01: replication of VM 101 "web-1" to pve-02 keeps failing: a crash of pve-01 would lose the changes since 2027-01-15 07:00 UTC; the job says "out of space""#]].assert_eq(&with_job("local: 101-0\n\ttarget pve-02\n", 2, 1).sentences(RULE));
    }

    #[test]
    fn reports_replica_that_is_older_than_its_schedule_allows() {
        let job = "local: 101-0\n\ttarget pve-02\n";
        expect![[r#"warning pve-01: replication of VM 101 "web-1" to pve-02 has stalled: a crash of pve-01 would lose the changes since 2027-01-15 04:00 UTC"#]].assert_eq(&with_job(job, 0, 4).sentences(RULE));
        let nightly = format!("{job}\tschedule 02:30\n");
        assert!(with_job(&nightly, 0, 30).found(RULE).is_empty());
    }

    #[test]
    fn ignores_one_failure_disabled_jobs_and_moved_guests() {
        for (job, failures) in [
            ("local: 101-0\n\ttarget pve-02\n", 1),
            ("local: 101-0\n\ttarget pve-02\n\tdisable\n", 5),
            ("local: 103-0\n\ttarget pve-02\n", 5),
        ] {
            assert!(with_job(job, failures, 1).found(RULE).is_empty(), "{job}");
        }
    }
}

//! Faults of migrations, replication and HA's maintenance mode.

use expect_test::expect;
use facts::parse::storage::parse_replication;
use facts::proxmox::ha::{HaNodeState, LrmMode, ServiceState};
use facts::proxmox::storage::ReplicationState;
use facts::proxmox::tasks::{FailedMigration, MigrationError, RunningTask, Task, TaskKind};
use facts::report::reading::{ReadProblem, Reading};
use facts::system::power::PowerState;
use health::cluster::ha_testing::with_ha;
use health::cluster::testing::add_guest;
use health::element::Element;
use health::state::State;
use jiff::Timestamp;

use crate::check::tests::guests::edit_service;
use crate::finding::Severity;
use crate::report::doctor::{Background, Diagnosis};
use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::network::{migrate_by_ha, stock};
use crate::testing::{ClusterFixture, name, value};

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
    expect![[r#"warning pve-01: VM 101 "web-1" cannot migrate from pve-01"#]]
        .assert_eq(&failed(2).sentences(MIGRATION_FAILING));
    expect![[r#"warning pve-01: VM 101 "web-1" and VM 900 cannot migrate from pve-01"#]]
        .assert_eq(&failed(3).sentences(MIGRATION_FAILING));
}

#[test]
fn reports_move_without_a_task() {
    let mut fixture = stock(3);
    migrate_by_ha(&mut fixture);
    edit_service(&mut fixture, "vm:101", &ServiceState::Migrate);
    expect![[r#"warning pve-01: VM 101 "web-1" cannot migrate from pve-01"#]]
        .assert_eq(&fixture.sentences(MIGRATION_FAILING));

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
    assert!(fixture.found(MIGRATION_FAILING).is_empty());
}

#[test]
fn says_that_the_shutdown_waits() {
    let mut fixture = failed(2);
    fixture.edit("pve-01", |report| {
        value(&mut report.power).state = PowerState::ShuttingDown
    });
    assert!(
        fixture
            .sentences(MIGRATION_FAILING)
            .contains("the shutdown of pve-01 cannot finish")
    );
}

#[test]
fn ends_when_the_guest_leaves_or_nobody_tries() {
    assert!(failed(3).advance_s(301).found(MIGRATION_FAILING).is_empty());

    let mut fixture = failed(3);
    fixture.edit("pve-01", |report| value(&mut report.guests).here.clear());
    assert!(fixture.found(MIGRATION_FAILING).is_empty());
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
        assert_eq!(
            fixture.advance_s(900).found(MIGRATION_FAILING).len(),
            findings
        );
    }
}

fn with_job(job: &str, failures: u32, age_hours: i64) -> ClusterFixture {
    let mut fixture = stock(3);
    let mut jobs = parse_replication(job).unwrap().value;
    jobs[0].state = ReplicationState {
        last_sync: Timestamp::from_millisecond(fixture.now.unix_ms - age_hours * 3_600_000).ok(),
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
    expect![[r#"warning pve-01: replication of VM 101 "web-1" to pve-02 keeps failing: a crash of pve-01 would lose the changes since 2027-01-15 07:00 UTC"#]].assert_eq(&with_job("local: 101-0\n\ttarget pve-02\n", 2, 1).sentences(REPLICATION_FAILING));
}

#[test]
fn reports_replica_that_is_older_than_its_schedule_allows() {
    let job = "local: 101-0\n\ttarget pve-02\n";
    expect![[r#"warning pve-01: replication of VM 101 "web-1" to pve-02 has stalled: a crash of pve-01 would lose the changes since 2027-01-15 04:00 UTC"#]].assert_eq(&with_job(job, 0, 4).sentences(REPLICATION_FAILING));
    let nightly = format!("{job}\tschedule 02:30\n");
    assert!(
        with_job(&nightly, 0, 30)
            .found(REPLICATION_FAILING)
            .is_empty()
    );
}

#[test]
fn ignores_one_failure_disabled_jobs_and_moved_guests() {
    for (job, failures) in [
        ("local: 101-0\n\ttarget pve-02\n", 1),
        ("local: 101-0\n\ttarget pve-02\n\tdisable\n", 5),
        ("local: 103-0\n\ttarget pve-02\n", 5),
    ] {
        assert!(
            with_job(job, failures, 1)
                .found(REPLICATION_FAILING)
                .is_empty(),
            "{job}"
        );
    }
}

#[test]
fn unread_job_state_is_no_recovery() {
    let job = "local: 101-0\n\ttarget pve-02\n";
    let found = findings_of(REPLICATION_FAILING, &with_job(job, 2, 1).scene());
    let element = found[0].ends_with.as_ref().unwrap();

    let mut fixture = with_job(job, 0, 0);
    assert_eq!(fixture.scene().health().state(element), State::Working);
    fixture.edit("pve-01", |report| {
        if let Reading::Known { problems, .. } = &mut report.storage {
            problems.push(ReadProblem::whole("pve-replication-state.json", "denied"));
        }
    });
    assert_eq!(fixture.scene().health().state(element), State::Unknown);
}

#[test]
fn reports_maintenance_after_an_hour() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    let state = |fixture: &mut ClusterFixture, state: HaNodeState, mode: LrmMode| {
        fixture.edit_all(|_, report| {
            let manager = value(&mut report.ha).manager.as_mut().unwrap();
            manager.node_status.insert(name("pve-02"), state.clone());
            let lrm = value(&mut report.ha).lrm.get_mut(&name("pve-02")).unwrap();
            lrm.mode = Some(mode.clone());
        });
    };
    state(&mut fixture, HaNodeState::Maintenance, LrmMode::Maintenance);
    fixture.advance_s(3_600);
    assert!(fixture.found(HA_MAINTENANCE_LASTING).is_empty());
    let lrm = Element::Lrm(name("pve-02"));
    assert_eq!(fixture.scene().health().state(&lrm), State::Degraded);
    fixture.advance_s(60);
    expect!["warning pve-02: pve-02 has been in HA maintenance for 61 min"]
        .assert_eq(&fixture.sentences(HA_MAINTENANCE_LASTING));
    let found = findings_of(HA_MAINTENANCE_LASTING, &fixture.scene());
    assert_eq!(found[0].ends_with.as_ref(), Some(&lrm));

    state(&mut fixture, HaNodeState::Online, LrmMode::Active);
    assert_eq!(fixture.scene().health().state(&lrm), State::Working);
    assert!(fixture.found(HA_MAINTENANCE_LASTING).is_empty());
}

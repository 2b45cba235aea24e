//! Nodes that are silent, out of the cluster, or going down.

use expect_test::expect;
use facts::proxmox::tasks::{RunningTask, Task, TaskKind, Tasks};
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::reading::Reading;
use facts::system::power::{
    JobState, JobVerb, Jobs, Power, PowerState, ScheduledShutdown, ShutdownMode, SystemdJob,
    SystemdState,
};
use health::cluster::ConnectionState;
use jiff::Timestamp;

use crate::maintenance::testing::take;
use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::{ClusterFixture, known, value};

fn leaves(fixture: &mut ClusterFixture, id: u32) {
    let gone = format!("pve-{id:02}");
    fixture.edit_all(|name, report| {
        if name.as_str() != gone {
            value(&mut report.corosync)
                .members
                .as_mut()
                .unwrap()
                .retain(|member| member.node_id != id);
        }
    });
}

#[test]
fn reports_node_missing_from_all_peers() {
    let mut fixture = ClusterFixture::with_nodes(3);
    leaves(&mut fixture, 3);
    fixture.connection("pve-03", ConnectionState::Silent);
    expect!["critical pve-03: pve-03 is down or cut off"].assert_eq(&fixture.sentences(NODE_LEFT));
}

#[test]
fn blames_the_one_of_two_nodes_that_lost_quorum() {
    let mut fixture = ClusterFixture::with_nodes(2);
    for (name, id) in [("pve-01", 1), ("pve-02", 2)] {
        fixture.edit(name, |report| {
            let corosync = value(&mut report.corosync);
            corosync.quorate = Some(id == 2);
            corosync
                .members
                .as_mut()
                .unwrap()
                .retain(|it| it.node_id == id);
        });
    }
    expect!["critical pve-01: pve-01 runs, but is cut off from the others"]
        .assert_eq(&fixture.sentences(NODE_LEFT));
}

#[test]
fn ignores_node_that_is_still_a_member() {
    let mut fixture = ClusterFixture::healthy();
    fixture.connection("pve-03", ConnectionState::Silent);
    assert!(fixture.found(NODE_LEFT).is_empty());
    fixture.edit("pve-01", |report| {
        value(&mut report.corosync)
            .members
            .as_mut()
            .unwrap()
            .retain(|member| member.node_id != 3);
    });
    assert!(fixture.found(NODE_LEFT).is_empty());
}

#[test]
fn advises_a_start_only_if_corosync_is_known_to_be_gone() {
    use ReadErrorKind::{Crashed, Denied, Other, Stopped, Timeout};
    let mut fixture = ClusterFixture::with_nodes(3);
    leaves(&mut fixture, 3);
    for kind in [Stopped, Crashed, Denied, Timeout, Other] {
        let error = ReadError::new(kind, "no answer");
        fixture.edit("pve-03", |report| report.corosync = Reading::Failed(error));
        let found = findings_of(NODE_LEFT, &fixture.scene());
        let advises_start = found[0].news.step_line().contains("systemctl start");
        assert_eq!(advises_start, matches!(kind, Stopped | Crashed), "{kind:?}");
    }
    expect!["critical pve-03: pve-03 has no vote, and its corosync does not answer"]
        .assert_eq(&fixture.sentences(NODE_LEFT));
}

#[test]
fn reports_silent_agent_once_peers_confirm_the_node() {
    let mut fixture = ClusterFixture::healthy();
    assert!(fixture.found(NODE_SILENT).is_empty());
    fixture.connection("pve-04", ConnectionState::Silent);
    assert!(fixture.found(NODE_SILENT).is_empty());
    // Corosync needs 15 s to drop a dead node of eight, and the peers 5 s to report that.
    assert!(fixture.advance_s(20).found(NODE_SILENT).is_empty());
    fixture.advance_s(1);
    expect!["warning pve-04: pve-04 runs, but its agent stopped reporting"]
        .assert_eq(&fixture.sentences(NODE_SILENT));
    fixture.leave(4);
    assert!(fixture.found(NODE_SILENT).is_empty());
}

#[test]
fn finds_nothing_if_all_agents_are_silent() {
    let mut fixture = ClusterFixture::healthy();
    fixture.connection("pve-04", ConnectionState::Silent);
    fixture.now.mono_ms += 21_000;
    assert!(fixture.found(NODE_SILENT).is_empty());
}

#[test]
fn ignores_a_revoked_node() {
    let mut fixture = ClusterFixture::healthy();
    fixture.connection("pve-04", ConnectionState::Revoked);
    assert!(fixture.found(NODE_SILENT).is_empty());
}

#[test]
fn silent_standalone_node_is_critical() {
    let mut fixture = ClusterFixture::with_nodes(1);
    fixture.connection("pve-01", ConnectionState::Silent);
    expect!["critical pve-01: pve-01 does not answer"].assert_eq(&fixture.sentences(NODE_SILENT));
}

#[test]
fn names_the_card_that_corosync_does_not_watch() {
    use crate::testing::network::{SEPARATE, STOCK, layout};
    let sentences = |ring: &str| {
        let mut fixture = layout(3, &format!("{STOCK}{SEPARATE}"), &[ring], &[]);
        fixture
            .connection("pve-03", ConnectionState::Silent)
            .advance_s(60);
        fixture.sentences(NODE_SILENT)
    };
    expect!["warning pve-03: pve-03 runs, but its agent stopped reporting"]
        .assert_eq(&sentences("10.20.0"));
    expect!["warning pve-03: pve-03 runs, but its agent stopped reporting"]
        .assert_eq(&sentences("10.10.0"));
}

#[test]
fn all_agents_silent_is_one_finding() {
    let mut fixture = ClusterFixture::with_nodes(3);
    for node in ["pve-01", "pve-02", "pve-03"] {
        assert!(fixture.found(CLUSTER_OUT_OF_SIGHT).is_empty());
        fixture.connection(node, ConnectionState::Silent);
    }
    fixture.advance_s(40);
    expect!["critical the cluster: the monitoring hears from no node: the agents of all 3 nodes are silent"]
        .assert_eq(&fixture.sentences(CLUSTER_OUT_OF_SIGHT));
}

#[test]
fn ignores_a_single_node() {
    let mut fixture = ClusterFixture::with_nodes(1);
    fixture.connection("pve-01", ConnectionState::Silent);
    assert!(fixture.found(CLUSTER_OUT_OF_SIGHT).is_empty());
}

fn power(fixture: &mut ClusterFixture, state: PowerState) {
    fixture.edit("pve-02", |report| {
        report.power = known(Power {
            state,
            ..Power::default()
        })
    });
}

fn announce(fixture: &mut ClusterFixture, mode: ShutdownMode) {
    fixture.edit("pve-02", |report| {
        report.power = known(Power {
            state: PowerState::ShuttingDown,
            scheduled: Some(ScheduledShutdown {
                mode: Some(mode),
                ..ScheduledShutdown::default()
            }),
            ..Power::default()
        });
    });
}

#[test]
fn reports_shutdown_but_not_a_running_node() {
    let mut fixture = ClusterFixture::with_nodes(3);
    power(&mut fixture, PowerState::Running);
    assert!(fixture.found(NODE_SHUTTING_DOWN).is_empty());
    power(&mut fixture, PowerState::ShuttingDown);
    expect![
        "info pve-02: pve-02 is going down outside maintenance (announced at 2027-01-15 08:00 UTC)"
    ]
    .assert_eq(&fixture.sentences(NODE_SHUTTING_DOWN));
    power(&mut fixture, PowerState::ShutdownScheduled);
    expect!["info pve-02: a shutdown of pve-02 is scheduled"]
        .assert_eq(&fixture.sentences(NODE_SHUTTING_DOWN));
}

#[test]
fn reports_announced_shutdown_without_a_maintenance() {
    let mut fixture = ClusterFixture::with_nodes(3);
    announce(&mut fixture, ShutdownMode::Reboot);
    expect!["info pve-02: pve-02 is going down outside maintenance (reboot, announced at 2027-01-15 08:00 UTC)"].assert_eq(&fixture.sentences(NODE_SHUTTING_DOWN));
    fixture.connection("pve-02", ConnectionState::Silent);
    expect!["info pve-02: pve-02 went down outside maintenance (reboot, announced at 2027-01-15 08:00 UTC)"].assert_eq(&fixture.sentences(NODE_SHUTTING_DOWN));
}

#[test]
fn shutdown_covered_by_a_maintenance_is_planned() {
    let mut fixture = ClusterFixture::with_nodes(3);
    take(&mut fixture, "pve-02");
    announce(&mut fixture, ShutdownMode::Reboot);
    expect!["info pve-02: pve-02 is shutting down"]
        .assert_eq(&fixture.sentences(NODE_SHUTTING_DOWN));
    // A maintenance for a reboot does not cover a power-off.
    announce(&mut fixture, ShutdownMode::PowerOff);
    expect!["info pve-02: pve-02 is going down outside maintenance (shutdown, announced at 2027-01-15 08:00 UTC)"].assert_eq(&fixture.sentences(NODE_SHUTTING_DOWN));
}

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
    assert!(fixture.advance_s(299).found(NODE_SHUTDOWN_HANGS).is_empty());
    // A migration that fails and starts again is no progress.
    start_migration(&mut fixture);
    fixture.advance_s(2);
    expect!["warning pve-02: the shutdown of pve-02 hangs: it waits for pve-ha-lrm.service"]
        .assert_eq(&fixture.sentences(NODE_SHUTDOWN_HANGS));
}

#[test]
fn long_migration_gets_two_hours() {
    let mut fixture = shutting_down();
    start_migration(&mut fixture);
    assert!(
        fixture
            .advance_s(7_100)
            .found(NODE_SHUTDOWN_HANGS)
            .is_empty()
    );
    assert_eq!(
        fixture.advance_s(100).found(NODE_SHUTDOWN_HANGS),
        ["warning pve-02"]
    );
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
    !fixture.found(NODE_SHUTDOWN_HANGS).is_empty()
}

#[test]
fn jobs_that_come_and_go_are_no_progress() {
    assert!(hangs_after(&[40, 41, 40, 42, 40, 41, 40]));
    assert!(hangs_after(&[0, 1, 0, 1, 0, 1, 0, 1, 0]));
    assert!(!hangs_after(&[40, 41, 40, 39, 40, 41, 40]));
    assert!(!hangs_after(&[1, 90, 89, 88, 87, 86, 85]));
}

#[test]
fn liveness_follows_the_agent_and_the_peers() {
    use health::world::presence::Liveness;
    let mut fixture = ClusterFixture::with_nodes(3);
    let node = crate::testing::node_name(3);
    let liveness = |fixture: &ClusterFixture| fixture.scene().world().presence(&node).liveness;

    assert_eq!(liveness(&fixture), Liveness::Running);
    fixture.connection("pve-03", ConnectionState::Silent);
    assert_eq!(liveness(&fixture), Liveness::Unseen);
    assert_eq!(liveness(fixture.advance_s(21)), Liveness::AgentSilent);
    assert_eq!(liveness(fixture.leave(3)), Liveness::Down);
    fixture.connection("pve-03", ConnectionState::Connected);
    assert_eq!(liveness(&fixture), Liveness::CutOff);
}

//! Stalled daemons, and the resets that follow.

use expect_test::expect;
use facts::journal::Journal;
use facts::proxmox::ha::{LrmMode, LrmState, ServiceState};
use facts::report::NodeReport;
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::reading::Reading;
use facts::system::power::{Power, PowerState};
use health::cluster::ha_testing::with_ha;
use health::cluster::{ConnectionState, NodePast};
use health::element::Element;
use health::world::delay::Delay;
use jiff::Timestamp;

use crate::finding::Severity;
use crate::rule::findings_of;
use crate::rule::names::*;
use crate::testing::{ClusterFixture, finding_of, known, name, value};

fn armed() -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    fixture
}

fn fail(fixture: &mut ClusterFixture, kind: ReadErrorKind) {
    let error = ReadError::new(kind, "no answer");
    fixture.edit("pve-02", |report| report.corosync = Reading::Failed(error));
}

#[test]
fn counts_down_until_the_reset_is_overdue() {
    let mut fixture = armed();
    assert!(fixture.found(NOT_RUNNING).is_empty());
    fail(&mut fixture, ReadErrorKind::Other);
    assert!(fixture.found(NOT_RUNNING).is_empty());
    fail(&mut fixture, ReadErrorKind::Crashed);
    expect!["critical pve-02: pve-02 will reset at about 08:01:00 UTC: corosync crashed on pve-02"]
        .assert_eq(&fixture.sentences(NOT_RUNNING));
    fixture.advance_s(91);
    expect!["critical pve-02: pve-02 has no vote: corosync crashed on pve-02"]
        .assert_eq(&fixture.sentences(NOT_RUNNING));
    // The others still list it, so its last report is out of date.
    fixture.connection("pve-02", ConnectionState::Silent);
    assert!(fixture.found(NOT_RUNNING).is_empty());
}

#[test]
fn restarted_collector_counts_from_the_last_ha_status() {
    let mut fixture = armed();
    fixture.advance_s(20);
    fail(&mut fixture, ReadErrorKind::Stopped);
    for node in fixture.cluster.nodes.values_mut() {
        std::sync::Arc::make_mut(node).past = NodePast::default().into();
    }
    expect![[
        "critical pve-02: pve-02 will reset at about 08:01:00 UTC: corosync is stopped on pve-02"
    ]]
    .assert_eq(&fixture.sentences(NOT_RUNNING));
}

#[test]
fn hang_counts_once_the_peers_miss_the_node() {
    let mut fixture = armed();
    fail(&mut fixture, ReadErrorKind::Timeout);
    assert!(fixture.found(NOT_RUNNING).is_empty());
    let mut fixture = armed();
    fixture.leave(2);
    fail(&mut fixture, ReadErrorKind::Timeout);
    assert_eq!(fixture.found(NOT_RUNNING), ["critical pve-02"]);
}

#[test]
fn uses_the_status_of_the_others_only_within_one_boot() {
    let mut fixture = armed();
    fixture.edit("pve-02", |report| report.ha = Reading::Absent);
    fail(&mut fixture, ReadErrorKind::Stopped);
    assert_eq!(fixture.found(NOT_RUNNING), ["critical pve-02"]);
    fixture.reboot("pve-02");
    assert!(fixture.found(NOT_RUNNING).is_empty());
}

#[test]
fn ignores_released_watchdog() {
    let mut lrm_stopped = armed();
    lrm_stopped.edit_all(|_, report| {
        let ha = value(&mut report.ha);
        ha.lrm.get_mut(&name("pve-02")).unwrap().mode = Some(LrmMode::Restart);
        let services = ha.manager.as_mut().unwrap().service_status.as_mut();
        services.unwrap().get_mut("vm:101").unwrap().state = Some(ServiceState::Freeze);
    });
    let mut shutting_down = armed();
    shutting_down.edit("pve-02", |report| {
        report.power = known(Power {
            state: PowerState::ShuttingDown,
            ..Power::default()
        });
    });
    for mut fixture in [lrm_stopped, shutting_down, ClusterFixture::with_nodes(3)] {
        fail(&mut fixture, ReadErrorKind::Stopped);
        assert!(fixture.found(NOT_RUNNING).is_empty());
    }
}

#[test]
fn last_report_counts_unless_the_node_is_revoked() {
    let mut fixture = armed();
    fixture.leave(2);
    fail(&mut fixture, ReadErrorKind::Crashed);
    fixture.connection("pve-02", ConnectionState::Silent);
    assert_eq!(fixture.found(NOT_RUNNING), ["critical pve-02"]);
    fixture.connection("pve-02", ConnectionState::Revoked);
    assert!(fixture.found(NOT_RUNNING).is_empty());
}

#[test]
fn maintenance_does_not_hide_the_fencing_of_a_running_node() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit("pve-02", |report| {
        report.members = Reading::Failed(ReadError::timeout("no answer"));
    });
    let node = Element::Node(name("pve-02"));
    let plan = finding_of(NODE_IN_MAINTENANCE, Severity::Info, node.clone(), "a plan");
    let plan = plan.showing_at([]).causing([node]);
    let is_planned =
        |fixture: &ClusterFixture| plan.explains(&findings_of(PMXCFS_SILENT, &fixture.scene())[0]);
    assert!(!is_planned(&fixture));
    fixture.edit("pve-02", |report| {
        report.power = known(Power {
            state: PowerState::ShuttingDown,
            ..Power::default()
        });
    });
    assert!(is_planned(&fixture));
}

#[test]
fn reports_dead_or_hung_pmxcfs_and_its_effect() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(PMXCFS_SILENT).is_empty());
    let dies = |fixture: &mut ClusterFixture| {
        fixture.edit("pve-02", |report| {
            // Only the error kind distinguishes a dead pmxcfs from a hanging one, not the
            // detail.
            let error = ReadError::other("it did not answer");
            report.members = Reading::Failed(error.clone());
            report.ha = Reading::Failed(error);
        });
    };
    dies(&mut fixture);
    expect!["warning pve-02: pmxcfs on pve-02 does not answer"]
        .assert_eq(&fixture.sentences(PMXCFS_SILENT));
    fixture.edit("pve-02", |report| {
        let error = ReadError::timeout("any wording");
        report.members = Reading::Failed(error);
    });
    expect!["critical pve-02: pmxcfs on pve-02 hangs"].assert_eq(&fixture.sentences(PMXCFS_SILENT));
    with_ha(&mut fixture);
    dies(&mut fixture);
    expect![
        "critical pve-02: pve-02 will reset at about 08:01:00 UTC: pmxcfs on pve-02 does not answer"
    ]
    .assert_eq(&fixture.sentences(PMXCFS_SILENT));
}

#[test]
fn reports_lock_lost_on_the_node_itself() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    assert!(fixture.found(HA_LRM_LOST_LOCK).is_empty());
    fixture.edit("pve-03", |report| {
        let lrm = value(&mut report.ha).lrm.get_mut(&name("pve-03")).unwrap();
        lrm.state = Some(LrmState::LostAgentLock);
    });
    expect!["critical pve-03: pve-03 will reset at about 08:01:00 UTC: the HA manager on pve-03 has lost its lock"].assert_eq(&fixture.sentences(HA_LRM_LOST_LOCK));
}

fn stops(fixture: &mut ClusterFixture) {
    fixture.edit("pve-02", |report| {
        let lrm = value(&mut report.ha).lrm.get_mut(&name("pve-02")).unwrap();
        lrm.is_old = Some(true);
    });
}

#[test]
fn reports_stopped_lrm_with_its_reset_time() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    assert!(fixture.found(HA_LRM_SILENT).is_empty());
    stops(&mut fixture);
    expect!["critical pve-02: pve-02 will reset at about 08:01:00 UTC: the HA manager on pve-02 has stopped"].assert_eq(&fixture.sentences(HA_LRM_SILENT));
}

#[test]
fn waits_for_the_lrm_of_a_node_that_was_silent() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    stops(&mut fixture);
    let delay = |fixture: &ClusterFixture| findings_of(HA_LRM_SILENT, &fixture.scene())[0].delay;
    assert!(delay(&fixture) < Delay::LASTING);

    fixture.connection("pve-02", ConnectionState::Silent);
    fixture.connection("pve-02", ConnectionState::Connected);
    assert_eq!(delay(&fixture), Delay::LASTING);
}

#[test]
fn ignores_node_that_is_booting_or_has_no_quorum() {
    for edit in [
        (|report| value(&mut report.corosync).quorate = Some(false)) as fn(&mut NodeReport),
        |report| {
            report.power = known(Power {
                state: PowerState::Booting,
                ..Power::default()
            });
        },
    ] {
        let mut fixture = ClusterFixture::with_nodes(3);
        with_ha(&mut fixture);
        stops(&mut fixture);
        fixture.edit("pve-02", edit);
        assert!(fixture.found(HA_LRM_SILENT).is_empty());
    }
}

fn log_lines(fixture: &mut ClusterFixture, lines: &[&str]) {
    let events = lines.iter().map(|line| {
        let json =
            format!(r#"{{"time": null, "identifier": "watchdog-mux", "message": "said", {line}}}"#);
        serde_json::from_str(&json).unwrap()
    });
    let journal = Journal {
        events: events.collect(),
        ..Journal::default()
    };
    fixture.edit("pve-02", |report| report.journal = known(journal));
}

#[test]
fn only_the_last_watchdog_message_decides_the_finding() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(HA_WATCHDOG_EXPIRING).is_empty());
    let late = r#""meaning": "watchdog_near""#;
    log_lines(&mut fixture, &[late]);
    assert_eq!(fixture.found(HA_WATCHDOG_EXPIRING).len(), 1);
    log_lines(&mut fixture, &[late, r#""meaning": "watchdog_is_fed""#]);
    assert!(fixture.found(HA_WATCHDOG_EXPIRING).is_empty());
    log_lines(&mut fixture, &[late, r#""meaning": "watchdog_ran_out""#]);
    expect![[
        "critical pve-02: pve-02 will reset within 10 s: the HA watchdog of pve-02 has expired"
    ]]
    .assert_eq(&fixture.sentences(HA_WATCHDOG_EXPIRING));
}

#[test]
fn alarm_expires_if_the_node_keeps_running() {
    let mut fixture = ClusterFixture::with_nodes(3);
    let now = jiff::Timestamp::from_millisecond(fixture.now.unix_ms).unwrap();
    let json = format!(
        r#"{{"time": "{now}", "identifier": "watchdog-mux", "message": "x", "meaning": "watchdog_ran_out"}}"#
    );
    let events = vec![serde_json::from_str(&json).unwrap()];
    let journal = Journal {
        events,
        ..Journal::default()
    };
    fixture.edit("pve-02", |report| report.journal = known(journal));
    assert_eq!(fixture.found(HA_WATCHDOG_EXPIRING).len(), 1);
    fixture.advance_s(601);
    assert!(fixture.found(HA_WATCHDOG_EXPIRING).is_empty());
}

#[test]
fn only_an_expired_watchdog_is_urgent_right_after_quorum_returns() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.leave(2).advance_s(52).all_are_members();
    let delay =
        |fixture: &ClusterFixture| findings_of(HA_WATCHDOG_EXPIRING, &fixture.scene())[0].delay;
    log_lines(&mut fixture, &[r#""meaning": "watchdog_near""#]);
    assert_eq!(delay(&fixture), Delay::LASTING);
    log_lines(&mut fixture, &[r#""meaning": "watchdog_ran_out""#]);
    assert_eq!(delay(&fixture), Delay::CONFIRM);
}

/// Returns a cluster in which pve-03 has just lost quorum, a minute after its boot.
fn without_quorum() -> ClusterFixture {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    set_boot(&mut fixture, 60_000);
    fixture.edit("pve-03", |report| {
        value(&mut report.corosync).quorate = Some(false)
    });
    fixture
}

fn set_boot(fixture: &mut ClusterFixture, ago_ms: i64) {
    let at = Timestamp::from_millisecond(fixture.now.unix_ms - ago_ms).ok();
    fixture.edit("pve-03", |report| value(&mut report.power).booted_at = at);
}

fn left_ms(fixture: &ClusterFixture) -> Option<i64> {
    let resets = fixture.scene().world().resets(fixture.cluster.nodes.keys());
    let due_unix_ms = resets.first()?.due_unix_ms.unwrap();

    assert_eq!(resets.len(), 1);
    Some(due_unix_ms - fixture.now.unix_ms)
}

#[test]
fn reset_is_due_a_minute_after_the_loss() {
    let mut fixture = without_quorum();
    assert_eq!(left_ms(&fixture), Some(60_000));
    assert_eq!(left_ms(fixture.advance_s(20)), Some(40_000));
    assert_eq!(left_ms(fixture.advance_s(41)), None);
}

#[test]
fn reset_is_predicted_without_history_until_the_node_boots() {
    let mut fixture = without_quorum();
    fixture.advance_s(20).restart_collector();
    assert_eq!(left_ms(&fixture), Some(40_000));

    set_boot(&mut fixture, 5_000);
    assert_eq!(left_ms(&fixture), None);
}

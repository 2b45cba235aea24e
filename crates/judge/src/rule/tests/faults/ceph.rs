//! Faults of Ceph.

use expect_test::expect;
use facts::proxmox::ceph::{DownOsd, HealthCheck, HealthStatus, PgState};
use facts::proxmox::storage::StorageKind;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::system::power::PowerState;
use health::cluster::ConnectionState;

use crate::maintenance::testing::take;
use crate::rule::names::*;
use crate::testing::ceph::{causes, edit_ceph, stop, with_ceph};
use crate::testing::network::{ClusterFixture, alarms, link, pull, storage_config, value};

#[test]
fn daemons_of_one_node_are_one_alarm() {
    let mut fixture = with_ceph(false);
    assert!(alarms(&fixture).is_empty());
    stop(&mut fixture, &["pve-03"], &[0, 4, 5]);
    expect![[r#"
        warning pve-01: Ceph has less redundancy: Ceph's OSD 0 is down on pve-01
        warning pve-03: Ceph has less redundancy: Ceph's monitor pve-03 and OSDs 4, 5 are down on pve-03"#]]
    .assert_eq(&alarms(&fixture));
}

#[test]
fn osd_that_ceph_has_given_up_is_still_down() {
    let mut fixture = with_ceph(false);
    let osd = DownOsd {
        id: 2,
        is_out: true,
    };
    edit_ceph(&mut fixture, |ceph| {
        ceph.osds_down = Some(vec![osd.clone()])
    });
    expect!["warning pve-02: Ceph has less redundancy: Ceph's OSD 2 is down on pve-02"]
        .assert_eq(&alarms(&fixture));
}

#[test]
fn monitor_outside_the_cluster_is_named_by_its_host() {
    let mut fixture = with_ceph(false);
    stop(&mut fixture, &["pve-03"], &[]);
    edit_ceph(&mut fixture, |ceph| {
        ceph.daemons.as_mut().unwrap()[2].host = "tiebreaker".to_owned();
    });
    assert_eq!(
        fixture.found(CEPH_DAEMONS_DOWN),
        ["warning host tiebreaker"]
    );
}

#[test]
fn two_witnesses_overrule_one() {
    let mut fixture = with_ceph(false);
    fixture.edit("pve-01", |report| {
        value(&mut report.ceph).quorum_names = Some(Vec::new());
    });
    assert!(fixture.found(CEPH_DAEMONS_DOWN).is_empty());
}

#[test]
fn cable_explains_only_the_daemons_that_use_it() {
    for (port, monitors, cause) in [
        ("nic2", &["pve-03"][..], "port-down"),
        ("nic2", &[], "port-down"),
        ("nic1", &[], "port-down"),
        ("nic1", &["pve-03"], "-"),
        ("nic3", &[], "-"),
    ] {
        let mut fixture = with_ceph(true);
        pull(&mut fixture, "pve-03", port);
        stop(&mut fixture, monitors, &[4, 5]);
        assert_eq!(
            causes(&fixture, CEPH_DAEMONS_DOWN),
            [cause],
            "{port} {monitors:?}"
        );
    }
}

#[test]
fn lost_node_explains_its_daemons() {
    let mut fixture = with_ceph(false);
    stop(&mut fixture, &["pve-03"], &[4, 5]);
    fixture
        .leave(3)
        .connection("pve-03", ConnectionState::Silent);
    assert_eq!(causes(&fixture, CEPH_DAEMONS_DOWN), ["corosync-node-left"]);
}

#[test]
fn planned_work_explains_only_the_daemons_of_its_node() {
    let mut fixture = with_ceph(false);
    take(&mut fixture, "pve-03");
    stop(&mut fixture, &["pve-03"], &[0, 4, 5]);
    assert_eq!(
        causes(&fixture, CEPH_DAEMONS_DOWN),
        ["-", "node-in-maintenance"]
    );

    let mut fixture = with_ceph(false);
    fixture.edit("pve-03", |report| {
        value(&mut report.power).state = PowerState::ShuttingDown;
    });
    stop(&mut fixture, &["pve-03"], &[0, 4, 5]);
    assert_eq!(
        causes(&fixture, CEPH_DAEMONS_DOWN),
        ["-", "node-shutting-down"]
    );
}

#[test]
fn daemons_get_time_after_a_boot_or_a_repair() {
    let mut booted = with_ceph(false);
    booted.reboot("pve-03");
    let mut repaired = with_ceph(false);
    pull(&mut repaired, "pve-03", "nic2");
    repaired.edit("pve-03", |report| link(report, "nic2").carrier = Some(true));
    for mut fixture in [booted, repaired] {
        stop(&mut fixture, &[], &[4]);
        assert_eq!(fixture.found(CEPH_DAEMONS_DOWN), ["info pve-03"]);
        assert_eq!(
            fixture.advance_s(301).found(CEPH_DAEMONS_DOWN),
            ["warning pve-03"]
        );
    }
}

fn with_groups(state: &str, osds_down: &[u32]) -> ClusterFixture {
    let mut fixture = with_ceph(false);
    stop(&mut fixture, &[], osds_down);
    edit_ceph(&mut fixture, |ceph| {
        let state_name = state.to_owned();
        ceph.pgmap.as_mut().unwrap().pgs_by_state = vec![PgState {
            state_name,
            count: 8,
        }];
    });
    fixture
}

fn time_out(fixture: &mut ClusterFixture, nodes: &[&str]) {
    for node in nodes {
        fixture.edit(node, |report| {
            report.ceph = Reading::Failed(ReadError::timeout("late"))
        });
    }
}

fn with_rbd() -> ClusterFixture {
    let mut fixture = with_ceph(false);
    fixture.edit_all(|_, report| {
        let storage = storage_config(report, "nas");
        (storage.kind, storage.server) = (StorageKind::Rbd, None);
    });
    fixture
}

const ALL: [&str; 3] = ["pve-01", "pve-02", "pve-03"];

#[test]
fn blocked_groups_are_one_alarm_with_their_osds() {
    for state in ["active+undersized+degraded", "peering", "unknown"] {
        assert!(with_groups(state, &[4]).found(CEPH_UNAVAILABLE).is_empty());
    }
    expect!["critical Ceph: Ceph blocks I/O, because OSDs are down on pve-02, pve-03"]
        .assert_eq(&alarms(&with_groups("undersized+peered", &[2, 4])));
}

#[test]
fn stale_groups_are_blocked_whatever_their_last_state() {
    let found = |state: &str| with_groups(state, &[2, 4]).found(CEPH_UNAVAILABLE);
    assert_eq!(found("stale+active+clean"), ["critical Ceph"]);
    assert!(found("active+clean").is_empty());
}

#[test]
fn maintenance_does_not_hide_blocked_groups() {
    let mut fixture = with_groups("undersized+peered", &[4, 5]);
    take(&mut fixture, "pve-03");
    assert_eq!(causes(&fixture, CEPH_UNAVAILABLE), ["-"]);
}

#[test]
fn stays_critical_until_all_nodes_have_returned() {
    let mut fixture = with_groups("undersized+peered", &[2, 4]);
    assert_eq!(
        fixture.reboot("pve-02").found(CEPH_UNAVAILABLE),
        ["critical Ceph"]
    );
    assert_eq!(
        fixture.reboot("pve-03").found(CEPH_UNAVAILABLE),
        ["info Ceph"]
    );
    assert_eq!(
        fixture.advance_s(301).found(CEPH_UNAVAILABLE),
        ["critical Ceph"]
    );
}

#[test]
fn reports_monitors_that_answer_no_node() {
    let mut fixture = with_rbd();
    time_out(&mut fixture, &["pve-03"]);
    assert!(fixture.found(CEPH_UNAVAILABLE).is_empty());
    time_out(&mut fixture, &ALL);
    expect!["critical Ceph: 3 guests lost storage: Ceph does not answer on pve-01..03"]
        .assert_eq(&alarms(&fixture));
}

#[test]
fn dead_switch_explains_silent_monitors() {
    let mut fixture = with_rbd();
    for node in ALL {
        pull(&mut fixture, node, "nic2");
    }
    time_out(&mut fixture, &ALL);
    assert_eq!(causes(&fixture, CEPH_UNAVAILABLE), ["switch-down"]);
}

#[test]
fn lost_nodes_explain_silent_monitors() {
    let mut fixture = with_rbd();
    time_out(&mut fixture, &["pve-01"]);
    fixture
        .leave(1)
        .connection("pve-02", ConnectionState::Silent)
        .connection("pve-03", ConnectionState::Silent);
    assert_eq!(causes(&fixture, CEPH_UNAVAILABLE), ["corosync-quorum-lost"]);
}

#[test]
fn leftover_configuration_is_no_outage() {
    let mut fixture = with_ceph(false);
    time_out(&mut fixture, &ALL);
    assert!(fixture.found(CEPH_UNAVAILABLE).is_empty());
}

/// Returns a cluster with guests on Ceph, which raises one health check.
fn with_check(name: &str, severity: &HealthStatus, message: &str, muted: bool) -> ClusterFixture {
    let mut fixture = with_rbd();
    let check =
        serde_json::json!({"severity": severity, "summary": {"message": message}, "muted": muted});
    let check: HealthCheck = serde_json::from_value(check).unwrap();
    edit_ceph(&mut fixture, |ceph| {
        let health = ceph.health.as_mut().unwrap();
        health.status = Some(severity.clone());
        health.checks.insert(name.to_owned(), check.clone());
    });
    fixture
}

#[test]
fn health_checks_count_by_their_harm() {
    use HealthStatus::{Err, Warn};
    use health::state::State::{Broken, Degraded, Working};

    const CRITICAL: &[&str] = &["critical Ceph"];
    for (name, severity, message, muted, state, found) in [
        ("OSD_FULL", Err, "1 full osd(s)", false, Broken, CRITICAL),
        ("OSD_FULL", Err, "1 full osd(s)", true, Broken, CRITICAL),
        (
            "OSDMAP_FLAGS",
            Warn,
            "pauserd,pausewr flag(s) set",
            false,
            Broken,
            CRITICAL,
        ),
        (
            "PG_DAMAGED",
            Err,
            "1 pg inconsistent",
            false,
            Degraded,
            &["warning Ceph"],
        ),
        (
            "OF_A_LATER_RELEASE",
            Err,
            "",
            false,
            Degraded,
            &["warning Ceph"],
        ),
        ("PG_DAMAGED", Err, "1 pg inconsistent", true, Working, &[]),
        ("PG_DEGRADED", Warn, "2 pgs degraded", false, Degraded, &[]),
        (
            "AUTH_INSECURE_SERVICE_TICKETS",
            Err,
            "",
            false,
            Working,
            &[],
        ),
        (
            "OSDMAP_FLAGS",
            Warn,
            "noout flag(s) set",
            false,
            Working,
            &[],
        ),
    ] {
        let fixture = with_check(name, &severity, message, muted);
        assert_eq!(fixture.found(CEPH_ERROR), found, "{name}");
        assert_eq!(
            fixture
                .scene()
                .health()
                .state(&health::element::Element::CephCluster),
            state,
            "{name}"
        );
    }
}

#[test]
fn full_ceph_names_its_guests() {
    let mut fixture = with_check("OSD_FULL", &HealthStatus::Err, "1 full osd(s)", false);
    expect!["critical Ceph: 3 guests lost storage: Ceph is full, and accepts no writes"]
        .assert_eq(&alarms(&fixture));

    crate::testing::network::set_inactive(&mut fixture, "pve-01", "nas");
    assert_eq!(causes(&fixture, STORAGE_INACTIVE), ["ceph-error"]);
}

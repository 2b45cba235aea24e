//! Faults of HA, pmxcfs and the QDevice.

use expect_test::expect;
use facts::corosync::Qdevice;
use facts::proxmox::ha::{Disarm, FencingState, ServiceState};
use facts::system::power::{Power, PowerState};
use health::cluster::ha_testing::with_ha;

use crate::rule::names::*;
use crate::testing::{ClusterFixture, known, value};

#[test]
fn reports_disarmed_cluster() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    assert!(fixture.found(HA_DISARMED).is_empty());
    fixture.edit_all(|_, report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        manager.disarm = Some(Disarm {
            mode: Some("freeze".to_owned()),
            state: Some(FencingState::Disarmed),
        });
    });
    expect!["warning HA: HA is disarmed: HA would recover no guest"]
        .assert_eq(&fixture.sentences(HA_DISARMED));
}

#[test]
fn reports_stale_manager_status_only_with_services() {
    let mut fixture = ClusterFixture::with_nodes(3);
    let grow_old = |fixture: &mut ClusterFixture| {
        fixture.edit_all(|_, report| {
            let manager = value(&mut report.ha).manager.as_mut().unwrap();
            manager.is_old = Some(true);
        });
    };
    with_ha(&mut fixture);
    assert!(fixture.found(HA_NO_MASTER).is_empty());
    grow_old(&mut fixture);
    expect!["warning HA: no HA manager leads the cluster: HA would recover no guest"]
        .assert_eq(&fixture.sentences(HA_NO_MASTER));
    fixture.edit_all(|_, report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        manager.service_status = Some([].into());
    });
    assert!(fixture.found(HA_NO_MASTER).is_empty());
}

#[test]
fn reports_service_in_error_once() {
    let mut fixture = ClusterFixture::with_nodes(3);
    with_ha(&mut fixture);
    assert!(fixture.found(HA_SERVICE_ERROR).is_empty());
    fixture.edit_all(|_, report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        let services = manager.service_status.as_mut().unwrap();
        services.get_mut("vm:101").unwrap().state = Some(ServiceState::Error);
    });
    expect!["critical vm:101: HA has given up on vm:101 on pve-02"]
        .assert_eq(&fixture.sentences(HA_SERVICE_ERROR));

    for running in [Some(false), None] {
        fixture.edit("pve-02", |report| {
            value(&mut report.guests)
                .here
                .iter_mut()
                .for_each(|guest| guest.running = running)
        });
        assert_eq!(fixture.found(HA_SERVICE_ERROR), ["critical vm:101"]);
    }
}

#[test]
fn reports_the_first_error_until_pmxcfs_restarts() {
    let mut fixture = ClusterFixture::with_nodes(3);
    for line in [
        "[database] crit: commit transaction failed: disk I/O error",
        "[dcdb] crit: serious internal error - stop cluster connection",
        "[status] notice: all data is up to date",
    ] {
        fixture.log("pve-02", "pmxcfs", line);
    }
    expect!["critical pmxcfs on pve-02: pmxcfs on pve-02 has failed, and accepts no changes"]
        .assert_eq(&fixture.sentences(PMXCFS_FAILED));
    fixture.log("pve-02", "pmxcfs", "[main] notice: teardown filesystem");
    assert!(fixture.found(PMXCFS_FAILED).is_empty());
}

fn device(fixture: &mut ClusterFixture, votes: u32, flags: &str) {
    fixture.edit_all(|_, report| {
        value(&mut report.corosync).qdevice = Some(Qdevice {
            votes: Some(votes),
            flags: Some(flags.to_owned()),
            ..Qdevice::default()
        });
    });
}

#[test]
fn reports_registered_qdevice_without_a_vote() {
    let mut fixture = ClusterFixture::with_nodes(2);
    assert!(fixture.found(QDEVICE_NOT_VOTING).is_empty());
    device(&mut fixture, 1, "A,V,NMW");
    assert!(fixture.found(QDEVICE_NOT_VOTING).is_empty());
    device(&mut fixture, 0, "A,NV,NMW");
    expect![
        "warning qdevice: qnetd is down or unreachable: the cluster has lost the qdevice's vote"
    ]
    .assert_eq(&fixture.sentences(QDEVICE_NOT_VOTING));
    fixture.edit("pve-01", |report| {
        value(&mut report.corosync).qdevice = Some(Qdevice {
            votes: Some(1),
            ..Qdevice::default()
        });
    });
    expect!["warning qdevice: the qdevice casts no vote for pve-02: the cluster has lost the qdevice's vote"].assert_eq(&fixture.sentences(QDEVICE_NOT_VOTING));
}

#[test]
fn daemon_that_stops_with_its_node_is_no_fault() {
    let mut fixture = ClusterFixture::with_nodes(2);
    device(&mut fixture, 1, "A,V,NMW");
    for (state, count) in [(PowerState::Running, 1), (PowerState::ShuttingDown, 0)] {
        fixture.edit("pve-02", |report| {
            let device = value(&mut report.corosync).qdevice.as_mut().unwrap();
            (device.votes, device.flags) = (Some(0), Some("NA,NV,NMW".to_owned()));
            report.power = known(Power {
                state,
                ..Power::default()
            });
        });
        assert_eq!(fixture.found(QDEVICE_NOT_VOTING).len(), count);
    }
}

#[test]
fn reports_daemon_that_never_registered() {
    let mut fixture = ClusterFixture::with_nodes(2);
    crate::testing::with_qdevice(&mut fixture);
    assert!(fixture.found(QDEVICE_NOT_VOTING).is_empty());
    fixture.edit_all(|_, report| value(&mut report.corosync).qdevice = None);
    expect!["warning qdevice: corosync-qdevice does not run on pve-01, pve-02: the cluster has lost the qdevice's vote"].assert_eq(&fixture.sentences(QDEVICE_NOT_VOTING));
}

#[test]
fn removed_qdevice_is_no_fault() {
    let mut fixture = ClusterFixture::with_nodes(2);
    device(&mut fixture, 0, "NA,NV,NMW");
    for (votes, count) in [(1, 1), (0, 0)] {
        fixture.edit_all(|_, report| {
            let device = value(&mut report.corosync).qdevice.as_mut().unwrap();
            device.votes_if_cast = Some(votes);
        });
        assert_eq!(fixture.found(QDEVICE_NOT_VOTING).len(), count);
    }
}

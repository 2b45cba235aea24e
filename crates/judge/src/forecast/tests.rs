//! Tests forecasts for three nodes, which run vm:101, vm:102 and vm:103 under HA.

use expect_test::expect;
use facts::parse::storage::parse_replication;
use facts::proxmox::ha::{Disarm, FencingState, ServiceState};
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use health::cluster::ConnectionState;
use health::whatif::FailureSet;
use health::whatif::risks::{self, Depth};
use jiff::Timestamp;

use super::*;
use crate::check::tests::guests::{
    VM, datacenter, edit_ha, edit_service, ha_guest, migrating, plain_guest, rules,
};
use crate::testing::network::stock;
use crate::testing::{ClusterFixture, iface, name, value};

fn forecast(fixture: &ClusterFixture, part: Element) -> Forecast {
    let scene = fixture.scene();
    let nodes = Vec::from_iter(scene.nodes());
    let outcome = scene.what_if().unwrap().simulate(&FailureSet::down([part]));
    Forecaster::new(&scene, &nodes).forecast(outcome.unwrap())
}

pub(crate) fn crash(fixture: &ClusterFixture, node: &str) -> Forecast {
    forecast(fixture, Element::Node(name(node)))
}

fn fates(forecast: &Forecast) -> String {
    words::sentences(&forecast.guests).join("\n")
}

fn mixed_guests() -> ClusterFixture {
    let mut fixture = migrating(stock(3));
    plain_guest(&mut fixture, "pve-03", "vm:110", "name: mail\nonboot: 1");
    ha_guest(&mut fixture, "pve-03", "vm:111", "scsi0: lvm:vm-111-disk-0");
    ha_guest(&mut fixture, "pve-03", "vm:112", "usb0: host=10c4:ea60");
    ha_guest(&mut fixture, "pve-03", "vm:113", VM);
    fixture
}

#[test]
fn crash_has_a_fate_for_each_guest() {
    let forecast = crash(&mixed_guests(), "pve-03");
    assert_eq!(forecast.outcome.rank, Rank::GuestsDown);
    expect![[r#"
        VM 110 "mail" stays down (not managed by HA).
        VM 111 stays down (its disk scsi0 is local, and not replicated to pve-02).
        VM 112 might stay down (it uses usb0 of the host).
        VM 103 "web-3" restarts on pve-01 within 3 min.
        VM 113 restarts on pve-02 within 3 min."#]]
    .assert_eq(&fates(&forecast));
}

#[test]
fn alert_about_a_dead_node_has_the_same_fates() {
    let mut fixture = mixed_guests();
    fixture
        .leave(3)
        .connection("pve-03", ConnectionState::Silent);
    expect![[r#"critical pve-03: 5 guests on pve-03 might be offline: pve-03 is down or cut off: VM 111 stays down (its disk scsi0 is local, and not replicated to pve-02); VM 112 might stay down (it uses usb0 of the host); VM 103 "web-3" and VM 113 restart on other nodes within 3 min; affects VM 103 "web-3", VM 110 "mail", VM 111 and 2 more"#]].assert_eq(&fixture.sentences(crate::rule::names::NODE_LEFT));
}

#[test]
fn alerts_about_two_dead_nodes_promise_no_node_twice() {
    let mut fixture = migrating(stock(5));
    rules(
        &mut fixture,
        "resource-affinity: a\n\taffinity negative\n\tresources vm:102,vm:103,vm:104,vm:105\n",
    );
    fixture.leave(4).leave(5);
    expect![[r#"
        critical pve-04: pve-04 will reset at about 08:01:00 UTC: pve-04 runs, but is cut off from the others; VM 104 "web-4" restarts on pve-01 within 3 min
        critical pve-05: pve-05 will reset at about 08:01:00 UTC: pve-05 runs, but is cut off from the others; VM 105 "web-5" stays down (the HA rule a excludes the remaining nodes)"#]].assert_eq(&fixture.sentences(crate::rule::names::NODE_LEFT));
}

#[test]
fn failed_recovery_overrules_the_simulation() {
    let mut fixture = migrating(stock(3));
    edit_service(&mut fixture, "vm:103", &ServiceState::Recovery);
    assert_eq!(
        crash(&fixture, "pve-03").guests[0].effect,
        Effect::StaysDown(RecoveryObstacle::NoNodeFound)
    );
}

#[test]
fn slow_regrouping_puts_the_recovery_at_risk() {
    let mut fixture = migrating(stock(3));
    health::cluster::testing::token(&mut fixture, 40_000, 48_000);
    expect![[r#"
        VM 101 "web-1" and VM 102 "web-2" might be stopped by a reset.
        VM 103 "web-3" might stay down (the failure might also hit the other nodes)."#]]
    .assert_eq(&fates(&crash(&fixture, "pve-03")));
}

#[test]
fn crash_of_the_master_takes_longer() {
    expect![[r#"VM 101 "web-1" restarts on pve-02 within 4 min."#]]
        .assert_eq(&fates(&crash(&migrating(stock(3)), "pve-01")));
}

#[test]
fn other_schedulers_name_only_a_forced_destination() {
    let mut fixture = migrating(stock(3));
    datacenter(&mut fixture, "crs: ha=static");
    ha_guest(&mut fixture, "pve-03", "vm:113", VM);
    rules(
        &mut fixture,
        "node-affinity: a\n\tresources vm:113\n\tnodes pve-01\n\taffinity negative\n",
    );
    expect![[r#"
        VM 103 "web-3" restarts on another node within 3 min.
        VM 113 restarts on pve-02 within 3 min."#]]
    .assert_eq(&fates(&crash(&fixture, "pve-03")));
}

#[test]
fn unmanaged_guests_count_by_the_version_of_ha() {
    for (version, node) in [
        (Some("4.0.7"), Some("pve-01")),
        (Some("5.1.2"), Some("pve-02")),
        (None, None),
    ] {
        let mut fixture = migrating(stock(3));
        plain_guest(&mut fixture, "pve-01", "vm:110", VM);
        fixture.edit_all(|_, report| {
            let package = version.map(|version| ("pve-ha-manager".to_owned(), version.to_owned()));
            value(&mut report.packages).versions = package.into_iter().collect();
        });

        let expected = Effect::Restarts {
            on: node.map(name),
            within_s: 180,
        };
        assert_eq!(crash(&fixture, "pve-03").guests[0].effect, expected);
    }
}

#[test]
fn replica_loses_the_changes_since_its_last_run() {
    let mut fixture = migrating(stock(3));
    ha_guest(&mut fixture, "pve-03", "vm:103", "scsi0: zfs:vm-103-disk-0");
    let text = "local: 103-0\n\ttarget pve-01\n\nlocal: 103-1\n\ttarget pve-02\n";
    let mut jobs = parse_replication(text).unwrap().value;
    for (job, age_s) in jobs.iter_mut().zip([700, 7_000]) {
        job.state.last_sync = Timestamp::from_millisecond(fixture.now.unix_ms - age_s * 1_000).ok();
    }
    fixture.edit("pve-03", |report| {
        value(&mut report.storage).replication = Some(jobs)
    });
    expect!["VM 103 restarts on pve-01 within 3 min, and loses up to 12 min of data."]
        .assert_eq(&fates(&crash(&fixture, "pve-03")));

    datacenter(&mut fixture, "crs: ha=dynamic");
    expect!["VM 103 restarts on another node within 3 min, and loses up to 1 h 57 min of data."]
        .assert_eq(&fates(&crash(&fixture, "pve-03")));
}

#[test]
fn lost_quorum_also_stops_the_survivor() {
    expect![[r#"VM 101 "web-1" and VM 102 "web-2" stay down (HA needs quorum)."#]]
        .assert_eq(&fates(&crash(&migrating(stock(2)), "pve-02")));
}

#[test]
fn fenced_node_counts_as_crashed() {
    let fixture = mixed_guests();
    let cut = forecast(&fixture, Element::Iface(name("pve-03"), iface("nic0")));
    assert_eq!(cut.guests, crash(&fixture, "pve-03").guests);
}

#[test]
fn recovery_needs_a_working_and_understood_ha() {
    fn effect(change: impl Fn(&mut ClusterFixture)) -> Effect {
        let mut fixture = migrating(stock(3));
        change(&mut fixture);
        crash(&fixture, "pve-03").guests.remove(0).effect
    }

    let disarm = Disarm {
        mode: None,
        state: Some(FencingState::Disarmed),
    };
    let disarmed = effect(|fixture| {
        edit_ha(fixture, |ha| {
            ha.manager.as_mut().unwrap().disarm = Some(disarm.clone())
        })
    });
    assert_eq!(disarmed, Effect::StaysDown(RecoveryObstacle::Suspended));

    let stalled = effect(|fixture| {
        edit_ha(fixture, |ha| {
            ha.lrm.get_mut(&name("pve-02")).unwrap().is_old = Some(true)
        })
    });
    assert_eq!(stalled, Effect::MightStayDown(RecoveryObstacle::HaStalled));

    let unknown = Effect::MightStayDown(RecoveryObstacle::HaUnknown);
    assert_eq!(
        effect(|fixture| rules(fixture, "zone: a\n\tresources vm:103\n")),
        unknown
    );
    let unread = effect(|fixture| {
        fixture.edit_all(|_, report| report.ha = Reading::Failed(ReadError::other("denied")));
    });
    assert_eq!(unread, unknown);
}

#[test]
fn hardware_is_ranked_by_hurt_guests() {
    let fixture = mixed_guests();
    let scene = fixture.scene();
    let nodes = Vec::from_iter(scene.nodes());
    let risks = risks::risks(&mut scene.what_if().unwrap(), Depth::Singles).risks;

    let mut rows = Vec::new();
    for Forecast { outcome, guests } in Forecaster::new(&scene, &nodes).ranked(risks) {
        rows.push(format!(
            "{}: {:?}, {}",
            outcome.premise,
            outcome.worst,
            guests.len()
        ));
    }
    expect![[r#"
        storage nas fails: NetworkLost, 4
        nic0 of pve-03 fails: Fencing, 5
        node pve-03 fails: GuestsDown, 5
        nic0 of pve-01 fails: Fencing, 1
        nic0 of pve-02 fails: Fencing, 1
        node pve-01 fails: GuestsRestart, 1
        node pve-02 fails: GuestsRestart, 1
        storage pbs fails: RedundancyLost, 0
        nic1 of pve-01 fails: Nothing, 0
        nic2 of pve-01 fails: Nothing, 0
        nic3 of pve-01 fails: Nothing, 0
        nic1 of pve-02 fails: Nothing, 0
        nic2 of pve-02 fails: Nothing, 0
        nic3 of pve-02 fails: Nothing, 0
        nic1 of pve-03 fails: Nothing, 0
        nic2 of pve-03 fails: Nothing, 0
        nic3 of pve-03 fails: Nothing, 0"#]]
    .assert_eq(&rows.join("\n"));
}

//! Findings name the guests that they hurt now, and no others.

use expect_test::expect;
use facts::proxmox::guests::GuestNet;
use facts::proxmox::ha::ServiceState;
use health::cluster::ConnectionState;
use health::state::Harm;

use crate::rule::findings;
use crate::testing::network::*;
use crate::testing::value;

/// Returns each guest that any finding names, with its harm.
fn hurt(fixture: &ClusterFixture) -> Vec<(u32, Harm)> {
    let mut all = Vec::new();
    for finding in findings(&fixture.scene()) {
        all.extend(
            finding
                .news
                .hurt
                .iter()
                .map(|hurt| (hurt.guest.id, hurt.harm)),
        );
    }
    all.sort();
    all.dedup();
    all
}

#[test]
fn lost_redundancy_hurts_nobody() {
    let mut fixture = trunk(LACP);
    assert_eq!(hurt(&fixture), []);

    pull(&mut fixture, "pve-03", "nic0");
    assert_ne!(alarms(&fixture), "");
    assert_eq!(hurt(&fixture), []);
}

#[test]
fn guest_is_named_before_the_fault() {
    let mut fixture = separate();
    fixture.edit("pve-03", |report| {
        let guest = &mut value(&mut report.guests).here[0];
        guest.config.as_mut().unwrap().name = Some("db".to_owned());
    });
    pull(&mut fixture, "pve-03", "nic3");
    expect![[r#"critical pve-03/nic3: VM 103 "db" has no network: pve-03 nic3 lost link"#]]
        .assert_eq(&alarms(&fixture));
}

#[test]
fn guest_with_a_second_card_keeps_a_network() {
    let mut fixture = separate();
    fixture.edit("pve-03", |report| {
        let second = GuestNet {
            bridge: Some("vmbr0".to_owned()),
            ..card(report).clone()
        };
        let guest = &mut value(&mut report.guests).here[0];
        guest.config.as_mut().unwrap().nets.push(second);
    });
    pull(&mut fixture, "pve-03", "nic3");
    assert_eq!(hurt(&fixture), [(103, Harm::OneNetwork)]);
}

#[test]
fn stopped_guest_is_not_hurt() {
    let mut fixture = separate();
    fixture.edit("pve-03", |report| {
        value(&mut report.guests).here[0].running = Some(false);
    });
    pull(&mut fixture, "pve-03", "nic2");
    pull(&mut fixture, "pve-03", "nic3");
    assert_eq!(hurt(&fixture), []);
}

#[test]
fn inactive_storage_hurts_only_guests_of_that_node() {
    let mut fixture = separate();
    set_inactive(&mut fixture, "pve-02", "nas");
    assert_eq!(hurt(&fixture), [(102, Harm::Storage)]);
}

#[test]
fn guests_of_a_lost_node_are_named_until_they_run_elsewhere() {
    let mut fixture = separate();
    let mut guests = Vec::new();
    fixture.edit("pve-03", |report| {
        guests.clone_from(&value(&mut report.guests).here);
    });

    fixture.connection("pve-03", ConnectionState::Silent);
    assert_eq!(hurt(&fixture), [], "only the agent is silent");

    fixture.leave(3);
    assert_eq!(hurt(&fixture), [(103, Harm::MayBeOffline)]);

    fixture.edit("pve-01", |report| {
        value(&mut report.guests).here.extend(guests);
    });
    assert_eq!(hurt(&fixture), []);
}

#[test]
fn service_in_error_hurts_only_if_its_guest_is_stopped() {
    let mut fixture = separate();
    migrate_by_ha(&mut fixture);
    fixture.edit_all(|_, report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        let services = manager.service_status.as_mut().unwrap();
        services.get_mut("vm:102").unwrap().state = Some(ServiceState::Error);
    });
    assert_eq!(hurt(&fixture), []);

    fixture.edit("pve-02", |report| {
        value(&mut report.guests).here[0].running = Some(false);
    });
    assert_eq!(hurt(&fixture), [(102, Harm::Stopped)]);
}

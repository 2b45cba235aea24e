//! Storages that are down.

use expect_test::expect;

use crate::rule::names::*;
use crate::testing::network::*;

#[test]
fn storages_on_one_server_are_one_alarm() {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        storage_config(report, "pbs").server = Some(NAS.to_owned());
    });
    fixture.edit("pve-01", |report| {
        let disks = &mut value(&mut report.guests).here[0]
            .config
            .as_mut()
            .unwrap()
            .disks;
        let mut second = disks.last().unwrap().clone();
        second.storage = Some("pbs".to_owned());
        disks.push(second);
    });
    set_inactive(&mut fixture, "pve-01", "nas");
    set_inactive(&mut fixture, "pve-01", "pbs");
    expect![[r#"critical storage nas: VM 101 "web-1" lost storage: 10.40.0.200 answers, but does not serve storage nas to pve-01"#]]
    .assert_eq(&alarms(&fixture));
}

#[test]
fn inactive_storage_counts_only_if_it_is_needed() {
    let mut fixture = separate();
    set_inactive(&mut fixture, "pve-01", "pbs");
    assert!(alarms(&fixture).is_empty());
    for node in ["pve-01", "pve-02", "pve-03"] {
        set_inactive(&mut fixture, node, "nas");
    }
    expect!["critical storage nas: 3 guests lost storage: 10.40.0.200 answers, but does not serve storage nas to pve-01..03"]
        .assert_eq(&alarms(&fixture));
    fixture.edit_all(|_, report| value(&mut report.guests).here[0].running = Some(false));
    assert!(alarms(&fixture).is_empty());
}

#[test]
fn local_storage_counts_for_a_stopped_ha_guest() {
    let mut fixture = separate();
    fixture.edit_all(|_, report| {
        let nas = storage_config(report, "nas");
        (nas.kind, nas.server) = (facts::proxmox::storage::StorageKind::Zfs, None);
        value(&mut report.guests).here[0].running = Some(false);
    });
    set_inactive(&mut fixture, "pve-01", "nas");
    assert!(fixture.found(STORAGE_INACTIVE).is_empty());
    migrate_by_ha(&mut fixture);
    assert_eq!(fixture.found(STORAGE_INACTIVE), ["warning storage nas"]);
}

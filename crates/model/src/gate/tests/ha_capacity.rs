//! Tests whether other nodes have room for the services that HA moves.

use super::*;
use expect_test::expect;
use facts::guests::GuestDisk;
use facts::ha_config::{Affinity, HaRule, HaRuleKind};
use facts::storage::{ReplicationJob, Storage, StorageConfig, StorageKind, StorageSeen};

/// A cluster in which HA fails over guest 100 of pve-03, with the given memory.
fn failover(memory_gib: u64) -> ClusterFixture {
    let mut fixture = ordinary(3);
    let policy = ShutdownPolicy::Failover;
    with_service(&mut fixture, Some(&policy), &ServiceState::Started);
    edit_guest(&mut fixture, |config| {
        config.memory_mib = Some(memory_gib << 10);
    });
    fixture
}

fn edit_guest(fixture: &mut ClusterFixture, change: impl FnOnce(&mut GuestConfig)) {
    fixture.edit("pve-03", |report| {
        let guest = &mut value(&mut report.guests).here[0];
        change(guest.config.as_mut().unwrap());
    });
}

#[track_caller]
fn nowhere(fixture: &ClusterFixture) -> String {
    let verdict = reboot(fixture, "pve-03");
    expect(&verdict, Answer::Warn, ReasonKind::FitsNowhere);
    let mut of_kind = verdict.reasons.into_iter();
    let found = of_kind.find(|reason| reason.kind == ReasonKind::FitsNowhere);
    found.unwrap().text.to_string()
}

#[test]
fn service_that_fits_elsewhere_is_go() {
    let verdict = reboot(&failover(8), "pve-03");
    assert_eq!(verdict.answer, Answer::Go, "{:#?}", verdict.reasons);
}

#[test]
fn service_too_large_for_any_node_warns() {
    let mut fixture = failover(64);
    fixture.edit("pve-02", |report| report.host = known(free_memory(40)));
    expect![
        "no other node has enough free memory for vm:100 (64.0 GiB): pve-02 has the most, 40.0 GiB"
    ]
    .assert_eq(&nowhere(&fixture));
    fixture.edit_all(|_, report| report.host = Reading::NeverHeard);
    expect!["no other node has enough free memory for vm:100 (64.0 GiB): no node that can run it reports its memory"].assert_eq(&nowhere(&fixture));
}

#[test]
fn second_service_does_not_fit_once_the_first_is_placed() {
    let mut fixture = failover(20);
    fixture.edit("pve-02", |report| report.host = known(free_memory(1)));
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    fixture.edit_all(|_, report| {
        let ha = value(&mut report.ha);
        let manager = ha.manager.as_mut().unwrap();
        let services = manager.service_status.as_mut().unwrap();
        let another = services["vm:100"].clone();
        services.insert("vm:101".to_owned(), another);
    });
    fixture.edit("pve-03", |report| {
        let guests = value(&mut report.guests);
        let mut another = guests.here[0].clone();
        another.id = 101;
        guests.here.push(another);
    });
    expect![
        "no other node has enough free memory for vm:101 (20.0 GiB): pve-01 has the most, 12.0 GiB"
    ]
    .assert_eq(&nowhere(&fixture));
}

#[test]
fn service_bound_to_its_node_has_no_destination() {
    let mut fixture = failover(8);
    edit_guest(&mut fixture, |config| {
        config.passthrough = vec![Passthrough {
            slot: "hostpci0".to_owned(),
            mapping: None,
            device: Some("0000:01:00.0".to_owned()),
        }];
    });
    expect!["no other node can run vm:100: it uses hostpci0 of the host"]
        .assert_eq(&nowhere(&fixture));

    let mut fixture = failover(8);
    fixture.edit("pve-02", |report| report.host = known(free_memory(4)));
    fixture.edit_all(|_, report| {
        let rule = HaRule {
            id: "pinned".to_owned(),
            kind: HaRuleKind::NodeAffinity,
            disabled: false,
            affinity: None,
            strict: true,
            resources: vec!["vm:100".to_owned()],
            nodes: vec![(name("pve-02"), None), (name("pve-03"), None)],
        };
        value(&mut report.ha).config.rules = Some(vec![rule]);
    });
    expect![
        "no other node has enough free memory for vm:100 (8.0 GiB): pve-02 has the most, 4.0 GiB"
    ]
    .assert_eq(&nowhere(&fixture));
}

/// Puts the guest's only disk on a storage that is active on the nodes in `seen_on`.
fn on_storage(fixture: &mut ClusterFixture, kind: StorageKind, seen_on: &[&str]) {
    edit_guest(fixture, |config| {
        config.disks = vec![GuestDisk {
            slot: "scsi0".to_owned(),
            storage: Some("store".to_owned()),
            cdrom: false,
            shared: false,
            ..GuestDisk::default()
        }];
    });
    let seen = |node: &&str| StorageSeen {
        node: name(node),
        storage: "store".to_owned(),
        at: None,
    };
    fixture.edit("pve-03", |report| {
        report.storage = known(Storage {
            configured: Some(vec![StorageConfig {
                base: None,
                id: "store".to_owned(),
                kind,
                nodes: None,
                disabled: false,
                shared: None,
                server: None,
                path: None,
            }]),
            seen: Some(seen_on.iter().map(seen).collect()),
            replication: Some(Vec::new()),
            ..Storage::default()
        });
    });
}

#[test]
fn storage_must_be_active_on_the_destination() {
    let mut fixture = failover(8);
    on_storage(&mut fixture, StorageKind::Nfs, &["pve-02", "pve-03"]);
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    on_storage(&mut fixture, StorageKind::Nfs, &["pve-03"]);
    expect!["no other node has enough free memory for vm:100 (8.0 GiB): no node that can run it reports its memory"].assert_eq(&nowhere(&fixture));
    // If the storage is not reported active anywhere, no node counts as having it.
    on_storage(&mut fixture, StorageKind::Nfs, &[]);
    nowhere(&fixture);
}

#[test]
fn replicated_disk_limits_the_destination() {
    let mut fixture = failover(8);
    on_storage(
        &mut fixture,
        StorageKind::Zfs,
        &["pve-01", "pve-02", "pve-03"],
    );
    expect!["no other node can run vm:100: its disk scsi0 is on local storage"]
        .assert_eq(&nowhere(&fixture));
    fixture.edit("pve-03", |report| {
        let storage = value(&mut report.storage);
        storage.replication = Some(vec![ReplicationJob {
            id: "100-0".to_owned(),
            guest: Some(100),
            target: Some(name("pve-02")),
            source: None,
            disabled: false,
            removed: false,
            is_working: None,
        }]);
    });
    assert_eq!(reboot(&fixture, "pve-03").answer, Answer::Go);
    fixture.edit("pve-02", |report| report.host = known(free_memory(4)));
    expect![
        "no other node has enough free memory for vm:100 (8.0 GiB): pve-02 has the most, 4.0 GiB"
    ]
    .assert_eq(&nowhere(&fixture));
}

#[test]
fn node_in_maintenance_takes_no_services() {
    let mut fixture = failover(8);
    fixture.edit_all(|_, report| {
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        let both = [name("pve-01"), name("pve-02")];
        manager
            .node_status
            .extend(both.map(|node| (node, HaNodeState::Maintenance)));
    });
    nowhere(&fixture);
}

#[test]
fn services_of_all_targets_compete_for_memory() {
    let mut fixture = ordinary(5);
    let policy = ShutdownPolicy::Failover;
    with_service(&mut fixture, Some(&policy), &ServiceState::Started);
    fixture.edit_all(|node, report| {
        report.host = known(free_memory(if *node == name("pve-05") { 24 } else { 1 }));
        let manager = value(&mut report.ha).manager.as_mut().unwrap();
        let services = manager.service_status.as_mut().unwrap();
        let mut another = services["vm:100"].clone();
        another.node = Some(name("pve-04"));
        services.insert("vm:101".to_owned(), another);
        let guest = &mut value(&mut report.guests).here[0];
        guest.config.as_mut().unwrap().memory_mib = Some(20 << 10);
        if *node == name("pve-04") {
            guest.id = 101;
        }
    });
    for one in ["pve-03", "pve-04"] {
        assert_eq!(reboot(&fixture, one).answer, Answer::Go, "{one}");
    }
    let both = judged(&fixture, &["pve-03", "pve-04"], Action::Reboot);
    expect(&both, Answer::Warn, ReasonKind::FitsNowhere);
}

#[test]
fn service_with_a_resource_affinity_rule_is_a_warning() {
    let mut fixture = failover(8);
    fixture.edit_all(|_, report| {
        let rule = HaRule {
            id: "apart".to_owned(),
            kind: HaRuleKind::ResourceAffinity,
            resources: vec!["vm:100".to_owned(), "vm:200".to_owned()],
            disabled: false,
            nodes: Vec::new(),
            strict: false,
            affinity: Some(Affinity::Negative),
        };
        value(&mut report.ha).config.rules = Some(vec![rule]);
    });
    expect!["no other node can run vm:100: the HA rule apart might forbid it"]
        .assert_eq(&nowhere(&fixture));
}

#[test]
fn lost_node_finding_says_where_to_free_memory() {
    let mut fixture = failover(64);
    fixture.edit_all(|_, report| report.host = known(free_memory(8)));
    fixture.edit("pve-02", |report| report.host = known(free_memory(32)));
    fixture.leave(3);
    let found = crate::rule::findings(&fixture.scene());
    let left = found
        .iter()
        .find(|found| found.rule == crate::rule::corosync_node_left::RULE)
        .unwrap();
    expect![[r#"
        pve-03 runs, but is cut off from the others: no other node has memory for 1 HA guest (vm:100); 3 of 3 votes left, can lose 1 more
        Free 32 GiB on pve-02. Check the cables and switch ports of pve-03's corosync networks; `corosync-cfgtool -s` there shows which are down."#]].assert_eq(&format!("{}\n{}", left.text, left.remedy.concat()));
}

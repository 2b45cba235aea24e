//! Outages in which guests did not move, or did not come back.

use super::super::guests::{
    VM, datacenter, edit_ha, ha_guest, migrating, plain_guest, rules, told,
};
use super::super::*;
use crate::maintenance::record::Maintenance;
use crate::maintenance::recovery::{Reboot, missing};
use crate::maintenance::testing::held;
use crate::testing::network::{self as network, STOCK, layout, link, stock};
use expect_test::expect;

#[test]
fn shutdown_hands_containers_with_local_disks_to_another_node() {
    let mut fixture = migrating(stock(3));
    datacenter(&mut fixture, "");
    for id in [200, 201] {
        let disk = format!("rootfs: lvm:vm-{id}-disk-0");
        ha_guest(&mut fixture, "pve-01", &format!("ct:{id}"), &disk);
    }
    expect![[r#"NO-GO CT 200 and 1 more would not start on pve-02: its disk rootfs is local, and not replicated to pve-02 | 1 restarts on another node: VM 101 "web-1""#]].assert_eq(&told(&fixture, Action::Shutdown));
    datacenter(&mut fixture, "ha: shutdown_policy=migrate");
    expect!["GO 1 moves by HA | 2 restart on other nodes: CT 200 and CT 201"]
        .assert_eq(&told(&fixture, Action::Shutdown));
}

#[test]
fn ha_sends_a_vm_to_a_node_with_fewer_threads_than_it_has_cores() {
    let mut fixture = migrating(stock(3));
    ha_guest(&mut fixture, "pve-01", "vm:101", &format!("{VM}cores: 8"));
    fixture.edit("pve-02", |report| {
        value(&mut report.host).cpu_threads = Some(4)
    });
    expect!["NO-GO VM 101 cannot leave, so the shutdown would hang: it has 8 cores, and pve-02 has 4 threads"].assert_eq(&told(&fixture, Action::Reboot));
    // After a failed start, HA tries pve-03.
    let mut recovering = fixture.clone();
    datacenter(&mut recovering, "");
    expect!["WARN VM 101 might not work on pve-02: it has 8 cores, and pve-02 has 4 threads"]
        .assert_eq(&told(&recovering, Action::Shutdown));
    rules(
        &mut fixture,
        "node-affinity: big\n\tresources vm:101\n\tnodes pve-01,pve-03\n",
    );
    assert_eq!(told(&fixture, Action::Reboot), "GO 1 moves by HA");
}

#[test]
fn vms_are_on_a_bridge_that_only_their_node_has() {
    let add_bridge = |fixture: &mut ClusterFixture, node: &str| {
        fixture.edit(node, |report| {
            let mut bridge = link(report, "vmbr0").clone();
            (bridge.name, bridge.addresses) = (network::iface("vmbr1"), Some(Vec::new()));
            value(&mut report.links).push(bridge);
            let text = format!("{STOCK}auto vmbr1\niface vmbr1 inet manual\n bridge-ports none\n");
            let number = node.strip_prefix("pve-").unwrap().parse().unwrap();
            value(&mut report.interfaces).current = Some(network::configuration(&text, number));
        });
    };
    let mut fixture = migrating(stock(3));
    add_bridge(&mut fixture, "pve-01");
    plain_guest(
        &mut fixture,
        "pve-01",
        "vm:110",
        "net0: virtio,bridge=vmbr1",
    );
    expect!["GO 1 moves by HA | 1 stops and will not start again by itself: VM 110 | 1 cannot migrate to any other node: VM 110, because pve-02 does not have guest network vmbr1"].assert_eq(&told(&fixture, Action::Shutdown));
    ha_guest(
        &mut fixture,
        "pve-01",
        "vm:110",
        "net0: virtio,bridge=vmbr1",
    );
    expect!["NO-GO VM 110 cannot leave, so the shutdown would hang: pve-03 does not have guest network vmbr1 | 1 moves by HA"].assert_eq(&told(&fixture, Action::Shutdown));
    add_bridge(&mut fixture, "pve-02");
    add_bridge(&mut fixture, "pve-03");
    assert_eq!(told(&fixture, Action::Shutdown), "GO 2 move by HA");
}

/// Proxmox VE tags on the uplink instead, which fails without one or if its name is too long.
#[test]
fn tagged_vm_cannot_start_where_the_bridge_is_not_vlan_aware() {
    let judge = |uplink: Option<&str>| {
        let bridge = "auto vmbr1\niface vmbr1 inet manual\n bridge-ports nic1\n bridge-vlan-aware yes\n bridge-vids 2-4094\n";
        let mut fixture = migrating(layout(3, &format!("{STOCK}{bridge}"), &["10.10.0"], &[]));
        ha_guest(
            &mut fixture,
            "pve-01",
            "vm:101",
            "net0: virtio,bridge=vmbr1,tag=300",
        );
        fixture.edit("pve-02", |report| {
            link(report, "vmbr1").vlan_filtering = Some(false);
            for table in value(&mut report.bridges) {
                table.vlan_filtering = Some(false);
            }
            match uplink {
                Some(name) => link(report, "nic1").name = network::iface(name),
                None => {
                    link(report, "nic1").master = None;
                    let text =
                        format!("{STOCK}auto vmbr1\niface vmbr1 inet manual\n bridge-ports none\n");
                    value(&mut report.interfaces).current = Some(network::configuration(&text, 2));
                }
            }
        });
        told(&fixture, Action::Reboot)
    };
    expect!["NO-GO VM 101 cannot leave, so the shutdown would hang: VLAN 300 is missing on vmbr1 of pve-02"].assert_eq(&judge(None));
    assert_eq!(judge(Some("enp129s0f0np0")), judge(None));
    // The guest can start there, but such a bridge cannot show that the switch passes its VLAN.
    assert_eq!(judge(Some("nic1")), "WARN 1 moves by HA");
}

#[test]
fn reboot_without_evacuation_freezes_the_ha_guests() {
    let mut fixture = migrating(stock(3));
    datacenter(&mut fixture, "");
    ha_guest(
        &mut fixture,
        "pve-01",
        "ct:200",
        "rootfs: nas:vm-200-disk-0",
    );
    expect![[r#"GO 2 stay down until their node is back: CT 200 and VM 101 "web-1""#]]
        .assert_eq(&told(&fixture, Action::Reboot));
    let reasons = reboot(&fixture, "pve-01").reasons;
    let frozen = reasons
        .iter()
        .find(|it| it.kind == ReasonKind::GuestsFrozen);
    assert!(
        frozen
            .unwrap()
            .news
            .step_line()
            .contains("node-maintenance enable")
    );
}

#[test]
fn packages_are_upgraded_during_an_ha_migration() {
    let mut fixture = migrating(stock(3));
    edit_ha(&mut fixture, |ha| {
        let services = ha.manager.as_mut().unwrap().service_status.as_mut();
        let service = services.unwrap().get_mut("vm:101").unwrap();
        (service.state, service.target) = (Some(ServiceState::Migrate), Some(name("pve-02")));
    });
    let is_refused = |node| judged(&fixture, &[node], Action::Upgrade).answer == Answer::NoGo;
    assert_eq!(
        ["pve-01", "pve-02", "pve-03"].map(is_refused),
        [true, true, false]
    );
}

#[test]
fn guests_send_1500_bytes_into_a_tunnel_that_passes_1450() {
    let narrow = |fixture: &mut ClusterFixture, node: &str| {
        fixture.edit(node, |report| link(report, "vmbr1").mtu_bytes = Some(1450));
    };
    let mut fixture = migrating(network::separate());
    narrow(&mut fixture, "pve-02");
    expect![[r#"NO-GO VM 101 "web-1" might not work on pve-02: pve-02 vmbr1 has MTU 1450, but guest 102 sends 1500"#]].assert_eq(&told(&fixture, Action::Reboot));
    narrow(&mut fixture, "pve-01");
    narrow(&mut fixture, "pve-03");
    assert_eq!(told(&fixture, Action::Reboot), "GO 1 moves by HA");
    assert_eq!(network::alarms(&fixture), "");
    plain_guest(
        &mut fixture,
        "pve-01",
        "vm:110",
        "net0: virtio,bridge=vmbr1,mtu=1500",
    );
    expect!["warning pve-01/vmbr1: guest network vmbr1 is unreliable for 2 guests on pve-01: pve-01 vmbr1 has MTU 1450, but guest 110 sends 1500"].assert_eq(&network::alarms(&fixture));
}

#[test]
fn updater_begins_the_next_node_while_one_reboots() {
    let mut fixture = migrating(stock(5));
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    fixture.edit("pve-02", |report| {
        value(&mut report.power).state = PowerState::Booting
    });
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::NodeComing,
    );
    without(&mut fixture, 2);
    fixture.connection("pve-02", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
}

#[test]
fn updater_leaves_each_node_in_maintenance() {
    let mut fixture = migrating(stock(3));
    let mut leave_in_maintenance = |node: &str| {
        edit_ha(&mut fixture, |ha| {
            let states = &mut ha.manager.as_mut().unwrap().node_status;
            states.insert(name(node), HaNodeState::Maintenance);
        });
        told(&fixture, Action::Reboot)
    };
    assert_eq!(leave_in_maintenance("pve-02"), "WARN 1 moves by HA");
    expect![[r#"NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: no other node is available to HA"#]].assert_eq(&leave_in_maintenance("pve-03"));
}

#[test]
fn updater_migrates_to_a_node_that_is_shutting_down() {
    let mut fixture = migrating(stock(5));
    fixture.edit("pve-02", |report| {
        value(&mut report.power).state = PowerState::ShuttingDown
    });
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::NodeGoing,
    );
}

fn not_back(fixture: &ClusterFixture, maintenance: &Maintenance) -> String {
    let missing = missing(&fixture.scene(), maintenance, Reboot::AsPlanned);
    Vec::from_iter(missing.into_iter().map(|it| it.sentence)).join("; ")
}

fn stop_guests(fixture: &mut ClusterFixture) {
    fixture.edit("pve-01", |report| {
        for guest in &mut value(&mut report.guests).here {
            guest.running = Some(false);
        }
    });
}

#[test]
fn vm_does_not_start_after_the_reboot() {
    let mut fixture = migrating(stock(3));
    plain_guest(&mut fixture, "pve-01", "vm:110", "onboot: 1");
    plain_guest(&mut fixture, "pve-01", "vm:111", "onboot: 0");
    let maintenance = held(&fixture, "pve-01");
    stop_guests(fixture.reboot("pve-01"));
    expect![[r#"VM 101 "web-1" of pve-01 is not reported running yet; VM 110 of pve-01 is not reported running yet"#]].assert_eq(&not_back(&fixture, &maintenance));
    ha_guest(&mut fixture, "pve-02", "vm:101", VM);
    plain_guest(&mut fixture, "pve-01", "vm:110", "onboot: 1");
    assert_eq!(not_back(&fixture, &maintenance), "");
}

#[test]
fn guests_that_were_switched_off_on_purpose_are_not_expected_back() {
    let mut fixture = migrating(stock(3));
    plain_guest(&mut fixture, "pve-01", "vm:110", "onboot: 1");
    plain_guest(&mut fixture, "pve-01", "vm:111", "onboot: 1");
    let maintenance = held(&fixture, "pve-01");
    plain_guest(&mut fixture, "pve-01", "vm:110", "onboot: 0");
    fixture.edit("pve-01", |report| {
        value(&mut report.guests).here.retain(|it| it.id != 111)
    });
    edit_ha(&mut fixture, |ha| {
        let services = ha.manager.as_mut().unwrap().service_status.as_mut();
        services.unwrap().get_mut("vm:101").unwrap().state = Some(ServiceState::Stopped);
    });
    stop_guests(fixture.reboot("pve-01"));
    assert_eq!(not_back(&fixture, &maintenance), "");
    fixture.edit("pve-01", |report| report.guests = Reading::NeverHeard);
    assert_ne!(not_back(&fixture, &maintenance), "");
}

#[test]
fn storage_stays_inactive_after_the_reboot() {
    let mut fixture = migrating(stock(3));
    plain_guest(
        &mut fixture,
        "pve-01",
        "vm:110",
        "onboot: 1\nscsi0: lvm:vm-110-disk-0",
    );
    let maintenance = held(&fixture, "pve-01");
    fixture.reboot("pve-01");
    network::set_inactive(&mut fixture, "pve-01", "pbs");
    assert_eq!(not_back(&fixture, &maintenance), "");
    network::set_inactive(&mut fixture, "pve-01", "lvm");
    expect!["storage lvm on pve-01 is not back yet: storage lvm is down"]
        .assert_eq(&not_back(&fixture, &maintenance));
}

#[test]
fn node_is_not_back_without_a_storage_that_only_guests_elsewhere_use() {
    let mut fixture = migrating(stock(3));
    fixture.edit("pve-01", |report| value(&mut report.guests).here.clear());
    plain_guest(&mut fixture, "pve-02", "vm:110", "scsi0: lvm:vm-110-disk-0");
    let maintenance = held(&fixture, "pve-01");
    fixture.reboot("pve-01");
    network::set_inactive(&mut fixture, "pve-01", "lvm");
    expect!["storage lvm on pve-01 is not back yet: storage lvm is down"]
        .assert_eq(&not_back(&fixture, &maintenance));
}

#[test]
fn evacuated_node_is_not_back_without_the_storage_of_the_ha_guests() {
    let mut fixture = migrating(stock(3));
    fixture.edit("pve-01", |report| value(&mut report.guests).here.clear());
    ha_guest(&mut fixture, "pve-02", "vm:101", VM);
    let maintenance = held(&fixture, "pve-01");
    let mut seen = None;
    fixture.reboot("pve-01").edit("pve-01", |report| {
        let storage = value(&mut report.storage);
        (storage.inactive, seen) = (None, storage.seen.take());
    });
    expect!["storage nas on pve-01 is not back yet"].assert_eq(&not_back(&fixture, &maintenance));
    fixture.edit("pve-01", |report| value(&mut report.storage).seen = seen);
    assert_eq!(not_back(&fixture, &maintenance), "");
}

//! Faults that wait for a node's next boot.

use expect_test::expect;
use facts::network::interfaces::Interfaces;
use facts::report::reading::{ReadProblem, Reading};
use facts::system::boot::{Boot, FileSystem};

use crate::rule::names::*;
use crate::testing::boot::*;
use crate::testing::{ClusterFixture, known, value};

#[test]
fn ordinary_kernel_update_does_not_fail() {
    assert!(updated(|_| {}).found(BOOT_WOULD_FAIL).is_empty());
}

#[test]
fn names_every_problem() {
    let fixture = updated(|report| {
        next(report).initrd_bytes = None;
        set_unit(
            report,
            "networking",
            facts::system::units::UnitStart::NotEnabled,
        );
    });
    expect!["warning pve-03: pve-03 would not work after its next boot: the next kernel, 6.8.12-10-pve, has no initrd"].assert_eq(&fixture.sentences(BOOT_WOULD_FAIL));
}

#[test]
fn ordinary_kernel_update_is_no_risk() {
    assert!(updated(|_| {}).found(BOOT_AT_RISK).is_empty());
}

#[test]
fn names_the_unpinned_cards_in_use() {
    let fixture = updated(|report| {
        next(report).version = "6.14.8-2-pve".to_owned();
    });
    expect!["warning pve-03: pve-03 might not work after its next boot: the next kernel, 6.14.8-2-pve, is of another series and can rename eno1..3"].assert_eq(&fixture.sentences(BOOT_AT_RISK));
}

#[test]
fn ordinary_kernel_update_is_no_weak_point() {
    assert!(updated(|_| {}).found(BOOT_WEAK_POINT).is_empty());
}

#[test]
fn reports_unused_systemd_boot() {
    let fixture = updated(|report| {
        install(report, "systemd-boot", "252.38-1~deb12u1");
    });
    expect!["warning pve-03: pve-03 has a weak point in its boot setup: the unused package systemd-boot can replace GRUB in the upgrade to Proxmox VE 9"].assert_eq(&fixture.sentences(BOOT_WEAK_POINT));
}

fn bridge_on(port: &str) -> Interfaces {
    let text = format!(
        "auto bond0\niface bond0\n bond-slaves eno1 eno2\n bond-mode 802.3ad\n\
         auto vmbr0\niface vmbr0\n address 10.0.0.2/24\n bridge-ports {port}\n\
         auto eno3\niface eno3\n address 10.1.0.2/24\n"
    );
    let current = facts::parse::interfaces::parse("interfaces", &text)
        .unwrap()
        .value;
    Interfaces {
        current: Some(current),
        pending: None,
    }
}

#[test]
fn reports_renamed_port_and_full_disk() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit("pve-02", |report| {
        report.interfaces = known(bridge_on("bond0"))
    });
    assert!(fixture.found(NODE_WOULD_NOT_RETURN).is_empty());
    let root = FileSystem {
        mount_point: "/".to_owned(),
        used_percent: Some(99),
        ..FileSystem::default()
    };
    fixture.edit("pve-02", |report| {
        report.interfaces = known(bridge_on("enp3s0"));
        report.boot = known(Boot {
            file_systems: Some(vec![root]),
            ..Boot::default()
        });
    });
    expect!["warning pve-02: pve-02 would lose corosync link 0 and 2 more by a reboot or reload: its network file would be applied, but enp3s0 does not exist"].assert_eq(&fixture.sentences(NODE_WOULD_NOT_RETURN));
}

#[test]
fn reports_unreadable_pending_network_change() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit("pve-02", |report| {
        value(&mut report.boot).network_pending = Some(true);
        if let Reading::Known { problems, .. } = &mut report.interfaces {
            problems.push(ReadProblem::whole(
                "etc/network/interfaces.new",
                "it could not be read",
            ));
        }
    });
    expect!["warning pve-02: pve-02 would not come back from a reboot as it is: a pending network change cannot be read (interfaces.new)"].assert_eq(&fixture.sentences(NODE_WOULD_NOT_RETURN));
}

#[test]
fn reports_a_file_once_if_the_nodes_give_different_reasons() {
    let mut fixture = ClusterFixture::with_nodes(3);
    fixture.edit_all(|name, report| {
        let start = value(&mut report.corosync_conf).start.as_mut().unwrap();
        start.rejection = Some(format!("no link for {name}"));
    });
    assert_eq!(fixture.found(WOULD_NOT_REJOIN).len(), 1);
}

#[test]
fn reports_a_file_that_all_nodes_share_once() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(WOULD_NOT_REJOIN).is_empty());
    fixture.edit_all(|_, report| {
        let start = value(&mut report.corosync_conf).start.as_mut().unwrap();
        start.rejection = Some("line 19: Unexpected closing brace".to_owned());
    });
    expect!["warning the cluster: pve-01..03 would not rejoin the cluster after a reboot: corosync rejects /etc/corosync/corosync.conf: line 19: Unexpected closing brace"].assert_eq(&fixture.sentences(WOULD_NOT_REJOIN));
}

#[test]
fn reports_one_wrong_link_of_two() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(fixture.found(REJOIN_RISK).is_empty());
    fixture.edit("pve-02", |report| {
        let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
        conf.nodes[1].addresses.insert(1, "10.9.0.2".to_owned());
    });
    expect!["warning pve-02: pve-02 might not rejoin fully after a reboot: corosync.conf gives pve-02 the address 10.9.0.2 on link 1, and the cluster runs with 10.1.0.2"].assert_eq(&fixture.sentences(REJOIN_RISK));
}

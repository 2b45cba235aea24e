//! Tests what the failed steps of a rehearsal do to a verdict.

use super::guests::{datacenter, migrating, told};
use super::*;
use crate::rule::names::{BOOT_WOULD_FAIL, CONNECTION_BLOCKED, MOUNT_NOT_AT_BOOT};
use crate::testing::network::{stock, storage_config};
use facts::proxmox::guests::StartFile;
use facts::system::rehearsal::{
    BlockedConnection, LostMount, Rehearsal, Rejection, Service, Tester,
};

fn rehearse(fixture: &mut ClusterFixture, node: &str, change: impl FnOnce(&mut Rehearsal)) {
    fixture.edit(node, |report| change(value(&mut report.rehearsal)));
}

fn answers(fixture: &ClusterFixture) -> [Answer; 3] {
    ["pve-01", "pve-02", "pve-03"].map(|node| reboot(fixture, node).answer)
}

/// Gives the guest of pve-01 one file that it needs for its start.
fn with_file(mut fixture: ClusterFixture, slot: &str, name: &str) -> ClusterFixture {
    fixture.edit("pve-01", |report| {
        let config = value(&mut report.guests).here[0].config.as_mut().unwrap();
        config.files = vec![StartFile {
            slot: slot.into(),
            name: name.into(),
            ..StartFile::default()
        }];
    });
    fixture
}

#[test]
fn rejected_configuration_stops_only_that_reboot() {
    let mut fixture = migrating(stock(3));
    for (tester, answer) in [(Tester::Lvm, Answer::Warn), (Tester::Sshd, Answer::NoGo)] {
        let rejection = Rejection::new(tester, "line 5: Bad\r\nterminating");
        rehearse(&mut fixture, "pve-01", |tried| {
            tried.rejections = vec![rejection]
        });
        assert_eq!(answers(&fixture), [answer, Answer::Go, Answer::Go]);
    }
    expect!["warning pve-01: pve-01 would not work after its next boot: sshd rejects its configuration: line 5: Bad terminating"].assert_eq(&fixture.sentences(BOOT_WOULD_FAIL));
}

#[test]
fn lost_mount_counts_if_a_guest_needs_it() {
    for (file, path, answer) in [
        ("/mnt/ssd/data", "/mnt/ssd/other", Answer::Go),
        ("/mnt/ssd/data", "/mnt/ssd/data", Answer::NoGo),
        ("nas:101/disk.raw", "/mnt/ssd", Answer::NoGo),
    ] {
        let mut fixture = with_file(stock(3), "scsi1", file);
        datacenter(&mut fixture, "ha: shutdown_policy=freeze");
        fixture.edit_all(|_, report| storage_config(report, "nas").path = Some("/mnt/ssd".into()));
        rehearse(&mut fixture, "pve-01", |tried| {
            tried.lost_mounts = vec![LostMount {
                path: path.into(),
                mount_point: "/mnt/ssd".into(),
            }];
        });

        assert_eq!(
            answers(&fixture),
            [answer, Answer::Go, Answer::Go],
            "{file}"
        );
        if answer == Answer::NoGo {
            expect![[r#"warning pve-01: VM 101 "web-1" would not start after a reboot of pve-01: nothing mounts /mnt/ssd at boot"#]]
                .assert_eq(&fixture.sentences(MOUNT_NOT_AT_BOOT));
        }
    }
}

#[test]
fn blocked_connection_stops_the_reboot_of_both_ends() {
    let block = |service, server: &str| {
        let mut fixture = migrating(stock(3));
        let server = server.parse().unwrap();
        rehearse(&mut fixture, "pve-01", |tried| {
            tried.blocked = vec![BlockedConnection { service, server }]
        });
        fixture
    };

    let fixture = block(Service::Storage("nas".into()), "10.0.0.9:2049");
    assert_eq!(answers(&fixture), [Answer::NoGo, Answer::Go, Answer::Go]);
    expect!["warning the cluster: pve-01 would lose storage nas after a reboot: pve-01 cannot open a new connection to 10.0.0.9:2049, though old ones work"].assert_eq(&fixture.sentences(CONNECTION_BLOCKED));

    let unused = block(Service::Storage("backups".into()), "10.0.0.8:8007");
    assert_eq!(answers(&unused), [Answer::Go; 3]);

    let mut peer = stock(3);
    let mut address = None;
    peer.edit("pve-02", |report| {
        let bridge = crate::testing::network::link(report, "vmbr0");
        address = bridge
            .addresses
            .iter()
            .flatten()
            .next()
            .map(|own| own.address);
    });
    let on_peer = block(Service::Qdevice, &format!("{}:5403", address.unwrap()));
    assert_eq!(answers(&on_peer), [Answer::NoGo, Answer::NoGo, Answer::Go]);
}

#[test]
fn volume_must_exist_on_the_destination() {
    let volume = "nas:101/vm-101-disk-0.raw";
    let mut fixture = with_file(migrating(stock(3)), "scsi0", volume);
    for node in ["pve-02", "pve-03"] {
        rehearse(&mut fixture, node, |tried| {
            tried.missing_volumes = [volume.to_owned()].into()
        });
    }
    expect![[r#"NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: it needs nas:101/vm-101-disk-0.raw, which pve-02 does not have"#]].assert_eq(&told(&fixture, Action::Reboot));

    datacenter(&mut fixture, "ha: shutdown_policy=freeze");
    assert_ne!(reboot(&fixture, "pve-01").answer, Answer::NoGo);
}

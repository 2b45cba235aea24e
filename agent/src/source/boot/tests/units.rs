//! Compares the prediction with real systemd, on the trimmed unit files of a Debian 13.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use expect_test::expect;
use facts::system::units::{UnitStart, Units};

use super::{Host, collect, known};

const TREE: &str =
    include_str!("../../../../../crates/facts/fixtures/unit_file/debian-13-with-ceph");
const ANSWERS: &str =
    include_str!("../../../../../crates/facts/fixtures/unit_file/systemd-257-answers");

/// Unpacks the tree, and runs `edit` in its `/etc/systemd/system`.
fn edited(edit: &str) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    let tree = format!("{TREE}==> proc/sys/kernel/hostname\npve-01\n");
    for (head, text) in tree.split("==> ").filter_map(|it| it.split_once('\n')) {
        let path = root.path().join(head.split(' ').next().unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match head.split_once(" -> ") {
            Some((_, target)) => symlink(target, path).unwrap(),
            None => fs::write(path, text).unwrap(),
        }
    }
    symlink("usr/lib", root.path().join("lib")).unwrap();
    let functions = ANSWERS.split("## ").next().unwrap();
    let status = Command::new("sh")
        .args(["-ec", &format!("{functions}{edit}")])
        .current_dir(root.path().join("etc/systemd/system"))
        .status();
    assert!(status.unwrap().success(), "{edit}");
    root
}

fn units(root: &Path) -> Units {
    let boot = known(collect(&Host::captured(root).unwrap()));
    boot.units.unwrap()
}

#[test]
fn prediction_agrees_with_systemd() {
    let mut reasons = String::new();
    for case in ANSWERS.split("## ").skip(1) {
        let (name, rest) = case.split_once('\n').unwrap();
        let (edit, answer) = rest.split_once("# => ").unwrap();
        let units = units(edited(edit).path());
        let mut predicted = "starts".to_owned();
        for unit in ["ceph-mon@pve-01", "corosync", "networking", "pve-cluster"] {
            match &units.at_boot[&format!("{unit}.service")] {
                UnitStart::Starts => predicted += &format!(" {unit}"),
                _ if matches!(unit, "ceph-mon@pve-01" | "pve-cluster") => {}
                why => reasons += &format!("{name}: {unit} {why:?}\n"),
            }
        }
        if let Some(cycle) = units.cycles.first() {
            "cycle".clone_into(&mut predicted);
            reasons += &format!("{name}: {}\n", cycle.join(" "));
        }
        assert_eq!(predicted, answer.trim(), "{name}: {:?}", units.cycles);
    }
    expect![[r#"
        networking disabled: networking NotEnabled
        networking masked: networking Masked
        unit file emptied: corosync Masked
        corosync disabled: corosync NotEnabled
        enabled by a copy instead of a link: corosync NotEnabled
        wanted only by a masked unit: corosync NotEnabled
        rescue mode is the default: corosync NotEnabled
        rescue mode is the default: networking NotEnabled
        required target masked: corosync Blocked("network-online.target")
        requires a removed unit: corosync Blocked("gone.service")
        second start command: corosync Invalid
        corosync before the network: corosync.service network-online.target
        monitor after pve-cluster, which needs remote file systems: pve-cluster.service rrdcached.service remote-fs.target remote-fs-pre.target ceph-mon@pve-01.service
        local mount after a service: corosync.service sysinit.target local-fs.target srv-data.mount
        network needs a network mount: networking.service srv-data.mount network.target
        cycle of other services: a.service b.service
    "#]]
    .assert_eq(&reasons);
}

#[test]
fn unreadable_unit_is_not_reported_as_missing() {
    // A directory in place of the file is unreadable even for root.
    let other = edited("mkdir a.service; enable a.service multi-user.target");
    assert_eq!(units(other.path()).unread, ["a.service"]);
    let watched = edited("mkdir corosync.service");
    let reading = collect(&Host::captured(watched.path()).unwrap());
    assert!(matches!(reading, super::Reading::Failed(_)), "{reading:?}");
}

#[test]
fn mount_point_is_escaped_as_systemd_does() {
    let edit = r"mkdir corosync.service.d; printf '%s\n' '[Unit]' 'Requires=\x2emnt-a.b\x2b\xc3\xbc:_.mount' > corosync.service.d/a.conf";
    let root = edited(edit);
    let table = "/dev/vda / ext4 rw 0 0\ntank /.mnt/a.b+ü:_ zfs rw 0 0\n";
    fs::write(root.path().join("proc/mounts"), table).unwrap();
    let start = &units(root.path()).at_boot["corosync.service"];
    assert_eq!(*start, UnitStart::Starts);
}

#[test]
fn required_mount_needs_a_unit_or_must_be_there() {
    let edit = r"mkdir corosync.service.d; printf '%s\n' '[Unit]' 'Requires=mnt-old\x2dnas.mount' > corosync.service.d/a.conf";
    for (place, expected) in [
        ("/mnt/old-nas", UnitStart::Starts),
        (
            "/mnt/other",
            UnitStart::Blocked(r"mnt-old\x2dnas.mount".into()),
        ),
    ] {
        let root = edited(edit);
        let table = format!("/dev/vda / ext4 rw 0 0\ntank {place} zfs rw 0 0\n");
        fs::write(root.path().join("proc/mounts"), table).unwrap();
        assert_eq!(units(root.path()).at_boot["corosync.service"], expected);
    }
}

#[test]
fn masks_of_osds_are_reported() {
    for name in ["ceph-osd@2.service", "ceph-osd.target", "ceph.target"] {
        let root = edited(&format!("ln -s /dev/null {name}"));
        assert_eq!(units(root.path()).at_boot[name], UnitStart::Masked);
    }
}

//! Nodes that did not come back because of their kernel, boot loader or units. The tests of the
//! agent derive such facts from real kernel packages and unit files. Nothing here was booted.

use jiff::Timestamp;

use crate::check::tests::{judged, reboot};
use crate::check::{Action, Answer};
use crate::testing::boot::*;
use crate::testing::{iface, value};
use facts::network::routes::{Route, RouteOrigin};
use facts::report::NodeReport;
use facts::system::boot::{FileSystem, RequiredMount};
use facts::system::kernel::{Esp, LoaderKind, Naming, NextDriver};
use facts::system::units::UnitStart;

/// Checks the answer, and that a reason other than a note has these words.
#[track_caller]
fn check(answer: Answer, words: &str, change: impl FnOnce(&mut NodeReport)) {
    let fixture = updated(change);
    let verdict = reboot(&fixture, TARGET);
    assert_eq!(verdict.answer, answer, "{:#?}", verdict.reasons);
    let mut reasons = verdict.reasons.iter().filter(|it| it.answer > Answer::Go);
    let is_named = reasons.any(|it| it.news.to_string().contains(words));
    assert!(is_named || answer == Answer::Go, "{:#?}", verdict.reasons);
    // The problem concerns only this node's next boot.
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    let network = judged(&fixture, &[TARGET], Action::Network);
    assert_eq!(network.answer, Answer::Go);
}

#[track_caller]
fn harmless(change: impl FnOnce(&mut NodeReport)) {
    check(Answer::Go, "", change);
}

fn new_series(report: &mut NodeReport) {
    next(report).version = "6.14.8-2-pve".to_owned();
}

fn pin_names(report: &mut NodeReport) {
    for card in &mut kernels(report).cards {
        card.naming = Naming::LinkFile(card.name.to_string());
    }
}

fn set_drivers(report: &mut NodeReport, cards: std::ops::Range<usize>, driver: &NextDriver) {
    for card in &mut kernels(report).cards[cards] {
        card.next_driver = Some(driver.clone());
    }
}

fn cycle(report: &mut NodeReport, names: &str) {
    units(report).cycles = vec![names.split(' ').map(str::to_owned).collect()];
}

#[test]
fn ordinary_kernel_update_is_go() {
    harmless(|_| {});
    harmless(|report| kernels(report).pinned = Some("6.8.12-10-pve".to_owned()));
}

#[test]
fn new_kernel_series_renamed_the_ports_of_a_bond() {
    check(Answer::Warn, "can rename eno1..3", new_series);
    harmless(|report| {
        new_series(report);
        pin_names(report);
        kernels(report).cards[3].naming = Naming::Automatic;
    });
}

#[test]
fn kernel_that_never_booted_renamed_the_cards_after_a_power_cut() {
    let found = updated(new_series).found(crate::rule::names::BOOT_AT_RISK);
    assert_eq!(found, ["warning pve-03"], "nobody asks before a power cut");
    harmless(|report| {
        let kernels = kernels(report);
        kernels.installed = vec!["6.14.8-2-pve".to_owned()];
        kernels.pinned = Some("6.8.12-10-pve".to_owned());
    });
}

#[test]
fn link_file_renamed_cards_that_the_configuration_still_named() {
    check(Answer::NoGo, "renames eno1 to nic0", |report| {
        for (number, card) in kernels(report).cards.iter_mut().enumerate() {
            card.naming = Naming::LinkFile(format!("nic{number}"));
        }
    });
    harmless(|report| kernels(report).cards[3].naming = Naming::LinkFile("nic3".to_owned()));
}

#[test]
fn renamed_port_needs_no_stanza() {
    let fixture = updated(|report| {
        kernels(report).cards[0].naming = Naming::LinkFile("nic0".to_owned());
        let network = value(&mut report.interfaces).current.as_mut().unwrap();
        let bond = network
            .interfaces
            .iter_mut()
            .find_map(|it| it.bond.as_mut());
        bond.unwrap().slaves[0] = "nic0".to_owned();
    });
    assert!(
        fixture
            .found(crate::rule::names::BOOT_WOULD_FAIL)
            .is_empty()
    );
    assert!(fixture.found(crate::rule::names::BOOT_AT_RISK).is_empty());
}

#[test]
fn only_a_chosen_name_needs_a_link_file() {
    for (name, findings) in [("thunderbolt0", 0), ("idrac", 0), ("lan0", 1)] {
        let fixture = updated(|report| {
            kernels(report).cards[0].name = iface(name);
            let mut links = value(&mut report.links).iter_mut();
            links.find(|it| it.name.as_str() == "eno1").unwrap().name = iface(name);
        });
        let found = fixture.found(crate::rule::names::BOOT_AT_RISK);
        assert_eq!(found.len(), findings, "{name}");
    }
}

#[test]
fn kernel_update_dropped_the_cards_driver() {
    let gone = &NextDriver::Missing;
    let words = "no driver for eno1";
    check(Answer::NoGo, words, |it| set_drivers(it, 0..3, gone));
    // The bond keeps its other port.
    check(Answer::Warn, words, |it| set_drivers(it, 0..1, gone));
    harmless(|report| set_drivers(report, 3..4, gone));
}

#[test]
fn dkms_did_not_build_the_driver_for_the_new_kernel() {
    for (driver, answer, words) in [
        (NextDriver::Same, Answer::Go, ""),
        (NextDriver::InTree, Answer::Warn, "separately built"),
        (NextDriver::Other("r8169".into()), Answer::Warn, "r8169"),
        (NextDriver::Blacklisted, Answer::Warn, "blacklisted"),
        (NextDriver::Unlisted, Answer::NoGo, "no driver"),
        (NextDriver::Unsigned, Answer::NoGo, "Secure Boot"),
    ] {
        check(answer, words, |report| {
            set_drivers(report, 0..3, &driver);
            for card in &mut kernels(report).cards {
                card.is_out_of_tree = true;
            }
        });
    }
}

#[test]
fn passthrough_took_the_hosts_own_cards() {
    for (driver, answer, words) in [
        (NextDriver::Claimed, Answer::Warn, "vfio-pci"),
        (NextDriver::Refused, Answer::NoGo, "blacklisted"),
    ] {
        check(answer, words, |report| set_drivers(report, 0..3, &driver));
        harmless(|report| set_drivers(report, 3..4, &driver));
    }
}

#[test]
fn next_kernel_was_incomplete() {
    let no = Answer::NoGo;
    check(no, "missing from /boot", |it| next(it).image_bytes = None);
    check(no, "no modules", |it| next(it).has_modules = false);
    check(no, "no initrd", |it| next(it).initrd_bytes = None);
    check(no, "empty initrd", |it| next(it).initrd_bytes = Some(0));
    check(no, "damaged", |it| {
        value(&mut it.boot).since_boot.as_mut().unwrap().initrd =
            facts::system::boot::Initrd::Damaged;
    });
    for (kind, answer) in [("zfs", no), ("ext4", Answer::Go)] {
        check(answer, "no ZFS", |report| {
            next(report).has_zfs = false;
            value(&mut report.boot).file_systems = Some(vec![FileSystem {
                mount_point: "/".to_owned(),
                kind: kind.to_owned(),
                ..FileSystem::default()
            }]);
        });
    }
    check(Answer::Warn, "pinned after the last refresh", |report| {
        kernels(report).loader.has_unapplied_pin = true;
    });
    check(Answer::Warn, "5.15.0-1-pve is pinned", |report| {
        kernels(report).pinned = Some("5.15.0-1-pve".to_owned());
    });
}

#[test]
fn systemd_boot_installed_itself_without_a_kernel() {
    check(Answer::NoGo, "systemd-boot, which has no", |report| {
        install(report, "systemd-boot", "257.7-1");
        kernels(report).loader.starts_empty_systemd_boot = true;
    });
    check(Answer::Warn, "package systemd-boot", |report| {
        install(report, "systemd-boot", "257.7-1");
    });
    // Proxmox VE 8 installs the package on every node.
    harmless(|report| install(report, "systemd-boot", "252.38-1~deb12u1"));
    harmless(|report| install(report, "systemd-boot-efi", "257.7-1"));
}

#[test]
fn upgrade_of_grub_left_the_old_loader_on_the_efi_partition() {
    let at = |second| Timestamp::from_second(second).ok();
    for (installed_s, answer) in [(2_000, Answer::Warn), (500, Answer::Go)] {
        let upgrade = |report: &mut NodeReport| {
            value(&mut report.power).booted_at = at(1_000);
            kernels(report).loader.grub_installed_at = at(installed_s);
        };
        harmless(upgrade);
        check(answer, "BOOTX64.EFI", |report| {
            upgrade(report);
            kernels(report).loader.has_stale_fallback = true;
        });
        check(answer, "without grub-efi-amd64", |report| {
            upgrade(report);
            value(&mut report.packages).versions.clear();
        });
    }
}

#[test]
fn replaced_disks_never_got_a_boot_partition() {
    for (second_exists, answer) in [(false, Answer::Warn), (true, Answer::Go)] {
        check(answer, "none of the boot partitions", |report| {
            let loader = &mut kernels(report).loader;
            let esp = |exists| Esp {
                uuid: "AAAA-0001".to_owned(),
                exists: Some(exists),
            };
            loader.kind = LoaderKind::BootTool;
            loader.esps = vec![esp(false), esp(second_exists)];
        });
    }
}

#[test]
fn removed_disk_stayed_in_fstab() {
    for (place, answer) in [("/mnt/backup", Answer::NoGo), ("/", Answer::Warn)] {
        check(answer, "/etc/fstab needs /dev/sdc1", |report| {
            value(&mut report.boot).deviceless_mounts = vec![RequiredMount {
                device: "sdc1".to_owned(),
                mount_point: place.to_owned(),
            }];
        });
    }
}

#[test]
fn purging_ifupdown_disabled_networking() {
    let disable = |it: &mut NodeReport| set_unit(it, "networking", UnitStart::NotEnabled);
    check(Answer::NoGo, "networking.service is not enabled", disable);
    // The network is set up in another way.
    harmless(|report| {
        disable(report);
        value(&mut report.interfaces).current = Some(Default::default());
    });
    check(Answer::Warn, "networking.service", |report| {
        disable(report);
        units(report).unread = vec!["own.service".to_owned()];
    });
}

#[test]
fn cluster_units_stayed_masked_after_a_repair() {
    for unit in ["corosync", "pve-cluster"] {
        check(Answer::NoGo, unit, |it| {
            set_unit(it, unit, UnitStart::Masked)
        });
    }
    for unit in ["pve-guests", "pvestatd"] {
        check(Answer::Warn, unit, |it| {
            set_unit(it, unit, UnitStart::Masked)
        });
    }
    // This cluster uses none of these.
    for unit in ["pve-ha-lrm", "corosync-qdevice", "frr", "ceph-mon@pve-03"] {
        harmless(|report| set_unit(report, unit, UnitStart::Masked));
    }
}

#[test]
fn disabled_frr_is_harmless_if_bird_sets_the_routes() {
    for (bird, findings) in [(UnitStart::NotInstalled, 1), (UnitStart::Starts, 0)] {
        let fixture = updated(|report| {
            set_unit(report, "frr", UnitStart::NotEnabled);
            set_unit(report, "bird", bird);
            value(&mut report.routes).table.push(Route {
                destination: "192.0.2.0/24".parse().unwrap(),
                metric: 32,
                origin: RouteOrigin::Daemon,
                next_hops: Vec::new(),
            });
        });
        let found = fixture.found(crate::rule::names::BOOT_AT_RISK);
        assert_eq!(found.len(), findings);
    }
}

#[test]
fn corosync_required_a_unit_that_was_removed() {
    for (systemd, answer) in [("257.7-1", Answer::NoGo), ("252.38-1", Answer::Warn)] {
        check(answer, "requires vpn.service", |report| {
            install(report, "systemd", systemd);
            set_unit(report, "corosync", UnitStart::Blocked("vpn.service".into()));
        });
    }
}

#[test]
fn ordering_cycle_with_a_ceph_monitor_dropped_pve_cluster() {
    let names = "pve-cluster.service rrdcached.service remote-fs.target ceph-mon@pve-03.service";
    check(Answer::Warn, "pve-cluster.service", |it| cycle(it, names));
    harmless(|report| cycle(report, "backup.service report.service"));
}

#[test]
fn ordering_cycle_of_a_mount_dropped_dbus() {
    let names = "srv-data.mount zfs-share.service sysinit.target local-fs.target";
    check(Answer::Warn, "srv-data.mount", |it| cycle(it, names));
}

//! Tests that a verdict judges the next start of each guest of pve-01, and not how it runs now.

use super::guests::{datacenter, ha_guest, migrating, plain_guest, told};
use super::*;
use crate::testing::boot::{install, set_unit};
use crate::testing::network::{
    ACTIVE_BACKUP, STOCK, TRUNK, card, configuration, stock, storage_config, trunk, vlan,
};
use Answer::{Go, NoGo, Warn};
use facts::system::boot::{ChangedFile, FileChange};
use facts::system::units::UnitStart;

/// Adds the guest, and marks each of its files with "gone" in the name as missing.
fn with_guest(fixture: &ClusterFixture, id: &str, text: &str, has_ha: bool) -> ClusterFixture {
    let mut fixture = fixture.clone();
    let add = if has_ha { ha_guest } else { plain_guest };
    add(&mut fixture, "pve-01", id, &format!("onboot: 1\n{text}"));

    fixture.edit("pve-01", |report| {
        let guest = value(&mut report.guests).here.last_mut().unwrap();
        let config = guest.config.as_mut().unwrap();
        let pending = config.pending.iter_mut().flat_map(|next| &mut next.files);
        for file in config.files.iter_mut().chain(pending) {
            file.is_missing = file.name.contains("gone");
        }
    });
    fixture
}

/// Checks the answers if the guest starts at boot, if HA migrates it, and if HA recovers it.
#[track_caller]
fn assert_answers(fixture: &ClusterFixture, id: &str, cases: &[(&str, [Answer; 3])]) {
    for (text, expected) in cases {
        let mut ways = [false, true, true].map(|has_ha| with_guest(fixture, id, text, has_ha));
        datacenter(&mut ways[2], "ha: shutdown_policy=failover");

        let answers = ways
            .each_ref()
            .map(|way| judged(way, &["pve-01"], Action::Shutdown).answer);
        assert_eq!(
            answers,
            *expected,
            "{text}: {:#?}",
            ways.map(|way| told(&way, Action::Shutdown))
        );
    }
}

#[test]
fn pending_changes_count_except_in_a_live_migration() {
    let cases = [
        ("[PENDING]\ncores: 16", [Go; 3]),
        ("sockets: 2\n[PENDING]\ncores: 9", [NoGo, Go, NoGo]),
        ("sockets: 2\n[PENDING]\ncores: 9\ndelete: sockets", [Go; 3]),
        ("[PENDING]\nmemory: 8192", [Go; 3]),
        ("[PENDING]\nmemory: 999999", [Warn, Go, Warn]),
        ("[PENDING]\nnet0: bridge=vmbr0", [Go; 3]),
        ("[PENDING]\nnet0: bridge=vmbr7", [NoGo, Go, NoGo]),
        ("[PENDING]\nnet0: bridge=vmbr0,mtu=9000", [NoGo, Go, NoGo]),
        ("[PENDING]\nsata0: off:vm-110-disk-0", [NoGo; 3]),
        ("sata0: off:a\n[PENDING]\ndelete: sata0", [Go, NoGo, Go]),
        ("[PENDING]\nhostpci0: 01:00", [Go, Go, Warn]),
        ("[PENDING]\nhostpci0: mapping=none", [Warn, Go, Warn]),
        ("ivshmem: 1\n[PENDING]\ndelete: ivshmem", [Go, NoGo, Go]),
        ("cores: 4\nvcpus: 4", [Go; 3]),
        ("cores: 4\nvcpus: 4\n[PENDING]\ncores: 2", [NoGo, Go, NoGo]),
        ("[PENDING]\nhotplug: disk,memory", [NoGo, Go, NoGo]),
        ("[PENDING]\nhugepages: 2", [NoGo, Go, NoGo]),
        ("numa: 1\nhugepages: 2\nhotplug: memory", [Go; 3]),
        ("[PENDING]\naffinity: 16-19,24", [NoGo, Go, NoGo]),
        ("affinity: 24,15-19", [Go; 3]),
    ];
    assert_answers(&migrating(stock(3)), "vm:110", &cases);
}

#[test]
fn container_moves_as_it_is_and_starts_with_its_changes() {
    let cases = [
        ("[pve:pending]\nnet0: bridge=vmbr7", [NoGo; 3]),
        ("[pve:pending]\nmp0: /srv", [Go, Warn, Warn]),
        ("[pve:pending]\nmp0: nas:8", [Go; 3]),
        ("mp0: /srv\n[pve:pending]\ndelete: mp0", [Go, NoGo, Go]),
        ("dev0: /dev/fb0\n[pve:pending]\ndelete: dev0", [Go; 3]),
    ];
    assert_answers(&migrating(stock(3)), "ct:110", &cases);
}

#[test]
fn pending_card_can_use_a_bridge_that_the_boot_creates() {
    let mut fixture = with_guest(&stock(3), "vm:110", "[PENDING]\nnet0: bridge=vmbr7", false);
    let next = format!("{STOCK}auto vmbr7\niface vmbr7 inet manual\n bridge-ports none\n");
    fixture.edit("pve-01", |report| {
        value(&mut report.interfaces).pending = Some(configuration(&next, 1));
    });
    assert_eq!(reboot(&fixture, "pve-01").answer, Go);
}

#[test]
fn reason_blames_the_pending_change_only_if_it_is_at_fault() {
    let mut lines = String::new();
    for text in [
        "[PENDING]\ncores: 99",
        "scsi0: nas:110/gone.raw\n[PENDING]\ncores: 2",
    ] {
        let verdict = reboot(&with_guest(&stock(3), "vm:110", text, false), "pve-01");
        let reason = &verdict.reasons[0];
        lines += &format!("{}\n  {}\n", reason.news, reason.news.step_line());
    }
    expect![[r#"
        VM 110 would not start again: with its pending changes, it has 99 cores, and pve-01 has 64 threads
          Correct or revert the pending changes. `qm pending 110` lists them.
        VM 110 would not start again: its scsi0 needs nas:110/gone.raw, which is missing
          Restore nas:110/gone.raw, or remove it from scsi0.
    "#]].assert_eq(&lines);
}

#[test]
fn disk_must_exist_and_belong_to_the_guest() {
    let cases = [
        ("scsi0: nas:110/gone.raw", [NoGo; 3]),
        ("scsi0: local:110/gone.raw", [NoGo; 3]),
        ("scsi0: local-lvm:vm-110-gone", [Warn, Warn, NoGo]),
        ("scsi0: /dev/mapper/gone,shared=1", [Warn; 3]),
        ("unused0: nas:110/gone.raw", [Go; 3]),
        ("unused0: local:110/gone.raw", [Go, NoGo, Go]),
        ("[PENDING]\nsata0: nas:110/gone.raw", [NoGo, Go, NoGo]),
        ("scsi0: lvm:vm-999-disk-0", [Go, NoGo, NoGo]),
        ("scsi0: local:110/vm-999-disk-0.raw", [Go, Go, NoGo]),
        ("scsi0: nas:999/vm-999-disk-0.raw", [Go; 3]),
    ];
    assert_answers(&migrating(stock(3)), "vm:110", &cases);
}

#[test]
fn bound_path_ties_a_container_to_its_node() {
    let cases = [
        (
            "lxc.mount.entry: /dev/dri a b bind,optional",
            [Go, Warn, Warn],
        ),
        ("lxc.mount.entry: /srv a b bind", [Go, Warn, Warn]),
        ("lxc.mount.entry: /dev/gone a b bind", [Warn; 3]),
        ("lxc.mount.entry: /dev/gone a b bind,optional", [Go; 3]),
        ("lxc.mount.entry: /mnt/pve/nas/x a b bind", [Go; 3]),
        ("lxc.mount.entry: /dev/net/tun a b bind", [Go; 3]),
        ("dev0: /dev/net/tun", [Go; 3]),
    ];
    assert_answers(&migrating(stock(3)), "ct:110", &cases);
}

#[test]
fn storage_must_allow_the_content() {
    let mut fixture = migrating(stock(3));
    fixture.edit_all(|_, report| storage_config(report, "nas").content = vec!["images".to_owned()]);

    let machines = [
        ("ide2: nas:iso/a.iso,media=cdrom", [NoGo; 3]),
        ("ide2: nas:110/vm-110-cloudinit.raw,media=cdrom", [Go; 3]),
    ];
    assert_answers(&fixture, "vm:110", &machines);

    let containers = [
        ("rootfs: nas:110/vm-110-disk-0.raw", [NoGo; 3]),
        ("rootfs: nas:110/subvol-110-disk-0.subvol", [Go, NoGo, Go]),
    ];
    assert_answers(&fixture, "ct:110", &containers);
}

#[test]
fn machine_needs_its_qemu() {
    let mut fixture = migrating(stock(3));
    fixture.edit_all(|_, report| install(report, "pve-qemu-kvm", "9.2.0-5"));
    assert_answers(
        &fixture,
        "vm:110",
        &[("vga: std,clipboard=vnc", [Go, NoGo, Go])],
    );

    fixture.edit("pve-01", |report| {
        install(report, "pve-qemu-kvm", "10.1.2-1")
    });
    let cases = [
        ("machine: q35", [Go; 3]),
        ("machine: pc-q35-9.2+pve1", [Go; 3]),
        ("machine: type=pc-i440fx-10.0", [Go, NoGo, NoGo]),
        ("vga: clipboard=vnc", [Go, Warn, Go]),
        ("vga: clipboard=vnc\nmachine: pc-q35-9.0", [Go, NoGo, Go]),
    ];
    assert_answers(&fixture, "vm:110", &cases);
}

#[test]
fn machine_needs_kvm_unless_it_is_emulated() {
    let mut fixture = with_guest(&migrating(stock(3)), "vm:101", "kvm: 0", true);
    fixture.edit_all(|node, report| value(&mut report.host).has_kvm = node.as_str() == "pve-01");
    assert_answers(
        &fixture,
        "vm:110",
        &[("", [Go, NoGo, NoGo]), ("kvm: 0", [Go; 3])],
    );
}

#[test]
fn trunk_keeps_the_vlans_that_it_has_now() {
    let mut fixture = migrating(trunk(ACTIVE_BACKUP));
    fixture.edit("pve-01", |report| {
        for port in &mut value(&mut report.bridges)[0].ports {
            port.vlans.as_mut().unwrap().last_mut().unwrap().last = vlan(33);
        }
        let text = TRUNK
            .replace("{mode}", ACTIVE_BACKUP)
            .replace("30 31", "30-33");
        value(&mut report.interfaces).current = Some(configuration(&text, 1));
    });

    let cases = [
        ("net0: bridge=vmbr0,trunks=30;31;99", [Go; 3]),
        ("net0: bridge=vmbr0,trunks=30;33", [Go, NoGo, NoGo]),
        ("net0: bridge=vmbr0,trunks=33,link_down=1", [Go; 3]),
        ("net0: bridge=vmbr0,trunks=30-35", [Go, Warn, Warn]),
        ("net0: bridge=vmbr0,trunks=2-4094", [Go; 3]),
    ];
    assert_answers(&fixture, "vm:110", &cases);

    fixture.edit("pve-01", |report| card(report).vlan = Some(vlan(33)));
    let wide = with_guest(&fixture, "vm:110", "net0: bridge=vmbr0,trunks=2-4094", true);
    assert!(told(&wide, Action::Reboot).contains("VM 110 might not work"));
}

#[test]
fn trunk_needs_a_vlan_aware_bridge() {
    let mut fixture = migrating(trunk(ACTIVE_BACKUP));
    fixture.edit_all(|_, report| card(report).vlan = None);
    for node in ["pve-02", "pve-03"] {
        fixture.edit(node, |report| {
            for link in value(&mut report.links) {
                link.vlan_filtering = link.vlan_filtering.and(Some(false));
            }
            value(&mut report.bridges)[0].vlan_filtering = Some(false);
        });
    }

    let fixture = with_guest(&fixture, "vm:110", "net0: bridge=vmbr0,trunks=30", true);
    let told = told(&fixture, Action::Reboot);
    assert!(
        told.starts_with("NO-GO") && told.contains("does not have"),
        "{told}"
    );
}

#[test]
fn stopped_firewall_warns_if_the_boot_starts_it() {
    let mut fixture = stock(3);
    fixture.edit("pve-01", |report| {
        value(&mut report.boot).stopped_firewall = Some("pve-firewall.service".to_owned());
        set_unit(report, "pve-firewall", UnitStart::Starts);
    });
    expect(&reboot(&fixture, "pve-01"), Warn, ReasonKind::BootRisk);
    assert_eq!(reboot(&fixture, "pve-02").answer, Go);

    fixture.edit("pve-01", |report| {
        set_unit(report, "pve-firewall", UnitStart::Masked)
    });
    assert_eq!(reboot(&fixture, "pve-01").answer, Go);
}

#[test]
fn edited_network_script_warns_on_its_own_node() {
    let mut fixture = stock(3);
    fixture.edit("pve-01", |report| {
        let since_boot = value(&mut report.boot).since_boot.get_or_insert_default();
        since_boot.files.push(ChangedFile {
            path: "/etc/default/networking".to_owned(),
            change: FileChange::Edited,
            at: None,
            fingerprint: 1,
        });
    });
    expect(&reboot(&fixture, "pve-01"), Warn, ReasonKind::BootRisk);
    assert_eq!(reboot(&fixture, "pve-02").answer, Go);
}

#[test]
fn newer_content_types() {
    for (content, machine, container) in [
        ("vm-vol", Go, NoGo),
        ("vm-vol,ct-vol", Go, Go),
        ("images,novel", Go, Warn),
        ("novel", Warn, Warn),
        ("vm-state", NoGo, NoGo),
    ] {
        let mut fixture = migrating(stock(3));
        fixture.edit_all(|_, report| {
            storage_config(report, "nas").content = content.split(',').map(str::to_owned).collect();
        });

        assert_answers(
            &fixture,
            "vm:110",
            &[("scsi0: nas:110/a.raw", [machine; 3])],
        );
        assert_answers(
            &fixture,
            "ct:110",
            &[("rootfs: nas:110/a.raw", [container; 3])],
        );
    }
}

#[test]
fn unknown_key_warns_where_it_is_untried() {
    let cases = [
        ("accel0: card", [Go, Warn, Warn]),
        ("[PENDING]\naccel0: card", [Warn, Go, Warn]),
        ("accel0: card\nivshmem: 1", [Go, NoGo, Warn]),
        ("#note: a\nsmbios1: uuid=1\nnuma0: cpus=0\ntags: a", [Go; 3]),
    ];
    assert_answers(&migrating(stock(3)), "vm:110", &cases);
}

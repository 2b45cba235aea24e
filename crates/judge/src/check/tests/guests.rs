//! Tests what a verdict says about the guests of pve-01. Configurations are given as Proxmox VE's files.

use super::*;
use crate::testing::network::{migrate_by_ha, set_inactive, stock};
use expect_test::expect;
use facts::parse;
use facts::proxmox::guests::DeviceKind;
use facts::system::host::Memory;

pub(crate) const VM: &str = "scsi0: nas:vm-101-disk-0\nnet0: virtio,bridge=vmbr0\n";
const STORAGES: &str = "dir: local\n\nlvmthin: lvm\n\nzfspool: zfs\n\n\
                        zfspool: own\n\tnodes pve-01\n\nnfs: off\n\tdisable\n";

/// Returns a cluster in which HA migrates vm:101 off pve-01, vm:102 off pve-02, and so on.
pub(crate) fn migrating(mut fixture: ClusterFixture) -> ClusterFixture {
    migrate_by_ha(&mut fixture);
    fixture.edit_all(|_, report| {
        let storages = value(&mut report.storage).configured.as_mut().unwrap();
        storages.extend(parse::storage::parse(STORAGES).unwrap().value);
        value(&mut report.host).cpu_threads = Some(16);
        set_free_memory(report, 32);
    });
    fixture
}

pub(crate) fn edit_ha(fixture: &mut ClusterFixture, edit: impl Fn(&mut Ha)) {
    fixture.edit_all(|_, report| edit(value(&mut report.ha)));
}

pub(crate) fn edit_service(fixture: &mut ClusterFixture, id: &str, state: &ServiceState) {
    edit_ha(fixture, |ha| {
        let services = ha.manager.as_mut().unwrap().service_status.as_mut();
        services.unwrap().get_mut(id).unwrap().state = Some(state.clone());
    });
}

pub(crate) fn datacenter(fixture: &mut ClusterFixture, text: &str) {
    let parsed = parse::ha_config::parse_datacenter(text).unwrap().value;
    edit_ha(fixture, |ha| ha.config.datacenter = Some(parsed.clone()));
}

pub(crate) fn rules(fixture: &mut ClusterFixture, text: &str) {
    let parsed = parse::ha_config::parse_rules(text).unwrap().value;
    edit_ha(fixture, |ha| ha.config.rules = Some(parsed.clone()));
}

/// Adds or replaces a running guest, such as `ct:204`.
pub(crate) fn plain_guest(fixture: &mut ClusterFixture, node: &str, service: &str, text: &str) {
    let (kind, id) = match service.split_once(':').unwrap() {
        ("ct", id) => (GuestKind::Container, id.parse().unwrap()),
        (_, id) => (GuestKind::Machine, id.parse().unwrap()),
    };
    let config = Some(parse::guests::config::parse(&kind, text).value);
    fixture.edit(node, |report| {
        let here = &mut value(&mut report.guests).here;
        here.retain(|it| it.id != id);
        here.push(Guest {
            kind,
            config,
            ..guest(id)
        });
    });
}

pub(crate) fn ha_guest(fixture: &mut ClusterFixture, node: &str, id: &str, text: &str) {
    plain_guest(fixture, node, id, text);
    let service = HaService {
        node: Some(name(node)),
        state: Some(ServiceState::Started),
        ..HaService::default()
    };
    edit_ha(fixture, |ha| {
        let services = ha.manager.as_mut().unwrap().service_status.as_mut();
        services.unwrap().insert(id.to_owned(), service.clone());
    });
}

/// Returns the answer for pve-01, and the reasons about guests.
pub(crate) fn told(fixture: &ClusterFixture, action: Action) -> String {
    use ReasonKind::*;
    let verdict = judged(fixture, &["pve-01"], action);
    let notes = [
        GuestsMove,
        GuestsRelocate,
        GuestsFrozen,
        GuestsRestart,
        GuestsStop,
        GuestsTied,
    ];
    let problems = [ServiceStuck, GuestStranded, FitsNowhere];
    let reasons = verdict.reasons.iter();
    let reasons = reasons.filter(|it| notes.contains(&it.kind) || problems.contains(&it.kind));
    let texts = Vec::from_iter(reasons.map(|it| it.news.to_string()));
    format!("{} {}", verdict.answer, texts.join(" | "))
}

/// Judges each line as an addition to the configuration of one HA guest.
fn table(fixture: &ClusterFixture, id: &str, action: Action, lines: &[&str]) -> String {
    let row = |line: &&str| {
        let mut fixture = fixture.clone();
        ha_guest(&mut fixture, "pve-01", id, &line.replace(" / ", "\n"));
        format!("{line}\n  {}\n", told(&fixture, action))
    };
    lines.iter().map(row).collect()
}

fn with_mappings(mut fixture: ClusterFixture) -> ClusterFixture {
    let everywhere = "\tmap node=pve-01\n\tmap node=pve-02\n\tmap node=pve-03\n";
    let live = "\tlive-migration-capable 1\n";
    let pci =
        format!("gpu\n{everywhere}\nvgpu\n{live}{everywhere}\nrare\n{live}\tmap node=pve-01\n");
    let mappings = parse::ha_config::parse_mappings(&DeviceKind::Pci, &pci).value;
    edit_ha(&mut fixture, |ha| ha.config.mappings = mappings.clone());
    fixture
}

#[test]
fn verdict_counts_the_guests_by_their_fate() {
    let mut fixture = migrating(stock(3));
    ha_guest(&mut fixture, "pve-01", "vm:105", VM);
    ha_guest(
        &mut fixture,
        "pve-01",
        "ct:200",
        "rootfs: nas:vm-200-disk-0",
    );
    plain_guest(&mut fixture, "pve-01", "vm:110", "onboot: 1");
    plain_guest(&mut fixture, "pve-01", "ct:204", "onboot: 1");
    plain_guest(&mut fixture, "pve-01", "vm:111", "");
    plain_guest(&mut fixture, "pve-01", "vm:112", "onboot: 1");
    fixture.edit("pve-01", |report| {
        value(&mut report.guests).here.last_mut().unwrap().running = Some(false);
    });
    expect!["GO 2 move by HA | 1 restarts on another node: CT 200 | 2 stop and start again at boot: CT 204 and VM 110 | 1 stops and will not start again by itself: VM 111"].assert_eq(&told(&fixture, Action::Reboot));
    assert_eq!(told(&fixture, Action::Network).trim(), "WARN");
}

#[test]
fn live_migration_is_refused_for_the_drives_that_proxmox_refuses() {
    let lines = [
        "ide2: local:iso/debian.iso,media=cdrom",
        "ide2: nas:iso/debian.iso,media=cdrom",
        "ide2: none,media=cdrom",
        "ide2: cdrom,media=cdrom",
        "ide2: lvm:vm-101-cloudinit,media=cdrom",
        "scsi0: lvm:vm-101-disk-0",
        "scsi0: lvm:vm-101-disk-0 / [before] / scsi0: lvm:vm-101-disk-0",
        "scsi0: nas:vm-101-disk-0 / [before] / scsi0: nas:vm-101-disk-0",
        "[before] / ide2: local:iso/debian.iso,media=cdrom",
        "scsi0: zfs:base-9-disk-0/vm-101-disk-0",
        "scsi0: nas:9/base-9-disk-0.qcow2/101/vm-101-disk-0.qcow2",
        "unused0: own:vm-101-disk-0",
        "scsi1: /dev/sdb",
        "scsi1: /dev/mapper/lun,shared=1",
    ];
    let fixture = with_mappings(migrating(stock(3)));
    expect![[r#"
        ide2: local:iso/debian.iso,media=cdrom
          NO-GO VM 101 cannot leave, so the shutdown would hang: its drive ide2 holds an image from local storage
        ide2: nas:iso/debian.iso,media=cdrom
          GO 1 moves by HA
        ide2: none,media=cdrom
          GO 1 moves by HA
        ide2: cdrom,media=cdrom
          NO-GO VM 101 cannot leave, so the shutdown would hang: its ide2 is a device or directory of the host
        ide2: lvm:vm-101-cloudinit,media=cdrom
          GO 1 moves by HA
        scsi0: lvm:vm-101-disk-0
          GO 1 moves by HA
        scsi0: lvm:vm-101-disk-0 / [before] / scsi0: lvm:vm-101-disk-0
          NO-GO VM 101 cannot leave, so the shutdown would hang: a snapshot has its scsi0 on local storage
        scsi0: nas:vm-101-disk-0 / [before] / scsi0: nas:vm-101-disk-0
          GO 1 moves by HA
        [before] / ide2: local:iso/debian.iso,media=cdrom
          NO-GO VM 101 cannot leave, so the shutdown would hang: a snapshot has its ide2 on local storage
        scsi0: zfs:base-9-disk-0/vm-101-disk-0
          NO-GO VM 101 cannot leave, so the shutdown would hang: its disk scsi0 is a linked clone on local storage
        scsi0: nas:9/base-9-disk-0.qcow2/101/vm-101-disk-0.qcow2
          GO 1 moves by HA
        unused0: own:vm-101-disk-0
          NO-GO VM 101 cannot leave, so the shutdown would hang: pve-02 does not have storage own
        scsi1: /dev/sdb
          NO-GO VM 101 cannot leave, so the shutdown would hang: its scsi1 is a device or directory of the host
        scsi1: /dev/mapper/lun,shared=1
          GO 1 moves by HA
    "#]].assert_eq(&table(&fixture, "vm:101", Action::Reboot, &lines));
}

#[test]
fn live_migration_needs_devices_cores_and_networks_on_the_target() {
    let lines = [
        "hostpci0: 0000:01:00",
        "hostpci0: mapping=gpu",
        "hostpci0: mapping=vgpu",
        "hostpci0: mapping=rare",
        "usb0: mapping=zigbee",
        "usb0: host=10c4:ea60",
        "usb0: spice / serial0: socket",
        "virtiofs0: media",
        "cores: 8 / sockets: 2 / cpu: host",
        "cores: 9 / sockets: 2",
        "net0: virtio,bridge=vmbr7,link_down=1",
        "net0: virtio,bridge=vmbr0,mtu=9000",
    ];
    let fixture = with_mappings(migrating(stock(3)));
    expect![[r#"
        hostpci0: 0000:01:00
          NO-GO VM 101 cannot leave, so the shutdown would hang: it uses hostpci0 of the host
        hostpci0: mapping=gpu
          NO-GO VM 101 cannot leave, so the shutdown would hang: it uses hostpci0 of the host
        hostpci0: mapping=vgpu
          GO 1 moves by HA
        hostpci0: mapping=rare
          NO-GO VM 101 cannot leave, so the shutdown would hang: mapping rare has no entry for pve-02
        usb0: mapping=zigbee
          NO-GO VM 101 cannot leave, so the shutdown would hang: it uses usb0 of the host
        usb0: host=10c4:ea60
          WARN VM 101 might not work on pve-02: it uses usb0 of the host
        usb0: spice / serial0: socket
          GO 1 moves by HA
        virtiofs0: media
          NO-GO VM 101 cannot leave, so the shutdown would hang: it uses virtiofs0 of the host
        cores: 8 / sockets: 2 / cpu: host
          GO 1 moves by HA
        cores: 9 / sockets: 2
          NO-GO VM 101 cannot leave, so the shutdown would hang: it has 18 cores, and pve-02 has 16 threads
        net0: virtio,bridge=vmbr7,link_down=1
          NO-GO VM 101 cannot leave, so the shutdown would hang: pve-02 does not have guest network vmbr7
        net0: virtio,bridge=vmbr0,mtu=9000
          NO-GO VM 101 cannot leave, so the shutdown would hang: pve-02 vmbr0 has MTU 1500, but guest 101 sends 9000
    "#]].assert_eq(&table(&fixture, "vm:101", Action::Reboot, &lines));
}

#[test]
fn container_moves_with_its_volumes_but_not_with_bind_mounts() {
    let lines = [
        "rootfs: lvm:vm-200-disk-0 / cores: 64",
        "mp0: /srv/media,mp=/media",
        "mp0: /mnt/pve/nas,mp=/media,shared=1",
        "dev0: /dev/dri/renderD128",
        "[before] / rootfs: lvm:vm-200-disk-0",
        "[before] / rootfs: zfs:subvol-200-disk-0",
        "net0: name=eth0,bridge=vmbr7",
    ];
    expect![[r#"
        rootfs: lvm:vm-200-disk-0 / cores: 64
          GO 1 moves by HA | 1 restarts on another node: CT 200
        mp0: /srv/media,mp=/media
          NO-GO CT 200 cannot leave, so the shutdown would hang: its mp0 is a device or directory of the host | 1 moves by HA
        mp0: /mnt/pve/nas,mp=/media,shared=1
          GO 1 moves by HA | 1 restarts on another node: CT 200
        dev0: /dev/dri/renderD128
          WARN CT 200 might not work on pve-02: it uses dev0 of the host | 1 moves by HA
        [before] / rootfs: lvm:vm-200-disk-0
          NO-GO CT 200 cannot leave, so the shutdown would hang: a snapshot has its rootfs on local storage | 1 moves by HA
        [before] / rootfs: zfs:subvol-200-disk-0
          GO 1 moves by HA | 1 restarts on another node: CT 200
        net0: name=eth0,bridge=vmbr7
          NO-GO CT 200 would fail on pve-02: pve-02 does not have guest network vmbr7 | 1 moves by HA
    "#]].assert_eq(&table(
        &migrating(stock(3)),
        "ct:200",
        Action::Reboot,
        &lines,
    ));
}

#[test]
fn recovery_copies_nothing() {
    let mut fixture = with_mappings(migrating(stock(3)));
    datacenter(&mut fixture, "ha: shutdown_policy=failover");
    let lines = [
        "scsi0: nas:vm-101-disk-0 / unused0: own:vm-101-disk-1",
        "scsi0: lvm:vm-101-disk-0",
        "ide2: local:iso/debian.iso,media=cdrom",
        "hostpci0: 0000:01:00",
        "hostpci0: mapping=gpu",
        "hostpci0: mapping=rare",
    ];
    expect![[r#"
        scsi0: nas:vm-101-disk-0 / unused0: own:vm-101-disk-1
          GO 1 restarts on another node: VM 101
        scsi0: lvm:vm-101-disk-0
          NO-GO VM 101 would not start on pve-02: its disk scsi0 is local, and not replicated to pve-02
        ide2: local:iso/debian.iso,media=cdrom
          WARN VM 101 might not work on pve-02: its drive ide2 holds an image from local storage
        hostpci0: 0000:01:00
          WARN VM 101 might not work on pve-02: it uses hostpci0 of the host
        hostpci0: mapping=gpu
          GO 1 restarts on another node: VM 101
        hostpci0: mapping=rare
          NO-GO VM 101 would not start on pve-02: mapping rare has no entry for pve-02
    "#]].assert_eq(&table(&fixture, "vm:101", Action::Shutdown, &lines));
    expect![[r#"
        scsi0: lvm:vm-101-disk-0
          WARN VM 101 would not start on pve-02: its disk scsi0 is local, and not replicated to pve-02
    "#]].assert_eq(&table(&fixture, "vm:101", Action::Reboot, &lines[1..2]));
}

#[test]
fn replica_must_be_current_and_on_the_node_that_ha_chooses() {
    let judge = |policy: &str, target: &str, is_working: Option<bool>, is_pinned: bool| {
        let mut fixture = migrating(stock(3));
        datacenter(&mut fixture, &format!("ha: shutdown_policy={policy}"));
        let disk = "scsi0: zfs:vm-101-disk-0\n";
        ha_guest(&mut fixture, "pve-01", "vm:101", disk);
        let text = format!("local: 101-0\n\ttarget {target}\n");
        let mut jobs = parse::storage::parse_replication(&text).unwrap().value;
        jobs[0].state.last_sync =
            is_working.map(|_| Timestamp::from_millisecond(fixture.now.unix_ms).unwrap());
        jobs[0].state.failures = u32::from(is_working == Some(false));
        fixture.edit("pve-01", |report| {
            value(&mut report.storage).replication = Some(jobs)
        });
        if is_pinned {
            rules(
                &mut fixture,
                &format!("node-affinity: a\n\tresources vm:101\n\tnodes pve-01,{target}\n"),
            );
        }
        told(&fixture, Action::Shutdown)
    };
    let rows = [
        judge("failover", "pve-03", Some(true), true),
        judge("failover", "pve-03", Some(true), false),
        judge("failover", "pve-02", Some(true), false),
        judge("failover", "pve-03", Some(false), true),
        judge("failover", "pve-03", None, true),
        judge("migrate", "pve-03", Some(true), false),
        judge("migrate", "pve-03", Some(false), true),
    ];
    expect![[r#"
        GO 1 restarts on another node: VM 101
        NO-GO VM 101 would not start on pve-02: its disk scsi0 is local, and not replicated to pve-02
        WARN VM 101 might not work on pve-03: its disk scsi0 is local, and not replicated to pve-03
        WARN VM 101 might not work on pve-03: its replication to pve-03 fails or is overdue
        WARN VM 101 might not work on pve-03: its replication to pve-03 fails or is overdue
        GO 1 moves by HA
        WARN VM 101 might not work on pve-03: its replication to pve-03 fails or is overdue"#]].assert_eq(&rows.join("\n"));
}

/// Returns where HA sends the guests of pve-01 under these rules.
fn placed(fixture: &ClusterFixture, text: &str) -> String {
    let mut fixture = fixture.clone();
    rules(&mut fixture, text);
    let verdict = reboot(&fixture, "pve-01");
    let moves = verdict
        .reasons
        .iter()
        .find(|it| it.kind == ReasonKind::GuestsMove);
    match moves.filter(|_| verdict.answer == Answer::Go) {
        Some(reason) => reason.evidence[0].words.clone(),
        None => told(&fixture, Action::Reboot),
    }
}

#[test]
fn affinity_rules_decide_the_destination() {
    let rule = |affinity: &str, ids: &str| {
        format!("resource-affinity: {affinity}\n\taffinity {affinity}\n\tresources {ids}\n\n")
    };
    let nodes = |id: &str, nodes: &str, strict: u8| {
        format!("node-affinity: n\n\tresources {id}\n\tnodes {nodes}\n\tstrict {strict}\n\n")
    };
    let mut fixture = migrating(stock(3));
    ha_guest(&mut fixture, "pve-01", "vm:105", VM);
    let (all_apart, together) = (
        rule("negative", "vm:101,vm:102,vm:103"),
        rule("positive", "vm:101,vm:105"),
    );
    let rows = [
        String::new(),
        all_apart.clone(),
        all_apart.replace("\n\n", "\n\tdisable\n"),
        rule("negative", "vm:101,vm:102"),
        rule("negative", "vm:101,vm:102,vm:103,vm:105"),
        together.clone(),
        together.clone() + &rule("negative", "vm:105,vm:102"),
        together + &nodes("vm:105", "pve-01,pve-03", 1),
        nodes("vm:101", "pve-01", 1),
        nodes("vm:101", "pve-01", 0),
        nodes("vm:101", "pve-01:3,pve-03:2,pve-02:1", 1),
        nodes("vm:101,vm:102", "pve-01,pve-02", 0) + &rule("negative", "vm:101,vm:102"),
    ];
    expect![[r#"
        VM 101 "web-1" to pve-02 and VM 105 to pve-03
        NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: the HA rule negative excludes the remaining nodes | 1 moves by HA
        VM 101 "web-1" to pve-02 and VM 105 to pve-03
        VM 101 "web-1" to pve-03 and VM 105 to pve-02
        VM 101 "web-1" to pve-02 and VM 105 to pve-03
        VM 101 "web-1" to pve-02 and VM 105 to pve-02
        VM 101 "web-1" to pve-03 and VM 105 to pve-03
        VM 101 "web-1" to pve-03 and VM 105 to pve-03
        NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: its HA rule or group allows no other available node | 1 moves by HA
        VM 101 "web-1" to pve-02 and VM 105 to pve-03
        VM 101 "web-1" to pve-03 and VM 105 to pve-02
        NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: the HA rule negative excludes the remaining nodes | 1 moves by HA"#]].assert_eq(&rows.map(|text| placed(&fixture, &text)).join("\n"));
}

#[test]
fn stopped_guest_does_not_keep_others_away() {
    let mut fixture = migrating(stock(3));
    edit_service(&mut fixture, "vm:103", &ServiceState::Stopped);
    let apart = "resource-affinity: a\n\taffinity negative\n\tresources vm:101,vm:102,vm:103\n";
    assert_eq!(placed(&fixture, apart), r#"VM 101 "web-1" to pve-03"#);
}

#[test]
fn basic_scheduler_ignores_memory() {
    let mut fixture = migrating(stock(3));
    ha_guest(&mut fixture, "pve-01", "vm:101", "memory: 20480");
    fixture.edit("pve-03", |report| set_free_memory(report, 1));
    assert_eq!(told(&fixture, Action::Reboot), "GO 1 moves by HA");
    ha_guest(&mut fixture, "pve-01", "vm:105", "memory: 8192");
    expect!["WARN VM 105 might not work on pve-03: it needs 8.0 GiB, and pve-03 would have 1.0 GiB free | 1 moves by HA"].assert_eq(&told(&fixture, Action::Reboot));
    datacenter(&mut fixture, "ha: shutdown_policy=migrate\ncrs: ha=static");
    // This scheduler does not see free memory either, so it can choose pve-03.
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::Warn,
        ReasonKind::FitsNowhere,
    );
    fixture.edit("pve-03", |report| set_free_memory(report, 24));
    assert_eq!(told(&fixture, Action::Reboot), "GO 2 move by HA");
    fixture.edit("pve-03", |report| report.host = Reading::NeverHeard);
    expect!["UNKNOWN VM 101 and 1 more might not work on pve-03: pve-03 does not report its memory or processor"].assert_eq(&told(&fixture, Action::Reboot));
}

#[test]
fn guests_bring_no_more_memory_than_their_node_uses() {
    let answer = |used_gib: u64, policy: &str| {
        let mut fixture = migrating(stock(3));
        datacenter(&mut fixture, &format!("ha: shutdown_policy={policy}"));
        for id in ["vm:101", "vm:105", "vm:106"] {
            ha_guest(&mut fixture, "pve-01", id, "memory: 24576");
        }
        fixture.edit_all(|_, report| {
            value(&mut report.host).memory = Some(Memory {
                total_bytes: (32 + used_gib) << 30,
                available_bytes: 32 << 30,
            });
        });
        reboot(&fixture, "pve-01").answer
    };
    assert_eq!(answer(30, "migrate"), Answer::Go);
    assert_eq!(answer(40, "migrate"), Answer::Warn);
    assert_eq!(answer(30, "failover"), Answer::Warn);
}

#[test]
fn guests_of_all_targets_compete_for_memory() {
    let mut fixture = migrating(stock(5));
    ha_guest(&mut fixture, "pve-01", "vm:101", "memory: 20480");
    ha_guest(&mut fixture, "pve-02", "vm:102", "memory: 20480");
    rules(
        &mut fixture,
        "node-affinity: a\n\tresources vm:101,vm:102\n\tnodes pve-01:1,pve-02:1,pve-05\n",
    );
    let lacks_memory = |nodes: &[&str]| {
        let reasons = judged(&fixture, nodes, Action::Reboot).reasons;
        reasons.iter().any(|it| it.kind == ReasonKind::FitsNowhere)
    };
    assert!(!lacks_memory(&["pve-01"]) && !lacks_memory(&["pve-02"]));
    assert!(lacks_memory(&["pve-01", "pve-02"]));
}

#[test]
fn storage_must_be_active_on_the_destination() {
    let mut fixture = migrating(stock(3));
    set_inactive(&mut fixture, "pve-03", "nas");
    expect![[r#"WARN VM 101 "web-1" might not work on pve-03: 10.40.0.200 answers, but does not serve storage nas to pve-03"#]].assert_eq(&told(&fixture, Action::Reboot));
    set_inactive(&mut fixture, "pve-02", "nas");
    expect![[r#"NO-GO VM 101 "web-1" cannot leave, so the shutdown would hang: 10.40.0.200 answers, but does not serve storage nas to pve-02, pve-03"#]].assert_eq(&told(&fixture, Action::Reboot));
    fixture.edit_all(|_, report| {
        let storage = value(&mut report.storage);
        (storage.inactive, storage.seen) = (None, None);
    });
    expect![[r#"WARN VM 101 "web-1" might not work on pve-02: the state of its storage on pve-02 is unknown"#]].assert_eq(&told(&fixture, Action::Reboot));
}

#[test]
fn host_cpu_type_needs_the_same_processor() {
    let mut fixture = migrating(stock(3));
    fixture
        .edit_all(|node, report| value(&mut report.host).cpu_generation = Some(node.to_string()));
    assert_eq!(told(&fixture, Action::Reboot), "GO 1 moves by HA");
    ha_guest(&mut fixture, "pve-01", "vm:101", "cpu: host");
    expect!["WARN VM 101 might not work on pve-02: its CPU type is host, and pve-02 has another processor"].assert_eq(&told(&fixture, Action::Reboot));
}

#[test]
fn node_in_maintenance_waits_for_its_guests_whatever_the_policy() {
    let mut fixture = migrating(stock(3));
    datacenter(&mut fixture, "ha: shutdown_policy=freeze");
    ha_guest(&mut fixture, "pve-01", "vm:101", "hostpci0: 01:00");
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    edit_ha(&mut fixture, |ha| {
        let states = &mut ha.manager.as_mut().unwrap().node_status;
        states.insert(name("pve-01"), HaNodeState::Maintenance);
    });
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::NoGo,
        ReasonKind::ServiceStuck,
    );
}

#[test]
fn guest_does_not_start_again_with_an_image_on_a_disabled_storage() {
    let mut fixture = migrating(stock(3));
    plain_guest(
        &mut fixture,
        "pve-01",
        "vm:110",
        "onboot: 1\nunused0: off:vm-110-disk-0",
    );
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    plain_guest(
        &mut fixture,
        "pve-01",
        "vm:110",
        "onboot: 1\nide2: off:iso/a.iso,media=cdrom",
    );
    expect!["NO-GO VM 110 would not start again: pve-01 does not have storage off | 1 moves by HA"]
        .assert_eq(&told(&fixture, Action::Reboot));
}

#[test]
fn drive_on_a_removed_storage_blocks_a_start_and_a_migration() {
    let answer = |id: &str, text: &str| {
        let mut fixture = migrating(stock(3));
        plain_guest(&mut fixture, "pve-01", id, text);
        reboot(&fixture, "pve-01").answer
    };
    let drive = "onboot: 1\nide2: gone:iso/a.iso,media=cdrom";
    assert_eq!(answer("vm:110", drive), Answer::NoGo);
    assert_eq!(answer("vm:101", drive), Answer::NoGo);
    // Only a migration looks at snapshots.
    for image in ["gone:iso/a.iso", "off:iso/a.iso", "cdrom"] {
        let text = format!("onboot: 1\n[before]\nide2: {image},media=cdrom");
        assert_eq!(answer("vm:110", &text), Answer::Go, "{image}");
        assert_eq!(answer("vm:101", &text), Answer::NoGo, "{image}");
    }
}

#[test]
fn lost_node_finding_says_where_to_free_memory() {
    let mut fixture = ordinary(3);
    with_service(
        &mut fixture,
        Some(&ShutdownPolicy::Failover),
        &ServiceState::Started,
    );
    fixture.edit("pve-03", |report| {
        let guest = &mut value(&mut report.guests).here[0];
        guest.config.as_mut().unwrap().memory_mib = Some(64 << 10);
    });
    fixture.edit_all(|_, report| set_free_memory(report, 8));
    fixture.edit("pve-02", |report| set_free_memory(report, 32));
    fixture.leave(3);
    let found = crate::rule::findings(&fixture.scene());
    let left = found
        .iter()
        .find(|found| found.rule == crate::rule::names::NODE_LEFT)
        .unwrap();
    expect![[r#"
        pve-03 runs, but is cut off from the others
        Check the cables and switch ports of corosync on pve-03. HA needs more free memory on pve-01 for its guests."#]].assert_eq(&format!("{}\n{}", left.news, left.news.step_line()));
}

#[test]
fn hibernated_guest_does_not_block_a_reboot() {
    let answer = |lock: &str, running: Option<bool>| {
        let mut fixture = migrating(stock(3));
        plain_guest(&mut fixture, "pve-01", "vm:110", &format!("lock: {lock}"));
        fixture.edit("pve-01", |report| {
            value(&mut report.guests).here.last_mut().unwrap().running = running;
        });
        reboot(&fixture, "pve-01").answer
    };
    assert_eq!(answer("suspended", Some(false)), Answer::Go);
    assert_eq!(answer("suspended", Some(true)), Answer::NoGo);
    assert_eq!(answer("suspended", None), Answer::NoGo);
    assert_eq!(answer("suspending", Some(false)), Answer::NoGo);
}

#[test]
fn go_does_not_depend_on_the_choice_of_another_scheduler() {
    let answer = |affinity: &str, more: &str, text: &str| {
        let mut fixture = migrating(stock(3));
        datacenter(&mut fixture, "ha: shutdown_policy=migrate\ncrs: ha=dynamic");
        ha_guest(&mut fixture, "pve-01", "vm:105", text);
        // vm:101 is expected on pve-02, but can go to pve-03.
        fixture.edit("pve-03", |report| set_free_memory(report, 24));
        let rule = format!(
            "resource-affinity: a\n\taffinity {affinity}\n\tresources vm:101,vm:105\n\n{more}"
        );
        rules(&mut fixture, &rule);
        reboot(&fixture, "pve-01").answer
    };
    assert_eq!(answer("positive", "", VM), Answer::Go);
    assert_eq!(answer("positive", "", "memory: 28672"), Answer::Warn);
    let pinned = "node-affinity: n\n\tresources vm:105\n\tnodes pve-01,pve-03\n\tstrict 1\n";
    assert_eq!(answer("negative", "", VM), Answer::Go);
    assert_eq!(answer("negative", pinned, VM), Answer::Warn);
}

#[test]
fn deleted_file_blocks_a_start_and_a_migration() {
    use Answer::{Go, NoGo, Warn};
    let answer = |id: &str, text: &str, is_missing: bool| {
        let mut fixture = migrating(stock(3));
        plain_guest(&mut fixture, "pve-01", id, &format!("onboot: 1\n{text}"));
        fixture.edit("pve-01", |report| {
            let guest = value(&mut report.guests).here.last_mut().unwrap();
            guest.config.as_mut().unwrap().files[0].is_missing = is_missing;
        });
        reboot(&fixture, "pve-01").answer
    };
    for (text, at_boot, by_ha) in [
        ("ide2: nas:iso/a.iso,media=cdrom", NoGo, NoGo),
        (
            "ide2: nas:iso/a.iso,media=cdrom\n[PENDING]\ndelete: ide2",
            Go,
            NoGo,
        ),
        ("hookscript: nas:snippets/a.pl", NoGo, NoGo),
        ("hookscript: local:snippets/a.pl", NoGo, Warn),
        (
            "cicustom: user=nas:snippets/a\nide2: nas:vm-1-cloudinit,media=cdrom",
            NoGo,
            Go,
        ),
        ("scsi1: /srv/a.raw,shared=1", Warn, Warn),
    ] {
        for (id, expected) in [("vm:110", at_boot), ("vm:101", by_ha)] {
            assert_eq!(answer(id, text, true), expected, "{id} {text}");
            assert_eq!(answer(id, text, false), Go, "{id} {text}");
        }
    }
}

#[test]
fn pending_local_iso_blocks_a_migration() {
    for (storage, answer) in [("local", Answer::NoGo), ("nas", Answer::Go)] {
        let mut fixture = migrating(stock(3));
        let text = format!("onboot: 1\n[PENDING]\nide2: {storage}:iso/a.iso,media=cdrom");
        plain_guest(&mut fixture, "pve-01", "vm:101", &text);
        assert_eq!(reboot(&fixture, "pve-01").answer, answer, "{storage}");
    }
}

#[test]
fn local_disk_of_another_vendors_storage_does_not_migrate() {
    let mut fixture = migrating(stock(3));
    fixture.edit_all(|_, report| {
        let storages = value(&mut report.storage).configured.as_mut().unwrap();
        storages.extend(
            parse::storage::parse("novel: fast\n\tshared 0\n")
                .unwrap()
                .value,
        );
    });
    ha_guest(
        &mut fixture,
        "pve-01",
        "vm:101",
        "scsi0: fast:vm-101-disk-0",
    );

    let verdict = reboot(&fixture, "pve-01");
    assert_eq!(verdict.answer, Answer::NoGo, "{}", verdict.sentence());
}

#[test]
fn node_without_guest_identities_might_refuse_a_migration() {
    for (here, there, answer) in [
        ("9.2.33", "9.2.32", Answer::Warn),
        ("9.2.32", "9.2.33", Answer::Go),
        ("9.2.32", "9.2.11", Answer::Go),
        ("9.2.40", "9.2.33", Answer::Go),
    ] {
        let mut fixture = migrating(stock(3));
        for (node, version) in [("pve-01", here), ("pve-02", there), ("pve-03", there)] {
            fixture.edit(node, |report| {
                value(&mut report.packages).manager_version = Some(version.to_owned());
            });
        }
        assert_eq!(
            reboot(&fixture, "pve-01").answer,
            answer,
            "{here} to {there}"
        );
    }
}

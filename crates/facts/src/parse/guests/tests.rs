//! The fixtures `written-*` are hand-written from the source code of qemu-server, pve-container and
//! pmxcfs, not captured.

use super::config;
use super::*;
use crate::name::{NodeName, VlanId};
use crate::proxmox::guests::{DeviceKind, DiskOrigin, GuestConfig, GuestKind, GuestLock};

const MACHINE: &str = include_str!("../../../fixtures/guests/written-machine.conf");
const CONTAINER: &str = include_str!("../../../fixtures/guests/written-container.conf");
const LIST: &str = include_str!("../../../fixtures/guests/written-vmlist");

#[track_caller]
fn read(kind: &GuestKind, text: &str) -> GuestConfig {
    let parsed = config::parse(kind, text);
    assert_eq!(parsed.bad_lines, []);
    parsed.value
}

fn machine(text: &str) -> GuestConfig {
    read(&GuestKind::Machine, text)
}

fn places(config: &GuestConfig) -> Vec<(&str, Option<&str>)> {
    let disks = config.disks.iter();
    disks
        .map(|disk| (disk.slot.as_str(), disk.storage.as_deref()))
        .collect()
}

#[test]
fn parses_vm_config_up_to_the_first_section() {
    let config = machine(MACHINE);
    assert_eq!(config.name.as_deref(), Some("web-01"));
    assert_eq!((config.memory_mib, config.template), (Some(8192), false));
    assert_eq!(config.lock, Some(GuestLock::Migrate));
    assert_eq!(
        places(&config),
        [
            ("efidisk0", Some("ceph-vm")),
            ("ide2", None),
            ("ide3", Some("iso")),
            ("scsi0", Some("ceph-vm")),
            ("scsi1", None),
            ("unused0", Some("local-lvm")),
        ]
    );
    assert!(config.disks[1].cdrom && config.disks[2].cdrom);
}

#[test]
fn parses_mtu_link_state_and_addresses_of_cards() {
    let card = |kind, options: &str| {
        let text = format!("net0: bridge=vmbr0,{options}\n");
        let net = read(&kind, &text).nets.remove(0);
        format!(
            "{:?} {} {:?}",
            net.mtu_bytes, net.is_unplugged, net.addresses
        )
    };
    let of_machine = |options| card(GuestKind::Machine, options);
    assert_eq!(of_machine("mtu=9000,link_down=1"), "Some(9000) true []");
    assert_eq!(of_machine("mtu=1,link_down=0"), "None false []");
    let of_container = |options| card(GuestKind::Container, options);
    assert_eq!(
        of_container("gw=10.0.0.1,ip=10.0.0.5/24,ip6=fd00::5/64"),
        "None false [10.0.0.5, fd00::5]"
    );
    assert_eq!(of_container("ip=dhcp,ip6=auto"), "None false []");
}

#[test]
fn parses_networks_and_host_devices() {
    let config = machine(MACHINE);
    let nets: Vec<_> = config
        .nets
        .iter()
        .map(|net| (net.bridge.as_deref(), net.vlan))
        .collect();
    assert_eq!(
        nets,
        [(Some("vmbr0"), VlanId::new(10).ok()), (Some("vmbr1"), None),]
    );
    let devices: Vec<_> = config
        .passthrough
        .iter()
        .map(|held| {
            (
                held.slot.as_str(),
                held.mapping.as_deref(),
                held.device.as_deref(),
            )
        })
        .collect();
    assert_eq!(
        devices,
        [
            ("hostpci0", None, Some("0000:01:00")),
            ("hostpci1", Some("gpu"), None),
            ("serial0", None, Some("/dev/ttyS0")),
            ("usb0", None, Some("1234:5678")),
        ]
    );
}

#[test]
fn parses_start_and_processor_settings() {
    let config = machine("onboot: 1\ncores: 4\nsockets: 2\ncpu: host,flags=+aes\n");
    assert_eq!((config.cores, config.sockets), (Some(4), Some(2)));
    assert!(config.onboot && config.has_host_cpu);
    assert!(machine("cpu: cputype=host\n").has_host_cpu);
    assert!(!machine("cpu: x86-64-v2-AES\n").has_host_cpu);
}

#[test]
fn tells_special_disks_from_ordinary_ones() {
    use DiskOrigin::{CloudInit, Host, LinkedClone};
    for (disk, origin) in [
        ("none,media=cdrom", None),
        ("local:iso/debian-cloudinit.iso,media=cdrom", None),
        ("base-pool:vm-100-disk-0", None),
        ("lvm:base-100-disk-0", None),
        ("cdrom,media=cdrom", Some(Host)),
        ("/dev/disk/by-id/ata-1:2", Some(Host)),
        ("lvm:vm-100-cloudinit,media=cdrom", Some(CloudInit)),
        ("local:100/vm-100-cloudinit.qcow2", Some(CloudInit)),
        ("zfs:base-9-disk-0/vm-100-disk-0", Some(LinkedClone)),
        ("zfs:basevol-9-disk-0/subvol-100-disk-0", Some(LinkedClone)),
    ] {
        let config = machine(&format!("ide0: {disk}\n"));
        assert_eq!(config.disks[0].origin, origin, "{disk}");
    }
}

#[test]
fn snapshots_contribute_only_their_volumes() {
    let config = machine(
        "memory: 1\n[PENDING]\nscsi1: a:vm-1-disk-1\n[special:cloudinit]\nide2: b:x\n\
         [one]\nmemory: 2\nscsi0: c:vm-1-disk-0\n[two]\nscsi0: c:vm-1-disk-0\nvmstate: d:vm-1-state-two\n",
    );
    assert_eq!((config.memory_mib, config.disks.len()), (Some(1), 0));
    let storages = config.snapshot_disks.iter().map(|it| it.storage.as_deref());
    assert_eq!(Vec::from_iter(storages), [Some("c"), Some("d")]);
}

#[test]
fn directories_and_encrypted_memory_are_host_devices() {
    let devices = machine("virtiofs0: media,cache=always\namd-sev: type=std\n").passthrough;
    assert_eq!(devices[0].mapping.as_deref(), Some("media"));
    let kinds = Vec::from_iter(devices.iter().map(|it| it.kind()));
    assert_eq!(kinds, [DeviceKind::Directory, DeviceKind::Memory]);
}

#[test]
fn parses_a_container_config() {
    let config = read(&GuestKind::Container, CONTAINER);
    assert_eq!(config.name.as_deref(), Some("dns-01"));
    assert_eq!(config.memory_mib, Some(512));
    assert_eq!(
        places(&config),
        [
            ("mp0", None),
            ("mp1", Some("nas")),
            ("rootfs", Some("local-zfs")),
        ]
    );
    assert!(config.disks[0].shared && !config.disks[1].shared);
    assert_eq!(config.nets[0].vlan, VlanId::new(20).ok());
    assert_eq!(
        config.passthrough[0].device.as_deref(),
        Some("/dev/dri/renderD128")
    );
}

#[test]
fn omits_descriptions_and_secrets() {
    for (kind, text) in [
        (GuestKind::Machine, MACHINE),
        (GuestKind::Container, CONTAINER),
    ] {
        assert!(text.contains("hunter2"));
        let kept = serde_json::to_string(&read(&kind, text)).unwrap();
        assert!(!kept.contains("hunter2"), "{kept}");
    }
    for key in [
        "cipassword",
        "sshkeys",
        "args",
        "description",
        "net",
        "lxc.apparmor.profile",
        "smbios1",
    ] {
        assert!(!config::is_read(key), "{key}");
    }
    assert!(config::is_read("scsi0") && config::is_read("rootfs"));
}

#[test]
fn bad_value_is_unknown_and_reported() {
    let parsed = config::parse(
        &GuestKind::Machine,
        "memory: lots\ntemplate: maybe\nnet0: virtio,bridge=vmbr0,tag=9999\nname: a\n",
    );
    assert_eq!(parsed.bad_lines.len(), 3);
    assert_eq!(parsed.value.memory_mib, None);
    assert_eq!(parsed.value.name.as_deref(), Some("a"));
    assert_eq!(parsed.value.nets[0].bridge.as_deref(), Some("vmbr0"));
    assert_eq!(machine("memory: current=2048\n").memory_mib, Some(2048));
    assert_eq!(machine(""), GuestConfig::default());
}

#[test]
fn cloud_init_gives_a_card_its_address() {
    let cards = "ipconfig1: ip=10.30.0.4/24,gw=10.30.0.1\nnet0: bridge=a\nnet1: bridge=b\n";
    let addresses = |text: &str| {
        let nets = machine(text).nets;
        format!("{:?} {:?}", nets[0].addresses, nets[1].addresses)
    };
    assert_eq!(addresses(cards), "[] []", "without a cloud-init drive");
    let drive = "ide2: local-lvm:vm-100-cloudinit,media=cdrom\n";
    assert_eq!(addresses(&format!("{drive}{cards}")), "[] [10.30.0.4]");
}

#[test]
fn line_endings_do_not_matter() {
    assert_eq!(machine(&MACHINE.replace('\n', "\r\n")), machine(MACHINE));
    assert_eq!(machine(MACHINE.trim_end()), machine(MACHINE));
}

#[test]
fn parses_guest_nodes_and_versions() {
    let list = parse_list(LIST).unwrap();
    assert_eq!(list.bad_lines, []);
    assert_eq!(list.value.version, Some(117));
    let guest = &list.value.guests[&101];
    assert_eq!(guest.node, NodeName::new("pve-01").unwrap());
    assert_eq!(
        (guest.kind.clone(), guest.version),
        (GuestKind::Container, Some(88))
    );
    assert_eq!(list.value.guests.len(), 4);
    assert!(
        parse_list("{\n\"version\": 1\n\n}\n")
            .unwrap()
            .value
            .guests
            .is_empty()
    );
}

#[test]
fn one_bad_guest_does_not_lose_the_others() {
    let text = r#"{"version":1,"ids":{"x":{},"1":5,"2":{"node":"a b","type":"qemu"},"3":{"node":"a","type":"qemu"}}}"#;
    let parsed = parse_list(text).unwrap();
    assert_eq!(parsed.bad_lines.len(), 3);
    assert_eq!(Vec::from_iter(parsed.value.guests.keys()), [&3]);
    assert!(parse_list("{}").is_err() && parse_list("").is_err());
}

#[test]
fn finds_running_containers_by_socket() {
    let text = "Num       RefCount Protocol Flags    Type St Inode Path\n\
                0000000000000000: 00000002 00000000 00010000 0001 01 21346 @/var/lib/lxc/101/command\n\
                0000000000000000: 00000003 00000000 00000000 0001 03 21347 @/var/lib/lxc/102/command/x\n\
                0000000000000000: 00000003 00000000 00000000 0001 03 21347\n\
                0000000000000000: 00000002 00000000 00010000 0001 01 9 /run/x @/var/lib/lxc/103/command\n";
    assert_eq!(Vec::from_iter(running_containers(text)), [101]);
}

#[test]
fn identifies_vm_by_command_line() {
    let cmdline = "/usr/bin/kvm\0-id\x00100\0-pidfile\0/var/run/qemu-server/100.pid\0-daemonize\0";
    assert!(is_machine(cmdline, 100));
    assert!(!is_machine(cmdline, 10));
    assert!(!is_machine(&cmdline.replace("kvm", "sleep"), 100));
    assert!(!is_machine("", 100));
}

#[test]
fn lists_the_files_that_a_start_needs() {
    let slots = |text: &str| {
        let files = machine(text).next_start().files.clone().into_iter();
        Vec::from_iter(files.map(|it| it.slot)).join(" ")
    };
    assert_eq!(
        slots(MACHINE),
        "efidisk0 hookscript ide3 scsi0 scsi1 serial0 unused0"
    );
    assert_eq!(slots(CONTAINER), "dev0 mp0 mp1 rootfs");
    let custom = "cicustom: user=a:snippets/u,meta=a:snippets/m\n";
    assert_eq!(slots(custom), "");
    assert_eq!(
        slots(&format!("{custom}ide2: a:vm-1-cloudinit")),
        "cicustom cicustom"
    );
    let drives = "ide0: a:iso/a.iso\nide1: a:iso/b.iso\nide2: a:iso/c.iso\n";
    assert_eq!(
        slots(&format!(
            "{drives}[PENDING]\ndelete: net0,!ide0\nide1: none"
        )),
        "ide2"
    );
}

#[test]
fn next_start_is_the_file_with_its_changes_applied() {
    let current = "cores: 2\nhostpci0: 01:00\nsockets: 2\nnet0: bridge=a\nnet1: bridge=a\n";
    for header in ["PENDING", "pve:pending"] {
        let changes = "cores: 8\ndelete: sockets,!hostpci0\nnet1: bridge=b\n";
        let mut config = machine(&format!("{current}[{header}]\n{changes}[old]\ncores: 1\n"));
        assert_eq!(
            *config.next_start(),
            machine("cores: 8\nnet0: bridge=a\nnet1: bridge=b\n")
        );

        config.pending = None;
        assert_eq!(config, machine(current));
    }

    assert_eq!(machine("cores: 2\n[PENDING]\ntablet: 0\n").pending, None);
    let hibernated = machine("lock: suspended\n[PENDING]\ncores: 8\n");
    assert_eq!(hibernated.next_start().cores, None);
}

#[test]
fn bad_lines_of_both_sections_are_reported_once() {
    let parsed = config::parse(&GuestKind::Machine, "memory: x\n[PENDING]\ncores: y\n");
    assert_eq!(parsed.bad_lines.len(), 2);
}

#[test]
fn parses_trunks_as_ranges() {
    assert_eq!(machine(MACHINE).nets[1].trunks, [20..=20, 30..=40]);
}

#[test]
fn mount_entry_counts_if_it_binds_a_path_of_this_node() {
    for (entry, expected) in [
        (
            ": /dev/dri  dev/dri none bind,optional",
            Some(("/dev/dri", true)),
        ),
        (
            r" = /srv/a:\040b srv none rbind 0 0",
            Some(("/srv/a: b", false)),
        ),
        (": /dev/ttyUSB0 x none bind", Some(("/dev/ttyUSB0", false))),
        (": /dev/net/tun dev/net/tun none bind,create=file", None),
        (": /dev/net dev/net none bind,create=dir", None),
        (": /dev/loop3 dev/loop3 none bind", None),
        (": tmpfs tmp tmpfs defaults", None),
        (": //nas/x mnt cifs password=hunter2", None),
    ] {
        let config = read(&GuestKind::Container, &format!("lxc.mount.entry{entry}"));
        let file = config.files.first();
        assert_eq!(
            file.map(|file| (file.name.as_str(), file.is_optional)),
            expected,
            "{entry}"
        );
    }
}

#[test]
fn parses_captured_pending_cores() {
    let config = machine(include_str!(
        "../../../fixtures/guests/qemu-server-9.2.6-pending.conf"
    ));
    let next = config.next_start();

    assert_eq!((config.total_cores(), next.total_cores()), (1, 8));
    assert_eq!(next.files[0].name, "local:203/vm-203-disk-0.raw");
    assert!(next.onboot && next.is_emulated);
}

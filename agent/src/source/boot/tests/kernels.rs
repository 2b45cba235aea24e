//! Reads trees with the trimmed module indexes of real Debian kernels, as depmod wrote them, and a
//! menu from grub-mkconfig. **None of these trees was booted.**

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use facts::system::kernel::{Kernels, LoaderKind, Naming, NextDriver};

use super::{Host, Reading, collect, known};
use crate::host::Timeouts;

const RUNNING: &str = "6.1.0-58-amd64";
const UPDATE: &str = "6.1.0-59-amd64";
const CLOUD: &str = "6.1.0-59-cloud-amd64";
const NEW_SERIES: &str = "6.12.122+deb12-amd64";
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/facts/fixtures");
const INTEL: &str = "pci:v00008086d000010FBsv00008086sd0000000Cbc02sc00i00";
const QLOGIC: &str = "pci:v00001077d00008000sv00001077sd00000138bc02sc00i00";
const REALTEK: &str = "pci:v000010ECd00008125sv00001458sd0000E000bc02sc00i00";
const UNKNOWN: &str = "pci:v00008086d0000FFF0sv00008086sd00000000bc02sc00i00";

struct Tree(tempfile::TempDir);

impl Tree {
    fn with(kernels: &[&str]) -> Self {
        let tree = Self(tempfile::tempdir().unwrap());
        tree.put("proc/sys/kernel/osrelease", RUNNING);
        for version in kernels {
            tree.put(&format!("boot/vmlinuz-{version}"), "kernel");
            tree.put(&format!("boot/initrd.img-{version}"), "initrd");
            for index in ["dep", "builtin", "alias"] {
                let path = format!("modules/{version}/modules.{index}");
                let text = fs::read(Path::new(FIXTURES).join(&path)).unwrap();
                tree.put(&format!("usr/lib/{path}"), text);
            }
        }
        tree
    }

    fn put(&self, path: &str, content: impl AsRef<[u8]>) -> &Self {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
        self
    }

    fn remove(&self, path: &str) {
        fs::remove_file(self.0.path().join(path)).unwrap();
    }

    fn with_grub() -> Self {
        let tree = Self::with(&[RUNNING, UPDATE, NEW_SERIES]);
        let menu = Path::new(FIXTURES).join("grub/grub-2.06-three-kernels.cfg");
        tree.put("boot/grub/grub.cfg", fs::read(menu).unwrap());
        tree.put(
            "proc/cmdline",
            format!("BOOT_IMAGE=/boot/vmlinuz-{RUNNING}"),
        );
        tree
    }

    fn card(&self, module: &str, alias: &str) -> &Self {
        let uevent = format!("DRIVER={module}\nMODALIAS={alias}\n");
        self.put("sys/class/net/eno1/device/uevent", uevent)
            .put("sys/class/net/eno1/address", "02:00:00:00:00:01\n")
    }

    fn read(&self) -> Kernels {
        let boot = known(collect(&Host::captured(self.0.path()).unwrap()));
        *boot.kernels.unwrap()
    }

    fn next(&self) -> String {
        self.read().next.unwrap().version
    }

    fn driver(&self) -> NextDriver {
        self.read().cards.remove(0).next_driver.unwrap()
    }
}

#[test]
fn boot_tool_starts_the_pinned_or_newest_kernel() {
    let tree = Tree::with(&[RUNNING, UPDATE, NEW_SERIES]);
    tree.put("etc/kernel/proxmox-boot-uuids", "AAAA-0001\nAAAA-0002\n");
    assert_eq!(tree.read().installed, [NEW_SERIES, UPDATE, RUNNING]);
    for version in ["6.8.12-9-pve", "6.8.12-10-pve"] {
        tree.put(&format!("boot/vmlinuz-{version}"), "kernel");
    }
    assert_eq!(tree.next(), "6.8.12-10-pve", "Debian's are not copied");
    assert!(!tree.read().next.unwrap().has_modules);
    tree.put("etc/kernel/proxmox-boot-pin", format!("{UPDATE}\n"));
    assert_eq!(tree.next(), UPDATE);
    tree.put("etc/kernel/next-boot-pin", RUNNING);
    assert_eq!(tree.next(), RUNNING);
    tree.put("etc/kernel/next-boot-pin", "5.15.0-1-pve");
    assert_eq!(tree.next(), "6.8.12-10-pve");

    let exist = || Vec::from_iter(tree.read().loader.esps.iter().map(|esp| esp.exists));
    assert_eq!(exist(), [None, None]);
    tree.put(r"run/udev/links/disk\x2fby-uuid\x2fAAAA-0002/b8:2", "");
    assert_eq!(exist(), [Some(false), Some(true)]);
}

#[test]
fn pin_is_unapplied_until_the_next_refresh() {
    let tree = Tree::with(&[RUNNING, UPDATE]);
    tree.put("etc/kernel/proxmox-boot-uuids", "AAAA-0001\n");
    let is_unapplied_after = |path: &str, at_s: u64| {
        tree.put(path, RUNNING);
        let at = std::time::UNIX_EPOCH + std::time::Duration::from_secs(at_s);
        let file = fs::File::open(tree.0.path().join(path)).unwrap();
        file.set_modified(at).unwrap();
        tree.read().loader.has_unapplied_pin
    };
    assert!(!is_unapplied_after("etc/apt/apt.conf.d/76pveconf", 100));
    assert!(is_unapplied_after("etc/kernel/proxmox-boot-pin", 200));
    assert!(!is_unapplied_after("etc/apt/apt.conf.d/76pveconf", 300));
    assert!(is_unapplied_after("etc/kernel/next-boot-pin", 400));
}

#[test]
fn grub_starts_what_its_menu_says() {
    let tree = Tree::with_grub();
    tree.put("etc/kernel/proxmox-boot-pin", UPDATE);
    assert_eq!(tree.read().loader.kind, LoaderKind::Grub);
    assert_eq!(tree.next(), NEW_SERIES);
    tree.put("boot/grub/grubenv", "next_entry=1>3\n");
    assert_eq!(tree.next(), UPDATE);
    tree.remove(&format!("boot/initrd.img-{UPDATE}"));
    tree.remove(&format!("boot/vmlinuz-{UPDATE}"));
    let next = tree.read().next.unwrap();
    assert_eq!((next.image_bytes, next.initrd_bytes), (None, None));
    let kernels = tree.put("boot/grub/grub.cfg", "").read();
    assert!(kernels.next.is_none() && kernels.loader.is_menu_empty);
}

#[test]
fn finds_each_cards_driver_in_the_next_kernel() {
    let other = NextDriver::Other("r8169".to_owned());
    for (next, module, alias, expected) in [
        (UPDATE, "ixgbe", INTEL, NextDriver::Same),
        (NEW_SERIES, "ixgbe", INTEL, NextDriver::Same),
        (CLOUD, "ixgbe", INTEL, NextDriver::Missing),
        (UPDATE, "qlge", QLOGIC, NextDriver::Same),
        (NEW_SERIES, "qlge", QLOGIC, NextDriver::Missing),
        (UPDATE, "r8125", REALTEK, other),
        (UPDATE, "igc", UNKNOWN, NextDriver::Unlisted),
    ] {
        let tree = Tree::with(&[RUNNING, next]);
        assert_eq!(tree.card(module, alias).driver(), expected, "{module}");
    }
}

#[test]
fn follows_dkms_modules_and_blacklists() {
    let tree = Tree::with(&[RUNNING, UPDATE]);
    tree.card("ixgbe", INTEL)
        .put("sys/module/ixgbe/taint", "OE\n");
    assert_eq!(tree.driver(), NextDriver::InTree);
    tree.put(
        "etc/modprobe.d/a.conf",
        "blacklist ixgbe\nblacklist r8169\n",
    );
    assert_eq!(tree.driver(), NextDriver::Blacklisted);

    // The driver's name can differ from its module's.
    tree.card("Realtek", REALTEK);
    let driver = tree.0.path().join("sys/class/net/eno1/device/driver");
    fs::create_dir(&driver).unwrap();
    symlink("../../../../module/r8125", driver.join("module")).unwrap();
    assert_eq!(tree.driver(), NextDriver::Missing);
    let index = format!("usr/lib/modules/{UPDATE}/modules");
    tree.put(&format!("{index}.dep"), "updates/dkms/r8125.ko:\n");
    let alias = "alias pci:v000010ECd00008125sv*sd*bc*sc*i* r8125\n";
    tree.put(&format!("{index}.alias"), alias);
    assert_eq!(tree.driver(), NextDriver::Same);

    let module = format!("usr/lib/modules/{UPDATE}/updates/dkms/r8125.ko");
    let lockdown = "sys/kernel/security/lockdown";
    tree.put(&module, "code").put(lockdown, "[none] integrity");
    assert_eq!(tree.driver(), NextDriver::Same);
    tree.put(lockdown, "none [integrity]");
    assert_eq!(tree.driver(), NextDriver::Unsigned);
    tree.put(&module, "code~Module signature appended~\n");
    assert_eq!(tree.driver(), NextDriver::Same);
}

#[test]
fn follows_the_next_command_line_of_each_loader() {
    let menu = Path::new(FIXTURES).join("grub/grub-2.06-three-kernels.cfg");
    let menu = fs::read_to_string(menu).unwrap();
    for (word, expected) in [
        ("modprobe.blacklist=nouveau,ixgbe", NextDriver::Blacklisted),
        ("module_blacklist=ixgbe", NextDriver::Refused),
        ("vfio-pci.ids=10de:1b80,8086:10fb", NextDriver::Claimed),
        ("modprobe.blacklist=ixgbevf", NextDriver::Same),
        ("vfio-pci.ids=8086:10ed,8086:10fb:1028", NextDriver::Same),
    ] {
        let tree = Tree::with_grub();
        tree.card("ixgbe", INTEL);
        tree.put(
            "boot/grub/grub.cfg",
            menu.replace(" root=", &format!(" {word} root=")),
        );
        assert_eq!(tree.driver(), expected, "GRUB: {word}");
        let drop_in = "GRUB_CMDLINE_LINUX=\"$GRUB_CMDLINE_LINUX quiet\"";
        tree.put("etc/kernel/proxmox-boot-uuids", "AAAA-0001")
            .put("etc/default/grub", format!("GRUB_CMDLINE_LINUX=\"{word}\""))
            .put("etc/default/grub.d/a.cfg", drop_in);
        assert_eq!(tree.driver(), expected, "the tool with GRUB: {word}");
        tree.put("proc/cmdline", "quiet");
        assert_eq!(tree.driver(), NextDriver::Same);
        tree.put("etc/kernel/cmdline", word);
        assert_eq!(tree.driver(), expected, "systemd-boot: {word}");
    }
}

#[test]
fn claim_of_the_last_boot_did_not_take_the_card() {
    let tree = Tree::with(&[RUNNING]);
    tree.card("ixgbe", INTEL)
        .put("etc/modprobe.d/vfio.conf", "options vfio-pci ids=8086:10fb")
        .put("proc/stat", "btime 1\n");
    assert_eq!(tree.driver(), NextDriver::Claimed);
    tree.put("proc/stat", "btime 99999999999\n")
        .put("proc/cmdline", "vfio-pci.ids=8086:10fb")
        .put("etc/kernel/cmdline", "vfio-pci.ids=8086:10fb");
    assert_eq!(tree.driver(), NextDriver::Same);
}

#[test]
fn link_files_name_a_card_by_its_own_address() {
    let tree = Tree::with(&[RUNNING]);
    let naming = || tree.read().cards.remove(0).naming;
    let link = "[Match]\nMACAddress=02:00:00:00:00:02\nType=ether\n\n[Link]\nName=nic0\n";
    tree.card("ixgbe", INTEL)
        .put("usr/local/lib/systemd/network/50-pmx-nic0.link", link);
    assert_eq!(naming(), Naming::Automatic);
    let own = "sys/class/net/eno1/bonding_slave/perm_hwaddr";
    tree.put(own, "02:00:00:00:00:02\n");
    assert_eq!(naming(), Naming::LinkFile("nic0".to_owned()));
    let rule = "SUBSYSTEM==\"net\", NAME=\"eno1\"\n";
    tree.put("etc/udev/rules.d/70-persistent-net.rules", rule);
    assert_eq!(naming(), Naming::UdevRule);
}

#[test]
fn link_file_with_another_address_pins_nothing() {
    let tree = Tree::with(&[RUNNING]);
    let naming = || tree.read().cards.remove(0).naming;
    let link = "[Match]\nMACAddress=02:00:00:00:00:02\n[Link]\nName=eno1\n";
    tree.card("ixgbe", INTEL)
        .put("etc/systemd/network/10-eno1.link", link);
    assert_eq!(naming(), Naming::Automatic);
    tree.put("etc/udev/rules.d/70-net.rules", "NAME:=\"eno1\"\n");
    assert_eq!(naming(), Naming::UdevRule);
    // The card's own address is hidden, so the file may well have it.
    tree.put("sys/class/net/eno1/addr_assign_type", "3\n");
    assert_eq!(naming(), Naming::LinkFile("eno1".to_owned()));
}

#[test]
fn finds_stale_and_empty_loaders_on_a_mounted_esp() {
    let tree = Tree::with_grub();
    let variable = |name: &str, value: &[u8]| {
        let path = format!("sys/firmware/efi/efivars/{name}-8be4df61-93ca-11d2-aa0d-00e098032b8c");
        tree.put(&path, [[7, 0, 0, 0].as_slice(), value].concat());
    };
    let path = r"\EFI\systemd\systemd-bootx64.efi".encode_utf16();
    variable("Boot000A", &Vec::from_iter(path.flat_map(u16::to_le_bytes)));
    variable("BootOrder", &[1, 0, 10, 0]);
    tree.put("boot/efi/EFI/systemd/systemd-bootx64.efi", "")
        .put("boot/efi/EFI/BOOT/BOOTX64.EFI", "");
    let faults = || {
        let loader = tree.read().loader;
        (loader.has_stale_fallback, loader.starts_empty_systemd_boot)
    };
    assert_eq!(faults(), (true, false));
    variable("BootOrder", &[10, 0, 1, 0]);
    let debconf = "Name: a\nValue: false\n\nName: grub2/force_efi_extra_removable\nValue: true\n";
    tree.put("var/cache/debconf/config.dat", debconf);
    assert_eq!(faults(), (false, true));

    // A live node does not look into a directory that would be mounted on demand.
    let table = "/dev/vda / ext4 rw 0 0\nsystemd-1 /boot/efi autofs rw 0 0\n";
    tree.put("proc/1/mounts", table)
        .put("run/systemd/system/a", "");
    let host = Host::live_below(tree.0.path(), &Timeouts::new(Timeouts::FOR_REPORT));
    let loader = known(collect(&host)).kernels.unwrap().loader;
    assert!(!loader.starts_empty_systemd_boot);

    tree.put("boot/efi/loader/entries/debian.conf", "");
    assert_eq!(faults(), (false, false));
}

#[test]
fn hidden_modules_are_unreadable_and_not_missing() {
    let tree = Tree::with(&[UPDATE]);
    let modules = tree.0.path().join("usr/lib/modules").join(UPDATE);
    fs::remove_dir_all(modules).unwrap();
    let reading = collect(&Host::captured(tree.0.path()).unwrap());
    assert!(matches!(reading, Reading::Failed(_)), "{reading:?}");
}

//! Edits the files of a node after its boot.

use std::fs;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use facts::system::boot::Initrd;
use facts::system::kernel::{Kernels, NextKernel};
use jiff::Timestamp;

use crate::host::{Host, Timeouts};
use crate::source::boot::changes::Baseline;
use crate::source::boot::{initrd, inputs};

const FSTAB: &str = "/dev/pve/root / ext4 defaults 0 1\n";
const HOOK: &str = "etc/network/if-up.d/route";
/// dpkg's record of [`HOOK`] with the text `a`.
const PACKAGED_HOOK: &str = " /etc/network/if-up.d/route 0cc175b9c0f1b6a831c399e269772661\n";

struct Node {
    root: tempfile::TempDir,
    kernels: Kernels,
    booted_at: Timestamp,
}

/// File times advance only with the kernel's tick.
fn pause() {
    sleep(Duration::from_millis(25));
}

impl Node {
    fn booted_with(files: &[(&str, &str)]) -> Self {
        let mut node = Self {
            root: tempfile::tempdir().unwrap(),
            kernels: Kernels {
                running: "1".to_owned(),
                ..Kernels::default()
            },
            booted_at: Timestamp::now(),
        };
        for (path, text) in files {
            node.write(path, text);
        }
        node.boot();
        node
    }

    fn boot(&mut self) {
        self.booted_at = Timestamp::now();
        self.write(
            "run/systemd/units/invocation:systemd-user-sessions.service",
            "",
        );
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        pause();
        fs::write(path, text).unwrap();
    }

    fn host(&self) -> Host {
        Host::live_below(self.root.path(), &Timeouts::new(Timeouts::FOR_REPORT))
    }

    fn start_agent(&self, earlier: Option<&Baseline>) -> Baseline {
        let (host, kernels) = (self.host(), Some(&self.kernels));
        let inputs = inputs::read(&host, kernels, false);
        Baseline::new(
            &host,
            String::new(),
            self.booted_at,
            kernels,
            &inputs,
            earlier,
        )
    }

    fn changes(&self, baseline: &Baseline) -> String {
        let (host, kernels) = (self.host(), Some(&self.kernels));
        let inputs = inputs::read(&host, kernels, false);
        let files = baseline.compare(&host, kernels, &inputs, false).files;
        Vec::from_iter(
            files
                .iter()
                .map(|it| format!("{} {:?}", it.path, it.change)),
        )
        .join(", ")
    }

    fn install_kernel(&mut self) {
        self.write("boot/initrd.img-2", "new");
        self.kernels.next = Some(NextKernel {
            version: "2".to_owned(),
            initrd_bytes: Some(3),
            ..NextKernel::default()
        });
    }
}

#[test]
fn only_other_settings_count_and_a_boot_settles_them() {
    let mut node = Node::booted_with(&[("etc/fstab", FSTAB)]);
    let baseline = node.start_agent(None);

    node.write(
        "etc/fstab",
        &format!("# new\n{FSTAB}/dev/sdb /a xfs nofail\n"),
    );
    assert_eq!(node.changes(&baseline), "");
    node.write("etc/fstab", &FSTAB.replace("defaults", "default"));
    assert_eq!(node.changes(&baseline), "/etc/fstab Edited");
    node.write("etc/fstab", FSTAB);
    assert_eq!(node.changes(&baseline), "");

    node.write("etc/fstab", &FSTAB.replace("defaults", "noatime"));
    node.boot();
    assert_eq!(node.changes(&node.start_agent(Some(&baseline))), "");
}

#[test]
fn late_agent_goes_by_the_change_time_unless_dpkg_explains_it() {
    let node = Node::booted_with(&[("etc/hostname", "pve"), ("etc/fstab", FSTAB)]);
    node.write("etc/fstab", FSTAB);
    node.write("etc/ssh/sshd_config", "PermitRootLogin yes\nUsePAM yes\n");
    node.write(HOOK, "a");
    node.write("var/lib/dpkg/status", PACKAGED_HOOK);
    assert_eq!(node.changes(&node.start_agent(None)), "/etc/fstab Edited");
}

#[test]
fn removed_file_counts_unless_its_package_went_too() {
    let node = Node::booted_with(&[(HOOK, "a"), ("var/lib/dpkg/status", PACKAGED_HOOK)]);
    let baseline = node.start_agent(None);

    fs::remove_file(node.root.path().join(HOOK)).unwrap();
    assert_eq!(node.changes(&baseline), format!("/{HOOK} Removed"));
    node.write("var/lib/dpkg/status", "");
    assert_eq!(node.changes(&baseline), "");
}

#[test]
fn new_kernel_activates_an_old_edit_but_not_a_rewritten_file() {
    let conf = ("etc/initramfs-tools/conf.d/own", "MODULES=dep");
    let initrd = ("boot/initrd.img-1", "old");

    let mut node = Node::booted_with(&[initrd, conf]);
    let baseline = node.start_agent(None);
    assert_eq!(node.changes(&baseline), "");
    node.install_kernel();
    assert_eq!(node.changes(&baseline), format!("/{} NewInInitrd", conf.0));

    let mut node = Node::booted_with(&[conf, initrd]);
    let earlier = node.start_agent(None);
    node.write(conf.0, conf.1);
    node.boot();
    let baseline = node.start_agent(Some(&earlier));
    node.install_kernel();
    assert_eq!(node.changes(&baseline), "");
}

#[test]
fn overrides_count_only_for_vital_units() {
    let node = Node::booted_with(&[("usr/lib/systemd/system/ssh.service", "[Unit]")]);
    let baseline = node.start_agent(None);

    let text = "[Service]\nExecStartPre=/bin/false\n";
    node.write("etc/systemd/system/pve-exporter.service", text);
    node.write("etc/systemd/system/pveproxy.service.d/own.conf", text);
    assert_eq!(node.changes(&baseline), "");
    node.write("etc/systemd/system/ssh.service.d/own.conf", text);
    assert_eq!(
        node.changes(&baseline),
        "/etc/systemd/system/ssh.service.d/own.conf Edited"
    );
}

#[test]
fn initrd_is_read_to_its_end() {
    let entry = |name: &str, data: &str| {
        let sizes = format!("{:08x}{:032x}{:08x}", data.len(), 0, name.len() + 1);
        let mut text = format!("070701{:048x}{sizes}{:08x}{name}\0", 0, 0);
        for part in ["", data] {
            text += part;
            text += &"\0".repeat(text.len().wrapping_neg() % 4);
        }
        text
    };
    let microcode = entry("kernel/x86", "abcde") + &entry("TRAILER!!!", "") + &"\0".repeat(300);

    let node = Node::booted_with(&[("boot/main", &"some text, ".repeat(500))]);
    let mut gzip = Command::new("gzip");
    let packed = gzip
        .arg("-c")
        .arg(node.root.path().join("boot/main"))
        .output();
    let whole = [microcode.as_bytes(), &packed.unwrap().stdout].concat();
    for (bytes, expected) in [
        (whole.len(), Initrd::Complete),
        (whole.len() - 9, Initrd::Damaged),
        (microcode.len(), Initrd::Damaged),
        (123, Initrd::Damaged),
    ] {
        let name = format!("boot/initrd-{bytes}");
        fs::write(node.root.path().join(&name), &whole[..bytes]).unwrap();
        assert_eq!(initrd::test(&node.host(), &name), expected, "{bytes}");
    }
}

//! Runs the real script with the real apt, on nodes that are folders.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use expect_test::expect;
use tempfile::TempDir;

use super::*;
use crate::ssh::Shell;

const INSTALLED: [&str; 5] = [
    "base-files 13.8+deb13u1",
    "pve-manager 9.0.3",
    "ceph-common 19.2.3-pve1",
    "proxmox-kernel-6.14.8-1-pve 6.14.8-1",
    "libold1 1:2.0",
];
const PROXMOX: &str = "Proxmox trixie pve-no-subscription";
const UPDATE: &[&str] = &["pve-manager 9.1.0"];

struct Cluster(TempDir);

/// Returns the paragraph of a package that is given as `NAME VERSION [CONFLICTS]`.
fn paragraph(package: &str, more: &str) -> String {
    let words = Vec::from_iter(package.split(' '));
    let conflicts = words.get(2).map(|it| format!("Conflicts: {it}\n"));
    format!(
        "Package: {}\nVersion: {}\nArchitecture: all\nMaintainer: a\nDescription: b\n{}{more}\n\n",
        words[0],
        words[1],
        conflicts.unwrap_or_default()
    )
}

impl Cluster {
    /// The nodes `a`, `b` and `c`, without repositories.
    fn new() -> Self {
        let cluster = Self(TempDir::new().unwrap());
        for node in ["a", "b", "c"] {
            for folder in [
                "lists/partial",
                "cache/archives/partial",
                "sources",
                "empty",
            ] {
                fs::create_dir_all(cluster.path(node).join(folder)).unwrap();
            }
            let status = INSTALLED.map(|it| paragraph(it, "Status: install ok installed"));
            cluster.write(node, "status", &status.concat());
            let dir = cluster.path(node).display().to_string();
            let config = format!(
                "Dir::State::lists \"{dir}/lists\"; Dir::State::status \"{dir}/status\";\n\
                 Dir::State::extended_states \"{dir}/states\"; Dir::Cache \"{dir}/cache\";\n\
                 Dir::Etc \"{dir}/empty\"; Dir::Etc::parts \"{dir}/empty\";\n\
                 Dir::Etc::sourceparts \"{dir}/sources\"; APT::Architecture \"all\";\n"
            );
            cluster.write(node, "apt.conf", &config);
            cluster.program(node, "pvesh", "true");
        }
        cluster
    }

    fn with_update() -> Self {
        let cluster = Self::new();
        cluster.offer("abc", PROXMOX, UPDATE);
        cluster
    }

    fn path(&self, node: &str) -> PathBuf {
        self.0.path().join(node)
    }

    fn write(&self, node: &str, file: &str, text: &str) {
        let path = self.path(node).join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn program(&self, node: &str, name: &str, script: &str) {
        self.write(node, name, &format!("#!/bin/sh\n{script}\n"));
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(self.path(node).join(name), executable).unwrap();
    }

    /// Gives each node a mirror of its own of the repository `ORIGIN RELEASE COMPONENT`.
    fn offer(&self, nodes: &str, repository: &str, packages: &[&str]) {
        let [origin, release, component] = *Vec::from_iter(repository.split(' ')) else {
            panic!("{repository}");
        };
        let folder = repository.replace(' ', "_");
        let list = String::from_iter(
            packages
                .iter()
                .map(|it| paragraph(it, "Filename: x\nSize: 1")),
        );
        for node in nodes.chars().map(String::from) {
            let (dists, index) = (
                format!("{folder}/dists/{release}"),
                format!("{component}/binary-all/Packages"),
            );
            self.write(&node, &format!("{dists}/{index}"), &list);
            let describe = format!(
                "cd {dists}; printf 'Origin: {origin}\\nCodename: {release}\\nDate: %s\\nSHA256:\\n %s {} {index}\\n' \
                 \"$(date -Rud yesterday)\" $(sha256sum <{index} | cut -c-64) >Release",
                list.len()
            );
            self.run(&name(&node), &describe, TIMEOUT).unwrap();
            let source = format!(
                "deb [trusted=yes] file:{}/{folder} {release} {component}\n",
                self.path(&node).display()
            );
            self.write(&node, &format!("sources/{folder}.list"), &source);
        }
    }

    fn simulate(&self) -> Result<BTreeMap<NodeName, Simulation>, Vec<String>> {
        simulate(self, &["a", "b", "c"].map(name), Lists::Refresh)
    }

    #[track_caller]
    fn refusal(&self) -> String {
        let lines = self.simulate().unwrap_err().join("\n");
        lines.replace(&self.0.path().display().to_string(), "")
    }
}

impl Login for Cluster {
    fn run(&self, node: &NodeName, script: &str, timeout: Duration) -> Result<String, SshError> {
        let dir = self.path(node.as_str()).display().to_string();
        let script = script
            .replace("/var/log", &dir)
            .replace("find /etc", "find etc");
        let enter = format!(
            "cd {dir} || exit; export LC_ALL=C.UTF-8 APT_CONFIG={dir}/apt.conf DPKG_ADMINDIR={dir} PATH={dir}:$PATH"
        );
        Shell::Local.run(&format!("{enter}\n{script}"), &[], timeout)
    }
}

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

#[test]
fn ordinary_update_is_allowed_despite_mirrors_and_a_vendors_repository() {
    let cluster = Cluster::new();
    let replaces_library = "pve-manager 9.1.0 libold1";
    cluster.offer(
        "abc",
        PROXMOX,
        &[replaces_library, "ceph-common 19.2.4-pve1"],
    );
    cluster.offer("abc", "Debian trixie main", &["base-files 13.9"]);
    cluster.offer("b", "HPE trixie non-free", &["ssacli 6.0"]);
    cluster.offer(
        "c",
        "Debian trixie non-free-firmware",
        &["firmware-realtek 1"],
    );

    for simulation in cluster.simulate().unwrap().values() {
        assert_eq!(simulation.package_count(), 3);
        assert_eq!(simulation.removals, ["libold1"]);
        assert!(!simulation.brings_reboot());
    }
}

#[test]
fn replaced_kernel_is_no_removal_and_brings_a_reboot() {
    let cluster = Cluster::new();
    let signed = "proxmox-kernel-6.14.8-1-pve-signed 6.14.8-1 proxmox-kernel-6.14.8-1-pve";
    let manager = "pve-manager 9.1.0 none\nDepends:proxmox-kernel-6.14.8-1-pve-signed";
    cluster.offer("abc", PROXMOX, &[manager, signed]);
    let simulations = cluster.simulate().unwrap();
    assert_eq!(
        simulations[&name("a")].removals,
        ["proxmox-kernel-6.14.8-1-pve"]
    );
    assert!(simulations[&name("a")].brings_reboot());
}

#[test]
fn later_lists_are_within_the_plan_only_without_a_new_proxmox() {
    let cluster = Cluster::with_update();
    let of_a = || cluster.simulate().unwrap().remove(&name("a")).unwrap();
    let confirmed = of_a();
    cluster.offer("abc", "Debian trixie main", &["libold1 1:2.1"]);
    assert!(of_a().is_within(&confirmed));
    cluster.offer("abc", "Proxmox trixie pve-test", &["pve-manager 9.1.1"]);
    assert!(!of_a().is_within(&confirmed));
}

#[test]
fn repository_that_cannot_be_read_is_refused() {
    let cluster = Cluster::with_update();
    cluster.write("b", "sources/gone.list", "deb file:/nowhere trixie main\n");
    expect![[r#"
        On b, apt fails: E: The repository 'file:/nowhere trixie Release' does not have a Release file.
          do   Repair or disable that repository or package; `apt-get update` there shows more."#]].assert_eq(&cluster.refusal());
}

#[test]
fn missing_or_outdated_proxmox_repository_is_refused() {
    let cluster = Cluster::new();
    cluster.offer("a", PROXMOX, UPDATE);
    cluster.offer(
        "b",
        "Proxmox bookworm pve-no-subscription",
        &["pve-manager 8.4.1"],
    );
    expect![[r#"
        On b, c, no repository offers this release of Proxmox VE
          do   Enable one in Proxmox VE, under Updates > Repositories."#]]
    .assert_eq(&cluster.refusal());
}

#[test]
fn repositories_that_differ_are_refused() {
    let cluster = Cluster::with_update();
    cluster.offer("c", "Proxmox trixie pve-test", UPDATE);
    expect![[r#"
        On c, the repository Proxmox trixie pve-test is enabled, unlike on a, b
          do   Give all nodes the same repositories, or name the nodes that have the same."#]]
    .assert_eq(&cluster.refusal());
}

#[test]
fn stale_mirror_is_refused() {
    let cluster = Cluster::with_update();
    cluster.offer("a", PROXMOX, &["pve-manager 9.0.9"]);
    expect![[r#"
        On a, the repositories lead to pve-manager 9.0.9
        On b, c, the repositories lead to pve-manager 9.1.0
          do   Give all nodes the same repositories, or name the nodes that have the same."#]]
    .assert_eq(&cluster.refusal());
}

#[test]
fn removal_of_a_proxmox_package_is_refused() {
    let cluster = Cluster::with_update();
    cluster.offer(
        "abc",
        "Debian trixie main",
        &["base-files 13.9 ceph-common"],
    );
    expect![[r#"
        On a, b, c, apt would remove ceph-common
          do   Look for a repository that is missing, or made for another release."#]]
    .assert_eq(&cluster.refusal());
}

#[test]
fn new_release_is_refused() {
    let cluster = Cluster::with_update();
    cluster.offer("a", "Debian forky main", &["base-files 14"]);
    cluster.offer("b", "Proxmox forky pve-test", &["pve-manager 10.0.0~1"]);
    cluster.offer("c", "Proxmox trixie test", &["ceph-common 1:20.2.0-pve1"]);
    expect![[r#"
        On a, apt would upgrade to Debian 14
        On b, apt would upgrade to Proxmox VE 10
        On c, apt would upgrade to Ceph 20
          do   Follow Proxmox's upgrade guide for it, or disable that repository."#]]
    .assert_eq(&cluster.refusal());
}

#[test]
fn each_step_follows_its_own_objections() {
    let cluster = Cluster::new();
    cluster.offer("b", PROXMOX, &["pve-manager 10.0.0"]);
    expect![[r#"
        On a, c, no repository offers this release of Proxmox VE
          do   Enable one in Proxmox VE, under Updates > Repositories.
        On b, apt would upgrade to Proxmox VE 10
          do   Follow Proxmox's upgrade guide for it, or disable that repository."#]]
    .assert_eq(&cluster.refusal());
}

#[test]
fn node_without_a_login_is_refused() {
    let cluster = Cluster::with_update();
    fs::remove_dir_all(cluster.path("c")).unwrap();
    assert!(cluster.refusal().starts_with("On c, root cannot run apt"));
}

/// Loses the connection at the first question about the state.
struct Unsteady(Cluster, AtomicU32);

impl Login for Unsteady {
    fn run(&self, node: &NodeName, script: &str, timeout: Duration) -> Result<String, SshError> {
        match self.1.fetch_add(1, Ordering::Relaxed) {
            1 => Err(SshError::Failed("Connection reset".to_owned())),
            _ => self.0.run(node, script, timeout),
        }
    }
}

#[test]
fn upgrade_outlasts_a_lost_connection_and_names_kept_files() {
    let cluster = Cluster::new();
    cluster.program("a", "systemctl", "[ $1 != show ] || cat unit");
    cluster.program("a", "systemd-run", "echo exited >unit");
    cluster.write("a", "unit", "dead\n");
    cluster.write("a", "etc/lvm/lvm.conf.dpkg-dist", "");

    let login = Unsteady(cluster, AtomicU32::new(0));
    let kept = install(&login, &name("a"), TIMEOUT).unwrap();
    assert_eq!(kept, ["etc/lvm/lvm.conf.dpkg-dist"]);
}

#[test]
fn failed_upgrade_quotes_the_first_error() {
    let cluster = Cluster::new();
    cluster.program("a", "systemctl", "echo failed");
    cluster.program("a", "systemd-run", "true");
    let log = "dpkg: error processing package grub-pc (--configure):\nE: Sub-process failed\n";
    cluster.write("a", "quorate-upgrade.log", log);

    let error = install(&cluster, &name("a"), TIMEOUT).unwrap_err();
    assert!(error.to_string().contains("package grub-pc"), "{error}");
}

//! Runs `quorate rollout run` with a real collector and simulated nodes. `ssh` is a script
//! that runs the fake programs of Proxmox VE, and the simulated guests follow what those have done.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::time::Duration;

use quorate_tests::{SimulatedCluster, wait_until};
use tempfile::TempDir;

const FAKE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../cli/testdata/fake-proxmox.sh"
);
/// Each node has two VMs in VLAN 30. Only the first of them talks.
const SITE: &str = "extends = 'mlag-no-lldp'
nodes = 3
guests.web = { vm = true, ha = false, busy = true }
guests.quiet = { id = 300, vm = true, bridge = 'vmbr0', tag = 30, storage = 'nas' }
";
const SSH: &str = r#"#!/bin/sh
cd "$CLUSTER"
for word; do
    case $word in root@*) export NODE="${word#root@}" ;; esac
done
ids=$(for id in $(ls at); do printf '"%s": {"node": "%s"}\n' "$id" "$(cat "at/$id")"; done | paste -sd ,)
echo "{\"ids\": {$ids}}" >etc/pve/.vmlist
exec sh -c "$(printf %s "$word" | sed -E 's,/etc/pve/|/run/quorate|/proc/meminfo,.&,g')"
"#;
const LONGEST: Duration = Duration::from_secs(900);
const EVACUATION_FAILED: i32 = 73;

struct Rollout {
    cluster: SimulatedCluster,
    dir: TempDir,
    /// The node on which the simulator has each guest of pve-01.
    guests: BTreeMap<&'static str, String>,
}

impl Rollout {
    fn new() -> Self {
        let rollout = Self {
            cluster: SimulatedCluster::start_site(SITE).unwrap(),
            dir: TempDir::new().unwrap(),
            guests: ["101", "301"].map(|id| (id, "pve-01".to_owned())).into(),
        };
        for folder in ["at", "etc/pve/priv", "proc", "run"] {
            fs::create_dir_all(rollout.path(folder)).unwrap();
        }
        for (file, text) in [
            ("at/101", "pve-01"),
            ("at/301", "pve-01"),
            ("etc/pve/.members", r#"{"cluster": { "quorate": 1 }}"#),
            ("proc/meminfo", "MemAvailable:    8000000 kB\n"),
            ("ssh", SSH),
        ] {
            fs::write(rollout.path(file), text).unwrap();
        }
        fs::set_permissions(rollout.path("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        symlink(FAKE, rollout.path("qm")).unwrap();
        rollout
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    /// Runs the command, and plays `at_reboot` when it asks for the reboot. Returns its exit code and
    /// its output.
    fn run(&mut self, at_reboot: &[&str]) -> (Option<i32>, String) {
        let reboot = format!("echo {{node}} >{}", self.path("reboot").display());
        let words = [
            "rollout",
            "run",
            "pve-01",
            "--no-upgrade",
            "--yes",
            "--reboot",
            &reboot,
        ];
        let path = format!("{}:/usr/bin:/bin", self.dir.path().display());
        let output = fs::File::create(self.path("output")).unwrap();

        let mut command = self.cluster.cli_command(&words).unwrap();
        command.env("PATH", path).env("CLUSTER", self.dir.path());
        command.stdout(output.try_clone().unwrap()).stderr(output);
        let mut child = command.spawn().unwrap();
        let status = wait_until("the rollout to end", LONGEST, || {
            self.follow(at_reboot)?;
            Ok(child.try_wait()?)
        });

        let _ = child.kill();
        let _ = child.wait();
        let output = fs::read_to_string(self.path("output")).unwrap();
        println!("{output}");
        (status.unwrap().code(), output)
    }

    fn plan(&self) -> String {
        let mut command = self.cluster.cli_command(&["rollout"]).unwrap();
        let plan = String::from_utf8(command.output().unwrap().stdout).unwrap();
        println!("{plan}");
        plan
    }

    fn follow(&mut self, at_reboot: &[&str]) -> anyhow::Result<()> {
        for (id, known) in &mut self.guests {
            let node = fs::read_to_string(self.dir.path().join("at").join(id))?;
            if !node.is_empty() && node.trim() != known {
                node.trim().clone_into(known);
                self.cluster.play(&format!("guest {id} moves to {known}"))?;
            }
        }

        if fs::remove_file(self.path("reboot")).is_ok() {
            for event in at_reboot {
                self.cluster.play(event)?;
            }
        }
        Ok(())
    }
}

#[test]
#[ignore = "long: waits for a reboot, and for answers that do not come"]
fn one_vm_tries_the_rebooted_node_and_leaves_again() {
    let mut rollout = Rollout::new();
    let (code, output) = rollout.run(&[
        "node pve-01 reboots",
        "vlan 30 removed from pve-01/nic0",
        "vlan 30 removed from pve-01/nic1",
    ]);
    assert_eq!(code, Some(EVACUATION_FAILED));
    assert!(output.contains("vm:101 got no answers on pve-01"));

    let log = fs::read_to_string(rollout.path("log")).unwrap();
    let returns = log.lines().filter(|line| line.contains(" pve-01 --online"));
    assert_eq!(returns.count(), 1, "{log}");
    assert!(rollout.guests.values().all(|node| node != "pve-01"));
    assert!(rollout.plan().contains("0 of 1 done"));
}

#[test]
#[ignore = "long: waits for a reboot"]
fn all_guests_follow_a_vm_that_gets_answers() {
    let mut rollout = Rollout::new();
    // With updates that wait, the run would skip the node after its reboot.
    let (code, output) = rollout.run(&["upgrade of pve-01 is withdrawn", "node pve-01 reboots"]);
    assert_eq!(code, Some(0));
    assert!(output.contains("for vm:101 to get answers on pve-01"));
    assert!(rollout.guests.values().all(|node| node == "pve-01"));
    assert!(output.contains("finished, 1 of 1 done"));
}

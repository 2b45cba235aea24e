//! Runs the real scripts against fake programs of Proxmox VE. Node `a` has the HA guest vm:101, and
//! vm:201 and ct:202 without HA.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use expect_test::expect;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::command::rollout::login::Login;
use crate::ssh::Shell;

const FAKE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/fake-proxmox.sh");
const NODES: [&str; 3] = ["b", "a", "c"];
const GUESTS: [&str; 3] = ["101", "201", "202"];

/// The connection of one run to the fake cluster.
struct FakeLogin {
    root: PathBuf,
    scripts: Cell<u32>,
    /// The number of scripts after which no answer arrives. The next one still runs.
    lost_after: u32,
}

impl FakeLogin {
    /// Writes the files that pmxcfs and HA's master maintain. Each script sees a new round.
    fn write_status(&self, round: u32) {
        let at = |id: &str| node_of(&self.root, id);
        let ids = GUESTS.map(|id| (id.to_owned(), json!({ "node": at(id) })));
        let mut list = json!({ "ids": serde_json::Map::from_iter(ids) });
        if self.root.join("at/902").exists() {
            list["ids"]["902"] = json!({ "node": at("902") });
        }
        fs::write(self.root.join("etc/pve/.vmlist"), list.to_string()).unwrap();

        let in_maintenance = self.root.join("maintenance").exists();
        let node_state = if in_maintenance {
            "maintenance"
        } else {
            "online"
        };
        let is_retrying = in_maintenance && at("101") == "a";
        if is_retrying && !self.root.join("fails-101").exists() {
            fs::write(self.root.join("at/101"), "c").unwrap();
        }
        let service = match is_retrying {
            true => json!({ "node": "a", "state": "migrate", "uid": round.to_string() }),
            false => json!({ "node": at("101"), "state": "started", "running": 1 }),
        };
        let mut status = json!({
            "timestamp": round,
            "node_status": { "a": node_state },
            "service_status": { "vm:101": service },
        });
        if self.root.join("ha-has-903").exists() {
            let node = if in_maintenance { "c" } else { "a" };
            status["service_status"]["ct:903"] =
                json!({ "node": node, "state": "started", "running": 1 });
        }
        let path = self.root.join("etc/pve/ha/manager_status");
        fs::write(path, status.to_string()).unwrap();
    }
}

impl Login for FakeLogin {
    fn run(&self, node: &NodeName, script: &str, timeout: Duration) -> Result<String, SshError> {
        let earlier = self.scripts.replace(self.scripts.get() + 1);
        let lost = SshError::Failed("connection lost".to_owned());
        if earlier > self.lost_after {
            return Err(lost);
        }

        self.write_status(earlier);
        let mut script = script.to_owned();
        for path in ["/etc/pve/", "/run/quorate", "/proc/meminfo"] {
            script = script.replace(path, &format!(".{path}"));
        }
        let enter = shell!("cd {}", self.root.display());
        let script =
            format!("{enter}; export CLUSTER=\"$PWD\" NODE={node} PATH=\"$PWD:$PATH\"\n{script}");
        let output = Shell::Local.run(&script, &[], timeout);

        if earlier == self.lost_after {
            return Err(lost);
        }
        output
    }
}

fn node_of(root: &std::path::Path, id: &str) -> String {
    let text = fs::read_to_string(root.join("at").join(id)).unwrap();
    text.trim().to_owned()
}

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

struct Cluster(TempDir);

impl Cluster {
    fn new() -> Self {
        let cluster = Self(TempDir::new().unwrap());
        for folder in ["at", "etc/pve/ha", "etc/pve/priv", "proc", "run"] {
            fs::create_dir_all(cluster.path(folder)).unwrap();
        }
        for program in ["qm", "pct", "ha-manager", "ceph"] {
            symlink(FAKE, cluster.path(program)).unwrap();
        }
        for id in GUESTS {
            cluster.write(&format!("at/{id}"), "a");
        }

        cluster.write("log", "");
        cluster.write("etc/pve/.members", r#"{"cluster": { "quorate": 1 }}"#);
        cluster.write("proc/meminfo", "MemAvailable:    8000000 kB\n");
        cluster
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// Returns the nodes of the guests, and what is set or recorded.
    fn state(&self) -> String {
        let mut words = GUESTS.map(|id| node_of(self.0.path(), id)).to_vec();
        for file in ["maintenance", "noout"] {
            if self.path(file).exists() {
                words.push(file.to_owned());
            }
        }
        if self.path(&record::PATH[1..]).exists() {
            words.push("record".to_owned());
        }
        words.join(" ")
    }

    fn run_until(&self, lost_after: u32) -> Evacuation {
        let login = FakeLogin {
            root: self.0.path().to_owned(),
            scripts: Cell::new(0),
            lost_after,
        };
        Evacuation {
            proxmox: Proxmox::new(login),
            poll_interval: Duration::ZERO,
            ..Evacuation::new(Leftovers::default(), Duration::from_secs(600))
        }
    }

    fn run(&self) -> Evacuation {
        self.run_until(u32::MAX)
    }
}

/// Guests get answers on every node but this one.
struct DeadOn(&'static str);

impl Observer for DeadOn {
    fn is_answered(&self, _: GuestId, node: &NodeName) -> bool {
        node.as_str() != self.0
    }
}

fn evacuate(run: &Evacuation) -> Result<(), EvacuationError> {
    let node = name("a");
    run.load_record(&NODES.map(name))?;
    run.wait_for_earlier_moves(&node)?;
    run.begin(&node, 1, &[])?;
    run.allow_restart(&node, GuestId::Container(202));

    run.perform(&node, &Step::HaMaintenance, &DeadOn(""))?;
    for guest in [GuestId::Vm(201), GuestId::Container(202)] {
        let to = name("b");
        run.perform(&node, &Step::Migrate { guest, to }, &DeadOn(""))?;
    }
    run.perform(&node, &Step::Noout, &DeadOn(""))
}

fn restore(run: &Evacuation) -> Result<(), EvacuationError> {
    run.load_record(&NODES.map(name))?;
    run.restore(&DeadOn(""))
}

#[test]
fn another_run_undoes_every_step() {
    let cluster = Cluster::new();
    evacuate(&cluster.run()).unwrap();
    assert_eq!(cluster.state(), "c b b maintenance noout record");

    let run = cluster.run();
    restore(&run).unwrap();
    assert_eq!(cluster.state(), "a a a");
    assert!(run.leftovers.get().is_empty());
    expect![[r#"
        a: ha-manager crm-command node-maintenance enable a
        a: qm migrate 201 b --online --with-local-disks
        a: pct migrate 202 b --restart
        a: ceph osd set noout
        a: ceph osd unset noout
        a: ha-manager crm-command node-maintenance disable a
        b: qm migrate 201 a --online --with-local-disks
        b: pct migrate 202 a --restart
    "#]]
    .assert_eq(&cluster.log());
}

#[test]
fn unconfirmed_container_is_not_restarted() {
    let cluster = Cluster::new();
    let run = cluster.run();
    run.load_record(&NODES.map(name)).unwrap();
    cluster.write("at/902", "a");

    let (guest, to) = (GuestId::Container(902), name("b"));
    let result = run.perform(&name("a"), &Step::Migrate { guest, to }, &DeadOn(""));
    assert_eq!(cluster.log(), "");
    assert!(result.unwrap_err().to_string().contains("ct:902"));
}

#[test]
fn unconfirmed_ha_container_is_not_restarted() {
    let cluster = Cluster::new();
    let run = cluster.run();
    cluster.write("ha-has-903", "");

    let result = evacuate(&run);
    assert_eq!(cluster.log(), "");
    assert!(result.unwrap_err().to_string().contains("ct:903"));

    run.allow_restart(&name("b"), GuestId::Container(903));
    assert!(evacuate(&run).is_err());
    run.allow_restart(&name("a"), GuestId::Container(903));
    evacuate(&run).unwrap();
}

#[test]
fn unconfirmed_host_gets_no_guest_and_no_login() {
    let cluster = Cluster::new();
    let run = cluster.run();
    run.load_record(&NODES.map(name)).unwrap();

    let (guest, to) = (GuestId::Vm(201), name("outside"));
    let result = run.perform(&name("a"), &Step::Migrate { guest, to }, &DeadOn(""));
    assert_eq!(cluster.log(), "");
    assert!(result.is_err());
    assert!(run.guests(&name("outside")).is_err());
}

#[test]
fn earlier_settings_stay() {
    let cluster = Cluster::new();
    cluster.write("noout", "");
    cluster.write("maintenance", "");

    evacuate(&cluster.run()).unwrap();
    restore(&cluster.run()).unwrap();
    assert_eq!(cluster.state(), "c a a maintenance noout");
}

#[test]
fn resumes_after_any_script() {
    for lost_after in 0.. {
        let cluster = Cluster::new();
        let is_evacuated = evacuate(&cluster.run_until(lost_after)).is_ok();
        evacuate(&cluster.run()).unwrap();
        assert_eq!(cluster.state(), "c b b maintenance noout record");

        let is_restored = restore(&cluster.run_until(lost_after)).is_ok();
        restore(&cluster.run()).unwrap();
        assert_eq!(cluster.state(), "a a a", "lost after {lost_after}");
        assert_eq!(cluster.log().matches("pct migrate").count(), 2);

        if is_evacuated && is_restored {
            break;
        }
    }
}

#[test]
fn failed_migration_stops_whatever_its_exit_code() {
    for (code, why) in [("255", "ERROR: no route"), ("0", "see the task log")] {
        let cluster = Cluster::new();
        cluster.write("fails-201", code);

        let run = cluster.run();
        let error = evacuate(&run).unwrap_err().to_string();
        assert_eq!(error, format!("vm:201 did not move to b: {why}"));
        assert_eq!(cluster.state(), "c a a maintenance record");
        expect![[r#"
            a has not been restored. Run this again to continue, or undo it by hand:
              on a: ha-manager crm-command node-maintenance disable a
              on a, unless vm:101 returns by itself: ha-manager migrate vm:101 a
              on b, if vm:201 is there: qm migrate 201 a --online --with-local-disks
              on a: rm /etc/pve/priv/quorate-evacuation.json"#]]
        .assert_eq(&run.leftovers.get().join("\n"));
    }
}

#[test]
fn guest_must_run_at_its_destination() {
    let cluster = Cluster::new();
    cluster.write("stops-on-b", "");

    let error = evacuate(&cluster.run()).unwrap_err();
    assert!(
        matches!(error, EvacuationError::ChangedState { .. }),
        "{error}"
    );
}

#[test]
fn guest_that_stopped_unwatched_is_reported_once() {
    for (stopped_on, resume) in [("b", evacuate as fn(&Evacuation) -> _), ("a", restore)] {
        let cluster = Cluster::new();
        evacuate(&cluster.run()).unwrap();
        cluster.write(&format!("stops-on-{stopped_on}"), "");
        if stopped_on == "a" {
            cluster.write("at/201", "a");
            cluster.write("at/202", "a");
        }

        for guest in ["vm:201", "ct:202"] {
            let error = resume(&cluster.run()).unwrap_err().to_string();
            let expected = format!("{guest} is stopped on {stopped_on}");
            assert!(error.starts_with(&expected), "{error}");
        }
        resume(&cluster.run()).unwrap();
    }
}

#[test]
fn failed_ha_migration_stops_although_ha_retries() {
    let cluster = Cluster::new();
    cluster.write("fails-101", "");

    let error = evacuate(&cluster.run()).unwrap_err();
    assert!(matches!(error, EvacuationError::HaFailed { .. }), "{error}");
    assert_eq!(cluster.state(), "a a a maintenance record");
}

#[test]
fn ha_guest_without_failback_is_fetched() {
    let cluster = Cluster::new();
    cluster.write("no-failback", "");
    cluster.write("ignores-requests", "");
    evacuate(&cluster.run()).unwrap();

    let error = restore(&cluster.run()).unwrap_err();
    assert!(
        matches!(error, EvacuationError::HaStalled { .. }),
        "{error}"
    );

    fs::remove_file(cluster.path("ignores-requests")).unwrap();
    restore(&cluster.run()).unwrap();
    assert_eq!(cluster.state(), "a a a");
}

#[test]
fn full_node_gets_no_guest() {
    let cluster = Cluster::new();
    cluster.write("proc/meminfo", "MemAvailable:    1000000 kB\n");

    let error = evacuate(&cluster.run()).unwrap_err();
    assert!(matches!(error, EvacuationError::NoMemory { .. }), "{error}");
    assert_eq!(cluster.state(), "c a a maintenance record");
}

#[test]
fn nothing_changes_without_quorum() {
    let cluster = Cluster::new();
    cluster.write("etc/pve/.members", r#"{"cluster": { "quorate": 0 }}"#);

    assert!(evacuate(&cluster.run()).is_err());
    assert_eq!(cluster.state(), "a a a");
}

#[test]
fn only_one_node_is_evacuated() {
    let cluster = Cluster::new();
    let run = cluster.run();
    evacuate(&run).unwrap();

    let error = run.wait_for_earlier_moves(&name("b")).unwrap_err();
    assert!(
        matches!(error, EvacuationError::OtherNode { .. }),
        "{error}"
    );
}

#[test]
fn living_process_is_not_replaced() {
    let mut process = Process::current();
    assert!(!process.has_ended());

    process.id = u32::MAX;
    assert!(process.has_ended());
}

fn send_first(
    cluster: &Cluster,
    guest: GuestId,
    dead: &'static str,
) -> Result<(), EvacuationError> {
    let run = cluster.run();
    run.load_record(&NODES.map(name))?;
    for to in ["b", "c"].map(name) {
        run.perform(&name("a"), &Step::Try { guest, to }, &DeadOn(dead))?;
    }
    Ok(())
}

#[test]
fn one_vm_tries_each_place_and_returns_in_the_end() {
    let cluster = Cluster::new();
    send_first(&cluster, GuestId::Vm(201), "").unwrap();
    evacuate(&cluster.run()).unwrap();
    assert_eq!(cluster.state(), "c c b maintenance noout record");

    restore(&cluster.run()).unwrap();
    assert_eq!(cluster.state(), "a a a");
}

#[test]
fn unanswered_vm_moves_back_once() {
    let cluster = Cluster::new();
    let error = send_first(&cluster, GuestId::Vm(201), "b").unwrap_err();
    expect!["vm:201 got no answers on b, so the other guests stay away; check the switch port and the packet filter of b"]
        .assert_eq(&error.to_string());
    expect![[r#"
        a: qm migrate 201 b --online --with-local-disks
        b: qm migrate 201 a --online --with-local-disks
    "#]]
    .assert_eq(&cluster.log());
}

#[test]
fn only_a_vm_of_the_node_goes_first() {
    let cluster = Cluster::new();
    cluster.write("at/902", "c");
    assert!(send_first(&cluster, GuestId::Vm(902), "").is_err());
    assert!(send_first(&cluster, GuestId::Container(202), "").is_err());
    assert_eq!(cluster.log(), "");
}

#[test]
fn guests_stay_away_from_a_node_that_came_back_without_a_network() {
    for first in [201, 101] {
        let cluster = Cluster::new();
        let run = cluster.run();
        run.load_record(&NODES.map(name)).unwrap();
        run.begin(&name("a"), 1, &[GuestId::Vm(first)]).unwrap();
        evacuate(&run).unwrap();

        let error = run.restore(&DeadOn("a")).unwrap_err();
        assert!(
            matches!(error, EvacuationError::Unanswered { .. }),
            "{error}"
        );
        assert_eq!(cluster.state(), "c b b maintenance record");
        // Only a VM without HA can go ahead of the others.
        assert_eq!(cluster.log().contains("disable"), first == 101);

        restore(&cluster.run()).unwrap();
        assert_eq!(cluster.state(), "a a a");
    }
}

//! Real accounts, namespaces and control groups try to raise and to end alarms.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::Signal;

use super::*;
use crate::testing::wait_until;

const ROOT: &str = "env";
const USER: &str = "setpriv --reuid=1000 --regid=1000 --clear-groups";
const CONTAINER: &str =
    "setpriv --reuid=100000 --regid=100000 --clear-groups unshare --map-root-user --net";
const PRIVILEGED_CONTAINER: &str = "unshare --pid --fork --net";

/// A journald, and a slice for the control groups of its clients.
struct Node {
    journald: Journald,
    slice: PathBuf,
    lines: u32,
}

impl Node {
    fn start() -> Self {
        let mounts = fs::read_to_string("/proc/mounts").unwrap();
        let mount = mounts.lines().find(|line| line.contains(" cgroup2 "));
        let mount = mount.unwrap().split(' ').nth(1).unwrap();
        let own = fs::read_to_string("/proc/self/cgroup").unwrap();
        let own = own
            .lines()
            .find_map(|line| line.strip_prefix("0::"))
            .unwrap();
        Self {
            journald: Journald::start(),
            slice: format!("{mount}{own}/quorate{}.slice", std::process::id()).into(),
            lines: 0,
        }
    }

    /// Starts a sender that lives until it is waited for. Returns it and its numbered line.
    fn send(&mut self, account: &str, cgroup: &str, name: &str, text: &str) -> (Child, String) {
        let cgroup = self.slice.join(cgroup);
        fs::create_dir_all(&cgroup).unwrap();
        let script = r#"echo $$ >"$0/cgroup.procs" && exec $1 logger -t "$2" -u "$3""#;
        let mut sender = Command::new("sh")
            .args(["-c", script, cgroup.to_str().unwrap(), account, name])
            .arg(self.journald.socket().with_file_name("dev-log"))
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();

        self.lines += 1;
        let line = format!("{text} {}", self.lines);
        writeln!(sender.stdin.as_mut().unwrap(), "{line}").unwrap();
        (sender, line)
    }

    fn log(&mut self, account: &str, cgroup: &str, name: &str, text: &str) {
        let (mut sender, line) = self.send(account, cgroup, name, text);
        wait_until(|| self.journald.holds(name, &line));
        assert!(sender.wait().unwrap().success());
    }

    /// The sender is gone before journald can look up its unit.
    fn log_and_exit(&mut self, account: &str, cgroup: &str, name: &str, text: &str) {
        self.journald.signal(Signal::SIGSTOP);
        let (mut sender, line) = self.send(account, cgroup, name, text);
        assert!(sender.wait().unwrap().success());
        self.journald.signal(Signal::SIGCONT);
        wait_until(|| self.journald.holds(name, &line));
    }

    fn forge(&mut self, unit: &str, name: &str, text: &str) {
        let user_unit = format!("user@1000.service/app.slice/{unit}");
        let container_unit = format!("lxc/100/ns/system.slice/{unit}");

        self.log(USER, &user_unit, name, text);
        self.log_and_exit(USER, "session-4.scope", name, text);
        self.log(CONTAINER, &container_unit, name, text);
        self.log_and_exit(CONTAINER, &container_unit, name, text);
        self.log(PRIVILEGED_CONTAINER, &container_unit, name, text);
        self.log(ROOT, "docker.service", name, text);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = Command::new("find")
            .arg(&self.slice)
            .args(["-type", "d", "-delete"])
            .status();
    }
}

fn read(journald: &Journald) -> Journal {
    let following = follow(journald.settings(), None);
    let reading = following.until(is_known);
    following.stop();
    reading.known().unwrap().clone()
}

#[test]
#[ignore = "needs root"]
fn forged_lines_raise_and_end_nothing() {
    for (unit, name, alarm, end) in [
        (
            "pve-cluster.service",
            "pmxcfs",
            "[database] crit: commit transaction failed: disk I/O error",
            "[main] notice: teardown filesystem",
        ),
        (
            "watchdog-mux.service",
            "watchdog-mux",
            "client watchdog expired",
            "added new client",
        ),
    ] {
        let mut node = Node::start();
        node.forge(unit, name, alarm);
        assert_eq!(read(&node.journald).events, []);

        node.log(ROOT, unit, name, alarm);
        node.forge(unit, name, end);
        node.forge(unit, "kernel", "Linux version 6.14.8-2-pve");
        assert_eq!(read(&node.journald).active_events().len(), 1);

        node.log(ROOT, unit, name, end);
        assert_eq!(read(&node.journald).active_events().len(), 0);

        node.log_and_exit(ROOT, unit, name, alarm);
        assert_eq!(read(&node.journald).active_events().len(), 1);
    }
}

#[test]
#[ignore = "needs root"]
fn crash_in_a_container_is_no_alarm() {
    let journald = Journald::start_with("ReadKMsg=yes\n");
    let name = format!("softdog: Initiating test {}", std::process::id());
    // The endless recursion overflows the stack, and the kernel logs the names of process and file.
    // That can happen in bash or in libc, so both get the name.
    let crash = r#"set -e
        mount -t tmpfs none /tmp
        mkdir /tmp/lib
        cp /bin/bash "/tmp/$0"
        cp /lib/"$(uname -m)"-linux-gnu/libc.so.6 "/tmp/lib/$0"
        ln -s "$0" /tmp/lib/libc.so.6
        ulimit -c 0
        ulimit -s 256
        LD_LIBRARY_PATH=/tmp/lib exec "/tmp/$0" -c 'f() { f; }; f'"#;
    let mut container = Command::new("env");
    container.args(CONTAINER.split(' '));
    container.args(["--mount", "sh", "-c", crash, &name]);
    assert_eq!(container.status().unwrap().code(), None);
    fs::write("/dev/kmsg", format!("<2>kernel: {name}\n")).unwrap();

    wait_until(|| {
        let output = Command::new("journalctl")
            .args(journald.settings().args())
            .args(["-o", "cat"])
            .output();
        String::from_utf8_lossy(&output.unwrap().stdout)
            .lines()
            .any(|line| line == name)
    });

    let journal = read(&journald);
    assert!(journal.entries_read > 0);
    assert!(!journal.events.iter().any(JournalEvent::is_alarm));
}

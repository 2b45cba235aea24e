//! Tests against the real Open vSwitch (Debian's openvswitch-switch) in temporary directories.
//!
//! No kernel module is needed: ovs-vswitchd forwards the packets itself, and its bonds use dummy
//! interfaces.

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command as Process, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use facts::network::ovs::{OvsBondMode, OvsLacpStatus};
use facts::report::read_error::ReadErrorKind;
use facts::report::reading::ReadingState;

use super::*;
use crate::host::Timeouts;
use crate::testing::wait_until;

const MINUTE: Duration = Duration::from_secs(60);

/// A test instance of Open vSwitch's database and switch daemons. They are killed on drop.
struct Switch {
    daemons: Vec<Child>,
    dir: tempfile::TempDir,
}

impl Drop for Switch {
    fn drop(&mut self) {
        for daemon in &mut self.daemons {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}

impl Switch {
    fn begin() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("run/openvswitch");
        fs::create_dir_all(&run).unwrap();
        let database = dir.path().join("conf.db");
        let schema = Path::new("/usr/share/openvswitch/vswitch.ovsschema");
        ran(Process::new("/usr/bin/ovsdb-tool")
            .arg("create")
            .args([&database, schema]));
        let mut switch = Self {
            daemons: Vec::new(),
            dir,
        };
        let socket = switch.run("db.sock");
        switch.start(
            Process::new("/usr/sbin/ovsdb-server")
                .arg(&database)
                .arg(format!("--remote=punix:{socket}"))
                .arg(format!("--unixctl={}", switch.run("ovsdb-server.ctl"))),
        );
        switch.wait_for("db.sock");
        switch.vsctl(&["--no-wait", "init"]);
        let pid = switch.start(
            Process::new("/usr/sbin/ovs-vswitchd")
                .arg(format!("unix:{socket}"))
                .arg(format!("--pidfile={}", switch.run("ovs-vswitchd.pid")))
                .args(["--enable-dummy=override", "--disable-system"]),
        );
        switch.wait_for(&format!("ovs-vswitchd.{pid}.ctl"));
        switch
    }

    fn run(&self, name: &str) -> String {
        let path = self.dir.path().join("run/openvswitch").join(name);
        path.to_str().unwrap().to_owned()
    }

    /// Starts a daemon and returns its pid.
    fn start(&mut self, daemon: &mut Process) -> u32 {
        let dir = self.dir.path().join("run/openvswitch");
        let daemon = daemon.env("OVS_RUNDIR", dir).stdin(Stdio::null());
        let daemon = daemon.stdout(Stdio::null()).stderr(Stdio::null());
        self.daemons.push(daemon.spawn().unwrap());
        self.daemons.last().unwrap().id()
    }

    /// Waits until a daemon listens on this socket.
    fn wait_for(&self, name: &str) {
        wait_until(|| UnixStream::connect(self.run(name)).is_ok());
    }

    fn vsctl(&self, args: &[&str]) -> String {
        let database = format!("--db=unix:{}", self.run("db.sock"));
        ran(Process::new("/usr/bin/ovs-vsctl")
            .args(["--timeout=60", &database])
            .args(args))
    }

    fn host(&self, timeouts: Duration) -> Host {
        Host::live_below(self.dir.path(), &Timeouts::new(timeouts))
    }
}

fn ran(process: &mut Process) -> String {
    let output = process.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{process:?}: {printed}");
    String::from_utf8(output.stdout).unwrap()
}

/// Needs the Debian package openvswitch-switch.
#[test]
#[ignore = "needs Open vSwitch"]
fn real_open_vswitch_can_be_read_and_captured() {
    let nobody = tempfile::tempdir().unwrap();
    let nowhere = Host::live_below(nobody.path(), &Timeouts::new(MINUTE));
    assert_eq!(collect(&nowhere), Reading::Absent);

    let mut switch = Switch::begin();
    let host = switch.host(MINUTE);
    assert_eq!(collect(&host).known().unwrap().bonds, Some(Vec::new()));
    switch.vsctl(&["add-br", "vmbr0"]);
    switch.vsctl(&["add-bond", "vmbr0", "bond0", "eno1", "eno2", "lacp=active"]);
    let bond = ["bond_mode=balance-tcp", "trunks=1,30"];
    switch.vsctl(&[&["set", "port", "bond0"][..], &bond].concat());
    switch.vsctl(&["add-port", "vmbr0", "vlan30", "tag=30"]);

    let reading = collect(&host);
    let ovs = reading.known().unwrap();
    assert!(
        ReadingState::from_reading(&reading).problems.is_empty(),
        "{reading:?}"
    );
    let bonds = ovs.bonds.clone().unwrap();
    assert_eq!(bonds[0].mode, Some(OvsBondMode::BalanceTcp));
    // There is no LACP partner, but ovs-vswitchd reports that only after a while.
    let lacp = bonds[0].lacp_status.clone().unwrap();
    assert!([OvsLacpStatus::Negotiated, OvsLacpStatus::Configured].contains(&lacp));
    assert_eq!(bonds[0].members.len(), 2);
    let ports: Vec<_> = ovs
        .bridges
        .iter()
        .flat_map(|bridge| &bridge.ports)
        .collect();
    let tagged = ports
        .iter()
        .find(|port| port.name.as_deref() == Some("vlan30"));
    assert_eq!(tagged.unwrap().tag, Some(30));

    // A captured tree stores the answers at the sockets' paths.
    let captured = tempfile::tempdir().unwrap();
    for (socket, request) in json_rpc_calls(&host) {
        let text = host.call_json_rpc(&socket, &request).unwrap().unwrap().text;
        let place = captured.path().join(socket);
        fs::create_dir_all(place.parent().unwrap()).unwrap();
        fs::write(place, text).unwrap();
    }
    let pid = fs::read(switch.run("ovs-vswitchd.pid")).unwrap();
    fs::write(captured.path().join(VSWITCHD_PID), pid).unwrap();
    let from_tree = collect(&Host::captured(captured.path()).unwrap());
    assert_eq!(from_tree.known().unwrap(), ovs);

    // ovs-vswitchd is gone: the configuration is known, the bonds are not.
    let mut vswitchd = switch.daemons.pop().unwrap();
    vswitchd.kill().unwrap();
    vswitchd.wait().unwrap();
    let reading = collect(&host);
    assert_eq!(reading.known().unwrap().bonds, None);
    assert!(!ReadingState::from_reading(&reading).problems.is_empty());

    // A frozen database is a timeout, not an absent reading.
    let pid = nix::unistd::Pid::from_raw(switch.daemons[0].id().try_into().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGSTOP).unwrap();
    let late = collect(&switch.host(Duration::from_millis(200)));
    assert!(matches!(&late, Reading::Failed(error) if error.kind == ReadErrorKind::Timeout));
    drop(switch);
}

/// Needs the Debian package openvswitch-switch.
#[test]
#[ignore = "needs Open vSwitch"]
fn configuration_change_triggers_a_notification() {
    let switch = Switch::begin();
    let path = switch.run("db.sock");
    let (woken, wakes) = mpsc::channel();
    let listener = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let mut woke = |wake| woken.send(wake).unwrap_or_default();
            let listening =
                monitor::listen_at(Path::new(&path), Duration::from_millis(20), &mut woke);
            let _ = tokio::time::timeout(3 * MINUTE, listening).await;
        });
    });
    // Skip the two initial notifications: one for connecting, one for the reply to `monitor`.
    for _ in 0..2 {
        wakes.recv_timeout(MINUTE).unwrap();
    }
    while wakes.try_recv().is_ok() {}
    switch.vsctl(&["--no-wait", "add-br", "vmbr7"]);
    assert_eq!(
        wakes.recv_timeout(MINUTE).unwrap(),
        crate::source::Wake::Ovs
    );
    drop(listener);
}

/// Needs the Debian package openvswitch-switch.
#[test]
#[ignore = "needs Open vSwitch"]
fn frames_from_cards_are_learnt_but_not_those_of_guests() {
    let switch = Switch::begin();
    let host = switch.host(MINUTE);
    switch.vsctl(&["add-br", "vmbr0"]);

    let socket = control_socket(&host, &mut ReadingBuilder::default()).unwrap();
    for (port, vlan) in [("tap100i0", 31), ("eno1", 30)] {
        switch.vsctl(&["add-port", "vmbr0", port]);
        let frame = format!(
            "eth(src=50:54:00:00:00:{vlan},dst=ff:ff:ff:ff:ff:ff),eth_type(0x8100),\
             vlan(vid={vlan},pcp=0),encap(eth_type(0x1234))"
        );
        let request = json!({ "method": "netdev-dummy/receive", "params": [port, frame], "id": 0 });
        host.call_json_rpc(&socket, &request.to_string()).unwrap();
    }

    wait_until(|| !collect(&host).known().unwrap().seen.is_empty());
    let seen = collect(&host).known().unwrap().seen.clone();
    let rows = seen
        .iter()
        .map(|row| (row.port.as_str(), row.vlan.unwrap().get()));
    assert_eq!(Vec::from_iter(rows), [("eno1", 30)]);
}

//! `quorate-agent run` on a node: access control, dropped privileges, and failures that it
//! survives.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use expect_test::expect;
use nix::sys::signal::Signal;
use quorate_tests::{Program, Rack, TIMEOUT, is_agent_ready, wait_until};
use serde_json::Value;

use super::wanted;

const NODE: &str = "pve-01";

fn start(rack: &Rack) -> Program {
    let agent = rack.agent(NODE, &["run"]).unwrap();
    let ready = agent
        .stderr
        .expect("ready", TIMEOUT, |line| is_agent_ready(&line.text));
    ready.unwrap();
    agent
}

fn socket(rack: &Rack) -> PathBuf {
    rack.path(NODE, "/run/quorate/agent.sock").unwrap()
}

fn ask(rack: &Rack, question: &str) -> Value {
    let mut stream = UnixStream::connect(socket(rack)).unwrap();
    writeln!(stream, "{question}").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    serde_json::from_str(&answer).unwrap()
}

/// Returns the value of `key` in the agent's `/proc/PID/status`.
fn status(agent: &Program, key: &str) -> String {
    let text = fs::read_to_string(format!("/proc/{}/status", agent.pid())).unwrap();
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
    line.unwrap().trim().to_owned()
}

#[test]
#[ignore = "needs root"]
fn agent_answers_root_and_cleans_up() {
    let rack = Rack::new(2, 1).unwrap();
    let agent = start(&rack);
    let mode = fs::metadata(socket(&rack)).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let report = ask(&rack, "report");
    assert_eq!(report["corosync"]["known"]["total_votes"], 2);
    let blind_spots = report["agent"]["known"]["blind_spots"].as_array().unwrap();
    assert!(blind_spots.is_empty(), "{blind_spots:?}");
    assert!(ask(&rack, "reboot")["error"].is_string());

    let second = rack.agent(NODE, &["run"]).unwrap();
    let refused = second
        .stderr
        .expect("refused", TIMEOUT, |line| line.text.contains("error:"));
    expect!["error: the spool /var/lib/quorate/agent/spool is in use: another agent runs here"]
        .assert_eq(&refused.unwrap().text);
    assert_eq!(second.wait().unwrap().code(), Some(3));

    agent.signal(Signal::SIGTERM).unwrap();
    assert_eq!(agent.wait().unwrap().code(), Some(0));
    assert!(!socket(&rack).exists());
}

/// The agent is not enrolled, so it does not connect to a collector either.
#[test]
#[ignore = "needs root"]
fn agent_has_no_network_socket_of_its_own() {
    let rack = Rack::new(1, 1).unwrap();
    let agent = start(&rack);
    let process = PathBuf::from(format!("/proc/{}", agent.pid()));
    let inode = |entry: std::io::Result<fs::DirEntry>| {
        let target = fs::read_link(entry.ok()?.path()).ok()?;
        let number = target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']');
        number.map(str::to_owned)
    };
    let descriptors = fs::read_dir(process.join("fd")).unwrap();
    let sockets: Vec<String> = descriptors.filter_map(inode).collect();
    let has_socket_in = |table: &str| {
        let text = fs::read_to_string(process.join("net").join(table)).unwrap_or_default();
        text.split_whitespace()
            .any(|word| sockets.iter().any(|socket| socket == word))
    };
    assert!(has_socket_in("unix"), "it listens for root");
    for table in ["tcp", "tcp6", "udp", "udp6", "raw", "raw6"] {
        assert!(!has_socket_in(table), "{table}");
    }
}

#[test]
#[ignore = "needs root"]
fn killed_agent_keeps_its_queued_events() {
    let rack = Rack::new(1, 1).unwrap();
    let spool = |rack: &Rack| {
        let reported = wait_until("the state of the spool", TIMEOUT, || {
            let id = ask(rack, "report")["agent"]["known"]["spool"]["id"].clone();
            Ok(id.as_str().map(str::to_owned))
        });
        reported.unwrap()
    };
    let agent = start(&rack);
    let before = spool(&rack);
    agent.signal(Signal::SIGKILL).unwrap();
    agent.wait().unwrap();
    assert!(socket(&rack).exists());
    let _again = start(&rack);
    assert_eq!(spool(&rack), before);
}

#[test]
#[ignore = "needs root"]
fn facts_of_missing_services_are_reported_as_absent() {
    let rack = Rack::new(1, 1).unwrap();
    rack.stop_corosync(NODE).unwrap();
    fs::remove_file(rack.path(NODE, "/etc/corosync/corosync.conf").unwrap()).unwrap();
    let agent = start(&rack);
    let report = ask(&rack, "report");
    let absent = [
        "bonds",
        "corosync",
        "cmap",
        "corosync_conf",
        "members",
        "ha",
        "guests",
        "certificates",
        "tasks",
        "storage",
        "ovs",
        "lldp",
        "ceph",
    ];
    for family in absent {
        assert_eq!(report[family], "absent", "{family}");
    }
    assert!(report["links"]["known"].is_array());
    agent.signal(Signal::SIGTERM).unwrap();
    assert_eq!(agent.wait().unwrap().code(), Some(0));
}

#[test]
#[ignore = "needs root"]
fn frozen_corosync_blocks_only_one_agent_thread() {
    let rack = Rack::new(2, 1).unwrap();
    let agent = start(&rack);
    let threads = || status(&agent, "Threads").parse::<usize>().unwrap();
    // The threads of the first reads exit after being idle for a while.
    let before = threads();
    rack.freeze_corosync(NODE).unwrap();
    let failed = wait_until("corosync to fail by its deadline", TIMEOUT, || {
        let report = ask(&rack, "report");
        let why = report["corosync"]["failed"]["detail"].as_str();
        Ok(why.map(str::to_owned))
    });
    assert!(failed.unwrap().contains("5 s"));
    // Long enough for several polls. Each must find the same blocked thread. The full volume
    // (docs/development/testing.md) is a minute.
    let seconds = wanted("QUORATE_FROZEN_S").unwrap_or(10);
    for _ in 0..seconds * 2 {
        std::thread::sleep(Duration::from_millis(500));
        assert!(
            threads() <= before + 1,
            "{} threads, {before} before",
            threads()
        );
    }
    rack.add_address(NODE, 0, "10.99.0.1/24").unwrap();
    wait_until("the new address", TIMEOUT, || {
        let links = ask(&rack, "report")["links"].to_string();
        Ok(links.contains("10.99.0.1").then_some(()))
    })
    .unwrap();
    rack.thaw_corosync(NODE).unwrap();
    wait_until("corosync to answer again", TIMEOUT, || {
        Ok(ask(&rack, "report")["corosync"]["known"]
            .is_object()
            .then_some(()))
    })
    .unwrap();
}

#[test]
#[ignore = "needs root"]
fn lldpd_is_read_without_root_privileges() {
    let rack = Rack::new(1, 1).unwrap();
    let _lldpd = rack.start(NODE, "lldpd", &["-d"]).unwrap();
    wait_until("lldpd's socket", TIMEOUT, || {
        let socket = rack.path(NODE, "/run/lldpd.socket")?;
        Ok(socket.exists().then_some(()))
    })
    .unwrap();
    let _agent = start(&rack);
    // Only one group can run `lldpcli`, and only another can open the socket.
    let output = wait_until("an answer of lldpd", TIMEOUT, || {
        let lldp = ask(&rack, "report")["lldp"].clone();
        Ok(lldp["known"].is_array().then_some(lldp))
    });
    assert!(output.is_ok(), "{}", ask(&rack, "report")["lldp"]);
}

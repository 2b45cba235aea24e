//! The collector's disk fills up or fails while agents send events. The collector reports this,
//! acknowledges nothing that it could not write, and keeps monitoring. Once the disk is back, every
//! event is stored exactly once.

use std::collections::BTreeMap;

use nix::sys::signal::Signal;
use quorate_collector::cluster::keeper::{LEDGER_FAILS, LEDGER_IS_BACK};
use quorate_collector::store::ledger::LedgerError;
use quorate_tests::{Program, TIMEOUT, wait_until};

use super::harness::{FleetHarness, Spool, Stored, acknowledged, is};
use crate::{ANY, has_sentence};

const AGENTS: usize = 4;
/// A node that is enrolled but whose agent is not running.
const SILENT: &str = "pve-05";
/// The size of the collector's disk. The agents write about one MiB a second, and the disk must not
/// fill up before the test fills it, however slow the machine is.
const DISK_MIB: u32 = 256;
/// Options that make the simulated agents send events fast enough to overflow the collector's write
/// queue within seconds.
const SEND_EVENTS: [&str; 3] = ["--events-per-second", "400", "--print-acks"];

/// Checks that the status stays current and reports the failure while nothing can be stored.
fn check_storage_failure_is_reported(harness: &FleetHarness) {
    harness.wait_for_ledger_error("", true);
    for (service, serves) in [
        ("", false),
        ("quorate.v1.Checks", false),
        ("quorate.v1.Fleet", true),
        ("quorate.v1.Query", true),
    ] {
        let is_serving = harness
            .collector
            .is_serving(&harness.rack, service)
            .unwrap();
        assert_eq!(is_serving, serves, "{service:?}");
    }
    assert_eq!(answered(harness, "readyz"), "503");
    assert_eq!(answered(harness, "healthz"), "200");
    let stored = harness.stored();
    assert_eq!(stored.len(), AGENTS, "what was kept can be read");
    harness.wait_for_problem("collector-store");
    assert_eq!(harness.stored(), stored, "nothing more is kept");
    assert!(
        harness.are_connected(AGENTS),
        "the collector watches from memory"
    );
    let stderr = harness.collector.program().unwrap().stderr.rest();
    let times = stderr.matches(LEDGER_FAILS).count();
    assert_eq!(
        times, 1,
        "it is logged once, and not at every attempt: {stderr}"
    );
}

/// The HTTP status that a client on the collector's machine gets.
fn answered(harness: &FleetHarness, path: &str) -> String {
    let station = harness.collector.station();
    let mut curl = harness.rack.command(station, "curl").unwrap();
    curl.args([
        "--silent",
        "--output",
        "/dev/null",
        "--write-out",
        "%{http_code}",
    ]);
    let url = format!("http://127.0.0.1:7463/{path}");
    let output = curl.arg(url).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Checks that all acknowledged events are on disk, and returns what is stored.
#[track_caller]
fn check_acknowledged_is_stored(harness: &FleetHarness, fleet: &Program) -> Stored {
    let heard = acknowledged(&fleet.stdout.rest());
    let stored = harness.stored();
    for (spool, up_to) in &heard {
        assert!(stored[spool].1 >= *up_to, "{spool:?}: {up_to} {stored:?}");
    }
    stored
}

/// Returns each agent's last stored sequence number plus `events`.
fn later(stored: &Stored, events: u64) -> BTreeMap<Spool, u64> {
    let spools = stored.iter();
    spools
        .map(|(spool, (_, last))| (spool.clone(), last + events))
        .collect()
}

/// Stops the agents once their earlier events are acknowledged, and checks that these are on disk.
fn check_exactly_once(harness: &FleetHarness, fleet: &Program, before: &BTreeMap<Spool, u64>) {
    let caught_up = wait_until("all to be kept", TIMEOUT, || {
        let stored = harness.stored();
        let is_behind =
            |(spool, up_to): (&_, &u64)| stored.get(spool).is_none_or(|(_, last)| last < up_to);
        Ok((stored.len() == AGENTS && !before.iter().any(is_behind)).then_some(()))
    });
    caught_up.unwrap();
    fleet.signal(Signal::SIGTERM).unwrap();
    fleet.expect_line("summary", is("summary")).unwrap();
}

#[test]
#[ignore = "long: needs root"]
fn full_disk_loses_no_acknowledged_event() {
    let (harness, disk) = FleetHarness::on_disk(DISK_MIB);
    harness.enrol(AGENTS + 1);
    let fleet = harness.start(AGENTS, &SEND_EVENTS);
    wait_until("events to be kept", TIMEOUT, || {
        Ok((harness.stored().len() == AGENTS).then_some(()))
    })
    .unwrap();
    disk.fill(&harness.rack).unwrap();
    check_storage_failure_is_reported(&harness);
    let stored = check_acknowledged_is_stored(&harness, &fleet);
    let revoke = ["remove", "node", SILENT];
    harness.collector.command(&harness.rack, &revoke).unwrap();
    disk.make_room(&harness.rack).unwrap();
    harness.wait_for_ledger_error("", false);
    assert!(harness.collector.is_serving(&harness.rack, "").unwrap());
    check_exactly_once(&harness, &fleet, &later(&stored, 4_000));
    let stderr = harness.collector.program().unwrap().stderr.rest();
    assert!(stderr.contains(LEDGER_IS_BACK), "{stderr}");
}

#[test]
#[ignore = "long: needs root"]
fn collector_starts_on_full_disk_and_recovers() {
    let (mut harness, disk) = FleetHarness::on_disk(DISK_MIB);
    harness.enrol(AGENTS);
    let fleet = harness.start(AGENTS, &SEND_EVENTS);
    disk.fill(&harness.rack).unwrap();
    harness.wait_for_ledger_error("", true);
    harness.collector.kill().unwrap();
    harness.collector.run(&harness.rack).unwrap();
    harness.wait_for_connected(AGENTS);
    harness.wait_for_ledger_error("", true);
    let stored = check_acknowledged_is_stored(&harness, &fleet);
    disk.make_room(&harness.rack).unwrap();
    harness.wait_for_ledger_error("", false);
    check_exactly_once(&harness, &fleet, &later(&stored, 2_000));
}

#[test]
#[ignore = "long: needs root"]
fn failed_disk_loses_no_acknowledged_event() {
    let (mut harness, disk) = FleetHarness::on_disk(DISK_MIB);
    harness.enrol(AGENTS);
    let fleet = harness.start(AGENTS, &SEND_EVENTS);
    wait_until("events to be kept", TIMEOUT, || {
        Ok((harness.stored().len() == AGENTS).then_some(()))
    })
    .unwrap();
    disk.fail(&harness.rack).unwrap();
    check_storage_failure_is_reported(&harness);
    let heard = acknowledged(&fleet.stdout.rest());
    harness.collector.kill().unwrap();
    disk.put_back(&harness.rack).unwrap();
    harness.collector.run(&harness.rack).unwrap();
    harness.wait_for_connected(AGENTS);
    check_exactly_once(&harness, &fleet, &heard);
}

#[test]
#[ignore = "long: needs root"]
fn collector_starts_on_failed_disk_and_recovers() {
    let (mut harness, disk) = FleetHarness::on_disk(DISK_MIB);
    harness.enrol(AGENTS);
    let fleet = harness.start(AGENTS, &SEND_EVENTS);
    wait_until("events to be kept", TIMEOUT, || {
        Ok((harness.stored().len() == AGENTS).then_some(()))
    })
    .unwrap();
    // A clean shutdown removes the WAL, without which SQLite cannot open a read-only database.
    harness.collector.end().unwrap();
    disk.fail(&harness.rack).unwrap();
    harness.collector.run(&harness.rack).unwrap();
    harness.wait_for_connected(AGENTS);
    harness.wait_for_ledger_error("", true);
    harness.collector.kill().unwrap();
    disk.put_back(&harness.rack).unwrap();

    // Once a read-only disk is writable again, the collector uses it without a restart.
    disk.set_writable(&harness.rack, false).unwrap();
    harness.collector.run(&harness.rack).unwrap();
    harness.wait_for_ledger_error("", true);
    disk.set_writable(&harness.rack, true).unwrap();
    harness.wait_for_ledger_error("", false);
    harness.wait_for_connected(AGENTS);
    let heard = acknowledged(&fleet.stdout.rest());
    check_exactly_once(&harness, &fleet, &heard);
}

#[test]
#[ignore = "long: needs root"]
fn damaged_database_stops_acknowledgements_but_not_monitoring() {
    let mut harness = FleetHarness::new();
    harness.enrol(AGENTS + 1);
    harness.fleet(AGENTS, 3, &SEND_EVENTS);
    // Revoking also saves the cache, which the collector may not have done yet on a slow machine.
    harness
        .collector
        .command(&harness.rack, &["remove", "node", SILENT])
        .unwrap();
    harness.collector.kill().unwrap();
    let ledger = harness
        .collector
        .state(&harness.rack, "collector.db")
        .unwrap();
    let _ = std::fs::remove_file(ledger.with_extension("db-wal"));
    let mut bytes = std::fs::read(&ledger).unwrap();
    let middle = bytes.len() / 2;
    bytes[100..middle].fill(b'x');
    std::fs::write(&ledger, &bytes).unwrap();
    harness.collector.run(&harness.rack).unwrap();
    let fleet = harness.start(AGENTS, &SEND_EVENTS);
    let (path, what) = (ANY.to_string().into(), ANY.to_string());
    let damaged = LedgerError::Damaged { path, what }.to_string();
    harness.wait_for_ledger_error(&damaged, true);
    harness.wait_for_problem("collector-store");
    assert!(harness.are_connected(AGENTS));
    assert!(!harness.collector.is_serving(&harness.rack, "").unwrap());
    let heard = fleet.stdout.rest();
    assert!(acknowledged(&heard).is_empty(), "{heard}");
    let stderr = harness.collector.program().unwrap().stderr.rest();
    assert!(has_sentence(&stderr, &damaged), "{stderr}");
    assert_eq!(std::fs::read(&ledger).unwrap(), bytes);
    // Following the advice fixes the problem.
    let reset = harness.collector.command(&harness.rack, &["reset-ledger"]);
    reset.unwrap();
    let nodes = harness.collector.command(&harness.rack, &["list", "node"]);
    assert!(nodes.unwrap().contains("revoked"));
    harness.wait_for_ledger_error("", false);
    wait_until("the agents to send events again", TIMEOUT, || {
        Ok((harness.stored().len() == AGENTS).then_some(()))
    })
    .unwrap();
}

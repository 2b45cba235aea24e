//! The agent stores each change on a node in its spool, with the right fact.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use facts::change::{self, Change};
use facts::corosync::Corosync;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::report::{Fact, Family};
use quorate_tests::{Agent, Rack, TIMEOUT, wait_until};
use serde_json::Value;

use crate::{ANY, has_sentence};

const NODE: &str = "pve-02";
const SPOOL: &str = "/var/lib/quorate/agent/spool";
/// How long corosync stays frozen. It is longer than any of the agent's read timeouts.
const FROZEN: Duration = Duration::from_secs(6);

/// A running agent and the changes in its spool. No collector takes them away.
struct Watch {
    _agent: Agent,
    spool: PathBuf,
    lines: Vec<Value>,
    /// Lines before this index are ignored.
    since: usize,
}

impl Watch {
    /// Starts the agent and returns once it has read every source. It misses no change after that.
    fn start(rack: &Rack) -> Self {
        let mut watch = Self {
            _agent: Agent::without_collector(rack, NODE).unwrap(),
            spool: rack.path(NODE, SPOOL).unwrap(),
            lines: Vec::new(),
            since: 0,
        };
        watch.forget();
        watch
    }

    /// Ignores the changes so far.
    fn forget(&mut self) {
        self.read_spool();
        self.since = self.lines.len();
    }

    /// Picks the JSON of the changes out of the files, because the agent holds the spool's lock.
    fn read_spool(&mut self) {
        let entries = fs::read_dir(&self.spool).unwrap();
        let mut segments = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
        segments.retain(|path| path.extension().is_some_and(|end| end == "segment"));
        segments.sort();

        self.lines.clear();
        for segment in segments {
            let bytes = fs::read(segment).unwrap();
            let text = String::from_utf8_lossy(&bytes);
            for (start, _) in text.match_indices(r#"{"at":"#) {
                let json = serde_json::Deserializer::from_str(&text[start..]);
                // The last record can be incomplete, and a value in a change can begin in the same way.
                if let Some(Ok(change)) = json.into_iter::<Value>().next()
                    && change.get("family").is_some()
                {
                    self.lines.push(change);
                }
            }
        }
    }

    /// Waits for a change that matches `predicate`, regardless of the order of lines.
    #[track_caller]
    fn expect(&mut self, what: &str, predicate: impl Fn(&Value) -> bool) {
        let seen = wait_until(what, TIMEOUT, || {
            self.read_spool();
            Ok(self
                .lines
                .iter()
                .skip(self.since)
                .any(&predicate)
                .then_some(()))
        });
        let lines: Vec<String> = self
            .lines
            .iter()
            .skip(self.since)
            .map(Value::to_string)
            .collect();
        assert!(
            seen.is_ok(),
            "no line reports {what}; the spool has:\n{}",
            lines.join("\n")
        );
        for line in &self.lines {
            check_form(line);
        }
    }

    fn expect_carrier(&mut self, card: &str, there: bool) {
        self.expect(&format!("carrier of {card} is {there}"), |line| {
            is_about(line, "links", card) && became(line, "carrier", &there.into())
        });
    }

    fn expect_link(&mut self, link: usize, connected: bool) {
        let what = format!("link {link} to a peer: connected is {connected}");
        self.expect(&what, |line| {
            is_about(line, "corosync", &format!("link {link}"))
                && became(line, "connected", &connected.into())
        });
    }

    fn expect_corosync_failed(&mut self) {
        self.expect_change(&Change::failed(
            Family::Corosync,
            &ReadError::other(ANY.to_string()),
        ));
    }

    fn expect_corosync_back(&mut self) {
        let failed = Family::Corosync.failed(ReadError::other(""));
        let known = Fact::Corosync(Reading::Known {
            value: Corosync::default(),
            at: jiff::Timestamp::UNIX_EPOCH,
            problems: Vec::new(),
        });
        self.expect_change(&change::changes(&failed, &known)[0]);
    }

    fn expect_change(&mut self, change: &Change) {
        self.expect(&change.sentence, |line| {
            line["family"] == change.family.key() && has_sentence(sentence(line), &change.sentence)
        });
    }
}

/// Checks that a change has all required JSON fields.
#[track_caller]
fn check_form(line: &Value) {
    assert!(
        line["at"].as_str().is_some_and(|at| at.contains('T')),
        "{line}"
    );
    assert!(
        line["family"].is_string() && line["subject"].is_string(),
        "{line}"
    );
    assert!(
        line["sentence"].is_string() && line["changes"].is_array(),
        "{line}"
    );
}

fn sentence(line: &Value) -> &str {
    line["sentence"].as_str().unwrap_or_default()
}

fn is_about(line: &Value, family: &str, subject: &str) -> bool {
    line["family"] == family && line["subject"] == subject
}

/// Whether the value at a path with this suffix changed to `after`.
fn became(line: &Value, path: &str, after: &Value) -> bool {
    changes(line, path).any(|change| change["after"] == *after)
}

fn changes<'a>(line: &'a Value, path: &'a str) -> impl Iterator<Item = &'a Value> {
    let condition = move |change: &&Value| {
        let whole = change["path"].as_str().unwrap_or_default();
        whole
            .strip_suffix(path)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    line["changes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(condition)
}

#[test]
#[ignore = "needs root"]
fn pulled_cable_reports_lost_carrier_and_link() {
    let mut rack = Rack::new(3, 2).unwrap();
    let mut watch = Watch::start(&rack);
    rack.cut_cable(NODE, 0).unwrap();
    watch.expect_carrier("eth0", false);
    watch.expect_link(0, false);

    watch.forget();
    rack.plug_cable(NODE, 0).unwrap();
    watch.expect_carrier("eth0", true);
    watch.expect_link(0, true);
}

#[test]
#[ignore = "needs root"]
fn dead_switch_drops_carrier_but_hung_switch_drops_only_corosync_links() {
    let mut rack = Rack::new(3, 2).unwrap();
    let mut watch = Watch::start(&rack);
    rack.kill_switch(1).unwrap();
    watch.expect_carrier("eth1", false);
    watch.expect_link(1, false);
    rack.revive_switch(1).unwrap();
    watch.expect_carrier("eth1", true);
    watch.expect_link(1, true);

    watch.forget();
    rack.mute_switch(1).unwrap();
    watch.expect_link(1, false);
    let lost = |line: &Value| line["family"] == "links" && became(line, "carrier", &false.into());
    assert!(!watch.lines.iter().skip(watch.since).any(lost));
}

#[test]
#[ignore = "needs root"]
fn powered_off_node_leaves_the_membership() {
    let mut rack = Rack::new(3, 1).unwrap();
    let mut watch = Watch::start(&rack);
    rack.stop_node("pve-03").unwrap();
    watch.expect("pve-03 left the membership", |line| {
        is_about(line, "corosync", "membership") && sentence(line).contains("left")
    });
    watch.forget();
    rack.start_node("pve-03").unwrap();
    watch.expect("pve-03 joined the membership", |line| {
        is_about(line, "corosync", "membership") && sentence(line).contains("joined")
    });
}

#[test]
#[ignore = "needs root"]
fn address_and_mtu_changes_are_reported() {
    let rack = Rack::new(2, 1).unwrap();
    let mut watch = Watch::start(&rack);
    let address = |line: &Value, word: &str| {
        is_about(line, "links", "eth0")
            && sentence(line).contains(word)
            && sentence(line).contains("10.9.0.1/24")
    };
    rack.add_address(NODE, 0, "10.9.0.1/24").unwrap();
    watch.expect("eth0 got an address", |line| address(line, "got"));
    rack.remove_address(NODE, 0, "10.9.0.1/24").unwrap();
    watch.expect("eth0 lost an address", |line| address(line, "lost"));
    rack.set_mtu(NODE, 0, 1400).unwrap();
    watch.expect("the MTU of eth0 is 1400", |line| {
        is_about(line, "links", "eth0") && became(line, "mtu_bytes", &1400.into())
    });
}

#[test]
#[ignore = "needs root"]
fn corosync_stop_kill_and_restart_are_reported() {
    let rack = Rack::new(3, 1).unwrap();
    let mut watch = Watch::start(&rack);
    rack.stop_corosync(NODE).unwrap();
    watch.expect_corosync_failed();
    watch.forget();
    rack.start_corosync(NODE).unwrap();
    watch.expect_corosync_back();
    rack.wait_for_cluster().unwrap();

    watch.forget();
    rack.kill_corosync(NODE).unwrap();
    watch.expect_corosync_failed();
    watch.forget();
    rack.start_corosync(NODE).unwrap();
    watch.expect_corosync_back();
    rack.wait_for_cluster().unwrap();

    watch.forget();
    rack.restart_corosync(NODE).unwrap();
    watch.expect_corosync_failed();
    watch.expect_corosync_back();
}

#[test]
#[ignore = "needs root"]
fn frozen_corosync_times_out_without_stalling_other_sources() {
    let mut rack = Rack::new(3, 2).unwrap();
    let mut watch = Watch::start(&rack);
    rack.freeze_corosync(NODE).unwrap();
    rack.cut_cable(NODE, 1).unwrap();
    watch.expect_carrier("eth1", false);
    watch.expect_corosync_failed();
    std::thread::sleep(FROZEN);
    // The corosync source has been failing for a while, and kernel events still arrive.
    watch.forget();
    rack.plug_cable(NODE, 1).unwrap();
    watch.expect_carrier("eth1", true);
    rack.thaw_corosync(NODE).unwrap();
    watch.expect_corosync_back();
}

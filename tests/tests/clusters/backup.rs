//! Restores a lost collector from a backup that was made while events arrived. Events and decisions
//! up to the backup keep their numbers, and the nodes continue. Events that were acknowledged after
//! the backup and are lost are reported as missing.
//!
//! Needs root, corosync, iproute2, util-linux and systemd's journald.
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use expect_test::expect;
use proto::v1;
use proto::v1::event::Event as Kind;
use quorate_tests::{
    Agent, Collector, History, Journal, Rack, Speaker, TIMEOUT, give_cluster_id, wait_until,
};

use crate::error_of;

const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const NODES: usize = 3;
const LINKS: usize = 2;
const SPEAKER: &str = "pmxcfs";
const BACKUP: &str = "/var/lib/quorate/backup.tar";
const STATE: &str = "/var/lib/quorate/collector";
const LOST: &str = "/var/lib/quorate/lost";
const PULLED: &str = "pve-02";
/// Events of all nodes between two steps of the story.
const SOME: usize = 200;

struct Stage {
    rack: Rack,
    collector: Collector,
    _agents: Vec<Agent>,
    _journals: Vec<Journal>,
    speakers: Vec<Speaker>,
}

impl Stage {
    fn set() -> Self {
        let mut rack = Rack::new(NODES, LINKS).unwrap();
        give_cluster_id(&rack, CLUSTER).unwrap();
        let collector = Collector::start(&mut rack, LINKS).unwrap();
        let agents = Agent::on_every_node(&rack, &collector).unwrap();
        let (journals, agents): (Vec<_>, Vec<_>) = agents.into_iter().unzip();
        let speaker = |node| Speaker::start(&rack, node, SPEAKER).unwrap();
        let speakers = rack.nodes().map(speaker).collect();
        Self {
            rack,
            collector,
            _agents: agents,
            _journals: journals,
            speakers,
        }
    }

    fn events(&self) -> Vec<v1::StoredEvent> {
        self.collector.events(&self.rack, CLUSTER).unwrap()
    }

    fn incidents(&self) -> Vec<v1::Incident> {
        self.collector.incidents(&self.rack, CLUSTER).unwrap()
    }

    /// Waits until `SOME` more events are stored.
    fn wait_for_more(&self) {
        let before = self.events().len();
        let more = wait_until("more events", TIMEOUT, || {
            Ok((self.events().len() >= before + SOME).then_some(()))
        });
        more.unwrap();
    }

    /// The number of the open incident about the node whose cable is pulled.
    fn told(&self) -> u64 {
        let told = wait_until("the cable's incident", TIMEOUT, || {
            let open = self
                .incidents()
                .into_iter()
                .filter(|told| told.closed_unix_ms.is_none());
            let mut told = open
                .filter(|told| told.rule == "corosync-link-down" && told.subject_label() == PULLED);
            Ok(told.next().map(|told| told.number))
        });
        told.unwrap()
    }

    /// Destroys the collector's state and starts again from the backup.
    fn lose_and_restore(&mut self) {
        self.collector.kill().unwrap();
        let (state, lost) = (self.path(STATE), self.path(LOST));
        fs::rename(state, lost).unwrap();
        let said = self
            .collector
            .command(&self.rack, &["restore", BACKUP])
            .unwrap();
        expect![[r#"
            Restored /var/lib/quorate/collector from /var/lib/quorate/backup.tar. Make sure that the original collector is stopped, then run `systemctl start quorate-collector`.
            Events and decisions since the backup are not restored. Nodes with a newer certificate join again within minutes; if one does not, see `journalctl -u quorate-agent` there."#]].assert_eq(said.trim_end());
        self.collector.run(&self.rack).unwrap();
        wait_until("all nodes to be connected", TIMEOUT, || {
            let status = self.collector.status(&self.rack)?;
            let nodes = status["clusters"][0]["nodes"].as_array();
            let connected = nodes
                .into_iter()
                .flatten()
                .filter(|node| node["agent_state"] == "connected");
            Ok((connected.count() == NODES).then_some(()))
        })
        .unwrap();
    }

    fn path(&self, path: &str) -> std::path::PathBuf {
        self.rack.path(self.collector.station(), path).unwrap()
    }
}

/// Checks that each sequence number of each spool appears once, as an event or as a gap. Returns
/// how many are missing.
fn check_rows(events: &[v1::StoredEvent]) -> u64 {
    let mut next: BTreeMap<(&str, &[u8]), u64> = BTreeMap::new();
    let mut missing = 0;
    for kept in events {
        let event = kept.event.as_ref().unwrap();
        let key = (kept.node.as_str(), kept.spool_id.as_slice());
        let expected = next.entry(key).or_insert(1);
        assert_eq!(event.number, *expected, "of {} in its order", kept.node);
        *expected = 1 + match &event.event {
            Some(Kind::Missing(row)) => {
                missing += row.count;
                row.last
            }
            _ => event.number,
        };
    }
    missing
}

#[test]
#[ignore = "needs root"]
fn restored_collector_resumes_and_reports_gaps() {
    let mut stage = Stage::set();
    stage.rack.wait_for_cluster().unwrap();
    stage.wait_for_more();
    stage.rack.cut_cable(PULLED, 1).unwrap();
    let number = stage.told();
    let before = stage.events();
    let incidents = stage.incidents();
    let said = stage
        .collector
        .command(&stage.rack, &["backup", BACKUP])
        .unwrap();
    let (_size, advice) = said.split_once("). ").unwrap();
    expect![[r#"
        It holds the CA's key: keep it secret.
        To restore it into an empty state directory: `quorate-collector restore /var/lib/quorate/backup.tar`"#]].assert_eq(advice.trim_end());
    let mode = stage.path(BACKUP).metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    wait_until("the status to know of the backup", TIMEOUT, || {
        let status = stage.collector.status(&stage.rack)?;
        Ok(status["newest_backup"].is_string().then_some(()))
    })
    .unwrap();
    let again = stage.collector.command(&stage.rack, &["backup", BACKUP]);
    let refused = again.unwrap_err().to_string();
    expect!["/var/lib/quorate/backup.tar already exists: choose another file name"]
        .assert_eq(error_of(&refused));
    // These events are acknowledged, so the agents may have deleted them.
    stage.wait_for_more();

    stage.lose_and_restore();
    let mut history = History::default();
    history.look(&incidents).unwrap();
    history.look(&stage.incidents()).unwrap();
    assert_eq!(stage.told(), number, "it has its number still");
    let after = stage.events();
    let key = |kept: &v1::StoredEvent| (kept.position, kept.node.clone(), kept.event.clone());
    let (before, kept): (Vec<_>, Vec<_>) = (
        before.iter().map(key).collect(),
        after.iter().map(key).collect(),
    );
    assert!(
        kept.starts_with(&before),
        "what was kept before the backup is kept"
    );
    stage.wait_for_more();
    stage.rack.plug_cable(PULLED, 1).unwrap();
    let over = wait_until("the incident to be over", TIMEOUT, || {
        let incidents = stage.incidents();
        history.look(&incidents)?;
        let told = incidents.iter().find(|told| told.number == number);
        Ok(told.and_then(|told| told.closed_unix_ms))
    });
    over.unwrap();
    let written: Vec<u64> = stage
        .speakers
        .drain(..)
        .map(|speaker| speaker.stop().unwrap())
        .collect();
    let events = stage.events();
    let missing = check_rows(&events);
    eprintln!(
        "{} events before the backup, {} in the end, {missing} told as missing; {written:?} lines",
        before.len(),
        events.len()
    );
}

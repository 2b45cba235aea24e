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
use quorate_tests::{History, TIMEOUT, TestCluster, wait_until};

use crate::error_of;

const NODES: usize = 3;
const LINKS: usize = 2;
const SPEAKER: &str = "pmxcfs";
const BACKUP: &str = "/var/lib/quorate/backup.tar";
const STATE: &str = "/var/lib/quorate/collector";
const LOST: &str = "/var/lib/quorate/lost";
const PULLED: &str = "pve-02";
const PULLED_PORT: &str = "pve-02/eth1";
const PORT_DOWN: &str = "port-down";
/// The number of new events, from all nodes together, to wait for between two steps of the test.
const SOME: usize = 200;

/// Waits until `SOME` more events are stored.
fn wait_for_more_events(cluster: &TestCluster) {
    let before = cluster.events().unwrap().len();
    let more = wait_until("more events", TIMEOUT, || {
        Ok((cluster.events().unwrap().len() >= before + SOME).then_some(()))
    });
    more.unwrap();
}

/// Destroys the collector's state and starts again from the backup.
fn lose_and_restore(cluster: &mut TestCluster) {
    cluster.collector.kill().unwrap();
    let (state, lost) = (
        collector_path(cluster, STATE),
        collector_path(cluster, LOST),
    );
    fs::rename(state, lost).unwrap();
    let output = cluster
        .collector
        .command(&cluster.rack, &["restore", BACKUP])
        .unwrap();
    expect![[r#"
        Restored /var/lib/quorate/collector from /var/lib/quorate/backup.tar. Make sure that the original collector is stopped, then run `systemctl start quorate-collector`.
        All that happened since the backup is lost. Keys that were revoked since then work again: look at `quorate-collector list`, and remove them once more. Later maintenances and mutes are forgotten: ask whether anybody is working on a node.
        Nodes with a newer certificate join again within minutes; if one does not, see `journalctl -u quorate-agent` there."#]].assert_eq(output.trim_end());
    cluster.collector.run(&cluster.rack).unwrap();
    cluster.wait_for_agents().unwrap();
}

fn collector_path(cluster: &TestCluster, path: &str) -> std::path::PathBuf {
    cluster
        .rack
        .path(cluster.collector.station(), path)
        .unwrap()
}

/// Checks that each sequence number of each agent's event queue appears once, as an event or in a
/// recorded gap. Returns the number of missing events.
fn check_rows(events: &[v1::StoredEvent]) -> u64 {
    let mut next: BTreeMap<(&str, &[u8]), u64> = BTreeMap::new();
    let mut missing = 0;
    for stored in events {
        let event = stored.event.as_ref().unwrap();
        let key = (stored.node.as_str(), stored.spool_id.as_slice());
        let expected = next.entry(key).or_insert(1);
        assert_eq!(event.number, *expected, "of {} in its order", stored.node);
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
#[ignore = "long: needs root"]
fn restored_collector_resumes_and_reports_gaps() {
    let mut cluster = TestCluster::with_journals(NODES, LINKS).unwrap();
    let speakers = cluster.start_speakers(SPEAKER).unwrap();
    cluster.rack.wait_for_cluster().unwrap();
    wait_for_more_events(&cluster);
    cluster.rack.cut_cable(PULLED, 1).unwrap();
    let number = cluster.wait_for_problem(PORT_DOWN, PULLED_PORT).unwrap();
    let before = cluster.events().unwrap();
    let problems = cluster.problems().unwrap();
    let output = cluster
        .collector
        .command(&cluster.rack, &["backup", BACKUP])
        .unwrap();
    let (_size, advice) = output.split_once("). ").unwrap();
    expect![[r#"
        It holds the CA's key: keep it secret.
        To restore it into an empty state directory: `quorate-collector restore /var/lib/quorate/backup.tar`"#]].assert_eq(advice.trim_end());
    let metadata = collector_path(&cluster, BACKUP).metadata().unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    wait_until("the status to know of the backup", TIMEOUT, || {
        let status = cluster.collector.status(&cluster.rack)?;
        Ok(status["newest_backup"].is_string().then_some(()))
    })
    .unwrap();
    let again = cluster
        .collector
        .command(&cluster.rack, &["backup", BACKUP]);
    let refused = again.unwrap_err().to_string();
    expect!["/var/lib/quorate/backup.tar already exists: choose another file name"]
        .assert_eq(error_of(&refused));
    // These events are acknowledged, so the agents may have deleted them.
    wait_for_more_events(&cluster);

    lose_and_restore(&mut cluster);
    let mut history = History::default();
    history.observe(&problems).unwrap();
    history.observe(&cluster.problems().unwrap()).unwrap();
    assert_eq!(
        cluster.wait_for_problem(PORT_DOWN, PULLED_PORT).unwrap(),
        number,
        "the problem keeps its number"
    );
    let after = cluster.events().unwrap();
    let key =
        |stored: &v1::StoredEvent| (stored.position, stored.node.clone(), stored.event.clone());
    let (before, stored): (Vec<_>, Vec<_>) = (
        before.iter().map(key).collect(),
        after.iter().map(key).collect(),
    );
    assert!(
        stored.starts_with(&before),
        "events from before the backup are restored"
    );
    wait_for_more_events(&cluster);
    cluster.rack.plug_cable(PULLED, 1).unwrap();
    let over = wait_until("the problem to be over", TIMEOUT, || {
        let problems = cluster.problems().unwrap();
        history.observe(&problems)?;
        let problem = problems.iter().find(|problem| problem.number == number);
        Ok(problem.and_then(|problem| problem.closed_unix_ms))
    });
    over.unwrap();
    let written: Vec<u64> = speakers
        .into_iter()
        .map(|speaker| speaker.stop().unwrap())
        .collect();
    let events = cluster.events().unwrap();
    let missing = check_rows(&events);
    eprintln!(
        "{} events before the backup, {} in the end, {missing} reported as missing; {written:?} lines",
        before.len(),
        events.len()
    );
}

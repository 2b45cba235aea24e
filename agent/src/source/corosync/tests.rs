use expect_test::expect;
use std::fs;

use facts::corosync::LinkPeer;
use facts::report::reading::ReadProblem;
use tempfile::TempDir;

use super::*;

macro_rules! fixture {
    ($name:literal) => {
        include_str!(concat!("../../../../crates/facts/fixtures/", $name))
    };
}

const VOTES: &str = fixture!("quorumtool/corosync-3.1.7-siH-4-nodes.txt");
const NOT_RUNNING: &str = fixture!("quorumtool/corosync-3.1.7-not-running.txt");
const MAP: &str = fixture!("cmapctl/corosync-3.1.7-4-nodes.txt");
const MAP_NODE_4_DOWN: &str = fixture!("cmapctl/corosync-3.1.7-node-4-down.txt");
const STATS: &str = fixture!("cmapctl/corosync-3.1.7-stats-one-link-cut.txt");

/// Builds a captured tree. Command outputs are given by name, other files by path.
fn tree(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = if name.contains('/') {
            dir.path().join(name)
        } else {
            dir.path().join("commands").join(name)
        };
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

fn reading(files: &[(&str, &str)]) -> Reading<Corosync> {
    let dir = tree(files);
    collect(&Host::captured(dir.path()).unwrap())
}

#[track_caller]
fn known(files: &[(&str, &str)]) -> (Corosync, Vec<ReadProblem>) {
    match reading(files) {
        Reading::Known {
            value, problems, ..
        } => (value, problems),
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn without_problems(files: &[(&str, &str)]) -> Corosync {
    let (value, problems) = known(files);
    assert_eq!(problems, []);
    value
}

#[track_caller]
fn check_failed(files: &[(&str, &str)], words: &str) {
    match reading(files) {
        Reading::Failed(error) => assert!(error.detail.contains(words), "{error}"),
        other => panic!("{other:?}"),
    }
}

fn peer(corosync: &Corosync, link: usize, node_id: u32) -> &LinkPeer {
    let peers = corosync.links.as_ref().unwrap()[link]
        .peers
        .as_ref()
        .unwrap();
    peers.iter().find(|peer| peer.node_id == node_id).unwrap()
}

#[test]
fn quorumtool_output_is_merged_with_the_corosync_map() {
    let files = [
        ("corosync-quorumtool_-siH", VOTES),
        ("corosync-cmapctl", MAP),
        ("corosync-cmapctl_-m_stats", STATS),
    ];
    let corosync = without_problems(&files);
    assert_eq!(corosync.quorate, Some(true));
    assert_eq!(corosync.cluster_name.as_deref(), Some("rack"));
    assert_eq!(corosync.config_version, Some(1));
    assert_eq!(corosync.qdevice, None);
    let members = corosync.members.as_ref().unwrap();
    assert_eq!(members.len(), 4);
    assert_eq!(members[1].name.as_deref(), Some("pve-02"));
    let addresses = ["10.20.0.12", "10.21.0.12"].map(str::to_owned);
    assert_eq!(members[1].addresses, Some(addresses.to_vec()));
    assert_eq!(members[1].config_version, Some(1));
    let links = corosync.links.as_ref().unwrap();
    assert_eq!(links.len(), 2);
    assert_eq!(links[1].address.as_deref(), Some("10.21.0.11"));
    let cut = peer(&corosync, 1, 2);
    assert_eq!(cut.connected, Some(false));
    assert_eq!(
        (cut.mtu_bytes, cut.address.as_deref()),
        (Some(1446), Some("10.21.0.12"))
    );
    let own = peer(&corosync, 0, 1);
    assert_eq!(
        (own.local, own.connected, own.mtu_bytes),
        (Some(true), None, None)
    );
    // `pvecm status` works as well.
    let by_pvecm = [("pvecm_status", VOTES), files[1], files[2]];
    assert_eq!(without_problems(&by_pvecm), corosync);
}

#[test]
fn stopped_corosync_gives_a_failed_reading() {
    check_failed(
        &[("corosync-quorumtool_-s", NOT_RUNNING)],
        "Cannot initialize CMAP service",
    );
    let missing = "Error: Corosync config '/etc/pve/corosync.conf' does not exist - is this node part of a cluster?\n";
    check_failed(
        &[("pvecm_status", missing)],
        "is this node part of a cluster",
    );
    let empty = facts::text::Unreadable::Empty.to_string();
    check_failed(&[("corosync-quorumtool_-s", "")], &empty);
    assert_eq!(reading(&[]), Reading::Absent);
}

#[test]
fn map_alone_gives_members_and_links() {
    let corosync = without_problems(&[
        ("corosync-cmapctl", MAP_NODE_4_DOWN),
        ("corosync-cmapctl_-m_stats", STATS),
    ]);
    assert_eq!(corosync.node_id, Some(1));
    assert_eq!((corosync.quorate, corosync.total_votes), (None, None));
    let members = corosync.members.as_ref().unwrap();
    assert_eq!(members.len(), 3);
    assert_eq!((members[0].local, members[0].votes), (Some(true), None));
    assert_eq!(
        corosync.not_members.as_ref().unwrap()[0].name.as_deref(),
        Some("pve-04")
    );
    assert_eq!(peer(&corosync, 1, 2).connected, Some(false));
    assert_eq!(peer(&corosync, 1, 1).connected, None);
}

#[test]
fn member_list_shorter_than_the_node_count_is_reported() {
    let cut = VOTES
        .trim_end()
        .strip_suffix("0x00000004          1 10.20.0.14")
        .unwrap();
    let (corosync, problems) = known(&[("corosync-quorumtool_-s", cut)]);
    assert_eq!(corosync.members.unwrap().len(), 3);
    expect!["it counts 4 nodes, which does not match its list"].assert_eq(&problems[0].why);
}

#[test]
fn raw_map_contains_the_keys_of_both_cmapctl_outputs() {
    let dir = tree(&[
        ("corosync-cmapctl", MAP),
        ("corosync-cmapctl_-m_stats", STATS),
    ]);
    let host = Host::captured(dir.path()).unwrap();
    let map = cmap(&host);
    let map = map.known().unwrap();
    assert_eq!(
        map.entries().len(),
        MAP.lines().count() + STATS.lines().count()
    );
    assert_eq!(
        cmap(&Host::captured(&dir.path().join("commands")).unwrap()),
        Reading::Absent
    );
}

use std::fs;

use clap::Parser as _;
use expect_test::expect;

use super::*;
use crate::command::leave;
use crate::identity::testing::{CLUSTER, FakeCollector, masked, node};

#[derive(Debug, clap::Parser)]
struct Join {
    #[command(flatten)]
    args: Args,
}

#[derive(Debug, clap::Parser)]
struct Leave {
    #[command(flatten)]
    args: leave::Args,
}

fn join_output(collector: &FakeCollector, flags: &[&str]) -> String {
    let args = Join::parse_from([&["join", &collector.address()], flags].concat()).args;
    let input = format!(" {} \nmore", collector.token().to_text());
    masked(&enrol(&args, input.as_bytes()).unwrap().join("\n"))
}

#[test]
fn node_joins_once_and_leaves() {
    let dir = tempfile::tempdir().unwrap();
    node(dir.path(), "pve-01");
    let root = dir.path().to_str().unwrap();
    let state_dir = dir.path().join("var/lib/quorate/agent");
    let collector = FakeCollector::in_thread();

    expect!["pve-01 of lab is enrolled with the collector at ADDRESS. Start the agent with `systemctl enable --now quorate-agent`, or restart it if it runs."].assert_eq(&join_output(&collector, &["--root", root]));
    let stored = NodeEnrolment::load(&state_dir).unwrap().unwrap();
    assert_eq!(stored.about.cluster.as_str(), CLUSTER);
    assert!(!dir.path().join("etc/pve/priv/quorate").exists());

    expect!["pve-01 of lab is already enrolled with that collector, at ADDRESS; --replace gets a new certificate."].assert_eq(&join_output(&collector, &["--root", root]));

    let left = leave::leave(&Leave::parse_from(["leave", "--root", root]).args).unwrap();
    expect!["pve-01 left the collector at ADDRESS. If the agent runs, restart it: `systemctl restart quorate-agent`. The certificate stays valid; to revoke it: `quorate-collector remove node pve-01`."].assert_eq(&masked(&left.join("\n")));
    assert_eq!(NodeEnrolment::load(&state_dir).unwrap(), None);
}

#[test]
fn malformed_token_is_explained() {
    let error = |text: &str| read_token(text.as_bytes()).unwrap_err().to_string();
    expect!["this is not a join token: a token begins with quorate1_"].assert_eq(&error("hello"));
    expect!["this join token is incomplete or mistyped: copy all of it"]
        .assert_eq(&error("quorate1_AAAA"));
}

#[test]
fn join_without_proxmox_prints_the_cluster_id() {
    let dir = tempfile::tempdir().unwrap();
    let conf =
        include_str!("../../../../crates/facts/fixtures/corosync_conf/pve-8-nodes-2-links.conf");
    let path = dir.path().join("etc/corosync/corosync.conf");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, conf).unwrap();

    let flags = ["--root", dir.path().to_str().unwrap(), "--node", "pve-03"];
    let output = join_output(&FakeCollector::in_thread(), &flags);
    assert!(output.contains("add --cluster-id"), "{output}");
}

use std::fs;
use std::path::Path;

use clap::Parser as _;
use expect_test::expect;
use jiff::SignedDuration;
use tonic::Status;

use super::*;
use crate::identity::testing::{CLUSTER, FakeCollector, masked, node};
use crate::leave;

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

/// Nodes of one cluster that share `etc/pve`.
struct Cluster {
    dir: tempfile::TempDir,
}

impl Cluster {
    fn new(names: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let shared = dir.path().join("shared");
        node(&shared, "");
        for name in names {
            let root = dir.path().join(name);
            fs::create_dir_all(root.join("etc")).unwrap();
            fs::create_dir_all(root.join("proc/sys/kernel")).unwrap();
            fs::write(root.join("proc/sys/kernel/hostname"), name).unwrap();
            std::os::unix::fs::symlink(shared.join("etc/pve"), root.join("etc/pve")).unwrap();
        }
        Self { dir }
    }

    fn root(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    fn join(&self, name: &str, flags: &[&str]) -> Result<String, String> {
        let root = self.root(name);
        let words = ["join", "--root", &root].into_iter();
        let args = Join::parse_from(words.chain(flags.iter().copied())).args;
        output_of(joined(&args))
    }

    fn found(&self, name: &str) -> Result<String, String> {
        self.join(name, &["--found"])
    }

    fn leave(&self, name: &str, flags: &[&str]) -> Result<String, String> {
        let root = self.root(name);
        let words = ["leave", "--root", &root].into_iter();
        let args = Leave::parse_from(words.chain(flags.iter().copied())).args;
        output_of(leave::leave(&args))
    }

    fn enrolled(&self, name: &str) -> Option<NodeEnrolment> {
        let state_dir = Path::new(&self.root(name)).join("var/lib/quorate/agent");
        NodeEnrolment::load(&state_dir).unwrap()
    }

    fn join_file(&self) -> std::path::PathBuf {
        let shared = self.dir.path().join("shared");
        shared.join("etc/pve/priv/quorate/join.json")
    }
}

fn output_of(done: anyhow::Result<Vec<String>>) -> Result<String, String> {
    done.map(|lines| lines.join("\n"))
        .map_err(|error| format!("{error:#}"))
}

#[test]
fn other_nodes_join_with_the_join_file() {
    let cluster = Cluster::new(&["pve-01", "pve-02", "pve-03"]);
    let collector = FakeCollector::in_thread();
    assert_eq!(cluster.found("pve-02").unwrap(), "");
    let token = collector.token().to_text();
    let by_hand = [&collector.address(), "--token", &token, "--cluster"];
    let output = cluster.join("pve-01", &by_hand).unwrap();
    let output = masked(&output);
    expect![[r#"
        pve-01 of lab is enrolled with the collector at ADDRESS. Its certificate is valid until DATE TIME, and renews automatically. Start the agent with `systemctl enable --now quorate-agent`, or restart it if it runs.
        The other nodes of lab are invited until DATE TIME. Install quorate-agent there, and they join within a minute. Running agents renew the invitation; `quorate-agent leave --cluster` ends it."#]].assert_eq(&output);
    let enrolled = output.lines().next().unwrap();
    for name in ["pve-02", "pve-03"] {
        let output = cluster.found(name).unwrap();
        assert_eq!(masked(&output), enrolled.replace("pve-01", name));
        assert_eq!(output.lines().count(), 1);
        assert_eq!(cluster.found(name).unwrap(), "");
        let stored = cluster.enrolled(name).unwrap();
        assert_eq!(stored.cluster.as_str(), CLUSTER);
        assert_eq!(stored.node.as_str(), name);
    }
    assert_eq!(cluster.found("pve-01").unwrap(), "");
    let names = |asked: &crate::identity::testing::Asked| {
        let names = asked.enrol.iter().map(|asked| asked.node.clone());
        names.collect::<Vec<_>>()
    };
    assert_eq!(collector.asked(names), ["pve-01", "pve-02", "pve-03"]);
    // Repeating the command is harmless.
    let output = cluster.join("pve-01", &by_hand).unwrap();
    expect![[r#"
        pve-01 of lab is already enrolled with that collector, at ADDRESS, until DATE TIME; --replace gets a new certificate.
        The other nodes of lab are invited until DATE TIME. Install quorate-agent there, and they join within a minute. Running agents renew the invitation; `quorate-agent leave --cluster` ends it."#]].assert_eq(&masked(&output));
}

#[test]
fn reads_token_from_file() {
    let cluster = Cluster::new(&["pve-01"]);
    let collector = FakeCollector::in_thread();
    let file = cluster.dir.path().join("token");
    let (address, place) = (collector.address(), file.to_str().unwrap());
    let by_file = [address.as_str(), "--token-file", place];
    let why = cluster.join("pve-01", &by_file).unwrap_err();
    expect!["cannot read the token in FILE: No such file or directory (os error 2)"]
        .assert_eq(&why.replace(place, "FILE"));
    fs::write(&file, format!("{}\n", collector.token().to_text())).unwrap();
    assert_eq!(cluster.enrolled("pve-01"), None);
    cluster.join("pve-01", &by_file).unwrap();
    assert!(cluster.enrolled("pve-01").is_some());
    assert_eq!(first_line(&b" T \nmore"[..]).unwrap(), "T");
}

#[test]
fn node_that_left_joins_again_while_the_join_file_exists() {
    let cluster = Cluster::new(&["pve-01"]);
    let collector = FakeCollector::in_thread();
    let token = collector.token().to_text();
    let by_hand = [&collector.address(), "--token", &token, "--cluster"];
    cluster.join("pve-01", &by_hand).unwrap();
    let output = cluster.leave("pve-01", &[]).unwrap();
    let left = masked(&output);
    expect![[r#"
        pve-01 left the collector at ADDRESS. If the agent runs, restart it: `systemctl restart quorate-agent`. The certificate stays valid until DATE TIME; to revoke it: `quorate-collector node revoke pve-01`.
        This node will join again, because /etc/pve still has the invitation. To prevent that, run `quorate-agent leave --cluster` or `systemctl disable --now quorate-agent-join.timer`."#]].assert_eq(&left);
    assert_eq!(cluster.enrolled("pve-01"), None);
    assert!(!cluster.found("pve-01").unwrap().is_empty());
    let output = cluster.leave("pve-01", &["--cluster"]).unwrap();
    expect!["The invitation is removed. Nodes that joined stay enrolled. A copy of its token works until it expires; to stop that, run `quorate-collector token revoke`."].assert_eq(&output);
    assert!(!cluster.join_file().exists());
    assert!(cluster.enrolled("pve-01").is_some(), "it stays enrolled");
    let output = cluster.leave("pve-01", &[]).unwrap();
    assert_eq!(masked(&output), left.lines().next().unwrap());
    assert_eq!(cluster.found("pve-01").unwrap(), "");
}

#[test]
fn unusable_invitation_enrols_no_node() {
    let cluster = Cluster::new(&["pve-01", "pve-02", "web"]);
    let collector = FakeCollector::in_thread();
    collector.answers(|answers| answers.token_life = SignedDuration::from_hours(-1));
    let token = collector.token().to_text();
    let by_hand = [&collector.address(), "--token", &token, "--cluster"];
    cluster.join("pve-01", &by_hand).unwrap();
    let why = cluster.found("pve-02").unwrap_err();
    expect!["the invitation in /etc/pve has expired, because no enrolled node renewed it. Run `quorate-agent join ... --cluster` on any node, or join this node with its own token"].assert_eq(&why);

    collector.answers(|answers| answers.token_life = SignedDuration::from_hours(1));
    cluster.join("pve-01", &by_hand).unwrap();
    let ask = Status::failed_precondition("run `quorate-collector node approve pve-02`");
    collector.answers(|answers| answers.refusal = Some(ask.clone()));
    let why = cluster.found("pve-02").unwrap_err();
    assert!(why.contains(ask.message()), "{why}");
    let why = cluster.found("web").unwrap_err();
    expect!["corosync.conf does not list this machine's host name web: use --node with one of pve-01, pve-02, pve-03, pve-04, pve-05, pve-06, pve-07, pve-08"].assert_eq(&why);

    fs::write(cluster.join_file(), "{").unwrap();
    let why = cluster.found("pve-02").unwrap_err();
    expect!["the join file /etc/pve/priv/quorate/join.json is damaged; recreate it with `quorate-agent join ... --cluster`: EOF while parsing an object at line 1 column 1"].assert_eq(&why);
    assert_eq!(cluster.enrolled("pve-02"), None);
}

#[test]
fn invitation_for_other_cluster_is_refused() {
    let cluster = Cluster::new(&["pve-01", "pve-02"]);
    let collector = FakeCollector::in_thread();
    let token = collector.token().to_text();
    let by_hand = [&collector.address(), "--token", &token, "--cluster"];
    cluster.join("pve-01", &by_hand).unwrap();
    let text = fs::read_to_string(cluster.join_file()).unwrap();
    let other = "aaaaaaaa-6a36-4d0a-9f3c-0c6f7f1e2d3c";
    fs::write(cluster.join_file(), text.replace(CLUSTER, other)).unwrap();
    let why = cluster.found("pve-02").unwrap_err();
    assert!(why.contains(CLUSTER), "{why}");
    assert_eq!(cluster.enrolled("pve-02"), None);
}

#[test]
fn join_without_proxmox_prints_the_cluster_id() {
    let dir = tempfile::tempdir().unwrap();
    let conf =
        include_str!("../../../crates/facts/fixtures/corosync_conf/pve-8-nodes-2-links.conf");
    let path = dir.path().join("etc/corosync/corosync.conf");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, conf).unwrap();
    let collector = FakeCollector::in_thread();
    let token = collector.token().to_text();
    let address = collector.address();
    let root = dir.path().to_str().unwrap();
    let words = [
        "join", "--root", root, &address, "--token", &token, "--node", "pve-03",
    ];
    let args = Join::parse_from(words).args;
    let output = output_of(invited(&args, &address, &token)).unwrap();
    assert!(output.contains("add --cluster-id"), "{output}");
    let args = Join::parse_from(words.into_iter().chain(["--cluster"])).args;
    let why = output_of(invited(&args, &address, &token)).unwrap_err();
    expect!["--cluster needs Proxmox VE; without it, run `quorate-agent join --cluster-id ID` on each other node"].assert_eq(&masked(&why));
}

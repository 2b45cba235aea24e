use std::os::unix::fs::PermissionsExt as _;

use std::pin::pin;

use expect_test::expect;
use facts::report::Fact;
use proto::fact::ReadFact;
use serde_json::{Value, json};

use super::*;
use crate::process::clock::boottime_ms;

fn ceph(
    kind: v1::ceph_ok_to_stop::Kind,
    ids: &[&str],
) -> Result<(DaemonKind, Vec<String>), ProbeRefusal> {
    let ids = ids.iter().map(|id| (*id).to_owned()).collect();
    let kind = kind.into();
    parse_ceph(v1::CephOkToStop { kind, ids })
}

#[test]
fn unsafe_daemon_ids_are_rejected_as_ceph_arguments() {
    use v1::ceph_ok_to_stop::Kind::{Mds, Mon, Osd, Unspecified};
    for good in [(Mon, "pve-01"), (Osd, "12"), (Mds, "pve-01.a_b")] {
        assert!(ceph(good.0, &[good.1]).is_ok(), "{good:?}");
    }
    for bad in [
        (Mon, "--yes-i-really-mean-it"),
        (Mon, ""),
        (Mon, "a b"),
        (Mon, "a/../b"),
        (Osd, "1x"),
        (Osd, "-1"),
        (Osd, "all"),
        (Mds, "$(reboot)"),
    ] {
        let id = bad.1.to_owned();
        assert_eq!(ceph(bad.0, &[bad.1]), Err(ProbeRefusal::Id { id }));
    }
    assert_eq!(ceph(Mon, &[]), Err(ProbeRefusal::HowMany));
    assert_eq!(ceph(Osd, &["1"; 65]), Err(ProbeRefusal::HowMany));
    assert_eq!(ceph(Unspecified, &["1"]), Err(ProbeRefusal::Unknown));
}

#[test]
fn each_probe_kind_is_rate_limited() {
    let (mut asked, now) = (ProbeHistory::default(), Instant::now());
    let of = ProbeKind::CephOkToStop;
    for _ in 0..MAX_CEPH_PROBES {
        asked.admit(of(DaemonKind::Mon), now).unwrap();
    }
    let refused = asked.admit(of(DaemonKind::Mon), now);
    let limit = MAX_CEPH_PROBES;
    assert_eq!(refused, Err(ProbeRefusal::TooOften { limit }));
    for kind in [of(DaemonKind::Osd), of(DaemonKind::Mds), ProbeKind::EtcPve] {
        asked.admit(kind, now).unwrap();
    }
    asked.admit(of(DaemonKind::Mon), now + RATE_WINDOW).unwrap();
}

#[tokio::test]
async fn unknown_probe_gets_an_error() {
    let prober = Prober::new(
        Timeouts::new(Timeouts::FOR_DAEMON),
        LatestFacts::default(),
        CounterChecks::default(),
        Wakes::default(),
        TesterHandle::default(),
        LoginHandle::default(),
    );
    let probe = v1::Probe {
        id: 7,
        question: None,
    };
    let answer = prober.answer(probe).await;
    assert_eq!(answer.id, 7);
    let unknown = v1::probe_answer::Answer::Failed(ReadError::from(ProbeRefusal::Unknown).into());
    assert_eq!(answer.answer, Some(unknown));
}

async fn ask_etc_pve(
    latest_facts: &LatestFacts,
    counter_checks: &CounterChecks,
) -> Option<v1::probe_answer::Answer> {
    let timeouts = Timeouts::new(Timeouts::FOR_DAEMON);
    let prober = Prober::new(
        timeouts,
        latest_facts.clone(),
        counter_checks.clone(),
        Wakes::default(),
        TesterHandle::default(),
        LoginHandle::default(),
    );
    let question = Some(v1::probe::Question::EtcPve(v1::EtcPve {}));
    prober.answer(v1::Probe { id: 1, question }).await.answer
}

#[tokio::test(start_paused = true)]
async fn etc_pve_changes_are_published_before_answering() {
    let (latest_facts, counter_checks) = (LatestFacts::default(), CounterChecks::default());
    let read = |read_at_boottime_ms| ReadFact {
        fact: Arc::new(Family::Ha.absent()),
        read_at_boottime_ms,
    };
    latest_facts.post(read(1));
    let looking = counter_checks.clone();
    tokio::spawn(async move {
        loop {
            looking.wait_for_request().await;
            looking.publish(boottime_ms(), &Ok([Wake::Pve].into()));
        }
    });
    let mut answer = pin!(ask_etc_pve(&latest_facts, &counter_checks));
    assert!(timeout(REPORT_TIMEOUT / 2, &mut answer).await.is_err());
    latest_facts.post(read(u64::MAX));
    let result = timeout(REPORT_TIMEOUT / 4, answer).await.unwrap();
    assert_eq!(
        result,
        Some(v1::probe_answer::Answer::Json("true".to_owned()))
    );
}

#[tokio::test(start_paused = true)]
async fn hanging_etc_pve_times_out() {
    let result = ask_etc_pve(&LatestFacts::default(), &CounterChecks::default()).await;
    assert!(
        matches!(result, Some(v1::probe_answer::Answer::Failed(error)) if error.kind() == v1::read_error::Kind::Timeout)
    );
}

#[tokio::test(start_paused = true)]
async fn ceph_state_must_be_read_again() {
    let (latest_facts, wakes) = (LatestFacts::default(), Wakes::default());
    let mut source = wakes.listen(&[Wake::Ceph]);
    let prober = Prober::new(
        Timeouts::new(Timeouts::FOR_DAEMON),
        latest_facts.clone(),
        CounterChecks::default(),
        wakes,
        TesterHandle::default(),
        LoginHandle::default(),
    );
    let post = |json, read_at_boottime_ms| {
        let fact = Family::Ceph.known(json, jiff::Timestamp::UNIX_EPOCH, Vec::new());
        latest_facts.post(ReadFact {
            fact: Arc::new(fact.unwrap()),
            read_at_boottime_ms,
        });
    };
    let healthy = r#"{"health":{"status":"HEALTH_OK"}}"#;

    for (json, read_at_ms, is_ok) in [
        (healthy, u64::MAX, true),
        (healthy, 2, false),
        ("{}", u64::MAX, false),
    ] {
        post(healthy, 1);
        let read = async {
            timeout(LONG, source.woken()).await.unwrap();
            post(json, read_at_ms);
        };
        let (result, ()) = tokio::join!(prober.read_ceph(), read);
        assert_eq!(result.is_ok(), is_ok, "{json} at {read_at_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn verdict_waits_for_a_new_reading_of_the_disks() {
    let (latest_facts, wakes) = (LatestFacts::default(), Wakes::default());
    let mut source = wakes.listen(&[Wake::NextBoot]);
    let prober = Prober::new(
        Timeouts::new(Timeouts::FOR_DAEMON),
        latest_facts.clone(),
        CounterChecks::default(),
        wakes,
        TesterHandle::default(),
        LoginHandle::default(),
    );
    let post = |read_at_boottime_ms| {
        let fact = Family::Boot.known("{}", jiff::Timestamp::UNIX_EPOCH, Vec::new());
        latest_facts.post(ReadFact {
            fact: Arc::new(fact.unwrap()),
            read_at_boottime_ms,
        });
    };

    for (read_at_ms, is_new) in [(u64::MAX, true), (2, false)] {
        post(1);
        let read = async {
            timeout(LONG, source.woken()).await.unwrap();
            post(read_at_ms);
        };
        let (result, ()) = tokio::join!(prober.read_again(Family::Boot, Wake::NextBoot, 0), read);
        assert_eq!(result, is_new);
    }
}

const CONF: &str = "etc/ceph/ceph.conf";
const LONG: Duration = Duration::from_secs(60);
const YES: &str = "{\"ok_to_stop\":true,\"osds\":[3],\"num_ok_pgs\":15,\"num_not_ok_pgs\":0}\n";
/// Output of `ceph node ls` in which an OSD and an MDS have the same id.
const NODE_LS: &str =
    "{\"mon\":{},\"osd\":{\"pve-02\":[3,4]},\"mds\":{\"pve-02\":[\"3\"]},\"mgr\":{}}\n";
const QUORUM: &str =
    include_str!("../../../crates/facts/fixtures/ceph/written-quincy-quorum_status.json");

/// A node on which a shell script answers in place of Ceph.
struct Node {
    root: tempfile::TempDir,
}

impl Node {
    fn with(script: &str) -> Self {
        let node = Self::without_ceph();
        let bin = node.root.path().join("usr/bin");
        std::fs::create_dir_all(&bin).unwrap();
        let asked = node.asked_path();
        let asked = asked.display();
        let node_ls = printing(NODE_LS, "", 0);
        let script = format!(
            "#!/bin/sh\nshift 3\necho \"$*\" >>'{asked}'\ncase \"$*\" in *'node ls'*) {{\n{node_ls}\n}} ;; esac\n{script}\n"
        );
        std::fs::write(bin.join("python3"), script).unwrap();
        let mode = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(bin.join("python3"), mode).unwrap();
        node
    }

    fn without_ceph() -> Self {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("etc/ceph")).unwrap();
        std::fs::write(root.path().join(CONF), "[global]\n").unwrap();
        Self { root }
    }

    fn asked_path(&self) -> std::path::PathBuf {
        self.root.path().join("asked")
    }

    /// Returns the commands that Ceph got.
    fn asked(&self) -> Vec<Value> {
        let text = std::fs::read_to_string(self.asked_path()).unwrap_or_default();
        Vec::from_iter(text.lines().map(|line| serde_json::from_str(line).unwrap()))
    }

    fn answer(&self, what: DaemonKind, ids: &[&str], timeouts: Duration) -> Result<Value, String> {
        let ids: Vec<String> = ids.iter().map(|id| (*id).to_owned()).collect();
        let host = Host::live_below(self.root.path(), &Timeouts::new(timeouts));
        let answer = ok_to_stop(&host, what, &ids, false);
        answer
            .map(|answer| json!(answer))
            .map_err(|why| why.to_string())
    }
}

/// Returns a script that prints `out` and `err` and exits with `code`.
fn printing(out: &str, err: &str, code: u8) -> String {
    format!("cat <<'END'\n{out}END\ncat >&2 <<'END'\n{err}END\nexit {code}")
}

#[track_caller]
fn check(what: DaemonKind, script: &str, ok: &Value, part: &str) {
    let answer = Node::with(script).answer(what, &["3"], LONG).unwrap();
    assert_eq!(answer["ok"], *ok, "{answer}");
    assert!(answer.to_string().contains(part), "{answer}");
}

#[track_caller]
fn no_answer(script: &str) -> String {
    let answer = Node::with(script).answer(DaemonKind::Osd, &["3"], LONG);
    answer.unwrap_err()
}

#[track_caller]
fn check_no_answer(script: &str, part: &str) {
    let why = no_answer(script);
    assert!(why.contains(part), "{why}");
}

#[test]
fn ceph_ok_to_stop_result_is_forwarded() {
    use DaemonKind::{Mds, Osd};
    let no = "{\"ok_to_stop\":false,\"osds\":[3],\"num_ok_pgs\":21,\"num_not_ok_pgs\":2,\
              \"bad_become_inactive\":[\"1.2\",\"1.9\"],\"ok_become_degraded\":[\"1.0\"]}\n";
    let busy =
        "Error EBUSY: unsafe to stop osd(s) at this time (2 PGs are or would become offline)\n";
    check(Osd, &printing(YES, "", 0), &json!(true), "\"3\"");
    check(Osd, &printing(no, busy, 16), &json!(false), "1.9");
    check(
        Mds,
        &printing("", "should be safe to stop mds.3\n", 0),
        &json!(true),
        "\"3\"",
    );
    // Ceph does not know the state of all placement groups.
    let again = "Error EAGAIN: 5 pgs have unknown state; cannot draw any conclusions\n";
    check(Osd, &printing("", again, 11), &Value::Null, "unknown state");
}

#[test]
fn daemon_ids_in_the_answer_come_from_ceph_not_from_the_request() {
    let output = [
        (DaemonKind::Osd, printing(YES, "", 0), json!(["3"])),
        (
            DaemonKind::Mds,
            printing("", "should be safe to stop\n", 0),
            json!([]),
        ),
        (
            DaemonKind::Osd,
            printing("{\"ok_to_stop\":true}\n", "", 0),
            json!([]),
        ),
    ];
    for (what, script, ids) in output {
        let answer = Node::with(&script).answer(what, &["3"], LONG).unwrap();
        assert_eq!(answer["ids"], ids, "{answer}");
    }
}

#[test]
fn ceph_approval_with_failing_exit_code_is_an_error() {
    expect!["ceph says yes, but exits with an error"].assert_eq(&no_answer(&printing(YES, "", 1)));
}

#[test]
fn unusable_ceph_output_is_an_error() {
    check_no_answer(
        &printing("", "Error ENOENT: osd.3 does not exist\n", 2),
        "ENOENT",
    );
    check_no_answer(
        &printing(
            "",
            "[errno 110] RADOS timed out (error connecting to the cluster)\n",
            1,
        ),
        "timed out",
    );
    check_no_answer(&printing("yes\n", "", 0), "");
    check_no_answer(&printing("", "", 0), "");
    check_no_answer("head -c 64 /dev/urandom", "");
    check_no_answer(&printing("{\"ok_to_stop\":tru\n", "", 0), "");
    check_no_answer("kill -SEGV $$", "signal 11");
    // One byte over the output limit for tools.
    check_no_answer("head -c 33554433 /dev/zero | tr '\\0' 'x'", "32 MiB");
}

#[test]
fn ceph_probe_fails_on_a_node_without_ceph() {
    let answer = Node::without_ceph().answer(DaemonKind::Osd, &["3"], LONG);
    assert_eq!(answer, Err(ProbeRefusal::NoCeph.to_string()));
    let node = Node::with(&printing(YES, "", 0));
    std::fs::remove_file(node.root.path().join(CONF)).unwrap();
    let answer = node.answer(DaemonKind::Osd, &["3"], LONG);
    assert_eq!(answer, Err(ProbeRefusal::NoCeph.to_string()));
    assert_eq!(
        node.asked().len(),
        0,
        "it would wait for monitors that are not there"
    );
}

#[test]
fn hanging_ceph_times_out_and_is_not_retried() {
    let node = Node::with("sleep 600");
    let why = node.answer(DaemonKind::Mon, &["pve-01"], Duration::from_millis(300));
    let why = why.unwrap_err();
    assert!(
        ["ceph", "did not answer", "0.3 s"]
            .iter()
            .all(|part| why.contains(part)),
        "{why}"
    );
    assert_eq!(node.asked().len(), 1);
}

#[test]
fn monitor_is_looked_up_before_ok_to_stop() {
    let quorum = printing(QUORUM, "", 0);
    let yes = printing(
        "",
        "quorum should be preserved (pve-01,pve-03) after stopping [pve-02]\n",
        0,
    );
    let script = format!("case \"$*\" in *quorum_status*) {{\n{quorum}\n}} ;; esac\n{yes}");
    let node = Node::with(&script);
    let answer = node.answer(DaemonKind::Mon, &["pve-02"], LONG).unwrap();
    assert_eq!(answer["ok"], true, "{answer}");
    let asked = [
        json!({"prefix": "quorum_status", "format": "json"}),
        json!({"prefix": "mon ok-to-stop", "ids": ["pve-02"]}),
    ];
    assert_eq!(node.asked(), asked);
    let node = Node::with(&script);
    let why = node.answer(DaemonKind::Mon, &["pve-99"], LONG).unwrap_err();
    expect![[r#"Ceph's monitors know no daemon "pve-99""#]].assert_eq(&why);
    assert_eq!(node.asked().len(), 1, "nothing was asked about it");
}

#[test]
fn only_reported_daemons_skip_the_lookup() {
    let latest_facts = LatestFacts::default();
    let listed = |what, id: &str| are_daemons_listed(&latest_facts, &what, &[id.to_owned()]);
    assert!(!listed(DaemonKind::Osd, "4"));
    latest_facts.post(ReadFact {
        fact: Arc::new(Fact::Ceph(facts::report::reading::Reading::Known {
            value: ceph::parse(NODE_LS).unwrap(),
            at: jiff::Timestamp::UNIX_EPOCH,
            problems: Vec::new(),
        })),
        read_at_boottime_ms: 1,
    });
    assert!(listed(DaemonKind::Osd, "4"));
    assert!(!listed(DaemonKind::Osd, "5") && !listed(DaemonKind::Mds, "4"));
}

#[test]
fn unknown_osd_or_mds_is_rejected() {
    // The answer of ceph 16.2.15 for an OSD that does not exist.
    let yes = include_str!(
        "../../../crates/facts/fixtures/ceph/captured-pacific-16.2.15-osd-ok-to-stop-unknown.json"
    );
    for (what, id) in [(DaemonKind::Osd, "99"), (DaemonKind::Mds, "nobody")] {
        let node = Node::with(&printing(yes, "", 0));
        let why = node.answer(what, &[id], LONG).unwrap_err();
        let id = id.to_owned();
        assert_eq!(why, ProbeRefusal::NoSuchDaemon { id }.to_string());
        assert_eq!(
            node.asked(),
            [json!({"prefix": "node ls", "format": "json"})]
        );
    }
}

use std::sync::Arc;

use expect_test::expect;
use facts::corosync::Corosync;
use facts::corosync::conf::{ConfNode, CorosyncConf, CorosyncConfFiles, Totem};
use facts::report::reading::{ReadProblem, Reading};
use facts::report::{Fact, Family};
use health::cluster::ConnectionState;
use health::cluster::HeldFact;

use super::*;
use crate::access::identity::nodelist::Nodelist;
use crate::cluster::keeper::CollectorRole;
use crate::cluster::keeper::view::{ClusterView, NodeView};
use crate::cluster::rival::Claim;

const ALL: [&str; 3] = ["pve-01", "pve-02", "pve-03"];
const LEFT: [&str; 2] = ["pve-01", "pve-02"];

fn now() -> Now {
    Now {
        mono_ms: 1_000_000,
        unix_ms: 1_800_000_000_000,
    }
}

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn set(list: &[&str]) -> BTreeSet<NodeName> {
    list.iter().copied().map(name).collect()
}

fn aged(fact: Fact, age_ms: i64) -> HeldFact {
    HeldFact {
        fact: Arc::new(fact),
        read_at_ms: now().mono_ms.cast_signed() - age_ms,
    }
}

fn read<T>(value: T) -> Reading<T> {
    Reading::Known {
        value,
        at: Timestamp::UNIX_EPOCH,
        problems: Vec::new(),
    }
}

/// The report of one node.
#[derive(Clone)]
struct NodeReport {
    connection: ConnectionState,
    quorate: Option<bool>,
    quorate_age_ms: i64,
    conf_age_ms: i64,
    version: u64,
    list: Vec<&'static str>,
    problems: Vec<ReadProblem>,
}

fn node_report(version: u64, list: &[&'static str]) -> NodeReport {
    NodeReport {
        connection: ConnectionState::Connected,
        quorate: Some(true),
        quorate_age_ms: 1_000,
        conf_age_ms: 1_000,
        version,
        list: list.to_vec(),
        problems: Vec::new(),
    }
}

fn node(reported: &NodeReport) -> Arc<NodeView> {
    let corosync = Corosync {
        quorate: reported.quorate,
        ..Corosync::default()
    };
    let nodes = reported.list.iter().map(|name| ConfNode {
        name: Some((*name).to_owned()),
        ..ConfNode::default()
    });
    let conf = CorosyncConf {
        totem: Totem {
            config_version: Some(reported.version),
            ..Totem::default()
        },
        nodes: nodes.collect(),
        ..CorosyncConf::default()
    };
    let conf = Reading::Known {
        value: Box::new(CorosyncConfFiles {
            cluster: Some(conf),
            local: None,
            start: None,
            draft: None,
        }),
        at: Timestamp::UNIX_EPOCH,
        problems: reported.problems.clone(),
    };
    let facts = BTreeMap::from([
        (
            Family::Corosync,
            aged(Fact::Corosync(read(corosync)), reported.quorate_age_ms),
        ),
        (
            Family::CorosyncConf,
            aged(Fact::CorosyncConf(conf), reported.conf_age_ms),
        ),
    ]);
    Arc::new(NodeView {
        connection: reported.connection,
        heard_at_ms: None,
        agent_version: String::new(),
        skew_ms: None,
        boot_id: String::new(),
        booted_at_ms: 0,
        facts: Arc::new(facts),
        events_kept: 0,
        dropped: None,
    })
}

fn view(nodes: &[(&str, NodeReport)]) -> ClusterView {
    let nodes = nodes.iter();
    ClusterView {
        cluster: ClusterId::new("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c").unwrap(),
        name: "pve".to_owned(),
        own: CollectorRole {
            collector: String::new(),
            epoch: 1,
            member_epoch: None,
        },
        claim: Claim::Held,
        nodes: nodes
            .map(|(text, reported)| (name(text), node(reported)))
            .collect(),
        ledger_error: None,
        seen: Arc::default(),
        declared: Default::default(),
        found: Arc::default(),
        recovering: [].into(),
        unconfirmed: [].into(),
        problems: Arc::default(),
        maintenances: None,
        alerts: Arc::default(),
        alerts_kept: Arc::default(),
        are_alerts_kept: true,
        well_since_ms: None,
        steps_waiting: 0,
        revision: Default::default(),
        last_place: 0,
        too_large: Default::default(),
    }
}

/// Builds an agreed nodelist whose nodes are all enrolled.
fn known(names: &[&str]) -> Nodelist {
    Nodelist {
        names: set(names),
        others: BTreeSet::new(),
        voters: set(names),
    }
}

/// Counts the votes of pve-01 and pve-02, after pve-03 was removed and lost quorum.
fn after(first: NodeReport, second: NodeReport) -> NodelistVotes {
    let mut gone = node_report(3, &ALL);
    gone.quorate = Some(false);
    let nodes = [("pve-01", first), ("pve-02", second), ("pve-03", gone)];
    count(&view(&nodes), &known(&ALL), now())
}

#[track_caller]
fn too_few(first: NodeReport, second: NodeReport) -> MinorityNodelist {
    let counted = after(first, second);
    assert_eq!(counted.agreed, None);
    counted.too_few.unwrap()
}

/// Returns the result when only pve-01 reports that pve-03 has left.
fn one_vote() -> MinorityNodelist {
    too_few(node_report(4, &LEFT), node_report(3, &ALL))
}

#[test]
fn majority_determines_the_nodelist() {
    let counted = after(node_report(4, &LEFT), node_report(4, &LEFT));
    assert_eq!(counted.agreed, Some(set(&LEFT)));
    assert_eq!(counted.too_few, None);
    let counted = after(node_report(3, &ALL), node_report(3, &ALL));
    assert_eq!(counted.agreed, Some(set(&ALL)));
}

#[test]
fn inquorate_node_has_no_vote() {
    for quorate in [Some(false), None] {
        let mut minority = node_report(4, &LEFT);
        minority.quorate = quorate;
        assert_eq!(after(minority.clone(), minority), NodelistVotes::default());
    }
}

#[test]
fn stale_or_silent_node_has_no_vote() {
    let change: [fn(&mut NodeReport); 4] = [
        |reported| reported.quorate_age_ms = 60_001,
        |reported| reported.conf_age_ms = 600_001,
        |reported| reported.connection = ConnectionState::Silent,
        |reported| reported.connection = ConnectionState::NeverHeard,
    ];
    for change in change {
        let mut old = node_report(4, &LEFT);
        change(&mut old);
        assert_eq!(after(old.clone(), old.clone()), NodelistVotes::default());
        assert_eq!(too_few(node_report(4, &LEFT), old), one_vote());
    }
}

#[test]
fn disagreement_is_reported_and_changes_nothing() {
    let more = node_report(4, &["pve-01", "pve-02", "pve-03", "pve-04"]);
    let cases = [
        one_vote(),
        too_few(node_report(3, &ALL), node_report(4, &LEFT)),
        too_few(more, node_report(3, &ALL)),
        // The same list with another version is a different vote.
        too_few(node_report(4, &LEFT), node_report(5, &LEFT)),
    ];
    expect![[r#"
        the nodelist of pve-01 has no pve-03: only 1 of 3 enrolled nodes report this list, 2 needed. If pve-03 has left, run `quorate-collector remove node pve-03`; if not, check /etc/pve/corosync.conf and the agent there
        the nodelist of pve-02 has no pve-03: only 1 of 3 enrolled nodes report this list, 2 needed. If pve-03 has left, run `quorate-collector remove node pve-03`; if not, check /etc/pve/corosync.conf and the agent there
        the nodelist of pve-01 has pve-04, too: only 1 of 3 enrolled nodes report this list, 2 needed. Check the agents of the other nodes
        the nodelist of pve-02 has no pve-03: only 1 of 3 enrolled nodes report this list, 2 needed. If pve-03 has left, run `quorate-collector remove node pve-03`; if not, check /etc/pve/corosync.conf and the agent there"#]].assert_eq(&cases.map(|case| case.to_string()).join("\n"));
}

#[test]
fn malformed_config_has_no_vote() {
    let mut broken = node_report(4, &LEFT);
    broken.problems = vec![ReadProblem::whole("/etc/pve/corosync.conf", "cut off")];
    assert_eq!(
        after(broken.clone(), broken.clone()),
        NodelistVotes::default()
    );
    assert_eq!(too_few(node_report(4, &LEFT), broken), one_vote());
    let twice = node_report(4, &["pve-01", "pve-02", "pve-02"]);
    assert_eq!(after(twice.clone(), twice), NodelistVotes::default());
    let nobody = node_report(4, &[]);
    assert_eq!(after(nobody.clone(), nobody), NodelistVotes::default());
}

/// One node lies or has an outdated agent. The majority still determines the nodelist.
#[test]
fn one_liar_cannot_remove_or_retain_nodes() {
    const FOUR: [&str; 4] = ["pve-01", "pve-02", "pve-03", "pve-04"];
    const FIVE: [&str; 5] = ["pve-01", "pve-02", "pve-03", "pve-04", "pve-05"];
    const THREE: [&str; 3] = ["pve-02", "pve-03", "pve-04"];
    for version in [2, 3, 9, u64::MAX] {
        for list in [&["pve-01"][..], &LEFT[..], &["pve-01", "pve-77"]] {
            let nodes = |others: &NodeReport| {
                let mut all = vec![("pve-01", node_report(version, list))];
                all.extend(THREE.map(|name| (name, others.clone())));
                all
            };
            let stayed = count(&view(&nodes(&node_report(3, &FOUR))), &known(&FOUR), now());
            assert_eq!(stayed.agreed, Some(set(&FOUR)), "{version} {list:?}");
            let mut with_a_fifth = nodes(&node_report(4, &FOUR));
            let mut fifth = node_report(3, &["pve-05"]);
            fifth.connection = ConnectionState::Silent;
            with_a_fifth.push(("pve-05", fifth));
            let left = count(&view(&with_a_fifth), &known(&FIVE), now());
            assert_eq!(left.agreed, Some(set(&FOUR)), "{version} {list:?}");
        }
    }
}

#[test]
fn one_lying_node_among_silent_nodes_cannot_change_the_nodelist() {
    let mut silent = node_report(3, &ALL);
    silent.connection = ConnectionState::Silent;
    for others in [&["pve-02"][..], &["pve-02", "pve-03"]] {
        let mut nodes = vec![("pve-01", node_report(9, &["pve-01"]))];
        nodes.extend(others.iter().map(|name| (*name, silent.clone())));
        let names: Vec<&str> = nodes.iter().map(|(name, _)| *name).collect();
        let counted = count(&view(&nodes), &known(&names), now());
        assert_eq!(counted.agreed, None);
        let message = counted.too_few.as_ref().unwrap().to_string();
        assert!(
            message.contains("quorate-collector remove node pve-02"),
            "{message}"
        );
    }
}

/// Newly enrolled names have no vote until the existing voters agree on them.
#[test]
fn unlisted_names_have_no_vote() {
    let made_up = ["pve-01", "pve-81", "pve-82", "pve-83", "pve-84"];
    let mut nodes = made_up
        .map(|name| (name, node_report(9, &made_up)))
        .to_vec();
    nodes.extend(["pve-02", "pve-03"].map(|name| (name, node_report(3, &ALL))));
    let counted = count(&view(&nodes), &known(&ALL), now());
    assert_eq!(counted.agreed, Some(set(&ALL)));
}

#[test]
fn node_missing_from_its_own_nodelist_has_no_vote() {
    let others = node_report(4, &["pve-07", "pve-08"]);
    assert_eq!(after(others.clone(), others), NodelistVotes::default());
}

#[test]
fn result_takes_effect_after_a_minute_without_change() {
    let at = |seconds: u64| Now {
        mono_ms: seconds * 1_000,
        ..now()
    };
    let one = Some(set(&["pve-03"]));
    let two = Some(set(&["pve-02", "pve-03"]));
    let mut settling = StableValue::default();
    assert_eq!(settling.value_if_stable(one.clone(), at(0)), None);
    assert_eq!(settling.value_if_stable(one.clone(), at(59)), None);
    // No result or a different one restarts the wait.
    assert_eq!(settling.value_if_stable(None, at(60)), None);
    assert_eq!(settling.value_if_stable(one, at(70)), None);
    assert_eq!(settling.value_if_stable(two.clone(), at(130)), None);
    assert_eq!(settling.value_if_stable(two.clone(), at(189)), None);
    assert_eq!(settling.value_if_stable(two.clone(), at(190)), two);
}

#[test]
fn missing_majority_is_logged_once() {
    let at = |seconds: u64| Now {
        mono_ms: seconds * 1_000,
        ..now()
    };
    let reported = |text: &str| {
        let nodes = [("pve-01", node_report(4, &["pve-01"]))];
        count(&view(&nodes), &known(&["pve-01", "pve-02", text]), now()).too_few
    };
    let mut looked = ClusterAgreement::default();
    let logged: Vec<u64> = (0..200)
        .map(|look| look * 10)
        .filter(|seconds| {
            looked
                .due_warning(reported("pve-03"), at(*seconds))
                .is_some()
        })
        .collect();
    assert_eq!(logged, [60]);
    // A result that changes every minute does not flood the log.
    let logged = (200..1_000).filter(|look| {
        let what = format!("pve-{}", look / 8);
        looked.due_warning(reported(&what), at(look * 10)).is_some()
    });
    assert!(logged.count() <= 14, "once in ten minutes");
}

mod end_to_end;

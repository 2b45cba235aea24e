//! Tests the local check, which uses only the node's own report.

use super::*;
use crate::scene::Thresholds;
use expect_test::expect;
use facts::report::read_error::ReadError;
use facts::report::{Family, NodeReport};
use health::cluster::{Cluster, Now};
use health::topology::Site;

const NODE: &str = "pve-03";

/// Returns the node's own report, timestamped one second ago.
fn word(fixture: &ClusterFixture) -> NodeReport {
    let mut report = NodeReport::never_heard();
    let at = Timestamp::from_millisecond(fixture.now.unix_ms - 1_000).unwrap();
    for (family, held) in fixture.cluster.nodes[&name(NODE)].seen.facts.iter() {
        let fact = match held.fact.to_json() {
            Reading::Known {
                value, problems, ..
            } => family.known(&value.to_string(), at, problems).unwrap(),
            _ => (*held.fact).clone(),
        };
        report.replace(fact);
    }
    report
}

fn judged_alone(report: &NodeReport, now: Now) -> Verdict {
    let cluster = Cluster::of_one(&name(NODE), report, now);
    let (thresholds, site) = (Thresholds::default(), Site::default());
    let scene = Scene::new(&cluster, now, &thresholds, &site);
    let verdict = check_local(&scene, &rule::findings(&scene), &name(NODE), Action::Reboot);
    promises::assert_consistent(&verdict);
    verdict
}

fn alone(fixture: &ClusterFixture) -> Verdict {
    judged_alone(&word(fixture), fixture.now)
}

#[test]
fn local_verdict_for_a_healthy_node_is_warn_not_go() {
    let verdict = alone(&ordinary(8));
    expect(&verdict, Answer::Warn, ReasonKind::OwnWordAlone);
    expect!["WARN - risky to reboot pve-03: somebody could be working on another node: only pve-03 itself was asked"].assert_eq(&verdict.sentence());
}

#[test]
fn local_verdict_does_not_vouch_for_other_nodes_paths() {
    let verdict = alone(&ordinary(8));
    assert_eq!(verdict.promises[1].answer, None);
    expect![[r#"
        Quorum Go: 7 of 8 votes remain, 5 needed
        Network NotChecked: the paths of some nodes are not known
        Guests Go: 1 stops and will not start again by itself: VM 100
        Return Go: unchanged since its boot on 16 Dec
          Warn None: somebody could be working on another node: only pve-03 itself was asked
          Go Some(Guests): 1 stops and will not start again by itself: VM 100
        not checked: the guests and storages of pve-01, pve-02, pve-04..08, which are not all known"#]].assert_eq(&promises::lines(&verdict));
}

#[test]
fn report_round_trips_through_json() {
    let report = word(&ordinary(8));
    let json = serde_json::to_string(&report).unwrap();
    assert_eq!(serde_json::from_str::<NodeReport>(&json).unwrap(), report);
}

#[test]
fn missing_member_or_votes_give_a_verdict_worse_than_warn() {
    let mut fixture = ordinary(8);
    fixture.leave(8);
    expect(&alone(&fixture), Answer::NoGo, ReasonKind::NodeDown);
    for id in 5..8 {
        fixture.leave(id);
    }
    let verdict = alone(&fixture);
    assert_ne!(verdict.answer, Answer::Warn, "{}", verdict.sentence());
}

#[test]
fn incomplete_own_report_gives_unknown_verdict() {
    let fixture = ordinary(8);
    let whole = word(&fixture);
    for family in [
        Family::Corosync,
        Family::CorosyncConf,
        Family::Power,
        Family::Boot,
        Family::Interfaces,
        Family::Links,
        Family::Tasks,
        Family::Guests,
        Family::Ha,
        Family::Ceph,
    ] {
        for spoiled in [family.failed(ReadError::other("no")), family.never_heard()] {
            let mut report = whole.clone();
            report.replace(spoiled);
            let verdict = judged_alone(&report, fixture.now);
            let is_as_bad = matches!(verdict.answer, Answer::Unknown | Answer::NoGo);
            assert!(is_as_bad, "{family:?}: {}", verdict.sentence());
        }
    }
}

#[test]
fn stale_or_future_report_gives_unknown_verdict() {
    let fixture = ordinary(8);
    let report = word(&fixture);
    for by_ms in [-60_000, 24 * 3_600_000] {
        let mut now = fixture.now;
        now.unix_ms += by_ms;
        let verdict = judged_alone(&report, now);
        assert_eq!(verdict.answer, Answer::Unknown, "{}", verdict.sentence());
    }
}

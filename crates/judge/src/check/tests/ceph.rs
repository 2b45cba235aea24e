//! Tests checks with Ceph: monitors on the first three nodes, two OSDs on each, and MDS and
//! managers on the first two.

use std::collections::{BTreeMap, BTreeSet};

use expect_test::{Expect, expect};

use super::*;
use crate::scene::Thresholds;
use crate::testing::ceph::of_nodes;
use facts::proxmox::ceph::{
    CephHealth, CephNetworks, Daemon, DaemonKind, HealthCheck, HealthStatus, HealthSummary,
    OkToStop,
};
use facts::report::Family;
use health::cluster::{Cluster, limit_ms};
use health::topology::Site;

fn with_ceph() -> ClusterFixture {
    let mut fixture = ordinary(5);
    fixture.edit_all(|_, report| report.ceph = known(of_nodes(5)));
    fixture
}

fn ids(ids: &[&str]) -> BTreeSet<String> {
    ids.iter().map(|id| (*id).to_owned()).collect()
}

/// Adds an answer to a question that was put to pve-05 a second ago. pve-04 confirms a yes or a no.
fn answer(
    fixture: &mut ClusterFixture,
    what: CephDaemons,
    of: &[&str],
    reply: Result<OkToStop, String>,
) {
    let answer = CephAnswer {
        question: CephQuestion { what, ids: ids(of) },
        node: name("pve-05"),
        asked_at_ms: fixture.now.mono_ms - 1_000,
        said: reply,
    };
    let is_clear = answer.said.as_ref().is_ok_and(|reply| reply.ok.is_some());
    let second = CephAnswer {
        node: name("pve-04"),
        ..answer.clone()
    };
    fixture.ceph_answers.push(answer);
    fixture.ceph_answers.extend(is_clear.then_some(second));
}

fn ceph_reply(what: CephDaemons, of: &[&str], ok: Option<bool>, text: &str) -> OkToStop {
    OkToStop {
        what: what.kind(),
        ids: ids(of).into_iter().collect(),
        ok,
        text: text.to_owned(),
        inactive_pgs: Vec::new(),
    }
}

fn yes(fixture: &mut ClusterFixture, what: CephDaemons, of: &[&str]) {
    answer(fixture, what, of, Ok(ceph_reply(what, of, Some(true), "")));
}

fn sentences(verdict: &Verdict, kind: ReasonKind) -> Vec<String> {
    let of_kind = verdict.reasons.iter().filter(|reason| reason.kind == kind);
    of_kind.map(|reason| reason.news.to_string()).collect()
}

fn asked(
    fixture: &ClusterFixture,
    nodes: &[&str],
    action: Action,
) -> Option<(Vec<String>, Vec<String>)> {
    let asking = ceph_questions(&fixture.scene(), &request(nodes, action))?;
    let questions = asking.questions.iter().map(ToString::to_string);
    let of = asking.of.iter().map(ToString::to_string);
    Some((questions.collect(), of.collect()))
}

#[test]
fn questions_cover_all_daemons_of_the_targets() {
    let fixture = with_ceph();
    let strings = |all: &[&str]| all.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>();
    let (questions, of) = asked(&fixture, &["pve-02"], Action::Reboot).unwrap();
    assert_eq!(questions, ["monitor pve-02", "OSDs 2 and 3", "MDS pve-02"]);
    assert_eq!(
        of,
        strings(&["pve-01", "pve-02", "pve-03", "pve-04", "pve-05"])
    );
    let (questions, _) = asked(&fixture, &["pve-01", "pve-02"], Action::Network).unwrap();
    assert_eq!(
        questions,
        [
            "monitors pve-01 and pve-02",
            "OSDs 0, 1, 2 and 3",
            "MDS pve-01 and pve-02"
        ]
    );

    let (questions, _) = asked(&fixture, &["pve-05"], Action::Shutdown).unwrap();
    assert_eq!(questions, ["OSDs 8 and 9"]);
    assert_eq!(asked(&ordinary(5), &["pve-05"], Action::Reboot), None);
}

#[test]
fn go_requires_ceph_to_approve_every_daemon_kind() {
    let mut fixture = with_ceph();
    let not_asked = reboot(&fixture, "pve-03");
    expect(&not_asked, Answer::Unknown, ReasonKind::CephNotAsked);
    expect!["UNKNOWN - cannot tell if it is safe to reboot pve-03: Ceph has not agreed to stop monitor pve-03: it was not asked yet"].assert_eq(&not_asked.sentence());
    yes(&mut fixture, CephDaemons::Osd, &["4", "5"]);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Unknown,
        ReasonKind::CephOk,
    );
    yes(&mut fixture, CephDaemons::Mon, &["pve-03"]);
    let verdict = reboot(&fixture, "pve-03");
    expect(&verdict, Answer::Go, ReasonKind::CephOk);
    expect![[r#"
        Ceph keeps its own quorum without monitor pve-03
        Ceph I/O goes on without OSDs 4 and 5"#]]
    .assert_eq(&sentences(&verdict, ReasonKind::CephOk).join("\n"));
    expect!["Network Go: no other node depends on pve-03; Ceph can spare 1 monitor and 2 OSDs"]
        .assert_eq(&verdict.promises[1].to_string());
    // A yes for each node alone is not a yes for both together.
    yes(&mut fixture, CephDaemons::Osd, &["6", "7"]);
    let both = judged(&fixture, &["pve-03", "pve-04"], Action::Reboot);
    assert_eq!(
        sentences(&both, ReasonKind::CephNotAsked).len(),
        1,
        "{both:?}"
    );
}

#[test]
fn ceph_refusal_gives_no_go_with_its_explanation() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Mon, &["pve-03"]);
    let (osds, text) = (
        ["4", "5"],
        "Error EBUSY: unsafe to stop osd(s) at this time",
    );
    let mut no = ceph_reply(CephDaemons::Osd, &osds, Some(false), text);
    no.inactive_pgs = (0..7).map(|nth| format!("1.{nth}")).collect();
    answer(&mut fixture, CephDaemons::Osd, &osds, Ok(no.clone()));
    let verdict = reboot(&fixture, "pve-03");
    expect(&verdict, Answer::NoGo, ReasonKind::CephNotOk);
    expect!["Ceph would block its clients: Ceph refuses to stop OSDs 4 and 5: Error EBUSY: unsafe to stop osd(s) at this time"].assert_eq(&sentences(&verdict, ReasonKind::CephNotOk).join("\n"));
    let blocker = verdict.reasons_for(Answer::NoGo).next().unwrap();
    assert!(!blocker.news.step_line().is_empty());
    assert_eq!(blocker.evidence[0].age_ms, 1_000);
    // Ceph's refusal counts even if it names no daemons.
    no.ids.clear();
    fixture.ceph_answers.truncate(2);
    answer(&mut fixture, CephDaemons::Osd, &osds, Ok(no));
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::CephNotOk,
    );
}

#[track_caller]
fn check_no_answer(reply: Result<OkToStop, String>, age_ms: u64, snapshot: &Expect) {
    let mut fixture = with_ceph();
    answer(&mut fixture, CephDaemons::Osd, &["8", "9"], reply);
    fixture.ceph_answers.truncate(1);
    fixture.ceph_answers[0].asked_at_ms = fixture.now.mono_ms - age_ms;
    let verdict = reboot(&fixture, "pve-05");
    expect(&verdict, Answer::Unknown, ReasonKind::CephNoAnswer);
    let actual = sentences(&verdict, ReasonKind::CephNoAnswer);
    snapshot.assert_eq(&format!("{}\n", actual[0]));
}

#[test]
fn stale_mismatched_or_unclear_answer_gives_unknown_verdict() {
    let osds = ["8", "9"];
    let yes = || ceph_reply(CephDaemons::Osd, &osds, Some(true), "");
    check_no_answer(
        Ok(yes()),
        OLDEST_ANSWER_MS + 1,
        &expect![[r#"
            Ceph has not agreed to stop OSDs 8 and 9: the answer from pve-05 is older than 20 s
        "#]],
    );
    check_no_answer(
        Err("pve-01 did not answer within 4 s".to_owned()),
        0,
        &expect![[r#"
            Ceph has not agreed to stop OSDs 8 and 9: pve-01 did not answer within 4 s
        "#]],
    );
    let mut of_others = yes();
    of_others.ids = vec!["8".to_owned()];
    check_no_answer(
        Ok(of_others),
        0,
        &expect![[r#"
            Ceph has not agreed to stop OSDs 8 and 9: the answer from pve-05 is about other daemons
        "#]],
    );
    let mut of_others = yes();
    of_others.what = DaemonKind::Mon;
    check_no_answer(
        Ok(of_others),
        0,
        &expect![[r#"
            Ceph has not agreed to stop OSDs 8 and 9: the answer from pve-05 is about other daemons
        "#]],
    );
    let mut of_nobody = yes();
    of_nobody.ids.clear();
    check_no_answer(
        Ok(of_nobody),
        0,
        &expect![[r#"
            Ceph has not agreed to stop OSDs 8 and 9: the answer from pve-05 names no daemon
        "#]],
    );
    let text = "Error EAGAIN: 5 pgs have unknown state; cannot draw any conclusions";
    let unclear = ceph_reply(CephDaemons::Osd, &osds, None, text);
    check_no_answer(
        Ok(unclear),
        0,
        &expect![[r#"
            Ceph has not agreed to stop OSDs 8 and 9: asked on pve-05, Ceph cannot say: Error EAGAIN: 5 pgs have unknown state; cannot draw any conclusions
        "#]],
    );
}

#[test]
fn node_without_daemons_is_go_only_with_a_complete_daemon_list() {
    let without = |fixture: &mut ClusterFixture, node: &str| {
        fixture.edit_all(|_, report| {
            let ceph = value(&mut report.ceph);
            let daemons = ceph.daemons.as_mut().unwrap();
            daemons.retain(|daemon| daemon.host != node);
            ceph.osdmap.as_mut().unwrap().num_osds = Some(8);
        });
    };
    let mut fixture = with_ceph();
    without(&mut fixture, "pve-04");
    let verdict = reboot(&fixture, "pve-04");
    assert_eq!(verdict.answer, Answer::Go, "{}", verdict.sentence());
    // An OSD with an unknown host could be on any node.
    fixture.edit_all(|_, report| {
        value(&mut report.ceph).osdmap.as_mut().unwrap().num_osds = Some(9);
    });
    let verdict = reboot(&fixture, "pve-04");
    expect(&verdict, Answer::Unknown, ReasonKind::CephNotAsked);
    let actual = sentences(&verdict, ReasonKind::CephNotAsked);
    expect!["Ceph's daemons are unknown: the monitors know the nodes of only 8 of 9 OSDs"]
        .assert_eq(&actual[0]);
    // A monitor with an unknown host could also be on any node.
    let mut fixture = with_ceph();
    fixture.edit_all(|_, report| {
        let daemons = value(&mut report.ceph).daemons.as_mut().unwrap();
        daemons.retain(|daemon| daemon.id != "pve-01");
    });
    let actual = sentences(&reboot(&fixture, "pve-05"), ReasonKind::CephNotAsked);
    expect!["Ceph's daemons are unknown: the node of monitor pve-01 is unknown"]
        .assert_eq(&actual[0]);
}

#[test]
fn verdict_is_unknown_if_a_node_with_daemons_reports_no_ceph() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
    assert_eq!(reboot(&fixture, "pve-05").answer, Answer::Go);
    let limit = limit_ms(Family::Ceph).cast_signed();
    let node = fixture.cluster.nodes.get_mut(&name("pve-05")).unwrap();
    let seen = &mut std::sync::Arc::make_mut(node).seen;
    std::sync::Arc::make_mut(&mut seen.facts)
        .get_mut(&Family::Ceph)
        .unwrap()
        .read_at_ms -= limit + 1;
    // The other nodes list its daemons and ask Ceph, so its own report is not needed.
    assert_eq!(reboot(&fixture, "pve-05").answer, Answer::Go);
    fixture.ceph_answers.clear();
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Unknown,
        ReasonKind::CephNotAsked,
    );
    // The node reports no Ceph, as it does without `/etc/pve`, but the monitors list its daemons.
    fixture.edit("pve-05", |report| report.ceph = Reading::Absent);
    fixture.ceph_answers.clear();
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Unknown,
        ReasonKind::CephNotAsked,
    );
    let mut fixture = with_ceph();
    fixture.leave(5);
    fixture.connection("pve-05", ConnectionState::Silent);
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Unknown,
        ReasonKind::CephNotAsked,
    );
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
    // Ceph's answer counts, but the silent node itself stays unknown.
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Unknown,
        ReasonKind::CephOk,
    );
}

#[test]
fn yes_needs_a_second_witness_where_one_exists() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
    fixture.ceph_answers[1].said = Err("the Ceph query via pve-04 timed out".to_owned());
    let verdict = reboot(&fixture, "pve-05");
    expect(&verdict, Answer::Unknown, ReasonKind::CephNoAnswer);
    expect!["Ceph has not agreed to stop OSDs 8 and 9: only pve-05 answered: the Ceph query via pve-04 timed out"].assert_eq(&verdict.summary);
    let unreachable = Reading::Failed(facts::report::read_error::ReadError::timeout("no monitor"));
    for (others, answer) in [(unreachable, Answer::Warn), (Reading::Absent, Answer::Go)] {
        for node in ["pve-01", "pve-02", "pve-03", "pve-04"] {
            fixture.edit(node, |report| report.ceph = others.clone());
        }
        expect(&reboot(&fixture, "pve-05"), answer, ReasonKind::CephOk);
    }
}

#[test]
fn single_no_names_its_node_until_it_is_revoked() {
    let (mut fixture, osds) = (with_ceph(), ["8", "9"]);
    yes(&mut fixture, CephDaemons::Osd, &osds);
    fixture.ceph_answers.push(CephAnswer {
        node: name("pve-01"),
        said: Ok(ceph_reply(CephDaemons::Osd, &osds, Some(false), "busy")),
        ..fixture.ceph_answers[0].clone()
    });
    let verdict = reboot(&fixture, "pve-05");
    expect(&verdict, Answer::NoGo, ReasonKind::CephNotOk);
    expect!["Ceph would block its clients: Ceph refuses to stop OSDs 8 and 9: busy"]
        .assert_eq(&verdict.summary);
    let last_step = verdict.reasons[0].news.step_line();
    assert!(last_step.contains("contradict pve-01"));
    fixture.connection("pve-01", ConnectionState::Revoked);
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Warn,
        ReasonKind::CephOk,
    );
}

#[test]
fn bad_health_counts_until_two_newer_readings_deny_it() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
    complains(&mut fixture, "OSD_DOWN", &HealthStatus::Warn, "1 osds down");
    for (node, answer) in [("pve-01", Answer::Warn), ("pve-02", Answer::Go)] {
        fixture.now.mono_ms += 1_000;
        fixture.edit(node, |report| report.ceph = known(of_nodes(5)));
        assert_eq!(reboot(&fixture, "pve-05").answer, answer, "{node}");
    }
}

#[test]
fn too_many_osds_on_a_node_give_unknown_verdict() {
    let mut fixture = with_ceph();
    fixture.edit_all(|_, report| {
        let ceph = value(&mut report.ceph);
        let more = (10..80).map(|id: u32| Daemon {
            kind: DaemonKind::Osd,
            id: id.to_string(),
            host: "pve-05.example.com".to_owned(),
        });
        ceph.daemons.as_mut().unwrap().extend(more);
        ceph.osdmap.as_mut().unwrap().num_osds = Some(80);
    });
    let actual = sentences(&reboot(&fixture, "pve-05"), ReasonKind::CephNotAsked);
    expect!["Ceph has not agreed to stop OSDs 8, 9, 10, 11, 12, 13, 14, 15 and 64 more: one check asks about 64 daemons at most"].assert_eq(&actual[0]);
}

fn complains(fixture: &mut ClusterFixture, name: &str, severity: &HealthStatus, summary: &str) {
    fixture.edit_all(|_, report| {
        let health = value(&mut report.ceph).health.as_mut().unwrap();
        health.status = Some(severity.clone());
        let check = HealthCheck {
            severity: severity.clone(),
            summary: HealthSummary {
                count: None,
                message: summary.to_owned(),
            },
            muted: false,
        };
        health.checks = BTreeMap::from([(name.to_owned(), check)]);
    });
}

#[test]
fn only_unusual_ceph_health_is_a_warning() {
    let check = |name: &str, severity: HealthStatus, summary: &str, answer| {
        let mut fixture = with_ceph();
        yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
        complains(&mut fixture, name, &severity, summary);
        let verdict = reboot(&fixture, "pve-05");
        expect(&verdict, answer, ReasonKind::CephHealth);
        let actual = sentences(&verdict, ReasonKind::CephHealth);
        assert!(actual[0].contains(summary), "{actual:?}");
    };
    use HealthStatus::{Err, Warn};
    check("OSD_DOWN", Warn, "1 osds down", Answer::Warn);
    check(
        "PG_DEGRADED",
        Warn,
        "Degraded data redundancy",
        Answer::Warn,
    );
    check("SOMETHING_NEW", Warn, "nobody knows it", Answer::Warn);
    check(
        "RECENT_CRASH",
        Warn,
        "1 daemons have recently crashed",
        Answer::Go,
    );
    check(
        "RECENT_CRASH",
        Err,
        "1 daemons have recently crashed",
        Answer::Warn,
    );
    check("OSDMAP_FLAGS", Warn, "noout flag(s) set", Answer::Go);
    check(
        "OSDMAP_FLAGS",
        Warn,
        "noout,norebalance flag(s) set",
        Answer::Go,
    );
    check(
        "OSDMAP_FLAGS",
        Warn,
        "noout,norecover flag(s) set",
        Answer::Warn,
    );
    check(
        "OSDMAP_FLAGS",
        Warn,
        "pauserd,pausewr flag(s) set",
        Answer::Warn,
    );
    // Unknown health is a warning too.
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
    fixture.edit_all(|_, report| value(&mut report.ceph).health = None);
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Warn,
        ReasonKind::CephHealth,
    );
    fixture.edit_all(|_, report| {
        value(&mut report.ceph).health = Some(CephHealth {
            status: Some(Warn),
            ..CephHealth::default()
        });
    });
    expect(
        &reboot(&fixture, "pve-05"),
        Answer::Warn,
        ReasonKind::CephHealth,
    );
}

#[test]
fn warnings_that_proxmox_ignores_allow_a_reboot() {
    for check in [
        "BLUESTORE_DISK_SIZE_MISMATCH",
        "BLUESTORE_SLOW_OP_ALERT",
        "LARGE_OMAP_OBJECTS",
        "MON_CLOCK_SKEW",
    ] {
        let mut fixture = with_ceph();
        yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
        complains(&mut fixture, check, &HealthStatus::Warn, "a warning");
        assert_eq!(reboot(&fixture, "pve-05").answer, Answer::Go, "{check}");
    }
}

#[test]
fn acceptance_covers_one_check_while_it_is_a_warning() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);
    complains(
        &mut fixture,
        "POOL_NO_REDUNDANCY",
        &HealthStatus::Warn,
        "1 pool",
    );
    expect_test::expect!["info POOL_NO_REDUNDANCY: Ceph warns of POOL_NO_REDUNDANCY: 1 pool"]
        .assert_eq(&fixture.sentences(rule::names::CEPH_WARNING));
    let warning = reboot(&fixture, "pve-05");
    super::accepting::accept(&mut fixture, &warning, ReasonKind::CephHealth);

    for (check, severity, answer) in [
        ("POOL_NO_REDUNDANCY", HealthStatus::Warn, Answer::Go),
        ("POOL_NO_REDUNDANCY", HealthStatus::Err, Answer::Warn),
        ("SOMETHING_NEW", HealthStatus::Warn, Answer::Warn),
    ] {
        complains(&mut fixture, check, &severity, "1 pool");
        expect(&reboot(&fixture, "pve-05"), answer, ReasonKind::CephHealth);
    }
}

#[test]
fn checks_that_proxmox_ignores_do_not_hold_up_a_reboot() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);

    for (check, severity, summary, answer) in [
        (
            "AUTH_INSECURE_SERVICE_TICKETS",
            HealthStatus::Err,
            "",
            Answer::Go,
        ),
        (
            "AUTH_INSECURE_KEYS_ALLOWED",
            HealthStatus::Warn,
            "",
            Answer::Go,
        ),
        (
            "OSDMAP_FLAGS",
            HealthStatus::Warn,
            "nosnaptrim flag(s) set",
            Answer::Go,
        ),
        ("AUTH_BAD_CAPS", HealthStatus::Err, "", Answer::Warn),
    ] {
        complains(&mut fixture, check, &severity, summary);
        assert_eq!(reboot(&fixture, "pve-05").answer, answer, "{check}");
    }
}

#[test]
fn mute_does_not_hide_flags_that_freeze_the_osds() {
    let mut fixture = with_ceph();
    yes(&mut fixture, CephDaemons::Osd, &["8", "9"]);

    for (flags, answer) in [
        ("noout,noup", Answer::Warn),
        ("nodown", Answer::Warn),
        ("nobackfill", Answer::Go),
    ] {
        let summary = format!("{flags} flag(s) set");
        complains(&mut fixture, "OSDMAP_FLAGS", &HealthStatus::Warn, &summary);
        fixture.edit_all(|_, report| {
            let health = value(&mut report.ceph).health.as_mut().unwrap();
            health.checks.get_mut("OSDMAP_FLAGS").unwrap().muted = true;
        });
        assert_eq!(reboot(&fixture, "pve-05").answer, answer, "{flags}");
    }
}

#[test]
fn stopping_a_manager_warns_only_if_it_is_the_last() {
    let mut fixture = with_ceph();
    for (what, of) in [
        (CephDaemons::Mon, ["pve-01"].as_slice()),
        (CephDaemons::Osd, &["0", "1"]),
        (CephDaemons::Mds, &["pve-01"]),
    ] {
        yes(&mut fixture, what, of);
    }
    assert_eq!(reboot(&fixture, "pve-01").answer, Answer::Go);
    fixture.edit_all(|_, report| {
        let daemons = value(&mut report.ceph).daemons.as_mut().unwrap();
        daemons.retain(|daemon| daemon.kind != DaemonKind::Mgr || daemon.host != "pve-02");
    });
    expect(
        &reboot(&fixture, "pve-01"),
        Answer::Warn,
        ReasonKind::CephManager,
    );
}

/// 10.0.0.0/24 is on a bond over both switches, 10.1.0.0/24 on one card at sw-b.
#[test]
fn switch_can_go_down_if_ceph_networks_survive() {
    let (bond, card) = ("10.0.0.0/24", "10.1.0.0/24");
    let on_networks = |networks: Option<(&str, &str)>| {
        let mut fixture = with_ceph();
        let networks = networks.map(|(public, cluster)| CephNetworks {
            public: vec![public.parse().unwrap()],
            cluster: vec![cluster.parse().unwrap()],
        });
        fixture.edit_all(|_, report| value(&mut report.ceph).networks = networks.clone());
        fixture
    };
    let judged = |networks, thing: Element| without_these(&on_networks(networks), &[thing]);
    let switch = |name: &str| Element::Switch(name.to_owned());
    let on_bond = |thing| judged(Some((bond, bond)), thing);
    expect(
        &on_bond(switch("sw-a")),
        Answer::Go,
        ReasonKind::NetworkKept,
    );
    expect(
        &on_bond(Element::Network(1)),
        Answer::Go,
        ReasonKind::NetworkKept,
    );
    expect(
        &on_bond(switch("sw-b")),
        Answer::Go,
        ReasonKind::NetworkKept,
    );
    // Corosync's second link uses sw-b. Without its token timeout, the LACP failover may be too slow.
    let mut unknown_token = on_networks(Some((bond, bond)));
    unknown_token.edit_all(|_, report| report.cmap = Reading::NeverHeard);
    expect(
        &without_these(&unknown_token, &[switch("sw-b")]),
        Answer::Warn,
        ReasonKind::NetworkKept,
    );
    let on_card = |thing| judged(Some((bond, card)), thing);
    expect(
        &on_card(switch("sw-a")),
        Answer::Go,
        ReasonKind::NetworkKept,
    );
    expect(
        &on_card(Element::Network(1)),
        Answer::NoGo,
        ReasonKind::NetworkLost,
    );
    let lost = on_card(switch("sw-b"));
    expect(&lost, Answer::NoGo, ReasonKind::NetworkLost);
    expect!["pve-01..05 would lose Ceph's cluster network: Ceph's cluster network has no path without switch sw-b"]
        .assert_eq(&sentences(&lost, ReasonKind::NetworkLost).join("\n"));
    // Without sw-a no node loses any network, so it does not matter which ones Ceph uses.
    expect(
        &judged(None, switch("sw-a")),
        Answer::Go,
        ReasonKind::NetworkKept,
    );
    expect(
        &judged(None, switch("sw-b")),
        Answer::Unknown,
        ReasonKind::NetworkUnknown,
    );
}

#[test]
fn osds_use_the_public_network_if_no_cluster_network_is_set() {
    let mut fixture = with_ceph();
    fixture.edit_all(|_, report| {
        value(&mut report.ceph).networks = Some(CephNetworks {
            public: vec!["10.0.0.0/24".parse().unwrap()],
            cluster: Vec::new(),
        });
    });
    let verdict = without_these(&fixture, &[Element::Network(1)]);
    expect(&verdict, Answer::Go, ReasonKind::NetworkKept);
}

#[test]
fn one_node_cannot_name_ceph_networks_alone() {
    let mut fixture = with_ceph();
    let bond: Vec<ipnet::IpNet> = vec!["10.0.0.0/24".parse().unwrap()];
    fixture.edit_all(|_, report| value(&mut report.ceph).networks = None);
    fixture.edit("pve-01", |report| {
        value(&mut report.ceph).networks = Some(CephNetworks {
            public: bond.clone(),
            cluster: bond.clone(),
        });
    });
    let verdict = without_these(&fixture, &[Element::Switch("sw-b".to_owned())]);
    expect(&verdict, Answer::Unknown, ReasonKind::NetworkUnknown);
}

#[test]
fn local_check_with_ceph_is_unknown() {
    let fixture = with_ceph();
    let seen = &fixture.cluster.nodes[&name("pve-05")].seen;
    let mut alone = Cluster::default();
    alone.apply(&name("pve-05"), seen.clone(), fixture.now);
    let (thresholds, site) = (Thresholds::default(), Site::default());
    let scene = Scene::new(&alone, fixture.now, &thresholds, &site);
    let verdict = check_local(&scene, &[], &name("pve-05"), Action::Reboot);
    expect(&verdict, Answer::Unknown, ReasonKind::CephNotAsked);
}

//! Tests that problems accepted by an operator become notes in the verdict. The tests of mutes cover
//! how long an acceptance lasts.

use expect_test::expect;

use super::*;
use crate::advice::COLLECTOR_INSIDE;
use crate::rule::names::{NO_BACKUP_SEEN, NODE_LEFT};

/// Accepts the problem whose number the verdict gives for this kind of reason.
#[track_caller]
pub(super) fn accept(
    fixture: &mut ClusterFixture,
    verdict: &Verdict,
    kind: ReasonKind,
) -> rule::RuleId {
    let reason = verdict
        .reasons
        .iter()
        .find(|reason| reason.kind == kind)
        .unwrap();
    let number = reason.problem.unwrap();
    assert!(reason.can_accept, "{verdict:#?}");

    let mut all = fixture.problems().into_iter();
    let found = all.find(|found| found.problem == Some(number)).unwrap();
    fixture.accepted.push((found.rule, found.subject));
    found.rule
}

fn with_accepted_outage() -> ClusterFixture {
    let mut fixture = ordinary(8);
    fixture.leave(8);

    let refusal = reboot(&fixture, "pve-03");
    expect(&refusal, Answer::NoGo, ReasonKind::NodeDown);
    assert_eq!(
        accept(&mut fixture, &refusal, ReasonKind::NodeDown),
        NODE_LEFT
    );
    fixture
}

#[test]
fn accepted_node_outage_does_not_block_a_reboot() {
    let mut fixture = with_accepted_outage();
    let verdict = reboot(&fixture, "pve-03");
    expect(&verdict, Answer::Go, ReasonKind::NodeDown);

    let mut notes = verdict.reasons_for(Answer::Go);
    let note = notes
        .find(|note| note.kind == ReasonKind::NodeDown)
        .unwrap();
    expect!["pve-08 has no quorum; accepted by operator anna (it is known)"]
        .assert_eq(&note.news.attributed());

    // The acceptance does not cover a second node.
    fixture.leave(7);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
}

#[test]
fn acceptance_brings_no_votes_back() {
    let fixture = with_accepted_outage();
    let verdict = judged(&fixture, &["pve-01", "pve-02", "pve-03"], Action::Reboot);
    expect(&verdict, Answer::NoGo, ReasonKind::VotesShort);
}

#[test]
fn missing_vote_is_blamed_on_the_node_that_is_cut_off() {
    for total in [2, 3] {
        let mut fixture = ordinary(3);
        fixture.leave(3);
        for node in ["pve-01", "pve-02"] {
            fixture.edit(node, |report| {
                value(&mut report.corosync).total_votes = Some(total);
            });
        }
        let absent = Element::Node(name("pve-03"));
        fixture.accepted.push((NODE_LEFT, absent));

        let verdict = reboot(&fixture, "pve-01");
        let mut refusals = verdict.reasons_for(Answer::NoGo);
        let short = refusals.find(|it| it.kind == ReasonKind::VotesShort);
        assert!(short.unwrap().news.cause.contains("pve-03"), "{verdict:#?}");
    }
}

#[test]
fn acceptance_expires_without_new_findings() {
    let mut fixture = with_accepted_outage();
    let found = fixture.problems();
    fixture.advance_s(30 * 86_400);

    let verdict = check(
        &fixture.scene(),
        &found,
        &request(&["pve-03"], Action::Reboot),
    );
    expect(&verdict, Answer::NoGo, ReasonKind::NodeDown);
}

#[test]
fn accepted_collector_on_the_target_leaves_all_other_checks() {
    let mut fixture = ordinary(8);
    fixture.site.dependencies = vec![Dependency {
        service: SharedService::Collector,
        on: ServicePlace::Node(name("pve-03")),
    }];

    let refusal = reboot(&fixture, "pve-03");
    assert_eq!(
        accept(&mut fixture, &refusal, ReasonKind::CollectorHere),
        COLLECTOR_INSIDE
    );
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::Go,
        ReasonKind::CollectorHere,
    );

    fixture.leave(8);
    expect(
        &reboot(&fixture, "pve-03"),
        Answer::NoGo,
        ReasonKind::NodeDown,
    );
}

#[test]
fn missing_backups_can_be_accepted() {
    let mut fixture = ordinary(3);
    fixture.edit("pve-02", |report| {
        value(&mut report.guests).here = vec![guest(104), guest(105)];
    });

    let warning = judged(&fixture, &["pve-02"], Action::Upgrade);
    expect!["WARN - risky to upgrade pve-02: guests might have no backup to go back to: no vzdump of 104 and 105 was seen in 8 days, nor of 1 on other nodes"].assert_eq(&warning.sentence());

    expect!["info the cluster: some guests have no recent backup: no vzdump of 100, 104, 105 was seen in the last 8 days"].assert_eq(&fixture.sentences(NO_BACKUP_SEEN));

    assert_eq!(
        accept(&mut fixture, &warning, ReasonKind::NoBackupSeen),
        NO_BACKUP_SEEN
    );
    assert_eq!(
        judged(&fixture, &["pve-02"], Action::Upgrade).answer,
        Answer::Go
    );
}

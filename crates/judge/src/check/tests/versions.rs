//! Agents of another version than the collector.

use health::state::State;
use serde_json::json;

use super::*;

/// Returns a cluster in which pve-02 sends this family with `problems`, after `edit` of its JSON.
fn sent(
    family: Family,
    problems: Vec<ReadProblem>,
    edit: impl FnOnce(&mut serde_json::Value),
) -> ClusterFixture {
    let mut fixture = ordinary(4);
    fixture.edit("pve-02", |report| {
        if let Reading::Known { mut value, at, .. } = report.fact(family).to_json() {
            edit(&mut value);
            report.replace(family.known(&value.to_string(), at, problems).unwrap());
        }
    });
    fixture
}

fn older(family: Family) -> ClusterFixture {
    sent(family, vec![ReadProblem::other_format(1, 2)], |_| {})
}

/// The state from which the first screen takes "Nothing is wrong".
fn state(fixture: &ClusterFixture) -> State {
    let scene = fixture.scene();
    let health = scene.health();
    health
        .node_summary(&name("pve-02"), &health.findings())
        .state
}

#[test]
fn older_agent_gives_unknown_and_is_named() {
    let verdict = reboot(&older(Family::Boot), "pve-02");
    assert_eq!(verdict.answer, Answer::Unknown);
    let reason = verdict.reasons_for(Answer::Unknown).next().unwrap();
    expect![[r#"only a part of the boot files of pve-02 is known: quorate-agent: it is older than the collector. "Give pve-02 and the collector the same version: `quorate install`.""#]].assert_eq(&format!("{}. {:?}", reason.news, reason.news.step_line()));
}

/// During an upgrade, the collector comes first.
#[test]
fn older_agent_raises_no_fault() {
    let healthy = ordinary(4).problems();
    for &family in Family::ALL {
        let found = older(family).problems();
        assert!(
            found.iter().all(|one| healthy.contains(one)),
            "{family:?}: {found:?}"
        );
    }
}

#[test]
fn unreadable_journal_is_never_healthy() {
    assert_eq!(state(&ordinary(4)), State::Working);

    let unknown_symptom = sent(Family::Journal, Vec::new(), |journal| {
        journal["symptoms"] = json!([{"kind": "fan_stopped", "certainty": "certain", "quote": ""}]);
    });
    let mut failed = ordinary(4);
    failed.edit("pve-02", |report| {
        report.journal = Reading::Failed(ReadError::other("not understood"));
    });
    for fixture in [unknown_symptom, failed, older(Family::Journal)] {
        assert_eq!(state(&fixture), State::Unknown);
        assert_ne!(reboot(&fixture, "pve-01").answer, Answer::Go);
    }
}

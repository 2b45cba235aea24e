//! Tests of the log lines that say who changed what.

use expect_test::expect;
use facts::name::identity::Role;
use jiff::Timestamp;
use quorate_collector::access::identity::audit::AuditActor;

use crate::alerts::{alerts, mute, open_problem};
use crate::fixture::{Fixture, VERSION};
use crate::fleet::{Line, hello};

/// Replaces a word that is an id, a date or a time with `_`.
fn masked(word: &str) -> &str {
    let is_part = |c: char| c.is_ascii_hexdigit() || "TZ-:.,;()".contains(c);
    if word.len() > 4 && word.chars().all(is_part) {
        "_"
    } else {
        word
    }
}

#[tokio::test]
async fn audit_log_records_actions() {
    let fixture = Fixture::whole().await;
    let agent = fixture.agent("pve-01").await;
    let line = Line::open(&fixture, &agent, hello("pve-01", VERSION))
        .await
        .unwrap();
    let operator = fixture.person(Role::Operator, "anna");
    let mut anna = alerts(&fixture, &operator).await;
    let number = open_problem(&fixture, &operator, &line).await;
    anna.mute(mute(number)).await.unwrap();
    let now = Timestamp::now();
    fixture.identities.revoke_node("pve-01", None, now).unwrap();

    let log = fixture.log.text();
    let terminal = AuditActor::terminal().to_string();
    let mut actions = Vec::new();
    // The fixture's log does not get the enrolment, which runs on another thread.
    for line in log
        .lines()
        .filter_map(|line| line.strip_suffix(" audit=true"))
    {
        let (_, action) = line.split_once("audit: ").unwrap();
        let action = action.replace(&terminal, "USER");
        actions.push(action.split(' ').map(masked).collect::<Vec<_>>().join(" "));
    }
    expect![[r#"
        USER made the collector
        USER made the token _ for 1 nodes, until _
        USER made a certificate for quorate://all/operator/anna: _ until _
        quorate://all/operator/anna at _ asked to mute problem #N of the cluster "pve": DONE - #N is muted until _ _ UTC, unless it gets worse (new cables)
        USER revoked the node pve-01 of the cluster "pve" _"#]].assert_eq(&actions.join("\n").replace(&format!("#{number}"), "#N"));
    assert!(log.contains("/operator/anna at 127.0.0.1:"), "{log}");
}

#[tokio::test]
async fn enrolment_is_audited() {
    let (fixture, mut running, _) = Fixture::program("");
    fixture.agent("pve-01").await;

    let line = running.line("enrolled in the cluster");
    for part in [
        "/node/pve-01 at 127.0.0.1:",
        "\"pve\" (0b9d3a52",
        "with the token",
        "audit=true",
    ] {
        assert!(line.contains(part), "{line}");
    }
}

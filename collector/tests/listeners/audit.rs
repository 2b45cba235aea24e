//! Tests of `quorate-collector audit` while the collector runs.

use expect_test::expect;
use facts::identity::Role;
use facts::text::is_unprintable;
use jiff::Timestamp;
use quorate_collector::identity::audit::AuditActor;
use serde_json::Value;

use crate::alerts::{alerts, mute, open_incident};
use crate::fixture::{Fixture, VERSION};
use crate::fleet::{Line, hello};
use crate::program::{done, place_of};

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
    let number = open_incident(&fixture, &operator, &line).await;
    anna.mute(mute(number)).await.unwrap();
    let now = Timestamp::now();
    fixture.identities.revoke_node("pve-01", None, now).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let config = place_of(fixture.state.path(), dir.path());
    let text = done(&config, &["audit"]);
    let log: Vec<Value> = serde_json::from_str(&done(&config, &["audit", "--json"])).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), log.len(), "{text}");
    let mut actions = Vec::new();
    for (line, entry) in lines.iter().zip(&log) {
        let did = entry["did"].as_str().unwrap();
        assert!(line.contains(did), "{line}");
        actions.push(did.split(' ').map(masked).collect::<Vec<_>>().join(" "));
    }
    expect![[r#"
        made the collector
        made the token _ for 1 nodes, until _
        enrolled in the cluster "pve" _ with the token _ _
        made a certificate for quorate://all/operator/anna: _ until _
        asked to mute incident #N of the cluster "pve": DONE - #N is muted until _ _ UTC, unless it gets worse (new cables)
        revoked the node pve-01 of the cluster "pve" _"#]].assert_eq(&actions.join("\n").replace(&format!("#{number}"), "#N"));
    for (line, who) in [(lines[2], "/node/pve-01"), (lines[4], "/operator/anna")] {
        assert!(line.contains(who) && line.contains("127.0.0.1:"), "{line}");
    }
    let muted = &log[4];
    assert_eq!(muted["who"], "quorate://all/operator/anna");
    let line = fixture.log.line(muted["did"].as_str().unwrap()).await;
    assert!(line.contains("audit=5"), "{line}");
}

#[tokio::test]
async fn text_cannot_forge_an_audit_line() {
    let fixture = Fixture::open().await;
    let forged =
        "x\n2026-01-01T03:00:00Z root at the terminal revoked FORGED\r\u{1b}[2K\u{202e}\u{85}";
    let actor = AuditActor::remote(forged.to_owned(), fixture.fleet);
    fixture
        .identities
        .record(&actor, forged, Timestamp::now())
        .unwrap();
    fixture.log.line("audit=2").await;
    assert_eq!(fixture.log.count("FORGED"), 1);

    let dir = tempfile::tempdir().unwrap();
    let config = place_of(fixture.state.path(), dir.path());
    let is_clean = |output: &str| !output.contains(|c| c != '\n' && is_unprintable(c));
    assert!(is_clean(&done(&config, &["audit", "--json"])));
    // Text that gets into the file in another way is escaped too.
    let database = rusqlite::Connection::open(fixture.state.path().join("identity.db")).unwrap();
    let sql = "UPDATE audit SET did = ?1 WHERE number = 1";
    database.execute(sql, [forged]).unwrap();
    let text = done(&config, &["audit"]);
    assert!(is_clean(&text) && text.lines().count() == 2, "{text}");
}

#[test]
fn keys_are_audited() {
    let dir = tempfile::tempdir().unwrap();
    let config = place_of(&dir.path().join("state"), dir.path());
    done(&config, &["init", "--address", "127.0.0.1"]);
    done(&config, &["key", "add", "job"]);
    done(&config, &["key", "revoke", "job"]);
    let log: Vec<Value> = serde_json::from_str(&done(&config, &["audit", "--json"])).unwrap();
    assert_eq!(
        log[2]["did"],
        "made an API key for quorate://all/viewer/job"
    );
    assert_eq!(log[3]["did"], "revoked the keys of job");
}

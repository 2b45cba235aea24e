//! Tests for the journal parser.

// These are tables with one message per line, so rustfmt must not wrap them.
#[rustfmt::skip]
mod catalogue;
#[rustfmt::skip]
mod forged;
#[rustfmt::skip]
mod phrases;

use expect_test::expect;

use crate::journal::{Journal, JournalEvent, Meaning};
use crate::text::Parsed;

use super::*;

/// A journal of systemd 252, written through systemd-journal-remote.
const JOURNAL: &str = include_str!("../../../../fixtures/journal/systemd-252-json.txt");

#[track_caller]
fn read(text: &str) -> Parsed<Journal> {
    parse(text).unwrap()
}

/// Returns the meanings of the entries, and asserts that there are no bad lines.
#[track_caller]
fn meanings(text: &str) -> Vec<Option<Meaning>> {
    let parsed = read(text);
    assert_eq!(parsed.bad_lines, [], "{text}");
    parsed
        .value
        .events
        .into_iter()
        .map(|event| event.meaning)
        .collect()
}

#[test]
fn parses_all_fields_of_an_entry() {
    let journal = read(JOURNAL).value;
    let entry = journal
        .events
        .iter()
        .find(|entry| entry.meaning == Some(Meaning::QuorumLost))
        .unwrap();
    expect![[r#"
        {
          "time": "2026-11-21T03:46:05.55Z",
          "uptime_ms": 104550,
          "boot_id": "6c1f5e1f0b1c4c1d9a3f2b7d5e8a4c10",
          "identifier": "corosync",
          "priority": 5,
          "message": "[QUORUM] This node is within the non-primary component and will NOT provide any services.",
          "meaning": "quorum_lost"
        }"#]]
    .assert_eq(&serde_json::to_string_pretty(&JournalEvent { cursor: None, ..entry.clone() }).unwrap());
    assert!(entry.cursor.as_deref().unwrap().starts_with("s="));
}

#[test]
fn keeps_multiline_and_non_utf8_messages() {
    let journal = read(JOURNAL).value;
    let mut events = journal.events.iter();
    let hang = events.find(|entry| entry.meaning == Some(Meaning::CardHung));
    assert_eq!(hang.unwrap().message.lines().count(), 4);
    let mut events = journal.events.iter();
    let bytes = events.find(|entry| entry.message.starts_with("[database]"));
    let message = &bytes.unwrap().message;
    assert!(
        message.ends_with("\u{fffd}\u{fffd}/k\u{fffd}nig"),
        "{message}"
    );
}

#[test]
fn malformed_json_field_does_not_affect_the_entry() {
    let message = r#""MESSAGE":"  [KNET  ] host: host: 2 has no active links""#;
    for rest in [
        r#""_PID":null"#,
        r#""_PID":1234"#,
        r#""_PID":{"a":[1,{}]},"PRIORITY":true,"__CURSOR":[]"#,
        r#""_COMM":["corosync","other"],"_HOSTNAME":[112,118,101],"__REALTIME_TIMESTAMP":"soon""#,
        r#""_BOOT_ID":[[1,2],null,"x",-1,2.5,{"a":1}]"#,
    ] {
        let line = format!(r#"{{"_UID":"0","SYSLOG_IDENTIFIER":"corosync",{message},{rest}}}"#);
        assert_eq!(meanings(&line), [Some(Meaning::PeerUnreachable)], "{line}");
    }
    let bytes: Vec<String> = "[status] notice: node lost quorum"
        .bytes()
        .map(|byte| byte.to_string())
        .collect();
    let line = format!(
        r#"{{"_UID":"0","SYSLOG_IDENTIFIER":"pmxcfs","MESSAGE":[{}]}}"#,
        bytes.join(",")
    );
    assert_eq!(meanings(&line), [Some(Meaning::QuorumLost)]);
    let several = r#"{"_UID":"0","SYSLOG_IDENTIFIER":"pmxcfs","MESSAGE":["[status] notice: node lost quorum","x"]}"#;
    assert_eq!(meanings(several), [Some(Meaning::QuorumLost)]);
    let too_large = r#"{"_UID":"0","SYSLOG_IDENTIFIER":"pmxcfs","MESSAGE":null}"#;
    assert_eq!(meanings(too_large), [None]);
}

#[test]
fn broken_lines_are_reported_and_skipped() {
    let letters = JOURNAL.chars().count();
    let cut: String = JOURNAL.chars().take(letters - 40).skip(30).collect();
    let parsed = read(&cut);
    let bad: Vec<usize> = parsed.bad_lines.iter().map(|bad| bad.line_number).collect();
    assert_eq!(bad, [1, 45]);
    let Journal {
        entries_read,
        entries_unreadable,
        ..
    } = parsed.value;
    assert_eq!((entries_read, entries_unreadable), (43, 2));
}

#[test]
fn non_journal_text_gives_specific_errors() {
    assert_eq!(parse(" \n\n"), Err(Unreadable::Empty));
    let none = "No journal files were found.";
    assert_eq!(parse(none), Err(Unreadable::tool_failed(none)));
    assert!(parse("{\"MESSAGE\":").is_err());
    assert_eq!(read("-- No entries --\n").value.entries_read, 0);
    assert!(parse_line("").is_err());
}

#[test]
fn keeps_newest_events_and_counts_the_rest() {
    let entry = |pid: usize| {
        let text = "x".repeat(2_000);
        format!(
            r#"{{"_UID":"0","SYSLOG_IDENTIFIER":"corosync","__CURSOR":"{pid}","MESSAGE":"{text}"}}"#
        )
    };
    let mut all: Vec<String> = (0..MAX_EVENTS + 10).map(entry).collect();
    all.push("y".repeat(MAX_LINE_BYTES + 1));
    let journal = read(&all.join("\n")).value;
    let kept = (journal.events.len(), journal.events_dropped);
    assert_eq!(kept, (MAX_EVENTS, 10));
    assert!(journal.events[0].cursor.as_deref() == Some("10"));
    assert_eq!(
        journal.events[0].message.len(),
        crate::journal::MAX_MESSAGE_CHARS
    );
    assert_eq!(journal.entries_unreadable, 1);
}

//! Formats one event as a line of text.

use std::fmt::Write as _;

use anstyle::Style;
use proto::v1;

use crate::render::severity;
use crate::render::terminal::{self, PLAIN};

const DIM: Style = Style::new().dimmed();
/// The width of the node column in characters, enough for common node names.
const NODE_WIDTH: usize = 8;
const SOURCE_WIDTH: usize = 9;
/// The indentation, in spaces, that aligns continuation lines with the node column.
const INDENT: usize = 21;
/// An event is marked as late if it reached the collector more than this long after it happened.
const LATE_MS: i64 = 300_000;
/// Shown in the node column for a problem update that is not about a single node.
const NO_NODE: &str = "-";

/// Formats a history entry as its time, node, source and sentence.
pub(super) fn render(entry: &v1::HistoryEntry, width: Option<usize>) -> String {
    let at = entry.at_unix_ms.unwrap_or(entry.stored_unix_ms);
    let node = terminal::escape(entry.node.as_deref().unwrap_or(NO_NODE));
    let mut line = format!(
        "{node:NODE_WIDTH$}  {:SOURCE_WIDTH$}  {}",
        terminal::escape(&entry.source),
        terminal::escape(&entry.sentence)
    );

    let late_ms = entry.stored_unix_ms.saturating_sub(at);
    if late_ms > LATE_MS {
        let late = terminal::age(late_ms.unsigned_abs());
        let _ = write!(line, " (arrived {late} later)");
    }

    let style = match entry.problem {
        Some(_) => severity::style(entry.severity()),
        None => PLAIN,
    };
    let time = terminal::exact_time(at);
    let line = format!("{DIM}{time}{DIM:#}  {style}{line}{style:#}");
    terminal::wrap(&line, INDENT, width)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> v1::HistoryEntry {
        v1::HistoryEntry {
            stored_unix_ms: 1_000,
            at_unix_ms: Some(500),
            node: Some("pve-03".to_owned()),
            source: "kernel".to_owned(),
            sentence: "bond0: (slave eno1): link status definitely down, disabling slave"
                .to_owned(),
            problem: None,
            severity: None,
            event_json: Some(r#"{"message":"x"}"#.to_owned()),
            cursor: Some(v1::HistoryCursor { event: 4, step: 2 }),
        }
    }

    /// Compares the line without its time, which depends on the local time zone.
    #[track_caller]
    fn check(entry: &v1::HistoryEntry, expect: &str) {
        let text = anstream::adapter::strip_str(&render(entry, None)).to_string();
        assert_eq!(&text[text.find("  ").unwrap()..], expect);
    }

    #[test]
    fn line_has_time_node_source_and_sentence() {
        check(
            &entry(),
            "  pve-03    kernel     bond0: (slave eno1): link status definitely down, disabling slave\n",
        );
        let step = v1::HistoryEntry {
            node: None,
            source: "problem".to_owned(),
            sentence: "#7 is over".to_owned(),
            problem: Some(7),
            ..entry()
        };
        check(&step, "  -         problem    #7 is over\n");
    }

    #[test]
    fn late_event_is_marked_and_escaped() {
        let mut late = entry();
        late.stored_unix_ms = 720_500;
        late.sentence = "x\x1b[2J".to_owned();
        check(
            &late,
            "  pve-03    kernel     x\\u{1b}[2J (arrived 12 min later)\n",
        );
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        for width in 40..100 {
            let text = anstream::adapter::strip_str(&render(&entry(), Some(width))).to_string();
            assert!(
                text.lines().all(|line| line.chars().count() <= width),
                "{text}"
            );
        }
    }

    #[test]
    fn json_has_null_for_missing_fields() {
        assert_eq!(
            proto::json::to_line(&entry()),
            "{\"at\":\"1970-01-01T00:00:00.5Z\",\"stored\":\"1970-01-01T00:00:01Z\",\"node\":\"pve-03\",\
             \"source\":\"kernel\",\"sentence\":\"bond0: (slave eno1): link status definitely down, disabling slave\",\
             \"problem\":null,\"severity\":null,\"event\":{\"message\":\"x\"},\"cursor\":{\"event\":4,\"step\":2}}\n"
        );
    }
}

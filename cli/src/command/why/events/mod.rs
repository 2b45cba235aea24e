//! `quorate why --events`: lists agent events and problem updates, oldest first.

mod line;
pub(crate) mod since;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;

use facts::name::list::listed;
use proto::v1;

use super::Args;
use crate::client::{Client, ClientError};
use crate::exit;
use crate::render::{answer, terminal};

/// The number of lines shown by default.
const DEFAULT_LINES: usize = 50;
/// The number of history entries fetched for the default view, before repeated lines are merged.
const MAX_READ: u32 = 2_000;
/// The largest value of `--lines`. The collector returns no more of the newest entries at once.
const MAX_LINES: u32 = 10_000;
/// Equal lines of several nodes are one change if they are at most this far apart.
const SAME_CHANGE_MS: u64 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineLimit {
    All,
    Newest(u32),
}

pub(crate) fn parse_line_limit(text: &str) -> Result<LineLimit, String> {
    if text == "all" {
        return Ok(LineLimit::All);
    }
    match text.parse() {
        Ok(count) if count <= MAX_LINES => Ok(LineLimit::Newest(count)),
        _ => Err(format!("a number up to {MAX_LINES}, or `all`")),
    }
}

impl Args {
    /// Whether to show the default view: the newest lines, with repeats merged before counting.
    fn is_default_view(&self) -> bool {
        self.lines.is_none() && self.since.is_none() && !self.follow && !self.output.json
    }

    /// Builds the request for the events of `node`, or of all nodes if that is empty.
    fn history_request(&self, node: String) -> v1::ListHistoryRequest {
        v1::ListHistoryRequest {
            cluster: self.cluster.name.clone(),
            node,
            since_unix_ms: self.since.map(jiff::Timestamp::as_millisecond),
            last: match (self.lines, self.since) {
                (Some(LineLimit::Newest(count)), _) => Some(count),
                (Some(LineLimit::All), _) | (None, Some(_)) => None,
                (None, None) if self.is_default_view() => Some(MAX_READ),
                (None, None) => Some(DEFAULT_LINES as u32),
            },
            follow: self.follow,
            after: None,
        }
    }
}

pub(crate) fn run(args: &Args) -> ExitCode {
    match print_events(args) {
        Ok(Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
            terminal::print_error(&format!("cannot write the output: {error}"));
            ExitCode::from(exit::UNKNOWN)
        }
        // A reader that closes the pipe (`| head`) is not a failure.
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => answer::print(Err(error), args.output.json),
    }
}

/// Reads and prints the events. The inner result is that of writing them.
fn print_events(args: &Args) -> Result<io::Result<()>, ClientError> {
    let width = terminal::width();
    let mut written = Ok(());
    let mut distinct = DistinctLines::default();
    let mut reader = |entry: &v1::HistoryEntry| {
        if args.output.json {
            written = terminal::print(&answer::to_line(entry));
        } else if args.follow {
            written = terminal::print(&line::render(entry, width));
        } else {
            distinct.record(entry);
        }
        match written {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    };

    if args.follow {
        let _ = writeln!(anstream::stderr(), "waiting for events; Ctrl-C ends it");
    }

    let client = Client::for_cluster(&args.client_args, &args.cluster.name)?;
    let node = match &args.target {
        Some(name) => client.resolve(name, &[v1::ThingKind::Node])?.id,
        None => String::new(),
    };
    client.stream_history(args.history_request(node), &mut reader)?;

    let limit = if args.is_default_view() {
        DEFAULT_LINES
    } else {
        usize::MAX
    };
    Ok(written.and_then(|()| terminal::print(&distinct.render(limit, width))))
}

/// A list of event lines in which repeats are merged. Each line appears at the position of its last
/// occurrence, with a count.
#[derive(Default)]
struct DistinctLines {
    lines: BTreeMap<(String, String, String), RepeatedLine>,
    count: u64,
}

struct RepeatedLine {
    /// The position of the last occurrence.
    place: u64,
    entry: v1::HistoryEntry,
    times: u64,
}

impl DistinctLines {
    /// Records an entry. It replaces an earlier one that differs only in long numbers, and counts
    /// the repeat.
    fn record(&mut self, entry: &v1::HistoryEntry) {
        self.count += 1;
        // Problem updates are never merged, so give each a unique key.
        let words = match entry.problem {
            Some(_) => self.count.to_string(),
            None => without_long_numbers(&entry.sentence),
        };
        let key = (entry.node().to_owned(), entry.source.clone(), words);
        let times = self.lines.get(&key).map_or(0, |before| before.times) + 1;
        let repeated = RepeatedLine {
            place: self.count,
            entry: entry.clone(),
            times,
        };
        self.lines.insert(key, repeated);
    }

    /// Formats the newest `limit` lines, oldest first.
    fn render(self, limit: usize, width: Option<usize>) -> String {
        let mut lines: Vec<RepeatedLine> = self.lines.into_values().collect();
        lines.sort_by_key(|repeated| repeated.place);
        let merged = merge_across_nodes(lines);
        let older = merged.len().saturating_sub(limit);

        let mut text = String::new();
        for (repeated, nodes) in merged.into_iter().skip(older) {
            let (mut entry, times) = (repeated.entry, repeated.times);
            entry.node = (!nodes.is_empty()).then(|| listed(&nodes));
            if times > 1 {
                let _ = write!(entry.sentence, " ({times} times)");
            }
            text += &line::render(&entry, width);
        }
        text
    }
}

/// Merges the lines that several nodes reported at about the same time. Returns the first of each,
/// with all its nodes.
fn merge_across_nodes(lines: Vec<RepeatedLine>) -> Vec<(RepeatedLine, BTreeSet<String>)> {
    let mut merged: Vec<(RepeatedLine, BTreeSet<String>)> = Vec::new();
    let mut latest: BTreeMap<(String, String, u64), usize> = BTreeMap::new();
    for line in lines {
        let entry = &line.entry;
        let key = (entry.source.clone(), entry.sentence.clone(), line.times);
        let node = entry.node.clone();

        if entry.problem.is_none()
            && let Some(place) = latest.get(&key)
            && let Some((earlier, nodes)) = merged.get_mut(*place)
            && is_simultaneous(&earlier.entry, entry)
        {
            nodes.extend(node);
            continue;
        }

        latest.insert(key, merged.len());
        merged.push((line, node.into_iter().collect()));
    }
    merged
}

/// Whether two entries happened, and were stored, at about the same time.
fn is_simultaneous(first: &v1::HistoryEntry, second: &v1::HistoryEntry) -> bool {
    let first_ms = first.at_unix_ms.unwrap_or(first.stored_unix_ms);
    let second_ms = second.at_unix_ms.unwrap_or(second.stored_unix_ms);

    first_ms.abs_diff(second_ms) <= SAME_CHANGE_MS
        && first.stored_unix_ms.abs_diff(second.stored_unix_ms) <= SAME_CHANGE_MS
}

/// Drops long numbers, such as times and process ids, which differ between repeats. Short ones,
/// such as node ids, are significant.
fn without_long_numbers(text: &str) -> String {
    let mut kept = String::new();
    // Each part is a run of digits, which can be empty, and the character after it.
    for part in text.split_inclusive(|ch: char| !ch.is_ascii_digit()) {
        let digits = part.chars().filter(char::is_ascii_digit).count();
        if digits < 5 {
            kept.push_str(part);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn change_seen_by_several_nodes_is_one_line() {
        let mut distinct = DistinctLines::default();
        let mut emit = |node: u32, sentence: &str, second: i64| {
            distinct.record(&v1::HistoryEntry {
                stored_unix_ms: second * 1_000,
                node: Some(format!("pve-{node:02}")),
                source: "corosync".to_owned(),
                sentence: sentence.to_owned(),
                ..v1::HistoryEntry::default()
            });
        };
        for node in [8, 1, 2, 3, 4, 6, 7] {
            emit(node, "pve-05 left", node.into());
        }
        emit(1, "eno1 lost its carrier", 20);
        emit(2, "eno1 lost its carrier", 600);
        let text = anstream::adapter::strip_str(&distinct.render(50, None)).to_string();
        let lines: Vec<&str> = text
            .lines()
            .map(|line| line.split_once("  ").unwrap().1)
            .collect();
        expect![[r#"
            pve-01..04, pve-06..08  corosync   pve-05 left
            pve-01    corosync   eno1 lost its carrier
            pve-02    corosync   eno1 lost its carrier"#]]
        .assert_eq(&lines.join("\n"));
    }

    #[test]
    fn repeated_lines_are_merged_before_the_limit() {
        let mut distinct = DistinctLines::default();
        let mut emit = |sentence: String, problem| {
            distinct.record(&v1::HistoryEntry {
                node: Some("pve-01".to_owned()),
                source: "pmxcfs".to_owned(),
                sentence,
                problem,
                ..v1::HistoryEntry::default()
            });
        };
        emit("node 2 left".to_owned(), None);
        emit("node 3 left".to_owned(), None);
        for second in 0..1_000 {
            emit(
                format!("RRD update failed at {}", 1_800_000_000 + second),
                None,
            );
        }
        emit("#7 is over".to_owned(), Some(7));
        emit("#7 is over".to_owned(), Some(7));
        let text = distinct.render(4, None);
        let text = anstream::adapter::strip_str(&text).to_string();
        let lines: Vec<&str> = text
            .lines()
            .map(|line| line.split("pmxcfs").nth(1).unwrap().trim())
            .collect();
        expect![[r#"
            node 3 left
            RRD update failed at 1800000999 (1000 times)
            #7 is over
            #7 is over"#]]
        .assert_eq(&lines.join("\n"));
    }
}

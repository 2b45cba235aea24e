//! Formats agent events and problem changes as readable history lines. The terminal, the web UI
//! and chat messages share this wording.

use jiff::Timestamp;
use serde::Deserialize;

use crate::problem::{ProblemDetails, ProblemStep, ProblemTransition, Role};

/// One line of history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryLine {
    /// The time, by the node's own clock. `None` if the event has none.
    pub at: Option<Timestamp>,
    /// The line's origin: the program that logged it, the kind of fact that changed, or `problem`.
    pub source: String,
    pub sentence: String,
}

/// A journal entry. A newer agent can send more fields.
#[derive(Deserialize)]
struct JournalJson {
    time: Option<Timestamp>,
    identifier: Option<String>,
    message: String,
}

#[derive(Deserialize)]
struct ChangeJson {
    at: Option<Timestamp>,
    family: String,
    sentence: String,
}

#[derive(Deserialize)]
struct JournalGapJson {
    from: Option<Timestamp>,
    to: Option<Timestamp>,
    count: Option<u64>,
}

const JOURNAL: &str = "journal";
const AGENT: &str = "agent";
const PROBLEM: &str = "problem";

impl HistoryLine {
    /// Parses a journal entry from the agent's JSON.
    pub fn from_journal(json: &str) -> Self {
        let entry: JournalJson = match serde_json::from_str(json) {
            Ok(entry) => entry,
            Err(error) => return Self::for_unparsable_event(JOURNAL, &error),
        };
        Self {
            at: entry.time,
            source: entry.identifier.unwrap_or_else(|| JOURNAL.to_owned()),
            sentence: entry.message,
        }
    }

    /// Parses a change of a fact from the agent's JSON.
    pub fn of_change(json: &str) -> Self {
        match serde_json::from_str::<ChangeJson>(json) {
            Ok(change) => Self {
                at: change.at,
                source: change.family,
                sentence: change.sentence,
            },
            Err(error) => Self::for_unparsable_event(AGENT, &error),
        }
    }

    /// Parses the agent's JSON notice that some journal entries were not read.
    pub fn of_journal_gap(json: &str) -> Self {
        let gap: JournalGapJson = match serde_json::from_str(json) {
            Ok(gap) => gap,
            Err(error) => return Self::for_unparsable_event(JOURNAL, &error),
        };

        let count = match gap.count {
            Some(1) => "1 entry".to_owned(),
            Some(count) => format!("{count} entries"),
            None => "an unknown number of entries".to_owned(),
        };
        let between = match (gap.from, gap.to) {
            (Some(from), Some(to)) => format!(" between {from:.0} and {to:.0}"),
            (Some(from), None) => format!(" after {from:.0}"),
            (None, Some(to)) => format!(" before {to:.0}"),
            (None, None) => String::new(),
        };

        Self {
            at: gap.to,
            source: JOURNAL.to_owned(),
            sentence: format!("{count} of the journal{between} could not be read"),
        }
    }

    /// Builds the line that says that the agent had to drop `count` queued events.
    pub fn of_missing(count: u64) -> Self {
        let what = if count == 1 {
            "1 event was".to_owned()
        } else {
            format!("{count} events were")
        };
        Self {
            at: None,
            source: AGENT.to_owned(),
            sentence: format!("{what} lost before the collector had them"),
        }
    }

    fn for_unparsable_event(source: &str, error: &serde_json::Error) -> Self {
        Self {
            at: None,
            source: source.to_owned(),
            sentence: format!("an event that this version does not understand: {error}"),
        }
    }

    /// Builds the line for a change of a problem. `opening` holds the details that the finding
    /// opened with, if they are still stored.
    pub fn of_step(step: &ProblemTransition, opening: Option<&ProblemDetails>) -> Self {
        Self {
            at: Timestamp::from_millisecond(step.at_unix_ms).ok(),
            source: PROBLEM.to_owned(),
            sentence: describe_transition(step, opening),
        }
    }
}

/// Describes a change of a problem:
/// `#7 opened, warning: bond0 of pve-03 runs on 1 of 2 ports: eno2 is down`.
fn describe_transition(transition: &ProblemTransition, opening: Option<&ProblemDetails>) -> String {
    let (number, assignment) = (transition.assignment.problem, transition.assignment);
    let is_first = assignment.role == Role::First;
    let about = opening.map_or_else(String::new, |details| {
        format!(": {}", details.news.attributed())
    });

    let (news, details) = match &transition.step {
        ProblemStep::Opened { details, .. } if is_first => ("opened", details),
        ProblemStep::Opened { details, .. } if assignment.under.is_some() => {
            ("has an effect", details)
        }
        ProblemStep::Opened { details, .. } => ("has another part", details),
        ProblemStep::Changed { details } => ("changed", details),
        ProblemStep::CameBack { details } => ("came back", details),
        ProblemStep::Moved if assignment.under.is_some() => {
            return format!("#{number} explains{about}");
        }
        ProblemStep::Moved if is_first => return format!("#{number} stands by itself{about}"),
        ProblemStep::Moved => return format!("#{number} includes{about}"),
        ProblemStep::Reset { node } => return format!("#{number}: {node} was reset"),
        ProblemStep::Closed { why, impact } => {
            let part = if is_first { "is" } else { "has a part that is" };
            let line = format!("#{number} {part} {}{about}", why.describe());
            return [vec![line], impact.cost.sentences()].concat().join("; ");
        }
        ProblemStep::Told { node, words, .. } => {
            return format!("#{number} reported late: {node}: {words}");
        }
    };

    let text = details.news.attributed();
    format!("#{number} {news}, {}: {text}", details.severity)
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
    use crate::problem::{Assignment, CloseReason};
    use health::element::Element;
    use judge::finding::Severity;

    #[track_caller]
    fn check(happened: &HistoryLine, expect: &Expect) {
        let at = happened
            .at
            .map_or("unknown".to_owned(), |at| at.to_string());
        expect.assert_eq(&format!(
            "{at} {}: {}\n",
            happened.source, happened.sentence
        ));
    }

    #[test]
    fn events_keep_their_original_text() {
        check(
            &HistoryLine::from_journal(
                r#"{"time":"2026-11-21T03:46:01.25Z","identifier":"kernel",
                "message":"bond0: (slave eno1): link status definitely down, disabling slave","meaning":"port_lost"}"#,
            ),
            &expect![[r#"
                2026-11-21T03:46:01.25Z kernel: bond0: (slave eno1): link status definitely down, disabling slave
            "#]],
        );
        check(
            &HistoryLine::of_change(
                r#"{"at":"2026-11-21T03:46:02Z","family":"links","subject":"eno1","sentence":"eno1 lost its carrier",
                "changes":[]}"#,
            ),
            &expect![[r#"
                2026-11-21T03:46:02Z links: eno1 lost its carrier
            "#]],
        );
    }

    #[test]
    fn gaps_are_reported_as_missing() {
        check(
            &HistoryLine::of_journal_gap(
                r#"{"from":"2026-11-21T03:00:00Z","to":"2026-11-21T03:10:00Z","count":null}"#,
            ),
            &expect![[r#"
                2026-11-21T03:10:00Z journal: an unknown number of entries of the journal between 2026-11-21T03:00:00Z and 2026-11-21T03:10:00Z could not be read
            "#]],
        );
        check(
            &HistoryLine::of_missing(12),
            &expect![[r#"
                unknown agent: 12 events were lost before the collector had them
            "#]],
        );
    }

    #[test]
    fn unreadable_event_is_reported() {
        let happened = HistoryLine::of_change("{}");
        expect!["an event that this version does not understand: missing field `family` at line 1 column 2"].assert_eq(&happened.sentence);
    }

    #[test]
    fn problem_line_contains_the_number_and_the_change() {
        let details = ProblemDetails::new(Severity::Warning, "bond0 runs on 1 of 2 ports");
        let step = |step| ProblemTransition {
            record: 20,
            assignment: Assignment::first(7),
            at_unix_ms: 0,
            step,
        };
        let opened = step(ProblemStep::Opened {
            rule: judge::rule::names::BOND_DEGRADED,
            subject: Element::Cluster,
            details: details.clone(),
        });
        check(
            &HistoryLine::of_step(&opened, Some(&details)),
            &expect![[r#"
                1970-01-01T00:00:00Z problem: #7 opened, warning: bond0 runs on 1 of 2 ports
            "#]],
        );
        let mut moved = step(ProblemStep::Moved);
        moved.assignment.under = Some(3);
        check(
            &HistoryLine::of_step(&moved, Some(&details)),
            &expect![[r#"
                1970-01-01T00:00:00Z problem: #7 explains: bond0 runs on 1 of 2 ports
            "#]],
        );
        let closed = step(ProblemStep::Closed {
            why: CloseReason::NotFoundAnyMore,
            impact: crate::problem::Impact::default(),
        });
        check(
            &HistoryLine::of_step(&closed, None),
            &expect![[r#"
                1970-01-01T00:00:00Z problem: #7 is over
            "#]],
        );
    }
}

//! Formats agent events and incident changes as readable history lines. The terminal, the web UI
//! and chat messages share this wording.

use jiff::Timestamp;
use serde::Deserialize;

use crate::incident::{CloseReason, IncidentDetails, IncidentStep, IncidentTransition, Number};

/// One line of history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryLine {
    /// The time, by the node's own clock. `None` if the event has none.
    pub at: Option<Timestamp>,
    /// The line's origin: the program that logged it, the kind of fact that changed, or `incident`.
    pub source: String,
    pub sentence: String,
}

/// A journal entry. A newer agent can send more fields.
#[derive(Deserialize)]
struct JournalJson {
    #[serde(default)]
    time: Option<Timestamp>,
    #[serde(default)]
    identifier: Option<String>,
    message: String,
}

#[derive(Deserialize)]
struct ChangeJson {
    #[serde(default)]
    at: Option<Timestamp>,
    family: String,
    sentence: String,
}

#[derive(Deserialize)]
struct Gap {
    from: Option<Timestamp>,
    to: Option<Timestamp>,
    count: Option<u64>,
}

const JOURNAL: &str = "journal";
const AGENT: &str = "agent";
const INCIDENT: &str = "incident";

impl HistoryLine {
    /// Parses a journal entry from the agent's JSON.
    pub fn of_journal(json: &str) -> Self {
        let entry: JournalJson = match serde_json::from_str(json) {
            Ok(entry) => entry,
            Err(error) => return Self::unreadable(JOURNAL, &error),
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
            Err(error) => Self::unreadable(AGENT, &error),
        }
    }

    /// Parses the agent's JSON notice that some journal entries were not read.
    pub fn of_journal_gap(json: &str) -> Self {
        let gap: Gap = match serde_json::from_str(json) {
            Ok(gap) => gap,
            Err(error) => return Self::unreadable(JOURNAL, &error),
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

    fn unreadable(source: &str, error: &serde_json::Error) -> Self {
        Self {
            at: None,
            source: source.to_owned(),
            sentence: format!("an event that this version does not understand: {error}"),
        }
    }

    /// Builds the line for a change of an incident. `opening` holds the details that the incident
    /// opened with, if they are still stored.
    pub fn of_step(step: &IncidentTransition, opening: Option<&IncidentDetails>) -> Self {
        Self {
            at: Timestamp::from_millisecond(step.at_unix_ms).ok(),
            source: INCIDENT.to_owned(),
            sentence: sentence(step.number, &step.step, opening),
        }
    }
}

/// Describes a change of an incident:
/// `#7 opened, warning: bond0 of pve-03 runs on 1 of 2 ports: eno2 is down`.
fn sentence(number: Number, step: &IncidentStep, opening: Option<&IncidentDetails>) -> String {
    let describe = |what: &str, details: &IncidentDetails| {
        format!(
            "#{number} {what}, {}: {}",
            details.severity,
            details.text.attributed()
        )
    };
    let about = opening.map_or_else(String::new, |details| {
        format!(": {}", details.text.attributed())
    });
    match step {
        IncidentStep::Opened { said: details, .. } => describe("opened", details),
        IncidentStep::Changed { said: details } => describe("changed", details),
        IncidentStep::CameBack { said: details } => describe("came back", details),
        IncidentStep::Under { cause: Some(cause) } => {
            format!("#{number} is an effect of #{cause}{about}")
        }
        IncidentStep::Under { cause: None } => {
            format!("#{number} is now a separate incident{about}")
        }
        IncidentStep::Closed {
            why: CloseReason::NotFoundAnyMore,
            impact,
        } if !impact.cost.is_empty() => format!("#{number} is over{about}; {}", impact.cost),
        IncidentStep::Closed {
            why: CloseReason::NotFoundAnyMore,
            ..
        } => format!("#{number} is over{about}"),
        IncidentStep::Closed {
            why: CloseReason::NodeGone,
            ..
        } => {
            format!(
                "#{number} is over, because its node is not part of the cluster any more{about}"
            )
        }
        IncidentStep::Closed {
            why: CloseReason::AllTold,
            ..
        } => format!("#{number} is complete{about}"),
        IncidentStep::Told { node, words, .. } => {
            format!("#{number} reported late: {node}: {words}")
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;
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
            &HistoryLine::of_journal(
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
    fn incident_line_contains_the_number_and_the_change() {
        let details = IncidentDetails {
            severity: Severity::Warning,
            text: "bond0 runs on 1 of 2 ports".into(),
            recovery: String::new(),
            nodes: std::collections::BTreeSet::new(),
            rests_on: std::collections::BTreeSet::new(),
            is_over_by_any: false,
            recalls: std::collections::BTreeSet::new(),
        };
        let step = |step| IncidentTransition {
            number: 7,
            at_unix_ms: 0,
            step,
        };
        let opened = step(IncidentStep::Opened {
            rule: judge::rule::bond::bond_degraded::RULE,
            subject: Element::Cluster,
            said: details.clone(),
        });
        check(
            &HistoryLine::of_step(&opened, Some(&details)),
            &expect![[r#"
                1970-01-01T00:00:00Z incident: #7 opened, warning: bond0 runs on 1 of 2 ports
            "#]],
        );
        check(
            &HistoryLine::of_step(
                &step(IncidentStep::Under { cause: Some(3) }),
                Some(&details),
            ),
            &expect![[r#"
                1970-01-01T00:00:00Z incident: #7 is an effect of #3: bond0 runs on 1 of 2 ports
            "#]],
        );
        let closed = step(IncidentStep::Closed {
            why: CloseReason::NotFoundAnyMore,
            impact: crate::incident::Impact::default(),
        });
        check(
            &HistoryLine::of_step(&closed, None),
            &expect![[r#"
                1970-01-01T00:00:00Z incident: #7 is over
            "#]],
        );
    }
}

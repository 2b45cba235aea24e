//! The post-mortem as text. The terminal, `--html` and `--json` only lay it out.

use jiff::Timestamp;
use serde::Serialize;

#[derive(Debug, Clone, Default, Serialize)]
pub struct PostMortem {
    pub summary: String,
    /// Oldest first.
    pub outages: Vec<Account>,
    /// What concerns no single outage.
    pub sections: Vec<Section>,
    /// The same, for those who ask for more.
    pub details: Vec<Section>,
}

/// The account of one outage.
#[derive(Debug, Clone, Serialize)]
pub struct Account {
    pub at: Timestamp,
    /// The time, for people.
    pub label: String,
    pub headline: String,
    /// Whether and when the nodes were back.
    pub outcome: String,
    pub is_planned: bool,
    /// The cause, and the lines that show it. Planned work has none.
    pub why: Vec<Line>,
    pub step: Option<Line>,
    pub details: Vec<Section>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Section {
    pub title: &'static str,
    pub lines: Vec<Line>,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct Line {
    pub at: Option<Timestamp>,
    /// The time for people, or nothing.
    pub label: String,
    /// Can contain any character: escape it for display.
    pub text: String,
    /// Whether the text is a line of a journal.
    pub is_quote: bool,
}

impl Line {
    pub fn new(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }

    pub(super) fn timed(at: Timestamp, label: String, text: impl Into<String>) -> Self {
        Self {
            at: Some(at),
            label,
            ..Self::new(text)
        }
    }

    pub(super) fn quoted(self) -> Self {
        Self {
            is_quote: true,
            ..self
        }
    }
}

/// Builds the sections that have lines.
pub(super) fn sections(all: impl IntoIterator<Item = (&'static str, Vec<Line>)>) -> Vec<Section> {
    let filled = all.into_iter().filter(|(_, lines)| !lines.is_empty());
    Vec::from_iter(filled.map(|(title, lines)| Section { title, lines }))
}

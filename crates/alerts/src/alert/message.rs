//! Alert messages. Their content is built once, here; each kind of receiver only formats it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::problem::{FindingRecord, Number, RecordId};
use facts::name::list::{group_by_words, listed};
use facts::text::is_unprintable;
use health::words::exact_time;
use health::world::votes::PartitionVotes;
use judge::finding::text::{Text, numbered};
use judge::finding::{Finding, Severity};
use judge::rule::RuleId;

/// The maximum number of evidence lines in one message.
pub const MAX_EVIDENCE: usize = 3;
/// The maximum number of other findings that a message lists. The rest are only counted.
pub const MAX_OTHERS: usize = 5;

/// The reason for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageKind {
    /// The first message about the problem.
    Opened,
    /// The problem is still open, and its text has changed.
    Changed,
    /// The problem has become worse.
    Worse,
    /// Another problem was added to those that this message thread covers.
    More,
    /// The problem was over and has come back.
    Again,
    /// The problem is still open after a long time.
    Reminder,
    /// The problem is over.
    Over,
    /// The thread ends without good news: the problem has become part of another one, or its element
    /// is degraded in another way.
    Joined,
    /// The problem is over, but nobody is to be notified. Only for services that show open
    /// problems.
    Closed,
    /// The weekly summary, which belongs to no single problem.
    Weekly,
    /// The progress of a rollout, which has a thread but no problem.
    Progress,
}

impl MessageKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Opened => "opened",
            Self::Changed => "changed",
            Self::Worse => "worse",
            Self::More => "more",
            Self::Again => "again",
            Self::Reminder => "reminder",
            Self::Over => "over",
            Self::Joined => "joined",
            Self::Closed => "closed",
            Self::Weekly => "weekly",
            Self::Progress => "progress",
        }
    }

    /// Whether this kind of message ends its thread.
    pub fn is_end(self) -> bool {
        matches!(self, Self::Over | Self::Joined | Self::Closed)
    }
}

/// The content of one alert message, independent of the service that delivers it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub kind: MessageKind,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id. Names need not be unique.
    pub cluster_id: String,
    /// 0 if the message is about no problem: the weekly one, or a finding of the collector itself.
    #[serde(alias = "incident")]
    pub problem: Number,
    /// The finding that the headline is about, or 0.
    #[serde(alias = "fault")]
    pub record: RecordId,
    pub severity: Severity,
    pub rule: String,
    pub subject: String,
    /// The description of the problem, as also shown in the terminal and the web UI.
    pub text: Text,
    pub began_unix_ms: i64,
    /// The time of the state that this message describes.
    pub at_unix_ms: i64,
    /// The current quorum: `OK, 7 of 8 votes, 5 needed, can lose 2 nodes`. Empty if unknown.
    pub quorum: String,
    /// At most [`MAX_EVIDENCE`] lines of evidence.
    pub evidence: Vec<String>,
    /// The settings that changed just before.
    #[serde(default)]
    pub changes: Vec<String>,
    /// The urgent findings in this message. A new one can notify the receiver again.
    pub alarms: BTreeSet<Alarm>,
    /// The root cause, if the message is mainly about one of its effects.
    pub cause: Option<RecordId>,
    /// One sentence for each other finding in this message: at most [`MAX_OTHERS`], then a count
    /// of the rest.
    pub others: Vec<String>,
    /// The steps that fix the problem.
    pub remedy: Vec<String>,
    /// The URL of the problem's page. Empty if no pages are configured.
    pub link: String,
}

/// A finding with `Urgency::AtOnce`, as a message listed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Alarm {
    #[serde(alias = "fault")]
    pub record: RecordId,
    #[serde(deserialize_with = "judge::rule::deserialize")]
    pub rule: RuleId,
    /// Whether it predicted a reset.
    pub is_countdown: bool,
}

impl Alarm {
    pub(super) fn of(record: &FindingRecord) -> Self {
        Self {
            record: record.id,
            rule: record.rule,
            is_countdown: record.said.prediction.is_some(),
        }
    }
}

/// One labelled line below the headline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageLine {
    pub label: &'static str,
    pub words: String,
    /// Whether `words` is the URL of the problem's page.
    pub is_link: bool,
}

impl MessageLine {
    /// The label of the line that links to the page.
    pub const LINK_LABEL: &str = "page";
    /// The label of the line that has commands between backticks.
    pub const FIX_LABEL: &str = "fix";

    /// Puts several items below the label, one on each line.
    fn list(label: &'static str, items: &[String]) -> Self {
        match items {
            [only] => Self::new(label, only.clone()),
            _ => Self::new(
                label,
                items.iter().flat_map(|item| ["\n• ", item]).collect(),
            ),
        }
    }

    fn new(label: &'static str, words: String) -> Self {
        Self {
            label,
            words,
            is_link: false,
        }
    }
}

impl Message {
    /// The keyword that the title starts with: `CRITICAL`, `RESOLVED`.
    pub fn word(&self) -> &'static str {
        match (self.kind, self.severity) {
            (MessageKind::Over | MessageKind::Closed, _) => "RESOLVED",
            (MessageKind::Joined, _) => "EXPLAINED",
            (MessageKind::Weekly, _) => "WEEKLY",
            (MessageKind::Progress, _) => "ROLLOUT",
            (_, Severity::Critical) => "CRITICAL",
            (_, Severity::Warning) => "WARNING",
            (_, Severity::Info) => "INFO",
        }
    }

    /// Formats the title, for chats that show one above the body:
    /// `CRITICAL pve: switch sw-b is down`.
    pub fn title(&self) -> String {
        self.with_title_prefix(&self.text.title())
    }

    /// Formats the title, the detail and the people involved as one line.
    pub fn summary(&self) -> String {
        self.with_title_prefix(&self.text.attributed())
    }

    /// Puts the keyword and the cluster's name before `words`: `CRITICAL pve: still: …`.
    fn with_title_prefix(&self, words: &str) -> String {
        let prefix = match self.kind {
            MessageKind::Again => "again: ",
            MessageKind::Reminder => "still: ",
            _ => "",
        };
        format!("{} {}: {prefix}{words}", self.word(), self.cluster)
    }

    /// The lines below the headline, most important first.
    pub fn lines(&self) -> Vec<MessageLine> {
        let mut lines = vec![MessageLine::list("details", &self.text.body_lines())];

        // A message that ends its thread needs no evidence and no repair steps.
        if !self.kind.is_end() {
            lines.extend([
                MessageLine::list("also", &self.others),
                MessageLine::list("just before", &self.changes),
                MessageLine::new(MessageLine::FIX_LABEL, numbered(&self.remedy).join("\n")),
                MessageLine::list("seen", &self.evidence),
            ]);
        }

        let time_label = if self.kind.is_end() { "began" } else { "since" };
        lines.push(MessageLine::new("quorum", self.quorum.clone()));
        lines.push(MessageLine::new(time_label, exact_time(self.began_unix_ms)));
        if self.problem != 0 {
            lines.push(MessageLine::new("problem", format!("#{}", self.problem)));
        }
        lines.push(MessageLine {
            label: MessageLine::LINK_LABEL,
            words: self.link.clone(),
            is_link: true,
        });

        lines.retain(|line| !line.words.is_empty());
        lines
    }

    /// Headline and lines as plain text.
    pub fn text(&self) -> String {
        let mut text = self.title();
        for line in self.lines() {
            text.push('\n');
            text.push_str(line.label);
            text.push_str(": ");
            text.push_str(&line.words);
        }
        text
    }
}

/// Formats a finding's evidence. Identical evidence from several nodes shares a line, and what the
/// text already says is left out.
pub(super) fn evidence_lines(found: &Finding) -> Vec<String> {
    let mut groups = group_by_words(&found.evidence, |seen| (seen.node.as_str(), &seen.words));
    groups.retain(|seen| {
        found
            .text
            .clauses
            .iter()
            .all(|clause| *clause != seen.words)
    });
    let lines = groups
        .iter()
        .map(|seen| sanitize_line(&format!("{}: {}", seen.nodes, seen.words)));
    lines.take(MAX_EVIDENCE).collect()
}

/// Formats the votes. If the nodes disagree, each part of the cluster gets a line.
pub(super) fn quorum_line(votes: &[PartitionVotes]) -> String {
    if let [only] = votes {
        return only.to_string();
    }

    let parts = votes
        .iter()
        .map(|part| format!("{}: {part}", listed(&part.nodes)));
    MessageLine::list("", &Vec::from_iter(parts)).words
}

/// Truncates `text` to at most `letters` characters, including the ellipsis.
pub fn cut(text: &str, letters: usize) -> String {
    if text.chars().count() <= letters {
        return text.to_owned();
    }

    let kept: String = text.chars().take(letters.saturating_sub(1)).collect();
    format!("{kept}…")
}

/// Keeps the first `limit` items and appends a count of the rest.
pub(super) fn truncate_with_count(mut others: Vec<String>, limit: usize) -> Vec<String> {
    let more = others.len().saturating_sub(limit);
    others.truncate(limit);
    if more > 0 {
        others.push(format!("{more} more"));
    }
    others
}

/// Replaces unprintable characters. Names from nodes and switches can contain anything, and must
/// not add lines to a message.
pub(super) fn sanitize_line(text: &str) -> String {
    text.replace(is_unprintable, " ")
}

/// Replaces unprintable characters in every field of `text`, using [`sanitize_line`].
pub(super) fn sanitize_text(text: &Text) -> Text {
    let mut text = text.clone();
    text.headline = sanitize_line(&text.headline);
    for clause in &mut text.clauses {
        *clause = sanitize_line(clause);
    }
    for person in &mut text.people {
        person.name = sanitize_line(&person.name);
        person.reason = sanitize_line(&person.reason);
    }
    text
}

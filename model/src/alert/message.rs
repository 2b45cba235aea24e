//! What a chat is told of an incident: built once, here, and the same in every chat, whatever each makes of its looks.

use facts::name_list::group_by_words;
use facts::text::is_unprintable;
use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::finding::{Finding, Severity};
use crate::glance::PartitionVotes;
use crate::incident::Number;
use crate::text::{Text, numbered};

/// Lines of evidence in one message.
pub const MAX_EVIDENCE: usize = 3;
/// Of the other incidents of a group; more are counted.
pub const MAX_OTHERS: usize = 5;

/// The reason for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageKind {
    /// The first word of it.
    Opened,
    /// It is still there, and another sentence is true of it.
    Changed,
    /// It has become worse.
    Worse,
    /// Another incident of the same group.
    More,
    /// It was over, and is there again.
    Again,
    /// It is still there, after a long time.
    Reminder,
    /// It is over.
    Over,
    /// Another incident is its cause: what comes of it is told there.
    Joined,
    /// It is over, and nobody wants to be told: only for services that show what is open.
    Closed,
    /// What happened in a week; of no single incident.
    Weekly,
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
        }
    }

    /// Whether nothing more is to be done about it.
    pub fn is_end(self) -> bool {
        matches!(self, Self::Over | Self::Joined | Self::Closed)
    }
}

/// One message, the same for all chats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub kind: MessageKind,
    /// What the cluster is called.
    pub cluster: String,
    /// The cluster's id: its name need not be its own alone.
    pub cluster_id: String,
    pub incident: Number,
    pub severity: Severity,
    pub rule: String,
    pub subject: String,
    /// The same as in the terminal and on the page.
    pub text: Text,
    pub began_unix_ms: i64,
    /// When this became true.
    pub at_unix_ms: i64,
    /// What it means for quorum now: `OK, 7 of 8 votes, 5 needed, can lose 2 nodes`. Empty where nobody knows.
    pub quorum: String,
    /// What proves it, at most [`MAX_EVIDENCE`] lines.
    pub evidence: Vec<String>,
    /// Findings that this one explains.
    pub explains: usize,
    /// The incidents in this message that are sent at once. A new one calls the receiver again.
    pub alarms: BTreeSet<Number>,
    /// The root cause, if the message leads with an effect.
    pub cause: Option<Number>,
    /// The sentences of other incidents that are told together with this one, at most [`MAX_OTHERS`] and then how many more.
    pub others: Vec<String>,
    /// What to do, step by step.
    pub remedy: Vec<String>,
    /// Where the page of this incident is. Empty: no pages are configured.
    pub link: String,
}

/// One line below the headline: what it is, and its words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageLine {
    pub label: &'static str,
    pub words: String,
    /// The words are the address of the incident's page.
    pub is_link: bool,
}

impl MessageLine {
    /// The label of the line that links to the page.
    pub const LINK_LABEL: &str = "page";
}

impl Message {
    /// What it is, before everything else: `CRITICAL`, `RESOLVED`.
    pub fn word(&self) -> &'static str {
        match (self.kind, self.severity) {
            (MessageKind::Over | MessageKind::Closed, _) => "RESOLVED",
            (MessageKind::Joined, _) => "EXPLAINED",
            (MessageKind::Weekly, _) => "WEEKLY",
            (_, Severity::Critical) => "CRITICAL",
            (_, Severity::Warning) => "WARNING",
            (_, Severity::Info) => "INFO",
        }
    }

    /// `CRITICAL pve: switch sw-b is down`, for chats that show a title above the rest.
    pub fn title(&self) -> String {
        self.labelled(&self.text.headline)
    }

    /// The title, the detail and the people in one line.
    pub fn summary(&self) -> String {
        self.labelled(&self.text.attributed())
    }

    fn labelled(&self, words: &str) -> String {
        let again = match self.kind {
            MessageKind::Again => "again: ",
            MessageKind::Reminder => "still: ",
            MessageKind::Opened | MessageKind::Changed | MessageKind::Worse | MessageKind::More => {
                ""
            }
            MessageKind::Over | MessageKind::Joined | MessageKind::Closed | MessageKind::Weekly => {
                ""
            }
        };
        format!("{} {}: {again}{words}", self.word(), self.cluster)
    }

    /// All below the headline, the most important first.
    pub fn lines(&self) -> Vec<MessageLine> {
        let mut lines = Vec::new();
        let mut line = |label, words: String| {
            if !words.is_empty() {
                lines.push(MessageLine {
                    label,
                    words,
                    is_link: false,
                });
            }
        };
        line(
            if self.kind.is_end() { "began" } else { "since" },
            moment(self.began_unix_ms),
        );
        line("quorum", self.quorum.clone());
        // Nothing is to be done or proved any more.
        if !self.kind.is_end() {
            let label = match self.kind {
                MessageKind::Weekly => "note",
                _ => "and",
            };
            for other in &self.others {
                line(label, other.clone());
            }
            for seen in &self.evidence {
                line("seen", seen.clone());
            }
            if self.explains > 0 {
                line("effects", counted(self.explains));
            }
            line("do", numbered(&self.remedy).join("\n"));
        }
        if self.kind != MessageKind::Weekly {
            line("incident", format!("#{} {}", self.incident, self.rule));
        }
        if !self.link.is_empty() {
            lines.push(MessageLine {
                label: MessageLine::LINK_LABEL,
                words: self.link.clone(),
                is_link: true,
            });
        }
        lines
    }

    /// Headline and lines as plain text.
    pub fn text(&self) -> String {
        let mut text = self.summary();
        for line in self.lines() {
            text.push('\n');
            text.push_str(line.label);
            text.push_str(": ");
            text.push_str(&line.words);
        }
        text
    }
}

/// What proves a finding; the same words of several nodes are one line.
pub(super) fn evidence_lines(found: &Finding) -> Vec<String> {
    let groups = group_by_words(&found.evidence, |seen| (seen.node.as_str(), &seen.words));
    let lines = groups
        .iter()
        .map(|seen| one_line(&format!("{}: {}", seen.nodes, seen.words)));
    lines.take(MAX_EVIDENCE).collect()
}

/// The votes of all partitions in one line.
pub(super) fn quorum_line(votes: &[PartitionVotes]) -> String {
    let partitions: Vec<String> = votes.iter().map(ToString::to_string).collect();
    partitions.join("; ")
}

fn counted(explained: usize) -> String {
    match explained {
        1 => "1 more finding".to_owned(),
        more => format!("{more} more findings"),
    }
}

/// `2026-11-22 14:03:22 UTC`
pub fn moment(unix_ms: i64) -> String {
    Timestamp::from_millisecond(unix_ms).map_or_else(
        |_| "an invalid time".to_owned(),
        |at| at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
    )
}

/// `42 s`, `7 min`, `3 h 5 min`, `2 d 4 h`
pub fn lasting(ms: i64) -> String {
    let seconds = ms.max(0) / 1_000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {} min", minutes % 60),
        (days, hours, _) => format!("{days} d {} h", hours % 24),
    }
}

/// At most so many letters, and never within one.
pub fn cut(text: &str, letters: usize) -> String {
    match text.char_indices().nth(letters) {
        None => text.to_owned(),
        Some(_) => {
            let kept: String = text.chars().take(letters.saturating_sub(1)).collect();
            format!("{kept}…")
        }
    }
}

/// The same in bytes, for services that count them.
pub fn cut_bytes(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    let room = bytes.saturating_sub('…'.len_utf8());
    let end = text
        .char_indices()
        .map(|(at, _)| at)
        .take_while(|at| *at <= room)
        .last();
    format!("{}…", text.get(..end.unwrap_or(0)).unwrap_or_default())
}

/// At most so many, and then how many more there are.
pub(super) fn first_of(mut others: Vec<String>, most: usize) -> Vec<String> {
    let more = others.len().saturating_sub(most);
    others.truncate(most);
    if more > 0 {
        others.push(format!("{more} more"));
    }
    others
}

/// What nodes and switches call themselves can hold anything; a message has lines of its own.
pub(super) fn one_line(text: &str) -> String {
    text.replace(is_unprintable, " ")
}

/// Applies [`one_line`] to every part.
pub(super) fn printable(text: &Text) -> Text {
    let mut text = text.clone();
    let people = text.people.iter_mut();
    let personal = people.flat_map(|one| [&mut one.name, &mut one.reason]);
    for part in personal.chain([&mut text.headline, &mut text.detail]) {
        *part = one_line(part);
    }
    text
}

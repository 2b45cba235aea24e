//! Alert messages. Their content is built once, here; each kind of receiver only formats it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::problem::{FindingRecord, Number, RecordId};
use facts::text::is_unprintable;
use health::words::{News, Step, clock, hour_and_minute};
use judge::finding::Severity;
use judge::rule::RuleId;

/// The reason for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageKind {
    /// The first message about the problem.
    Opened,
    /// The problem is still open, and its text has changed.
    Changed,
    /// The cause was found after the first message. It is an edit where the service has those.
    Located,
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
            Self::Located => "located",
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
    #[serde(alias = "text")]
    pub news: News,
    pub began_unix_ms: i64,
    /// The time of the state that this message describes.
    pub at_unix_ms: i64,
    /// The urgent findings in this message. A new one can notify the receiver again.
    pub alarms: BTreeSet<Alarm>,
    /// The root cause, if the message is mainly about one of its effects.
    pub cause: Option<RecordId>,
    /// Further lines. An alert has at most one: about other findings, or about what the problem has cost.
    pub others: Vec<String>,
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
            is_countdown: record.details.prediction.is_some(),
        }
    }
}

/// One line below the title.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageLine {
    pub words: String,
    /// Whether it is the step. Only there can a receiver trust the backticks around commands.
    pub is_step: bool,
}

impl From<String> for MessageLine {
    fn from(words: String) -> Self {
        Self {
            words,
            is_step: false,
        }
    }
}

/// After this time, the hour alone does not say when a problem began.
const SAME_DAY_MS: i64 = 12 * 3_600_000;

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
        self.with_title_prefix(&self.news.title())
    }

    /// Formats the title, the cause and the people involved as one line.
    pub fn summary(&self) -> String {
        self.with_title_prefix(&self.news.attributed())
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

    /// Returns the lines below the title: cause, step, anything else, and number and time. The link
    /// belongs at the end of the last one.
    pub fn lines(&self) -> Vec<MessageLine> {
        let mut lines = vec![MessageLine::from(self.news.cause_line())];
        lines.push(MessageLine {
            words: self.news.step_line(),
            is_step: true,
        });
        lines.extend(self.others.iter().cloned().map(MessageLine::from));

        let time = match self.at_unix_ms.saturating_sub(self.began_unix_ms) {
            ..SAME_DAY_MS => hour_and_minute(self.began_unix_ms),
            _ => clock(self.began_unix_ms),
        };
        let number = match self.problem {
            0 => String::new(),
            number => format!("#{number}, "),
        };
        let since = if self.kind.is_end() { "began" } else { "since" };
        let people = String::from_iter(self.news.people.iter().map(|person| format!(", {person}")));
        lines.push(format!("{number}{since} {time}{people}").into());

        lines.retain(|line| !line.words.is_empty());
        lines
    }

    /// Returns the whole message as plain text.
    pub fn text(&self) -> String {
        let lines = self
            .lines()
            .into_iter()
            .map(|line| format!("\n{}", line.words));
        let text = format!(
            "{}{}  {}",
            self.title(),
            String::from_iter(lines),
            self.link
        );
        text.trim_end().to_owned()
    }
}

/// Truncates `text` to at most `letters` characters, including the ellipsis.
pub fn cut(text: &str, letters: usize) -> String {
    if text.chars().count() <= letters {
        return text.to_owned();
    }

    let kept: String = text.chars().take(letters.saturating_sub(1)).collect();
    format!("{kept}…")
}

/// Replaces unprintable characters. Names from nodes and switches can contain anything, and must
/// not add lines to a message.
pub(super) fn sanitize_line(text: &str) -> String {
    text.replace(is_unprintable, " ")
}

/// Replaces unprintable characters in every part of the news, using [`sanitize_line`].
pub(super) fn sanitize_news(news: &News) -> News {
    let mut news = news.clone();
    let mut parts = vec![
        &mut news.harm,
        &mut news.cause,
        &mut news.change,
        &mut news.caution,
    ];
    match &mut news.step {
        Some(Step::Look(words) | Step::Wait(words)) => parts.push(words),
        Some(Step::Run { command, .. } | Step::Read { command, .. }) => parts.push(command),
        // These have only validated names.
        Some(Step::Set { .. } | Step::Rename { .. }) | None => {}
    }
    for person in &mut news.people {
        parts.extend([&mut person.name, &mut person.reason]);
    }

    for part in parts {
        *part = sanitize_line(part);
    }
    news
}

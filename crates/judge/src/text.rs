//! Structured, human-readable text for findings, reasons, incidents and messages.
//!
//! Each field is written where the facts are known. Terminal, web UI and chats combine the fields;
//! no code parses them. Names of people, and whatever they typed, are only ever in an
//! [`Attribution`], so a view can hide personal data by dropping those.

use std::fmt;

use facts::identity::short_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The description of a finding, a reason, an incident or a message.
///
/// `Display` gives `headline: detail`, without people. [`Text::attributed`] adds them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Text {
    /// The news, in about twelve words at most. It makes sense alone.
    pub headline: String,
    /// Numbers, lists and consequences. It can be empty.
    pub detail: String,
    pub people: Vec<Attribution>,
}

/// A person's part in something, with the reason that the person gave.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attribution {
    pub action: PersonAction,
    /// The identity in the person's certificate or login.
    pub name: String,
    pub reason: String,
}

/// The action that an [`Attribution`] records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PersonAction {
    /// Began a maintenance, and owns it.
    Began,
    /// Ended a maintenance by force.
    Broke,
    /// Accepted a warning.
    Accepted,
}

impl Text {
    pub fn new(headline: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            headline: headline.into(),
            detail: detail.into(),
            people: Vec::new(),
        }
    }

    /// Appends a clause to the detail.
    #[must_use]
    pub fn and(mut self, clause: &str) -> Self {
        if !self.detail.is_empty() && !clause.is_empty() {
            self.detail.push_str("; ");
        }
        self.detail.push_str(clause);
        self
    }

    #[must_use]
    pub fn by(mut self, people: impl IntoIterator<Item = Attribution>) -> Self {
        self.people.extend(people);
        self
    }

    /// Returns a text with the given headline, and with this text's headline and detail as its
    /// detail.
    #[must_use]
    pub fn under(&self, headline: impl Into<String>) -> Self {
        Self::new(headline, self.to_string()).by(self.people.clone())
    }

    /// Everything in one line: `headline: detail; begun by anna (new kernel)`.
    pub fn attributed(&self) -> String {
        Self::new(&self.headline, self.body()).to_string()
    }

    /// Formats the detail and the people, for views that show the headline separately.
    pub fn body(&self) -> String {
        let people = self.people.iter().map(ToString::to_string);
        people.fold(self.clone(), |text, one| text.and(&one)).detail
    }
}

/// Converts a string into a text that has only a headline.
impl From<String> for Text {
    fn from(headline: String) -> Self {
        Self::new(headline, "")
    }
}

impl From<&str> for Text {
    fn from(headline: &str) -> Self {
        Self::new(headline, "")
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.detail.as_str() {
            "" => f.write_str(&self.headline),
            detail => write!(f, "{}: {detail}", self.headline),
        }
    }
}

impl fmt::Display for Attribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = match self.action {
            PersonAction::Began => "begun",
            PersonAction::Broke => "ended by force",
            PersonAction::Accepted => "accepted",
        };
        write!(f, "{done} by {} ({})", short_name(&self.name), self.reason)
    }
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

/// The steps of a remedy as lines. They are numbered if there are several.
pub fn numbered(steps: &[String]) -> Vec<String> {
    if steps.len() == 1 {
        return steps.to_vec();
    }
    let lines = (1..).zip(steps);
    lines
        .map(|(number, step)| format!("{number}. {step}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_are_printed_by_attributed_but_not_by_display() {
        let anna = Attribution {
            action: PersonAction::Began,
            name: "anna".to_owned(),
            reason: "new kernel".to_owned(),
        };
        let text = Text::from("a").by([anna]);
        assert_eq!(text.to_string(), "a");
        assert_eq!(text.attributed(), "a: begun by anna (new kernel)");
        let text = text.and("b").and("").and("c").under("z");
        assert_eq!(text.to_string(), "z: a: b; c");
        assert_eq!(text.body(), "a: b; c; begun by anna (new kernel)");
    }

    #[test]
    fn remedy_steps_are_numbered_only_if_there_are_several() {
        let steps = ["a".to_owned(), "b".to_owned()];
        assert_eq!(numbered(&steps), ["1. a", "2. b"]);
        assert_eq!(numbered(&steps[..1]), ["a"]);
        assert!(numbered(&[]).is_empty());
    }
}

//! Types shared by all text parsers: numbered lines, bad lines and errors.
//!
//! A parser skips lines that it does not recognise. A recognised but unreadable line becomes a
//! [`BadLine`] with its number and text, and its value stays unknown. So a bad line never affects
//! the rest of the text, and never passes for a good value.

pub mod shell_command;
pub mod word;

use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// How many bad lines of one text are kept; the rest are only counted, so that garbage cannot grow
/// a report.
pub const MAX_BAD_LINES: usize = 50;
/// How many characters of a bad line are kept.
pub const MAX_BAD_LINE_CHARS: usize = 200;
/// The maximum length of a reason, which may quote the input.
const MAX_WHY_CHARS: usize = 400;

/// The placeholder for a secret in a fact. Reports leave the node, and keys must not.
pub const SECRET: &str = "(secret)";

/// A number with a noun whose plural ends in s: `1 port`, `2 ports`.
pub fn counted<N: Copy + Display + PartialEq + From<u8>>(count: N, noun: &str) -> String {
    let s = if count == N::from(1) { "" } else { "s" };
    format!("{count} {noun}{s}")
}

/// Returns the first `max_chars` characters, and an ellipsis if there are more.
pub fn truncated(text: &str, max_chars: usize) -> String {
    let more = text.chars().nth(max_chars).map(|_| '…');
    text.chars().take(max_chars).chain(more).collect()
}

/// Formats an error and its causes on one line, without repetitions.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        let cause = cause.to_string();
        // Some libraries print their cause themselves, and tonic's "transport error" adds nothing.
        if !text.ends_with(&cause) && cause != "transport error" {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Whether a character can control a terminal or disguise text: control characters, direction
/// overrides and invisible characters. They are removed from untrusted text before display.
pub fn is_unprintable(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            '\u{61c}'
                | '\u{200b}'..='\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{feff}'
                | '\u{e0000}'..='\u{e007f}'
        )
}

/// Replaces each unprintable character with its escape, such as `\n`. The result is one line.
pub fn escape_unprintable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_unprintable(letter) {
            escaped.extend(letter.escape_default());
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Shortens another program's error for one of our sentences, in which backticks mark a command.
pub(crate) fn excerpt(error: &str) -> String {
    const MAX_CHARS: usize = 200;

    let error = error.trim().trim_end_matches('.');
    let start: String = error.chars().take(MAX_CHARS).collect();
    escape_unprintable(&start).replace('`', "'")
}

/// A line that the parser knows but cannot read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("line {line_number}: cannot read {line:?}: {why}")]
pub struct BadLine {
    /// The line's number in the text, counted from 1.
    pub line_number: usize,
    /// The original line, truncated to [`MAX_BAD_LINE_CHARS`].
    pub line: String,
    /// The reason, such as "votes are not a whole number".
    pub why: String,
}

impl BadLine {
    pub fn new(line: Line<'_>, why: impl Into<String>) -> Self {
        Self::at(line.number, line.text, why)
    }

    /// Quotes any text, such as a part of a long line.
    pub(crate) fn at(line_number: usize, text: &str, why: impl Into<String>) -> Self {
        Self {
            line_number,
            line: text.chars().take(MAX_BAD_LINE_CHARS).collect(),
            why: truncated(&why.into(), MAX_WHY_CHARS),
        }
    }
}

/// A text that cannot be parsed at all.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("it is empty")]
    Empty,
    /// The tool printed an error instead of an answer: `Cannot initialize QUORUM service`.
    #[error("the tool answered: {message}")]
    ToolFailed { message: String },
    #[error("unknown format; it begins with {first_line:?}")]
    Foreign { first_line: String },
    #[error(transparent)]
    BadLine(#[from] BadLine),
}

impl Unreadable {
    /// Creates the error for text in an unexpected format: `Empty` if it is blank, else `Foreign`.
    pub fn foreign(text: &str) -> Self {
        match text.lines().map(str::trim).find(|line| !line.is_empty()) {
            None => Self::Empty,
            Some(line) => Self::Foreign {
                first_line: line.chars().take(MAX_BAD_LINE_CHARS).collect(),
            },
        }
    }

    /// Creates the error for a tool that printed this line instead of a result.
    pub fn tool_failed(line: &str) -> Self {
        Self::ToolFailed {
            message: line.trim().chars().take(MAX_BAD_LINE_CHARS).collect(),
        }
    }

    /// Returns `ToolFailed` with the first line that matches `is_complaint`. Without such a line,
    /// reports an unexpected format.
    pub fn complaint_in(text: &str, is_complaint: impl Fn(&str) -> bool) -> Self {
        let complaint = text.lines().map(str::trim).find(|line| is_complaint(line));
        complaint.map_or_else(|| Self::foreign(text), Self::tool_failed)
    }

    /// Treats the first non-empty line as the tool's error message.
    pub fn complaint(text: &str) -> Self {
        Self::complaint_in(text, |line| !line.is_empty())
    }

    /// Parses the text as JSON. Text that does not start like JSON is treated as the tool's error
    /// message.
    pub fn unless_json<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Self> {
        serde_json::from_str(text).map_err(|error| {
            if text.trim_start().starts_with(['[', '{']) {
                Self::from_json(text, &error)
            } else {
                Self::complaint(text)
            }
        })
    }

    /// Converts a serde_json error, quoting the line where it occurred.
    pub fn from_json(text: &str, error: &serde_json::Error) -> Self {
        if text.trim().is_empty() {
            return Self::Empty;
        }
        let at = error.line().max(1);
        let line = text.lines().nth(at - 1).unwrap_or_default();
        // Tools print one long line, so quote the text around the column.
        let from = error.column().saturating_sub(MAX_BAD_LINE_CHARS / 2);
        let around: String = line.chars().skip(from).take(MAX_BAD_LINE_CHARS).collect();
        Self::BadLine(BadLine::at(at, &around, error.to_string()))
    }
}

/// A value read from a text, and the lines of it that could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parsed<T> {
    pub value: T,
    /// The lines that could not be parsed, in text order and at most [`MAX_BAD_LINES`].
    pub bad_lines: Vec<BadLine>,
}

impl<T> Parsed<T> {
    /// Wraps a value that was parsed without bad lines.
    pub fn whole(value: T) -> Self {
        Self {
            value,
            bad_lines: Vec::new(),
        }
    }

    pub fn map<U>(self, turn: impl FnOnce(T) -> U) -> Parsed<U> {
        Parsed {
            value: turn(self.value),
            bad_lines: self.bad_lines,
        }
    }
}

/// Collects bad lines up to [`MAX_BAD_LINES`]; the last one kept then says how many more there
/// were.
#[derive(Debug, Default)]
pub struct BadLines {
    kept: Vec<BadLine>,
    dropped: usize,
}

impl BadLines {
    pub fn push(&mut self, bad_line: BadLine) {
        if self.kept.len() < MAX_BAD_LINES {
            self.kept.push(bad_line);
        } else {
            self.dropped += 1;
        }
    }

    /// Takes the value out of a result; an error becomes a bad line and the value stays unknown.
    pub fn keep<T>(&mut self, result: Result<T, BadLine>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(bad_line) => {
                self.push(bad_line);
                None
            }
        }
    }

    /// Combines the parsed value with the bad lines collected so far.
    pub fn with<T>(mut self, value: T) -> Parsed<T> {
        if self.dropped > 0
            && let Some(last) = self.kept.last_mut()
        {
            last.why = format!("{} (and {} more bad lines)", last.why, self.dropped);
        }
        Parsed {
            value,
            bad_lines: self.kept,
        }
    }
}

/// One line of a text: its number from 1, and its text without line end or trailing blanks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line<'a> {
    pub number: usize,
    pub text: &'a str,
}

impl<'a> Line<'a> {
    /// Splits `Key: value` at the first colon; both sides trimmed.
    pub fn key_value(self) -> Option<(&'a str, &'a str)> {
        self.text
            .split_once(':')
            .map(|(key, value)| (key.trim(), value.trim()))
    }

    /// Parses `value` as a number. The error says that `what` is not a number.
    pub fn number<N: std::str::FromStr>(self, value: &str, what: &str) -> Result<N, BadLine> {
        value
            .trim()
            .parse()
            .map_err(|_| BadLine::new(self, format!("{what} is not a number")))
    }

    /// Returns a value of this line without its blanks, unless nothing is left.
    pub fn word(self, value: &str) -> Result<&str, BadLine> {
        match value.trim() {
            "" => Err(BadLine::new(self, "the value is missing")),
            word => Ok(word),
        }
    }

    pub fn is_blank(self) -> bool {
        self.text.trim().is_empty()
    }

    /// How many blanks or tabs the line begins with.
    pub fn indent(self) -> usize {
        self.text.len() - self.text.trim_start().len()
    }
}

/// The first word, and what follows it without the blanks between.
pub(crate) fn split_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

pub(crate) fn is_digits(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

/// The lines of a text, numbered. CRLF and a missing final newline make no difference.
pub fn lines(text: &str) -> impl Iterator<Item = Line<'_>> {
    text.lines().enumerate().map(|(index, text)| Line {
        number: index + 1,
        text: text.trim_end(),
    })
}

/// Returns the number of the last line if it has no newline. The text may be truncated there, so a
/// value that still parses when truncated (a number, an address) cannot be trusted.
pub fn unended_line(text: &str) -> Option<usize> {
    let is_ended = text.is_empty() || text.ends_with('\n');
    (!is_ended).then(|| text.lines().count())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn control_and_bidi_characters_are_unprintable() {
        let hostile = "sw\u{202e}1-a\u{7}\u{1b}[2J\u{2066}\u{200b}\u{e0041}";
        assert_eq!(hostile.replace(is_unprintable, ""), "sw1-a[2J");
        assert_eq!(
            "Zürich 交换机 🦀".replace(is_unprintable, ""),
            "Zürich 交换机 🦀"
        );
    }

    #[test]
    fn finds_unterminated_last_line() {
        assert_eq!(unended_line(""), None);
        assert_eq!(unended_line("a\nb\n"), None);
        assert_eq!(unended_line("a\nb"), Some(2));
        assert_eq!(unended_line("a\r\nb\r"), Some(2));
    }

    #[test]
    fn line_endings_do_not_matter() {
        let texts: Vec<_> = lines("a: 1\r\n b  \r\nc").map(|line| line.text).collect();
        assert_eq!(texts, ["a: 1", " b", "c"]);
    }

    #[test]
    fn number_of_stored_bad_lines_is_limited() {
        let mut bad_lines = BadLines::default();
        for number in 1..=1000 {
            bad_lines.push(BadLine::new(
                Line {
                    number,
                    text: &"x".repeat(9999),
                },
                "ä".repeat(9999),
            ));
        }
        let parsed = bad_lines.with(());
        assert_eq!(parsed.bad_lines.len(), MAX_BAD_LINES);
        assert!(
            parsed
                .bad_lines
                .iter()
                .all(|bad| bad.line.len() == MAX_BAD_LINE_CHARS)
        );
        assert!(
            parsed
                .bad_lines
                .iter()
                .all(|bad| bad.why.chars().count() < 2 * MAX_WHY_CHARS)
        );
        assert!(parsed.bad_lines.last().unwrap().why.contains("950 more"));
    }

    #[test]
    fn bad_line_shows_number_text_and_reason() {
        let line = Line {
            number: 7,
            text: "Total votes:      many",
        };
        let error = line.number::<u32>("many", "the vote count").unwrap_err();
        expect![[
            r#"line 7: cannot read "Total votes:      many": the vote count is not a number"#
        ]]
        .assert_eq(&error.to_string());
    }
}

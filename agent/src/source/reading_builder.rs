//! Makes one reading of several texts: what could be read is kept, what could not is said.

use std::sync::Arc;

use facts::read_error::{ReadError, ReadErrorKind};
use facts::reading::{Problem, Reading};
use facts::text::{BadLine, Parsed, Unreadable};
use jiff::Timestamp;

use crate::host::{Host, HostCommand, HostError, RawText};

/// There is something, but it could not be read; why is among the problems. Never to be taken for nothing being there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotRead;

/// Collects the texts and the problems of one reading.
#[derive(Debug, Default)]
pub(crate) struct ReadingBuilder {
    /// The oldest of the texts: a fact is as old as the oldest thing it stands on.
    at: Option<Timestamp>,
    problems: Vec<Problem>,
    /// The greatest kind among the errors so far. It is used if the whole reading fails.
    error_kind: Option<ReadErrorKind>,
}

impl ReadingBuilder {
    /// Takes what a parser made of a text; what it could not read is kept as a problem.
    pub(crate) fn take<T>(
        &mut self,
        text: &RawText,
        parsed: Result<Parsed<T>, Unreadable>,
    ) -> Option<T> {
        self.take_from(&text.source, text.at, parsed)
    }

    /// As [`Self::take`], for a text that was read in pieces.
    pub(crate) fn take_from<T>(
        &mut self,
        source: &str,
        at: Timestamp,
        parsed: Result<Parsed<T>, Unreadable>,
    ) -> Option<T> {
        match parsed {
            Ok(Parsed { value, bad_lines }) => {
                self.at = Some(self.at.map_or(at, |oldest| oldest.min(at)));
                self.problems
                    .extend(bad_lines.into_iter().map(|bad| Problem::line(source, bad)));
                Some(value)
            }
            Err(Unreadable::BadLine(bad_line)) => {
                self.refuse(source, bad_line);
                None
            }
            Err(unreadable) => {
                self.error(source, unreadable);
                None
            }
        }
    }

    /// Takes what was read without any text.
    pub(crate) fn value<T>(&mut self, at: Timestamp, value: T) -> Option<T> {
        let bad_lines = Vec::new();
        self.take_from("", at, Ok(Parsed { value, bad_lines }))
    }

    /// Takes what the host found; an error is kept as a problem.
    pub(crate) fn found<T: Default>(&mut self, source: &str, found: Result<T, HostError>) -> T {
        found.unwrap_or_else(|error| {
            self.error(source, &error);
            T::default()
        })
    }

    /// As [`Self::found`], for where nothing being there says something.
    pub(crate) fn seen<T>(
        &mut self,
        source: &str,
        found: Result<T, HostError>,
    ) -> Result<T, NotRead> {
        found.map_err(|error| {
            self.error(source, &error);
            NotRead
        })
    }

    /// What a parser makes of a file; `None`: there is no such file.
    pub(crate) fn file<T>(
        &mut self,
        host: &Host,
        path: &str,
        parse: fn(&str) -> Result<Parsed<T>, Unreadable>,
    ) -> Result<Option<T>, NotRead> {
        let Some(text) = self.seen(path, host.read(path))? else {
            return Ok(None);
        };
        let read = self.take(&text, parse(&text.text));
        read.map(Some).ok_or(NotRead)
    }

    /// What a command answers; an answer that could not be had is kept as a problem.
    pub(crate) fn ask(&mut self, host: &Host, command: &HostCommand) -> Vec<Arc<RawText>> {
        let answers = self.found(command.path, host.ask(command));
        let readable = answers.into_iter().filter_map(|answer| match answer {
            Ok(text) => Some(text),
            Err((source, error)) => {
                self.error(&source, &error);
                None
            }
        });
        readable.collect()
    }

    /// What a parser makes of a command's answer; of several in a capture, of the first that can be read.
    pub(crate) fn answer<T>(
        &mut self,
        host: &Host,
        command: &HostCommand,
        parse: fn(&str) -> Result<Parsed<T>, Unreadable>,
    ) -> Option<T> {
        let texts = self.ask(host, command);
        texts
            .iter()
            .find_map(|text| self.take(text, parse(&text.text)))
    }

    /// A line that was read, but leads to nothing.
    pub(crate) fn refuse(&mut self, source: &str, bad_line: BadLine) {
        self.error_kind = self.error_kind.max(Some(ReadErrorKind::Malformed));
        self.problems.push(Problem::line(source, bad_line));
    }

    /// Records that a source could not be read.
    pub(crate) fn error(&mut self, source: &str, error: impl Into<ReadError>) {
        let ReadError { kind, detail } = error.into();
        self.error_kind = self.error_kind.max(Some(kind));
        self.remark(source, detail);
    }

    /// Something that is wrong with a text as a whole, or with several of them together.
    pub(crate) fn remark(&mut self, source: &str, why: impl Into<String>) {
        self.problems.push(Problem::whole(source, why));
    }

    /// Known if anything could be read; failed if there was something but nothing of it could be read; else absent.
    pub(crate) fn finish<T>(self, value: Option<T>) -> Reading<T> {
        match (value, self.at) {
            (Some(value), Some(at)) => Reading::Known {
                value,
                at,
                problems: self.problems,
            },
            _ if self.problems.is_empty() => Reading::Absent,
            _ => self.fail(),
        }
    }

    /// Failed, whatever else could be read.
    pub(crate) fn fail<T>(self) -> Reading<T> {
        let problems: Vec<String> = self.problems.iter().map(describe).collect();
        let kind = self.error_kind.unwrap_or(ReadErrorKind::Other);
        Reading::Failed(ReadError::new(kind, problems.join("; ")))
    }
}

/// One problem in one sentence.
fn describe(problem: &Problem) -> String {
    match (&problem.line_number, &problem.line) {
        (Some(number), Some(line)) => {
            format!(
                "{}: line {number}: cannot read {line:?}: {}",
                problem.source, problem.why
            )
        }
        _ => format!("{}: {}", problem.source, problem.why),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    fn kind_of(errors: &[&HostError]) -> ReadErrorKind {
        let mut builder = ReadingBuilder::default();
        for error in errors {
            builder.error("etc/pve/.members", *error);
        }
        match builder.finish::<()>(None) {
            Reading::Failed(error) => error.kind,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn no_other_error_hides_a_timeout() {
        let denied = HostError::Read {
            path: "/etc/pve/.members".into(),
            source: io::ErrorKind::PermissionDenied.into(),
        };
        let hangs = HostError::Hangs {
            what: "/etc/pve/.members".to_owned(),
            on: "/etc/pve",
        };
        let remembered = HostError::SameAsBefore(ReadError::from(&hangs));
        assert_eq!(kind_of(&[&HostError::NotMounted]), ReadErrorKind::Other);
        assert_eq!(kind_of(&[&denied]), ReadErrorKind::Denied);
        assert_eq!(kind_of(&[&denied, &hangs, &denied]), ReadErrorKind::Timeout);
        assert_eq!(kind_of(&[&remembered]), ReadErrorKind::Timeout);
    }
}

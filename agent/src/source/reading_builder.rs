//! Combines the files and command outputs of one data source into one [`Reading`]. Readable parts
//! are kept, and unreadable ones are listed as problems.

use std::sync::Arc;

use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::reading::{ReadProblem, Reading};
use facts::text::{BadLine, Parsed, Unreadable, error_chain};
use jiff::Timestamp;

use crate::host::netlink::{KernelAnswer, NetlinkError};
use crate::host::{Host, HostCommand, HostError, RawText};

/// Marks data that exists but could not be read. The builder has recorded the reason. Never treat
/// such data as absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotRead;

/// Collects the texts and the problems of one reading.
#[derive(Debug, Default)]
pub(crate) struct ReadingBuilder {
    /// When the oldest input was read. This becomes the timestamp of the result.
    at: Option<Timestamp>,
    problems: Vec<ReadProblem>,
    /// The highest-ranking error kind so far, reported if the whole reading fails.
    error_kind: Option<ReadErrorKind>,
}

impl ReadingBuilder {
    pub(crate) fn into_problems(self) -> Vec<ReadProblem> {
        self.problems
    }

    /// Returns the parsed value of a text, and records unreadable parts as problems.
    pub(crate) fn accept_parsed<T>(
        &mut self,
        text: &RawText,
        parsed: Result<Parsed<T>, Unreadable>,
    ) -> Option<T> {
        self.accept_parsed_at(&text.source, text.at, parsed)
    }

    /// Like [`Self::accept_parsed`], for a text that was read in pieces.
    pub(crate) fn accept_parsed_at<T>(
        &mut self,
        source: &str,
        at: Timestamp,
        parsed: Result<Parsed<T>, Unreadable>,
    ) -> Option<T> {
        match parsed {
            Ok(Parsed { value, bad_lines }) => {
                self.at = Some(self.at.map_or(at, |oldest| oldest.min(at)));
                self.problems.extend(
                    bad_lines
                        .into_iter()
                        .map(|bad| ReadProblem::line(source, bad)),
                );
                Some(value)
            }
            Err(Unreadable::BadLine(bad_line)) => {
                self.record_bad_line(source, bad_line);
                None
            }
            Err(unreadable) => {
                self.record_error(source, unreadable);
                None
            }
        }
    }

    /// Records that `value` was obtained at `at` without parsing a text, and returns it.
    pub(crate) fn accept_value<T>(&mut self, at: Timestamp, value: T) -> Option<T> {
        let bad_lines = Vec::new();
        self.accept_parsed_at("", at, Ok(Parsed { value, bad_lines }))
    }

    /// Returns the value of a successful file or command access. On error, records a problem and
    /// returns the default value.
    pub(crate) fn or_record_error<T: Default>(
        &mut self,
        source: &str,
        found: Result<T, HostError>,
    ) -> T {
        self.or_not_read(source, found).unwrap_or_default()
    }

    /// Like [`Self::or_record_error`], for callers that must tell an error from absent data.
    pub(crate) fn or_not_read<T>(
        &mut self,
        source: &str,
        found: Result<T, HostError>,
    ) -> Result<T, NotRead> {
        found.map_err(|error| {
            self.record_error(source, &error);
            NotRead
        })
    }

    /// Returns the value of the kernel's answer, and records its problems or its error.
    pub(crate) fn kernel_answer<T>(
        &mut self,
        answer: Result<KernelAnswer<T>, NetlinkError>,
    ) -> Option<T> {
        const SOURCE: &str = "rtnetlink";
        match answer {
            Ok(KernelAnswer { value, problems }) => {
                for why in problems.into_messages() {
                    self.record_problem(SOURCE, why);
                }
                Some(value)
            }
            Err(error) => {
                self.record_problem(SOURCE, error_chain(&error));
                None
            }
        }
    }

    /// Reads and parses a file. Returns `None` if it does not exist.
    pub(crate) fn parse_file<T>(
        &mut self,
        host: &Host,
        path: &str,
        parse: fn(&str) -> Result<Parsed<T>, Unreadable>,
    ) -> Result<Option<T>, NotRead> {
        let Some(text) = self.or_not_read(path, host.read(path))? else {
            return Ok(None);
        };
        let read = self.accept_parsed(&text, parse(&text.text));
        read.map(Some).ok_or(NotRead)
    }

    /// Returns a command's outputs, and records unavailable ones as problems.
    pub(crate) fn command_outputs(
        &mut self,
        host: &Host,
        command: &HostCommand,
    ) -> Vec<Arc<RawText>> {
        let mut texts = Vec::new();
        for answer in self.or_record_error(command.path, host.command_outputs(command)) {
            match answer {
                Ok(text) => texts.push(text),
                Err((source, error)) => self.record_error(&source, &error),
            }
        }
        texts
    }

    /// Parses a command's output. If a capture has several, the first readable one is used.
    pub(crate) fn parse_command<T>(
        &mut self,
        host: &Host,
        command: &HostCommand,
        parse: fn(&str) -> Result<Parsed<T>, Unreadable>,
    ) -> Option<T> {
        let texts = self.command_outputs(host, command);
        texts
            .iter()
            .find_map(|text| self.accept_parsed(text, parse(&text.text)))
    }

    /// Records a line that was read but cannot be used.
    pub(crate) fn record_bad_line(&mut self, source: &str, bad_line: BadLine) {
        self.error_kind = self.error_kind.max(Some(ReadErrorKind::Malformed));
        self.problems.push(ReadProblem::line(source, bad_line));
    }

    /// Records that a source could not be read.
    pub(crate) fn record_error(&mut self, source: &str, error: impl Into<ReadError>) {
        let ReadError { kind, detail } = error.into();
        self.error_kind = self.error_kind.max(Some(kind));
        self.record_problem(source, detail);
    }

    /// Records a problem with a whole text, or with several texts together.
    pub(crate) fn record_problem(&mut self, source: &str, why: impl Into<String>) {
        self.problems.push(ReadProblem::whole(source, why));
    }

    /// Builds the reading: known if anything was read, failed if there were only problems, else
    /// absent.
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

    /// Builds a failed reading, even if some parts were read.
    pub(crate) fn fail<T>(self) -> Reading<T> {
        let problems: Vec<String> = self.problems.iter().map(describe_problem).collect();
        let kind = self.error_kind.unwrap_or(ReadErrorKind::Other);
        Reading::Failed(ReadError::new(kind, problems.join("; ")))
    }
}

fn describe_problem(problem: &ReadProblem) -> String {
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
            builder.record_error("etc/pve/.members", *error);
        }
        match builder.finish::<()>(None) {
            Reading::Failed(error) => error.kind,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn timeout_takes_precedence_over_other_error_kinds() {
        let denied = HostError::Read {
            path: "/etc/pve/.members".into(),
            source: io::ErrorKind::PermissionDenied.into(),
        };
        let hangs = HostError::Hangs {
            what: "/etc/pve/.members".to_owned(),
            on: "/etc/pve".to_owned(),
        };
        let remembered = HostError::Relayed(ReadError::from(&hangs));
        assert_eq!(kind_of(&[&HostError::NotMounted]), ReadErrorKind::Other);
        assert_eq!(kind_of(&[&denied]), ReadErrorKind::Denied);
        assert_eq!(kind_of(&[&denied, &hangs, &denied]), ReadErrorKind::Timeout);
        assert_eq!(kind_of(&[&remembered]), ReadErrorKind::Timeout);
    }
}

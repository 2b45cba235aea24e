//! The reason why a fact could not be read, or a probe could not be answered.

use std::error::Error;
use std::io;

use serde::{Deserialize, Serialize};

use crate::text::{Unreadable, error_chain};

/// A failed read. Code decides by `kind`; `detail` is only shown to people.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct ReadError {
    pub kind: ReadErrorKind,
    pub detail: String,
}

/// The class of a [`ReadError`], set where the error arises.
///
/// A read that failed in several ways has the greatest of their kinds, so no other error hides a
/// timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadErrorKind {
    /// None of the other kinds, or one that only a newer agent knows.
    Other,
    /// The content has an unexpected format.
    Malformed,
    /// The content exceeds a size limit.
    TooLarge,
    /// The agent lacks a permission.
    Denied,
    /// The service does not run: it ended in an orderly way, or was never started.
    Stopped,
    /// The service ended without cleaning up.
    Crashed,
    /// The source hangs: it missed its deadline, or was skipped because an earlier read still waits
    /// for it.
    Timeout,
}

impl ReadError {
    pub fn new(kind: ReadErrorKind, detail: impl Into<String>) -> Self {
        Self {
            kind,
            detail: detail.into(),
        }
    }

    pub fn timeout(detail: impl Into<String>) -> Self {
        Self::new(ReadErrorKind::Timeout, detail)
    }

    pub fn other(detail: impl Into<String>) -> Self {
        Self::new(ReadErrorKind::Other, detail)
    }

    /// An error whose detail is `error` with all its sources.
    pub fn caused_by(kind: ReadErrorKind, error: &dyn Error) -> Self {
        Self::new(kind, error_chain(error))
    }

    /// Whether this error need not be reported again after `earlier`. Digits are ignored, because
    /// tools put times and process ids into their messages.
    pub fn repeats(&self, earlier: &Self) -> bool {
        let without_digits = |error: &Self| error.detail.replace(|c: char| c.is_ascii_digit(), "");
        self.kind == earlier.kind && without_digits(self) == without_digits(earlier)
    }
}

impl From<io::ErrorKind> for ReadErrorKind {
    fn from(kind: io::ErrorKind) -> Self {
        match kind {
            io::ErrorKind::TimedOut => Self::Timeout,
            io::ErrorKind::PermissionDenied => Self::Denied,
            io::ErrorKind::InvalidData => Self::Malformed,
            _ => Self::Other,
        }
    }
}

impl From<Unreadable> for ReadError {
    fn from(error: Unreadable) -> Self {
        let kind = match error {
            Unreadable::ToolFailed { .. } => ReadErrorKind::Other,
            Unreadable::Empty | Unreadable::Foreign { .. } | Unreadable::BadLine(_) => {
                ReadErrorKind::Malformed
            }
        };
        Self::caused_by(kind, &error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_of_a_different_kind_is_not_a_repetition() {
        let earlier = ReadError::other("pid 17 failed");
        assert!(ReadError::other("pid 4711 failed").repeats(&earlier));
        assert!(!ReadError::timeout("pid 17 failed").repeats(&earlier));
    }
}

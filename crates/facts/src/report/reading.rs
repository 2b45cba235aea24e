//! The state of one fact: known, failed, absent or never reported. None of the last three means
//! zero, empty or healthy.

use jiff::Timestamp;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::report::read_error::ReadError;
use crate::text::{BadLine, escape_unprintable};

/// The result of the last attempt to read one kind of fact, such as the bonds, on one node.
///
/// In JSON: `{"known": …, "at": …}`, `{"failed": {"kind": …, "detail": …}}`, `"absent"`,
/// `"never_heard"`.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading<T> {
    /// The source exists, but reading it failed.
    Failed(ReadError),
    /// The source does not exist, such as bonding or Ceph on a node without them.
    Absent,
    /// The fact has not been reported yet.
    NeverHeard,
    /// The fact was read. Unreadable values in it are unknown (`null`), and `problems` says why.
    #[serde(untagged)]
    Known {
        #[serde(rename = "known")]
        value: T,
        at: Timestamp,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        problems: Vec<ReadProblem>,
    },
}

/// A part of a fact that could not be read although the rest could: one line, or one of several
/// files or outputs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadProblem {
    /// The path relative to the root: `proc/net/bonding/bond0`, `commands/corosync-quorumtool_-s`.
    pub source: String,
    /// The number of the bad line, counted from 1. `None` if the whole text could not be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_number: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<String>,
    pub why: String,
    /// Set by the receiver if the cause is not on the node, but in the versions of Quorate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<Mismatch>,
}

/// The way in which a reading does not fit the version that received it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mismatch {
    /// The agent can lack parts that were added since.
    Older,
    /// The agent said something that was lost, and may have been a fault.
    NotUnderstood,
}

impl ReadProblem {
    /// Creates a problem for one unreadable line of `source`.
    pub fn line(source: &str, bad_line: BadLine) -> Self {
        Self {
            line_number: Some(bad_line.line_number),
            line: Some(bad_line.line),
            ..Self::whole(source, bad_line.why)
        }
    }

    /// Creates a problem for a file or output that could not be read at all.
    pub fn whole(source: &str, why: impl Into<String>) -> Self {
        Self {
            source: source.to_owned(),
            line_number: None,
            line: None,
            why: why.into(),
            mismatch: None,
        }
    }

    /// Creates the problem of a reading whose format number is not `own`.
    pub fn other_format(sent: u32, own: u32) -> Self {
        if sent < own {
            return Self::of_versions(Mismatch::Older, "it is older than the collector");
        }
        Self::of_versions(Mismatch::NotUnderstood, "it is newer than the collector")
    }

    /// Creates a problem for the part of the JSON at `path`, which is untrusted.
    pub(crate) fn not_understood(path: &str) -> Self {
        let why = format!("its `{path:.80}` is not understood");
        Self::of_versions(Mismatch::NotUnderstood, &escape_unprintable(&why))
    }

    fn of_versions(mismatch: Mismatch, why: &str) -> Self {
        Self {
            mismatch: Some(mismatch),
            ..Self::whole("quorate-agent", why)
        }
    }
}

impl<T> Reading<T> {
    /// Returns the value if it is known.
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known { value, .. } => Some(value),
            Self::Failed(_) | Self::Absent | Self::NeverHeard => None,
        }
    }

    /// Converts `&Reading<T>` to `Reading<&T>`.
    pub fn as_ref(&self) -> Reading<&T> {
        match self {
            Self::Known {
                value,
                at,
                problems,
            } => Reading::Known {
                value,
                at: *at,
                problems: problems.clone(),
            },
            Self::Failed(error) => Reading::Failed(error.clone()),
            Self::Absent => Reading::Absent,
            Self::NeverHeard => Reading::NeverHeard,
        }
    }

    /// Maps the value, keeping the time and the problems.
    pub fn map<U>(self, turn: impl FnOnce(T) -> U) -> Reading<U> {
        match self {
            Self::Known {
                value,
                at,
                problems,
            } => Reading::Known {
                value: turn(value),
                at,
                problems,
            },
            Self::Failed(error) => Reading::Failed(error),
            Self::Absent => Reading::Absent,
            Self::NeverHeard => Reading::NeverHeard,
        }
    }
}

/// The state of a reading without its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadingState<'a> {
    pub known: bool,
    pub failed: Option<&'a ReadError>,
    pub at: Option<Timestamp>,
    pub problems: &'a [ReadProblem],
}

impl<'a> ReadingState<'a> {
    pub fn from_reading<T>(reading: &'a Reading<T>) -> Self {
        let mut read_state = Self::default();
        match reading {
            Reading::Known { at, problems, .. } => {
                read_state.known = true;
                read_state.at = Some(*at);
                read_state.problems = problems;
            }
            Reading::Failed(error) => read_state.failed = Some(error),
            Reading::Absent | Reading::NeverHeard => {}
        }
        read_state
    }

    pub fn mismatches(&self) -> impl Iterator<Item = Mismatch> {
        self.problems.iter().filter_map(|problem| problem.mismatch)
    }

    /// Whether the fact is absent or was never reported.
    pub fn is_absent(&self) -> bool {
        !self.known && self.failed.is_none()
    }
}

/// The JSON shape of a reading: the contract of `quorate-agent snapshot --json`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Wire {
    Failed(ReadError),
    Absent,
    NeverHeard,
    #[serde(untagged)]
    Known {
        known: Value,
        at: Timestamp,
        #[serde(default)]
        problems: Vec<ReadProblem>,
    },
}

/// Deserializes the value in a second step, because serde cannot read numeric map keys inside an
/// untagged enum.
impl<'de, T: DeserializeOwned> Deserialize<'de> for Reading<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match Wire::deserialize(deserializer)? {
            Wire::Known {
                known,
                at,
                problems,
            } => Self::Known {
                value: serde_path_to_error::deserialize(known).map_err(D::Error::custom)?,
                at,
                problems,
            },
            Wire::Failed(error) => Self::Failed(error),
            Wire::Absent => Self::Absent,
            Wire::NeverHeard => Self::NeverHeard,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(reading: &Reading<u32>, json: &str) {
        assert_eq!(serde_json::to_string(reading).unwrap(), json);
        assert_eq!(
            &serde_json::from_str::<Reading<u32>>(json).unwrap(),
            reading
        );
    }

    #[test]
    fn every_reading_variant_round_trips_through_json() {
        let at = Timestamp::UNIX_EPOCH;
        check(
            &Reading::Known {
                value: 0,
                at,
                problems: Vec::new(),
            },
            r#"{"known":0,"at":"1970-01-01T00:00:00Z"}"#,
        );
        check(
            &Reading::Failed(ReadError::timeout("timed out")),
            r#"{"failed":{"kind":"timeout","detail":"timed out"}}"#,
        );
        check(&Reading::Absent, r#""absent""#);
        check(&Reading::NeverHeard, r#""never_heard""#);
    }

    #[test]
    fn only_a_known_reading_has_a_value() {
        assert_eq!(Reading::<u32>::Absent.known(), None);
        assert_eq!(Reading::<u32>::NeverHeard.known(), None);
        assert_eq!(Reading::<u32>::Failed(ReadError::other("")).known(), None);
    }
}

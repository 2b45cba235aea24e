//! Converts facts to and from protobuf messages. A message has the fact's kind, its read state, and
//! its value in the JSON format of `quorate-agent snapshot --json`.

use std::sync::Arc;

use facts::report::format::BadValue;
use facts::report::read_error::{ReadError, ReadErrorKind};
use facts::report::reading::{ReadProblem, Reading};
use facts::report::{Fact, Family};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::v1;
use crate::v1::read_error::Kind;

/// A fact that cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum BadFact {
    /// A kind of fact that only a newer agent knows. Ignore the fact instead of rejecting the
    /// message.
    #[error("the family {number} of facts is not known here")]
    UnknownFamily { number: i32 },
    #[error("{}: neither known nor failed nor absent", family.key())]
    NoState { family: Family },
    #[error("{}: {at_unix_ms} ms since 1970 is not a valid time", family.key())]
    Time { family: Family, at_unix_ms: i64 },
    #[error("{} is not understood", family.key())]
    Value { family: Family, source: BadValue },
}

/// A fact, and when it was read on its node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReadFact {
    /// The fact, in an `Arc` because it can hold megabytes.
    pub fact: Arc<Fact>,
    /// When the fact was read, in milliseconds of the node's `CLOCK_BOOTTIME`.
    pub read_at_boottime_ms: u64,
}

impl TryFrom<v1::Fact> for ReadFact {
    type Error = BadFact;

    fn try_from(wire: v1::Fact) -> Result<Self, BadFact> {
        let family = family(wire.family)?;
        let fact = match wire.state.ok_or(BadFact::NoState { family })? {
            v1::fact::State::Known(known) => {
                let at = time(family, known.at_unix_ms)?;
                let mut problems =
                    Vec::from_iter(known.problems.into_iter().map(problem_from_wire));
                if known.format != family.format() {
                    problems.push(ReadProblem::other_format(known.format, family.format()));
                }
                family
                    .known(&known.json, at, problems)
                    .map_err(|source| BadFact::Value { family, source })?
            }
            v1::fact::State::Failed(error) => family.failed(error.into()),
            v1::fact::State::Absent(v1::Absent {}) => family.absent(),
        };

        Ok(Self {
            fact: Arc::new(fact),
            read_at_boottime_ms: wire.read_at_boottime_ms,
        })
    }
}

impl ReadFact {
    /// Converts the fact to a message. Returns `None` if the fact was never read.
    pub fn to_wire(&self) -> Option<v1::Fact> {
        let state = match self.fact.to_json_text() {
            Reading::Known {
                value,
                at,
                problems,
            } => v1::fact::State::Known(v1::Known {
                json: value,
                at_unix_ms: at.as_millisecond(),
                problems: problems.into_iter().map(problem_to_wire).collect(),
                format: self.fact.family().format(),
            }),
            Reading::Failed(error) => v1::fact::State::Failed(error.into()),
            Reading::Absent => v1::fact::State::Absent(v1::Absent {}),
            Reading::NeverHeard => return None,
        };

        Some(v1::Fact {
            family: family_to_wire(self.fact.family()).into(),
            read_at_boottime_ms: self.read_at_boottime_ms,
            state: Some(state),
        })
    }
}

impl From<v1::ReadError> for ReadError {
    fn from(wire: v1::ReadError) -> Self {
        let kind = match wire.kind() {
            Kind::Unspecified => ReadErrorKind::Other,
            Kind::Malformed => ReadErrorKind::Malformed,
            Kind::TooLarge => ReadErrorKind::TooLarge,
            Kind::Stopped => ReadErrorKind::Stopped,
            Kind::Crashed => ReadErrorKind::Crashed,
            Kind::Denied => ReadErrorKind::Denied,
            Kind::Timeout => ReadErrorKind::Timeout,
        };
        Self::new(kind, wire.detail)
    }
}

impl From<ReadError> for v1::ReadError {
    fn from(error: ReadError) -> Self {
        let kind = match error.kind {
            ReadErrorKind::Other => Kind::Unspecified,
            ReadErrorKind::Malformed => Kind::Malformed,
            ReadErrorKind::TooLarge => Kind::TooLarge,
            ReadErrorKind::Stopped => Kind::Stopped,
            ReadErrorKind::Crashed => Kind::Crashed,
            ReadErrorKind::Denied => Kind::Denied,
            ReadErrorKind::Timeout => Kind::Timeout,
        };
        Self {
            kind: kind.into(),
            detail: error.detail,
        }
    }
}

/// Converts a fact's time from Unix milliseconds. `family` is only for the error.
pub fn time(family: Family, at_unix_ms: i64) -> Result<Timestamp, BadFact> {
    Timestamp::from_millisecond(at_unix_ms).map_err(|_| BadFact::Time { family, at_unix_ms })
}

fn problem_from_wire(wire: v1::ReadProblem) -> ReadProblem {
    ReadProblem {
        source: wire.source,
        line_number: usize::try_from(wire.line_number)
            .ok()
            .filter(|number| *number > 0),
        line: wire.line,
        why: wire.why,
        mismatch: None,
    }
}

fn problem_to_wire(problem: ReadProblem) -> v1::ReadProblem {
    v1::ReadProblem {
        source: problem.source,
        line_number: problem.line_number.unwrap_or_default() as u64,
        line: problem.line,
        why: problem.why,
    }
}

/// The prefix of the protobuf enum values for kinds of facts. The kind's key follows in upper case.
const PREFIX: &str = "FAMILY_";

/// Converts the protobuf enum number of a kind of fact.
pub fn family(number: i32) -> Result<Family, BadFact> {
    let wire = v1::Family::try_from(number).unwrap_or(v1::Family::Unspecified);
    let key = wire.as_str_name().trim_start_matches(PREFIX);
    Family::ALL
        .iter()
        .copied()
        .find(|family| family.key().eq_ignore_ascii_case(key))
        .ok_or(BadFact::UnknownFamily { number })
}

pub fn family_to_wire(family: Family) -> v1::Family {
    let name = format!("{PREFIX}{}", family.key().to_uppercase());
    // The default is never used: a test checks that every kind of fact has a protobuf name.
    v1::Family::from_str_name(&name).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use facts::report::reading::Mismatch;

    use super::*;

    fn wire(family: i32, json: &str) -> v1::Fact {
        v1::Fact {
            family,
            read_at_boottime_ms: 5,
            state: Some(v1::fact::State::Known(v1::Known {
                json: json.to_owned(),
                at_unix_ms: 1_700_000_000_123,
                problems: vec![v1::ReadProblem {
                    source: "proc/net/bonding/bond0".to_owned(),
                    line_number: 3,
                    line: Some("MII Status: ".to_owned()),
                    why: "cut short".to_owned(),
                }],
                format: 1,
            })),
        }
    }

    #[test]
    fn every_kind_of_fact_round_trips_in_every_state() {
        for family in Family::ALL.iter().copied() {
            for fact in [family.absent(), family.failed(ReadError::other("gone"))] {
                let read = ReadFact {
                    fact: Arc::new(fact),
                    read_at_boottime_ms: 7,
                };
                let again = ReadFact::try_from(read.to_wire().unwrap()).unwrap();
                assert_eq!(again, read);
            }
            let never = ReadFact {
                fact: Arc::new(family.never_heard()),
                read_at_boottime_ms: 7,
            };
            assert_eq!(never.to_wire(), None);
        }
        let lldp = wire(v1::Family::Lldp.into(), "[]");
        let read = ReadFact::try_from(lldp.clone()).unwrap();
        assert_eq!(read.to_wire(), Some(lldp));
    }

    #[test]
    fn other_formats_and_unknown_keys_are_mismatches() {
        let mismatches = |json, format| {
            let mut fact = wire(v1::Family::Boot.into(), json);
            if let Some(v1::fact::State::Known(known)) = &mut fact.state {
                known.format = format;
            }
            let read = ReadFact::try_from(fact).unwrap();
            Vec::from_iter(read.fact.read_state().mismatches())
        };

        let own = Family::Boot.format();
        assert_eq!(mismatches("{}", own), []);
        assert_eq!(mismatches("{}", own - 1), [Mismatch::Older]);
        assert_eq!(mismatches("{}", own + 1), [Mismatch::NotUnderstood]);
        assert_eq!(
            mismatches(r#"{"mood":"good"}"#, own),
            [Mismatch::NotUnderstood]
        );
    }

    #[test]
    fn invalid_facts_give_specific_errors() {
        let error =
            ReadFact::try_from(wire(v1::Family::Bonds.into(), r#"[{"name": 7}]"#)).unwrap_err();
        assert!(matches!(
            error,
            BadFact::Value {
                family: Family::Bonds,
                ..
            }
        ));
        let why = error.source().unwrap().to_string();
        assert!(why.starts_with("[0].name: invalid type"), "{why}");
        let error = ReadFact::try_from(wire(99, "[]")).unwrap_err();
        assert!(matches!(error, BadFact::UnknownFamily { number: 99 }));
        let mut empty = wire(v1::Family::Bonds.into(), "[]");
        empty.state = None;
        let error = ReadFact::try_from(empty).unwrap_err();
        assert!(matches!(
            error,
            BadFact::NoState {
                family: Family::Bonds
            }
        ));
    }

    #[test]
    fn read_errors_keep_their_kind() {
        use ReadErrorKind::{Denied, Malformed, Other, Timeout, TooLarge};
        for kind in [Other, Malformed, TooLarge, Denied, Timeout] {
            let error = ReadError::new(kind, "detail");
            assert_eq!(ReadError::from(v1::ReadError::from(error.clone())), error);
        }
        let newer = v1::ReadError {
            kind: 99,
            detail: "detail".to_owned(),
        };
        assert_eq!(ReadError::from(newer), ReadError::other("detail"));
    }
}

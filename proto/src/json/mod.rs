//! The JSON form of answers, for `--json` and the HTTP API.
//!
//! The protobuf message is the one type of an answer. `cargo xtask gen` derives `Serialize` and
//! `JsonSchema` for every message in query.proto, gate.proto, alerts.proto and subject.proto whose
//! name does not end in `Request`, and for the types that these contain. Comments in the .proto
//! files become the descriptions in the schema.
//!
//! | in the .proto file | in JSON |
//! | --- | --- |
//! | any field | always present, under its name; integers are numbers |
//! | unset `optional` or message field | `null` |
//! | enum value `RANK_NO_MARGIN` | `"no_margin"` |
//! | `…_UNSPECIFIED`, or a number from a newer version | `"unknown"` |
//! | the gate's `Answer` | `"GO"`, `"WARN"`, `"NO-GO"`, `"UNKNOWN"` |
//! | `int64 opened_unix_ms`, `int64 opened_unix_s` | `"opened": "2026-01-31T14:02:07Z"` |
//! | `string event_json` | `"event": {…}`, embedded as a value |
//! | `bytes` | a string of hex digits |
//! | `oneof` | only the key of the member that is set, next to the other fields |

pub(crate) mod field;
mod incidents;
mod risks;
mod status;

pub use incidents::{IncidentsJson, incidents};
pub use risks::{RisksJson, risks};
pub use status::{StatusJson, status};

use serde::Serialize;

use crate::v1::{Rank, Severity};

/// Serializes an answer as one line of JSON, with the newline.
pub fn to_line(answer: &impl Serialize) -> String {
    // Messages hold nothing that JSON cannot represent, so this does not fail.
    let line = serde_json::to_string(answer);
    line.unwrap_or_else(|error| format!("{{\"error\": \"{error}\"}}")) + "\n"
}

/// The JSON object that stands in place of an answer, in every command and in the HTTP API.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct ErrorJson {
    /// What failed and why, in one line.
    error: String,
}

/// Serializes an [`ErrorJson`] as one line.
pub fn error_line(error: &str) -> String {
    let error = error.to_owned();
    to_line(&ErrorJson { error })
}

/// A severity that this program does not know is no small one.
pub fn severity(severity: Severity) -> &'static str {
    match severity {
        Severity::Unspecified => "unknown",
        Severity::Info => "info",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

pub fn rank(rank: Rank) -> &'static str {
    match rank {
        Rank::Unspecified => "unknown",
        Rank::Nothing => "nothing",
        Rank::RedundancyLost => "redundancy lost",
        Rank::NoMargin => "no margin",
        Rank::QuorumLostForSome => "quorum lost for some",
        Rank::Fencing => "fencing",
        Rank::QuorumLostEverywhere => "quorum lost everywhere",
    }
}

/// For people; in JSON it stays what it was.
pub fn rank_words(of: Rank) -> &'static str {
    match of {
        Rank::Unspecified => "unknown",
        Rank::Nothing => "nothing changes",
        Rank::RedundancyLost => "quorum holds, less redundancy",
        Rank::NoMargin => "quorum holds, no vote to spare",
        Rank::QuorumLostForSome => "some nodes lose quorum",
        Rank::Fencing => "HA fences nodes",
        Rank::QuorumLostEverywhere => "all nodes lose quorum",
    }
}

/// `quorum holds, no vote to spare; at worst, HA fences nodes`
pub fn ranks(certain: Rank, worst: Rank) -> String {
    match certain == worst {
        true => rank_words(certain).to_owned(),
        false => format!("{}; at worst, {}", rank_words(certain), rank_words(worst)),
    }
}

#[cfg(test)]
mod tests;

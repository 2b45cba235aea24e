//! The JSON form of answers, for `--json` and the HTTP API.
//!
//! The protobuf message is the one type of an answer. `cargo xtask gen` derives `Serialize` for
//! every message in query.proto, network.proto, checks.proto, alerts.proto and subject.proto whose name
//! does not end in `Request`, and for the types that these contain. It writes their schemas into
//! [`OPENAPI`], with the comments of the .proto files as descriptions.
//!
//! | in the .proto file | in JSON |
//! | --- | --- |
//! | any field | always present, under its name; integers are numbers |
//! | unset `optional` or message field | `null` |
//! | enum value `RANK_NO_MARGIN` | `"no_margin"` |
//! | `…_UNSPECIFIED`, or a number from a newer version | `"unknown"` |
//! | a verdict's `Answer` | `"GO"`, `"WARN"`, `"NO-GO"`, `"UNKNOWN"` |
//! | `int64 opened_unix_ms`, `int64 opened_unix_s` | `"opened": "2026-01-31T14:02:07Z"` |
//! | `string event_json` | `"event": {…}`, embedded as a value |
//! | `bytes` | a string of hex digits |
//! | `oneof` | only the key of the member that is set, next to the other fields |

pub(crate) mod field;

use serde::Serialize;

use crate::v1::ErrorResponse;

/// The OpenAPI document of the HTTP API, with the schemas of all answers.
pub const OPENAPI: &str = include_str!("../generated/openapi.json");

/// Serializes an answer as one line of JSON, with the newline.
pub fn to_line(answer: &impl Serialize) -> String {
    // Messages hold nothing that JSON cannot represent, so this does not fail.
    let line = serde_json::to_string(answer);
    line.unwrap_or_else(|error| format!("{{\"error\": \"{error}\"}}")) + "\n"
}

/// The line that replaces an answer when a request fails.
pub fn error_line(error: &str) -> String {
    to_line(&ErrorResponse {
        error: error.to_owned(),
    })
}

/// Returns the JSON string for a value of one of the generated enums, such as `critical`.
pub fn word(value: impl Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests;

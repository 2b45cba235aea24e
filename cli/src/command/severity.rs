//! The words, colours and order of severities in `status` and `why`.

use std::cmp::Reverse;

use anstyle::Style;
pub(super) use proto::json::word;
use proto::v1::{Incident, Severity};

use crate::terminal::{BAD, DOUBTFUL, PLAIN};

pub(super) fn style(severity: Severity) -> Style {
    match severity {
        Severity::Info => PLAIN,
        Severity::Warning => DOUBTFUL,
        Severity::Critical | Severity::Unspecified => BAD,
    }
}

/// Returns an incident's sort key: currently detected incidents first, then unconfirmed, then
/// closed ones. Each group is sorted by severity, worst first, and then by number.
pub(super) fn order(one: &Incident) -> (bool, bool, Reverse<u8>, u64) {
    let weight = Reverse(weight(one.severity()));
    (
        one.closed_unix_ms.is_some(),
        !one.is_found,
        weight,
        one.number,
    )
}

/// Maps a severity to a number for sorting. Larger is worse.
fn weight(severity: Severity) -> u8 {
    match severity {
        Severity::Info => 0,
        Severity::Warning => 1,
        Severity::Unspecified => 2,
        Severity::Critical => 3,
    }
}

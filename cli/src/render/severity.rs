//! The words, colours and order of severities in `status` and `why`.

use std::cmp::Reverse;

use anstyle::Style;
pub(crate) use proto::json::word;
use proto::v1::{Incident, Severity};
use views::layout::causes;

use crate::render::terminal::{BAD, DOUBTFUL, PLAIN};

pub(crate) fn style(severity: Severity) -> Style {
    match severity {
        Severity::Info => PLAIN,
        Severity::Warning => DOUBTFUL,
        Severity::Critical | Severity::Unspecified => BAD,
    }
}

/// Returns the word before an incident's headline.
pub(crate) fn of(incident: &Incident) -> String {
    if causes::is_weak_point(incident) {
        return "advice".to_owned();
    }
    word(incident.severity())
}

/// Returns an incident's sort key: currently detected incidents first, then unconfirmed, then
/// closed ones. Each group is sorted by severity, worst first, and then by number.
pub(crate) fn incident_sort_key(incident: &Incident) -> (bool, bool, Reverse<u8>, u64) {
    let weight = Reverse(causes::severity_rank(incident.severity()));
    (
        incident.closed_unix_ms.is_some(),
        !incident.is_found,
        weight,
        incident.number,
    )
}

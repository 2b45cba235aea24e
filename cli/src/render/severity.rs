//! The words, colours and order of severities in `status` and `why`.

use std::cmp::Reverse;

use anstyle::Style;
pub(crate) use proto::json::word;
use proto::v1::{Problem, Severity};
use views::Symbol;
use views::layout::causes;

use crate::render::node_table::symbol_style;

pub(crate) fn style(severity: Severity) -> Style {
    symbol_style(Some(Symbol::of_severity(severity)))
}

/// Returns the word before a problem's headline.
pub(crate) fn of(problem: &Problem) -> String {
    if causes::is_weak_point(problem) {
        return "advice".to_owned();
    }
    word(problem.severity())
}

/// Returns a problem's sort key: currently detected problems first, then unconfirmed, then
/// closed ones. Each group is sorted by severity, worst first, and then by number.
pub(crate) fn problem_sort_key(problem: &Problem) -> (bool, bool, Reverse<u8>, u64) {
    let weight = Reverse(causes::severity_rank(problem.severity()));
    (
        problem.closed_unix_ms.is_some(),
        !problem.is_found,
        weight,
        problem.number,
    )
}

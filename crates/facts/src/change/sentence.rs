//! Helpers that build the sentences which describe changes.

use std::fmt::Display;

/// Formats `MTU is 9000 bytes, was 1500 bytes`, with `unknown` for a missing value. Returns `None`
/// if the values are equal.
pub(super) fn value_clause<T: PartialEq + Display>(
    what: &str,
    unit: &str,
    before: &Option<T>,
    after: &Option<T>,
) -> Option<String> {
    let [was, is] = [before, after].map(|value| match value {
        Some(value) => format!("{value}{unit}"),
        None => "unknown".to_owned(),
    });
    (before != after).then(|| format!("{what} is {is}, was {was}"))
}

//! Helpers that build the sentences which describe changes.

use std::fmt::Display;

/// Formats `MTU is 9000 bytes, was 1500 bytes`, with `unknown` for a missing value. Returns `None`
/// if the values are equal.
pub(super) fn value_change_clause<T: PartialEq + Display>(
    what: &str,
    unit: &str,
    before: Option<&T>,
    after: Option<&T>,
) -> Option<String> {
    if before == after {
        return None;
    }
    let describe = |value: Option<&T>| match value {
        Some(value) => format!("{value}{unit}"),
        None => "unknown".to_owned(),
    };
    Some(format!(
        "{what} is {}, was {}",
        describe(after),
        describe(before)
    ))
}

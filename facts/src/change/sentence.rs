//! Clauses that several families say alike.

use std::fmt::Display;

/// `MTU is 9000 bytes, was 1500 bytes`; nothing if it is the same. Unknown is called so.
pub(super) fn became<T: PartialEq + Display>(
    what: &str,
    unit: &str,
    before: Option<&T>,
    after: Option<&T>,
) -> Option<String> {
    if before == after {
        return None;
    }
    let said = |value: Option<&T>| match value {
        Some(value) => format!("{value}{unit}"),
        None => "unknown".to_owned(),
    };
    Some(format!("{what} is {}, was {}", said(after), said(before)))
}

/// The clauses of one subject as one sentence; `None` where nothing changed that a person would ask for.
pub(super) fn sentence(subject: &str, clauses: &[String]) -> Option<String> {
    (!clauses.is_empty()).then(|| format!("{subject}: {}", clauses.join("; ")))
}

//! Lenient parsing of JSON from tools and daemons. An unreadable value becomes a bad line and does
//! not affect the others. The bad line gives the value's path, because the JSON is usually on one
//! line.

mod fields;

use serde_json::{Map, Value};

use crate::text::{BadLine, BadLines, Parsed, Unreadable};

pub(super) use fields::Fields;

/// Parses the text as a JSON object.
pub(super) fn parse_object(text: &str) -> Result<Map<String, Value>, Unreadable> {
    let text = text.trim_start_matches('\u{feff}');
    match serde_json::from_str(text) {
        Ok(Value::Object(object)) => Ok(object),
        Ok(_) => Err(Unreadable::foreign(text)),
        Err(_) if !text.trim_start().starts_with(['{', '[']) => Err(Unreadable::foreign(text)),
        Err(error) => Err(Unreadable::from_json(text, &error)),
    }
}

/// Reads an object with `read`. Fails if it has none of the `keys` by which it is recognised.
pub(super) fn read_object<T>(
    text: &str,
    keys: &[&str],
    read: impl FnOnce(Fields<'_>) -> T,
) -> Result<Parsed<T>, Unreadable> {
    let object = parse_object(text)?;
    if !keys.iter().any(|key| object.contains_key(*key)) {
        return Err(Unreadable::foreign(text));
    }

    let mut bad_lines = BadLines::default();
    let value = read(Fields::new(object, &mut bad_lines));
    Ok(bad_lines.with(value))
}

/// Returns the bad line for a value of an unexpected type.
pub(super) fn invalid_value_line(path: &str, value: &Value, why: &str) -> BadLine {
    // Do not quote objects and lists: they could hold megabytes.
    let quoted = match value {
        Value::Object(_) => "an object".to_owned(),
        Value::Array(items) => format!("a list of {}", items.len()),
        plain => plain.to_string(),
    };
    BadLine::at(1, &format!("{path}: {quoted}"), why)
}

/// Returns a string, or a number as a string.
fn scalar_to_string(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

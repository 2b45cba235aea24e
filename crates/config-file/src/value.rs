//! Parsers for values that several programs use. Each error states what is allowed.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// The value of a key.
pub use toml::de::DeValue as Value;

/// A parsed value, or an error message that is printed after the key's name.
pub type Parsed<T> = Result<T, String>;

/// Parses a string. `allowed` describes a valid value for the error message.
pub fn text<'a>(value: &'a Value<'_>, allowed: &str) -> Parsed<&'a str> {
    value
        .as_str()
        .ok_or_else(|| wrong_type_error(value, allowed))
}

/// Parses a list of strings. `allowed` describes a valid list for the error message.
pub fn texts<'a>(value: &'a Value<'_>, allowed: &str) -> Parsed<Vec<&'a str>> {
    let list = value
        .as_array()
        .ok_or_else(|| wrong_type_error(value, allowed))?;
    let texts = list.iter().map(|item| text(item.get_ref(), allowed));
    texts.collect()
}

/// Parses an absolute path.
pub fn absolute(value: &Value<'_>) -> Parsed<PathBuf> {
    const ALLOWED: &str = "an absolute path in quotes";
    let path = text(value, ALLOWED)?;
    if !path.starts_with('/') || path.contains('\0') {
        return Err(invalid_value(ALLOWED, format_args!("{path:?}")));
    }
    Ok(PathBuf::from(path))
}

/// Parses an absolute path. "" means `None`, so that an example file can list every key.
pub fn absolute_or_none(value: &Value<'_>) -> Parsed<Option<PathBuf>> {
    match value.as_str() {
        Some("") => Ok(None),
        _ => absolute(value).map(Some),
    }
}

/// Parses an integer in the `allowed` range. `unit` is used in the error message.
pub fn whole_number(value: &Value<'_>, unit: &str, allowed: &RangeInclusive<u32>) -> Parsed<u32> {
    let description = format!(
        "a whole number of {unit} from {} to {}",
        allowed.start(),
        allowed.end()
    );

    let Some(number) = value.as_integer() else {
        return Err(wrong_type_error(value, &description));
    };
    u32::from_str_radix(number.as_str(), number.radix())
        .ok()
        .filter(|number| allowed.contains(number))
        .ok_or_else(|| invalid_value(&description, number))
}

pub fn yes_or_no(value: &Value<'_>) -> Parsed<bool> {
    value
        .as_bool()
        .ok_or_else(|| "must be true or false".to_owned())
}

/// Formats the error for an invalid value.
pub fn invalid_value(allowed: &str, found: impl Display) -> String {
    format!("must be {allowed}, and is {found}")
}

fn wrong_type_error(value: &Value<'_>, allowed: &str) -> String {
    let kind = match value {
        Value::String(_) => "a text",
        Value::Integer(_) => "a number",
        Value::Float(_) => "a number with a fraction",
        Value::Boolean(_) => "true or false",
        Value::Datetime(_) => "a date",
        Value::Array(_) => "a list",
        Value::Table(_) => "a table",
    };
    invalid_value(allowed, kind)
}

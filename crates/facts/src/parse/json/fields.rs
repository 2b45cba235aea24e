//! Extracts values from a JSON object written by Perl. A number can be `1`, `"1"` or `true`,
//! depending on how the program last used it.

use jiff::Timestamp;
use serde_json::{Map, Value};

use super::{invalid_value_line, scalar_to_string};
use crate::name::NodeName;
use crate::text::{BadLines, MAX_BAD_LINE_CHARS};

/// An object whose values are removed one by one. Unknown keys are left over and ignored.
pub(in crate::parse) struct Fields<'a> {
    object: Map<String, Value>,
    /// The path of the object, such as `service_status.vm:100`. Empty for the root.
    path: String,
    bad_lines: &'a mut BadLines,
}

impl<'a> Fields<'a> {
    pub(in crate::parse) fn new(object: Map<String, Value>, bad_lines: &'a mut BadLines) -> Self {
        Self {
            object,
            path: String::new(),
            bad_lines,
        }
    }

    /// Returns the fields of a nested object. Records a bad line if the value is not an object.
    pub(in crate::parse) fn inside<'b>(
        &'b mut self,
        key: &str,
        value: Value,
    ) -> Option<Fields<'b>> {
        match value {
            Value::Object(object) => Some(Fields {
                object,
                path: child_path(&self.path, key),
                bad_lines: self.bad_lines,
            }),
            value => {
                self.report_invalid(key, &value, "it is not an object");
                None
            }
        }
    }

    /// Records a bad line for the value under `key`, with the reason `why`.
    pub(in crate::parse) fn report_invalid(&mut self, key: &str, value: &Value, why: &str) {
        let path = child_path(&self.path, key);
        self.bad_lines.push(invalid_value_line(&path, value, why));
    }

    /// Removes and returns a value. `null` counts as missing.
    pub(in crate::parse) fn take(&mut self, key: &str) -> Option<Value> {
        self.object.remove(key).filter(|value| !value.is_null())
    }

    /// Removes and converts a value. Records a bad line if the conversion fails.
    fn take_converted<T>(
        &mut self,
        key: &str,
        why: &str,
        convert: impl FnOnce(&Value) -> Option<T>,
    ) -> Option<T> {
        let value = self.take(key)?;
        let converted = convert(&value);
        if converted.is_none() {
            self.report_invalid(key, &value, why);
        }
        converted
    }

    /// Removes and returns a string, or a number as a string.
    pub(in crate::parse) fn text(&mut self, key: &str) -> Option<String> {
        self.take_converted(key, "it is not a text", scalar_to_string)
    }

    /// Removes and returns an integer. Records a bad line if it does not fit in `N`.
    pub(in crate::parse) fn number<N: TryFrom<i64>>(&mut self, key: &str) -> Option<N> {
        self.take_converted(key, "it is not a number in the allowed range", |value| {
            N::try_from(number_of(value)?).ok()
        })
    }

    /// Removes and returns a flag that is written as 0 or 1.
    pub(in crate::parse) fn yes_or_no(&mut self, key: &str) -> Option<bool> {
        self.take_converted(key, "it is neither 0 nor 1", |value| {
            match number_of(value)? {
                0 => Some(false),
                1 => Some(true),
                _ => None,
            }
        })
    }

    /// Removes a value and parses it as a node name.
    pub(in crate::parse) fn node(&mut self, key: &str) -> Option<NodeName> {
        self.take_converted(key, "it is not a node name", |value| {
            NodeName::new(value.as_str()?).ok()
        })
    }

    /// Removes a value and parses it as seconds since 1970.
    pub(in crate::parse) fn timestamp(&mut self, key: &str) -> Option<Timestamp> {
        self.take_converted(key, "it is not a time in seconds since 1970", |value| {
            Timestamp::from_second(number_of(value)?).ok()
        })
    }

    /// Removes and returns a nested object. Returns `None` if it is missing or not an object.
    pub(in crate::parse) fn members(&mut self, key: &str) -> Option<Map<String, Value>> {
        match self.take(key)? {
            Value::Object(members) => Some(members),
            value => {
                self.report_invalid(key, &value, "it is not an object");
                None
            }
        }
    }

    /// Parses an object key as a node name.
    pub(in crate::parse) fn node_key(&mut self, key: &str, value: &Value) -> Option<NodeName> {
        match NodeName::new(key) {
            Ok(name) => Some(name),
            Err(_) => {
                self.report_invalid(key, value, "its key is not a node name");
                None
            }
        }
    }
}

/// Parses an integer in any of Perl's forms. Drops the fractional part, as in a time.
fn number_of(value: &Value) -> Option<i64> {
    match value {
        Value::Bool(yes) => Some(i64::from(*yes)),
        Value::Number(number) => parse_integer_part(&number.to_string()),
        Value::String(text) => parse_integer_part(text.trim()),
        _ => None,
    }
}

fn parse_integer_part(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = fraction.bytes().all(|digit| digit.is_ascii_digit());
    digits.then(|| whole.parse().ok())?
}

fn child_path(path: &str, key: &str) -> String {
    // A key can be as long as the input, so truncate it.
    let key = key.chars().take(MAX_BAD_LINE_CHARS);
    if path.is_empty() {
        return key.collect();
    }
    path.chars().chain(['.']).chain(key).collect()
}

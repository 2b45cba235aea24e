//! What the tables of the configuration share: the error of a key, and common kinds of values.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize as _, Deserializer};
use serde_path_to_error::Segment;

/// A key that is invalid, missing, unknown, or in conflict with another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyError {
    /// The path of the key, with the position in each list: `route.0.to`.
    pub(crate) key: String,
    /// The rest of a sentence that begins with the key.
    pub(crate) why: String,
}

impl KeyError {
    pub(crate) fn new(key: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            why: why.into(),
        }
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = Vec::from_iter(self.key.split('.'));
        names.retain(|name| name.parse::<usize>().is_err());
        write!(f, "`{}` {}", names.join("."), self.why)
    }
}

impl From<serde_path_to_error::Error<toml::de::Error>> for KeyError {
    fn from(error: serde_path_to_error::Error<toml::de::Error>) -> Self {
        let mut path = Vec::new();
        for segment in error.path() {
            match segment {
                Segment::Map { key } => path.push(key.clone()),
                Segment::Seq { index } => path.push(index.to_string()),
                Segment::Enum { .. } | Segment::Unknown => {}
            }
        }

        let message = error.inner().message();
        let why = if let Some(key) = message.strip_prefix("missing field ") {
            path.push(key.replace('`', ""));
            "is missing".to_owned()
        } else if let Some((_, expected)) = message.rsplit_once(", expected ") {
            // The first half quotes the value, which can be a secret in the wrong place.
            format!("must be {}", in_plain_words(expected))
        } else if message.starts_with("must be ") {
            message.to_owned()
        } else {
            format!("is invalid: {message}")
        };
        Self::new(path.join("."), why)
    }
}

/// Translates serde's name of a type.
fn in_plain_words(expected: &str) -> &str {
    match expected {
        "a boolean" => "true or false",
        "a string" => "a text in quotes",
        "a sequence" => {
            "a list: write [\"a\", \"b\"] for values, and [[double brackets]] for tables"
        }
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        _ if expected.starts_with("struct ") => {
            "a table: write its name in brackets, and its keys below"
        }
        _ => expected,
    }
}

/// The error for a value that is not as `allowed` describes it. It never quotes the value.
pub(crate) fn must_be<E: serde::de::Error>(allowed: &str) -> E {
    E::custom(format!("must be {allowed}"))
}

/// Reads a text, and converts it with `parse`.
pub(crate) fn parse_text<'de, D: Deserializer<'de>, T>(
    input: D,
    allowed: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, D::Error> {
    let value = toml::Value::deserialize(input)?;
    let parsed = value.as_str().and_then(parse);
    parsed.ok_or_else(|| must_be(allowed))
}

pub(crate) fn parse_path<'de, D: Deserializer<'de>>(input: D) -> Result<PathBuf, D::Error> {
    parse_text(input, "an absolute path in quotes", absolute_path)
}

/// An empty text means `None`, so that the example configuration can list the key.
pub(crate) fn parse_optional_path<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<PathBuf>, D::Error> {
    parse_text(input, "an absolute path in quotes", |path| match path {
        "" => Some(None),
        _ => absolute_path(path).map(Some),
    })
}

fn absolute_path(path: &str) -> Option<PathBuf> {
    path.starts_with('/').then(|| PathBuf::from(path))
}

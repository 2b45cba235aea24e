//! Parsers for values specific to the agent's configuration.
//!
//! Each error states the allowed values. For optional keys `""` means unset, so that the example
//! can list every key.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use config_file::value::{absolute, invalid_value, text, texts, whole_number};
use config_file::{Parsed, Value};
use facts::report::Family;

/// Maximum length of a socket path: `sun_path` in unix(7), without the terminating NUL.
const MAX_SOCKET_BYTES: usize = 107;
/// Maximum length of a journal namespace. journald uses it in unit and directory names.
const MAX_NAMESPACE_BYTES: usize = 128;
/// Allowed sizes of the spool (the on-disk event queue), in MiB. The minimum holds a few hours of
/// events from a quiet node.
const SPOOL_MIB: RangeInclusive<u32> = 1..=1024;

/// Parses an absolute path that is short enough for a Unix socket.
pub(super) fn socket(value: &Value<'_>) -> Parsed<PathBuf> {
    let path = absolute(value)?;
    let length = path.as_os_str().len();
    if length > MAX_SOCKET_BYTES {
        return Err(format!(
            "must be a path of at most {MAX_SOCKET_BYTES} bytes, and has {length}"
        ));
    }
    Ok(path)
}

/// Parses the name of a journal namespace. An empty text gives `None`.
pub(super) fn word_or_none(value: &Value<'_>) -> Parsed<Option<String>> {
    const ALLOWED: &str =
        "the name of a journal namespace (letters, digits and -_. of at most 128 bytes) or \"\"";
    let word = text(value, ALLOWED)?;
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if word.len() > MAX_NAMESPACE_BYTES || !word.bytes().all(fits) || word.starts_with('.') {
        return Err(invalid_value(ALLOWED, format_args!("{word:?}")));
    }
    Ok((!word.is_empty()).then(|| word.to_owned()))
}

pub(super) fn spool_mib(value: &Value<'_>) -> Parsed<u32> {
    whole_number(value, "MiB", &SPOOL_MIB)
}

/// Parses a list of source names, and drops duplicates.
pub(super) fn families(value: &Value<'_>) -> Parsed<Vec<Family>> {
    const ALLOWED: &str = "a list of sources in quotes, such as [\"ceph\", \"lldp\"]";
    let mut families = Vec::new();
    for name in texts(value, ALLOWED)? {
        let named = Family::ALL.iter().find(|family| family.key() == name);
        let family = named.ok_or_else(|| unknown_source_message(name))?;
        if !families.contains(family) {
            families.push(*family);
        }
    }
    Ok(families)
}

fn unknown_source_message(name: &str) -> String {
    let keys: Vec<&str> = Family::ALL.iter().map(|family| family.key()).collect();
    format!(
        "has the unknown source {name:?}; did you mean \"{}\"? Known sources: {}",
        config_file::nearest(&keys, name),
        keys.join(", ")
    )
}

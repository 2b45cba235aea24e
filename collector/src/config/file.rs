//! Reads the configuration file, and gives each error its line.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use toml::de::{DeTable, DeValue, Deserializer};

use super::{Config, DEFAULT_FILE};
use crate::notify::setting::KeyError;

const UNKNOWN_KEY: &str =
    "is an unknown key: correct or remove it; `man quorate-collector.toml` lists the keys";

/// Keys that are gone, with the values that still apply. The packaged file of 0.1.0 sets them, and an
/// upgrade keeps that file if it was edited.
const RETIRED: [(&str, i64); 5] = [
    ("alerts.settle_ms", 300),
    ("thresholds.flap_window_s", 600),
    ("thresholds.nic_hang_window_s", 1_800),
    ("thresholds.reforming_warning_ms", 25_000),
    ("thresholds.certificate_days", 14),
];

impl Config {
    /// Reads the file given by `--config`, which must exist, or else the optional default file.
    pub(crate) fn read(named: Option<&Path>) -> anyhow::Result<Self> {
        let path = named.unwrap_or(Path::new(DEFAULT_FILE));
        let text = match fs::read_to_string(path) {
            Err(error) if named.is_none() && error.kind() == ErrorKind::NotFound => String::new(),
            text => {
                text.with_context(|| format!("cannot read the configuration {}", path.display()))?
            }
        };
        Self::parse(path, &text)
    }

    /// Parses a configuration. `path` is used only in messages.
    pub(crate) fn parse(path: &Path, text: &str) -> anyhow::Result<Self> {
        let place = |offset: usize| {
            let line = text.get(..offset).unwrap_or_default().split('\n').count();
            format!("{}:{line}", path.display())
        };
        // Only the message is used. The error itself quotes the line, which can hold a secret.
        let table = DeTable::parse(text).map_err(|error| {
            let offset = error.span().map_or(0, |span| span.start);
            anyhow!("{}: {}", place(offset), error.message())
        })?;
        let root = DeValue::Table(table.get_ref().clone());
        let describe = |mut errors: Vec<KeyError>| {
            errors.sort_by_key(|error| find_key(&root, &error.key).1);
            let line =
                |error: &KeyError| format!("{}: {error}", place(find_key(&root, &error.key).1));
            Vec::from_iter(errors.iter().map(line))
        };

        let mut ignored = Vec::new();
        let mut ignore = |key: serde_ignored::Path<'_>| {
            let key = key.to_string();
            if !is_retired_default(&root, &key) {
                ignored.push(KeyError::new(key, UNKNOWN_KEY));
            }
        };
        let input = serde_ignored::Deserializer::new(Deserializer::from(table), &mut ignore);
        let mut errors = match serde_path_to_error::deserialize::<_, Self>(input) {
            Ok(mut config) => {
                ignored.extend(config.unknown_names_in_routes());
                let errors = config.errors();
                if errors.is_empty() {
                    config.ignored = describe(ignored);
                    return Ok(config);
                }
                errors
            }
            Err(error) => vec![KeyError::from(error)],
        };

        // A mistyped key often explains a missing one.
        errors.extend(ignored);
        bail!(describe(errors).join("\n"))
    }

    /// Fails if a setting is ignored. That is right wherever a person has just edited the file,
    /// and no start depends on it.
    pub(crate) fn deny_ignored(self) -> anyhow::Result<Self> {
        ensure!(self.ignored.is_empty(), self.ignored.join("\n"));
        Ok(self)
    }
}

/// Whether an unknown key is a retired one that only says what applies anyway.
fn is_retired_default(root: &DeValue<'_>, key: &str) -> bool {
    match find_key(root, key).0 {
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .is_ok_and(|number| RETIRED.contains(&(key, number))),
        // The example of a route in 0.1.0 has this key.
        DeValue::String(text) if key.starts_with("route.") && key.ends_with(".group") => {
            text == "incident" || text == "problem"
        }
        _ => false,
    }
}

/// Returns the value of a key and its position in the file, or those of its table if it is missing.
fn find_key<'a, 'i>(root: &'a DeValue<'i>, key: &str) -> (&'a DeValue<'i>, usize) {
    let (mut value, mut offset) = (root, 0);
    for name in key.split('.') {
        let inner = match name.parse::<usize>() {
            Ok(row) if value.is_array() => value.get(row),
            _ => value.get(name),
        };
        let Some(inner) = inner else { break };
        (value, offset) = (inner.get_ref(), inner.span().start);
    }
    (value, offset)
}

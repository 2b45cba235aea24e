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
            errors.sort_by_key(|error| offset_of(&root, &error.key));
            let line =
                |error: &KeyError| format!("{}: {error}", place(offset_of(&root, &error.key)));
            Vec::from_iter(errors.iter().map(line))
        };

        let mut ignored = Vec::new();
        let mut ignore = |key: serde_ignored::Path<'_>| {
            ignored.push(KeyError::new(key.to_string(), UNKNOWN_KEY));
        };
        let input = serde_ignored::Deserializer::new(Deserializer::from(table), &mut ignore);
        let mut errors = match serde_path_to_error::deserialize::<_, Self>(input) {
            Ok(mut config) => {
                ignored.extend(config.ineffective_settings());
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

/// Returns the position of a key in the file, or that of its table if the key is missing.
fn offset_of(root: &DeValue<'_>, key: &str) -> usize {
    let (mut value, mut offset) = (root, 0);
    for name in key.split('.') {
        let inner = match name.parse::<usize>() {
            Ok(row) if value.is_array() => value.get(row),
            _ => value.get(name),
        };
        let Some(inner) = inner else { break };
        (value, offset) = (inner.get_ref(), inner.span().start);
    }
    offset
}

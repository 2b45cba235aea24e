//! The agent's optional configuration, `/etc/quorate/agent.toml`.
//!
//! A test compares the documented example, `packaging/agent.toml`, with the keys below.

use std::fs;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use facts::report::Family;
use serde::Deserialize;
use toml::de::{DeTable, DeValue, Deserializer};

use crate::source::journal::follow::JournalSettings;

const DEFAULT_FILE: &str = "/etc/quorate/agent.toml";
/// Maximum length of a socket path: `sun_path` in unix(7), without the terminating NUL.
const MAX_SOCKET_BYTES: usize = 107;
/// Allowed sizes of the spool (the on-disk event queue), in MiB. The minimum holds a few hours of
/// events from a quiet node.
const SPOOL_MIB: RangeInclusive<u32> = 1..=1024;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Config {
    pub(crate) state_dir: PathBuf,
    pub(crate) socket: PathBuf,
    journal: JournalTable,
    pub(crate) spool: SpoolTable,
    sources: SourcesTable,
    pub(crate) tests: TestsTable,
    pub(crate) guests: GuestsTable,
    /// One message for each unknown key or source. They may be from another version, and must not
    /// keep the agent from starting.
    #[serde(skip)]
    pub(crate) ignored: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, expecting = "a table")]
struct JournalTable {
    /// Empty means the node's own journal.
    directory: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, expecting = "a table")]
struct SourcesTable {
    disabled: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(expecting = "a table")]
pub(crate) struct SpoolTable {
    #[serde(default = "default_spool_mib")]
    pub(crate) max_mib: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(expecting = "a table")]
pub(crate) struct TestsTable {
    #[serde(default = "enabled")]
    pub(crate) echo: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(expecting = "a table")]
pub(crate) struct GuestsTable {
    #[serde(default = "enabled")]
    pub(crate) count_frames: bool,
}

fn default_spool_mib() -> u32 {
    16
}

fn enabled() -> bool {
    true
}

impl Default for Config {
    fn default() -> Self {
        Self {
            state_dir: PathBuf::from("/var/lib/quorate/agent"),
            socket: PathBuf::from("/run/quorate/agent.sock"),
            journal: JournalTable::default(),
            spool: SpoolTable {
                max_mib: default_spool_mib(),
            },
            sources: SourcesTable::default(),
            tests: TestsTable { echo: true },
            guests: GuestsTable { count_frames: true },
            ignored: Vec::new(),
        }
    }
}

impl Config {
    /// Reads the file given with `--config`, which must exist, or else the optional default file.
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

    fn parse(path: &Path, text: &str) -> anyhow::Result<Self> {
        let place = |offset: usize| {
            let line = text.get(..offset).unwrap_or_default().split('\n').count();
            format!("{}:{line}", path.display())
        };
        let located = |mut error: toml::de::Error| {
            // Without the text, the error names the key instead of quoting its line.
            error.set_input(None);
            let offset = error.span().map_or(0, |span| span.start);
            let message = error.to_string();
            anyhow!("{}: {}", place(offset), message.trim().replace('\n', " "))
        };

        let table = DeTable::parse(text).map_err(located)?;
        let describe = |key: &str, why: &str| {
            format!("{}: `{key}` {why}", place(offset_of(table.get_ref(), key)))
        };

        let mut ignored = Vec::new();
        let read = serde_ignored::deserialize(Deserializer::from(table.clone()), |key| {
            let why =
                "is an unknown key: correct or remove it; `man quorate-agent.toml` lists the keys";
            ignored.push(describe(&key.to_string(), why));
        });
        let config: Self = read.map_err(located)?;
        if let Some((key, why)) = config.invalid_key() {
            bail!(describe(key, why));
        }

        let known = Vec::from_iter(Family::ALL.iter().map(|family| family.key()));
        for name in &config.sources.disabled {
            if !known.contains(&name.as_str()) {
                let why = format!(
                    "has the unknown source {name:?}: there are {}",
                    known.join(", ")
                );
                ignored.push(describe("sources.disabled", &why));
            }
        }
        Ok(Self { ignored, ..config })
    }

    /// Returns the first key whose value has the right type but cannot be used, and the reason.
    fn invalid_key(&self) -> Option<(&'static str, &'static str)> {
        if !self.state_dir.is_absolute() {
            return Some(("state_dir", "must be an absolute path"));
        }
        if !self.socket.is_absolute() || self.socket.as_os_str().len() > MAX_SOCKET_BYTES {
            return Some(("socket", "must be an absolute path of at most 107 bytes"));
        }
        if !self.journal.directory.is_empty() && !self.journal.directory.starts_with('/') {
            return Some(("journal.directory", "must be an absolute path, or \"\""));
        }
        if !SPOOL_MIB.contains(&self.spool.max_mib) {
            return Some(("spool.max_mib", "must be from 1 to 1024"));
        }
        None
    }

    pub(crate) fn spool_dir(&self) -> PathBuf {
        self.state_dir.join("spool")
    }

    pub(crate) fn disabled_sources(&self) -> Vec<Family> {
        let mut families = Family::ALL.to_vec();
        families.retain(|family| {
            self.sources
                .disabled
                .iter()
                .any(|name| name == family.key())
        });
        families
    }

    pub(crate) fn journal_settings(&self) -> JournalSettings {
        let directory = &self.journal.directory;
        JournalSettings {
            directory: (!directory.is_empty()).then(|| PathBuf::from(directory)),
            ..JournalSettings::default()
        }
    }
}

/// Returns the position of a key, such as `spool.max_mib`, in the file.
fn offset_of(table: &DeTable<'_>, key: &str) -> usize {
    let (name, rest) = key.split_once('.').unwrap_or((key, ""));
    let Some(value) = table.get(name) else {
        return 0;
    };
    match value.get_ref() {
        DeValue::Table(inner) if !rest.is_empty() => offset_of(inner, rest),
        _ => value.span().start,
    }
}

#[cfg(test)]
mod tests;

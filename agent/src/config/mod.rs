//! The agent's configuration, `/etc/quorate/agent.toml`.
//!
//! The file is optional. Unknown keys and invalid values are all reported at once, each with file,
//! line, key and the allowed values. A test compares the documented example,
//! `packaging/agent.toml`, with the keys below.

mod value;

use std::path::{Path, PathBuf};

use config_file::value::{absolute, absolute_or_none, yes_or_no};
use config_file::{KeyConflict, SettingsError};
use facts::report::Family;

use crate::journal::JournalSettings;
use value::{families, socket, spool_mib, word_or_none};

const DEFAULT_FILE: &str = "/etc/quorate/agent.toml";

config_file::keys! {
    check conflicts;
    "state_dir" => state_dir: PathBuf = PathBuf::from("/var/lib/quorate/agent"), absolute;
    "socket" => socket: PathBuf = PathBuf::from("/run/quorate/agent.sock"), socket;
    /// The directory of the journal to read. `None` means the node's own journal.
    "journal.directory" => journal_directory: Option<PathBuf> = None, absolute_or_none;
    /// The journal namespace to read. `None` means the default namespace.
    "journal.namespace" => journal_namespace: Option<String> = None, word_or_none;
    "spool.max_mib" => spool_max_mib: u32 = 16, spool_mib;
    "sources.disabled" => sources_disabled: Vec<Family> = Vec::new(), families;
    "tests.echo" => tests_echo: bool = true, yes_or_no;
    "guests.count_frames" => guests_count_frames: bool = true, yes_or_no;
}

/// Returns a conflict if both a journal directory and a journal namespace are set. A namespace has
/// its own directories.
fn conflicts(config: &Config) -> Vec<KeyConflict> {
    if config.journal_directory.is_some() && config.journal_namespace.is_some() {
        let why = "conflicts with `journal.directory`: set only one of them";
        return vec![KeyConflict::new("journal.namespace", why)];
    }
    Vec::new()
}

impl Config {
    pub(crate) fn spool_dir(&self) -> PathBuf {
        self.state_dir.join("spool")
    }

    pub(crate) fn journal_settings(&self) -> JournalSettings {
        JournalSettings {
            directory: self.journal_directory.clone(),
            namespace: self.journal_namespace.clone(),
            ..JournalSettings::default()
        }
    }

    /// Reads the file given with `--config`, which must exist, or else the optional default file.
    pub(crate) fn read(named: Option<&Path>) -> Result<Self, SettingsError> {
        config_file::read(DEFAULT_FILE, named)
    }
}

#[cfg(test)]
mod tests;

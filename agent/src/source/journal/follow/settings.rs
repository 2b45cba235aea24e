//! Selects the journal to follow and locates its files.

use std::path::{Path, PathBuf};

/// Maximum number of watched directories per journal.
const MAX_DIRS: usize = 16;
const MACHINE_ID_CHARS: usize = 32;
/// A booting kernel logs thousands of lines, and that is no storm.
const BOOT_MINUTES: u64 = 2;

/// The journal to read: `journal.directory` of the configuration, a namespace in tests, or else the
/// system journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JournalSettings {
    pub(crate) directory: Option<PathBuf>,
    pub(crate) namespace: Option<String>,
    /// The minutes after a boot in which the kernel's information never counts as a storm.
    pub(crate) boot_minutes: u64,
}

impl Default for JournalSettings {
    fn default() -> Self {
        Self {
            directory: None,
            namespace: None,
            boot_minutes: BOOT_MINUTES,
        }
    }
}

impl JournalSettings {
    /// Returns the `journalctl` arguments that select this journal.
    pub(super) fn args(&self) -> Vec<String> {
        match (&self.directory, &self.namespace) {
            (Some(directory), _) => vec![format!("--directory={}", directory.display())],
            (None, Some(namespace)) => vec![format!("--namespace={namespace}")],
            (None, None) => Vec::new(),
        }
    }

    /// Returns the directories that may hold the journal files. They can appear at any time: a
    /// journal starts in `/run` and moves to `/var`.
    pub(super) fn dirs(&self) -> Vec<PathBuf> {
        if let Some(directory) = &self.directory {
            let mut dirs = vec![directory.clone()];
            dirs.extend(machine_dirs_below(directory));
            dirs.truncate(MAX_DIRS);
            return dirs;
        }

        let Ok(machine) = std::fs::read_to_string("/etc/machine-id") else {
            return Vec::new();
        };
        let mut name = machine.trim().to_owned();
        if let Some(namespace) = &self.namespace {
            name = format!("{name}.{namespace}");
        }
        let places = ["/var/log/journal", "/run/log/journal"];
        places.map(|place| Path::new(place).join(&name)).into()
    }
}

/// Returns the subdirectories named after a machine id, which journalctl also searches.
fn machine_dirs_below(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(directory) else {
        return Vec::new();
    };
    entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| is_machine_dir(path))
        .collect()
}

fn is_machine_dir(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let id = name.split('.').next().unwrap_or_default();
    id.len() == MACHINE_ID_CHARS && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

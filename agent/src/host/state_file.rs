//! The agent's own small files.

use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Host, HostError};

/// A JSON file in the state directory.
pub(crate) trait StateFile: Serialize + DeserializeOwned {
    const NAME: &'static str;

    fn path(state_dir: &Path) -> String {
        state_dir.join(Self::NAME).display().to_string()
    }

    fn load(host: &Host, state_dir: &Path) -> Option<Self> {
        let file = host.read(&Self::path(state_dir)).ok()??;
        serde_json::from_str(&file.text).ok()
    }

    fn save(&self, host: &Host, state_dir: &Path) -> Result<(), HostError> {
        host.write_json(&Self::path(state_dir), self)
    }

    fn remove(host: &Host, state_dir: &Path) -> Result<(), HostError> {
        host.remove(&Self::path(state_dir))
    }
}

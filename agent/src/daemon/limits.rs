//! Counts how often the agent has hit each of its internal limits since it started. Limits that
//! affect only one data source are reported with that source's data instead.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::process::lock::locked;

/// Hit counts by limit name. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Limits(Arc<Mutex<BTreeMap<&'static str, u64>>>);

impl Limits {
    /// Adds `times` to the count of the limit `name`.
    pub(crate) fn hit(&self, name: &'static str, times: u64) {
        if times > 0 {
            *self.counts().entry(name).or_default() += times;
        }
    }

    /// Returns how often the limit `name` was hit.
    pub(crate) fn count(&self, name: &str) -> u64 {
        self.counts().get(name).copied().unwrap_or_default()
    }

    pub(crate) fn all(&self) -> BTreeMap<String, u64> {
        self.counts()
            .iter()
            .map(|(name, count)| ((*name).to_owned(), *count))
            .collect()
    }

    fn counts(&self) -> std::sync::MutexGuard<'_, BTreeMap<&'static str, u64>> {
        locked(&self.0)
    }
}

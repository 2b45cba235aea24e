//! The change counters of pmxcfs: `/etc/pve/.version`. inotify does not see writes to `/etc/pve`
//! from other nodes, but these counters do.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The counters of one node's pmxcfs. They reset when it restarts, and differ between nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PveVersion {
    /// The start time of pmxcfs in seconds since 1970, by the clock at that time.
    pub start_time: Option<i64>,
    /// The change counters by name: `clinfo` (members, who is online, corosync.conf's version),
    /// `vmlist` (which guests are where, and every write to a guest's file), and one for each file
    /// that pmxcfs watches, such as `storage.cfg`.
    pub counters: BTreeMap<String, u64>,
}

impl PveVersion {
    /// Returns the counters that changed, or all of them if pmxcfs restarted.
    pub fn changed_since<'a>(&'a self, before: &'a Self) -> BTreeSet<&'a str> {
        let restarted = self.start_time != before.start_time;

        let mut changed = BTreeSet::new();
        for (key, count) in &self.counters {
            if restarted || before.counters.get(key) != Some(count) {
                changed.insert(key.as_str());
            }
        }
        for key in before.counters.keys() {
            if !self.counters.contains_key(key) {
                changed.insert(key.as_str());
            }
        }
        changed
    }
}

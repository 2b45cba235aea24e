//! Stores when each node last reported, in one small file per cluster.
//!
//! The times are a hint for people after a restart. They are not evidence of the state of a node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use jiff::Timestamp;

use super::Now;
use super::view::ClusterView;

pub const WRITE_EVERY: Duration = Duration::from_mins(5);

/// The directory that stores when each node last reported. All methods block.
#[derive(Debug, Clone)]
pub struct LastHeardFiles(pub PathBuf);

impl LastHeardFiles {
    pub fn write(&self, view: &ClusterView, now: Now) -> io::Result<()> {
        let mut last_heard = self.read(&view.cluster);
        last_heard.retain(|name, _| view.nodes.contains_key(name));
        for (name, node) in &view.nodes {
            let Some(heard_at_ms) = node.heard_at_ms else {
                continue;
            };
            let ago_ms = now.mono_ms.saturating_sub(heard_at_ms);
            let unix_ms = now.unix_ms.saturating_sub_unsigned(ago_ms);
            if let Ok(at) = Timestamp::from_millisecond(unix_ms) {
                last_heard.insert(name.clone(), at);
            }
        }

        fs::create_dir_all(&self.0)?;
        fs::write(
            self.0.join(view.cluster.as_str()),
            serde_json::to_vec(&last_heard)?,
        )
    }

    /// Reads when each node last reported. Returns an empty map if the file is missing or
    /// truncated.
    pub fn read(&self, cluster: &ClusterId) -> BTreeMap<NodeName, Timestamp> {
        let text = fs::read(self.0.join(cluster.as_str())).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }
}

//! The network layout and thresholds from collector.toml, shared by all clusters of this collector.

use std::sync::Arc;

use health::cluster::{Cluster, Now};
use health::topology::Site;
use judge::scene::{Scene, Thresholds};
use serde::{Deserialize, Serialize};

/// The configured network layout and rule thresholds. Clones share the data.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Declarations {
    pub site: Arc<Site>,
    pub thresholds: Arc<Thresholds>,
    /// How long a detected problem must last before it opens a problem.
    pub window_ms: u64,
}

impl Declarations {
    /// Combines a cluster's state with the configured thresholds and layout into the input of the
    /// rules.
    pub(crate) fn scene<'a>(&'a self, cluster: &'a Cluster, now: Now) -> Scene<'a> {
        Scene::new(cluster, now, &self.thresholds, &self.site)
    }
}

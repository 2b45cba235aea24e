//! Detects nodes that keep returning after a redirect to the collector in charge of their cluster.
//!
//! These nodes cannot reach that member, although it may reach the store.

use std::collections::BTreeMap;
use std::time::Duration;

use facts::identity::ClusterId;
use facts::name::NodeName;
use tokio::time::Instant;

/// The number of redirects after which a node counts as stranded.
const STRANDED_AFTER: u32 = 3;
/// How long a redirect is remembered. An agent retries at least every 30 seconds, so one that stays
/// away longer has reached the other collector.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(75);

/// The number of redirects and the time of the last one, by cluster, epoch and node.
#[derive(Debug, Default)]
pub(crate) struct RedirectCounts(BTreeMap<(ClusterId, u64, NodeName), (u32, Instant)>);

impl RedirectCounts {
    /// Counts a redirect, and returns whether the node was redirected shortly before.
    pub(crate) fn record_redirect(
        &mut self,
        cluster: &ClusterId,
        epoch: u64,
        node: &NodeName,
    ) -> bool {
        let (key, now) = ((cluster.clone(), epoch, node.clone()), Instant::now());
        let times = self.0.get(&key).map_or(0, |(times, _)| *times);
        self.0.insert(key, (times.saturating_add(1), now));
        times > 0
    }

    pub(crate) fn forget(&mut self, cluster: &ClusterId) {
        self.0.retain(|(id, ..), _| id != cluster);
    }

    /// Returns the nodes that keep coming back after redirects, and forgets old redirects.
    pub(crate) fn stranded_nodes(&mut self) -> StrandedNodes {
        self.0
            .retain(|_, (_, last)| last.elapsed() < FORGOTTEN_AFTER);

        let mut stranded = StrandedNodes::new();
        for ((cluster, epoch, node), (times, _)) in &self.0 {
            if *times >= STRANDED_AFTER {
                let nodes = stranded.entry((cluster.clone(), *epoch)).or_default();
                nodes.push(node.clone());
            }
        }
        stranded
    }
}

pub(crate) type StrandedNodes = BTreeMap<(ClusterId, u64), Vec<NodeName>>;

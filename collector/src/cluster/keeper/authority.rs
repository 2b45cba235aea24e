//! Tracks agents that name a different collector (a rival) as responsible for their cluster.
//!
//! Such a report contests this collector's claim to the cluster, which stops verdicts and maintenances.
//! One agent is enough at first. So that a stolen key cannot block verdicts for long, a second node
//! must confirm the rival within ten minutes, if one is connected. Revoked nodes do not count.

use std::collections::BTreeMap;

use facts::name::NodeName;
use proto::v1;

use super::{CollectorRole, LONE_CONTEST_COOLDOWN_MS, LONE_CONTEST_MS, Now};
use crate::cluster::rival::is_rival_claim;

#[derive(Debug, Default)]
pub(super) struct AuthorityTracker {
    /// The rival collector that each node named in its last Hello.
    rivals: BTreeMap<NodeName, v1::Authority>,
    /// When each node first named a rival.
    began_ms: BTreeMap<NodeName, u64>,
    is_contested: bool,
}

impl AuthorityTracker {
    /// Records the collector that a node named in its Hello.
    pub(super) fn record(
        &mut self,
        node: &NodeName,
        reported: Option<v1::Authority>,
        own: &CollectorRole,
    ) {
        match reported.filter(|reported| is_rival_claim(&own.authority(), reported)) {
            Some(rival) => drop(self.rivals.insert(node.clone(), rival)),
            None => self.forget(node),
        }
    }

    pub(super) fn forget(&mut self, node: &NodeName) {
        self.rivals.remove(node);
    }

    /// Recomputes whether a rival contests this collector's claim to the cluster. `has_others`
    /// returns whether any node other than the given one is connected.
    pub(super) fn update(&mut self, has_others: impl Fn(&NodeName) -> bool, now: Now) {
        let now_ms = now.mono_ms;
        self.began_ms.retain(|node, began_ms| {
            self.rivals.contains_key(node)
                || now_ms < began_ms.saturating_add(LONE_CONTEST_COOLDOWN_MS)
        });
        for node in self.rivals.keys() {
            self.began_ms.entry(node.clone()).or_insert(now_ms);
        }

        self.is_contested = self.rivals.iter().any(|(node, rival)| {
            let began_ms = self.began_ms.get(node).copied().unwrap_or(now_ms);
            let is_recent = now_ms < began_ms.saturating_add(LONE_CONTEST_MS);
            is_recent || self.is_confirmed(node, rival) || !has_others(node)
        });
    }

    /// Whether a node other than `node` names the same rival.
    fn is_confirmed(&self, node: &NodeName, rival: &v1::Authority) -> bool {
        self.rivals
            .iter()
            .any(|(other, named)| other != node && named.collector == rival.collector)
    }

    pub(super) fn is_contested(&self) -> bool {
        self.is_contested
    }

    /// Returns the rival collector that this node named, if any.
    pub(super) fn rival_of(&self, node: &NodeName) -> Option<&v1::Authority> {
        self.rivals.get(node)
    }
}

//! Tracks agents that name a different collector (a rival) as responsible for their cluster.
//!
//! Such a report contests this collector's claim to the cluster, which stops verdicts and maintenances.
//! One agent is enough at first. So that a stolen key cannot block verdicts for long, a second node
//! must confirm the rival within ten minutes, if one is connected. Revoked nodes do not count.

use std::collections::BTreeMap;

use facts::name::NodeName;
use proto::v1;

use super::{LONE_CONTEST_COOLDOWN_MS, LONE_CONTEST_MS, Now};

#[derive(Debug, Default)]
pub(super) struct AuthorityTracker {
    /// When each node first named a rival.
    began_ms: BTreeMap<NodeName, u64>,
    is_contested: bool,
}

impl AuthorityTracker {
    /// Recomputes whether a rival contests this collector's claim to the cluster. `rivals` has the
    /// collector that each node named in its last Hello, unless that was this one. `has_others` returns
    /// whether any node other than the given one is connected.
    pub(super) fn update(
        &mut self,
        rivals: &BTreeMap<&NodeName, &v1::Authority>,
        has_others: impl Fn(&NodeName) -> bool,
        now: Now,
    ) {
        let now_ms = now.mono_ms;
        self.began_ms.retain(|node, began_ms| {
            rivals.contains_key(node) || now_ms < began_ms.saturating_add(LONE_CONTEST_COOLDOWN_MS)
        });

        self.is_contested = false;
        for (&node, rival) in rivals {
            let began_ms = *self.began_ms.entry(node.clone()).or_insert(now_ms);
            let is_recent = now_ms < began_ms.saturating_add(LONE_CONTEST_MS);
            let is_confirmed = rivals
                .iter()
                .any(|(&other, named)| other != node && named.collector == rival.collector);
            self.is_contested |= is_recent || is_confirmed || !has_others(node);
        }
    }

    pub(super) fn is_contested(&self) -> bool {
        self.is_contested
    }
}

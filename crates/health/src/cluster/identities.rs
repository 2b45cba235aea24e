//! The state of the nodes' certificates. The collector knows it first-hand; no node reports it.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use serde::{Deserialize, Serialize};

/// The time in which a revoked node can still get a maintenance, until its connection is closed.
const REVOCATION_DELAY_MS: i64 = 10_000;

/// Revocations, and signs that two machines have the key of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentities {
    pub records: IdentityRecords,
    /// The nodes whose stream keeps switching between running agents.
    pub cloned: BTreeSet<NodeName>,
}

/// The part of [`NodeIdentities`] that the collector stores.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityRecords {
    /// The time of each node's last revocation, even if it has joined again since.
    pub revoked_unix_ms: BTreeMap<NodeName, i64>,
}

impl NodeIdentities {
    /// Returns those of `nodes` that were revoked since a maintenance on them began.
    pub fn revoked_since<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a NodeName>,
        began_unix_ms: i64,
    ) -> Vec<&'a NodeName> {
        let since_unix_ms = began_unix_ms.saturating_sub(REVOCATION_DELAY_MS);
        let was_revoked = |node: &&NodeName| {
            let revoked = self.records.revoked_unix_ms.get(*node);
            revoked.is_some_and(|at| *at >= since_unix_ms)
        };
        nodes.into_iter().filter(was_revoked).collect()
    }
}

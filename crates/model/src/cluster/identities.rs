//! The state of the nodes' certificates. The collector knows it first-hand; no node reports it.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;

use crate::lease::Lease;

/// The time in which a revoked node can still get a lease, until its connection is closed.
const REVOCATION_DELAY_MS: i64 = 10_000;

/// Revocations, and signs that two machines have the key of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeIdentities {
    pub records: IdentityRecords,
    /// The nodes whose stream keeps switching between running agents.
    pub cloned: BTreeSet<NodeName>,
}

/// The part of [`NodeIdentities`] that the collector stores.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IdentityRecords {
    /// The time of each node's last revocation, even if it has joined again since.
    pub revoked_unix_ms: BTreeMap<NodeName, i64>,
    /// The nodes whose replaced certificate was used recently, with the address of that client.
    pub replaced_used_from: BTreeMap<NodeName, String>,
}

impl NodeIdentities {
    /// Returns the nodes of a lease that were revoked while it was held.
    pub fn revoked_during<'a>(&self, lease: &'a Lease) -> Vec<&'a NodeName> {
        let since_unix_ms = lease.began_unix_ms.saturating_sub(REVOCATION_DELAY_MS);
        let was_revoked = |node: &&NodeName| {
            let revoked = self.records.revoked_unix_ms.get(*node);
            revoked.is_some_and(|at| *at >= since_unix_ms)
        };
        lease.grant.nodes.iter().filter(was_revoked).collect()
    }
}

//! Protection against a restored twin: two collectors that claim one cluster.
//!
//! A restore raises the collector's epoch. Agents remember the highest epoch that they have seen
//! and report it in their Hello, so a collector that was restored elsewhere finds out.

use proto::v1;

/// A collector's claim to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// No other collector claims the cluster.
    Held,
    /// An agent knows another collector. Verdicts and leases stop. Alerts continue: the other
    /// collector may be dead or invented, and a duplicate alert is better than none.
    Contested,
    /// Another member has taken over the ledger, and with it the alerts.
    Superseded,
}

/// Whether `reported` has a higher epoch than `own`, or is another collector with the same epoch.
pub(crate) fn contests(own: &v1::Authority, reported: &v1::Authority) -> bool {
    let is_other = reported.collector != own.collector;
    reported.epoch > own.epoch || (is_other && reported.epoch == own.epoch)
}

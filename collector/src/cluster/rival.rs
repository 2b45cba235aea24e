//! Detects that two collectors claim the same cluster, as happens when a backup is restored while
//! the original still runs.
//!
//! Each restore increments the collector's epoch, a counter. Agents report the highest epoch that
//! they have seen in their first message, so the original collector learns of its restored copy.

use proto::v1;

/// Whether this collector is the only one in charge of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// No other collector claims the cluster.
    Held,
    /// An agent reports that another collector is in charge. This one stops answering maintenance
    /// requests. It still sends alerts: the other collector may be dead or invented, and a
    /// duplicate alert is better than none.
    Contested,
    /// Another machine of the same replicated collector has taken over the cluster and now sends
    /// its alerts.
    Superseded,
}

/// Whether `reported` has a higher epoch than `own`, or is another collector with the same epoch.
pub(crate) fn is_rival_claim(own: &v1::Authority, reported: &v1::Authority) -> bool {
    let is_other = reported.collector != own.collector;
    reported.epoch > own.epoch || (is_other && reported.epoch == own.epoch)
}

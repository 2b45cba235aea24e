//! Nodes that went down, or are about to, without a lease.
//!
//! The list is derived from incidents, which are persisted. It therefore survives a collector
//! restart while the node is down.

use crate::cluster::{Cluster, GoingDown, Now, RememberedValue};
use crate::incident::Incidents;
use crate::lease::{Leases, clock};
use crate::rule::node_shutting_down;
use facts::name::NodeName;
use facts::power::ShutdownKind;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnplannedShutdown {
    pub node: NodeName,
    pub kind: ShutdownKind,
    pub since_unix_ms: i64,
    /// A complete sentence that describes the shutdown.
    pub sentence: String,
}

impl UnplannedShutdown {
    /// Returns the nodes that shut down without a lease. Each is listed until it reports a new
    /// boot, cancels the shutdown, or leaves the cluster.
    pub fn all(incidents: &Incidents, leases: &Leases, cluster: &Cluster, now: Now) -> Vec<Self> {
        let open = incidents
            .open()
            .filter(|open| open.rule == node_shutting_down::RULE);
        let recalled = open.flat_map(|open| &open.said.recalls);
        let going = recalled.filter_map(|(node, recall)| match recall {
            RememberedValue::GoingDown(going) => Some((node, going)),
            RememberedValue::Speed { .. }
            | RememberedValue::Ports { .. }
            | RememberedValue::Switch { .. }
            | RememberedValue::Routed { .. }
            | RememberedValue::Stalled { .. } => None,
        });
        let is_away = |(node, going): &(&NodeName, &GoingDown)| {
            let is_leased = leases
                .lease_of(node)
                .is_some_and(|lease| lease.covers(node, going.kind));
            let is_back = cluster.nodes.get(*node).is_some_and(|node| {
                node.is_speaking(now)
                    && node
                        .going_down()
                        .is_none_or(|is| is.boot_id != going.boot_id)
            });
            !is_leased && !is_back && !cluster.gone.contains(*node)
        };
        let announced = going
            .filter(is_away)
            .map(|(node, going)| Self::from_node(node, going));
        announced.collect()
    }

    fn from_node(node: &NodeName, going: &GoingDown) -> Self {
        let since = clock(going.since_unix_ms);
        Self {
            node: node.clone(),
            kind: going.kind,
            sentence: format!(
                "{node} is down or going down outside maintenance ({}), since {since}",
                what(going.kind)
            ),
            since_unix_ms: going.since_unix_ms,
        }
    }
}

fn what(kind: ShutdownKind) -> &'static str {
    match kind {
        ShutdownKind::Reboot => "a reboot",
        ShutdownKind::Shutdown => "a shutdown",
        ShutdownKind::Unknown => "a reboot or a shutdown",
    }
}

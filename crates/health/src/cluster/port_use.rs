//! Remembers which ports a routing daemon has used, for when they are down.

use std::collections::BTreeSet;

use super::{NodeFacts, NodePast, Now};
use facts::network::routes::RouteOrigin;
use facts::report::Facts as _;

/// A port that has a link but no route for this long is no longer part of a routed mesh.
const RETIRED_MS: u64 = 300_000;

impl NodePast {
    /// Marks the ports that a routing daemon uses now, and unmarks those that have had a link but
    /// no route for [`RETIRED_MS`].
    pub(super) fn learn_routed_ports(&mut self, facts: &NodeFacts, now: Now) {
        let mut routed = BTreeSet::new();
        for route in facts.routes().into_iter().flat_map(|routes| &routes.table) {
            if route.origin == RouteOrigin::Daemon {
                routed.extend(route.next_hops.iter().map(|hop| &hop.interface));
            }
        }

        let is_old = |at_ms: u64| now.mono_ms > at_ms.saturating_add(RETIRED_MS);
        for (name, port) in &mut self.ports {
            if routed.contains(name) {
                port.routed_ms = Some(now.mono_ms);
            } else if port.routed_ms.is_some_and(is_old) && port.got_carrier_ms.is_none_or(is_old) {
                let mut links = facts.known_links().iter();
                // A daemon that still sends its hellos there, and gets no answer, has not given it up.
                if port.unanswered_s.is_none()
                    && links.any(|link| link.name == *name && link.carrier == Some(true))
                {
                    port.routed_ms = None;
                }
            }
        }
    }
}

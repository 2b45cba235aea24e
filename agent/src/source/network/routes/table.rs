//! The part of the main routing table that matters. It is cached, because the kernel can only list
//! all routes, and BGP or EVPN can bring a million.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use facts::network::routes::{MAX_ROUTES, RouteOrigin};
use facts::text::error_chain;
use ipnet::IpNet;

use crate::host::netlink::NetlinkError;
use crate::host::netlink::routing::{self, KernelRoute};

/// A kernel with more routes than this is not asked for them more often than [`LARGE_TABLE_REST`].
const LARGE_TABLE: usize = 10_000;
const LARGE_TABLE_REST: Duration = Duration::from_secs(300);
/// The kernel does not announce every removal of a route, so the table is also read at this age.
const MAX_AGE: Duration = Duration::from_secs(300);

/// The destinations and networks whose routes are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RouteFilter(pub(super) BTreeSet<IpNet>);

impl RouteFilter {
    /// Returns whether the route, in whichever table, can carry packets to a destination.
    pub(super) fn concerns(&self, route: &KernelRoute) -> bool {
        let to = &route.destination;
        let overlaps = |wanted: &IpNet| to.contains(wanted) || wanted.contains(to);
        to.prefix_len() == 0 || self.0.iter().any(overlaps)
    }

    /// Returns whether the route is reported: it is in the main table, and is configured or leads
    /// to a destination.
    pub(super) fn keeps(&self, route: &KernelRoute) -> bool {
        let to = &route.destination;
        let is_link_local = match to.addr() {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        // Configured networks are few, and cover destinations that only other nodes know. Routes to
        // single hosts can come and go with guests.
        let is_configured =
            route.origin != RouteOrigin::Daemon && to.prefix_len() < to.max_prefix_len();
        route.is_main
            && !is_link_local
            && !to.addr().is_multicast()
            && (is_configured || self.concerns(route))
    }
}

#[derive(Default)]
pub(super) struct TableCache {
    /// The last dump. It has one route more than [`MAX_ROUTES`] if some were left out.
    routes: Option<Result<Vec<KernelRoute>, String>>,
    is_outdated: bool,
    not_before: Option<Instant>,
    expires: Option<Instant>,
}

impl TableCache {
    /// Returns the routes, from a new dump if they have changed and one is allowed.
    pub(super) fn get(
        &mut self,
        filter: &RouteFilter,
        has_changed: bool,
        now: Instant,
    ) -> Result<Vec<KernelRoute>, String> {
        self.is_outdated |= has_changed || self.expires.is_some_and(|at| at <= now);
        let may_dump = self.not_before.is_none_or(|at| at <= now);
        if let Some(routes) = &self.routes
            && !(self.is_outdated && may_dump)
        {
            return routes.clone();
        }

        let dump = routing::routes(MAX_ROUTES + 1, |route| filter.keeps(route));
        let is_large = match &dump {
            Ok((_, listed)) => *listed > LARGE_TABLE,
            Err(error) => matches!(error, NetlinkError::Deadline { .. }),
        };
        self.not_before = is_large.then(|| now + LARGE_TABLE_REST);
        self.expires = Some(now + MAX_AGE);
        self.is_outdated = dump.is_err();

        let routes = dump.map(|(routes, _)| routes);
        let routes = routes.map_err(|error| error_chain(&error));
        self.routes.insert(routes).clone()
    }
}

//! Predicts the main routing table.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::Change;
use super::addresses::{global, network};
use super::files::{Files, Kind};
use super::links::Links;
use crate::interfaces::ConfRoute;
use crate::link::Link;
use crate::name::IfaceName;
use crate::routes::{Lookup, NextHop, Route, RouteOrigin, Routes};

/// The networks that each interface reaches without a gateway.
#[derive(Default)]
struct Networks<'a> {
    interfaces: BTreeMap<IpNet, BTreeSet<&'a str>>,
    /// The interfaces that have an address, and whether it is IPv6.
    addressed: BTreeSet<(&'a str, bool)>,
}

impl<'a> Networks<'a> {
    fn new(links: impl Iterator<Item = &'a Link>) -> Self {
        let mut networks = Self::default();
        for link in links.filter(|link| link.admin_up != Some(false)) {
            let name = link.name.as_str();
            for network in global(link).filter_map(network) {
                networks.interfaces.entry(network).or_default().insert(name);
                networks.addressed.insert((name, network.addr().is_ipv6()));
            }
        }
        networks
    }

    fn has(&self, interface: &str, network: IpNet) -> bool {
        self.interfaces
            .get(&network)
            .is_some_and(|it| it.contains(interface))
    }

    fn reaches(&self, interface: &str, address: IpAddr) -> bool {
        prefixes(address).any(|network| self.has(interface, network))
    }

    fn interface_for(&self, address: IpAddr) -> Option<&'a str> {
        prefixes(address).find_map(|network| self.interfaces.get(&network)?.first().copied())
    }
}

/// The networks that contain an address, the smallest first.
fn prefixes(address: IpAddr) -> impl Iterator<Item = IpNet> {
    std::iter::successors(Some(IpNet::from(address)), IpNet::supernet)
}

/// A route with one next hop.
type Key = (IpNet, u32, NextHop);

struct Planner<'a> {
    change: &'a Change<'a>,
    links: &'a Links<'a>,
    before: Networks<'a>,
    after: Networks<'a>,
    declared: BTreeSet<Key>,
    was_declared: BTreeSet<Key>,
    /// The destinations and metrics of the declared routes.
    slots: BTreeSet<(IpNet, u32)>,
}

pub(super) fn plan(change: &Change<'_>, links: &Links<'_>, running: Option<&Routes>) -> Routes {
    let before = Networks::new(change.running.links.values().copied());
    let after = Networks::new(links.by_name.values());
    let new = declared(change, &change.next, &after);
    let planner = Planner {
        declared: new.iter().cloned().collect(),
        was_declared: declared(change, &change.current, &before)
            .into_iter()
            .collect(),
        slots: new
            .iter()
            .map(|(destination, metric, _)| (*destination, *metric))
            .collect(),
        change,
        links,
        before,
        after,
    };
    let mut routes = running.cloned().unwrap_or_default();
    routes.lookups = planner.lookups(&routes);
    routes.table.retain_mut(|route| {
        let discards = route.next_hops.is_empty();
        let hops = route
            .next_hops
            .iter()
            .filter(|hop| planner.keeps(route, hop));
        route.next_hops = hops.cloned().collect();
        discards || !route.next_hops.is_empty()
    });
    planner.add_connected(
        &mut routes.table,
        running.is_some_and(|it| !it.table.is_empty()),
    );
    // The kernel refuses a second route with the same destination and metric.
    let table = routes.table.iter();
    let mut taken: BTreeSet<_> = table.map(|it| (it.destination, it.metric)).collect();
    for (destination, metric, hop) in new {
        if planner.is_up(&hop.interface) && taken.insert((destination, metric)) {
            routes.table.push(Route {
                destination,
                metric,
                origin: RouteOrigin::Static,
                next_hops: vec![hop],
            });
        }
    }
    routes
        .neighbours
        .retain(|entry| planner.is_up(&entry.interface));
    routes
}

/// Returns the routes of the `gateway` options and hooks that the kernel accepts.
fn declared(change: &Change<'_>, files: &Files<'_>, networks: &Networks<'_>) -> Vec<Key> {
    let mut routes = Vec::new();
    let mut direct = Networks::default();
    for &(own, interface) in &files.applied {
        let details = interface.details.as_deref();
        let metrics = details.into_iter().flat_map(|it| &it.gateway_metrics);
        let metrics: BTreeMap<IpAddr, u32> = metrics.copied().collect();
        // The gateway of a VRF goes to another table, and a port gets none.
        let gateways = interface
            .gateways
            .iter()
            .filter(|_| !files.masters.contains_key(own));
        let defaults = gateways.filter_map(|&gateway| {
            Some(ConfRoute {
                destination: prefixes(gateway).last()?,
                gateway: Some(gateway),
                interface: None,
                metric: metrics.get(&gateway).copied(),
                is_onlink: true,
            })
        });
        routes.extend(defaults.filter_map(|route| key(&route, own)));
        for route in details.into_iter().flat_map(|it| &it.hooks.routes) {
            let named = route
                .interface
                .as_deref()
                .map(|it| change.running.resolve(it));
            let name = match (named, route.gateway) {
                (Some(name), None) => {
                    direct
                        .interfaces
                        .entry(route.destination)
                        .or_default()
                        .insert(name);
                    Some(name)
                }
                (_, Some(gateway)) => {
                    let name = named.unwrap_or(own);
                    let is_link_local =
                        matches!(gateway, IpAddr::V6(it) if it.is_unicast_link_local());
                    let is_reached = route.is_onlink
                        || is_link_local
                        || networks.reaches(name, gateway)
                        || direct.reaches(name, gateway);
                    let other = || networks.interface_for(gateway).filter(|_| named.is_none());
                    is_reached.then_some(name).or_else(other)
                }
                (None, None) => None,
            };
            routes.extend(name.and_then(|name| key(route, name)));
        }
    }
    routes
}

fn key(route: &ConfRoute, interface: &str) -> Option<Key> {
    let default_metric = if route.destination.addr().is_ipv6() {
        1024
    } else {
        0
    };
    let hop = NextHop {
        interface: IfaceName::new(interface).ok()?,
        gateway: route.gateway,
    };
    Some((
        route.destination,
        route.metric.unwrap_or(default_metric),
        hop,
    ))
}

impl Planner<'_> {
    fn is_up(&self, interface: &IfaceName) -> bool {
        self.links
            .get(interface.as_str())
            .is_some_and(|link| link.admin_up != Some(false))
    }

    /// Whether a next hop of a running route stays.
    fn keeps(&self, route: &Route, hop: &NextHop) -> bool {
        let (name, destination) = (hop.interface.as_str(), route.destination);
        let is_v6 = destination.addr().is_ipv6();
        let key = (destination, route.metric, hop.clone());
        if !self.is_up(&hop.interface) {
            return false;
        }
        if self.declared.contains(&key) {
            return true;
        }
        if self.was_declared.contains(&key) || !self.keeps_base(hop, is_v6) {
            return false;
        }
        if hop.gateway.is_none() && self.before.has(name, destination) {
            return self.after.has(name, destination);
        }
        let next = &self.change.next;
        let is_dynamic = next.details(name).is_some_and(|it| {
            if is_v6 {
                it.is_dynamic_v6
            } else {
                it.is_dynamic_v4
            }
        });
        match route.origin {
            RouteOrigin::Daemon | RouteOrigin::Autoconfigured => true,
            _ if is_dynamic || route.next_hops.len() > 1 => true,
            _ if self.slots.contains(&(destination, route.metric)) => false,
            // A default route that no file has is a `gateway` that was removed by hand.
            _ => {
                destination.prefix_len() > 0
                    || !next.up.contains_key(name)
                    || self.is_scripted(name)
            }
        }
    }

    fn is_scripted(&self, name: &str) -> bool {
        self.change
            .next
            .details(name)
            .is_some_and(|it| it.hooks.has_unknown)
    }

    /// Whether the interface keeps the master and the addresses that a next hop rests on.
    fn keeps_base(&self, hop: &NextHop, is_v6: bool) -> bool {
        let name = hop.interface.as_str();
        let master = self.links.get(name).and_then(|link| link.master.as_ref());
        let loses_addresses = self.before.addressed.contains(&(name, is_v6))
            && !self.after.addressed.contains(&(name, is_v6));
        let loses_gateway = hop.gateway.is_some_and(|gateway| {
            self.before.reaches(name, gateway) && !self.after.reaches(name, gateway)
        });
        master.map(IfaceName::as_str) == self.change.running.master(name)
            && !loses_addresses
            && !loses_gateway
    }

    /// Adds the routes of the new addresses, or of all if the running table is not known.
    fn add_connected(&self, table: &mut Vec<Route>, is_known: bool) {
        let is_vrf = |name: &str| {
            matches!(
                self.change.next.up.get(name),
                Some(Kind::Virtual { kind: "vrf", .. })
            )
        };
        let addresses = self.links.by_name.values().flat_map(global);
        let peers: BTreeSet<IpAddr> = addresses.filter_map(|it| it.peer).collect();
        for (&destination, names) in &self.after.interfaces {
            let is_v6 = destination.addr().is_ipv6();
            for link in names.iter().filter_map(|name| self.links.get(name)) {
                let name = link.name.as_str();
                let master = link.master.as_ref().map(IfaceName::as_str);
                let is_running = self.before.has(name, destination)
                    && master == self.change.running.master(name);
                // An IPv4 address has no such route on `lo`, or as a /32 without a peer.
                let is_local = !is_v6
                    && (name == "lo"
                        || (destination.prefix_len() == 32
                            && !peers.contains(&destination.addr())));
                if (is_known && is_running)
                    || is_local
                    || is_vrf(name)
                    || master.is_some_and(is_vrf)
                {
                    continue;
                }
                table.push(Route {
                    destination,
                    metric: if is_v6 { 256 } else { 0 },
                    origin: RouteOrigin::Address,
                    next_hops: vec![NextHop {
                        interface: link.name.clone(),
                        gateway: None,
                    }],
                });
            }
        }
    }

    /// Returns the running lookups that the running table does not explain, unless the change
    /// touches their interface.
    fn lookups(&self, running: &Routes) -> Vec<Lookup> {
        let mut best: BTreeMap<IpNet, &Route> = BTreeMap::new();
        for route in &running.table {
            let known = best.entry(route.destination).or_insert(route);
            if route.metric < known.metric {
                *known = route;
            }
        }
        let mut untouched = BTreeMap::new();
        let mut lookups = Vec::new();
        for lookup in running.lookups.iter().filter(|_| !best.is_empty()) {
            // The table does not have the node's own addresses, whose interface is `lo`.
            let Some(hop) = lookup
                .next_hop
                .as_ref()
                .filter(|it| it.interface.as_str() != "lo")
            else {
                continue;
            };
            let name = hop.interface.as_str();
            if !*untouched
                .entry(name)
                .or_insert_with(|| self.is_untouched(name))
            {
                continue;
            }
            let differs = |address: &IpAddr| {
                let route = prefixes(*address).find_map(|network| best.get(&network));
                route.is_none_or(|route| !route.next_hops.contains(hop))
            };
            let destinations: Vec<_> = lookup
                .destinations
                .iter()
                .copied()
                .filter(differs)
                .collect();
            if !destinations.is_empty() {
                lookups.push(Lookup {
                    destinations,
                    next_hop: Some(hop.clone()),
                });
            }
        }
        lookups
    }

    fn is_untouched(&self, name: &str) -> bool {
        let (Some(before), Some(after)) = (self.change.running.link(name), self.links.get(name))
        else {
            return false;
        };
        let [next, current] = [&self.change.next, &self.change.current].map(|files| {
            (
                files.details(name).map(|it| &it.hooks),
                files.stanza(name).map(|it| &it.gateways),
            )
        });
        (before.admin_up, &before.master) == (after.admin_up, &after.master)
            && global(before).eq(global(after))
            && next == current
    }
}

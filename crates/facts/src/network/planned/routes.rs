//! Predicts the main routing table.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::Change;
use super::addresses::global_addresses;
use super::files::{Files, Kind};
use super::links::Links;
use crate::name::IfaceName;
use crate::network::interfaces::{ConfRoute, Interface};
use crate::network::link::{Address, Link};
use crate::network::routes::{Lookup, NextHop, Route, RouteOrigin, Routes};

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
            for network in global_addresses(link).filter_map(Address::network) {
                networks.interfaces.entry(network).or_default().insert(name);
                networks.addressed.insert((name, network.addr().is_ipv6()));
            }
        }
        networks
    }

    fn is_connected_to(&self, interface: &str, network: IpNet) -> bool {
        self.interfaces
            .get(&network)
            .is_some_and(|names| names.contains(interface))
    }

    /// Whether the address is in one of the interface's directly connected networks.
    fn reaches(&self, interface: &str, address: IpAddr) -> bool {
        enclosing_networks(address).any(|network| self.is_connected_to(interface, network))
    }

    /// Returns an interface in the smallest connected network that contains the address.
    fn interface_for(&self, address: IpAddr) -> Option<&'a str> {
        enclosing_networks(address)
            .find_map(|network| self.interfaces.get(&network)?.first().copied())
    }
}

/// The networks that contain an address, the smallest first.
fn enclosing_networks(address: IpAddr) -> impl Iterator<Item = IpNet> {
    std::iter::successors(Some(IpNet::from(address)), IpNet::supernet)
}

/// A route with one next hop.
type RouteKey = (IpNet, u32, NextHop);

struct Planner<'a> {
    change: &'a Change<'a>,
    links: &'a Links<'a>,
    before: Networks<'a>,
    after: Networks<'a>,
    declared: BTreeSet<RouteKey>,
    was_declared: BTreeSet<RouteKey>,
    /// The destinations and metrics of the declared routes.
    slots: BTreeSet<(IpNet, u32)>,
}

/// Predicts the main routing table: the running routes that survive the change, and those of new
/// addresses, gateways and hooks.
pub(super) fn plan(change: &Change<'_>, links: &Links<'_>, running: Option<&Routes>) -> Routes {
    let before = Networks::new(change.running.links.values().copied());
    let after = Networks::new(links.by_name.values());
    let new = declared_routes(change, &change.next, &after);
    let planner = Planner {
        declared: new.iter().cloned().collect(),
        was_declared: declared_routes(change, &change.current, &before)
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
    routes.lookups = planner.unexplained_lookups(&routes);
    routes
        .neighbours
        .retain(|entry| planner.is_up(&entry.interface));

    let is_known = !routes.table.is_empty();
    planner.remove_lost_routes(&mut routes.table);
    planner.add_connected_routes(&mut routes.table, is_known);
    planner.add_declared_routes(&mut routes.table, new);
    routes
}

/// Returns the routes of the `gateway` options and hooks that the kernel accepts.
fn declared_routes(
    change: &Change<'_>,
    files: &Files<'_>,
    networks: &Networks<'_>,
) -> Vec<RouteKey> {
    let mut routes = Vec::new();
    let mut direct = Networks::default();
    for &(own, interface) in &files.applied {
        // The gateway of a VRF goes to another table, and a port gets none.
        if !files.masters.contains_key(own) {
            for &gateway in &interface.gateways {
                routes.extend(
                    default_route(interface, gateway).and_then(|route| route_key(&route, own)),
                );
            }
        }

        let Some(details) = &interface.details else {
            continue;
        };
        for route in &details.hooks.routes {
            let named = route
                .interface
                .as_deref()
                .map(|name| change.running.resolve(name));
            let Some(gateway) = route.gateway else {
                if let Some(name) = named {
                    direct
                        .interfaces
                        .entry(route.destination)
                        .or_default()
                        .insert(name);
                    routes.extend(route_key(route, name));
                }
                continue;
            };

            let name = named.unwrap_or(own);
            let is_link_local = matches!(gateway, IpAddr::V6(v6) if v6.is_unicast_link_local());
            let is_reached = route.is_onlink
                || is_link_local
                || networks.reaches(name, gateway)
                || direct.reaches(name, gateway);
            if is_reached {
                routes.extend(route_key(route, name));
            } else if named.is_none()
                && let Some(other) = networks.interface_for(gateway)
            {
                routes.extend(route_key(route, other));
            }
        }
    }
    routes
}

/// Returns the route that a `gateway` option of the interface creates.
fn default_route(interface: &Interface, gateway: IpAddr) -> Option<ConfRoute> {
    let mut metrics = interface
        .details
        .iter()
        .flat_map(|details| &details.gateway_metrics);
    let last_metric = metrics.rfind(|(address, _)| *address == gateway);
    Some(ConfRoute {
        destination: enclosing_networks(gateway).last()?,
        gateway: Some(gateway),
        interface: None,
        metric: last_metric.map(|(_, metric)| *metric),
        is_onlink: true,
    })
}

/// Returns the destination, metric and next hop that the kernel gives a declared route on this
/// interface.
fn route_key(route: &ConfRoute, interface: &str) -> Option<RouteKey> {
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

    /// Removes the next hops that do not stay, and the routes that lose their last one.
    fn remove_lost_routes(&self, table: &mut Vec<Route>) {
        table.retain_mut(|route| {
            // A route without a next hop discards packets, and rests on no interface.
            if route.next_hops.is_empty() {
                return true;
            }

            let mut hops = route.next_hops.clone();
            hops.retain(|hop| self.keeps_hop(route, hop));
            route.next_hops = hops;
            !route.next_hops.is_empty()
        });
    }

    /// Whether a next hop of a running route stays.
    fn keeps_hop(&self, route: &Route, hop: &NextHop) -> bool {
        let (name, destination) = (hop.interface.as_str(), route.destination);
        let is_v6 = destination.addr().is_ipv6();
        let key = (destination, route.metric, hop.clone());
        if !self.is_up(&hop.interface) {
            return false;
        }
        if self.declared.contains(&key) {
            return true;
        }
        if self.was_declared.contains(&key) || !self.keeps_master_and_addresses(hop, is_v6) {
            return false;
        }
        if hop.gateway.is_none() && self.before.is_connected_to(name, destination) {
            return self.after.is_connected_to(name, destination);
        }

        let next = &self.change.next;
        let is_dynamic = next.details(name).is_some_and(|details| {
            if is_v6 {
                details.is_dynamic_v6
            } else {
                details.is_dynamic_v4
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
                    || next.runs_script(name)
            }
        }
    }

    /// Whether the interface keeps the master and the addresses that a next hop rests on.
    fn keeps_master_and_addresses(&self, hop: &NextHop, is_v6: bool) -> bool {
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

    fn is_vrf(&self, name: &str) -> bool {
        matches!(
            self.change.next.up.get(name),
            Some(Kind::Virtual { kind: "vrf", .. })
        )
    }

    /// Adds the routes of the new addresses, or of all if the running table is not known.
    fn add_connected_routes(&self, table: &mut Vec<Route>, is_known: bool) {
        let addresses = self.links.by_name.values().flat_map(global_addresses);
        let peers: BTreeSet<IpAddr> = addresses.filter_map(|address| address.peer).collect();

        for (&destination, names) in &self.after.interfaces {
            let is_v6 = destination.addr().is_ipv6();
            for link in names.iter().filter_map(|name| self.links.get(name)) {
                let name = link.name.as_str();
                let master = link.master.as_ref().map(IfaceName::as_str);
                let is_running = self.before.is_connected_to(name, destination)
                    && master == self.change.running.master(name);
                // An IPv4 address has no such route on `lo`, or as a /32 without a peer.
                let is_local = !is_v6
                    && (name == "lo"
                        || (destination.prefix_len() == 32
                            && !peers.contains(&destination.addr())));
                if (is_known && is_running)
                    || is_local
                    || self.is_vrf(name)
                    || master.is_some_and(|master| self.is_vrf(master))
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

    /// Adds the declared routes whose interface is up.
    fn add_declared_routes(&self, table: &mut Vec<Route>, declared: Vec<RouteKey>) {
        // The kernel refuses a second route with the same destination and metric.
        let mut taken: BTreeSet<_> = table
            .iter()
            .map(|route| (route.destination, route.metric))
            .collect();

        for (destination, metric, hop) in declared {
            if self.is_up(&hop.interface) && taken.insert((destination, metric)) {
                table.push(Route {
                    destination,
                    metric,
                    origin: RouteOrigin::Static,
                    next_hops: vec![hop],
                });
            }
        }
    }

    /// Returns the running lookups that the running table does not explain, unless the change
    /// touches their interface.
    fn unexplained_lookups(&self, running: &Routes) -> Vec<Lookup> {
        if running.table.is_empty() {
            return Vec::new();
        }

        let mut best: BTreeMap<IpNet, &Route> = BTreeMap::new();
        for route in &running.table {
            let known = best.entry(route.destination).or_insert(route);
            if route.metric < known.metric {
                *known = route;
            }
        }

        let mut untouched = BTreeMap::new();
        let mut lookups = Vec::new();
        for lookup in &running.lookups {
            let Some(hop) = &lookup.next_hop else {
                continue;
            };
            let name = hop.interface.as_str();
            // The table does not have the node's own addresses, whose interface is `lo`.
            if name == "lo" {
                continue;
            }
            let is_untouched = *untouched
                .entry(name)
                .or_insert_with(|| self.is_untouched(name));
            if !is_untouched {
                continue;
            }

            let mut destinations = lookup.destinations.clone();
            destinations.retain(|address| {
                let route = enclosing_networks(*address).find_map(|network| best.get(&network));
                route.is_none_or(|route| !route.next_hops.contains(hop))
            });
            if !destinations.is_empty() {
                lookups.push(Lookup {
                    destinations,
                    next_hop: Some(hop.clone()),
                });
            }
        }
        lookups
    }

    /// Whether the change leaves the interface's state, master, addresses, gateways and hooks as
    /// they are.
    fn is_untouched(&self, name: &str) -> bool {
        let (Some(before), Some(after)) = (self.change.running.link(name), self.links.get(name))
        else {
            return false;
        };
        let [next, current] = [&self.change.next, &self.change.current].map(|files| {
            (
                files.details(name).map(|details| &details.hooks),
                files.stanza(name).map(|stanza| &stanza.gateways),
            )
        });
        (before.admin_up, &before.master) == (after.admin_up, &after.master)
            && global_addresses(before).eq(global_addresses(after))
            && next == current
    }
}

//! The network facts of one node, indexed for tracing.

use core::net::IpAddr;
use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::name::{IfaceName, is_guest_interface};
use crate::network::bond::Bond;
use crate::network::bridge::Bridge;
use crate::network::interfaces::{Configuration, Interface};
use crate::network::link::{Address, Link};
use crate::network::ovs::{Ovs, OvsBond};
use crate::network::planned::Running;
use crate::network::routes::{MAX_ROUTES, NeighbourEntry, NextHop, Route, RouteOrigin, Routes};

/// A node's network as it runs, or as its files would make it.
#[derive(Debug)]
pub struct NodeView<'a> {
    pub links: &'a [Link],
    pub bonds: &'a [Bond],
    pub bridges: &'a [Bridge],
    pub ovs: Option<&'a Ovs>,
    pub routes: Option<&'a Routes>,
    configuration: Option<&'a Configuration>,
    by_name: BTreeMap<&'a str, &'a Link>,
    /// The ports of each bond and bridge, without those of guests.
    members: BTreeMap<&'a IfaceName, Vec<&'a Link>>,
    /// The VLAN interfaces, by their parent and id.
    vlans: BTreeMap<(&'a IfaceName, u16), &'a Link>,
    /// The global addresses.
    addresses: Vec<(&'a Link, &'a Address)>,
}

/// The next hops for one destination.
#[derive(Debug, Default)]
pub struct RouteChoice {
    /// Those in use. Empty if there is no route.
    pub active: Vec<NextHop>,
    /// Those that take over by themselves.
    pub backups: Vec<NextHop>,
    pub is_dynamic: bool,
    pub is_default: bool,
}

impl<'a> NodeView<'a> {
    pub fn new(state: &Running<'a>, configuration: Option<&'a Configuration>) -> Self {
        let mut view = Self {
            links: state.links,
            bonds: state.bonds,
            bridges: state.bridges,
            ovs: state.ovs,
            routes: state.routes,
            configuration,
            by_name: BTreeMap::new(),
            members: BTreeMap::new(),
            vlans: BTreeMap::new(),
            addresses: Vec::new(),
        };

        for link in state.links {
            if is_guest_interface(link.name.as_str()) {
                continue;
            }

            view.by_name.insert(link.name.as_str(), link);
            if let Some(master) = &link.master {
                view.members.entry(master).or_default().push(link);
            }
            if let (Some(parent), Some(id)) = (&link.link, link.vlan) {
                view.vlans.insert((parent, id.get()), link);
            }

            for address in link.global_addresses() {
                view.addresses.push((link, address));
            }
        }
        view
    }

    pub fn link(&self, name: &str) -> Option<&'a Link> {
        self.by_name.get(name).copied()
    }

    /// Returns the ports of a bond or bridge, without those of guests.
    pub fn members(&self, master: &IfaceName) -> impl Iterator<Item = &'a Link> {
        self.members.get(master).into_iter().flatten().copied()
    }

    /// Returns the VLAN interface with this id on `parent`.
    pub fn vlan_on(&self, parent: &'a IfaceName, id: u16) -> Option<&'a Link> {
        self.vlans.get(&(parent, id)).copied()
    }

    pub fn ovs_bond(&self, name: &IfaceName) -> Option<&'a OvsBond> {
        let bonds = self.ovs?.bonds.as_ref()?;
        bonds.iter().find(|bond| bond.name == name.as_str())
    }

    /// Returns the interface's entry in the node's network files.
    pub fn configured(&self, name: &IfaceName) -> Option<&'a Interface> {
        self.configuration?.interface(name.as_str())
    }

    pub fn addresses(&self) -> impl Iterator<Item = (&'a Link, &'a Address)> {
        self.addresses.iter().copied()
    }

    /// Returns the interfaces that have this address. In a routed mesh there are several.
    pub fn interfaces_with(
        &self,
        address: IpAddr,
    ) -> impl Iterator<Item = (&'a Link, &'a Address)> {
        self.addresses()
            .filter(move |(_, own)| own.address == address)
    }

    pub fn has_address(&self, interface: &IfaceName, address: IpAddr) -> bool {
        self.interfaces_with(address)
            .any(|(link, _)| link.name == *interface)
    }

    /// Parses an address, or looks up the address that the node found for a host name.
    pub fn resolve(&self, host: &str) -> Option<IpAddr> {
        host.parse()
            .ok()
            .or_else(|| self.routes?.names.get(host).copied())
    }

    pub fn neighbour(&self, address: IpAddr, on: &IfaceName) -> Option<&'a NeighbourEntry> {
        let mut entries = self.routes?.neighbours.iter();
        entries.find(|entry| entry.address == address && entry.interface == *on)
    }

    /// Returns the next hops for a destination. The kernel's own answer comes first, then the main
    /// table, then the networks of the node's addresses.
    pub fn route_to(&self, destination: IpAddr, source: Option<IpAddr>) -> RouteChoice {
        let mut choice = self.best_route(|route| route.destination.contains(&destination));

        let mut lookups = self.routes.into_iter().flat_map(|routes| &routes.lookups);
        let lookup = lookups.find(|lookup| lookup.destinations.contains(&destination));
        if let Some(lookup) = lookup {
            match &lookup.next_hop {
                Some(hop) if choice.active.contains(hop) => {}
                // Policy routing overrides the main table.
                hop => {
                    choice = RouteChoice::default();
                    choice.active.extend(hop.clone());
                }
            }
        }

        if choice.active.is_empty() || choice.is_default {
            // The kernel drops the route of a disabled interface, and uses the default route instead.
            let is_reported = lookup.is_some() || choice.is_default;
            let covering = self.addresses().filter(|(link, address)| {
                covers(address, destination) && (!is_reported || link.admin_up == Some(false))
            });
            let best =
                covering.max_by_key(|(_, own)| (own.prefix_len, Some(own.address) == source));
            if let Some((link, _)) = best {
                choice = RouteChoice::default();
                choice.active.push(NextHop {
                    interface: link.name.clone(),
                    gateway: None,
                });
            }
        }
        choice
    }

    pub fn default_route(&self, is_ipv4: bool) -> RouteChoice {
        self.best_route(|route| is_default(route) && route.destination.addr().is_ipv4() == is_ipv4)
    }

    /// Returns the interface on which the files set a gateway in the main table, if routes are known.
    pub fn gateway_interface(&self, is_ipv4: bool) -> Option<&'a str> {
        self.routes?;

        for interface in self.automatic_interfaces() {
            let details = interface.details.as_ref();
            let is_in_vrf = details.is_some_and(|details| details.vrf.is_some());
            let mut gateways = interface.gateways.iter();
            if !is_in_vrf && gateways.any(|gateway| gateway.is_ipv4() == is_ipv4) {
                return Some(&interface.name);
            }
        }
        None
    }

    /// Returns the addresses that the node has, and then those that its files give it.
    pub fn intended_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let configured = self
            .automatic_interfaces()
            .flat_map(|interface| &interface.addresses);
        let running = self.addresses().map(|(_, own)| own.address);
        running.chain(configured.copied())
    }

    /// Returns the interface that was configured for the subnet of `other`, and its address there, if
    /// the node has no address in that subnet now.
    pub fn lost_address_towards(&self, other: IpAddr) -> Option<(&'a str, IpAddr)> {
        let is_unread = self.links.iter().any(|link| link.addresses.is_none());
        if is_unread || self.addresses().any(|(_, own)| covers(own, other)) {
            return None;
        }

        for interface in &self.configuration?.applied().interfaces {
            let details = interface.details.iter().filter(|_| comes_up(interface));
            for own in details.flat_map(|details| &details.addresses) {
                let subnet = own
                    .prefix_len
                    .and_then(|length| IpNet::new(own.address, length).ok());
                let is_lost = self.interfaces_with(own.address).next().is_none();
                if is_lost && subnet.is_some_and(|subnet| subnet.contains(&other)) {
                    return Some((&interface.name, own.address));
                }
            }
        }
        None
    }

    /// Returns the configured interfaces that come up at boot.
    fn automatic_interfaces(&self) -> impl Iterator<Item = &'a Interface> {
        let all = self
            .configuration
            .into_iter()
            .flat_map(|files| &files.interfaces);
        all.filter(|interface| comes_up(interface))
    }

    /// Returns the next hops of the most specific route that `applies` accepts, and those of the
    /// routes that would take over.
    fn best_route(&self, applies: impl Fn(&Route) -> bool) -> RouteChoice {
        let table = self.routes.into_iter().flat_map(|routes| &routes.table);
        let mut routes: Vec<&Route> = table
            .take(MAX_ROUTES)
            .filter(|route| applies(route))
            .collect();
        routes.sort_by_key(|route| {
            (
                std::cmp::Reverse(route.destination.prefix_len()),
                route.metric,
            )
        });
        let Some((best, others)) = routes.split_first() else {
            return RouteChoice::default();
        };

        let is_dynamic = best.origin == RouteOrigin::Daemon;
        let fails_over = is_dynamic || self.routes.is_some_and(|routes| routes.ignores_dead_links);
        let mut backups = Vec::new();
        for route in others {
            // Nothing says that the default gateway leads into a private network.
            if fails_over && is_default(route) == is_default(best) {
                let via_routers = route.next_hops.iter().filter(|hop| hop.gateway.is_some());
                backups.extend(via_routers.cloned());
            }
        }

        RouteChoice {
            active: best.next_hops.clone(),
            backups,
            is_dynamic,
            is_default: is_default(best),
        }
    }
}

fn comes_up(interface: &Interface) -> bool {
    let details = interface.details.as_ref();
    interface.auto && details.is_none_or(|details| !details.stays_down)
}

fn is_default(route: &Route) -> bool {
    route.destination.prefix_len() == 0
}

/// Whether `other` is in the network of `address`.
pub fn covers(address: &Address, other: IpAddr) -> bool {
    let network = address.network();
    network.is_some_and(|network| network.contains(&other))
}

//! A node's routes, and the kernel's choice for each destination that the node needs.

use core::net::IpAddr;
use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::name::hardware_address::HardwareAddress;
use crate::name::{IfaceName, NodeName, is_guest_interface};

/// The maximum number of routes in [`Routes::table`].
pub const MAX_ROUTES: usize = 1_024;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes {
    /// The main table, without link-local and multicast routes. It shows the alternatives to a
    /// lookup, and covers destinations that only other nodes know.
    pub table: Vec<Route>,
    /// The kernel's answers for the corosync peers, the qdevice, the collector, the other nodes'
    /// cluster addresses, storage servers and Ceph monitors. They include policy routing.
    pub lookups: Vec<Lookup>,
    /// The address of each host name among those destinations, and of the node's own ring names. A
    /// name that does not resolve is missing.
    pub names: BTreeMap<String, IpAddr>,
    /// The neighbour entries of those destinations and of the gateways.
    pub neighbours: Vec<NeighbourEntry>,
    /// The collector's address, as the agent last connected to it.
    pub collector: Option<IpAddr>,
    /// Whether the node forwards IPv4 or IPv6 packets for others.
    pub forwards: Option<bool>,
    /// Whether the kernel skips routes whose interface has no carrier
    /// (`ignore_routes_with_linkdown`). Otherwise a pulled cable does not activate a backup route.
    pub ignores_dead_links: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<RoutedZone>,
}

/// An EVPN zone whose guests reach other networks through exit nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutedZone {
    pub id: String,
    /// The bridges of the zone.
    pub vnets: Vec<IfaceName>,
    /// Any one of them suffices.
    pub exit_nodes: Vec<NodeName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub destination: IpNet,
    pub metric: u32,
    pub origin: RouteOrigin,
    /// Empty for a route that discards packets, such as `blackhole`.
    pub next_hops: Vec<NextHop>,
}

/// The creator of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteOrigin {
    /// The kernel, for the network of an address.
    Address,
    /// A `gateway` line, a hook or a person.
    Static,
    /// DHCP or a router advertisement.
    Autoconfigured,
    /// A routing daemon such as FRR, which replaces the route when it fails.
    Daemon,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NextHop {
    pub interface: IfaceName,
    /// `None` if the destination is on the interface's own network.
    pub gateway: Option<IpAddr>,
}

/// Destinations for which the kernel chooses the same next hop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    pub destinations: Vec<IpAddr>,
    /// `None` if there is no route. The interface is `lo` for the node's own addresses.
    pub next_hop: Option<NextHop>,
}

/// An entry of the ARP or IPv6 neighbour table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeighbourEntry {
    pub address: IpAddr,
    pub interface: IfaceName,
    /// The last known hardware address. It stays when the entry is stale or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mac: Option<HardwareAddress>,
    /// Whether the kernel's last attempt to resolve the address got no answer. A stale entry has
    /// not failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed: bool,
    /// The hardware addresses that took turns in the last five minutes. Empty unless one of them
    /// came back after it had been replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<HardwareAddress>,
    /// The port on which the bridge has learnt `mac`, if `interface` is a bridge or a VLAN of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridge_port: Option<IfaceName>,
}

impl NeighbourEntry {
    /// Whether the address answered when it was last asked, and not from a guest of this node.
    pub fn has_answered(&self) -> bool {
        let port = self.bridge_port.as_ref();
        let is_guest = port.is_some_and(|port| is_guest_interface(port.as_str()));
        self.mac.is_some() && !self.has_failed && !is_guest
    }
}

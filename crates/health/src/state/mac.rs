//! Hardware addresses that are used twice in one network.
//!
//! Equal addresses alone prove nothing: a bond, a bridge and a VLAN take theirs from a port, and
//! internal bridges and management cards often have the same one on every node. So an interface
//! counts only if a need leaves the node through it, and its rival must be in the same subnet.

use std::collections::{BTreeMap, BTreeSet};

use facts::hardware_address::HardwareAddress;
use facts::link::{Address, Link};
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;
use ipnet::IpNet;

use super::{Guest, Health};
use crate::cluster::Node;
use crate::topology::{Stack, network_of};

/// How long the interfaces of a silent node still count. The conflict can have silenced its agent,
/// but later its card may have been moved to another node.
const SILENT_MS: u64 = 300_000;

/// The users of one hardware address that take each other's traffic.
#[derive(Debug, Default)]
pub struct MacConflict {
    pub interfaces: BTreeSet<(NodeName, IfaceName)>,
    pub guests: BTreeSet<Guest>,
}

/// An interface through which a node sends its own traffic to a port.
struct Endpoint<'a> {
    node: &'a NodeName,
    link: &'a Link,
    mac: &'a HardwareAddress,
    stack: &'a Stack,
}

impl Health<'_> {
    /// Returns each hardware address that several interfaces or guests use in one network.
    pub fn mac_conflicts(&self) -> BTreeMap<HardwareAddress, MacConflict> {
        let mut endpoints = Vec::new();
        for node in self.world.enrolled() {
            if node.is_reporting(self.world.now)
                || node
                    .silent_for_ms(self.world.now)
                    .is_some_and(|ms| ms < SILENT_MS)
            {
                endpoints.extend(self.host_endpoints(node));
            }
        }

        let mut conflicts: BTreeMap<HardwareAddress, MacConflict> = BTreeMap::new();
        for own in &endpoints {
            let has_rival_node = endpoints.iter().any(|other| {
                other.mac == own.mac
                    && other.node != own.node
                    && are_distinct_hosts_in_subnet(own.link, other.link)
            });
            let local = self.local_interfaces_with_same_mac(own);
            let guests = self.guests_with_same_mac(own, &endpoints);
            if !has_rival_node && local.is_empty() && guests.is_empty() {
                continue;
            }

            let conflict = conflicts.entry(own.mac.clone()).or_default();
            conflict.guests.extend(guests);
            for name in local.into_iter().chain([own.link.name.clone()]) {
                conflict.interfaces.insert((own.node.clone(), name));
            }
        }
        conflicts
    }

    /// Returns the active interfaces through which the node sends its own traffic, each once.
    fn host_endpoints<'n>(&'n self, node: &'n Node) -> Vec<Endpoint<'n>> {
        let mut endpoints: Vec<Endpoint<'n>> = Vec::new();
        for need in self.needs_of(&node.name) {
            if need.purpose.is_guest_network() {
                continue;
            }

            for stack in need.stacks().filter(|stack| !stack.ports.is_empty()) {
                let mut links = node.seen.links().into_iter().flatten();
                if let Some(link) = links.find(|link| Some(&link.name) == stack.top())
                    && let Some(mac) = active_mac(link)
                    && endpoints.iter().all(|known| known.link.name != link.name)
                {
                    endpoints.push(Endpoint {
                        node: &node.name,
                        link,
                        mac,
                        stack,
                    });
                }
            }
        }
        endpoints
    }

    /// Returns the node's other interfaces that bring the same address into the network on other ports.
    fn local_interfaces_with_same_mac(&self, own: &Endpoint<'_>) -> Vec<IfaceName> {
        let mut rivals = Vec::new();
        let Some(node) = self.world.node(own.node) else {
            return rivals;
        };

        for link in node.links().into_iter().flatten() {
            if active_mac(link) == Some(own.mac)
                && are_distinct_hosts_in_subnet(own.link, link)
                && let Some(stack) = self.world.graph.interface_stack(node, &link.name)
                && !stack.ports.is_empty()
                && !stack.shares_a_port_with(own.stack)
            {
                rivals.push(link.name.clone());
            }
        }
        rivals
    }

    /// Returns the running guests that use the hardware address of `own` in its network.
    fn guests_with_same_mac(&self, own: &Endpoint<'_>, endpoints: &[Endpoint<'_>]) -> Vec<Guest> {
        let mut rivals = Vec::new();
        if !self.world.graph.guests_by_mac.contains_key(own.mac) {
            return rivals;
        }

        for host in &self.world.nodes {
            for guest in host.guests().into_iter().flat_map(|guests| &guests.here) {
                if guest.running == Some(true)
                    && self.has_rival_card(host.name(), guest, own, endpoints)
                {
                    rivals.push(Guest::new(host.name(), guest));
                }
            }
        }
        rivals
    }

    /// Whether a guest on `host` has a plugged-in card with the hardware address of `own`, in its
    /// network.
    fn has_rival_card(
        &self,
        host: &NodeName,
        guest: &facts::guests::Guest,
        own: &Endpoint<'_>,
        endpoints: &[Endpoint<'_>],
    ) -> bool {
        for card in guest.config.iter().flat_map(|config| &config.nets) {
            if !card.is_unplugged
                && card.hardware_address.as_ref() == Some(own.mac)
                && let Some(network) = network_of(card)
                && let Some(need) = self.world.graph.need(host, &network)
                && need
                    .stacks()
                    .any(|stack| is_in_network_of(host, stack, own.link, endpoints))
            {
                return true;
            }
        }
        false
    }
}

/// Whether a guest's stack on `host` is in the network of `link`. The host's own interface in the same
/// VLAN on the same port shows the subnet.
fn is_in_network_of(
    host: &NodeName,
    stack: &Stack,
    link: &Link,
    endpoints: &[Endpoint<'_>],
) -> bool {
    endpoints.iter().any(|endpoint| {
        endpoint.node == host
            && endpoint.stack.vlans == stack.vlans
            && endpoint.stack.shares_a_port_with(stack)
            && share_a_subnet(endpoint.link, link)
    })
}

/// Returns the link's hardware address, unless the link is down or the address is zero.
fn active_mac(link: &Link) -> Option<&HardwareAddress> {
    let is_down = link.admin_up == Some(false) || link.carrier == Some(false);
    link.mac.as_ref().filter(|mac| !is_down && !mac.is_zero())
}

/// Whether two interfaces are different hosts of one subnet. An anycast gateway has the same hardware
/// address and the same IP address on every node, on purpose.
fn are_distinct_hosts_in_subnet(link: &Link, other: &Link) -> bool {
    let is_anycast = global_addresses(link)
        .any(|own| global_addresses(other).any(|theirs| theirs.address == own.address));
    !is_anycast && share_a_subnet(link, other)
}

fn share_a_subnet(link: &Link, other: &Link) -> bool {
    global_addresses(link)
        .filter_map(|own| IpNet::new(own.address, own.prefix_len?).ok())
        .any(|subnet| global_addresses(other).any(|theirs| subnet.contains(&theirs.address)))
}

fn global_addresses(link: &Link) -> impl Iterator<Item = &Address> {
    let all = link.addresses.iter().flatten();
    all.filter(|address| !matches!(address.scope.as_deref(), Some("link" | "host")))
}

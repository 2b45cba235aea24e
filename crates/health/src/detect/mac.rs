//! Hardware addresses that are used twice in one network.
//!
//! Equal addresses alone prove nothing: a bond, a bridge and a VLAN take theirs from a port, and
//! internal bridges and management cards often have the same one on every node. So an interface
//! counts only if a need leaves the node through it, and its rival must be in the same subnet.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::hardware_address::HardwareAddress;
use facts::name::{IfaceName, NodeName};
use facts::network::link::Link;
use facts::report::{Facts as _, Family};
use ipnet::IpNet;

use crate::cluster::Node;
use crate::element::Element;
use crate::element::guest::Guest;
use crate::fault::{Fault, Kind, MacConflict, NetworkFault};
use crate::topology::{Stack, cards};
use crate::world::World;

/// How long the interfaces of a silent node still count. The conflict can have silenced its agent,
/// but later its card may have been moved to another node.
const SILENT_MS: u64 = 300_000;

/// An interface through which a node sends its own traffic to a port.
struct Endpoint<'a> {
    node: &'a NodeName,
    link: &'a Link,
    mac: &'a HardwareAddress,
    stack: &'a Stack,
}

pub(super) fn detect(world: &World<'_>, faults: &mut Vec<Fault>) {
    // Each set of machines is one fault. A cloned node shares all its addresses with the original.
    let mut by_owners: BTreeMap<_, MacConflict> = BTreeMap::new();
    for (mac, conflict) in conflicts_by_mac(world) {
        let nodes = BTreeSet::from_iter(conflict.interfaces.iter().map(|(node, _)| node.clone()));
        let all = by_owners
            .entry((nodes, conflict.guests.clone()))
            .or_default();
        all.macs.push(mac);
        all.interfaces.extend(conflict.interfaces);
        all.guests = conflict.guests;
    }

    for ((nodes, guests), conflict) in by_owners {
        let Some((node, name)) = conflict.interfaces.first().cloned() else {
            continue;
        };
        let kind = Kind::Network(NetworkFault::SharedMac(conflict));
        let fault = Fault::new(Element::Iface(node, name), kind)
            .seen_by(&nodes, Family::Links)
            .seen_by(guests.iter().map(|guest| &guest.node), Family::Guests);
        faults.push(fault);
    }
}

/// Returns each hardware address that several interfaces or guests use in one network.
fn conflicts_by_mac(world: &World<'_>) -> BTreeMap<HardwareAddress, MacConflict> {
    let mut endpoints = Vec::new();
    for node in world.enrolled() {
        if node.is_reporting(world.now)
            || node
                .silent_for_ms(world.now)
                .is_some_and(|ms| ms < SILENT_MS)
        {
            endpoints.extend(host_endpoints(world, node));
        }
    }

    let mut conflicts: BTreeMap<HardwareAddress, MacConflict> = BTreeMap::new();
    for own in &endpoints {
        let has_rival_node = endpoints.iter().any(|other| {
            other.mac == own.mac
                && other.node != own.node
                && are_distinct_hosts_in_subnet(own.link, other.link)
        });
        let local = local_interfaces_with_same_mac(world, own);
        let guests = guests_with_same_mac(world, own, &endpoints);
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
fn host_endpoints<'n>(world: &'n World<'_>, node: &'n Node) -> Vec<Endpoint<'n>> {
    let mut endpoints: Vec<Endpoint<'n>> = Vec::new();
    for need in world.graph.needs_of(&node.name) {
        if need.purpose.is_guest_network() {
            continue;
        }

        for stack in need.stacks().filter(|stack| !stack.ports.is_empty()) {
            if let Some(link) = stack.top().and_then(|top| node.seen.link(top))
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
fn local_interfaces_with_same_mac(world: &World<'_>, own: &Endpoint<'_>) -> Vec<IfaceName> {
    let mut rivals = Vec::new();
    let Some(node) = world.node(own.node) else {
        return rivals;
    };

    for link in node.known_links() {
        if active_mac(link) == Some(own.mac)
            && are_distinct_hosts_in_subnet(own.link, link)
            && let Some(stack) = world.graph.interface_stack(node, &link.name)
            && !stack.ports.is_empty()
            && !stack.shares_a_port_with(own.stack)
        {
            rivals.push(link.name.clone());
        }
    }
    rivals
}

/// Returns the running guests that use the hardware address of `own` in its network.
fn guests_with_same_mac(
    world: &World<'_>,
    own: &Endpoint<'_>,
    endpoints: &[Endpoint<'_>],
) -> Vec<Guest> {
    let mut rivals = Vec::new();
    if !world.graph.guests_by_mac.contains_key(own.mac) {
        return rivals;
    }

    for host in &world.nodes {
        for guest in host.known_guests() {
            if guest.running == Some(true)
                && has_rival_card(world, host.name(), guest, own, endpoints)
            {
                rivals.push(Guest::new(host.name(), guest));
            }
        }
    }
    rivals
}

/// Whether a guest on `host` has a plugged-in card with the hardware address of `own`, in its
/// network. The host's own interface in the same VLAN on the same port shows the subnet.
fn has_rival_card(
    world: &World<'_>,
    host: &NodeName,
    guest: &facts::proxmox::guests::Guest,
    own: &Endpoint<'_>,
    endpoints: &[Endpoint<'_>],
) -> bool {
    let is_in_network = |stack: &Stack| {
        endpoints.iter().any(|endpoint| {
            endpoint.node == host
                && endpoint.stack.vlans == stack.vlans
                && endpoint.stack.shares_a_port_with(stack)
                && share_a_subnet(endpoint.link, own.link)
        })
    };

    for (card, network) in cards(guest) {
        if card.hardware_address.as_ref() == Some(own.mac)
            && let Some(need) = world.graph.need(host, &network)
            && need.stacks().any(is_in_network)
        {
            return true;
        }
    }
    false
}

/// Returns the link's hardware address, unless the link is down or the address is zero.
fn active_mac(link: &Link) -> Option<&HardwareAddress> {
    let is_down = link.admin_up == Some(false) || link.carrier == Some(false);
    link.mac.as_ref().filter(|mac| !is_down && !mac.is_zero())
}

/// Whether two interfaces are different hosts of one subnet. An anycast gateway has the same hardware
/// address and the same IP address on every node, on purpose.
fn are_distinct_hosts_in_subnet(link: &Link, other: &Link) -> bool {
    let is_anycast = link.global_addresses().any(|own| {
        other
            .global_addresses()
            .any(|theirs| theirs.address == own.address)
    });
    !is_anycast && share_a_subnet(link, other)
}

fn share_a_subnet(link: &Link, other: &Link) -> bool {
    link.global_addresses()
        .filter_map(|own| IpNet::new(own.address, own.prefix_len?).ok())
        .any(|subnet| {
            other
                .global_addresses()
                .any(|theirs| subnet.contains(&theirs.address))
        })
}

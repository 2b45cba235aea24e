//! Lists what a node's active tests cover: its addresses, overlays and servers, and the VLANs in use
//! on each port.
//!
//! The agent calls this with its own facts, so a collector has no say in it.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::name::{IfaceName, NodeName, VlanId};
use crate::network::PathState;
use crate::network::bond::is_passing;
use crate::network::link::Link;
use crate::network::stack::{Failover, Stack, StackPort};
use crate::network::view::NodeView;
use crate::proxmox::guests::Guest;
use crate::report::Facts;

/// The maximum number of endpoints of one node: 256 VLANs on two ports.
pub const MAX_ENDPOINTS: usize = 512;

/// The maximum number of overlays that one node tests.
const MAX_OVERLAYS: usize = 4;

/// A bridge's link-local address. Packets to that of another node take the same path as those of guests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkLocal {
    pub bridge: IfaceName,
    pub ifindex: u32,
    pub address: IpAddr,
}

impl LinkLocal {
    /// Returns the bridge's lowest IPv6 link-local address.
    pub fn of(bridge: &Link) -> Option<Self> {
        let addresses = bridge.addresses.iter().flatten().map(|own| own.address);
        let address = addresses
            .filter(|own| matches!(own, IpAddr::V6(own) if own.is_unicast_link_local()))
            .min()?;

        Some(Self {
            bridge: bridge.name.clone(),
            ifindex: bridge.ifindex?,
            address,
        })
    }
}

/// A storage server or a gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Server {
    pub address: IpAddr,
    /// The TCP port of the storage. `None` for a gateway.
    pub port: Option<u16>,
}

/// Bridges, each with a VLAN tag that guests have on it.
pub type GuestNetworks = BTreeSet<(IfaceName, Option<VlanId>)>;

/// One VLAN on one port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub port: IfaceName,
    /// The tag on the cable.
    pub vlan: Option<VlanId>,
    pub mtu_bytes: u32,
    /// The port's bond, if the switch can deliver a frame to any port of it.
    pub aggregate: Option<IfaceName>,
    pub networks: BTreeSet<NetworkName>,
}

/// The name by which nodes know that they are meant to be in the same network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkName {
    Subnet(IpNet),
    Bridge(IfaceName),
}

impl Endpoint {
    /// Whether frames should pass between the two.
    pub fn should_reach(&self, other: &Self) -> bool {
        self.vlan == other.vlan && !self.networks.is_disjoint(&other.networks)
    }
}

fn node_view(facts: &impl Facts) -> Option<NodeView<'_>> {
    let configuration = facts.interfaces().and_then(|files| files.current.as_ref());
    Some(NodeView::new(&facts.running_network()?, configuration))
}

fn addresses_with_prefix<'a>(view: &NodeView<'a>) -> Vec<(&'a Link, IpNet)> {
    let all = view.addresses();
    all.filter_map(|(link, own)| Some((link, IpNet::new(own.address, own.prefix_len?).ok()?)))
        .collect()
}

/// Returns the node's global addresses with their prefix lengths, or `None` if they are unknown.
pub fn addresses(facts: &impl Facts) -> Option<BTreeSet<IpNet>> {
    let all = addresses_with_prefix(&node_view(facts)?).into_iter();
    Some(all.map(|(_, address)| address).collect())
}

/// Returns the VXLAN bridges to test: one for each set of tunnel peers and MTU, because the others
/// take the same path.
pub fn overlays(facts: &impl Facts) -> Vec<LinkLocal> {
    let Some(view) = node_view(facts) else {
        return Vec::new();
    };

    let mut kinds: BTreeMap<_, LinkLocal> = BTreeMap::new();
    for tunnel in view.links.iter().filter(|link| link.is_tunnel()) {
        let bridge = tunnel
            .master
            .as_ref()
            .and_then(|name| view.link(name.as_str()));
        let Some(overlay) = bridge.and_then(LinkLocal::of) else {
            continue;
        };

        let peers = view
            .configured(&tunnel.name)
            .map(|tunnel| &tunnel.tunnel_peers);
        // With EVPN, a gateway has the same addresses on all nodes, and a VRF's bridge has no neighbours.
        let has_gateway = view
            .addresses()
            .any(|(link, _)| link.name == overlay.bridge);
        let is_routed = has_gateway || overlay.bridge.as_str().starts_with("vrfbr");
        if is_routed && peers.is_none_or(Vec::is_empty) {
            continue;
        }

        let first = kinds
            .entry((peers, tunnel.mtu_bytes))
            .or_insert_with(|| overlay.clone());
        // All nodes must choose the same bridge.
        if overlay.bridge < first.bridge {
            *first = overlay;
        }
    }
    kinds.into_values().take(MAX_OVERLAYS).collect()
}

/// Returns those of these bridges whose uplinks carry none of the node's own addresses, each with the
/// card or bond of its uplink.
pub fn guest_bridges(
    facts: &impl Facts,
    names: &BTreeSet<&IfaceName>,
) -> Vec<(LinkLocal, IfaceName)> {
    let Some(view) = node_view(facts) else {
        return Vec::new();
    };

    let own = subnet_stacks(&view);
    let mut bridges = Vec::new();
    for name in names {
        let stack = Stack::below(&view, name);
        let is_for_guests = own.iter().all(|(_, own)| !own.shares_a_port_with(&stack));
        if is_for_guests && is_testable(&stack) && stack.tunnel.is_none() {
            let address = view.link(name.as_str()).and_then(LinkLocal::of);
            bridges.extend(address.zip(stack.card().cloned()));
        }
    }
    bridges
}

/// Returns the gateways and the servers of the node's storages, or `None` if they are unknown.
pub fn servers(facts: &impl Facts, node: &NodeName) -> Option<Vec<Server>> {
    let (view, storage) = (node_view(facts)?, facts.storage()?);

    let mut ports: BTreeMap<IpAddr, Option<u16>> = BTreeMap::new();
    for is_ipv4 in [true, false] {
        for hop in view.default_route(is_ipv4).active {
            if let Some(gateway) = hop.gateway {
                ports.insert(gateway, None);
            }
        }
    }

    for config in storage.configured.as_ref()? {
        if !config.is_for(node) {
            continue;
        }

        let mut addresses = Vec::from_iter(config.hosts().filter_map(|host| view.resolve(host)));
        if let Some(first) = addresses.first()
            && let Some(portals) = storage.portals_of(config, *first)
        {
            addresses.extend_from_slice(portals);
        }

        for address in addresses {
            ports
                .entry(address)
                .or_default()
                .get_or_insert(config.kind.port());
        }
    }

    ports.retain(|address, _| {
        !address.is_loopback() && view.interfaces_with(*address).next().is_none()
    });
    Some(Vec::from_iter(
        ports
            .into_iter()
            .map(|(address, port)| Server { address, port }),
    ))
}

/// Returns the networks of the node's running guests.
pub fn guest_networks(facts: &impl Facts) -> GuestNetworks {
    let guests = facts.guests().into_iter().flat_map(|guests| &guests.here);
    let running = guests.filter(|guest| guest.running != Some(false));

    let mut networks = GuestNetworks::new();
    for card in running.flat_map(Guest::plugged_cards) {
        if let Some(Ok(bridge)) = card.bridge.clone().map(IfaceName::new) {
            networks.extend(card.trunk_vlans().map(|vlan| (bridge.clone(), Some(vlan))));
            networks.insert((bridge, card.vlan));
        }
    }
    networks
}

/// Returns the endpoints of the node's addresses and of these guest networks.
///
/// Meshes are left out. Each of their ports is meant to reach only some nodes.
pub fn endpoints(facts: &impl Facts, guest_networks: &GuestNetworks) -> Vec<Endpoint> {
    let Some(view) = node_view(facts) else {
        return Vec::new();
    };

    let mut stacks = subnet_stacks(&view);
    for (bridge, tag) in guest_networks {
        let stack = Stack::of_guest(&view, bridge, *tag);
        stacks.push((NetworkName::Bridge(bridge.clone()), stack));
    }
    stacks.retain(|(_, stack)| is_testable(stack));

    let mut found: BTreeMap<(Option<VlanId>, IfaceName), Endpoint> = BTreeMap::new();
    for (network, stack) in stacks {
        let vlan = stack.vlans.first().copied();
        let bond = stack.bond();
        let aggregate = bond.filter(|bond| bond.failover != Failover::ActiveBackup);
        for port in stack.ports.iter().filter(|port| can_send(&view, port)) {
            let endpoint = found.entry((vlan, port.name.clone()));
            let endpoint = endpoint.or_insert_with(|| Endpoint {
                port: port.name.clone(),
                vlan,
                mtu_bytes: 0,
                aggregate: aggregate.map(|bond| bond.bond.clone()),
                networks: BTreeSet::new(),
            });
            let mtu_bytes = stack.mtu_bytes().unwrap_or_default();
            endpoint.mtu_bytes = endpoint.mtu_bytes.max(mtu_bytes);
            endpoint.networks.insert(network.clone());
        }
    }
    found.into_values().take(MAX_ENDPOINTS).collect()
}

/// Traces each subnet of the node that is on exactly one interface.
fn subnet_stacks(view: &NodeView<'_>) -> Vec<(NetworkName, Stack)> {
    let mut subnets: BTreeMap<IpNet, BTreeSet<&IfaceName>> = BTreeMap::new();
    for (link, address) in addresses_with_prefix(view) {
        let homes = subnets.entry(address.trunc()).or_default();
        homes.insert(&link.name);
    }

    let mut stacks = Vec::new();
    for (subnet, homes) in subnets {
        if homes.len() == 1
            && let Some(home) = homes.first()
        {
            stacks.push((NetworkName::Subnet(subnet), Stack::below(view, home)));
        }
    }
    stacks
}

/// Whether frame tests can cover the stack: it is no mesh, has no defect, at most one VLAN tag and
/// a known MTU.
pub fn is_testable(stack: &Stack) -> bool {
    let failover = stack.bond().map(|bond| bond.failover);
    let is_mesh = stack.is_bridged() || failover == Some(Failover::Broadcast);
    !is_mesh && stack.defect.is_none() && stack.vlans.len() <= 1 && stack.mtu_bytes().is_some()
}

/// Whether the port can send test frames: it is up, is no InfiniBand port, and LACP, if any, has
/// accepted it.
fn can_send(view: &NodeView<'_>, port: &StackPort) -> bool {
    view.link(port.name.as_str()).is_some_and(|link| {
        let lacp = link
            .bond_port
            .as_ref()
            .and_then(|details| details.actor_port_state);
        port.state == PathState::Up
            && link.link_type.as_deref() != Some("infiniband")
            && lacp.is_none_or(is_passing)
    })
}

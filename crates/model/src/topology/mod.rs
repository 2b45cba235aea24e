//! The path below each corosync address: VLAN interface, bridge, bond, ports and switch.
//!
//! The path comes from the links, bonds and bridges that the nodes report. A switch is identified
//! by the operator's declaration ([`Site`]), else by LLDP, else by its LACP system. Gaps are
//! reported as unknown: an address that leads to no port, or a port without a switch.

mod contradiction;
mod pattern;
mod place;
mod site;
mod stack;
mod switch;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::witness::nodelist;
use crate::cluster::{Cluster, FreshNode, Now};
use facts::corosync::{Corosync, LinkStatus};

use facts::link::Link;
use facts::name::{IfaceName, LinkNumber, NodeName, VlanId};
use facts::report::Facts as _;

pub use contradiction::{Contradiction, contradictions};
pub use pattern::{BadPortPattern, PortPattern};
pub use place::{claims, place};
pub use site::{CollectorMachine, DeclaredSwitch, Dependency, ServicePlace, SharedService, Site};
pub use switch::{Switch, SwitchBasis, SwitchId, SwitchOf};

/// A port of a node: a NIC, or an interface that takes its place.
pub type PortId = (NodeName, IfaceName);

/// Whether an element of a network path, such as a port or a bond, is working.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PathState {
    Down,
    Unknown,
    Up,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    pub standing: PathState,
    pub switch: SwitchOf,
}

/// How the physical ports below an address are combined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortGrouping {
    /// One port.
    Single,
    /// A bond of ports.
    Bond(BondRequirement),
    /// Several ports outside a single bond. It is unknown which of them carries the traffic.
    Several,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BondRequirement {
    pub bond: IfaceName,
    pub failover: Failover,
    /// The minimum number of working ports that the bond needs to carry traffic.
    pub at_least: u32,
}

/// How a bond handles a port that keeps its carrier but passes no traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failover {
    /// LACP times out after 3 s.
    LacpFast,
    /// LACP times out after 90 s.
    LacpSlow,
    /// The bond checks only the carrier, and all traffic uses this port.
    ActivePort(Option<IfaceName>),
    /// The bond checks only the carrier, or its behaviour is unknown.
    Blind,
}

/// An address and the interfaces below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stack {
    pub address: String,
    /// The interfaces between the address and the ports, without the ports.
    pub through: Vec<IfaceName>,
    pub vlans: Vec<VlanId>,
    pub ports: Vec<IfaceName>,
    pub gathered: PortGrouping,
}

/// The reason why the interfaces below a corosync address are unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoStack {
    #[error("{node} is silent, so the ports of its corosync link {link} are unknown")]
    Silent { node: NodeName, link: LinkNumber },
    #[error("no interface of {node} has the address {address} of corosync link {link}")]
    NoInterface {
        node: NodeName,
        link: LinkNumber,
        address: String,
    },
    #[error("{iface} of {node}, which carries corosync link {link}, leads to no port")]
    NoPort {
        node: NodeName,
        link: LinkNumber,
        iface: IfaceName,
    },
}

#[derive(Debug, Clone, Default)]
pub struct Topology {
    /// The interfaces below each corosync address, for each node in the nodelist.
    pub stacks: BTreeMap<(NodeName, LinkNumber), Result<Stack, NoStack>>,
    /// The interfaces below every address of each node, whether corosync uses it or not. Any of
    /// them may lead to the qdevice.
    pub others: BTreeMap<NodeName, Vec<Stack>>,
    pub ports: BTreeMap<PortId, Port>,
    pub switches: BTreeMap<SwitchId, Switch>,
}

impl Topology {
    pub fn from_cluster(cluster: &Cluster, now: Now, site: &Site) -> Self {
        let mut topology = Self::default();
        let fresh_nodes: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
        for (node, addresses) in corosync_addresses(&fresh_nodes) {
            let fresh = fresh_nodes.iter().find(|fresh| *fresh.name() == node);
            for (link, address) in addresses {
                let stack = match fresh {
                    Some(fresh) if fresh.links().is_some() => {
                        stack::of_address(fresh, link, &address)
                    }
                    _ => Err(NoStack::Silent {
                        node: node.clone(),
                        link,
                    }),
                };
                topology.stacks.insert((node.clone(), link), stack);
            }
        }
        for fresh in cluster.fresh(now) {
            let stacks = stack::of_all_addresses(&fresh);
            topology.others.insert(fresh.name().clone(), stacks);
        }
        topology.ports(cluster, now);
        switch::find(&mut topology, cluster, now, site);
        topology
    }

    /// Returns the switch behind a port, as far as it is known.
    pub fn switch_of(&self, node: &NodeName, port: &IfaceName) -> &SwitchOf {
        let port = self.ports.get(&(node.clone(), port.clone()));
        port.map_or(&SwitchOf::Unknown, |port| &port.switch)
    }

    /// Collects all ports of the reporting nodes, whether corosync uses them or not. Veth
    /// interfaces that lead to containers are left out.
    fn ports(&mut self, cluster: &Cluster, now: Now) {
        for fresh in cluster.fresh(now) {
            let name = fresh.name();
            let corosyncs = self.stacks.iter().filter(|((node, _), _)| node == name);
            let corosyncs = corosyncs.filter_map(|(_, stack)| stack.as_ref().ok());
            let all = self.others.get(name).into_iter().flatten().chain(corosyncs);
            let used: BTreeSet<IfaceName> =
                all.flat_map(|stack| stack.ports.iter().cloned()).collect();
            let stands = |link: &Link| !stack::is_veth(link) || used.contains(&link.name);
            for link in fresh.links().into_iter().flatten() {
                if stack::is_port(link) && stands(link) {
                    let standing = standing(&fresh, link);
                    let id = (name.clone(), link.name.clone());
                    let switch = SwitchOf::Unknown;
                    self.ports.insert(id, Port { standing, switch });
                }
            }
        }
    }
}

/// Returns the interfaces below each running corosync link of a node, or `None` if they are unknown
/// for any link.
pub fn stacks_of_links(fresh: &FreshNode<'_>) -> Option<Vec<Stack>> {
    let links = fresh.corosync()?.links.as_ref()?;
    let stack = |link: &LinkStatus| {
        let address = link.address.as_ref()?;
        stack::of_address(fresh, link.link, address).ok()
    };
    links.iter().map(stack).collect()
}

/// Returns the ports below a corosync link if all of them have lost their carrier. Corosync needs
/// seconds to notice that.
pub(crate) fn dark_ports(fresh: &FreshNode<'_>, link: &LinkStatus) -> Option<Vec<IfaceName>> {
    let dark = fresh
        .links()?
        .iter()
        .filter(|port| port.carrier == Some(false));
    dark.clone().next()?;
    let ports = stack::of_address(fresh, link.link, link.address.as_ref()?)
        .ok()?
        .ports;
    let is_dark = |port: &IfaceName| dark.clone().any(|dark| dark.name == *port);
    (!ports.is_empty() && ports.iter().all(is_dark)).then_some(ports)
}

/// Returns each global IP address of a node with the interfaces below it.
pub fn stacks_of_addresses(fresh: &FreshNode<'_>) -> Vec<Stack> {
    stack::of_all_addresses(fresh)
}

/// Returns the display name of the switch behind a port: as declared, else from LLDP.
pub fn switch_label(fresh: &FreshNode<'_>, site: &Site, port: &IfaceName) -> Option<String> {
    let declared = site.switch_of(fresh.name(), port);
    let declared = declared.map(|switch| switch.name.clone());
    declared.or_else(|| {
        let (chassis, name) = switch::chassis(fresh, port)?;
        Some(name.unwrap_or(chassis))
    })
}

/// Returns a port's state. The bond's MII status is more precise than the carrier alone.
fn standing(fresh: &FreshNode<'_>, link: &Link) -> PathState {
    use facts::bond::MiiStatus;
    let bonds = fresh.bonds().into_iter().flatten();
    let mut slaves = bonds.flat_map(|bond| &bond.slaves);
    let mii = slaves
        .find(|port| port.name == link.name)
        .and_then(|port| port.mii_status.as_ref());
    if link.admin_up == Some(false) || link.carrier == Some(false) {
        return PathState::Down;
    }
    match (mii, link.carrier) {
        (Some(MiiStatus::Down | MiiStatus::GoingBack), _) => PathState::Down,
        (Some(MiiStatus::Up | MiiStatus::GoingDown), _) | (None, Some(true)) => PathState::Up,
        _ => PathState::Unknown,
    }
}

type Addresses = BTreeMap<LinkNumber, String>;

/// Returns each node's corosync addresses, from its running corosync or else the agreed nodelist.
fn corosync_addresses(nodes: &[FreshNode<'_>]) -> BTreeMap<NodeName, Addresses> {
    let mut all: BTreeMap<NodeName, Addresses> = BTreeMap::new();
    for node in nodelist(nodes)
        .into_iter()
        .flat_map(|(_, conf)| &conf.nodes)
    {
        let name = node.name.as_ref();
        if let Some(name) = name.and_then(|name| NodeName::new(name.clone()).ok()) {
            all.insert(name, node.addresses.clone());
        }
    }
    for fresh in nodes {
        let links = fresh
            .corosync()
            .and_then(|corosync: &Corosync| corosync.links.as_ref());
        let mut running: Addresses = links
            .into_iter()
            .flatten()
            .filter_map(|link| Some((link.link, link.address.clone()?)))
            .collect();
        if !running.is_empty() {
            // If corosync reports a host name, prefer the address in the file.
            let is_address = |text: &String| text.parse::<core::net::IpAddr>().is_ok();
            let filed = all.remove(fresh.name()).unwrap_or_default();
            for (link, address) in &mut running {
                if let Some(filed) = filed.get(link).filter(|_| !is_address(address)) {
                    address.clone_from(filed);
                }
            }
            all.insert(fresh.name().clone(), running);
        }
    }
    all
}

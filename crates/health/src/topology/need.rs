//! A need of a node, and the paths that serve it.

use core::net::IpAddr;
use std::collections::BTreeSet;

use super::{Stack, StackPort};
use crate::element::Element;
use crate::element::purpose::Purpose;
use facts::name::{IfaceName, NodeName};
use facts::network::routes::{NeighbourEntry, Routes};

/// Something that one node needs the network for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Need {
    pub purpose: Purpose,
    /// For a server, any one path suffices. Between nodes, each path leads to some of them.
    pub paths: Vec<Path>,
    pub basis: Basis,
    /// The node's own address, for a need between nodes.
    pub address: Option<IpAddr>,
    /// The running guests of this node that depend on it.
    pub guests: Vec<u32>,
    /// One of the HA guests that would depend on it if they moved here.
    pub arriving_guest: Option<u32>,
    /// Whether HA or the last boot was meant to run a stopped guest of this node from this storage.
    pub has_waiting_guest: bool,
    /// Whether a running job writes to this storage.
    pub has_job: bool,
    /// The largest MTU that a guest's card is set to, and that guest.
    pub guest_mtu: Option<(u32, u32)>,
    /// Whether the node passes this traffic on for other nodes.
    pub forwards: bool,
}

/// How the paths of a need are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// They follow from the node's routes and interfaces.
    Traced,
    /// The destination is unknown. `paths` has one entry for each address of the node, and any of
    /// them can be the real one.
    AnyAddress,
    /// The traffic is routed, and the routes are unknown. It can also pass through other nodes.
    Untraced,
}

/// One way out of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Path {
    pub stack: Stack,
    /// The router, unless the destination is in the interface's own network.
    pub gateway: Option<IpAddr>,
    /// The server or gateway at the far end.
    pub destination: Option<IpAddr>,
    /// Between nodes: those that this path reaches without passing through a third one.
    pub next_nodes: BTreeSet<NodeName>,
    /// Those of `next_nodes` that are asked to pass traffic on to further nodes.
    pub relays: BTreeSet<NodeName>,
    /// The nodes that run the router or the server, themselves or in a guest.
    pub hosts: Vec<Host>,
    /// The addresses of the router and the server, unless they run in the cluster.
    pub servers: Vec<IpAddr>,
    /// Whether the path is used only after another one has failed.
    pub is_backup: bool,
    /// Whether a route leads the traffic away from the interface that has the node's own address.
    pub is_diverted: bool,
}

/// A node that is part of a path because a router or a server runs on it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    pub node: NodeName,
    /// The guest, and the network of its card. `None` if it is the node itself.
    pub guest: Option<(u32, Purpose)>,
}

impl Need {
    pub(super) fn new(purpose: Purpose, paths: Vec<Path>) -> Self {
        Self {
            purpose,
            paths,
            basis: Basis::Traced,
            address: None,
            guests: Vec::new(),
            arriving_guest: None,
            has_waiting_guest: false,
            has_job: false,
            guest_mtu: None,
            forwards: false,
        }
    }

    /// Returns the element that stands for this need of a node.
    pub fn on(&self, node: &NodeName) -> Element {
        Element::Need(node.clone(), self.purpose.clone())
    }

    /// The stacks of all paths. Empty unless the paths are traced.
    pub fn stacks(&self) -> impl Iterator<Item = &Stack> {
        let paths = self.paths.iter().filter(|_| self.basis == Basis::Traced);
        paths.map(|path| &path.stack)
    }

    /// The ports of all stacks.
    pub fn ports(&self) -> impl Iterator<Item = &StackPort> {
        self.stacks().flat_map(|stack| &stack.ports)
    }

    /// Whether a traced path passes this interface.
    pub fn uses(&self, name: &IfaceName) -> bool {
        self.stacks().any(|stack| stack.uses(name))
    }

    pub fn is_corosync(&self) -> bool {
        matches!(self.purpose, Purpose::Corosync(_))
    }

    /// The stack, if there is exactly one.
    pub fn only_stack(&self) -> Option<&Stack> {
        let mut stacks = self.stacks();
        stacks.next().filter(|_| stacks.next().is_none())
    }

    /// Whether its traffic passes the interface `name` in this VLAN.
    pub fn uses_vlan(&self, name: &IfaceName, vlan: u16) -> bool {
        let is_tagged =
            matches!(self.purpose, Purpose::Guests { vlan: tag, .. } if tag == Some(vlan));
        self.stacks().any(|stack| {
            stack.uses(name) && (is_tagged || stack.vlans.iter().any(|id| id.get() == vlan))
        })
    }

    pub(crate) fn leads_to(&self, server: IpAddr) -> bool {
        self.paths
            .iter()
            .any(|path| path.destination == Some(server))
    }

    /// Whether losing it stops guests, their disks or the node's way to the outside.
    pub fn is_vital(&self) -> bool {
        let is_always = matches!(
            self.purpose,
            Purpose::CephPublic | Purpose::CephCluster | Purpose::Gateway
        );
        is_always || !self.guests.is_empty()
    }

    /// Whether a running guest, an HA guest or a running job depends on it.
    pub fn is_in_use(&self) -> bool {
        let has_ha_guest = self.has_waiting_guest || self.arriving_guest.is_some();
        !self.guests.is_empty() || has_ha_guest || self.has_job
    }

    pub fn is_traced(&self) -> bool {
        self.basis == Basis::Traced && !self.stacks().any(Stack::is_untraced)
    }
}

impl Path {
    /// Returns the neighbour entry of the path's first hop: its router, or else its destination.
    pub fn neighbour<'a>(&self, routes: &'a Routes) -> Option<&'a NeighbourEntry> {
        let address = self.gateway.or(self.destination)?;
        let mut entries = routes.neighbours.iter();
        entries.find(|entry| entry.address == address && Some(&entry.interface) == self.stack.top())
    }
}

impl From<Stack> for Path {
    fn from(stack: Stack) -> Self {
        Self {
            stack,
            ..Self::default()
        }
    }
}

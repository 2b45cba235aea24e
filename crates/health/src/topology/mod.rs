//! The graph of needs and paths: what each node needs the network for, and what that rests on.
//!
//! A path leads from a route through VLANs, bridges and bonds to ports, and from there to a switch
//! or another node. [`Graph`] holds the paths as far as the nodes can read them, and
//! [`Graph::evaluate`] says what the loss of some elements does to them. Rules, failure
//! simulations and checks all call that function.
//!
//! [`Topology`] adds the switches. A switch is identified by the operator's declaration
//! ([`Site`]), else by LLDP, else by its LACP system. It also knows which switches a [`Server`]
//! depends on.

pub mod autostart;
mod cables;
mod change;
mod directory;
#[cfg(test)]
mod endpoint_tests;
mod evaluate;
mod graph;
pub mod ha_rules;
pub mod locate;
mod need;
mod pattern;
mod server;
mod site;
mod switch;
pub mod tested;
#[cfg(test)]
mod tests;
mod trace;

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::{Cluster, Now};
use facts::name::{IfaceName, NodeName};

pub use cables::is_between_nodes;
pub use change::{Change, Harm, HarmKind};
pub(crate) use directory::cards;
pub use directory::{network_of, storages};
pub use evaluate::{Effect, Failures, LostPeer, PortFailure, Takeover, TakeoverKind};
pub use facts::network::stack::{
    BondRequirement, Defect, Failover, PortGrouping, Stack, StackPort,
};
pub use facts::network::stack::{is_nic, is_port, is_uplink};
pub use facts::network::{PathState, PortId};
pub use graph::{FarEnd, Graph, GraphNode, GraphPort};
pub use graph::{Reporter, guest_need};
pub use need::{Basis, Host, Need, Path};
pub use pattern::PortPattern;
pub use server::Server;
pub use site::{CollectorMachine, DeclaredSwitch, Dependency, ServicePlace, SharedService, Site};
pub use switch::{Switch, SwitchBasis, SwitchId, SwitchOf};
pub(crate) use switch::{chassis, chassis_labels};
pub(crate) use trace::running_guests;

/// The MTU of an interface without a setting.
pub(crate) const DEFAULT_MTU: u32 = 1_500;

/// The graph, with the switch behind each port.
#[derive(Debug, Clone, Default)]
pub struct Topology {
    pub graph: Arc<Graph>,
    /// The ports of the nodes that report.
    pub ports: BTreeMap<PortId, SwitchOf>,
    pub switches: BTreeMap<SwitchId, Switch>,
    pub servers: BTreeMap<IpAddr, Server>,
}

impl Topology {
    pub fn from_cluster(cluster: &Cluster, now: Now, site: &Site) -> Self {
        Self::of_graph(cluster.graph(now), cluster, now, site)
    }

    pub(crate) fn of_graph(graph: Arc<Graph>, cluster: &Cluster, now: Now, site: &Site) -> Self {
        let mut topology = Self {
            graph,
            ..Self::default()
        };
        switch::find(&mut topology, cluster, now, site);
        topology.servers = server::find(&topology, cluster, site);
        topology
    }

    /// Returns the switches with this id or label. The label of one can be the id of another.
    pub fn switches_called(&self, name: &str) -> impl Iterator<Item = (&SwitchId, &Switch)> {
        let switches = self.switches.iter();
        switches.filter(move |(id, switch)| id.0 == name || switch.label == name)
    }

    /// Returns the switch behind a port, as far as it is known.
    pub fn switch_of(&self, node: &NodeName, port: &IfaceName) -> &SwitchOf {
        let port = self.ports.get(&(node.clone(), port.clone()));
        port.unwrap_or(&SwitchOf::Unknown)
    }
}

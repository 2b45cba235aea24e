//! One snapshot of a cluster: what exists, what is in use, and what needs what. It judges nothing.

mod bond;
pub mod configured;

use std::sync::Arc;

use facts::link::Link;
use facts::name::{IfaceName, NodeName};
use facts::report::Facts as _;

use crate::cluster::{Cluster, ConnectionState, FreshNode, Node, Now};
use crate::thresholds::Thresholds;
use crate::topology::{Graph, Site};

pub use bond::Bond;

#[derive(Debug, Clone)]
pub struct World<'a> {
    pub cluster: &'a Cluster,
    pub now: Now,
    pub thresholds: &'a Thresholds,
    pub site: &'a Site,
    /// The nodes that report, ordered by name.
    pub nodes: Vec<FreshNode<'a>>,
    pub graph: Arc<Graph>,
}

impl<'a> World<'a> {
    pub fn new(cluster: &'a Cluster, now: Now, thresholds: &'a Thresholds, site: &'a Site) -> Self {
        Self {
            cluster,
            now,
            thresholds,
            site,
            nodes: cluster.fresh(now).collect(),
            graph: cluster.graph(now),
        }
    }

    /// Returns the node with this name, if it reports.
    pub fn node(&self, name: &NodeName) -> Option<&FreshNode<'a>> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// Returns the nodes that should report, whether they do or not.
    pub fn enrolled(&self) -> impl Iterator<Item = &'a Node> + use<'a> {
        let nodes = self.cluster.nodes.values().map(Arc::as_ref);
        nodes.filter(|node| node.seen.connection != ConnectionState::Revoked)
    }

    /// Whether anything rests on a port or bond, by the node's last report: a need, a bridge, a
    /// VLAN or an address. An interface that the kernel does not list counts as used.
    pub fn is_in_use(&self, node: &Node, name: &IfaceName) -> bool {
        let links = node.seen.links().map_or(&[][..], Vec::as_slice);
        let Some(link) = configured::find_link(links, name.as_str()) else {
            return true;
        };

        // The ports of a bond are as useful as the bond.
        let top = linux_bond_of(links, link).unwrap_or(link);

        // A link that is lost takes its routes and its leased address with it.
        let was_routed = node
            .past
            .ports
            .get(&top.name)
            .is_some_and(|past| past.routed_ms.is_some());
        let mut stacks = self
            .graph
            .needs_of(&node.name)
            .iter()
            .flat_map(|need| need.stacks());
        has_user(top, links)
            || was_routed
            || stacks.any(|stack| stack.uses(name))
            || configured::has_user(&node.seen, top.name.as_str())
    }
}

pub fn linux_bond_of<'l>(links: &'l [Link], port: &Link) -> Option<&'l Link> {
    let master = configured::find_link(links, port.master.as_ref()?.as_str())?;
    (master.kind.as_deref() == Some("bond")).then_some(master)
}

fn has_user(link: &Link, links: &[Link]) -> bool {
    // The kernel adds a link-local address to any port that once had a link.
    let mut addresses = link.addresses.iter().flatten();

    link.master.is_some()
        || addresses.any(|address| address.scope.as_deref() != Some("link"))
        || links
            .iter()
            .any(|upper| upper.link.as_ref() == Some(&link.name))
}

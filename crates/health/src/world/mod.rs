//! One snapshot of a cluster: what exists, what is in use, and what needs what. It judges nothing.

mod bond;
pub mod ceph;
pub mod configured;
pub mod contradiction;
pub mod delay;
pub mod filter;
pub(crate) mod guest_network;
pub mod ha;
pub mod input;
pub mod knet;
pub mod membership;
pub mod need;
pub mod place;
pub mod port;
pub mod presence;
pub mod qdevice;
pub mod reset;
pub mod service;
mod switch;
pub mod thresholds;
pub(crate) mod traffic;
pub mod transfer;
pub mod unknown_name;
mod uplink;
pub(crate) mod usage;
pub mod votes;
pub mod watchdog;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};

use facts::corosync::conf::CorosyncConf;
use facts::name::{IfaceName, NodeName};
use facts::network::bridge::{Bridge, BridgePort};
use facts::network::link::Link;
use facts::proxmox::ha::Armed;
use facts::report::Facts as _;

use crate::cluster::{Cluster, ConnectionState, FreshNode, Node, Now, witness};
use crate::element::Element;
use crate::topology::{Graph, ServicePlace, SharedService, Site, Topology, is_uplink};
use crate::world::service::place;
use crate::world::thresholds::Thresholds;

pub use bond::Bond;
pub use switch::{PortSignal, SwitchPort, Switches};

#[derive(Debug, Clone)]
pub struct World<'a> {
    pub cluster: &'a Cluster,
    pub now: Now,
    pub thresholds: &'a Thresholds,
    pub site: &'a Site,
    /// The nodes that report, ordered by name.
    pub nodes: Vec<FreshNode<'a>>,
    pub graph: Arc<Graph>,
    /// The nodes that a granted maintenance may take down.
    pub in_maintenance: BTreeSet<NodeName>,
    /// The place in `nodes` of one that has the agreed corosync.conf.
    nodelist: OnceLock<Option<usize>>,
    topology: OnceLock<Arc<Topology>>,
    presences: OnceLock<BTreeMap<NodeName, presence::Presence>>,
    guest_networks: OnceLock<guest_network::GuestNetworks>,
}

impl<'a> World<'a> {
    pub fn new(cluster: &'a Cluster, now: Now, thresholds: &'a Thresholds, site: &'a Site) -> Self {
        Self {
            cluster,
            now,
            thresholds,
            site,
            nodes: cluster.fresh(now).collect(),
            // The first detector traces the paths again, and reports the panic.
            graph: catch_unwind(AssertUnwindSafe(|| cluster.graph(now))).unwrap_or_default(),
            in_maintenance: BTreeSet::new(),
            nodelist: OnceLock::new(),
            topology: OnceLock::new(),
            presences: OnceLock::new(),
            guest_networks: OnceLock::new(),
        }
    }

    /// Returns the node with this name, if it reports.
    pub fn node(&self, name: &NodeName) -> Option<&FreshNode<'a>> {
        self.nodes.get(self.index_of(name)?)
    }

    pub(crate) fn index_of(&self, name: &NodeName) -> Option<usize> {
        self.nodes.binary_search_by_key(&name, FreshNode::name).ok()
    }

    /// Returns the node that an element belongs to, if it reports.
    pub(crate) fn owner(&self, element: &Element) -> Option<&FreshNode<'a>> {
        self.node(element.node()?)
    }

    pub(crate) fn runs_corosync(&self, name: &NodeName) -> bool {
        self.node(name)
            .is_some_and(|node| node.corosync().is_some())
    }

    /// Returns the facts of a node that are still fresh, also if it has just gone silent.
    pub fn last_report(&self, node: &'a Node) -> FreshNode<'a> {
        FreshNode {
            cluster: self.cluster,
            node,
            now: self.now,
        }
    }

    /// Returns the nodes that should report, whether they do or not.
    pub fn enrolled(&self) -> impl Iterator<Item = &'a Node> + use<'a> {
        let nodes = self.cluster.nodes.values().map(Arc::as_ref);
        nodes.filter(|node| node.seen.connection != ConnectionState::Revoked)
    }

    /// Returns the corosync.conf that the nodes agree on.
    pub fn nodelist(&self) -> Option<&CorosyncConf> {
        let index = self.nodelist.get_or_init(|| {
            let (name, _) = witness::nodelist(&self.nodes)?;
            self.index_of(name)
        });
        witness::local_conf(self.nodes.get((*index)?)?)
    }

    /// Returns the names of the nodes that are enrolled or in the nodelist.
    pub fn node_names(&self) -> BTreeSet<NodeName> {
        let enrolled = self.enrolled().map(|node| node.name.clone());
        let listed = self.nodelist().into_iter().flat_map(membership::names);
        enrolled.chain(listed.map(|(_, name)| name)).collect()
    }

    /// Returns the node on which the QDevice's server or the collector runs, if it is one of ours.
    pub fn host_of(&self, service: SharedService) -> Option<NodeName> {
        match place(self, service)? {
            ServicePlace::Node(node) => Some(node),
            _ => None,
        }
    }

    pub fn watchdog(&self, name: &NodeName) -> Armed {
        watchdog::armed(&self.nodes, name)
    }

    /// Returns the graph with the switches that the ports are known to lead to now.
    pub fn topology(&self) -> &Arc<Topology> {
        self.topology.get_or_init(|| {
            let graph = Arc::clone(&self.graph);
            Arc::new(Topology::of_graph(graph, self.cluster, self.now, self.site))
        })
    }

    /// Returns the id of the switch that is declared for a port, or else the last one that LLDP
    /// showed there. This also works for a silent node.
    pub fn last_switch(&self, node: &NodeName, port: &IfaceName) -> Option<&'a String> {
        if let Some(declared) = self.site.switch_of(node, port) {
            return Some(&declared.name);
        }

        let past = self.cluster.past(node).port(port);
        Some(&past.chassis.as_ref()?.id)
    }
}

pub fn linux_bond_of<'l>(links: &'l [Link], port: &Link) -> Option<&'l Link> {
    let master = configured::find_link(links, port.master.as_ref()?.as_str())?;
    (master.kind.as_deref() == Some("bond")).then_some(master)
}

/// Returns the ports of a bridge that lead out of the node, and not to a guest.
pub fn uplinks<'a>(links: &'a [Link], bridge: &'a Bridge) -> Vec<(&'a BridgePort, &'a Link)> {
    let mut uplinks = Vec::new();
    for port in &bridge.ports {
        if let Some(link) = links.iter().find(|link| link.name == port.name)
            && is_uplink(link)
        {
            uplinks.push((port, link));
        }
    }
    uplinks
}

//! Reads the states and measurements of elements from the health model, within fixed limits.
//!
//! Nodes choose most names, and each new name is a new series that Prometheus keeps. So the limit
//! on names holds across scrapes.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use facts::name::IfaceName;
use facts::name::identity::ClusterId;
use facts::report::Facts as _;
use health::cluster::Node;
use health::element::Element;
use health::element::purpose::Purpose;
use health::state::Health;
use health::topology::is_port;
use health::world::Bond;

use super::snapshot::{ClusterElements, ClusterMetrics, ElementSample, Labels};

/// The most names of one kind on one node. That is enough for 32 nodes with four corosync links.
const MAX_NAMES: usize = 128;
/// How long a name that is gone still counts against [`MAX_NAMES`].
const NAME_LIFETIME: Duration = Duration::from_secs(86_400);
const MAX_NAME_BYTES: usize = 128;
/// The most guests of one node that are counted.
const MAX_GUESTS: usize = 1_024;
/// The most elements and guests in one scrape. It bounds the work and the size of the response.
const MAX_ELEMENTS: usize = 40_000;

pub(super) const PORT: &str = "port";
pub(super) const BOND: &str = "bond";
pub(super) const COROSYNC_LINK: &str = "corosync-link";

/// A cluster, a node and a kind of element. Each has its own limit, so that one cannot crowd out
/// another.
type Group = (ClusterId, String, &'static str);

/// Reads the elements for each scrape, and remembers which names were exported.
#[derive(Default)]
pub(super) struct ElementReader {
    last_exported: BTreeMap<Group, BTreeMap<Labels, Instant>>,
}

impl ElementReader {
    /// Fills in the elements of the clusters, in their order, until [`MAX_ELEMENTS`] is reached.
    pub(super) fn read(&mut self, clusters: &mut [ClusterMetrics], now: Instant) {
        self.last_exported.retain(|_, names| {
            names.retain(|_, last| now.duration_since(*last) < NAME_LIFETIME);
            !names.is_empty()
        });

        let mut remaining = MAX_ELEMENTS;
        for cluster in clusters {
            if remaining == 0 {
                break;
            }

            let scene = cluster.view.scene(cluster.now);

            let health = scene.health();
            let mut pass = ClusterPass {
                health,
                cluster: &cluster.view.cluster,
                last_exported: &mut self.last_exported,
                now,
                remaining,
                found: ClusterElements {
                    is_complete: true,
                    ..ClusterElements::default()
                },
            };
            pass.add_all();

            remaining = pass.remaining;
            cluster.elements = pass.found;
        }
    }
}

/// The reading of one cluster.
struct ClusterPass<'a, 'h> {
    health: &'a Health<'h>,
    cluster: &'a ClusterId,
    last_exported: &'a mut BTreeMap<Group, BTreeMap<Labels, Instant>>,
    now: Instant,
    /// The unused part of [`MAX_ELEMENTS`].
    remaining: usize,
    found: ClusterElements,
}

impl ClusterPass<'_, '_> {
    /// Samples the cluster-wide elements, then each node's elements and guests.
    fn add_all(&mut self) {
        let health = self.health;
        for element in health.shared_elements() {
            self.add("", &element, &BTreeMap::new());
        }

        for node in health.world.enrolled() {
            let kinds = interface_kinds(node);
            let mut guests = Vec::new();
            for element in health.elements_of(&node.name) {
                if matches!(element, Element::Guest(_)) {
                    guests.push(element);
                } else {
                    self.add(node.name.as_str(), &element, &kinds);
                }
            }
            self.add_guests(node, &guests);
        }
    }

    /// Samples the state and the measurements of one element, if it has a series and fits the
    /// limits.
    fn add(&mut self, node: &str, element: &Element, kinds: &InterfaceKinds) {
        let Some(labels) = labels_of(element, kinds) else {
            return;
        };
        if !self.admit(node, &labels) {
            self.found.is_complete = false;
            return;
        }

        if let Some(state) = self.health.status(element).state_if_present() {
            self.found.samples.push(ElementSample {
                node: node.to_owned(),
                labels,
                state,
                measures: self.health.measures(element),
            });
        }
    }

    /// Counts an element against the limits, and returns whether it fits.
    fn admit(&mut self, node: &str, labels: &Labels) -> bool {
        if self.remaining == 0 || labels.name.len() > MAX_NAME_BYTES {
            return false;
        }

        let group = (self.cluster.clone(), node.to_owned(), labels.kind);
        let names = self.last_exported.entry(group).or_default();
        if names.len() >= MAX_NAMES && !names.contains_key(labels) {
            return false;
        }

        names.insert(labels.clone(), self.now);
        self.remaining -= 1;
        true
    }

    /// Adds all of a node's guests or none, because a partial count could hide a broken one.
    fn add_guests(&mut self, node: &Node, guests: &[Element]) {
        let Some(reported) = node.seen.guests() else {
            return;
        };
        if reported.left_out > 0 || self.remaining == 0 || guests.len() > MAX_GUESTS {
            self.found.is_complete = false;
            return;
        }
        self.remaining = self.remaining.saturating_sub(guests.len());

        let states = Vec::from_iter(guests.iter().map(|guest| self.health.state(guest)));
        self.found.guests.insert(node.name.to_string(), states);
    }
}

/// The kind of each port and bond, by its name.
type InterfaceKinds = BTreeMap<IfaceName, &'static str>;

/// Finds out which interfaces are ports and which are bonds. Uses the node's last report, so that
/// its labels stay the same while it is silent.
fn interface_kinds(node: &Node) -> InterfaceKinds {
    let mut kinds = BTreeMap::new();
    for link in node.seen.links().into_iter().flatten() {
        if is_port(link) {
            kinds.insert(link.name.clone(), PORT);
        }
    }
    for bond in Bond::all(&node.seen) {
        kinds.insert(bond.name, BOND);
    }
    kinds
}

/// Returns the Prometheus labels of an element, or `None` if it has no series of its own.
fn labels_of(element: &Element, kinds: &InterfaceKinds) -> Option<Labels> {
    let mut peer = String::new();
    let (kind, name) = match element {
        Element::Cluster => ("quorum", String::new()),
        Element::Margin => ("spare-votes", String::new()),
        Element::Qdevice => ("qdevice", String::new()),
        Element::Ha => ("ha", String::new()),
        Element::CephCluster => ("ceph", String::new()),
        Element::Network(link) => ("corosync-network", link.to_string()),
        Element::Switch(name) => ("switch", name.clone()),

        Element::Node(_) => ("node", String::new()),
        Element::Membership(_) => ("membership", String::new()),
        Element::Pmxcfs(_) => ("pmxcfs", String::new()),
        Element::Lrm(_) => ("lrm", String::new()),
        Element::Ceph(daemon) => ("ceph-daemon", daemon.clone()),
        Element::Need(_, purpose) => need_labels(purpose),
        Element::Iface(_, name) => {
            let kind = kinds.get(name).copied();
            (kind.unwrap_or("interface"), name.to_string())
        }
        Element::Knet { to, link, .. } => {
            peer = to.to_string();
            (COROSYNC_LINK, link.to_string())
        }
        _ => return None,
    };
    Some(Labels { kind, name, peer })
}

/// Returns the kind and the name of a need.
fn need_labels(purpose: &Purpose) -> (&'static str, String) {
    match purpose {
        Purpose::Storage(id) => ("storage", id.clone()),
        // No bridge has a slash in its name.
        Purpose::Guests { bridge, vlan } => match vlan {
            Some(vlan) => ("guest-network", format!("{bridge}/{vlan}")),
            None => ("guest-network", bridge.to_string()),
        },
        Purpose::ZoneExit(zone) => ("zone-exit", zone.clone()),
        Purpose::Corosync(link) => ("need", format!("corosync-{link}")),
        Purpose::CephPublic => ("need", "ceph-public".to_owned()),
        Purpose::CephCluster => ("need", "ceph-cluster".to_owned()),
        Purpose::Qdevice => ("need", "qdevice".to_owned()),
        Purpose::Gateway => ("need", "gateway".to_owned()),
        Purpose::Management => ("need", "management".to_owned()),
        Purpose::Migration => ("need", "migration".to_owned()),
        Purpose::Collector => ("need", "collector".to_owned()),
    }
}

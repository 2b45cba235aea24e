//! The health of a cluster: the state of each element, its evidence, and the guests that depend on it.
//!
//! `propagate` lowers the states by the faults. Each other module collects the evidence for one kind of
//! element.

mod ceph;
mod finding;
mod guest;
mod ha;
mod harm;
mod host;
mod interface;
mod knet;
mod measures;
mod membership;
mod monitoring;
mod need;
pub mod proof;
mod propagate;
mod qdevice;
mod route;
mod saved;
mod status;
mod summary;
pub mod switch;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::OnceLock;

use facts::name::NodeName;
use facts::report::{Facts as _, Family};
use facts::system::power::PowerState;

use crate::cluster::{Cluster, FreshNode, Now};
use crate::detect;
use crate::element::Element;
use crate::topology::Site;
use crate::world::World;
use crate::world::thresholds::Thresholds;

pub use crate::element::guest::{Guest, Harm, HurtGuest};
pub use finding::{Acceptance, Evidence, ExplainedBy, Finding, Prediction};
pub use measures::Measures;
pub use propagate::{Severity, Stake, Stakes};
pub use saved::CephCounts;
pub use status::{Observation, State, Status};

/// The health of one snapshot of a cluster.
///
/// It finds the faults once, and works out an element's state when it is asked for it.
#[derive(Debug)]
pub struct Health<'a> {
    pub world: World<'a>,
    found: OnceLock<propagate::Found>,
    /// For each reporting node, what its bridges have learnt.
    traffic: Vec<OnceLock<proof::NodeTraffic>>,
}

impl<'a> Health<'a> {
    pub fn of(cluster: &'a Cluster, now: Now, thresholds: &'a Thresholds, site: &'a Site) -> Self {
        Self::of_world(World::new(cluster, now, thresholds, site))
    }

    pub fn of_world(world: World<'a>) -> Self {
        Self {
            found: OnceLock::new(),
            traffic: vec![OnceLock::new(); world.nodes.len()],
            world,
        }
    }

    fn found(&self) -> &propagate::Found {
        self.found.get_or_init(|| {
            propagate::Found::new(&self.world, detect::faults(&self.world, detect::ALL))
        })
    }

    pub fn state(&self, element: &Element) -> State {
        self.status(element).state
    }

    pub fn status(&self, element: &Element) -> Status {
        let mut status = self.observe(element);
        self.apply_faults(element, &mut status);
        status
    }

    /// Returns what the readings say about an element, and the state of what it rests on.
    fn observe(&self, element: &Element) -> Status {
        match element {
            Element::Cluster => self.quorum_status(),
            Element::Margin => self.margin_status(),
            Element::Node(name) => self.node_status(name),
            Element::Membership(name) => self.membership_status(name),
            Element::Network(link) => self.knet_network_status(*link),
            Element::Knet { from, to, link } => {
                self.on_node(from, |node| self.knet_status(node, to, *link))
            }
            Element::Qdevice => self.qdevice_status(),

            Element::Iface(name, interface) => {
                self.on_node(name, |node| self.interface_status(node, interface))
            }
            Element::Vlan(name, interface, vlan) => {
                self.on_node(name, |node| self.vlan_status(node, interface, *vlan))
            }
            Element::Switch(name) | Element::LacpSystem(name) => self.switch_status(name),
            Element::SwitchLink(..) | Element::UnknownSwitches | Element::SiteVlan(_) => {
                Status::new(
                    State::Unknown,
                    format!("no node can see {element} as a whole"),
                )
            }
            Element::Need(name, purpose) => {
                self.on_node(name, |node| self.purpose_status(node, purpose))
            }
            Element::Storage(id) => self.storage_status(id),
            Element::Gateway(address) => self.gateway_status(address),

            Element::Pmxcfs(name) => self.on_node(name, ha::pmxcfs_status),
            Element::Lrm(name) => self.on_node(name, ha::lrm_status),
            Element::Clock(name) => self.on_node(name, host::clock_status),
            Element::NextStart(name) => self.on_node(name, |node| self.next_start_status(node)),
            Element::Replication(name) => self.on_node(name, host::replication_status),
            Element::Ha => self.ha_status(),
            Element::Service(id) => self.service_status(id),
            Element::Guest(id) => self.guest_status(*id),

            Element::CephCluster => self.ceph_status(),
            Element::Ceph(_) => self.ceph_part_status(element),

            Element::Agent(name) => self.on_node(name, |_| Status::new(State::Working, "reports")),
            Element::Collector(part) => self.collector_status(part),
        }
    }

    /// Returns the elements that belong to no single node.
    pub fn shared_elements(&self) -> Vec<Element> {
        let mut elements = vec![
            Element::Cluster,
            Element::Margin,
            Element::Qdevice,
            Element::Ha,
            Element::CephCluster,
        ];
        elements.retain(|element| !self.status(element).is_absent);

        elements.extend(self.knet_networks().into_iter().map(Element::Network));
        elements.extend(
            self.world
                .switches()
                .into_keys()
                .flatten()
                .map(Element::Switch),
        );
        elements
    }

    /// Returns the elements of one node, by its last report if it is silent.
    pub fn elements_of(&self, name: &NodeName) -> Vec<Element> {
        let mut elements = BTreeSet::from([
            Element::Node(name.clone()),
            Element::Membership(name.clone()),
            Element::Pmxcfs(name.clone()),
            Element::Lrm(name.clone()),
        ]);
        elements.retain(|element| !self.status(element).is_absent);

        for interface in self.interfaces_of(name) {
            elements.insert(Element::Iface(name.clone(), interface));
        }
        for need in self.needs_of(name) {
            elements.insert(need.on(name));
        }
        for guest in self.guests_of(name) {
            elements.insert(Element::Guest(guest.id));
        }
        elements.extend(self.knet_links_of(name));
        elements.extend(self.ceph_daemons_of(name));

        elements.into_iter().collect()
    }

    /// Applies `judge` to a reporting node. The status is absent if the node was removed, and
    /// unknown if it is silent.
    fn on_node(&self, name: &NodeName, judge: impl FnOnce(&FreshNode<'a>) -> Status) -> Status {
        if let Some(node) = self.world.node(name) {
            return judge(node);
        }
        if self.world.cluster.gone.contains(name) {
            return Status::absent();
        }
        self.silent_node_status(name)
    }

    /// Returns the status `Unknown`, with the reason that the node does not report.
    fn silent_node_status(&self, name: &NodeName) -> Status {
        Status::new(State::Unknown, format!("{name} does not report"))
    }

    /// Returns the status of an element that no report mentions: absent if some node has read this
    /// kind of fact, and otherwise unknown.
    fn absent_if_read(&self, family: Family) -> Status {
        let mut readings = self
            .world
            .enrolled()
            .filter_map(|node| node.seen.fact(family));
        if readings.any(|fact| fact.read_state().known || *fact == family.absent()) {
            return Status::absent();
        }
        Status::new(State::Unknown, format!("no node has read {}", family.key()))
    }

    /// Judges whether the machine runs, and is sound. Its parts have their own states.
    fn node_status(&self, name: &NodeName) -> Status {
        let presence = self.world.presence(name);
        if !presence.reports() && self.has_breaking_fault(&Element::Node(name.clone())) {
            return Status::without_evidence();
        }

        self.on_node(name, |_| {
            let (state, words) = match presence.power {
                PowerState::Booting => (State::Degraded, "is booting"),
                PowerState::ShuttingDown => (State::Degraded, "is shutting down"),
                _ => (State::Working, "reports"),
            };
            Status::new(state, format!("{name} {words}"))
        })
    }
}

//! The health of a node as it is saved before planned work, and compared with afterwards.

use std::collections::BTreeSet;

use facts::name::is_guest_interface;
use facts::name::{IfaceName, NodeName};
use facts::network::link::Link;
use facts::proxmox::ceph::{Ceph, DaemonKind};
use facts::report::Facts as _;
use serde::{Deserialize, Serialize};

use super::{Health, State, need};
use crate::cluster::{FreshNode, witness};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::{PathState, storages};
use crate::world::ceph::{daemon_element, daemons_on};
use crate::world::qdevice;

/// Ceph's cluster-wide counters. They show when its data is as safe as before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CephCounts {
    pub osds_up: Option<u64>,
    pub unclean_pgs: Option<u64>,
}

impl Health<'_> {
    /// Returns the node's elements that do their job now.
    ///
    /// They include the networks and storages of guests on other nodes, because guests move during
    /// planned work.
    pub fn serving(&self, name: &NodeName) -> BTreeSet<Element> {
        let Some(node) = self.world.node(name) else {
            return BTreeSet::new();
        };

        let mut elements = BTreeSet::from([
            Element::Lrm(name.clone()),
            Element::Clock(name.clone()),
            Element::Need(name.clone(), Purpose::Qdevice),
        ]);
        for link in node.known_links() {
            if is_host_interface(link) {
                elements.insert(Element::Iface(name.clone(), link.name.clone()));
            }
        }
        for element in self.knet_links_of(name) {
            if let Element::Knet { to, link, .. } = &element {
                elements.insert(Element::knet(to, name, *link));
            }
            elements.insert(element);
        }

        let own = self.needs_of(name).map(|need| &need.purpose);
        for purpose in own.chain(self.guest_purposes()) {
            if !matches!(purpose, Purpose::Corosync(_)) {
                elements.insert(Element::Need(name.clone(), purpose.clone()));
            }
        }

        for guest in self.guests_of(name) {
            elements.insert(Element::Guest(guest.id));
        }
        for (id, service) in node.ha().iter().flat_map(|ha| ha.services()) {
            if service.node.as_ref() == Some(name) {
                elements.insert(Element::Service(id.clone()));
            }
        }
        for daemon in daemons_on(node, name) {
            if daemon.kind == DaemonKind::Mon {
                elements.insert(daemon_element(&daemon.kind, &daemon.id));
            }
        }

        elements.retain(|element| self.serves(element));
        elements
    }

    /// Whether an element does its own job, even if with less redundancy.
    pub fn serves(&self, element: &Element) -> bool {
        match element {
            Element::Lrm(_) => self.state(element) == State::Working,
            // Its networks and storages are elements of their own.
            Element::Guest(id) => {
                let mut running = self.world.nodes.iter().flat_map(running_guests);
                running.any(|guest| guest.id == *id)
            }
            Element::Need(name, Purpose::Qdevice) => {
                self.world.node(name).and_then(qdevice::votes) > Some(0)
            }
            Element::Need(name, purpose @ Purpose::Storage(id)) => {
                let is_active = self
                    .world
                    .node(name)
                    .is_some_and(|node| is_storage_active(node, id));
                is_active && !self.lacks_path(name, purpose)
            }
            _ => self.state(element).is_usable(),
        }
    }

    /// Whether the node has this need, and all its paths are down inside the node or at its ports.
    pub fn lacks_path(&self, name: &NodeName, purpose: &Purpose) -> bool {
        let need = self.world.graph.need(name, purpose);
        need.is_some_and(|need| {
            need.is_traced() && self.world.graph.state(name, need) == PathState::Down
        })
    }

    /// Whether a guest on any node uses this network.
    pub fn is_guest_network(&self, purpose: &Purpose) -> bool {
        matches!(purpose, Purpose::Guests { .. }) && self.guest_purposes().contains(purpose)
    }

    /// Returns the networks and storages that the guests of all nodes use.
    fn guest_purposes(&self) -> BTreeSet<&Purpose> {
        let mut purposes = BTreeSet::new();
        for node in &self.world.nodes {
            for need in self.needs_of(node.name()) {
                if matches!(need.purpose, Purpose::Guests { .. } | Purpose::Storage(_)) {
                    purposes.insert(&need.purpose);
                }
            }
        }
        purposes
    }

    /// Returns the worst counters of the newest readings. One that the node itself lacks is unknown.
    pub fn ceph_counts(&self, name: &NodeName) -> CephCounts {
        let Some(node) = self.world.node(name) else {
            return CephCounts::default();
        };

        let own = CephCounts::of(node);
        CephCounts {
            osds_up: own.osds_up.and(self.newest_counts(osds_up).min()),
            unclean_pgs: own
                .unclean_pgs
                .and(self.newest_counts(Ceph::unclean_pgs).max()),
        }
    }

    fn newest_counts(&self, count: fn(&Ceph) -> Option<u64>) -> impl Iterator<Item = u64> {
        let witnesses = witness::of_ceph(&self.world.nodes, |ceph| count(ceph).is_some());
        witnesses
            .into_iter()
            .filter_map(move |node| count(node.ceph()?))
    }
}

fn osds_up(ceph: &Ceph) -> Option<u64> {
    ceph.osdmap.as_ref()?.num_up_osds
}

impl CephCounts {
    /// Returns the counters that one node reports.
    pub fn of(node: &FreshNode<'_>) -> Self {
        let Some(ceph) = node.ceph() else {
            return Self::default();
        };

        Self {
            osds_up: osds_up(ceph),
            unclean_pgs: ceph.unclean_pgs(),
        }
    }

    pub fn is_complete(self) -> bool {
        self.osds_up.is_some() && self.unclean_pgs.is_some()
    }
}

fn running_guests<'a>(
    node: &'a FreshNode<'_>,
) -> impl Iterator<Item = &'a facts::proxmox::guests::Guest> {
    let here = node.known_guests();
    here.filter(|guest| guest.running == Some(true))
}

/// Whether the storage is active on the node. In the first minutes of a boot pvestatd says nothing,
/// so a guest that runs from the storage counts instead.
fn is_storage_active(node: &FreshNode<'_>, id: &str) -> bool {
    match need::pvestatd_status(node, id).map(|status| status.state) {
        Some(State::Working) => true,
        Some(State::Assumed) => running_guests(node)
            .flat_map(storages)
            .any(|used| used == id),
        _ => false,
    }
}

/// Whether the link is one of the node's own cards, bonds or VLANs. A bridge without a card is up
/// only while a guest uses it, and other kinds come and go with their users.
fn is_host_interface(link: &Link) -> bool {
    matches!(link.kind.as_deref(), None | Some("bond" | "vlan"))
        && !is_guest_interface(link.name.as_str())
        && !link.master.as_ref().is_some_and(is_on_demand_vlan_bridge)
}

/// Matches names like `vmbr0v30`. Proxmox VE creates this bridge and the VLAN below it when the
/// first guest with that tag starts.
fn is_on_demand_vlan_bridge(bridge: &IfaceName) -> bool {
    let numbers = bridge.as_str().strip_prefix("vmbr");
    numbers
        .and_then(|rest| rest.split_once('v'))
        .is_some_and(|(bridge, tag)| bridge.parse::<u32>().is_ok() && tag.parse::<u32>().is_ok())
}

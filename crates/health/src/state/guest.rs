//! The guests that depend on an element, and the health of a guest.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::report::{Facts as _, Family};

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::guest::{Guest, guest_id};
use crate::element::purpose::Purpose;
use crate::topology::{Need, running_guests};

impl Health<'_> {
    /// Finds a guest, running or not. A reporting node counts before a silent one's last report.
    pub fn guest(&self, id: u32) -> Option<Guest> {
        let reporting = self.world.nodes.iter().map(|node| node.node);
        for node in reporting.chain(self.world.enrolled()) {
            if let Some(guest) = node.seen.known_guests().find(|guest| guest.id == id) {
                return Some(Guest::new(&node.name, guest));
            }
        }
        None
    }

    /// Returns the running guests that depend on an element, also if it is redundant, ordered by id.
    pub fn guests_on(&self, element: &Element) -> Vec<Guest> {
        let mut guests = match element {
            Element::Node(name) => self.guests_of(name),
            Element::Agent(_) | Element::Collector(_) => Vec::new(),
            Element::Guest(id) => Vec::from_iter(self.guest(*id)),
            Element::Service(id) => Vec::from_iter(guest_id(id).and_then(|id| self.guest(id))),

            // Guests outside HA keep running without quorum.
            Element::Membership(name)
            | Element::Pmxcfs(name)
            | Element::Lrm(name)
            | Element::Knet { from: name, .. } => self.ha_guests_of(name),
            Element::Cluster
            | Element::Margin
            | Element::Network(_)
            | Element::Qdevice
            | Element::Ha => self
                .world
                .enrolled()
                .flat_map(|node| self.ha_guests_of(&node.name))
                .collect(),

            Element::Need(name, purpose) => {
                self.guests_with_need(name, |need| need.purpose == *purpose)
            }
            Element::Iface(name, interface) => {
                self.guests_with_need(name, |need| need.uses(interface))
            }
            Element::Vlan(name, interface, vlan) => {
                self.guests_with_need(name, |need| need.uses_vlan(interface, *vlan))
            }
            Element::SiteVlan(id) => self
                .all_guests_with_need(|need| need.stacks().any(|stack| stack.vlans.contains(id))),
            Element::SwitchLink(..)
            | Element::UnknownSwitches
            | Element::Clock(_)
            | Element::NextStart(_)
            | Element::Replication(_) => Vec::new(),
            Element::Switch(name) | Element::LacpSystem(name) => self
                .ports_at(name)
                .into_iter()
                .flat_map(|(node, port)| self.guests_on(&Element::Iface(node, port)))
                .collect(),
            Element::Gateway(address) => self.all_guests_with_need(|need| {
                let address = address.parse().ok();
                address.is_some() && need.paths.iter().any(|path| path.gateway == address)
            }),
            Element::Storage(id) => {
                let purpose = Purpose::Storage(id.clone());
                self.all_guests_with_need(|need| need.purpose == purpose)
            }
            Element::CephCluster | Element::Ceph(_) => {
                self.all_guests_with_need(|need| need.purpose == Purpose::CephPublic)
            }
        };

        guests.sort();
        guests.dedup_by_key(|guest| guest.id);
        guests
    }

    /// Returns the guests that run on a node, or that ran there when it last reported.
    pub(super) fn guests_of(&self, name: &NodeName) -> Vec<Guest> {
        let guests = running_guests(self.world.cluster.last_facts(name));
        guests.map(|guest| Guest::new(name, guest)).collect()
    }

    fn ha_guests_of(&self, name: &NodeName) -> Vec<Guest> {
        let Some(ha) = self.world.cluster.last_facts(name).ha() else {
            return Vec::new();
        };
        let managed: BTreeSet<u32> = ha.services().filter_map(|(id, _)| guest_id(id)).collect();

        let mut guests = self.guests_of(name);
        guests.retain(|guest| managed.contains(&guest.id));
        guests
    }

    /// Returns the guests of a node that have one of the selected needs.
    fn guests_with_need(&self, name: &NodeName, is_selected: impl Fn(&Need) -> bool) -> Vec<Guest> {
        let mut ids: BTreeSet<u32> = BTreeSet::new();
        for need in self.needs_of(name) {
            if is_selected(need) {
                ids.extend(&need.guests);
            }
        }

        let mut guests = self.guests_of(name);
        guests.retain(|guest| ids.contains(&guest.id));
        guests
    }

    fn all_guests_with_need(&self, is_selected: impl Fn(&Need) -> bool) -> Vec<Guest> {
        self.world
            .enrolled()
            .flat_map(|node| self.guests_with_need(&node.name, &is_selected))
            .collect()
    }

    pub(super) fn guest_status(&self, id: u32) -> Status {
        if let Some(guest) = self.guest(id) {
            return self.on_node(&guest.node, |node| self.guest_status_on_node(node, &guest));
        }

        let listing = self.world.nodes.iter().filter_map(|node| node.guests());
        let complete = listing.filter(|guests| guests.left_out == 0).count();
        if complete < self.world.enrolled().count().max(1) {
            return Status::new(State::Unknown, format!("no node reports guest {id}"));
        }
        Status::absent()
    }

    /// Judges a guest by whether it runs on `node`, and by the networks and storages that it uses.
    fn guest_status_on_node(&self, node: &FreshNode<'_>, guest: &Guest) -> Status {
        let Some(report) = node.known_guests().find(|report| report.id == guest.id) else {
            return Status::unread(node, Family::Guests);
        };

        let (state, words) = match report.running {
            Some(true) if report.config.is_some() => (State::Working, "runs"),
            Some(true) => (State::Unknown, "runs, but its configuration is unknown"),
            Some(false) => (State::Broken, "is stopped"),
            None => (State::Unknown, "may be stopped"),
        };
        let mut status = Status::new(state, format!("{guest} {words}"));

        if node.links().is_none() {
            status.include(Status::unread(node, Family::Links));
        }
        if node.storage().is_none() {
            status.include(Status::unread(node, Family::Storage));
        }
        for need in self.needs_of(node.name()) {
            if !need.guests.contains(&guest.id) {
                continue;
            }
            status.include(self.need_status(node, need));
            if need.purpose == Purpose::CephPublic {
                status.include(self.status(&Element::CephCluster));
            }
        }

        status
    }
}

//! Chooses the VM that tries a place before the other guests follow, and tells how it fares.

use std::collections::BTreeSet;

use facts::name::NodeName;
use facts::network::bridge::station_of;
use facts::network::guest_ports::Answers;
use facts::network::guest_traffic::{CardTraffic, QUIET_ROUNDS};
use facts::proxmox::guests::{Guest, GuestNet};
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;
use health::state::proof::Proof;
use health::topology::network_of;
use health::world::filter::Filtering;

use super::destinations::memory_mib;
use super::{Placement, Transfer, Unproven};

impl<'a> Placement<'a> {
    /// Returns the VMs of a node that can go first, each with its network. The best comes first: HA
    /// takes longer to move a guest, and so does more memory.
    pub fn scouts<'n>(&self, node: &'n FreshNode<'_>) -> Vec<(&'n Guest, Purpose)> {
        let mut scouts = Vec::new();
        for guest in node.known_guests() {
            // A container restarts to move, and a guest with several networks can be a router.
            if Transfer::of(guest) == Transfer::Live
                && let [card] = Vec::from_iter(guest.plugged_cards())[..]
                && card.trunks.is_empty()
                && !self.is_heard_in_several_vlans(card)
                && is_answered_steadily(node, guest.id)
                && !is_seen_routing(node, guest.id)
                && !self.serves_a_node(guest)
                && !self.is_bound_by_ha(guest)
            {
                scouts.extend(network_of(card).map(|network| (guest, network)));
            }
        }

        scouts.sort_by_key(|(guest, _)| (self.ha_id(guest).is_some(), memory_mib(guest)));
        scouts
    }

    /// A card without a tag carries all VLANs of its bridge. A firewall is often attached like that.
    fn is_heard_in_several_vlans(&self, card: &GuestNet) -> bool {
        let Some(address) = &card.hardware_address else {
            return false;
        };

        let (station, mut vlans) = (station_of(address), BTreeSet::new());
        for traffic in self.nodes.iter().filter_map(|node| node.guest_traffic()) {
            for (bridge, rows) in &traffic.heard {
                let rows = rows.iter().filter(|heard| heard.contains(station));
                vlans.extend(rows.map(|heard| (bridge, heard.vlan)));
            }
        }
        vlans.len() > 1
    }

    pub(super) fn ha_id(&self, guest: &Guest) -> Option<&'a str> {
        let mut ids = self.ha?.services().map(|(id, _)| id.as_str());
        ids.find(|id| *id == guest.service_id())
    }

    /// Whether the guest is the gateway, a storage server, the QDevice or the collector of any node.
    fn serves_a_node(&self, guest: &Guest) -> bool {
        let needs = self
            .nodes
            .iter()
            .flat_map(|node| self.graph.needs_of(node.name()));
        let mut hosts = needs
            .flat_map(|need| &need.paths)
            .flat_map(|path| &path.hosts);
        hosts.any(|host| host.guest.as_ref().is_some_and(|(id, _)| *id == guest.id))
    }

    /// Whether a rule could make HA refuse the move, undo it, or take other guests along.
    fn is_bound_by_ha(&self, guest: &Guest) -> bool {
        self.ha_id(guest).is_some_and(|id| {
            self.rules.node_rule(id).is_some()
                || self.rules.bundle_of(id).len() > 1
                || !self.rules.rivals(id).is_empty()
        })
    }

    /// Whether nothing but its unproven network keeps a VM from `to`, and its answers are counted there.
    pub fn can_try(&self, from: &FreshNode<'_>, guest: &Guest, to: &NodeName) -> bool {
        let is_counted = self.node(to).is_some_and(|node| {
            node.guest_traffic().is_some() && node.guest_ports().is_some_and(|all| all.is_counted)
        });
        let paths = self.unproven_paths(from, guest, to, Transfer::Live);
        is_counted
            && self.free_mib().get(to) >= Some(&memory_mib(guest))
            && self.obstacle(from, guest, to, Transfer::Live).is_none()
            && paths.iter().all(|path| {
                path.proof.is_proven()
                    || (path.purpose.is_guest_network() && path.proof.can_be_tried())
            })
    }

    /// Returns the networks of a guest that are not known to work on `to`, and the paths to get there.
    pub fn unproven_on(&self, id: &str, to: &NodeName) -> Vec<Unproven> {
        for from in self.nodes.iter().filter(|node| node.name() != to) {
            if let Some(guest) = from.known_guests().find(|guest| guest.service_id() == id) {
                let mut paths = self.unproven_paths(from, guest, to, Transfer::of(guest));
                paths.retain(|path| !path.proof.is_proven());
                return paths;
            }
        }
        Vec::new()
    }

    /// Whether something is known against a path, so that no guest should try it.
    pub fn is_doubtful(&self, path: &Unproven) -> bool {
        let filtering = self
            .node(&path.node)
            .map(|node| self.health.world.filtering(node, &path.purpose));
        // An untried filter came with the reboot, or the proof would have lasted.
        path.proof >= Proof::GuestsUnanswered
            || (path.proof == Proof::NoGuestAnswered
                && matches!(filtering, Some(Filtering::Unclear)))
    }
}

/// Whether a guest has been getting answers on this node for half a minute, and still does. The first
/// answers after a move prove little: they can end when the guest next looks for its router.
pub fn is_answered_steadily(node: &FreshNode<'_>, guest: u32) -> bool {
    cards_of(node, guest).any(|card| {
        card.answers() == Answers::Steady
            && card.rounds.len() >= QUIET_ROUNDS
            && card.quiet_rounds() < Some(QUIET_ROUNDS / 2)
    })
}

fn is_seen_routing(node: &FreshNode<'_>, guest: u32) -> bool {
    let mut rounds = cards_of(node, guest).flat_map(|card| &card.rounds);
    rounds.any(|round| round.forwarded > 0)
}

fn cards_of<'a>(node: &'a FreshNode<'_>, guest: u32) -> impl Iterator<Item = &'a CardTraffic> {
    let ports = node.known_guest_ports();
    ports
        .filter(move |port| port.guest == guest)
        .filter_map(|port| node.guest_traffic()?.cards.get(&port.name))
}

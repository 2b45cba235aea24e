//! The health of corosync's links between nodes.

use std::collections::BTreeSet;

use facts::corosync::conf::CorosyncConf;
use facts::name::{LinkNumber, NodeName};
use facts::report::{Facts, Family};

use super::{Health, State, Status};
use crate::cluster::FreshNode;
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::topology::PathState;
use crate::world::knet::{configured_links, is_connected, peers};
use crate::world::membership::{id_of, names};

/// Returns whether the node reaches any peer on this corosync link. `None` if it has no peers
/// there.
pub(super) fn link_reach_status(node: &FreshNode<'_>, link: LinkNumber) -> Option<Status> {
    if node.corosync().is_none() {
        return Some(Status::unread(node, Family::Corosync));
    }

    let on_link = peers(node).filter(|(number, _)| *number == link);
    let (state, words) = match on_link.map(|(_, peer)| peer.connected).max()? {
        Some(true) => (State::Working, "is connected"),
        Some(false) => (State::Broken, "reaches no other node"),
        None => (State::Unknown, "reports no state"),
    };

    let words = format!("corosync {words} over link {link}");
    Some(Status::new(state, words))
}

impl Health<'_> {
    /// Returns the numbers of the links that are configured or reported.
    pub fn knet_networks(&self) -> BTreeSet<LinkNumber> {
        let mut links = BTreeSet::from_iter(
            self.world
                .nodes
                .iter()
                .flat_map(peers)
                .map(|(link, _)| link),
        );
        if let Some(conf) = self.world.nodelist() {
            links.extend(configured_links(conf));
        }
        links
    }

    /// Returns the configured links from a node to its peers.
    pub(super) fn knet_links_of(&self, name: &NodeName) -> Vec<Element> {
        let mut elements = Vec::new();
        let Some(conf) = self.world.nodelist() else {
            return elements;
        };

        for link in configured_links(conf) {
            for (_, peer) in names(conf) {
                if peer != *name && has_link(conf, name, link) && has_link(conf, &peer, link) {
                    elements.push(Element::knet(name, &peer, link));
                }
            }
        }
        elements
    }

    /// Returns the id that a node reports for itself, or else its id in the nodelist.
    pub(super) fn corosync_id(&self, name: &NodeName) -> Option<u32> {
        let own_id = self
            .world
            .node(name)
            .and_then(|node| node.corosync()?.node_id);
        own_id.or_else(|| id_of(self.world.nodelist()?, name))
    }

    /// Judges the corosync link from `node` to the node `to`, as `node` sees it.
    pub(super) fn knet_status(
        &self,
        node: &FreshNode<'_>,
        to: &NodeName,
        link: LinkNumber,
    ) -> Status {
        let from = node.name();
        let id = self.corosync_id(to);

        let Some(connected) = id.and_then(|id| is_connected(node, id, link)) else {
            return match self.world.nodelist() {
                Some(conf) if !has_link(conf, from, link) || !has_link(conf, to, link) => {
                    Status::absent()
                }
                _ => Status::unread(node, Family::Corosync),
            };
        };

        // Corosync needs seconds to notice that all ports of a link are down.
        let (state, words) = if connected && !self.has_lost_all_ports(from, link) {
            (State::Working, "connected")
        } else {
            (State::Broken, "disconnected")
        };

        let words = format!("link {link} from {from} to {to} is {words}");
        Status::new(state, words)
    }

    /// Whether all ports that carry this corosync link on the node are down.
    fn has_lost_all_ports(&self, name: &NodeName, link: LinkNumber) -> bool {
        let Some(need) = self.world.graph.need(name, &Purpose::Corosync(link)) else {
            return false;
        };

        let ports = need.ports();
        ports.map(|port| port.state).max() == Some(PathState::Down)
    }

    /// Judges a corosync network by the links between the nodes whose corosync runs. A node that is
    /// down is no fault of the network.
    pub(super) fn knet_network_status(&self, link: LinkNumber) -> Status {
        if self.world.nodelist().is_some() && !self.knet_networks().contains(&link) {
            return Status::absent();
        }

        let mut running = Vec::from_iter(&self.world.nodes);
        running.retain(|node| node.corosync().is_some());
        let mut links = Vec::new();
        for node in &running {
            for peer in running.iter().filter(|peer| peer.name() != node.name()) {
                links.push(self.knet_status(node, peer.name(), link));
            }
        }

        // A member whose agent says nothing still counts, as far as its peers see it.
        for peer in self.world.enrolled() {
            let is_running = self.world.runs_corosync(&peer.name);
            if !is_running && self.state(&Element::Membership(peer.name.clone())) != State::Broken {
                for node in &running {
                    links.push(self.knet_status(node, &peer.name, link));
                }
            }
        }

        links.retain(|status| !status.is_absent);
        if links.is_empty() {
            return Status::new(State::Unknown, format!("no two nodes report link {link}"));
        }
        Status::redundant(links, 1)
    }
}

fn has_link(conf: &CorosyncConf, name: &NodeName, link: LinkNumber) -> bool {
    conf.nodes.iter().any(|entry| {
        entry.name.as_deref() == Some(name.as_str()) && entry.addresses.contains_key(&link)
    })
}

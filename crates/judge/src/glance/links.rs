//! The connection matrix of each corosync link, with a separate entry for each direction.
//!
//! knet considers a link connected while the other side answers its pings, so both sides usually
//! agree. If they differ, one direction of the network is down, or one side has not noticed yet.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use health::cluster::witness::nodelist;
use health::cluster::{Cluster, FreshNode, Now};
use health::fleet::Hearing;
use health::purpose::Purpose;
use health::topology::PathState;

use facts::name::{LinkNumber, NodeName};
use facts::report::Facts as _;

/// The state of a link, as one of its ends reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    Connected,
    Disconnected,
    /// The node is silent, its reading is too old, or it does not report this link.
    Unknown,
    /// One of the two nodes has no address on this link.
    NotConfigured,
}

/// The link states between all pairs of nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkMatrix {
    /// All nodes that are enrolled or in the nodelist, sorted by name.
    pub nodes: Vec<NodeName>,
    pub links: Vec<LinkRows>,
}

/// The matrix of one link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkRows {
    pub link: LinkNumber,
    /// One row per node, with the state that it reports for each peer. The diagonal is `None`.
    pub rows: Vec<Vec<Option<LinkState>>>,
}

impl LinkMatrix {
    pub fn from_cluster(cluster: &Cluster, now: Now) -> Self {
        let fresh: Vec<FreshNode<'_>> = cluster.fresh(now).collect();
        let known = MatrixInput::from_cluster(cluster, &fresh);
        let link = |link: &LinkNumber| LinkRows {
            link: *link,
            rows: known
                .nodes
                .iter()
                .map(|from| known.row(*link, from))
                .collect(),
        };
        Self {
            nodes: known.nodes.iter().cloned().collect(),
            links: known.links.iter().map(link).collect(),
        }
    }
}

impl LinkRows {
    /// Returns the link state that the node at index `from` reports for the node at index `to`.
    /// `None` if an index is out of range, or if both are equal.
    pub fn way(&self, from: usize, to: usize) -> Option<LinkState> {
        *self.rows.get(from)?.get(to)?
    }
}

/// The facts that fill the matrix.
struct MatrixInput<'a> {
    nodes: BTreeSet<NodeName>,
    links: BTreeSet<LinkNumber>,
    /// The links on which each node has an address, according to the nodelist.
    configured: BTreeMap<NodeName, BTreeSet<LinkNumber>>,
    connected_by_pair: BTreeMap<(LinkNumber, &'a NodeName, NodeName), bool>,
}

impl<'a> MatrixInput<'a> {
    fn from_cluster(cluster: &Cluster, fresh: &[FreshNode<'a>]) -> Self {
        let enrolled = cluster.nodes.values();
        let enrolled = enrolled.filter(|node| node.seen.hearing != Hearing::Revoked);
        let mut known = Self {
            nodes: enrolled.map(|node| node.name.clone()).collect(),
            links: BTreeSet::new(),
            configured: BTreeMap::new(),
            connected_by_pair: BTreeMap::new(),
        };
        let mut names = BTreeMap::new();
        if let Some((_, conf)) = nodelist(fresh) {
            for entry in &conf.nodes {
                let name = entry.name.as_deref().map(NodeName::new);
                let (Some(Ok(name)), Some(id)) = (name, entry.node_id) else {
                    continue;
                };
                let links: BTreeSet<LinkNumber> = entry.addresses.keys().copied().collect();
                known.links.extend(&links);
                known.configured.insert(name.clone(), links);
                known.nodes.insert(name.clone());
                names.insert(id, name);
            }
        }
        for node in fresh {
            if let Some(id) = node.corosync().and_then(|corosync| corosync.node_id) {
                names.insert(id, node.name().clone());
            }
        }
        for node in fresh {
            known.add_node(node, &names);
        }
        known
    }

    fn add_node(&mut self, node: &FreshNode<'a>, names: &BTreeMap<u32, NodeName>) {
        let graph = node.cluster.graph(node.now);
        let links = node.corosync().and_then(|corosync| corosync.links.as_ref());
        for link in links.into_iter().flatten() {
            self.links.insert(link.link);
            // Corosync needs seconds to notice that all ports of a link are down.
            let need = graph.need(node.name(), &Purpose::Corosync(link.link));
            let mut ports = need
                .into_iter()
                .flat_map(|it| it.stacks())
                .flat_map(|it| &it.ports)
                .peekable();
            let has_carrier =
                ports.peek().is_none() || ports.any(|port| port.state != PathState::Down);
            for peer in link.peers.iter().flatten() {
                if let (Some(connected), Some(to)) = (peer.connected, names.get(&peer.node_id)) {
                    let key = (link.link, node.name(), to.clone());
                    self.connected_by_pair.insert(key, connected && has_carrier);
                }
            }
        }
    }

    fn row(&self, link: LinkNumber, from: &NodeName) -> Vec<Option<LinkState>> {
        let to = |to: &NodeName| (to != from).then(|| self.way(link, from, to));
        self.nodes.iter().map(to).collect()
    }

    fn way(&self, link: LinkNumber, from: &NodeName, to: &NodeName) -> LinkState {
        let has_none = |node: &NodeName| {
            let links = self.configured.get(node);
            links.is_some_and(|links| !links.contains(&link))
        };
        match self.connected_by_pair.get(&(link, from, to.clone())) {
            Some(true) => LinkState::Connected,
            Some(false) => LinkState::Disconnected,
            None if has_none(from) || has_none(to) => LinkState::NotConfigured,
            None => LinkState::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ClusterFixture, value};

    /// Asserts the matrix of `link`. `expect` has one character per entry: `+` connected, `-`
    /// disconnected, `?` unknown, a space if not configured, `.` the node itself.
    #[track_caller]
    fn check(fixture: &ClusterFixture, link: LinkNumber, expect: &[&str]) {
        let matrix = LinkMatrix::from_cluster(&fixture.cluster, fixture.now);
        let ways = matrix.links.iter().find(|ways| ways.link == link).unwrap();
        let letter = |way: &Option<LinkState>| match way {
            None => '.',
            Some(LinkState::Connected) => '+',
            Some(LinkState::Disconnected) => '-',
            Some(LinkState::Unknown) => '?',
            Some(LinkState::NotConfigured) => ' ',
        };
        let rows: Vec<String> = ways
            .rows
            .iter()
            .map(|row| row.iter().map(letter).collect())
            .collect();
        assert_eq!(rows, expect);
    }

    fn peer(fixture: &mut ClusterFixture, from: &str, to: u32, connected: Option<bool>) {
        fixture.edit(from, |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            let peers = links[1].peers.as_mut().unwrap();
            let peer = peers.iter_mut().find(|peer| peer.node_id == to).unwrap();
            peer.connected = connected;
        });
    }

    #[test]
    fn one_way_link_is_down_in_one_direction() {
        let mut fixture = ClusterFixture::with_nodes(3);
        peer(&mut fixture, "pve-03", 1, Some(false));
        check(&fixture, 0, &[".++", "+.+", "++."]);
        check(&fixture, 1, &[".++", "+.+", "-+."]);
    }

    #[test]
    fn unreported_and_silent_entries_are_unknown() {
        let mut fixture = ClusterFixture::with_nodes(3);
        peer(&mut fixture, "pve-01", 2, None);
        fixture.hearing("pve-03", Hearing::Silent);
        check(&fixture, 1, &[".?+", "+.+", "??."]);
    }

    #[test]
    fn stale_reading_gives_unknown_link_states() {
        let mut fixture = ClusterFixture::with_nodes(2);
        fixture.base.now.mono_ms += health::cluster::limit_ms(facts::report::Family::Corosync) + 1;
        // The agents still send heartbeats.
        for node in fixture.base.cluster.nodes.values_mut() {
            std::sync::Arc::make_mut(node).seen.heard_at_ms = Some(fixture.base.now.mono_ms);
        }
        check(&fixture, 0, &[".?", "?."]);
    }

    #[test]
    fn unenrolled_node_has_an_unknown_row() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.cluster.forget(&NodeName::new("pve-02").unwrap());
        check(&fixture, 0, &[".++", "?.?", "++."]);
    }

    #[test]
    fn link_without_address_is_not_configured() {
        let mut fixture = ClusterFixture::with_nodes(3);
        fixture.edit_all(|name, report| {
            let conf = value(&mut report.corosync_conf).local.as_mut().unwrap();
            conf.nodes[1].addresses.remove(&1);
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            if name.as_str() == "pve-02" {
                links.remove(1);
            } else {
                let peers = links[1].peers.as_mut().unwrap();
                peers.retain(|peer| peer.node_id != 2);
            }
        });
        check(&fixture, 1, &[". +", " . ", "+ ."]);
    }
}

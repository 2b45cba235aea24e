//! Lists the links to the peers and detects changes in their state.

use std::collections::{BTreeMap, BTreeSet};

use facts::corosync::cmap::{Cmap, CmapValue};
use rust_corosync::cfg::NodeStatus;

use super::keys::PeerLink;
use super::map;

/// Returns every link to every peer in the nodelist, sorted.
pub(super) fn to_peers(keys: &BTreeMap<String, CmapValue>, own_id: u32) -> Vec<PeerLink> {
    let nodes = map::nodelist(&Cmap::from_iter(keys.clone()));
    let links: BTreeSet<PeerLink> = nodes
        .iter()
        .filter(|node| node.id != own_id)
        .flat_map(|node| node.links().map(|link| (node.id, link)))
        .collect();
    links.into_iter().collect()
}

/// A snapshot of the links to one peer, used only for change detection. Entries are not matched to
/// link numbers; after a change, the link states are read from the map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PeerLinks {
    reachable: bool,
    links: Vec<(bool, bool, u32)>,
}

impl PeerLinks {
    pub(super) fn from_status(status: &NodeStatus) -> Self {
        let links = status.link_status.iter();
        Self {
            reachable: status.reachable,
            links: links
                .map(|link| (link.enabled, link.connected, link.mtu))
                .collect(),
        }
    }
}

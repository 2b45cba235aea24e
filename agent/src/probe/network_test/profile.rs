//! The profile that each agent shares with the others in `/etc/pve/priv/quorate`, so that they can test with it.
//!
//! Only root on a node can write or read there. So neither a collector nor a guest can add a target
//! or learn a key.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use facts::name::{IfaceName, NodeName};
use facts::network::active_tests::{Delivery, Echo};
use facts::network::link::Link;
use facts::proof::endpoints::{Endpoint, GuestNetworks};
use serde::{Deserialize, Serialize};

use super::guest_bridge::Cards;
use super::setting::Key;
use crate::host::{Host, HostError};

/// The number of nodes that each node tests with, per network. With two, a fault at one node leaves
/// each of the others a working partner.
pub(super) const PARTNERS: usize = 2;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Profile {
    /// Empty if echo tests are off.
    pub(super) addresses: BTreeSet<IpAddr>,
    /// The link-local address of each bridge on which the node tests with one.
    pub(super) bridges: BTreeMap<IfaceName, IpAddr>,
    /// Some cards of the node's running guests, on each bridge that only guests use.
    pub(super) guest_cards: BTreeMap<IfaceName, Cards>,
    /// The nodes that have answered on each bridge. This outlasts a reboot, as a fault can.
    pub(super) reached: BTreeMap<IfaceName, BTreeSet<NodeName>>,
    pub(super) frames: Option<FrameProfile>,
}

impl Profile {
    pub(super) fn has_reached(&self, bridge: &IfaceName, peer: &NodeName) -> bool {
        let peers = self.reached.get(bridge);
        peers.is_some_and(|peers| peers.contains(peer))
    }

    /// Records the nodes that answer on a bridge, and forgets the bridges that no longer exist.
    pub(super) fn learn_reached(&mut self, echoes: &[Echo], links: &[Link]) {
        for echo in echoes.iter().filter(|echo| echo.is_answered()) {
            if let (Some(bridge), Some(peer)) = (&echo.bridge, &echo.peer) {
                let peers = self.reached.entry(bridge.clone()).or_default();
                peers.insert(peer.clone());
            }
        }

        self.reached
            .retain(|bridge, _| links.iter().any(|link| link.name == *bridge));
    }

    /// Marks a test on a bridge as lost if neighbour discovery fails for a node that was reached
    /// before. Without that, two bridges of one name need not be one network.
    pub(super) fn mark_if_lost(&self, echo: &mut Echo) {
        if let (Some(bridge), Some(peer)) = (&echo.bridge, &echo.peer)
            && echo.is_unresolved
            && self.has_reached(bridge, peer)
        {
            echo.delivery = Some(Delivery::Lost);
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FrameProfile {
    /// The key for the tokens of the frames to this node.
    pub(super) key: Key,
    /// Whether the node has stopped all tests, or one of its ports has the turn to send.
    pub(super) is_blocking: bool,
    /// The networks of the node's running guests, which the other nodes test too.
    pub(super) guest_networks: GuestNetworks,
    pub(super) endpoints: Vec<Endpoint>,
}

pub(super) type Profiles = BTreeMap<NodeName, Profile>;

fn profile_path(node: &NodeName) -> String {
    format!("etc/pve/priv/quorate/tests-{node}.json")
}

/// Reads the profiles of these nodes. A damaged one counts as missing, and its agent replaces it.
pub(super) fn read<'a>(
    host: &Host,
    nodes: impl Iterator<Item = &'a NodeName>,
) -> Result<Profiles, HostError> {
    let mut profiles = Profiles::new();
    for node in nodes {
        if let Some(file) = host.read(&profile_path(node))?
            && let Ok(profile) = serde_json::from_str(&file.text)
        {
            profiles.insert(node.clone(), profile);
        }
    }
    Ok(profiles)
}

/// Writes a node's profile, or removes it if it is empty. This needs quorum.
pub(super) fn write(host: &Host, node: &NodeName, profile: &Profile) -> Result<(), HostError> {
    if *profile == Profile::default() {
        return host.remove(&profile_path(node));
    }
    host.write_json(&profile_path(node), profile)
}

/// Returns the other nodes in the order of a ring that begins after `own`.
pub(super) fn peers<'a>(
    profiles: &'a Profiles,
    own: &NodeName,
) -> Vec<(&'a NodeName, &'a Profile)> {
    let mut peers = Vec::from_iter(profiles.iter().filter(|(name, _)| *name != own));
    peers.sort_by_key(|(name, _)| *name < own);
    peers
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn echo(peer: &str, delivery: Option<Delivery>) -> Echo {
        let (own, other) = ("fe80::1".parse().unwrap(), "fe80::2".parse().unwrap());
        Echo {
            bridge: IfaceName::new("vmbr1".to_owned()).ok(),
            delivery,
            is_unresolved: delivery.is_none(),
            ..Echo::new(NodeName::new(peer.to_owned()).ok(), own, other, 1_500)
        }
    }

    fn is_lost(profile: &Profile, mut echo: Echo) -> bool {
        profile.mark_if_lost(&mut echo);
        echo.delivery == Some(Delivery::Lost)
    }

    #[test]
    fn silence_on_a_bridge_stays_a_fault_after_a_restart() {
        let links = [Link::named(IfaceName::new("vmbr1".to_owned()).unwrap())];
        let mut before = Profile::default();
        let echoes = [echo("pve-02", Some(Delivery::Passed)), echo("pve-03", None)];
        before.learn_reached(&echoes, &links);

        let mut after: Profile = serde_json::from_value(json!(before)).unwrap();
        after.learn_reached(&[], &links);
        assert!(is_lost(&after, echo("pve-02", None)));
        assert!(!is_lost(&after, echo("pve-03", None)), "never reached");

        let mut filtered = echo("pve-02", None);
        (filtered.is_unresolved, filtered.is_filtered) = (false, true);
        assert!(!is_lost(&after, filtered));

        after.learn_reached(&[], &[]);
        assert!(!is_lost(&after, echo("pve-02", None)), "the bridge is new");
    }
}

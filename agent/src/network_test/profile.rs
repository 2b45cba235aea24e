//! The profile that each agent shares with the others in `/etc/pve/priv/quorate`, so that they can test with it.
//!
//! Only root on a node can write or read there. So neither a collector nor a guest can add a target
//! or learn a key.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use facts::name::{IfaceName, NodeName};
use health::topology::endpoints::{Endpoint, GuestNetworks};
use serde::{Deserialize, Serialize};

use super::guest_bridge::Cards;
use super::setting::Key;
use crate::host::{Host, HostError};

/// The number of nodes that each node tests with, per network. With two, a fault at one node leaves
/// each of the others a working partner.
pub(super) const PARTNERS: usize = 2;
/// The directories of the programs that ban an address for failed logins.
const BANNING_PROGRAMS: &[&str] = &[
    "etc/fail2ban",
    "etc/crowdsec",
    "etc/sshguard",
    "etc/csf",
    "var/ossec",
];

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Profile {
    /// Empty if echo tests are off.
    pub(super) addresses: BTreeSet<IpAddr>,
    /// The link-local address of each bridge on which the node tests with one.
    pub(super) bridges: BTreeMap<IfaceName, IpAddr>,
    /// Some cards of the node's running guests, on each bridge that only guests use.
    pub(super) guest_cards: BTreeMap<IfaceName, Cards>,
    pub(super) frames: Option<FrameProfile>,
    /// Whether nothing on the node bans an address for failed ssh logins. False if echo tests are off.
    pub(super) tolerates_failed_logins: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FrameProfile {
    /// The key for the tokens of the frames to this node.
    pub(super) key: Key,
    /// Whether the node has stopped all tests, or is in the first test of a port.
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

/// Returns whether a program such as fail2ban is installed.
pub(super) fn bans_failed_logins(host: &Host) -> bool {
    BANNING_PROGRAMS.iter().any(|path| host.exists(path))
}

/// Whether another node has declared that failed logins cause no ban there.
pub(crate) fn tolerates_failed_logins(host: &Host, node: &NodeName) -> bool {
    let profiles = read(host, std::iter::once(node)).unwrap_or_default();
    profiles
        .values()
        .any(|profile| profile.tolerates_failed_logins)
}

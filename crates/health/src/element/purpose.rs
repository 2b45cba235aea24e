//! The things that a node needs the network for.

use std::fmt;

use serde::{Deserialize, Serialize};

use facts::name::list;
use facts::name::{IfaceName, LinkNumber, VlanId};

/// The purpose of a need. Messages list purposes in this order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// The server of a storage in `storage.cfg`.
    Storage(String),
    CephPublic,
    CephCluster,
    /// The network of all guest cards with this bridge and VLAN tag.
    Guests {
        bridge: IfaceName,
        vlan: Option<u16>,
    },
    /// The exit nodes of an EVPN zone, which are the gateway of its guests.
    ZoneExit(String),
    Corosync(LinkNumber),
    Qdevice,
    Gateway,
    /// The other nodes, at the addresses that their names resolve to.
    Management,
    /// The migration network of `datacenter.cfg`.
    Migration,
    Collector,
}

impl Purpose {
    pub fn guests(bridge: &IfaceName, vlan: Option<VlanId>) -> Self {
        Self::Guests {
            bridge: bridge.clone(),
            vlan: vlan.map(VlanId::get),
        }
    }

    /// Whether guests reach their disks over it.
    pub fn is_storage(&self) -> bool {
        matches!(self, Self::Storage(_) | Self::CephPublic)
    }

    /// Whether it carries the traffic of guests' network cards.
    pub fn is_guest_network(&self) -> bool {
        matches!(self, Self::Guests { .. } | Self::ZoneExit(_))
    }

    /// Returns the bridge and the tag of a tagged guest network.
    fn guest_vlan(&self) -> Option<(&IfaceName, u16)> {
        match self {
            Self::Guests { bridge, vlan } => Some((bridge, (*vlan)?)),
            _ => None,
        }
    }

    /// Whether the far ends are other nodes of the cluster.
    pub fn is_between_nodes(&self) -> bool {
        match self {
            Self::CephPublic
            | Self::CephCluster
            | Self::Corosync(_)
            | Self::Management
            | Self::Migration => true,
            Self::Storage(_)
            | Self::Guests { .. }
            | Self::ZoneExit(_)
            | Self::Qdevice
            | Self::Gateway
            | Self::Collector => false,
        }
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Storage(id) => write!(f, "storage {id}"),
            Self::CephPublic => f.write_str("Ceph's public network"),
            Self::CephCluster => f.write_str("Ceph's cluster network"),
            Self::Guests { bridge, vlan: None } => write!(f, "guest network {bridge}"),
            Self::Guests {
                bridge,
                vlan: Some(vlan),
            } => write!(f, "guest VLAN {vlan} on {bridge}"),
            Self::ZoneExit(zone) => write!(f, "the exit of SDN zone {zone}"),
            Self::Corosync(link) => write!(f, "corosync link {link}"),
            Self::Qdevice => f.write_str("the qdevice"),
            Self::Gateway => f.write_str("the gateway"),
            Self::Management => f.write_str("the management network"),
            Self::Migration => f.write_str("the migration network"),
            Self::Collector => f.write_str("the collector"),
        }
    }
}

/// Names each purpose. The VLANs of one bridge share a name: `guest VLANs 30..32 on vmbr0`.
pub fn names<'a>(purposes: impl IntoIterator<Item = &'a Purpose>) -> Vec<String> {
    let mut purposes: Vec<&Purpose> = purposes.into_iter().collect();
    purposes.dedup();

    let share_a_bridge = |one: &&Purpose, next: &&Purpose| {
        let both = one.guest_vlan().zip(next.guest_vlan());
        both.is_some_and(|((bridge, _), (other, _))| bridge == other)
    };

    let mut names = Vec::new();
    for run in purposes.chunk_by(share_a_bridge) {
        match run {
            [Purpose::Guests { bridge, .. }, _, ..] => {
                let vlans = list::listed(run.iter().filter_map(|it| Some(it.guest_vlan()?.1)));
                names.push(format!("guest VLANs {vlans} on {bridge}"));
            }
            _ => names.extend(run.iter().map(|purpose| purpose.to_string())),
        }
    }
    names
}

/// Lists the first few purposes, and counts the rest.
pub fn listed<'a>(purposes: impl IntoIterator<Item = &'a Purpose>) -> String {
    facts::name::enumerated(shortened(purposes))
}

/// Returns the entries of [`listed`].
pub(crate) fn shortened<'a>(purposes: impl IntoIterator<Item = &'a Purpose>) -> Vec<String> {
    const MAX_NAMED: usize = 3;
    let mut names = names(purposes);
    if names.len() > MAX_NAMED + 1 {
        let more = names.split_off(MAX_NAMED).len();
        names.push(format!("{more} more"));
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vlans_of_one_bridge_are_a_range() {
        let guests = |(bridge, vlan): (&str, u16)| Purpose::Guests {
            bridge: IfaceName::new(bridge).unwrap(),
            vlan: Some(vlan),
        };
        let all = [("vmbr0", 30), ("vmbr0", 31), ("vmbr0", 32), ("vmbr1", 33)].map(guests);
        assert_eq!(
            listed(&all),
            "guest VLANs 30..32 on vmbr0 and guest VLAN 33 on vmbr1"
        );
    }
}
